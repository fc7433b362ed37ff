//! Parses and starts the commands that clients have sent.
//!
//! Clients with input wait in one queue for the next turn. This allows prefetching the rows of many
//! clients at once. Reading, executing and sending in separate phases also keeps less code hot at a
//! time.

use std::rc::Rc;

use node::Micros;
use resp::{Limits, Parsed, Parser};
use smallvec::SmallVec;

use super::Clients;
use super::connection::Client;
use super::state::{Incoming, PREFETCH_COUNT, Started, Unparsed};
use crate::clock;

/// The bounds of the input buffer pool: the number of buffers, and the size of each.
const INPUTS_COUNT_MAX: usize = 64;
const INPUT_SIZE_MAX: usize = 64 * 1024;

/// Client input that has not been consumed yet.
#[derive(Debug)]
pub(super) struct Input {
    parser: Parser,
    pub(super) input: Vec<u8>,
}

impl Input {
    pub(super) fn new(request_size_max: usize) -> Self {
        let limits = Limits {
            bulk_size_max: request_size_max,
            command_size_max: request_size_max,
            ..Limits::default()
        };
        Self { parser: Parser::new(limits), input: Vec::new() }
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
            self.input_arrived.notify_one();
        }
        queue.push(Rc::clone(client));
    }

    pub(crate) fn has_input(&self) -> bool {
        !self.queue.borrow().is_empty()
    }

    /// Waits until a client has sent something.
    pub(crate) async fn input_arrived(&self) {
        while !self.has_input() {
            self.input_arrived.notified().await;
        }
    }

    /// Runs the commands of queued clients until the deadline. The remaining clients come first in
    /// the next turn.
    pub(crate) fn take_commands(&self, until: Micros) {
        let mut queue = self.queue.take();
        let mut taken_count = 0;
        for clients in queue.chunks(PREFETCH_COUNT) {
            self.prefetch(clients);
            clients.iter().for_each(|client| self.take_queued(client));
            taken_count += clients.len();
            if clock::steady() >= until {
                break;
            }
        }
        let mut later = queue.split_off(taken_count);
        if !queue.is_empty() {
            self.deliver();
        }
        queue.iter().for_each(|client| client.flush());
        if !later.is_empty() {
            let mut queue = self.queue.borrow_mut();
            later.append(&mut queue);
            *queue = later;
            self.input_arrived.notify_one();
        }
    }

    /// Runs the commands of a client if it is queued.
    pub(super) fn take_queued(&self, client: &Rc<Client>) {
        if client.is_queued.replace(false) {
            client.take_commands(self);
            client.track_blocking(self);
        }
    }

    /// Gives a client an input buffer from the pool, if it has none.
    pub(super) fn lend_input(&self, input: &mut Vec<u8>) {
        if input.capacity() == 0 {
            *input = self.inputs.borrow_mut().pop().unwrap_or_default();
        }
    }

    /// Returns an empty input buffer to the pool, so that idle clients hold no memory.
    pub(super) fn return_input(&self, input: &mut Vec<u8>) {
        if !input.is_empty() {
            return;
        }
        let (input, mut pool) = (std::mem::take(input), self.inputs.borrow_mut());
        if pool.len() < INPUTS_COUNT_MAX && (1..=INPUT_SIZE_MAX).contains(&input.capacity()) {
            pool.push(input);
        }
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
            Some(redis::prefetch_target((*keyspace)?, resp::peek_commands(&arrived.input).next()?))
        });
        self.shared.node.borrow().prefetch_items(items);
    }
}

impl Client {
    /// Starts every complete command in the input buffer, until a limit is reached.
    pub(super) fn take_commands(self: &Rc<Self>, clients: &Clients) {
        let Input { parser, input } = &mut *self.arrived.borrow_mut();
        let state = &mut *self.state.borrow_mut();
        if state.replies.blocked().is_none() {
            state.end_wait(clients);
        }
        let (now, mut arrived) = (clients.shared.now(), clock::steady());
        parser.set_trust(state.trust());
        let mut position = 0;
        let was_paused = state.paused_until.take().is_some();
        state.unparsed = Unparsed::NoRoom;
        let mut count = 0_usize;
        while state.may_take() {
            if count.is_multiple_of(PREFETCH_COUNT) {
                state.prefetch(clients, &input[position..]);
            }
            count += 1;
            match parser.parse(&input[position..]) {
                Ok(Parsed::Command { command, consumed }) => {
                    let args: SmallVec<[&[u8]; 8]> = command.iter().collect();
                    let has_more = position + consumed < input.len();
                    let (client, at) = (self, &mut arrived);
                    match state.take(&mut Incoming {
                        clients,
                        client,
                        args: &args,
                        has_more,
                        now,
                        at,
                    }) {
                        Started::Now => {}
                        // A command without calls is answered after the commands before it.
                        Started::Calls(_, calls) if calls.is_empty() => {}
                        Started::Calls(ticket, calls) => clients.ask(self, ticket, calls, arrived),
                        Started::SlowRequest(query) => self.spawn_slow_request(clients, query),
                        Started::Later => {
                            state.unparsed = Unparsed::Deferred;
                            break;
                        }
                        Started::Paused(until) => {
                            state.paused_until = Some(until);
                            state.unparsed = Unparsed::Deferred;
                            break;
                        }
                    }
                    position += consumed;
                }
                Ok(Parsed::Incomplete { consumed, .. }) => {
                    position += consumed;
                    state.unparsed = Unparsed::Nothing;
                    state.is_closing |= state.has_ended;
                    break;
                }
                Err(error) => {
                    state.refuse(error);
                }
            }
        }
        input.drain(..position);
        clients.shared.inbox.note_read(position);
        clients.return_input(input);
        match (was_paused, state.paused_until.is_some()) {
            (false, true) => clients.hub.wait(self.id, &[], now.time),
            (true, false) => clients.hub.stop_waiting(self.id),
            _ => {}
        }
    }
}
