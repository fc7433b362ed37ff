//! A replica's durable state other than its rows and its log.
//!
//! `applied` and `sealed` together are the replica's whole clock: the dots that are fully applied.
//! Entries of retired actors move from `applied` to `sealed`, so the clock that is compared and
//! sent lists only actors that may still mint.

use causality::{Actor, Clock, Counters, Dot, HybridTime, Millis, Sealed};
use sorted::VecMap;
use wire::archive::Sum;

use crate::replica::Settings;
use crate::sealing::Freezes;
use crate::write::pending_clears::PendingClears;

/// The state that is saved as one blob together with the rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurableState {
    pub(crate) applied: Clock,
    pub(crate) sealed: Sealed,
    /// The log holds every applied dot above its actor's truncation point.
    pub(crate) floors: VecMap<Actor, u64>,
    /// The counter up to which all owners are known to have an actor's operations, where that is
    /// not its truncation point.
    pub(crate) unconfirmed: VecMap<Actor, u64>,
    /// Versions expired by this time have been dropped. Clock and horizon determine the rows.
    pub(crate) horizon: Millis,
    pub(crate) last_time: HybridTime,
    pub(crate) clears: PendingClears,
    pub(crate) freezes: Freezes,
    /// The number of live versions and the sum of their digests; a scrub checks both.
    pub(crate) element_count: u64,
    pub(crate) digest: u128,
    /// Versions were lost here and may not all be restored, so absence does not imply deletion.
    pub(crate) has_losses: bool,
    /// The sum of the digests of all gone dots.
    pub(crate) gone_digest: u128,
    /// The rows are in the spare shard of the store. Each snapshot sync changes sides.
    pub(crate) is_in_spare: bool,
}

impl DurableState {
    /// Returns the store's shard that has the rows of this state.
    pub(crate) const fn rows(&self, shard: u16, settings: &Settings) -> u16 {
        match settings.spare_shard {
            Some(spare) if self.is_in_spare => spare,
            _ => shard,
        }
    }

    /// Returns whether the dot has been applied.
    #[inline]
    pub(crate) fn is_applied(&self, dot: Dot) -> bool {
        self.applied.contains(dot) || self.sealed.contains(dot)
    }

    /// Returns the applied counters of one actor, sealed or not.
    pub(crate) fn counters(&self, actor: Actor) -> Counters {
        let known = self.applied.get(actor).or_else(|| self.sealed.get(actor));
        known.cloned().unwrap_or_default()
    }

    /// Returns the applied clock, including sealed actors.
    pub(crate) fn whole_clock(&self) -> Clock {
        let mut whole = self.applied.clone();
        self.sealed.add_to(&mut whole);
        whole
    }

    /// Returns whether every dot of `clock` has been applied.
    pub(crate) fn covers(&self, clock: &Clock) -> bool {
        clock.iter().all(|(actor, counters)| {
            let known = self.applied.get(actor).or_else(|| self.sealed.get(actor));
            known.is_some_and(|known| known.covers(counters))
        })
    }

    /// Returns what the rows add up to, unless versions were lost.
    #[expect(clippy::cast_possible_truncation, reason = "the halves are meant")]
    pub(crate) fn sum(&self) -> Option<Sum> {
        let Self { horizon, digest, element_count, .. } = *self;
        let digest = ((digest >> 64) as u64, digest as u64);
        (!self.has_losses).then_some(Sum { horizon, digest, element_count })
    }

    pub(crate) fn floor(&self, actor: Actor) -> u64 {
        self.floors.get(&actor).copied().unwrap_or(0)
    }

    /// Moves an actor's truncation point up to a counter, unless it is higher.
    pub(crate) fn raise_floor(&mut self, actor: Actor, counter: u64) {
        self.floors.insert(actor, counter.max(self.floor(actor)));
    }
}
