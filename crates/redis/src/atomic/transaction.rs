//! `EXEC`: sends the queued commands to where their keys are, and puts the replies together.
//!
//! Commands about the connection or the server run here, when `EXEC` arrives. All others are one
//! unit. Where no node is primary of all shards and the client accepts atomicity per shard, they
//! are one for each shard, and a command that takes several rounds on several shards runs alone,
//! between the units of the commands before and after it.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use api::{Call, CallError, Check, Operation, Outcome};
use codec::Coded;
use resp::Writer;
use sorted::VecMap;

use super::crossing::{check_transaction, is_of_data, runs_script};
use super::format::Form;
use super::script_lookup::ScriptLookup;
use super::scripts::Brought;
use super::units::{Place, Unit, open_answer, shard_of_command};
use crate::client_info::ClientInfo;
use crate::command::Command;
use crate::continuation::{Next, Pending, Then, finish};
use crate::dispatch::begin;
use crate::hub::ClientHub;
use crate::mutation::Mutation;
use crate::refusal::{Refusal, write_failure};
use crate::reply::{bound_reply, check_failures};
use crate::request::Request;
use crate::session::transaction::Queue;
use crate::slot::{common_shard, shard_of};
use crate::step::Step;

/// Commands that touch no data and may run on any node, in their place among the others.
const ANYWHERE: [&str; 5] = ["echo", "ping", "publish", "spublish", "time"];

/// The units of a transaction that are sent together.
type Units = BTreeMap<Place, Unit>;

/// The replies of the units that were sent last, from the next one on. They stay in the outcomes of
/// their round unless they must outlast it.
type Answers<'a> = VecMap<Place, Result<VecDeque<Cow<'a, [u8]>>, CallError>>;

/// A step of a transaction. Each but the first two writes the reply of one command.
enum Piece {
    /// Sends units on which the rest depends: if one fails or aborts, so does the transaction.
    Decide(Units),
    Send(Units),
    /// The command has run here.
    Replied(Vec<u8>),
    /// The command is the next item of a unit.
    Sent(Place),
    /// Its calls are the next items of these units.
    Spread(Vec<Place>, Pending),
    /// It makes its calls itself.
    Alone(Vec<Call>, Pending),
}

impl Piece {
    const fn is_round(&self) -> bool {
        matches!(self, Self::Decide(_) | Self::Send(_) | Self::Alone(..))
    }
}

/// Turns the queued commands into pieces.
struct Planner<'r, 't, 'w> {
    request: &'r mut Request<'t, 'w>,
    pieces: VecDeque<Piece>,
    /// The units that are being filled, and the index of the first piece that needs them.
    units: Units,
    first: usize,
    spans_all: bool,
    needs_room: bool,
    replies_size: usize,
    /// A command has run here that no refusal can undo.
    has_run: bool,
    /// The shard of all keys, if they have one: what names no key runs there too.
    home: Option<u16>,
    scripts: ScriptLookup,
}

/// Runs `EXEC`.
pub(crate) fn exec(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let watched = request.session.transaction.watched();
    let mut queue = request.session.transaction.take_queue()?;
    let (client, caching) = (Rc::clone(&request.session.info), request.session.caching);
    let (database, checks, count) = (client.database.get(), watched.take(), queue.count());
    let home = check_transaction(request, &queue, &checks)?;
    let mut planner = Planner::new(request, &queue, home);
    let mut charge = std::mem::take(&mut queue.charge);
    let has_data = !checks.is_empty() || queue.commands().any(|(command, _)| is_of_data(command));
    for (command, args) in queue.commands() {
        // `CLIENT CACHING` before a transaction applies to all its commands.
        planner.request.session.repeat_caching_override(caching);
        let travels = is_of_data(command) || has_data && ANYWHERE.contains(&command.name);
        match planner.place(command, &args).filter(|_| travels) {
            Some(place) => planner.send(place, command, &args),
            None => {
                // It is charged again as it starts.
                charge.shrink(command.memory_size(&args));
                planner.start_here(command, &args);
            }
        }
    }
    let scripts = std::mem::take(&mut planner.scripts);
    let only_reads = !queue.may_write && !planner.has_run;
    let mut pieces = planner.end(checks);
    if let Some(Piece::Decide(units)) = pieces.front()
        && units.len() == 1
        && scripts.is_empty()
        && pieces.iter().skip(1).all(|piece| matches!(piece, Piece::Sent(_)))
        && let Some(Piece::Decide(mut units)) = pieces.pop_front()
        && let Some((_, mut unit)) = units.pop_first()
    {
        unit.header.form = Form::Array(count);
        return Ok(unit.send(request).holding(charge));
    }
    // The calls of each command were checked as it started, or will be where it runs.
    request.permissions = None;
    let (hub, replies, none) = (Rc::clone(&request.session.hub), Vec::new(), Answers::new());
    let acts = |piece: &Piece| matches!(piece, Piece::Spread(_, pending) if pending.only_acts());
    let only_acts = pieces.iter().any(acts) && !pieces.iter().any(Piece::is_round);
    let progress = Progress { pieces, count, only_reads, replies, hub, client, database };
    let next = match scripts.is_empty() {
        // Like a `PUBLISH` by itself, it waits for the commands before it.
        true if only_acts => {
            Next::Call(Vec::new(), Then::act(|writer| drop(progress.next(none, writer))))
        }
        true => progress.next(none, request.writer),
        false => scripts.run(|brought, writer| progress.bringing(&brought).next(none, writer)),
    };
    Ok(request.start(next)?.holding(charge))
}

