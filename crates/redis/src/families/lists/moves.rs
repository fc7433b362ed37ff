//! `LMPOP`, `LMOVE`, `RPOPLPUSH`: list commands on several keys.

use api::{Call, CallError, ListEnd, ListOperation, Operation, Outcome, PushRule};
use cells::Keyspace;
use resp::Writer;

use crate::args::keyword;
use crate::atomic::units;
use crate::continuation::{Next, Then};
use crate::families::blocking::{Blocking, pop_lists};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::{check_failures, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, Row, WRITE, row};
use crate::step::Step;

/// How many times a move tries to put back an element that it could not push.
const PUT_BACK_TRIES: u32 = 3;

pub(crate) const COMMANDS: &[Row] = &[
    row("lmpop", -4, "7.0.0", "Pop elements from a list")
        .flags(WRITE)
        .keys(Keys::counted(1, &["RW", "access", "delete"]))
        .run(pop_lists),
    row("lmove", 5, "6.2.0", "Pop an element from a list, push it to another list and return it")
        .flags(GROW)
        .key(&["RW", "access", "delete"])
        .keys(Keys::one(2, &["RW", "insert"]))
        .run(lmove),
    row(
        "rpoplpush",
        3,
        "1.2.0",
        "Remove the last element in a list, prepend it to another list and return it",
    )
    .flags(GROW)
    .key(&["RW", "access", "delete"])
    .keys(Keys::one(2, &["RW", "insert"]))
    .run(|request| start(request, ListEnd::Back, ListEnd::Front, None)),
];

pub(crate) fn parse_end(word: &[u8]) -> Result<ListEnd, Refusal> {
    keyword(word, &[("left", ListEnd::Front), ("right", ListEnd::Back)]).ok_or(Refusal::Syntax)
}

fn lmove(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, _, from, to] = request.fixed_args();
    start(request, parse_end(from)?, parse_end(to)?, None)
}

/// The source and target of a move.
#[derive(Clone)]
struct Move {
    keyspace: Keyspace,
    source: Vec<u8>,
    from: ListEnd,
    target: Vec<u8>,
    to: ListEnd,
    /// No other client's calls can run between this move's calls.
    is_atomic: bool,
    /// Set if the move blocks while the source is empty.
    blocking: Option<Blocking>,
}

/// Starts a move. Within one list it is one operation. Between two lists an atomic move pushes
/// before it pops, so that no failure loses the element. Any other move must pop first, or two
/// clients could move the same element; if its push fails, it puts the element back.
pub(crate) fn start(
    request: &Request<'_, '_>,
    from: ListEnd,
    to: ListEnd,
    blocking: Option<Blocking>,
) -> Result<Step, Refusal> {
    let ([source, target], _) = request.split_args();
    if let Some(blocking) = &blocking
        && let Some(call) = units::attempt(request)
    {
        let pending = units::pending(request, after_attempt(call.clone(), blocking.clone()));
        return Ok(Step::Calls { calls: vec![call], pending });
    }
    let keyspace = request.session.keyspace();
    let (source, target) = (source.to_vec(), target.to_vec());
    let is_atomic = request.session.is_atomic;
    request.start(Move { keyspace, source, from, target, to, is_atomic, blocking }.check_lists())
}

/// Relays the reply of a blocking move that has run as a unit, or waits and sends it again.
fn after_attempt(call: Call, blocking: Blocking) -> Then {
    Then::next_any(move |outcomes, writer| {
        let error = blocking.outlasting(outcomes);
        if error.is_none() {
            check_failures(outcomes)?;
            let [Outcome::Value(reply)] = outcomes else { return Err(unexpected_outcome()) };
            if !matches!(reply.as_slice(), b"*-1\r\n" | b"$-1\r\n" | b"_\r\n") {
                writer.raw(reply);
                blocking.wake_next((call.keyspace, call.key));
                return Ok(Next::Answered);
            }
        }
        let keys = vec![(call.keyspace, call.key.clone())];
        let again = Next::Call(vec![call.clone()], after_attempt(call, blocking.clone()));
        Ok(blocking.wait_or_fail(keys, error, || again))
    })
}

impl Move {
    fn check_lists(self) -> Next {
        if self.source == self.target {
            return self.rotate();
        }
        if self.is_atomic {
            return self.copy_element();
        }
        let operations = vec![(self.source.clone(), Operation::List(ListOperation::Count))];
        let then = self.before_pop(|this, outcomes, writer| match outcomes {
            [Outcome::Integer(0)] => Ok(this.handle_empty(writer)),
            _ => {
                // An empty push checks the target's type, its owners and their free space.
                let (values, rule) = (Vec::new(), PushRule::IfPresent);
                let probe = Operation::List(ListOperation::Push { end: this.to, values, rule });
                let look = vec![(this.target.clone(), probe)];
                Ok(Next::Run(look, this.before_pop(|this, _, _| Ok(this.pop_source()))))
            }
        });
        Next::Run(operations, then)
    }

