//! Rebuilds replicas with untrusted rows: they hand off their log, are emptied and bootstrap.
//!
//! ```text
//! damaged -> not used; its operations are still given from the log
//!         -> another owner is complete and has every operation that is here
//!         -> emptied, under an actor that has minted nothing in the shard
//!         -> fetched as a new owner would, and used again when it is complete
//! ```
//!
//! Invariants: a damaged replica serves no reads and accepts no writes, so a lost row is never
//! reported as absent; it is emptied only when a complete, sound owner has all its operations. If
//! no owner is sound, nothing is emptied: an operator must decide.

use causality::{Clock, Instant, NodeId};
use replica::{Condition, Scrubbed};
use sorted::{VecMap, VecSet};
use thiserror::Error;
use wire::{ControlMessage, ShardId};

use super::Verification;
use crate::anti_entropy::snapshot_sync::SnapshotSyncs;
use crate::cluster::bootstrap::begin_bootstrap;
use crate::cluster::incarnations::begin_incarnation_for;
use crate::cluster::shard_reports::SHARDS_PER_REQUEST;
use crate::cluster::transfers::Lack;
use crate::context::Context;
use crate::context::shard_state::ReplicaHealth;
use crate::notice::Notice;

/// The shortest time between two scrubs of a suspect shard.
const READ_PAUSE_MS: u64 = 60_000;

/// Why the remaining rows of a shard were not accepted. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AcceptError {
    /// The shard has no replica here.
    #[error("shard {0} is not owned by this node")]
    NotOwned(u16),
    /// The shard is not damaged, so there is nothing to accept.
    #[error("shard {0} is not damaged here, and has no unrepaired losses")]
    NotDamaged(u16),
    /// The remaining rows cannot be read.
    #[error("what is left of shard {0} cannot be read")]
    Unreadable(u16),
}

/// The damaged local shards.
#[derive(Debug, Default)]
pub(super) struct Rebuilding {
    /// The clocks of the owners that have called their replicas sound since the last round.
    sound: VecMap<u16, VecMap<NodeId, Clock>>,
    /// Shards with a row that could not be read or decoded.
    suspects: VecSet<u16>,
    /// When each suspect shard was last scrubbed.
    read: VecMap<u16, Instant>,
}

/// Tells an owner with damaged replicas which of them are sound here, and with what clocks.
///
/// Unlike a shard report, this does not wait for proposals to be decided. If most owners are
/// damaged, no term opens until they have been emptied.
pub(crate) fn on_sound_request(cx: &mut Context, from: NodeId, shards: &[ShardId]) {
    let sound = |shard: &ShardId| {
        let replica = cx.replicas.get(shard.0)?;
        if replica.has_undecided() {
            marks::hit!(soundness_asked_with_proposals);
        }
        let is_sound = cx.health(shard.0) == Some(ReplicaHealth::Healthy);
        is_sound.then(|| (*shard, cx.finished_clock(shard.0, replica)))
    };
    let clocks = shards.iter().take(SHARDS_PER_REQUEST).filter_map(sound).collect();
    let view = cx.view_hash();
    cx.send(from, ControlMessage::SoundResponse { view, clocks }.into());
}

/// Whether a sound owner has all the operations of a damaged replica.
fn may_rebuild(cx: &Context, shard: u16, sound: &VecMap<NodeId, Clock>) -> bool {
    let Some(replica) = cx.replicas.get(shard) else { return false };
    let here = replica.whole_clock();
    let has_copy = sound.values().any(|clock| clock.covers(&here));
    if !has_copy && !sound.is_empty() {
        marks::hit!(rebuild_awaits_handoff);
    }
    has_copy
}

impl Verification {
    pub(super) fn notify(&mut self, notice: Notice) {
        // Bounded, in case they are never collected.
        if self.notices.len() < 1_024 {
            self.notices.push(notice);
        }
    }

    /// Schedules a scrub of a shard in which a row could not be read or decoded.
    pub(crate) fn suspect(&mut self, shard: u16) {
        self.rebuilding.suspects.insert(shard);
    }

    /// Scrubs one suspect shard per round, skipping those scrubbed recently.
    fn read_suspect(&mut self, cx: &mut Context) {
        let rebuilding = &mut self.rebuilding;
        rebuilding.read.retain(|_, at| cx.now.since(*at) < READ_PAUSE_MS);
        let read = &rebuilding.read;
        let next = rebuilding.suspects.iter().copied().find(|shard| !read.contains_key(shard));
        if let Some(shard) = next {
            rebuilding.suspects.remove(&shard);
            rebuilding.read.insert(shard, cx.now);
            self.scrub_shard(cx, shard);
        }
    }