impl<'r, 't, 'w> Planner<'r, 't, 'w> {
    fn new(request: &'r mut Request<'t, 'w>, queue: &Queue, home: Option<u16>) -> Self {
        Self {
            spans_all: request.has_one_order(),
            request,
            pieces: VecDeque::with_capacity(queue.count() + 1),
            units: Units::new(),
            first: 0,
            needs_room: queue.needs_room,
            replies_size: 0,
            has_run: false,
            home,
            scripts: ScriptLookup::default(),
        }
    }

    fn place(&self, command: &Command, args: &[&[u8]]) -> Option<Place> {
        match self.spans_all {
            true => Some(None),
            false if self.home.is_some() && (runs_script(command) || !is_of_data(command)) => {
                Some(self.home)
            }
            false if runs_script(command) => {
                let shard = |key| shard_of(key, self.request.view.shard_count);
                common_shard(command.keys_in(args).map(shard)).map(Some)
            }
            false => shard_of_command(self.request, command, args).map(Some),
        }
    }

    fn place_of_key(&self, key: &[u8]) -> Place {
        (!self.spans_all).then(|| shard_of(key, self.request.view.shard_count))
    }

    /// The unit of a place, with the request to fill it from.
    fn unit(&mut self, place: Place) -> (&mut Unit, &Request<'t, 'w>) {
        let unit = self.units.entry(place).or_insert_with(|| {
            let mut unit = Unit::new(self.request, place);
            (unit.header.form, unit.needs_room) = (Form::Parts, self.needs_room);
            unit
        });
        (unit, self.request)
    }

    fn send(&mut self, place: Place, command: &Command, args: &[&[u8]]) {
        let (unit, request) = self.unit(place);
        unit.push(request, command, args);
        self.pieces.push_back(Piece::Sent(place));
        if place.is_some() && runs_script(command) {
            self.scripts.add(self.request, command, args[1]);
        }
    }

    /// Starts a command that is about the connection or the server, or on several shards.
    fn start_here(&mut self, command: &Command, args: &[&[u8]]) {
        let Request { session, now, view, .. } = &mut *self.request;
        // A blocking pop must not queue behind a push: here it cannot wait.
        session.yields_to_waiters.set(false);
        let mut reply = Vec::new();
        let writer = &mut Writer::new(&mut reply, session.protocol());
        let piece = match begin(session, args, *now, view, writer).into_calls(writer) {
            None => {
                bound_reply(&mut reply, 0, self.replies_size);
                reply.shrink_to_fit();
                self.replies_size += reply.len();
                self.has_run |= command.name != "select" && !ANYWHERE.contains(&command.name);
                Piece::Replied(reply)
            }
            // It looks at data after all, as `CLUSTER COUNTKEYSINSLOT` does.
            Some((calls, _)) if !calls.is_empty() && self.spans_all => {
                return self.send(None, command, args);
            }
            Some((calls, pending)) if pending.is_last_round() && calls.iter().all(is_of_key) => {
                let places = calls.into_iter().map(|call| {
                    let place = self.place_of_key(&call.key);
                    let (unit, request) = self.unit(place);
                    unit.push_call(request, call);
                    place
                });
                Piece::Spread(places.collect(), pending)
            }
            Some((calls, pending)) => {
                if !calls.is_empty() {
                    self.close_units();
                    self.first += 1;
                }
                Piece::Alone(calls, pending)
            }
        };
        self.pieces.push_back(piece);
    }

