//! Strings: a register, and increments of it.

use api::{
    Bytes, CallError, ChangeKind, Lifetime, Operation, Outcome, SetCondition, Sibling, Siblings,
    StringOperation,
};
use causality::Millis;
use cells::types::counter;
use cells::types::key::Kind;
use cells::types::{Draft, bitmap, key, string};
use cells::{Family, OpList, OwnedBody, ReadCells};
use replica::Reader;

use super::bytes::{answer, expect_string, get, with_bytes};
use super::contexts::Contexts;
use super::outcomes::{Evaluated, count};
use super::said::ChangeKinds;
use super::{bits, bloom, keys};

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &Operation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let Operation::Set { value, lifetime, condition } = operation {
        return write(cells, value, *lifetime, *condition, draft, said);
    }
    let kind = expect_string(cells)?;
    match operation {
        Operation::Increment { by } if kind == Kind::Bitmap => {
            let sum = string::integer_sum(digits_of_bitmap(cells)?, *by, draft)?;
            replace_bitmap(cells, sum.to_string().as_bytes(), draft)?;
            said.push(ChangeKind::Increment);
            Ok(Outcome::Integer(sum))
        }
        Operation::Increment { by } => {
            said.push(ChangeKind::Increment);
            Ok(Outcome::Integer(string::increment(cells, *by, draft)?))
        }
        _ => answer(cells, kind),
    }
}

/// Reads a bitmap that is to be incremented. One that is too long for a number reads as none.
fn digits_of_bitmap(cells: &mut Reader<'_>) -> Result<Vec<u8>, CallError> {
    const NUMBER_SIZE_MAX: usize = 5 << 10;
    let is_short = bitmap::size(cells)? <= NUMBER_SIZE_MAX;
    Ok(if is_short { get(cells, Kind::Bitmap)?.unwrap_or_default() } else { vec![0] })
}

/// Makes a bitmap one value again, and keeps its expiry.
fn replace_bitmap(
    cells: &mut Reader<'_>,
    value: &[u8],
    draft: &mut Draft,
) -> Result<(), CallError> {
    let (lifetime, said) = (Lifetime::Keep, &mut ChangeKinds::new());
    write(cells, value, lifetime, SetCondition::Always, draft, said).map(drop)
}

/// The string with every live version, and the context that names them.
pub(super) fn siblings(cells: &mut Reader<'_>, contexts: Contexts<'_>) -> Evaluated {
    let (value, expiry) = match expect_string(cells)? {
        Kind::Bitmap => (get(cells, Kind::Bitmap)?, key::expiry(cells)?),
        _ => string::shown(cells)?.map_or((None, None), |it| (Some(it.value), it.expiry)),
    };
    let versions = string::siblings(cells)?;
    let context = contexts.seal(&string::seen(cells)?);
    let own =
        |held: string::OwnedSibling| Sibling { dot: held.dot, time: held.time, value: held.value };
    let versions = versions.into_iter().map(own).collect();
    Ok(Outcome::Siblings(Siblings { value, expiry, versions, context }))
}

/// Overwrites or removes the versions that a client has read, and keeps all others.
pub(super) fn resolve(
    cells: &mut Reader<'_>,
    value: Option<&[u8]>,
    lifetime: Lifetime,
    shown: &string::Seen,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let expiry = expiry_after(cells, lifetime)?;
    // No context names the chunks of a bitmap, so it is replaced as it is found.
    if expect_string(cells)? == Kind::Bitmap {
        key::delete(cells, draft)?;
    }
    let has_ended = expiry.is_some_and(|expiry| expiry <= cells.now());
    match value.filter(|_| !has_ended) {
        Some(value) => {
            if lifetime == Lifetime::Keep {
                string::resolve_keeping_ttl(cells, value, shown, draft)?;
            } else {
                string::resolve(cells, value, expiry, shown, draft)?;
            }
            say_set(lifetime, said);
        }
        // Siblings may remain, so whether that ends the key is seen afterwards.
        None => string::remove_observed(cells, shown, draft)?,
    }
    Ok(Outcome::Done)
}

/// Returns the context for a client's next write after a `Resolve`. It names only the new version:
/// the client has not seen the remaining siblings.
#[cold]
pub(super) fn next_context(minted: &OpList, contexts: Contexts<'_>) -> Option<Outcome> {
    let is_value = |op: &&cells::OwnedOp| {
        *op.cell.column == [Family::Register as u8]
            && matches!(&op.body, OwnedBody::Insert { payload, .. } if counter::is_written(payload))
    };
    let dots = vec![minted.heads().find(is_value)?.dot];
    Some(Outcome::Value(contexts.seal(&string::Seen { dots, ..Default::default() }).0))
}

