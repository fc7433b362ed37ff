//! The checkers, one file per guarantee. They observe every event and change only their own state.

mod background;
mod causal;
mod committed;
mod converged;
pub(crate) mod durable;
mod equal;
mod fallback_actors;
mod hints;
mod late;
mod leases;
mod ledger;
mod levels;
mod linearizable;
mod lost;
mod monotonic;
mod names;
pub(crate) mod problems;
mod quorums;
mod quotas;
mod ranks;
mod removal;
mod resurrected;
mod same;
mod sessions;
mod shows;
mod staleness;
mod transfers;

use std::collections::BTreeMap;

use api::{CallError, Outcome};
use causality::{Clock, Dot, Millis};
use wire::Message;

use crate::actions::{self, Place, Seen};
use crate::history::{Record, RecordId};
use crate::run::Violation;
use crate::world::{START, World};

pub(crate) use background::Removal;
pub(crate) use converged::{digest, is_only_unordered, is_settled, unsettled_reason};
pub(crate) use linearizable::{Order, since_start};
pub(crate) use staleness::behind_ms;

/// The number of attempts for each final read.
const TRIES: u32 = 20;

/// The maximum number of nodes at which each place is read at the end.
const READERS: usize = 32;
/// The same above so many nodes, where each of those reads keeps the whole cluster running.
const READERS_IN_CROWD: usize = 8;
const CROWD_COUNT: usize = 128;

/// The names of the checkers that run both during a run and at its end.
const REMOVAL: &str = "deletes cover earlier writes";
const RESURRECTED: &str = "no resurrection";
const TRANSFERS: &str = "safe shard transfers";

type CheckResult = Result<(), Violation>;

