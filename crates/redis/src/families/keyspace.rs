//! A keyspace as a whole: scans of the keys of all shards, and clearing.
//!
//! A scan goes shard by shard, and within a shard in key hash order, which is the same on every
//! owner. So a key that exists throughout is returned once, whichever owner answers and despite
//! concurrent writes. A cursor holds only the scan's position, so any node can continue it.

use std::collections::VecDeque;

use api::{Outcome, Position, ShardOperation};
use cells::Keyspace;
use cells::types::AnswerSize;
use placement::{SLOT_COUNT, Slot};
use resp::Writer;

use crate::args::{is_keyword, parse_integer, parse_unsigned};
use crate::cluster_view::SlotRange;
use crate::command::Category;
use crate::continuation::{Next, Then};
use crate::families::matching::Filter;
use crate::families::scan_positions::{ROUND_SHARDS_MAX, ScanPosition, on_shard, page, take_round};
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{READ, READ_FAST, Row, WRITE, row};
use crate::step::Step;

/// The page size for commands that read all keys.
const PAGE_COUNT_MAX: u32 = 1024;
const RANDOM_PAGE_COUNT_MAX: u32 = 64;
/// The limit on keys in one reply; `SCAN` can return more over several calls.
const REPLY_KEYS_MAX: usize = 1 << 20;
/// A `SCAN` that has found keys of so many bytes replies, whatever its `COUNT`.
const SCAN_SIZE_MAX: usize = 16 << 20;

pub(crate) const COMMANDS: &[Row] = &[
    row("scan", -2, "2.8.0", "Incrementally iterate the keys space")
        .flags(READ)
        .tips(&["nondeterministic_output", "request_policy:special"])
        .run(scan),
    row("keys", 2, "1.0.0", "Find all keys matching the given pattern")
        .flags(READ)
        .categories(&[Category::Dangerous])
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .run(keys),
    row("randomkey", 1, "1.0.0", "Return a random key from the keyspace")
        .flags(READ)
        .tips(&["request_policy:all_shards", "nondeterministic_output"])
        .run(random_key),
];

pub(crate) const SERVER_COMMANDS: &[Row] = &[
    row("dbsize", 1, "1.0.0", "Return the number of keys in the selected database")
        .flags(READ_FAST)
        .categories(&[Category::Keyspace])
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .run(|request| request.start(count_from(shards_of(request).collect(), 0))),
    row("flushdb", -1, "1.0.0", "Remove all keys from the current database")
        .flags(WRITE)
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .run(|request| flush(request, vec![request.session.keyspace()])),
    row("flushall", -1, "1.0.0", "Remove all keys from all databases")
        .flags(WRITE)
        .categories(&[Category::Keyspace, Category::Dangerous])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .run(|request| flush(request, api::keyspaces().map(|(one, _)| one).collect())),
];

/// The shards whose keys a node lists and counts: all, except at the cluster port. Cluster
/// clients ask every master, so each then answers for its own.
fn shards_of(request: &Request<'_, '_>) -> impl Iterator<Item = u16> + use<> {
    let view = request.view;
    let is_cluster = request.session.role() == api::PortRole::Cluster;
    let is_own = |range: &&SlotRange| view.owners(range).next().is_some_and(|it| it.id == view.me);
    let own: Vec<_> = view.ranges.iter().filter(|_| is_cluster).filter(is_own).cloned().collect();
    let slots_count = SLOT_COUNT / view.shard_count.max(1);
    (0..view.shard_count).filter(move |shard| {
        own.is_empty() || own.iter().any(|it| (it.first..=it.last).contains(&(shard * slots_count)))
    })
}

/// One `SCAN` command, which visits about `wanted` keys.
struct Scan {
    filter: Filter,
    kind: Option<Vec<u8>>,
    wanted: usize,
    /// Where the next round starts; `None` at the end.
    at: Option<ScanPosition>,
    /// The shards after that.
    later: VecDeque<u16>,
    /// How many shards the next round reads.
    width: u16,
    /// How many pages were consumed so far.
    pages_count: u16,
    seen: usize,
    /// The keys of the wanted type. The pattern is applied at the end.
    found: Vec<Vec<u8>>,
    found_size: usize,
}

