//! The calls that one datacenter answers on keys of its own have an order in which one server could
//! have run them, whatever the faults. `histories` searches it; this says what faults excuse.
//!
//! - A call that ran without a primary may read stale data.
//! - A write with an unknown end takes effect whole or not at all, unless a disk has lost data
//!   and [`super::late`] has seen it merge.
//! - An acknowledged write is on a majority of the datacenter's owners. It may be gone if as many
//!   disks are emptied before they are equal again, or if one goes back in time unnoticed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::{CallError, CallOrder, Level, Outcome};
use causality::Millis;
use histories::{Call, History, OpenCalls, Verdict};
use resp::Reply;
use storage::FlushPolicy;

use super::Observed;
use super::late::LateWrites;
use crate::actions::{Action, Seen};
use crate::faults::DAMAGING_FAULTS;
use crate::history::Record;
use crate::world::{START, World};

/// A forwarded call that has waited so long for a primary may run without one.
const PRIMARY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The applications' calls, and what has happened to their nodes.
#[derive(Debug, Default)]
pub(crate) struct Order {
    pub(crate) history: History,
    late: LateWrites,
    /// By machine: how many calls it has let run without a primary, and when.
    unordered: BTreeMap<usize, (u64, Vec<Duration>)>,
    /// The machines that have lost data since all owners were last equal.
    emptied: BTreeSet<usize>,
    /// When a node was last seen with causal order suspended.
    suspended_at: Option<Millis>,
}

/// The time of a history.
pub(crate) const fn since_start(time: Millis) -> Duration {
    Duration::from_millis(time.0 - START.0)
}

