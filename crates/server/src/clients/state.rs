//! What goes on with a client between two looks at its socket.

use std::rc::Rc;

use api::Call;
use cells::Keyspace;
use node::Micros;
use redis::{Now, Pending, PointOperation, PointResult, Question, Session, Step};
use resp::{ProtocolError, Trust, Writer};
use tokio::time::Instant;

use super::Clients;
use super::begun::Begun;
use super::connection::Client;
use super::replies::Replies;
use crate::records::Answer;

/// How many commands are looked at ahead.
pub(super) const PREFETCH_COUNT: usize = 16;

/// One client, as its task and the node's turns see it.
#[derive(Debug)]
pub(super) struct State {
    pub(super) session: Session,
    pub(super) replies: Replies,
    /// The client sends no more; what it sent is still carried out.
    pub(super) has_ended: bool,
    /// No more commands are taken; what is open is still answered.
    pub(super) is_closing: bool,
    /// It took what it was sent too slowly, so nothing more is sent.
    pub(super) is_cut_off: bool,
    pub(super) waiting: Option<Waiting>,
    /// Something that takes a while is found out, and no later command may begin.
    pub(super) is_consulting: bool,
    /// Its last command was carried out as it was parsed.
    pub(super) is_served_at_once: bool,
    /// Its task waits for the next command and for nothing else.
    pub(super) is_listening: bool,
    /// Its next command is held up until then: somebody has paused the clients.
    pub(super) held_until: Option<causality::Instant>,
    /// What it has sent and was not taken.
    pub(super) left: Left,
}

/// What is left of what a client has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Left {
    /// No whole command.
    Nothing,
    /// Perhaps commands, for which there was no room.
    NoRoom,
    /// Commands that have to wait for something else.
    Others,
}

/// A client that waits for a key to get something, from its first look to its reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) look_at: Instant,
    /// Something came while it was looking: it looks once more.
    pub(super) looks_again: bool,
}

impl State {
    /// How much may be sent: who has not said who it is gets little memory.
    pub(super) fn trust(&self) -> Trust {
        let is_known = self.session.user().is_some();
        if is_known { Trust::Authenticated } else { Trust::Unauthenticated }
    }

    /// Ends a connection on which something else than commands was sent.
    pub(super) fn refuse(&mut self, error: ProtocolError) {
        self.replies.write(|writer| writer.protocol_error(error));
        self.is_closing = true;
    }

    pub(super) fn close(&mut self) {
        self.is_closing = true;
        self.replies.forget_blocked();
    }

    /// Whether there is room again for commands that are left.
    pub(super) fn may_go_on(&self) -> bool {
        self.left == Left::NoRoom && self.may_take()
    }

    pub(super) fn may_take(&self) -> bool {
        self.replies.has_room()
            && !self.replies.is_in_rounds()
            && !self.is_closing
            && !self.is_consulting
    }

    /// Writes what a question came to.
    pub(super) fn take_answer(&mut self, answer: &Answer, now: Now) {
        self.is_consulting = false;
        let protocol = self.session.protocol();
        let session = &mut self.session;
        self.replies.write(|writer| {
            writer.set_protocol(protocol);
            match answer {
                Answer::Login(is_right) => {
                    redis::finish_login(session, *is_right, now, writer);
                }
                Answer::Done => writer.ok(),
                Answer::Count(count) => writer.integer(*count),
                Answer::Text(text) => writer.bulk(text.as_bytes()),
                Answer::Refused(text) => writer.error(text),
            }
        });
    }

    /// Where the keys of its next commands are, if those will most likely be carried out at once.
    pub(super) fn prefetched_in(&self) -> Option<Keyspace> {
        self.is_served_at_once.then(|| self.session.keyspace())
    }

    /// Looks ahead at the next [`PREFETCH_COUNT`] commands, if they will most likely be carried out
    /// at once.
    pub(super) fn prefetch(&self, clients: &Clients, input: &[u8]) {
        let Some(keyspace) = self.prefetched_in() else { return };
        let commands = resp::commands_ahead(input).take(PREFETCH_COUNT);
        let mut items = commands.map(|command| redis::item_ahead(keyspace, command));
        // One item needs no looking ahead, however often it comes.
        if let (Some(first), Some(second)) = (items.next(), items.next())
            && first != second
        {
            let items = [first, second].into_iter().chain(items);
            clients.describer.node.borrow().prefetch_items(items);
        }
    }

