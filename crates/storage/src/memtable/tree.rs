//! A counted B+ tree of packed leaves: each branch knows how many live rows are under each child.
//!
//! So a rank costs one descent, and a scan steps over runs of tombstones. Nodes are not merged: a
//! page is only as large as its rows, and a node goes when it is empty.

use super::Epoch;
use super::group::{Wanted, Write, allocated};
use super::heads::{between, head, shared_len};
use super::leaf::{Found, Leaf, reserve};
use super::record::is_same;
use crate::store::ScanControl;
use crate::table::Direction;

/// Unit tests reach a depth of five with few rows.
const CHILDREN_MAX: usize = if cfg!(test) { 5 } else { 128 };
/// The search for a longer column is not remembered.
const SOUGHT_SIZE_MAX: usize = 256;

/// Rows by column.
#[derive(Debug, Default)]
pub(super) struct Tree {
    root: Node,
    pub(super) live_count: usize,
    /// A write reads its row, often twice, before it replaces it. This is the column of the last
    /// search and its place in its leaf, while the branches still point there.
    sought: Vec<u8>,
    found: Option<Found>,
    /// The last two searches have ended in one leaf, as those of a queue or of a sorted run do, and
    /// the branches still point there.
    is_staying: bool,
}

/// What the trees of a group hold.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// With tombstones.
    pub(super) rows_count: usize,
    pub(super) bytes: usize,
}

#[derive(Debug)]
enum Node {
    Leaf(Leaf),
    Branch(Box<Branch>),
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Leaf::default())
    }
}

#[derive(Debug, Default)]
struct Branch {
    /// The child that the last search has taken.
    taken: usize,
    children: Vec<Node>,
    live_counts: Vec<usize>,
    /// The lower bound of each child but the first.
    fences: Vec<Box<[u8]>>,
    /// The length of their common prefix, and their heads after it.
    shared: usize,
    heads: Vec<u64>,
}

/// Whether a leaf is at an end of its tree.
struct Ends {
    is_first: bool,
    is_last: bool,
}

/// The upper part of a node that was split.
struct Sibling {
    fence: Box<[u8]>,
    node: Node,
}

/// Gets a leaf, and the column at which a scan starts if it does so there.
pub(super) type VisitLeaf<'v> = dyn FnMut(&Leaf, Option<&[u8]>) -> ScanControl + 'v;
pub(super) type EditLeaf<'v> = dyn FnMut(&mut Leaf) -> ScanControl + 'v;

impl Tree {
    /// Returns the leaf of a column, and its place there.
    #[inline]
    pub(super) fn seek(&mut self, column: &[u8]) -> (&mut Leaf, Found) {
        let found = self.found.filter(|_| is_same(&self.sought, column));
        let found = found.unwrap_or_else(|| self.search(column));
        (self.root.descend(|_| {}), found)
    }

    #[inline(never)]
    fn search(&mut self, column: &[u8]) -> Found {
        let nearby = if self.is_staying { self.find_in_same_leaf(column) } else { None };
        let found = nearby.unwrap_or_else(|| {
            self.is_staying = true;
            let take = |branch: &mut Branch| {
                let at = branch.find(column);
                self.is_staying &= std::mem::replace(&mut branch.taken, at) == at;
            };
            self.root.descend(take).find(column)
        });
        self.found = (column.len() <= SOUGHT_SIZE_MAX).then(|| {
            self.sought.clear();
            self.sought.extend_from_slice(column);
            found
        });
        found
    }

    /// Returns a column's place in the leaf of the last search, if it surely belongs there.
    #[inline]
    fn find_in_same_leaf(&mut self, column: &[u8]) -> Option<Found> {
        let (leaf, Ends { is_first, is_last }) = self.root.taken_leaf();
        let found = leaf.find(column);
        let is_inside = |at| (at > 0 || is_first) && (at < leaf.len() || is_last);
        found.err().is_none_or(is_inside).then_some(found)
    }

