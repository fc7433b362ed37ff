//! Compares what a command takes with what it is charged, at a primary and through its follower.
//!
//! The first two bytes of an input choose a command of the table. Time is that of this thread, and
//! memory is measured as in the [parent](super). The factors are generous: they are to find work
//! that nobody counts, in any build and on any machine.

use std::sync::LazyLock;
use std::time::Duration;

use host::Host;
use host::Pipe;
use peak_alloc::PeakAlloc;
use resp::{Replies, Reply, ReplyLimits};
use rustix::time::{ClockId, clock_gettime};

use super::pair::{Pair, Role};
use super::target::{RULES, Words};
use super::{SHAPES, documents, fill_shape, pick};
use crate::Script;

/// The most forms of the command that one input tries.
const FORMS_COUNT_MAX: usize = 16;

/// A long argument, of which a few still fit into a command that is forwarded as it came.
const LONG_SIZE: usize = 4_000;

/// What any command may take, and how much more for a unit of work, which stands for 10 ns or 32
/// bytes, and for a byte that was charged.
const FREE_TIME: Duration = Duration::from_millis(50);
const NANOS_PER_UNIT: u64 = 600;
const NANOS_PER_BYTE: u64 = 20;
const FREE_SIZE: u64 = 4 << 20;
const SIZE_PER_UNIT: u64 = 256;
const SIZE_PER_BYTE: u64 = 8;

/// A command is accused only if it has taken too much in so many runs, all but the first on new
/// nodes. Processor time grows when other processes share the caches, and a simulated disk is
/// memory that doubles at some write.
const RUNS_COUNT: usize = 3;

/// A command or a subcommand, and how many words it has at least.
struct Row {
    name: Vec<String>,
    words_count: usize,
}

/// What both nodes have used or been charged so far.
#[derive(Clone, Copy)]
struct Reading {
    time: Duration,
    work: u64,
    primary_work: u64,
    charged_size: u64,
}

/// The table, as clients are told it.
static TABLE: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let mut pair = Pair::start();
    let client = pair.connect(Role::Primary);
    let mut ask = |line: &str| {
        let mut replies = Replies::new(ReplyLimits::default());
        replies.receive(&send_line(&mut pair, &client, line));
        let Ok(Some(Reply::Array(elements))) = replies.take() else { panic!("{line} has failed") };
        elements
    };
    let names = ask("COMMAND LIST");
    let row = |name: &Reply| {
        let name = str::from_utf8(name.as_bytes()?).ok()?.to_uppercase();
        let arity = ask(&format!("COMMAND INFO {name}"))[0].as_elements()?[1].as_integer()?;
        let words_count = arity.unsigned_abs().try_into().ok()?;
        Some(Row { name: name.split('|').map(String::from).collect(), words_count })
    };
    names.iter().map(row).collect::<Option<_>>().expect("each has a name and an arity")
});

/// How many commands the table has.
#[must_use]
pub fn commands_count() -> usize {
    TABLE.len()
}

/// Runs the forms of a command that an input stands for.
pub(crate) fn command_costs(input: &[u8]) {
    let mut script = Script::new(input);
    let row = pick(&TABLE, &mut script);
    let mut pair = pair_with_user();
    for _ in 0..FORMS_COUNT_MAX {
        if script.is_empty() {
            break;
        }
        let filling = row.filling(&mut script);
        let words = row.command(&mut script);
        for role in [Role::Primary, Role::Follower] {
            let run = |pair: &mut Pair| excess_of_form(pair, role, &filling, &words);
            let mut found = run(&mut pair);
            for _ in 1..RUNS_COUNT {
                found = found.and_then(|_| run(&mut pair_with_user()));
            }
            if let Some(what) = found {
                panic!("{} at the {role:?} has taken {what}", shown(&words));
            }
        }
    }
}

fn pair_with_user() -> Pair {
    let mut pair = Pair::start();
    let owner = pair.connect(Role::Primary);
    assert_eq!(send_line(&mut pair, &owner, &format!("ACL SETUSER few {RULES}")), b"+OK\r\n");
    pair
}

/// Fills the keys anew, and has a user with few rights send a command.
fn excess_of_form(
    pair: &mut Pair,
    role: Role,
    filling: &[String],
    words: &Words,
) -> Option<String> {
    let owner = pair.connect(Role::Primary);
    send_line(pair, &owner, "FLUSHALL");
    for line in filling {
        send_line(pair, &owner, line);
    }
    let client = pair.connect(role);
    assert_eq!(send_line(pair, &client, "AUTH few x"), b"+OK\r\n");
    excess(pair, &client, words)
}

