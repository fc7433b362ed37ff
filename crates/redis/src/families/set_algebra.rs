//! Unions, intersections and differences of sets, which may be in different shards.

use api::{ChangeKind, Operation};

use super::combining::{Algebra, Combination};
use crate::args::{counted_keys, is_keyword, parse_limit};
use crate::continuation::Next;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::row::{GROW, READ, Row, row};
use crate::step::Step;
use crate::whole_value::KeyRef;

/// A row of the commands that return a set.
const fn answering(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -2, since, summary)
        .flags(READ)
        .keys(Keys::rest(1, &["RO", "access"]))
        .tips(&["nondeterministic_output_order"])
}

/// A row of the commands that store a set.
const fn storing(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -3, since, summary)
        .flags(GROW)
        .key(&["OW", "update"])
        .keys(Keys::rest(2, &["RO", "access"]))
}

pub(crate) const COMMANDS: &[Row] = &[
    answering("sinter", "1.0.0", "Intersect multiple sets")
        .run(|request| answer(request, Algebra::Intersection)),
    answering("sunion", "1.0.0", "Add multiple sets")
        .run(|request| answer(request, Algebra::Union)),
    answering("sdiff", "1.0.0", "Subtract multiple sets")
        .run(|request| answer(request, Algebra::Difference)),
    row(
        "sintercard",
        -3,
        "7.0.0",
        "Intersect multiple sets and return the cardinality of the result",
    )
    .flags(READ)
    .keys(Keys::counted(1, &["RO", "access"]))
    .run(sintercard),
    storing("sinterstore", "1.0.0", "Intersect multiple sets and store the resulting set in a key")
        .run(|request| store(request, Algebra::Intersection)),
    storing("sunionstore", "1.0.0", "Add multiple sets and store the resulting set in a key")
        .run(|request| store(request, Algebra::Union)),
    storing("sdiffstore", "1.0.0", "Subtract multiple sets and store the resulting set in a key")
        .run(|request| store(request, Algebra::Difference)),
];

fn answer(request: &Request<'_, '_>, algebra: Algebra) -> Result<Step, Refusal> {
    Combination::of_sets(algebra).run(request, request.args_after_name(), |result, writer| {
        writer.set(result.len());
        result.keys().for_each(|member| writer.bulk(member));
        Next::Answered
    })
}

fn store(request: &Request<'_, '_>, algebra: Algebra) -> Result<Step, Refusal> {
    let ([target], keys) = request.split_args();
    let target = KeyRef::of(request, target);
    let name = match algebra {
        Algebra::Union => ChangeKind::SetUnion,
        Algebra::Intersection => ChangeKind::SetIntersection,
        Algebra::Difference => ChangeKind::SetDifference,
    };
    Combination::of_sets(algebra).run(request, keys, move |result, _| {
        target.store(Operation::SetReplace { members: result.into_keys().collect() }, name)
    })
}

fn sintercard(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let least = Refusal::text("ERR numkeys should be greater than 0");
    let most = Refusal::text("ERR Number of keys can't be greater than number of args");
    let args = request.args_after_name();
    let (keys, words) = counted_keys(args, [least.clone(), least, most])?;
    count(request, Combination::of_sets(Algebra::Intersection), keys, words)
}

/// Answers with the size of a result, up to the limit that `options` give.
pub(super) fn count(
    request: &Request<'_, '_>,
    how: Combination,
    keys: &[&[u8]],
    options: &[&[u8]],
) -> Result<Step, Refusal> {
    let limit = parse_limit_option(options)?;
    how.run(request, keys, move |result, writer| {
        writer.count(result.len().min(limit));
        Next::Answered
    })
}

/// Parses `LIMIT n`, where 0 means no limit. The last occurrence wins.
fn parse_limit_option(words: &[&[u8]]) -> Result<usize, Refusal> {
    let (pairs, []) = words.as_chunks::<2>() else {
        return Err(Refusal::Syntax);
    };
    let mut limit = u64::MAX;
    for [word, value] in pairs {
        if !is_keyword(word, "limit") {
            return Err(Refusal::Syntax);
        }
        limit = parse_limit(value, "ERR LIMIT can't be negative")?;
    }
    Ok(usize::try_from(limit).unwrap_or(usize::MAX))
}
