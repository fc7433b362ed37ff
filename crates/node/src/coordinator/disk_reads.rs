//! Calls whose rows are on disk wait here while those are read, so that other calls go on.
//!
//! What a call names is read before it runs. What it finds only as it runs, such as a range, is
//! read by attempts: a call decides before it writes, so until then it can be given up.
//!
//! Invariant: this affects only speed. To its pipeline a waiting call is one in flight, and when it
//! runs it reads for itself whatever is still missing.

use std::collections::{BTreeMap, VecDeque};

use api::{Bytes, Call, Operation, ShardOperation};
use causality::Instant;
use cells::KeyAddress;
use cells::types::Item;
use replica::Prefetch;
use storage::ReadId;
use wire::RequestId;

use super::Coordinator;
use super::routing::RELEASE_WORK_MAX;
use super::waiting::resumption;
use crate::calls::WaitingFor;
use crate::calls::call::{DiskWaits, IncomingCall};
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::Requester;

/// How often a call waits for new reads. A row takes two, a filter and a block, and a long range a
/// few more; but a small cache may lose the one before the other has come.
const WAITS_COUNT_MAX: u8 = 12;

/// What is read ahead of the first scan that misses. It grows fourfold with each further miss, so
/// that the attempts together cost less than the last one.
const AHEAD_SIZE_MIN: usize = 16 << 10;

/// An attempt that has read more elements is not repeated later: the call reads for itself at once.
/// It holds others up either way, and a dozen such attempts could outlast its deadline.
const ATTEMPT_WORK_MAX: u64 = 64 << 10;

/// The most keys of a call, and elements of a key, that are read ahead.
const ACCESSES_COUNT_MAX: usize = 1_024;

/// Lists the keys that the command of an [`Operation::Atomic`] names.
pub type KeyLister = fn(&[u8], &mut dyn FnMut(KeyAddress<'_>));

/// The calls that wait for the disk.
#[derive(Debug, Default)]
pub(crate) struct DiskReads {
    waiting: BTreeMap<ReadId, Vec<RequestId>>,
    /// Those whose read has ended.
    due: VecDeque<RequestId>,
    pub(crate) list_keys: Option<KeyLister>,
}

/// Why a call waits for a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Miss {
    /// It names a row that is on disk.
    Named(ReadId),
    /// An attempt to run it has failed.
    Attempted(ReadId),
}

impl DiskWaits {
    /// What to read ahead if an attempt fails.
    pub(super) const fn ahead_size(self) -> usize {
        AHEAD_SIZE_MIN << (2 * self.attempts_count)
    }
}

impl IncomingCall {
    /// A call that has waited leaves half of its time for running and replicating.
    #[inline]
    pub(super) fn may_wait_for_disk(&self, cx: &Context) -> bool {
        let has_time = || 2 * self.deadline.since(cx.now) >= cx.deadline().since(cx.now);
        matches!(self.requester, Requester::Client(_) | Requester::Peer(_))
            && self.disk_waits.count < WAITS_COUNT_MAX
            && (self.disk_waits.attempts_count == 0 || has_time())
    }
}

impl DiskReads {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        (!self.due.is_empty()).then_some(Instant(0))
    }

    pub(crate) fn on_read_ended(&mut self, read: ReadId) {
        self.due.extend(self.waiting.remove(&read).into_iter().flatten());
    }

    /// Begins to read what a call needs from disk. Returns a read after which to ask again.
    #[inline]
    pub(super) fn begin(
        &self,
        cx: &mut Context,
        shard: u16,
        call: &Call<impl Bytes>,
    ) -> Option<ReadId> {
        match &call.operation {
            Operation::Atomic { command, .. } => self.begin_for_command(cx, command),
            _ if !cx.has_rows_on_disk(shard) => None,
            Operation::OnShard { .. } => None,
            Operation::Batch(batch) => {
                let parts = batch.parts.iter().take(ACCESSES_COUNT_MAX).map(|part| {
                    let key = KeyAddress { keyspace: part.keyspace, key: &part.key };
                    read_for(cx, shard, key, &part.operation)
                });
                parts.max().flatten()
            }
            operation => {
                let key = call.address();
                read_for(cx, shard, key, operation)
            }
        }
    }

    fn begin_for_command(&self, cx: &mut Context, command: &[u8]) -> Option<ReadId> {
        let list_keys = self.list_keys.filter(|_| cx.store.has_any_rows_on_disk())?;
        let (mut last, mut count) = (None, 0);
        list_keys(command, &mut |key| {
            count += 1;
            if count <= ACCESSES_COUNT_MAX && !key.key.is_empty() {
                let shard = cx.topology.shard_of(key.key);
                last = last.max(read_for(cx, shard, key, &<Operation>::Exists));
            }
        });
        last
    }
}

