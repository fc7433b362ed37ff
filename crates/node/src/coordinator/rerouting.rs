//! Calls that wait while their shard moves: they follow the view, or others answer them.

use api::CallError;
use wire::RequestId;

use super::Coordinator;
use super::call::{IncomingCall, Phase};
use super::sessions::Needs;
use crate::cluster::levels::{Counting, Requirement};
use crate::context::Context;

impl Coordinator {
    /// Goes on with the calls whose owners have come to act by this node's view.
    pub(crate) fn recheck_calls(&mut self, cx: &mut Context) {
        for request in self.calls.all() {
            self.finish_if_ready(cx, request);
        }
    }

    /// Lets the calls that wait follow the view: writes satisfy their levels among its owners too,
    /// reads ask its owners anew.
    pub(crate) fn reroute_calls(&mut self, cx: &mut Context) {
        for request in self.calls.all() {
            let Some(waiting) = self.calls.waiting.get(request) else { continue };
            let sets = cx.write_sets(waiting.shard).to_vec();
            match self.calls.waiting.get_mut(request) {
                Some(waiting) if matches!(waiting.phase, Phase::Replicating(_)) => {
                    waiting.requirement.widen(&sets);
                }
                _ => self.read_again(cx, request),
            }
        }
    }

    /// Lets others answer the calls that wait for what they have of a shard.
    pub(crate) fn read_shard_elsewhere(&mut self, cx: &mut Context, shard: u16) {
        let calls = self.calls.waiting.iter().filter(|(_, waiting)| waiting.shard == shard);
        let requests: Vec<RequestId> = calls.map(|(request, _)| request).collect();
        requests.into_iter().for_each(|request| self.read_elsewhere(cx, request));
    }

    /// Hands a call on that waits for what others have.
    pub(super) fn read_elsewhere(&mut self, cx: &mut Context, request: RequestId) {
        if self.calls.catching_up(request).is_some()
            && let Some(waiting) = self.calls.remove(request)
        {
            let (shard, counting) = (waiting.shard, waiting.reply_to.counting);
            if let Ok(IncomingCall { client, call, needs, deadline }) = waiting.into_incoming() {
                if counting == Counting::Led {
                    let asked = IncomingCall { client, call, needs, deadline };
                    self.park(cx, shard, asked);
                    return;
                }
                let needs = if needs == Needs::Nothing { Needs::Forgotten } else { needs };
                self.forward(cx, shard, IncomingCall { client, call, needs, deadline });
            }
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
            self.catch_up(cx, waiting);
        }
    }

    /// The writes that this node carried out as primary before a claim, and that still wait.
    pub(crate) fn led_writes_before(&self, shard: u16, claim: RequestId) -> Vec<RequestId> {
        let led = self
            .calls
            .led(shard)
            .filter(|(request, phase)| *request < claim && matches!(phase, Phase::Replicating(_)));
        led.map(|(request, _)| request).collect()
    }

    /// This node is primary of a shard no more. What it has written may be kept or not; what it has
    /// not begun is carried out by another.
    pub(crate) fn abandon_led_calls(&mut self, cx: &mut Context, shard: u16) {
        let led: Vec<RequestId> = self.calls.led(shard).map(|(request, _)| request).collect();
        for request in led {
            let Some(waiting) = self.calls.remove(request) else { continue };
            match waiting.into_incoming() {
                Ok(asked) => self.park(cx, shard, asked),
                Err(client) => {
                    cx.fail(client, CallError::Unanswered);
                }
            }
        }
    }
}
