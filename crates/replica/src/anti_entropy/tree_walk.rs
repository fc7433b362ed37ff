//! Finding where two replicas differ: the hash trees are walked, not the rows.

use std::num::NonZeroUsize;

use merkle::{Walk, WalkRequest, WalkResponse, answer};

use crate::error::ReplicaError;
use crate::replica::Replica;

/// The most tree nodes per request, so that replies stay within 16 KiB.
const NODES_MAX: NonZeroUsize = NonZeroUsize::new(128).expect("not zero");

impl Replica {
    /// Starts a walk against another replica's tree.
    #[must_use]
    pub fn start_walk(&self) -> Walk {
        Walk::new(NODES_MAX)
    }

    /// Returns the next request of a walk, or `None` when it is finished.
    #[must_use]
    pub fn walk_request(&self, walk: &Walk) -> Option<WalkRequest> {
        walk.next_request(&self.tree)
    }

    /// Processes the reply to the last request.
    ///
    /// # Errors
    /// The answer does not fit the request; the walk has not moved.
    pub fn walk_reply(
        &mut self,
        walk: &mut Walk,
        response: &WalkResponse,
    ) -> Result<(), ReplicaError> {
        walk.take(&mut self.tree, response).map_err(|_| ReplicaError::Unexpected("tree response"))
    }

    /// Answers a walk over the current tree.
    ///
    /// # Errors
    /// The request is invalid.
    pub fn walk_answer(&mut self, query: &WalkRequest) -> Result<WalkResponse, ReplicaError> {
        let reply = answer(&mut self.tree, query, NODES_MAX);
        reply.map_err(|_| ReplicaError::Unexpected("tree request"))
    }
}
