//! How long the commands of one connection take, for `SLOWLOG`, `LATENCY` and `INFO`.
//!
//! The driver measures the durations. The slow log arguments of in-flight commands are kept in one
//! buffer per connection, so fast commands allocate nothing.

use std::rc::Rc;

use causality::Millis;

use crate::args::is_keyword;
use crate::client_info::{ClientInfo, Database};
use crate::command::{Command, Flag, Group};
use crate::hub::ClientHub;
use crate::hub::command_stats::{decode_slow_args, encode_slow_args, shown};
use crate::request_class::{Ending, RequestClass};

/// A row of the command table.
#[derive(Clone, Copy, Debug)]
pub struct CommandRow(pub(crate) &'static Command);

/// Times the commands of one connection.
#[derive(Clone, Debug)]
pub struct CommandTimer {
    pub(crate) info: Rc<ClientInfo>,
    pub(crate) hub: Rc<ClientHub>,
}

/// The buffer is compacted when its consumed prefix exceeds this size.
const DROPPED_SIZE_MAX: usize = 4096;

/// A queue of the truncated arguments of in-flight commands, for the slow log.
#[derive(Debug, Default)]
pub struct SlowLogArgs {
    bytes: Vec<u8>,
    /// The offset of the oldest entry.
    first: usize,
}

impl CommandRow {
    /// Returns whether the command has the flag `write`.
    #[must_use]
    #[inline]
    pub const fn is_write(self) -> bool {
        matches!(self.0.flags, [Flag::Write, ..])
    }

    /// Returns how the command has ended, by its reply.
    #[must_use]
    #[inline]
    pub fn ending(self, reply: &[u8]) -> Ending {
        match reply {
            // The pieces of a dump begin with any byte.
            [b'-', ..] if self.0.name != "sync" => Ending::of_error(reply),
            _ => Ending::Done,
        }
    }
}

impl CommandTimer {
    /// Returns the class of a command that begins now. Scripts and transactions count as writes.
    #[must_use]
    #[inline]
    pub fn class(&self, CommandRow(command): CommandRow) -> RequestClass {
        let usual =
            || self.hub.default_consistency.of(Database(self.info.database.get()).keyspace());
        let consistency = || self.info.consistency.get().unwrap_or_else(usual);
        let is_unit = || match command.group {
            Group::Scripting => command.container.is_none(),
            Group::Transactions => command.name == "exec",
            _ => false,
        };
        let level = match command.flags.first() {
            Some(Flag::Readonly) => Some(consistency().read),
            Some(Flag::Write) => Some(consistency().write),
            _ => is_unit().then(|| consistency().write),
        };
        RequestClass { group: Some(command.group), level }
    }

    /// Returns the most recently started command; `None` if its name was unknown.
    #[must_use]
    pub fn last(&self) -> Option<CommandRow> {
        self.info.command.get().map(CommandRow)
    }

    /// Records the duration of a command that was answered immediately.
    pub fn answered(
        &self,
        command: CommandRow,
        micros: u64,
        now: impl Fn() -> Millis,
        args: &[&[u8]],
        reply: &[u8],
    ) {
        self.record(command, micros, now, reply, || shown(without_secrets(args)));
    }

    /// The same for a plain command, which has no secrets, as its client has encoded it.
    pub fn answered_encoded(
        &self,
        command: CommandRow,
        micros: u64,
        now: impl Fn() -> Millis,
        encoded: &[u8],
        reply: &[u8],
    ) {
        self.record(command, micros, now, reply, || {
            let mut args = Vec::new();
            resp::split_command(encoded, |word| args.push(word));
            shown(&args)
        });
    }

    /// Records the duration of the oldest in-flight command, and drops its queue entry.
    pub fn answered_later(
        &self,
        command: CommandRow,
        micros: u64,
        now: impl Fn() -> Millis,
        (slow_log_args, size): (&mut SlowLogArgs, usize),
        reply: &[u8],
    ) {
        self.record(command, micros, now, reply, || {
            // A command that blocked has no entry any more, so only its name is logged.
            let entry = slow_log_args
                .bytes
                .get(slow_log_args.first..slow_log_args.first + size)
                .filter(|_| size > 0);
            entry.map_or_else(|| vec![command.0.name.into()], decode_slow_args)
        });
        slow_log_args.drop_first(size);
    }

    fn record(
        &self,
        CommandRow(command): CommandRow,
        micros: u64,
        now: impl Fn() -> Millis,
        reply: &[u8],
        args: impl FnOnce() -> Vec<Vec<u8>>,
    ) {
        let mut statistics = self.hub.statistics.borrow_mut();
        statistics.answered(command, micros, &now, reply);
        if statistics.is_slow(micros) {
            statistics.log_if_slow(micros, now(), args(), &self.info);
        }
    }
}

impl SlowLogArgs {
    /// Queues a command's truncated arguments; returns the size of the entry.
    pub fn put(&mut self, args: &[&[u8]]) -> usize {
        let before = self.bytes.len();
        encode_slow_args(without_secrets(args), &mut self.bytes);
        self.bytes.len() - before
    }

    /// Drops the oldest entry, which has `size` bytes.
    pub fn drop_first(&mut self, size: usize) {
        self.first += size;
        if self.first >= self.bytes.len() {
            self.first = 0;
            self.bytes.clear();
            self.bytes.shrink_to(DROPPED_SIZE_MAX);
        } else if self.first > DROPPED_SIZE_MAX {
            self.bytes.drain(..std::mem::take(&mut self.first));
        }
    }
}

/// Returns whether a command's arguments may contain a password or a proof of the cluster secret.
#[must_use]
pub fn has_secret(args: &[&[u8]]) -> bool {
    const PARAMETERS: &[&str] =
        &["masterauth", "requirepass", "tls-client-key-file-pass", "tls-key-file-pass"];
    let is_among = |arg: &[u8], words: &[&str]| words.iter().any(|word| is_keyword(arg, word));
    match args {
        [name, rest @ ..] if is_keyword(name, "config") => {
            rest.iter().any(|arg| is_among(arg, PARAMETERS))
        }
        [name, _, word, ..] if is_keyword(name, "starling") => is_keyword(word, "admit"),
        [name, ..] => is_among(name, &["auth", "hello", "acl"]),
        [] => false,
    }
}

fn without_secrets<'a>(args: &'a [&'a [u8]]) -> &'a [&'a [u8]] {
    if has_secret(args) { &args[..1] } else { args }
}
