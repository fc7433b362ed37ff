//! The state of one client connection, and how each of its commands is started.

use std::rc::Rc;

use api::{Call, PointResult};
use cells::Keyspace;
use node::{Event, Micros};
use redis::{AcksWanted, Classified, Now, OverBudget, Pending, PointCommand, Query, Session, Step};
use resp::{ProtocolError, Trust, Writer};

use super::Clients;
use super::connection::Client;
use super::queries;
use super::replies::{Replies, Ticket};
use crate::mutation::Mutation;
use crate::turns::slice::Slice;

/// How many commands are prefetched.
pub(super) const PREFETCH_COUNT: usize = 16;

/// After this long, the rest of a pipeline goes through the inbox, which is handled in slices.
const DIRECT_MS: u64 = 10;

/// Before its login, a client with this many bytes of unread replies is served no further.
const ANONYMOUS_OUTPUT_SIZE_MAX: usize = 4096;

/// The state of one client, shared by its task and the node's turns.
#[derive(Debug)]
pub(super) struct State {
    pub(super) session: Session,
    pub(super) replies: Replies,
    /// The client has closed its sending side. Commands already received still run.
    pub(super) has_ended: bool,
    /// No more commands are accepted. Open commands are still answered.
    pub(super) is_closing: bool,
    pub(super) waiting: Option<Waiting>,
    /// The id under which the node counts replicas for this client's `WAIT`.
    pub(super) wait: Option<u64>,
    /// A slow request, such as a login, is pending, and no later command may begin.
    pub(super) has_slow_request: bool,
    /// The last command ran on the fast path.
    pub(super) used_fast_path: bool,
    /// The connection's task waits only for the next command.
    pub(super) is_listening: bool,
    /// The next command waits until this instant, because of `CLIENT PAUSE`.
    pub(super) paused_until: Option<causality::Instant>,
    /// Input that is not processed yet.
    pub(super) unparsed: Unparsed,
}

/// What remains in a client's input buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unparsed {
    /// No complete command.
    Nothing,
    /// Possibly commands, left unparsed because the connection could not accept more.
    NoRoom,
    /// Commands that wait for earlier replies, or for the end of `CLIENT PAUSE`.
    Deferred,
}

/// A blocked client, from the first check of its keys to its reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) retry_at: Micros,
    /// A wake-up arrived during a check of the keys, so another check must follow.
    pub(super) needs_retry: bool,
    /// A peer has woken the client, and no longer knows that it waits.
    pub(super) needs_announcement: bool,
}

/// A parsed command, about to be started.
pub(super) struct Incoming<'a> {
    pub(super) clients: &'a Clients,
    pub(super) client: &'a Rc<Client>,
    pub(super) args: &'a [&'a [u8]],
    /// More input follows this command.
    pub(super) has_more: bool,
    pub(super) now: Now,
    pub(super) slice: Slice<'a>,
    /// The start time. If the command is answered at once, it advances to the next one's start.
    pub(super) at: &'a mut Micros,
}

/// The result of starting a command.
pub(super) enum Started {
    /// Its reply is written, or will be after those before it.
    Now,
    /// It needs these calls.
    Calls(Ticket, Vec<Call>),
    /// It waits for a slow request, such as a login.
    SlowRequest(Query),
    /// It must be started again once all earlier commands are answered.
    Later,
    /// It must be started again at this time, because of `CLIENT PAUSE`.
    Paused(causality::Instant),
}

impl State {
    /// Selects the input limits: an unauthenticated client gets little memory.
    pub(super) fn trust(&self) -> Trust {
        if self.is_known() { Trust::Authenticated } else { Trust::Unauthenticated }
    }

    /// Whether the client has logged in, or needs no login.
    pub(super) fn is_known(&self) -> bool {
        self.session.user().is_some()
    }

    /// Tells a client that its input is over its budget, and closes the connection.
    pub(super) fn refuse_input(&mut self, error: OverBudget) {
        self.close();
        self.replies.write(|writer| writer.error_fmt(format_args!("OOM {error}")));
    }

    /// Replies with a protocol error, and closes the connection.
    pub(super) fn refuse(&mut self, error: ProtocolError) {
        self.replies.write(|writer| writer.protocol_error(error));
        self.is_closing = true;
    }

    pub(super) fn close(&mut self) {
        self.is_closing = true;
        self.replies.forget_blocked();
    }

    /// Writes the replies that are complete; see [`Replies::settle`].
    pub(super) fn settle(&mut self, slice: Slice<'_>) -> Option<(Ticket, Vec<Call>)> {
        let next = self.replies.settle(slice);
        self.is_closing |= self.replies.is_lost;
        next
    }

    /// Stops counting replicas for a `WAIT` that is answered.
    pub(super) fn end_wait(&mut self, clients: &Clients) {
        if self.wait.take().is_some() {
            clients.shared.node.borrow_mut().end_wait(self.session.session_id());
        }
    }

    /// Whether unparsed commands can now be accepted.
    pub(super) fn may_resume(&self) -> bool {
        self.unparsed == Unparsed::NoRoom && self.may_take()
    }

    pub(super) fn may_take(&self) -> bool {
        self.replies.has_room()
            && !self.replies.is_in_rounds()
            && !self.is_closing
            && !self.has_slow_request
            && (self.replies.unsent_size() < ANONYMOUS_OUTPUT_SIZE_MAX || self.is_known())
    }

    /// The keyspace of the next commands, if they are likely to take the fast path.
    pub(super) fn prefetched_in(&self) -> Option<Keyspace> {
        self.used_fast_path.then(|| self.session.keyspace())
    }

