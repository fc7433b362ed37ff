//! Operations in the order in which they were minted, on their way to other replicas.
//!
//! A large write is mostly inserts that differ only in column and payload. Those are packed behind
//! the first of them, and take about as much memory as their bytes.

use causality::Dot;
use codec::{Slices, SlicesIter};

use crate::{Body, CellAddress, Insert, Op, OwnedBody, OwnedOp};

/// A run grows up to this [size](OpRun::size). Messages are split between runs.
const RUN_SIZE_MAX: usize = 32 << 10;

/// A list of operations.
#[derive(Clone, Debug, Default)]
pub struct OpList(Vec<OpRun>);

/// An operation, and the inserts that continue it. Those have the next dots, and the same time,
/// key, family and expiry as their head, which is an insert too. They supersede nothing.
#[derive(Clone, Debug)]
pub struct OpRun {
    head: OwnedOp,
    /// Their columns and payloads in turn.
    tail: Slices,
}

/// An iterator over operations.
#[derive(Clone, Debug)]
pub struct OpIter<'a> {
    runs: std::slice::Iter<'a, OpRun>,
    /// The run that has operations left.
    rest: Option<Rest<'a>>,
}

#[derive(Clone, Debug)]
struct Rest<'a> {
    head: &'a OwnedOp,
    /// That of the operation before.
    counter: u64,
    tail: SlicesIter<'a>,
}

impl OpRun {
    /// Returns its first operation.
    #[must_use]
    pub const fn head(&self) -> &OwnedOp {
        &self.head
    }

    /// Counts its operations.
    #[must_use]
    pub const fn count(&self) -> usize {
        1 + self.tail.len() / 2
    }

    /// Returns the dot of its last operation.
    #[must_use]
    pub const fn last_dot(&self) -> Dot {
        Dot { counter: self.head.dot.counter + (self.count() as u64 - 1), ..self.head.dot }
    }

    /// Returns about the sum of [`OwnedOp::size`], so that a limit on it also bounds the work.
    #[must_use]
    #[inline]
    pub fn size(&self) -> usize {
        let repeated_size = size_of::<OwnedOp>() + self.head.cell.key.len();
        self.head.size() + (self.count() - 1) * repeated_size + self.tail.size()
    }

    #[inline(never)]
    fn pack(&mut self, op: &Op<'_>) -> bool {
        let is_packed = self.is_continued_by(op);
        if is_packed {
            self.tail.extend([op.cell.column, op.payload()]);
        }
        is_packed
    }

    /// For an operation with the time of its head.
    fn is_continued_by(&self, op: &Op<'_>) -> bool {
        let (OwnedBody::Insert { expiry, .. }, Body::Insert(insert)) = (&self.head.body, &op.body)
        else {
            return false;
        };
        let last = self.last_dot();
        op.removed.is_empty()
            && op.totals.is_empty()
            && op.dot.actor == last.actor
            && Some(op.dot.counter) == last.counter.checked_add(1)
            && insert.expiry == *expiry
            && op.cell.column.first() == self.head.cell.column.first()
            && op.cell.key == self.head.cell.borrow().key
            && self.size() + op.cell.column.len() + insert.payload.len() <= RUN_SIZE_MAX
    }
}

impl OpList {
    /// Returns an empty list.
    #[must_use]
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Returns an empty list with room for so many runs.
    #[must_use]
    #[inline]
    pub fn with_capacity(count: usize) -> Self {
        Self(Vec::with_capacity(count))
    }

    /// Frees the room that packing has left unused, if that is much.
    #[inline]
    pub fn release_room(&mut self) {
        if (self.0.capacity() - self.0.len()) * size_of::<OpRun>() > RUN_SIZE_MAX {
            std::hint::cold_path();
            self.0.shrink_to_fit();
        }
    }

    /// Appends an operation as it is.
    #[inline]
    pub fn push(&mut self, op: OwnedOp) {
        self.0.push(op.into());
    }

