//! Users across nodes: learning them and the other records at a start, changing them, and
//! forgetting deleted ones.
//!
//! A change is a compare-and-set at the datacenter's primary, and is then told to every node in
//! reach. A revocation that the primary cannot take applies anyway, and is stored when it can be.

use std::time::Duration;

use api::CallError;
use causality::NodeId;
use futures_lite::future::zip;
use redis::{USERS_UNKNOWN, User};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sorted::{CompactSort as _, VecMap};
use tracing::warn;

use super::peer_queries::{OPERATOR_TIMEOUT, REPORT_TIMEOUT};
use super::query::{PeerQuery, Question};
use crate::metadata::Copies;
use crate::metadata::accounts::{Accounts, Draft, Knowledge, Tombstones};
use crate::metadata::local_copy::Pairs;
use crate::metadata::user_changes::Rules;
use crate::shared::Shared;

/// The file in the data directory that asks a node to reset the user `default`. It holds the hash
/// of the new password, and the node empties it.
pub const RESET_FILE: &str = "reset-admin";

/// How long clients wait for users that a node of a founded cluster has no copy of.
const PATIENCE: Duration = Duration::from_secs(2);
/// How often peers are asked for them: while clients wait, and afterwards.
const ASK_INTERVAL_FIRST: Duration = Duration::from_millis(50);
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a change tries again while others come first.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Deleted users are forgotten after two sweeps, each this many rounds of upkeep apart.
const SWEEP_ROUNDS: u32 = 60;

#[derive(Deserialize, Serialize)]
struct Copy {
    records: Option<Copies>,
    is_founded: bool,
}

impl Shared {
    /// Applies the rules of `ACL SETUSER`, and creates the user if needed.
    pub(crate) async fn set_user(&self, name: &str, words: Vec<String>) -> Result<(), String> {
        let accounts = self.known_accounts()?;
        let rules = Rules::new(name, words, accounts.standing(name), &accounts.hasher).await;
        let deadline = self.platform.steady() + CHANGE_TIMEOUT;
        let (draft, error) = loop {
            let (revision, read) = match accounts.read_for_change().await {
                Ok(read) => read,
                Err(error) => {
                    break (accounts.draft(&rules, Pairs::new(), self.now().time)?, error);
                }
            };
            let draft = accounts.draft(&rules, read, self.now().time)?;
            match accounts.store_if_unchanged(revision, &draft).await {
                Ok(true) => {
                    let drafts = [draft];
                    accounts.commit(&drafts);
                    self.tell_versions(&drafts, None).await;
                    return Ok(());
                }
                Ok(false) if self.platform.steady() < deadline => accounts.abandon(&draft),
                Ok(false) => break (draft, "TRYAGAIN users were changed concurrently".into()),
                Err(error) => break (draft, error),
            }
        };
        if draft.is_urgent { self.revoke(&[draft], None).await } else { Err(error) }
    }

