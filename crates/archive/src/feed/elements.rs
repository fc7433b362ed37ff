//! Every type as a map of elements to values. A type with one value has one element, without a
//! name.

use causality::Millis;
use cells::types::bounded::Bounded;
use cells::types::key::Kind;
use cells::types::stream::{IdRange, Stream, StreamId};
use cells::types::zset::Toward;
use cells::types::{bitmap, map, register, set, sketch, string, text, zset};
use cells::{Family, ReadCells, TypeError};
use replica::Reader;

/// What an element shows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) value: Vec<Vec<u8>>,
    pub(super) expiry: Option<Millis>,
    /// The value is left out, because no command could return it either.
    pub(super) is_too_large: bool,
}

pub(super) const fn kind_name(kind: Kind) -> &'static str {
    match kind {
        Kind::String => "string",
        Kind::Set => "set",
        Kind::Map => "hash",
        Kind::Zset => "zset",
        Kind::List => "list",
        Kind::Sketch => "hyperloglog",
        Kind::Stream => "stream",
        Kind::Bounded => "bounded",
        Kind::Text => "text",
        Kind::Json => "json",
        Kind::Bitmap => "bitmap",
    }
}

pub(super) const fn has_one_value(kind: Kind) -> bool {
    matches!(kind, Kind::String | Kind::Sketch | Kind::Bounded | Kind::Text | Kind::Json)
}

/// The element of a collection that a cell is part of, by a name that sorts as the elements do.
pub(super) fn element_of(kind: Kind, column: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
    let Some(family) = Family::of_column(column).filter(|it| Kind::of(*it) == Some(kind)) else {
        return Ok(None);
    };
    let subkey = &column[1..];
    Ok(match family {
        Family::MapField => Some(map::name_of(subkey)?),
        Family::SetMember | Family::ZsetMember | Family::ListItem | Family::Chunk => {
            Some(subkey.to_vec())
        }
        Family::StreamEntry => subkey.last_chunk::<16>().map(|id| id.to_vec()),
        _ => None,
    })
}

/// An element's name for readers.
pub(super) fn shown_name(kind: Kind, name: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
    Ok(match kind {
        _ if has_one_value(kind) => None,
        Kind::List => {
            Some(name.iter().flat_map(|byte| format!("{byte:02x}").into_bytes()).collect())
        }
        Kind::Stream => Some(stream_id(name)?.to_string().into_bytes()),
        Kind::Bitmap => Some(bitmap::offset_of(name)?.to_string().into_bytes()),
        _ => Some(name.to_vec()),
    })
}

pub(super) fn read(
    cells: &mut Reader<'_>,
    kind: Kind,
    name: &[u8],
) -> Result<Option<Shown>, TypeError> {
    match read_whole(cells, kind, name) {
        Err(TypeError::AnswerTooLarge) => {
            Ok(Some(Shown { is_too_large: true, ..Shown::default() }))
        }
        shown => shown,
    }
}

fn read_whole(cells: &mut Reader<'_>, kind: Kind, name: &[u8]) -> Result<Option<Shown>, TypeError> {
    let printed = |number: &dyn ToString| number.to_string().into_bytes();
    let value = match kind {
        Kind::String => string::get(cells)?,
        Kind::Set => return Ok(set::contains(cells, name)?.then(Shown::default)),
        Kind::Map => {
            let Some(value) = map::get(cells, name)? else { return Ok(None) };
            let expiry = map::expiry(cells, name)?.flatten();
            return Ok(Some(Shown { value: vec![value], expiry, is_too_large: false }));
        }
        Kind::Zset => zset::score(cells, name)?.map(|score| printed(&score)),
        Kind::List => cells.read(&Family::ListItem.column(name), |cell| {
            cell.winner().map(|version| version.payload.to_vec())
        })?,
        Kind::Sketch => sketch::get(cells)?.map(|sketch| printed(&sketch.count())),
        Kind::Stream => {
            let id = stream_id(name)?;
            let range = IdRange { first: id, last: id };
            let entries = Stream::open(cells)?.range(range, Toward::Up, u64::MAX)?;
            let value: Vec<_> = entries.into_iter().flat_map(|entry| entry.fields).collect();
            return Ok((!value.is_empty()).then_some(Shown { value, ..Shown::default() }));
        }
        Kind::Bounded => Some(printed(&Bounded::read(cells)?.value(|_| true))),
        Kind::Text => Some(text::get(cells)?.into_bytes()),
        Kind::Json => json::shown(cells)?,
        Kind::Bitmap => bitmap::chunk(cells, name)?,
    };
    Ok(value.map(|value| Shown { value: vec![value], ..Shown::default() }))
}

pub(super) fn has_siblings(cells: &mut Reader<'_>) -> Result<bool, TypeError> {
    cells.read(&Family::Register.column(&[]), |cell| Ok(register::siblings(cell)?.len() > 1))?
}

pub(super) fn stream_id(name: &[u8]) -> Result<StreamId, TypeError> {
    let bits = name.try_into().map_err(|_| TypeError::Malformed(Family::StreamEntry))?;
    Ok(StreamId::from_bits(u128::from_be_bytes(bits)))
}
