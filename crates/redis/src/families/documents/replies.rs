//! The replies of `JSON.*`. Each command has its own for a missing key, a missing value and a value
//! of the wrong type, and others with a legacy path.

use std::borrow::Cow;

use api::{CallError, Outcome};
use resp::{Protocol, Writer};

use super::printing::{Expansion, write_expanded};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use Instead::{Empty, Error, Null, Zero};

const NO_KEY: Instead = Error("ERR could not perform this operation on a key that doesn't exist");
const NO_PATH: &str = "ERR Path does not exist";
const NO_ARRAY: Instead = Error("ERR Path does not exist or not an array");
const NO_OBJECT: Instead = Error("ERR Path does not exist or not an object");

/// How a command answers.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    item: Item,
    no_key: Instead,
    legacy: Legacy,
}

/// How it answers with a legacy path.
#[derive(Clone, Copy)]
struct Legacy {
    no_key: Instead,
    no_value: Instead,
    /// For a first value of the wrong type. Without this it answers for the last that has the right
    /// one, as writes do.
    wrong_type: Option<Instead>,
}

/// The reply for one value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Item {
    Integer,
    Boolean,
    Number,
    Type,
    Text(Expansion),
}

#[derive(Clone, Copy)]
enum Instead {
    Null,
    Zero,
    Empty,
    Error(&'static str),
}

impl Shape {
    pub(super) const WRITTEN: Self = Self::read(Item::Integer, Null, Null, Null);
    pub(super) const DELETED: Self = Self::WRITTEN.without_key(Zero, Zero);
    pub(super) const CLEARED: Self = Self::change(Item::Integer, Zero);
    pub(super) const CHANGED_ARRAY: Self = Self::change(Item::Integer, NO_ARRAY);
    pub(super) const CHANGED_STRING: Self =
        Self::change(Item::Integer, Error("ERR Path does not exist or not a string"));
    pub(super) const TOGGLED: Self =
        Self::change(Item::Boolean, Error("ERR Path does not exist or not a bool"));
    pub(super) const NUMBER: Self =
        Self::change(Item::Number, Error("ERR Path does not exist or does not contains a number"));
    pub(super) const TYPE: Self = Self::read(Item::Type, Null, Null, Null);
    pub(super) const NAMES: Self = Self::read(Item::Text(Expansion::All), NO_KEY, Null, NO_OBJECT);
    pub(super) const NESTED: Self =
        Self::read(Item::Text(Expansion::Arrays), Null, Error(NO_PATH), Null);
    pub(super) const SIZE: Self =
        Self::read(Item::Integer, Empty, Error(NO_PATH), Null).without_key(Empty, Zero);
    pub(super) const ARRAY_LENGTH: Self =
        Self::read(Item::Integer, NO_KEY, Error(NO_PATH), NO_ARRAY);
    pub(super) const OBJECT_LENGTH: Self = {
        let wrong_type = Error("WRONGTYPE wrong type of path value - expected object");
        Self::read(Item::Integer, NO_OBJECT, Null, wrong_type)
    };
    pub(super) const STRING_LENGTH: Self = {
        let wrong_type = Error("WRONGTYPE wrong type of path value - expected string");
        Self::read(Item::Integer, NO_KEY, Error(NO_PATH), wrong_type)
    };
    pub(super) const INDEX: Self = {
        let wrong_type = Error("WRONGTYPE wrong type of path value - expected array");
        let no_path = Error(NO_PATH);
        Self::read(Item::Integer, no_path, no_path, wrong_type).without_key(no_path, no_path)
    };

    pub(super) const fn popped(expansion: Expansion) -> Self {
        Self::change(Item::Text(expansion), NO_ARRAY)
    }

    const fn read(item: Item, no_key: Instead, no_value: Instead, wrong_type: Instead) -> Self {
        Self {
            item,
            no_key,
            legacy: Legacy { no_key: Null, no_value, wrong_type: Some(wrong_type) },
        }
    }

    const fn change(item: Item, no_value: Instead) -> Self {
        Self { item, no_key: NO_KEY, legacy: Legacy { no_key: NO_KEY, no_value, wrong_type: None } }
    }

    const fn without_key(self, no_key: Instead, legacy: Instead) -> Self {
        Self { no_key, legacy: Legacy { no_key: legacy, ..self.legacy }, ..self }
    }

