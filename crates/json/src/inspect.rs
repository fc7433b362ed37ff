//! Documents as operators and readers of the feed see them: whole, and with their conflicts.

use api::CallError;
use api::Sibling;
use cells::{Family, ReadCells};

use crate::Result;
use crate::document::{BYTES_PER_VALUE, Document, Value};
use crate::layout::{Id, Stored};
use crate::path::Path;
use crate::rules::Rules;
use crate::text::Kind;

/// Paths, each with the text of its value.
type Lines = Vec<(Vec<u8>, Vec<u8>)>;

/// Returns the text of a key's document.
///
/// # Errors
/// `AnswerTooLarge` if it exceeds any limit, or reading failed.
pub fn shown(cells: &mut impl ReadCells) -> Result<Option<Vec<u8>>, cells::TypeError> {
    let mut document = Document::open(cells, Rules::USUAL);
    let text = document.root().and_then(|root| root.map(|root| document.text(&root)).transpose());
    text.map_err(|error| match error {
        CallError::TooLarge { .. } | CallError::TooManyElements => cells::TypeError::AnswerTooLarge,
        error => cells::TypeError::Read(error.to_string()),
    })
}

/// Returns the concurrent values of the first place that a path selects, the shown one first.
///
/// # Errors
/// The path is invalid, a limit is reached, or reading failed.
pub fn siblings(cells: &mut impl ReadCells, path: &str) -> Result<Vec<Sibling>> {
    let mut document = Document::open(cells, Rules::USUAL);
    let path = Path::parse(&mut document, path)?;
    let Some(root) = document.root()? else { return Ok(Vec::new()) };
    let [first, ..] = path.select(&mut document, &root)?[..] else { return Ok(Vec::new()) };
    let mut all = Vec::new();
    for value in document.siblings(&first)?.iter().rev() {
        let pack = document.packs.get(&value.id.with_number(0)).filter(|_| value.is_entry());
        let time = pack.map_or(value.time, |pack| pack.time);
        all.push(Sibling { dot: value.dot, time, value: document.text(value)? });
    }
    Ok(all)
}

/// Returns a readable name for a cell of a document.
#[must_use]
pub fn name_cell(column: &[u8]) -> String {
    let key = column.get(1..).and_then(|subkey| Id::split(subkey).ok()).map(|(_, key)| key);
    match (Family::of_column(column), key.and_then(|key| str::from_utf8(key).ok())) {
        (Some(Family::JsonValue), Some(name)) if name.ends_with('"') => format!("member {name}"),
        (Some(Family::JsonValue), _) => "element".to_owned(),
        (Some(Family::JsonPack), _) => "contents".to_owned(),
        (Some(Family::JsonSum), _) => "increments".to_owned(),
        _ => "document".to_owned(),
    }
}

/// Returns what is readable of a version in such a cell: a scalar, or an opening bracket.
#[must_use]
pub fn show_payload(family: Family, payload: &[u8]) -> &[u8] {
    let is_value = matches!(family, Family::JsonRoot | Family::JsonValue);
    Stored::decode(payload).ok().filter(|_| is_value).map_or(&[], |value| value.body)
}

/// The lines of [`api::JsonAction::Outline`].
pub(crate) fn outline<R: ReadCells>(
    document: &mut Document<'_, R>,
    root: &Value,
    limit: u16,
) -> Result<Lines> {
    let limit = usize::from(limit);
    let mut lines = Lines::new();
    walk(document, root, b"$", &mut |document, value, path| {
        if lines.len() < limit || value.has_siblings && lines.len() < 2 * limit {
            for (index, one) in document.siblings(value)?.iter().rev().enumerate() {
                let is_opened = index == 0 && one.kind.is_container();
                let text =
                    if is_opened { document.body(one).to_vec() } else { document.text(one)? };
                document.spend(path.len() / 32)?;
                lines.push((path.to_vec(), text));
            }
        }
        Ok(())
    })?;
    Ok(lines)
}

/// Returns the paths in a key's document that have concurrent values.
///
/// # Errors
/// A limit is reached, or reading failed.
pub fn conflicting_paths(cells: &mut impl ReadCells) -> Result<Vec<Vec<u8>>> {
    let mut document = Document::open(cells, Rules::USUAL);
    let mut paths = Vec::new();
    let Some(root) = document.root()? else { return Ok(paths) };
    walk(&mut document, &root, b"$", &mut |document, value, path| {
        if value.has_siblings && document.siblings(value)?.len() > 1 {
            document.spend(path.len() / 32)?;
            paths.push(path.to_vec());
        }
        Ok(())
    })?;
    Ok(paths)
}

/// Visits a value and all that it shows, each with its path.
fn walk<R: ReadCells>(
    document: &mut Document<'_, R>,
    value: &Value,
    path: &[u8],
    visit: &mut impl FnMut(&mut Document<'_, R>, &Value, &[u8]) -> Result<()>,
) -> Result<()> {
    document.spend(path.len() / BYTES_PER_VALUE)?;
    visit(document, value, path)?;
    for (index, child) in document.children(value)?.iter().enumerate() {
        let index = index.to_string();
        let step = if value.kind == Kind::Array { index.as_bytes() } else { document.name(child) };
        let path = [path, b"[", step, b"]"].concat();
        walk(document, child, &path, visit)?;
    }
    Ok(())
}

/// Returns the name or the position of the first value at a path, for the reference of the tests.
#[cfg(feature = "mutation")]
pub fn key_at(cells: &mut impl ReadCells, path: &str) -> Option<Vec<u8>> {
    let mut document = Document::open(cells, Rules::USUAL);
    let root = document.root().ok()??;
    let found = Path::parse(&mut document, path).ok()?.select(&mut document, &root).ok()?;
    Some(document.key(found.first()?))
}
