//! Applies spooled writes to the cluster, each exactly once.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use resp::{Parsed, Parser, Reply};

use crate::clock;
use crate::import::progress::{KEY, Position, Progress};
use crate::import::spool::{self, Feed, Receiver};
use crate::import::target::{Batch, Target, first_words, parse_progress};
use crate::import::translate;

/// A transaction has the writes of about so many bytes of the stream.
const WINDOW_SIZE: u64 = 64 * 1024;
/// A larger transaction of the source is applied in parts, once all of it has arrived.
const PART_COUNT_MAX: usize = 10_000;
const PART_SIZE_MAX: usize = 4 << 20;
/// So many kinds of trouble are reported, each once.
const WARNINGS_COUNT_MAX: usize = 100;

/// Why only a new copy can make the cluster equal to the source.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CopyAgain(pub(crate) String);

pub(crate) struct Replay<'a> {
    pub(crate) target: &'a mut Target,
    pub(crate) receivers: &'a [Receiver],
    /// What the cluster had when it last answered.
    progress: Progress,
    /// The commands that the cluster has.
    known: BTreeSet<Vec<u8>>,
    pub(crate) writes_count: u64,
    /// Those among them that expiry and eviction cannot have caused.
    pub(crate) client_writes_count: u64,
    pub(crate) warnings: Vec<String>,
    warned: BTreeSet<String>,
}

/// Writes of the stream, as a transaction.
#[derive(Default)]
struct Taken {
    batch: Batch,
    count: u64,
    client_count: u64,
    /// The writes that were left out, and why.
    skipped: Vec<(String, String)>,
}

impl<'a> Replay<'a> {
    pub(crate) fn new(
        target: &'a mut Target,
        receivers: &'a [Receiver],
        progress: Progress,
    ) -> anyhow::Result<Self> {
        let listed = target.ask(0, &[b"COMMAND", b"LIST"])?;
        let names = listed.as_elements().unwrap_or_default().iter().filter_map(Reply::as_bytes);
        let (known, (warnings, warned)) = (names.map(Vec::from).collect(), Default::default());
        Ok(Self {
            target,
            receivers,
            progress,
            known,
            writes_count: 0,
            client_writes_count: 0,
            warnings,
            warned,
        })
    }

    pub(crate) fn positions(&self) -> &[Position] {
        self.progress.positions.as_deref().expect("the dumps are loaded")
    }

    /// Applies some writes of each master, not beyond its offset in `ends`. False if there are
    /// none.
    pub(crate) fn advance(&mut self, ends: &[u64]) -> anyhow::Result<bool> {
        if self.positions().iter().zip(ends).all(|(position, end)| position.offset >= *end) {
            return Ok(false);
        }
        let Self { target, receivers, progress, known, .. } = self;
        let applied = target.retrying(|target| {
            *progress = watch(target, progress)?;
            let (mut next, mut taken) = (progress.clone(), Taken::default());
            taken.batch.push(&["MULTI"]);
            let feeds = receivers.iter().map(|receiver| &*receiver.feed).zip(ends);
            for ((feed, end), position) in feeds.zip(next.positions.iter_mut().flatten()) {
                take(feed, *end, position, (known, &mut taken))?;
            }
            if next == *progress {
                return Ok(None);
            }
            taken.batch.save(&next);
            taken.batch.push(&["EXEC"]);
            let results = execute(target, &taken.batch)?;
            if results.is_some() {
                *progress = next;
            }
            Ok(Some(results.map(|results| (taken, results))))
        })?;
        let Some(executed) = applied else { return Ok(false) };
        if let Some((taken, results)) = executed {
            self.note(taken, &results);
        }
        Ok(true)
    }

    fn note(
        &mut self,
        Taken { batch, count, client_count, mut skipped }: Taken,
        results: &[Reply],
    ) {
        self.writes_count += count;
        self.client_writes_count += client_count;
        for (index, result) in results.iter().enumerate() {
            if let Reply::Error(text) = result {
                skipped.push((batch.describe(index + 1), String::from_utf8_lossy(text).into()));
            }
        }
        for (command, why) in skipped {
            let kind = format!("{} {why}", command.split(' ').next().unwrap_or_default());
            if self.warned.len() < WARNINGS_COUNT_MAX && self.warned.insert(kind) {
                self.warnings.push(format!("not applied: {command}, and any like it: {why}"));
            }
        }
    }
}