impl World<'_> {
    pub(crate) fn watch_order(&mut self, observed: Observed<'_>) {
        let (now, mut late) = (since_start(self.now), std::mem::take(&mut self.order.late));
        let checked = late.observe(self, observed);
        self.order.late = late;
        if let Err(text) = checked {
            self.fail("late write", text);
        }
        match observed {
            Observed::Turned { at } => {
                let Some(node) = self.machines[at].node() else { return };
                if node.is_unordered() {
                    self.order.suspended_at = Some(self.now);
                }
                let count = node.primary_counts().unordered;
                let (known, times) = self.order.unordered.entry(at).or_default();
                if std::mem::replace(known, count) != count && count > 0 {
                    times.push(now);
                }
            }
            Observed::DataLost { at } => {
                self.order.emptied.insert(at);
                if self.may_lose_writes_with(at) {
                    self.order.history.losses.push(now);
                }
            }
            Observed::Settled => self.order.emptied.clear(),
            Observed::Started { .. }
            | Observed::Holds { .. }
            | Observed::Failed { .. }
            | Observed::Sent { .. }
            | Observed::Arrived { .. }
            | Observed::Answered { .. } => {}
        }
    }

    /// Whether a call that began then may have run without a primary.
    pub(crate) fn may_be_unordered(&self, begun: Millis) -> bool {
        let (begun, now) = (since_start(begun), since_start(self.now));
        let mut last = self.order.unordered.values().filter_map(|(_, times)| times.last());
        last.any(|time| *time >= begun) || now >= begun + PRIMARY_TIMEOUT
    }

    /// Whether some node has had causal order suspended at some time since then.
    pub(crate) fn was_unordered_since(&self, begun: Millis) -> bool {
        self.order.suspended_at >= Some(begun)
    }

    /// Judges the history of the run.
    pub(crate) fn check_order(&mut self) -> Verdict {
        let mut history = std::mem::take(&mut self.order.history);
        let jobs_count = history.calls.len();
        if self.setup.datacenters.len() == 1 && self.setup.order == CallOrder::Primary {
            history.calls.extend(self.history.records().iter().filter_map(|one| self.call_of(one)));
        }
        let excuses = std::mem::take(&mut self.order.late).excuses();
        for (index, call) in history.calls.iter_mut().enumerate() {
            let is_job = index < jobs_count;
            if is_job && self.setup.is_linearizable {
                continue;
            }
            // Single calls do not spell their keys.
            call.may_merge = if is_job { excuses.concern(call) } else { excuses.overlap(call) };
            let ended = call.ended.unwrap_or(call.begun);
            let times = self.order.unordered.get(&(call.node - 1)).map_or(&[][..], |(_, all)| all);
            let next = times.get(times.partition_point(|time| *time < call.begun));
            call.is_unordered |=
                next.is_some_and(|time| *time <= ended) || ended >= call.begun + PRIMARY_TIMEOUT;
        }
        history.clock_error = Duration::from_millis(self.setup.clock_error_ms(self.now));
        let verdict = history.judge(OpenCalls::RunWhole);
        if let Some(text) = verdict.failure() {
            self.fail("linearizability", text.to_owned());
        }
        verdict
    }

    /// Whether so many disks have lost data that writes at `local_quorum` may be gone.
    pub(crate) fn may_have_lost_writes(&self) -> bool {
        // The history notes only the losses of its own keyspace, which may flush more than others.
        let has_lost_unflushed =
            self.setup.flush != FlushPolicy::Always && self.data_loss_count > 0;
        !self.order.history.losses.is_empty()
            || self.orders.has_accepted_damage
            || has_lost_unflushed
    }

    /// Whether a disk near this machine has lost data since the owners were last equal.
    pub(crate) fn has_emptied_neighbour(&self, at: usize) -> bool {
        let datacenter = self.machines[at].datacenter;
        let is_neighbour = |it: &usize| *it != at && self.machines[*it].datacenter == datacenter;
        self.order.emptied.iter().any(is_neighbour)
    }

    fn may_lose_writes_with(&self, at: usize) -> bool {
        let (setup, datacenter) = (self.setup, self.machines[at].datacenter);
        let is_near = |other: &&usize| self.machines[**other].datacenter == datacenter;
        let owner_count = setup.owner_counts().nth(datacenter).unwrap_or(0) as usize;
        // A linearizable keyspace flushes under every policy.
        let loses_flushed = setup.has_any_fault(&["wipe", "amnesia", "restore", "members"])
            || setup.has_any_fault(&DAMAGING_FAULTS);
        if setup.is_linearizable && !loses_flushed {
            return false;
        }
        self.has_gone_back_unnoticed
            || setup.flush != FlushPolicy::Always
            || self.order.emptied.iter().filter(is_near).count() > owner_count / 2
    }

    /// A single call on a register, as the command with the same meaning.
    fn call_of(&self, record: &Record) -> Option<Call> {
        // No read may show a refused write, and each that stays open widens the search.
        let is_refused =
            matches!(record.answer, Some((_, Outcome::Failed(CallError::AboveMemoryLimit))));
        if is_refused || self.history.is_evicted(record.action.place()) {
            return None;
        }
        let (command, reply) = match (&record.action, &record.seen) {
            (Action::Write { place, number }, _) => {
                (format!("SET {place} {number}"), Reply::Simple("OK".into()))
            }
            (
                Action::Read { place } | Action::ReadSiblings { place },
                Some(Seen::Numbers(shown)),
            ) if shown.len() <= 1 && record.staleness.is_none() => {
                let value = shown.first().map(|number| Reply::Bulk(number.to_string().into()));
                (format!("GET {place}"), value.unwrap_or(Reply::Null))
            }
            _ => return None,
        };
        // Below a majority a write keeps its place only as long as the primary lives.
        let is_low = self.setup.copies(record.levels.1) < self.setup.copies(Level::LocalQuorum)
            || !self.holds_as_copies_grow(|counts| {
                let among = |level| crate::setup::copies_among(level, counts.iter().copied());
                among(record.levels.1) >= among(Level::LocalQuorum)
            });
        let may_fail_over = self.setup.fault_every_ms.is_some();
        Some(Call {
            node: record.node + 1,
            begun: since_start(record.asked),
            ended: record.answer.as_ref().map(|(time, _)| since_start(*time)),
            commands: vec![command],
            replies: record.succeeded_at().map(|_| reply).into_iter().collect(),
            is_unordered: record.is_sloppy || is_low && may_fail_over && !record.action.is_read(),
            may_merge: false,
        })
    }
}