/// Sends a command, and says what it has taken if that is too much.
fn excess(pair: &mut Pair, client: &Pipe, words: &Words) -> Option<String> {
    let mut request = Vec::new();
    resp::encode_command(&mut request, words);
    PeakAlloc.reset_peak_usage();
    let (size_before, before) = (PeakAlloc.current_usage(), Reading::of(pair));
    let reply = pair.exchange(client, &request);
    let size = PeakAlloc.peak_usage().saturating_sub(size_before) as u64;
    let after = Reading::of(pair);
    let time = after.time.saturating_sub(before.time);
    let (work, charged_size) = (after.work - before.work, after.charged_size - before.charged_size);
    let paid_time = Duration::from_nanos(work * NANOS_PER_UNIT + charged_size * NANOS_PER_BYTE);
    // A follower counts the bytes of any answer that it receives, which would pay for making them.
    let primary_work = after.primary_work - before.primary_work;
    let paid_size = primary_work * SIZE_PER_UNIT + charged_size * SIZE_PER_BYTE;
    (time > FREE_TIME + paid_time || size > FREE_SIZE + paid_size).then(|| {
        let reply = reply[..reply.len().min(60)].escape_ascii();
        format!("{time:?} and {size} bytes, for {work} units and {charged_size} bytes: {reply}")
    })
}

impl Row {
    /// Chooses a form of the command: by one of its shapes, or else by its arity.
    fn command(&self, script: &mut Script<'_>) -> Words {
        let arguments = |shape: &&str| {
            let mut parts = shape.split(' ');
            let is_named = |name: &String| {
                parts.next().is_some_and(|part| part.split('|').any(|choice| choice == name))
            };
            self.name.iter().all(is_named).then(|| parts.map(String::from).collect())
        };
        let shapes: Vec<Vec<String>> = SHAPES.iter().flatten().filter_map(arguments).collect();
        let arguments = if shapes.is_empty() {
            let count = self.words_count.saturating_sub(self.name.len());
            let part = |index| if index == 0 { "K" } else { pick(&["K", "V", "N"], script) };
            (0..count).map(part).map(String::from).collect()
        } else {
            pick(&shapes, script).clone()
        };
        // Work that nobody counts is mostly a product: of a full key and a long argument.
        let mut parts = [&self.name[..], &arguments].concat();
        if script.byte() >= 64
            && let Some(key) = parts.iter_mut().find(|part| *part == "K")
        {
            *key = self.usual_key();
        }
        if script.byte() >= 192 {
            for value in parts.iter_mut().filter(|part| *part == "V") {
                *value = "v".repeat(LONG_SIZE);
            }
        }
        fill_shape(&parts.join(" "), script)
    }

    fn usual_key(&self) -> String {
        format!("k{}", &self.name[0][..1])
    }

    /// Chooses what the command's usual key holds, and returns the commands that store that.
    fn filling(&self, script: &mut Script<'_>) -> Vec<String> {
        let (name, count) = (&self.name[0], *pick(&[1, 3, 100, 2_000], script));
        let key = self.usual_key();
        let each = |words: fn(usize) -> String| String::from_iter((0..count).map(words));
        let starts = |starts: &[&str]| starts.iter().any(|start| name.starts_with(start));
        let is_string = starts(&["SET", "STR", "SUB", "GET", "BIT", "APP", "LCS", "DIG"]);
        vec![match () {
            () if is_string => format!("SET {key} {}", each(|_| "ab".into())),
            () if starts(&["JSON"]) => format!("JSON.SET {key} $ {}", documents::value(script)),
            () if starts(&["TEXT"]) => format!("TEXT.EDIT {key} 0 0 {}", each(|_| "a".into())),
            () if starts(&["PF"]) => format!("PFADD {key}{}", each(|it| format!(" v{it}"))),
            () if starts(&["BF", "BOUNDED", "INCR", "DECR"]) => return Vec::new(),
            () if starts(&["S"]) => format!("SADD {key}{}", each(|it| format!(" v{it}"))),
            () if starts(&["H"]) => format!("HSET {key}{}", each(|it| format!(" v{it} {it}"))),
            () if starts(&["Z", "BZ", "GEO"]) => {
                format!("ZADD {key}{}", each(|it| format!(" {it} v{it}")))
            }
            () if starts(&["X"]) => {
                return vec![
                    String::from_iter((0..count).map(|it| format!("XADD {key} 1-{it} f v\n"))),
                    format!("XGROUP CREATE {key} g 0"),
                    format!("XREADGROUP GROUP g v COUNT {} STREAMS {key} >", count / 2),
                ];
            }
            () => format!("RPUSH {key}{}", each(|it| format!(" v{it}"))),
        }]
    }
}

impl Reading {
    fn of(pair: &Pair) -> Self {
        Self {
            time: clock_gettime(ClockId::ThreadCPUTime).try_into().expect("it is not negative"),
            work: pair.hosts().map(Host::work_spent).sum(),
            primary_work: pair.hosts().nth(Role::Primary as usize).map_or(0, Host::work_spent),
            charged_size: pair.hosts().map(Host::memory_charged).sum(),
        }
    }
}

/// Sends commands of short words, one on each line.
fn send_line(pair: &mut Pair, client: &Pipe, lines: &str) -> Vec<u8> {
    let mut request = Vec::new();
    lines
        .lines()
        .for_each(|line| resp::encode_command(&mut request, Vec::from_iter(line.split(' '))));
    pair.exchange(client, &request)
}

fn shown(words: &Words) -> String {
    let short = |word: &Vec<u8>| match word.len() {
        ..=60 => word.escape_ascii().to_string(),
        size => format!("{}... ({size} bytes)", word[..60].escape_ascii()),
    };
    format!("{} ({} words)", Vec::from_iter(words.iter().take(6).map(short)).join(" "), words.len())
}
