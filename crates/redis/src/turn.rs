//! The request that a command handler receives.

use std::cmp::Reverse;
use std::rc::Rc;

use api::{Amount, Operation, Outcome};
pub(crate) use cells::types::float::parse_in_range as parse_float;
use resp::Writer;
use smallvec::SmallVec;

use crate::assembly::Assembly;
use crate::command::Command;
use crate::now::Now;
use crate::refusal::Refusal;
use crate::rounds::{Asked, Asker, Next, Then};
use crate::users::Rights;
use crate::{ClusterView, Session, Step};

/// One command with its arguments, session and reply writer.
pub(crate) struct Turn<'t, 'w> {
    pub(crate) session: &'t mut Session,
    pub(crate) command: &'static Command,
    /// The name, then the arguments.
    pub(crate) args: &'t [&'t [u8]],
    pub(crate) now: Now,
    pub(crate) view: &'t ClusterView,
    pub(crate) writer: &'t mut Writer<'w>,
    /// The user's permissions; `None` if unrestricted.
    pub(crate) rights: Option<Rc<Rights>>,
}

impl<'t> Turn<'t, '_> {
    /// Checks the arity and calls the handler.
    pub(crate) fn run(&mut self) -> Result<Step, Refusal> {
        let run = self.command.run.filter(|_| self.command.takes(self.args.len()));
        run.ok_or(Refusal::Arity)?(self)
    }

    /// Runs one operation and replies in a common shape.
    pub(crate) fn call(
        &self,
        key: &[u8],
        operation: Operation,
        assembly: Assembly,
    ) -> Result<Step, Refusal> {
        let call = self.asker().call(key.to_vec(), operation)?;
        self.go_on(Next::Call(vec![call], Then::Assemble(assembly)))
    }

    /// Runs one operation and continues with `then`.
    pub(crate) fn call_then(
        &self,
        key: &[u8],
        operation: Operation,
        then: Then,
    ) -> Result<Step, Refusal> {
        self.ask(vec![(key.to_vec(), operation)], then)
    }

    /// Rejects an argument that Redis parses only after finding the key. `probe` must fail for a
    /// wrong type and return `Nothing` for a missing key, in which case the reply is `absent`, or
    /// null.
    pub(crate) fn refuse_if_present(
        &self,
        (key, probe): (&[u8], Operation),
        refusal: Refusal,
        absent: Option<Refusal>,
    ) -> Result<Step, Refusal> {
        let then = Then::write(move |outcomes, writer| match (outcomes, absent) {
            ([Outcome::Nothing], None) => {
                writer.null();
                Ok(())
            }
            ([Outcome::Nothing], Some(absent)) => Err(absent),
            _ => Err(refusal),
        });
        self.call_then(key, probe, then)
    }

    /// Returns the command names after a subcommand. Their number is limited to bound the reply.
    pub(crate) fn command_names(&self) -> Result<&'t [&'t [u8]], Refusal> {
        const COUNT_MAX: usize = 1024;
        let names = self.args.get(2..).filter(|names| names.len() <= COUNT_MAX);
        names.ok_or(Refusal::text("ERR at most 1024 commands can be named"))
    }

    /// Runs several operations and replies in a common shape.
    pub(crate) fn calls<'k>(
        &self,
        asked: impl IntoIterator<Item = (&'k [u8], Operation)>,
        assembly: Assembly,
    ) -> Result<Step, Refusal> {
        let asked = asked.into_iter().map(|(key, operation)| (key.to_vec(), operation));
        self.ask(asked.collect(), Then::Assemble(assembly))
    }

    /// Runs several operations and continues with `then`.
    pub(crate) fn ask(&self, asked: Asked, then: Then) -> Result<Step, Refusal> {
        self.go_on(Next::Ask(asked, then))
    }

    /// Starts the command's first round.
    pub(crate) fn go_on(&self, next: Next) -> Result<Step, Refusal> {
        let (asker, protocol) = (self.asker(), self.session.protocol);
        crate::rounds::go_on(next, asker, self.command, protocol)
    }

    pub(crate) fn asker(&self) -> Asker {
        Asker {
            rights: self.rights.clone(),
            keyspace: self.session.database.keyspace(),
            consistency: self.session.consistency(),
            reads_near: self.session.reads_near && !self.session.is_caching(),
            session: self.session.at_node(),
        }
    }

    /// Returns the one argument, or the one after a subcommand's name.
    pub(crate) fn only(&self) -> Result<&'t [u8], Refusal> {
        match (self.command.container, self.args) {
            (None, [_, only]) | (Some(_), [_, _, only]) => Ok(only),
            _ => Err(Refusal::Arity),
        }
    }

    /// Redis's error for a subcommand with invalid arguments.
    pub(crate) fn subcommand_syntax(&self) -> Refusal {
        let container = self.command.container.unwrap_or(self.command.name).to_ascii_uppercase();
        let before = "ERR unknown subcommand or wrong number of arguments for '";
        Refusal::quoting(before, self.args[1], &format!("'. Try {container} HELP."))
    }

    /// Answers `OK`.
    pub(crate) fn ok(&mut self) -> Result<Step, Refusal> {
        self.writer.ok();
        Ok(Step::Reply)
    }
}

