//! Parses and starts the commands that clients have sent.
//!
//! Clients with input wait in one queue for the next turn. This allows prefetching the rows of many
//! clients at once. Reading, executing and sending in separate phases also keeps less code hot at a
//! time.

use std::rc::Rc;

use node::Micros;
use redis::{Account, Charge, Now, OverBudget, Work};
use resp::{Limits, Parsed, Parser};
use smallvec::SmallVec;

use super::Clients;
use super::connection::Client;
use super::state::{Incoming, PREFETCH_COUNT, Started, State, Unparsed};
use crate::turns::slice::{FEW_COUNT, Slice};

/// The bounds of the input buffer pool: the number of buffers, and the size of each.
const INPUTS_COUNT_MAX: usize = 64;
const INPUT_SIZE_MAX: usize = 64 * 1024;

/// The space for one read, after a login and before it.
const READ_SIZE: usize = 16 * 1024;
const ANONYMOUS_READ_SIZE: usize = 2 * 1024;

/// Commands that run outside of turns are queued instead once this much was done since the last.
const BETWEEN_TURNS_WORK: u64 = 4 * Work::PHASE;

/// Client input that has not been consumed yet.
#[derive(Debug)]
pub(super) struct Input {
    parser: Parser,
    pub(super) input: Vec<u8>,
    /// How many bytes of `input` were consumed.
    start: usize,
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
    fn consume(&mut self, count: usize, needs_more: bool) {
        self.start += count;
        if needs_more || self.start >= self.unread().len() {
            self.input.drain(..std::mem::take(&mut self.start));
        }
    }

