//! When and how often keys were used: what the `lru` and `lfu` policies go by.
//!
//! It is in memory only, and no part of the replicated state. A key has an entry from its first use
//! after its creation until its deletion; without one, its last write stands in. Owners tell each
//! other of a key's use about once a second:
//!
//! ```text
//! report := (low half of the key's hash 4 B | frequency 1 B) ...
//! ```

use causality::Millis;
use cells::KeyAddress;
use cells::types::key;
use fastrand::Rng;
use hashbrown::HashMap;
use storage::Store;

use crate::replica::Replica;

/// The frequency of a new key, as in Redis: it is not the first to go.
const FREQUENCY_FIRST: u8 = 5;

/// A key's first use in each such period is reported.
const REPORT_PERIOD_MS: u64 = 1_024;

/// A longer report takes no further key until it has been sent.
const REPORT_SIZE_MAX: usize = 1 << 20;

const MINUTE_MS: u64 = 60_000;

/// What is done about a use, besides noting its time.
#[derive(Clone, Copy, Debug, Default)]
pub struct UseRules {
    /// How it is counted, if it is.
    pub frequencies: Option<Frequencies>,
    /// Whether the other owners are told.
    pub is_reported: bool,
}

/// The parameters of Redis's logarithmic counter.
#[derive(Clone, Copy, Debug)]
pub struct Frequencies {
    /// Each step takes so many more uses than the one before, on average.
    pub log_factor: u32,
    /// It falls by one in so many idle minutes; never if 0.
    pub decay_minutes: u32,
}

/// What eviction needs to know of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// When it was last read or written.
    pub used_at: Millis,
    /// Its logarithmic counter.
    pub frequency: u8,
    /// When it expires.
    pub expiry: Option<Millis>,
}

/// The uses of a shard's keys. Keys that agree in half of their hash share an entry.
#[derive(Debug)]
pub struct Uses {
    /// Nothing depends on the order of its entries.
    entries: HashMap<u32, Entry>,
    report: Vec<u8>,
    rng: Rng,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    at: [u8; 6],
    frequency: u8,
    /// `RESTORE` has set it, so the key's write does not count.
    is_given: bool,
}

impl Entry {
    /// Its time is in no period of reports, and has not begun to decay.
    const UNUSED: Self = Self::new(Millis(u64::MAX), FREQUENCY_FIRST);

    const fn new(Millis(at): Millis, frequency: u8) -> Self {
        let [at @ .., _, _] = at.to_le_bytes();
        Self { at, frequency, is_given: false }
    }

    const fn at(self) -> Millis {
        let [a, b, c, d, e, f] = self.at;
        Millis(u64::from_le_bytes([a, b, c, d, e, f, 0, 0]))
    }

    const fn is_in_period_of(self, now: Millis) -> bool {
        self.at().0 / REPORT_PERIOD_MS == now.0 / REPORT_PERIOD_MS
    }

    fn frequency_at(self, now: Millis, rules: UseRules) -> u8 {
        let minutes = (now.0 / MINUTE_MS).saturating_sub(self.at().0 / MINUTE_MS);
        let counting = rules.frequencies.filter(|_| minutes > 0);
        let steps = counting.and_then(|it| minutes.checked_div(it.decay_minutes.into()));
        self.frequency.saturating_sub(steps.unwrap_or(0).try_into().unwrap_or(u8::MAX))
    }
}

impl Default for Uses {
    fn default() -> Self {
        Self { entries: HashMap::new(), report: Vec::new(), rng: Rng::with_seed(0) }
    }
}

impl Uses {
    /// Notes a use of the key with a hash.
    #[expect(clippy::inline_always, reason = "the call is a third of what a use costs")]
    #[inline(always)]
    pub fn note(&mut self, hash: u64, now: Millis, rules: UseRules) {
        let id = id_of(hash);
        // Most uses only move a time.
        if rules.frequencies.is_none()
            && let Some(entry) = self.entries.get_mut(&id)
            && (!rules.is_reported || entry.is_in_period_of(now))
        {
            *entry = Entry::new(now, entry.frequency);
            return;
        }
        self.count_and_report(id, now, rules);
    }

    /// Prefetches the entry that a use of a key will change.
    #[inline]
    pub(crate) fn fetch(&self, hash: u64) {
        std::hint::black_box(self.entries.contains_key(&id_of(hash)));
    }

    #[inline(never)]
    fn count_and_report(&mut self, id: u32, now: Millis, rules: UseRules) {
        let entry = self.entries.entry(id).or_insert(Entry::UNUSED);
        let before = *entry;
        *entry = Entry::new(now, before.frequency);
        if let Some(Frequencies { log_factor, .. }) = rules.frequencies {
            let count = before.frequency_at(now, rules);
            let odds = u64::from(count.saturating_sub(FREQUENCY_FIRST)) * u64::from(log_factor);
            entry.frequency = count.saturating_add((self.rng.u64(0..=odds) == 0).into());
        }
        let frequency = entry.frequency;
        // A counter rises a dozen times in a thousand uses, and a burst may be a key's last.
        if rules.is_reported && (!before.is_in_period_of(now) || frequency > before.frequency) {
            self.report(id, frequency);
        }
    }

