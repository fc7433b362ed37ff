//! Reads a call as steps on keys: what must have been true for its replies, and what it changed.
//!
//! A call with an unknown end gets the steps of its success, without results: had its condition
//! failed, it would have done nothing, which an open call always may.

use std::time::Duration;

use resp::Reply;

use crate::history::Call;
use crate::jobs::{BALANCE_MIN, RELEASE, SWAP, TRANSFER};
use crate::model::{ANY, Step, StreamId};

/// The only errors after which a write may have taken effect, by how they begin.
const DOUBTS: [&str; 2] = ["INDOUBT ", "IOERR "];

/// Steps, each with its key.
pub(crate) type Steps<'a> = Vec<(&'a str, Step<'a>)>;

/// A call as the search sees it.
#[derive(Debug)]
pub(crate) struct Operation<'a> {
    pub(crate) call: &'a Call,
    /// `None` if the call is open.
    pub(crate) ended: Option<Duration>,
    /// At least one.
    pub(crate) steps: Steps<'a>,
}

impl<'a> Operation<'a> {
    /// Reads a call; `None` if it neither saw nor can have changed anything.
    pub(crate) fn of(call: &'a Call, clock_error: Duration) -> Option<Self> {
        let last = call.replies.get(call.commands.len() - 1);
        if last.is_some_and(is_refusal) {
            return None;
        }
        let last = last.filter(|reply| !has_error(reply));
        let (mut steps, mut queued) = (Steps::new(), None);
        let earliest = |lifetime| (call.begun + lifetime).saturating_sub(clock_error);
        for (index, line) in call.commands.iter().enumerate() {
            let words: Vec<&str> = line.split(' ').collect();
            let reply = match (words[0], &mut queued, last) {
                ("WATCH" | "EXEC" | "XGROUP", ..) => continue,
                // A transaction may be aborted for no reason that its keys show.
                ("MULTI", _, Some(Reply::Null | Reply::NullArray)) => break,
                ("MULTI", ..) => {
                    queued = Some(last.map_or(&[][..], elements).iter());
                    continue;
                }
                (_, Some(replies), _) => replies.next(),
                _ => call.replies.get(index).filter(|reply| last.is_some() && !has_error(reply)),
            };
            steps.extend(steps_of(&words, reply, earliest));
        }
        Self { call, ended: last.and(call.ended), steps }.if_it_matters()
    }

    /// What is promised of this operation, given the first loss of data that concerns its keys.
    pub(crate) fn promised(mut self, loss: Option<Duration>) -> Option<Self> {
        if loss.is_some_and(|loss| loss <= self.call.begun) {
            return None;
        }
        let is_blind = matches!(self.steps[..], [(_, Step::Write(..))]);
        let is_late = loss.is_some_and(|loss| self.ended.is_some_and(|ended| loss <= ended));
        if is_late || self.call.is_unordered && (is_blind || !self.is_write()) {
            self.ended = None;
        } else if let (true, [(key, Step::Append(entry, _))]) =
            (self.call.is_unordered, &self.steps[..])
        {
            self.steps = vec![(key, Step::Insert(entry))];
        } else if self.call.is_unordered && self.call.commands[0].starts_with("WATCH") {
            self.steps.retain(|(_, step)| step.is_write());
        }
        self.if_it_matters()
    }

    /// Whether it may merge if it is open: it is excused, or may have run without a primary.
    pub(crate) fn may_merge(&self) -> bool {
        let is_plain = matches!(self.steps[..], [(_, Step::Write(..) | Step::Insert(_))]);
        self.call.may_merge || self.call.is_unordered && is_plain
    }

    pub(crate) fn is_write(&self) -> bool {
        self.steps.iter().any(|(_, step)| step.is_write())
    }

    /// The stream, the value and the id of the entry that a group has delivered to it.
    pub(crate) fn delivered(&self) -> Option<((&'a str, &'a str), StreamId)> {
        let [(key, Step::Pop(value))] = self.steps[..] else { return None };
        let [.., id, _, _] = texts(self.call.replies.last()?)[..] else { return None };
        Some(((key, value), stream_id(id)?))
    }

    fn if_it_matters(self) -> Option<Self> {
        (self.is_write() || self.ended.is_some() && !self.steps.is_empty()).then_some(self)
    }
}

fn stream_id(text: &str) -> Option<StreamId> {
    let (time, count) = text.split_once('-')?;
    time.parse().ok().zip(count.parse().ok())
}

