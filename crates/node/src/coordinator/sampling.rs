//! Samples single-owner reads for background read repair.

use api::{Bytes, Call, Operation, ZsetOperation as Z};
use cells::Keyspace;
use cells::types::Item;
use codec::Coded as _;
use replica::column_hash;

use crate::calls::read_plan::keys_of;
use crate::config::ReadRepair;
use crate::context::Context;
use crate::effect::{Effect, SampledRead};
use crate::execute::execute;
use crate::fallbacks::ReplicaKind;
use crate::ledger::sample::{Question, Sample};
use crate::primaries::Primaries;

/// The share of reads that is sampled is counted in thousandths.
const THOUSAND: u32 = 1_000;

/// A read of more elements counts as one of the whole key.
const ELEMENTS_COUNT_MAX: usize = 256;

/// The most samples of one transaction.
const DEFERRED_COUNT_MAX: usize = 16;

/// Chooses the single-owner reads that are compared with the other owners in the background.
#[derive(Debug)]
pub(crate) struct Sampler {
    /// The credit towards the next sample, and how much that takes, in thousandths.
    credit: u32,
    price: u32,
    /// Varies the price: every hundredth read could always be the same step of a client's loop.
    rng: fastrand::Rng,
    deferred: Vec<SampledRead>,
}

impl Default for Sampler {
    fn default() -> Self {
        Self { credit: 0, price: THOUSAND, rng: fastrand::Rng::with_seed(1), deferred: Vec::new() }
    }
}

impl Sampler {
    /// Counts a read, and returns whether it is sampled.
    #[inline]
    fn is_sampled(&mut self, part: u32) -> bool {
        self.credit += part.min(THOUSAND);
        let is_sampled = self.credit >= self.price;
        if is_sampled {
            self.credit -= self.price;
            let spread = THOUSAND.saturating_sub(part) / 2;
            self.price = self.rng.u32(THOUSAND - spread..=THOUSAND + spread);
        }
        is_sampled
    }

    /// Triggers read repair for a single-owner read, if it is sampled.
    #[inline]
    pub(super) fn sample<B: Bytes>(&mut self, cx: &mut Context, shard: u16, call: &Call<B>) {
        if self.is_sampled(sampled_part(cx)) {
            let read = read_of(cx, shard, &B::owned(call));
            cx.effects.extend(read.map(Effect::ReadSampled));
        }
    }

    /// The same inside a transaction, of whose writes no clock may tell before its end.
    #[inline]
    pub(super) fn sample_later<B: Bytes>(&mut self, cx: &Context, shard: u16, call: &Call<B>) {
        if self.is_sampled(sampled_part(cx)) && self.deferred.len() < DEFERRED_COUNT_MAX {
            self.deferred.extend(read_of(cx, shard, &B::owned(call)));
        }
    }

    #[inline]
    pub(super) fn end_transaction(&mut self, cx: &mut Context) {
        while let Some(read) = self.deferred.pop() {
            cx.emit(Effect::ReadSampled(read));
        }
    }
}

/// What a call reads; `None` if there is nothing to compare. A transaction is sampled by its calls.
#[cold]
fn read_of(cx: &Context, shard: u16, call: &Call) -> Option<SampledRead> {
    if cx.topology.is_sole_owner(shard) || call.keyspace == Keyspace::OWN {
        return None;
    }
    if matches!(call.operation, Operation::Atomic { .. } | Operation::Commands(_)) {
        return None;
    }
    let mut elements = Vec::new();
    // A rank depends on more than its member, and an operand is read for its size too.
    if !matches!(call.operation, Operation::Zset(Z::Rank { .. } | Z::Operand { .. })) {
        call.operation.visit_items(|item| {
            elements.push(hash_of(item));
            elements.len() <= ELEMENTS_COUNT_MAX
        });
    }
    if elements.len() > ELEMENTS_COUNT_MAX {
        elements.clear();
    }
    let keys = keys_of(call)?.into_iter().map(|key| (key.keyspace, key.key.into())).collect();
    let is_partial = elements.is_empty() && reads_a_part(&call.operation);
    Some(SampledRead { shard, keys, elements, partial: is_partial.then(|| call.clone().into()) })
}

const fn reads_a_part(operation: &Operation) -> bool {
    use Operation as O;
    matches!(
        operation,
        O::Zset(_)
            | O::List(_)
            | O::Stream(_)
            | O::String(_)
            | O::Json(_)
            | O::Page { .. }
            | O::MapCount
            | O::SetCount
            | O::Exists
            | O::Type
    )
}

/// Notes the answer to a sampled read of a part of its key.
pub(crate) fn question_of(
    cx: &mut Context,
    primaries: &Primaries,
    read: &mut SampledRead,
) -> Option<Question> {
    let call = read.partial.take()?;
    answer_to(cx, primaries, read.shard, &call).map(|answer| Question { call, answer })
}

/// Ends a sample whose missed writes have arrived. It was fresh if they do not change its answer.
pub(crate) fn ask_again(cx: &mut Context, primaries: &Primaries, mut sample: Sample) {
    if let Some(Question { call, answer }) = &sample.question
        && answer_to(cx, primaries, sample.shard, call) == Some(*answer)
    {
        sample.missed = None;
    }
    sample.end(cx);
}

/// The hash of what a read returns now.
fn answer_to(cx: &mut Context, primaries: &Primaries, shard: u16, call: &Call) -> Option<u64> {
    if !cx.serves(shard) || cx.has_unfinished_writes() {
        return None;
    }
    // No client has looked the key up.
    let lookups = cx.cache.lookups;
    let executed = execute(cx, primaries, (shard, ReplicaKind::Owned), call);
    cx.cache.lookups = lookups;
    let (outcome, ops) = executed.ok()?;
    assert!(ops.is_empty(), "a read mints nothing");
    Some(xxhash_rust::xxh3::xxh3_64(&outcome.to_bytes()))
}

fn hash_of(item: Item<'_>) -> u32 {
    let mut column = Vec::new();
    item.put_column(&mut column);
    column_hash(&column)
}

/// The share of single-owner reads that is sampled, in thousandths.
const fn sampled_part(cx: &Context) -> u32 {
    match cx.config.coordination.read_repair {
        ReadRepair::Off => 0,
        _ => cx.config.coordination.read_repair_per_mille,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sampler_matches_the_requested_rate_in_every_step_of_a_loop() {
        for (part, expected) in [(0, 0), (10, 2_500), (100, 25_000), (THOUSAND, 250_000_usize)] {
            let (mut sampler, mut by_step) = (Sampler::default(), [0_usize; 4]);
            (0..1_000_000).for_each(|at| by_step[at % 4] += usize::from(sampler.is_sampled(part)));
            let is_near = |count: &usize| count.abs_diff(expected) <= expected / 20;
            assert!(by_step.iter().all(is_near), "{part}: {by_step:?}");
        }
    }
}