    /// Appends an operation if it continues the last run; returns whether it did.
    #[inline]
    pub fn pack(&mut self, op: &Op<'_>) -> bool {
        self.0.last_mut().is_some_and(|run| op.time == run.head.time && run.pack(op))
    }

    /// Appends a copy of an operation, packed if possible.
    pub fn push_copy(&mut self, op: &Op<'_>) {
        if !self.pack(op) {
            self.push(op.into());
        }
    }

    /// Appends the operations of another list.
    #[inline]
    pub fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Counts the operations.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        self.0.iter().map(OpRun::count).sum()
    }

    /// Returns whether there is no operation.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the sum of [`OpRun::size`].
    #[must_use]
    #[inline]
    pub fn size(&self) -> usize {
        self.0.iter().map(OpRun::size).sum()
    }

    /// Returns the first operation.
    #[must_use]
    #[inline]
    pub fn first(&self) -> Option<&OwnedOp> {
        self.0.first().map(OpRun::head)
    }

    /// Returns the dot of the last operation.
    #[must_use]
    #[inline]
    pub fn last_dot(&self) -> Option<Dot> {
        self.0.last().map(OpRun::last_dot)
    }

    /// Returns the runs.
    #[must_use]
    #[inline]
    pub fn runs(&self) -> &[OpRun] {
        &self.0
    }

    /// Returns the runs, to be collected into other lists.
    #[must_use]
    pub fn into_runs(self) -> Vec<OpRun> {
        self.0
    }

    /// Iterates over the head of each run. That is enough to find all actors, times, keys and
    /// families, all that is no insert, and all that supersedes something.
    #[inline]
    pub fn heads(&self) -> impl DoubleEndedIterator<Item = &OwnedOp> + Clone {
        self.0.iter().map(OpRun::head)
    }

    /// Iterates over the dots.
    #[inline]
    pub fn dots(&self) -> impl DoubleEndedIterator<Item = Dot> + Clone {
        self.0.iter().flat_map(|run| {
            let first = run.head.dot;
            (0..run.count() as u64).map(move |step| Dot { counter: first.counter + step, ..first })
        })
    }

    /// Iterates over the operations.
    #[must_use]
    #[inline]
    pub fn iter(&self) -> OpIter<'_> {
        OpIter::over(&self.0)
    }
}

impl<'a> OpIter<'a> {
    /// Iterates over the operations of some runs.
    #[must_use]
    #[inline]
    pub fn over(runs: &'a [OpRun]) -> Self {
        Self { runs: runs.iter(), rest: None }
    }

    #[inline(never)]
    fn next_packed(&mut self) -> Option<Op<'a>> {
        let Rest { head, counter, tail } = self.rest.as_mut()?;
        let (head, column, payload) = (*head, tail.next()?, tail.next()?);
        *counter += 1;
        let dot = Dot { counter: *counter, ..head.dot };
        if tail.is_empty() {
            self.rest = None;
        }
        Some(Op {
            dot,
            time: head.time,
            cell: CellAddress { column, ..head.cell.borrow() },
            removed: &[],
            totals: &[],
            body: Body::Insert(Insert { payload, expiry: head.body.borrow().expiry() }),
        })
    }
}

impl<'a> Iterator for OpIter<'a> {
    type Item = Op<'a>;

    #[expect(clippy::inline_always, reason = "most callers use a few fields of its result")]
    #[inline(always)]
    fn next(&mut self) -> Option<Op<'a>> {
        if self.rest.is_some() {
            std::hint::cold_path();
            return self.next_packed();
        }
        let OpRun { head, tail } = self.runs.next()?;
        if !tail.is_empty() {
            std::hint::cold_path();
            self.rest = Some(Rest { head, counter: head.dot.counter, tail: tail.iter() });
        }
        Some(head.borrow())
    }
}

impl<'a> IntoIterator for &'a OpList {
    type Item = Op<'a>;
    type IntoIter = OpIter<'a>;

