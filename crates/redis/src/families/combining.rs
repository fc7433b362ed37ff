//! Computes unions, intersections and differences, of sets and of sorted sets.
//!
//! The first round reads the small inputs, and the sizes of the others. Each of those takes a
//! further round, which looks up only the members that the result still has, if they are few. So an
//! intersection costs what its smallest input has, and a difference what its first has.

use std::borrow::Cow;
use std::collections::BTreeMap;

use api::{CallError, OperandPart, Operation, Outcome, Score, ZsetOperation};
use resp::Writer;
use sorted::CompactSort as _;

use crate::args::owned;
use crate::continuation::{Next, Then, on_each};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::step::Step;

/// Reading so many members is cheaper than a round between two nodes.
const SMALL_COUNT_MAX: u64 = 64;

/// Looking a member up costs about as much as reading so many in order.
const LOOKUP_COST: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algebra {
    Union,
    Intersection,
    Difference,
}

/// The `AGGREGATE` option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregate {
    Sum,
    Min,
    Max,
}

/// How inputs are combined.
pub(super) struct Combination {
    pub(super) algebra: Algebra,
    /// Sorted sets are of the wrong type.
    pub(super) is_plain: bool,
    /// One for each input, or none.
    pub(super) weights: Vec<f64>,
    pub(super) aggregate: Aggregate,
}

/// A result: members with their scores.
pub(super) type Combined = BTreeMap<Vec<u8>, f64>;

type Scored = [(Vec<u8>, Score)];

struct Input<'a> {
    key: Vec<u8>,
    weight: f64,
    count: usize,
    /// `None` if the first round has only counted them.
    members: Option<Cow<'a, Scored>>,
}

/// A combination between its rounds.
struct Progress<Finish> {
    how: Combination,
    /// `None` before the first input.
    result: Option<Combined>,
    /// How many more members may be read or looked up.
    allowance: usize,
    finish: Finish,
}

impl Combination {
    pub(super) const fn of_sets(algebra: Algebra) -> Self {
        Self { algebra, is_plain: true, weights: Vec::new(), aggregate: Aggregate::Sum }
    }

    pub(super) fn of_sorted_sets(algebra: Algebra) -> Self {
        Self { is_plain: false, ..Self::of_sets(algebra) }
    }

    /// Combines some keys, and has `finish` answer with the result or store it.
    pub(super) fn run(
        self,
        request: &Request<'_, '_>,
        keys: &[&[u8]],
        finish: impl FnOnce(Combined, &mut Writer<'_>) -> Next + 'static,
    ) -> Result<Step, Refusal> {
        let count_max = if self.algebra == Algebra::Union { u64::MAX } else { SMALL_COUNT_MAX };
        let reads = on_each(keys, &self.read(OperandPart::AllUpTo(count_max)));
        let allowance = request.view.command_elements_max;
        let keys = owned(keys);
        let then = Then::next(move |outcomes, writer| {
            let mut inputs = self.inputs(keys, outcomes)?.into_iter().peekable();
            let mut progress = Progress { how: self, result: None, allowance, finish };
            while let Some(input) = inputs.next_if(|input| input.members.is_some()) {
                progress.take_small(input)?;
            }
            progress.go_on(Vec::from_iter(inputs.map(Input::into_owned)).into_iter(), writer)
        });
        request.run_round(reads, then)
    }

    const fn read(&self, part: OperandPart) -> Operation {
        Operation::Zset(ZsetOperation::Operand { is_plain: self.is_plain, part })
    }

    /// What the first round has found, in the order in which it is combined.
    fn inputs<'a>(
        &self,
        keys: Vec<Vec<u8>>,
        outcomes: &'a [Outcome],
    ) -> Result<Vec<Input<'a>>, Refusal> {
        let mut inputs = Vec::with_capacity(keys.len());
        for (key, outcome) in keys.into_iter().zip(outcomes) {
            let weight = self.weights.get(inputs.len()).copied().unwrap_or(1.0);
            let (count, members) = match outcome {
                Outcome::Scored(members) => (members.len(), Some(members.into())),
                Outcome::Integer(count) => (usize::try_from(*count).unwrap_or(usize::MAX), None),
                _ => return Err(unexpected_outcome()),
            };
            inputs.push(Input { key, weight, count, members });
        }
        // Even a union begins with the smallest, as in Redis: sums with infinities depend on that.
        if self.algebra != Algebra::Difference {
            inputs.compact_sort_by_key(|input| input.count);
        }
        Ok(inputs)
    }
}

impl Input<'_> {
    fn into_owned(self) -> Input<'static> {
        let Self { key, weight, count, members } = self;
        Input { key, weight, count, members: members.map(|all| all.into_owned().into()) }
    }
}

impl<Finish: FnOnce(Combined, &mut Writer<'_>) -> Next + 'static> Progress<Finish> {
    /// Combines inputs up to the next that needs a round.
    fn go_on(
        mut self,
        mut inputs: std::vec::IntoIter<Input<'static>>,
        writer: &mut Writer<'_>,
    ) -> Result<Next, Refusal> {
        while let Some(input) = inputs.next() {
            if input.members.is_some() {
                self.take_small(input)?;
                continue;
            }
            // No union gets here, so the result can only shrink.
            let (count, part) = match &self.result {
                Some(result) if result.is_empty() => break,
                Some(result) if result.len() * LOOKUP_COST < input.count => {
                    (result.len(), OperandPart::Among(result.keys().cloned().collect()))
                }
                _ => (input.count, OperandPart::AllUpTo(u64::MAX)),
            };
            self.spend(count)?;
            let read = self.how.read(part);
            let then = Then::next(move |outcomes, writer| {
                let [Outcome::Scored(members)] = outcomes else { return Err(unexpected_outcome()) };
                self.join(members, input.weight);
                self.go_on(inputs, writer)
            });
            return Ok(Next::one(input.key, read, then));
        }
        Ok((self.finish)(self.result.unwrap_or_default(), writer))
    }

    fn take_small(&mut self, input: Input<'_>) -> Result<(), CallError> {
        self.spend(input.count)?;
        self.join(&input.members.unwrap_or_default(), input.weight);
        Ok(())
    }

    fn spend(&mut self, count: usize) -> Result<(), CallError> {
        self.allowance = self.allowance.checked_sub(count).ok_or(CallError::TooManyElements)?;
        Ok(())
    }

    fn join(&mut self, members: &Scored, weight: f64) {
        let Combination { algebra, aggregate, .. } = self.how;
        let weighed = members.iter().map(|(member, score)| (member, score.get() * weight));
        let Some(result) = &mut self.result else {
            let first = weighed.map(|(member, score)| (member.clone(), number(score)));
            self.result = Some(tree_of(first.collect()));
            return;
        };
        match algebra {
            Algebra::Difference => weighed.for_each(|(member, _)| _ = result.remove(member)),
            Algebra::Intersection => {
                let common = weighed.filter_map(|(member, score)| {
                    let (member, before) = result.remove_entry(member)?;
                    // Here Redis aggregates a product that is NaN before it maps that to 0.
                    Some((member, aggregate.join(before, score)))
                });
                *result = tree_of(common.collect());
            }
            Algebra::Union => {
                for (member, score) in weighed {
                    let join = |before: &mut f64| *before = aggregate.join(*before, number(score));
                    result.entry(member.clone()).and_modify(join).or_insert(number(score));
                }
            }
        }
    }
}

/// Outside of [`Progress`], which is generic: each place that collects a B-tree compiles a sort.
fn tree_of(members: Vec<(Vec<u8>, f64)>) -> Combined {
    Combined::from_iter(members)
}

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
