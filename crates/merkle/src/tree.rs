//! The tree: sums of element digests over ranges of key hashes, one leaf touched per change.
//!
//! Invariants: every node's value is the sum over its range, not a hash of its children, so trees
//! of different depth compare level by level; the root is the sum of all elements, always up to
//! date; the levels between are caches, brought up to date by `settle` before they are read.
//! The tree does not know which elements it contains: subtracting one that was never added leaves a
//! wrong sum, as adding a wrong one does. Only comparing trees detects either.
//!
//! Out of scope: what an element is and how it is hashed; when to change depth; bytes.

use std::hint::black_box;

use crate::digest::Digest;
use crate::level::{Level, empty_sums};
use crate::node::{Depth, FANOUT, NodeRef};

/// An incremental hash tree over the 64-bit space of key hashes.
#[derive(Clone, Debug)]
pub struct Tree {
    depth: Depth,
    count: u64,
    root: Digest,
    leaves: Box<[Digest]>,
    /// Levels 1 to depth - 1, the root's children first; none in the shallowest tree.
    inner: Vec<Level>,
}

/// The sum of one leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// The leaf's index among all leaves, in key-hash order.
    pub index: u32,
    /// The sum of the leaf's elements.
    pub digest: Digest,
}

impl Tree {
    /// Creates an empty tree of the least depth.
    #[must_use]
    pub fn new() -> Self {
        Self::with_depth(Depth::MIN)
    }

    /// Creates an empty tree of the depth that will suit `count` elements.
    ///
    /// Filling a tree of the right depth saves rebuilding it afterwards.
    #[must_use]
    pub fn for_count(count: u64) -> Self {
        Self::with_depth(Depth::for_count(count))
    }

    /// Creates an empty tree.
    #[must_use]
    pub fn with_depth(depth: Depth) -> Self {
        let inner = (1..depth.get()).map(Level::empty).collect();
        Self { depth, count: 0, root: Digest::ZERO, leaves: empty_sums(depth.leaf_count()), inner }
    }

    /// Creates a tree of the least depth from the sums that [`Tree::top`] gave.
    #[must_use]
    pub fn with_top(top: [Digest; FANOUT], count: u64) -> Self {
        Self { count, root: top.into_iter().sum(), leaves: top.into(), ..Self::new() }
    }

    /// Adds one element's digest at its key's hash.
    #[inline]
    pub fn add(&mut self, key_hash: u64, digest: Digest) {
        self.count = self.count.saturating_add(1);
        self.root += digest;
        *self.touch(key_hash) += digest;
    }

    /// Removes an element that was added before.
    #[inline]
    pub fn subtract(&mut self, key_hash: u64, digest: Digest) {
        self.subtract_many(key_hash, digest, 1);
    }

    /// Removes `count` elements of one key, given the sum of their digests.
    #[inline]
    pub fn subtract_many(&mut self, key_hash: u64, digest: Digest, count: u64) {
        // The count may come from a damaged checkpoint: saturate, a verification will see it.
        self.count = self.count.saturating_sub(count);
        self.root -= digest;
        *self.touch(key_hash) -= digest;
    }

    /// Makes the tree shallower without a rescan: the cached sums at `depth` become its leaves.
    ///
    /// Does nothing when the tree is no deeper than `depth`. Growing needs the elements again: they
    /// are added to a new tree.
    pub fn shrink_to(&mut self, depth: Depth) {
        if depth >= self.depth {
            return;
        }
        self.settle();
        self.inner.truncate(usize::from(depth.get()));
        self.leaves = self.inner.pop().expect("a level below the old leaves").into_sums();
        self.depth = depth;
    }

    /// Brings the cached inner sums up to date, along the changed paths only.
    ///
    /// Walks and answers call this themselves. Call it before cloning a tree, or the clone repeats
    /// the work.
    pub fn settle(&mut self) {
        let mut children = &self.leaves[..];
        let mut levels = &mut self.inner[..];
        while let Some((level, above)) = levels.split_last_mut() {
            level.refresh(children, above.last_mut());
            children = level.sums();
            levels = above;
        }
    }

    /// Returns the sums of the root's children.
    pub fn top(&mut self) -> [Digest; FANOUT] {
        self.settle();
        let sums = self.inner.first().map_or(&*self.leaves, Level::sums);
        std::array::from_fn(|index| sums[index])
    }

    /// Returns the sum of all elements.
    #[must_use]
    pub const fn root(&self) -> Digest {
        self.root
    }

    /// Counts the elements.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns how many levels the tree has below its root.
    #[must_use]
    pub const fn depth(&self) -> Depth {
        self.depth
    }

    /// Returns the depth that the tree should change to, once its leaves are too full or too empty.
    ///
    /// To shrink, call `shrink_to`; to grow, build a new tree.
    #[must_use]
    pub fn wants_depth(&self) -> Option<Depth> {
        self.depth.wanted(self.count)
    }

    /// Iterates over the leaves that hold anything, in key-hash order.
    pub fn leaves(&self) -> impl Iterator<Item = Leaf> {
        (0..)
            .zip(&self.leaves)
            .filter(|(_, digest)| **digest != Digest::ZERO)
            .map(|(index, digest)| Leaf { index, digest: *digest })
    }

    /// Counts the bytes the tree holds on the heap.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        let inner: usize = self.inner.iter().map(Level::heap_bytes).sum();
        size_of_val(&*self.leaves) + self.inner.capacity() * size_of::<Level>() + inner
    }

    /// Returns the sum of the node at `depth` that contains a key hash; `None` in a shallower tree.
    #[must_use]
    pub fn sum_containing(&self, key_hash: u64, depth: Depth) -> Option<Digest> {
        let below = self.depth.get().checked_sub(depth.get())?;
        let width = FANOUT.pow(u32::from(below));
        let first = depth.leaf_of(key_hash) * width;
        let leaves = &self.leaves[first..first + width];
        Some(leaves.iter().fold(Digest::ZERO, |sum, leaf| sum + *leaf))
    }

    /// Prefetches the leaf of a key hash.
    pub fn fetch(&self, key_hash: u64) {
        black_box(self.leaves[self.depth.leaf_of(key_hash)]);
    }

    /// Returns the sum over a node's range; the tree must be settled and have the node's level.
    pub(crate) fn sum(&self, node: NodeRef) -> Digest {
        assert!(node.level() <= self.depth.get(), "the tree ends above this node");
        match usize::from(node.level()) {
            0 => self.root,
            level => self.inner.get(level - 1).map_or(&*self.leaves, Level::sums)[node.index()],
        }
    }

    #[inline]
    fn touch(&mut self, key_hash: u64) -> &mut Digest {
        let index = self.depth.leaf_of(key_hash);
        if let Some(parents) = self.inner.last_mut() {
            parents.mark(index / FANOUT);
        }
        &mut self.leaves[index]
    }
}

impl Default for Tree {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_count_from_a_checkpoint_does_not_panic() {
        let mut tree = Tree::new();
        tree.add(0, Digest(7));
        tree.subtract(0, Digest(3));
        tree.subtract(0, Digest(4));
        assert_eq!((tree.root(), tree.count()), (Digest::ZERO, 0));
        let mut tree = Tree { count: u64::MAX, ..Tree::new() };
        tree.add(0, Digest(3));
        assert_eq!((tree.count(), tree.wants_depth()), (u64::MAX, Some(Depth::MAX)));
    }
}
