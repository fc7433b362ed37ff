//! `COPY`, `RENAME`, `RENAMENX`, `MOVE`.
//!
//! The source is read in one round and the target written in the next. Within a shard, that batch
//! also deletes the source. Across shards, the source is deleted afterwards if it is unchanged;
//! otherwise the rename is retried.

use api::{Batch, KEYSPACE_COUNT, Operation, Outcome};

use crate::Step;
use crate::args::{is_keyword, parse_integer};
use crate::command::{Command, GROW, WRITE, WRITE_FAST, row};
use crate::continuation::{Next, Then, unexpected_outcome};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::write_failure;
use crate::request::Request;
use crate::session::Database;
use crate::slot::shard_of;
use crate::whole_value::{KeyRef, StoredValue};

/// The limit on attempts when concurrent writes change the source.
const TRIES_MAX: u32 = 8;

pub(crate) const COMMANDS: &[Command] = &[
    row("copy", -3, "6.2.0", "Copy a key")
        .flags(GROW)
        .key(&["RO", "access"])
        .keys(Keys::one(2, &["OW", "update"]))
        .run(copy),
    row("rename", 3, "1.0.0", "Rename a key")
        .flags(WRITE)
        .key(&["RW", "access", "delete"])
        .keys(Keys::one(2, &["OW", "update"]))
        .run(rename),
    row("renamenx", 3, "1.0.0", "Rename a key, only if the new key does not exist")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "delete"])
        .keys(Keys::one(2, &["OW", "insert"]))
        .run(renamenx),
    row("move", 3, "1.0.0", "Move a key to another database")
        .flags(WRITE_FAST)
        .key(&["RW", "access", "update"])
        .run(move_key),
];

/// The reply of the command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReplyKind {
    /// `OK`, or an error if the source is missing.
    Ok,
    /// 1 or 0.
    Count,
    /// 1 or 0, or an error if the source is missing.
    CountOfKey,
}

/// Whether the source is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Kept,
    Deleted,
}

/// Whether an existing target is overwritten.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Replaced,
    Kept,
}

/// A copy or rename in progress.
struct Transfer {
    from: KeyRef,
    to: KeyRef,
    source: Source,
    target: Target,
    reply_kind: ReplyKind,
    shard_count: u16,
    tries: u32,
}

fn copy(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([from, to], args) = request.split_args();
    let mut args = args;
    let (mut database, mut target) = (request.session.database(), Target::Kept);
    while let [word, rest @ ..] = args {
        args = match rest {
            [number, rest @ ..] if is_keyword(word, "db") => {
                database = parse_database(number)?;
                rest
            }
            rest if is_keyword(word, "replace") => {
                target = Target::Replaced;
                rest
            }
            _ => return Err(Refusal::Syntax),
        };
    }
    if from == to && database == request.session.database() {
        return Err(Refusal::text("ERR source and destination objects are the same"));
    }
    start(request, from, (database, to), (Source::Kept, target, ReplyKind::Count))
}

fn rename(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [from, to] = request.fixed_args();
    let to = (request.session.database(), to);
    start(request, from, to, (Source::Deleted, Target::Replaced, ReplyKind::Ok))
}

fn renamenx(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [from, to] = request.fixed_args();
    let to = (request.session.database(), to);
    start(request, from, to, (Source::Deleted, Target::Kept, ReplyKind::CountOfKey))
}

fn move_key(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [key, number] = request.fixed_args();
    let database = parse_database(number)?;
    if database == request.session.database() {
        return Err(Refusal::text("ERR source and destination objects are the same"));
    }
    start(request, key, (database, key), (Source::Deleted, Target::Kept, ReplyKind::Count))
}

fn parse_database(number: &[u8]) -> Result<Database, Refusal> {
    let number = u32::try_from(parse_integer(number)?).ok();
    let number = number.filter(|number| *number < KEYSPACE_COUNT);
    number.map(Database).ok_or(Refusal::text("ERR DB index is out of range"))
}

fn start(
    request: &Request<'_, '_>,
    from: &[u8],
    (database, to): (Database, &[u8]),
    (source, target, reply_kind): (Source, Target, ReplyKind),
) -> Result<Step, Refusal> {
    let from = KeyRef { keyspace: request.session.keyspace(), key: from.to_vec() };
    let to = KeyRef { keyspace: database.keyspace(), key: to.to_vec() };
    let shard_count = request.view.shard_count;
    request.start(
        Transfer { from, to, source, target, reply_kind, shard_count, tries: 0 }.read_source()?,
    )
}

