//! Runs a call on the local replica: read, decide, mint.

mod batches;
mod bits;
mod bloom;
mod bounded;
mod bytes;
mod conflicts;
mod contexts;
mod documents;
mod fields;
mod keys;
mod lists;
mod maps;
pub(crate) mod outcomes;
mod pages;
mod receipts;
pub(crate) mod said;
mod sets;
mod shards;
mod siblings;
mod sketches;
mod streams;
mod strings;
mod texts;
mod zsets;

use std::hint::cold_path;

use api::bounded::BoundedOperation;
use api::streams::StreamOperation;
use api::{
    Bytes, Call, CallError, CallOrder, ChangeKind, FieldAction, Lifetime, Operation, Outcome,
    SetCondition, StringOperation, UseOperation,
};
use causality::{Dot, Millis};
use cells::types::birth::{self, Replaced};
use cells::types::stream::leaves_trimmed;
use cells::types::{Draft, key};
use cells::{KeyAddress, OpList, ReadCells as _, TypeError};
use replica::{Condition, OpenKey, Reader, Replica, Stopwatch};
use storage::ByShard;

use crate::cache::Cache;
use crate::context::Context;
use crate::effect::Effect;
use crate::fallbacks::{Fallbacks, ReplicaKind};
use crate::handouts::{note_handouts, note_queue};
use crate::mutation::calls::{call_time, is_pretended, mutated_call, unearned_event};
use crate::primaries::Primaries;
use crate::rewrites::Watcher;
use crate::trial::Rows;
use batches::{execute_batch, version};
use bounded::{Accounting, accounting};
use contexts::Contexts;
use outcomes::{Evaluated, Executed, replica_error, stored_count};
use receipts::execute_once;
use said::{Before, ChangeKinds, is_visible, say};
use shards::execute_on_shard;
use streams::{StreamReplication, stream_replication};

/// Removals become a clear in bulk only when there are this many times more than a deletion needs
/// for that.
const GATHERED_FACTOR: u64 = 8;

/// What bounds the work of an operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits<'a> {
    /// The elements that it may read, if that is less than the node's setting.
    read_count_max: u64,
    stopwatch: &'a Stopwatch,
}

impl<'a> Limits<'a> {
    pub(crate) const fn new(stopwatch: &'a Stopwatch) -> Self {
        Self { read_count_max: u64::MAX, stopwatch }
    }
}

/// Runs a call here, as a command of its own. Either all of its operations are minted or none.
#[inline]
pub(crate) fn execute<B: Bytes>(
    cx: &mut Context,
    primaries: &Primaries,
    at: (u16, ReplicaKind),
    call: &Call<B>,
) -> Result<Executed, CallError> {
    let stopwatch = cx.stopwatch();
    execute_within(cx, primaries, at, call, Limits::new(&stopwatch))
}

/// The same for a call that is one of several of a command.
pub(crate) fn execute_within<B: Bytes>(
    cx: &mut Context,
    primaries: &Primaries,
    (shard, kind): (u16, ReplicaKind),
    call: &Call<B>,
    limits: Limits<'_>,
) -> Result<Executed, CallError> {
    let is_unit = call.operation.is_write();
    if is_unit {
        note_queue(cx, call);
        let time = cx.order.transaction_time.unwrap_or_else(|| cx.unit_time(shard..shard + 1));
        cx.replicas.get_mut(shard).into_iter().for_each(|it| it.set_unit_time(Some(time)));
    }
    let done = match &call.operation {
        // A fallback replica has too little of the shard for these.
        Operation::OnShard { .. } | Operation::Atomic { .. } if kind == ReplicaKind::Fallback => {
            Err(CallError::NoOwner)
        }
        Operation::OnShard { operation, .. } => {
            execute_on_shard(cx, shard, call.keyspace, operation)
        }
        Operation::Batch(batch) => match &batch.idempotency_key {
            Some(name) => execute_once(cx, primaries, (shard, kind), &B::owned(call), batch, name),
            None => execute_batch(cx, primaries, (shard, kind), &B::owned(call), batch, limits),
        },
        Operation::Version | Operation::Watch => {
            read_version(cx, primaries, shard, kind, &B::owned(call))
        }
        Operation::Use(operation) => run_use(cx, (shard, kind), &B::owned(call), *operation),
        _ => execute_on_key(cx, primaries, shard, kind, call, limits),
    };
    if is_unit && let Some(replica) = cx.replicas.get_mut(shard) {
        replica.set_unit_time(None);
    }
    let has_failed = matches!(done, Err(CallError::Storage(_))) && cx.store.commit_attempt();
    if has_failed && kind == ReplicaKind::Owned {
        cx.emit(Effect::DamageSuspected { shard });
    }
    done
}