pub(crate) fn parse_integer(text: &[u8]) -> Result<i64, Refusal> {
    resp::parse_integer(text).ok_or(Refusal::NotAnInteger)
}

/// Parses a non-negative count.
pub(crate) fn parse_count(text: &[u8]) -> Result<u64, Refusal> {
    let refusal = Refusal::text("ERR value is out of range, must be positive");
    let count = resp::parse_integer(text).and_then(|count| u64::try_from(count).ok());
    count.ok_or(refusal)
}

/// The limit on random picks with repetition, which are all made in one turn.
const REPEATED_COUNT_MAX: u64 = 65_536;

/// Parses the count of `SRANDMEMBER` and similar commands; a negative one allows repeats. Values
/// below `least` are out of range.
pub(crate) fn parse_amount(text: &[u8], least: i64) -> Result<Amount, Refusal> {
    let count = parse_integer(text)?;
    if count < least {
        let greatest = least.checked_neg().unwrap_or(i64::MAX);
        let text = format!("ERR value is out of range, value must between {least} and {greatest}");
        return Err(Refusal::owned(text));
    }
    let size = count.unsigned_abs();
    match count < 0 {
        true if size > REPEATED_COUNT_MAX => {
            let text = "ERR value is out of range, at most 65536 elements may repeat";
            Err(Refusal::text(text))
        }
        true => Ok(Amount::Repeated(size)),
        false => Ok(Amount::Distinct(size)),
    }
}

/// Parses a float as `SORT` and score ranges do: leading spaces are allowed, and empty means 0.
pub(crate) fn parse_float_leniently(text: &[u8], parse: fn(&[u8]) -> Option<f64>) -> Option<f64> {
    if text.is_empty() { Some(0.0) } else { parse(text.trim_ascii_start()) }
}

pub(crate) type KeysAndRest<'a> = (&'a [&'a [u8]], &'a [&'a [u8]]);

/// Parses `numkeys` and splits the keys from the remaining arguments. The three errors are for a
/// count that is not a number, is below 1, or exceeds the arguments.
pub(crate) fn counted_keys<'a>(
    args: &'a [&'a [u8]],
    [odd, least, most]: [Refusal; 3],
) -> Result<KeysAndRest<'a>, Refusal> {
    let (count, rest) = args.split_first().ok_or(Refusal::Arity)?;
    let count = resp::parse_integer(count).ok_or(odd)?;
    let count = usize::try_from(count).ok().filter(|count| *count > 0);
    rest.split_at_checked(count.ok_or(least)?).ok_or(most)
}

/// Whether an argument equals a keyword, ignoring case.
pub(crate) fn is_word(text: &[u8], word: &str) -> bool {
    text.eq_ignore_ascii_case(word.as_bytes())
}

/// Copies arguments without duplicates, so that the node counts each one once.
pub(crate) fn distinct(args: &[&[u8]]) -> Vec<Vec<u8>> {
    distinct_slices(args).map(<[u8]>::to_vec).collect()
}

/// Drops repeated arguments and keeps the order of the others.
pub(crate) fn distinct_slices<'a>(args: &[&'a [u8]]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let mut sorted: SmallVec<[(&[u8], usize); 4]> = args.iter().copied().zip(0..).collect();
    sorted.sort_unstable();
    sorted.dedup_by_key(|(arg, _)| *arg);
    sorted.sort_unstable_by_key(|(_, index)| *index);
    sorted.into_iter().map(|(arg, _)| arg)
}

/// A name and its value.
pub(crate) type Pair<'a> = (&'a [u8], &'a [u8]);

/// A pair with its original index.
type Numbered<'a> = ([&'a [u8]; 2], usize);

/// Parses alternating names and values. For a repeated name, the last value wins.
pub(crate) fn pairs<'a>(args: &[&'a [u8]]) -> Result<Vec<Pair<'a>>, Refusal> {
    let (chunks, []) = args.as_chunks::<2>() else {
        return Err(Refusal::Arity);
    };
    let mut sorted: SmallVec<[Numbered<'_>; 4]> = chunks.iter().copied().zip(0..).collect();
    sorted.sort_unstable_by_key(|([name, _], index)| (*name, Reverse(*index)));
    sorted.dedup_by_key(|([name, _], _)| *name);
    sorted.sort_unstable_by_key(|(_, index)| *index);
    Ok(sorted.into_iter().map(|([name, value], _)| (name, value)).collect())
}
