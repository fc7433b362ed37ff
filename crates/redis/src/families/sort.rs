//! `SORT` and `SORT_RO`.
//!
//! The elements are read first, and the `BY` and `GET` keys in later rounds. Other clients may
//! write in between, and the keys may be in any shard.

use std::cmp::Ordering;

use api::{CallError, ChangeKind, KeyType, ListOperation, Operation, Outcome, ZsetOperation};
use cells::types::AnswerSize;
use resp::Writer;

use crate::args::{lowercase, next_arg, next_args, parse_float, parse_integer};
use crate::command::{Category, Flag};
use crate::continuation::{Next, Operations, Then};
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::Step;
use crate::whole_value::KeyRef;

/// The most keys that one round reads.
const LOOKUPS_MAX: usize = 1024;

/// The overhead of one lookup, in bytes, counted towards the reply size limit.
const LOOKUP_SIZE: usize = 64;

const CATEGORIES: &[Category] =
    &[Category::Set, Category::SortedSet, Category::List, Category::Dangerous];

const fn sort_row(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -2, since, summary).categories(CATEGORIES).key(&["RO", "access"])
}

pub(crate) const COMMANDS: &[Row] = &[
    sort_row("sort", "1.0.0", "Sort the elements in a list, set or sorted set")
        .flags(&[Flag::Write, Flag::DenyOom])
        .keys(Keys { first: 2, span: Span::AfterKeyword("store"), access: &["OW", "update"] })
        .run(|request| start(request, true)),
    sort_row("sort_ro", "7.0.0", "Sort the elements in a list, set or sorted set. Read-only.")
        .flags(&[Flag::Readonly])
        .run(|request| start(request, false)),
];

/// A `BY` or `GET` pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Pattern {
    /// The element itself.
    Element,
    /// A key built from the element, and optionally a hash field.
    Key { before: Vec<u8>, after: Vec<u8>, field: Option<Vec<u8>> },
    /// A pattern without `*`, which yields null.
    Nothing,
}

/// The options of `SORT`.
#[derive(Debug, Default)]
struct SortOptions {
    /// A pattern that names no key leaves the elements unsorted.
    by: Option<Pattern>,
    gets: Vec<Pattern>,
    skip: i64,
    limit: i64,
    is_descending: bool,
    is_alpha: bool,
    store: Option<KeyRef>,
}

impl Pattern {
    fn parse(text: &[u8]) -> Self {
        if text == b"#" {
            return Self::Element;
        }
        let Some(at) = text.iter().position(|&byte| byte == b'*') else { return Self::Nothing };
        let (before, after) = (&text[..at], &text[at + 1..]);
        let arrow = after.windows(2).position(|pair| pair == b"->");
        // A trailing `->` is part of the key name.
        let arrow = arrow.filter(|arrow| arrow + 2 < after.len());
        let (after, field) = match arrow {
            Some(arrow) => (&after[..arrow], Some(after[arrow + 2..].to_vec())),
            None => (after, None),
        };
        Self::Key { before: before.to_vec(), after: after.to_vec(), field }
    }

    fn size(&self) -> usize {
        let Self::Key { before, after, field } = self else { return 0 };
        before.len() + after.len() + field.as_ref().map_or(0, Vec::len)
    }

    /// Builds the lookup for an element.
    fn operation(&self, element: &[u8]) -> Option<(Vec<u8>, Operation)> {
        let Self::Key { before, after, field } = self else { return None };
        let key = [before.as_slice(), element, after].concat();
        let operation = match field {
            Some(field) => Operation::MapGet { fields: vec![field.clone()] },
            None => Operation::Get,
        };
        Some((if key.is_empty() { api::stored_name(&key).to_vec() } else { key }, operation))
    }
}

