//! `COPY`, `RENAME`, `RENAMENX`, `MOVE`.
//!
//! The source is read in one round and the target written in the next. Within a shard, that batch
//! also deletes the source. Across shards, the source is deleted afterwards if it is unchanged;
//! otherwise the rename is retried.

use api::{Batch, KEYSPACE_COUNT, Operation, Outcome};

use super::keys::row;
use crate::Step;
use crate::args::{is_word, parse_integer};
use crate::command::{Command, GROW, WRITE, WRITE_FAST};
use crate::continuation::{Next, Then, misfit};
use crate::keyspec::Keys;
use crate::refusal::Refusal;
use crate::reply::write_failure;
use crate::request::Turn;
use crate::session::Database;
use crate::slot::shard_of;
use crate::whole_value::{Held, Spot};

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
enum Told {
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
    Stays,
    Goes,
}

/// Whether an existing target is overwritten.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Replaced,
    Kept,
}

/// A copy or rename in progress.
struct Way {
    from: Spot,
    to: Spot,
    source: Source,
    target: Target,
    told: Told,
    shard_count: u16,
    tries: u32,
}

fn copy(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, from, to, words @ ..] = turn.args else {
        return Err(Refusal::Arity);
    };
    let mut words = words;
    let (mut database, mut target) = (turn.session.database, Target::Kept);
    while let [word, rest @ ..] = words {
        words = match rest {
            [number, rest @ ..] if is_word(word, "db") => {
                database = parse_database(number)?;
                rest
            }
            rest if is_word(word, "replace") => {
                target = Target::Replaced;
                rest
            }
            _ => return Err(Refusal::Syntax),
        };
    }
    if from == to && database == turn.session.database {
        return Err(Refusal::text("ERR source and destination objects are the same"));
    }
    start(turn, from, (database, to), (Source::Stays, target, Told::Count))
}

fn rename(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, from, to] = turn.args else {
        return Err(Refusal::Arity);
    };
    let to = (turn.session.database, *to);
    start(turn, from, to, (Source::Goes, Target::Replaced, Told::Ok))
}

fn renamenx(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, from, to] = turn.args else {
        return Err(Refusal::Arity);
    };
    let to = (turn.session.database, *to);
    start(turn, from, to, (Source::Goes, Target::Kept, Told::CountOfKey))
}

fn move_key(turn: &mut Turn<'_, '_>) -> Result<Step, Refusal> {
    let [_, key, number] = turn.args else {
        return Err(Refusal::Arity);
    };
    let database = parse_database(number)?;
    if database == turn.session.database {
        return Err(Refusal::text("ERR source and destination objects are the same"));
    }
    start(turn, key, (database, key), (Source::Goes, Target::Kept, Told::Count))
}

fn parse_database(number: &[u8]) -> Result<Database, Refusal> {
    let number = u32::try_from(parse_integer(number)?).ok();
    let number = number.filter(|number| *number < KEYSPACE_COUNT);
    number.map(Database).ok_or(Refusal::text("ERR DB index is out of range"))
}

fn start(
    turn: &Turn<'_, '_>,
    from: &[u8],
    (database, to): (Database, &[u8]),
    (source, target, told): (Source, Target, Told),
) -> Result<Step, Refusal> {
    let from = Spot { keyspace: turn.session.database.keyspace(), key: from.to_vec() };
    let to = Spot { keyspace: database.keyspace(), key: to.to_vec() };
    let shard_count = turn.view.shard_count;
    turn.go_on(Way { from, to, source, target, told, shard_count, tries: 0 }.look()?)
}

