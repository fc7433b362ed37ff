//! Makes transactions of the next writes in the spool: one, or one for each shard.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{bail, ensure};
use resp::{Parsed, Parser};

use crate::clock;
use crate::import::progress::{Position, Progress};
use crate::import::shards::{Route, Shards};
use crate::import::spool::{self, Feed};
use crate::import::target::{Batch, first_words};
use crate::import::translate;

/// A transaction has the writes of about so many bytes of the stream.
const WINDOW_SIZE: u64 = 64 * 1024;
/// The shards of a sharded cluster share so many.
const SHARDED_WINDOW_SIZE: u64 = 1 << 20;
/// A larger transaction of the source is applied in parts, once all of it has arrived.
const PART_COUNT_MAX: usize = 10_000;
const PART_SIZE_MAX: usize = 4 << 20;

/// Why only a new copy can make the cluster equal to the source.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct CopyAgain(pub(super) String);

/// The commands for some writes of the stream.
#[derive(Default)]
pub(super) struct Taken {
    pub(super) batch: Batch,
    pub(super) count: u64,
    pub(super) client_count: u64,
    /// The writes that were left out, and why.
    pub(super) skipped: Vec<(String, String)>,
}

/// The writes of a stretch of the stream.
pub(super) struct Writes<'a> {
    /// The commands that the cluster has.
    known: &'a BTreeSet<Vec<u8>>,
    /// In a sharded cluster, with how far each shard has come.
    shards: Option<(&'a Shards, &'a [Option<Progress>])>,
    /// All writes; in a sharded cluster those without a key, and no transaction.
    pub(super) main: Taken,
    pub(super) by_shard: BTreeMap<usize, Taken>,
    is_full: bool,
    now: u64,
}

/// One write, with its name in lower case.
#[derive(Clone, Copy)]
struct Write<'a> {
    name: &'a str,
    args: &'a [&'a [u8]],
    /// The index of its master, and where it is in that one's stream.
    master: usize,
    at: Position,
}

impl<'a> Writes<'a> {
    pub(super) fn new(
        known: &'a BTreeSet<Vec<u8>>,
        shards: Option<(&'a Shards, &'a [Option<Progress>])>,
    ) -> Self {
        let main = if shards.is_some() { Taken::default() } else { Taken::transaction() };
        Self { known, shards, main, by_shard: BTreeMap::new(), is_full: false, now: clock::date() }
    }

    /// Adds the next writes of a master, and moves `position` behind them.
    pub(super) fn take(
        &mut self,
        (master, feed): (usize, &Feed),
        end: u64,
        position: &mut Position,
    ) -> anyhow::Result<()> {
        let mut window = if self.shards.is_some() { SHARDED_WINDOW_SIZE } else { WINDOW_SIZE };
        let (bytes, size) = loop {
            let to = end.min(position.offset + window).max(position.offset);
            let bytes = feed.read(position.offset, to)?;
            let size = whole_size(&bytes)?;
            if size > 0 || to >= end {
                break (bytes, size);
            }
            window *= 4;
        };
        let (mut parser, mut rest) = (Parser::new(spool::limits()), &bytes[..size]);
        let may_flush = feed.master().slots.is_empty() && self.shards.is_none();
        while !self.is_full
            && let Ok(Parsed::Command { command, consumed }) = parser.parse(rest)
        {
            let args: Vec<&[u8]> = command.iter().collect();
            let name = String::from_utf8_lossy(args[0]).to_ascii_lowercase();
            match (name.as_str(), &args[1..]) {
                ("ping" | "replconf" | "multi" | "exec" | "publish" | "spublish", _) => {}
                // What a stream remembers of its producers.
                ("xidmprecord" | "xcfgset", _) => {}
                // It changes only how the source stores a bitmap.
                ("bitconvert", _) => {}
                ("select", [number]) => position.database = str::from_utf8(number)?.parse()?,
                ("swapdb", _) => bail!(CopyAgain("the source has swapped two databases".into())),
                // The streams of two masters have no order between them.
                ("restore-asking" | "trimslots" | "cluster", _) => {
                    bail!(CopyAgain("slots are moving".into()))
                }
                ("flushall" | "flushdb" | "sflush", _) if !may_flush => {
                    bail!(CopyAgain("a master has removed its keys".into()))
                }
                _ => self.add(Write { name: &name, args: &args, master, at: *position })?,
            }
            rest = &rest[consumed..];
            position.offset += consumed as u64;
        }
        Ok(())
    }