    /// Deletes users, and returns how many existed.
    pub(crate) async fn remove_users(&self, mut names: Vec<String>) -> Result<i64, String> {
        let accounts = self.known_accounts()?;
        let exists = |name: &String| accounts.standing(name).user.is_some();
        names.compact_sort();
        names.dedup();
        // A user that is known goes at once: its own script could hold the reload up.
        if !names.iter().all(exists) && accounts.reload().await.is_ok() {
            names.retain(exists);
        }
        let count = names.iter().filter(|name| exists(name)).count();
        let now = self.now().time;
        let drafts = Vec::from_iter(names.iter().map(|name| accounts.delete(name, now)));
        if !drafts.is_empty() {
            self.revoke(&drafts, None).await?;
        }
        Ok(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// Answers a peer's [`Question`].
    pub(crate) fn answer_about_users(&self, question: Question) -> Value {
        let accounts = &self.metadata.accounts;
        match question {
            Question::Copy => {
                json!(Copy {
                    records: self.metadata.copies(),
                    is_founded: self.node.borrow().is_founded()
                })
            }
            Question::Hold { versions, reset_at } => {
                reset_at.inspect(|node| self.log_reset(NodeId(*node)));
                accounts.hold(versions).into()
            }
            Question::Tombstones(asked) => json!(in_both(asked, &accounts.tombstones())),
        }
    }

    /// Learns the users and the settings, and lets the clients go on, or refuses them.
    pub(crate) async fn learn_metadata(&self) {
        let accounts = &self.metadata.accounts;
        let mut deadline = self.platform.steady() + PATIENCE;
        while accounts.knowledge() != Knowledge::Known {
            // The first reload usually ends this wait.
            let was = accounts.knowledge();
            let pause = if was == Knowledge::Awaited { ASK_INTERVAL_FIRST } else { ASK_INTERVAL };
            self.platform.timeout(pause, accounts.until(|| accounts.knowledge() != was)).await;
            let is_starting = self.node.borrow().is_starting();
            if is_starting || was != Knowledge::Awaited {
                deadline = self.platform.steady() + PATIENCE;
            }
            if is_starting || accounts.knowledge() == Knowledge::Known {
                continue;
            }
            let learned = self.ask_for_metadata().await;
            let may_come = self.node.borrow().is_founded() && self.platform.steady() < deadline;
            match (accounts.knowledge(), learned) {
                (Knowledge::Known, _) | (Knowledge::Unknown, Knowledge::Unknown) => {}
                (_, Knowledge::Unknown) if self.awaits_metadata() && may_come => {}
                // A founder that stops answering has not founded anything.
                (Knowledge::Assumed, Knowledge::Unknown) => {}
                (_, Knowledge::Unknown) => {
                    warn!(event = "users_unknown", "{USERS_UNKNOWN}");
                    accounts.set_knowledge(learned);
                }
                _ => accounts.set_knowledge(learned),
            }
        }
    }

    /// Stores what is held, forgets deleted users, and looks for a request to reset; for ever.
    pub(crate) async fn keep_users(&self) {
        let accounts = &self.metadata.accounts;
        let mut last_request = String::new();
        let mut agreed = Tombstones::new();
        loop {
            for _ in 0..SWEEP_ROUNDS {
                // The node that has made a version usually stores it within the pause.
                let due = accounts.held();
                self.platform.sleep(UPKEEP_INTERVAL).await;
                if !due.is_empty() {
                    accounts.store_held(due).await;
                }
                self.reset_if_requested(&mut last_request).await;
            }
            agreed = self.sweep_users(agreed).await;
        }
    }

    /// A node that knows no cluster has let its clients in by its configuration alone. What they
    /// revoke would win in the cluster that it may yet turn out to belong to.
    fn known_accounts(&self) -> Result<&Accounts, String> {
        let accounts = &self.metadata.accounts;
        let reason = match accounts.knowledge() {
            Knowledge::Known => return Ok(accounts),
            Knowledge::Unknown => "this node has not received them from its peers yet".into(),
            Knowledge::Awaited | Knowledge::Assumed => CallError::NotFounded.to_string(),
        };
        Err(format!("NOREPLICAS users cannot be changed: {reason}"))
    }

    async fn ask_for_metadata(&self) -> Knowledge {
        let accounts = &self.metadata.accounts;
        let has_copy = |answer: &Value| answer["records"].is_object();
        let is_enough = |answers: &VecMap<_, _>| answers.values().any(has_copy);
        let query = PeerQuery::Users { question: Question::Copy };
        let mut is_founded = self.node.borrow().is_founded();
        let mut peers = Vec::from_iter(self.node.borrow().known_peers());
        // To take the cluster for new needs the word of all. Otherwise any copy will do.
        if is_founded || accounts.knowledge() == Knowledge::Assumed {
            peers = self.in_turn(peers);
        }
        let answers = self.ask_some(&peers, &query, REPORT_TIMEOUT, &is_enough).await;
        is_founded |= self.node.borrow().is_founded();
        let mut new_count = 0;
        for copy in answers.values().filter_map(|answer| Copy::deserialize(answer).ok()) {
            new_count += usize::from(!copy.is_founded);
            is_founded |= copy.is_founded;
            copy.records.into_iter().for_each(|copies| self.metadata.take(copies));
        }
        // Copies may be out of date, so they only decide if the store does not answer. The periodic
        // reload may be pausing, or may have begun before the cluster was founded.
        if is_founded {
            let loaded = zip(self.metadata.reload(), self.metadata.take_nearest());
            self.platform.timeout(REPORT_TIMEOUT, loaded).await;
        }
        if self.metadata.has_copies() {
            return Knowledge::Known;
        }
        // An emptied founder looks like a new one, and its configured password may have been
        // replaced. It is taken only once all founders have said that they are new too. Without
        // a password there is nothing to prove, and the node has no data.
        let have_all_said = new_count + 1 >= self.active_members().len();
        let is_new = !is_founded && (have_all_said || self.config.password.is_none());
        if is_new {
            return Knowledge::Assumed;
        }
        marks::hit!(users_unknown);
        Knowledge::Unknown
    }

    /// Puts revocations into effect here and at all nodes in reach, and stores them if it can.
    async fn revoke(&self, drafts: &[Draft], reset_at: Option<u32>) -> Result<(), String> {
        let accounts = &self.metadata.accounts;
        let is_saved = accounts.commit(drafts);
        let told = self.tell_versions(drafts, reset_at);
        match zip(told, accounts.store_urgently(drafts)).await {
            (false, Err(error)) if !is_saved => {
                Err(format!("ERR the change is in effect, but not saved to any disk yet: {error}"))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether a peer has the versions on its disk.
    async fn tell_versions(&self, drafts: &[Draft], reset_at: Option<u32>) -> bool {
        let versions = drafts.iter().map(|draft| draft.version.pair()).collect();
        let query = PeerQuery::Users { question: Question::Hold { versions, reset_at } };
        self.ask_peers(&query, REPORT_TIMEOUT).await.values().any(|is_saved| *is_saved == true)
    }

    /// `last` guards against a file that cannot be emptied.
    async fn reset_if_requested(&self, last: &mut String) {
        let request = self.directory.read(RESET_FILE).unwrap_or_default();
        if request.is_empty() || request == *last || self.awaits_metadata() {
            return;
        }
        last.clone_from(&request);
        let accounts = &self.metadata.accounts;
        let mut admin = User::unrestricted();
        if let Err(error) = admin.apply(&format!("#{}", request.trim())) {
            warn!(event = "admin_reset_failed", "the file `{RESET_FILE}` is ignored: {error}");
            return;
        }
        // A revocation that this node has seen is overruled whatever the clocks say.
        let _ = self.metadata.reload().await;
        let me = self.config.node.me;
        self.log_reset(me);
        let drafts = [accounts.reset_admin(&admin, self.now().time)];
        let reset = self.revoke(&drafts, Some(me.0)).await;
        accounts.admit_admin();
        let emptied = || self.directory.write(RESET_FILE, "").map_err(|error| error.to_string());
        if let Err(error) = reset.and_then(|()| emptied()) {
            warn!(event = "admin_reset_failed", "{error}");
        }
    }

    fn log_reset(&self, NodeId(node): NodeId) {
        warn!(
            event = "admin_reset",
            through_node = node,
            "the user `default` was reset through the files of node {node}: it has a new password \
             and all permissions"
        );
    }

    /// Forgets the deleted users that all members had at the last sweep, and still have. None of
    /// them can then make or hold a version that only the deletion would supersede. Returns those
    /// that all have now.
    async fn sweep_users(&self, agreed_before: Tombstones) -> Tombstones {
        let accounts = &self.metadata.accounts;
        let members = Vec::from_iter(self.active_members().iter().map(|member| member.id));
        if members.iter().min() != Some(&self.config.node.me) {
            return Tombstones::new();
        }
        let mut agreed = accounts.tombstones();
        if !agreed.is_empty() {
            let query = PeerQuery::Users { question: Question::Tombstones(agreed.clone()) };
            let answers = self.ask_peers(&query, OPERATOR_TIMEOUT).await;
            for member in members.iter().filter(|member| **member != self.config.node.me) {
                let theirs = answers.get(member).and_then(|it| Tombstones::deserialize(it).ok());
                if theirs.is_none() {
                    marks::hit!(tombstones_kept_for_absent_member);
                }
                agreed = in_both(agreed, &theirs.unwrap_or_default());
            }
        }
        accounts.sweep(in_both(agreed_before, &agreed)).await;
        agreed
    }
}

fn in_both(mut ours: Tombstones, theirs: &Tombstones) -> Tombstones {
    ours.retain(|name, fields| theirs.get(name) == Some(fields));
    ours
}
