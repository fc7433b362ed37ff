//! The messages of a tree walk, and the stateless responder.
//!
//! Invariants: an answer depends on the request and the tree alone, so any request can be repeated
//! or answered from another copy; nothing a peer sends makes this side panic, or hold more than
//! `nodes_max` times 16 fingerprints.
//!
//! Out of scope: bytes, and matching an answer with its request (the envelope's request id).

use std::num::NonZeroUsize;

use thiserror::Error;

use crate::digest::{Digest, Fingerprint};
use crate::node::{Depth, FANOUT, NodeRef};
use crate::tree::Tree;

/// The fingerprints of one node's children, in key-hash order.
pub type ChildSums = [Fingerprint; FANOUT];

/// A request of the walking side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalkRequest {
    /// The first request: compare roots, and return the root's children if they differ.
    Open {
        /// The sum of all elements, at the full 128 bits: equal roots are taken as equal contents.
        root: Digest,
        /// The number of elements.
        count: u64,
    },
    /// Every later request: return the children of these nodes.
    Nodes(Vec<NodeRef>),
}

/// The responder's reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WalkResponse {
    /// Root and count are equal: there is nothing to walk.
    Same,
    /// The children of every requested node, in the order of the request.
    Children {
        /// The depth of the answering tree, which may have changed since the last answer.
        depth: Depth,
        /// One entry for each requested node; for the root alone when the request opened the walk.
        sums: Vec<ChildSums>,
    },
    /// Some requested node has no children here: the answering tree is, or has become, too shallow.
    Shallow {
        /// The depth of the answering tree.
        depth: Depth,
    },
}

/// An invalid request, which gets no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WalkRequestError {
    /// The request names no node.
    #[error("the request names no node")]
    Empty,
    /// The request names more nodes than the responder allows.
    #[error("the request names {asked} nodes, more than {max}")]
    TooMany {
        /// How many nodes were named.
        asked: usize,
        /// The responder's limit.
        max: usize,
    },
}

/// Answers one request from a tree, or from a clone of it kept as a snapshot.
///
/// # Errors
/// The request names no node, or more than `nodes_max`.
pub fn answer(
    tree: &mut Tree,
    request: &WalkRequest,
    nodes_max: NonZeroUsize,
) -> Result<WalkResponse, WalkRequestError> {
    match request {
        WalkRequest::Open { root, count } if (*root, *count) == (tree.root(), tree.count()) => {
            Ok(WalkResponse::Same)
        }
        WalkRequest::Open { .. } => Ok(answer_children(tree, &[NodeRef::ROOT])),
        WalkRequest::Nodes(nodes) if nodes.is_empty() => Err(WalkRequestError::Empty),
        WalkRequest::Nodes(nodes) if nodes.len() > nodes_max.get() => {
            Err(WalkRequestError::TooMany { asked: nodes.len(), max: nodes_max.get() })
        }
        WalkRequest::Nodes(nodes) => Ok(answer_children(tree, nodes)),
    }
}

fn answer_children(tree: &mut Tree, nodes: &[NodeRef]) -> WalkResponse {
    let depth = tree.depth();
    if nodes.iter().any(|node| node.level() >= depth.get()) {
        return WalkResponse::Shallow { depth };
    }
    tree.settle();
    WalkResponse::Children {
        depth,
        sums: nodes.iter().map(|node| child_sums(tree, *node)).collect(),
    }
}

fn child_sums(tree: &Tree, node: NodeRef) -> ChildSums {
    let mut sums = [Fingerprint(0); FANOUT];
    for (sum, child) in sums.iter_mut().zip(node.children()) {
        *sum = tree.sum(child).fingerprint();
    }
    sums
}
