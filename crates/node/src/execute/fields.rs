//! The expiry of single fields of a map.

use std::collections::{BTreeMap, BTreeSet};

use api::{
    ANSWER_SIZE_MAX, CallError, ChangeKind, FieldAction, FieldsOperation, Lifetime, NO_EXPIRY,
    NO_FIELD, Outcome, SetCondition,
};
use causality::Millis;
use cells::ReadCells;
use cells::types::key::Kind;
use cells::types::{Draft, TypeError, map};
use replica::Reader;

use super::keys::{has_run_out, may_become};
use super::maps;
use super::outcomes::{Evaluated, expect_kind, integer, replace_key};
use super::said::ChangeKinds;

pub(super) fn run(
    cells: &mut Reader<'_>,
    FieldsOperation { fields, action }: &FieldsOperation,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let FieldAction::Replace { pairs, expiries } = action {
        return replace(cells, pairs, expiries, draft, said);
    }
    expect_kind(cells, Kind::Map)?;
    let now = cells.now();
    // A field may be named twice, and a draft changes a cell once.
    let mut changed: BTreeMap<&[u8], Option<Millis>> = BTreeMap::new();
    let (mut numbers, mut values, mut size) = (Vec::new(), Vec::new(), 0);
    match action {
        FieldAction::Set { values, lifetime, condition } => {
            return set(cells, (fields, values), *lifetime, *condition, draft, said);
        }
        FieldAction::AllExpiries => return Ok(Outcome::Integers(all_expiries(cells)?)),
        _ => {}
    }
    for field in fields {
        let before = match changed.get(field.as_slice()) {
            Some(expiry) => expiry.is_none_or(|at| at > now).then_some(*expiry),
            None => map::expiry(cells, field)?,
        };
        let (number, after) = before.map_or((NO_FIELD, None), |before| step(action, before, now));
        if before.is_some_and(|before| before != after) {
            changed.insert(field, after);
        }
        numbers.push(number);
        if matches!(action, FieldAction::Touch(_)) {
            let value = map::get(cells, field)?.filter(|_| before.is_some());
            size += value.as_ref().map_or(0, Vec::len);
            values.push(value);
        }
        if size > ANSWER_SIZE_MAX {
            return Ok(Outcome::Failed(CallError::TooLarge { what: "the answer".into() }));
        }
    }
    for (field, expiry) in changed {
        map::expire(cells, field, expiry, draft)?;
        for kind in kinds_of(expiry, now) {
            said.extend((!said.contains(kind)).then_some(*kind));
        }
    }
    Ok(if values.is_empty() { Outcome::Integers(numbers) } else { Outcome::Optionals(values) })
}

/// The reply for an existing field, and its new expiry.
fn step(action: &FieldAction, before: Option<Millis>, now: Millis) -> (i64, Option<Millis>) {
    match *action {
        FieldAction::Expire { at, presence, comparison } => {
            match may_become(before, at, presence, comparison) {
                true => (if at > now || has_run_out(at, now) { 1 } else { 2 }, Some(at)),
                false => (0, before),
            }
        }
        FieldAction::Persist => (before.map_or(NO_EXPIRY, |_| 1), None),
        FieldAction::Touch(lifetime) => (0, lifetime.after(before)),
        _ => (number_of(before), before),
    }
}

fn number_of(expiry: Option<Millis>) -> i64 {
    expiry.map_or(NO_EXPIRY, |at| i64::try_from(at.0).unwrap_or(i64::MAX))
}

fn set(
    cells: &mut Reader<'_>,
    (fields, values): (&[Vec<u8>], &[Vec<u8>]),
    lifetime: Lifetime,
    condition: SetCondition,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let (mut seen, mut writes) = (BTreeSet::new(), Vec::new());
    for (field, value) in fields.iter().zip(values).rev().filter(|(field, _)| seen.insert(*field)) {
        let before = map::expiry(cells, field)?;
        if !condition.holds(before.is_some()) {
            return Ok(integer(false));
        }
        writes.push((field, value, lifetime.after(before.flatten())));
    }
    for (field, value, expiry) in writes.into_iter().rev() {
        if lifetime == Lifetime::Keep {
            map::set_keeping_ttl(cells, field, value, draft)?;
        } else {
            map::set_until(cells, field, value, expiry, draft)?;
        }
    }
    said.push(ChangeKind::MapSet);
    if let Lifetime::Until(at) = lifetime {
        said.extend(kinds_of(Some(at), cells.now()));
    }
    Ok(integer(true))
}

fn replace(
    cells: &mut Reader<'_>,
    pairs: &api::Slices,
    expiries: &BTreeMap<Vec<u8>, Millis>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let now = cells.now();
    let live = pairs.pairs().filter(|(field, _)| expiries.get(*field).is_none_or(|at| *at > now));
    said.extend(replace_key(cells, live.clone().count(), ChangeKind::MapSet, draft)?);
    for (field, value) in live {
        map::set_until(cells, field, value, expiries.get(field).copied(), draft)?;
    }
    Ok(Outcome::Done)
}

/// What a new expiry does to a field.
fn kinds_of(expiry: Option<Millis>, now: Millis) -> &'static [ChangeKind] {
    match expiry {
        Some(at) if has_run_out(at, now) => &[ChangeKind::FieldsExpire, ChangeKind::FieldsExpired],
        Some(at) if at <= now => &[ChangeKind::MapRemove],
        Some(_) => &[ChangeKind::FieldsExpire],
        None => &[ChangeKind::FieldsPersist],
    }
}

fn all_expiries(cells: &mut Reader<'_>) -> Result<Vec<i64>, TypeError> {
    if !map::has_expiries(cells)? {
        return Ok(Vec::new());
    }
    let fields = maps::all_as_written(cells)?;
    fields.iter().map(|(field, _)| Ok(number_of(map::expiry(cells, field)?.flatten()))).collect()
}