    /// Has the units sent before the pieces that need them; later commands get new ones.
    fn close_units(&mut self) {
        if !self.units.is_empty() {
            self.pieces.insert(self.first, Piece::Send(std::mem::take(&mut self.units)));
        }
        self.first = self.pieces.len();
    }

    /// Adds the watched keys: to the only unit if it has their shard, or else to a round before.
    fn end(mut self, checks: Vec<Check>) -> VecDeque<Piece> {
        let is_inside = |check: &Check| self.units.contains_key(&self.place_of_key(&check.key));
        // One error for all would hide that a `HELLO` or `SUBSCRIBE` has taken effect.
        let is_undoable = !self.has_run || !checks.is_empty();
        if !is_undoable || self.first > 0 || self.units.len() > 1 || !checks.iter().all(is_inside) {
            self.close_units();
        }
        for check in checks {
            let (unit, request) = self.unit(self.place_of_key(&check.key));
            unit.push_check(request, check);
        }
        if !self.units.is_empty() {
            self.pieces.push_front(Piece::Decide(self.units));
        }
        self.pieces
    }
}

const fn is_of_key(call: &Call) -> bool {
    !matches!(
        call.operation,
        Operation::Batch(_) | Operation::OnShard { .. } | Operation::Atomic { .. }
    )
}

/// A transaction that is more than one unit.
struct Progress {
    pieces: VecDeque<Piece>,
    count: usize,
    only_reads: bool,
    replies: Vec<u8>,
    hub: Rc<ClientHub>,
    client: Rc<ClientInfo>,
    /// The connection's database before `EXEC`.
    database: u32,
}

impl Progress {
    /// Has the scripts sent with each unit.
    fn bringing(mut self, brought: &Brought) -> Self {
        for piece in &mut self.pieces {
            if let Piece::Decide(units) | Piece::Send(units) = piece {
                units.values_mut().for_each(|unit| unit.header.brought = brought.clone());
            }
        }
        self
    }

    /// Takes pieces until one needs a round, or writes the reply.
    fn next(mut self, mut answers: Answers<'_>, writer: &mut Writer<'_>) -> Next {
        // After the last round each reply goes out as it is made, and is not collected first.
        let (is_last, mut written_size) = (!self.pieces.iter().any(Piece::is_round), 0);
        if is_last {
            writer.array(self.count);
            let left = answers.values().flatten().flatten().map(|reply| reply.len());
            writer.reserve(self.replies.len() + left.sum::<usize>());
        }
        while let Some(piece) = self.pieces.pop_front() {
            let start = self.replies.len();
            let own = &mut Writer::new(&mut self.replies, writer.protocol());
            match piece {
                Piece::Decide(units) => return self.send(units, Self::decide),
                Piece::Send(units) => {
                    return self.send(units, |one, (answers, _), writer| one.next(answers, writer));
                }
                Piece::Alone(calls, pending) => return self.round(owned(answers), calls, pending),
                Piece::Replied(reply) => own.raw(&reply),
                Piece::Sent(place) => match take(&mut answers, place) {
                    Ok(reply) => own.raw(&reply),
                    Err(error) => write_failure(&error, own),
                },
                Piece::Spread(places, pending) => {
                    let outcomes = places.into_iter().map(|place| {
                        let reply = take(&mut answers, place)?;
                        Outcome::from_bytes(&reply).map_err(|_| incomplete())
                    });
                    let outcomes = outcomes.map(|one| one.unwrap_or_else(Outcome::Failed));
                    let step = finish(pending, &outcomes.collect::<Vec<_>>(), own);
                    assert!(matches!(step, Step::Reply), "it was the last round");
                }
            }
            bound_reply(&mut self.replies, start, written_size + start);
            if is_last {
                writer.raw(&self.replies);
                written_size += self.replies.len();
                self.replies.clear();
            }
        }
        writer.raw(&self.replies);
        Next::Answered
    }

