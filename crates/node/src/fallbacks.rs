//! Fallback replicas: they hold writes for absent owners, in shards that this node does not own.
//!
//! A fallback replica is a replica like any other, with rows, log and clock of its own, beside
//! those of the shards that the node owns: its data survives a restart, is read while no owner is
//! reachable, and reaches the owners as hints. Operations come from a coordinator that chose this
//! node as a fallback node, or are minted here when no owner can be reached.
//!
//! Invariants: a fallback replica mints as an [`actor`] that no other replica of its shard ever
//! had; it is closed only when every operation has reached the owners that it is kept for, and the
//! actor is sealed; an operation that no owner is known to hold never expires.

pub(crate) mod actor;
pub(crate) mod late;

use std::collections::BTreeMap;
use std::ops::Bound;

use causality::{Actor, Clock, Dot, Incarnation, Instant, Millis, NodeId};
use cells::OwnedOp;
use replica::{Replica, ReplicaError, Settings};
use sorted::{VecMap, VecSet};
use storage::{Entry, Store};

use crate::cluster::topology::Topology;
use crate::config::Config;
use crate::error::OpenError;
use actor::{fallback_actor, is_fallback_actor};

/// The bytes accounted for a hint in addition to its operation.
const HINT_SIZE: u32 = 64;

/// How long a replacement actor is used before it is sealed. The time doubles with each one, up to
/// more than the largest step between incarnations, so that they do not outrun the clock.
const SEAL_DELAY_MS_MIN: u64 = 4_000;
const SEAL_DELAY_MS_MAX: u64 = 512_000;

/// One fallback replica.
#[derive(Debug)]
struct Fallback {
    replica: Replica,
    owed: BTreeMap<Dot, Owed>,
    /// Actors of this fallback replica and of earlier incarnations of it that are sealed.
    sealed: VecSet<Actor>,
}

/// An owner, and its incarnation.
type Holder = (NodeId, Incarnation);

/// The owners that still need an operation.
#[derive(Debug)]
struct Owed {
    to: Vec<NodeId>,
    /// Owners that have it, each with its incarnation then: a later one may have lost it.
    held_by: Vec<Holder>,
    size: u32,
}

/// The fallback replicas of a node.
#[derive(Debug, Default)]
pub(crate) struct Fallbacks {
    open: VecMap<u16, Fallback>,
    actor: Actor,
    /// The shards in which `actor` is sealed or being sealed.
    spent: VecSet<u16>,
    /// The earliest time at which `actor` may be sealed.
    seal_from: Instant,
    seal_delay_ms: u64,
    /// How many transactions run on these replicas. What they mint is owed only when they end.
    pub(crate) transactions_count: usize,
    /// A fallback replica is stored under its shard's number plus this.
    shard_count: u16,
    bytes: u64,
}

impl Fallbacks {
    /// Opens what an earlier incarnation of the node left to deliver; every operation is owed to
    /// every owner again, because deliveries are not persisted.
    pub(crate) fn open(
        config: &Config,
        topology: &Topology,
        store: &mut dyn Store,
        entries: &[Entry],
        now: Millis,
    ) -> Result<(Self, Vec<(NodeId, OpRef)>), OpenError> {
        let (actor, shard_count) = (fallback_actor(config.actor()), config.shard_count);
        let (mut fallbacks, mut hints) =
            (Self { actor, shard_count, ..Self::default() }, Vec::new());
        for shard in 0..shard_count {
            let damaged = |source| OpenError::Shard { shard, source };
            let at = shard_count + shard;
            let has_entries = entries.iter().any(|entry| entry.shard == at);
            let has_state = store.state(at).map_err(|error| damaged(error.into()))?.is_some();
            if !has_entries && !has_state {
                continue;
            }
            let replica = fallbacks.fallback(store, shard).map_err(damaged)?;
            for entry in entries.iter().filter(|entry| entry.shard == at) {
                replica.replay(store, now, entry).map_err(damaged)?;
            }
            for op in logged_ops(replica, store).map_err(damaged)? {
                let op_ref = OpRef::of(&op.borrow(), shard);
                let to = Vec::from_iter(topology.owners(shard).iter().map(|owner| owner.node));
                hints.extend(to.iter().map(|owner| (*owner, op_ref)));
                fallbacks.owe(op_ref, to, None);
            }
        }
        Ok((fallbacks, hints))
    }

    pub(crate) fn replica(&self, shard: u16) -> Option<&Replica> {
        self.open.get(&shard).map(|fallback| &fallback.replica)
    }

