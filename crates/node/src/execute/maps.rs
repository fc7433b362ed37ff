//! Map operations: write, read, remove, increment and randomly pick fields.

use api::{Bytes, ChangeKind, Operation, Outcome, Pick, last_of_each};
use cells::Family;
use cells::types::key::Kind;
use cells::types::map;
use cells::types::{AnswerSize, Draft, Elements, TypeError};
use replica::Reader;

use super::outcomes::{Evaluated, count, each_once, expect_kind, integer, sample};
use super::said::ChangeKinds;

/// Fields and values.
pub(super) type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// The largest map whose fields are returned in write order.
const ORDERED_COUNT_MAX: usize = 128;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &Operation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    expect_kind(cells, Kind::Map)?;
    match operation {
        Operation::MapSet { fields } => {
            // If a field is named twice, the last value wins. Fields are written in argument order.
            let mut count = 0;
            for (field, value) in last_of_each(fields, |(field, _)| field) {
                count += i64::from(map::set(cells, field, value, draft)?);
            }
            said.extend((!fields.is_empty()).then_some(ChangeKind::MapSet));
            Ok(Outcome::Integer(count))
        }
        Operation::MapGet { fields } => {
            let mut values = Vec::with_capacity(fields.len());
            let mut size = AnswerSize::default();
            for field in fields {
                let value = map::get(cells, field)?;
                size.add(value.as_ref().map_or(0, Vec::len))?;
                values.push(value);
            }
            Ok(Outcome::Optionals(values))
        }
        Operation::MapRemove { fields } => {
            let mut count = 0;
            for field in each_once(fields) {
                count += i64::from(map::remove(cells, field, draft)?);
            }
            said.extend((count > 0).then_some(ChangeKind::MapRemove));
            Ok(Outcome::Integer(count))
        }
        Operation::MapIncrement { field, by } => {
            let sum = map::increment(cells, field, *by, draft)?;
            said.push(ChangeKind::MapIncrement);
            Ok(Outcome::Integer(sum))
        }
        Operation::MapSetAbsent { field, value } => {
            let is_absent = map::get(cells, field)?.is_none();
            if is_absent {
                map::set(cells, field, value, draft)?;
                said.push(ChangeKind::MapSet);
            }
            Ok(integer(is_absent))
        }
        Operation::MapIncrementDecimal { field, by } => {
            said.push(ChangeKind::MapIncrementDecimal);
            Ok(Outcome::Value(map::increment_decimal(cells, field, by, draft)?))
        }
        Operation::MapPick { pick } => Ok(Outcome::Pairs(choose(cells, *pick)?)),
        Operation::MapVersions => Ok(Outcome::Pairs(all_with_versions(cells)?)),
        Operation::MapCount => Ok(count(map::count(cells)?)),
        _ => Ok(Outcome::Pairs(all_as_written(cells)?)),
    }
}

/// Returns all fields: for a small map in order of their last write, as clients expect; for a
/// larger one in subkey order.
pub(super) fn all_as_written(cells: &mut Reader<'_>) -> Result<Pairs, TypeError> {
    let mut fields = map::fields(cells)?;
    if fields.len() <= ORDERED_COUNT_MAX {
        // Fields that have only increments come last.
        fields.sort_by_key(|field| (field.written.is_none(), field.written));
    }
    Ok(fields.into_iter().map(|field| (field.name, field.value)).collect())
}

/// Returns the written fields, as [`Operation::MapVersions`] describes them.
fn all_with_versions(cells: &mut Reader<'_>) -> Result<Pairs, TypeError> {
    let with_version = |field: map::Field| {
        let (time, dot) = field.written?;
        let version = format!("{:016x}{:016x}{:016x} ", time.bits(), dot.actor.bits(), dot.counter);
        Some((field.name, [version.into_bytes(), field.value].concat()))
    };
    Ok(map::fields(cells)?.into_iter().filter_map(with_version).collect())
}

fn choose(cells: &mut Reader<'_>, pick: Pick) -> Result<Pairs, TypeError> {
    let count = map::count(cells)?;
    let subkeys = sample(&mut Elements { cells, family: Family::MapField }, count, pick)?;
    let mut pairs = Vec::with_capacity(subkeys.len());
    let mut size = AnswerSize::default();
    for subkey in subkeys {
        let field = map::name_of(&subkey)?;
        if let Some(value) = map::get(cells, &field)? {
            size.add(value.len())?;
            pairs.push((field, value));
        }
    }
    Ok(pairs)
}
