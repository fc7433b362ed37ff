//! Values, and how each layout is read.

use std::io::Read;

use crate::input::{Error, Input};
use crate::packed::{self, Packed, Packing};
use crate::stream::{self, Consumer, Entry, Group, Stream};
use crate::template::Templates;
use crate::{Dialect, bitmap, kind};

/// A part has at most this many elements.
pub const PART_COUNT_MAX: usize = 1000;
/// A part ends with the element that takes it to this many bytes.
const PART_SIZE_MAX: usize = 1 << 20;
/// What a string takes in memory beside its bytes.
const STRING_SIZE: usize = 40;

/// The type `ReJSON-RL` in encoding 3, which Redis and Valkey both write: one string, the text.
pub(crate) const JSON_ID: u64 = 0x45e2_5238_df91_2c03;
pub(crate) const MODULE_STRING: u64 = 5;
pub(crate) const MODULE_END: u64 = 0;

/// A value, or a part of a collection.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "they are the types of Redis")]
pub enum Value {
    String(Vec<u8>),
    List(Vec<Vec<u8>>),
    Set(Vec<Vec<u8>>),
    /// No score is NaN.
    Zset(Vec<(Vec<u8>, f64)>),
    Hash(Vec<Field>),
    Stream(Stream),
    /// The text of a document, which has not been checked.
    Json(Vec<u8>),
    /// A value that was skipped, by the name of its type, such as a module's or `array`.
    Foreign(String),
}

/// A field of a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Its name.
    pub name: Vec<u8>,
    /// Its value.
    pub value: Vec<u8>,
    /// When it expires, in milliseconds since 1970.
    pub expiry: Option<u64>,
}

impl Value {
    /// Tells whether this is a stream with a name or value of one of the three sizes, such as
    /// 16,378 bytes, that Redis 7 and current releases cannot read from each other.
    #[must_use]
    pub fn crashes_redis_7(&self) -> bool {
        let Self::Stream(stream) = self else { return false };
        let mut strings = stream.entries.iter().flat_map(|entry| &entry.fields);
        strings.any(|string| packed::is_disputed(packed::LONG_HEAD_SIZE + string.len()))
    }

    /// Counts the elements of a collection; anything else has one.
    #[must_use]
    pub const fn count(&self) -> usize {
        match self {
            Self::String(_) | Self::Json(_) | Self::Foreign(_) => 1,
            Self::List(all) | Self::Set(all) => all.len(),
            Self::Zset(all) => all.len(),
            Self::Hash(all) => all.len(),
            Self::Stream(stream) => stream.entries.len(),
        }
    }

    /// Counts the bytes of a string, or the elements of a collection.
    #[must_use]
    pub const fn length(&self) -> usize {
        if let Self::String(bytes) = self { bytes.len() } else { self.count() }
    }

    /// Returns about how much memory it takes.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::String(bytes) | Self::Json(bytes) => bytes.size(),
            Self::List(all) | Self::Set(all) => all.iter().map(Measured::size).sum(),
            Self::Zset(all) => all.iter().map(Measured::size).sum(),
            Self::Hash(all) => all.iter().map(Measured::size).sum(),
            Self::Stream(Stream { entries, state }) => {
                let groups = state.iter().flat_map(|state| &state.groups).map(Measured::size);
                entries.iter().map(Measured::size).chain(groups).sum()
            }
            Self::Foreign(_) => 0,
        }
    }

    /// Adds this part to the earlier ones of its value, if any.
    pub fn append_to(self, whole: &mut Option<Self>) {
        let Some(whole) = whole else { return *whole = Some(self) };
        match (whole, self) {
            (Self::List(all), Self::List(more)) | (Self::Set(all), Self::Set(more)) => {
                all.extend(more);
            }
            (Self::Zset(all), Self::Zset(more)) => all.extend(more),
            (Self::Hash(all), Self::Hash(more)) => all.extend(more),
            (Self::Stream(stream), Self::Stream(more)) => {
                stream.entries.extend(more.entries);
                stream.state = more.state;
            }
            _ => unreachable!("only collections have parts, all of one type"),
        }
    }
}

