//! Log recovery: reads every segment, distinguishes damage from a torn tail, and prepares the
//! replay of the entries after the checkpoint.
//!
//! Bytes that were durable must be valid. The durable position is known independently of them: a
//! segment that has a successor was flushed as a whole, later records state how far the log was
//! flushed, and so do the checkpoint and the identity. A hole before that is damage: it is
//! reported, and what follows it is still used. A hole after that is a torn tail: the log is cut
//! there. Zeros up to the end of the last file were preallocated and mark the end of the log.
//! What follows the last mark is unfinished, and is cut too. Nothing is ever skipped silently.

use std::collections::{BTreeMap, BTreeSet};

use codec::Reader;
use sorted::{VecMap, VecSet};

use super::checkpoint::{Checkpoint, Forgotten, ShardMarks, Void};
use super::decisions::commits_in;
use super::history::{History, UNORDERED};
use super::marks::{MarkIndex, Marks, cut_after};
use super::record::{Body, MARK_BYTES, Position, Record};
use super::segment::{Parsed, file_name, file_segment, parse};
use super::{Log, Preallocation, Replay, Segment, ShardLog, WrittenOffset};
use crate::by_shard::ByShard;
use crate::disk::{Disk, read_file};
use crate::options::{Millis, Options};
use crate::proposals::{Proposal, Undecided};
use crate::report::{Affected, Cut, Damage, Report};
use crate::store::StoreError;

/// A recovered log.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) log: Log,
    pub(crate) replay: Replay,
    /// The end of the log before this run added to it.
    pub(crate) end: Position,
    /// The number of the new run.
    pub(crate) run: u64,
    /// Shards that were dropped after the checkpoint.
    pub(crate) dropped: Vec<u16>,
}

/// Whether a segment is the last one.
#[derive(Clone, Copy)]
enum SegmentKind {
    /// It has a successor, whose start record gives its length unless that record is damaged.
    Before {
        limit: Option<u32>,
    },
    Last,
}

/// The state of the scan over all segments.
struct Scan<'a> {
    checkpoint: &'a Checkpoint,
    /// Everything before this was durable.
    durable: Position,
    segments: BTreeMap<u32, Segment>,
    shards: ByShard<ShardLog>,
    /// Shards whose next sequence number is known from a record of theirs.
    counted: VecSet<u16>,
    /// A segment start was read: the next sequence number of every shard is known.
    is_counting: bool,
    dropped_segments: BTreeSet<u32>,
    /// Shards with missing records since the last segment start.
    gaps: VecSet<u16>,
    /// Indexes of the reported damage that is not yet attributed to specific shards.
    holes: Vec<usize>,
    /// The ends of all holes.
    known_holes: Vec<Position>,
    /// Unused segment numbers: after a restore, numbering continues past the lost log's.
    skipped: BTreeSet<u32>,
    /// Half-open ranges of missing segments, and the shards they affect.
    absent: Vec<(u32, u32, VecSet<u16>)>,
    end: Position,
    /// The end of the last mark, unless damage after it may have hidden a later one.
    mark: Option<Position>,
    mark_index: MarkIndex,
    /// What the last mark says. Damage after it may have hidden one that says so.
    is_unordered: bool,
    /// How many records follow the last mark.
    unfinished_count: u64,
    /// Those of the checkpoint that the scan has passed, and then those of later records.
    voids: Vec<Void>,
    notes: VecMap<u16, Vec<u8>>,
    run: u64,
    is_last_half_created: bool,
    /// A reused segment buffer: allocating costs more than reading.
    buffer: Vec<u8>,
}

