//! The cells of a document.
//!
//! ```text
//! family     subkey                                   payload
//! JsonRoot                                            a value
//! JsonValue  id of the container | name or position   a value
//! JsonPack   id of a value                            0 | the entries inside it, in their order
//! JsonSum    id of a number | writer 9 B | first dot  0 | count | total 16 B | [count | float 8 B]
//!
//! id:     actor 8 B | counter 6 B | 0, or the number of an entry, 2 B; big-endian
//! value:  1 if it has a pack, plus 2 with an order | id without number | [time | counter] | body
//! entry:  distance from the last number | depth 1 B | size | name | size | body
//! ```
//!
//! Numbers without a size are varints. The id is in the payload, because an operation can get a new
//! dot. A pack only shrinks: new values go into cells, and its siblings are intersected.

use causality::{Actor, Dot};
use cells::types::between;
use cells::{Family, TypeError};
use codec::{DecodeError, Reader, put_slice, put_varint};

use crate::number::{LastFloat, Sum};
use crate::text::{Entry, Kind, Span, Tree, offset};

pub(crate) const ID_SIZE: usize = 16;
const DOT_SIZE: usize = 14;

const HAS_PACK: u8 = 1;
const HAS_ORDER: u8 = 2;

/// The elements of a packed array are one run of this actor, as which no node mints.
const PACKED: Actor = Actor::from_bits(0);

/// Names a value for as long as it lives: the dot of its write, and its number in a pack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id {
    actor: u64,
    rest: u64,
}

/// Where a member stands among the others: the time and the counter of its first write, or zero and
/// its number in a pack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Order {
    pub(crate) time: u64,
    pub(crate) counter: u64,
}

/// The payload of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stored<'a> {
    pub(crate) id: Id,
    pub(crate) has_pack: bool,
    /// `None` in the first write of a place.
    pub(crate) order: Option<Order>,
    pub(crate) body: &'a [u8],
}

impl Id {
    /// The container of the root.
    pub(crate) const TOP: Self = Self { actor: 0, rest: 0 };
    pub(crate) const MAX: Self = Self { actor: u64::MAX, rest: u64::MAX };

    /// Returns the id of the value that an operation writes.
    #[must_use]
    pub const fn of(dot: Dot) -> Self {
        Self { actor: dot.actor.bits(), rest: dot.counter << u16::BITS }
    }

    /// Splits a subkey.
    #[inline]
    pub(crate) fn split(subkey: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut reader = Reader::new(subkey);
        let actor = u64::from_be_bytes(reader.array()?);
        let rest = u64::from_be_bytes(reader.array()?);
        Ok((Self { actor, rest }, reader.rest()))
    }

