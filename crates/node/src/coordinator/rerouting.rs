//! Reroutes pending calls when the view, the primary or the state of their replica changes.

use api::CallError;
use wire::RequestId;

use super::Coordinator;
use super::call::Phase;
use super::sessions::Needs;
use crate::cluster::levels::{AckPolicy, Requirement};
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
            match self.calls.waiting.get_mut(request) {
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
            let ack_policy = waiting.reply_to.ack_policy;
            let Ok(mut incoming) = waiting.into_incoming() else { return };
            if ack_policy == AckPolicy::WithPrimary {
                return self.park(cx, incoming);
            }
            if incoming.needs == Needs::Nothing {
                incoming.needs = Needs::Forgotten;
            }
            self.forward(cx, incoming);
        }
    }

    fn read_again(&mut self, cx: &mut Context, request: RequestId) {
        let Some(shard) = self.calls.waiting.get(request).map(|waiting| waiting.shard) else {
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

    /// The pending writes that this node ran as primary before a claim.
    pub(crate) fn primary_writes_before(&self, shard: u16, claim: RequestId) -> Vec<RequestId> {
        let led = self
            .calls
            .led(shard)
            .filter(|(request, phase)| *request < claim && matches!(phase, Phase::Replicating(_)));
        led.map(|(request, _)| request).collect()
    }

    /// Handles the loss of the primary role. Pending writes fail with an unknown result; calls that
    /// have not run are parked for the next primary.
    pub(crate) fn abandon_primary_calls(&mut self, cx: &mut Context, shard: u16) {
        self.transactions.note_deposed(shard);
        self.withdraw(cx, shard);
        let led: Vec<RequestId> = self.calls.led(shard).map(|(request, _)| request).collect();
        for request in led {
            let Some(waiting) = self.calls.remove(request) else { continue };
            match waiting.into_incoming() {
                Ok(incoming) => self.park(cx, incoming),
                Err(requester) => {
                    self.fail(requester, CallError::Unanswered);
                }
            }
        }
    }
}
