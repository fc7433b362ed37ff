//! Every removal by background work is justified by the history, at the moment it is decided.
//!
//! - An expired key's deadline has passed in true time, and no client was told of a later one.
//! - A key is evicted only above `maxmemory`, and only if the policy allows that key.
//! - The removal of a counter's spent entry is noted, and judged by the counter's final value.

use causality::Millis;
use cells::Keyspace;
use node::RemovalCause;

use crate::applications::Applications;
use crate::defects::{Defect, Finding};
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
            RemovalCause::Expired { deadline, .. } => self.check_deadline(removal, deadline),
            RemovalCause::Evicted { data_size } => {
                self.check_eviction(removal, data_size).map_err(Finding::from)
            }
            RemovalCause::Spent { .. } => Ok(()),
        };
        if let Err(finding) = found.and_then(|()| self.tell_applications_of(removal)) {
            self.report(CHECKER, finding);
        }
    }

    /// Notes whether a node acts on a wrong date: as a primary, or because it trusts its time.
    pub(crate) fn watch_date(&mut self, at: usize) {
        let machine = &self.machines[at];
        if self.setup.faults.contains(&"reboot")
            && machine.time_ahead_ms(self.now).unsigned_abs() > WRONG_DATE_MS
            && let Some(node) = machine.node()
        {
            let has_lease = !machine.leased_shards(self.now).is_empty();
            self.has_trusted_wrong_date |= has_lease || node.clock_status().is_certain;
        }
    }

    fn check_deadline(&self, removal: &Removal<'_>, deadline: Millis) -> Result<(), Finding> {
        let Some(early_ms) = deadline.0.checked_sub(self.now.0) else { return Ok(()) };
        if early_ms <= self.setup.clock_error_ms(self.now) {
            return Ok(());
        }
        Err(Finding {
            text: format!("n{} deletes {} {early_ms} ms early", removal.at + 1, removal.key),
            defect: self.has_trusted_wrong_date.then_some(Defect::WrongDateTrusted),
        })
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
