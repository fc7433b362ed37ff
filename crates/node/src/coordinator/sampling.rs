//! Samples single-owner reads for background read repair.

use api::Call;
use cells::KeyAddress;

use crate::calls::read_plan::keys_of;
use crate::config::ReadRepair;
use crate::context::Context;
use crate::effect::Effect;

/// The share of reads that is sampled is counted in thousandths.
const THOUSAND: u32 = 1_000;

/// Chooses the single-owner reads that are compared with the other owners in the background.
#[derive(Debug)]
pub(crate) struct Sampler {
    /// The credit towards the next sample, and how much that takes, in thousandths.
    credit: u32,
    price: u32,
    /// Varies the price: every hundredth read could always be the same step of a client's loop.
    rng: fastrand::Rng,
}

impl Default for Sampler {
    fn default() -> Self {
        Self { credit: 0, price: THOUSAND, rng: fastrand::Rng::with_seed(1) }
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

    /// Like [`Self::sample`], for a read that has run in place.
    #[inline]
    pub(super) fn sample_key(&mut self, cx: &mut Context, shard: u16, key: KeyAddress<'_>) {
        if self.is_sampled(sampled_part(cx)) && !cx.topology.is_sole_owner(shard) {
            cx.emit(Effect::ReadSampled { shard, keys: vec![(key.keyspace, key.key.into())] });
        }
    }

    /// Triggers read repair for a single-owner read, if it is sampled.
    pub(super) fn sample(&mut self, cx: &mut Context, shard: u16, call: &Call) {
        if !call.operation.is_write()
            && self.is_sampled(sampled_part(cx))
            && let Some(keys) = keys_of(call)
        {
            let keys = keys.into_iter().map(|key| (key.keyspace, key.key.into())).collect();
            cx.emit(Effect::ReadSampled { shard, keys });
        }
    }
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
