//! Deletes that also beat concurrent overwrites of a string, as a logout must beat the saves of its
//! session. A keyspace chooses this for the strings that are created in it, so an overwrite or a
//! delete is right at a node that has not heard of the choice. Decision 0077.
//!
//! The `SET` that creates the key is preceded by an operation that does nothing: its *login*. The
//! value names that dot, and so does every overwrite of it. `DEL` supersedes the logins of the
//! values that it sees. No version ever has such a dot, so only a delete names it: expiry and
//! eviction do not. A replica that has both a value and the delete of its login [`end`]s the value
//! by an ordinary removal.
//!
//! ```text
//! payload: 1 | count varint | count x (actor 8 B, big-endian | counter varint) | value
//! ```

use causality::format::COUNTER_MAX;
use causality::{Actor, Dot, Dots};
use codec::{DecodeError, Reader, put_varint};

use super::{Draft, TypeError, register};
use crate::{Cell, Change, Family, ReadCells};

/// The first byte of a value that has logins.
pub(super) const WITH_LOGINS: u8 = 1;

const REGISTER: &[u8] = &[Family::Register as u8];

/// Whether the payload of a string has logins.
#[must_use]
#[inline]
pub const fn has_logins(payload: &[u8]) -> bool {
    matches!(register::without_birth(payload), [WITH_LOGINS, ..])
}

/// Returns the logins of a string's payload; none if it is malformed.
#[must_use]
pub fn of_payload(payload: &[u8]) -> Dots {
    let rest = register::without_birth(payload).strip_prefix(&[WITH_LOGINS]);
    rest.and_then(|rest| split(rest).ok()).map(|(logins, _)| logins).unwrap_or_default()
}

/// Returns the logins of all values of a string, in order.
#[must_use]
#[inline]
pub fn of_cell(cell: &Cell<'_>) -> Dots {
    let mut all = Dots::new();
    for version in cell.live.iter().filter(|version| has_logins(version.payload)) {
        all.extend(of_payload(version.payload));
    }
    all.sort_unstable();
    all.dedup();
    all
}

/// Splits what follows a payload's first byte into the logins and the value.
pub(super) fn split(rest: &[u8]) -> Result<(Dots, &[u8]), DecodeError> {
    let mut reader = Reader::new(rest);
    let mut logins = Dots::new();
    for _ in 0..reader.varint()? {
        let actor = Actor::from_bits(u64::from_be_bytes(reader.array()?));
        // A delete names it, and no operation can name such a dot.
        let counter = Some(reader.varint()?).filter(|counter| (1..=COUNTER_MAX).contains(counter));
        logins.push(Dot::new(actor, counter.ok_or(DecodeError::Inconsistent("login"))?));
    }
    Ok((logins, reader.rest()))
}

/// Returns the payload of a value that overwrites those with `logins`, or else begins a new one.
pub(super) fn payload(mut logins: Dots, value: &[u8], draft: &mut Draft) -> Vec<u8> {
    if logins.is_empty() {
        logins.push(draft.next_dot());
        draft.push(Change { column: REGISTER.to_vec(), removed: Dots::new(), insert: None });
    }
    let mut payload = vec![WITH_LOGINS];
    put_varint(&mut payload, logins.len() as u64);
    for login in logins {
        payload.extend_from_slice(&login.actor.bits().to_be_bytes());
        put_varint(&mut payload, login.counter);
    }
    payload.extend_from_slice(value);
    payload
}

/// Makes the deletion of a key beat the concurrent overwrites of its string, if that has logins.
///
/// # Errors
/// Reading failed.
pub fn log_out(cells: &mut impl ReadCells, draft: &mut Draft) -> Result<(), TypeError> {
    let logins = cells.stored(|stored| {
        let has_string = stored.families().may_have(Family::Register);
        if has_string { stored.read(REGISTER, of_cell) } else { Ok(Dots::new()) }
    })?;
    if !logins.is_empty() {
        draft.remove(REGISTER.to_vec(), logins);
    }
    Ok(())
}

/// Returns the removal of a string's values that have one of the `ended` logins, if there are any.
/// It names those logins again, for replicas that have not seen the delete.
#[must_use]
pub fn end(cell: &Cell<'_>, ended: &[Dot]) -> Option<Change> {
    let is_ended = |payload| of_payload(payload).iter().any(|login| ended.contains(login));
    let values = cell.live.iter().filter(|version| is_ended(version.payload));
    let mut removed: Dots = values.map(|version| version.dot).collect();
    if removed.is_empty() {
        return None;
    }
    removed.extend(ended);
    removed.sort_unstable();
    removed.dedup();
    Some(Change { column: REGISTER.to_vec(), removed, insert: None })
}
