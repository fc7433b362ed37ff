//! The read phase of several calls at once: those of a transaction, or those that are held back in
//! a pipeline. It is an ordinary read on each of their shards, whose only purpose is what it
//! fetches. The calls then run here in order, as at any other level.

use std::collections::BTreeSet;

use api::{
    Batch, Call, CallError, CallOrder, Level, Operation, Outcome, Part, Reads, ShardOperation,
};
use causality::Clock;
use cells::Keyspace;
use sorted::VecMap;
use wire::RequestId;

use super::Coordinator;
use super::pipelines::{Access, Held};
use super::reads::{may_settle, read_phase_level};
use super::routing::has_one_order;
use crate::calls::WaitingFor;
use crate::calls::admission::is_one;
use crate::calls::call::{IncomingCall, Needs};
use crate::calls::read_plan::{KEYS_MAX, keys_of};
use crate::cluster::levels::RunAs;
use crate::context::Context;
use crate::event::{KeyOf, Requester, TransactionId};

/// Reads that are under way.
#[derive(Debug)]
pub(super) struct Gathering {
    level: Level,
    reads_left: usize,
    purpose: Purpose,
}

#[derive(Debug)]
enum Purpose {
    /// What the transaction reads that is queued under this id.
    Transaction(RequestId, RunAs),
    /// What a transaction's session has seen elsewhere.
    Session(RequestId, RunAs),
    /// So many held calls of the pipeline in which the reads are in flight.
    Pipeline(usize),
    /// This datacenter becomes the home of a keyspace, and needs this shard.
    Home(u16, RequestId),
}

impl Coordinator {
    /// Starts the reads of a transaction.
    pub(super) fn gather(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        read: Level,
        run_as: RunAs,
    ) {
        let count = |shard| (shard, read_of_shard(shard));
        let mut reads = match &incoming.call.operation {
            Operation::Atomic { reads: Reads::Keys(keys), .. } => reads_of(cx, keys),
            _ => (0..cx.topology.shard_count()).map(count).collect(),
        };
        // The transaction itself is refused what it needs of these.
        reads.retain(|(shard, _)| cx.serves(*shard));
        if reads.is_empty() {
            self.read_and_run(cx, incoming, read, run_as);
            return;
        }
        let (id, reads_left) = self.begin_reads(cx, &incoming, read, reads);
        let purpose =
            Purpose::Transaction(self.calls.queue(cx, incoming, WaitingFor::Reads), run_as);
        self.gatherings.insert(id, Gathering { level: read, reads_left, purpose });
    }

    /// Starts to fetch what a transaction's session has seen, and this node lacks.
    pub(super) fn gather_for_session(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        run_as: RunAs,
    ) {
        if incoming.deadline <= cx.now {
            return self.fail(incoming.requester, CallError::SessionAhead);
        }
        let lacking: Vec<_> = lacking(cx, &incoming.needs).cloned().collect();
        let (id, reads_left) = (self.transactions.new_id(), lacking.len());
        for (shard, clock) in lacking {
            let needs = clock.map_or(Needs::Forgotten, Needs::Clock);
            let read = read_for(id, &incoming, Level::One, (shard, read_of_shard(shard)));
            let call = Call { staleness: None, ..read.call };
            self.read_and_run(cx, IncomingCall { needs, call, ..read }, Level::One, RunAs::Owner);
        }
        let purpose = Purpose::Session(self.calls.queue(cx, incoming, WaitingFor::Reads), run_as);
        self.gatherings.insert(id, Gathering { level: Level::One, reads_left, purpose });
    }

    /// Starts to fetch a whole shard.
    pub(super) fn gather_for_home(
        &mut self,
        cx: &mut Context,
        fetch: RequestId,
        shard: u16,
        read: Level,
    ) {
        let call = Call {
            keyspace: Keyspace::OWN,
            key: Vec::new(),
            read,
            write: read,
            session: None,
            staleness: None,
            order: CallOrder::Near,
            operation: read_of_shard(shard),
        };
        let id = self.transactions.new_id();
        let one =
            IncomingCall::new(Requester::Gathering(id), shard, call, Needs::Nothing, cx.deadline());
        self.read_and_run(cx, one, read, RunAs::Owner);
        let purpose = Purpose::Home(shard, fetch);
        self.gatherings.insert(id, Gathering { level: read, reads_left: 1, purpose });
    }

