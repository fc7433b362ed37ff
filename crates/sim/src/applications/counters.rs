//! Counters that are incremented and reset, at any node.
//!
//! Each increment of a counter is another power of two, and a reset is a `GETDEL`. So a value says
//! exactly which increments it has, and a reset which ones it has removed.
//!
//! - No value has an increment twice, or one that nobody has made.
//! - In the end a counter has no increment that a reset has returned, unless a node has counted
//!   for that counter that its log no longer showed the race.
//! - It has every other acknowledged increment, unless a reset has an unknown end.

use fastrand::Rng;
use node::RemovalCause;

use super::Answer;
use crate::check::Removal;
use crate::workload::Workload;
use crate::world::World;

const PREFIX: &str = "tally";

/// A new counter begins after so many jobs, and so many counters are in use at a time.
const JOBS_PER_COUNTER: usize = 12;
const IN_USE_COUNT: usize = 12;

/// The greatest increment.
const INCREMENT_MAX: u64 = 1 << 60;

/// One job on the counter with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CounterJob {
    counter: usize,
    action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Add(u64),
    Reset,
    /// Reads the value at the end.
    Look,
}

/// What clients have asked for and were told, by counter.
#[derive(Debug, Default)]
pub(super) struct Counters {
    counters: Vec<Counter>,
}

/// Increments, each as its bit.
#[derive(Debug, Default)]
struct Counter {
    tried: u64,
    acknowledged: u64,
    reset: u64,
    /// The resets that have no answer.
    open_resets_count: u32,
    /// It was evicted, or read at the end.
    is_closed: bool,
}

impl CounterJob {
    pub(super) fn command(self) -> String {
        let key = format!("{PREFIX}{}", self.counter);
        match self.action {
            Action::Add(increment) => format!("INCRBY {key} {increment}"),
            Action::Reset => format!("GETDEL {key}"),
            Action::Look => format!("GET {key}"),
        }
    }
}

impl Counters {
    /// Draws a job, and notes what it may do without ever being answered.
    pub(super) fn draw(&mut self, rng: &mut Rng, number: usize) -> CounterJob {
        if number.is_multiple_of(JOBS_PER_COUNTER) {
            self.counters.push(Counter::default());
        }
        let counter = (self.counters.len() - 1).saturating_sub(rng.usize(..IN_USE_COUNT));
        let known = &mut self.counters[counter];
        let increment = known.tried + 1;
        if rng.u8(..6) == 0 || increment > INCREMENT_MAX {
            known.open_resets_count += 1;
            return CounterJob { counter, action: Action::Reset };
        }
        known.tried |= increment;
        CounterJob { counter, action: Action::Add(increment) }
    }

    /// Checks the reply to a job.
    pub(super) fn check(
        &mut self,
        world: &World<'_>,
        job: CounterJob,
        answer: &Answer<'_>,
    ) -> Result<(), String> {
        let key = format!("{PREFIX}{}", job.counter);
        let is_unchecked = || {
            let key = (Workload::Counters.keyspace(), key.clone().into_bytes());
            world.unchecked_deletes.contains(&key)
        };
        let counter = &mut self.counters[job.counter];
        let value = answer.words.first().map_or(Some(0), |word| word.parse::<u64>().ok());
        let wrong = match (value, job.action) {
            _ if counter.is_closed => return Ok(()),
            (None, _) => "is no sum of its increments",
            (Some(value), _) if value & !counter.tried != 0 => "is no sum of its increments",
            (_, Action::Add(increment)) => {
                counter.acknowledged |= increment;
                return Ok(());
            }
            (Some(value), Action::Reset) => {
                counter.reset |= value;
                counter.open_resets_count -= 1;
                return Ok(());
            }
            (Some(value), Action::Look) => {
                counter.is_closed = true;
                let missing = counter.acknowledged & !counter.reset & !value;
                if world.may_have_lost_writes() {
                    return Ok(());
                } else if value & counter.reset != 0 && !is_unchecked() {
                    "has increments again that were reset"
                } else if missing != 0 && counter.open_resets_count == 0 {
                    "has lost increments"
                } else {
                    return Ok(());
                }
            }
        };
        Err(format!("{key} {wrong}: {:?}, with {counter:?}", answer.words))
    }

    /// Notes what background work has removed of a counter.
    pub(super) fn note_removal(&mut self, removal: &Removal<'_>) -> Result<(), String> {
        let number = removal.key.strip_prefix(PREFIX).and_then(|it| it.parse::<usize>().ok());
        let counter = &mut self.counters[number.expect("only these keys are in their database")];
        match removal.cause {
            RemovalCause::Evicted { .. } => counter.is_closed = true,
            RemovalCause::Expired { .. } => return Err(format!("{} has no TTL", removal.key)),
        }
        Ok(())
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self) -> impl Iterator<Item = CounterJob> {
        let open = self.counters.iter().enumerate().filter(|(_, counter)| !counter.is_closed);
        open.map(|(counter, _)| CounterJob { counter, action: Action::Look })
    }
}