/// Watches the key of the progress, and returns it.
fn watch(target: &mut Target, expected: &Progress) -> anyhow::Result<Progress> {
    let mut batch = Batch::default();
    batch.select(0);
    batch.push(&["UNWATCH"]);
    batch.push(&[b"WATCH", KEY]);
    batch.push(&[&b"GET"[..], KEY]);
    target.send(&batch)?;
    let replies = [target.reply()?, target.reply()?, target.reply()?, target.reply()?];
    if let Some(Reply::Error(text)) = replies.iter().find(|reply| reply.is_error()) {
        bail!("{}", String::from_utf8_lossy(text));
    }
    let found = parse_progress(&replies[3])?;
    let found = found.filter(|found| found.id == expected.id && found.positions.is_some());
    found.context("the cluster was emptied, or another import has taken it over")
}

/// Returns the results of a transaction; `None` if the progress had changed.
fn execute(target: &mut Target, batch: &Batch) -> anyhow::Result<Option<Vec<Reply>>> {
    target.send(batch)?;
    let mut last = Reply::Null;
    for index in 0..batch.count() {
        last = target.reply()?;
        if let Reply::Error(text) = &last {
            let why = String::from_utf8_lossy(text);
            bail!("the cluster refuses {}: {why}", batch.describe(index));
        }
    }
    Ok(if let Reply::Array(results) = last { Some(results) } else { None })
}

/// Adds the next writes of a master, and moves `position` behind them.
fn take(
    feed: &Feed,
    end: u64,
    position: &mut Position,
    (known, taken): (&BTreeSet<Vec<u8>>, &mut Taken),
) -> anyhow::Result<()> {
    let (mut window, now) = (WINDOW_SIZE, clock::date());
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
    let is_cluster = !feed.master().slots.is_empty();
    while taken.batch.count() < PART_COUNT_MAX
        && taken.batch.bytes.len() < PART_SIZE_MAX
        && let Ok(Parsed::Command { command, consumed }) = parser.parse(rest)
    {
        let args: Vec<&[u8]> = command.iter().collect();
        let name = String::from_utf8_lossy(args[0]).to_ascii_lowercase();
        match (name.as_str(), &args[1..]) {
            ("ping" | "replconf" | "multi" | "exec" | "publish" | "spublish", _) => {}
            // What a stream remembers of its producers.
            ("xidmprecord" | "xcfgset", _) => {}
            ("select", [number]) => position.database = str::from_utf8(number)?.parse()?,
            ("swapdb", _) => bail!(CopyAgain("the source has swapped two databases".into())),
            // The streams of two masters have no order between them.
            ("restore-asking" | "trimslots" | "cluster", _) => {
                bail!(CopyAgain("slots are moving".into()))
            }
            ("flushall" | "flushdb" | "sflush", _) if is_cluster => {
                bail!(CopyAgain("a master has removed its keys".into()))
            }
            _ => taken.add((&name, &args), position.database, known, now),
        }
        rest = &rest[consumed..];
    }
    // A dump has such a value in parts.
    if let Some(command) = taken.batch.oversized.pop() {
        bail!(CopyAgain(format!("{command} is too large for one request")));
    }
    position.offset += (size - rest.len()) as u64;
    Ok(())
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

impl Taken {
    fn add(
        &mut self,
        (name, args): (&str, &[&[u8]]),
        database: u64,
        known: &BTreeSet<Vec<u8>>,
        now: u64,
    ) {
        self.count += 1;
        self.client_count += u64::from(!matches!(name, "del" | "unlink" | "hdel" | "pfcount"));
        let why = if database >= api::KEYSPACE_COUNT.into() {
            format!("there is no db{database} here")
        } else if !known.contains(name.as_bytes()) {
            format!("Starling has no {name}")
        } else {
            self.batch.select(database);
            if translate::push(&mut self.batch, name, args, now) {
                return;
            }
            "Starling does not have the type of its value".into()
        };
        self.skipped.push((first_words(args.iter().copied()), why));
    }
}
