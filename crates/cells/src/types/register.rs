//! The register: one value, or siblings after concurrent writes.
//!
//! The last writer wins on reads. The other siblings stay until a write observes them, and the next
//! one becomes visible if the winner expires. Changing a value's expiry writes the value again (a
//! touch). A touch keeps the rank of the original write, so it cannot displace a newer, concurrent
//! write of another value.
//!
//! A touch copies the value, so it would survive a concurrent removal. It must not: renewing a
//! session does not undo a logout. Such a touch is an *orphan*. Dropping it in `apply` would make
//! replicas diverge, so a replica that finds one ([`orphans`]) removes it by an ordinary operation.
//!
//! The cell may also hold the versions of a [`counter`], which are no siblings.
//!
//! ```text
//! payload: 0 | value                                                          a write
//!          1 + n | time 8 B | actor 8 B | counter 8 B | n x ancestor | value  a touch of it
//! ancestor: actor 8 B | counter 8 B | until 8 B (all ones: never)             big-endian; n <= 2
//! ```

use std::mem::take;

use causality::format::COUNTER_MAX;
use causality::{Actor, Dot, Dots, HybridTime, Millis};
use codec::{DecodeError, Reader};
use smallvec::SmallVec;

use super::{Draft, TypeError, counter};
use crate::{Body, Cell, Family, Op, ReadCells, Version};

/// A write that would leave more concurrent values than this is refused.
pub const SIBLING_COUNT_MAX: usize = 100;

const WRITE: u8 = 0;
const TOUCH: u8 = 1;
const TOUCH_MAX: u8 = TOUCH + 2;

const ORIGIN_END: usize = 25;
const ANCESTOR_SIZE: usize = 24;
const NEVER: Millis = Millis(u64::MAX);

/// A version that a touch descends from.
#[derive(Clone, Copy, Debug)]
struct Ancestor {
    dot: Dot,
    /// The earliest expiry of this version and of the touches in between. A replica that has
    /// applied the ancestor holds one of them until then, unless the value was removed.
    until: Millis,
}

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
    /// The encoded ancestors of a touch, oldest first.
    ancestors: &'a [u8],
}

impl<'a> Sibling<'a> {
    #[inline]
    fn read(version: &Version<'a>) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(version.payload);
        let (origin, ancestors) = match reader.byte()? {
            WRITE => (version.rank(), &[][..]),
            tag @ TOUCH..=TOUCH_MAX => {
                let mut number = || reader.array().map(u64::from_be_bytes);
                let time = HybridTime::from_bits(number()?);
                let origin = (time, Dot::new(Actor::from_bits(number()?), number()?));
                // Removals name the origin, and a row cannot hold such a dot.
                if !(1..=COUNTER_MAX).contains(&origin.1.counter) {
                    return Err(DecodeError::Inconsistent("origin of a touch"));
                }
                (origin, reader.take(usize::from(tag - TOUCH) * ANCESTOR_SIZE)?)
            }
            _ => return Err(DecodeError::Unknown("register payload")),
        };
        let (dot, time, expiry) = (version.dot, version.time, version.expiry);
        Ok(Self { dot, time, expiry, value: reader.rest(), origin, ancestors })
    }

    /// The last-writer-wins order. Between two touches of one write, the later expiry wins.
    fn rank(&self) -> ((HybridTime, Dot), Millis, (HybridTime, Dot)) {
        (self.origin, self.expiry.unwrap_or(NEVER), (self.time, self.dot))
    }

    /// Reads a version if it is a well-formed touch.
    fn of_touch(version: &Version<'a>) -> Option<Self> {
        if is_touch(version.payload) { Self::read(version).ok() } else { None }
    }

    fn ancestors(&self) -> impl Iterator<Item = Ancestor> {
        self.ancestors.chunks_exact(ANCESTOR_SIZE).map(|bytes| {
            let number = |at: usize| u64::from_be_bytes(bytes.as_chunks().0[at]);
            let dot = Dot::new(Actor::from_bits(number(0)), number(1));
            Ancestor { dot, until: Millis(number(2)) }
        })
    }

    /// The known ancestors of a touch of this value, oldest first.
    fn line(&self) -> SmallVec<[Ancestor; 3]> {
        let (until, mut line) = (self.expiry.unwrap_or(NEVER), SmallVec::new());
        self.ancestors().for_each(|one| line.push(Ancestor { until: one.until.min(until), ..one }));
        line.push(Ancestor { dot: self.dot, until });
        line
    }
}

