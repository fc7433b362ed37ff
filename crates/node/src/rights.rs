//! Moves the rights of bounded counters between datacenters, and holds the calls that wait for it.
//!
//! A move is two ordinary calls: `Give` at the giver's primary, and then `Receive` at the
//! receiver's, with the total that the giver has answered. Either may be lost or repeated, and the
//! next move between the two completes an interrupted one. So nothing here needs to survive a
//! crash or a failover. A node has one move under way for a key.

mod plan;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::bounded::{BoundedOperation, Reach};
use api::{Call, CallError, CallOrder, Level, Outcome};
use causality::Instant;
use cells::KeyAddress;
use cells::types::bounded::Bounded;
use wire::RequestId;

use crate::calls::call::{IncomingCall, Needs};
use crate::calls::next::Next;
use crate::calls::{Calls, WaitingFor};
use crate::cluster::datacenters::Datacenters;
use crate::context::Context;
use crate::event::{KeyOf, ReplyTo, Requester};
use crate::mutation::calls::call_time;
use crate::primaries::Primaries;
use plan::Move;

/// How long takes pause after every datacenter was asked in vain, although some seem to have
/// rights.
const PAUSE_MS: u64 = 50;

/// The most keys that are evened out in the background at once; others are left as they are.
const KEYS_MAX: usize = 4_096;

/// The most keys handled in one event.
const KEYS_PER_EVENT: usize = 64;

/// The keys whose rights are being moved.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    ids: BTreeMap<KeyOf, u64>,
    movers: BTreeMap<u64, Mover>,
    /// When each mover is looked at next.
    due: BTreeSet<(Instant, u64)>,
    last_id: u64,
}

/// Makes the moves of one key.
#[derive(Debug, Default)]
struct Mover {
    key: KeyOf,
    due: Option<Instant>,
    /// The takes that lack rights, and the calls that wait until the rights are even.
    waiting: Vec<Waiter>,
    stage: Stage,
    /// The moves that were made for takes since rights last arrived.
    tried: Vec<Move>,
    is_uneven: bool,
    /// The remaining moves that even the rights out, and the error of an earlier one.
    planned: VecDeque<Move>,
    failure: Option<CallError>,
}

/// A queued call, with its amount if it is a take.
#[derive(Clone, Copy, Debug)]
struct Waiter {
    id: RequestId,
    amount: Option<u64>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Paused(Instant),
    Giving(Move),
    /// The giver has answered with this total.
    Given(Move, u64),
    Receiving,
}

impl Rights {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Has a key's rights evened out in the background.
    pub(crate) fn note_uneven(&mut self, key: KeyOf) {
        if self.ids.len() < KEYS_MAX || self.ids.contains_key(&key) {
            self.wake(key).is_uneven = true;
        }
    }

    /// Holds a call that has just run, if it must wait for moves; returns whether it does.
    pub(crate) fn hold(
        &mut self,
        cx: &mut Context,
        calls: &mut Calls,
        ReplyTo { requester, deadline, .. }: ReplyTo,
        (shard, call): (u16, &Call),
        outcome: &Outcome,
    ) -> bool {
        let is_balance = match (call.operation.on_bounded(), outcome) {
            (Some(BoundedOperation::Balance), Outcome::Done) => true,
            (
                Some(BoundedOperation::Take { reach: Reach::Anywhere, .. }),
                Outcome::Failed(CallError::NoRights),
            ) => false,
            _ => return false,
        };
        if cx.topology.all_owners(shard).iter().all(|owner| owner.is_local) {
            return false;
        }
        let mover = self.wake((call.keyspace, call.key.clone()));
        mover.is_uneven |= is_balance;
        let (call, needs) = (call.clone(), Needs::Nothing);
        let incoming = IncomingCall::new(requester, shard, call, needs, deadline);
        let amount = amount_of(&incoming);
        mover.waiting.push(Waiter { id: calls.queue(cx, incoming, WaitingFor::Rights), amount });
        true
    }

    /// Forgets a call whose time is over, and returns its error.
    pub(crate) fn time_out(&mut self, id: RequestId, late: &IncomingCall) -> CallError {
        let mover = self.wake((late.call.keyspace, late.call.key.clone()));
        mover.waiting.retain(|waiter| waiter.id != id);
        amount_of(late).map_or(CallError::Unanswered, |_| CallError::NoRights)
    }

    /// Returns a gift of nothing in place of one that takes here are waiting for. Otherwise two
    /// datacenters could pass the same rights back and forth; the one with the lower name wins.
    pub(crate) fn withheld(&self, cx: &Context, shard: u16, call: &Call) -> Option<Call> {
        let gift @ BoundedOperation::Give { to, .. } = call.operation.on_bounded()? else {
            return None;
        };
        let mover = self.movers.get(self.ids.get(&(call.keyspace, call.key.clone()))?)?;
        (mover.wanted() > 0 && Datacenters::of(cx, shard).own < *to).then(|| {
            let mut nothing = gift.clone();
            if let BoundedOperation::Give { amount, .. } = &mut nothing {
                *amount = 0;
            }
            Call { operation: nothing.into(), ..call.clone() }
        })
    }

