//! Counts, for the last day, the commands that a sharded cluster would refuse.

use causality::Instant;
use sorted::VecMap;

const HOUR_MS: u64 = 3_600_000;
const HOURS_COUNT: usize = 24;

/// How many keys of a command an example shows, and how many bytes of each. It shows no values.
const EXAMPLE_KEYS_COUNT: usize = 3;
const EXAMPLE_KEY_SIZE_MAX: usize = 60;

/// The counts by the name of the command, which bounds their number.
#[derive(Debug, Default)]
pub(crate) struct Crossings(VecMap<&'static str, Tally>);

#[derive(Debug, Default)]
struct Tally {
    /// A ring of hours, each with its number and its count.
    hours: [(u64, u64); HOURS_COUNT],
    /// The first of the latest hour.
    example: String,
}

/// How often a command has relied on being atomic across shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crossing {
    /// Its name; `exec` for transactions, and `eval` for all scripts and functions.
    pub command: &'static str,
    /// How often it has run in the last day, or since the node started.
    pub count: u64,
    /// One of them, with its keys.
    pub example: String,
}

impl Crossings {
    /// Counts a command. Its example is made once an hour, so that counting allocates nothing.
    pub(crate) fn count(
        &mut self,
        name: &'static str,
        now: Instant,
        example: impl FnOnce() -> String,
    ) {
        let (tally, hour) = (self.0.entry(name).or_default(), now.0 / HOUR_MS);
        let slot = &mut tally.hours[usize::try_from(hour).unwrap_or(0) % HOURS_COUNT];
        if slot.0 != hour || slot.1 == 0 {
            (*slot, tally.example) = ((hour, 0), example());
        }
        slot.1 += 1;
    }

    /// Returns the counts of the last day.
    pub(super) fn recent(&self, now: Instant) -> Vec<Crossing> {
        let is_recent = |(hour, _): &&(u64, u64)| hour + HOURS_COUNT as u64 > now.0 / HOUR_MS;
        let crossing = |(command, tally): (&&'static str, &Tally)| {
            let count = tally.hours.iter().filter(is_recent).map(|(_, count)| count).sum();
            (count > 0).then(|| Crossing { command, count, example: tally.example.clone() })
        };
        self.0.iter().filter_map(crossing).collect()
    }
}

/// Shows a command with its first keys.
pub(crate) fn example<'k>(name: &str, keys: impl Iterator<Item = &'k [u8]>) -> String {
    let show = |key: &[u8]| key[..key.len().min(EXAMPLE_KEY_SIZE_MAX)].escape_ascii().to_string();
    let words = keys.take(EXAMPLE_KEYS_COUNT).map(show);
    std::iter::once(name.to_ascii_uppercase()).chain(words).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hub::ClientHub;

    #[test]
    fn a_command_is_counted_for_a_day() {
        let hub = ClientHub::default();
        for (hour, key) in [(0, "a"), (0, "b"), (5, "c"), (5, "d"), (24, "e\n")] {
            let made = || example("rename", [key.as_bytes()].into_iter());
            hub.crossings.borrow_mut().count("rename", Instant(hour * HOUR_MS), made);
        }
        let at =
            |hour| hub.crossings(Instant(hour * HOUR_MS)).pop().map(|it| (it.count, it.example));
        assert_eq!(at(24), Some((3, "RENAME e\\n".into())));
        assert_eq!(at(29), Some((1, "RENAME e\\n".into())));
        assert_eq!(at(48), None);
    }
}
