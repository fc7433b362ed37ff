//! Reads a JSON document that is too large for one call: a value that is refused is taken apart.

use std::collections::VecDeque;
use std::ops::Range;

use api::{JsonAction, Operation, Outcome};
use json::Tree;

use super::refusals::{CHANGED, is_limit};
use crate::refusal::Refusal;
use crate::reply::{check_failures, unexpected_outcome};

/// A step takes so many parts.
const PARTS_COUNT: usize = 128;
/// The elements of a slice.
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
    Object(String),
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
            Self::Object(path) => JsonAction::Names.at(path),
        })
    }

    /// The parts that take its place.
    fn resolve(self, outcome: &Outcome) -> Result<Vec<Self>, Refusal> {
        let is_refused =
            check_failures(std::slice::from_ref(outcome)).is_err_and(|why| is_limit(&why));
        Ok(match (self, outcome) {
            (Self::Value(path), _) if is_refused => vec![Self::Array(path)],
            (Self::Slice(path, indexes), _) if is_refused => {
                listed(["", ""], indexes.map(|at| [Self::Value(format!("{path}[{at}]"))]))
            }
            (_, Outcome::Failed(error)) => return Err(error.clone().into()),
            (Self::Value(_) | Self::Slice(..), Outcome::Optionals(texts)) => {
                vec![Self::Text(
                    Vec::from_iter(texts.iter().flatten().map(Vec::as_slice)).join(&b','),
                )]
            }
            (Self::Array(path), Outcome::Fields(counts)) if let [Some(count)] = counts[..] => {
                let slice = |start| {
                    [Self::Slice(path.clone(), start..count.min(start + i64::from(SLICE_COUNT)))]
                };
                listed(["[", "]"], (0..count).step_by(SLICE_COUNT.into()).map(slice))
            }
            (Self::Array(path), _) => vec![Self::Object(path)],
            (Self::Object(path), Outcome::Optionals(all)) if let [Some(names)] = &all[..] => {
                let names = Tree::parse(names, usize::MAX)?;
                let names = names.root().children().map(|it| String::from_utf8_lossy(it.body()));
                let member = |name| {
                    [Self::Text(format!("{name}:").into()), Self::Value(format!("{path}[{name}]"))]
                };
                listed(["{", "}"], names.map(member))
            }
            _ => return Err(CHANGED),
        })
    }
}

/// Puts commas between the parts of children, and brackets around them.
fn listed<const COUNT: usize>(
    [opening, closing]: [&str; 2],
    children: impl Iterator<Item = [Part; COUNT]>,
) -> Vec<Part> {
    let mut parts = vec![Part::Text(opening.into())];
    for (index, child) in children.enumerate() {
        parts.extend((index > 0).then(|| Part::Text(",".into())));
        parts.extend(child);
    }
    parts.push(Part::Text(closing.into()));
    parts
}
