//! The users of the cluster at one node: who they are, and how far the node knows that.
//!
//! The users in effect merge the record with the versions that this node *holds*: its own changes,
//! and those that peers have told it, until the store is seen to have them. So a revocation applies
//! at once, also without a majority or on a full disk, and no stale read takes it back.
//!
//! Invariant: the configured `default` user is in effect only if the cluster is known to store
//! none, or while no cluster is known.

use core::net::IpAddr;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use api::{CallError, Operation};
use causality::Millis;
use redis::{DEFAULT_USER, Guard, Proof, Secret, User, Users};
use sorted::{VecMap, VecSet};
use tracing::warn;

use super::local_copy::{LocalCopy, Pairs};
use super::logins::{Attempt, LastLogin, Logins};
use super::passwords::{Hasher, Work};
use super::record::{Record, Revision, removing, setting};
use super::user_changes::{Ending, Rules, Standing};
use super::user_versions::{Author, Effect, Version, Versions};
use crate::config::Config;
use crate::signal::Waiters;

/// The limit of all users' names and rules. Every node reads them every few seconds.
const USERS_SIZE_MAX: usize = 4 << 20;

/// How far a node knows the users. They count as known only together with the other records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Knowledge {
    /// It is finding out, and its clients wait.
    Awaited,
    /// It has no copy, and nobody in reach has one. It lets nobody in, except for an operator who
    /// has reset the user `default` through this node's files.
    Unknown,
    /// No cluster has been founded, so there is only the configured user.
    Assumed,
    Known,
}

/// The names of deleted users, each with the fields that are left of it.
pub(crate) type Tombstones = VecMap<String, Vec<String>>;

/// A change that is not in effect yet.
pub(crate) struct Draft {
    pub(crate) version: Version,
    /// Whether it takes away something that the user has.
    pub(crate) is_urgent: bool,
    /// The fields that it supersedes.
    replaced: Vec<String>,
    author: Author,
}

/// The user accounts, and the state for checking logins.
pub(crate) struct Accounts {
    guard: Rc<Guard>,
    record: Record,
    held: LocalCopy,
    /// The user `default`, unless the cluster stores its own.
    configured: RefCell<User>,
    /// The live versions, and the users that were made of them.
    adopted: RefCell<Vec<Version>>,
    standings: RefCell<VecMap<String, Standing>>,
    knowledge: Cell<Knowledge>,
    /// The user `default` has been reset here, so it is known even if no other user is.
    is_admin_known: Cell<bool>,
    /// Taken by a draft. If that may have been stored without being held, it is not put back: its
    /// next revocation would seem to follow one that it has not seen.
    author: Cell<Option<Author>>,
    /// `Some` if the connections have not been checked against the users in effect.
    endings: RefCell<Option<BTreeMap<String, Ending>>>,
    /// Woken when the users or the knowledge change.
    changed: Waiters,
    pub(crate) hasher: Hasher,
    logins: Logins,
    refusal: Cell<Work>,
}

impl Accounts {
    pub(super) fn new(config: &Config, record: Record, held: LocalCopy) -> Self {
        let hasher = Hasher::new(config, &record.platform);
        let configured = config.password.as_ref().map_or_else(User::unrestricted, |password| {
            User::with_password(hasher.hash_now(DEFAULT_USER, password.bytes()))
        });
        let accounts = Self {
            guard: Rc::default(),
            logins: Logins::new(&record.platform, config.hashing_delay),
            record,
            held,
            configured: RefCell::new(configured),
            adopted: RefCell::default(),
            standings: RefCell::default(),
            knowledge: Cell::new(Knowledge::Awaited),
            is_admin_known: Cell::new(false),
            author: Cell::new(None),
            endings: RefCell::default(),
            changed: Waiters::default(),
            hasher,
            refusal: Cell::default(),
        };
        accounts.put_in_effect(&accounts.versions());
        accounts
    }

    pub(crate) fn guard(&self) -> Rc<Guard> {
        Rc::clone(&self.guard)
    }

    pub(crate) const fn knowledge(&self) -> Knowledge {
        self.knowledge.get()
    }

    pub(crate) fn set_knowledge(&self, knowledge: Knowledge) {
        let was = self.knowledge.replace(knowledge);
        if was != knowledge {
            if [was, knowledge].contains(&Knowledge::Unknown) {
                self.put_in_effect(&self.versions());
            }
            self.endings.borrow_mut().get_or_insert_default();
            self.changed.wake_all();
        }
    }

    /// Lets the user `default` in, whatever else this node lacks.
    pub(crate) fn admit_admin(&self) {
        self.is_admin_known.set(true);
        self.put_in_effect(&self.versions());
    }

