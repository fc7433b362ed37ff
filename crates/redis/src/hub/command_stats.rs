//! Command durations on this node, for `SLOWLOG`, `LATENCY` and `INFO commandstats`.
//!
//! A command is timed from its start until its reply is ready: this includes waiting for other
//! owners, but not queueing or blocking on a pop. Everything here is bounded: commands by the
//! table, the slow log by its parameter, samples and kinds of errors by constants.

use std::collections::{BTreeMap, VecDeque};

use causality::Millis;
use codec::Reader;
use sorted::{CompactSort as _, VecMap};

use crate::client_info::ClientInfo;
use crate::command::{Command, Flag, HandlerIndex};

/// How many arguments an entry of the slow log shows, and how many bytes of each.
const SHOWN_ARGS_MAX: usize = 32;
const SHOWN_BYTES_MAX: usize = 128;
/// How many samples are kept per latency event.
const SAMPLES_COUNT_MAX: usize = 160;
/// How many kinds of errors are counted.
const ERRORS_COUNT_MAX: usize = 128;
const ERROR_CODE_SIZE_MAX: usize = 64;
/// The number of histogram buckets. The last one also counts all longer durations.
pub(crate) const BUCKETS_COUNT: usize = 32;

/// How the errors begin that Redis counts as `rejected_calls`.
const REJECTIONS: [&str; 9] = [
    "BUSY ",
    "CROSSSLOT",
    "ERR wrong number of arguments for",
    "LOADING",
    "MASTERDOWN",
    "NOAUTH",
    "NOPERM",
    "NOREPLICAS",
    "OOM",
];

/// An entry of the slow log.
#[derive(Clone, Debug)]
pub struct SlowEntry {
    pub(crate) id: i64,
    /// When the command ended.
    pub at: Millis,
    /// How long it took.
    pub micros: u64,
    /// Its first words, without secrets.
    pub args: Vec<Vec<u8>>,
    /// The address of its client.
    pub peer: String,
    pub(crate) name: Vec<u8>,
}

/// The statistics of one command.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommandStats {
    pub(crate) count: u64,
    pub(crate) micros: u64,
    pub(crate) failed_count: u64,
    /// Those of the failed ones that were refused before they ran.
    pub(crate) rejected_count: u64,
    /// Bucket n counts durations in (2^(n-1), 2^n] microseconds.
    pub(crate) buckets: [u64; BUCKETS_COUNT],
}

/// The history of a latency event: pairs of Unix second and maximum latency in milliseconds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples {
    pub(crate) all: VecDeque<(u64, u64)>,
    pub(crate) greatest: u64,
}

/// The settings of the slow log and the latency monitor.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Thresholds {
    /// `slowlog-log-slower-than`; negative disables the log.
    pub(crate) slow_micros: i64,
    /// `slowlog-max-len`.
    pub(crate) slow_count_max: usize,
    /// `latency-monitor-threshold`; 0 disables the monitor.
    pub(crate) event_ms: u64,
}

/// The slow log, latency events, and command and error statistics.
#[derive(Debug, Default)]
pub(crate) struct Statistics {
    pub(crate) thresholds: Thresholds,
    pub(crate) slow: VecDeque<SlowEntry>,
    last_id: i64,
    pub(crate) events: VecMap<&'static str, Samples>,
    measured: Vec<(&'static Command, CommandStats)>,
    /// The places in `measured` of the commands that have handlers, by their indexes.
    places: Vec<Option<usize>>,
    /// By the reason that `ACL LOG` gives.
    pub(crate) denials: VecMap<&'static str, u64>,
    pub(crate) errors: BTreeMap<String, u64>,
}

impl Default for Thresholds {
    fn default() -> Self {
        Self { slow_micros: 10_000, slow_count_max: 128, event_ms: 0 }
    }
}

impl CommandStats {
    /// Estimates a percentile of the durations, in microseconds, from within its bucket.
    pub(crate) fn percentile(&self, percent: f64) -> f64 {
        let mut rank = self.count as f64 * percent / 100.0;
        for (index, count) in self.buckets.iter().map(|count| *count as f64).enumerate() {
            if rank <= count && count > 0.0 {
                return (1_u64 << index) as f64 * (1.0 + rank / count) / 2.0;
            }
            rank -= count;
        }
        0.0
    }
}

impl Statistics {
    /// Sets the thresholds and trims the slow log to its new length.
    pub(crate) fn set_thresholds(&mut self, thresholds: Thresholds) {
        self.thresholds = thresholds;
        self.slow.truncate(thresholds.slow_count_max);
    }

    /// Whether a duration qualifies for the slow log.
    pub(crate) fn is_slow(&self, micros: u64) -> bool {
        u64::try_from(self.thresholds.slow_micros).is_ok_and(|least| micros >= least)
            && self.thresholds.slow_count_max > 0
    }

