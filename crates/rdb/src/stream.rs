//! Streams: listpacks of entries, then the last id and the consumer groups.
//!
//! ```text
//! node  := count, deleted count, number of names, names, 0, then entries
//! entry := flags, id as two differences to the node's, values | number of fields, fields, a count
//! ```

use std::collections::BTreeMap;
use std::io::Read;

use crate::input::{Error, Input};
use crate::kind;
use crate::packed::{Element, Packed, Packing};
use crate::value::{Parts, Take, Value};

/// What a group or a consumer counts for. They are held until the end of their stream.
const STATE_SIZE: u64 = 2048;

const DELETED: i64 = 1;
/// The entry has the names of its node, and stores only values.
pub(crate) const SAME_NAMES: i64 = 2;

/// A stream, or a part of it. An id is its milliseconds and its sequence number, 64 bits each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    /// In the order of their ids.
    pub entries: Vec<Entry>,
    /// The last part has it.
    pub state: Option<StreamState>,
}

/// An entry of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its id.
    pub id: u128,
    /// Names and values in turn.
    pub fields: Vec<Vec<u8>>,
}

/// All of a stream but its entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// How many entries it has.
    pub length: u64,
    /// The id of its first entry, or 0.
    pub first: u128,
    /// The highest id that it ever had.
    pub last: u128,
    /// The highest id that was deleted.
    pub max_deleted: u128,
    /// How many entries were ever added.
    pub added_count: u64,
    /// Its consumer groups.
    pub groups: Vec<Group>,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Its name.
    pub name: Vec<u8>,
    /// The id that it has delivered last.
    pub last: u128,
    /// How many entries it has read, if that is known.
    pub read_count: Option<u64>,
    /// Its consumers. Entries that were released with `XNACK` belong to one with the empty name.
    pub consumers: Vec<Consumer>,
}

/// A consumer. Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// Its name.
    pub name: Vec<u8>,
    /// When it has tried to read or claim last.
    pub seen: u64,
    /// When it got an entry last.
    pub active: Option<u64>,
    /// What it has not acknowledged.
    pub pending: Vec<Pending>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// Its id.
    pub id: u128,
    /// When it was delivered last.
    pub delivered: u64,
    /// How often it was delivered.
    pub count: u64,
}

pub(crate) fn read<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    kind: u8,
    take: Take<'_, E>,
) -> Result<(), E> {
    let mut parts = Parts::new(|entries| Value::Stream(Stream { entries, state: None }), take);
    let (mut length, mut first, mut last) = (0, 0, 0);
    for _ in 0..input.length()? {
        let (base, bytes) = (input.string()?, input.string()?);
        let damaged = || input.damaged("a stream");
        let mut node = Node::open(&base, &bytes).ok_or_else(damaged)?;
        while !node.packed.is_empty() {
            let Some(entry) = node.entry().ok_or_else(damaged)? else { continue };
            if entry.id <= last {
                return Err(damaged().into());
            }
            (length, first, last) =
                (length + 1, if first == 0 { entry.id } else { first }, entry.id);
            parts.push(entry)?;
        }
    }
    let state = StreamState { first, ..state(input, kind)? };
    if state.length != length || state.last < last {
        return Err(input.damaged("a stream").into());
    }
    (parts.take)(Value::Stream(Stream { entries: parts.elements, state: Some(state) }), true)
}

/// A listpack of entries.
struct Node<'a> {
    base: [u64; 2],
    names: Vec<Element<'a>>,
    packed: Packed<'a>,
}

impl<'a> Node<'a> {
    /// The most names of a node. It bounds what one entry takes in memory.
    const NAMES_COUNT_MAX: i64 = 1 << 20;

    fn open(base: &[u8], bytes: &'a [u8]) -> Option<Self> {
        let base = halves(u128::from_be_bytes(base.try_into().ok()?));
        let mut packed = Packed::open(Packing::Listpack, bytes)?;
        let _counts = (packed.integer()?, packed.integer()?);
        let count = packed.integer().filter(|count| *count <= Self::NAMES_COUNT_MAX)?;
        let names = (0..count).map(|_| packed.element()).collect::<Option<_>>()?;
        (packed.integer()? == 0).then_some(Self { base, names, packed })
    }

