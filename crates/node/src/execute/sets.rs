//! Set operations: add, remove, look up and randomly pick members.

use api::{Amount, Bytes, ChangeKind, Operation, Outcome, Pick};
use cells::Family;
use cells::types::key::Kind;
use cells::types::{Draft, Elements, TypeError, set};
use replica::Reader;

use super::outcomes::{Evaluated, count, each_once, expect_kind, replace_key, sample};
use super::said::ChangeKinds;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &Operation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let Operation::SetReplace { members } = operation {
        return replace(cells, members, draft, said);
    }
    expect_kind(cells, Kind::Set)?;
    match operation {
        Operation::SetAdd { members } => {
            let mut count = 0;
            for member in each_once(members) {
                count += i64::from(set::ensure(cells, member, draft)?);
            }
            said.extend((count > 0).then_some(ChangeKind::SetAdd));
            Ok(Outcome::Integer(count))
        }
        Operation::SetRemove { members } => {
            let mut count = 0;
            for member in each_once(members) {
                count += i64::from(set::remove(cells, member, draft)?);
            }
            said.extend((count > 0).then_some(ChangeKind::SetRemove));
            Ok(Outcome::Integer(count))
        }
        Operation::SetContains { members } => {
            let mut found = Vec::with_capacity(members.len());
            for member in members {
                found.push(i64::from(set::contains(cells, member)?));
            }
            Ok(Outcome::Integers(found))
        }
        Operation::SetCount => Ok(count(set::count(cells)?)),
        Operation::SetPick { pick } => Ok(Outcome::Values(choose(cells, *pick)?)),
        Operation::SetPop { limit, seed } => {
            let pick = Pick { amount: Amount::Distinct(*limit), seed: *seed };
            let taken = choose(cells, pick)?;
            for member in &taken {
                set::remove(cells, member, draft)?;
            }
            said.extend((!taken.is_empty()).then_some(ChangeKind::SetPop));
            Ok(Outcome::Values(taken))
        }
        _ => Ok(Outcome::Values(set::members(cells)?)),
    }
}

/// Replaces the key's value, of any type, with a set.
fn replace(
    cells: &mut Reader<'_>,
    members: &api::Slices,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    said.extend(replace_key(cells, members.len(), ChangeKind::SetAdd, draft)?);
    let mut members = Vec::from_iter(members);
    members.sort_unstable();
    members.dedup();
    for member in &members {
        set::add(cells, member, draft)?;
    }
    Ok(count(members.len() as u64))
}

fn choose(cells: &mut Reader<'_>, pick: Pick) -> Result<Vec<Vec<u8>>, TypeError> {
    let total = set::count(cells)?;
    sample(&mut Elements { cells, family: Family::SetMember }, total, pick)
}