#[inline(never)]
fn read_version(
    cx: &mut Context,
    primaries: &Primaries,
    shard: u16,
    kind: ReplicaKind,
    call: &Call,
) -> Result<Executed, CallError> {
    let key = call.address();
    cx.rewrites.note_watch(cx.now);
    let version = match (version(cx, shard, kind, key)?, cx.replicas.get_mut(shard)) {
        (version, Some(replica)) if call.operation == Operation::Watch => {
            let term = primaries.term_of(shard);
            let watcher = Watcher { actor: cx.config.actor(), term, count: replica.watch(key) };
            watcher.mark(version, call.order != CallOrder::Near && primaries.leads(cx.now, shard))
        }
        (version, _) => version,
    };
    Ok((Outcome::Integer(version), OpList::new()))
}

#[inline(never)]
fn run_use(
    cx: &mut Context,
    (shard, kind): (u16, ReplicaKind),
    call: &Call,
    operation: UseOperation,
) -> Result<Executed, CallError> {
    let key = call.address();
    let now = cx.time();
    let replica = replica_of(&mut cx.replicas, &mut cx.fallbacks, shard, kind)?;
    let mut rows = Rows::of(&mut cx.store, &mut cx.overlay);
    let outcome = match (operation, replica.usage(&mut *rows, key, now, cx.cache.rules)?) {
        (UseOperation::Get, None) => Outcome::Nothing,
        (UseOperation::Get, Some(usage)) => {
            let idle_ms = now.minus(usage.used_at.0).0.cast_signed();
            Outcome::Integers(vec![idle_ms, usage.frequency.into()])
        }
        (_, None) => Outcome::Integer(0),
        (UseOperation::Touch, Some(_)) => {
            replica.uses.note(key.hash(), now, cx.cache.rules);
            Outcome::Integer(1)
        }
        (UseOperation::Set { idle_ms, frequency }, Some(_)) => {
            let frequency = frequency.map(|count| count.try_into().unwrap_or(u8::MAX));
            replica.uses.set(key.hash(), now.minus(idle_ms), frequency);
            Outcome::Integer(1)
        }
    };
    Ok((outcome, OpList::new()))
}