/// What checkers observe during a run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Observed<'a> {
    /// A node has started, with what its disk held.
    Started { at: usize },
    /// A node has handled an event.
    Turned { at: usize },
    /// A node's store has failed in a turn, and its process is about to end.
    Failed { at: usize },
    /// A follower has made a `Held`, which rests on its log up to a position.
    Holds { at: usize, bytes: &'a [u8], log_end: u64 },
    /// A node sends a message.
    Sent { at: usize, to: usize, message: &'a Message },
    /// A node receives a message.
    Arrived { from: usize, at: usize, message: &'a Message },
    /// A client got its answer.
    Answered { record: RecordId },
    /// All owners have every acknowledged write on disk.
    Settled,
    /// A node's disk may have lost acknowledged writes.
    DataLost { at: usize },
}

/// A read of one place at one node after the cluster has converged.
struct FinalRead {
    at: usize,
    place: Place,
    seen: Seen,
    outcome: Outcome,
    asked: Millis,
    answered: Millis,
}

/// The state of the stateful checkers.
#[derive(Default)]
pub(crate) struct Checkers {
    turn_count: usize,
    /// A disk has lost data, and the owners have not been equal since.
    has_lost_data: bool,
    /// The founders have met, and their disks say so.
    has_settled: bool,
    causal: causal::Causal,
    committed: committed::Committed,
    dots: names::UniqueDots,
    ranks: ranks::Ranks,
    starts: ledger::Starts,
    sessions: sessions::Sessions,
    monotonic: monotonic::Monotonic,
    transfers: transfers::Transfers,
}

impl Checkers {
    pub(crate) fn observe(&mut self, world: &World<'_>, observed: Observed<'_>) -> CheckResult {
        match observed {
            Observed::Started { at } => {
                self.dots.started(world, at);
                self.committed.started(at);
                self.starts.note(world, at);
                self.monotonic.started(world, at);
                self.causal.started(world, at);
            }
            Observed::Turned { at } => self.turned(world, at)?,
            Observed::Failed { at } => self.causal.failed(world, at),
            Observed::Holds { .. } => {}
            Observed::Sent { at, message, .. } => {
                self.monotonic.sent(world, at, message);
                self.causal.sent(world, at, message);
            }
            Observed::Arrived { from, at, message } => {
                world.judge("unique dots", self.dots.arrived([from, at], message))?;
            }
            Observed::Answered { record } => self.answered(world, world.history.record(record))?,
            Observed::Settled => {
                self.has_lost_data = false;
                // A rank is not in the log, and a full disk may refuse its checkpoint.
                self.has_settled |=
                    !world.machines.iter().any(crate::machine::Machine::owes_checkpoint);
            }
            Observed::DataLost { at } => {
                self.has_lost_data = true;
                self.dots.data_lost(world, at);
                self.committed.data_lost(world, at);
                self.causal.data_lost(at);
                self.monotonic.data_lost(at);
                self.transfers.data_lost(world, at);
            }
        }
        Ok(())
    }

    /// Checks across all nodes run only periodically, and less often in a large cluster.
    fn turned(&mut self, world: &World<'_>, at: usize) -> CheckResult {
        self.turn_count += 1;
        let is_due = |every: usize| self.turn_count.is_multiple_of(every);
        let pair_count = world.machines.len().pow(2);
        if is_due((4 * pair_count).max(64)) {
            world.judge("equal clocks, equal state", equal::check(world))?;
        }
        let leased = world.machines[at].leased_shards(world.now);
        world.judge("one lease at a time", leases::check(world, at, &leased))?;
        world.judge("committed writes stay", self.committed.turned(world, at, leased))?;
        world.judge("causal order", self.causal.turned(world, at))?;
        if self.has_settled {
            world.judge("a crash is not forgetting", self.ranks.check(world, at))?;
        }
        self.monotonic.turned(world, at);
        if world.setup.has_changes() {
            world.judge(TRANSFERS, self.transfers.turned(world, at))?;
        } else if is_due((8 * pair_count).max(128)) && !self.has_lost_data {
            world.judge("ledger accuracy", ledger::check(world, &self.starts))?;
        }
        if is_due(8) {
            world.judge("quotas", quotas::check(world, at))?;
            world.judge("a crash is not forgetting", ranks::check_no_false_loss(world, at))?;
        }
        Ok(())
    }

    fn answered(&mut self, world: &World<'_>, record: &Record) -> CheckResult {
        self.sessions.note(world, record);
        if record.succeeded_at().is_none() || world.history.is_evicted(record.action.place()) {
            return Ok(());
        }
        if !record.action.is_read() {
            return world.judge(REMOVAL, removal::check_write(world, record));
        }
        world.judge("consistency levels", levels::check(world, record))?;
        world.judge("session guarantees", self.sessions.check(world, record))?;
        world.judge("bounded staleness", staleness::check(world, record))?;
        world.judge(REMOVAL, removal::check_read(world, record))?;
        world.judge("monotonic reads", self.monotonic.check(world, record))?;
        world.judge(RESURRECTED, resurrected::check_read(world, record))
    }
}

/// Reads every place at every node, and checks the results. Returns false if a disk is lost
/// meanwhile: the cluster is then no longer converged.
pub(crate) fn final_reads(world: &mut World<'_>) -> Result<bool, Violation> {
    let data_loss_count = world.data_loss_count;
    let places: Vec<Place> = world.history.places().collect();
    let members = world.members();
    let readers_count = if members.len() > CROWD_COUNT { READERS_IN_CROWD } else { READERS };
    let every = members.len().div_ceil(readers_count).max(1);
    let mut same = same::Same::default();
    if world.setup.has_changes() {
        world.judge(TRANSFERS, transfers::check_ownership(world))?;
    }
    if world.setup.has_churn {
        // Its reads at quorum must succeed at the first try.
        world.network.end_stalls();
    }
    for at in members {
        let found = quotas::check_none_pending(world, at);
        world.judge("no pending calls", found)?;
        for place in places.iter().skip(at % every).step_by(every) {
            let read = look(world, at, *place)?;
            if world.data_loss_count != data_loss_count {
                return Ok(false);
            }
            if world.history.is_evicted(*place) {
                continue;
            }
            world.judge(REMOVAL, removal::check_final(world, &read))?;
            world.judge("no lost writes", lost::check(world, &read))?;
            world.judge(RESURRECTED, resurrected::check_final(world, &read))?;
            world.judge("equal final reads", same.check(&read))?;
            world.judge("fallback cleanup", fallback_actors::check(world, at))?;
            // Elsewhere messages may still be lost, and keys expire.
            if world.setup.has_churn {
                let found = quorums::check(world, &read);
                world.judge("final quorums", found)?;
            }
        }
    }
    Ok(true)
}

/// Reads a place, retrying if messages are lost.
fn look(world: &mut World<'_>, at: usize, place: Place) -> Result<FinalRead, Violation> {
    let mut outcome = None;
    for _ in 0..TRIES {
        let asked = world.now;
        outcome = world.look(at, actions::look(place));
        world.verdict()?;
        let seen = outcome.as_ref().and_then(|outcome| actions::seen(place, outcome));
        if let (Some(seen), Some(outcome)) = (seen, &outcome) {
            let (outcome, answered) = (outcome.clone(), world.now);
            return Ok(FinalRead { at, place, seen, outcome, asked, answered });
        }
        // Earlier attempts may fill a node with room for few calls, until they time out.
        if outcome == Some(Outcome::Failed(CallError::Busy)) {
            world.run_for(world.setup.request_timeout_ms);
        }
    }
    let text = format!("final read of {place} at n{}: {outcome:?}", at + 1);
    Err(world.violation("final reads", text))
}

impl World<'_> {
    /// Returns the first violation so far.
    pub(crate) fn verdict(&self) -> CheckResult {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// Checks that restored clocks have whole units, each with those of its causes that `survived`.
    pub(crate) fn check_whole(
        &self,
        clocks: &BTreeMap<u16, Clock>,
        survived: &dyn Fn(u16, Dot) -> bool,
    ) -> Result<(), String> {
        let is_one_scope = self.processes().all(|node| node.orders_all_shards());
        let checkers = self.checkers.as_ref().expect("none is running");
        checkers.causal.check_whole(clocks, is_one_scope, survived)
    }

    /// Turns what a checker has found into a violation.
    fn judge(&self, checker: &'static str, found: Result<(), String>) -> CheckResult {
        found.map_err(|text| self.violation(checker, text))
    }

    pub(crate) fn violation(&self, checker: &'static str, text: String) -> Violation {
        Violation { checker, at_ms: self.now.0 - START.0, text }
    }
}