/// An element whose memory is known.
pub(crate) trait Measured {
    fn size(&self) -> usize;
}

impl Measured for Vec<u8> {
    fn size(&self) -> usize {
        STRING_SIZE + self.len()
    }
}

impl Measured for (Vec<u8>, f64) {
    fn size(&self) -> usize {
        self.0.size() + size_of::<f64>()
    }
}

impl Measured for Field {
    fn size(&self) -> usize {
        self.name.size() + self.value.size()
    }
}

impl Measured for Entry {
    fn size(&self) -> usize {
        STRING_SIZE + self.fields.iter().map(Measured::size).sum::<usize>()
    }
}

/// A server may keep both names with each pending entry.
impl Measured for Group {
    fn size(&self) -> usize {
        let of = |it: &Consumer| (1 + it.pending.len()) * (self.name.size() + it.name.size());
        self.name.size() + self.consumers.iter().map(of).sum::<usize>()
    }
}

/// Takes a part of a value, and whether it is the last.
pub(crate) type Take<'t, E> = &'t mut dyn FnMut(Value, bool) -> Result<(), E>;

/// Collects elements, and hands them out in parts.
pub(crate) struct Parts<'t, T, E> {
    pub(crate) elements: Vec<T>,
    size: usize,
    wrap: fn(Vec<T>) -> Value,
    pub(crate) take: Take<'t, E>,
}

impl<'t, T: Measured, E: From<Error>> Parts<'t, T, E> {
    pub(crate) fn new(wrap: fn(Vec<T>) -> Value, take: Take<'t, E>) -> Self {
        Self { elements: Vec::new(), size: 0, wrap, take }
    }

    pub(crate) fn push(&mut self, element: T) -> Result<(), E> {
        if self.elements.len() == PART_COUNT_MAX || self.size >= PART_SIZE_MAX {
            self.size = 0;
            (self.take)((self.wrap)(std::mem::take(&mut self.elements)), false)?;
        }
        self.size += element.size();
        self.elements.push(element);
        Ok(())
    }

    fn finish(self) -> Result<(), E> {
        (self.take)((self.wrap)(self.elements), true)
    }

    /// Reads a count, and so many elements.
    fn counted<R: Read>(
        mut self,
        input: &mut Input<R>,
        read: impl Fn(&mut Input<R>) -> Result<T, Error>,
    ) -> Result<(), E> {
        (0..input.length()?).try_for_each(|_| self.push(read(input)?))?;
        self.finish()
    }