    /// Sends units, and goes on with their replies.
    fn send(
        self,
        units: Units,
        go_on: fn(Self, (Answers<'_>, Option<Stop>), &mut Writer<'_>) -> Next,
    ) -> Next {
        let places: Vec<Place> = units.keys().copied().collect();
        let then = Then::next_any(move |outcomes, writer| {
            // Putting the rest together would take several times the limit, for a useless reply.
            let is_dropped = |one: &&Outcome| {
                matches!(
                    one,
                    Outcome::Failed(CallError::TooLarge { .. } | CallError::AnswerNotKept)
                )
            };
            if let Some(dropped) = outcomes.iter().find(is_dropped).filter(|_| self.only_reads) {
                let stop = check_failures(std::slice::from_ref(dropped)).err().map(Stop::Failed);
                return Ok(self.decide((Answers::new(), stop), writer));
            }
            let mut stop = check_failures(outcomes).err().map(Stop::Failed);
            let mut answers = Answers::new();
            for (place, outcome) in places.into_iter().zip(outcomes) {
                let replies = match outcome {
                    Outcome::Value(bytes) => {
                        let (ends, reply) = open_answer(&self.hub, bytes);
                        if ends.is_empty() && !reply.is_empty() {
                            stop = Some(Stop::Replied(reply.to_vec()));
                        }
                        Ok(replies_of(&ends, reply))
                    }
                    Outcome::Failed(error) => Err(error.clone()),
                    _ => Err(incomplete()),
                };
                answers.insert(place, replies);
            }
            Ok(go_on(self, (answers, stop), writer))
        });
        Next::Call(units.into_values().map(Unit::into_call).collect(), then)
    }

    fn decide(self, (answers, stop): (Answers<'_>, Option<Stop>), writer: &mut Writer<'_>) -> Next {
        match stop {
            None => return self.next(answers, writer),
            Some(Stop::Failed(refusal)) => refusal.write("exec", writer),
            Some(Stop::Replied(reply)) => writer.raw(&reply),
        }
        // A queued `SELECT` took effect when `EXEC` arrived.
        if !self.hub.is_mutated(Mutation::AbortedSelectKept) {
            self.client.database.set(self.database);
        }
        Next::Answered
    }

    /// Runs a round of a command that makes its calls itself.
    fn round(mut self, answers: Answers<'static>, calls: Vec<Call>, pending: Pending) -> Next {
        let next = move |outcomes: &[Outcome], writer: &mut Writer<'_>| {
            let start = self.replies.len();
            let own = &mut Writer::new(&mut self.replies, writer.protocol());
            if let Some((calls, pending)) = finish(pending, outcomes, own).into_calls(own) {
                return Ok(self.round(answers, calls, pending));
            }
            bound_reply(&mut self.replies, start, start);
            Ok(self.next(answers, writer))
        };
        let then =
            if calls.is_empty() { Then::Later(Box::new(next)) } else { Then::next_any(next) };
        Next::Call(calls, then)
    }
}

/// Why a unit has no replies.
enum Stop {
    Failed(Refusal),
    /// A watched key has changed, or the unit was refused where it arrived.
    Replied(Vec<u8>),
}

fn replies_of<'a>(ends: &[usize], reply: &'a [u8]) -> VecDeque<Cow<'a, [u8]>> {
    let starts = std::iter::once(&0).chain(ends);
    starts.zip(ends).map_while(|(start, end)| reply.get(*start..*end).map(Cow::from)).collect()
}

fn owned(answers: Answers<'_>) -> Answers<'static> {
    let own = |replies: VecDeque<Cow<'_, [u8]>>| {
        replies.into_iter().map(|reply| Cow::Owned(reply.into_owned())).collect()
    };
    answers.into_iter().map(|(place, replies)| (place, replies.map(own))).collect()
}

fn take<'a>(answers: &mut Answers<'a>, place: Place) -> Result<Cow<'a, [u8]>, CallError> {
    let replies = answers.get_mut(&place).ok_or_else(incomplete)?;
    replies.as_mut().map_err(|error| error.clone())?.pop_front().ok_or_else(incomplete)
}

fn incomplete() -> CallError {
    CallError::Elsewhere("the answer is incomplete".into())
}
