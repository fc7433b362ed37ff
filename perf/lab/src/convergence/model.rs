//! Applies the model of `starling predict` to the measurements of a simulated run.
//!
//! The model draws each one-way delay independently, as half of a measured round trip, and takes
//! the maximum. Delays from loss and outages are halved too, as if both directions had them.

use node::pbs::{Datacenter, Peer, Prediction, Quorum, Scenario, predict};
use node::{Histogram, Introspection};
use sim::Setup;

const DRAWS: usize = 20_000;

/// Predicts when every owner has a write; `None` without measurements.
pub(super) fn predicted(setup: &Setup, nodes: &[Introspection], seed: u64) -> Option<Prediction> {
    let near = trips(nodes, |node, datacenter| node.status.datacenter == datacenter);
    let far = trips(nodes, |node, datacenter| node.status.datacenter != datacenter);
    let peers: Vec<Peer<'_>> = (0..)
        .zip(setup.owner_counts())
        .flat_map(|(at, copies)| {
            // The writer is one of the owners in the first datacenter.
            let (others, trips) = if at == 0 { (copies - 1, &near) } else { (copies, &far) };
            std::iter::repeat_n(Peer { datacenter: Datacenter(at), trips }, others as usize)
        })
        .collect();
    // Convergence time does not depend on the write or read level.
    let any = Quorum { within: None, answers: 1 };
    let scenario = Scenario {
        peers: &peers,
        write: any,
        reader: Datacenter(0),
        read: any,
        is_at_primary: false,
    };
    predict(scenario, DRAWS, &mut fastrand::Rng::with_seed(seed))
}

/// Merges the round trips of the selected (node, datacenter) pairs.
fn trips(nodes: &[Introspection], is_wanted: impl Fn(&Introspection, &str) -> bool) -> Histogram {
    let mut trips = Histogram::new();
    for node in nodes {
        let arrivals = node.ledger.arrivals.iter();
        let wanted = arrivals.filter(|(datacenter, _)| is_wanted(node, datacenter));
        wanted.for_each(|(_, arrivals)| trips.merge(&arrivals.heard));
    }
    trips
}