/// A touch that is about to be written.
struct Touch {
    replaced: Dots,
    line: SmallVec<[Ancestor; 3]>,
    /// The payload without any ancestor, and with room for them.
    payload: Vec<u8>,
}

impl Touch {
    fn of(sibling: &Sibling<'_>, replaced: Dots) -> Self {
        let (time, dot) = sibling.origin;
        let ancestors_size = sibling.ancestors.len().min(ANCESTOR_SIZE) + ANCESTOR_SIZE;
        let mut payload = Vec::with_capacity(ORIGIN_END + ancestors_size + sibling.value.len());
        payload.push(TOUCH);
        let numbers = [time.bits(), dot.actor.bits(), dot.counter];
        payload.extend_from_slice(numbers.map(u64::to_be_bytes).as_flattened());
        payload.extend_from_slice(sibling.value);
        Self { replaced, line: sibling.line(), payload }
    }

    /// Keeps the newest ancestor that every owner has, and the one that will take its place. The
    /// replaced version alone would not do: renewals may arrive in any order.
    fn add_ancestors(&mut self, is_stable: impl Fn(Dot) -> bool) {
        let line = &self.line[self.line.iter().rposition(|one| is_stable(one.dot)).unwrap_or(0)..];
        let line = &line[..line.len().min(usize::from(TOUCH_MAX - TOUCH))];
        let (end, size) = (self.payload.len(), line.len() * ANCESTOR_SIZE);
        self.payload.resize(end + size, 0);
        self.payload.copy_within(ORIGIN_END..end, ORIGIN_END + size);
        let (tag, places) = self.payload.split_at_mut(ORIGIN_END);
        for (Ancestor { dot, until }, place) in line.iter().zip(places.as_chunks_mut().0) {
            tag[0] += 1;
            let place: &mut [u8; ANCESTOR_SIZE] = place;
            let numbers = [dot.actor.bits(), dot.counter, until.0];
            place.copy_from_slice(numbers.map(u64::to_be_bytes).as_flattened());
        }
    }
}

/// Returns the live values of a register's cell, the winner first.
///
/// # Errors
/// `Malformed` payloads.
pub fn siblings<'a>(cell: &Cell<'a>) -> Result<SmallVec<[Sibling<'a>; 1]>, TypeError> {
    let mut siblings = SmallVec::<[Sibling<'a>; 1]>::new();
    for version in cell.live.iter().filter(|version| counter::is_written(version.payload)) {
        siblings.push(Sibling::read(version).map_err(|_| TypeError::Malformed(Family::Register))?);
    }
    siblings.sort_unstable_by_key(|sibling| std::cmp::Reverse(sibling.rank()));
    Ok(siblings)
}

/// Returns when the cell was last written or incremented: a touch or a floor does not count.
pub(super) fn written(cell: &Cell<'_>) -> HybridTime {
    let time = |one: &Version<'_>| Sibling::of_touch(one).map_or(one.time, |touch| touch.origin.0);
    cell.live
        .iter()
        .filter(|one| !counter::is_floor(one.payload))
        .map(time)
        .max()
        .unwrap_or_default()
}

/// Returns the value that the last writer wrote.
///
/// # Errors
/// `Malformed` payloads.
#[inline]
pub fn winner<'a>(cell: &Cell<'a>) -> Result<Option<Sibling<'a>>, TypeError> {
    if let [only] = cell.live.as_slice() {
        if !counter::is_written(only.payload) {
            return Ok(None);
        }
        let read = Sibling::read(only).map_err(|_| TypeError::Malformed(Family::Register));
        return read.map(Some);
    }
    Ok(siblings(cell)?.first().copied())
}

/// Returns the value of a cell's only version; `None` if it is a counter's, or malformed.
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

/// Sets the expiry of every written value. Returns whether the cell has increments too.
///
/// # Errors
/// `Malformed` payloads.
pub fn touch(
    cells: &mut impl ReadCells,
    column: &[u8],
    expiry: Option<Millis>,
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    let mut touches = SmallVec::<[Touch; 1]>::new();
    let is_counted = cells.read(column, |cell| {
        // One touch replaces all touches of a write. One for each would double their number
        // whenever two datacenters renew at once.
        for same in siblings(cell)?.chunk_by(|left, right| left.origin == right.origin) {
            if same.iter().any(|one| one.expiry != expiry) {
                let mut replaced = Dots::new();
                same.iter().for_each(|one| replaced.push(one.dot));
                replaced.sort_unstable();
                touches.push(Touch::of(&same[0], replaced));
            }
        }
        Ok::<_, TypeError>(counter::has_entry(cell))
    })??;
    for touch in &mut touches {
        touch.add_ancestors(|dot| cells.is_stable(dot));
        let (replaced, payload) = (take(&mut touch.replaced), take(&mut touch.payload));
        draft.insert(column.to_vec(), replaced, payload, expiry);
    }
    Ok(is_counted)
}

