//! Every removal by background work is justified by the history, at the moment it is decided.
//!
//! - An expired key's deadline has passed in true time, and no client was told of a later one.
//! - A key is evicted only above `maxmemory`, and only if the policy allows that key.
//! - An expired key is evicted unconfirmed only under a policy, and only for a low disk.
//! - No node leads, or trusts its time, while one wrong clock has put that ahead.

use causality::Millis;
use cells::Keyspace;
use node::{ReapingGrounds, RemovalCause};

use crate::applications::Applications;
use crate::workload::Workload;
use crate::world::World;

const CHECKER: &str = "justified removals";

/// A node whose cluster time is further off than this goes by a wrong date.
const WRONG_DATE_MS: u64 = 60_000;

/// What a node's background work has removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Removal<'a> {
    pub(crate) at: usize,
    pub(crate) keyspace: Keyspace,
    pub(crate) key: &'a str,
    pub(crate) cause: RemovalCause,
}

impl World<'_> {
    pub(crate) fn judge_removal(&mut self, removal: &Removal<'_>) {
        let found = match removal.cause {
            RemovalCause::Expired { deadline, grounds } => {
                self.check_deadline(removal, deadline).and(self.check_grounds(removal, grounds))
            }
            RemovalCause::Evicted { data_size } => self.check_eviction(removal, data_size),
        };
        if let Err(text) = found.and_then(|()| self.tell_applications_of(removal)) {
            self.fail(CHECKER, text);
        }
    }

    /// Checks the date on which a node acts: as a primary, or because it trusts its time.
    pub(crate) fn watch_date(&mut self, at: usize) {
        let machine = &self.machines[at];
        if !self.setup.has_any_fault(&["reboot", "date"]) {
            return;
        }
        let ahead_ms = machine.time_ahead_ms(self.now);
        if ahead_ms.unsigned_abs() <= self.setup.clock_error_ms(self.now) {
            return;
        }
        let is_certain = machine.node().is_some_and(|node| node.clock_status().is_certain);
        if !is_certain && machine.leased_shards(self.now).is_empty() {
            return;
        }
        // Without a reboot, a node follows its wall clock only until it first agrees with others.
        let is_wrong_from_boot =
            self.setup.faults.contains(&"reboot") && ahead_ms.unsigned_abs() > WRONG_DATE_MS;
        if ahead_ms < 0 {
            self.has_had_slow_date |= is_wrong_from_boot || !is_certain;
        } else if is_wrong_from_boot {
            self.fail(CHECKER, format!("n{} acts on a date that is {ahead_ms} ms ahead", at + 1));
        }
    }

    fn check_deadline(&self, removal: &Removal<'_>, deadline: Millis) -> Result<(), String> {
        let early_ms = deadline.0.saturating_sub(self.now.0);
        if early_ms <= self.setup.clock_error_ms(self.now) {
            return Ok(());
        }
        Err(format!("n{} deletes {} {early_ms} ms early", removal.at + 1, removal.key))
    }

    fn check_grounds(&self, removal: &Removal<'_>, grounds: ReapingGrounds) -> Result<(), String> {
        let datacenter = self.machines[removal.at].datacenter;
        let mut near = self.machines.iter().filter(|machine| machine.datacenter == datacenter);
        let has_policy = self.setup.resources.memory.is_none_or(|limit| !limit.evicts_nothing());
        if grounds != ReapingGrounds::LowDisk || has_policy && near.any(|it| it.has_lacked_space) {
            return Ok(());
        }
        Err(format!("n{} evicts the expired {} for no reason", removal.at + 1, removal.key))
    }

    fn check_eviction(&mut self, removal: &Removal<'_>, data_size: u64) -> Result<(), String> {
        let Removal { at, keyspace, key, .. } = *removal;
        let evicts = |why: &str| Err(format!("n{} evicts {key}, {why}", at + 1));
        if keyspace == Keyspace::OWN {
            return evicts("which is the cluster's own");
        }
        // A staged scene may set a limit of its own, and then judges its evictions itself.
        let Some(limit) = self.setup.resources.memory else { return Ok(()) };
        let may_have_ttl = if keyspace == Workload::Calls.keyspace() {
            self.history.note_eviction(key)
        } else {
            Applications::may_have_ttl(keyspace, key)
        };
        if limit.evicts_nothing() || !limit.evicts_any_key() && !may_have_ttl {
            evicts(&format!("which {} forbids", limit.policy))
        } else if data_size <= limit.bytes {
            evicts(&format!("with {data_size} bytes of {}", limit.bytes))
        } else {
            Ok(())
        }
    }
}
