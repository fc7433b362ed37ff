//! Measurements of a run: convergence times, delivery paths, traffic, latency and backlog.

use std::collections::{BTreeMap, BTreeSet};

use api::Outcome;
use causality::{Dot, Millis};
use node::{Event, Introspection};
use wire::{Encoder, FrameLimit, Kind, Message, Payload, ProtocolVersion, StreamKind};

use crate::history::Record;
use crate::network::{ByLink, Link};

/// How an operation came to an owner that did not mint it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    /// Sent when it was written.
    Live,
    /// Replayed from a log.
    Backlog,
    /// Stored as a hint while the owner was unreachable, and delivered later.
    Hint,
    /// Brought by a repair stream, after the exchange or a read had found it missing.
    Exchange,
    /// Part of a snapshot sync.
    SnapshotSync,
}

impl Path {
    /// Every path, in report order.
    pub const ALL: [Self; 5] =
        [Self::Live, Self::Backlog, Self::Hint, Self::Exchange, Self::SnapshotSync];

    /// Returns the name used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Backlog => "backlog",
            Self::Hint => "hint",
            Self::Exchange => "exchange",
            Self::SnapshotSync => "snapshot_sync",
        }
    }
}

/// The traffic of one kind of message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sent {
    /// The number of messages.
    pub messages: u64,
    /// Their size on the wire.
    pub bytes: u64,
}

/// One sample of the run's time series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The time since the start of the run.
    pub at_ms: u64,
    /// How many writes some owner still lacks.
    pub open_writes: usize,
    /// How many commands succeeded since the previous sample.
    pub answered: u64,
    /// How many commands failed or timed out since the previous sample.
    pub failed: u64,
}

/// Everything that was measured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measures {
    /// For every write that reached every owner: how long that took, in milliseconds.
    pub converged_ms: Vec<u64>,
    /// For each such write: how many exchange rounds that took; 0 if the initial replication
    /// reached all owners.
    pub rounds: Vec<u64>,
    /// The latencies of successful reads.
    pub read_ms: Vec<u64>,
    /// The latencies of successful writes.
    pub write_ms: Vec<u64>,
    /// For every successful read: the age of the oldest write that it missed, among those
    /// acknowledged before it was sent; 0 if it missed none.
    pub behind_ms: Vec<u64>,
    /// The number of operations delivered to owners, by path.
    pub paths: BTreeMap<Path, u64>,
    /// Messages by kind.
    pub sent: BTreeMap<Kind, Sent>,
    /// Messages that were lost.
    pub lost_messages: u64,
    /// The number of failed commands, by error text.
    pub failures: BTreeMap<String, u64>,
    /// How many of the failed commands were reads.
    pub failed_reads: u64,
    /// The time series of samples.
    pub moments: Vec<Moment>,
    /// The start, end and description of each fault.
    pub faults: Vec<(u64, u64, String)>,
    /// The status of each live node at the end of the workload.
    pub nodes: Vec<Introspection>,
}

/// The id of an operation: its shard and its dot.
type Name = (u16, Dot);

/// A write that some owner lacks.
#[derive(Debug)]
struct Open {
    minted: Millis,
    lacking: BTreeSet<usize>,
    /// Some owner missed its initial replication.
    is_late: bool,
}

/// Collects the measurements during a run.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    pub(crate) measures: Measures,
    /// The exchange interval.
    round_ms: u64,
    open: BTreeMap<Name, Open>,
    known: BTreeSet<Name>,
    /// The operations that each node was handed and has not applied yet, such as proposals.
    arrived: BTreeMap<usize, BTreeMap<Name, Path>>,
    owners: BTreeMap<u16, BTreeSet<usize>>,
    encoders: ByLink<Option<Encoder>>,
    buffer: Vec<u8>,
    answered: u64,
    failed: u64,
}

impl Meter {
    /// Creates a meter from the owners of each shard and the exchange interval.
    pub(crate) fn new(owners: BTreeMap<u16, BTreeSet<usize>>, round_ms: u64) -> Self {
        Self { owners, round_ms: round_ms.max(1), ..Self::default() }
    }