    fn add(&mut self, write: Write<'_>) -> anyhow::Result<()> {
        let Write { name, args, at: Position { database, .. }, .. } = write;
        let why = match self.shards.map(|(shards, _)| shards.route(name, args)) {
            _ if database >= api::KEYSPACE_COUNT.into() => format!("there is no db{database} here"),
            _ if !self.known.contains(name.as_bytes()) => {
                format!("Starling does not support {name}")
            }
            Some(Route::Crossing) => "its keys are in several shards (CROSSSLOT)".into(),
            None | Some(Route::Anywhere) => return self.push(None, write),
            Some(Route::One(shard)) => return self.push(Some(shard), write),
            Some(Route::Split(all)) => {
                let mut all = all.iter();
                return all
                    .try_for_each(|(to, args)| self.push(Some(*to), Write { args, ..write }));
            }
        };
        self.main.note(name);
        self.main.skipped.push((first_words(args.iter().copied()), why));
        Ok(())
    }

    fn push(&mut self, shard: Option<usize>, write: Write<'_>) -> anyhow::Result<()> {
        let Write { name, args, master, at } = write;
        let progress = shard.zip(self.shards).and_then(|(shard, (_, all))| all[shard].as_ref());
        let done = progress.and_then(|progress| progress.positions.as_ref()?.get(master));
        if done.is_some_and(|done| at.offset < done.offset) {
            return Ok(());
        }
        let taken = match shard {
            Some(shard) => self.by_shard.entry(shard).or_insert_with(Taken::transaction),
            None => &mut self.main,
        };
        taken.note(name);
        taken.batch.select(at.database);
        if let Err(why) = translate::push(&mut taken.batch, name, args, self.now) {
            taken.skipped.push((first_words(args.iter().copied()), why));
        }
        // A dump has such a value in parts.
        if let Some(command) = taken.batch.oversized.pop() {
            bail!(CopyAgain(format!("{command} is too large for one request")));
        }
        self.is_full |=
            taken.batch.count() >= PART_COUNT_MAX || taken.batch.bytes.len() >= PART_SIZE_MAX;
        Ok(())
    }
}

impl Taken {
    pub(super) fn transaction() -> Self {
        let mut taken = Self::default();
        taken.batch.push(&["MULTI"]);
        taken
    }

    fn note(&mut self, name: &str) {
        self.count += 1;
        self.client_count += u64::from(!matches!(name, "del" | "unlink" | "hdel" | "pfcount"));
    }
}

/// How many bytes the whole commands and transactions at the front have.
fn whole_size(bytes: &[u8]) -> anyhow::Result<usize> {
    let (mut parser, mut at, mut size) = (Parser::new(spool::limits()), 0, 0);
    let mut is_in_transaction = false;
    loop {
        ensure!(bytes.get(at).is_none_or(|first| *first == b'*'), CopyAgain(DAMAGED.into()));
        let parsed = parser.parse(&bytes[at..]).map_err(|_| CopyAgain(DAMAGED.into()))?;
        let Parsed::Command { command, consumed } = parsed else { return Ok(size) };
        let is =
            |name: &[u8]| command.iter().next().is_some_and(|it| it.eq_ignore_ascii_case(name));
        is_in_transaction = (is_in_transaction || is(b"multi")) && !is(b"exec");
        at += consumed;
        if !is_in_transaction {
            size = at;
        }
    }
}

const DAMAGED: &str = "the spool is damaged";