    pub(crate) const fn dot(self) -> Dot {
        Dot::new(Actor::from_bits(self.actor), self.rest >> u16::BITS)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the low bits are meant")]
    pub(crate) const fn number(self) -> u16 {
        self.rest as u16
    }

    /// The id of an entry of the same pack, or with 0 that of the value that has the pack.
    pub(crate) const fn with_number(self, number: u16) -> Self {
        Self { rest: self.rest >> u16::BITS << u16::BITS | number as u64, ..self }
    }

    pub(crate) const fn to_bytes(self) -> [u8; ID_SIZE] {
        ((self.actor as u128) << u64::BITS | self.rest as u128).to_be_bytes()
    }

    pub(crate) fn column(self, family: Family, key: &[u8]) -> Vec<u8> {
        [&[family as u8][..], &self.to_bytes(), key].concat()
    }

    /// The column of a place in this container.
    pub(crate) fn place(self, key: &[u8]) -> Vec<u8> {
        if self == Self::TOP {
            return vec![Family::JsonRoot as u8];
        }
        self.column(Family::JsonValue, key)
    }
}

impl<'a> Stored<'a> {
    #[inline]
    pub(crate) fn decode(payload: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        let flags = reader.byte()?;
        let mut id = [0; ID_SIZE];
        id[..DOT_SIZE].copy_from_slice(reader.take(DOT_SIZE)?);
        let (id, _) = Id::split(&id)?;
        let mut order = None;
        if flags & HAS_ORDER != 0 {
            order = Some(Order { time: reader.varint()?, counter: reader.varint()? });
        }
        if flags > HAS_PACK | HAS_ORDER || id.dot().counter == 0 || reader.is_empty() {
            return Err(DecodeError::Inconsistent("value"));
        }
        Ok(Self { id, has_pack: flags & HAS_PACK != 0, order, body: reader.rest() })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut payload = Vec::with_capacity(1 + DOT_SIZE + self.body.len());
        payload
            .push(u8::from(self.has_pack) * HAS_PACK + u8::from(self.order.is_some()) * HAS_ORDER);
        payload.extend_from_slice(&self.id.to_bytes()[..DOT_SIZE]);
        if let Some(Order { time, counter }) = self.order {
            put_varint(&mut payload, time);
            put_varint(&mut payload, counter);
        }
        payload.extend_from_slice(self.body);
        payload
    }
}

impl Sum {
    pub(crate) fn decode(payload: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        reader.byte()?;
        let count = reader.varint()?;
        let total = i128::from_le_bytes(reader.array()?);
        let mut last = None;
        if !reader.is_empty() {
            let count = reader.varint()?;
            last = Some(LastFloat { count, result: f64::from_le_bytes(reader.array()?) });
        }
        reader.finish().map(|()| Self { count, total, last })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut payload = vec![0];
        put_varint(&mut payload, self.count);
        payload.extend_from_slice(&self.total.to_le_bytes());
        if let Some(LastFloat { count, result }) = self.last {
            put_varint(&mut payload, count);
            payload.extend_from_slice(&result.to_le_bytes());
        }
        payload
    }
}

/// Encodes entries of a tree, whose numbers ascend and whose depths begin at 0.
pub(crate) fn encode_pack(
    tree: &Tree,
    entries: impl Iterator<Item = Entry>,
    size: usize,
) -> Vec<u8> {
    let mut payload = Vec::with_capacity(size);
    payload.push(0);
    let mut last = 0;
    for Entry { name, body, number, depth, .. } in entries {
        put_varint(&mut payload, u64::from(number - last));
        payload.push(depth);
        put_slice(&mut payload, tree.get(name));
        put_slice(&mut payload, tree.get(body));
        last = number;
    }
    payload
}

/// Appends the entries of a pack to a tree, without their ends.
pub(crate) fn decode_pack(payload: &[u8], tree: &mut Tree) -> Result<(), DecodeError> {
    tree.keep(payload);
    tree.entries.reserve(payload.len() / 12);
    let span = |reader: &mut Reader<'_>| {
        let size = reader.slice("entry", usize::MAX)?.len();
        let end = tree.bytes.len() - reader.rest().len();
        Ok::<_, DecodeError>(Span::new(end - size, end))
    };
    let mut reader = Reader::new(payload);
    reader.byte()?;
    let mut number = 0_u16;
    while !reader.is_empty() {
        let distance = u16::try_from(reader.varint()?).ok().filter(|distance| *distance > 0);
        let next = distance.and_then(|distance| number.checked_add(distance));
        number = next.ok_or(DecodeError::Inconsistent("number"))?;
        let depth = reader.byte()?;
        let name = span(&mut reader)?;
        let body = span(&mut reader)?;
        tree.entries.push(Entry { name, body, end: 0, number, depth });
    }
    Ok(())
}

/// Gives the entries from `first` on their ends, by their depths.
pub(crate) fn link_pack(tree: &mut Tree, first: usize) -> Result<(), DecodeError> {
    for index in (first..tree.entries.len()).rev() {
        let Entry { body, depth, .. } = tree.entries[index];
        let mut end = index + 1;
        while let Some(child) = tree.entries.get(end).filter(|next| next.depth > depth) {
            end = child.end as usize;
        }
        if body.size() == 0 || end > index + 1 && !Kind::of(tree.get(body)).is_container() {
            return Err(DecodeError::Inconsistent("entry"));
        }
        tree.entries[index].end = offset(end);
    }
    Ok(())
}

/// The position of the element that has a number in its pack.
pub(crate) fn packed_position(number: u16) -> Vec<u8> {
    let next = |last, counter| between(last, None, Dot::new(PACKED, counter));
    let first = next(None, 1).expect("it has no neighbours");
    next(Some(&first), 1 + u64::from(number)).expect("a run can be extended")
}

pub(crate) fn malformed(_: DecodeError) -> TypeError {
    TypeError::Malformed(Family::JsonValue)
}
