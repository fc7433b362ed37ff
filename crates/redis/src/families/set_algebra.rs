//! Unions, intersections and differences of sets, which may be in different shards.

use std::collections::BTreeSet;

use api::{CallError, ChangeKind, Operation, Outcome};

use crate::args::{counted_keys, is_keyword, parse_limit};
use crate::continuation::{Then, on_each};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{GROW, READ, Row, row};
use crate::step::Step;
use crate::whole_value::KeyRef;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algebra {
    Union,
    Intersection,
    Difference,
}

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

impl Algebra {
    fn combine(self, outcomes: &[Outcome]) -> Result<BTreeSet<&[u8]>, Refusal> {
        let mut sets = outcomes.iter().map(|outcome| match outcome {
            Outcome::Values(members) => Ok(members),
            _ => Err(unexpected_outcome()),
        });
        let first = sets.next().ok_or_else(unexpected_outcome)??;
        let mut result: BTreeSet<&[u8]> = first.iter().map(Vec::as_slice).collect();
        for set in sets {
            let set = set?.iter().map(Vec::as_slice);
            match self {
                Self::Union => result.extend(set),
                Self::Difference => set.for_each(|member| _ = result.remove(member)),
                Self::Intersection => {
                    let other: BTreeSet<&[u8]> = set.collect();
                    result.retain(|member| other.contains(member));
                }
            }
        }
        Ok(result)
    }
}

/// Reads the inputs of a set operation, and refuses it if they are too large together.
pub(crate) fn read_inputs(
    request: &Request<'_, '_>,
    keys: &[&[u8]],
    read: &Operation,
    then: Then,
) -> Result<Step, Refusal> {
    let count_max = request.view.command_elements_max;
    let is_last = then.is_last();
    let checked = move |outcomes: &[Outcome], writer: &mut resp::Writer<'_>| {
        let counts = outcomes.iter().map(|outcome| match outcome {
            Outcome::Values(members) => members.len(),
            Outcome::Scored(members) => members.len(),
            _ => 0,
        });
        if counts.sum::<usize>() > count_max {
            return Err(CallError::TooManyElements.into());
        }
        then.run(outcomes, writer)
    };
    let then = match is_last {
        true => Then::write(|outcomes, writer| checked(outcomes, writer).map(drop)),
        false => Then::next(checked),
    };
    request.run_round(on_each(keys, read), then)
}

fn answer(request: &Request<'_, '_>, algebra: Algebra) -> Result<Step, Refusal> {
    let keys = request.args_after_name();
    let then = Then::write(move |outcomes, writer| {
        let result = algebra.combine(outcomes)?;
        writer.set(result.len());
        result.iter().for_each(|member| writer.bulk(member));
        Ok(())
    });
    read_inputs(request, keys, &Operation::SetMembers, then)
}

fn store(request: &Request<'_, '_>, algebra: Algebra) -> Result<Step, Refusal> {
    let ([target], keys) = request.split_args();
    let target = KeyRef::of(request, target);
    let name = match algebra {
        Algebra::Union => ChangeKind::SetUnion,
        Algebra::Intersection => ChangeKind::SetIntersection,
        Algebra::Difference => ChangeKind::SetDifference,
    };
    let then = Then::next(move |outcomes, _| {
        let result = algebra.combine(outcomes)?;
        let members = result.into_iter().map(<[u8]>::to_vec).collect();
        Ok(target.store(Operation::SetReplace { members }, name))
    });
    read_inputs(request, keys, &Operation::SetMembers, then)
}

fn sintercard(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let least = Refusal::text("ERR numkeys should be greater than 0");
    let most = Refusal::text("ERR Number of keys can't be greater than number of args");
    let args = request.args_after_name();
    let (keys, words) = counted_keys(args, [least.clone(), least, most])?;
    let limit = parse_limit_option(words)?;
    let then = Then::write(move |outcomes, writer| {
        let count = Algebra::Intersection.combine(outcomes)?.len();
        writer.count(count.min(limit));
        Ok(())
    });
    read_inputs(request, keys, &Operation::SetMembers, then)
}

/// Parses `LIMIT n`, where 0 means no limit. The last occurrence wins.
pub(crate) fn parse_limit_option(words: &[&[u8]]) -> Result<usize, Refusal> {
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
