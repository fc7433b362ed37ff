//! The concurrent values of a map's field, of a member's score, or at a path of a document.
//!
//! No context names them: the next write of the element supersedes all that its owner has.

use std::cmp::Reverse;

use api::{Outcome, SealedContext, Sibling, Siblings};
use cells::types::key::{self, Kind};
use cells::types::{Item, counter, map, register, zset};
use cells::{Cell, Family, ReadCells, TypeError};
use replica::Reader;
use sorted::CompactSort as _;

use super::outcomes::{Evaluated, expect_kind};

/// Returns an element with every live version, the shown one first.
pub(super) fn of_element(cells: &mut Reader<'_>, name: &[u8]) -> Evaluated {
    let (value, expiry, versions) = if key::is_shown(cells, Kind::Json)? {
        let versions = json::siblings(cells, &String::from_utf8_lossy(name))?;
        (versions.first().map(|shown| shown.value.clone()), None, versions)
    } else if key::is_shown(cells, Kind::Zset)? {
        let versions = cells.read_in(Family::ZsetMember, name, scores)??;
        (zset::score(cells, name)?.map(|score| score.to_string().into_bytes()), None, versions)
    } else {
        expect_kind(cells, Kind::Map)?;
        let mut column = Vec::new();
        Item::Field(name).put_column(&mut column);
        let versions = cells.read(&column, values)??;
        (map::get(cells, name)?, map::expiry(cells, name)?.flatten(), versions)
    };
    Ok(Outcome::Siblings(Siblings { value, expiry, versions, context: SealedContext::default() }))
}

fn values(cell: &Cell<'_>) -> Result<Vec<Sibling>, TypeError> {
    let own = |one: &register::Sibling<'_>| Sibling {
        dot: one.dot,
        time: one.time,
        value: one.value.to_vec(),
    };
    Ok(register::siblings(cell)?.iter().map(own).collect())
}

fn scores(cell: &Cell<'_>) -> Result<Vec<Sibling>, TypeError> {
    let mut all = Vec::new();
    for version in cell.live.iter().filter(|version| counter::is_written(version.payload)) {
        let value = zset::read_score(version.payload)?.to_string().into_bytes();
        all.push(Sibling { dot: version.dot, time: version.time, value });
    }
    all.compact_sort_by_key(|one| Reverse((one.time, one.dot)));
    Ok(all)
}
