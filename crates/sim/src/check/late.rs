//! Which writes of a deposed primary may merge after those of its successor.
//!
//! None may, unless a new primary has begun without it, and the simulator has seen a reason why it,
//! or a later write that may rest on it, could not be withdrawn:
//!
//! - it has reached another owner before that knew of a later term, and the owner missed the
//!   election or refused it, or a message before it was lost;
//! - the primary has died with it in its log;
//! - its key has had a write that was not tentative, or its shard a snapshot or other owners;
//! - the primary has kept its lease for seconds, while no owner got it.

use std::collections::BTreeMap;
use std::time::Duration;

use causality::{Actor, Dot};
use cells::{KeyAddress, OwnedOp};
use histories::Call;
use wire::shard::OpsResponse;
use wire::{Message, RequestId, ShardOps, Unit};

use super::{Observed, since_start};
use crate::world::World;

/// After how long a primary gives up withdrawing a write, less the error of its clock.
const AGE_MAX: Duration = Duration::from_millis(1_950);

/// How long after its client has given up a forwarded call may still run.
const RUN_DELAY_MAX: Duration = Duration::from_secs(2);

/// A write: its actor, and the last request of its transaction.
type WriteId = (Actor, RequestId);

/// The tentative writes that primaries have sent.
#[derive(Debug, Default)]
pub(crate) struct LateWrites {
    writes: BTreeMap<WriteId, Write>,
    /// By actor, the last write that has a reason to stay; those before it stay with it.
    kept_through: BTreeMap<Actor, RequestId>,
    /// The last write of each machine, and of each machine to each key.
    last: BTreeMap<usize, WriteId>,
    last_by_key: BTreeMap<(usize, u64), WriteId>,
    /// By machine, how many shards it has won.
    won_counts: BTreeMap<usize, u64>,
}

#[derive(Debug)]
struct Write {
    minter: usize,
    sent: Duration,
    /// Its first shard, and the term there.
    stamp: (u16, u64),
    dots: Vec<(u16, Dot)>,
    keys: Vec<Box<[u8]>>,
    /// A later primary has begun without it.
    is_missed: bool,
}

/// When writes that may merge late were sent, and their keys.
pub(super) struct Excuses(Vec<(Duration, Vec<Box<[u8]>>)>);

impl Excuses {
    /// Whether one of the writes was sent during a call.
    pub(super) fn overlap(&self, call: &Call) -> bool {
        self.during(call).next().is_some()
    }

    /// Whether one of the writes may be that of a call.
    pub(super) fn concern(&self, call: &Call) -> bool {
        let words = || call.commands.iter().flat_map(|command| command.split(' '));
        self.during(call).any(|key| words().any(|word| word.as_bytes() == key))
    }

    fn during(&self, call: &Call) -> impl Iterator<Item = &[u8]> {
        let end = call.ended.map_or(Duration::MAX, |ended| ended + RUN_DELAY_MAX);
        let writes = self.0.iter().filter(move |(sent, _)| (call.begun..=end).contains(sent));
        writes.flat_map(|(_, keys)| keys).map(|key| &key[..])
    }
}

impl LateWrites {
    pub(super) fn observe(&mut self, world: &World<'_>, observed: Observed<'_>) {
        match observed {
            Observed::Sent { at, message } => self.sent(world, at, message),
            Observed::Arrived { at, message, .. } => self.arrived(world, at, message),
            Observed::Turned { at } => self.turned(world, at),
            Observed::Started { at } => {
                let is_logged = |write: &Write| write.minter == at && write.count_at(world, at) > 0;
                let logged = self.writes.iter().filter(|(_, write)| is_logged(write));
                logged
                    .map(|(id, _)| *id)
                    .collect::<Vec<_>>()
                    .into_iter()
                    .for_each(|id| self.keep(id));
            }
            Observed::Answered { .. }
            | Observed::Failed { .. }
            | Observed::Settled
            | Observed::DataLost { .. } => {}
        }
    }

    /// The writes that may have merged late, and the later ones of their terms that stayed too.
    pub(super) fn excuses(self) -> Excuses {
        let (mut excuses, mut missed) = (Vec::new(), None);
        for ((actor, request), write) in self.writes {
            if self.kept_through.get(&actor).is_none_or(|last| *last < request) {
                continue;
            }
            let term = Some((actor, write.stamp.1));
            if write.is_missed || missed == term {
                missed = term;
                excuses.push((write.sent, write.keys));
            }
        }
        Excuses(excuses)
    }

    fn sent(&mut self, world: &World<'_>, at: usize, message: &Message) {
        if matches!(message, Message::LogResponse { .. }) {
            return;
        }
        let Some((id, stamp)) = stamp_of(message) else {
            let ops = message.ops().filter(|(_, op)| op.dot.actor.node() == world.machines[at].id);
            return ops.for_each(|(_, op)| self.written(world, at, op.cell.borrow().key, op.dot));
        };
        if self.writes.contains_key(&id) {
            return;
        }
        let ops = || message.ops().map(|(_, op)| op);
        self.last.insert(at, id);
        self.last_by_key.extend(ops().map(|op| ((at, op.cell.borrow().key.hash()), id)));
        let dots = message.ops().map(|(shard, op)| (shard.0, op.dot)).collect();
        let keys = ops().map(|op: &OwnedOp| op.cell.key.clone()).collect();
        let sent = since_start(world.now);
        self.writes.insert(id, Write { minter: at, sent, stamp, dots, keys, is_missed: false });
    }

