//! Ranges of sorted sets: by rank, by score, by member.

use api::{
    Bound, ChangeKind, LexBound, Operation, Order, Outcome, Score, ZsetOperation, ZsetRange,
};

use crate::args::{is_keyword, next_args, parse_float_leniently, parse_integer};
use crate::command::{Command, Flag};
use crate::continuation::{Next, Then};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, Shown, unexpected_outcome};
use crate::request::{KeyRequest, Planned, Request, plan};
use crate::row::{GROW, READ, READ_FAST, Row, WRITE, row};
use crate::step::Step;
use crate::whole_value::KeyRef;

/// A row of the commands that return a range.
const fn answering(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, -4, since, summary).flags(READ).key(&["RO", "access"])
}

/// A row of the commands that count a range.
const fn counting(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, 4, since, summary).flags(READ_FAST).key(&["RO", "access"])
}

/// A row of the commands that remove a range.
const fn removing(name: &'static str, since: &'static str, summary: &'static str) -> Row {
    row(name, 4, since, summary).flags(WRITE).key(&["RW", "delete"])
}

pub(crate) const COMMANDS: &[Row] = &[
    answering("zrange", "1.2.0", "Return a range of members in a sorted set")
        .on_key(|request| answer(request, OPEN)),
    answering(
        "zrevrange",
        "1.2.0",
        "Return a range of members in a sorted set, by index, with scores ordered from high to low",
    )
    .on_key(|request| answer(request, fixed(By::Rank, Order::Falling))),
    answering("zrangebyscore", "1.0.5", "Return a range of members in a sorted set, by score")
        .on_key(|request| answer(request, fixed(By::Score, Order::Rising))),
    answering(
        "zrevrangebyscore",
        "2.2.0",
        "Return a range of members in a sorted set, by score, with scores ordered from high to low",
    )
    .on_key(|request| answer(request, fixed(By::Score, Order::Falling))),
    answering(
        "zrangebylex",
        "2.8.9",
        "Return a range of members in a sorted set, by lexicographical range",
    )
    .on_key(|request| answer(request, fixed(By::Lex, Order::Rising))),
    answering(
        "zrevrangebylex",
        "2.8.9",
        "Return a range of members in a sorted set, by lexicographical range, from higher to lower",
    )
    .on_key(|request| answer(request, fixed(By::Lex, Order::Falling))),
    counting(
        "zcount",
        "2.0.0",
        "Count the members in a sorted set with scores within the given values",
    )
    .on_key(|request| count(request, By::Score)),
    counting(
        "zlexcount",
        "2.8.9",
        "Count the members in a sorted set between a given lexicographical range",
    )
    .on_key(|request| count(request, By::Lex)),
    removing(
        "zremrangebyrank",
        "2.0.0",
        "Remove all members in a sorted set within the given indexes",
    )
    .on_key(|request| remove(request, By::Rank)),
    removing(
        "zremrangebyscore",
        "1.2.0",
        "Remove all members in a sorted set within the given scores",
    )
    .on_key(|request| remove(request, By::Score)),
    removing(
        "zremrangebylex",
        "2.8.9",
        "Remove all members in a sorted set between the given lexicographical range",
    )
    .on_key(|request| remove(request, By::Lex)),
    row("zrangestore", -5, "6.2.0", "Store a range of members from sorted set into another key")
        .flags(GROW)
        .key(&["OW", "update"])
        .keys(Keys::one(2, &["RO", "access"]))
        .run(zrangestore),
];

/// The type of a range's bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Lex,
}

/// The options of a range command.
#[derive(Clone, Copy, Debug)]
struct Options {
    by: Option<By>,
    order: Option<Order>,
    shown: Shown,
    offset: i64,
    limit: i64,
}

/// The defaults for `ZRANGE`, whose arguments choose the bound type and the order.
const OPEN: Options =
    Options { by: None, order: None, shown: Shown::Members, offset: 0, limit: -1 };

impl Options {
    /// Parses the options. `WITHSCORES` is invalid when the result is stored.
    fn parse(mut self, mut args: &[&[u8]], command: &Command) -> Result<Self, Refusal> {
        while let Some(word) = args.split_off_first() {
            if is_keyword(word, "withscores") && !command.flags.contains(&Flag::Write) {
                self.shown = Shown::WithScores;
            } else if is_keyword(word, "limit") {
                let [offset, limit] = next_args(&mut args)?;
                (self.offset, self.limit) = (parse_integer(offset)?, parse_integer(limit)?);
            } else if is_keyword(word, "rev") && self.order.is_none() {
                self.order = Some(Order::Falling);
            } else if is_keyword(word, "bylex") && self.by.is_none() {
                self.by = Some(By::Lex);
            } else if is_keyword(word, "byscore") && self.by.is_none() {
                self.by = Some(By::Score);
            } else {
                return Err(Refusal::Syntax);
            }
        }
        self.check()
    }