fn scan(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([cursor], args) = request.split_args();
    let at = ScanPosition::of_cursor(parse_cursor(cursor)?);
    let options = ScanOptions::parse(args)?;
    if options.omits_values {
        return Err(ONLY_HASHES);
    }
    let mut shards: VecDeque<_> = shards_of(request).filter(|shard| *shard >= at.shard).collect();
    let start = |shard| if shard == at.shard { at } else { ScanPosition::start_of(shard) };
    let scan = Scan {
        filter: Filter::new(request, options.pattern)?,
        kind: options.kind.map(<[u8]>::to_vec),
        wanted: options.count,
        at: shards.pop_front().map(start),
        later: shards,
        width: 1,
        pages_count: 0,
        seen: 0,
        found_size: 0,
        found: Vec::new(),
    };
    let next = scan.next(request.writer)?;
    request.start(next)
}

impl Scan {
    /// Replies, or starts the next round. Each shard is asked for the whole remaining count, since
    /// most have fewer keys.
    fn next(mut self, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        let is_enough = self.seen >= self.wanted
            || self.pages_count >= ROUND_SHARDS_MAX
            || self.found_size >= SCAN_SIZE_MAX;
        let Some(at) = self.at.filter(|_| !is_enough) else {
            let cursor = self.at.map_or(0, ScanPosition::cursor);
            return self.filter.keep(self.found, writer, move |keys, writer| {
                writer.array(2);
                writer.bulk(cursor.to_string().as_bytes());
                writer.bulks(&keys);
                Ok(Next::Answered)
            });
        };
        let count = u32::try_from(self.wanted - self.seen).unwrap_or(u32::MAX);
        let later = self.later.iter().take(usize::from(self.width) - 1);
        self.width = (self.width * 4).min(ROUND_SHARDS_MAX);
        let later = later.map(|shard| ScanPosition::start_of(*shard).keys(count));
        let operations = std::iter::once(at.keys(count)).chain(later).collect();
        Ok(Next::Run(operations, Then::next(|outcomes, writer| self.take(outcomes, writer))))
    }

    /// Consumes pages until the count is reached. The rest are dropped and read again later.
    fn take(mut self, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        for outcome in outcomes {
            let (keys, next) = page(outcome)?;
            self.seen += keys.len();
            for (key, kind) in keys {
                if self
                    .kind
                    .as_ref()
                    .is_none_or(|wanted| wanted.eq_ignore_ascii_case(kind.name().as_bytes()))
                {
                    self.found_size += key.len();
                    self.found.push(api::client_name(key).to_vec());
                }
            }
            let shard = self.at.map_or(0, |at| at.shard);
            self.at = match next {
                Some(position) => Some(ScanPosition { shard, position }),
                None => self.later.pop_front().map(ScanPosition::start_of),
            };
            self.pages_count = self.pages_count.saturating_add(1);
            if self.seen >= self.wanted || next.is_some() {
                break;
            }
        }
        self.next(writer)
    }
}

/// Parses a cursor as Redis does: empty means 0, and negative values wrap around.
pub(super) fn parse_cursor(text: &[u8]) -> Result<u64, Refusal> {
    let parse = |digits: &[u8]| {
        let digits = str::from_utf8(digits).ok().filter(|digits| !digits.starts_with('+'));
        digits.and_then(|digits| digits.parse().ok()).ok_or(Refusal::text("ERR invalid cursor"))
    };
    match text {
        [] => Ok(0),
        [b'-', digits @ ..] => parse(digits).map(u64::wrapping_neg),
        digits => parse(digits),
    }
}

pub(super) struct ScanOptions<'a> {
    pub(super) pattern: Option<&'a [u8]>,
    pub(super) count: usize,
    pub(super) kind: Option<&'a [u8]>,
    pub(super) omits_values: bool,
}