    #[inline]
    fn into_iter(self) -> OpIter<'a> {
        self.iter()
    }
}

/// Unpacks the operations.
impl IntoIterator for OpList {
    type Item = OwnedOp;
    type IntoIter = std::vec::IntoIter<OwnedOp>;

    fn into_iter(self) -> Self::IntoIter {
        let mut ops = Vec::with_capacity(self.len());
        for run in self.0 {
            let packed = OpIter::over(std::slice::from_ref(&run)).skip(1);
            let packed = Vec::from_iter(packed.map(|op| OwnedOp::from(&op)));
            ops.push(run.head);
            ops.extend(packed);
        }
        ops.into_iter()
    }
}

/// Lists are equal if their operations are, however those are packed.
impl PartialEq for OpList {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

impl Eq for OpList {}

impl From<OwnedOp> for OpRun {
    #[inline]
    fn from(head: OwnedOp) -> Self {
        Self { head, tail: Slices::new() }
    }
}

impl<T: Into<OpRun>> FromIterator<T> for OpList {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self(items.into_iter().map(T::into).collect())
    }
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Dots, HybridTime, Incarnation, Millis, NodeId};

    use super::*;
    use crate::{Keyspace, OwnedCellAddress};

    /// The operation after another. Now and then it differs in one of the ways that end a run.
    fn next(before: &OwnedOp, rng: &mut fastrand::Rng) -> OwnedOp {
        let mut op = OwnedOp { removed: Dots::new(), totals: [].into(), ..before.clone() };
        op.dot.counter += 1;
        op.cell.column[1] = rng.u8(..);
        let mut expiry = before.body.borrow().expiry();
        match rng.u16(0..100) {
            0 => op.dot.counter += 1,
            1 => op.dot.actor = Actor::new(NodeId(rng.u32(1..9)), Incarnation(1)),
            2 => op.time = HybridTime::from_bits(rng.u64(0..99)),
            3 => op.cell.keyspace = Keyspace(rng.u32(0..9)),
            4 => op.cell.key[0] = rng.u8(..),
            5 => op.cell.column[0] = rng.u8(..),
            6 => op.removed.push(before.dot),
            7 => op.totals = [1].into(),
            8 => expiry = rng.bool().then_some(Millis(rng.u64(0..9))),
            9 => return OwnedOp { body: OwnedBody::Remove, ..op },
            _ => {}
        }
        let payload = vec![rng.u8(..); rng.usize(0..2_000)].into();
        OwnedOp { body: OwnedBody::Insert { payload, expiry }, ..op }
    }

    #[test]
    fn packing_changes_no_operation() {
        let mut rng = fastrand::Rng::with_seed(1);
        let first = OwnedOp {
            dot: Dot::new(Actor::new(NodeId(1), Incarnation(1)), 1),
            time: HybridTime::default(),
            cell: OwnedCellAddress {
                keyspace: Keyspace(1),
                key: [1].into(),
                column: [3, 0].into(),
            },
            removed: Dots::new(),
            totals: [].into(),
            body: OwnedBody::Remove,
        };
        let all = std::iter::successors(Some(first), |op| Some(next(op, &mut rng)));
        let all = Vec::from_iter(all.take(5_000));
        let mut list = OpList::new();
        all.iter().for_each(|op| list.push_copy(&op.borrow()));

        assert!(list.iter().eq(all.iter().map(OwnedOp::borrow)));
        assert!(list.dots().rev().eq(all.iter().rev().map(|op| op.dot)));
        assert_eq!((list.len(), list.last_dot()), (all.len(), all.last().map(|op| op.dot)));
        assert!(list.runs().len() < all.len() / 5);
        assert!(list.runs().iter().all(|run| run.size() < RUN_SIZE_MAX + 200));
        let size: usize = all.iter().map(OwnedOp::size).sum();
        assert!((size..=size + 3 * all.len()).contains(&list.size()));
        assert!(list.into_iter().eq(all));
    }
}