impl Log {
    /// Recovers the log and starts a new segment. The new run is `run`, or a later one if the log
    /// already has that number. `durable` is a position known from outside the log to have been
    /// flushed.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        options: &Options,
        run: u64,
        checkpoint: &Checkpoint,
        durable: Position,
        report: &mut Report,
    ) -> Result<Opened, StoreError> {
        let names = disk.list().map_err(|source| StoreError::Disk { doing: "listing", source })?;
        let mut found: BTreeSet<u32> = names.iter().filter_map(|name| file_segment(name)).collect();
        let mut scan = Scan::new(options, checkpoint, durable.max(checkpoint.position));
        scan.run(disk, &found, report)?;
        scan.report_missing(&found, report);
        report.is_tail_lost |= scan.end < scan.durable;
        let last = found.last().copied().unwrap_or(0);
        let is_half_created = scan.is_last_half_created;
        let number = if is_half_created { last } else { scan.durable.segment().max(last) + 1 };
        let run = run.max(scan.run + 1);
        if let Some(mark) = scan.mark.filter(|at| (checkpoint.position..scan.end).contains(at)) {
            report.unfinished_count = scan.unfinished_count;
            found.retain(|segment| scan.segments.contains_key(segment));
            cut_after(disk, &mut found, mark)
                .map_err(|source| StoreError::Disk { doing: "cutting the log", source })?;
            scan = Scan::new(options, checkpoint, mark);
            scan.run(disk, &found, &mut Report::default())?;
        } else if !is_half_created && found.contains(&last) {
            settle_last(disk, &file_name(last), scan.end)
                .map_err(|source| StoreError::Disk { doing: "settling the log", source })?;
        }
        let mut history = History::open(disk, &names);
        scan.remove_dropped(disk, &mut history)?;
        let (replay, end) = (scan.replay(), scan.end);
        let is_dropped = |(shard, held): (u16, &ShardLog)| {
            (held.marks.dropped >= checkpoint.position && held.marks.dropped > Position(0))
                .then_some(shard)
        };
        let dropped = scan.shards.iter().filter_map(is_dropped).collect();
        let mut log = Self {
            policy: options.flush,
            required: Position(0),
            segment_bytes: options.segment_bytes,
            is_disk_low: false,
            run,
            segments: scan.segments,
            active: number,
            shards: scan.shards,
            buffer: Vec::new(),
            written: Position::default(),
            synced: Position::default(),
            stamped: Position::default(),
            synced_at: Millis(0),
            is_flush_wanted: false,
            is_flushing: false,
            written_offset: WrittenOffset::new(0),
            preallocation: Preallocation::new(options.flush, options.segment_bytes, 0),
            obsolete: Vec::new(),
            marks: Marks::recovered(end, scan.mark_index, scan.is_unordered),
            history,
            unlogged_commits: Vec::new(),
            voids: scan.voids,
            known_holes: scan.known_holes,
            notes: scan.notes,
            is_full: false,
            is_failed: false,
        };
        log.start_segment(disk, number, end)?;
        Ok(Opened { log, replay, end, run, dropped })
    }
}

impl<'a> Scan<'a> {
    fn new(options: &Options, checkpoint: &'a Checkpoint, durable: Position) -> Self {
        let mut shards = ByShard::<ShardLog>::default();
        for (shard, marks) in &checkpoint.shards {
            shards.get_or_default(*shard).marks = marks.clone();
        }
        Self {
            checkpoint,
            durable,
            segments: BTreeMap::new(),
            shards,
            counted: VecSet::new(),
            is_counting: false,
            dropped_segments: BTreeSet::new(),
            gaps: VecSet::new(),
            holes: Vec::new(),
            known_holes: Vec::new(),
            skipped: BTreeSet::new(),
            absent: Vec::new(),
            end: Position::default(),
            mark: None,
            mark_index: MarkIndex::new(options),
            is_unordered: false,
            unfinished_count: 0,
            voids: Vec::new(),
            notes: checkpoint.notes.clone(),
            run: 0,
            is_last_half_created: false,
            buffer: Vec::new(),
        }
    }

