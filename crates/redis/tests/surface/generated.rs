//! Differential test: random command sequences must get the same replies from Redis and from one
//! Starling node. A failing sequence is shrunk.
//!
//! What may differ, because `docs/redis/` says so, is decided in `differences.rs`.

use std::collections::BTreeMap;

use fastrand::Rng;
use resp::{Replies, Reply, ReplyLimits};

use crate::client::{Client, NOW};
use crate::differences::{Verdict, judge, judge_late, judge_older, shown};
use crate::lone::Lone;
use crate::real::{Connection, Server, is_wanted};
use crate::shapes::{TYPES, any_shape, fill, fill_oddly, shape_of};

/// How many steps one sequence has.
const LENGTH: usize = 200;
/// How many sequences that differ end a run.
const FAILURES_COUNT_MAX: usize = 20;
/// Lets time pass: Redis sleeps, and the node's clock is moved.
const SLEEP: &str = "DEBUG SLEEP 0.002";

/// The number of replies per verdict.
type Counts = BTreeMap<Verdict, u64>;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Plain(String),
    Script(String),
    Transaction(Vec<String>),
    /// A command that leaves a millisecond to live, and the wait for that.
    Expiry(String),
}

impl Step {
    fn lines(&self) -> Vec<String> {
        match self {
            Self::Plain(line) => vec![line.clone()],
            Self::Script(line) => {
                vec![format!("EVAL \"return redis.pcall(unpack(ARGV))\" 0 {line}")]
            }
            Self::Transaction(lines) => [&["MULTI".into()], &lines[..], &["EXEC".into()]].concat(),
            Self::Expiry(line) => vec![line.clone(), SLEEP.into()],
        }
    }

    /// Pairs its commands with their results, taken from the replies to its lines.
    fn results<'a>(&'a self, replies: &'a [Reply]) -> Vec<(&'a str, &'a Reply)> {
        match (self, replies) {
            (Self::Transaction(lines), [.., Reply::Array(all)]) if all.len() == lines.len() => {
                lines.iter().map(String::as_str).zip(all).collect()
            }
            (Self::Plain(line) | Self::Script(line) | Self::Expiry(line), [reply, ..]) => {
                vec![(line, reply)]
            }
            _ => panic!("{self:?}: {replies:?}"),
        }
    }
}

