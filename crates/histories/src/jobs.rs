//! What applications do with one Redis: registers, ids, locks, queues, transfers and streams.
//!
//! The cost of a search grows with the open writes of a group of keys. So keys are replaced now and
//! then, and a node that has left a few writes to a group open is asked only to read it.

use std::collections::BTreeMap;

use fastrand::Rng;
use resp::Reply;

use crate::history::words;
use crate::steps::{has_error, is_refusal};

/// The script that deletes a lock if it holds a token.
pub const RELEASE: &str =
    "return(redis.call('GET',KEYS[1])==ARGV[1])and(redis.call('DEL',KEYS[1]))or(0)";
/// The script that replaces one value by another: compare-and-set.
pub const SWAP: &str =
    "return(redis.call('GET',KEYS[1])==ARGV[1])and(redis.call('SET',KEYS[1],ARGV[2]))and(1)or(0)";
/// The script that moves one unit between two accounts, unless the first is overdrawn by two.
pub const TRANSFER: &str = "return(tonumber(redis.call('GET',KEYS[1])or(0))>-2)\
    and{redis.call('DECR',KEYS[1]),redis.call('INCR',KEYS[2])}or{}";

/// [`TRANSFER`] takes nothing from an account with this balance or less.
pub(crate) const BALANCE_MIN: i64 = -2;

/// All keys are replaced after so many jobs.
const JOBS_PER_GENERATION: usize = 500;

/// How many writes to one group may be open or under way at one node.
const OPEN_COUNT_MAX: u32 = 3;

/// The lifetimes of locks: one that ends during a run, and one that no wrong date ends.
const LIFETIMES_MS: [u64; 2] = [400, 400_000_000];

/// Where the keys of a group are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slots {
    /// In one slot, by a hash tag.
    One,
    /// Anywhere, which needs one primary for all shards.
    Many,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Register,
    Ids,
    Lock,
    Queue,
    Accounts,
    Stream,
}

/// Keys that are used together, by the clients of one datacenter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    kind: Kind,
    datacenter: usize,
    generation: usize,
    slots: Slots,
}

/// One call that a client is about to make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Job {
    group: Group,
    node: usize,
    /// Unique; it is the value that the job writes.
    number: usize,
    /// The value that a swap or a release expects.
    expected: usize,
    /// Chooses the commands of a write; `None` for a read.
    dice: Option<u8>,
}

/// What the clients know together, from which their jobs are drawn.
#[derive(Debug, Default)]
pub struct Jobs {
    drawn_count: usize,
    /// The value that each group in use was last known to have.
    values: BTreeMap<Group, usize>,
    open_counts: BTreeMap<(Group, usize), u32>,
}

impl Jobs {
    /// Draws a job for a client of `node`, which is in `datacenter`.
    pub fn draw(&mut self, rng: &mut Rng, (datacenter, node): (usize, usize), slots: Slots) -> Job {
        use Kind::{Accounts, Ids, Lock, Queue, Register, Stream};
        self.drawn_count += 1;
        let number = self.drawn_count;
        let kind = [Register, Ids, Ids, Lock, Queue, Accounts, Stream][rng.usize(..7)];
        let group = Group { kind, datacenter, generation: number / JOBS_PER_GENERATION, slots };
        let open_count = self.open_counts.entry((group, node)).or_default();
        let is_write = *open_count < OPEN_COUNT_MAX && rng.u8(..4) > 0;
        *open_count += u32::from(is_write);
        let expected = *self.values.entry(group).or_default();
        Job { group, node, number, expected, dice: is_write.then(|| rng.u8(..24)) }
    }

    /// Takes note of the replies to a job.
    pub fn end(&mut self, job: Job, replies: &[Reply]) {
        let Some(last) = replies.get(job.commands().len() - 1) else { return };
        if job.dice.is_some() && (!has_error(last) || is_refusal(last)) {
            self.open_counts.entry((job.group, job.node)).and_modify(|count| *count -= 1);
        }
        let value = match (job.dice, words(last).first().map(String::as_str)) {
            (None, Some(value)) => value.parse().ok(),
            (Some(_), Some("OK" | "1")) => Some(job.number),
            _ => None,
        };
        self.values.extend(value.map(|value| (job.group, value)));
    }