    fn run(
        &mut self,
        disk: &mut dyn Disk,
        found: &BTreeSet<u32>,
        report: &mut Report,
    ) -> Result<(), StoreError> {
        let (mut bytes, mut next) = (Vec::new(), Vec::new());
        if let Some(&first) = found.first() {
            load(disk, first, &mut next)?;
        }
        for &number in found {
            std::mem::swap(&mut bytes, &mut next);
            let follower = found.range(number + 1..).next().copied();
            let mut limit = None;
            if let Some(follower) = follower {
                load(disk, follower, &mut next)?;
                limit = previous_end(&next, follower, number);
                if limit.is_some() {
                    self.skipped.extend(number + 1..follower);
                }
            }
            let is_last = follower.is_none();
            if is_last && self.is_half_created(number, &bytes) {
                disk.remove(&file_name(number))
                    .map_err(|source| StoreError::Disk { doing: "removing a segment", source })?;
                self.is_last_half_created = true;
                continue;
            }
            let len = limit.map_or(bytes.len(), |limit| (limit as usize).min(bytes.len()));
            let mut parsed = parse(&bytes[..len], number, 0);
            let mut end = u32::try_from(len).expect("segments are far shorter than 4 GiB");
            let place = if is_last { SegmentKind::Last } else { SegmentKind::Before { limit } };
            if is_last {
                end = end_before_zeros(&bytes, &mut parsed).unwrap_or(end);
            }
            self.segment(Position::new(number, end), place, parsed, report);
        }
        self.pass_voids(Position(u64::MAX));
        self.buffer = bytes;
        if !self.gaps.is_empty() && self.holes.is_empty() {
            report.damage.push(Damage {
                what: "records missing near the end of the log".to_owned(),
                affected: Affected::Shards(self.gaps.iter().copied().collect()),
                is_covered: false,
            });
        }
        Ok(())
    }

    /// Returns whether the last segment's creation never finished: nothing was ever written to it.
    fn is_half_created(&self, number: u32, bytes: &[u8]) -> bool {
        self.durable.segment() < number && parse(bytes, number, 0).records.is_empty()
    }

    fn segment(
        &mut self,
        read_to: Position,
        place: SegmentKind,
        mut parsed: Parsed<'_>,
        report: &mut Report,
    ) {
        let number = read_to.segment();
        self.durable = self.durable.max(parsed.synced);
        if !parsed.records.is_empty() {
            // The first record was durable before any other was written.
            self.durable = self.durable.max(Position::new(number, 1));
        }
        let mut end = read_to.offset();
        match place {
            SegmentKind::Last => end = self.cut_tail(number, end, &mut parsed, report),
            SegmentKind::Before { limit: Some(limit) } if limit > end => {
                parsed.holes.push(end..limit);
            }
            SegmentKind::Before { .. } => {}
        }
        self.segments.insert(number, Segment { name: file_name(number), end, entries: 0 });
        self.end = Position::new(number, end);
        for (offset, record) in &parsed.records {
            self.record(Position::new(number, *offset), record, number, report);
        }
        for hole in &parsed.holes {
            self.mark.take_if(|mark| *mark < Position::new(number, hole.end));
            self.is_unordered |= self.mark.is_none();
            self.holes.push(report.damage.len());
            self.known_holes.push(Position::new(number, hole.end));
            report.damage.push(Damage {
                what: format!("{} bytes {}..{}", file_name(number), hole.start, hole.end),
                affected: Affected::All,
                is_covered: Position::new(number, hole.end) <= self.checkpoint.position,
            });
        }
    }

    /// Cuts the last segment at its first hole that was not durable, and returns its new end.
    fn cut_tail(&self, number: u32, end: u32, parsed: &mut Parsed<'_>, report: &mut Report) -> u32 {
        let is_torn = |offset: u32| Position::new(number, offset) >= self.durable;
        let Some(hole) = parsed.holes.iter().find(|hole| is_torn(hole.start)) else { return end };
        let start = hole.start;
        let kept = parsed.records.partition_point(|(offset, _)| *offset < start);
        report.cut = Some(Cut {
            file: file_name(number),
            at: u64::from(start),
            bytes: u64::from(end - start),
            records: (parsed.records.len() - kept) as u64,
        });
        parsed.records.truncate(kept);
        parsed.holes.retain(|hole| hole.start < start);
        start
    }