    /// Returns the leaf of a column. `pass` gets the counts of the subtrees before it.
    pub(super) fn leaf_of(&self, column: &[u8], mut pass: impl FnMut(&[usize])) -> &Leaf {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf,
                Node::Branch(branch) => {
                    let at = branch.find(column);
                    pass(&branch.live_counts[..at]);
                    node = &branch.children[at];
                }
            }
        }
    }

    /// See [`Leaf::only`].
    #[inline]
    pub(super) fn only(&self) -> Option<(&[u8], &[u8])> {
        if let Node::Leaf(leaf) = &self.root { leaf.only() } else { None }
    }

    /// Counts the live rows before a column.
    pub(super) fn rank_of(&self, column: &[u8]) -> usize {
        let mut rank = 0;
        let leaf = self.leaf_of(column, |counts| rank += sum(counts));
        let (Ok(at) | Err(at)) = leaf.find(column);
        rank + leaf.live_before(at)
    }

    /// Returns the column of the live row with a rank.
    pub(super) fn column_with_rank(&self, mut rank: usize) -> Option<Vec<u8>> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.live_column(rank),
                Node::Branch(branch) => {
                    let mut at = 0;
                    while let Some(beyond) = rank.checked_sub(*branch.live_counts.get(at)?) {
                        rank = beyond;
                        at += 1;
                    }
                    node = &branch.children[at];
                }
            }
        }
    }

    /// Inserts or overwrites a row, and returns the epoch of its previous change.
    #[inline]
    pub(super) fn set(&mut self, write: &Write<'_>, totals: &mut Totals) -> Option<Epoch> {
        loop {
            let (leaf, found) = self.seek(write.column);
            let was_live = found.is_ok_and(|at| leaf.is_live(at));
            let bytes = leaf.bytes();
            let Ok(before) = leaf.set(found, write) else {
                self.split(write.column, found, totals);
                continue;
            };
            totals.bytes = totals.bytes + leaf.bytes() - bytes;
            if let Err(at) = found {
                totals.rows_count += 1;
                self.found = self.found.and(Some(Ok(at)));
            }
            if was_live != write.value.is_some() {
                self.count_live(if was_live { -1 } else { 1 });
            }
            return before;
        }
    }

    /// Removes a row without a tombstone.
    pub(super) fn remove(&mut self, column: &[u8], totals: &mut Totals) {
        let (leaf, Ok(at)) = self.seek(column) else { return };
        let was_live = leaf.is_live(at);
        totals.bytes -= leaf.bytes();
        leaf.remove(at);
        totals.bytes += leaf.bytes();
        totals.rows_count -= 1;
        let is_emptied = leaf.len() == 0;
        self.found = None;
        self.count_live(-isize::from(was_live));
        if is_emptied {
            self.prune(column, totals, &mut |_| ScanControl::Stop);
        }
    }

    /// Visits the leaves that may have wanted rows, from a column on or all.
    #[inline]
    pub(super) fn scan(
        &self,
        from: Option<&[u8]>,
        direction: Direction,
        wanted: Wanted,
        visit: &mut VisitLeaf<'_>,
    ) -> ScanControl {
        self.root.scan(from, direction, wanted, visit)
    }

    /// Lets `edit` remove rows from the leaves, from that of a column on, and drops the empty ones.
    #[inline(never)]
    pub(super) fn prune(
        &mut self,
        from: &[u8],
        totals: &mut Totals,
        edit: &mut EditLeaf<'_>,
    ) -> ScanControl {
        let control = self.root.prune(from, totals, edit);
        while let Node::Branch(branch) = &mut self.root
            && branch.children.len() <= 1
        {
            self.root = branch.children.pop().unwrap_or_default();
        }
        self.live_count = self.root.live_count();
        self.found = None;
        self.is_staying = false;
        control
    }

    /// Updates the counts on the path of the last search.
    fn count_live(&mut self, by: isize) {
        let add = |count: &mut usize| *count = count.wrapping_add_signed(by);
        add(&mut self.live_count);
        self.root.descend(|branch| add(&mut branch.live_counts[branch.taken]));
    }

    /// Splits the leaf of the last search, which has no room for a column.
    #[cold]
    fn split(&mut self, column: &[u8], found: Found, totals: &mut Totals) {
        let (leaf, Ends { is_first, is_last }) = self.root.taken_leaf();
        let len = leaf.len();
        // A queue begins a new leaf at either end, so that its leaves are full and never copied.
        let (at, fence) = match found {
            Err(0) if is_first || len == 1 => (0, fence(column, &leaf.column(0))),
            Err(at) if at == len && (is_last || len == 1) => {
                (len, fence(&leaf.column(len - 1), column))
            }
            _ => (len / 2, fence(&leaf.column(len / 2 - 1), &leaf.column(len / 2))),
        };
        totals.bytes -= leaf.bytes();
        let upper = leaf.split_off(at);
        totals.bytes += leaf.bytes() + upper.bytes() + fence_bytes(&fence);
        if let Some(sibling) = self.root.adopt(Sibling { fence, node: Node::Leaf(upper) }) {
            let children = vec![std::mem::take(&mut self.root)];
            let mut root =
                Branch { children, live_counts: vec![self.live_count], ..Branch::default() };
            root.insert(sibling);
            self.root = Node::Branch(Box::new(root));
        }
        self.found = None;
        self.is_staying = false;
    }
}