    /// Starts one read phase for a released call and for those held behind it, which would else
    /// take a round trip each. It is as good as their own, since it begins after they have arrived.
    /// Returns whether the call must wait for that.
    pub(super) fn read_ahead(
        &mut self,
        cx: &mut Context,
        first: &mut Held,
        incoming: &IncomingCall,
    ) -> bool {
        let sender = first.position.sender;
        let read = read_phase_level(cx, incoming.shard, &incoming.call, RunAs::Primary);
        if is_one(read) || first.is_read_ahead || !has_one_order(cx, incoming) {
            return false;
        }
        let mut keys = BTreeSet::new();
        if !add_keys(cx, &mut keys, &incoming.call) {
            return false;
        }
        let behind = self.pipelines.held(sender);
        let covered = behind.take_while(|held| {
            self.calls.get(held.id).is_some_and(|it| add_keys(cx, &mut keys, &it.call))
        });
        let mut count = 1;
        for held in covered {
            held.is_read_ahead = true;
            count += 1;
        }
        if count == 1 {
            return false;
        }
        let (reads, purpose) = (reads_of(cx, &keys), Purpose::Pipeline(count));
        let (id, reads_left) = self.begin_reads(cx, incoming, read, reads);
        self.gatherings.insert(id, Gathering { level: read, reads_left, purpose });
        self.pipelines.begin(Requester::Gathering(id), first.position, Access::ALONE, false);
        first.is_read_ahead = true;
        true
    }

    /// Returns the id of the reads, and their number.
    fn begin_reads(
        &mut self,
        cx: &mut Context,
        incoming: &IncomingCall,
        read: Level,
        reads: Vec<(u16, Operation)>,
    ) -> (TransactionId, usize) {
        let (id, reads_left) = (self.transactions.new_id(), reads.len());
        for one in reads {
            // If only the call's bound asks for all owners, so does the bound of each read.
            let is_raised = read == Level::All && may_settle(cx, one.0, &incoming.call);
            let least = if is_raised { Level::EachQuorum } else { read };
            self.read_and_run(cx, read_for(id, incoming, least, one), read, RunAs::Owner);
        }
        (id, reads_left)
    }

    /// Takes the outcome of one read. The first failure, or the last success, ends the phase.
    pub(super) fn on_gathered(&mut self, cx: &mut Context, id: TransactionId, outcome: Outcome) {
        let Some(mut gathering) = self.gatherings.remove(&id) else { return };
        gathering.reads_left -= 1;
        let is_failed = matches!(outcome, Outcome::Failed(_));
        if gathering.reads_left > 0 && !is_failed {
            self.gatherings.insert(id, gathering);
            return;
        }
        let read_at = Some(gathering.level);
        match (gathering.purpose, outcome) {
            (Purpose::Home(shard, fetch), _) => {
                self.moves.end_read(cx.now, (shard, fetch), !is_failed);
            }
            (Purpose::Transaction(call, _) | Purpose::Session(call, _), Outcome::Failed(error)) => {
                let incoming = self.calls.take(call).expect("it does not time out");
                self.fail(incoming.requester, error);
            }
            (Purpose::Session(call, run_as), _) => {
                let mut incoming = self.calls.take(call).expect("it does not time out");
                // What a quorum had is here now, and goes with the call if that moves on.
                if let Needs::Shards(shards) = &mut incoming.needs {
                    for (shard, clock) in shards.iter_mut().filter(|(_, clock)| clock.is_none()) {
                        *clock = cx.replicas.get(*shard).map(|it| cx.finished_clock(*shard, it));
                    }
                }
                self.resume(cx, incoming, run_as);
            }
            (Purpose::Transaction(call, run_as), _) => {
                let incoming = self.calls.take(call).expect("it does not time out");
                self.resume(cx, IncomingCall { read_at, ..incoming }, run_as);
            }
            (Purpose::Pipeline(count), outcome) => {
                let sender = self.pipelines.end_answered(cx, Requester::Gathering(id), &outcome);
                // After a failure each call tries for itself, and gets its own error.
                let Some(sender) = sender.filter(|_| !is_failed) else { return };
                let covered = self.pipelines.held(sender).take(count);
                covered.for_each(|held| self.calls.update(held.id, |it| it.read_at = read_at));
            }
        }
    }
}