    /// Reads an entry, which is `Some(None)` if it was deleted.
    fn entry(&mut self) -> Option<Option<Entry>> {
        let Self { base: [millis, sequence], names, packed } = self;
        let flags = packed.integer()?;
        let millis = millis.wrapping_add_signed(packed.integer()?);
        let id = id_of(millis, sequence.wrapping_add_signed(packed.integer()?));
        let mut fields = Vec::new();
        if flags & SAME_NAMES == 0 {
            for _ in 0..packed.integer().filter(|count| *count <= Self::NAMES_COUNT_MAX)? {
                fields.extend([packed.element()?, packed.element()?]);
            }
        } else {
            for name in names {
                fields.extend([*name, packed.element()?]);
            }
        }
        packed.integer().filter(|_| !fields.is_empty())?;
        let entry = || Entry { id, fields: fields.into_iter().map(Element::to_vec).collect() };
        Some((flags & DELETED == 0).then(entry))
    }
}

fn state<R: Read>(input: &mut Input<R>, kind: u8) -> Result<StreamState, Error> {
    let (length, last) = (input.length()?, id(input)?);
    let mut state = StreamState { length, last, added_count: length, ..StreamState::default() };
    if kind >= kind::STREAM_2 {
        (state.first, state.max_deleted) = (id(input)?, id(input)?);
        state.added_count = input.length()?.max(length);
    }
    for _ in 0..input.length()? {
        state.groups.push(group(input, kind)?);
    }
    // What `XADD ... IDMP` remembers of its producers.
    if kind >= kind::STREAM_4 {
        input.skip_lengths(2)?;
        for _ in 0..input.length()? {
            input.string()?;
            for _ in 0..input.length()? {
                input.string().and_then(|_| id(input))?;
            }
        }
        input.skip_lengths(2)?;
    }
    Ok(state)
}

fn group<R: Read>(input: &mut Input<R>, kind: u8) -> Result<Group, Error> {
    input.spend(STATE_SIZE)?;
    let (name, last) = (input.string()?, id(input)?);
    let read_count = if kind >= kind::STREAM_2 { input.length()? } else { u64::MAX };
    let mut unowned = BTreeMap::new();
    for _ in 0..input.length()? {
        input.spend(STATE_SIZE / 8)?;
        let id = u128::from_be_bytes(input.array()?);
        let (delivered, count) = (input.time()?.max(0).cast_unsigned(), input.length()?);
        unowned.insert(id, Pending { id, delivered, count });
    }
    let mut claim = |input: &mut Input<R>| -> Result<Vec<Pending>, Error> {
        let count = input.length()?;
        let one = |_| {
            let pending = unowned.remove(&u128::from_be_bytes(input.array()?));
            pending.ok_or(input.damaged("a consumer group"))
        };
        (0..count).map(one).collect()
    };
    let mut consumers = Vec::new();
    for _ in 0..input.length()? {
        input.spend(STATE_SIZE)?;
        let (name, seen) = (input.string()?, input.time()?.max(0));
        let active = if kind >= kind::STREAM_3 { input.time()? } else { seen };
        let (seen, active) = (seen.cast_unsigned(), active.try_into().ok());
        consumers.push(Consumer { name, seen, active, pending: claim(input)? });
    }
    let released = if kind >= kind::STREAM_5 { claim(input)? } else { Vec::new() };
    if let Some(nameless) = consumers.iter_mut().find(|consumer| consumer.name.is_empty()) {
        nameless.pending.extend(released);
    } else if !released.is_empty() {
        consumers.push(Consumer { pending: released, ..Consumer::default() });
    }
    let read_count = Some(read_count).filter(|count| *count != u64::MAX);
    let group = unowned.is_empty().then_some(Group { name, last, read_count, consumers });
    group.ok_or(input.damaged("a consumer group"))
}

fn id<R: Read>(input: &mut Input<R>) -> Result<u128, Error> {
    Ok(id_of(input.length()?, input.length()?))
}

fn id_of(millis: u64, sequence: u64) -> u128 {
    u128::from(millis) << 64 | u128::from(sequence)
}

/// The milliseconds and the sequence number of an id.
#[expect(clippy::cast_possible_truncation, reason = "the low half is meant")]
pub(crate) const fn halves(id: u128) -> [u64; 2] {
    [(id >> 64) as u64, id as u64]
}
