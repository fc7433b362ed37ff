//! Lists the conflicts of a shard, and resolves one.

use api::{
    CallError, ChangeKind, Conflict, ConflictPage, ConflictPosition, JsonAction, JsonOperation,
    KeyType, Keyspaces, Outcome, SetCondition,
};
use causality::Millis;
use cells::types::key::{self, Kind, Kinds};
use cells::types::{Draft, map, string, zset};
use cells::{CellAddress, Family, ReadCells, TypeError};
use replica::{Reader, Replica, StoredConflict};
use storage::Store;

use super::contexts::Contexts;
use super::keys::type_of;
use super::outcomes::{Evaluated, replica_error};
use super::said::ChangeKinds;
use super::{documents, siblings, strings};

/// A page ends after so much work, in values of documents and bytes of names.
const WORK_MAX: u64 = 64 << 10;
/// What each row of the index counts for besides.
const ROW_WORK: u64 = 64;

/// Lists the conflicts that a reader would find.
pub(super) fn list(
    (replica, store): (&Replica, &mut dyn Store),
    now: Millis,
    (keyspaces, from): (Keyspaces, ConflictPosition),
    count_max: u32,
    elements_max: u64,
) -> Result<ConflictPage, CallError> {
    let mut conflicts = Vec::new();
    let mut count = 0;
    let mut work = 0;
    for keyspace in keyspaces.iter().filter(|it| *it >= from.keyspace) {
        let resumed = u128::from(from.key) << u64::BITS | u128::from(from.cell);
        let mut next = Some(if keyspace == from.keyspace { resumed } else { 0 });
        while let Some(from) = next
            && let Some(StoredConflict { position, cell }) =
                replica.next_conflict(store, keyspace, from).map_err(|it| replica_error(&it))?
        {
            if count >= count_max || work >= WORK_MAX {
                #[expect(clippy::cast_possible_truncation, reason = "these are its halves")]
                let [key, cell] = [(position >> u64::BITS) as u64, position as u64];
                let next = Some(ConflictPosition { keyspace, key, cell });
                return Ok(ConflictPage { conflicts, next });
            }
            let cell = cell.borrow();
            let mut cells = replica.reader(store, cell.key, now)?;
            cells.set_budget(elements_max);
            let is_whole_key = add_shown(&mut cells, cell, &mut conflicts)?;
            count += 1;
            work += ROW_WORK + (cell.key.key.len() + cell.column.len()) as u64;
            work += elements_max.saturating_sub(cells.budget_left().unwrap_or(0));
            let last = if is_whole_key { position | u128::from(u64::MAX) } else { position };
            next = last.checked_add(1);
        }
    }
    Ok(ConflictPage { conflicts, next: None })
}

/// Adds what a row of the index stands for. Returns whether that covers the key's further rows.
fn add_shown(
    cells: &mut Reader<'_>,
    cell: CellAddress<'_>,
    conflicts: &mut Vec<Conflict>,
) -> Result<bool, CallError> {
    let Some(Kinds { shown, hidden }) = key::kinds(cells)? else { return Ok(true) };
    let at = |element| Conflict {
        keyspace: cell.key.keyspace,
        key: cell.key.key.to_vec(),
        kind: type_of(shown),
        element,
        hidden: Vec::new(),
    };
    let Some(family) = cell.family() else {
        let hidden = Vec::from_iter(hidden.into_iter().map(type_of));
        conflicts.extend((!hidden.is_empty()).then(|| Conflict { hidden, ..at(None) }));
        return Ok(false);
    };
    if Kind::of(family) != Some(shown) {
        return Ok(false);
    }
    if shown == Kind::Json {
        // Only the whole document tells where a cell is. One that is too large is named as such.
        let paths = match json::conflicting_paths(cells) {
            Ok(paths) if paths.len() <= api::copies_max(cell.key.key.len()) => paths,
            Ok(_) | Err(CallError::TooManyElements | CallError::TooLarge { .. }) => {
                vec![b"$".to_vec()]
            }
            Err(error) => return Err(error),
        };
        conflicts.extend(paths.into_iter().map(|path| at(Some(path))));
        return Ok(true);
    }
    if cells.read(cell.column, |stored| stored.live.len() > 1)? {
        let element = map::field_of(cell.column).or_else(|| zset::member_of(cell.column));
        conflicts.push(at(element.map(<[u8]>::to_vec)));
    }
    Ok(false)
}

/// Runs [`api::Operation::KeepSibling`].
#[cold]
pub(super) fn keep(
    cells: &mut Reader<'_>,
    name: Option<&[u8]>,
    (tag, index): (u64, Option<u32>),
    draft: &mut Draft,
    said: &mut ChangeKinds,
    contexts: Contexts<'_>,
) -> Evaluated {
    let read = match name {
        Some(name) => siblings::of_element(cells, name)?,
        None => strings::siblings(cells, contexts)?,
    };
    let Outcome::Siblings(read) = read else { unreachable!("both return siblings") };
    let Some(shown) = read.value.as_ref().filter(|_| read.tag() == tag) else {
        return Ok(Outcome::Nothing);
    };
    let value = match index {
        Some(index) => &read.versions.get(index as usize).ok_or(CallError::NoSuchIndex)?.value,
        None => shown,
    };
    match (key::kinds(cells)?.map(|kinds| kinds.shown), name) {
        (Some(Kind::String), None) => {
            string::set(cells, value, read.expiry, draft)?;
            said.push(ChangeKind::Set);
        }
        (Some(Kind::Map), Some(field)) => {
            map::set_until(cells, field, value, read.expiry, draft)?;
            said.push(ChangeKind::MapSet);
        }
        (Some(Kind::Zset), Some(member)) => {
            let score = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            let score = score.ok_or(TypeError::Malformed(Family::ZsetMember))?;
            zset::add(cells, member, score, draft)?;
            said.push(ChangeKind::ZsetAdd);
        }
        (Some(Kind::Json), Some(path)) => {
            // A path that selects several places would give them all the first one's value.
            let path = String::from_utf8_lossy(path).into_owned();
            let mut run = |action| {
                let operation = JsonOperation { path: path.clone(), action };
                documents::run(cells, &operation, draft, said, contexts.config)
            };
            if !matches!(run(JsonAction::Type)?, Outcome::Optionals(all) if all.len() == 1) {
                return Ok(Outcome::Nothing);
            }
            return run(JsonAction::Set { value: value.clone(), condition: SetCondition::Always });
        }
        _ => return Err(CallError::WrongType),
    }
    Ok(Outcome::Done)
}

/// Runs [`api::Operation::KeepType`].
#[cold]
pub(super) fn keep_type(
    cells: &mut Reader<'_>,
    wanted: KeyType,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let Some(Kinds { shown, hidden }) = key::kinds(cells)? else { return Ok(Outcome::Nothing) };
    let mut others = [vec![shown], hidden].concat();
    let Some(at) = others.iter().position(|kind| type_of(*kind) == wanted) else {
        return Ok(Outcome::Nothing);
    };
    let kept = others.remove(at);
    if others.contains(&Kind::Bounded) {
        return Err(CallError::NotForBounded { what: "discarding it for another type".into() });
    }
    key::discard_kinds(cells, &others, draft)?;
    if kept != shown {
        // To clients the whole value is replaced, and those that are blocked must look again.
        for kind in [ChangeKind::Elements, ChangeKind::Entries, ChangeKind::Restore] {
            said.push(kind);
        }
    } else if !others.is_empty() {
        said.push(ChangeKind::Other);
    }
    Ok(Outcome::Done)
}