fn expiry_after(cells: &mut Reader<'_>, lifetime: Lifetime) -> Result<Option<Millis>, CallError> {
    Ok(match lifetime {
        Lifetime::Forever => None,
        Lifetime::Keep => key::expiry(cells)?,
        Lifetime::Until(at) => Some(at),
    })
}

fn write_or_delete(
    cells: &mut Reader<'_>,
    new: Option<&(Vec<u8>, Lifetime)>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<(), CallError> {
    match new {
        Some((value, lifetime)) => {
            write(cells, value, *lifetime, SetCondition::Always, draft, said)?;
        }
        None => _ = keys::delete(cells, draft, said)?,
    }
    Ok(())
}

fn write(
    cells: &mut Reader<'_>,
    value: &[u8],
    lifetime: Lifetime,
    condition: SetCondition,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let is_blind_write =
        condition == SetCondition::Always && key::is_absent_or_kind(cells, Kind::String);
    let kinds = if is_blind_write { None } else { key::kinds(cells)? };
    if !condition.holds(kinds.is_some()) {
        return Ok(Outcome::Nothing);
    }
    let expiry = expiry_after(cells, lifetime)?;
    if kinds.is_some_and(|kinds| kinds.shown != Kind::String || !kinds.hidden.is_empty()) {
        key::delete(cells, draft)?;
    }
    if expiry.is_some_and(|expiry| keys::has_run_out(expiry, cells.now())) {
        key::delete(cells, draft)?;
        say_set(lifetime, said);
        said.push(ChangeKind::Expired);
    } else if expiry.is_some_and(|expiry| expiry <= cells.now()) {
        keys::delete(cells, draft, said)?;
    } else if lifetime == Lifetime::Keep {
        string::set_keeping_ttl(cells, value, draft)?;
        say_set(lifetime, said);
    } else {
        string::set(cells, value, expiry, draft)?;
        say_set(lifetime, said);
    }
    Ok(Outcome::Done)
}

fn say_set(lifetime: Lifetime, said: &mut ChangeKinds) {
    said.push(ChangeKind::Set);
    said.extend(matches!(lifetime, Lifetime::Until(_)).then_some(ChangeKind::Expire));
}

/// Runs the operations beyond reading or writing the whole string.
pub(super) fn run_more(
    cells: &mut Reader<'_>,
    operation: &StringOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let StringOperation::SetBitmap { value } = operation {
        let was_there = key::exists(cells)?.then_some(ChangeKind::Deleted);
        said.extend(if value.size() == 0 { was_there } else { Some(ChangeKind::Set) });
        return Ok(bitmap::replace(cells, value, draft).map(|()| Outcome::Done)?);
    }
    let kind = expect_string(cells)?;
    match operation {
        StringOperation::Exchange { value, lifetime, condition } => {
            let before = get(cells, kind)?;
            write(cells, value, *lifetime, *condition, draft, said)?;
            Ok(Outcome::Optionals(vec![before]))
        }
        // The caller opens the context and calls `resolve` instead.
        StringOperation::Resolve { .. } | StringOperation::SetBitmap { .. } => {
            Err(CallError::BadContext)
        }
        StringOperation::CompareAndSet { test, then, returns_old } => {
            let old = get(cells, kind)?;
            if !test.passes(old.as_deref()) {
                return Ok(old.map_or(Outcome::Nothing, Outcome::Value));
            }
            write_or_delete(cells, then.as_ref(), draft, said)?;
            Ok(if *returns_old { Outcome::Optionals(vec![old]) } else { Outcome::Done })
        }
        StringOperation::Take => {
            let before = get(cells, kind)?;
            keys::delete(cells, draft, said)?;
            Ok(before.map_or(Outcome::Nothing, Outcome::Value))
        }
        StringOperation::Touch { lifetime } => touch(cells, kind, *lifetime, draft, said),
        StringOperation::Range { start, end } => {
            let part =
                with_bytes(cells, kind, |mut all| all.answer(span(all.size(), *start, *end)))?;
            Ok(part.unwrap_or(Outcome::Value(Vec::new())))
        }
        StringOperation::FindItems { items } => bloom::find(cells, kind, items),
        StringOperation::AddItems { items, new } => {
            bloom::add(cells, kind, (items, new.as_ref()), draft, said)
        }
        StringOperation::Stored => stored(cells, kind),
        StringOperation::Length => length(cells, kind),
        StringOperation::Overwrite { bytes, .. } if bytes.is_empty() => length(cells, kind),
        StringOperation::Append { bytes } => {
            said.push(ChangeKind::Append);
            overwrite(cells, kind, None, bytes, draft)
        }
        StringOperation::Overwrite { offset, bytes } => {
            said.push(ChangeKind::SetRange);
            let offset = usize::try_from(*offset).unwrap_or(usize::MAX);
            overwrite(cells, kind, Some(offset), bytes, draft)
        }
        StringOperation::IncrementDecimal { by } => {
            said.push(ChangeKind::IncrementDecimal);
            increment_decimal(cells, kind, by, draft).map(Outcome::Value)
        }
        StringOperation::GetBit { .. }
        | StringOperation::SetBit { .. }
        | StringOperation::SetBits { .. }
        | StringOperation::CountBits { .. }
        | StringOperation::FindBit { .. }
        | StringOperation::BitFields { .. } => run_on_bits(cells, kind, operation, draft, said),
    }
}

fn run_on_bits(
    cells: &mut Reader<'_>,
    kind: Kind,
    operation: &StringOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if operation.is_write() {
        bits::write(bitmap::Edit::begin(cells, kind)?, operation, draft, said)
    } else {
        bits::read(cells, kind, operation)
    }
}

fn stored(cells: &mut Reader<'_>, kind: Kind) -> Evaluated {
    if kind != Kind::Bitmap {
        return answer(cells, kind);
    }
    let found = with_bytes(cells, kind, |mut all| all.read_sparse(0..all.size()))?;
    Ok(found.map_or(Outcome::Nothing, Outcome::Bitmap))
}

fn length(cells: &mut Reader<'_>, kind: Kind) -> Evaluated {
    size(with_bytes(cells, kind, |bytes| Ok(bytes.size()))?.unwrap_or(0))
}

/// Writes bytes at an offset, or at the end; returns the new length.
fn overwrite(
    cells: &mut Reader<'_>,
    kind: Kind,
    offset: Option<usize>,
    bytes: &[u8],
    draft: &mut Draft,
) -> Evaluated {
    size(match (kind, offset) {
        (Kind::Bitmap, _) => {
            let mut edit = bitmap::Edit::begin(cells, kind)?;
            edit.write(offset.unwrap_or(edit.size()), bytes, &vec![u8::MAX; bytes.len()])?;
            let size = edit.size();
            edit.finish(draft).map(|_| size)?
        }
        (_, Some(offset)) => string::set_range(cells, offset, bytes, draft)?,
        (_, None) => string::append(cells, bytes, draft)?,
    })
}

fn increment_decimal(
    cells: &mut Reader<'_>,
    kind: Kind,
    by: &[u8],
    draft: &mut Draft,
) -> Result<Vec<u8>, CallError> {
    if kind != Kind::Bitmap {
        return Ok(string::increment_decimal(cells, by, draft)?);
    }
    let sum = string::decimal_sum(digits_of_bitmap(cells)?, by, draft)?;
    replace_bitmap(cells, &sum, draft).map(|()| sum)
}

fn touch(
    cells: &mut Reader<'_>,
    kind: Kind,
    lifetime: Lifetime,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let Some(value) = get(cells, kind)? else { return Ok(Outcome::Nothing) };
    match lifetime {
        Lifetime::Keep => {}
        Lifetime::Forever => _ = keys::persist(cells, draft, said)?,
        Lifetime::Until(at) => _ = keys::expire(cells, at, draft, said)?,
    }
    Ok(Outcome::Value(value))
}

fn size(size: usize) -> Evaluated {
    Ok(count(size as u64))
}

/// The bytes from `start` to `end`, both included; negative indexes count from the end.
fn span(size: usize, start: i64, end: i64) -> std::ops::Range<usize> {
    let total = i64::try_from(size).unwrap_or(i64::MAX);
    let place = |at: i64| (if at < 0 { at.saturating_add(total) } else { at }).max(0);
    let (first, last) = (place(start), place(end).min(total - 1));
    if (start < 0 && end < 0 && start > end) || first > last {
        return 0..0;
    }
    let index = |at: i64| usize::try_from(at).unwrap_or(usize::MAX);
    index(first)..index(last + 1)
}