impl Node {
    /// Follows the children that are taken, once `enter` has seen their branch.
    #[inline]
    fn descend(&mut self, mut enter: impl FnMut(&mut Branch)) -> &mut Leaf {
        let mut node = self;
        loop {
            match node {
                Self::Leaf(leaf) => return leaf,
                Self::Branch(branch) => {
                    enter(branch);
                    node = &mut branch.children[branch.taken];
                }
            }
        }
    }

    /// Returns the leaf of the last search.
    #[inline]
    fn taken_leaf(&mut self) -> (&mut Leaf, Ends) {
        let mut ends = Ends { is_first: true, is_last: true };
        let leaf = self.descend(|branch| {
            ends.is_first &= branch.taken == 0;
            ends.is_last &= branch.taken == branch.fences.len();
        });
        (leaf, ends)
    }

    fn live_count(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.live_count(),
            Self::Branch(branch) => sum(&branch.live_counts),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.len() == 0,
            Self::Branch(branch) => branch.children.is_empty(),
        }
    }

    fn scan(
        &self,
        mut from: Option<&[u8]>,
        direction: Direction,
        wanted: Wanted,
        visit: &mut VisitLeaf<'_>,
    ) -> ScanControl {
        let branch = match self {
            Self::Leaf(leaf) if wanted.has(leaf.epoch, true) => return visit(leaf, from),
            Self::Leaf(_) => return ScanControl::Continue,
            Self::Branch(branch) => branch,
        };
        let (end, step) =
            if direction == Direction::Up { (0, 1) } else { (branch.fences.len(), -1) };
        let mut at = from.map_or(end, |from| branch.find(from));
        while let Some(count) = branch.live_counts.get(at) {
            if (*count > 0 || wanted != Wanted::Live)
                && branch.children[at].scan(from, direction, wanted, visit) == ScanControl::Stop
            {
                return ScanControl::Stop;
            }
            from = None;
            at = at.wrapping_add_signed(step);
        }
        ScanControl::Continue
    }

    fn prune(&mut self, from: &[u8], totals: &mut Totals, edit: &mut EditLeaf<'_>) -> ScanControl {
        let branch = match self {
            Self::Branch(branch) => branch,
            Self::Leaf(leaf) => {
                totals.rows_count -= leaf.len();
                totals.bytes -= leaf.bytes();
                let control = edit(leaf);
                totals.rows_count += leaf.len();
                totals.bytes += leaf.bytes();
                return control;
            }
        };
        let mut at = branch.find(from);
        while let Some(child) = branch.children.get_mut(at) {
            let control = child.prune(from, totals, edit);
            if child.is_empty() {
                totals.bytes -= branch.remove(at).map_or(0, |fence| fence_bytes(&fence));
            } else {
                branch.live_counts[at] = child.live_count();
                at += 1;
            }
            if control == ScanControl::Stop {
                return control;
            }
        }
        ScanControl::Continue
    }

    /// Adds the sibling of the leaf that is taken. Returns this node's own, if it gets one.
    fn adopt(&mut self, sibling: Sibling) -> Option<Sibling> {
        let Self::Branch(branch) = self else { return Some(sibling) };
        let sibling = branch.children[branch.taken].adopt(sibling)?;
        branch.insert(sibling);
        (branch.children.len() == CHILDREN_MAX).then(|| branch.split())
    }
}