/// Whether a call is a transaction for which the read phase of its own shard will not do.
pub(super) fn needs_gathering(call: &Call, run_as: RunAs) -> bool {
    let Operation::Atomic { spans_all, reads, .. } = &call.operation else { return false };
    // It names no keys when it expects a primary, which has what its level needs of all shards.
    *reads != Reads::Shard || *spans_all && run_as != RunAs::Primary
}

/// Whether this node lacks something that a transaction's session has seen.
pub(super) fn is_behind_session(cx: &Context, needs: &Needs) -> bool {
    lacking(cx, needs).next().is_some()
}

/// The transaction itself is refused what it needs of shards that are not served.
fn lacking<'a>(
    cx: &'a Context,
    needs: &'a Needs,
) -> impl Iterator<Item = &'a (u16, Option<Clock>)> {
    needs.shards().iter().filter(|(shard, clock)| {
        cx.serves(*shard)
            && !clock.as_ref().is_some_and(|clock| cx.replicas[*shard].covers_except_retired(clock))
    })
}

/// One of the reads of a gathering.
fn read_for(
    id: TransactionId,
    incoming: &IncomingCall,
    read: Level,
    (shard, operation): (u16, Operation),
) -> IncomingCall {
    let key = match &operation {
        Operation::Batch(batch) => batch.parts[0].key.clone(),
        _ => Vec::new(),
    };
    let (order, session) = (CallOrder::Near, None);
    let call = Call { key, read, session, order, operation, ..incoming.call };
    IncomingCall::new(Requester::Gathering(id), shard, call, Needs::Nothing, incoming.deadline)
}

/// The cheapest operation whose read phase fetches a whole shard.
const fn read_of_shard(shard: u16) -> Operation {
    Operation::OnShard { shard, operation: ShardOperation::Count }
}

/// Adds the keys that a call reads; false if they are unknown, not here, or too many.
fn add_keys(cx: &Context, keys: &mut BTreeSet<KeyOf>, call: &Call) -> bool {
    let own: Vec<KeyOf> = match (&call.operation, keys_of(call)) {
        (Operation::Atomic { reads: Reads::Keys(own), .. }, _) if own.len() <= KEYS_MAX => {
            own.clone()
        }
        (Operation::Atomic { .. }, _) | (_, None) => return false,
        (_, Some(own)) => own.iter().map(|of| (of.keyspace, of.key.to_vec())).collect(),
    };
    let is_here = |(_, key): &KeyOf| !key.is_empty() && cx.serves(cx.topology.shard_of(key));
    let fits = !own.is_empty() && keys.len() + own.len() <= KEYS_MAX && own.iter().all(is_here);
    if fits {
        keys.extend(own);
    }
    fits
}

/// The cheapest operations whose read phases fetch some keys, with their shards.
fn reads_of<'a>(cx: &Context, keys: impl IntoIterator<Item = &'a KeyOf>) -> Vec<(u16, Operation)> {
    let mut parts: VecMap<u16, Vec<Part>> = VecMap::new();
    for (keyspace, key) in keys.into_iter().cloned() {
        let of_shard = parts.entry(cx.topology.shard_of(&key)).or_default();
        of_shard.push(Part { keyspace, key, operation: Operation::Exists });
    }
    parts.into_iter().map(|(shard, parts)| (shard, Operation::Batch(Batch::of(parts)))).collect()
}
