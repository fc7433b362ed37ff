//! Runs a walk between two local trees and counts its bytes.

use std::num::NonZeroUsize;

use merkle::{HashRange, Tree, Walk, WalkRequest, WalkResponse, answer};

/// The budgeted cost of any message's header.
const HEADER_BYTES: usize = 16;

/// The cost of a walk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cost {
    pub(crate) rounds: usize,
    pub(crate) request_bytes: usize,
    pub(crate) response_bytes: usize,
    /// The most nodes the walk ever had waiting.
    pub(crate) pending_max: usize,
}

impl Cost {
    pub(crate) fn bytes(&self) -> usize {
        self.request_bytes + self.response_bytes
    }
}

/// Walks two trees to the end.
pub(crate) fn run_walk(
    ours: &mut Tree,
    theirs: &mut Tree,
    nodes_max: usize,
) -> (Vec<HashRange>, Cost) {
    let mut walk = Walk::new(limit(nodes_max));
    let mut cost = Cost::default();
    while round(&mut walk, ours, theirs, &mut cost) {}
    assert_eq!(walk.pending_count(), 0);
    (walk.take_ranges(), cost)
}

/// Runs one request and its response; false if the walk is done.
pub(crate) fn round(walk: &mut Walk, ours: &mut Tree, theirs: &mut Tree, cost: &mut Cost) -> bool {
    let Some(ask) = walk.next_request(ours) else {
        assert!(walk.is_done());
        return false;
    };
    assert!(!walk.is_done());
    let response = answer(theirs, &ask, NonZeroUsize::MAX).unwrap();
    cost.rounds += 1;
    cost.request_bytes += request_size(&ask);
    cost.response_bytes += response_size(&response);
    walk.take(ours, &response).unwrap();
    cost.pending_max = cost.pending_max.max(walk.pending_count());
    true
}

pub(crate) fn limit(nodes_max: usize) -> NonZeroUsize {
    NonZeroUsize::new(nodes_max).unwrap()
}

fn request_size(ask: &WalkRequest) -> usize {
    HEADER_BYTES
        + match ask {
            WalkRequest::Open { .. } => 16 + 8,
            WalkRequest::Nodes(nodes) => 4 * nodes.len(),
        }
}

fn response_size(response: &WalkResponse) -> usize {
    HEADER_BYTES
        + match response {
            WalkResponse::Same => 0,
            WalkResponse::Children { sums, .. } => 1 + 8 * 16 * sums.len(),
            WalkResponse::Shallow { .. } => 1,
        }
}
