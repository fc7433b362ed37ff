//! `BF.*`: Bloom filters, kept in bitmaps so that datacenters merge them by union.

use std::collections::VecDeque;

use api::{BitRange, BitUnit, CallError, Items, Operation, Outcome, Slices, StringOperation};
use cells::types::bloom::{Filter, HEADER_SIZE, Layer, Sizing};
use resp::Writer;

use crate::args::{integer_in, is_keyword, lowercase, next_arg, owned, parse_float};
use crate::continuation::{Next, Then};
use crate::refusal::Refusal;
use crate::reply::{integer, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ_FAST, Row, Run, row};
use crate::step::Step;

const fn writing(name: &'static str, arity: i32, summary: &'static str, run: Run) -> Row {
    row(name, arity, "8.0.0", summary).flags(GROW).key(&["RW", "access", "insert"]).run(run)
}

const fn reading(name: &'static str, arity: i32, summary: &'static str, run: Run) -> Row {
    row(name, arity, "8.0.0", summary).flags(READ_FAST).key(&["RO", "access"]).run(run)
}

pub(crate) const COMMANDS: &[Row] = &[
    writing("bf.add", 3, "Add an item to a Bloom filter", add),
    reading("bf.card", 2, "Estimate the number of items in a Bloom filter", describe),
    reading("bf.exists", 3, "Check whether a Bloom filter may have an item", exists),
    reading("bf.info", -2, "Describe a Bloom filter", describe),
    writing("bf.insert", -4, "Add items to a Bloom filter, and say how to create it", insert),
    writing("bf.loadchunk", 4, "Restore a piece of a Bloom filter from BF.SCANDUMP", load_chunk),
    writing("bf.madd", -3, "Add items to a Bloom filter", add),
    reading("bf.mexists", -3, "Check whether a Bloom filter may have items", exists),
    writing("bf.reserve", -4, "Create a Bloom filter for an error rate and a capacity", reserve),
    reading("bf.scandump", 3, "Get the next piece of a Bloom filter, for BF.LOADCHUNK", scan_dump),
];

const NOT_FOUND: Refusal = Refusal::text("ERR not found");
const BAD_ITERATOR: Refusal = Refusal::text("ERR Second argument must be numeric");

/// The most items of one round, their bytes, and the chunks that have their bits.
const ITEMS_COUNT_MAX: usize = 1 << 14;
const ITEMS_SIZE_MAX: usize = 1 << 20;
const CHUNKS_COUNT_MAX: usize = 1 << 13;

/// The most bytes in a piece of `BF.SCANDUMP`.
const PIECE_SIZE_MAX: usize = 1 << 20;