    /// Takes the outcome of a mover's call.
    pub(crate) fn answered(&mut self, id: u64, outcome: Outcome) {
        let Some(mover) = self.movers.get_mut(&id) else { return };
        match (std::mem::take(&mut mover.stage), outcome) {
            (Stage::Giving(one), Outcome::Integer(total @ 1..)) => {
                mover.stage = Stage::Given(one, total.unsigned_abs());
            }
            (_, Outcome::Failed(error)) => mover.failure = Some(error),
            _ => {}
        }
        self.schedule(id, Some(Instant(0)));
    }

    /// Returns a key's mover, which is then due.
    fn wake(&mut self, key: KeyOf) -> &mut Mover {
        let id = *self.ids.entry(key).or_insert_with_key(|key| {
            self.last_id += 1;
            let mover = Mover { key: key.clone(), ..Mover::default() };
            self.movers.insert(self.last_id, mover);
            self.last_id
        });
        self.schedule(id, Some(Instant(0)));
        self.movers.get_mut(&id).expect("every id has a mover")
    }

    fn schedule(&mut self, id: u64, due: Option<Instant>) {
        let Some(mover) = self.movers.get_mut(&id) else { return };
        if let Some(before) = std::mem::replace(&mut mover.due, due) {
            self.due.remove(&(before, id));
        }
        self.due.extend(due.map(|at| (at, id)));
    }
}

/// What a mover has decided.
#[derive(Debug, Default)]
struct Decisions {
    answers: Vec<(RequestId, Outcome)>,
    /// The calls that are routed again.
    released: Vec<RequestId>,
}

impl Mover {
    /// The units that the waiting takes want.
    fn wanted(&self) -> u64 {
        self.waiting.iter().filter_map(|waiter| waiter.amount).fold(0, u64::saturating_add)
    }

    /// Releases the takes that can be decided now, and refuses those that no move could serve.
    fn release(&mut self, counter: &Bounded, datacenters: &Datacenters, out: &mut Decisions) {
        let mut rights = counter.rights(&datacenters.own);
        let value = counter.value(|name| datacenters.is_present(name));
        let in_reach = counter.value(|name| datacenters.is_in_reach(name));
        for waiter in std::mem::take(&mut self.waiting) {
            match waiter.amount {
                Some(amount) if amount <= rights => {
                    rights -= amount;
                    self.tried.clear();
                    out.released.push(waiter.id);
                }
                Some(amount) if amount > value => out.released.push(waiter.id),
                Some(amount) if amount > in_reach => {
                    out.answers.push((waiter.id, Outcome::Failed(CallError::NoRights)));
                }
                _ => self.waiting.push(waiter),
            }
        }
    }

    /// Chooses the next move: for the takes if any wait, or else to even the rights out.
    fn next_move(
        &mut self,
        now: Instant,
        counter: &Bounded,
        datacenters: &Datacenters,
    ) -> Option<Move> {
        let wanted = self.wanted();
        if wanted == 0 {
            if self.planned.is_empty() && std::mem::take(&mut self.is_uneven) {
                (self.planned, self.failure) = (plan::balancing(counter, datacenters).into(), None);
            }
            return self.planned.pop_front();
        }
        // These moves make the plan obsolete.
        self.is_uneven |= !std::mem::take(&mut self.planned).is_empty();
        let missing = wanted.saturating_sub(counter.rights(&datacenters.own));
        let mut requests = plan::requests(counter, datacenters, missing).into_iter();
        let next = requests.find(|one| !self.tried.iter().any(|tried| tried.has_same_ends(one)));
        match &next {
            Some(one) => self.tried.push(one.clone()),
            None => (self.tried, self.stage) = (Vec::new(), Stage::Paused(now.plus(PAUSE_MS))),
        }
        next
    }