    /// Prefetches for the next [`PREFETCH_COUNT`] commands, if they are likely to take the fast
    /// path.
    pub(super) fn prefetch(&self, clients: &Clients, input: &[u8]) {
        let Some(keyspace) = self.prefetched_in() else { return };
        let commands = resp::peek_commands(input).take(PREFETCH_COUNT);
        let mut items = commands.map(|command| redis::prefetch_target(keyspace, command));
        // A single item needs no prefetch, however often it repeats.
        if let (Some(first), Some(second)) = (items.next(), items.next())
            && first != second
        {
            let items = [first, second].into_iter().chain(items);
            clients.shared.node.borrow().prefetch_items(items);
        }
    }

    /// Runs a point command on the fast path; false when it needs a call.
    fn serve_point_command(
        &mut self,
        point: &PointCommand<'_>,
        incoming: &mut Incoming<'_>,
    ) -> bool {
        let Incoming { clients, client, args, has_more, now, .. } = *incoming;
        if !clients.held_replies.is_open() || !self.replies.is_settled() {
            return false;
        }
        let Self { session, replies, .. } = self;
        let answer = |done: PointResult<'_>| {
            let is_early = clients.shared.platform.is_mutated(Mutation::PointReplyNotHeld);
            if !matches!(done, PointResult::Read(_)) && !is_early {
                clients.held_replies.note_written();
            }
            clients.held_replies.serve(client, has_more, |turn| replies.hold(turn));
            replies.answer(args, incoming.at, |writer| {
                session.answer_point_command(point, done, now.instant, writer)
            });
        };
        clients.shared.node.borrow_mut().run_point(now.instant, &point.call, answer).is_some()
    }

    /// Runs a command that involves no other node. Hands it back if it needs ordinary calls.
    fn serve_unreplicated(
        &mut self,
        pending: Pending,
        calls: Vec<Call>,
        incoming: &mut Incoming<'_>,
    ) -> Option<(Pending, Vec<Call>)> {
        let Incoming { clients, client, args, now, .. } = *incoming;
        let is_alone = clients.held_replies.is_open()
            && self.replies.is_settled()
            && !self.session.is_caching()
            && *incoming.at < Micros::from_millis(now.instant.plus(DIRECT_MS))
            && pending.is_last_round();
        let ([call], true) = (&calls[..], is_alone) else { return Some((pending, calls)) };
        let Some(outcome) = clients.shared.node.borrow_mut().run_unreplicated(now.instant, call)
        else {
            return Some((pending, calls));
        };
        clients.held_replies.note_written();
        clients.held_replies.serve(client, false, |turn| self.replies.hold(turn));
        self.replies.answer(args, incoming.at, |writer| {
            let command = pending.command();
            let step = redis::finish(pending, &[outcome], writer);
            assert!(matches!(step, Step::Reply), "it was the last round");
            command
        });
        None
    }

    /// Takes one command: classifies it, and runs it on the fast path if it can.
    #[inline]
    pub(super) fn take(&mut self, incoming: &mut Incoming<'_>) -> Started {
        let classified = self.session.classify(incoming.args);
        self.used_fast_path = match &classified {
            Classified::Point(point) => self.serve_point_command(point, incoming),
            Classified::Other(_) => false,
        };
        if self.used_fast_path { Started::Now } else { self.begin(&classified, incoming) }
    }

    /// Begins a command that needs more than the fast path.
    fn begin(&mut self, classified: &Classified<'_>, incoming: &mut Incoming<'_>) -> Started {
        let Incoming { clients, args, now, .. } = *incoming;
        if let Some(until) = self.session.paused_until(args, now.instant) {
            return Started::Paused(until);
        }
        let (session, view) = (&mut self.session, clients.view());
        if args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"info"))
            && session.user().is_some()
        {
            clients.measure_for_info(now);
        }
        let begin = |writer: &mut Writer<'_>| {
            session.begin_classified(classified, args, now, &view, writer)
        };
        match self.replies.begin(args, incoming.at, begin) {
            Step::Reply => Started::Now,
            Step::Calls { calls, pending } => {
                let Some((pending, calls)) = self.serve_unreplicated(pending, calls, incoming)
                else {
                    return Started::Now;
                };
                let ticket = self.replies.open(pending, calls.len(), args);
                if !calls.is_empty() {
                    return Started::Calls(ticket, calls);
                }
                // It goes on at once if nothing is open before it.
                let next = self.settle(incoming.slice);
                next.map_or(Started::Now, |(ticket, calls)| Started::Calls(ticket, calls))
            }
            Step::Wait(_) | Step::Query(_) if !self.replies.is_settled() => Started::Later,
            Step::Wait(blocked) => {
                if let Some(AcksWanted { count, is_durable, .. }) = blocked.acks_wanted() {
                    let mut node = clients.shared.node.borrow_mut();
                    self.wait =
                        Some(node.begin_wait(self.session.session_id(), *count, *is_durable));
                    clients.shared.inbox.push_at(*incoming.at, Event::Woken);
                }
                self.replies.block(blocked);
                Started::Now
            }
            Step::Query(query) => {
                let answer = |writer: &mut Writer<'_>| {
                    queries::answer_now(&clients.shared, &mut self.session, &query, writer)
                };
                self.has_slow_request = !self.replies.write(answer);
                *incoming.at = clients.shared.platform.steady();
                if self.has_slow_request { Started::SlowRequest(query) } else { Started::Now }
            }
            Step::Close => {
                self.is_closing = true;
                Started::Now
            }
        }
    }
}
