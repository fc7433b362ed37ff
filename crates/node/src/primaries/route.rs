//! Where a call runs: at the primary of its shard, or at any owner while there is none.
//!
//! Calls wait during a failover, and never run twice. A write that the lost primary had begun is
//! answered from its receipt, or has an unknown end.

use api::{Call, CallOrder, Level};
use causality::NodeId;

use super::{Primaries, ShardPrimary, Vacancy, has_one_primary, is_majority, near, near_peers};
use crate::cluster::levels::Requirement;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::timing::{DOUBT_MS, SILENCE_MS, UNANSWERED_MS};

/// How long after a primary's link breaks calls wait before they are sent through a proxy.
const BROKEN_MS: u64 = 100;

/// Where a call runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Here: this node is the primary.
    Here,
    /// At any owner: the caller wants that, or no primary is available.
    Near,
    /// At the primary.
    Primary(NodeId),
    /// At the primary, which only another node can reach.
    ViaProxy(NodeId),
    /// At the primary in the home of its keyspace; this node is the primary of its own datacenter.
    Home(NodeId),
    /// It is refused, because of the homes of its keyspaces.
    Nowhere,
    /// Not decided yet: the call waits.
    Later,
}

impl ShardPrimary {
    /// Whether an election should have ended by now: the others may still follow the primary.
    fn is_overdue(&self, cx: &Context) -> bool {
        match self.vacancy {
            Vacancy::Gone => self.free_from(cx).plus(DOUBT_MS) <= cx.now,
            _ => self.heard.plus(UNANSWERED_MS) <= cx.now,
        }
    }
}

impl Primaries {
    /// Returns where a call runs, by what is known of its shard's primary.
    pub(crate) fn route_to_primary(&self, cx: &Context, shard: u16, call: &Call) -> Route {
        if !is_for_primary(cx, call) {
            return Route::Near;
        }
        if let Some(beside) = call.operation.beside().filter(|node| !cx.topology.is_near(*node)) {
            // The receiver refuses it unless it is, or can reach, that datacenter's primary.
            return if cx.is_reachable(beside) { Route::ViaProxy(beside) } else { Route::Near };
        }
        if cx.is_mutated(Mutation::BoundedWithoutPrimary) && call.operation.on_bounded().is_some() {
            return Route::Near;
        }
        let is_atomic = call.operation.spans_all();
        if self.leads(cx.now, shard) {
            return match cx.serves(shard) {
                // Shards are handed over one by one, and a transaction needs all of them.
                true if is_atomic && !self.leads_all(cx.now) && may_unite(cx) => Route::Later,
                true => Route::Here,
                false if self.has_successor(cx, shard) => Route::Later,
                false => without_primary(cx, shard, call),
            };
        }
        let me = cx.config.me;
        let state = self.state(shard);
        let holder = state.and_then(|state| state.holder(cx.now));
        let is_claimed = state.is_some_and(|state| cx.now < state.heard.plus(DOUBT_MS));
        match holder {
            Some(holder) if holder == me => return Route::Later,
            Some(holder) if is_claimed && cx.is_reachable(holder) => {
                return Route::Primary(holder);
            }
            _ if !is_majority(cx, shard, |node| node == me || cx.is_responsive(node)) => {
                return without_primary(cx, shard, call);
            }
            _ => {}
        }
        // The link to the primary may be cut, while another owner still reaches it.
        let owners = cx.topology.owners(shard);
        let is_other = |node: &NodeId| *node != me && Some(*node) != holder;
        let others = near(&owners).filter(|node| is_other(node) && cx.is_responsive(*node));
        // A primary that has just fallen silent is no proxy either.
        let proxy = others.min_by_key(|node| !cx.is_heard_within(*node, SILENCE_MS));
        let is_late = state.is_some_and(|state| state.is_overdue(cx));
        // If the primary has just died, that is known soon; a proxy would not have noticed yet.
        let broken = holder.and_then(|holder| self.unlinked.get(&holder));
        let is_fresh = broken.is_some_and(|at| cx.now < at.plus(BROKEN_MS));
        match proxy.filter(|_| !is_fresh && (holder.is_some() || is_late)) {
            Some(other) => Route::ViaProxy(other),
            None => Route::Later,
        }
    }

    /// The owners of every shard, in the order in which clients should try them: the primary in
    /// this node's datacenter, the others there, and those of other datacenters.
    pub(crate) fn owners_for_clients(&self, cx: &Context) -> Vec<Vec<NodeId>> {
        let owners = |shard| {
            let candidates = cx.topology.candidates(shard);
            let primary = self.last_primary_of(shard).filter(|node| candidates.contains(node));
            let others = candidates.iter().copied().filter(|node| Some(*node) != primary);
            let far = cx.topology.owners(shard);
            let far = far.iter().filter(|owner| !owner.is_local).map(|owner| owner.node);
            primary.into_iter().chain(others).chain(far).collect()
        };
        (0..cx.topology.shard_count()).map(owners).collect()
    }
}

/// Whether a call runs at the primary when there is one.
pub(crate) fn is_for_primary(cx: &Context, call: &Call) -> bool {
    let is_bounded_read = call.staleness.is_some() && !call.operation.is_write();
    call.order == CallOrder::Primary
        && !is_bounded_read
        && !cx.is_mutated(Mutation::PrimaryBypassed)
}

/// Whether one node may soon be primary of all shards: in this node's view, or in that of a peer
/// which has learnt of a change first. If not, a transaction is confined to the shard of its key.
fn may_unite(cx: &Context) -> bool {
    has_one_primary(cx)
        || near_peers(cx).into_iter().any(|peer| !cx.shares_view(peer))
        || cx.is_mutated(Mutation::PrimaryOfAllAwaited)
}

fn without_primary(cx: &Context, shard: u16, call: &Call) -> Route {
    if needs_primary(cx, shard, call) { Route::Later } else { Route::Near }
}

/// Whether a call must wait for a primary, however long there is none: it writes, and a majority of
/// the datacenter could acknowledge it. Any other owner might then answer from stale data, and hand
/// an id or a lock out twice; and its write could take effect long after it has failed.
pub(crate) fn needs_primary(cx: &Context, shard: u16, call: &Call) -> bool {
    let operation = &call.operation;
    let is_ordered = call.order == CallOrder::Primary;
    if !is_ordered || !operation.is_write() {
        return false;
    }
    if cx.is_mutated(Mutation::PrimaryBypassed) {
        return false;
    }
    let owners = cx.topology.owners(shard);
    let majority = Requirement::new(Level::LocalQuorum, &owners);
    // In a sloppy quorum, fallback nodes answer for the owners that are down.
    let is_replaced = |node| cx.is_sloppy() && cx.liveness(node) == Liveness::Down;
    Requirement::new(call.write, &owners).implies(&majority)
        && is_majority(cx, shard, |node| cx.is_reachable(node) && !is_replaced(node))
}
