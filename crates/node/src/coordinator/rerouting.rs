//! Reroutes pending calls when the view, the primary or the state of their replica changes.

use wire::RequestId;

use super::Coordinator;
use crate::calls::call::{Needs, Phase};
use crate::cluster::levels::{Requirement, RunAs};
use crate::context::Context;

impl Coordinator {
    /// Resumes the calls whose owners have now adopted this node's view.
    pub(crate) fn recheck_calls(&mut self, cx: &mut Context) {
        for request in self.calls.all() {
            self.finish_if_ready(cx, request);
        }
    }

    /// Adapts pending calls to a new view: writes must also meet their level among its owners, and
    /// reads start again.
    pub(crate) fn reroute_calls(&mut self, cx: &mut Context) {
        for request in self.calls.all() {
            match self.calls.pending.get_mut(request) {
                // It waits only for the tail, which knows its own owners.
                Some(waiting)
                    if matches!(waiting.phase, Phase::Replicating(_)) && !waiting.has_written => {}
                Some(waiting) if matches!(waiting.phase, Phase::Replicating(_)) => {
                    for shard in Vec::from_iter(waiting.shards()) {
                        waiting.requirement.widen(cx.write_sets(shard));
                    }
                }
                _ => self.read_again(cx, request),
            }
        }
    }

    /// Forwards a call that is in its read phase, or parks it if it ran here as primary.
    pub(super) fn read_elsewhere(&mut self, cx: &mut Context, request: RequestId) {
        if self.calls.reading(request).is_some()
            && let Some(waiting) = self.calls.remove(request)
        {
            let run_as = waiting.reply_to.run_as;
            let Ok(mut incoming) = waiting.into_incoming() else { return };
            if run_as == RunAs::Primary {
                return self.park(cx, incoming);
            }
            if incoming.needs == Needs::Nothing {
                incoming.needs = Needs::Forgotten;
            }
            self.forward(cx, incoming);
        }
    }

    fn read_again(&mut self, cx: &mut Context, request: RequestId) {
        let Some(shard) = self.calls.pending.get(request).map(|waiting| waiting.shard) else {
            return;
        };
        if !cx.serves(shard) {
            self.read_elsewhere(cx, request);
        } else if let Some(mut waiting) = self.calls.remove(request) {
            let level = waiting.requirement.level();
            waiting.requirement = Requirement::new(level, &cx.topology.owners(shard));
            self.begin_read(cx, waiting);
        }
    }

    /// Handles the loss of the primary role. Pending writes fail with an unknown result; calls that
    /// have not run are parked for the next primary.
    pub(crate) fn abandon_primary_calls(&mut self, cx: &mut Context, shard: u16) {
        if self.proposals.lost_scope(&self.primaries, shard).is_some() {
            self.abort_deposed(cx);
            self.proposals.abdicate(cx, &mut self.primaries);
        }
        let led: Vec<RequestId> = self.calls.led(shard).map(|(request, _)| request).collect();
        for request in led {
            let Some(waiting) = self.calls.remove(request) else { continue };
            let error = waiting.undecided_error();
            match waiting.into_incoming() {
                Ok(incoming) => self.park(cx, incoming),
                Err(requester) => self.fail(requester, error),
            }
        }
    }
}