    /// Continues after a round before which nothing was popped, so that the move may still wait.
    fn before_pop(
        self,
        next: impl FnOnce(Self, &[Outcome], &mut Writer<'_>) -> Result<Next, Refusal> + 'static,
    ) -> Then {
        Then::next_any(move |outcomes, writer| {
            if let Some(blocking) = self.blocking.clone()
                && let error @ Some(_) = blocking.outlasting(outcomes)
            {
                let keys = vec![(self.keyspace, self.source.clone())];
                return Ok(blocking.wait_or_fail(keys, error, move || self.check_lists()));
            }
            check_failures(outcomes)?;
            next(self, outcomes, writer)
        })
    }

    fn rotate(self) -> Next {
        let rotate = Operation::List(ListOperation::Rotate { from: self.from, to: self.to });
        let operations = vec![(self.source.clone(), rotate)];
        let then = Then::next(move |outcomes, writer| match outcomes {
            [Outcome::Nothing] => Ok(self.handle_empty(writer)),
            [Outcome::Value(value)] => {
                writer.bulk(value);
                Ok(Next::Answered)
            }
            _ => Err(unexpected_outcome()),
        });
        Next::Run(operations, then)
    }

    /// Handles an empty source: blocks, or replies with null.
    fn handle_empty(self, writer: &mut Writer<'_>) -> Next {
        let Some(blocking) = self.blocking.clone() else {
            writer.null();
            return Next::Answered;
        };
        let keys = vec![(self.keyspace, self.source.clone())];
        blocking.wait(keys, move || self.check_lists())
    }

    fn copy_element(self) -> Next {
        let index = if self.from == ListEnd::Front { 0 } else { -1 };
        let operations = vec![(self.source.clone(), Operation::List(ListOperation::Get { index }))];
        let then = Then::next(move |outcomes, writer| match outcomes {
            [Outcome::Nothing] => Ok(self.handle_empty(writer)),
            [Outcome::Value(value)] => {
                let value = value.clone();
                let operations = vec![(self.target.clone(), push(self.to, value.clone()))];
                Ok(Next::Run(operations, Then::next(move |_, _| Ok(self.pop_copied(value)))))
            }
            _ => Err(unexpected_outcome()),
        });
        Next::Run(operations, then)
    }

    fn pop_copied(self, value: Vec<u8>) -> Next {
        let pop = ListOperation::Pop { end: self.from, limit: 1 };
        let operations = vec![(self.source.clone(), Operation::List(pop))];
        let then = Then::write(move |_, writer| {
            if let Some(blocking) = &self.blocking {
                blocking.wake_next((self.keyspace, self.source));
            }
            writer.bulk(&value);
            Ok(())
        });
        Next::Run(operations, then)
    }

    fn pop_source(self) -> Next {
        let pop = ListOperation::Pop { end: self.from, limit: 1 };
        let operations = vec![(self.source.clone(), Operation::List(pop))];
        let then = self.before_pop(|this, outcomes, writer| match outcomes {
            [Outcome::Nothing] => Ok(this.handle_empty(writer)),
            [Outcome::Values(values)] => {
                let value = values.first().ok_or_else(unexpected_outcome)?.clone();
                if let Some(blocking) = &this.blocking {
                    blocking.wake_next((this.keyspace, this.source.clone()));
                }
                Ok(this.push_target(value))
            }
            _ => Err(unexpected_outcome()),
        });
        Next::Run(operations, then)
    }

    fn push_target(self, value: Vec<u8>) -> Next {
        let operations = vec![(self.target.clone(), push(self.to, value.clone()))];
        let then = Then::next_any(move |outcomes, writer| match outcomes {
            [Outcome::Integer(_)] => {
                writer.bulk(&value);
                Ok(Next::Answered)
            }
            // The push may have been applied anyway; a duplicate is better than a loss.
            [Outcome::Failed(error)] => Ok(self.put_back(value, error.clone(), PUT_BACK_TRIES)),
            _ => Err(unexpected_outcome()),
        });
        Next::Run(operations, then)
    }

    /// Pushes an element back onto the source, and replies with `error`.
    fn put_back(self, value: Vec<u8>, error: CallError, tries_left: u32) -> Next {
        let operations = vec![(self.source.clone(), push(self.from, value.clone()))];
        let then = Then::next_any(move |outcomes, _| match outcomes {
            [Outcome::Failed(_)] if tries_left > 1 => {
                Ok(self.put_back(value, error, tries_left - 1))
            }
            [Outcome::Failed(_)] => Err(Refusal::owned(format!(
                "INDOUBT the element could not be put back and may be lost: {error}"
            ))),
            _ => Err(error.into()),
        });
        Next::Run(operations, then)
    }
}

fn push(end: ListEnd, value: Vec<u8>) -> Operation {
    let (values, rule) = (vec![value], PushRule::Always);
    Operation::List(ListOperation::Push { end, values, rule })
}