pub(super) const ONLY_HASHES: Refusal =
    Refusal::text("ERR NOVALUES option can only be used in HSCAN");

impl<'a> ScanOptions<'a> {
    pub(super) fn parse(mut args: &[&'a [u8]]) -> Result<Self, Refusal> {
        let mut options = Self { pattern: None, count: 10, kind: None, omits_values: false };
        while let Some(word) = args.split_off_first() {
            if is_keyword(word, "novalues") {
                options.omits_values = true;
                continue;
            }
            let value = args.split_off_first().ok_or(Refusal::Syntax)?;
            if is_keyword(word, "count") {
                let count = parse_integer(value)?;
                let count = usize::try_from(count).ok().filter(|count| *count > 0);
                options.count = count.ok_or(Refusal::Syntax)?;
            } else if is_keyword(word, "match") {
                options.pattern = Some(value);
            } else if is_keyword(word, "type") {
                options.kind = Some(value);
            } else {
                return Err(Refusal::Syntax);
            }
        }
        Ok(options)
    }
}

/// A full scan that collects the matching keys.
struct KeyCollector {
    remaining: VecDeque<ScanPosition>,
    found: Vec<Vec<u8>>,
    count_max: usize,
    size: AnswerSize,
    slot: Option<u16>,
    filter: Filter,
    write: WriteKeys,
}

type WriteKeys = fn(&[Vec<u8>], &mut Writer<'_>);

impl KeyCollector {
    fn next(mut self) -> Next {
        let round = take_round(&mut self.remaining, usize::MAX);
        let operations = round.iter().map(|at| at.keys(PAGE_COUNT_MAX)).collect();
        let then = Then::next(move |outcomes, writer| {
            let mut seen = Vec::new();
            for (at, outcome) in round.into_iter().zip(outcomes) {
                let (keys, next) = page(outcome)?;
                let is_in_slot =
                    |key: &&[u8]| self.slot.is_none_or(|slot| Slot::of(key).number() == slot);
                let names = keys.iter().map(|(key, _)| api::client_name(key));
                seen.extend(names.filter(is_in_slot).map(Vec::from));
                self.remaining.extend(next.map(|position| ScanPosition { position, ..at }));
            }
            self.filter.clone().keep(seen, writer, |keys, writer| self.take(keys, writer))
        });
        Next::Run(operations, then)
    }

    fn take(mut self, keys: Vec<Vec<u8>>, writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        let fits = self.size.add(keys.iter().map(Vec::len).sum()).is_ok();
        self.found.extend(keys);
        if !fits || self.found.len() > REPLY_KEYS_MAX {
            return Err(Refusal::text("ERR too many keys for one reply; use SCAN"));
        }
        if self.remaining.is_empty() || self.found.len() >= self.count_max {
            self.found.truncate(self.count_max);
            (self.write)(&self.found, writer);
            return Ok(Next::Answered);
        }
        Ok(self.next())
    }
}

fn keys(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let collector = KeyCollector {
        remaining: shards_of(request).map(ScanPosition::start_of).collect(),
        found: Vec::new(),
        count_max: usize::MAX,
        size: AnswerSize::default(),
        slot: None,
        filter: Filter::new(request, Some(request.first_arg()))?,
        write: |keys, writer| writer.bulks(keys),
    };
    request.start(collector.next())
}

pub(super) fn count_keys_in_slot(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    in_slot(request, usize::MAX, |keys, writer| writer.count(keys.len()))
}

pub(super) fn get_keys_in_slot(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, count] = request.fixed_args();
    let count = parse_unsigned(count, "ERR Invalid number of keys")?;
    in_slot(request, count, |keys, writer| writer.bulks(keys))
}

fn in_slot(request: &Request<'_, '_>, count_max: usize, write: WriteKeys) -> Result<Step, Refusal> {
    let slot = u16::try_from(parse_integer(request.first_arg())?).ok();
    let slot = slot.filter(|slot| *slot < SLOT_COUNT).ok_or(Refusal::text("ERR Invalid slot"))?;
    let shard = slot / (SLOT_COUNT / request.view.shard_count.max(1));
    let collector = KeyCollector {
        remaining: [ScanPosition::start_of(shard)].into(),
        found: Vec::new(),
        count_max,
        size: AnswerSize::default(),
        slot: Some(slot),
        filter: Filter::new(request, None)?,
        write,
    };
    request.start(collector.next())
}

/// Adds the key counts of shards to `sum`.
fn count_from(mut shards: Vec<u16>, mut sum: i64) -> Next {
    let later = shards.split_off(shards.len().min(ROUND_SHARDS_MAX.into()));
    let then = Then::next(move |outcomes, writer| {
        for outcome in outcomes {
            let Outcome::Integer(count) = outcome else { return Err(unexpected_outcome()) };
            sum = sum.saturating_add(*count);
        }
        if !later.is_empty() {
            return Ok(count_from(later, sum));
        }
        writer.integer(sum);
        Ok(Next::Answered)
    });
    Next::Run(
        shards.into_iter().map(|shard| on_shard(shard, ShardOperation::Count)).collect(),
        then,
    )
}

/// Returns the first key after a random position, wrapping around.
fn random_key(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let seed = request.session.seed();
    let shard_count = request.view.shard_count.max(1);
    let shard = u16::try_from((seed >> 48) % u64::from(shard_count)).unwrap_or(0);
    let first = ScanPosition { shard, position: Position::of_hash(seed << 16) };
    let others = (shard + 1..shard_count).chain(0..=shard).map(ScanPosition::start_of);
    request.start(first_key(std::iter::once(first).chain(others).collect(), 1))
}

fn first_key(mut remaining: VecDeque<ScanPosition>, width: usize) -> Next {
    let round = take_round(&mut remaining, width);
    // Pages grow with the rounds, since most keys may be hidden from the user.
    let count = u32::try_from(width / 16).unwrap_or(u32::MAX).clamp(1, RANDOM_PAGE_COUNT_MAX);
    let operations = round.iter().map(|at| at.keys(count)).collect();
    let then = Then::next(move |outcomes, writer| {
        let mut unfinished = VecDeque::new();
        for (at, outcome) in round.into_iter().zip(outcomes) {
            let (keys, next) = page(outcome)?;
            if let Some((key, _)) = keys.first() {
                writer.bulk(api::client_name(key));
                return Ok(Next::Answered);
            }
            // The page held only expired or hidden keys; continue after it.
            unfinished.extend(next.map(|position| ScanPosition { position, ..at }));
        }
        unfinished.extend(remaining);
        if unfinished.is_empty() {
            writer.null();
            return Ok(Next::Answered);
        }
        Ok(first_key(unfinished, width.saturating_mul(4)))
    });
    Next::Run(operations, then)
}

fn flush(request: &Request<'_, '_>, keyspaces: Vec<Keyspace>) -> Result<Step, Refusal> {
    match request.args {
        [_] => {}
        [_, word] if is_keyword(word, "async") || is_keyword(word, "sync") => {}
        _ => return Err(Refusal::Syntax),
    }
    // Clearing an empty shard reports no change, but clients still expect an invalidation.
    if !request.session.is_atomic {
        request.session.hub.invalidate_all();
    }
    request.start(clear_from(0, request.view.shard_count, ShardOperation::Clear { keyspaces }))
}

/// Runs `clear` on all shards from `shard` on.
fn clear_from(shard: u16, shard_count: u16, clear: ShardOperation) -> Next {
    let end = shard.saturating_add(ROUND_SHARDS_MAX).min(shard_count);
    let operations = (shard..end).map(|shard| on_shard(shard, clear.clone())).collect();
    let then = Then::next(move |_, writer| {
        if end < shard_count {
            return Ok(clear_from(end, shard_count, clear));
        }
        writer.ok();
        Ok(Next::Answered)
    });
    Next::Run(operations, then)
}