/// Reads the header, and continues with the filter, if there is one.
fn open(
    request: &Request<'_, '_>,
    next: impl FnOnce(Vec<u8>, Option<Filter>, &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
) -> Result<Step, Refusal> {
    let key = request.first_arg().to_vec();
    let header = StringOperation::Range { start: 0, end: integer(HEADER_SIZE) - 1 };
    let then = Then::next(move |outcomes, writer| {
        let [Outcome::Value(header)] = outcomes else { return Err(unexpected_outcome()) };
        let filter =
            (!header.is_empty()).then(|| Filter::of_header(header).ok_or(CallError::WrongType));
        next(key, filter.transpose()?, writer)
    });
    request.call(request.first_arg(), Operation::String(header), then)
}

fn reserve(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([_, error, capacity], mut args) = request.split_args();
    let mut sizing = Sizing::default();
    set_option(&mut sizing, b"error", &mut &[error][..])?;
    set_option(&mut sizing, b"capacity", &mut &[capacity][..])?;
    while let Some(word) = args.split_off_first() {
        set_option(&mut sizing, word, &mut args)?;
    }
    create(request, sized(sizing)?)
}

fn create(request: &Request<'_, '_>, filter: Filter) -> Result<Step, Refusal> {
    open(request, move |key, found, _| {
        if found.is_some() {
            return Err(Refusal::text("ERR item exists"));
        }
        let create = StringOperation::AddItems { items: Items::default(), new: Some(filter) };
        Ok(Next::one(key, Operation::String(create), Then::write(write_ok)))
    })
}

#[expect(clippy::unnecessary_wraps, reason = "it is a continuation")]
fn write_ok(_: &[Outcome], writer: &mut Writer<'_>) -> Result<(), Refusal> {
    writer.ok();
    Ok(())
}

fn sized(sizing: Sizing) -> Result<Filter, Refusal> {
    Filter::new(sizing).ok_or(Refusal::text("ERR a Bloom filter may have at most 2^31 bits"))
}

fn set_option(sizing: &mut Sizing, word: &[u8], args: &mut &[&[u8]]) -> Result<(), Refusal> {
    match &lowercase(word)[..] {
        b"error" => {
            let error = parse_float(next_arg(args)?).filter(|rate| *rate > 0.0 && *rate < 1.0);
            sizing.error = error.ok_or(Refusal::text("ERR error rate must be between 0 and 1"))?;
        }
        b"capacity" => {
            let capacity = integer_in(next_arg(args)?, 1_u32..);
            sizing.capacity = capacity.ok_or(Refusal::text("ERR bad capacity"))?;
        }
        b"expansion" => {
            let expansion = integer_in(next_arg(args)?, 0..=32_768);
            sizing.expansion = expansion.ok_or(Refusal::text("ERR bad expansion"))?;
        }
        b"nonscaling" => sizing.expansion = 0,
        _ => return Err(Refusal::Syntax),
    }
    Ok(())
}

fn add(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    Lookup::start(request, &request.args[2..], Purpose::Add(Some(sized(Sizing::default())?)))
}

fn insert(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (mut args, mut sizing, mut creates) = (&request.args[2..], Sizing::default(), true);
    loop {
        match args.split_off_first().ok_or(Refusal::Arity)? {
            word if is_keyword(word, "items") && !args.is_empty() => break,
            word if is_keyword(word, "nocreate") => creates = false,
            word => set_option(&mut sizing, word, &mut args)?,
        }
    }
    Lookup::start(request, args, Purpose::Add(creates.then_some(sized(sizing)?)))
}

fn exists(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    Lookup::start(request, &request.args[2..], Purpose::Find)
}

/// A command on items. The node takes as many of them in each round as it can.
struct Lookup {
    key: Vec<u8>,
    purpose: Purpose,
    items: VecDeque<Vec<u8>>,
    /// Whether each was there, or was added; `None` if there was no room.
    answers: Vec<Option<i64>>,
    /// The most items of a round, and the most chunks, that no limit of the node refuses.
    count_max: usize,
    is_single: bool,
}

enum Purpose {
    Find,
    /// With the filter that is created if there is none.
    Add(Option<Filter>),
}

impl Lookup {
    fn start(
        request: &Request<'_, '_>,
        items: &[&[u8]],
        purpose: Purpose,
    ) -> Result<Step, Refusal> {
        let key = request.first_arg().to_vec();
        let count_max =
            (request.view.command_elements_max.min(api::copies_max(key.len())) / 4).max(1);
        let is_single = matches!(request.command.name, "bf.add" | "bf.exists");
        let (items, answers) = (owned(items).into(), Vec::new());
        request.start(Self { key, purpose, items, answers, count_max, is_single }.next())
    }

    fn next(self) -> Next {
        let mut all = Slices::new();
        for item in self.items.iter().take(self.count_max.min(ITEMS_COUNT_MAX)) {
            all.push(item);
            if all.size() >= ITEMS_SIZE_MAX {
                break;
            }
        }
        let items = Items { all, chunks_count_max: self.count_max.min(CHUNKS_COUNT_MAX) };
        let operation = match &self.purpose {
            Purpose::Find => StringOperation::FindItems { items },
            Purpose::Add(new) => StringOperation::AddItems { items, new: new.clone() },
        };
        let key = self.key.clone();
        let then = if self.items.len() == 1 {
            Then::write(|outcomes, writer| self.take(outcomes, writer).map(drop))
        } else {
            Then::next(|outcomes, writer| self.take(outcomes, writer))
        };
        Next::one(key, Operation::String(operation), then)
    }

    fn take(mut self, outcomes: &[Outcome], writer: &mut Writer<'_>) -> Result<Next, Refusal> {
        match (outcomes, &self.purpose) {
            ([Outcome::Fields(answers)], _) if (1..=self.items.len()).contains(&answers.len()) => {
                self.items.drain(..answers.len());
                self.answers.extend(answers);
            }
            ([Outcome::Nothing], Purpose::Find) => {
                self.answers.extend(self.items.drain(..).map(|_| Some(0)));
            }
            ([Outcome::Nothing], Purpose::Add(_)) => return Err(NOT_FOUND),
            _ => return Err(unexpected_outcome()),
        }
        if !self.items.is_empty() {
            // A command cannot pause between two writes that follow each other at once.
            let then = Then::Later(Box::new(|_, _| Ok(self.next())));
            return Ok(Next::Run(Vec::new(), then));
        }
        if !self.is_single {
            writer.array(self.answers.len());
        }
        for answer in self.answers {
            match answer {
                Some(answer) => writer.boolean(answer == 1),
                None => writer.error("ERR non scaling filter is full"),
            }
        }
        Ok(Next::Answered)
    }
}

/// As in Redis, the header comes first, with the iterator 1. Any other piece has 1 more than the
/// offset at which it ends.
fn scan_dump(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, iterator] = request.fixed_args();
    let iterator: usize = integer_in(iterator, 0..).ok_or(BAD_ITERATOR)?;
    open(request, move |key, found, writer| {
        let filter = found.ok_or(NOT_FOUND)?;
        let Some(offset) = iterator.checked_sub(1) else {
            write_piece(0, &filter.header(), writer);
            return Ok(Next::Answered);
        };
        let Some(layer) = filter.layers().iter().map(|it| it.bytes()).find(|it| offset < it.end)
        else {
            write_piece(0, &[], writer);
            return Ok(Next::Answered);
        };
        let start = offset.max(layer.start);
        let end = layer.end.min(start + PIECE_SIZE_MAX);
        let read = StringOperation::Range { start: integer(start), end: integer(end) - 1 };
        let then = Then::write(move |outcomes, writer| {
            let [Outcome::Value(bytes)] = outcomes else { return Err(unexpected_outcome()) };
            write_piece(start + bytes.len(), bytes, writer);
            Ok(())
        });
        Ok(Next::one(key, Operation::String(read), then))
    })
}

