//! Operations on keys of any type: existence, type, deletion and expiry.

use api::{Bytes, ChangeKind, Comparison, KeyType, Operation, Outcome, Presence};
use causality::Millis;
use cells::ReadCells;
use cells::types::key::Kind;
use cells::types::{Draft, TypeError, key, logins};
use replica::Reader;

use super::bounded::refuse_bounded;
use super::outcomes::{Evaluated, integer};
use super::said::ChangeKinds;

pub(super) fn run(
    cells: &mut Reader<'_>,
    operation: &Operation<impl Bytes>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    if let Operation::ExpireAt { .. } | Operation::ExpireIf { .. } | Operation::Persist = operation
    {
        refuse_bounded(cells, "changing the expiry")?;
    }
    match operation {
        Operation::Delete => Ok(integer(delete(cells, draft, said)?)),
        Operation::Evict => {
            let is_done = key::delete(cells, draft)?;
            said.extend(is_done.then_some(ChangeKind::Evicted));
            Ok(integer(is_done))
        }
        Operation::Type => Ok(Outcome::Type(
            key::kinds(cells)?.map_or(KeyType::None, |kinds| type_of(kinds.shown)),
        )),
        Operation::ExpireAt { at } => Ok(integer(expire(cells, *at, draft, said)?)),
        Operation::ExpireIf { at, presence, comparison } => {
            if !may_become(key::expiry(cells)?, *at, *presence, *comparison) {
                return Ok(integer(false));
            }
            Ok(integer(expire(cells, *at, draft, said)?))
        }
        Operation::Persist => Ok(integer(persist(cells, draft, said)?)),
        Operation::ExpiryOf => {
            if !key::exists(cells)? {
                return Ok(Outcome::Nothing);
            }
            Ok(Outcome::Expiry(key::expiry(cells)?))
        }
        _ => Ok(integer(key::exists(cells)?)),
    }
}

/// Deletes what this node has seen of a key, and no concurrent write; returns whether it existed.
pub(super) fn remove(
    cells: &mut Reader<'_>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<bool, TypeError> {
    let is_done = key::delete(cells, draft)?;
    said.extend(is_done.then_some(ChangeKind::Deleted));
    Ok(is_done)
}

/// Deletes a key; returns whether it existed.
pub(super) fn delete(
    cells: &mut Reader<'_>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<bool, TypeError> {
    let is_done = remove(cells, draft, said)?;
    logins::log_out(cells, draft).map(|()| is_done)
}

/// Whether a TTL has run out while its call was on the way here. That is an expiry, with its event,
/// and no logout. A client that asks for a time in the past sends 0, and that is a delete.
pub(super) fn has_run_out(at: Millis, now: Millis) -> bool {
    Millis(0) < at && at <= now
}

/// Sets a key's expiry, or deletes the key if that has passed; returns whether it existed.
pub(super) fn expire(
    cells: &mut Reader<'_>,
    at: Millis,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<bool, TypeError> {
    if has_run_out(at, cells.now()) {
        let is_done = key::delete(cells, draft)?;
        if is_done {
            said.extend([ChangeKind::Expire, ChangeKind::Expired]);
        }
        return Ok(is_done);
    }
    if at <= cells.now() {
        return delete(cells, draft, said);
    }
    let is_done = key::expire(cells, at, draft)?;
    said.extend(is_done.then_some(ChangeKind::Expire));
    Ok(is_done)
}

/// Removes a key's expiry; returns whether it had one.
pub(super) fn persist(
    cells: &mut Reader<'_>,
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Result<bool, TypeError> {
    let is_done = key::persist(cells, draft)?;
    said.extend(is_done.then_some(ChangeKind::Persist));
    Ok(is_done)
}

pub(super) const fn type_of(kind: Kind) -> KeyType {
    match kind {
        Kind::String | Kind::Bitmap | Kind::Sketch => KeyType::String,
        Kind::Set => KeyType::Set,
        Kind::Map => KeyType::Hash,
        Kind::Zset => KeyType::Zset,
        Kind::List => KeyType::List,
        Kind::Stream => KeyType::Stream,
        Kind::Text => KeyType::Text,
        Kind::Json => KeyType::Json,
        Kind::Bounded => KeyType::Bounded,
    }
}

/// Returns whether an expiry may be changed to `at`. No expiry counts as the latest.
pub(super) fn may_become(
    end: Option<Millis>,
    at: Millis,
    presence: Presence,
    comparison: Comparison,
) -> bool {
    let fits = match presence {
        Presence::Any => true,
        Presence::Present => end.is_some(),
        Presence::Absent => end.is_none(),
    };
    let compares = match comparison {
        Comparison::Any => true,
        Comparison::Greater => end.is_some_and(|end| at > end),
        Comparison::Less => end.is_none_or(|end| at < end),
    };
    fits && compares
}
