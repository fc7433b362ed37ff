//! Parses and starts the commands that clients have sent.
//!
//! Clients with input wait in one queue for the next turn. This allows prefetching the rows of many
//! clients at once. Reading, executing and sending in separate phases also keeps less code hot at a
//! time.

use std::rc::Rc;

use node::{Micros, Outbox};
use redis::{PlainCommand, Work};
use resp::Parsed;
use smallvec::SmallVec;

use super::Clients;
use super::client::Client;
use super::in_place::BATCH_COUNT;
use super::input::Input;
use super::starting::{Incoming, Started};
use super::state::{State, Unparsed};

/// Commands that run outside of turns are queued instead once this much was done since the last.
const BETWEEN_TURNS_WORK: u64 = 4 * Work::PHASE;

impl Clients {
    /// Whether commands or published messages wait for a turn.
    pub(crate) fn has_input(&self) -> bool {
        !self.queue.borrow().is_empty() || self.hub.has_undelivered()
    }

    /// Runs the commands of queued clients for one slice. The remaining clients come first in the
    /// next turn, but those of the user who ran last go behind the others.
    pub(crate) fn take_commands(&self, out: &mut Outbox) {
        self.hub.begin_turn();
        std::mem::swap(out, &mut self.outbox.borrow_mut());
        let slice = self.slice(Work::PHASE).for_backlog();
        let mut queue = self.queue.take();
        let mut taken_count = 0;
        for (index, client) in queue.iter().enumerate() {
            if index.is_multiple_of(BATCH_COUNT) {
                self.prefetch(&queue[index..queue.len().min(index + BATCH_COUNT)]);
            }
            taken_count += 1;
            if self.take_queued(client).is_some_and(|now| slice.is_over_at(now)) {
                break;
            }
        }
        std::mem::swap(out, &mut self.outbox.borrow_mut());
        self.between_turns.set(self.work().share(BETWEEN_TURNS_WORK));
        let mut later = queue.split_off(taken_count);
        let last_user = queue.last().map(|client| client.account.user_tag());
        self.deliver();
        queue.iter().for_each(|client| client.flush());
        if !later.is_empty() {
            let mut queue = self.queue.borrow_mut();
            later.append(&mut queue);
            later.sort_by_key(|client| Some(client.account.user_tag()) == last_user);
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
        // Only in a turn can the rest of a long pipeline write in place.
        if self.work().has_used(self.between_turns.get())
            || client.state.borrow().may_resume()
            || self.shared.awaits_metadata()
        {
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
        let arrived: SmallVec<_, BATCH_COUNT> = clients
            .iter()
            .map(|client| (client.state.borrow().prefetched_in(), client.arrived.borrow()))
            .collect();
        let items = arrived.iter().filter_map(|(keyspace, arrived)| {
            redis::prefetch_target((*keyspace)?, arrived.unread())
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
            state.end_wait(&clients.shared);
        }
        let (now, mut at) = (clients.shared.now(), clients.shared.platform.steady());
        let slice = clients.slice_at(Work::PHASE, at);
        if let Some((ticket, calls)) = state.settle(slice) {
            clients.ask(self, ticket, calls, at);
        }
        let was_paused = state.paused_until.take().is_some();
        let incoming = &mut Incoming { clients, client: self, now, slice, at: &mut at };
        let consumed = self.start_commands(state, arrived, incoming);
        arrived.consume(consumed, state.unparsed == Unparsed::Nothing);
        clients.shared.inbox.note_read(consumed);
        arrived.release(&clients.inputs);
        match (was_paused, state.paused_until.is_some()) {
            (false, true) => clients.hub.wait(self.id, &[], now.time),
            (true, false) => clients.hub.stop_waiting(self.id),
            _ => {}
        }
        at
    }

    /// Returns how many bytes of the input were consumed.
    fn start_commands(
        self: &Rc<Self>,
        state: &mut State,
        Input { parser, input, start, .. }: &mut Input,
        incoming: &mut Incoming<'_>,
    ) -> usize {
        let Incoming { clients, slice, .. } = *incoming;
        let input = &input[*start..];
        if let Some(size) = state.forward(input, incoming) {
            parser.restart();
            return size;
        }
        parser.set_trust(state.trust());
        state.unparsed = Unparsed::NoRoom;
        let mut position = 0;
        let mut was_in_place = false;
        // Scripts and messages come in runs, and would all be split twice.
        let mut expects_plain = true;
        while state.may_take() && (position == input.len() || !slice.is_over_at(*incoming.at)) {
            let is_tried = expects_plain && !was_in_place;
            let size = if is_tried { state.run_in_place(&input[position..], incoming) } else { 0 };
            was_in_place = size > 0;
            if was_in_place {
                parser.restart();
                position += size;
                state.close_if_dismissed(&input[position..]);
                continue;
            }
            let (args, consumed): (SmallVec<&[u8], 8>, _) = match state.session.next_command() {
                Some(name) => (SmallVec::inline([name]), 0),
                None => match parser.parse(&input[position..]) {
                    Ok(Parsed::Command { command, consumed }) => {
                        (command.iter().collect(), consumed)
                    }
                    Ok(Parsed::Incomplete { consumed, .. }) => {
                        state.unparsed = Unparsed::Nothing;
                        state.is_closing |= state.has_ended;
                        return position + consumed;
                    }
                    Err(error) => {
                        state.refuse(error);
                        break;
                    }
                },
            };
            let is_plain = consumed > 0 && PlainCommand::is_one(&args);
            if !std::mem::replace(&mut expects_plain, is_plain) && is_plain {
                continue;
            }
            let unsent_size = state.replies.unsent_size();
            if state.replies.have_all_run() {
                self.user.set(self.account.user_tag());
            }
            match state.begin(&args, incoming) {
                Started::Now => {}
                Started::Calls(ticket, calls) => clients.ask(self, ticket, calls, *incoming.at),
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
            state.close_if_dismissed(&input[position..]);
        }
        position
    }
}