    /// Reads one string that holds all elements.
    fn packed<R: Read>(
        mut self,
        input: &mut Input<R>,
        packing: Packing,
        read: fn(&mut Packed<'_>) -> Option<T>,
    ) -> Result<(), E> {
        self.unpack(input, packing, read)?;
        self.finish()
    }

    fn unpack<R: Read>(
        &mut self,
        input: &mut Input<R>,
        packing: Packing,
        read: fn(&mut Packed<'_>) -> Option<T>,
    ) -> Result<(), E> {
        let bytes = input.string()?;
        let damaged = || input.damaged("a packed collection");
        let mut packed = Packed::open(packing, &bytes).ok_or_else(damaged)?;
        while !packed.is_empty() {
            self.push(read(&mut packed).ok_or_else(damaged)?)?;
        }
        Ok(())
    }
}

/// Reads a value of any layout.
pub(crate) fn read<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    (kind, dialect): (u8, Dialect),
    templates: &Templates,
    take: Take<'_, E>,
) -> Result<(), E> {
    let packing = match kind {
        kind::HASH_ZIPMAP => Packing::Zipmap,
        kind::SET_INTSET => Packing::Intset,
        ..=kind::LIST_ZIPLISTS => Packing::Ziplist,
        _ => Packing::Listpack,
    };
    match kind {
        kind::EXPIRING_HASH_1 if dialect == Dialect::Valkey => Parts::new(Value::Hash, take)
            .counted(input, |input| {
                let field = field(input)?;
                Ok(Field { expiry: input.time()?.try_into().ok(), ..field })
            }),
        kind::EXPIRING_HASH_1.. if dialect == Dialect::Valkey => {
            Err(input.fail(dialect.refusal(kind)).into())
        }
        kind::STRING => take(Value::String(input.string()?), true),
        kind::LIST => Parts::new(Value::List, take).counted(input, Input::string),
        kind::LIST_ZIPLIST => Parts::new(Value::List, take).packed(input, packing, member),
        kind::LIST_ZIPLISTS | kind::LIST_LISTPACKS => quicklist(input, packing, take),
        kind::SET => Parts::new(Value::Set, take).counted(input, Input::string),
        kind::SET_INTSET | kind::SET_LISTPACK => {
            Parts::new(Value::Set, take).packed(input, packing, member)
        }
        kind::ZSET | kind::ZSET_TEXT => Parts::new(Value::Zset, take)
            .counted(input, |input| Ok((input.string()?, score(input, kind)?))),
        kind::ZSET_ZIPLIST | kind::ZSET_LISTPACK => {
            Parts::new(Value::Zset, take)
                .packed(input, packing, |it| Some((it.bytes()?, parse_score(&it.bytes()?)?)))
        }
        kind::HASH => Parts::new(Value::Hash, take).counted(input, field),
        kind::HASH_ZIPMAP | kind::HASH_ZIPLIST | kind::HASH_LISTPACK => {
            Parts::new(Value::Hash, take).packed(input, packing, packed_field)
        }
        kind::EXPIRING_HASH_1..=kind::EXPIRING_LISTPACK => expiring_hash(input, kind, take),
        kind::STREAM_1 | kind::STREAM_2 | kind::STREAM_3 | kind::STREAM_4 | kind::STREAM_5 => {
            stream::read(input, kind, take)
        }
        kind::MODULE => take(of_module(input)?, true),
        kind::ARRAY => {
            skip_array(input)?;
            take(Value::Foreign("array".into()), true)
        }
        kind::NAMES_AND_LISTPACK..=kind::TEMPLATE_AND_VALUES => {
            let mut parts = Parts::new(Value::Hash, take);
            templates.read_hash(input, kind, |name, value| {
                parts.push(Field { name: name.into(), value, expiry: None })
            })?;
            parts.finish()
        }
        kind::BITMAP => {
            let too_long = || Value::Foreign("bitmap larger than 512 MiB".into());
            take(bitmap::read(input)?.map_or_else(too_long, Value::String), true)
        }
        kind::EXPIRING_SET_LISTPACK | kind::EXPIRING_SET => expiring_set(input, kind, take),
        _ => Err(input.fail(dialect.refusal(kind)).into()),
    }
}

fn quicklist<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    packing: Packing,
    take: Take<'_, E>,
) -> Result<(), E> {
    const PLAIN: u64 = 1;
    const PACKED: u64 = 2;
    let mut parts = Parts::new(Value::List, take);
    for _ in 0..input.length()? {
        match if packing == Packing::Listpack { input.length()? } else { PACKED } {
            PLAIN => parts.push(input.string()?)?,
            PACKED => parts.unpack(input, packing, member)?,
            _ => return Err(input.damaged("a list").into()),
        }
    }
    parts.finish()
}

fn expiring_hash<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    kind: u8,
    take: Take<'_, E>,
) -> Result<(), E> {
    let earliest = if kind >= kind::EXPIRING_HASH { input.time()?.cast_unsigned() } else { 1 };
    let parts = Parts::new(Value::Hash, take);
    if matches!(kind, kind::EXPIRING_LISTPACK_1 | kind::EXPIRING_LISTPACK) {
        return parts.packed(input, Packing::Listpack, |packed| {
            let field = packed_field(packed)?;
            let expiry = u64::try_from(packed.integer()?).ok()?;
            Some(Field { expiry: (expiry > 0).then_some(expiry), ..field })
        });
    }
    parts.counted(input, |input| {
        let expiry = input.length()?.checked_sub(1).map(|later| earliest.saturating_add(later));
        Ok(Field { expiry, ..field(input)? })
    })
}

