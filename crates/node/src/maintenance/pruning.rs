//! Drops versions whose fixed expiry has passed, log entries that no owner needs, and obsolete
//! clears.
//!
//! The log keeps an operation until every owner has it. An owner that stays down would so fill the
//! disks of the others. When the log is too large it is therefore no longer kept for owners that
//! are down, be they a whole datacenter, or that a slow link keeps far behind. They catch up by
//! snapshot sync.

use causality::{Dot, NodeId};
use sorted::VecSet;

use crate::cluster::levels::Nodes;
use crate::cluster::liveness::Liveness;
use crate::context::Context;
use crate::mutation::calls::expiry_time;
use crate::notice::Notice;

/// An owner in another datacenter is far behind if it lacks an operation that is this old.
const FAR_BEHIND_MS: u64 = 60_000;

/// The state of log pruning.
#[derive(Debug, Default)]
pub(crate) struct Pruning {
    /// The owners that were skipped since they went down or fell behind; the operator is told once.
    skipped: VecSet<NodeId>,
}

impl Pruning {
    pub(crate) fn expire_and_prune(&mut self, cx: &mut Context) {
        let (time, expired_by) = (cx.time(), expiry_time(cx));
        let (may_expire, is_too_large) = (cx.may_remove_by_time(), cx.store.is_log_too_large());
        self.skipped.retain(|owner| cx.liveness(*owner) == Liveness::Down);
        for shard in cx.replicas.shards().collect::<Vec<_>>() {
            let is_unstable = cx.unstable.contains(shard);
            let awaited = (is_too_large && is_unstable).then(|| self.awaited_owners(cx, shard));
            let Some(replica) = cx.replicas.get_mut(shard) else { continue };
            if may_expire {
                let _ = replica.expire(&mut cx.store, expired_by);
            }
            if !is_unstable {
                continue;
            }
            replica.forget_recent(time);
            let owners = cx.topology.everyone(shard);
            let awaited = awaited.as_deref().unwrap_or(owners);
            if awaited.len() < owners.len() {
                marks::hit!(log_truncated_past_absent_owner);
            }
            let pruned = replica.prune_log(&mut cx.store, owners, awaited);
            if pruned.is_ok() && replica.is_log_pruned() {
                cx.unstable.remove(shard);
            }
        }
    }

    /// The owners for which a log that is too large is still kept.
    fn awaited_owners(&mut self, cx: &mut Context, shard: u16) -> Nodes {
        let owners = Nodes::from(cx.topology.everyone(shard));
        let me = cx.config.me;
        let (down, up): (Nodes, Nodes) =
            owners.iter().copied().filter(|owner| *owner != me).partition(|owner| {
                cx.liveness(*owner) == Liveness::Down || is_far_behind(cx, shard, *owner)
            });
        // A damaged replica, or a minority that the others may remove, needs its log to hand its
        // writes over. A majority of a datacenter is no such minority: it goes on writing.
        let near_count =
            |nodes: &Nodes| nodes.iter().filter(|it| cx.topology.is_near(**it)).count();
        let is_majority = up.len() + 1 > down.len() || near_count(&up) + 1 > near_count(&down);
        if !is_majority || !cx.serves(shard) {
            return owners;
        }
        let newly = down.into_iter().filter(|owner| self.skipped.insert(*owner));
        cx.out.notices.extend(newly.map(|owner| Notice::LogNotKept { owner }));
        up
    }
}

fn is_far_behind(cx: &mut Context, shard: u16, owner: NodeId) -> bool {
    let Some(replica) = cx.replicas.get(shard).filter(|_| !cx.topology.is_near(owner)) else {
        return false;
    };
    let oldest = cx.time().minus(FAR_BEHIND_MS);
    let is_behind = replica.clock().iter().any(|(actor, _)| {
        let had = replica.stable_base(actor, &[owner]).max(replica.floor(actor));
        let time = replica.time_of(&mut cx.store, Dot::new(actor, had + 1));
        time.ok().flatten().is_some_and(|time| time.millis() < oldest)
    });
    // An owner that has not been heard since this node started may have everything.
    let is_far_behind = is_behind && replica.reported_by(owner).is_some();
    if is_far_behind {
        marks::hit!(log_truncated_past_slow_owner);
    }
    is_far_behind
}
