//! What Redis does with the commands of one client on keys that no other client uses: its replies,
//! and its keyspace events.

use std::collections::{BTreeMap, VecDeque};

use fastrand::Rng;

/// Runs the command in its arguments.
const SCRIPT: &str = "EVAL return(redis.call(unpack(ARGV))) 1";

/// A command, and the reply that it must get; `*` stands for any number.
pub(super) type Exchange = (String, String);

/// The channel of a key, and the name of an event.
pub(super) type Event = (String, &'static str);

/// The data of one client. A string is a list of one element, and a hash has one field.
#[derive(Default)]
pub(super) struct Model {
    /// What all its keys begin with.
    prefix: String,
    pub(super) database: u8,
    values: BTreeMap<(u8, String), VecDeque<String>>,
    pub(super) events: Vec<Event>,
}

impl Model {
    pub(super) fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Draws a command or a transaction, and runs it.
    pub(super) fn draw(&mut self, rng: &mut Rng) -> Vec<Exchange> {
        let (string, list) = (self.key('s', rng), self.key('l', rng));
        let line = match rng.u8(..32) {
            0..=3 => return self.draw_transaction(rng),
            4 => format!("SELECT {}", rng.u8(..2)),
            5 => format!("BLPOP {list} 0.01"),
            6 => "WAIT 0 0".to_owned(),
            7..=9 => format!("GET {string}"),
            10 | 11 => format!("SET {string} {}", rng.u16(..)),
            12..=15 => {
                let line = self.draw_command(rng);
                let key = line.split(' ').nth(1).filter(|key| key.starts_with(&self.prefix));
                return vec![(
                    format!("{SCRIPT} {} {line}", key.unwrap_or(&string)),
                    self.run(&line),
                )];
            }
            _ => self.draw_command(rng),
        };
        vec![self.exchange(line)]
    }

    /// The name of a string, a list or a hash.
    pub(super) fn key(&self, kind: char, rng: &mut Rng) -> String {
        format!("{}{kind}{}", self.prefix, rng.u8(..2))
    }

    /// A command that may also stand in a transaction or a script.
    fn draw_command(&self, rng: &mut Rng) -> String {
        let [one, two, list, other, hash] =
            ['s', 's', 'l', 'l', 'h'].map(|kind| self.key(kind, rng));
        let (number, small) = (rng.u16(..), rng.u8(..3));
        match rng.u8(..21) {
            0 => format!("SET {one} {number}"),
            1 => format!("SET {one} {number} NX"),
            2 => format!("SET {one} {number} XX"),
            3 => format!("SET {one} {number} NX GET"),
            4 => format!("SETRANGE {one} 0 "),
            5 => format!("GET {one}"),
            6 => format!("INCR {one}"),
            7 => format!("GETDEL {one}"),
            8 => format!("MSET {0}s0 {number} {0}s1 {small}", self.prefix),
            9 => format!("MGET {one} {two}"),
            10 => format!("DEL {one} {list} {hash}"),
            11 | 12 => format!("RPUSH {list} {small}"),
            13 => format!("RPUSHX {list} {small}"),
            14 => format!("LINSERT {list} BEFORE {small} {number}"),
            15 => format!("LPOP {list}"),
            16 => format!("LRANGE {list} 0 -1"),
            17 => format!("LMOVE {list} {other} LEFT RIGHT"),
            18 => format!("HSETNX {hash} field {number}"),
            19 => format!("ECHO {}", number.to_string().repeat(100)),
            _ => format!("ECHO {number}"),
        }
    }

    /// A transaction that may be discarded, or aborted by a write of its own client after `WATCH`.
    fn draw_transaction(&mut self, rng: &mut Rng) -> Vec<Exchange> {
        let (mut all, mut is_aborted) = (Vec::new(), false);
        let said = |line: &str, reply: &str| (line.to_owned(), reply.to_owned());
        if rng.bool() {
            let (watched, written) = (self.key('s', rng), self.key('s', rng));
            all.push(said(&format!("WATCH {watched}"), "OK"));
            all.push(self.exchange(format!("SET {written} {}", rng.u16(..))));
            is_aborted = watched == written;
        }
        let queued = |_| match rng.u8(..6) {
            0 => format!("SELECT {}", rng.u8(..2)),
            _ => self.draw_command(rng),
        };
        let count = all.len() + 2;
        let lines: Vec<String> = (0..count).map(queued).collect();
        all.push(said("MULTI", "OK"));
        all.extend(lines.iter().map(|line| said(line, "QUEUED")));
        all.push(match rng.u8(..8) {
            0 => said("DISCARD", "OK"),
            _ if is_aborted => said("EXEC", "nil"),
            _ => said("EXEC", &list(lines.iter().map(|line| self.run(line)))),
        });
        all
    }

    fn exchange(&mut self, line: String) -> Exchange {
        let reply = self.run(&line);
        (line, reply)
    }

    /// Runs a command, and returns its reply.
    pub(super) fn run(&mut self, line: &str) -> String {
        let or_nil = |value: Option<String>| value.unwrap_or_else(|| "nil".into());
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["ECHO", text] => text.into(),
            ["WAIT", ..] => "*".into(),
            ["SELECT", number] => {
                self.database = number.parse().expect("a small number");
                "OK".into()
            }
            ["GET", key] => or_nil(self.get(key)),
            ["MGET", ref keys @ ..] => list(keys.iter().map(|key| or_nil(self.get(key)))),
            ["SET", key, value, ref options @ ..] => {
                let old = self.get(key);
                let is_set = !options.contains(if old.is_some() { &"NX" } else { &"XX" });
                is_set.then(|| self.set(key, value, "set"));
                or_nil(if options.contains(&"GET") { old } else { is_set.then(|| "OK".into()) })
            }
            ["MSET", ref pairs @ ..] => {
                pairs.chunks(2).for_each(|pair| self.set(pair[0], pair[1], "set"));
                "OK".into()
            }
            ["SETRANGE", key, ..] => self.get(key).map_or(0, |value| value.len()).to_string(),
            ["INCR", key] => {
                let old: u64 = self.get(key).map_or(0, |value| value.parse().expect("a number"));
                self.set(key, &(old + 1).to_string(), "incrby");
                (old + 1).to_string()
            }
            ["GETDEL", key] => or_nil(self.get(key).inspect(|_| assert!(self.delete(key)))),
            ["DEL", ref keys @ ..] => {
                keys.iter().filter(|key| self.delete(key)).count().to_string()
            }
            ["HSETNX", key, _, value] => {
                let is_new = self.get(key).is_none();
                is_new.then(|| self.set(key, value, "hset"));
                u8::from(is_new).to_string()
            }
            ref words => self.run_on_list(words),
        }
    }

    fn run_on_list(&mut self, words: &[&str]) -> String {
        let elements = self.values.get(&(self.database, words[1].into())).cloned();
        match (words, elements) {
            (["RPUSH", key, value], _) | (["RPUSHX", key, value], Some(_)) => {
                self.change(key, "rpush", |all| all.push_back((*value).into())).to_string()
            }
            (["LINSERT", key, _, pivot, value], Some(all)) => {
                let Some(at) = all.iter().position(|one| one == pivot) else { return "-1".into() };
                self.change(key, "linsert", |all| all.insert(at, (*value).into())).to_string()
            }
            (["RPUSHX" | "LINSERT", ..], None) => "0".into(),
            (["LRANGE", ..], all) => list(all.into_iter().flatten()),
            ([name @ ("LPOP" | "BLPOP" | "LMOVE"), key, rest @ ..], Some(all)) => {
                // As in Redis, the push of a move is told before its pop.
                if *name == "LMOVE" {
                    self.change(rest[0], "rpush", |target| target.push_back(all[0].clone()));
                }
                if self.change(key, "lpop", |all| drop(all.pop_front())) == 0 {
                    self.delete(key);
                }
                if *name == "BLPOP" { format!("[{key} {}]", all[0]) } else { all[0].clone() }
            }
            (["LPOP" | "BLPOP" | "LMOVE", ..], None) => "nil".into(),
            _ => panic!("no model of {words:?}"),
        }
    }

    fn get(&self, key: &str) -> Option<String> {
        self.values.get(&(self.database, key.into()))?.front().cloned()
    }

    fn set(&mut self, key: &str, value: &str, event: &'static str) {
        self.change(key, event, |all| *all = [value.into()].into());
    }

    /// Changes a key, and returns how many elements it has then.
    fn change(
        &mut self,
        key: &str,
        event: &'static str,
        change: impl FnOnce(&mut VecDeque<String>),
    ) -> usize {
        self.say(key, event);
        let elements = self.values.entry((self.database, key.into())).or_default();
        change(elements);
        elements.len()
    }

    fn delete(&mut self, key: &str) -> bool {
        let was_there = self.values.remove(&(self.database, key.into())).is_some();
        was_there.then(|| self.say(key, "del"));
        was_there
    }

    fn say(&mut self, key: &str, event: &'static str) {
        self.events.push((format!("__keyspace@{}__:{key}", self.database), event));
    }

    pub(super) fn prefix(&self) -> &str {
        &self.prefix
    }
}

fn list(elements: impl Iterator<Item = String>) -> String {
    format!("[{}]", elements.collect::<Vec<_>>().join(" "))
}