fn command(family: &str, rng: &mut Rng) -> String {
    let shape = match rng.u8(..24) {
        0..3 => shape_of("keys", rng),
        3..5 if TYPES.contains(&family) => any_shape(rng),
        // The others need their own scores or strings, and meet a type that has neither.
        3 if family != "field expiry" => shape_of("hashes", rng),
        _ => shape_of(family, rng),
    };
    let word = |word| if rng.u8(..12) == 0 { fill_oddly(word, rng) } else { fill(word, rng) };
    shape.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

fn sequence(seed: u64, families: &[&str]) -> Vec<Step> {
    let mut rng = Rng::with_seed(seed);
    let family = families[rng.usize(..families.len())];
    let greeting = Step::Plain(format!("HELLO {}", rng.u8(2..=3)));
    let step = |_| {
        let line = command(family, &mut rng);
        let may_block = ["BL", "BR", "BZ"].iter().any(|start| line.starts_with(start));
        match rng.u8(..200) {
            0 | 2 => Step::Expiry(format!("PEXPIRE {} 1", fill("K", &mut rng))),
            // Redis counts keys that have expired until a command touches them.
            1 => Step::Transaction(vec![r#"EXISTS a b c {a}b "\xff\x00""#.into(), "DBSIZE".into()]),
            3..10 => {
                Step::Transaction(vec![line, command(family, &mut rng), command(family, &mut rng)])
            }
            _ if may_block => Step::Transaction(vec![line]),
            10..40 => Step::Script(line),
            _ => Step::Plain(line),
        }
    };
    std::iter::once(greeting).chain((0..LENGTH).map(step)).collect()
}

fn answer(line: &str, client: &mut Client, node: &mut Lone) -> Reply {
    if line == SLEEP {
        client.now = client.now.plus(2);
        node.wake(client.now);
    }
    let mut replies = Replies::new(ReplyLimits::default());
    replies.receive(&client.reply_to(line, node));
    replies.take().expect("a valid reply").expect("a whole reply")
}

/// Plays a sequence on both sides; fails at the first difference that is not documented.
fn play(steps: &[Step], redis: &mut Connection) -> Result<Counts, String> {
    let lines: Vec<_> = steps.iter().map(Step::lines).collect();
    let (start, is_redis_8) = (["RESET", "FLUSHALL"], redis.is_redis_8());
    let all = redis.pipeline(start.into_iter().chain(lines.iter().flatten().map(String::as_str)));
    let mut rest = &all[start.len()..];
    let (mut client, mut node, mut counts) = (Client::new(), Lone::start(NOW), Counts::new());
    client.view.has_one_primary = true;
    let mut has_set_id = false;
    for (step, lines) in steps.iter().zip(&lines) {
        let expected = step.results(rest.split_off(..lines.len()).expect("each has a reply"));
        let replies: Vec<_> =
            lines.iter().map(|line| answer(line, &mut client, &mut node)).collect();
        for ((line, expected), (_, answered)) in expected.into_iter().zip(step.results(&replies)) {
            has_set_id |= line.starts_with("XSETID") && !answered.is_error();
            let late = || judge_late(line, expected, answered).filter(|_| has_set_id);
            let older = || judge_older(line, expected, answered).filter(|_| !is_redis_8);
            let verdict =
                judge(line, expected, answered).or_else(late).or_else(older).ok_or_else(|| {
                    format!("{line}\n expected {}\n answered {}", shown(expected), shown(answered))
                })?;
            *counts.entry(verdict).or_default() += 1;
            if verdict.leaves_other_data() {
                return Ok(counts);
            }
        }
    }
    Ok(counts)
}

/// Shrinks a failing sequence and describes it.
fn shrunk(mut steps: Vec<Step>, mut difference: String, redis: &mut Connection) -> String {
    for at in (0..steps.len()).rev() {
        let step = steps.remove(at);
        match play(&steps, redis) {
            Ok(_) => steps.insert(at, step),
            Err(found) => difference = found,
        }
    }
    format!("{}\n{difference}", steps.iter().flat_map(Step::lines).collect::<Vec<_>>().join("; "))
}

#[test]
fn random_sequences_are_answered_as_redis_answers_them() {
    if !is_wanted() {
        return;
    }
    let server = Server::start();
    let mut redis = server.connect();
    let mut families = [&TYPES[..], &["lexical", "hyperloglog", "geo"]].concat();
    if redis.is_redis_8() {
        families.extend(["field expiry", "later streams", "later commands"]);
    }
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let (mut totals, mut failures) = (Counts::new(), Vec::new());
    let first: u64 = number("STARLING_FIRST_SEED").unwrap_or(0);
    for seed in first..first + number("STARLING_SEEDS").unwrap_or(400) {
        let steps = sequence(seed, &families);
        // Redis's clock runs on when the machine stalls. A real bug fails both times.
        match play(&steps, &mut redis).or_else(|_| play(&steps, &mut redis)) {
            Ok(counts) => {
                counts.iter().for_each(|(of, count)| *totals.entry(*of).or_default() += count);
            }
            Err(found) => {
                failures.push(format!("seed {seed}: {}", shrunk(steps, found, &mut redis)));
            }
        }
        if failures.len() == FAILURES_COUNT_MAX {
            break;
        }
    }
    eprintln!("{} commands compared: {totals:?}", totals.values().sum::<u64>());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_same_seed_gives_the_same_sequence() {
    assert_eq!(sequence(5, &TYPES), sequence(5, &TYPES));
    assert_ne!(sequence(5, &TYPES), sequence(6, &TYPES));
}

/// The score index tracked visible members, so its count underflowed: "damaged head".
#[test]
fn a_sorted_set_that_expired_and_came_back_is_counted_and_flushed() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let mut say = |line| answer(line, &mut client, &mut node);
    for line in ["ZADD k 1 m", "PEXPIRE k 1", SLEEP, "ZADD k 2 m", "EXPIRE k 100", "DEL k"] {
        assert!(!say(line).is_error(), "{line}");
    }
    assert_eq!(say("DBSIZE"), Reply::Integer(0));
    assert_eq!(say("FLUSHDB"), Reply::Simple(b"OK".to_vec()));
}
