//! How long the commands of one connection take, for `SLOWLOG`, `LATENCY` and `INFO`.
//!
//! The driver has the clock and the connection: it says how long a command took. While a command is
//! open, the arguments that the slow log would show wait in one queue for each connection, so that
//! nothing is allocated for commands that are fast.

use std::rc::Rc;

use causality::Millis;

use crate::command::Command;
use crate::facts::Facts;
use crate::hub::ClientHub;
use crate::hub::timing::{put_note, read_note, shown};
use crate::turn::is_word;

/// A row of the command table.
#[derive(Clone, Copy, Debug)]
pub struct Named(pub(crate) &'static Command);

/// Times the commands of one connection.
#[derive(Clone, Debug)]
pub struct Meter {
    pub(crate) facts: Rc<Facts>,
    pub(crate) hub: Rc<ClientHub>,
}

/// Notes that were dropped are kept up to this size before the others move to their place.
const DROPPED_SIZE_MAX: usize = 4096;

/// What the slow log would show of the commands that are open, in order.
#[derive(Debug, Default)]
pub struct Notes {
    bytes: Vec<u8>,
    /// Where the first that is left begins.
    first: usize,
}

impl Meter {
    /// Returns the command that began last; nothing if there is none by its name.
    #[must_use]
    pub fn last(&self) -> Option<Named> {
        self.facts.command.get().map(Named)
    }

    /// Notes that a command was answered at once, and how many microseconds it took.
    pub fn answered(
        &self,
        command: Named,
        (micros, now): (u64, impl Fn() -> Millis),
        (args, reply): (&[&[u8]], &[u8]),
    ) {
        self.settled(command, (micros, now), reply, || shown(without_secrets(args)));
    }

    /// Notes that a command was answered whose note is the first.
    pub fn answered_later(
        &self,
        command: Named,
        (micros, now): (u64, impl Fn() -> Millis),
        (notes, size): (&mut Notes, usize),
        reply: &[u8],
    ) {
        self.settled(command, (micros, now), reply, || {
            // Of a command that has waited, only the name is left.
            let note = notes.bytes.get(notes.first..notes.first + size).filter(|_| size > 0);
            note.map_or_else(|| vec![command.0.name.into()], read_note)
        });
        notes.drop_first(size);
    }

    fn settled(
        &self,
        Named(command): Named,
        (micros, now): (u64, impl Fn() -> Millis),
        reply: &[u8],
        args: impl FnOnce() -> Vec<Vec<u8>>,
    ) {
        let is_slow = {
            let mut timing = self.hub.timing.borrow_mut();
            timing.answered(command, micros, &now, reply);
            timing.is_slow(micros)
        };
        if is_slow {
            self.hub.note_slow(&self.facts, micros, now(), args());
        }
    }
}

impl Notes {
    /// Keeps what the slow log would show of a command, behind the others; returns its size.
    pub fn put(&mut self, args: &[&[u8]]) -> usize {
        let before = self.bytes.len();
        put_note(without_secrets(args), &mut self.bytes);
        self.bytes.len() - before
    }

    /// Drops the first note, of so many bytes.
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

/// Says whether the arguments of a command may hold a password, or a proof of the cluster's secret.
pub(crate) fn has_secret(args: &[&[u8]]) -> bool {
    const PARAMETERS: &[&str] =
        &["masterauth", "requirepass", "tls-client-key-file-pass", "tls-key-file-pass"];
    let is_among = |arg: &[u8], words: &[&str]| words.iter().any(|word| is_word(arg, word));
    match args {
        [name, rest @ ..] if is_word(name, "config") => {
            rest.iter().any(|arg| is_among(arg, PARAMETERS))
        }
        [name, _, word, ..] if is_word(name, "starling") => is_word(word, "admit"),
        [name, ..] => is_among(name, &["auth", "hello", "acl"]),
        [] => false,
    }
}

fn without_secrets<'a>(args: &'a [&'a [u8]]) -> &'a [&'a [u8]] {
    if has_secret(args) { &args[..1] } else { args }
}
