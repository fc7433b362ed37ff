//! The read phase of a transaction: an ordinary read on each of its shards, all at once, whose only
//! purpose is what it fetches. The transaction then runs here, as at any other level.

use std::collections::BTreeMap;

use api::{Batch, Call, CallOrder, Level, Operation, Outcome, Part, Reads, ShardOperation};

use super::Coordinator;
use super::call::IncomingCall;
use super::sessions::Needs;
use crate::cluster::levels::AckPolicy;
use crate::context::Context;
use crate::event::{Requester, TransactionId};

/// A transaction that waits for its reads.
#[derive(Debug)]
pub(super) struct Gathering {
    incoming: IncomingCall,
    ack_policy: AckPolicy,
    reads_left: usize,
}

impl Coordinator {
    /// Starts the reads of a transaction.
    pub(super) fn gather(
        &mut self,
        cx: &mut Context,
        incoming: IncomingCall,
        read: Level,
        ack_policy: AckPolicy,
    ) {
        let mut reads = reads_of(cx, &incoming.call);
        // The transaction itself is refused what it needs of these.
        reads.retain(|(shard, _)| cx.serves(*shard));
        if reads.is_empty() {
            self.read_and_run(cx, incoming, read, ack_policy);
            return;
        }
        let (id, reads_left) = (self.transactions.new_id(), reads.len());
        for (shard, operation) in reads {
            let key = match &operation {
                Operation::Batch(batch) => batch.parts[0].key.clone(),
                _ => Vec::new(),
            };
            let (order, session) = (CallOrder::Near, None);
            let call = Call { key, read, session, order, operation, ..incoming.call };
            let (requester, needs) = (Requester::Gathering(id), Needs::Nothing);
            let one = IncomingCall { requester, shard, call, needs, ..incoming };
            self.read_and_run(cx, one, read, AckPolicy::All);
        }
        self.gatherings.insert(id, Gathering { incoming, ack_policy, reads_left });
    }

    /// Takes the outcome of one read. The first failure, or the last success, ends the phase.
    pub(super) fn on_gathered(&mut self, cx: &mut Context, id: TransactionId, outcome: Outcome) {
        let Some(mut gathering) = self.gatherings.remove(&id) else { return };
        gathering.reads_left -= 1;
        if let Outcome::Failed(error) = outcome {
            return self.fail(gathering.incoming.requester, error);
        }
        if gathering.reads_left > 0 {
            self.gatherings.insert(id, gathering);
            return;
        }
        self.resume(cx, gathering.incoming, gathering.ack_policy);
    }
}

/// Whether a call is a transaction for which the read phase of its own shard will not do.
pub(super) fn needs_gathering(call: &Call, ack_policy: AckPolicy) -> bool {
    let Operation::Atomic { spans_all, reads, .. } = &call.operation else { return false };
    // It names no keys when it expects a primary, which has what its level needs of all shards.
    *reads != Reads::Shard || *spans_all && ack_policy != AckPolicy::WithPrimary
}

/// The cheapest operations whose read phases fetch what a transaction reads, with their shards.
fn reads_of(cx: &Context, call: &Call) -> Vec<(u16, Operation)> {
    let Operation::Atomic { reads: Reads::Keys(keys), .. } = &call.operation else {
        let count = |shard| (shard, Operation::OnShard { shard, operation: ShardOperation::Count });
        return (0..cx.topology.shard_count()).map(count).collect();
    };
    let mut parts: BTreeMap<u16, Vec<Part>> = BTreeMap::new();
    for (keyspace, key) in keys.iter().cloned() {
        let of_shard = parts.entry(cx.topology.shard_of(&key)).or_default();
        of_shard.push(Part { keyspace, key, operation: Operation::Exists });
    }
    parts.into_iter().map(|(shard, parts)| (shard, Operation::Batch(Batch::of(parts)))).collect()
}
