//! Linearizable keyspaces: Paxos over one shared register for each shard.
//!
//! A *group* is one shard of one such keyspace. Its leader runs the waiting calls on a trial, and
//! has their operations decided before any node applies them. Owners decide nothing: they store
//! and merge the group's [`record`], which is written and read at a quorum like any key.
//!
//! ```text
//! take over  write a promise -> check -> fetch what precedes the proposal found -> decide it
//! decide     write the proposal -> check -> apply, send and answer
//! check      a quorum read, begun after the step before; a higher ballot ends the leadership
//! ```
//!
//! Invariants: a replica applies only decided operations of a group's actor, and a leader runs a
//! batch only on exactly those. A call is answered only after a check that began after it ran.

mod batches;
mod leading;
mod record;

use std::collections::{BTreeMap, VecDeque};

use api::{CallError, Home, Level, Outcome};
use causality::{Actor, Counters, HybridTime, Instant, Millis};
use cells::types::deadline::NEVER;
use cells::types::string;
use cells::{KeyAddress, Keyspace, OwnedOp};
use replica::describe_record;
use sorted::VecMap;
use wire::{HomeChoice, RequestId};

use crate::calls::call::IncomingCall;
use crate::calls::next::Next;
use crate::calls::{Calls, WaitingFor};
use crate::context::Context;
use crate::event::Requester;
use crate::homes::Homing;
use crate::primaries::Primaries;
use crate::primaries::route::Route;
use crate::trial::{RECORD_PREFIX, group_actor};
use batches::Batch;
use record::{Ballot, Proposal, Record};

/// How often a group with waiting calls checks that it is still this node's.
const LOOK_EVERY_MS: u64 = 50;

/// A keyspace and a shard.
type GroupId = (Keyspace, u16);

/// The groups that this node leads, or is about to.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    open: VecMap<GroupId, Box<Group>>,
    /// The group of each request that has not been answered.
    requests: BTreeMap<u64, GroupId>,
    due: Option<Instant>,
    has_trials: bool,
}

/// Agreement, with all that it may use.
pub(crate) struct Leader<'a> {
    pub(crate) groups: &'a mut Groups,
    pub(crate) calls: &'a mut Calls,
    pub(crate) primaries: &'a Primaries,
    pub(crate) homing: &'a Homing,
    /// A transaction spans several turns.
    pub(crate) is_in_transaction: bool,
}

#[derive(Debug)]
struct Group {
    id: GroupId,
    choice: HomeChoice,
    actor: Actor,
    level: Level,
    key: Vec<u8>,
    /// The ids of its queued calls.
    waiting: VecDeque<RequestId>,
    stage: Stage,
    /// The request that the stage waits for, and then its outcome.
    request: Option<u64>,
    answer: Option<Outcome>,
    due: Option<Instant>,
    stepped_down_at: Option<Instant>,
    /// How many ballots have logged a batch and failed, since the last decision.
    failed_count: u32,
    ballot: Ballot,
    /// How many operations are decided, and the time of the last batch.
    end: u64,
    time: HybridTime,
    /// The last of those, by the request that sends them; `None` once a quorum has them.
    unconfirmed: VecDeque<(Option<u64>, Vec<OwnedOp>)>,
    batch: Batch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Does not lead. It takes over from `not_before` on: for a call, or at once if `is_eager`.
    Following {
        not_before: Instant,
        is_eager: bool,
    },
    Promising,
    CheckingPromise,
    CatchingUp,
    Leading,
    /// A transaction of the batch is with the driver.
    Running,
    Proposing,
    Checking,
}

