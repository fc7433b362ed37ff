//! `LCS`: the longest common subsequence of two strings.

use std::rc::Rc;

use api::{CallError, Operation, Outcome};
use resp::Writer;

use crate::args::{lowercase, next_arg, parse_integer};
use crate::continuation::{Then, on_each};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::unexpected_outcome;
use crate::request::Request;
use crate::row::{READ, Row, row};
use crate::step::Step;
use crate::work::Work;

/// The most pairs of bytes that are compared, which bounds the memory of the length table.
const PAIRS_COUNT_MAX: usize = 16 * 1024 * 1024;

pub(crate) const COMMANDS: &[Row] = &[row("lcs", -3, "7.0.0", "Find longest common substring")
    .flags(READ)
    .key(&["RO", "access"])
    .keys(Keys::one(2, &["RO", "access"]))
    .run(lcs)];

#[derive(Clone, Copy, Debug, Default)]
struct Options {
    length: bool,
    matches: bool,
    match_sizes: bool,
    match_size_min: i64,
}

impl Options {
    fn parse(mut args: &[&[u8]]) -> Result<Self, Refusal> {
        let mut options = Self::default();
        while let Some(word) = args.split_off_first() {
            match lowercase(word).as_slice() {
                b"idx" => options.matches = true,
                b"len" => options.length = true,
                b"withmatchlen" => options.match_sizes = true,
                b"minmatchlen" => options.match_size_min = parse_integer(next_arg(&mut args)?)?,
                _ => return Err(Refusal::Syntax),
            }
        }
        if options.matches && options.length {
            let text = "ERR If you want both the length and indexes, please just use IDX.";
            return Err(Refusal::text(text));
        }
        Ok(options)
    }
}

fn lcs(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([left, right], args) = request.split_args();
    let options = Options::parse(args)?;
    let hub = Rc::clone(&request.session.hub);
    let then =
        Then::write_any(move |outcomes, writer| answer(outcomes, options, &hub.work, writer));
    request.run_round(on_each(&[left, right], &Operation::Get), then)
}

fn answer(
    outcomes: &[Outcome],
    options: Options,
    work: &Work,
    writer: &mut Writer<'_>,
) -> Result<(), Refusal> {
    let mut strings: Vec<&[u8]> = Vec::new();
    for outcome in outcomes {
        strings.push(match outcome {
            Outcome::Value(value) => value,
            Outcome::Nothing => &[],
            Outcome::Failed(CallError::WrongType) => {
                return Err(Refusal::text("ERR The specified keys must contain string values"));
            }
            Outcome::Failed(error) => return Err(error.clone().into()),
            _ => return Err(unexpected_outcome()),
        });
    }
    let [left, right] = strings[..] else { return Err(unexpected_outcome()) };
    if (left.len() + 1).saturating_mul(right.len() + 1) > PAIRS_COUNT_MAX {
        return Err(Refusal::text(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    }
    work.spend((left.len() * right.len() / 4) as u64);
    let found = Common::find(left, right);
    match options {
        Options { matches: true, .. } => found.write_matches(options, writer),
        Options { length: true, .. } => writer.count(found.text.len()),
        _ => writer.bulk(&found.text),
    }
    Ok(())
}

/// A common run of bytes, as an inclusive range in each string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Match {
    left: (usize, usize),
    right: (usize, usize),
}

impl Match {
    const fn size(&self) -> usize {
        self.left.1 - self.left.0 + 1
    }
}

/// The longest common subsequence.
#[derive(Debug)]
struct Common {
    text: Vec<u8>,
    /// The matches from last to first, in Redis's order.
    matches: Vec<Match>,
}

impl Common {
    fn find(left: &[u8], right: &[u8]) -> Self {
        let lengths = Lengths::new(left, right);
        let (mut at, mut to) = (left.len(), right.len());
        let (mut text, mut matches) = (Vec::new(), Vec::new());
        let mut run: Option<Match> = None;
        while at > 0 && to > 0 {
            if left[at - 1] == right[to - 1] {
                text.push(left[at - 1]);
                (at, to) = (at - 1, to - 1);
                match &mut run {
                    Some(run) => (run.left.0, run.right.0) = (at, to),
                    None => run = Some(Match { left: (at, at), right: (to, to) }),
                }
                continue;
            }
            matches.extend(run.take());
            if lengths.at(at - 1, to) > lengths.at(at, to - 1) {
                at -= 1;
            } else {
                to -= 1;
            }
        }
        matches.extend(run);
        text.reverse();
        Self { text, matches }
    }

    fn write_matches(&self, options: Options, writer: &mut Writer<'_>) {
        let least = usize::try_from(options.match_size_min).unwrap_or(0);
        writer.map(2);
        let wanted = self.matches.iter().filter(|one| one.size() >= least);
        writer.field("matches").array(wanted.clone().count());
        for one in wanted {
            writer.array(if options.match_sizes { 3 } else { 2 });
            for (start, end) in [one.left, one.right] {
                writer.array(2);
                writer.count(start);
                writer.count(end);
            }
            if options.match_sizes {
                writer.count(one.size());
            }
        }
        writer.field("len").count(self.text.len());
    }
}

/// The dynamic programming table: the LCS length for every pair of prefixes.
struct Lengths {
    width: usize,
    table: Vec<u32>,
}

impl Lengths {
    fn new(left: &[u8], right: &[u8]) -> Self {
        let width = right.len() + 1;
        let mut lengths = Self { width, table: vec![0; width * (left.len() + 1)] };
        for (row, a) in (1..).zip(left) {
            for (column, b) in (1..).zip(right) {
                let length = if a == b {
                    lengths.at(row - 1, column - 1) + 1
                } else {
                    lengths.at(row - 1, column).max(lengths.at(row, column - 1))
                };
                lengths.table[row * width + column] = length;
            }
        }
        lengths
    }

    fn at(&self, row: usize, column: usize) -> u32 {
        self.table[row * self.width + column]
    }
}