    /// Asks the other owners about damaged shards; empties one once they have all its operations.
    pub(crate) fn rebuild_damaged(&mut self, cx: &mut Context, snapshot_syncs: &mut SnapshotSyncs) {
        self.read_suspect(cx);
        // An answer counts once: its sender may be damaged by the next round.
        let sound = std::mem::take(&mut self.rebuilding.sound);
        let mut questions: VecMap<NodeId, Vec<ShardId>> = VecMap::new();
        for shard in cx.quarantined_shards() {
            if sound.get(&shard).is_some_and(|clocks| may_rebuild(cx, shard, clocks)) {
                self.rebuild(cx, snapshot_syncs, shard);
                continue;
            }
            self.rebuilding.sound.entry(shard).or_default();
            for owner in cx.topology.other_owners(shard) {
                questions.entry(owner).or_default().push(ShardId(shard));
            }
        }
        let view = cx.view_hash();
        for (owner, all) in questions {
            for shards in all.chunks(SHARDS_PER_REQUEST).map(Vec::from) {
                cx.send(owner, ControlMessage::SoundRequest { view, shards }.into());
            }
        }
    }

    /// Records the clocks of another owner's sound replicas of shards that are damaged here.
    pub(crate) fn note_sound(&mut self, cx: &Context, from: NodeId, clocks: Vec<(ShardId, Clock)>) {
        if !cx.is_reachable(from) {
            return;
        }
        for (shard, clock) in clocks {
            if let Some(of_shard) = self.rebuilding.sound.get_mut(&shard.0) {
                of_shard.insert(from, clock);
            }
        }
    }

    /// Accepts the remaining rows of a damaged shard as correct, on an operator's order: the way
    /// out when no owner is sound. The other owners empty their replicas and fetch this one; data
    /// lost at all owners stays lost. Returns the number of versions left. The driver must make a
    /// checkpoint next, and wake the node.
    pub(crate) fn accept_rows(&mut self, cx: &mut Context, shard: u16) -> Result<u64, AcceptError> {
        let replica = cx.replicas.get_mut(shard).ok_or(AcceptError::NotOwned(shard))?;
        if !replica.is_in_doubt() {
            return Err(AcceptError::NotDamaged(shard));
        }
        let left = replica.trust_rows(&mut cx.store);
        let left = left.map_err(|_| AcceptError::Unreadable(shard))?;
        cx.unstable.insert(shard);
        self.wake = cx.now;
        Ok(left)
    }

    fn rebuild(&mut self, cx: &mut Context, snapshot_syncs: &mut SnapshotSyncs, shard: u16) {
        let Some(replica) = cx.replicas.get(shard) else { return };
        if replica.clock().get(replica.actor()).is_some() {
            // Emptying forgets the current actor's dots, and they must not be minted again.
            begin_incarnation_for(cx, shard);
        }
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        // A failure is retried later.
        if replica.empty(&mut cx.store).is_err() {
            return;
        }
        // The other shards keep effects whose causes were in this one.
        cx.note_unordered();
        self.counts.rebuilt += 1;
        self.notify(Notice::Emptied { shard });
        snapshot_syncs.forget(cx, shard);
        begin_bootstrap(cx, [shard], Lack::Forgotten);
        cx.unstable.insert(shard);
        cx.out.is_checkpoint_due = true;
    }

    /// Scrubs the shards that were found damaged when they were opened.
    pub(crate) fn scrub_quarantined(&mut self, cx: &mut Context) {
        cx.quarantined_shards().into_iter().for_each(|shard| self.scrub_shard(cx, shard));
    }

    /// Scrubs a shard. If rows are lost, the remaining ones stay in use where possible.
    pub(super) fn scrub_shard(&mut self, cx: &mut Context, shard: u16) {
        let Some(replica) = cx.replicas.get_mut(shard) else { return };
        let is_usable = match replica.scrub(&mut cx.store) {
            Ok(Scrubbed::Sound) if replica.condition() == Condition::Serving => return,
            Ok(Scrubbed::Sound | Scrubbed::VersionsLost) => {
                replica.accept_rows(&mut cx.store).is_ok()
            }
            Ok(Scrubbed::Untrusted) | Err(_) => false,
        };
        self.counts.damaged += 1;
        self.notify(Notice::Damaged { shard, is_usable });
    }
}
