//! Simulated clients: they send calls and record the replies.

use api::{Call, Level, Outcome};
use fastrand::Rng;
use node::{Event, RequestId};

use crate::actions;
use crate::check::{self, Observed};
use crate::history::RecordId;
use crate::workload::Workload;
use crate::world::World;

/// Set in the request ids of checkers, and never in those of clients.
const CHECK_BIT: u64 = 1 << 62;

/// A command that is not answered yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Open {
    record: RecordId,
    client: u32,
    pub(crate) at: usize,
    is_script: bool,
}

impl World<'_> {
    /// Sends a client's next command to a random serving node, unless its last is still pending.
    pub(crate) fn ask(&mut self, client: u32, rng: &mut Rng) {
        let workload = self.setup.workload_of(client);
        if workload == Workload::Connections {
            return self.step_connection(client % Workload::CLIENTS_MAX, rng);
        }
        // The cache is written in one datacenter, so that its load on a cable is known.
        let is_cache = workload == Workload::Cache;
        let count = if is_cache { self.setup.nodes_of(0).end } else { self.machines.len() };
        let first = rng.usize(0..count);
        let up = (0..count).map(|step| (first + step) % count);
        let Some(at) = up.into_iter().find(|at| self.machines[*at].serves()) else { return };
        if workload != Workload::Calls {
            return self.run_application(client, at, rng);
        }
        if self.open.values().any(|open| open.client == client) {
            return;
        }
        let levels = self.setup.levels[rng.usize(0..self.setup.levels.len())];
        let number = self.history.next_number();
        let action = actions::draw(rng, &self.setup.mix, &self.history, number);
        let session = self.session_at(client, at);
        let bounds = &self.setup.staleness;
        let bound =
            (action.is_read() && !bounds.is_empty()).then(|| bounds[rng.usize(0..bounds.len())]);
        let staleness = bound.flatten();
        // Clients send a TTL, so the expiry is relative to the node's clock.
        let ahead_ms = self.machines[at].time_ahead_ms(self.now);
        let call = actions::command(&action.later(ahead_ms), levels, staleness);
        let direct = Call { session, order: self.setup.order, ..call };
        let is_alone = self.setup.has_changes() || !self.setup.has_one_primary();
        // Scripts read within their datacenter, so they are used only at local levels.
        let is_near = levels == (Level::LocalOne, Level::LocalQuorum);
        let script = (self.setup.scripts && is_near && number.is_multiple_of(3))
            .then(|| actions::scripted(&direct, is_alone, self.setup.shards))
            .flatten();
        let is_script = script.is_some();
        let mut call = script.unwrap_or(direct);
        // A script need not name its keys, and is then routed by one of any shard.
        if call.operation.spans_all() && number.is_multiple_of(2) {
            call.key = number.to_string().into();
        }
        self.log(at, || {
            let bound = staleness.map(|bound| format!(", at most {} ms stale", bound.0));
            let bound = bound.unwrap_or_default();
            let (read, write) = levels;
            format!("<- client {client}: #{number} {action}, read {read} write {write}{bound}")
        });
        let record = self.history.ask(at, session, action, levels, staleness);
        let request = RequestId(number);
        self.open.insert(request, Open { record, client, at, is_script });
        self.event(at, Event::Called { request, call });
    }

    /// Runs a checker's call and waits for the outcome.
    pub(crate) fn look(&mut self, at: usize, call: Call) -> Option<Outcome> {
        let request = self.begin_look(at, call);
        for _ in 0..500 {
            if self.checked.contains_key(&request) {
                break;
            }
            self.run_for(10);
        }
        self.checked.remove(&request)
    }

    /// Sends a checker's call, whose outcome will be in `checked`.
    pub(crate) fn begin_look(&mut self, at: usize, call: Call) -> RequestId {
        let request = RequestId(CHECK_BIT | self.event_count);
        self.event(at, Event::Called { request, call });
        request
    }

    pub(crate) fn reply(&mut self, request: RequestId, outcome: Outcome, is_sloppy: bool) {
        let is_script = self.open.get(&request).is_some_and(|open| open.is_script);
        let outcome = if is_script { actions::outcome_of(outcome) } else { outcome };
        let outcome = actions::first_failure(outcome);
        if request.0 & CHECK_BIT != 0 {
            self.checked.insert(request, outcome);
            return;
        }
        let Some(open) = self.open.remove(&request) else { return };
        self.keep_session(open.client, open.at);
        self.trace.sum(&[request.0, u64::from(matches!(outcome, Outcome::Failed(_)))]);
        self.history.answered(open.record, outcome, is_sloppy, self.setup);
        let record = self.history.record(open.record);
        let behind_ms = self.meter.as_ref().map_or(0, |_| check::behind_ms(self, record));
        if let Some(meter) = &mut self.meter {
            meter.answered(record, behind_ms);
        }
        self.observe(Observed::Answered { record: open.record });
    }

    /// Returns whether a command is still to be answered.
    pub(crate) fn is_asked(&self) -> bool {
        !self.open.is_empty() || self.applications.is_asked()
    }
}
