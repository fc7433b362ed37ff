//! The transaction state of a session.

use std::cell::RefCell;
use std::rc::Rc;

use api::Check;
use codec::Reader;

use crate::args::{Words, put_words, read_words};
use crate::client_info::ClientInfo;
use crate::command::{Command, Flag};
use crate::memory::Charge;
use crate::refusal::Refusal;
use crate::reply::{integer, unexpected_outcome};

/// The most commands in one transaction.
const COMMANDS_MAX: usize = 1 << 16;

/// The most bytes of arguments in one transaction.
const SIZE_MAX: usize = 64 * 1024 * 1024;

/// The most bytes that the length of an argument takes in the queue.
const LENGTH_SIZE_MAX: usize = 4;

/// Commands without the write flag that `CLIENT PAUSE WRITE` also pauses.
const MAY_REPLICATE: [&str; 6] = ["publish", "spublish", "pfcount", "eval", "evalsha", "fcall"];

/// A connection's queued commands and watched keys.
#[derive(Debug)]
pub(crate) struct Transaction {
    info: Rc<ClientInfo>,
    queue: Option<Queue>,
    watched: Rc<RefCell<Vec<Check>>>,
    watched_charge: Option<Charge>,
}

/// The commands of a transaction.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Each has a buffer of its own: one for all would grow to twice what is charged.
    commands: Vec<(&'static Command, Vec<u8>)>,
    size: usize,
    pub(crate) charge: Charge,
    pub(crate) may_write: bool,
    /// One of them may add data.
    pub(crate) needs_room: bool,
    /// A command was rejected, so `EXEC` will abort.
    has_failed: bool,
}

impl Queue {
    pub(crate) const fn count(&self) -> usize {
        self.commands.len()
    }

    pub(crate) fn commands(&self) -> impl Iterator<Item = (&'static Command, Words<'_>)> {
        self.commands.iter().map(|(command, words)| {
            (*command, read_words(&mut Reader::new(words)).expect("they were written here"))
        })
    }
}

impl Transaction {
    pub(super) fn new(info: Rc<ClientInfo>) -> Self {
        Self { info, queue: None, watched: Rc::default(), watched_charge: None }
    }

    /// Starts queueing commands.
    pub(crate) fn open(&mut self) {
        self.queue =
            Some(Queue { charge: self.info.account.borrow().charge(), ..Queue::default() });
        self.info.multi.set(0);
    }

    /// Queues a command, unless the transaction would grow too large.
    pub(crate) fn push(
        &mut self,
        command: &'static Command,
        args: &[&[u8]],
    ) -> Result<(), Refusal> {
        let Some(queue) = &mut self.queue else { return Err(unexpected_outcome()) };
        let size = args.iter().map(|arg| arg.len()).sum::<usize>();
        queue.size += size;
        if queue.commands.len() >= COMMANDS_MAX || queue.size > SIZE_MAX {
            return Err(Refusal::text("ERR the transaction is too large"));
        }
        queue.charge.grow(command.memory_size(args))?;
        queue.may_write |= may_write(command);
        queue.needs_room |= command.flags.contains(&Flag::DenyOom);
        let mut words = Vec::with_capacity(size + LENGTH_SIZE_MAX * (args.len() + 1));
        put_words(&mut words, args);
        queue.commands.push((command, words));
        self.info.multi.set(integer(queue.commands.len()));
        Ok(())
    }

    /// Ends the transaction for `EXEC`, and returns the commands to run.
    pub(crate) fn take_queue(&mut self) -> Result<Queue, Refusal> {
        let queue = self.queue.take().ok_or(Refusal::text("ERR EXEC without MULTI"))?;
        self.end();
        if queue.has_failed {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return Err(Refusal::text(text));
        }
        Ok(queue)
    }

    pub(crate) fn unwatch(&mut self) {
        // A `WATCH` that is still in flight keeps the old list, which is no longer read.
        self.watched = Rc::default();
        self.watched_charge = None;
    }

    /// Charges keys that are about to be watched.
    pub(crate) fn charge_watched(&mut self, keys: &[&[u8]]) -> Result<(), Refusal> {
        let charge = self.watched_charge.get_or_insert_with(|| self.info.account.borrow().charge());
        // A connection may watch the same keys again and again.
        let watched = self.watched.borrow();
        let all = watched.iter().map(|check| &check.key[..]).chain(keys.iter().copied());
        Ok(charge.resize(all.map(|key| size_of::<Check>() + key.len()).sum())?)
    }

    /// The watched keys. `WATCH` adds to them when its calls complete.
    pub(crate) fn watched(&self) -> Rc<RefCell<Vec<Check>>> {
        Rc::clone(&self.watched)
    }

    pub(crate) fn is_watching(&self) -> bool {
        !self.watched.borrow().is_empty()
    }

    /// Whether the connection is inside `MULTI`.
    pub(crate) const fn is_open(&self) -> bool {
        self.queue.is_some()
    }

    /// Whether `command` may write, or is an `EXEC` of a command that may.
    pub(crate) fn would_write(&self, command: &Command) -> bool {
        may_write(command)
            || command.name == "exec" && self.queue.as_ref().is_some_and(|queue| queue.may_write)
    }

    /// Makes `EXEC` abort, because a command could not be queued.
    pub(crate) fn mark_failed(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.has_failed = true;
        }
    }

    /// Discards the queue and the watched keys.
    pub(crate) fn end(&mut self) {
        self.queue = None;
        self.info.multi.set(-1);
        self.unwatch();
    }
}

fn may_write(command: &Command) -> bool {
    command.flags.contains(&Flag::Write) || MAY_REPLICATE.contains(&command.name)
}