/// Returns the time up to which this replica has applied all that its record of a linearizable
/// keyspace proposes. A renewal may have been answered, and yet be in no replica but its leader's.
pub(crate) fn agreed_until(cx: &mut Context, keyspace: Keyspace, shard: u16) -> Millis {
    if !cx.home_of(keyspace).is_some_and(|home| home.is_linearizable) {
        return NEVER;
    }
    let Group { choice, actor, key, .. } = Group::new(cx, (keyspace, shard));
    let Some(replica) = cx.replicas.get(shard) else { return Millis(0) };
    let applied = replica.clock().get(actor).map_or(0, Counters::base);
    let key = KeyAddress { keyspace: Keyspace::OWN, key: &key };
    let reader = replica.stored_reader(&mut cx.store, key);
    let Ok(versions) = reader.and_then(|mut cells| string::siblings(&mut cells)) else {
        return Millis(0);
    };
    let record = Record::of_values(&choice, versions.iter().map(|it| &it.value[..]));
    let Some(Proposal { start, ops, .. }) = record.map(|record| record.accepted) else {
        return Millis(0);
    };
    let Some(known) = applied.checked_sub(start).and_then(|it| usize::try_from(it).ok()) else {
        return Millis(0);
    };
    let time_of = |op: &Vec<u8>| describe_record(op).map_or(Millis(0), |(time, _)| time.millis());
    ops.get(known).map_or(NEVER, time_of)
}

impl Group {
    fn new(cx: &Context, id @ (keyspace, shard): GroupId) -> Self {
        let choice = cx.membership.roster.homes[&keyspace].choice.clone();
        let is_everywhere = choice.home.as_ref().is_some_and(Home::is_everywhere);
        let actor = group_actor(keyspace, &choice);
        let mut keys = (0_u32..).map(|salt| format!("{RECORD_PREFIX}{}:{salt}", keyspace.0));
        let key = keys.find(|key| cx.topology.shard_of(key.as_bytes()) == shard);
        Self {
            id,
            choice,
            actor,
            level: if is_everywhere { Level::Quorum } else { Level::LocalQuorum },
            key: key.expect("some key is in every shard").into_bytes(),
            waiting: VecDeque::new(),
            stage: Stage::Following { not_before: cx.now, is_eager: true },
            request: None,
            answer: None,
            due: Some(cx.now),
            stepped_down_at: None,
            failed_count: 0,
            ballot: Ballot::default(),
            end: 0,
            time: HybridTime::default(),
            unconfirmed: VecDeque::new(),
            batch: Batch::default(),
        }
    }
}

impl Groups {
    /// Has the transaction that runs for a request fail, and leave nothing in its batch.
    pub(crate) fn refuse_running(&mut self, request: u64, error: CallError) {
        if let Some(group) = self.requests.get(&request).and_then(|id| self.open.get_mut(id)) {
            group.batch.running().refusal = Some(error);
        }
    }

    pub(crate) const fn next_deadline(&self) -> Option<Instant> {
        self.due
    }

    pub(crate) fn has(&self, keyspace: Keyspace) -> bool {
        self.open.range((keyspace, 0)..=(keyspace, u16::MAX)).next().is_some()
    }

    /// Whether calls have run on a trial, and wait for the decision.
    pub(crate) fn has_batch(&self) -> bool {
        self.open.values().any(|group| group.batch.has_calls())
    }

    /// Whether a transaction of a group is with the driver.
    pub(crate) fn is_running_transaction(&self) -> bool {
        self.open.values().any(|group| group.stage == Stage::Running && group.request.is_some())
    }

    pub(crate) fn wake_all(&mut self) {
        for group in self.open.values_mut() {
            (group.due, self.due) = (Some(Instant(0)), Some(Instant(0)));
        }
    }

    /// Drops the trials, whose replicas may change now. A batch begins its trial again.
    #[inline]
    pub(crate) fn forget_trials(&mut self) {
        if std::mem::take(&mut self.has_trials) {
            self.open.values_mut().for_each(|group| group.batch.forget_trial());
        }
    }

    /// Puts a group back that was taken out to be worked on.
    fn keep(&mut self, group: Box<Group>) {
        self.due = self.due.into_iter().chain(group.due).min();
        self.open.insert(group.id, group);
    }

    fn new_request(&mut self, cx: &mut Context, group: &Group) -> (u64, Requester) {
        let id = cx.new_request().0;
        self.requests.insert(id, group.id);
        (id, Requester::Group(id))
    }
}