    fn record(&mut self, at: Position, record: &Record<'_>, number: u32, report: &mut Report) {
        self.pass_voids(at);
        let is_after_checkpoint = at >= self.checkpoint.position;
        if record.is_counted() {
            self.unfinished_count += 1;
            let held = self.shards.get_or_default(record.shard);
            let is_first = self.counted.insert(record.shard) && !self.is_counting;
            if !is_first && held.sequence != record.sequence {
                self.gaps.insert(record.shard);
            }
            held.sequence = record.sequence.wrapping_add(1);
        }
        match record.body {
            Body::Start { run, sequences, .. } => {
                self.run = self.run.max(run);
                self.start(sequences, number, report);
            }
            Body::Commits(commits) => {
                for (shard, through) in commits_in(commits) {
                    self.shards.get_or_default(shard).undecided.commit(through);
                }
            }
            Body::Void(range) if is_after_checkpoint => {
                self.void(Void { shard: record.shard, range, before: at });
            }
            Body::Note(note) if is_after_checkpoint => {
                self.notes.insert(record.shard, note.to_vec());
            }
            Body::Entry { id, is_proposal, .. } => {
                let held = self.shards.get_or_default(record.shard);
                if is_proposal && is_after_checkpoint {
                    held.undecided.push(id, Proposal::Held);
                }
                if !held.marks.discards(id.actor, id.counter, at) && held.index.insert(id, at) {
                    self.segments.entry(number).and_modify(|segment| segment.entries += 1);
                }
            }
            Body::Forget { actor, through } => self.forget(record.shard, actor, through, at),
            Body::DropShard => {
                let held = self.shards.get_or_default(record.shard);
                if held.marks.dropped < at {
                    let index = std::mem::take(&mut held.index);
                    held.undecided = Undecided::default();
                    held.marks = ShardMarks { dropped: at, ..ShardMarks::default() };
                    index.for_each(|_, at| {
                        self.segments.entry(at.segment()).and_modify(|held| held.entries -= 1);
                    });
                }
            }
            Body::DropSegment { segment } => {
                self.dropped_segments.insert(segment);
            }
            Body::Mark { time } => {
                self.is_unordered = time & UNORDERED != 0;
                (self.mark, self.unfinished_count) = (Some(Position(at.0 + MARK_BYTES)), 0);
                self.mark_index.note(Position(at.0 + MARK_BYTES), time);
            }
            Body::Synced { .. } | Body::Void(_) | Body::Note(_) => {}
        }
    }

    /// Applies the checkpoint's voids up to a position: their own records may be gone.
    fn pass_voids(&mut self, at: Position) {
        while let Some(void) = self.checkpoint.voids.get(self.voids.len())
            && void.before <= at
        {
            self.void(*void);
        }
    }

    fn void(&mut self, void: Void) {
        self.shards.get_or_default(void.shard).void(&void, &mut self.segments);
        self.voids.push(void);
    }

    fn forget(&mut self, shard: u16, actor: u64, through: u64, at: Position) {
        let held = self.shards.get_or_default(shard);
        let segments = &mut self.segments;
        held.index.forget(actor, through, at, |at| {
            segments.entry(at.segment()).and_modify(|held| held.entries -= 1);
        });
        held.marks.forget(Forgotten { actor, through, before: at });
    }

    /// Compares the sequence numbers that a segment starts with to those seen before it.
    fn start(&mut self, sequences: &[u8], number: u32, report: &mut Report) {
        let mut reader = Reader::new(sequences);
        while let (Ok(shard), Ok(sequence)) = (reader.varint(), reader.varint()) {
            let (Ok(shard), Ok(sequence)) = (u16::try_from(shard), u32::try_from(sequence)) else {
                break;
            };
            let held = self.shards.get_or_default(shard);
            let is_first = self.counted.insert(shard) && !self.is_counting;
            if !is_first && held.sequence != sequence {
                self.gaps.insert(shard);
            }
            held.sequence = sequence;
        }
        let behind = self.segments.range(..number).next_back().map(|(last, _)| last + 1);
        match behind {
            Some(behind) if behind < number => {
                self.absent.push((behind, number, std::mem::take(&mut self.gaps)));
                self.holes.clear();
                self.mark = None;
            }
            _ if self.is_counting => self.attribute_gaps(number, report),
            _ => {}
        }
        self.is_counting = true;
    }