/// A piece without bytes ends the dump.
fn write_piece(end: usize, bytes: &[u8], writer: &mut Writer<'_>) {
    writer.array(2);
    writer.count(if bytes.is_empty() { 0 } else { end + 1 });
    writer.bulk(bytes);
}

fn load_chunk(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, iterator, bytes] = request.fixed_args();
    let end = integer_in(iterator, 1_usize..).ok_or(BAD_ITERATOR)? - 1;
    if end == 0 {
        let foreign = "ERR received bad data: only what BF.SCANDUMP returns in Starling can be \
                       loaded, since the hash functions of Redis differ";
        return create(request, Filter::of_header(bytes).ok_or(Refusal::text(foreign))?);
    }
    let start = end.checked_sub(bytes.len()).filter(|_| bytes.len() <= PIECE_SIZE_MAX);
    let bytes = bytes.to_vec();
    open(request, move |key, found, _| {
        let filter = found.ok_or(NOT_FOUND)?;
        let mut layers = filter.layers().iter().map(|layer| layer.bytes());
        let start = start.filter(|start| layers.any(|it| it.start <= *start && end <= it.end));
        let offset = start.ok_or(Refusal::text("ERR invalid offset - no link found"))? as u64;
        let write = StringOperation::SetBits { offset, bytes };
        Ok(Next::one(key, Operation::String(write), Then::write(write_ok)))
    })
}

fn count_bits(bits: std::ops::Range<u64>) -> Operation {
    let range =
        BitRange { start: integer(bits.start), end: integer(bits.end - 1), unit: BitUnit::Bit };
    Operation::String(StringOperation::CountBits { range: Some(range) })
}

/// The fields of `BF.INFO`, each with the option that asks for it alone.
const FIELDS: [(&str, &str); 5] = [
    ("capacity", "Capacity"),
    ("size", "Size"),
    ("filters", "Number of filters"),
    ("items", "Number of items inserted"),
    ("expansion", "Expansion rate"),
];

/// `BF.CARD` and `BF.INFO`.
fn describe(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let is_card = request.command.name == "bf.card";
    let only = match &request.args[2..] {
        [] => None,
        [word] => {
            let only = FIELDS.iter().position(|(option, _)| is_keyword(word, option));
            Some(only.ok_or(Refusal::text("ERR Invalid information value"))?)
        }
        _ => return Err(Refusal::Arity),
    };
    open(request, move |key, found, writer| {
        if is_card && found.is_none() {
            writer.integer(0);
            return Ok(Next::Answered);
        }
        let filter = found.ok_or(NOT_FOUND)?;
        let counts =
            filter.layers().iter().map(|it| (key.clone(), count_bits(it.bits()))).collect();
        let then = Then::write(move |outcomes, writer| {
            let estimate = |(layer, outcome): (&Layer, &Outcome)| match outcome {
                Outcome::Integer(set_count) => Ok(layer.estimate(set_count.unsigned_abs())),
                _ => Err(unexpected_outcome()),
            };
            let count = filter.layers().iter().zip(outcomes).map(estimate).sum::<Result<_, _>>()?;
            if is_card {
                writer.count(count);
            } else {
                write_info(&filter, count, only, writer);
            }
            Ok(())
        });
        Ok(Next::Run(counts, then))
    })
}

fn write_info(filter: &Filter, count: u64, only: Option<usize>, writer: &mut Writer<'_>) {
    let size = filter.layers().iter().map(|layer| layer.size() / 8).sum();
    let expansion = Some(filter.expansion().into()).filter(|rate| *rate > 0);
    let layers_count = filter.layers().len() as u64;
    let values = [Some(filter.capacity()), Some(size), Some(layers_count), Some(count), expansion];
    let has_names = only.is_none() || writer.protocol() == resp::Protocol::Resp3;
    let shown = only.map_or(0..FIELDS.len(), |only| only..only + 1);
    if has_names {
        writer.map(shown.len());
    } else {
        writer.array(1);
    }
    for at in shown {
        if has_names {
            writer.simple(FIELDS[at].1);
        }
        match values[at] {
            Some(value) => writer.count(value),
            None => writer.null(),
        }
    }
}
