//! Strings: a register, and increments of it.

use api::{
    CallError, ChangeKind, Lifetime, Operation, Outcome, SetCondition, Sibling, Siblings,
    StringOperation,
};
use causality::Millis;
use cells::types::counter::Observed;
use cells::types::key::Kind;
use cells::types::{Draft, key, string};
use cells::{Family, OwnedBody, OwnedOp, ReadCells};
use replica::Reader;

use super::contexts::Contexts;
use super::outcomes::{Evaluated, count, expect_kind};
use super::said::ChangeKinds;
use super::{bits, keys};

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &Operation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let Operation::Set { value, lifetime, condition } = operation {
        return write(cells, value, *lifetime, *condition, draft, said);
    }
    expect_kind(cells, Kind::String)?;
    match operation {
        Operation::Increment { by } => {
            said.push(ChangeKind::Increment);
            Ok(Outcome::Integer(string::increment(cells, *by, draft)?))
        }
        _ => Ok(string::get(cells)?.map_or(Outcome::Nothing, Outcome::Value)),
    }
}

/// The string with every live version, and the context that names them.
pub(super) fn siblings(cells: &mut Reader<'_>, contexts: Contexts<'_>) -> Evaluated {
    expect_kind(cells, Kind::String)?;
    let shown = string::shown(cells)?;
    let (value, expiry) = shown.map_or((None, None), |shown| (Some(shown.value), shown.expiry));
    let versions = string::siblings(cells)?;
    let context = contexts.seal(versions.iter().map(|version| version.dot), &string::added(cells)?);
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
    expect_kind(cells, Kind::String)?;
    let expiry = expiry_after(cells, lifetime)?;
    let has_ended = expiry.is_some_and(|expiry| expiry <= cells.now());
    match value.filter(|_| !has_ended) {
        Some(value) => {
            string::resolve(cells, value, expiry, shown, draft)?;
            say_set(lifetime, said);
        }
        // Siblings may remain, so whether that ends the key is seen afterwards.
        None => string::remove_observed(cells, shown, draft)?,
    }
    Ok(Outcome::Done)
}

/// Returns the context for a client's next write after a `Resolve`. It names only the new version:
/// the client has not seen the remaining siblings.
pub(super) fn next_context(
    operation: &Operation,
    minted: &[OwnedOp],
    contexts: Contexts<'_>,
) -> Option<Outcome> {
    let Operation::String(StringOperation::Resolve { .. }) = operation else { return None };
    let is_value = |op: &&OwnedOp| {
        *op.cell.column == [Family::Register as u8] && matches!(op.body, OwnedBody::Insert { .. })
    };
    Some(Outcome::Value(contexts.seal([minted.iter().find(is_value)?.dot], &Observed::default()).0))
}

fn expiry_after(cells: &mut Reader<'_>, lifetime: Lifetime) -> Result<Option<Millis>, CallError> {
    Ok(match lifetime {
        Lifetime::Forever => None,
        Lifetime::Keep => key::expiry(cells)?,
        Lifetime::Until(at) => Some(at),
    })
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
    if expiry.is_some_and(|expiry| expiry <= cells.now()) {
        keys::delete(cells, draft, said)?;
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
    expect_kind(cells, Kind::String)?;
    match operation {
        StringOperation::Exchange { value, lifetime, condition } => {
            let before = string::get(cells)?;
            write(cells, value, *lifetime, *condition, draft, said)?;
            Ok(Outcome::Optionals(vec![before]))
        }
        // The caller opens the context and calls `resolve` instead.
        StringOperation::Resolve { .. } => Err(CallError::BadContext),
        StringOperation::IfEqual { expected, then } => match (string::get(cells)?, then) {
            (None, _) => Ok(Outcome::Nothing),
            (Some(other), _) if other != *expected => Ok(Outcome::Value(other)),
            (_, Some((value, lifetime))) => {
                write(cells, value, *lifetime, SetCondition::Always, draft, said)
            }
            (_, None) => Ok(keys::delete(cells, draft, said).map(|_| Outcome::Done)?),
        },
        StringOperation::Take => {
            let before = string::get(cells)?;
            keys::delete(cells, draft, said)?;
            Ok(before.map_or(Outcome::Nothing, Outcome::Value))
        }
        StringOperation::Touch { lifetime } => touch(cells, *lifetime, draft, said),
        StringOperation::Range { start, end } => {
            let value = string::get(cells)?.unwrap_or_default();
            Ok(Outcome::Value(slice(&value, *start, *end).to_vec()))
        }
        StringOperation::Append { bytes } => {
            said.push(ChangeKind::Append);
            size(string::append(cells, bytes, draft)?)
        }
        StringOperation::Overwrite { bytes, .. } if bytes.is_empty() => {
            size(string::get(cells)?.map_or(0, |value| value.len()))
        }
        StringOperation::Overwrite { offset, bytes } => {
            let offset = usize::try_from(*offset).unwrap_or(usize::MAX);
            said.push(ChangeKind::SetRange);
            size(string::set_range(cells, offset, bytes, draft)?)
        }
        StringOperation::IncrementDecimal { by } => {
            said.push(ChangeKind::IncrementDecimal);
            Ok(Outcome::Value(string::increment_decimal(cells, by, draft)?))
        }
        StringOperation::SetBit { offset, bit } => bits::set(cells, *offset, *bit, draft, said),
        StringOperation::BitFields { steps } if operation.is_write() => {
            bits::fields(cells, steps, draft, said)
        }
        StringOperation::GetBit { .. }
        | StringOperation::CountBits { .. }
        | StringOperation::FindBit { .. }
        | StringOperation::BitFields { .. } => bits::read(cells, operation),
    }
}

fn touch(
    cells: &mut Reader<'_>,
    lifetime: Lifetime,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let Some(value) = string::get(cells)? else { return Ok(Outcome::Nothing) };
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
fn slice(bytes: &[u8], start: i64, end: i64) -> &[u8] {
    let total = i64::try_from(bytes.len()).unwrap_or(i64::MAX);
    let place = |at: i64| (if at < 0 { at.saturating_add(total) } else { at }).max(0);
    let (first, last) = (place(start), place(end).min(total - 1));
    if (start < 0 && end < 0 && start > end) || first > last {
        return &[];
    }
    let index = |at: i64| usize::try_from(at).unwrap_or(usize::MAX);
    bytes.get(index(first)..=index(last)).unwrap_or_default()
}