/// Skips a set of Redis 8.12 whose members expire: without their expiries they would stay for good.
/// A listpack may have none left, and is then a set like any other.
fn expiring_set<R: Read, E: From<Error>>(
    input: &mut Input<R>,
    kind: u8,
    take: Take<'_, E>,
) -> Result<(), E> {
    let skipped = Value::Foreign("set with expiring members".into());
    let _earliest = input.time()?;
    if kind == kind::EXPIRING_SET {
        for _ in 0..input.length()? {
            input.length().and_then(|_| input.string())?;
        }
        return take(skipped, true);
    }
    let bytes = input.string()?;
    let damaged = || input.damaged("a packed collection");
    let open = || Packed::open(Packing::Listpack, &bytes).ok_or_else(damaged);
    let mut packed = open()?;
    while !packed.is_empty() {
        if packed.element().and_then(|_| packed.integer()).ok_or_else(damaged)? != 0 {
            return take(skipped, true);
        }
    }
    let (mut packed, mut parts) = (open()?, Parts::new(Value::Set, take));
    while let (Some(member), Some(_)) = (packed.bytes(), packed.integer()) {
        parts.push(member)?;
    }
    parts.finish()
}

fn field<R: Read>(input: &mut Input<R>) -> Result<Field, Error> {
    Ok(Field { name: input.string()?, value: input.string()?, expiry: None })
}

fn member(packed: &mut Packed<'_>) -> Option<Vec<u8>> {
    packed.bytes()
}

fn packed_field(packed: &mut Packed<'_>) -> Option<Field> {
    Some(Field { name: packed.bytes()?, value: packed.bytes()?, expiry: None })
}

fn score<R: Read>(input: &mut Input<R>, kind: u8) -> Result<f64, Error> {
    let score = match kind {
        kind::ZSET => Some(f64::from_le_bytes(input.array()?)).filter(|score| !score.is_nan()),
        _ => match input.byte()? {
            253 => None,
            254 => Some(f64::INFINITY),
            255 => Some(f64::NEG_INFINITY),
            size => parse_score(&input.bytes(size.into())?),
        },
    };
    score.ok_or(input.damaged("a score"))
}

fn parse_score(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.parse().ok().filter(|score: &f64| !score.is_nan())
}

fn of_module<R: Read>(input: &mut Input<R>) -> Result<Value, Error> {
    let id = input.length()?;
    if id != JSON_ID {
        input.skip_module_data()?;
        let name = module_name(id);
        let is_json = name == module_name(JSON_ID);
        return Ok(Value::Foreign(if is_json {
            format!("{name} in encoding {}", id % 1024)
        } else {
            name
        }));
    }
    match (input.length()?, input.string()?, input.length()?) {
        (MODULE_STRING, text, MODULE_END) => Ok(Value::Json(text)),
        _ => Err(input.damaged("a JSON document")),
    }
}

/// The id of a module's type has nine letters of six bits, and a version of ten.
fn module_name(id: u64) -> String {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter = |at: u32| LETTERS[usize::from((id >> (58 - 6 * at)).to_le_bytes()[0] & 63)];
    (0..9).map(letter).map(char::from).collect()
}

/// Skips a sparse array of Redis 8.8: an index, a tag and a value for each element.
fn skip_array<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    let count = input.length()?;
    if input.length()? == 1 {
        input.length()?;
    }
    (0..count).try_for_each(|_| match input.length().and_then(|_| input.length())? {
        0 | 3 => input.string().map(drop),
        1 | 2 => input.array::<8>().map(drop),
        _ => Err(input.damaged("an array")),
    })
}
