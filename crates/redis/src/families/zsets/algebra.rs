//! Unions, intersections and differences of sorted sets, which may be in different shards. A plain
//! set counts as a sorted set whose scores are all 1.

use std::collections::BTreeMap;

use api::{ChangeKind, Operation, Outcome, Score, ZsetOperation};

use super::ranges::replace;
use super::{Shown, write_members};
use crate::args::{KeysAndRest, counted_keys, keyword, lowercase, next_arg, parse_float};
use crate::command::Flag;
use crate::continuation::Then;
use crate::families::set_algebra::{Algebra, parse_limit_option, read_inputs};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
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

/// The `AGGREGATE` option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

/// A parsed command.
struct Plan {
    algebra: Algebra,
    weights: Vec<f64>,
    aggregate: Aggregate,
    shown: Shown,
}

const READ_ALL: Operation = Operation::Zset(ZsetOperation::All);

/// Members and scores.
type Members = Vec<(Vec<u8>, Score)>;

impl Aggregate {
    fn join(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Sum => number(left + right),
            Self::Min => left.min(right),
            Self::Max => left.max(right),
        }
    }
}

/// Maps NaN (from opposite infinities, or zero times infinity) to 0.
const fn number(value: f64) -> f64 {
    if value.is_nan() { 0.0 } else { value }
}

impl Plan {
    /// Parses the options after the keys.
    fn parse(
        request: &Request<'_, '_>,
        algebra: Algebra,
        keys_count: usize,
        mut args: &[&[u8]],
    ) -> Result<Self, Refusal> {
        let (weights, aggregate) = (vec![1.0; keys_count], Aggregate::Sum);
        let mut plan = Self { algebra, weights, aggregate, shown: Shown::Members };
        let weighs = algebra != Algebra::Difference;
        while let Some(word) = args.split_off_first() {
            match lowercase(word).as_slice() {
                b"weights" if weighs => {
                    let weights = args.split_off(..keys_count).ok_or(Refusal::Syntax)?;
                    let weights: Option<_> = weights.iter().copied().map(parse_float).collect();
                    plan.weights =
                        weights.ok_or(Refusal::text("ERR weight value is not a float"))?;
                }
                b"aggregate" if weighs => {
                    let all =
                        [("sum", Aggregate::Sum), ("min", Aggregate::Min), ("max", Aggregate::Max)];
                    plan.aggregate = keyword(next_arg(&mut args)?, &all).ok_or(Refusal::Syntax)?;
                }
                b"withscores" if !request.command.flags.contains(&Flag::Write) => {
                    plan.shown = Shown::WithScores;
                }
                _ => return Err(Refusal::Syntax),
            }
        }
        Ok(plan)
    }

    /// Combines the inputs, sorted by score and member.
    fn combine(&self, outcomes: &[Outcome]) -> Result<Members, Refusal> {
        let mut result: Option<BTreeMap<&[u8], f64>> = None;
        let mut inputs = Vec::new();
        for (outcome, weight) in outcomes.iter().zip(&self.weights) {
            let Outcome::Scored(members) = outcome else { return Err(unexpected_outcome()) };
            inputs.push((members, weight));
        }
        // Sums with infinities depend on their order, and Redis begins with the smallest set.
        if self.algebra != Algebra::Difference {
            inputs.sort_by_key(|(members, _)| members.len());
        }
        for (members, weight) in inputs {
            // Redis's intersection aggregates a NaN product before mapping it to 0.
            let is_raw = self.algebra == Algebra::Intersection && result.is_some();
            let weighed = |(_, score): &(Vec<u8>, Score)| {
                if is_raw { score.get() * weight } else { number(score.get() * weight) }
            };
            let set: BTreeMap<&[u8], f64> =
                members.iter().map(|one| (one.0.as_slice(), weighed(one))).collect();
            result = Some(match result {
                None => set,
                Some(before) => self.join(before, set),
            });
        }
        let scored = result.unwrap_or_default().into_iter();
        let mut members: Members = scored
            .filter_map(|(member, score)| Some((member.to_vec(), Score::new(score)?)))
            .collect();
        members.sort_by(|left, right| (left.1, &left.0).cmp(&(right.1, &right.0)));
        Ok(members)
    }

    fn join<'m>(
        &self,
        mut before: BTreeMap<&'m [u8], f64>,
        set: BTreeMap<&'m [u8], f64>,
    ) -> BTreeMap<&'m [u8], f64> {
        match self.algebra {
            Algebra::Difference => set.keys().for_each(|member| _ = before.remove(member)),
            Algebra::Intersection => before.retain(|member, score| match set.get(member) {
                Some(other) => {
                    *score = self.aggregate.join(*score, *other);
                    true
                }
                None => false,
            }),
            Algebra::Union => {
                for (member, other) in set {
                    let join = |score: &mut f64| *score = self.aggregate.join(*score, other);
                    before.entry(member).and_modify(join).or_insert(other);
                }
            }
        }
        before
    }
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
    let then = Then::write(move |outcomes, writer| {
        write_members(&plan.combine(outcomes)?, plan.shown, writer);
        Ok(())
    });
    read_inputs(request, keys, &READ_ALL, then)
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
    let then = Then::next(move |outcomes, _| {
        let members = plan.combine(outcomes)?;
        Ok(replace(target, name, members.into_iter().map(|(member, score)| (score, member))))
    });
    read_inputs(request, keys, &READ_ALL, then)
}

fn zintercard(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (keys, words) = keys_of(request, request.args_after_name())?;
    let limit = parse_limit_option(words)?;
    let plan = Plan::parse(request, Algebra::Intersection, keys.len(), &[])?;
    let then = Then::write(move |outcomes, writer| {
        writer.count(plan.combine(outcomes)?.len().min(limit));
        Ok(())
    });
    read_inputs(request, keys, &READ_ALL, then)
}
