//! Samples single-owner reads for background read repair.

use api::Call;

use super::read_plan::keys_of;
use crate::config::ReadRepair;
use crate::context::Context;
use crate::effect::Effect;

/// The share of reads that is sampled is counted in thousandths.
const THOUSAND: u32 = 1_000;

/// Chooses the single-owner reads that are compared with the other owners in the background.
#[derive(Debug, Default)]
pub(crate) struct Sampler {
    /// The credit towards the next sample, in thousandths.
    sample: u32,
}

impl Sampler {
    /// Returns whether a read is due for sampling, and counts it only if it is not.
    fn count(&mut self, part: u32) -> bool {
        let counted = self.sample + part.min(THOUSAND);
        let is_next = counted >= THOUSAND;
        if !is_next {
            self.sample = counted;
        }
        is_next
    }

    /// Counts a read, and returns whether it is sampled.
    fn is_sampled(&mut self, part: u32) -> bool {
        let is_sampled = self.count(part);
        if is_sampled {
            self.sample = self.sample + part.min(THOUSAND) - THOUSAND;
        }
        is_sampled
    }

    /// Counts a single-owner read, unless it is due for sampling: then it is left to
    /// [`Self::sample`].
    pub(super) fn is_sampled_next(&mut self, cx: &Context, shard: u16) -> bool {
        let part = sampled_part(cx);
        part > 0 && !cx.topology.others(shard).is_empty() && self.count(part)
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
    fn the_sampler_matches_the_requested_rate() {
        for (part, expected) in [(0, 0), (1, 10), (100, 1_000), (THOUSAND, 10_000)] {
            let mut sampler = Sampler::default();
            let sampled = (0..10_000).filter(|_| sampler.is_sampled(part)).count();
            assert_eq!(sampled, expected);
        }
    }
}
