//! Where a call is carried out: at the primary of its shard, or at any owner while there is none.
//!
//! Between two primaries calls wait. They are not refused, and not carried out twice: a write that
//! a lost primary had begun is answered with an error that says so.

use api::streams::StreamOperation;
use api::{Call, CallError, CallOrder, Operation, Outcome, Staleness};
use causality::{Instant, NodeId};
use storage::Store;
use wire::RequestId;

use super::{SILENCE_MS, near};
use crate::calls::{Asked, Counting, Phase};
use crate::event::Outbox;
use crate::forwarding::Way;
use crate::mutation::Mutation;
use crate::node::Node;
use crate::whole_commands::Span;

/// After how long without a claim calls wait for the next one, or for another primary.
const DOUBT_MS: u64 = 450;

/// For how long after its link broke no call is sent to a primary through others.
const BROKEN_MS: u64 = 100;

/// For how long a call waits for a primary; then it is carried out as if there were none.
const PATIENCE_MS: u64 = 1_500;

/// A call that waits for a primary.
#[derive(Debug)]
pub(crate) struct Parked {
    shard: u16,
    asked: Asked,
    since: Instant,
}

/// Where a call is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Here: this node is the primary.
    Here,
    /// At any owner: the caller wants that, or there is nobody to agree with.
    Near,
    /// At the primary.
    Primary(NodeId),
    /// At the primary, which only another node can reach.
    Through(NodeId),
    /// Nowhere yet.
    Later,
}

impl Node<dyn Store> {
    /// Returns where a call on a shard is carried out.
    pub(crate) fn route(&self, now: Instant, shard: u16, call: &Call) -> Route {
        let is_bounded_read = matches!(call.staleness, Some(Staleness(_))) && !is_write(call);
        let is_near = call.order == CallOrder::Near || is_bounded_read;
        if !self.has_primaries() || is_near || self.is_mutated(Mutation::PrimaryPassedOver) {
            return Route::Near;
        }
        if let Some(StreamOperation::Fence { beside, .. }) = call.operation.on_stream()
            && !self.topology.is_near(*beside)
        {
            // Whoever is not the primary of that datacenter refuses it.
            return if self.is_reachable(*beside) { Route::Through(*beside) } else { Route::Near };
        }
        let is_whole = matches!(call.operation, Operation::Whole { spans_all: true, .. });
        if self.primaries.leads(now, shard) {
            return match self.serves(shard) {
                true if self.is_held_up() => Route::Later,
                // While shards are handed over, one by one, there is no such moment.
                true if is_whole && !self.primaries.leads_all(now) => Route::Later,
                true if is_whole && self.primaries.is_reconciling(now) => Route::Later,
                true => Route::Here,
                false => Route::Near,
            };
        }
        let me = self.config.me;
        let post = self.primaries.post(shard);
        let holder = post.and_then(|post| post.holder(now));
        let is_heard = post.is_some_and(|post| now < post.heard.plus(DOUBT_MS));
        match holder {
            Some(holder) if holder == me => return Route::Later,
            Some(holder) if is_heard && self.is_reachable(holder) => {
                return Route::Primary(holder);
            }
            _ if !self.is_majority(shard, |node| node == me || self.is_heard(now, node)) => {
                return Route::Near;
            }
            _ => {}
        }
        // The way to the primary may be cut, and another owner may know it.
        let owners = self.topology.owners(shard);
        let is_other = |node: &NodeId| *node != me && Some(*node) != holder;
        let mut others = near(&owners).filter(|node| is_other(node) && self.is_heard(now, *node));
        let is_late = post.is_some_and(|post| post.heard.plus(DOUBT_MS + SILENCE_MS) <= now);
        // A process that has ended is soon known to be gone, and others have not noticed yet.
        let broken = holder.and_then(|holder| self.primaries.unlinked.get(&holder));
        let is_fresh = broken.is_some_and(|at| now < at.plus(BROKEN_MS));
        match others.next().filter(|_| !is_fresh && (holder.is_some() || is_late)) {
            Some(other) => Route::Through(other),
            None => Route::Later,
        }
    }

    /// The owners of every shard, in the order in which clients should try them: the primary in
    /// this node's datacenter, the others there, and those of other datacenters.
    #[must_use]
    pub fn owners_for_clients(&self) -> Vec<Vec<NodeId>> {
        let owners = |shard| {
            let candidates = self.topology.candidates(shard);
            let primary = self.last_primary_of(shard).filter(|node| candidates.contains(node));
            let others = candidates.iter().copied().filter(|node| Some(*node) != primary);
            let far = self.topology.owners(shard);
            let far = far.iter().filter(|owner| !owner.is_local).map(|owner| owner.node);
            primary.into_iter().chain(others).chain(far).collect()
        };
        (0..self.topology.shard_count()).map(owners).collect()
    }

