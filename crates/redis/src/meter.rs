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

/// Commands whose arguments hold passwords.
const SECRET: [&[u8]; 3] = [b"auth", b"hello", b"acl"];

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
        self.settled(command, (micros, now), reply, || shown(args));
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
            notes.bytes.get(notes.first..notes.first + size).map_or_else(Vec::new, read_note)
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
        let is_secret = args
            .first()
            .is_some_and(|name| SECRET.iter().any(|one| name.eq_ignore_ascii_case(one)));
        put_note(if is_secret { &args[..1] } else { args }, &mut self.bytes);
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
