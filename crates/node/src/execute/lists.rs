//! List operations: push, pop, find, overwrite and remove.

use api::{CallError, ListEnd, ListOperation, ListSide, Outcome, PushRule};
use cells::types::key::Kind;
use cells::types::list::{End, Side};
use cells::types::{Draft, key, list};
use replica::Reader;

use super::outcomes::{Evaluated, count, expect_kind};

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &ListOperation,
    draft: &mut Draft,
) -> Evaluated {
    if let ListOperation::Replace { values } = operation {
        return replace(cells, values, draft);
    }
    expect_kind(cells, Kind::List)?;
    if operation.is_write() { write(cells, operation, draft) } else { read(cells, operation) }
}

fn read(cells: &mut Reader<'_>, operation: &ListOperation) -> Evaluated {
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

fn write(cells: &mut Reader<'_>, operation: &ListOperation, draft: &mut Draft) -> Evaluated {
    let size = list::count(cells)?;
    match operation {
        ListOperation::Push { rule: PushRule::IfPresent, .. } if size == 0 => Ok(count(0)),
        ListOperation::Push { end, values, .. } => {
            list::push(cells, end_of(*end), &slices(values), draft)?;
            Ok(count(size + values.len() as u64))
        }
        ListOperation::Pop { .. } | ListOperation::Rotate { .. } if size == 0 => {
            Ok(Outcome::Nothing)
        }
        ListOperation::Pop { end, limit } => {
            let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
            Ok(Outcome::Values(list::pop(cells, end_of(*end), limit, draft)?))
        }
        ListOperation::Rotate { from, to } => {
            let popped = list::pop(cells, end_of(*from), 1, draft)?;
            list::push(cells, end_of(*to), &slices(&popped), draft)?;
            Ok(popped.into_iter().next().map_or(Outcome::Nothing, Outcome::Value))
        }
        ListOperation::Set { .. } if size == 0 => Err(CallError::NoSuchKey),
        ListOperation::Set { index, value } => {
            list::set(cells, *index, value, draft)?;
            Ok(Outcome::Done)
        }
        ListOperation::Remove { end, limit, value } => {
            let limit = usize::try_from(*limit).unwrap_or(usize::MAX);
            let removed = list::remove(cells, end_of(*end), limit, value, draft)?;
            Ok(count(removed as u64))
        }
        ListOperation::Insert { .. } if size == 0 => Ok(count(0)),
        ListOperation::Insert { side, pivot, value } => {
            let side = match side {
                ListSide::Before => Side::Before,
                ListSide::Behind => Side::Behind,
            };
            let is_there = list::insert(cells, side, pivot, value, draft)?;
            Ok(if is_there { count(size + 1) } else { Outcome::Integer(-1) })
        }
        ListOperation::Trim { start, stop } => {
            list::trim(cells, *start, *stop, draft)?;
            Ok(Outcome::Done)
        }
        _ => Ok(count(size)),
    }
}

/// Replaces the key's value, of any type, with a list.
fn replace(cells: &mut Reader<'_>, values: &[Vec<u8>], draft: &mut Draft) -> Evaluated {
    key::delete(cells, draft)?;
    list::push(cells, End::Back, &slices(values), draft)?;
    Ok(count(values.len() as u64))
}

fn slices(values: &[Vec<u8>]) -> Vec<&[u8]> {
    values.iter().map(Vec::as_slice).collect()
}

const fn end_of(end: ListEnd) -> End {
    match end {
        ListEnd::Front => End::Front,
        ListEnd::Back => End::Back,
    }
}
