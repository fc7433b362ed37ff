//! Refuses what serde would let pass in a request: a list in place of an object, an object in place
//! of a word, `null` in place of no member, and a member twice in an object of any shape. It also
//! bounds what parsing costs, which comes before any check of a user's rights.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use serde::de::{DeserializeOwned, Error, IntoDeserializer as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// The most values and member names in a text. Each can take some hundred bytes while it is parsed.
/// It is enough for as many fields of a map as a command may write by default.
pub(crate) const PARTS_COUNT_MAX: usize = 500_010;

/// The longest string that an error may quote.
const QUOTED_SIZE_MAX: usize = 256;

/// Why a text was refused.
pub(crate) enum Refusal {
    TooManyParts,
    Invalid(serde_json::Error),
}

/// Parses a text that is one object.
pub(crate) fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, Refusal> {
    if !text.trim_ascii_start().starts_with(b"{") {
        return Err(Refusal::Invalid(Error::custom("the body is not a JSON object")));
    }
    let long_strings = scan(text)?;
    // Serde quotes a misplaced string in its error, at up to seven times its size. So the shape is
    // checked first, with the long strings left empty.
    if !long_strings.is_empty() {
        let (mut shape, mut start) = (Vec::new(), 0);
        for string in long_strings {
            shape.extend(&text[start..string.start]);
            start = string.end;
        }
        shape.extend(&text[start..]);
        serde_json::from_slice::<T>(&shape).map_err(Refusal::Invalid)?;
    }
    serde_json::from_slice::<NoDuplicates>(text).map_err(Refusal::Invalid)?;
    serde_json::from_slice(text).map_err(Refusal::Invalid)
}

/// Counts the parts of a text, valid or not, and finds the contents of its long strings.
fn scan(text: &[u8]) -> Result<Vec<Range<usize>>, Refusal> {
    let (mut long_strings, mut parts_count, mut string_start) = (Vec::new(), 0, None);
    let mut bytes = text.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match (byte, string_start) {
            (b'\\', Some(_)) => _ = bytes.next(),
            (b'"', None) => string_start = Some(at + 1),
            (b'"', Some(start)) => {
                long_strings.extend((at - start > QUOTED_SIZE_MAX).then_some(start..at));
                string_start = None;
            }
            (b'{' | b'[' | b',' | b':', None) => parts_count += 1,
            _ => {}
        }
    }
    if parts_count > PARTS_COUNT_MAX { Err(Refusal::TooManyParts) } else { Ok(long_strings) }
}

/// Reads an optional member that is there.
pub(super) fn some<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// Reads an optional struct from an object.
pub(super) fn some_object<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    some(Map::deserialize(from)?).map_err(Error::custom)
}

/// Reads structs from a list of objects.
pub(super) fn objects<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    let objects = Vec::<Map<String, Value>>::deserialize(from)?;
    objects.into_iter().map(|object| T::deserialize(object).map_err(Error::custom)).collect()
}

/// Reads a variant from a string.
pub(super) fn word<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    T::deserialize(String::deserialize(from)?.into_deserializer())
}

/// Any JSON in which no object has a member twice. The parser bounds the depth.
struct NoDuplicates;

impl<'de> Deserialize<'de> for NoDuplicates {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Self)
    }
}

macro_rules! accept {
    ($($visit:ident($($kind:ty)?)),*) => {
        $(fn $visit<E>(self $(, _: $kind)?) -> Result<Self, E> { Ok(self) })*
    };
}

impl<'de> Visitor<'de> for NoDuplicates {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    accept!(visit_unit(), visit_bool(bool), visit_str(&str));
    accept!(visit_i64(i64), visit_u64(u64), visit_f64(f64));

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while let Some(Self) = items.next_element()? {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::<String>::new();
        while let Some((name, Self)) = members.next_entry()? {
            if !names.insert(name) {
                return Err(Error::custom("an object has a member twice"));
            }
        }
        Ok(self)
    }
}