impl SortOptions {
    fn parse(
        request: &Request<'_, '_>,
        mut args: &[&[u8]],
        may_store: bool,
    ) -> Result<Self, Refusal> {
        let mut options = Self { limit: -1, ..Self::default() };
        while let Some(word) = args.split_off_first() {
            match lowercase(word).as_slice() {
                b"asc" => options.is_descending = false,
                b"desc" => options.is_descending = true,
                b"alpha" => options.is_alpha = true,
                b"limit" => {
                    let [skip, limit] = next_args(&mut args)?;
                    (options.skip, options.limit) = (parse_integer(skip)?, parse_integer(limit)?);
                }
                b"store" if may_store => {
                    options.store = Some(KeyRef::of(request, next_arg(&mut args)?));
                }
                b"by" => options.by = Some(Pattern::parse(next_arg(&mut args)?)),
                b"get" => options.gets.push(Pattern::parse(next_arg(&mut args)?)),
                _ => return Err(Refusal::Syntax),
            }
        }
        Ok(options)
    }
}

fn start(request: &Request<'_, '_>, may_store: bool) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let options = SortOptions::parse(request, args, may_store)?;
    let all = ListOperation::Range { start: 0, stop: -1 };
    let batch = KeyRef::of(request, key).batch([
        Operation::Type,
        Operation::List(all),
        Operation::SetMembers,
        Operation::Zset(ZsetOperation::All),
    ]);
    let then = Then::next(move |outcomes, writer| {
        let mut elements = elements(outcomes)?;
        match options.by.clone() {
            None => {
                let weights = elements.iter().cloned().map(Some).collect();
                finish(order(&options, elements, weights)?, options, writer)
            }
            Some(by @ Pattern::Key { .. }) => {
                look_up(vec![by], elements, writer, |elements, weights, writer| {
                    finish(order(&options, elements, weights)?, options, writer)
                })
            }
            Some(_) => {
                if options.is_descending {
                    elements.reverse();
                }
                finish(elements, options, writer)
            }
        }
    });
    request.call(key, batch, then)
}

/// Extracts the elements in their stored order.
fn elements(outcomes: &[Outcome]) -> Result<Vec<Vec<u8>>, Refusal> {
    let [Outcome::Batch(parts)] = outcomes else { return Err(unexpected_outcome()) };
    let [Outcome::Type(kind), list, set, zset] = parts.as_slice() else {
        return Err(unexpected_outcome());
    };
    match (*kind, list, set, zset) {
        (KeyType::None, ..) => Ok(Vec::new()),
        (KeyType::List, Outcome::Values(values), ..)
        | (KeyType::Set, _, Outcome::Values(values), _) => Ok(values.clone()),
        (KeyType::Zset, _, _, Outcome::Scored(scored)) => {
            Ok(scored.iter().map(|(member, _)| member.clone()).collect())
        }
        (KeyType::List, Outcome::Failed(error), ..)
        | (KeyType::Set, _, Outcome::Failed(error), _)
        | (KeyType::Zset, _, _, Outcome::Failed(error)) => Err(error.clone().into()),
        _ => Err(CallError::WrongType.into()),
    }
}

/// Lookup results: one for each pattern of each element.
type Found = Vec<Option<Vec<u8>>>;