/// Whether the cells of a family are registers.
#[must_use]
pub const fn is_register(family: Option<Family>) -> bool {
    matches!(family, Some(Family::Register | Family::MapField))
}

/// A quick test: an operation reveals no orphans unless it or the cell has a touch.
#[inline]
#[must_use]
pub fn involves_touch(cell: &Cell<'_>, body: &Body<'_>) -> bool {
    matches!(body, Body::Insert(insert) if is_touch(insert.payload))
        || cell.live.iter().any(|version| is_touch(version.payload))
}

#[inline]
fn is_touch(payload: &[u8]) -> bool {
    matches!(payload.first(), Some(TOUCH..=TOUCH_MAX))
}

/// Whether an operation ends the values that it supersedes, and does not just change an expiry.
#[must_use]
pub fn ends_values(body: &Body<'_>) -> bool {
    match body {
        Body::Remove => true,
        Body::Insert(insert) => insert.payload.first() == Some(&WRITE),
        // A dead version may have been a touch.
        Body::Dead { .. } | Body::Clear(_) => false,
    }
}

/// Makes a write or removal name the origin of each touch that it supersedes, so that other
/// replicas recognize the touches of that value which it has not seen.
#[inline]
pub fn name_origins(before: &Cell<'_>, body: &Body<'_>, removed: &mut Dots) {
    if !before.live.iter().any(|version| is_touch(version.payload)) || !ends_values(body) {
        return;
    }
    let touches = || before.live.iter().filter_map(Sibling::of_touch);
    let superseded = touches().filter(|touch| removed.contains(&touch.dot));
    let origins: Dots = superseded.map(|touch| touch.origin.1).collect();
    removed.extend(origins);
    let others = touches().filter(|touch| removed.contains(&touch.origin.1));
    let others: Dots = others.map(|touch| touch.dot).collect();
    removed.extend(others);
    removed.sort_unstable();
    removed.dedup();
}

/// What a replica holds of a register, and what it has seen.
#[derive(Clone, Copy, Debug)]
pub struct Held<'c, 'a, F> {
    /// The stored versions, expired or not.
    pub cell: &'c Cell<'a>,
    /// Whether the replica has applied an operation.
    pub is_applied: F,
    /// Versions that expire up to this time have been dropped.
    pub horizon: Millis,
}

impl<F: Fn(Dot) -> bool> Held<'_, '_, F> {
    /// Whether a version is a touch of a value that this replica had, and that is gone before
    /// any expiry that the touch knows of.
    pub fn has_removed(&self, version: &Version<'_>) -> bool {
        let Some(touch) = Sibling::of_touch(version) else { return false };
        let is_due = |one: Ancestor| one.until > self.horizon && (self.is_applied)(one.dot);
        let may_be_same = |held: &Version<'_>| {
            counter::is_written(held.payload)
                && Sibling::read(held).map_or(true, |held| held.origin == touch.origin)
        };
        touch.ancestors().any(is_due) && !self.cell.live.iter().any(may_be_same)
    }
}

/// Returns the original write of a touch; `None` for any other version.
#[must_use]
pub fn origin_of(touch: &Version<'_>) -> Option<Dot> {
    Sibling::of_touch(touch).map(|touch| touch.origin.1)
}

/// Returns the origins whose touches an operation shows to be orphans, before it is applied: those
/// that it removes or overwrites, or its own if it touches a value that is gone.
pub fn orphans(held: &Held<'_, '_, impl Fn(Dot) -> bool>, op: &Op<'_>) -> Dots {
    if ends_values(&op.body) {
        let touches = held.cell.live.iter().filter_map(Sibling::of_touch);
        let is_left = |touch: &Sibling<'_>| {
            op.removed.contains(&touch.origin.1) && !op.removed.contains(&touch.dot)
        };
        return touches.filter(is_left).map(|touch| touch.origin.1).collect();
    }
    let Body::Insert(insert) = op.body else { return Dots::new() };
    let (expiry, payload) = (insert.expiry, insert.payload);
    let arriving = Version { dot: op.dot, time: op.time, expiry, payload };
    origin_of(&arriving).filter(|_| held.has_removed(&arriving)).into_iter().collect()
}