    /// Records a completed command. The start of `reply` is used to count errors.
    pub(crate) fn answered(
        &mut self,
        command: &'static Command,
        micros: u64,
        now: impl Fn() -> Millis,
        reply: &[u8],
    ) {
        let known = command.handler.and_then(|HandlerIndex(index)| *self.places.get(index)?);
        let place = known.unwrap_or_else(|| self.make_place(command));
        let (_, measured) = &mut self.measured[place];
        measured.count += 1;
        measured.micros += micros;
        measured.buckets[bucket_of(micros)] += 1;
        // The pieces of a dump begin with any byte.
        if reply.first() == Some(&b'-') && command.name != "sync" {
            measured.failed_count += 1;
            let is_rejected = REJECTIONS.iter().any(|it| reply[1..].starts_with(it.as_bytes()));
            measured.rejected_count += u64::from(is_rejected);
            self.count_error(reply);
        }
        let took_ms = micros / 1000;
        if self.thresholds.event_ms > 0 && took_ms >= self.thresholds.event_ms {
            let is_fast = command.flags.contains(&Flag::Fast);
            self.sample(if is_fast { "fast-command" } else { "command" }, now(), took_ms);
        }
    }

    #[cold]
    fn make_place(&mut self, command: &'static Command) -> usize {
        let place = self.place_of(command).unwrap_or_else(|| {
            self.measured.push((command, CommandStats::default()));
            self.measured.len() - 1
        });
        if let Some(HandlerIndex(index)) = command.handler {
            self.places.resize(self.places.len().max(index + 1), None);
            self.places[index] = Some(place);
        }
        place
    }

    /// Table rows are static, so their address identifies them.
    fn place_of(&self, command: &'static Command) -> Option<usize> {
        self.measured.iter().position(|(known, _)| std::ptr::eq(*known, command))
    }

    fn count_error(&mut self, reply: &[u8]) {
        // A script chooses the code of its error.
        let start = &reply[1..reply.len().min(ERROR_CODE_SIZE_MAX)];
        let word = start.split(|byte| matches!(byte, b' ' | b'\r')).next().unwrap_or_default();
        let word = String::from_utf8_lossy(word);
        if let Some(count) = self.errors.get_mut(word.as_ref()) {
            *count += 1;
        } else if self.errors.len() < ERRORS_COUNT_MAX {
            self.errors.insert(word.into_owned(), 1);
        }
    }

    fn sample(&mut self, event: &'static str, now: Millis, took_ms: u64) {
        let samples = self.events.entry(event).or_default();
        samples.greatest = samples.greatest.max(took_ms);
        let second = now.0 / 1000;
        match samples.all.back_mut().filter(|(at, _)| *at == second) {
            Some((_, longest)) => *longest = (*longest).max(took_ms),
            None => samples.all.push_back((second, took_ms)),
        }
        if samples.all.len() > SAMPLES_COUNT_MAX {
            samples.all.pop_front();
        }
    }

    /// Puts a command into the slow log, if it took long enough.
    pub(crate) fn log_if_slow(
        &mut self,
        micros: u64,
        at: Millis,
        args: Vec<Vec<u8>>,
        by: &ClientInfo,
    ) {
        if !self.is_slow(micros) {
            return;
        }
        let (peer, name) = (by.peer.clone(), by.name.borrow().clone());
        self.slow.push_front(SlowEntry { id: self.last_id, at, micros, args, peer, name });
        self.last_id += 1;
        self.slow.truncate(self.thresholds.slow_count_max);
    }

    /// The statistics of all commands that have run, sorted by name.
    pub(crate) fn measured(&self) -> Vec<(&'static Command, CommandStats)> {
        let mut all = self.measured.clone();
        all.compact_sort_by_key(|(command, _)| command.full_name());
        all
    }

    pub(crate) fn measured_of(&self, command: &'static Command) -> Option<CommandStats> {
        self.place_of(command).map(|place| self.measured[place].1)
    }