    fn arrived(&mut self, world: &World<'_>, at: usize, message: &Message) {
        let Some(node) = world.machines[at].node() else { return };
        let is_current = |(shard, term)| node.term_of(shard) <= term;
        match (message, stamp_of(message)) {
            (_, Some((id, stamp))) if is_current(stamp) => self.keep(id),
            (_, Some(_)) => {}
            (Message::OpsResponse { shard, term, response, .. }, _) => {
                let OpsResponse::Groups { groups, .. } = response else { return };
                for group in groups {
                    for member in &group.members {
                        if *term == 0 {
                            self.written(world, at, group.cell.borrow().key, member.dot);
                        } else if is_current((shard.0, *term)) {
                            self.keep_with(shard.0, member.dot);
                        }
                    }
                }
            }
            (Message::LogResponse { page, .. }, _) => {
                for ShardOps { shard, term, ops, .. } in &page.parts {
                    for op in ops.iter() {
                        if *term == 0 {
                            self.written(world, at, op.cell.borrow().key, op.dot);
                        } else if is_current((shard.0, *term)) {
                            self.keep_with(shard.0, op.dot);
                        }
                    }
                }
            }
            (Message::SnapshotClosed { .. } | Message::SnapshotOpened { .. }, _) => {
                self.keep_last(world, at);
            }
            _ => {
                let ops = message.ops();
                ops.for_each(|(_, op)| self.written(world, at, op.cell.borrow().key, op.dot));
            }
        }
    }

    fn turned(&mut self, world: &World<'_>, at: usize) {
        let Some(node) = world.machines[at].node() else { return };
        if let Some(&(actor, last)) = self.last.get(&at) {
            let kept = self.kept_through.get(&actor).map_or(0, |request| request.0);
            let mut left = self.writes.range((actor, RequestId(kept + 1))..);
            let oldest = left.next().filter(|(id, _)| **id <= (actor, last));
            if let Some((id, write)) = oldest
                && write.is_in_office(world)
                && (write.sent + AGE_MAX <= since_start(world.now) && node.has_lease(write.stamp.0)
                    || world.setup.has_changes() && world.change_under_way().is_some())
            {
                self.keep(if world.setup.has_changes() { (actor, last) } else { *id });
            }
        }
        let won_count = node.primary_counts().won;
        if self.won_counts.insert(at, won_count) == Some(won_count) {
            return;
        }
        let datacenter = world.machines[at].datacenter;
        for write in self.writes.values_mut() {
            let is_later = |shard| node.own_term(shard).is_some_and(|term| term > write.stamp.1);
            let mut dots = write.dots.iter();
            write.is_missed |= world.machines[write.minter].datacenter == datacenter
                && dots.any(|(shard, dot)| is_later(*shard) && !node.has_applied(*shard, *dot));
        }
    }

    /// Notes an operation at a machine that is not one of its tentative ones.
    fn written(&mut self, world: &World<'_>, at: usize, key: KeyAddress<'_>, dot: Dot) {
        let Some(id) = self.last_by_key.get(&(at, key.hash())).copied() else { return };
        let write = &self.writes[&id];
        let is_earlier = dot.actor == id.0 && write.dots.iter().any(|(_, own)| dot <= *own);
        if !is_earlier && write.is_in_office(world) {
            self.keep(id);
        }
    }

    fn keep_last(&mut self, world: &World<'_>, at: usize) {
        let last = self.last.get(&at).copied().filter(|id| self.writes[id].is_in_office(world));
        last.into_iter().for_each(|id| self.keep(id));
    }

    /// Keeps the write that has an operation.
    fn keep_with(&mut self, shard: u16, dot: Dot) {
        let kept = self.kept_through.get(&dot.actor).copied().unwrap_or(RequestId(0));
        let mut left = self.writes.range((dot.actor, kept)..=(dot.actor, RequestId(u64::MAX)));
        if let Some((id, _)) = left.find(|(_, write)| write.dots.contains(&(shard, dot))) {
            self.keep(*id);
        }
    }

    fn keep(&mut self, (actor, request): WriteId) {
        let last = self.kept_through.entry(actor).or_insert(request);
        *last = request.max(*last);
    }
}

impl Write {
    /// How many of its operations a machine has.
    fn count_at(&self, world: &World<'_>, at: usize) -> usize {
        let Some(node) = world.machines[at].node() else { return 0 };
        self.dots.iter().filter(|(shard, dot)| node.has_applied(*shard, *dot)).count()
    }

    /// Whether its minter still takes itself for the primary of its term.
    fn is_in_office(&self, world: &World<'_>) -> bool {
        let node = world.machines[self.minter].node();
        node.is_some_and(|node| node.own_term(self.stamp.0) == Some(self.stamp.1))
    }
}

/// The write that a message carries, and its stamp, if it is tentative.
fn stamp_of(message: &Message) -> Option<(WriteId, (u16, u64))> {
    let Message::Unit(Unit { parts, .. }) = message else { return None };
    let (ShardOps { shard, term, ops, .. }, request) = (parts.first()?, &parts.last()?.request);
    (*term > 0).then_some(((ops.first()?.dot.actor, *request), (shard.0, *term)))
}