/// The continuation after all lookups.
type AfterLookUp = Box<dyn FnOnce(Vec<Vec<u8>>, Found, &mut Writer<'_>) -> Result<Next, Refusal>>;

/// The lookups of `BY` or `GET`, in rounds of bounded size.
struct LookUp {
    patterns: Vec<Pattern>,
    elements: Vec<Vec<u8>>,
    found: Found,
    size: AnswerSize,
    then: AfterLookUp,
}

fn look_up(
    patterns: Vec<Pattern>,
    elements: Vec<Vec<u8>>,
    writer: &mut Writer<'_>,
    then: impl FnOnce(Vec<Vec<u8>>, Found, &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
) -> Result<Next, Refusal> {
    let (found, size) = (Vec::new(), AnswerSize::default());
    LookUp { patterns, elements, found, size, then: Box::new(then) }.next(writer)
}

impl LookUp {
    fn next(mut self, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        let total = self.elements.len() * self.patterns.len();
        let (mut operations, mut indexes): (Operations, Vec<usize>) = (Vec::new(), Vec::new());
        while self.found.len() < total && operations.len() < LOOKUPS_MAX {
            let at = self.found.len();
            let element = &self.elements[at / self.patterns.len()];
            let pattern = &self.patterns[at % self.patterns.len()];
            self.size
                .add(LOOKUP_SIZE + pattern.size() + element.len())
                .map_err(Refusal::generic)?;
            self.found.push(match pattern {
                Pattern::Element => Some(element.clone()),
                _ => None,
            });
            if let Some(one) = pattern.operation(element) {
                operations.push(one);
                indexes.push(at);
            }
        }
        if operations.is_empty() {
            return (self.then)(self.elements, self.found, writer);
        }
        let then = Then::next_any(move |outcomes, writer| {
            for (index, outcome) in indexes.into_iter().zip(outcomes) {
                self.size.add(outcome.size()).map_err(Refusal::generic)?;
                self.found[index] = match outcome {
                    Outcome::Value(value) => Some(value.clone()),
                    Outcome::Optionals(values) => values.first().cloned().flatten(),
                    Outcome::Nothing | Outcome::Failed(CallError::WrongType) => None,
                    Outcome::Failed(error) => return Err(error.clone().into()),
                    _ => return Err(unexpected_outcome()),
                };
            }
            self.next(writer)
        });
        Ok(Next::Run(operations, then))
    }
}

/// Applies `LIMIT` and `GET`, and returns or stores the result.
fn finish(
    elements: Vec<Vec<u8>>,
    options: SortOptions,
    writer: &mut Writer<'_>,
) -> Result<Next, Refusal> {
    let SortOptions { skip, limit, gets, store, .. } = options;
    let (skip, limit) = (usize::try_from(skip).unwrap_or(0), usize::try_from(limit));
    let elements = elements.into_iter().skip(skip).take(limit.unwrap_or(usize::MAX));
    if gets.is_empty() {
        return answer(store, elements.map(Some).collect(), writer);
    }
    look_up(gets, elements.collect(), writer, |_, found, writer| answer(store, found, writer))
}

fn order(
    options: &SortOptions,
    elements: Vec<Vec<u8>>,
    weights: Found,
) -> Result<Vec<Vec<u8>>, Refusal> {
    let direct =
        |ordering: Ordering| if options.is_descending { ordering.reverse() } else { ordering };
    if options.is_alpha {
        let mut both: Vec<_> = weights.into_iter().zip(elements).collect();
        // The sort is stable.
        both.sort_by(|(one, _), (other, _)| direct(one.cmp(other)));
        return Ok(both.into_iter().map(|(_, element)| element).collect());
    }
    let number = |weight: Option<Vec<u8>>| match weight {
        None => Ok(0.0),
        // Adding zero turns -0 into 0.
        Some(text) => parse_float(&text)
            .map(|number| number + 0.0)
            .ok_or(Refusal::text("ERR One or more scores can't be converted into double")),
    };
    let weights: Result<Vec<f64>, Refusal> = weights.into_iter().map(number).collect();
    let mut both: Vec<_> = weights?.into_iter().zip(elements).collect();
    both.sort_by(|(one, a), (other, b)| direct(one.total_cmp(other).then_with(|| a.cmp(b))));
    Ok(both.into_iter().map(|(_, element)| element).collect())
}

fn answer(store: Option<KeyRef>, found: Found, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
    let Some(key) = store else {
        writer.array(found.len());
        found.into_iter().for_each(|value| writer.optional(value));
        return Ok(Next::Answered);
    };
    let values = found.into_iter().map(Option::unwrap_or_default).collect();
    Ok(key.store(Operation::List(ListOperation::Replace { values }), ChangeKind::SortStore))
}
