//! What this node has withdrawn as a deposed primary.
//!
//! An owner may have got a write although its acknowledgement never came. Then the write comes back
//! by the exchange, perhaps only in part. So withdrawn writes are kept until every owner has been
//! compared with, and one that comes back is *revived*: it is applied again whole, with all before
//! it, since it may rest on them. Until then their actor is not retired.

use std::collections::{BTreeMap, VecDeque};

use causality::{Clock, Millis};
use cells::{OwnedBody, OwnedOp};
use replica::{Applied, ReplicaError};
use wire::Ops;

use crate::context::Context;
use crate::effect::Effect;
use crate::ledger::tracking::track_again;
use crate::mutation::Mutation;

/// The most bytes of operations that are kept; the oldest withdrawals go first.
const SIZE_MAX: usize = 128 << 20;

/// The most lines for the operator in one turn, and the most bytes of a key or value in each.
const LINES_COUNT_MAX: usize = 10_000;
const SHOWN_SIZE_MAX: usize = 200;

/// One call or transaction: its operations, by shard.
pub(crate) type WithdrawnWrite = Vec<(u16, Ops)>;

/// The withdrawn writes that may still come back.
#[derive(Debug, Default)]
pub(crate) struct Withdrawn {
    withdrawals: VecDeque<Withdrawal>,
}

/// Writes that were withdrawn together, of which each may rest on those before it.
#[derive(Debug)]
struct Withdrawal {
    writes: Vec<WithdrawnWrite>,
    /// Their dots, by shard.
    dots: BTreeMap<u16, Clock>,
    /// A time after their withdrawal and after their timestamps.
    until: Millis,
    size: usize,
}

impl Withdrawn {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.withdrawals.is_empty()
    }
}

impl Withdrawal {
    fn new(writes: Vec<WithdrawnWrite>, now: Millis) -> Self {
        let (mut dots, mut until, mut size) = (BTreeMap::<u16, Clock>::new(), now, 0);
        for (shard, op) in writes.iter().flat_map(ops_of) {
            dots.entry(shard).or_default().insert(op.dot);
            until = until.max(op.time.millis());
            size += op.size();
        }
        Self { writes, dots, until, size }
    }

    fn has_come_back(&self, cx: &Context, shard: u16) -> bool {
        let pair = self.dots.get(&shard).zip(cx.replicas.get(shard));
        pair.is_some_and(|(dots, here)| dots.count_beyond(here.clock()) < dots.dot_count())
    }

    /// Revives the last write of which something has come back, and all before it.
    fn revive(&mut self, cx: &mut Context) {
        let is_back = |(shard, op): (u16, &OwnedOp)| {
            cx.replicas.get(shard).is_some_and(|replica| replica.is_applied(op.dot))
        };
        let Some(last) = self.writes.iter().rposition(|write| ops_of(write).any(is_back)) else {
            return;
        };
        let first = match () {
            () if cx.is_mutated(Mutation::NothingRevived) => usize::MAX,
            () if cx.is_mutated(Mutation::RevivedSingly) => last,
            () => 0,
        };
        let done = (0..=last).take_while(|at| *at < first || apply(cx, &self.writes[*at]));
        let done_count = done.count();
        for (shard, dots) in &self.dots {
            dots.iter().for_each(|(actor, _)| track_again(cx, *shard, actor));
        }
        if done_count > 0 {
            let left = self.writes.split_off(done_count);
            tell(cx, "revived", &self.writes);
            *self = Self::new(left, self.until);
        }
    }
}

/// Keeps writes that were just withdrawn, in their order, and tells the operator.
pub(crate) fn keep_withdrawn(cx: &mut Context, writes: Vec<WithdrawnWrite>) {
    tell(cx, "withdrawn", &writes);
    let withdrawal = Withdrawal::new(writes, cx.time());
    let kept = &mut cx.withdrawn.withdrawals;
    kept.push_back(withdrawal);
    while kept.iter().map(|one| one.size).sum::<usize>() > SIZE_MAX {
        kept.pop_front();
    }
}

/// Revives the withdrawn writes of which a shard has got something back.
#[inline]
pub(crate) fn revive(cx: &mut Context, shard: u16) {
    if cx.withdrawn.is_empty() {
        return;
    }
    let mut kept = std::mem::take(&mut cx.withdrawn.withdrawals);
    for withdrawal in &mut kept {
        if withdrawal.has_come_back(cx, shard) {
            withdrawal.revive(cx);
        }
    }
    cx.withdrawn.withdrawals = kept;
}

/// Forgets the withdrawn writes that no owner has.
pub(crate) fn forget_withdrawn(cx: &mut Context) {
    let mut kept = std::mem::take(&mut cx.withdrawn.withdrawals);
    kept.retain(|Withdrawal { dots, until, .. }| {
        let mut held = dots.keys().filter(|shard| cx.replicas.contains(**shard));
        held.any(|shard| cx.complete_until(cx.now, *shard) <= *until)
    });
    cx.withdrawn.withdrawals = kept;
}

/// Applies what is missing of a write. Returns false if that has to be tried again.
fn apply(cx: &mut Context, write: &WithdrawnWrite) -> bool {
    let time = cx.time();
    write.iter().all(|(shard, ops)| {
        let Some(replica) = cx.replicas.get_mut(*shard) else { return true };
        let mut is_changed = false;
        let is_done = ops.iter().all(|op| match replica.apply(&mut cx.store, time, &op.borrow()) {
            Ok(applied) => {
                is_changed |= applied == Applied::Now;
                cx.order.note(*shard, op.dot);
                true
            }
            Err(error) => matches!(error, ReplicaError::Sealed { .. }),
        });
        if is_changed {
            cx.unstable.insert(*shard);
            cx.emit(Effect::Revived { shard: *shard });
        }
        is_done
    })
}

fn ops_of(write: &WithdrawnWrite) -> impl Iterator<Item = (u16, &OwnedOp)> {
    write.iter().flat_map(|(shard, ops)| ops.iter().map(|op| (*shard, op)))
}

/// Adds a line for each operation to the operator's list.
fn tell(cx: &mut Context, fate: &str, writes: &[WithdrawnWrite]) {
    let shown = |bytes: &[u8]| {
        let more = if bytes.len() > SHOWN_SIZE_MAX { "..." } else { "" };
        format!("\"{}\"{more}", bytes[..bytes.len().min(SHOWN_SIZE_MAX)].escape_ascii())
    };
    let line = |(_, op): (u16, &OwnedOp)| {
        let (cell, time) = (op.cell.borrow(), op.time.millis().0);
        let change = match &op.body {
            OwnedBody::Insert { payload, .. } => format!("write {}", shown(payload)),
            OwnedBody::Clear(_) => "clear".to_owned(),
            OwnedBody::Remove | OwnedBody::Dead { .. } => "remove".to_owned(),
        };
        let family = cell.family().map(|family| format!("{family:?}")).unwrap_or_default();
        let name = api::keyspaces().find(|(keyspace, _)| *keyspace == cell.key.keyspace);
        let keyspace = name.map_or_else(|| "-".to_owned(), |(_, name)| name);
        let (key, subkey) = (shown(cell.key.key), cell.subkey());
        format!("{time} {fate} {keyspace} {key} {family} {} {change}", shown(subkey))
    };
    let room = LINES_COUNT_MAX.saturating_sub(cx.out.withdrawn.len());
    cx.out.withdrawn.extend(writes.iter().flat_map(ops_of).take(room).map(line));
}
