//! The local health multiplier, which slows probing when this node may be the faulty one.
//!
//! Lifeguard, section IV-A: if a node misses many answers, it is more likely slow itself than its
//! peers are down. The score counts recent signs of that, and lengthens probe times.

use crate::ids::Millis;

/// The worst score. Probe intervals and timeouts are multiplied by the score plus one.
const SCORE_MAX: u32 = 8;

#[derive(Debug, Default)]
pub(crate) struct Health {
    score: u32,
}

impl Health {
    /// A probe was answered in time.
    pub(crate) const fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// A probe failed that even the relays did not answer for, a claim had to be refuted, or this
    /// node slept past its deadlines.
    pub(crate) fn worsen(&mut self) {
        self.score = (self.score + 1).min(SCORE_MAX);
    }

    pub(crate) fn stretch(&self, span: Millis) -> Millis {
        span.times(u64::from(self.score) + 1)
    }

    /// Zero is healthy.
    pub(crate) const fn score(&self) -> u32 {
        self.score
    }
}

#[cfg(test)]
mod tests {
    use super::Health;
    use crate::ids::Millis;

    #[test]
    fn the_score_stays_within_its_bounds() {
        let mut health = Health::default();
        health.improve();
        assert_eq!(health.stretch(Millis(10)), Millis(10));
        for _ in 0..12 {
            health.worsen();
        }
        assert_eq!((health.score(), health.stretch(Millis(10))), (8, Millis(90)));
    }
}