/// What an operation needs to know of the cluster, besides the cells of its key.
enum Inputs<'a> {
    None,
    Stream(&'a StreamOperation, Box<StreamReplication>),
    Bounded(&'a BoundedOperation, Box<Accounting>),
}

impl<'a> Inputs<'a> {
    #[inline]
    fn of<B: Bytes>(
        cx: &Context,
        primaries: &Primaries,
        (shard, kind): (u16, ReplicaKind),
        call: &'a Call<B>,
    ) -> Result<Self, CallError> {
        Ok(match &call.operation {
            Operation::Stream(one) => Self::Stream(
                one,
                stream_replication(cx, primaries, (shard, call.keyspace), one)?.into(),
            ),
            // A group has no account. Counters that are older than its order can still be read.
            Operation::Bounded(_) if cx.overlay.is_some() && call.operation.is_write() => {
                let what = "a write in a linearizable keyspace".into();
                return Err(CallError::NotForBounded { what });
            }
            Operation::Bounded(one) => {
                cold_path();
                let call = &B::owned(call);
                Self::Bounded(one, accounting(cx, primaries, (shard, kind), call, one)?.into())
            }
            _ => Self::None,
        })
    }

    /// Runs the operation on the cells of its key. `is_uneven`: a bounded counter's rights should
    /// be moved.
    #[inline]
    fn run(
        self,
        is_uneven: &mut bool,
        cells: &mut Reader<'_>,
        (Call { operation, .. }, contexts): (&Call<impl Bytes>, Contexts<'_>),
        draft: &mut Draft,
        said: &mut ChangeKinds,
    ) -> Evaluated {
        if operation.adds_or_removes() {
            key::delete_expired(cells, draft)?;
        }
        let replaces_expired = !draft.is_empty();
        let outcome = match self {
            Self::None => run(cells, operation, draft, said, contexts),
            Self::Stream(one, replication) => streams::run(cells, one, *replication, draft, said),
            Self::Bounded(one, mut accounting) => {
                cold_path();
                let outcome = bounded::run(cells, one, &mut accounting, draft, said);
                *is_uneven = accounting.is_uneven;
                outcome
            }
        };
        // A write that does nothing, such as `SET XX` or a poll, must not cost a renewal elsewhere.
        if replaces_expired && said.is_empty() && !operation.removes_by_name() {
            draft.undo_lone_delete();
        }
        outcome
    }
}

/// Runs an operation of a data type: reads the key, drafts the changes, and mints them.
fn execute_on_key(
    cx: &mut Context,
    primaries: &Primaries,
    shard: u16,
    kind: ReplicaKind,
    call: &Call<impl Bytes>,
    limits: Limits<'_>,
) -> Result<Executed, CallError> {
    if let Some(call) = mutated_call(cx, call) {
        return execute_on_key(cx, primaries, shard, kind, &call, limits);
    }
    let (is_pretended, read_time) = (is_pretended(cx, &call.operation), call_time(cx));
    let key = call.address();
    let inputs = Inputs::of(cx, primaries, (shard, kind), call)?;
    let contexts = Contexts { config: &cx.config, shard, key };
    let history = cx.history_of(call.keyspace, kind);
    let replica = replica_of(&mut cx.replicas, &mut cx.fallbacks, shard, kind)?;
    let mut draft = Draft::new(replica.next_dot())
        .with_history(history)
        .with_deletes_winning(cx.winning_deletes.contains(call.keyspace, cx.now))
        .with_shared_writer(cx.shared_writer)
        .with_gathered_min(gathered_min(replica, cx.config.coordination.bulk_clear_min));
    let elements_max = cx.config.coordination.command_elements_max;
    check_stored_count(&call.operation, elements_max)?;
    let open = replica.open_key(key);
    let mut rows = Rows::of(&mut cx.store, &mut cx.overlay);
    let mut reader = replica.reader_over(&mut *rows, open, Some(read_time))?;
    reader.set_limits(limits.read_count_max.min(elements_max as u64), limits.stopwatch);
    let budget = reader.budget_left().unwrap_or(0);
    let (mut is_uneven, mut said) = (false, ChangeKinds::new());
    let outcome = if is_refused_eviction(&cx.cache, &call.operation, &mut reader) {
        Ok(Outcome::Integer(0))
    } else {
        inputs.run(&mut is_uneven, &mut reader, (call, contexts), &mut draft, &mut said)
    };
    let replaced = replaced_by(&mut reader, call, &draft);
    let written = draft.change_count();
    let ended = if draft.is_empty() { Ok(false) } else { finish(&mut reader, &mut draft) };
    cx.counts.elements += budget - reader.budget_left().unwrap_or(0) + written as u64;
    cx.counts.written += written as u64;
    check_limits(&reader, &draft, call, elements_max)?;
    let outcome = outcome?;
    let may_be_emptied = ended?;
    let has_key = reader.has_found_key();
    let open = reader.into_key();
    if !cx.store.commit_attempt() {
        cold_path();
        return Err(CallError::Busy);
    }
    cx.cache.note_call(replica, call, has_key.then(|| open.hash()), read_time);
    is_uneven.then(|| cx.effects.push(Effect::RightsUneven((call.keyspace, call.key.to_vec()))));
    if is_pretended || draft.is_empty() && said.is_empty() {
        replica.release_key(open);
        unearned_event(cx, &call.operation).inspect(|kind| cx.changes.say(key, *kind));
        return Ok((outcome, OpList::new()));
    }
    note_trim(cx, call, &draft);
    cx.note_doubted_ttl(call.keyspace, &said);
    let is_rewrite = said.is_empty() && may_rewrite(cx, &call.operation);
    let mut ops = commit(cx, primaries, (shard, kind), (key, open), draft, said)?;
    note_ended_life(cx, call, replaced.as_ref());
    is_rewrite.then(|| cx.rewrites.note(cx.now, &ops));
    if may_be_emptied {
        // If that fails, the reaper finds them.
        ops.append(remove_settings(cx, (shard, kind), key, read_time).unwrap_or_default());
    }
    note_handouts(cx, shard, call, &outcome, &ops);
    let is_resolved = matches!(call.operation, Operation::String(StringOperation::Resolve { .. }));
    Ok((if is_resolved { next_context(cx, shard, key, &ops, outcome) } else { outcome }, ops))
}

/// Has the entries that a stream's mark has trimmed removed in the background.
#[inline]
fn note_trim(cx: &mut Context, call: &Call<impl Bytes>, draft: &Draft) {
    if call.operation.on_stream().is_some() && leaves_trimmed(draft) {
        cold_path();
        cx.effects.push(Effect::StreamTrimmed((call.keyspace, call.key.to_vec())));
    }
}

/// The key or the policy may have changed since the key was chosen, possibly by another node.
#[inline]
fn is_refused_eviction(
    cache: &Cache,
    operation: &Operation<impl Bytes>,
    cells: &mut Reader<'_>,
) -> bool {
    let is_refused = matches!(operation, Operation::Evict) && cache.may_evict(cells) != Ok(true);
    if is_refused {
        marks::hit!(eviction_refused_by_policy);
    }
    is_refused
}

/// Remembers a key that a write has ended for its TTL, in case a renewal is still on its way.
#[inline]
fn note_ended_life(cx: &mut Context, call: &Call<impl Bytes>, replaced: Option<&Replaced>) {
    if let Some(replaced) = replaced {
        cx.note_replaced(call.address(), replaced);
    } else if matches!(call.operation, Operation::Evict) && cx.cache.settings.is_volatile {
        cx.losses.unconfirmed.insert(call.address());
    }
}

/// Returns the expired key or field that a write replaces only because it has expired. `SET` and
/// `DEL` would have replaced a live one too.
#[inline]
fn replaced_by(cells: &mut Reader<'_>, call: &Call<impl Bytes>, draft: &Draft) -> Option<Replaced> {
    if !cells.expiry_hints().hides || draft.is_empty() {
        return None;
    }
    match &call.operation {
        Operation::Set { condition: SetCondition::Always, .. } | Operation::Delete => None,
        operation => match birth::replaced_key(cells, draft).ok()? {
            None if depends_on_old_fields(operation) => {
                birth::replaced_fields(cells, draft).ok()?
            }
            key => key,
        },
    }
}

/// Whether a write would have done something else to a field if that had not expired.
fn depends_on_old_fields(operation: &Operation<impl Bytes>) -> bool {
    match operation {
        Operation::Fields(operation) => matches!(
            operation.action,
            FieldAction::Set { lifetime: Lifetime::Keep, .. }
                | FieldAction::Set { condition: SetCondition::IfAbsent, .. }
        ),
        Operation::MapIncrement { .. }
        | Operation::MapIncrementDecimal { .. }
        | Operation::MapSetAbsent { .. } => true,
        _ => false,
    }
}

/// From how many removals on a clear takes their place. One that spares what a replica has kept
/// would delete what it has lost, at every owner.
#[inline]
const fn gathered_min(replica: &Replica, bulk_clear_min: u64) -> u64 {
    if replica.has_losses() { u64::MAX } else { bulk_clear_min.saturating_mul(GATHERED_FACTOR) }
}

/// Refuses an operation that brings too many elements, before they are drafted.
#[inline]
fn check_stored_count(
    operation: &Operation<impl Bytes>,
    elements_max: usize,
) -> Result<(), CallError> {
    if stored_count(operation) > elements_max { Err(CallError::TooManyElements) } else { Ok(()) }
}

/// Refuses an operation that has read too much or for too long, or would write too much. Each
/// change is logged and replicated with a copy of its key.
#[inline]
fn check_limits(
    cells: &Reader<'_>,
    draft: &Draft,
    call: &Call<impl Bytes>,
    elements_max: usize,
) -> Result<(), CallError> {
    let count = draft.change_count();
    if cells.budget_left().is_none() || count > elements_max {
        cold_path();
        let is_late = cells.is_out_of_time();
        return Err(if is_late { CallError::OutOfTime } else { CallError::TooManyElements });
    }
    if count > api::copies_max(call.key.len()) {
        cold_path();
        return Err(CallError::TooLarge { what: "key times elements".into() });
    }
    Ok(())
}

/// Not in a trial: if that fails, other operations get its dots.
const fn may_rewrite<B>(cx: &Context, operation: &Operation<B>) -> bool {
    matches!(operation, Operation::SetAdd { .. } | Operation::Zset(api::ZsetOperation::Add { .. }))
        && cx.overlay.is_none()
}

/// Returns the context that a client continues with after it has resolved siblings.
#[cold]
fn next_context(
    cx: &Context,
    shard: u16,
    key: KeyAddress<'_>,
    ops: &OpList,
    outcome: Outcome,
) -> Outcome {
    let contexts = Contexts { config: &cx.config, shard, key };
    strings::next_context(ops, contexts).unwrap_or(outcome)
}

#[inline]
fn replica_of<'a>(
    owned: &'a mut ByShard<Replica>,
    fallbacks: &'a mut Fallbacks,
    shard: u16,
    kind: ReplicaKind,
) -> Result<&'a mut Replica, CallError> {
    let replica = match kind {
        ReplicaKind::Owned => owned.get_mut(shard),
        ReplicaKind::Fallback => fallbacks.replica_mut(shard),
    };
    replica.ok_or(CallError::NoOwner)
}