    /// Records that a node sends a message.
    pub(crate) fn sent(&mut self, now: Millis, link: Link, message: &Message) {
        message.ops().for_each(|(shard, op)| self.minted(now, link.0, (shard.0, op.dot)));
        let encoder = self
            .encoders
            .at(link)
            .get_or_insert_with(|| Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL));
        self.buffer.clear();
        let sent = self.measures.sent.entry(message.kind()).or_default();
        sent.messages += 1;
        if encoder.message(message, &mut self.buffer).is_ok() {
            sent.bytes += self.buffer.len() as u64;
        }
    }

    fn minted(&mut self, now: Millis, at: usize, name: Name) {
        if !self.known.insert(name) {
            return;
        }
        let mut lacking = self.owners.get(&name.0).cloned().unwrap_or_default();
        lacking.remove(&at);
        self.open.insert(name, Open { minted: now, lacking, is_late: false });
    }

    /// Records that a node is handed an event.
    pub(crate) fn arrived(&mut self, at: usize, event: &Event) {
        let brought = self.brought(at, event);
        let arrived = self.arrived.entry(at).or_default();
        for (name, path) in brought {
            arrived.entry(name).or_insert(path);
        }
    }

    /// Records which of the operations that it was handed a node has applied.
    pub(crate) fn ran(&mut self, now: Millis, at: usize, has_applied: impl Fn(Name) -> bool) {
        let Some(arrived) = self.arrived.get_mut(&at) else { return };
        for (name, path) in Vec::from_iter(arrived.extract_if(.., |name, _| has_applied(*name))) {
            self.applied(now, at, name, path);
        }
    }

    /// Returns the operations that an event may deliver, each with its path.
    fn brought(&self, at: usize, event: &Event) -> Vec<(Name, Path)> {
        let Event::Received { message, .. } = event else { return Vec::new() };
        let by = |path| message.ops().map(|(shard, op)| ((shard.0, op.dot), path)).collect();
        match message {
            Message::Unit(unit) if unit.path != wire::Path::Live => by(Path::Backlog),
            Message::Frame(frame) if frame.stream.kind == StreamKind::Repair => by(Path::Exchange),
            Message::Frame(frame) if matches!(frame.payload, Payload::Page(_)) => by(Path::Backlog),
            Message::Unit(_)
            | Message::Piece { .. }
            | Message::Proposal { .. }
            | Message::Frame(_) => by(Path::Live),
            Message::Hints { .. } => by(Path::Hint),
            Message::Page { shard, .. } => {
                let first = (shard.0, Dot::default());
                let of_shard = self.open.range(first..).take_while(|((of, _), _)| *of == shard.0);
                let open = of_shard.filter(|(_, open)| open.lacking.contains(&at));
                open.map(|(name, _)| (*name, Path::SnapshotSync)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Records that an owner has applied an operation.
    fn applied(&mut self, now: Millis, at: usize, name: Name, path: Path) {
        let Some(open) = self.open.get_mut(&name) else { return };
        if !open.lacking.remove(&at) {
            return;
        }
        *self.measures.paths.entry(path).or_default() += 1;
        open.is_late |= path != Path::Live;
        if open.lacking.is_empty() {
            let took = now.0 - open.minted.0;
            let rounds = if open.is_late { took.div_ceil(self.round_ms) } else { 0 };
            self.measures.converged_ms.push(took);
            self.measures.rounds.push(rounds);
            self.open.remove(&name);
        }
    }

    /// Records a reply; for a read, `behind_ms` is the age of the oldest write that it missed.
    pub(crate) fn answered(&mut self, record: &Record, behind_ms: u64) {
        let Some((at, outcome)) = &record.answer else { return };
        let took = at.0 - record.asked.0;
        match outcome {
            Outcome::Failed(error) => {
                self.failed += 1;
                self.measures.failed_reads += u64::from(record.action.is_read());
                *self.measures.failures.entry(error.to_string()).or_default() += 1;
            }
            _ if record.action.is_read() => {
                self.measures.read_ms.push(took);
                self.measures.behind_ms.push(behind_ms);
            }
            _ => self.measures.write_ms.push(took),
        }
        self.answered += u64::from(!matches!(outcome, Outcome::Failed(_)));
    }

    pub(crate) fn finish(mut self, lost_messages: u64) -> Measures {
        self.measures.lost_messages = lost_messages;
        self.measures.sort();
        self.measures
    }

    /// Appends a sample to the time series.
    pub(crate) fn sample(&mut self, at_ms: u64) {
        let answered = std::mem::take(&mut self.answered);
        let failed = std::mem::take(&mut self.failed);
        let open_writes = self.open.len();
        self.measures.moments.push(Moment { at_ms, open_writes, answered, failed });
    }
}

impl Measures {
    /// Adds another run's values, unsorted. The time series remains that of the first run.
    pub fn add(&mut self, other: Self) {
        self.converged_ms.extend(other.converged_ms);
        self.rounds.extend(other.rounds);
        self.read_ms.extend(other.read_ms);
        self.write_ms.extend(other.write_ms);
        self.behind_ms.extend(other.behind_ms);
        self.nodes.extend(other.nodes);
        self.lost_messages += other.lost_messages;
        self.failed_reads += other.failed_reads;
        for (path, count) in other.paths {
            *self.paths.entry(path).or_default() += count;
        }
        for (kind, sent) in other.sent {
            let held = self.sent.entry(kind).or_default();
            held.messages += sent.messages;
            held.bytes += sent.bytes;
        }
        for (error, count) in other.failures {
            *self.failures.entry(error).or_default() += count;
        }
        if self.moments.is_empty() {
            (self.moments, self.faults) = (other.moments, other.faults);
        }
    }

    /// Sorts the values for [`percentile`]; call it after adding the last run.
    pub fn sort(&mut self) {
        let Self { converged_ms, rounds, read_ms, write_ms, behind_ms, .. } = self;
        [converged_ms, rounds, read_ms, write_ms, behind_ms]
            .into_iter()
            .for_each(|values| values.sort_unstable());
    }
}

/// The quantile `permille / 1000` of sorted values.
#[must_use]
pub fn percentile(sorted: &[u64], permille: u32) -> Option<u64> {
    let rank = (sorted.len() * permille as usize).div_ceil(1000).max(1);
    sorted.get(rank - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_actual_samples() {
        let values: Vec<u64> = (1..=200).collect();
        for (permille, value) in [(0, 1), (500, 100), (990, 198), (1000, 200)] {
            assert_eq!(percentile(&values, permille), Some(value), "{permille}");
        }
        assert_eq!(percentile(&[7], 999), Some(7));
        assert_eq!(percentile(&[], 500), None);
    }

    #[test]
    fn writes_that_followers_hold_before_they_apply_them_are_measured() {
        let setup =
            crate::Setup { fault_every_ms: None, duration_ms: 2_500, ..crate::Setup::default() };
        let mut plan = crate::Plan::draw(1, setup);
        plan.ask_when_ready();
        let (outcome, measures) = crate::measure(&plan);
        assert!(outcome.is_ok() && measures.write_ms.len() > 10, "{outcome:?}");
        assert!(2 * measures.converged_ms.len() > measures.write_ms.len(), "{measures:?}");
    }
}