    /// A read of each group that was used, for the end of a run.
    pub fn last_reads(&self) -> impl Iterator<Item = Job> {
        let read =
            |group: &Group| Job { group: *group, node: 0, number: 0, expected: 0, dice: None };
        self.values.keys().map(read)
    }
}

impl Job {
    /// The datacenter whose nodes must run it.
    #[must_use]
    pub const fn datacenter(self) -> usize {
        self.group.datacenter
    }

    /// Whether it is one command, which may write.
    #[must_use]
    pub fn is_single_write(self) -> bool {
        self.dice.is_some() && self.commands().len() == 1
    }

    /// Its commands, to be sent one after another on one connection.
    #[must_use]
    pub fn commands(self) -> Vec<String> {
        let Self { group: Group { kind, datacenter, generation, slots }, number, expected, .. } =
            self;
        let name = format!("{kind:?}{generation}.dc{}", datacenter + 1).to_lowercase();
        let key = if slots == Slots::One { format!("{{{name}}}") } else { name };
        let text = match (kind, self.dice) {
            (Kind::Register | Kind::Ids | Kind::Lock, None) => format!("GET {key}"),
            (Kind::Register, Some(..12)) => format!("SET {key} {number}"),
            (Kind::Register, _) => format!("EVAL {SWAP} 1 {key} {expected} {number}"),
            (Kind::Ids, Some(..18)) => format!("INCR {key}"),
            (Kind::Ids, _) => format!("WATCH {key}\nGET {key}\nMULTI\nINCR {key}\nEXEC"),
            (Kind::Lock, Some(dice @ ..14)) => {
                format!("SET {key} {number} NX PX {}", LIFETIMES_MS[usize::from(dice % 2)])
            }
            (Kind::Lock, _) => format!("EVAL {RELEASE} 1 {key} {expected}"),
            (Kind::Queue, None) if number % 3 == 1 => format!("LRANGE {key}:taken 0 -1"),
            (Kind::Queue, None) => format!("LRANGE {key} 0 -1"),
            (Kind::Queue, Some(..11)) => format!("RPUSH {key} {number}"),
            (Kind::Queue, Some(11..15)) => format!("LPOP {key}"),
            (Kind::Queue, Some(15..17)) => {
                format!("MULTI\nLPOP {key}\nRPUSH {key}:taken {number}\nEXEC")
            }
            (Kind::Queue, Some(17..22)) => format!("LMOVE {key} {key}:taken LEFT RIGHT"),
            (Kind::Queue, Some(22)) => format!("BLPOP {key} 0.1"),
            (Kind::Queue, _) => format!("BLMOVE {key} {key}:taken LEFT RIGHT 0.1"),
            (Kind::Accounts, None) => format!("MGET {key}:0 {key}:1 {key}:2"),
            (Kind::Accounts, Some(dice)) => {
                let (from, to) = (dice % 3, (dice + 1 + dice / 3 % 2) % 3);
                match dice {
                    ..12 => format!("EVAL {TRANSFER} 2 {key}:{from} {key}:{to}"),
                    _ => format!("MULTI\nDECR {key}:{from}\nINCR {key}:{to}\nEXEC"),
                }
            }
            (Kind::Stream, None) => format!("XLEN {key}"),
            (Kind::Stream, Some(..11)) => format!("XADD {key} * n {number}"),
            (Kind::Stream, _) => format!(
                "XGROUP CREATE {key} g 0 MKSTREAM\nXREADGROUP GROUP g c{} COUNT 1 STREAMS {key} >",
                self.node
            ),
        };
        text.lines().map(str::to_owned).collect()
    }
}

/// A command with the name of its script in place of the source.
pub(crate) fn abridged(command: &str) -> String {
    command.replace(RELEASE, "release").replace(SWAP, "swap").replace(TRANSFER, "transfer")
}
