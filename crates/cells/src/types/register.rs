//! The register: one value, or siblings after concurrent writes.
//!
//! The last writer wins on reads. The other siblings stay until a write observes them, and the next
//! one becomes visible if the winner expires. Changing a value's expiry writes the value again (a
//! touch). A touch keeps the rank of the original write, so it cannot displace a newer, concurrent
//! write of another value.
//!
//! ```text
//! payload: 0 | value                                                   a write
//!          1 | time 8 B | actor 8 B | counter 8 B (big-endian) | value  a touch of that write
//! ```

use causality::{Actor, Dot, Dots, HybridTime, Millis};
use codec::{DecodeError, Reader};
use smallvec::SmallVec;

use super::{Draft, TypeError};
use crate::{Cell, Family, ReadCells, Version};

/// A write that would leave more concurrent values than this is refused.
pub const SIBLING_COUNT_MAX: usize = 100;

const WRITE: u8 = 0;
const TOUCH: u8 = 1;

/// One live value of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sibling<'a> {
    /// The operation that wrote it.
    pub dot: Dot,
    /// When it was written.
    pub time: HybridTime,
    /// When it expires.
    pub expiry: Option<Millis>,
    /// The value.
    pub value: &'a [u8],
    /// The timestamp and dot of the original write: its own, unless this is a touch.
    origin: (HybridTime, Dot),
}

impl<'a> Sibling<'a> {
    fn read(version: &Version<'a>) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(version.payload);
        let origin = match reader.byte()? {
            WRITE => version.rank(),
            TOUCH => {
                let mut number = || reader.array().map(u64::from_be_bytes);
                let time = HybridTime::from_bits(number()?);
                (time, Dot::new(Actor::from_bits(number()?), number()?))
            }
            _ => return Err(DecodeError::Unknown("register payload")),
        };
        let (dot, time, expiry) = (version.dot, version.time, version.expiry);
        Ok(Self { dot, time, expiry, value: reader.rest(), origin })
    }

    /// The last-writer-wins order. Between two touches of one write, the later expiry wins.
    fn rank(&self) -> ((HybridTime, Dot), Millis, (HybridTime, Dot)) {
        (self.origin, self.expiry.unwrap_or(Millis(u64::MAX)), (self.time, self.dot))
    }

    fn touch_payload(&self) -> Vec<u8> {
        let (time, dot) = self.origin;
        let mut payload = Vec::with_capacity(25 + self.value.len());
        payload.push(TOUCH);
        payload.extend_from_slice(&time.bits().to_be_bytes());
        payload.extend_from_slice(&dot.actor.bits().to_be_bytes());
        payload.extend_from_slice(&dot.counter.to_be_bytes());
        payload.extend_from_slice(self.value);
        payload
    }
}

/// Returns the live values of a register's cell, the winner first.
///
/// # Errors
/// `Malformed` payloads.
pub fn siblings<'a>(cell: &Cell<'a>) -> Result<SmallVec<[Sibling<'a>; 2]>, TypeError> {
    let read = cell.live.iter().map(Sibling::read).collect::<Result<SmallVec<[_; 2]>, _>>();
    let mut siblings = read.map_err(|_| TypeError::Malformed(Family::Register))?;
    siblings.sort_unstable_by_key(|sibling| std::cmp::Reverse(sibling.rank()));
    Ok(siblings)
}

/// Returns the value that the last writer wrote.
///
/// # Errors
/// `Malformed` payloads.
pub fn winner<'a>(cell: &Cell<'a>) -> Result<Option<Sibling<'a>>, TypeError> {
    if let [only] = cell.live.as_slice() {
        let read = Sibling::read(only).map_err(|_| TypeError::Malformed(Family::Register));
        return read.map(Some);
    }
    Ok(siblings(cell)?.first().copied())
}

/// Returns the value of a cell's only version; `None` if its payload is malformed.
pub(crate) fn value_of<'a>(only: &Version<'a>) -> Option<&'a [u8]> {
    Sibling::read(only).ok().map(|sibling| sibling.value)
}

/// Returns the payload of a write.
#[must_use]
pub fn write_payload(value: &[u8]) -> Vec<u8> {
    let mut payload = Vec::with_capacity(1 + value.len());
    put_write(value, &mut payload);
    payload
}

/// Appends the payload of a write.
pub(crate) fn put_write(value: &[u8], out: &mut Vec<u8>) {
    out.push(WRITE);
    out.extend_from_slice(value);
}

/// Sets the expiry of every live value.
///
/// # Errors
/// `Malformed` payloads.
pub fn touch(
    cells: &mut impl ReadCells,
    column: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<(), TypeError> {
    let touched = cells.read(column, |cell| {
        let siblings = siblings(cell)?;
        let others = siblings.iter().filter(|sibling| sibling.expiry != expiry);
        let copies = others.map(|sibling| (sibling.dot, sibling.touch_payload()));
        Ok::<Vec<_>, TypeError>(copies.collect())
    })??;
    for (dot, payload) in touched {
        draft.insert(column.to_vec(), Dots::from_slice(&[dot]), payload, expiry);
    }
    Ok(())
}