    /// Uses the sequence gaps before segment `number` to attribute damage to shards.
    fn attribute_gaps(&mut self, number: u32, report: &mut Report) {
        let gaps = std::mem::take(&mut self.gaps);
        let start = Position::new(number, 0);
        let holes = std::mem::take(&mut self.holes);
        for hole in &holes {
            report.damage[*hole].affected = Affected::Shards(gaps.iter().copied().collect());
        }
        if !gaps.is_empty() && holes.is_empty() {
            report.damage.push(Damage {
                what: format!("records missing before {}", file_name(number)),
                affected: Affected::Shards(gaps.into_iter().collect()),
                is_covered: start <= self.checkpoint.position,
            });
        }
    }

    /// Reports missing segments that should be there: the checkpoint's and all later ones.
    fn report_missing(&self, found: &BTreeSet<u32>, report: &mut Report) {
        let mut expected: BTreeSet<u32> = self.checkpoint.segments.iter().copied().collect();
        let first_later = expected.last().map_or(1, |last| last + 1);
        // A half-created segment does not imply that its predecessors existed: after a restore,
        // numbers are skipped.
        let last = found.iter().rev().nth(usize::from(self.is_last_half_created));
        expected.extend(first_later..=last.copied().unwrap_or(0));
        for number in expected.difference(found) {
            if !self.dropped_segments.contains(number) && !self.skipped.contains(number) {
                let mut runs = self.absent.iter();
                let run = runs.find(|(first, behind, _)| (*first..*behind).contains(number));
                let affected = run.map(|(_, _, shards)| shards.iter().copied().collect());
                report.damage.push(Damage {
                    what: format!("{} is missing", file_name(*number)),
                    affected: affected.map_or(Affected::All, Affected::Shards),
                    is_covered: Position::new(number + 1, 0) <= self.checkpoint.position,
                });
            }
        }
    }

    fn remove_dropped(
        &mut self,
        disk: &mut dyn Disk,
        history: &mut History,
    ) -> Result<(), StoreError> {
        for number in &self.dropped_segments {
            if let Some(segment) = self.segments.remove(number) {
                history.retire(disk, *number, segment.end)?;
            }
        }
        Ok(())
    }

    fn replay(&mut self) -> Replay {
        let marks = self.shards.iter().map(|(shard, held)| (shard, held.marks.dropped));
        let ends = self.segments.iter().map(|(number, held)| (*number, held.end));
        let (ends, dropped) = (ends.collect(), marks.collect());
        let buffer = std::mem::take(&mut self.buffer);
        Replay::new(self.checkpoint.position, ends, dropped, &self.voids, &self.known_holes, buffer)
    }
}

/// Truncates the last segment's torn or preallocated tail and syncs it, before the next is created.
fn settle_last(disk: &mut dyn Disk, name: &str, end: Position) -> std::io::Result<()> {
    if disk.len(name)? > u64::from(end.offset()) {
        disk.cut(name, u64::from(end.offset()))?;
    }
    disk.sync(name)
}

/// Returns the start of the last segment's trailing zeros, which are not a hole. If they replace
/// durable records, the comparison with the durable position detects that.
fn end_before_zeros(bytes: &[u8], parsed: &mut Parsed<'_>) -> Option<u32> {
    let last = parsed.holes.last().filter(|hole| hole.end as usize == bytes.len())?;
    let is_zero = bytes[last.start as usize..].iter().all(|byte| *byte == 0);
    is_zero.then(|| parsed.holes.pop().expect("it was looked at just now").start)
}

fn load(disk: &mut dyn Disk, segment: u32, into: &mut Vec<u8>) -> Result<(), StoreError> {
    read_file(disk, &file_name(segment), into)
        .map_err(|source| StoreError::Disk { doing: "reading the log", source })
}

/// Returns a segment's length from its successor's start record.
fn previous_end(bytes: &[u8], follower: u32, segment: u32) -> Option<u32> {
    let (record, _) = super::record::decode(bytes, Position::new(follower, 0))?;
    match record.body {
        Body::Start { previous_end, .. } if previous_end.segment() == segment => {
            Some(previous_end.offset())
        }
        _ => None,
    }
}
