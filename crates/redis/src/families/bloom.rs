//! `BF.*`: Bloom filters, kept in bitmaps so that datacenters merge them by union.
//!
//! A filter is a header and layers of bits ([`layers`]). Items go into the highest layer; when half
//! its bits are set, a larger one follows. Nothing is counted, since counts would not merge.

mod layers;

use std::collections::{BTreeSet, VecDeque};

use api::{BitRange, BitUnit, CallError, Operation, Outcome, StringOperation};
use resp::Writer;

use crate::args::{integer_in, is_keyword, lowercase, next_arg, owned, parse_float};
use crate::continuation::{Next, Then};
use crate::refusal::Refusal;
use crate::reply::{integer, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ_FAST, Row, Run, row};
use crate::step::Step;
use layers::{Filter, HEADER_SIZE, Layer, Sizing};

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
    writing("bf.madd", -3, "Add items to a Bloom filter", add),
    reading("bf.mexists", -3, "Check whether a Bloom filter may have items", exists),
    writing("bf.reserve", -4, "Create a Bloom filter for an error rate and a capacity", reserve),
];

const NOT_FOUND: Refusal = Refusal::text("ERR not found");

/// The most items of one round.
const ITEMS_COUNT_MAX: u64 = 64;

/// Reads the header, and continues with the filter, if there is one.
fn open(
    request: &Request<'_, '_>,
    next: impl FnOnce(Vec<u8>, Option<Filter>, &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
) -> Result<Step, Refusal> {
    let key = request.first_arg().to_vec();
    let header = StringOperation::Range { start: 0, end: integer(HEADER_SIZE) - 1 };
    let then = Then::next(move |outcomes, writer| {
        let [Outcome::Value(header)] = outcomes else { return Err(unexpected_outcome()) };
        let filter = (!header.is_empty()).then(|| Filter::read(header).ok_or(CallError::WrongType));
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
    let filter = Filter::new(sizing)?;
    open(request, move |key, found, _| match found {
        Some(_) => Err(Refusal::text("ERR item exists")),
        None => Ok(Next::one(
            key,
            filter.write([]),
            Then::write(|_, writer| {
                writer.ok();
                Ok(())
            }),
        )),
    })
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
    add_items(request, &request.args[2..], Some(Filter::new(Sizing::default())?))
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
    let filter = Filter::new(sizing)?;
    add_items(request, args, creates.then_some(filter))
}

fn add_items(
    request: &Request<'_, '_>,
    items: &[&[u8]],
    new: Option<Filter>,
) -> Result<Step, Refusal> {
    let (items, is_single) = (owned(items).into(), request.command.name == "bf.add");
    open(request, move |key, found, writer| {
        let filter = found.or(new).ok_or(NOT_FOUND)?;
        Ok(Lookup { key, filter, items, answers: Vec::new(), adds: true, is_single }.next(writer))
    })
}

fn exists(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let items: VecDeque<_> = owned(&request.args[2..]).into();
    let is_single = request.command.name == "bf.exists";
    open(request, move |key, found, writer| {
        let Some(filter) = found else {
            return Ok(write_answers(&vec![Some(false); items.len()], is_single, writer));
        };
        Ok(Lookup { key, filter, items, answers: Vec::new(), adds: false, is_single }.next(writer))
    })
}

/// A command on items, which takes a few of them in each round.
struct Lookup {
    key: Vec<u8>,
    filter: Filter,
    items: VecDeque<Vec<u8>>,
    /// Whether each was there, or was added; `None` if there was no room.
    answers: Vec<Option<bool>>,
    adds: bool,
    is_single: bool,
}

impl Lookup {
    fn next(mut self, writer: &mut Writer<'_>) -> Next {
        if self.items.is_empty() {
            return write_answers(&self.answers, self.is_single, writer);
        }
        // A layer is found full only between rounds, so one round adds little to it.
        let count = (self.filter.top().capacity() / 32).clamp(1, ITEMS_COUNT_MAX);
        let count = self.items.len().min(usize::try_from(count).unwrap_or(1));
        let items: Vec<_> = self.items.drain(..count).collect();
        let mut reads = vec![(self.key.clone(), self.filter.probe(&items))];
        reads.extend(self.adds.then(|| (self.key.clone(), count_bits(self.filter.top().sample()))));
        let then = Then::next(move |outcomes, writer| {
            let [Outcome::Fields(bits), rest @ ..] = outcomes else {
                return Err(unexpected_outcome());
            };
            let found = self.filter.found(bits);
            let [Outcome::Integer(set_count)] = rest else {
                self.answers.extend(found.map(Some));
                return Ok(self.next(writer));
            };
            let found: Vec<_> = found.collect();
            Ok(self.add(items.into_iter().zip(found), set_count.unsigned_abs(), writer))
        });
        Next::Run(reads, then)
    }

    fn add(
        mut self,
        items: impl Iterator<Item = (Vec<u8>, bool)>,
        sample_count: u64,
        writer: &mut Writer<'_>,
    ) -> Next {
        let grown = self.filter.with_room(sample_count);
        let mut new = BTreeSet::new();
        for (item, is_there) in items {
            let answer =
                if is_there { Some(false) } else { grown.as_ref().map(|_| new.insert(item)) };
            self.answers.push(answer);
        }
        let Some(grown) = grown.filter(|_| !new.is_empty()) else { return self.next(writer) };
        let (key, write) = (self.key.clone(), grown.write(new.iter().map(Vec::as_slice)));
        self.filter = grown;
        Next::one(key, write, Then::next(|_, writer| Ok(self.next(writer))))
    }
}

fn write_answers(answers: &[Option<bool>], is_single: bool, writer: &mut Writer<'_>) -> Next {
    if !is_single {
        writer.array(answers.len());
    }
    for answer in answers {
        match answer {
            Some(answer) => writer.boolean(*answer),
            None => writer.error("ERR non scaling filter is full"),
        }
    }
    Next::Answered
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
        let counts = filter.layers.iter().map(|it| (key.clone(), count_bits(it.bits()))).collect();
        let then = Then::write(move |outcomes, writer| {
            let estimate = |(layer, outcome): (&Layer, &Outcome)| match outcome {
                Outcome::Integer(set_count) => Ok(layer.estimate(set_count.unsigned_abs())),
                _ => Err(unexpected_outcome()),
            };
            let count = filter.layers.iter().zip(outcomes).map(estimate).sum::<Result<_, _>>()?;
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
    let size = filter.layers.iter().map(|layer| layer.size() / 8).sum();
    let expansion = Some(filter.expansion.into()).filter(|rate| *rate > 0);
    let layers_count = filter.layers.len() as u64;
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