impl Way {
    /// Reads the source.
    fn look(mut self) -> Result<Next, Refusal> {
        self.tries += 1;
        if self.tries > TRIES_MAX {
            return Err(Refusal::text("BUSY others keep writing to the key; try again"));
        }
        let asked = vec![(self.from.key.clone(), self.from.look())];
        let then = Then::go(move |outcomes, writer| {
            let [outcome] = outcomes else { return Err(misfit()) };
            match Held::read(outcome) {
                Ok(None) => {
                    if self.told != Told::Count {
                        return Err(Refusal::text("ERR no such key"));
                    }
                    writer.integer(0);
                    Ok(Next::Answered)
                }
                Ok(Some(_)) if self.from == self.to => {
                    self.tell(false, writer);
                    Ok(Next::Answered)
                }
                Ok(Some(held)) => Ok(self.write(held)),
                Err(error) => {
                    write_failure(&error, writer);
                    Ok(Next::Answered)
                }
            }
        });
        Ok(Next::Ask(asked, then))
    }

    /// Writes the target, and removes the source with it where one batch can do both.
    fn write(self, held: Held) -> Next {
        let is_kept = self.target == Target::Kept;
        let mut checks: Vec<_> = is_kept.then(|| self.to.check(0)).into_iter().collect();
        let mut parts = self.to.write(held.content, held.expiry);
        let goes = self.source == Source::Goes;
        // A batch continues after a failed part, and a write to a long key may fail.
        let is_short = self.to.key.len() <= api::SHORT_KEY_SIZE_MAX;
        let is_together = goes && is_short && self.shard(&self.from) == self.shard(&self.to);
        if is_together {
            checks.push(self.from.check(held.version));
            parts.push(self.from.part(Operation::Delete));
        }
        let asked =
            (self.to.key.clone(), Operation::Batch(Batch { checks, parts, idempotency_key: None }));
        let then = Then::go(move |outcomes, writer| match outcomes {
            [Outcome::Nothing] if is_kept && is_together => self.look_at_target(),
            [Outcome::Nothing] if is_kept => {
                self.tell(false, writer);
                Ok(Next::Answered)
            }
            [Outcome::Nothing] => self.look(),
            [Outcome::Batch(done)] => {
                if let Some(error) = first_failure(done) {
                    write_failure(error, writer);
                } else if goes && !is_together {
                    return Ok(self.remove(held.version));
                } else {
                    self.tell(true, writer);
                }
                Ok(Next::Answered)
            }
            _ => Err(misfit()),
        });
        Next::Ask(vec![asked], then)
    }

    /// Finds out whether the check on the source or on the target failed.
    fn look_at_target(self) -> Result<Next, Refusal> {
        let asked = Batch::of(vec![self.to.part(Operation::Exists)]);
        let asked = vec![(self.to.key.clone(), Operation::Batch(asked))];
        let then = Then::go(move |outcomes, writer| match outcomes {
            [Outcome::Batch(found)] if found.as_slice() == [Outcome::Integer(0)] => self.look(),
            _ => {
                self.tell(false, writer);
                Ok(Next::Answered)
            }
        });
        Ok(Next::Ask(asked, then))
    }

    /// Deletes the source in a separate batch, if it is unchanged.
    fn remove(self, version: i64) -> Next {
        let (checks, parts) =
            (vec![self.from.check(version)], vec![self.from.part(Operation::Delete)]);
        let asked = (
            self.from.key.clone(),
            Operation::Batch(Batch { checks, parts, idempotency_key: None }),
        );
        let then = Then::go(move |outcomes, writer| match outcomes {
            // This command wrote the target, so the retry may overwrite it.
            [Outcome::Nothing] => Self { target: Target::Replaced, ..self }.look(),
            _ => {
                self.tell(true, writer);
                Ok(Next::Answered)
            }
        });
        Next::Ask(vec![asked], then)
    }

    fn shard(&self, spot: &Spot) -> u16 {
        shard_of(&spot.key, self.shard_count)
    }

    fn tell(&self, is_done: bool, writer: &mut resp::Writer<'_>) {
        match self.told {
            Told::Ok => writer.ok(),
            Told::Count | Told::CountOfKey => writer.integer(i64::from(is_done)),
        }
    }
}

pub(crate) fn first_failure(outcomes: &[Outcome]) -> Option<&api::CallError> {
    outcomes.iter().find_map(|outcome| match outcome {
        Outcome::Failed(error) => Some(error),
        _ => None,
    })
}