impl Transfer {
    /// Reads the source.
    fn read_source(mut self) -> Result<Next, Refusal> {
        self.tries += 1;
        if self.tries > TRIES_MAX {
            return Err(Refusal::text("BUSY others keep writing to the key; try again"));
        }
        let operations = vec![(self.from.key.clone(), self.from.read_all())];
        let then = Then::next(move |outcomes, writer| {
            let [outcome] = outcomes else { return Err(unexpected_outcome()) };
            match StoredValue::read(outcome) {
                Ok(None) => {
                    if self.reply_kind != ReplyKind::Count {
                        return Err(Refusal::text("ERR no such key"));
                    }
                    writer.integer(0);
                    Ok(Next::Answered)
                }
                Ok(Some(_)) if self.from == self.to => {
                    self.write_reply(false, writer);
                    Ok(Next::Answered)
                }
                Ok(Some(held)) => Ok(self.write(held)),
                Err(error) => {
                    write_failure(&error, writer);
                    Ok(Next::Answered)
                }
            }
        });
        Ok(Next::Run(operations, then))
    }

    /// Writes the target, and removes the source with it where one batch can do both.
    fn write(self, held: StoredValue) -> Next {
        let is_kept = self.target == Target::Kept;
        let mut checks: Vec<_> = is_kept.then(|| self.to.check(0)).into_iter().collect();
        let mut parts = self.to.write(held.content, held.expiry);
        let deletes_source = self.source == Source::Deleted;
        let is_together = deletes_source && self.shard(&self.from) == self.shard(&self.to);
        if is_together {
            checks.push(self.from.check(held.version));
            parts.push(self.from.part(Operation::Delete));
        }
        let operations =
            (self.to.key.clone(), Operation::Batch(Batch { checks, parts, idempotency_key: None }));
        let then = Then::next(move |outcomes, writer| match outcomes {
            [Outcome::Nothing] if is_kept && is_together => self.read_target(),
            [Outcome::Nothing] if is_kept => {
                self.write_reply(false, writer);
                Ok(Next::Answered)
            }
            [Outcome::Nothing] => self.read_source(),
            [Outcome::Batch(done)] => {
                if let Some(error) = first_failure(done) {
                    write_failure(error, writer);
                } else if deletes_source && !is_together {
                    return Ok(self.remove(held.version));
                } else {
                    self.write_reply(true, writer);
                }
                Ok(Next::Answered)
            }
            _ => Err(unexpected_outcome()),
        });
        Next::Run(vec![operations], then)
    }

    /// Finds out whether the check on the source or on the target failed.
    fn read_target(self) -> Result<Next, Refusal> {
        let operations = Batch::of(vec![self.to.part(Operation::Exists)]);
        let operations = vec![(self.to.key.clone(), Operation::Batch(operations))];
        let then = Then::next(move |outcomes, writer| match outcomes {
            [Outcome::Batch(found)] if found.as_slice() == [Outcome::Integer(0)] => {
                self.read_source()
            }
            _ => {
                self.write_reply(false, writer);
                Ok(Next::Answered)
            }
        });
        Ok(Next::Run(operations, then))
    }

    /// Deletes the source in a separate batch, if it is unchanged.
    fn remove(self, version: i64) -> Next {
        let (checks, parts) =
            (vec![self.from.check(version)], vec![self.from.part(Operation::Delete)]);
        let operations = (
            self.from.key.clone(),
            Operation::Batch(Batch { checks, parts, idempotency_key: None }),
        );
        let then = Then::next(move |outcomes, writer| match outcomes {
            // This command wrote the target, so the retry may overwrite it.
            [Outcome::Nothing] => Self { target: Target::Replaced, ..self }.read_source(),
            [Outcome::Batch(done)] if let Some(error) = first_failure(done) => {
                write_failure(error, writer);
                Ok(Next::Answered)
            }
            _ => {
                self.write_reply(true, writer);
                Ok(Next::Answered)
            }
        });
        Next::Run(vec![operations], then)
    }

    fn shard(&self, key_ref: &KeyRef) -> u16 {
        shard_of(&key_ref.key, self.shard_count)
    }

    fn write_reply(&self, is_done: bool, writer: &mut resp::Writer<'_>) {
        match self.reply_kind {
            ReplyKind::Ok => writer.ok(),
            ReplyKind::Count | ReplyKind::CountOfKey => writer.integer(i64::from(is_done)),
        }
    }
}

pub(crate) fn first_failure(outcomes: &[Outcome]) -> Option<&api::CallError> {
    outcomes.iter().find_map(|outcome| match outcome {
        Outcome::Failed(error) => Some(error),
        _ => None,
    })
}
