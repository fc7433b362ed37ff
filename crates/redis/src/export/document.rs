//! Reads a JSON document that is too large for one call: a value that is refused is taken apart.

use std::collections::VecDeque;
use std::ops::Range;

use api::{JsonAction, MEMBER_ORDER_SIZE, Operation, Outcome};

use super::refusals::{CHANGED, is_limit};
use crate::refusal::Refusal;
use crate::reply::{check_failures, unexpected_outcome};

/// A step takes so many parts.
const PARTS_COUNT: usize = 128;
/// The elements of a slice, and the members of a page.
const SLICE_COUNT: u16 = 1_000;

/// A document that is being read. If it changes meanwhile, the text is of no use.
#[derive(Debug)]
pub(super) struct Document {
    pub(super) text: Vec<u8>,
    rest: VecDeque<Part>,
}

#[derive(Debug)]
enum Part {
    Text(Vec<u8>),
    Value(String),
    Slice(String, Range<i64>),
    /// A container that is too large. It is taken for an array first.
    Array(String),
    Object(Box<Object>),
}

/// An object whose members are read page by page, in the order of their names.
#[derive(Debug)]
struct Object {
    path: String,
    /// As [`JsonAction::Members`] returns them.
    members: Vec<(Vec<u8>, Vec<u8>)>,
    /// Whether the next page is asked for with its values.
    has_texts: bool,
    /// The members of a page, fewer if their names alone were too much.
    limit: u16,
}

impl Document {
    pub(super) fn new() -> Self {
        Self { text: Vec::new(), rest: [Part::Array("$".into())].into() }
    }

    pub(super) fn ask(&self) -> Vec<Operation> {
        self.rest.iter().take(PARTS_COUNT).filter_map(Part::read).collect()
    }

    /// Returns whether there is more.
    pub(super) fn take(&mut self, mut outcomes: &[Outcome]) -> Result<bool, Refusal> {
        let mut parts = Vec::new();
        for part in self.rest.drain(..PARTS_COUNT.min(self.rest.len())) {
            if matches!(part, Part::Text(_)) {
                parts.push(part);
            } else {
                parts.extend(
                    part.resolve(outcomes.split_off_first().ok_or_else(unexpected_outcome)?)?,
                );
            }
        }
        parts.into_iter().rev().for_each(|part| self.rest.push_front(part));
        while let Some(Part::Text(text)) = self.rest.front() {
            self.text.extend(text);
            self.rest.pop_front();
        }
        Ok(!self.rest.is_empty())
    }
}

impl Part {
    fn read(&self) -> Option<Operation> {
        Some(match self {
            Self::Text(_) => return None,
            Self::Value(path) => JsonAction::Get.at(path),
            Self::Slice(path, Range { start, end }) => {
                JsonAction::Get.at(&format!("{path}[{start}:{end}]"))
            }
            Self::Array(path) => JsonAction::ArrayLength.at(path),
            Self::Object(object) => {
                let Object { ref path, ref members, has_texts, limit } = **object;
                let after = members.last().map(|(name, _)| name.clone()).unwrap_or_default();
                JsonAction::Members { after, limit, has_texts }.at(path)
            }
        })
    }

    /// The parts that take its place.
    fn resolve(self, outcome: &Outcome) -> Result<Vec<Self>, Refusal> {
        let is_refused =
            check_failures(std::slice::from_ref(outcome)).is_err_and(|why| is_limit(&why));
        Ok(match (self, outcome) {
            (Self::Value(path), _) if is_refused => vec![Self::Array(path)],
            (Self::Slice(path, indexes), _) if is_refused => {
                listed(["", ""], indexes.map(|at| Self::Value(format!("{path}[{at}]"))))
            }
            (Self::Object(mut object), _)
                if is_refused && (object.has_texts || object.limit > 1) =>
            {
                if !std::mem::take(&mut object.has_texts) {
                    object.limit /= 2;
                }
                vec![Self::Object(object)]
            }
            (_, Outcome::Failed(error)) => return Err(error.clone().into()),
            (Self::Value(_) | Self::Slice(..), Outcome::Optionals(texts)) => {
                vec![Self::Text(
                    Vec::from_iter(texts.iter().flatten().map(Vec::as_slice)).join(&b','),
                )]
            }
            (Self::Array(path), Outcome::Fields(counts)) if let [Some(count)] = counts[..] => {
                let slice = |start| {
                    Self::Slice(path.clone(), start..count.min(start + i64::from(SLICE_COUNT)))
                };
                listed(["[", "]"], (0..count).step_by(SLICE_COUNT.into()).map(slice))
            }
            (Self::Array(path), _) => {
                let object =
                    Object { path, members: Vec::new(), has_texts: true, limit: SLICE_COUNT };
                vec![Self::Object(Box::new(object))]
            }
            (Self::Object(mut object), Outcome::Pairs(page)) => {
                object.members.extend_from_slice(page);
                object.has_texts = true;
                if page.is_empty() { object.into_parts()? } else { vec![Self::Object(object)] }
            }
            _ => return Err(CHANGED),
        })
    }
}

impl Object {
    /// Puts the members in their order. The values that have not come are read by their paths.
    fn into_parts(mut self) -> Result<Vec<Part>, Refusal> {
        self.members.sort_by_key(|(_, rest)| rest.first_chunk::<MEMBER_ORDER_SIZE>().copied());
        let (mut parts, mut text) = (Vec::new(), vec![b'{']);
        for (index, (name, rest)) in self.members.into_iter().enumerate() {
            let value = rest.get(MEMBER_ORDER_SIZE..).ok_or_else(unexpected_outcome)?;
            text.extend((index > 0).then_some(b','));
            text.extend([&name[..], b":", value].concat());
            if value.is_empty() {
                let path = format!("{}[{}]", self.path, String::from_utf8_lossy(&name));
                parts.extend([Part::Text(std::mem::take(&mut text)), Part::Value(path)]);
            }
        }
        text.push(b'}');
        parts.push(Part::Text(text));
        Ok(parts)
    }
}

/// Puts commas between children, and brackets around them.
fn listed([opening, closing]: [&str; 2], children: impl Iterator<Item = Part>) -> Vec<Part> {
    let mut parts = vec![Part::Text(opening.into())];
    for (index, child) in children.enumerate() {
        parts.extend((index > 0).then(|| Part::Text(",".into())));
        parts.push(child);
    }
    parts.push(Part::Text(closing.into()));
    parts
}
