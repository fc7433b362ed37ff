//! List operations: push, pop, find, overwrite and remove.

use api::{Bytes, CallError, ChangeKind, ListEnd, ListOperation, ListSide, Outcome, PushRule};
use cells::types::key::Kind;
use cells::types::list::{End, Side};
use cells::types::{Draft, list};
use replica::Reader;
use smallvec::SmallVec;

use super::outcomes::{Evaluated, count, expect_kind, replace_key};
use super::said::ChangeKinds;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &ListOperation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let ListOperation::Replace { values } = operation {
        said.extend(replace_key(cells, values.len(), ChangeKind::PushBack, draft)?);
        list::push(cells, End::Back, &Vec::from_iter(values), draft)?;
        return Ok(count(values.len() as u64));
    }
    expect_kind(cells, Kind::List)?;
    if operation.is_write() { write(cells, operation, draft, said) } else { read(cells, operation) }
}

fn read(cells: &mut Reader<'_>, operation: &ListOperation<impl Bytes>) -> Evaluated {
    match operation {
        ListOperation::Range { start, stop } => {
            Ok(Outcome::Values(list::range(cells, *start, *stop)?))
        }
        ListOperation::Get { index } => {
            Ok(list::get(cells, *index)?.map_or(Outcome::Nothing, Outcome::Value))
        }
        ListOperation::Find { value, end, skip, limit, looked_at_max } => {
            let search = list::Search { end: end_of(*end), skip: *skip, limit: *limit };
            let found = list::find(cells, value, search, *looked_at_max)?;
            let index = |index: u64| i64::try_from(index).unwrap_or(i64::MAX);
            Ok(Outcome::Integers(found.into_iter().map(index).collect()))
        }
        _ => Ok(count(list::count(cells)?)),
    }
}

fn write(
    cells: &mut Reader<'_>,
    operation: &ListOperation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let size = list::count(cells)?;
    match operation {
        ListOperation::Push { rule: PushRule::IfPresent, .. } if size == 0 => Ok(count(0)),
        ListOperation::Push { end, values, .. } => {
            list::push(cells, end_of(*end), &slices(values), draft)?;
            said.extend((!values.is_empty()).then_some(pushed(*end)));
            Ok(count(size + values.len() as u64))
        }
        ListOperation::Pop { .. } | ListOperation::Rotate { .. } if size == 0 => {
            Ok(Outcome::Nothing)
        }
        ListOperation::Pop { end, limit } => {
            let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
            said.extend((limit > 0).then_some(popped(*end)));
            Ok(Outcome::Values(list::pop(cells, end_of(*end), limit, draft)?))
        }
        ListOperation::Rotate { from, to } => {
            said.extend([pushed(*to), popped(*from)]);
            let popped = list::pop(cells, end_of(*from), 1, draft)?;
            list::push(cells, end_of(*to), &slices(&popped), draft)?;
            Ok(popped.into_iter().next().map_or(Outcome::Nothing, Outcome::Value))
        }
        ListOperation::Set { .. } if size == 0 => Err(CallError::NoSuchKey),
        ListOperation::Set { index, value } => {
            list::set(cells, *index, value, draft)?;
            said.push(ChangeKind::ListSet);
            Ok(Outcome::Done)
        }
        ListOperation::Remove { end, limit, value } => {
            let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
            let removed = list::remove(cells, end_of(*end), limit, value, draft)?;
            said.extend((removed > 0).then_some(ChangeKind::ListRemove));
            Ok(count(removed as u64))
        }
        ListOperation::Insert { .. } if size == 0 => Ok(count(0)),
        ListOperation::Insert { side, pivot, value } => {
            let side = match side {
                ListSide::Before => Side::Before,
                ListSide::Behind => Side::Behind,
            };
            let is_there = list::insert(cells, side, pivot, value, draft)?;
            said.extend(is_there.then_some(ChangeKind::ListInsert));
            Ok(if is_there { count(size + 1) } else { Outcome::Integer(-1) })
        }
        ListOperation::Trim { start, stop } => {
            list::trim(cells, *start, *stop, draft)?;
            // As in Redis, even if it has removed nothing.
            said.extend((size > 0).then_some(ChangeKind::ListTrim));
            Ok(Outcome::Done)
        }
        _ => Ok(count(size)),
    }
}

const fn pushed(end: ListEnd) -> ChangeKind {
    if matches!(end, ListEnd::Front) { ChangeKind::PushFront } else { ChangeKind::PushBack }
}

const fn popped(end: ListEnd) -> ChangeKind {
    if matches!(end, ListEnd::Front) { ChangeKind::PopFront } else { ChangeKind::PopBack }
}

fn slices(values: &[impl Bytes]) -> SmallVec<&[u8], 4> {
    values.iter().map(|value| &**value).collect()
}

const fn end_of(end: ListEnd) -> End {
    match end {
        ListEnd::Front => End::Front,
        ListEnd::Back => End::Back,
    }
}