/// The steps of one command. `earliest` turns a lifetime into the earliest time of expiry.
fn steps_of<'a>(
    words: &[&'a str],
    reply: Option<&'a Reply>,
    earliest: impl Fn(Duration) -> Duration,
) -> Steps<'a> {
    let number = reply.and_then(Reply::as_integer);
    let is_null = matches!(reply, Some(Reply::Null | Reply::NullArray));
    // The last string of a reply is the element, whichever command took it.
    let element = reply.and_then(|reply| texts(reply).pop());
    let pop = element.map_or(Step::PopAny, Step::Pop);
    match *words {
        ["GET", key] => reply.map(|_| (key, Step::Is(element))).into_iter().collect(),
        ["MGET", ref keys @ ..] => {
            let values = reply.map_or(&[][..], elements).iter();
            keys.iter().zip(values).map(|(key, value)| (*key, Step::Is(text(value)))).collect()
        }
        ["SET", key, value] => vec![(key, Step::Write(value, None))],
        ["SET", key, _, "NX", "PX", _] if is_null => vec![(key, Step::IsNot(None))],
        ["SET", key, value, "NX", "PX", millis] => {
            let lifetime = Duration::from_millis(millis.parse().expect("a lifetime is a number"));
            vec![(key, Step::Is(None)), (key, Step::Write(value, Some(earliest(lifetime))))]
        }
        ["EVAL", RELEASE | SWAP, "1", key, old, ..] if number == Some(0) => {
            vec![(key, Step::IsNot(Some(old)))]
        }
        ["EVAL", RELEASE, "1", key, old] => {
            vec![(key, Step::Is(Some(old))), (key, Step::Delete(old))]
        }
        ["EVAL", SWAP, "1", key, old, new] => {
            vec![(key, Step::Is(Some(old))), (key, Step::Write(new, None))]
        }
        ["INCR", key] => vec![(key, Step::Add(1, number))],
        ["DECR", key] => vec![(key, Step::Add(-1, number))],
        ["EVAL", TRANSFER, "2", from, to] => match reply.map(elements) {
            Some([]) => vec![(from, Step::IsWithin(i64::MIN, BALANCE_MIN))],
            balances => {
                let balance = |index: usize| balances?.get(index)?.as_integer();
                let is_covered = Step::IsWithin(BALANCE_MIN + 1, i64::MAX);
                let (debit, credit) = (Step::Add(-1, balance(0)), Step::Add(1, balance(1)));
                vec![(from, is_covered), (from, debit), (to, credit)]
            }
        },
        ["RPUSH", key, value] => vec![(key, Step::Push(value, number))],
        ["LRANGE", key, "0", "-1"] => {
            reply.map(|reply| (key, Step::Holds(texts(reply)))).into_iter().collect()
        }
        ["XLEN", key] => {
            number.map(|length| (key, Step::IsWithin(length, length))).into_iter().collect()
        }
        ["XADD", key, "*", _, value] => {
            vec![(key, Step::Append(value, element.and_then(stream_id)))]
        }
        ["LPOP" | "BLPOP" | "LMOVE" | "BLMOVE", key, ..]
        | ["XREADGROUP", "GROUP", _, _, "COUNT", "1", "STREAMS", key, ">"] => match *words {
            _ if is_null => vec![(key, Step::Holds(Vec::new()))],
            [_, _, to, "LEFT", "RIGHT", ..] => {
                vec![
                    (key, Step::IsNotEmpty),
                    (key, pop),
                    (to, Step::Push(element.unwrap_or(ANY), None)),
                ]
            }
            _ => vec![(key, pop)],
        },
        _ => panic!("the model does not know {words:?}"),
    }
}

/// Whether a reply says that nothing was written. A script's error says that of one command only.
pub(crate) fn is_refusal(reply: &Reply) -> bool {
    let error = text(reply).filter(|_| matches!(reply, Reply::Error(_)));
    error.is_some_and(|error| {
        !DOUBTS.iter().any(|start| error.starts_with(start)) && !error.contains("user_script")
    })
}

pub(crate) fn has_error(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(_)) || elements(reply).iter().any(has_error)
}

fn elements(reply: &Reply) -> &[Reply] {
    match reply {
        Reply::Array(replies) => replies,
        _ => &[],
    }
}

fn text(reply: &Reply) -> Option<&str> {
    reply.as_bytes().map(|bytes| std::str::from_utf8(bytes).unwrap_or("(not UTF-8)"))
}

fn texts(reply: &Reply) -> Vec<&str> {
    text(reply).into_iter().chain(elements(reply).iter().flat_map(texts)).collect()
}