    pub(super) fn write(
        self,
        outcome: &Outcome,
        is_legacy: bool,
        writer: &mut Writer<'_>,
    ) -> Result<(), Refusal> {
        let is_resp3 = writer.protocol() == Protocol::Resp3;
        if is_resp3 && self.item == Item::Type {
            writer.array(1);
        }
        match (outcome, self.item) {
            (Outcome::Nothing, _) if is_legacy => self.legacy.no_key.write(writer)?,
            (Outcome::Nothing, _) => self.no_key.write(writer)?,
            (Outcome::Done, _) => writer.ok(),
            (Outcome::Integer(count), _) => writer.integer(*count),
            (Outcome::Fields(all), Item::Boolean) if is_legacy => {
                let text = |it: &i64| if *it == 0 { "false" } else { "true" };
                self.write_items(all, true, writer, |it, writer| writer.bulk(text(it).as_bytes()))?;
            }
            (Outcome::Fields(all), _) => {
                self.write_items(all, is_legacy, writer, |it, writer| writer.integer(*it))?;
            }
            (Outcome::Optionals(_), Item::Number) if is_resp3 => {
                Self::popped(Expansion::Scalars).write(outcome, false, writer)?;
            }
            (Outcome::Optionals(all), Item::Number) if !is_legacy => writer.bulk(&array_of(all)),
            (Outcome::Optionals(all), item) => {
                let how =
                    if let Item::Text(expansion) = item { expansion } else { Expansion::None };
                self.write_items(all, is_legacy, writer, |it, writer| {
                    write_expanded(it, how, writer);
                })?;
            }
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    }

    fn write_items<T>(
        self,
        all: &[Option<T>],
        is_legacy: bool,
        writer: &mut Writer<'_>,
        write: impl Fn(&T, &mut Writer<'_>),
    ) -> Result<(), Refusal> {
        if !is_legacy {
            writer.array(all.len());
            for item in all {
                match item {
                    Some(item) => write(item, writer),
                    None => writer.null(),
                }
            }
            return Ok(());
        }
        let one = match (self.legacy.wrong_type, all.first()) {
            (Some(instead), Some(first)) => first.as_ref().ok_or(instead),
            _ => all.iter().flatten().next_back().ok_or(self.legacy.no_value),
        };
        one.map(|one| write(one, writer)).or_else(|instead| instead.write(writer))
    }
}

impl Instead {
    fn write(self, writer: &mut Writer<'_>) -> Result<(), Refusal> {
        match self {
            Null => writer.null(),
            Zero => writer.integer(0),
            Empty => writer.array(0),
            Error(text) => return Err(Refusal::text(text)),
        }
        Ok(())
    }
}

/// The text of `JSON.GET`. With several paths it is an object, which has them as its names.
pub(super) fn text_of_paths<'o>(
    outcomes: &'o [Outcome],
    names: &[String],
    is_legacy: bool,
) -> Result<Cow<'o, [u8]>, Refusal> {
    let text = |outcome| text_of(outcome, is_legacy).ok_or(Refusal::text(NO_PATH));
    if names.is_empty() {
        return text(&outcomes[0]);
    }
    let mut object = Vec::new();
    for (name, outcome) in names.iter().zip(outcomes) {
        object.push(if object.is_empty() { b'{' } else { b',' });
        object.extend_from_slice(name.as_bytes());
        object.push(b':');
        object.extend_from_slice(&text(outcome)?);
    }
    object.push(b'}');
    Ok(object.into())
}

/// The reply of `JSON.MGET`, in which a key of another type is as good as missing.
pub(super) fn write_many(
    outcomes: &[Outcome],
    is_legacy: bool,
    writer: &mut Writer<'_>,
) -> Result<(), Refusal> {
    for outcome in outcomes {
        if let Outcome::Failed(error) = outcome
            && *error != CallError::WrongType
        {
            return Err(error.clone().into());
        }
    }
    writer.array(outcomes.len());
    outcomes.iter().for_each(|outcome| writer.optional(text_of(outcome, is_legacy)));
    Ok(())
}

fn text_of(outcome: &Outcome, is_legacy: bool) -> Option<Cow<'_, [u8]>> {
    let Outcome::Optionals(all) = outcome else { return None };
    if is_legacy { all.first()?.as_deref().map(Cow::Borrowed) } else { Some(array_of(all).into()) }
}

fn array_of(texts: &[Option<Vec<u8>>]) -> Vec<u8> {
    let texts = || texts.iter().map(|text| text.as_deref().unwrap_or(b"null"));
    let mut array = Vec::with_capacity(2 + texts().map(|text| 1 + text.len()).sum::<usize>());
    array.push(b'[');
    for text in texts() {
        array.extend_from_slice(text);
        array.push(b',');
    }
    array.pop_if(|last| *last == b',');
    array.push(b']');
    array
}