impl Branch {
    /// The child whose range has a column.
    fn find(&self, column: &[u8]) -> usize {
        let prefix = self.prefix();
        if !column.starts_with(prefix) {
            return if column < prefix { 0 } else { self.fences.len() };
        }
        let head = head(column, self.shared);
        let (start, ties) = between(&self.heads, head, head);
        start + self.fences[start..][..ties.len()].partition_point(|fence| **fence <= *column)
    }

    fn prefix(&self) -> &[u8] {
        self.fences.first().map_or(&[], |first| &first[..self.shared])
    }

    /// Adds the sibling of the child that is taken.
    fn insert(&mut self, Sibling { fence, node }: Sibling) {
        let at = self.taken;
        let count = node.live_count();
        self.live_counts[at] -= count;
        self.live_counts.insert(at + 1, count);
        reserve(&mut self.children, 1);
        self.children.insert(at + 1, node);
        self.heads.insert(at, head(&fence, self.shared));
        self.fences.insert(at, fence);
        self.abbreviate();
    }

    /// Removes a child, whose range goes to a neighbour. Returns the fence between them.
    fn remove(&mut self, at: usize) -> Option<Box<[u8]>> {
        self.children.remove(at);
        self.live_counts.remove(at);
        if self.children.len() < self.children.capacity() / 4 {
            self.shrink();
        }
        let at = (!self.fences.is_empty()).then_some(at.saturating_sub(1))?;
        self.heads.remove(at);
        Some(self.fences.remove(at))
    }

    fn split(&mut self) -> Sibling {
        let at = self.children.len() / 2;
        let mut upper = Self {
            taken: 0,
            children: self.children.split_off(at),
            live_counts: self.live_counts.split_off(at),
            fences: self.fences.split_off(at),
            shared: self.shared,
            heads: self.heads.split_off(at),
        };
        self.heads.pop();
        let fence = self.fences.pop().expect("a full branch has fences");
        self.shrink();
        self.abbreviate();
        upper.abbreviate();
        Sibling { fence, node: Node::Branch(Box::new(upper)) }
    }

    fn shrink(&mut self) {
        self.children.shrink_to_fit();
        self.live_counts.shrink_to_fit();
        self.fences.shrink_to_fit();
        self.heads.shrink_to_fit();
    }

    /// Computes the heads anew if the common prefix has changed.
    fn abbreviate(&mut self) {
        let ends = self.fences.first().zip(self.fences.last());
        let shared = ends.map_or(0, |(first, last)| shared_len(first, last));
        if shared != self.shared {
            self.shared = shared;
            self.heads = self.fences.iter().map(|fence| head(fence, shared)).collect();
        }
    }
}

/// The shortest column that is after `lower` and not after `upper`.
fn fence(lower: &[u8], upper: &[u8]) -> Box<[u8]> {
    upper[..=shared_len(lower, upper)].into()
}

/// The memory that a further leaf takes in the branches, with their spare capacity.
const fn fence_bytes(fence: &[u8]) -> usize {
    allocated(fence.len()) + (size_of::<Node>() + 32) * 5 / 4
}

/// Without checks for overflow, the compiler adds several at a time.
fn sum(counts: &[usize]) -> usize {
    counts.iter().fold(0, |sum, count| sum.wrapping_add(*count))
}