    /// Whether the same node is to be primary of all shards in this datacenter, whoever is at the
    /// moment.
    #[must_use]
    pub fn has_one_primary(&self) -> bool {
        let first = self.topology.candidates(0);
        let mut shards = 1..self.topology.shard_count();
        self.has_primaries() && shards.all(|shard| self.topology.candidates(shard) == first)
    }

    /// Whether a node has said something lately.
    fn is_heard(&self, now: Instant, node: NodeId) -> bool {
        let pause_ms = self.config.exchange_interval_ms.max(self.config.gossip.interval_ms);
        let peer = self.peers.get(&node).filter(|peer| peer.is_linked);
        peer.is_some_and(|peer| now < peer.last_heard.plus(2 * pause_ms))
    }

    /// Has a call carried out where it belongs.
    pub(crate) fn dispatch(
        &mut self,
        now: Instant,
        shard: u16,
        mut asked: Asked,
        out: &mut Outbox,
    ) {
        let route = self.route(now, shard, &asked.call);
        let is_here = match route {
            Route::Here => true,
            Route::Near => self.serves(shard),
            Route::Primary(_) | Route::Through(_) | Route::Later => false,
        };
        // What a peer's session needs came with the call.
        if asked.call.session.is_some() {
            asked.needs = self.needs_of(asked.call.session, (shard, is_here));
        }
        match route {
            Route::Here => self.called_here(now, shard, (asked, Counting::Led), out),
            Route::Near if is_here => {
                let counting = self.counting_near(&asked.call);
                self.called_here(now, shard, (asked, counting), out);
            }
            Route::Near => self.forward(now, shard, asked, out),
            Route::Primary(node) => {
                self.primaries.counts.passed_on += 1;
                self.hand_on(now, (node, shard), (asked, Way::Primary), Vec::new(), out);
            }
            Route::Through(node) => {
                self.primaries.counts.passed_on += 1;
                self.hand_on(now, (node, shard), (asked, Way::Through), Vec::new(), out);
            }
            Route::Later => self.park(now, shard, asked, out),
        }
    }

    /// Whose acknowledgements count for a write that no primary carries out.
    pub(crate) fn counting_near(&self, call: &Call) -> Counting {
        match call.order {
            _ if self.is_mutated(Mutation::PrimaryPassedOver) => Counting::All,
            CallOrder::Primary if self.has_primaries() => Counting::Unled,
            _ => Counting::All,
        }
    }

    /// Lets a call wait for a primary.
    pub(crate) fn park(&mut self, now: Instant, shard: u16, asked: Asked, out: &mut Outbox) {
        if self.is_full() {
            out.replies.push((asked.client, Outcome::Failed(CallError::Busy)));
            return;
        }
        self.primaries.counts.waited += 1;
        self.primaries.parked.push(Parked { shard, asked, since: now });
        self.primaries.next_look = self.primaries.next_look.min(now.plus(super::BUSY_MS));
    }

    /// Goes on with the calls that have waited for a primary.
    pub(super) fn go_on_with_parked(&mut self, now: Instant, out: &mut Outbox) {
        for Parked { shard, mut asked, mut since } in std::mem::take(&mut self.primaries.parked) {
            if self.is_held_up() {
                // The time behind a script does not count.
                (asked.deadline, since) = (self.deadline(now), now);
            }
            if self.whole_commands.span == Span::TooLong {
                out.replies.push((asked.client, Outcome::Failed(CallError::HeldUp)));
            } else if asked.deadline <= now {
                out.replies.push((asked.client, Outcome::Failed(CallError::NoPrimary)));
            } else if self.route(now, shard, &asked.call) != Route::Later {
                self.dispatch(now, shard, asked, out);
            } else if since.plus(PATIENCE_MS) <= now && self.serves(shard) {
                self.called_here(now, shard, (asked, Counting::Unled), out);
            } else {
                self.primaries.parked.push(Parked { shard, asked, since });
            }
        }
    }

    /// The writes that this node carried out as primary before a claim, and that still wait.
    pub(super) fn led_writes_before(&self, shard: u16, claim: RequestId) -> Vec<RequestId> {
        let led = self
            .calls
            .led(shard)
            .filter(|(request, phase)| *request < claim && matches!(phase, Phase::Replicating(_)));
        led.map(|(request, _)| request).collect()
    }

    /// This node is primary of a shard no more. What it has written may be kept or not; what it has
    /// not begun is carried out by another.
    pub(super) fn abandon_led_calls(&mut self, now: Instant, shard: u16, out: &mut Outbox) {
        let led: Vec<RequestId> = self.calls.led(shard).map(|(request, _)| request).collect();
        for request in led {
            let Some(waiting) = self.calls.remove(request) else { continue };
            match waiting.into_asked() {
                Ok(asked) => self.park(now, shard, asked, out),
                Err(client) => {
                    out.replies.push((client, Outcome::Failed(CallError::Unanswered)));
                }
            }
        }
    }
}

fn is_write(call: &Call) -> bool {
    call.operation.is_write()
}
