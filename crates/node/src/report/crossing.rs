//! How many writes have been made on either side of the link to another datacenter.

use causality::{Actor, Clock, Counters};
use replica::Replica;
use storage::Store;

use crate::node::Node;

/// Counts of the writes that a replica has ever applied. They are read from its clock, so they
/// survive a restart, and include the writes of nodes that are gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteCounts {
    /// Those made in this datacenter.
    pub made: u64,
    /// Those of them that an owner in the other datacenter is known to have.
    pub delivered: u64,
    /// Those made in the other datacenter.
    pub received: u64,
}

impl Node<dyn Store> {
    /// Counts the writes of each complete replica, with regard to another datacenter.
    pub fn write_counts(&self, other: &str) -> impl Iterator<Item = (u16, WriteCounts)> {
        let cx = &self.cx;
        let is_there = move |node| {
            cx.membership.roster.view.get(node).is_some_and(|it| it.datacenter == other)
        };
        let of_replica = move |(shard, replica): (u16, &Replica)| {
            let there = cx.topology.everyone(shard).iter().filter(|owner| is_there(**owner));
            let reported = Vec::from_iter(there.filter_map(|owner| replica.reported_by(*owner)));
            let mut counts = WriteCounts::default();
            for (actor, counters) in replica.whole_clock().iter() {
                if cx.topology.is_near(actor.node()) {
                    counts.made += counters.count();
                    counts.delivered += delivered(replica, &reported, actor).min(counters.count());
                } else if is_there(actor.node()) {
                    counts.received += counters.count();
                }
            }
            (shard, counts)
        };
        cx.replicas.iter().filter(|(shard, _)| cx.will_serve(*shard)).map(of_replica)
    }
}

/// How many of an actor's writes are in one of the `reported` clocks, or were once in all.
fn delivered(replica: &Replica, reported: &[&Clock], actor: Actor) -> u64 {
    if replica.sealed().is_retired(actor) {
        return u64::MAX;
    }
    let counts = reported.iter().filter_map(|clock| clock.get(actor)).map(Counters::count);
    counts.fold(replica.confirmed_through(actor), u64::max)
}