impl Coordinator {
    /// Returns the read that a call should wait for, if any.
    #[inline]
    pub(super) fn awaited_read(&self, cx: &mut Context, incoming: &IncomingCall) -> Option<ReadId> {
        let may_wait = incoming.may_wait_for_disk(cx);
        may_wait.then(|| self.disk_reads.begin(cx, incoming.shard, &incoming.call))?
    }

    pub(super) fn wait_for_disk(
        &mut self,
        cx: &mut Context,
        miss: Miss,
        mut incoming: IncomingCall,
        run_as: RunAs,
    ) {
        let (waits, Miss::Named(read) | Miss::Attempted(read)) = (&mut incoming.disk_waits, miss);
        cx.counts.disk_waits += u64::from(waits.newest.is_none());
        // Reads end in any order: waiting for an earlier one is no new attempt.
        if waits.newest < Some(read) {
            (waits.count, waits.newest) = (waits.count + 1, Some(read));
            waits.attempts_count += u8::from(miss == Miss::Attempted(read));
        }
        let reason = WaitingFor::Disk(resumption(cx, &incoming, run_as));
        let id = self.calls.queue(cx, incoming, reason);
        self.disk_reads.waiting.entry(read).or_default().push(id);
    }

    /// Goes on with the calls whose reads have ended.
    pub(crate) fn advance_disk_reads(&mut self, cx: &mut Context) {
        let mut work_end = cx.counts.elements + RELEASE_WORK_MAX;
        while cx.counts.elements < work_end && !self.calls.has_answered_enough() {
            work_end -= 1;
            let Some(id) = self.disk_reads.due.pop_front() else { return };
            if self.end_wait(cx, id) {
                return;
            }
        }
    }
}

/// Executes a call, unless it would wait for the disk before its first write: then nothing has
/// changed, and about `ahead_size` bytes are being read. Without a size it waits.
#[inline]
pub(super) fn attempt<T>(
    cx: &mut Context,
    (shard, call): (u16, &Call<impl Bytes>),
    ahead_size: Option<usize>,
    execute: impl Fn(&mut Context) -> T,
) -> Result<T, ReadId> {
    let size = ahead_size.filter(|_| cx.store.has_any_rows_on_disk());
    let size = size.filter(|_| decides_first(&call.operation) && cx.has_rows_on_disk(shard));
    if let Some(size) = size {
        cx.store.begin_attempt(size);
        let (work_end, done) = (cx.counts.elements + ATTEMPT_WORK_MAX, execute(cx));
        match cx.store.end_attempt() {
            None => return Ok(done),
            Some(read) if cx.counts.elements <= work_end => return Err(read),
            Some(_) => {}
        }
    }
    Ok(execute(cx))
}

/// Whether an operation has no effect until it has read all that it decides by.
const fn decides_first<B>(operation: &Operation<B>) -> bool {
    !matches!(
        operation,
        Operation::OnShard { operation: ShardOperation::Clear { .. }, .. }
            | Operation::Atomic { .. }
            | Operation::Batch(_)
            | Operation::Bounded(_)
            | Operation::Watch
    )
}

/// Begins to read the elements that an operation names, or else the beginning of its key.
fn read_for(
    cx: &mut Context,
    shard: u16,
    key: KeyAddress<'_>,
    operation: &Operation<impl Bytes>,
) -> Option<ReadId> {
    let replica = cx.replicas.get_mut(shard)?;
    let mut read =
        |item| replica.read_ahead(&mut cx.store, Prefetch::Item { key, item, is_write: false });
    let mut last = None;
    let mut count = 0;
    operation.visit_items(|item| {
        last = last.max(read(item));
        count += 1;
        count < ACCESSES_COUNT_MAX
    });
    match operation {
        _ if count > 0 => last,
        Operation::Zset(_) => read(Item::Scored(&[])),
        _ => read(Item::String),
    }
}
