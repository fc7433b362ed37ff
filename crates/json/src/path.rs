//! Paths: JSONPath as Redis has it, and its legacy paths without `$`.
//!
//! `jsonpath-rust` parses them. They are evaluated here, on the cells and under the reader's
//! budget. In the syntax tree every name and every literal is a string that holds its canonical
//! JSON text.

mod filters;
mod patterns;
mod syntax;

use std::borrow::Cow;

use api::{JsonError, is_legacy_path};
use cells::ReadCells;
use jsonpath_rust::parser::model::{Segment, Selector};
use jsonpath_rust::parser::parse_json_path;

use crate::Result;
use crate::document::{Document, Value};
use crate::text::Kind;
use patterns::Patterns;

/// The longest path that has more than names and indexes.
const SIZE_MAX: usize = 4 << 10;

/// Reading so many bytes of names and indexes costs as much as one value.
const PLAIN_BYTES_PER_VALUE: usize = 8;

/// A byte that the parser of all other paths reads costs as much as so many values.
const PARSED_BYTE_COST: usize = 2;

#[derive(Debug)]
pub(crate) struct Path {
    segments: Vec<Segment>,
}

/// Where a path leads, whatever the document.
pub(crate) enum Ending<'p> {
    Member {
        parent: Path,
        name: &'p [u8],
    },
    /// To the root or an element.
    Other,
    /// It may select several values.
    Several,
}

/// The evaluation of a path.
struct Search<'d, 'c, R> {
    document: &'d mut Document<'c, R>,
    root: Value,
    patterns: Patterns,
}

impl Path {
    /// The parser cannot be interrupted, so the most that it can take is charged first.
    pub(crate) fn parse<R: ReadCells>(document: &mut Document<'_, R>, text: &str) -> Result<Self> {
        document.spend(text.len() / PLAIN_BYTES_PER_VALUE)?;
        let steps = match text {
            "." => Cow::Borrowed(""),
            _ if !is_legacy_path(text) => Cow::Borrowed(&text[1..]),
            _ if text.starts_with('.') => Cow::Borrowed(text),
            _ => Cow::Owned(format!(".{text}")),
        };
        if let Some(segments) = syntax::plain(&steps) {
            return Ok(Self { segments });
        }
        if text.len() > SIZE_MAX {
            return Err(JsonError::InvalidPath(format!("it has more than {SIZE_MAX} bytes")).into());
        }
        let invalid =
            |why: &str| JsonError::InvalidPath(format!("{why} in `{}`", text.escape_debug()));
        let standard = syntax::standard(&steps).map_err(invalid)?;
        document.spend(syntax::parsed_size(&standard).saturating_mul(PARSED_BYTE_COST))?;
        let query = parse_json_path(&standard).map_err(|_| invalid("syntax error"))?;
        Ok(Self { segments: query.segments })
    }

    pub(crate) const fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    pub(crate) fn ending(&self) -> Ending<'_> {
        let is_singular =
            |it: &Segment| matches!(it, Segment::Selector(Selector::Name(_) | Selector::Index(_)));
        match &self.segments[..] {
            all if !all.iter().all(is_singular) => Ending::Several,
            [parent @ .., Segment::Selector(Selector::Name(name))] => {
                Ending::Member { parent: Self { segments: parent.to_vec() }, name: name.as_bytes() }
            }
            _ => Ending::Other,
        }
    }

    pub(crate) fn select<R: ReadCells>(
        &self,
        document: &mut Document<'_, R>,
        root: &Value,
    ) -> Result<Vec<Value>> {
        Search { document, root: *root, patterns: Patterns::default() }.follow(root, &self.segments)
    }
}

impl<R: ReadCells> Search<'_, '_, R> {
    fn follow(&mut self, start: &Value, segments: &[Segment]) -> Result<Vec<Value>> {
        let mut found = vec![*start];
        for segment in segments {
            if found.is_empty() {
                break;
            }
            for value in std::mem::take(&mut found) {
                self.step(&value, segment, &mut found)?;
            }
        }
        Ok(found)
    }

    fn step(&mut self, value: &Value, segment: &Segment, found: &mut Vec<Value>) -> Result<()> {
        match segment {
            Segment::Selector(one) => self.select(value, one, found),
            Segment::Selectors(all) => all.iter().try_for_each(|one| {
                self.document.spend(1)?;
                self.select(value, one, found)
            }),
            Segment::Descendant(_) if !value.kind.is_container() => Ok(()),
            Segment::Descendant(inner) => {
                self.step(value, inner, found)?;
                let children = self.document.children(value)?;
                children.iter().try_for_each(|child| self.step(child, segment, found))
            }
        }
    }

    fn select(&mut self, value: &Value, selector: &Selector, found: &mut Vec<Value>) -> Result<()> {
        match selector {
            Selector::Name(name) => found.extend(self.document.member(value, name.as_bytes())?),
            Selector::Wildcard => found.extend(self.document.children(value)?),
            Selector::Filter(filter) => {
                // In Redis a filter on a scalar tests that scalar.
                let mut tested = self.document.children(value)?;
                tested.extend(Some(value).filter(|value| !value.kind.is_container()));
                for value in tested {
                    found.extend(self.holds(&value, filter)?.then_some(value));
                }
            }
            Selector::Slice(.., Some(..=0)) => {
                return Err(
                    JsonError::InvalidPath("the step of a slice must be positive".into()).into()
                );
            }
            Selector::Index(_) | Selector::Slice(..) if value.kind != Kind::Array => {}
            Selector::Index(index) => {
                let elements = self.document.elements(value)?;
                let index = from_front(*index, elements.count());
                found.extend(self.document.slice(&elements, index..index + 1)?);
            }
            Selector::Slice(start, end, step) => {
                let elements = self.document.elements(value)?;
                let [start, end] = [start.unwrap_or(0), end.unwrap_or(i64::MAX)]
                    .map(|index| from_front(index, elements.count()));
                let step = step.map_or(1, |step| step.try_into().unwrap_or(usize::MAX));
                found.extend(self.document.slice(&elements, start..end)?.into_iter().step_by(step));
            }
        }
        Ok(())
    }
}

/// As in Redis, an index before the first element stands for the first.
const fn from_front(index: i64, count: u64) -> u64 {
    if index < 0 { count.saturating_add_signed(index) } else { index.unsigned_abs() }
}
