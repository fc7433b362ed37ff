//! Operations on Bloom filters. Each chunk is read and written once for all items.

use api::{CallError, ChangeKind, Items, Outcome};
use cells::ReadCells;
use cells::types::Draft;
use cells::types::bitmap::Edit;
use cells::types::bloom::{Adding, Filter, HEADER_SIZE};
use cells::types::key::Kind;
use replica::Reader;

use super::bytes::with_bytes;
use super::outcomes::Evaluated;
use super::said::ChangeKinds;

/// The most bits that the items of one operation may have in a filter, as it finds it.
const BITS_COUNT_MAX: usize = 1 << 20;

pub(super) fn find(cells: &mut Reader<'_>, kind: Kind, items: &Items) -> Evaluated {
    let Some(filter) = open(cells, kind)? else { return Ok(Outcome::Nothing) };
    let mut answers = Vec::new();
    if kind == Kind::Bitmap {
        let mut edit = Edit::begin(cells, kind)?;
        for item in first(items, &filter) {
            answers.push(Some(filter.has(item, |offset| edit.bit(offset))?.into()));
            if edit.chunks_count() >= items.chunks_count_max {
                break;
            }
        }
    } else {
        // An imported filter is one value until it is written, and an edit would copy it.
        with_bytes(cells, kind, |mut bytes| {
            for item in first(items, &filter) {
                answers.push(Some(filter.has(item, |offset| bytes.bit(offset))?.into()));
            }
            Ok(())
        })?;
    }
    answer(cells, answers)
}

pub(super) fn add(
    cells: &mut Reader<'_>,
    kind: Kind,
    (items, new): (&Items, Option<&Filter>),
    draft: &mut Draft,
    said: &mut ChangeKinds,
) -> Evaluated {
    let Some(filter) = open(cells, kind)?.or_else(|| new.cloned()) else {
        return Ok(Outcome::Nothing);
    };
    let (taken, mut answers) = (first(items, &filter), Vec::new());
    let mut edit = Edit::begin(cells, kind)?;
    let mut adding = Adding::begin(&mut edit, filter);
    for item in taken {
        answers.push(adding.add(item)?.map(i64::from));
        if adding.chunks_count() >= items.chunks_count_max {
            break;
        }
    }
    adding.finish()?;
    said.extend(edit.finish(draft)?.then_some(ChangeKind::SetBit));
    answer(cells, answers)
}

/// Returns the filter of a string, unless that is absent or empty.
fn open(cells: &mut Reader<'_>, kind: Kind) -> Result<Option<Filter>, CallError> {
    let header = with_bytes(cells, kind, |mut bytes| bytes.read(0..bytes.size().min(HEADER_SIZE)))?;
    let header = header.filter(|header| !header.is_empty());
    header.map(|header| Filter::of_header(&header).ok_or(CallError::WrongType)).transpose()
}

fn first<'i>(items: &'i Items, filter: &Filter) -> impl Iterator<Item = &'i [u8]> + use<'i> {
    items.all.iter().take(BITS_COUNT_MAX / filter.bits_count_max())
}

fn answer(cells: &mut Reader<'_>, answers: Vec<Option<i64>>) -> Evaluated {
    cells.spend(answers.len() as u64)?;
    Ok(Outcome::Fields(answers))
}
