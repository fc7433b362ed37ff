//! The bytes that a client has sent, charged to its budget.

use std::cell::RefCell;

use redis::{Account, Charge, OverBudget};
use resp::{Limits, Parser};

/// The bounds of the input buffer pool: the number of buffers, and the size of each.
const INPUTS_COUNT_MAX: usize = 64;
const INPUT_SIZE_MAX: usize = 64 * 1024;

/// The space for one read, after a login and before it.
const READ_SIZE: usize = 16 * 1024;
const ANONYMOUS_READ_SIZE: usize = 2 * 1024;

/// Buffers for reuse.
pub(super) type InputPool = RefCell<Vec<Vec<u8>>>;

/// Client input that has not been consumed yet.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) parser: Parser,
    pub(super) input: Vec<u8>,
    /// How many bytes of `input` were consumed.
    pub(super) start: usize,
    charge: Charge,
}

impl Input {
    pub(super) fn new(request_size_max: usize, account: &Account) -> Self {
        let limits = Limits {
            bulk_size_max: request_size_max,
            command_size_max: request_size_max,
            ..Limits::default()
        };
        Self { parser: Parser::new(limits), input: Vec::new(), start: 0, charge: account.charge() }
    }

    pub(super) fn unread(&self) -> &[u8] {
        &self.input[self.start..]
    }

    /// Drops bytes that were parsed. Moving the rest forward every time would be quadratic in a
    /// long pipeline.
    pub(super) fn consume(&mut self, count: usize, needs_more: bool) {
        self.start += count;
        if needs_more || self.start >= self.unread().len() {
            self.input.drain(..std::mem::take(&mut self.start));
        }
    }

    /// Puts commands that were consumed before the unread input. If the budget has no room for
    /// them any more, the next read finds that.
    pub(super) fn put_back(&mut self, commands: &[u8]) {
        let start = self.start.saturating_sub(commands.len());
        self.input.splice(start..self.start, commands.iter().copied());
        self.start = start;
        self.parser.restart();
        let _ = self.charge.resize(self.input.capacity() + self.parser.memory_size());
    }

    /// Makes space for one read, if the connection's budget allows it.
    pub(super) fn reserve(&mut self, pool: &InputPool, is_known: bool) -> Result<(), OverBudget> {
        if self.input.capacity() == 0 && is_known {
            self.input = pool.borrow_mut().pop().unwrap_or_default();
        }
        let (size, read_size) =
            (self.input.len(), if is_known { READ_SIZE } else { ANONYMOUS_READ_SIZE });
        let capacity = match self.input.capacity() {
            capacity if capacity - size >= read_size => capacity,
            _ => size + read_size.max(size / 2),
        };
        self.charge.resize(capacity + self.parser.memory_size())?;
        self.input.reserve_exact(capacity - size);
        Ok(())
    }

    /// Frees the space that is not used. An empty buffer returns to the pool, so that idle clients
    /// hold no memory.
    pub(super) fn release(&mut self, pool: &InputPool) {
        if self.input.is_empty() {
            let (input, mut pool) = (std::mem::take(&mut self.input), pool.borrow_mut());
            let is_usual = (READ_SIZE..=INPUT_SIZE_MAX).contains(&input.capacity());
            if is_usual && pool.len() < INPUTS_COUNT_MAX {
                pool.push(input);
            }
        } else if self.input.capacity() > INPUT_SIZE_MAX.max(4 * self.input.len()) {
            self.input.shrink_to_fit();
        }
        let size = self.input.capacity() + self.parser.memory_size();
        self.charge.shrink(self.charge.size().saturating_sub(size));
    }

    /// Drops all input of a connection that takes no more.
    pub(super) fn discard(&mut self) {
        (self.input, self.start, self.parser) = (Vec::new(), 0, Parser::new(Limits::default()));
        self.charge.shrink(self.charge.size());
    }
}
