//! Unions, intersections and differences of sorted sets, which may be in different shards. A plain
//! set counts as a sorted set whose scores are all 1.

use api::{ChangeKind, Score};

use super::ranges::replace;
use crate::args::{KeysAndRest, counted_keys, keyword, lowercase, next_arg, parse_float};
use crate::command::Flag;
use crate::continuation::Next;
use crate::families::combining::{Aggregate, Algebra, Combination, Combined};
use crate::families::set_algebra::count;
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{Shown, write_members};
use crate::request::Request;
use crate::row::{GROW, READ, Row, row};
use crate::step::Step;
use crate::whole_value::KeyRef;

/// A row of the commands that return their result.
const fn answering(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -3, since, summary).flags(READ).keys(Keys::counted(1, &["RO", "access"]))
}

/// A row of the commands that store their result.
const fn storing(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -4, since, summary)
        .flags(GROW)
        .key(&["OW", "update"])
        .keys(Keys::counted(2, &["RO", "access"]))
}

pub(crate) const COMMANDS: &[Row] = &[
    answering("zunion", "6.2.0", "Add multiple sorted sets")
        .run(|request| answer(request, Algebra::Union)),
    answering("zinter", "6.2.0", "Intersect multiple sorted sets")
        .run(|request| answer(request, Algebra::Intersection)),
    answering("zdiff", "6.2.0", "Subtract multiple sorted sets")
        .run(|request| answer(request, Algebra::Difference)),
    answering(
        "zintercard",
        "7.0.0",
        "Intersect multiple sorted sets and return the cardinality of the result",
    )
    .run(zintercard),
    storing(
        "zunionstore",
        "2.0.0",
        "Add multiple sorted sets and store the resulting sorted set in a new key",
    )
    .run(|request| store(request, Algebra::Union)),
    storing(
        "zinterstore",
        "2.0.0",
        "Intersect multiple sorted sets and store the resulting sorted set in a new key",
    )
    .run(|request| store(request, Algebra::Intersection)),
    storing(
        "zdiffstore",
        "6.2.0",
        "Subtract multiple sorted sets and store the resulting sorted set in a new key",
    )
    .run(|request| store(request, Algebra::Difference)),
];

/// A parsed command.
struct Plan {
    how: Combination,
    shown: Shown,
}

impl Plan {
    /// Parses the options after the keys.
    fn parse(
        request: &Request<'_, '_>,
        algebra: Algebra,
        keys_count: usize,
        mut args: &[&[u8]],
    ) -> Result<Self, Refusal> {
        let mut plan = Self { how: Combination::of_sorted_sets(algebra), shown: Shown::Members };
        let weighs = algebra != Algebra::Difference;
        while let Some(word) = args.split_off_first() {
            match lowercase(word).as_slice() {
                b"weights" if weighs => {
                    let weights = args.split_off(..keys_count).ok_or(Refusal::Syntax)?;
                    let weights: Option<_> = weights.iter().copied().map(parse_float).collect();
                    plan.how.weights =
                        weights.ok_or(Refusal::text("ERR weight value is not a float"))?;
                }
                b"aggregate" if weighs => {
                    let all =
                        [("sum", Aggregate::Sum), ("min", Aggregate::Min), ("max", Aggregate::Max)];
                    plan.how.aggregate =
                        keyword(next_arg(&mut args)?, &all).ok_or(Refusal::Syntax)?;
                }
                b"withscores" if !request.command.flags.contains(&Flag::Write) => {
                    plan.shown = Shown::WithScores;
                }
                _ => return Err(Refusal::Syntax),
            }
        }
        Ok(plan)
    }
}

fn by_name(result: Combined) -> impl Iterator<Item = (Vec<u8>, Score)> {
    result.into_iter().filter_map(|(member, score)| Some((member, Score::new(score)?)))
}

/// Sorts a result by score and member.
fn by_score(result: Combined) -> Vec<(Vec<u8>, Score)> {
    let mut members = Vec::from_iter(by_name(result));
    members.sort_by_key(|(_, score)| *score);
    members
}

/// Splits the keys from the remaining arguments.
fn keys_of<'a>(
    request: &Request<'_, '_>,
    args: &'a [&'a [u8]],
) -> Result<KeysAndRest<'a>, Refusal> {
    let name = request.command.name;
    let least = format!("ERR at least 1 input key is needed for '{name}' command");
    counted_keys(args, [Refusal::NotAnInteger, Refusal::owned(least), Refusal::Syntax])
}

fn answer(request: &Request<'_, '_>, algebra: Algebra) -> Result<Step, Refusal> {
    let (keys, words) = keys_of(request, request.args_after_name())?;
    let plan = Plan::parse(request, algebra, keys.len(), words)?;
    plan.how.run(request, keys, move |result, writer| {
        write_members(&by_score(result), plan.shown, writer);
        Next::Answered
    })
}

fn store(request: &Request<'_, '_>, algebra: Algebra) -> Result<Step, Refusal> {
    let ([target], args) = request.split_args();
    let (keys, words) = keys_of(request, args)?;
    let plan = Plan::parse(request, algebra, keys.len(), words)?;
    let target = KeyRef::of(request, target);
    let name = match algebra {
        Algebra::Union => ChangeKind::ZsetUnion,
        Algebra::Intersection => ChangeKind::ZsetIntersection,
        Algebra::Difference => ChangeKind::ZsetDifference,
    };
    plan.how.run(request, keys, move |result, _| {
        replace(target, name, by_name(result).map(|(member, score)| (score, member)))
    })
}

fn zintercard(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (keys, words) = keys_of(request, request.args_after_name())?;
    count(request, Combination::of_sorted_sets(Algebra::Intersection), keys, words)
}
