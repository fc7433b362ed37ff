//! What `starling predict` says of a run: the same model, over what the nodes of the run measured.
//!
//! The model draws every way independently, as half of a round trip that a node has measured with
//! its own writes, and takes the longest. So it knows of losses and outages what the nodes have
//! seen of them, and takes a half of that, as if the way back had waited as long.

use node::pbs::{Datacenter, Peer, Prediction, Question, Quorum, predict};
use node::{Histogram, Introspection};
use sim::Setup;

const DRAWS: usize = 20_000;

/// Predicts when every owner has a write; `None` without measurements.
pub(super) fn predicted(setup: &Setup, nodes: &[Introspection], seed: u64) -> Option<Prediction> {
    let near = trips(nodes, |node, datacenter| node.status.datacenter == datacenter);
    let far = trips(nodes, |node, datacenter| node.status.datacenter != datacenter);
    let peers: Vec<Peer<'_>> = (0..)
        .zip(&setup.datacenters)
        .flat_map(|(at, count)| {
            let copies = (*count).min(u32::from(setup.replication)) as usize;
            // The writer is an owner of the first.
            let (others, trips) = if at == 0 { (copies - 1, &near) } else { (copies, &far) };
            std::iter::repeat_n(Peer { datacenter: Datacenter(at), trips }, others)
        })
        .collect();
    // Convergence time does not depend on the write or read level.
    let any = Quorum { within: None, answers: 1 };
    let question = Question { peers: &peers, write: any, reader: Datacenter(0), read: any };
    predict(question, DRAWS, &mut fastrand::Rng::with_seed(seed))
}

/// All round trips from nodes to datacenters that stand to them in some way.
fn trips(nodes: &[Introspection], is_wanted: impl Fn(&Introspection, &str) -> bool) -> Histogram {
    let mut trips = Histogram::new();
    for node in nodes {
        let arrivals = node.ledger.arrivals.iter();
        let wanted = arrivals.filter(|(datacenter, _)| is_wanted(node, datacenter));
        wanted.for_each(|(_, arrivals)| trips.merge(&arrivals.heard));
    }
    trips
}
