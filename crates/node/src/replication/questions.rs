//! Questions: how a write at a level that counts other datacenters gets its acknowledgements when
//! it has not travelled live.
//!
//! A page of a backlog does not say which call waits for it. So the writer sends each remote owner
//! a unit without operations that names the write as its cause. The owner acknowledges that once it
//! has applied the write, and opens a repair stream if no other stream is bringing it.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use wire::{After, Batch, Message, Parts, RequestId, ShardDot, ShardOps};

use super::send_directly;
use crate::cluster::levels::Nodes;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::requests::Deadlines;

/// A question is repeated after the request timeout divided by this.
const TIMEOUT_PART: u64 = 4;

/// The writes that calls wait for, and that some remote owner has not acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    open: BTreeMap<RequestId, Unacknowledged>,
    due: Deadlines,
}

#[derive(Debug)]
struct Unacknowledged {
    batch: Batch,
    lasts: After,
    owners: Nodes,
    due: Instant,
    deadline: Instant,
    /// Only for [`Mutation::WritesResent`].
    resent: Parts,
}

impl Questions {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| due)
    }

    /// Waits for the remote owners of a write, and asks those at once that were not `sent` it.
    pub(super) fn insert(
        &mut self,
        cx: &mut Context,
        parts: &Parts,
        deadline: Instant,
        is_sent: impl Fn(usize) -> bool,
    ) {
        let Some(batch) = parts.last().map(ShardOps::batch) else { return };
        let lasts = lasts_of(parts);
        let mut owners = Nodes::new();
        for owner in cx.topology.others(batch.shard.0).iter().filter(|owner| !owner.is_local) {
            owners.push(owner.node);
            if !is_sent(owner.datacenter) {
                marks::hit!(write_awaits_backlog);
                ask(cx, owner.node, batch, &lasts);
            }
        }
        let again_ms = cx.config.request_timeout_ms / TIMEOUT_PART;
        let is_resent = cx.is_mutated(Mutation::WritesResent);
        let due =
            cx.now.plus(if is_resent { again_ms } else { again_ms.min(cx.ledger.lag.lag_ms()) });
        if !owners.is_empty() {
            let resent = if is_resent { parts.clone() } else { Parts::new() };
            let write = Unacknowledged { batch, lasts, owners, due, deadline, resent };
            self.due.insert(due, batch.request);
            self.open.insert(batch.request, write);
        }
    }

    #[inline]
    pub(super) fn acknowledged(&mut self, owner: NodeId, request: RequestId) {
        let Some(write) = self.open.get_mut(&request) else { return };
        write.owners.retain(|it| *it != owner);
        if write.owners.is_empty() {
            self.due.remove(write.due, request);
            self.open.remove(&request);
        }
    }

    /// Has the owners asked at once: the writes may have been on a link that is gone.
    pub(super) fn doubt_all(&mut self, now: Instant) {
        for (request, write) in &mut self.open {
            self.due.remove(std::mem::replace(&mut write.due, now), *request);
            self.due.insert(now, *request);
        }
    }

    /// Asks the owners that are late: the write, or an acknowledgement, may have been lost.
    pub(crate) fn ask_again(&mut self, cx: &mut Context) {
        while let Some((due, request)) = self.due.first()
            && due <= cx.now
        {
            self.due.remove(due, request);
            let Some(mut write) = self.open.remove(&request) else { continue };
            for owner in &write.owners {
                ask(cx, *owner, write.batch, &write.lasts);
                send_directly(cx, *owner, write.resent.clone());
            }
            write.resent.clear();
            write.due = cx.now.plus((cx.config.request_timeout_ms / TIMEOUT_PART).max(1));
            if write.due < cx.due(write.deadline) {
                self.due.insert(write.due, request);
                self.open.insert(request, write);
            }
        }
    }
}

/// The last dot of each part.
pub(super) fn lasts_of(parts: &Parts) -> After {
    let last = |part: &ShardOps| Some(ShardDot { shard: part.shard, dot: part.ops.last_dot()? });
    parts.iter().filter_map(last).collect()
}

/// Has an owner acknowledge a batch when it has some dots.
pub(super) fn ask(cx: &mut Context, owner: NodeId, batch: Batch, lasts: &After) {
    let question = ShardOps::new(batch, lasts.clone(), Vec::new().into());
    cx.send(owner, Message::Unit(question.into()));
}
