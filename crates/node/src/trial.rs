//! Runs calls on a trial: a replica that is a copy, over rows that are an overlay.
//!
//! For the length of one call the trial takes the place of the shard's replica, so that the same
//! code executes it. Its operations are minted by the actor of a *group*: one shard of one
//! linearizable keyspace, whose actor belongs to no node.

use std::ops::{Deref, DerefMut};

use causality::{Actor, HybridTime, Incarnation, Millis, NodeId, Tag};
use cells::{Keyspace, OwnedOp};
use codec::Coded as _;
use replica::Replica;
use storage::{Overlaid, Overlay, Store};
use wire::HomeChoice;

use crate::context::Context;

/// How the keys of the groups' records begin, in the system keyspace.
pub(crate) const RECORD_PREFIX: &str = "agreement:";

/// How far the time of a batch may run ahead of cluster time, so as not to go back.
const AHEAD_MS_MAX: u64 = 10_000;

#[derive(Debug)]
pub(crate) struct Trial {
    replica: Replica,
    overlay: Overlay,
    not_before: Millis,
}

/// The store as the running call sees it.
pub(crate) enum Rows<'a> {
    Stored(&'a mut dyn Store),
    Tried(Overlaid<'a>),
}

impl Trial {
    /// Begins a trial that has already made `ops`; `None` if the replica cannot be used.
    pub(crate) fn begin(
        cx: &mut Context,
        (shard, actor): (u16, Actor),
        after: HybridTime,
        ops: &[OwnedOp],
    ) -> Option<Self> {
        let not_before = after.millis().min(cx.time().plus(AHEAD_MS_MAX));
        let mut replica =
            cx.replicas.get(shard)?.trial(actor, ops.last().map_or(after, |op| op.time));
        let (mut overlay, time) = (Overlay::default(), cx.time());
        for op in ops {
            replica.apply(&mut overlay.over(&mut cx.store), time, &op.borrow()).ok()?;
        }
        Some(Self { replica, overlay, not_before })
    }

    /// Runs something with the trial in place of the replica.
    pub(crate) fn run<T>(&mut self, cx: &mut Context, run: impl FnOnce(&mut Context) -> T) -> T {
        let swap = |trial: &mut Replica, cx: &mut Context| {
            let replica = cx.replicas.get_mut(trial.shard()).expect("a trial has its replica");
            replica.swap_with_trial(trial);
        };
        swap(&mut self.replica, cx);
        (cx.overlay, cx.not_before) = (Some(std::mem::take(&mut self.overlay)), self.not_before);
        let result = run(cx);
        (self.overlay, cx.not_before) = (cx.overlay.take().expect("trials do not nest"), Millis(0));
        swap(&mut self.replica, cx);
        result
    }
}

impl<'a> Rows<'a> {
    #[inline]
    pub(crate) fn of(store: &'a mut dyn Store, overlay: &'a mut Option<Overlay>) -> Self {
        match overlay {
            None => Self::Stored(store),
            Some(overlay) => Self::Tried(overlay.over(store)),
        }
    }
}

impl<'a> Deref for Rows<'a> {
    type Target = dyn Store + 'a;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Stored(store) => *store,
            Self::Tried(store) => store,
        }
    }
}

impl DerefMut for Rows<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Self::Stored(store) => *store,
            Self::Tried(store) => store,
        }
    }
}

/// Returns the actor that mints for a keyspace's groups under one choice of its home.
pub(crate) fn group_actor(keyspace: Keyspace, choice: &HomeChoice) -> Actor {
    // Two choices that were forced on both sides of a cut may have the same revision.
    let [low, high, ..] = xxhash_rust::xxh3::xxh3_64(&choice.to_bytes()).to_le_bytes();
    let revision = u32::try_from(choice.revision % (1 << 24)).expect("it has 24 bits");
    let actor = Actor::new(NodeId::GROUP, Incarnation(keyspace.0 << 24 | revision));
    actor.with_tag(Tag(u16::from_le_bytes([low, high])))
}

/// Whether an actor mints for a group.
#[must_use]
pub fn is_group_actor(actor: Actor) -> bool {
    actor.node() == NodeId::GROUP
}

/// Whether agreement rests on an operation, so that it is acknowledged only once it is durable.
#[inline]
pub(crate) fn is_of_agreement(op: &OwnedOp) -> bool {
    is_group_actor(op.dot.actor)
        || op.cell.keyspace == Keyspace::OWN && op.cell.key.starts_with(RECORD_PREFIX.as_bytes())
}
