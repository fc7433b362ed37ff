//! The users of the cluster at one node.

use core::net::IpAddr;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use api::{CallError, Operation, Outcome};
use redis::{Guard, Secret, User, Users};

use super::logins::{Attempt, LastLogin, Logins};
use super::passwords::{self, Work};
use super::record::{Record, Stored};
use crate::config::Config;

/// The limit of all users' names and rules. Every node reads them every few seconds.
const USERS_SIZE_MAX: usize = 4 << 20;

/// How often, and at which interval, the removal of users is tried while a transaction holds it up.
/// That outlasts the default time limit of scripts.
const REMOVAL_ATTEMPTS_MAX: usize = 600;
const REMOVAL_PAUSE: Duration = Duration::from_millis(100);

/// The user accounts, and the state for checking logins.
pub(crate) struct Accounts {
    guard: Rc<Guard>,
    record: Record,
    /// The user `default`, unless the cluster stores its own.
    default: RefCell<User>,
    logins: Logins,
    refusal: Cell<Work>,
}

impl Accounts {
    pub(super) fn new(config: &Config, record: Record) -> Self {
        let password = config.password.as_ref();
        let default = password.map_or_else(User::unrestricted, |password| {
            User::with_password(passwords::hash(password.bytes(), record.platform.random()))
        });
        let (default, logins) = (RefCell::new(default), Logins::new(&record.platform));
        let accounts =
            Self { guard: Rc::default(), record, default, logins, refusal: Cell::default() };
        accounts.adopt_users();
        accounts
    }

    pub(crate) fn guard(&self) -> Rc<Guard> {
        Rc::clone(&self.guard)
    }

    /// Replaces the configured password. Connections that have logged in stay so.
    pub(crate) async fn set_default_password(&self, password: &Secret) {
        let stored = self.hash(password.bytes()).await;
        self.default.replace(User::with_password(stored));
        self.adopt_users();
    }

    async fn hash(&self, password: &[u8]) -> String {
        let platform = &self.record.platform;
        let (password, salt) = (password.to_vec(), platform.random());
        platform.compute(Duration::ZERO, move || passwords::hash(&password, salt)).await.0
    }

    /// Checks a user's password. That may wait for long, while others guess.
    pub(crate) async fn log_in(
        &self,
        (from, last): (IpAddr, &LastLogin),
        user: &str,
        password: &[u8],
    ) -> bool {
        if self.guard.active(user).is_some_and(|found| found.needs_no_password()) {
            return true;
        }
        let hashes =
            || self.guard.active(user).map_or_else(Vec::new, |one| one.passwords().to_vec());
        loop {
            let (checked, refusal) = (hashes(), self.refusal.get());
            let attempt = Attempt { user, password, hashes: checked.clone(), refusal };
            let is_right = self.logins.check(from, last, attempt).await;
            // The password may have been revoked while the check waited.
            if !is_right || checked == hashes() {
                return is_right;
            }
        }
    }

    /// Applies the rules of `ACL SETUSER`, and creates the user if needed.
    pub(crate) async fn set(&self, name: &str, words: Vec<String>) -> Result<(), String> {
        self.reload().await?;
        let known = self.guard.users().get(name).map(|user| User::clone(user));
        let mut user = known.unwrap_or_default();
        for word in words {
            let shown = if word.starts_with(['>', '<']) { &word[..1] } else { word.as_str() };
            let stored = self.without_password(&user, &word).await;
            let applied = user.apply(stored.as_ref().unwrap_or(&word));
            applied
                .map_err(|error| format!("ERR Error in ACL SETUSER modifier '{shown}': {error}"))?;
        }
        let rules = user.rules();
        if !fits(&self.record.known(), name, &rules) {
            return Err("ERR the rules of all users together would exceed 4 MiB".into());
        }
        self.record.set([(name.to_owned(), rules)]).await?;
        self.reload().await
    }

    /// Converts an ACL rule with a cleartext password to its hashed form; `None` for other rules.
    async fn without_password(&self, user: &User, word: &str) -> Option<String> {
        let platform = &self.record.platform;
        if let Some(password) = word.strip_prefix('>') {
            return Some(format!("#{}", self.hash(password.as_bytes()).await));
        }
        let password = word.strip_prefix('<')?;
        let (hashes, password) = (user.passwords().to_vec(), password.as_bytes().to_vec());
        let find = move || {
            let mut hashes = hashes.into_iter();
            hashes.find(|one| {
                passwords::matches_any(std::slice::from_ref(one), &password, Work::default())
            })
        };
        let (found, _) = platform.compute(Duration::ZERO, find).await;
        Some(format!("!{}", found.unwrap_or_default()))
    }

    /// Deletes users, and returns how many existed.
    ///
    /// Their own scripts could keep the change from being stored or loaded. So they are revoked
    /// first, here and through `tell_peers`; and again afterwards, since a reload in between brings
    /// them back.
    pub(crate) async fn remove(
        &self,
        names: &[String],
        tell_peers: impl Fn(),
    ) -> Result<i64, String> {
        let known_count = self.revoke(names);
        let fields = names.iter().map(|name| name.as_bytes().to_vec()).collect();
        let operation = Operation::MapRemove { fields };
        for _ in 0..REMOVAL_ATTEMPTS_MAX {
            self.revoke(names);
            tell_peers();
            let written = self.record.write_urgently(operation.clone()).await;
            if matches!(written, Err(CallError::HeldUp)) {
                self.record.platform.sleep(REMOVAL_PAUSE).await;
                continue;
            }
            let written = written.map_err(|error| self.record.refusal(&error))?;
            self.revoke(names);
            tell_peers();
            return Ok(match written {
                (Outcome::Integer(count), Stored::ByMajority) => count,
                // The attempt that missed its level may have removed them.
                _ => known_count,
            });
        }
        Err(self.record.refusal(&CallError::HeldUp))
    }

    /// Drops users from the local copy, ahead of the next reload. Returns how many it had.
    pub(crate) fn revoke(&self, names: &[String]) -> i64 {
        let names: BTreeSet<&String> = names.iter().collect();
        let (gone, kept): (Vec<_>, _) =
            self.record.known().into_iter().partition(|(name, _)| names.contains(name));
        if self.record.amend(kept) {
            self.adopt_users();
        }
        i64::try_from(gone.len()).unwrap_or(i64::MAX)
    }

    /// Loads the users.
    pub(super) async fn reload(&self) -> Result<(), String> {
        if self.record.reload().await? {
            self.adopt_users();
        }
        Ok(())
    }

    /// Parses the users. One with invalid rules gets no permissions.
    fn adopt_users(&self) {
        let read = |(name, rules): (String, String)| {
            let user = User::parse(&rules).unwrap_or_else(|error| {
                self.record
                    .platform
                    .warn(format_args!("user {name} has no permissions on this node: {error}"));
                User::default()
            });
            (name, user)
        };
        let default = self.default.borrow().clone();
        let users = Users::new(self.record.known().into_iter().map(read), default);
        self.refusal.set(Work::of_refusal(users.iter().map(|(_, user)| user.passwords())));
        self.guard.set(users);
    }
}

/// Whether a user's new rules keep all users within their limit, or at least are no longer than its
/// old ones: changes at several nodes at once may have exceeded it.
fn fits(known: &[(String, String)], name: &str, rules: &str) -> bool {
    let size = |(name, rules): &(String, String)| name.len() + rules.len();
    let before: usize = known.iter().map(size).sum();
    let replaced = known.iter().find(|(other, _)| other == name).map_or(0, size);
    before - replaced + name.len() + rules.len() <= before.max(USERS_SIZE_MAX)
}