    /// Carries out a command that the node can do at once; false when it has to begin as others do.
    pub(super) fn serve_point_command(
        &mut self,
        clients: &Clients,
        client: &Rc<Client>,
        (args, has_more): (&[&[u8]], bool),
        (now, at): (Now, &mut Micros),
    ) -> bool {
        self.is_served_at_once = false;
        let Some(point) = self.session.point_command(args) else { return false };
        if !clients.held_replies.is_open() || !self.replies.is_settled() {
            return false;
        }
        let (key, consistency) = (point.key, (point.consistency, point.session));
        let Self { session, replies, .. } = self;
        let mut tell = |done: PointResult<'_>| {
            if !matches!(done, PointResult::Read(_)) {
                clients.held_replies.note_written();
            }
            clients.held_replies.serve(client, has_more, |turn| replies.hold(turn));
            replies.answer((args, at), |writer| {
                session.answer_point_command(&point, done, now.instant, writer)
            });
        };
        let mut node = clients.describer.node.borrow_mut();
        let told = match point.operation {
            PointOperation::Read(item) => {
                node.point_read(now.instant, (key, item), consistency, |found| {
                    tell(PointResult::Read(found));
                })
            }
            PointOperation::Write(item, value) => {
                let is_new = node.overwrite(now.instant, ((key, item), value), consistency);
                is_new.map(|is_new| tell(PointResult::Written { is_new }))
            }
            PointOperation::Add(by) => {
                node.add(now.instant, (key, by), consistency).map(|sum| tell(PointResult::Sum(sum)))
            }
        };
        self.is_served_at_once = told.is_some();
        self.is_served_at_once
    }

    /// Carries out a command that concerns nobody but this node; gives it back when it may not be
    /// one.
    fn serve(
        &mut self,
        clients: &Clients,
        client: &Rc<Client>,
        (pending, calls): (Pending, Vec<Call>),
        (args, now, at): (&[&[u8]], Now, &mut Micros),
    ) -> Option<(Pending, Vec<Call>)> {
        let is_alone = clients.held_replies.is_open()
            && self.replies.is_settled()
            && !self.session.is_caching()
            && pending.is_last_round()
            && !clients.hub.is_anything_awaited()
            && !clients.hub.tells_events();
        let ([call], true) = (&calls[..], is_alone) else { return Some((pending, calls)) };
        let Some(outcome) = clients.describer.node.borrow_mut().carry_out_alone(now.instant, call)
        else {
            return Some((pending, calls));
        };
        clients.held_replies.note_written();
        clients.held_replies.serve(client, false, |turn| self.replies.hold(turn));
        self.replies.answer((args, at), |writer| {
            let command = pending.command();
            let step = redis::finish(pending, &[outcome], writer);
            assert!(matches!(step, Step::Reply), "it was the last round");
            command
        });
        None
    }

    /// Begins one command.
    pub(super) fn begin(
        &mut self,
        clients: &Clients,
        client: &Rc<Client>,
        args: &[&[u8]],
        (now, at): (Now, &mut Micros),
    ) -> Begun {
        if let Some(until) = self.session.held_up(args, now.instant) {
            return Begun::HeldUp(until);
        }
        let (session, view, read) = (&mut self.session, clients.view(), (args, *at));
        if args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"info"))
            && session.user().is_some()
        {
            clients.measure_for_info(now);
        }
        let begin = |writer: &mut Writer<'_>| redis::begin(session, args, now, &view, writer);
        match self.replies.begin(read, begin) {
            Step::Reply => Begun::Now,
            Step::Calls { calls, pending } => {
                let Some((pending, calls)) =
                    self.serve(clients, client, (pending, calls), (args, now, at))
                else {
                    return Begun::Now;
                };
                let ticket = self.replies.open(pending, calls.len(), args);
                if calls.is_empty() {
                    // It is answered at once if nothing is open before it.
                    let more = self.replies.settle();
                    assert!(more.is_none(), "what asks nothing asks nothing later");
                }
                Begun::Calls(ticket, calls)
            }
            Step::Wait(_) | Step::Ask(_) if !self.replies.is_settled() => Begun::Later,
            Step::Wait(blocked) => {
                let spread = blocked.spread().cloned();
                self.replies.block(blocked);
                spread.map_or(Begun::Now, Begun::Spreads)
            }
            Step::Ask(Question::Last) => {
                let session = &mut self.session;
                self.replies.write(|writer| session.tell_last(writer));
                Begun::Now
            }
            Step::Ask(
                question @ (Question::Login { .. }
                | Question::ChangeUsers(_)
                | Question::AwaitConverged(_)
                | Question::ChangeConsistency { .. }
                | Question::EndScript { .. }
                | Question::Trace { .. }
                | Question::Password { .. }),
            ) => {
                self.is_consulting = true;
                Begun::Consults(question)
            }
            Step::Ask(question) => {
                let protocol = self.session.protocol();
                self.replies.write(|writer| {
                    writer.set_protocol(protocol);
                    clients.describer.answer(self.session.at_node(), &question, writer);
                });
                Begun::Now
            }
            Step::Close => {
                self.is_closing = true;
                Begun::Now
            }
        }
    }
}