    #[cold]
    pub(crate) fn replica_mut(&mut self, shard: u16) -> Option<&mut Replica> {
        self.open.get_mut(&shard).map(|fallback| &mut fallback.replica)
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = (u16, &Replica)> {
        self.open.iter().map(|(shard, fallback)| (*shard, &fallback.replica))
    }

    /// Returns whether an operation has yet to be delivered to an owner.
    pub(crate) fn owes(&self, shard: u16, dot: Dot, owner: NodeId) -> bool {
        let owed = self.open.get(&shard).and_then(|fallback| fallback.owed.get(&dot));
        owed.is_some_and(|owed| owed.to.contains(&owner))
    }

    /// The shards that have a fallback replica.
    pub(crate) fn shards(&self) -> impl Iterator<Item = u16> + '_ {
        self.open.keys().copied()
    }

    /// The clock of each fallback replica.
    pub(crate) fn clocks(&self) -> impl Iterator<Item = (u16, Clock)> + '_ {
        self.open.iter().map(|(shard, fallback)| (*shard, fallback.replica.whole_clock()))
    }

    /// The actors of the operations that are still to be delivered.
    pub(crate) fn minters(&self) -> impl Iterator<Item = Actor> {
        self.open.values().flat_map(|fallback| {
            let of_next = |actor: &Actor| {
                let last = Dot::new(*actor, u64::MAX);
                fallback.owed.range((Bound::Excluded(last), Bound::Unbounded)).next()
            };
            let first = fallback.owed.keys().next().map(|dot| dot.actor);
            std::iter::successors(first, move |actor| of_next(actor).map(|(dot, _)| dot.actor))
        })
    }

    /// Returns whether an operation is no longer owed, or has a holder for which `counts` is true.
    pub(crate) fn is_held(&self, shard: u16, dot: Dot, counts: impl Fn(Holder) -> bool) -> bool {
        let owed = self.open.get(&shard).and_then(|fallback| fallback.owed.get(&dot));
        owed.is_none_or(|owed| owed.held_by.iter().any(|holder| counts(*holder)))
    }

    /// Notes that an owner has an operation.
    pub(crate) fn note_held(&mut self, shard: u16, dot: Dot, holder: Holder) {
        let fallback = self.open.get_mut(&shard);
        if let Some(owed) = fallback.and_then(|fallback| fallback.owed.get_mut(&dot)) {
            owed.held_by.retain(|(node, _)| *node != holder.0);
            owed.held_by.push(holder);
        }
    }

    /// Forgets what an owner was known to have, because its link is new. It may have restarted
    /// without that, and announces its new incarnation only when it has checked its data.
    pub(crate) fn forget_holder(&mut self, node: NodeId) {
        let all = self.open.values_mut().flat_map(|fallback| fallback.owed.values_mut());
        all.for_each(|owed| owed.held_by.retain(|(holder, _)| *holder != node));
    }

    /// Notes that an owner no longer needs an operation from this node.
    pub(crate) fn settle(&mut self, shard: u16, dot: Dot, owner: NodeId) {
        let Some(fallback) = self.open.get_mut(&shard) else { return };
        let Some(owed) = fallback.owed.get_mut(&dot) else { return };
        owed.to.retain(|to| *to != owner);
        if owed.to.is_empty() {
            self.bytes -= u64::from(owed.size);
            fallback.owed.remove(&dot);
        }
    }

    /// Returns a shard's fallback replica, and opens it if necessary.
    pub(crate) fn fallback(
        &mut self,
        store: &mut dyn Store,
        shard: u16,
    ) -> Result<&mut Replica, ReplicaError> {
        if !self.open.contains_key(&shard) {
            let at = self.shard_count + shard;
            let replica = Replica::open(at, self.actor, Settings::default(), store)?;
            let fallback = Fallback { replica, owed: BTreeMap::new(), sealed: VecSet::new() };
            self.open.insert(shard, fallback);
        }
        let fallback = self.open.get_mut(&shard).expect("it was opened just now");
        Ok(&mut fallback.replica)
    }

    /// Records that an operation must be delivered to the owners in `to`.
    pub(crate) fn owe(&mut self, op_ref: OpRef, mut to: Vec<NodeId>, holder: Option<Holder>) {
        let Some(fallback) = self.open.get_mut(&op_ref.shard) else { return };
        let owed = fallback.owed.entry(op_ref.dot).or_insert_with(|| {
            self.bytes += u64::from(op_ref.size);
            Owed { to: Vec::new(), held_by: Vec::new(), size: op_ref.size }
        });
        to.retain(|to| !owed.to.contains(to));
        owed.to.extend(to);
        owed.held_by.extend(holder);
    }

    /// Redirects operations held for former owners to the current ones. Returns the new hints.
    pub(crate) fn retarget(&mut self, owners: impl Fn(u16) -> Vec<NodeId>) -> Vec<(NodeId, OpRef)> {
        let mut hints = Vec::new();
        for (shard, fallback) in &mut self.open {
            let owners = owners(*shard);
            for (dot, owed) in &mut fallback.owed {
                let count = owed.to.len();
                owed.to.retain(|to| owners.contains(to));
                if owed.to.len() == count {
                    continue;
                }
                let new = owners.iter().copied().filter(|owner| !owed.to.contains(owner));
                let new: Vec<NodeId> = new.collect();
                let (shard, dot, size) = (*shard, *dot, owed.size);
                let op_ref = OpRef { shard, dot, size };
                hints.extend(new.iter().map(|owner| (*owner, op_ref)));
                owed.to.extend(new);
            }
        }
        hints
    }

    /// Switches to a new node incarnation.
    pub(crate) fn begin_incarnation(&mut self, now: Millis, me: Actor) {
        self.actor = fallback_actor(me);
        self.spent.clear();
        self.open.values_mut().for_each(|fallback| fallback.replica.reincarnate(now, self.actor));
    }

    /// Whether the node needs a new incarnation before a shard's fallback replica mints again.
    pub(crate) fn is_actor_spent(&self, shard: u16) -> bool {
        self.spent.contains(&shard)
    }

    /// Backs off from sealing, after a spent actor has cost the node an incarnation.
    pub(crate) fn delay_sealing(&mut self, now: Instant) {
        self.seal_delay_ms = (2 * self.seal_delay_ms).clamp(SEAL_DELAY_MS_MIN, SEAL_DELAY_MS_MAX);
        self.seal_from = now.plus(self.seal_delay_ms);
    }

    /// The bytes of the operations that are kept for others.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Writes every state, so that a checkpoint of the store covers it.
    pub(crate) fn save(&mut self, store: &mut dyn Store) -> Result<(), ReplicaError> {
        self.open.values_mut().try_for_each(|fallback| fallback.replica.save_state(store))
    }

    /// The next own actor that has minted in a fallback replica and is not sealed.
    pub(crate) fn unsealed(&self, shard: u16) -> Option<Actor> {
        let Fallback { replica, sealed, .. } = self.open.get(&shard)?;
        let is_own = |actor: &Actor| actor.node() == self.actor.node() && is_fallback_actor(*actor);
        replica
            .clock()
            .iter()
            .map(|(actor, _)| actor)
            .filter(is_own)
            .find(|actor| !sealed.contains(actor))
    }

    /// Stops minting as `actor` in a shard, unless it is too early; returns whether it has stopped.
    pub(crate) fn stop_minting(&mut self, now: Instant, shard: u16, actor: Actor) -> bool {
        if actor == self.actor && self.seal_from <= now {
            self.spent.insert(shard);
        }
        actor != self.actor || self.is_actor_spent(shard)
    }

    /// Deletes a fallback replica. If the store fails, it is delivered again after a restart.
    pub(crate) fn close(&mut self, store: &mut dyn Store, shard: u16) {
        if store.drop_shard(self.shard_count + shard).is_ok() {
            self.open.remove(&shard);
        }
    }

    /// The shards whose operations have all reached their owners.
    pub(crate) fn delivered(&self) -> Vec<u16> {
        let idle = self.open.iter().filter(|_| self.transactions_count == 0);
        let delivered = idle.filter(|(_, fallback)| fallback.owed.is_empty());
        delivered.map(|(shard, _)| *shard).collect()
    }

    /// Notes that every owner has sealed an actor.
    pub(crate) fn sealed(&mut self, shard: u16, actor: Actor) {
        if let Some(fallback) = self.open.get_mut(&shard) {
            fallback.sealed.insert(actor);
        }
    }
}

/// Reads every operation of a replica back from its log.
fn logged_ops(replica: &Replica, store: &mut dyn Store) -> Result<Vec<OwnedOp>, ReplicaError> {
    let mut ops = Vec::new();
    for (actor, counters) in replica.clock().iter() {
        for counter in counters.spans().flat_map(|run| run.first..=run.last) {
            ops.extend(replica.logged(store, Dot::new(actor, counter))?);
        }
    }
    Ok(ops)
}

/// The kind of local replica that has a hint's operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaKind {
    /// The replica of an owned shard.
    Owned,
    /// A fallback replica.
    Fallback,
}

/// Locates a logged operation, and holds its size for accounting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpRef {
    pub(crate) shard: u16,
    pub(crate) dot: Dot,
    pub(crate) size: u32,
}

impl OpRef {
    #[inline]
    pub(crate) fn of(op: &cells::Op<'_>, shard: u16) -> Self {
        let size = op.payload().len() + op.cell.key.key.len() + op.cell.column.len();
        let size = u32::try_from(size).unwrap_or(u32::MAX).saturating_add(HINT_SIZE);
        Self { shard, dot: op.dot, size }
    }
}
