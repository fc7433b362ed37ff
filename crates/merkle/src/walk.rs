//! The initiator's side of a tree comparison: it keeps the state and sends one request at a time.
//!
//! Invariants: the frontier is in key-hash order, its deepest nodes first, so that differing ranges
//! come out in order and the frontier never holds more than 16 nodes per level for each node of a
//! full request; every accepted answer makes progress, so a walk ends whatever the other side
//! replies. Both trees may change between rounds: a changed range may then be reported although it
//! is now equal, or be missed although it differs. The next walk finds a missed one.
//!
//! Out of scope: sending, repeating lost requests (`next_request` is the same until an answer
//! is taken), and what to do about the ranges found.
//!
//! ```text
//!   ask    Open(root, count)   ->   Same, the end
//!                              ->   Children of the root
//!   ask    Nodes(differing)    ->   Children of each, and so on down to the finest shared level
//!                              ->   Shallow: the tree has shrunk; its leaves are fine enough
//! ```

use std::num::NonZeroUsize;

use thiserror::Error;

use crate::digest::Fingerprint;
use crate::message::{ChildSums, WalkRequest, WalkResponse};
use crate::node::{Depth, HashRange, NodeRef};
use crate::tree::Tree;

/// A comparison of the local tree with a remote one. It is a plain value that can be stored, cloned
/// and resumed at any time.
#[derive(Clone, Debug)]
pub struct Walk {
    nodes_max: NonZeroUsize,
    /// The roots are still to be compared.
    is_opening: bool,
    /// The finest level that both trees are known to have.
    depth: Depth,
    /// Nodes that differ and whose children are to be compared, last one first.
    frontier: Vec<NodeRef>,
    ranges: Vec<HashRange>,
}

/// An answer that does not fit its request; the walk was left as it was and can ask again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WalkResponseError {
    /// The walk has ended.
    #[error("a response to a walk that has ended")]
    Unsolicited,
    /// The answer is of the wrong kind for the request.
    #[error("a response of the wrong kind for the request")]
    WrongKind,
    /// The answer is about more or fewer nodes than the request.
    #[error("the response covers {received} nodes, the request {asked}")]
    Incomplete {
        /// How many nodes the request named.
        asked: usize,
        /// How many nodes the answer is about.
        received: usize,
    },
    /// The reply's depth contradicts its content.
    #[error("an answer that contradicts its depth of {}", .0.get())]
    Contradictory(Depth),
}

impl Walk {
    /// Starts a walk whose requests name at most `nodes_max` nodes.
    #[must_use]
    pub fn new(nodes_max: NonZeroUsize) -> Self {
        Self {
            nodes_max,
            is_opening: true,
            depth: Depth::MAX,
            frontier: vec![NodeRef::ROOT],
            ranges: Vec::new(),
        }
    }

    /// Processes the reply to the current request.
    ///
    /// # Errors
    /// The answer does not fit the request.
    pub fn take(
        &mut self,
        tree: &mut Tree,
        response: &WalkResponse,
    ) -> Result<(), WalkResponseError> {
        let deepest = self.frontier.last().ok_or(WalkResponseError::Unsolicited)?.level();
        match response {
            WalkResponse::Same if self.is_opening => {
                self.frontier.clear();
                Ok(())
            }
            WalkResponse::Same => Err(WalkResponseError::WrongKind),
            WalkResponse::Shallow { .. } if self.is_opening => Err(WalkResponseError::WrongKind),
            WalkResponse::Children { depth, sums } if deepest < depth.get() => {
                self.take_children(tree, *depth, sums)
            }
            WalkResponse::Shallow { depth } if depth.get() <= deepest => {
                self.narrow(*depth);
                Ok(())
            }
            WalkResponse::Children { depth, .. } | WalkResponse::Shallow { depth } => {
                Err(WalkResponseError::Contradictory(*depth))
            }
        }
    }

    /// Drains the differing ranges found so far, ascending, with adjacent ones merged.
    ///
    /// A caller that takes them after every answer keeps the walk's memory bounded however much
    /// differs.
    pub fn take_ranges(&mut self) -> Vec<HashRange> {
        std::mem::take(&mut self.ranges)
    }

    /// Returns the request whose answer the walk needs next, or `None` if it has ended.
    #[must_use]
    pub fn next_request(&self, tree: &Tree) -> Option<WalkRequest> {
        (!self.is_done()).then(|| match self.is_opening {
            true => WalkRequest::Open { root: tree.root(), count: tree.count() },
            false => {
                WalkRequest::Nodes(self.frontier.iter().rev().take(self.asked()).copied().collect())
            }
        })
    }

    /// Returns whether the walk has ended.
    #[must_use]
    pub const fn is_done(&self) -> bool {
        self.frontier.is_empty()
    }

    /// Counts the nodes that are known to differ and still to be asked about.
    #[must_use]
    pub const fn pending_count(&self) -> usize {
        self.frontier.len()
    }

    fn take_children(
        &mut self,
        tree: &mut Tree,
        depth: Depth,
        sums: &[ChildSums],
    ) -> Result<(), WalkResponseError> {
        let asked = self.asked();
        if sums.len() != asked {
            return Err(WalkResponseError::Incomplete { asked, received: sums.len() });
        }
        tree.settle();
        self.is_opening = false;
        self.depth = self.depth.min(depth).min(tree.depth());
        let batch = self.frontier.split_off(self.frontier.len() - asked);
        let mut deeper = Vec::new();
        for (node, sums) in batch.into_iter().rev().zip(sums) {
            self.compare(tree, node, sums, &mut deeper);
        }
        self.frontier.extend(deeper.into_iter().rev());
        Ok(())
    }

    /// Compares a node's children. Differing leaves are reported, differing inner nodes queued.
    fn compare(
        &mut self,
        tree: &Tree,
        node: NodeRef,
        sums: &[Fingerprint],
        deeper: &mut Vec<NodeRef>,
    ) {
        if node.level() >= self.depth.get() {
            // The local tree shrank since the request, so this node cannot be split further.
            return self.found(node);
        }
        for (child, theirs) in node.children().zip(sums) {
            if tree.sum(child).fingerprint() == *theirs {
                continue;
            }
            if child.level() == self.depth.get() {
                self.found(child);
            } else {
                deeper.push(child);
            }
        }
    }

    /// Limits the walk to the other tree's depth, and reports the queued nodes at or below it.
    fn narrow(&mut self, depth: Depth) {
        self.depth = self.depth.min(depth);
        while let Some(node) = self.frontier.pop_if(|node| node.level() >= depth.get()) {
            self.found(node);
        }
    }

    fn found(&mut self, node: NodeRef) {
        let range = node.range();
        match self.ranges.last_mut() {
            Some(last) if last.last.checked_add(1) == Some(range.first) => last.last = range.last,
            _ => self.ranges.push(range),
        }
    }

    /// Counts the nodes of the current request.
    fn asked(&self) -> usize {
        self.frontier.len().min(self.nodes_max.get())
    }
}
