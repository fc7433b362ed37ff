//! What a component wants the coordinator to do with a call. It is done after the component has
//! returned, in the order of asking.

use api::{Call, Level, Outcome, SessionId};
use causality::NodeId;
use cells::OpList;
use wire::RequestId;

use super::call::{IncomingCall, Touch};
use super::envelope::{ForwardedAnswer, Role};
use crate::context::Context;
use crate::effect::Effect;
use crate::event::{ReplyTo, Requester};

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is boxed as a whole")]
pub(crate) enum Next {
    /// Route it anew.
    Route(IncomingCall),
    /// Have it wait until its route is known again.
    Park(IncomingCall),
    /// It was part of a sequence, and had no effect: send it again, in its session's order.
    Retry(IncomingCall),
    /// Another node has run it. That is `None` if the answer is from a receipt.
    Answer { incoming: IncomingCall, from: Option<(NodeId, Role)>, answer: ForwardedAnswer },
    /// A home's answer, with the size of its message, waits until its causes are here.
    AwaitCauses { from: NodeId, request: RequestId, answer: ForwardedAnswer, size: usize },
    /// Run it here as any owner, after reading at a level.
    Read(IncomingCall, Level),
    /// Fetch a whole shard for a new home.
    FetchShard { id: RequestId, shard: u16, level: Level },
    /// Send operations to the other owners, and answer at a level.
    Replicate { reply_to: ReplyTo, shard: u16, level: Level, written: (Outcome, OpList) },
    /// Hand a transaction to the driver. Its reply goes to a group, and from there to the caller.
    RunTransaction { reply_to: ReplyTo, shard: u16, call: Call, caller: Requester },
    /// A session has used a shard.
    Touch(Option<SessionId>, u16, Touch),
}

impl Context {
    pub(crate) fn then(&mut self, next: Next) {
        self.emit(Effect::Next(Box::new(next)));
    }
}