    /// Waits until something `holds` that depends on the users, or on the knowledge of them.
    pub(crate) async fn until(&self, holds: impl Fn() -> bool) {
        self.changed.until(holds).await;
    }

    /// Whether the connections have been checked against the users in effect.
    pub(crate) fn are_connections_checked(&self) -> bool {
        self.endings.borrow().is_none()
    }

    /// Waits for a change of the users or of the knowledge, and returns the connections that end.
    pub(crate) async fn next_endings(&self) -> BTreeMap<String, Ending> {
        self.until(|| self.endings.borrow().is_some()).await;
        self.changed.wake_all();
        self.endings.take().unwrap_or_default()
    }

    /// Replaces the configured password, or says why that would have no effect. Connections that
    /// have logged in stay so.
    pub(crate) async fn configure_password(&self, password: &Secret) -> Result<(), &'static str> {
        let hash = self.hasher.hash(DEFAULT_USER, password.bytes()).await;
        if self.adopted.borrow().iter().any(|version| version.name() == DEFAULT_USER) {
            return Err("the cluster stores the user `default`; change it with `ACL SETUSER`, or \
                        with `starling reset-admin`");
        }
        if self.guard.admits_nobody() {
            return Err(
                "this node does not know yet whether the cluster stores the user `default`",
            );
        }
        self.configured.replace(User::with_password(hash));
        self.put_in_effect(&self.versions());
        Ok(())
    }

    /// Checks a user's password. That may wait for long, while others guess.
    pub(crate) async fn log_in(
        &self,
        (from, last): (IpAddr, &LastLogin),
        user: &str,
        password: &[u8],
    ) -> Option<Proof> {
        if self.guard.active(user).is_some_and(|found| found.needs_no_password()) {
            return Some(Proof::None);
        }
        let hashes = || self.guard.active(user).map_or_default(|one| one.passwords().to_vec());
        loop {
            let (checked, refusal) = (hashes(), self.refusal.get());
            let attempt = Attempt { user, password, hashes: checked.clone(), refusal };
            let hash = &checked[self.logins.check(from, last, attempt).await?];
            // The password may have been revoked while the check waited.
            if hashes().contains(hash) {
                return Some(Proof::Password(hash.clone()));
            }
        }
    }

    /// Reloads the users. Without a majority, it still takes the revocations that have reached the
    /// nearest replica.
    pub(crate) async fn reload(&self) -> Result<(), String> {
        if let Err(error) = self.record.reload().await {
            self.merge_nearest().await;
            return Err(error);
        }
        // A read can lack what an earlier one had, if that was not on a majority yet.
        let versions = self.versions();
        let is_missed = |known: &&Version| {
            let is_older = |read: &Version| known.follows(read);
            !versions.covers(known)
                && (known.name() == DEFAULT_USER || versions.of(known.name()).iter().any(is_older))
        };
        let missed = self.adopted.borrow().iter().filter(is_missed).map(Version::pair).collect();
        self.hold(missed);
        Ok(())
    }

    /// Takes what the nearest replica has, as a copy that may be old.
    pub(crate) async fn merge_nearest(&self) {
        if let Ok(pairs) = self.record.read_nearest().await {
            self.merge_copy(pairs);
        }
    }

    /// The versions in effect, for a peer; `None` if this node has never had them all.
    pub(crate) fn copy(&self) -> Option<Pairs> {
        self.has_copy().then(|| self.versions().live_pairs())
    }

    pub(crate) fn has_copy(&self) -> bool {
        self.record.copy.exists()
    }

    /// Takes a copy that may be older than this node's own. It then adds no user, since that could
    /// be one that has been deleted and forgotten.
    pub(crate) fn merge_copy(&self, pairs: Pairs) {
        let versions = self.versions();
        let is_news = |version: &Version| {
            let is_known =
                version.name() == DEFAULT_USER || !versions.of(version.name()).is_empty();
            !self.has_copy() || is_known && !versions.covers(version)
        };
        let news = pairs.into_iter().map(Version::read).filter(is_news);
        let news: Pairs = news.map(|version| version.pair()).collect();
        if !news.is_empty() || !self.has_copy() {
            self.record.amend([self.record.copy.pairs(), news].concat());
            self.adopt();
        }
    }

    /// Puts versions into effect, and keeps them until the store has them. Returns whether they are
    /// on this node's disk.
    pub(crate) fn hold(&self, pairs: Pairs) -> bool {
        if !pairs.is_empty() {
            self.held.keep(Versions::new([self.held.pairs(), pairs].concat()).live_pairs());
        }
        self.adopt();
        self.held.is_saved()
    }

    pub(crate) fn held(&self) -> Pairs {
        self.held.pairs()
    }

    /// Lets go of those of some held versions that the store has, and writes the others to it.
    pub(crate) async fn store_held(&self, due: Pairs) {
        if self.reload().await.is_err() {
            return;
        }
        let stored = Versions::new(self.record.copy.pairs());
        let is_stored = |pair: &(_, _)| stored.covers(&Version::read(pair.clone()));
        let mut held = self.held.pairs();
        let (done, missing): (Pairs, Pairs) =
            due.into_iter().filter(|pair| held.contains(pair)).partition(is_stored);
        held.retain(|pair| !done.contains(pair));
        self.held.keep(held);
        self.adopt();
        if !missing.is_empty() {
            marks::hit!(held_revocation_written);
            // They stay held, so a failure is made good in the next round.
            let _ = self.record.set(missing).await;
        }
    }

    /// A user as this node knows it.
    pub(crate) fn standing(&self, name: &str) -> Standing {
        self.standings.borrow().get(name).cloned().unwrap_or_default()
    }

    /// Reads the users at the primary, as the base of a change.
    pub(crate) async fn read_for_change(&self) -> Result<(Revision, Pairs), String> {
        self.record.read_for_change().await.map_err(|error| self.record.refusal(&error))
    }

    /// Applies rules to a user as it is here and in what was `read`.
    pub(crate) fn draft(&self, rules: &Rules, read: Pairs, now: Millis) -> Result<Draft, String> {
        let versions = Versions::new([self.record.copy.pairs(), self.held.pairs(), read].concat());
        let base = self.standing_in(&versions, &rules.name);
        let (user, effect) = rules.apply_to(&base)?;
        let draft = self.draft_on(&versions, &rules.name, Some(&user), effect, now);
        // Changes at several nodes at once may have exceeded the limit.
        let before: usize = versions.live().map(size_of_version).sum();
        let replaced: usize = versions.live_of(&rules.name).map(size_of_version).sum();
        let after = before - replaced + size_of_version(&draft.version);
        // A revocation lengthens the history of its version, which must not stand in its way.
        let is_no_longer = |was: &User| size_of_rules(&user) <= size_of_rules(was);
        let is_exempt = draft.is_urgent && base.user.as_ref().is_some_and(is_no_longer);
        if after > before.max(USERS_SIZE_MAX) && !is_exempt {
            self.abandon(&draft);
            return Err("ERR the rules of all users together would exceed 4 MiB".into());
        }
        Ok(draft)
    }

    /// Deletes a user, and ends its connections.
    pub(crate) fn delete(&self, name: &str, now: Millis) -> Draft {
        self.draft_on(&self.versions(), name, None, Effect::REVOKES_ALL, now)
    }

    /// Replaces the user `default`, whatever it is now, and ends its connections.
    pub(crate) fn reset_admin(&self, admin: &User, now: Millis) -> Draft {
        let effect = Effect { is_reset: true, ..Effect::REVOKES_ALL };
        self.draft_on(&self.versions(), DEFAULT_USER, Some(admin), effect, now)
    }

    /// Stores a draft, unless the users have changed since they were read.
    pub(crate) async fn store_if_unchanged(
        &self,
        read: Revision,
        draft: &Draft,
    ) -> Result<bool, String> {
        let stored = self.record.write_if_unchanged(read, writes_of([draft])).await;
        stored.map_err(|error| self.record.refusal(&error))
    }

    /// Stores drafts on as many owners as are in reach.
    pub(crate) async fn store_urgently(&self, drafts: &[Draft]) -> Result<(), CallError> {
        self.record.write_urgently(self.record.batch(None, writes_of(drafts))).await?;
        Ok(())
    }

    /// Puts drafts into effect here; see [`Self::hold`].
    pub(crate) fn commit(&self, drafts: &[Draft]) -> bool {
        self.author.set(drafts.last().map(|draft| draft.author));
        self.hold(drafts.iter().map(|draft| draft.version.pair()).collect())
    }

    /// Gives up a draft that was certainly not stored.
    pub(crate) fn abandon(&self, draft: &Draft) {
        self.author.set(Some(draft.author));
    }

    /// The deleted users that the store has, and of which nothing is held here.
    pub(crate) fn tombstones(&self) -> Tombstones {
        let stored = Versions::new(self.record.copy.pairs());
        let held = Versions::new(self.held.pairs());
        let deleted = stored.live().filter(|version| version.rules.is_none()).map(Version::name);
        let fields = |name| stored.of(name).iter().map(|one| one.field().to_owned()).collect();
        deleted.filter(|name| held.of(name).is_empty()).map(|it| (it.into(), fields(it))).collect()
    }

    /// Removes deleted users and superseded versions from the store. A failure leaves them.
    pub(crate) async fn sweep(&self, forgotten: Tombstones) {
        let stored = Versions::new(self.record.copy.pairs());
        let superseded = stored.superseded().map(|version| version.field().to_owned());
        let fields: VecSet<String> = forgotten.into_values().flatten().chain(superseded).collect();
        if !fields.is_empty() {
            let _ = self.record.write(removing(fields)).await;
        }
    }

    fn draft_on(
        &self,
        versions: &Versions,
        name: &str,
        user: Option<&User>,
        effect: Effect,
        now: Millis,
    ) -> Draft {
        let platform = &self.record.platform;
        let author = self.author.take();
        let author = author.unwrap_or_else(|| Author(u32::from_le_bytes(platform.random())));
        let base = self.standing_in(versions, name);
        let is_urgent = base.user.is_some_and(|was| user.is_none_or(|is| !was.is_within(is)));
        let history = base.history.after(effect, author, now);
        let id = u64::from_le_bytes(platform.random());
        let version = Version::new(name, id, user.map(User::rules), history);
        let replaced = versions.of(name).iter().map(|one| one.field().to_owned()).collect();
        Draft { version, is_urgent, replaced, author }
    }

    fn versions(&self) -> Versions {
        Versions::new([self.record.copy.pairs(), self.held.pairs()].concat())
    }

    fn standing_in(&self, versions: &Versions, name: &str) -> Standing {
        if name == DEFAULT_USER && versions.of(name).is_empty() {
            return Standing::configured(self.configured.borrow().clone());
        }
        Standing::of(versions.live_of(name), |rules| {
            User::parse(rules).unwrap_or_else(|error| {
                warn!(
                    event = "user_invalid",
                    user = name,
                    "user {name} has no permissions on this node: {error}"
                );
                User::default()
            })
        })
    }

    fn adopt(&self) {
        let versions = self.versions();
        if !versions.live().eq(self.adopted.borrow().iter()) {
            self.put_in_effect(&versions);
        }
    }

    fn put_in_effect(&self, versions: &Versions) {
        let names = versions.names().chain([DEFAULT_USER]);
        let standings: VecMap<String, Standing> =
            names.map(|name| (name.to_owned(), self.standing_in(versions, name))).collect();
        let mut endings = self.endings.take().unwrap_or_default();
        for (name, was) in &*self.standings.borrow() {
            let is = standings.get(name);
            if let Some(ending) = is.map_or(Some(Ending::All), |is| is.ending_since(was)) {
                let earlier = endings.entry(name.clone()).or_insert(ending);
                *earlier = ending.min(*earlier);
            }
            if is.is_some_and(|is| is.is_disputed && is.history != was.history) {
                warn!(
                    event = "user_conflict",
                    user = %name,
                    "user {name} was restricted on two nodes concurrently, and may now do only \
                     what both changes allow: see ACL GETUSER"
                );
            }
        }
        self.endings.replace(Some(endings));
        let users = match self.knowledge.get() {
            Knowledge::Unknown if self.is_admin_known.get() => {
                Users::new([], standings[DEFAULT_USER].user.clone().unwrap_or_default())
            }
            Knowledge::Unknown => Users::unknown(),
            _ => {
                let users = standings.iter().filter_map(|(name, standing)| {
                    standing.user.as_ref().map(|user| (name.clone(), user.clone()))
                });
                Users::new(users, User::default())
            }
        };
        self.refusal.set(self.hasher.refusal(users.iter().map(|(_, user)| user.passwords())));
        self.guard.set(users);
        self.standings.replace(standings);
        self.adopted.replace(versions.live().cloned().collect());
        self.changed.wake_all();
    }
}

/// The new versions come first: if the store refuses them, it removes nothing.
fn writes_of<'a>(drafts: impl IntoIterator<Item = &'a Draft> + Copy) -> Vec<Operation> {
    let added = setting(drafts.into_iter().map(|draft| draft.version.pair()));
    vec![added, removing(drafts.into_iter().flat_map(|draft| draft.replaced.clone()))]
}

fn size_of_version(version: &Version) -> usize {
    let (field, value) = version.pair();
    field.len() + value.len()
}

/// Leaves out the first word, so that `off` takes no more than `on`.
fn size_of_rules(user: &User) -> usize {
    user.rules().split_once(' ').map_or(0, |(_, rest)| rest.len())
}