impl Leader<'_> {
    /// Takes a group's first waiting call.
    fn next_call(&mut self, group: &mut Group) -> Option<IncomingCall> {
        std::iter::from_fn(|| group.waiting.pop_front()).find_map(|id| self.calls.take(id))
    }

    /// Has the waiting calls routed anew, in the order of their pipelines.
    fn park_waiting(&mut self, cx: &mut Context, group: &mut Group) {
        while let Some(incoming) = self.next_call(group) {
            cx.then(Next::Park(incoming));
        }
    }

    /// Makes a call wait for the next batch of its group.
    pub(crate) fn join_group(&mut self, cx: &mut Context, id: GroupId, incoming: IncomingCall) {
        let mut group = self.groups.open.remove(&id).unwrap_or_else(|| Group::new(cx, id).into());
        group.waiting.push_back(self.calls.queue(cx, incoming, WaitingFor::Batch));
        let due = if group.request.is_none() { cx.now } else { cx.now.plus(LOOK_EVERY_MS) };
        group.due = group.due.into_iter().chain([due]).min();
        self.groups.keep(group);
    }

    /// Begins to lead the groups that have become this node's, so that what a lost leader has
    /// answered is applied everywhere, and ends the others.
    pub(crate) fn review_groups(&mut self, cx: &Context) {
        for keyspace in cx.membership.homes.foreign.iter() {
            for id in (0..cx.topology.shard_count()).map(|shard| (keyspace, shard)) {
                if self.should_lead(cx, id) != self.groups.open.contains_key(&id) {
                    let mut group =
                        self.groups.open.remove(&id).unwrap_or_else(|| Group::new(cx, id).into());
                    group.due = Some(cx.now);
                    self.groups.keep(group);
                }
            }
        }
    }

    /// Who leads matters only for progress.
    fn should_lead(&self, cx: &Context, (keyspace, shard): GroupId) -> bool {
        let Some(home) = cx.home_of(keyspace).filter(|home| home.is_linearizable) else {
            return false;
        };
        let home = (!home.is_everywhere()).then_some(home.datacenter.as_str());
        self.primaries.leads(cx.now, shard)
            && cx.serves(shard)
            && !cx.membership.homes.moving.contains(keyspace)
            && self.homing.route_to_leader(cx, shard, home, Route::Here) == Route::Here
    }

    /// Takes the outcome of one of a group's requests.
    pub(crate) fn on_group_answer(&mut self, cx: &mut Context, request: u64, outcome: Outcome) {
        let id = self.groups.requests.remove(&request);
        let Some(mut group) = id.and_then(|id| self.groups.open.remove(&id)) else { return };
        if group.request != Some(request) {
            group.note_sent(request, &outcome);
            group.due = Some(cx.now);
        } else if group.stage == Stage::Running {
            // The driver goes on with the next transaction in the same turn.
            group.request = None;
            Self::end_tried(&mut group, outcome);
            self.run_batch(cx, &mut group);
        } else {
            (group.request, group.answer, group.due) = (None, Some(outcome), Some(cx.now));
        }
        self.groups.keep(group);
    }

    /// Lets each group that is due make its next step.
    pub(crate) fn advance_groups(&mut self, cx: &mut Context) {
        if self.groups.due.is_none_or(|due| cx.now < due) || self.is_in_transaction {
            return;
        }
        self.groups.forget_trials();
        let due = self.groups.open.values().filter(|it| it.due.is_some_and(|due| due <= cx.now));
        for id in Vec::from_iter(due.map(|group| group.id)) {
            let mut group = self.groups.open.remove(&id).expect("it is due");
            group.due = None;
            if self.advance_group(cx, &mut group) {
                self.groups.open.insert(id, group);
            }
        }
        self.groups.due = self.groups.open.values().filter_map(|group| group.due).min();
    }

    /// Returns whether the group is still this node's.
    fn advance_group(&mut self, cx: &mut Context, group: &mut Group) -> bool {
        while group.waiting.pop_front_if(|id| self.calls.get(*id).is_none()).is_some() {}
        if group.request.is_none()
            && let Err(refusal) = self.end_step(cx, group)
        {
            self.step_down(cx, group, &refusal);
        }
        if group.request.is_none() {
            let record = cx.membership.roster.homes.get(&group.id.0);
            if !self.should_lead(cx, group.id) || record.is_none_or(|it| it.choice != group.choice)
            {
                self.park_waiting(cx, group);
                return false;
            }
            if let Err(refusal) = self.begin_step(cx, group) {
                self.step_down(cx, group, &refusal);
            }
        }
        if !group.waiting.is_empty() {
            group.due = group.due.into_iter().chain([cx.now.plus(LOOK_EVERY_MS)]).min();
        }
        true
    }
}