    /// Makes space for one read, if the connection's budget allows it.
    pub(super) fn reserve(&mut self, clients: &Clients, is_known: bool) -> Result<(), OverBudget> {
        if self.input.capacity() == 0 && is_known {
            self.input = clients.inputs.borrow_mut().pop().unwrap_or_default();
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
    pub(super) fn release(&mut self, clients: &Clients) {
        if self.input.is_empty() {
            let (input, mut pool) = (std::mem::take(&mut self.input), clients.inputs.borrow_mut());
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

impl Clients {
    /// Queues a client, so that its commands run in the next turn.
    pub(super) fn queue(&self, client: &Rc<Client>) {
        if client.is_queued.replace(true) {
            return;
        }
        let mut queue = self.queue.borrow_mut();
        if queue.is_empty() {
            self.shared.inbox.arrived.notify();
        }
        queue.push(Rc::clone(client));
    }

    /// Whether commands or published messages wait for a turn.
    pub(crate) fn has_input(&self) -> bool {
        !self.queue.borrow().is_empty() || self.hub.has_undelivered()
    }

    /// Runs the commands of queued clients for one slice. The remaining clients come first in the
    /// next turn, but those of a user whose commands are slow go behind the others.
    pub(crate) fn take_commands(&self) {
        self.hub.begin_turn();
        let slice = self.slice(Work::PHASE);
        let mut queue = self.queue.take();
        let mut taken_count = 0;
        for (index, client) in queue.iter().enumerate() {
            if index.is_multiple_of(PREFETCH_COUNT) {
                self.prefetch(&queue[index..queue.len().min(index + PREFETCH_COUNT)]);
            }
            taken_count += 1;
            if self.take_queued(client).is_some_and(|now| slice.is_over_at(now)) {
                break;
            }
        }
        self.between_turns.set(self.work().share(BETWEEN_TURNS_WORK));
        let mut later = queue.split_off(taken_count);
        let were_slow = taken_count < FEW_COUNT && !later.is_empty();
        let slow_user = queue.last().filter(|_| were_slow).map(|client| client.account.user());
        self.deliver();
        queue.iter().for_each(|client| client.flush());
        if !later.is_empty() {
            let mut queue = self.queue.borrow_mut();
            later.append(&mut queue);
            if let Some(user) = slow_user {
                later.sort_by_cached_key(|client| client.account.user() == user);
            }
            *queue = later;
            self.shared.inbox.arrived.notify();
        }
    }

    /// Runs the commands of a client if it is queued; returns when the last one ended.
    pub(super) fn take_queued(&self, client: &Rc<Client>) -> Option<Micros> {
        let now = client.is_queued.replace(false).then(|| client.take_commands(self))?;
        client.track_blocking(self);
        Some(now)
    }

    /// Runs the commands of a client that may go on, or queues it if a turn is due first.
    pub(super) fn resume(&self, client: &Rc<Client>) {
        if self.work().has_used(self.between_turns.get()) {
            return self.queue(client);
        }
        client.take_commands(self);
        client.track_blocking(self);
        self.deliver();
    }

    /// Prefetches the row for the next command of each client.
    fn prefetch(&self, clients: &[Rc<Client>]) {
        if clients.len() < 2 {
            return;
        }
        let arrived: SmallVec<[_; PREFETCH_COUNT]> = clients
            .iter()
            .map(|client| (client.state.borrow().prefetched_in(), client.arrived.borrow()))
            .collect();
        let items = arrived.iter().filter_map(|(keyspace, arrived)| {
            let command = resp::peek_commands(arrived.unread()).next();
            Some(redis::prefetch_target((*keyspace)?, command?))
        });
        self.shared.node.borrow().prefetch_items(items);
    }
}

impl Client {
    /// Starts the complete commands in the input buffer, until a limit is reached or one slice is
    /// over. Returns when the last one ended.
    pub(super) fn take_commands(self: &Rc<Self>, clients: &Clients) -> Micros {
        let arrived = &mut *self.arrived.borrow_mut();
        let state = &mut *self.state.borrow_mut();
        if state.replies.blocked().is_none() {
            state.end_wait(clients);
        }
        let (now, mut at) = (clients.shared.now(), clients.shared.platform.steady());
        let slice = clients.slice_at(Work::PHASE, at);
        if let Some((ticket, calls)) = state.settle(slice) {
            clients.ask(self, ticket, calls, at);
        }
        let was_paused = state.paused_until.take().is_some();
        let consumed = self.start_commands(clients, (state, arrived), (now, slice), &mut at);
        arrived.consume(consumed, state.unparsed == Unparsed::Nothing);
        clients.shared.inbox.note_read(consumed);
        arrived.release(clients);
        match (was_paused, state.paused_until.is_some()) {
            (false, true) => clients.hub.wait(self.id, &[], now.time),
            (true, false) => clients.hub.stop_waiting(self.id),
            _ => {}
        }
        at
    }

    /// Returns how many bytes of the input were consumed, and advances `at` to the time then.
    fn start_commands(
        self: &Rc<Self>,
        clients: &Clients,
        (state, Input { parser, input, start, .. }): (&mut State, &mut Input),
        (now, slice): (Now, Slice<'_>),
        at: &mut Micros,
    ) -> usize {
        let input = &input[*start..];
        parser.set_trust(state.trust());
        state.unparsed = Unparsed::NoRoom;
        let (mut position, mut count) = (0, 0_usize);
        while state.may_take() && (position == input.len() || !slice.is_over_at(*at)) {
            if count.is_multiple_of(PREFETCH_COUNT) {
                state.prefetch(clients, &input[position..]);
            }
            count += 1;
            let (command, consumed) = match parser.parse(&input[position..]) {
                Ok(Parsed::Command { command, consumed }) => (command, consumed),
                Ok(Parsed::Incomplete { consumed, .. }) => {
                    state.unparsed = Unparsed::Nothing;
                    state.is_closing |= state.has_ended;
                    return position + consumed;
                }
                Err(error) => {
                    state.refuse(error);
                    break;
                }
            };
            let args: SmallVec<[&[u8]; 8]> = command.iter().collect();
            let has_more = position + consumed < input.len();
            let unsent_size = state.replies.unsent_size();
            let mut incoming =
                Incoming { clients, client: self, args: &args, has_more, now, slice, at };
            match state.take(&mut incoming) {
                Started::Now => {}
                Started::Calls(ticket, calls) => clients.ask(self, ticket, calls, *at),
                Started::SlowRequest(query) => {
                    if let Err(error) = self.spawn_slow_request(clients, (query, consumed)) {
                        state.has_slow_request = false;
                        state.refuse_input(error);
                    }
                }
                Started::Later => {
                    state.unparsed = Unparsed::Deferred;
                    break;
                }
                Started::Paused(until) => {
                    (state.paused_until, state.unparsed) = (Some(until), Unparsed::Deferred);
                    break;
                }
            }
            let written = state.replies.unsent_size().saturating_sub(unsent_size);
            clients.work().spend_step(consumed + written, args.len() as u64 / 2);
            position += consumed;
        }
        position
    }
}