    #[inline(never)]
    fn report(&mut self, id: u32, frequency: u8) {
        if self.report.len() < REPORT_SIZE_MAX {
            let [a, b, c, d] = id.to_le_bytes();
            self.report.extend_from_slice(&[a, b, c, d, frequency]);
        }
    }

    /// Sets a key's last use and its frequency.
    pub fn set(&mut self, hash: u64, at: Millis, frequency: Option<u8>) {
        let entry = Entry::new(at, frequency.unwrap_or(FREQUENCY_FIRST));
        self.entries.insert(id_of(hash), Entry { is_given: true, ..entry });
    }

    pub(crate) fn forget(&mut self, hash: u64) {
        self.entries.remove(&id_of(hash));
    }

    /// Returns what the other owners have not been told yet.
    pub fn take_report(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.report)
    }

    /// Merges another owner's report. The higher frequency counts, so a repeated report adds none.
    pub fn merge(&mut self, report: &[u8], now: Millis, rules: UseRules) {
        for &[id @ .., frequency] in report.as_chunks::<5>().0 {
            let entry = self.entries.entry(u32::from_le_bytes(id)).or_insert(Entry::new(now, 0));
            *entry = Entry::new(now, frequency.max(entry.frequency_at(now, rules)));
        }
    }

    /// Counts the entries. Some may be of keys that were dropped in bulk, or reported late.
    #[must_use]
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Forgets the older half.
    pub fn halve(&mut self) {
        let mut order = Vec::from_iter(self.entries.iter().map(|(id, entry)| (entry.at(), *id)));
        let Some(middle) = order.len().checked_sub(1).map(|last| last / 2) else { return };
        let median = *order.select_nth_unstable(middle).1;
        self.entries.retain(|id, entry| (entry.at(), *id) > median);
        self.entries.shrink_to_fit();
    }
}

impl Replica {
    /// Returns how a key is used; `None` if it does not exist at `now`.
    ///
    /// # Errors
    /// Its cells cannot be read.
    pub fn usage(
        &self,
        store: &mut dyn Store,
        address: KeyAddress<'_>,
        now: Millis,
        rules: UseRules,
    ) -> Result<Option<Usage>, cells::TypeError> {
        let cells = &mut self.reader(store, address, now)?;
        if !key::exists(cells)? {
            return Ok(None);
        }
        let entry = match self.uses.entries.get(&id_of(cells.open.hash())) {
            Some(entry) if entry.is_given => *entry,
            entry => {
                let written_at = key::approximate_write_time(cells)?.millis();
                let entry = entry.copied().unwrap_or(Entry::new(written_at, FREQUENCY_FIRST));
                Entry::new(entry.at().max(written_at), entry.frequency)
            }
        };
        let frequency = entry.frequency_at(now, rules);
        Ok(Some(Usage { used_at: entry.at(), frequency, expiry: key::expiry(cells)? }))
    }
}

#[expect(clippy::cast_possible_truncation, reason = "half of it tells a shard's keys apart")]
const fn id_of(hash: u64) -> u32 {
    hash as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    const LFU: UseRules = UseRules {
        frequencies: Some(Frequencies { log_factor: 10, decay_minutes: 2 }),
        is_reported: true,
    };

    /// Redis's configuration file gives 10, 18 and 142 for these.
    #[test]
    fn a_frequency_rises_and_falls_as_in_redis_and_reaches_another_owner() {
        for (count, expected) in [(100, 7..13), (1_000, 15..24), (100_000, 130..160)] {
            let [mut here, mut there] = [(); 2].map(|()| Uses::default());
            (0..count).for_each(|_| here.note(7, Millis(0), LFU));
            let frequency = here.entries[&7].frequency;
            assert!(expected.contains(&frequency), "{count}: {frequency}");
            let report = here.take_report();
            assert!(report.len() <= 5 * usize::from(frequency));
            (0..2).for_each(|_| there.merge(&report, Millis(0), LFU));
            assert_eq!(there.entries[&7].frequency_at(Millis(7 * MINUTE_MS), LFU), frequency - 3);
        }
    }

    #[test]
    fn halving_keeps_the_recent_and_ends_even_if_all_are_of_one_time() {
        let mut uses = Uses::default();
        (0..100).for_each(|key| uses.note(key, Millis((key < 10).into()), UseRules::default()));
        uses.halve();
        assert!(uses.count() == 50 && (0..10).all(|id| uses.entries.contains_key(&id)));
        (0..7).for_each(|_| uses.halve());
        assert_eq!(uses.count(), 0);
    }
}