    /// Resets the command and error statistics.
    pub(crate) fn reset(&mut self) {
        self.measured.clear();
        self.denials.clear();
        self.places.clear();
        self.errors.clear();
    }
}

fn bucket_of(micros: u64) -> usize {
    let exact = micros.max(1).next_power_of_two().trailing_zeros() as usize;
    exact.min(BUCKETS_COUNT - 1)
}

/// Appends a command's arguments to `out`, truncated as in the slow log.
///
/// ```text
/// count of all 4 B | shown: (size 4 B | its first bytes) ...
/// ```
pub(crate) fn encode_slow_args(args: &[&[u8]], out: &mut Vec<u8>) {
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes();
    let shown = &args[..shown_count(args.len())];
    out.reserve(4 + shown.iter().map(|arg| 4 + arg.len().min(SHOWN_BYTES_MAX)).sum::<usize>());
    out.extend_from_slice(&number(args.len()));
    for arg in shown {
        out.extend_from_slice(&number(arg.len()));
        out.extend_from_slice(&arg[..arg.len().min(SHOWN_BYTES_MAX)]);
    }
}

/// Decodes the output of [`encode_slow_args`] for a slow log entry.
pub(crate) fn decode_slow_args(note: &[u8]) -> Vec<Vec<u8>> {
    let mut reader = Reader::new(note);
    let number = |reader: &mut Reader<'_>| Some(u32::from_le_bytes(reader.array().ok()?) as usize);
    let count = number(&mut reader).unwrap_or(0);
    let mut args = Vec::new();
    while let Some(size) = number(&mut reader)
        && let Ok(start) = reader.take(size.min(SHOWN_BYTES_MAX))
    {
        args.push(match size - start.len() {
            0 => start.to_vec(),
            more => [start, format!("... ({more} more bytes)").as_bytes()].concat(),
        });
    }
    if count > SHOWN_ARGS_MAX {
        args.push(format!("... ({} more arguments)", count - args.len()).into_bytes());
    }
    args
}

/// Truncates arguments for a slow log entry.
pub(crate) fn shown(args: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut note = Vec::new();
    encode_slow_args(args, &mut note);
    decode_slow_args(&note)
}

/// With too many arguments, the last slot is used for the number omitted.
const fn shown_count(count: usize) -> usize {
    if count > SHOWN_ARGS_MAX { SHOWN_ARGS_MAX - 1 } else { count }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(name: &str) -> &'static Command {
        crate::families::table().command(name.as_bytes()).unwrap()
    }

    #[test]
    fn long_arguments_are_truncated() {
        let long = vec![b'x'; 200];
        let args: Vec<&[u8]> = vec![b"SET", b"key", &long];
        let seen = shown(&args);
        assert_eq!(seen[..2], [b"SET".to_vec(), b"key".to_vec()]);
        assert_eq!(seen[2], [&long[..128], b"... (72 more bytes)"].concat());
        let args: Vec<&[u8]> = std::iter::repeat_n(&b"a"[..], 40).collect();
        let seen = shown(&args);
        assert_eq!((seen.len(), &seen[31][..]), (32, &b"... (9 more arguments)"[..]));
        assert_eq!(decode_slow_args(&[1, 0]), Vec::<Vec<u8>>::new());
    }

    #[test]
    fn the_slow_log_keeps_the_latest_entries() {
        let mut statistics = Statistics::default();
        let by =
            &ClientInfo::new(crate::ClientId(1), "p".into(), "l".into(), causality::Instant(0));
        statistics.set_thresholds(Thresholds { slow_micros: 5, slow_count_max: 2, event_ms: 0 });
        for micros in [4, 5, 6, 7] {
            statistics.log_if_slow(micros, Millis(1), vec![b"PING".to_vec()], by);
        }
        let kept: Vec<_> = statistics.slow.iter().map(|entry| (entry.id, entry.micros)).collect();
        assert_eq!(kept, [(2, 7), (1, 6)]);
        statistics.set_thresholds(Thresholds { slow_micros: -1, slow_count_max: 1, event_ms: 0 });
        statistics.log_if_slow(1_000_000, Millis(1), Vec::new(), by);
        assert_eq!(statistics.slow.len(), 1);
    }

    #[test]
    fn times_are_counted_by_command_and_event() {
        let mut statistics = Statistics::default();
        statistics.set_thresholds(Thresholds { event_ms: 2, ..Thresholds::default() });
        for (micros, at) in [(1, 0), (3_000, 1_000), (5_000, 1_500), (2_500, 2_000)] {
            statistics.answered(command("get"), micros, || Millis(at), b"$1\r\n");
        }
        statistics.answered(command("sort"), 9_000, || Millis(9_000), b"-WRONGTYPE Operation\r\n");
        let of_get = statistics.measured_of(command("get")).unwrap();
        assert_eq!((of_get.count, of_get.micros, of_get.failed_count), (4, 10_501, 0));
        assert_eq!((of_get.buckets[0], of_get.buckets[12], of_get.buckets[13]), (1, 2, 1));
        assert_eq!(statistics.events["fast-command"].all, [(1, 5), (2, 2)]);
        assert_eq!(statistics.events["command"].greatest, 9);
        assert_eq!(statistics.errors["WRONGTYPE"], 1);
        assert_eq!(statistics.measured_of(command("sort")).unwrap().failed_count, 1);
        statistics.reset();
        assert!(statistics.measured().is_empty() && statistics.errors.is_empty());
    }
}