/// Ends a draft; returns whether it may take the last element of a collection with settings.
#[inline(never)]
fn finish(cells: &mut Reader<'_>, draft: &mut Draft) -> Result<bool, TypeError> {
    let may_be_emptied = key::finish(cells, draft)?;
    draft.gather_removals(cells).map(|()| may_be_emptied)
}

/// Mints a draft, and says what that has changed. What a fallback replica changes is said by the
/// owners when it reaches them.
fn commit(
    cx: &mut Context,
    primaries: &Primaries,
    (shard, kind): (u16, ReplicaKind),
    (key, open): (KeyAddress<'_>, OpenKey),
    draft: Draft,
    mut said: ChangeKinds,
) -> Result<OpList, CallError> {
    let is_heard = cx.changes.listeners.is_any() && kind == ReplicaKind::Owned;
    // A write without an event, such as an acknowledgement in a stream, still ages what is cached.
    if is_heard && said.is_empty() && is_visible(&draft) {
        said.push(ChangeKind::Other);
    }
    let before = is_heard.then(|| Before::of(cx, primaries, shard, key));
    let ops = mint(cx, (shard, kind), (key, open), draft)?;
    before.inspect(|before| say(cx, (shard, key), *before, &said));
    Ok(ops)
}

/// Mints all of a draft, or nothing.
#[inline]
fn mint(
    cx: &mut Context,
    (shard, kind): (u16, ReplicaKind),
    (key, open): (KeyAddress<'_>, OpenKey),
    draft: Draft,
) -> Result<OpList, CallError> {
    let time = cx.time();
    let replica = replica_of(&mut cx.replicas, &mut cx.fallbacks, shard, kind)?;
    let first = replica.next_dot();
    let ops =
        replica.mint_draft(&mut *Rows::of(&mut cx.store, &mut cx.overlay), time, key, open, draft);
    ops.map_err(|error| {
        undo_draft(cx, (shard, kind), first);
        replica_error(&error)
    })
}

/// Takes back the operations that were minted before the store failed. Nobody would replicate them.
#[cold]
fn undo_draft(cx: &mut Context, (shard, kind): (u16, ReplicaKind), first: Dot) {
    let Ok(replica) = replica_of(&mut cx.replicas, &mut cx.fallbacks, shard, kind) else { return };
    // A trial is taken back by its group, and a broken replica stops the node before the turn ends.
    if cx.overlay.is_none() && replica.condition() != Condition::Broken && replica.is_applied(first)
    {
        marks::hit!(half_minted_draft_undone);
        cx.take_back(kind, &[(shard, first)].into());
    }
    cx.report_failed_shard();
}

/// Removes the settings of a collection that has just lost its last element.
#[cold]
fn remove_settings(
    cx: &mut Context,
    (shard, kind): (u16, ReplicaKind),
    key: KeyAddress<'_>,
    now: Millis,
) -> Option<OpList> {
    let replica = replica_of(&mut cx.replicas, &mut cx.fallbacks, shard, kind).ok()?;
    let mut rows = Rows::of(&mut cx.store, &mut cx.overlay);
    let mut draft = Draft::new(replica.next_dot());
    let mut cells = replica.reader(&mut *rows, key, now).ok()?;
    key::delete_expired(&mut cells, &mut draft).ok()?;
    // Expired fields go with the last live one.
    let replaced = birth::replaced_key(&mut cells, &draft).ok()?;
    drop(cells);
    let open = replica.open_key(key);
    let ops = mint(cx, (shard, kind), (key, open), draft).ok()?;
    replaced.inspect(|replaced| cx.note_replaced(key, replaced));
    Some(ops)
}

fn run(
    cells: &mut Reader<'_>,
    operation: &Operation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
    contexts: Contexts<'_>,
) -> Evaluated {
    match operation {
        Operation::Get | Operation::Set { .. } | Operation::Increment { .. } => {
            strings::run(cells, operation, draft, said)
        }
        Operation::Siblings => strings::siblings(cells, contexts),
        Operation::ElementSiblings { name } => siblings::of_element(cells, name),
        Operation::KeepType(kind) => conflicts::keep_type(cells, *kind, draft, said),
        Operation::KeepSibling { name, tag, index } => {
            conflicts::keep(cells, name.as_deref(), (*tag, *index), draft, said, contexts)
        }
        Operation::String(StringOperation::Resolve { value, lifetime, context }) => {
            let seen = contexts.open(context)?;
            strings::resolve(cells, value.as_deref(), *lifetime, &seen, draft, said)
        }
        Operation::Delete
        | Operation::Evict
        | Operation::Exists
        | Operation::Type
        | Operation::ExpireAt { .. }
        | Operation::ExpireIf { .. }
        | Operation::Persist
        | Operation::ExpiryOf => keys::run(cells, operation, draft, said),
        Operation::Atomic { .. }
        | Operation::Commands(_)
        | Operation::OnShard { .. }
        | Operation::Batch(_)
        | Operation::Stream(_)
        | Operation::Bounded(_)
        | Operation::Use(_)
        | Operation::Name(_)
        | Operation::ReadLimit { .. }
        | Operation::Watch
        | Operation::Version => Ok(Outcome::Failed(CallError::EmptyKey)),
        Operation::SetAdd { .. }
        | Operation::SetRemove { .. }
        | Operation::SetMembers
        | Operation::SetContains { .. }
        | Operation::SetCount
        | Operation::SetReplace { .. }
        | Operation::SetPick { .. }
        | Operation::SetPop { .. } => sets::run(cells, operation, draft, said),
        Operation::MapSet { .. }
        | Operation::MapGet { .. }
        | Operation::MapAll
        | Operation::MapVersions
        | Operation::MapRemove { .. }
        | Operation::MapCount
        | Operation::MapSetAbsent { .. }
        | Operation::MapIncrement { .. }
        | Operation::MapIncrementDecimal { .. }
        | Operation::MapPick { .. } => maps::run(cells, operation, draft, said),
        Operation::Page { of, after, limit } => pages::run(cells, *of, after.as_deref(), *limit),
        Operation::String(operation) => strings::run_more(cells, operation, draft, said),
        Operation::Fields(operation) => fields::run(cells, operation, draft, said),
        Operation::List(operation) => lists::run(cells, operation, draft, said),
        Operation::SketchAdd { .. } | Operation::SketchGet | Operation::SketchMerge { .. } => {
            sketches::run(cells, operation, draft, said)
        }
        Operation::Text(operation) => texts::run(cells, operation, draft, said, contexts),
        Operation::Json(edit) => documents::run(cells, edit, draft, said, contexts.config),
        Operation::Zset(operation) => zsets::run(cells, operation, draft, said),
    }
}
