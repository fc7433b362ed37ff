//! Removes what concurrent commands have left in a document.
//!
//! An edit inside a value that was replaced meanwhile is a cell that no root leads to. Two commands
//! that shrink one pack leave siblings, each with what the other has deleted.
//!
//! An id is *dead* if its write cannot arrive any more, and no stored value has it. Siblings that
//! are not shown keep their contents: they show if the winner is deleted.

use std::collections::BTreeSet;

use cells::{Draft, Family, ReadCells, ReadControl};

use crate::Result;
use crate::document::{Document, Value, read_pack};
use crate::edits::Edits;
use crate::layout::{Id, Stored, malformed};
use crate::rules::{Mutation, Rules};
use crate::text::{Kind, Tree};

/// What one scan finds out about the ids of a document.
#[derive(Default)]
struct Census {
    /// The containers and numbers that have a cell.
    named: BTreeSet<Id>,
    /// Those under which something is stored.
    used: BTreeSet<Id>,
    /// The packs that have siblings.
    forked: Vec<Id>,
}

/// Removes what is stored under dead ids, and joins the siblings of packs, as far as their ids are
/// settled. Returns the others.
///
/// A row that this replica has lost looks like one that was removed. So the caller may call an id
/// settled only if an earlier sweep has returned it, and all owners have been found equal since.
///
/// # Errors
/// Reading failed.
pub fn sweep(
    cells: &mut impl ReadCells,
    rules: Rules,
    is_settled: impl Fn(Id) -> bool,
    draft: &mut Draft,
) -> Result<Vec<Id>> {
    let Census { named, used, mut forked } = take_census(cells, rules)?;
    let mut dead = Vec::new();
    for ids in Vec::from_iter(used).chunk_by(|one, next| one.dot() == next.dot()) {
        let owner = ids[0].with_number(0);
        if !named.contains(&owner) {
            let may_arrive =
                cells.may_arrive(owner.dot()) && !rules.is_mutated(Mutation::SweepEarly);
            dead.extend(ids.iter().filter(|_| !may_arrive));
        } else if *ids != [owner] {
            let mut pack = Tree::default();
            cells.read_in(Family::JsonPack, &owner.to_bytes(), |it| {
                read_pack(it, &mut pack, rules)
            })??;
            let has =
                |id: &Id| pack.entries.binary_search_by_key(&id.number(), |it| it.number).is_ok();
            dead.extend(ids.iter().filter(|id| **id != owner && !has(id)));
        }
    }
    forked.retain(|id| named.contains(id) && !rules.is_mutated(Mutation::PackSiblingsStay));
    dead.retain(|_| !rules.is_mutated(Mutation::NoSweep));

    let mut document = Document::open(cells, rules);
    let mut edits = Edits::of(&mut document);
    let value = |id: Id| Value::container(id).with(Kind::Object, id.number() == 0);
    for id in dead.extract_if(.., |id| is_settled(*id)) {
        edits.remove_inside(&value(id))?;
        edits.remove_inside(&value(id).with(Kind::Number, false))?;
    }
    // A join is noted under an id that no value has, so that it vouches for no removal.
    let mut forked = Vec::from_iter(forked.into_iter().map(|id| id.with_number(u16::MAX)));
    for id in forked.extract_if(.., |id| is_settled(*id)) {
        edits.join_pack(&value(id.with_number(0)))?;
    }
    edits.draft(draft)?;
    Ok([dead, forked].concat())
}

fn take_census(cells: &mut impl ReadCells, rules: Rules) -> Result<Census> {
    let mut census = Census::default();
    cells.scan(&[], &[Family::JsonRoot as u8], |column, cell| {
        let family = Family::of_column(column);
        if let Some(Family::JsonRoot | Family::JsonValue) = family {
            let only = cell.winner().filter(|_| rules.is_mutated(Mutation::SweepLosers));
            for version in only.map_or(&cell.live[..], std::slice::from_ref) {
                let Stored { id, body, .. } = Stored::decode(version.payload).map_err(malformed)?;
                if let Kind::Object | Kind::Array | Kind::Number = Kind::of(body) {
                    census.named.insert(id);
                }
            }
        }
        if family.is_some_and(Family::is_inside_document) {
            let (id, _) = Id::split(&column[1..]).map_err(malformed)?;
            census.used.insert(id);
            if family == Some(Family::JsonPack) && cell.live.len() > 1 {
                census.forked.push(id);
            }
        }
        Ok(ReadControl::Continue)
    })?;
    Ok(census)
}