    fn check(self) -> Result<Self, Refusal> {
        if self.limit != -1 && self.by.unwrap_or(By::Rank) == By::Rank {
            return Err(Refusal::text(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE \
                 or BYLEX",
            ));
        }
        if self.shown == Shown::WithScores && self.by == Some(By::Lex) {
            return Err(Refusal::text(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        Ok(self)
    }

    /// Parses the bounds, which are given in reply order.
    fn range<B>(self, first: &[u8], last: &[u8]) -> Result<ZsetOperation<B>, Refusal> {
        let order = self.order.unwrap_or(Order::Rising);
        let by = self.by.unwrap_or(By::Rank);
        let (least, greatest) = match order {
            Order::Falling if by != By::Rank => (last, first),
            _ => (first, last),
        };
        let range = parse_range(by, least, greatest)?;
        let limit = match u64::try_from(self.offset) {
            Ok(_) => u64::try_from(self.limit).unwrap_or(u64::MAX),
            // As in Redis, a negative offset gives an empty result.
            Err(_) => 0,
        };
        let skip = u64::try_from(self.offset).unwrap_or(0);
        Ok(ZsetOperation::Range { range, order, skip, limit })
    }
}

fn parse_range(by: By, least: &[u8], greatest: &[u8]) -> Result<ZsetRange, Refusal> {
    Ok(match by {
        By::Rank => {
            ZsetRange::Rank { start: parse_integer(least)?, stop: parse_integer(greatest)? }
        }
        By::Score => {
            ZsetRange::Score { min: parse_score_bound(least)?, max: parse_score_bound(greatest)? }
        }
        By::Lex => ZsetRange::Lex { min: parse_lex_bound(least)?, max: parse_lex_bound(greatest)? },
    })
}

fn parse_score_bound(text: &[u8]) -> Result<Bound<Score>, Refusal> {
    let score = |text| {
        let score = parse_float_leniently(text).and_then(Score::new);
        score.ok_or(Refusal::text("ERR min or max is not a float"))
    };
    Ok(match text.strip_prefix(b"(") {
        Some(text) => Bound::Excluded(score(text)?),
        None => Bound::Included(score(text)?),
    })
}

fn parse_lex_bound(text: &[u8]) -> Result<LexBound, Refusal> {
    match text {
        b"-" => Ok(LexBound::Lowest),
        b"+" => Ok(LexBound::Highest),
        [b'[', member @ ..] => Ok(LexBound::At(Bound::Included(member.to_vec()))),
        [b'(', member @ ..] => Ok(LexBound::At(Bound::Excluded(member.to_vec()))),
        _ => Err(Refusal::text("ERR min or max not valid string range item")),
    }
}

const fn fixed(by: By, order: Order) -> Options {
    Options { by: Some(by), order: Some(order), ..OPEN }
}

fn answer<'t>(request: &KeyRequest<'t, '_>, open: Options) -> Planned<'t> {
    let ([first, last], args) = request.split_args();
    let options = open.parse(args, request.command)?;
    plan(Operation::Zset(options.range(first, last)?), ReplyShape::Scored(options.shown))
}

fn zrangestore(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([target, source, first, last], args) = request.split_args();
    let options = OPEN.parse(args, request.command)?;
    let target = KeyRef::of(request, target);
    let then = Then::next(move |outcomes, _| {
        let [Outcome::Scored(members)] = outcomes else { return Err(unexpected_outcome()) };
        Ok(replace(
            target,
            ChangeKind::ZsetRangeStore,
            members.iter().map(|(member, score)| (*score, member)),
        ))
    });
    request.call(source, Operation::Zset(options.range(first, last)?), then)
}

/// Overwrites `target` with the members, and replies with their count.
pub(crate) fn replace(
    target: KeyRef,
    name: ChangeKind,
    members: impl IntoIterator<Item = (Score, impl AsRef<[u8]>)>,
) -> Next {
    let (scores, members) = members.into_iter().unzip();
    let replace = ZsetOperation::Replace { members, scores };
    target.store(Operation::Zset(replace), name)
}

fn count<'t>(request: &KeyRequest<'t, '_>, by: By) -> Planned<'t> {
    let [least, greatest] = request.fixed_args();
    let range = parse_range(by, least, greatest)?;
    plan(Operation::Zset(ZsetOperation::CountIn { range }), ReplyShape::Integer)
}

fn remove<'t>(request: &KeyRequest<'t, '_>, by: By) -> Planned<'t> {
    let [least, greatest] = request.fixed_args();
    let range = parse_range(by, least, greatest)?;
    plan(Operation::Zset(ZsetOperation::RemoveIn { range }), ReplyShape::Integer)
}