    /// Advances as far as possible; returns the operation to run next, if any.
    fn advance(
        &mut self,
        now: Instant,
        counter: &Bounded,
        datacenters: &Datacenters,
        out: &mut Decisions,
    ) -> Option<BoundedOperation> {
        match std::mem::take(&mut self.stage) {
            Stage::Given(Move { generation, from, to, .. }, total) => {
                if let Some(&beside) = datacenters.in_reach.get(&to) {
                    self.stage = Stage::Receiving;
                    return Some(BoundedOperation::Receive { generation, from, to, total, beside });
                }
            }
            Stage::Paused(until) if until <= now => {}
            stage => self.stage = stage,
        }
        self.release(counter, datacenters, out);
        // The released takes change the counter; the next move is chosen after they have run.
        if !matches!(self.stage, Stage::Idle) || !out.released.is_empty() {
            return None;
        }
        while let Some(one) = self.next_move(now, counter, datacenters) {
            if let Some(&beside) = datacenters.in_reach.get(&one.from) {
                let Move { generation, from, to, amount } = one.clone();
                self.stage = Stage::Giving(one);
                return Some(BoundedOperation::Give { generation, from, to, amount, beside });
            }
        }
        if matches!(self.stage, Stage::Idle) {
            let outcome = self.failure.take().map_or(Outcome::Done, Outcome::Failed);
            out.answers.extend(self.waiting.drain(..).map(|one| (one.id, outcome.clone())));
        }
        None
    }

    /// When it must be looked at again, unless an answer comes first.
    const fn next_due(&self) -> Option<Instant> {
        match self.stage {
            Stage::Idle | Stage::Given(..) => Some(Instant(0)),
            Stage::Paused(until) => Some(until),
            Stage::Giving(_) | Stage::Receiving => None,
        }
    }

    fn is_finished(&self) -> bool {
        let has_work = self.is_uneven || !self.planned.is_empty() || !self.waiting.is_empty();
        matches!(self.stage, Stage::Idle) && !has_work
    }
}

impl Rights {
    /// Advances the movers that are due. Each makes one step: its next decision needs the effect
    /// of the calls that it has released.
    pub(crate) fn move_rights(
        &mut self,
        cx: &mut Context,
        calls: &mut Calls,
        primaries: &Primaries,
    ) {
        let due = self.due.iter().take_while(|(at, _)| *at <= cx.now).take(KEYS_PER_EVENT);
        for id in Vec::from_iter(due.map(|(_, id)| *id)) {
            self.advance(cx, calls, primaries, id);
        }
    }

    fn advance(&mut self, cx: &mut Context, calls: &mut Calls, primaries: &Primaries, id: u64) {
        let mover = self.movers.get_mut(&id).expect("a mover that is due exists");
        let mut out = Decisions::default();
        let mut own = None;
        let shard = cx.topology.shard_of(&mover.key.1);
        let leads = primaries.leads(cx.now, shard) || cx.topology.is_sole_owner(shard);
        let datacenters = Datacenters::of(cx, shard);
        if let Some(counter) = leads.then(|| read(cx, shard, &mover.key)).flatten() {
            let next = mover.advance(cx.now, &counter, &datacenters, &mut out);
            own = next.map(|next| own_call(cx, id, &mover.key, next));
        } else {
            // The calls had no effect, so the next primary may run them.
            let waiting = mover.waiting.drain(..).map(|waiter| waiter.id);
            if leads {
                out.answers.extend(waiting.map(|id| (id, Outcome::Failed(CallError::NoPrimary))));
            } else {
                out.released.extend(waiting);
            }
            *mover = Mover { key: mover.key.clone(), due: mover.due, ..Mover::default() };
        }
        if mover.is_finished() {
            self.ids.remove(&mover.key);
            self.schedule(id, None);
            self.movers.remove(&id);
        } else {
            let due = mover.next_due();
            self.schedule(id, due);
        }
        for (id, outcome) in out.answers {
            let incoming = calls.take(id).expect("a mover forgets the calls that time out");
            calls.reply(incoming.requester, outcome, false);
        }
        let released = out.released.into_iter().filter_map(|id| calls.take(id));
        released.chain(own).for_each(|incoming| cx.then(Next::Route(incoming)));
    }
}

/// The amount of a take; `None` for any other call.
fn amount_of(incoming: &IncomingCall) -> Option<u64> {
    match incoming.call.operation.on_bounded()? {
        BoundedOperation::Take { amount, .. } => Some(*amount),
        _ => None,
    }
}

fn read(cx: &mut Context, shard: u16, (keyspace, key): &KeyOf) -> Option<Bounded> {
    let (time, is_served) = (call_time(cx), cx.serves(shard));
    let replica = cx.replicas.get(shard).filter(|_| is_served)?;
    let key = KeyAddress { keyspace: *keyspace, key };
    let mut cells = replica.reader(&mut cx.store, key, time).ok()?;
    Bounded::read(&mut cells).ok()
}

fn own_call(cx: &Context, id: u64, key: &KeyOf, operation: BoundedOperation) -> IncomingCall {
    let call = Call {
        keyspace: key.0,
        key: key.1.clone(),
        read: Level::LocalQuorum,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation: operation.into(),
    };
    let shard = cx.topology.shard_of(&call.key);
    IncomingCall::new(Requester::Mover(id), shard, call, Needs::Nothing, cx.deadline())
}
