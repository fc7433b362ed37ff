//! Describes the cells of a stream as text, for key traces.

use causality::Dot;
use codec::{Coded, Reader};

use super::entries::EntryAddress;
use super::groups::Activity;
use super::groups::Position;
use super::{
    CONSUMERS, FENCES, GROUPS, HEADER, Header, PENDING, Pending, StreamId, TRIMMED, Trimmed,
    WATERMARKS, Watermark,
};

/// Describes a column; `None` if it is not a stream's.
#[must_use]
pub fn name_cell(column: &[u8]) -> Option<String> {
    if let Some(place) = EntryAddress::of(column) {
        return Some(format!("entry {}", place.id));
    }
    let (kind, rest) = column.split_first_chunk()?;
    let mut reader = Reader::new(rest);
    let group = reader.slice("group", usize::MAX).unwrap_or_default().escape_ascii();
    let node = || rest.try_into().ok().map(u32::from_be_bytes);
    Some(match *kind {
        HEADER => "stream".to_owned(),
        GROUPS => format!("group {}", rest.escape_ascii()),
        CONSUMERS => format!("consumer {} of {group}", reader.rest().escape_ascii()),
        PENDING => {
            let id = StreamId::from_bits(u128::from_be_bytes(reader.array().ok()?));
            format!("pending {id} in {group}")
        }
        TRIMMED => "trimmed".to_owned(),
        FENCES => format!("fence of node {}", node()?),
        WATERMARKS => format!("watermark of node {}", node()?),
        _ => return None,
    })
}

/// Describes a payload; `None` if its column is not a stream's.
#[must_use]
pub fn show_version(column: &[u8], payload: &[u8]) -> Option<Vec<u8>> {
    if EntryAddress::of(column).is_some() {
        let (_, fields): (Option<Dot>, Vec<Vec<u8>>) = Coded::from_bytes(payload).ok()?;
        return Some(fields.join(&b' '));
    }
    let text = match *column.first_chunk()? {
        HEADER => format!("{} entries removed", Header::from_bytes(payload).ok()?.removed_count),
        GROUPS => format!("delivered up to {}", Position::from_bytes(payload).ok()?.last),
        CONSUMERS => format!("seen at {}", Activity::from_bytes(payload).ok()?.seen.0),
        PENDING => {
            let Pending { count, consumer, .. } = Coded::from_bytes(payload).ok()?;
            format!("delivery {count}, to {}", consumer.escape_ascii())
        }
        TRIMMED => format!("{} entries to reclaim", Trimmed::from_bytes(payload).ok()?.count),
        FENCES => StreamId::from_bytes(payload).ok()?.to_string(),
        WATERMARKS => Watermark::from_bytes(payload).ok()?.id.to_string(),
        _ => return None,
    };
    Some(text.into_bytes())
}
