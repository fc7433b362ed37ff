//! Which moments an archive can restore.

use std::collections::BTreeMap;

use causality::Millis;

use super::Catalog;
use super::losses::Losses;

/// What a restore to a moment gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quality {
    /// Whole transactions, each after its causes.
    Whole,
    /// Perhaps a part of a transaction, or less or more than the cluster had acknowledged.
    Doubtful,
    /// The data as it was before the gap.
    Gap,
}

/// Moments of one quality.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first.
    pub from: Millis,
    /// The last.
    pub until: Millis,
    /// Their quality.
    pub quality: Quality,
}

impl Catalog {
    /// Returns the moments from the oldest that can be restored to the newest, in order.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        // By date, how many more shards can be restored from there on, and are doubtful.
        let mut steps: BTreeMap<Millis, (isize, isize)> = BTreeMap::new();
        for (from, until) in (0..).take(self.shards.len()).flat_map(|it| self.windows(it)) {
            steps.entry(from).or_default().0 += 1;
            steps.entry(until.plus(1)).or_default().0 -= 1;
        }
        for (from, until) in &self.doubts {
            steps.entry(*from).or_default().1 += 1;
            steps.entry(until.plus(1)).or_default().1 -= 1;
        }
        for (from, _) in self.shards.iter().filter_map(|progress| progress.doubt) {
            steps.entry(from).or_default().1 += 1;
        }
        let (mut spans, mut counts) = (Vec::<Span>::new(), (0, 0));
        for ((from, step), next) in steps.iter().zip(steps.keys().skip(1)) {
            counts = (counts.0 + step.0, counts.1 + step.1);
            let quality = match counts {
                (count, _) if count.unsigned_abs() < self.shards.len() => Quality::Gap,
                (_, 0) => Quality::Whole,
                _ => Quality::Doubtful,
            };
            match spans.last_mut() {
                Some(last) if last.quality == quality => last.until = next.minus(1),
                None if quality == Quality::Gap => {}
                _ => spans.push(Span { from: *from, until: next.minus(1), quality }),
            }
        }
        spans.pop_if(|last| last.quality == Quality::Gap);
        spans
    }

    /// Returns the newest moment that is whole.
    #[must_use]
    pub fn newest(&self) -> Option<Millis> {
        self.spans().iter().rfind(|span| span.quality == Quality::Whole).map(|span| span.until)
    }

    /// Returns whether the last moment that was archived can no longer be restored.
    #[must_use]
    pub fn is_latest_lost(&self) -> bool {
        let end = |catalog: &Self| catalog.spans().pop().map(|span| span.until);
        !self.losses.is_empty()
            && end(self) != end(&Self { losses: Losses::default(), ..self.clone() })
    }

    /// The first and last dates of each unbroken stretch of a shard's log after a complete base.
    fn windows(&self, shard: u16) -> Vec<(Millis, Millis)> {
        let (mut windows, mut from) = (Vec::new(), None);
        let mut holes = self.losses.holes.iter().peekable();
        for base in self.bases_of(shard) {
            while let Some(hole) = holes.next_if(|hole| hole.first <= base.log) {
                windows.extend(from.take().zip(Some(hole.through)));
            }
            if let Some(ended) = base.shards[&shard] {
                windows.extend(from.take().zip(Some(ended)));
                // If time has gone back, the dates that come twice mean the second time.
                windows.iter_mut().for_each(|it| it.1 = it.1.min(base.time.date.minus(1)));
            }
            let is_usable = base.is_complete() && !self.losses.has_base(base);
            from = from.or(is_usable.then_some(base.time.date));
        }
        let through = holes.next().map_or(self.shard(shard).through, |hole| hole.through);
        windows.extend(from.zip(Some(through)));
        windows.retain(|(from, until)| from <= until);
        windows
    }
}
