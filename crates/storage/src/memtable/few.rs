//! A few rows of one group, in one allocation: a counter, a small map, a small set.
//!
//! ```text
//! group length 2 B | group | rows by column:
//! epoch 4 B | column length 2 B | value length 2 B, or REMOVED | column | value
//! ```
//!
//! So a lookup costs one cache miss, and the space overhead is small. A group larger than
//! [`SIZE_MAX`] is held in leaves.

use std::ops::{Bound, Range};

use super::column_key::is_same;
use super::group::{Column, Epoch, is_passed};
use crate::table::Direction;

/// Small enough that shifting rows costs less than a hash table would.
const SIZE_MAX: usize = 1024;
/// The value length that marks a tombstone.
const REMOVED: u16 = u16::MAX;
const LEN_SIZE: usize = 2;
const HEAD_SIZE: usize = 8;

/// Some rows in one allocation.
#[derive(Debug)]
pub(crate) struct Few {
    data: Box<[u8]>,
}

/// Iterates over rows in either direction. `next_back` scans from the start, as the rows are few.
#[derive(Clone, Debug)]
pub(crate) struct FewRows<'a> {
    data: &'a [u8],
}

impl Few {
    /// Creates a group with one row; `None` if it is too large.
    pub(crate) fn new(group: &[u8], row: Column<'_>) -> Option<Self> {
        if LEN_SIZE + group.len() > SIZE_MAX {
            return None;
        }
        let mut data = Vec::with_capacity(LEN_SIZE + group.len());
        data.extend_from_slice(&length(group).to_le_bytes());
        data.extend_from_slice(group);
        let mut few = Self { data: data.into() };
        few.set(row).is_some().then_some(few)
    }

    pub(crate) fn group(&self) -> &[u8] {
        &self.data[LEN_SIZE..self.rows_at()]
    }

    /// Memory held.
    pub(crate) const fn len(&self) -> usize {
        self.data.len()
    }

    pub(crate) fn data(&self) -> &[u8] {
        &self.data
    }

    /// The epoch of a row's last change, and its value.
    pub(crate) fn row(&self, column: &[u8]) -> Option<(Epoch, Option<&[u8]>)> {
        let found = self.rows().find(|(held, _, _)| is_same(held, column));
        found.map(|(_, epoch, value)| (epoch, value))
    }

    pub(crate) fn rows(&self) -> FewRows<'_> {
        FewRows { data: &self.data[self.rows_at()..] }
    }

    /// The rows that a walk from `start` visits, in ascending order.
    pub(crate) fn rows_from(&self, start: Bound<&[u8]>, direction: Direction) -> FewRows<'_> {
        let is_up = direction == Direction::Up;
        let (all, mut upper) = (self.rows(), self.rows());
        let mut rows = all.clone();
        while rows.next().is_some_and(|row| is_passed(row.0, start, direction) == is_up) {
            upper = rows.clone();
        }
        if is_up { upper } else { FewRows { data: &all.data[..all.data.len() - upper.data.len()] } }
    }

    /// Writes a row and returns its previous epoch, if it existed. The outer `None` means that it
    /// does not fit and was not written.
    pub(crate) fn set(&mut self, (column, epoch, value): Column<'_>) -> Option<Option<Epoch>> {
        let (place, before) = self.place_of(column);
        let kept = value.unwrap_or_default();
        let size = HEAD_SIZE + column.len() + kept.len();
        if self.data.len() - place.len() + size > SIZE_MAX {
            return None;
        }
        let start = place.start;
        self.resize(place, size);
        let (head, rest) = self.data[start..start + size].split_at_mut(HEAD_SIZE);
        head[..4].copy_from_slice(&epoch.to_le_bytes());
        head[4..6].copy_from_slice(&length(column).to_le_bytes());
        head[6..].copy_from_slice(&value.map_or(REMOVED, length).to_le_bytes());
        rest[..column.len()].copy_from_slice(column);
        rest[column.len()..].copy_from_slice(kept);
        Some(before)
    }

    /// Removes a row without a tombstone. True if no rows are left.
    pub(crate) fn take(&mut self, column: &[u8]) -> bool {
        let (place, _) = self.place_of(column);
        self.resize(place, 0);
        self.rows().next().is_none()
    }

    /// Drops the tombstones of epochs up to `flushed`.
    pub(crate) fn remove_tombstones(&mut self, flushed: Epoch) {
        let is_over = |(_, epoch, value): &Column<'_>| value.is_none() && *epoch <= flushed;
        while let Some((column, _, _)) = self.rows().find(is_over) {
            let (place, _) = self.place_of(column);
            self.resize(place, 0);
        }
    }

    fn rows_at(&self) -> usize {
        LEN_SIZE + usize::from(u16::from_le_bytes([self.data[0], self.data[1]]))
    }

    /// A row's byte range and epoch, or the empty range at which to insert it.
    fn place_of(&self, column: &[u8]) -> (Range<usize>, Option<Epoch>) {
        let place_of_first = |is_it: fn(&[u8], &[u8]) -> bool| {
            let mut rows = self.rows();
            loop {
                let start = self.data.len() - rows.data.len();
                let (held, epoch, _) = rows.next()?;
                if is_it(held, column) {
                    return Some((start..self.data.len() - rows.data.len(), epoch));
                }
            }
        };
        // Most writes replace a row, and equality is much cheaper to test than order.
        if let Some((place, epoch)) = place_of_first(is_same) {
            return (place, Some(epoch));
        }
        let next = place_of_first(|held, column| held > column);
        let start = next.map_or(self.data.len(), |(place, _)| place.start);
        (start..start, None)
    }

    /// Resizes a byte range, shifting the bytes after it.
    fn resize(&mut self, place: Range<usize>, size: usize) {
        if place.len() == size {
            return;
        }
        let mut data = std::mem::take(&mut self.data).into_vec();
        let (before, after) = (data.len(), data.len() - place.len() + size);
        if after > before {
            data.reserve_exact(after - before);
            data.resize(after, 0);
        }
        data.copy_within(place.end..before, place.start + size);
        data.truncate(after);
        self.data = data.into();
    }
}

impl<'a> Iterator for FewRows<'a> {
    type Item = Column<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let ([e0, e1, e2, e3, c0, c1, v0, v1], rest) =
            self.data.split_first_chunk::<HEAD_SIZE>()?;
        let value_len = u16::from_le_bytes([*v0, *v1]);
        let is_removed = value_len == REMOVED;
        let (column, rest) = rest.split_at(u16::from_le_bytes([*c0, *c1]).into());
        let (value, rest) = rest.split_at(if is_removed { 0 } else { value_len.into() });
        self.data = rest;
        Some((column, Epoch::from_le_bytes([*e0, *e1, *e2, *e3]), (!is_removed).then_some(value)))
    }
}

impl DoubleEndedIterator for FewRows<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (mut rows, mut last) = (self.clone(), None);
        while !rows.data.is_empty() {
            let start = self.data.len() - rows.data.len();
            last = rows.next().map(|row| (start, row));
        }
        let (start, row) = last?;
        self.data = &self.data[..start];
        Some(row)
    }
}

fn length(bytes: &[u8]) -> u16 {
    u16::try_from(bytes.len()).expect("all of it is shorter than that")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn own((column, epoch, value): Column<'_>) -> (Vec<u8>, Epoch, Option<Vec<u8>>) {
        (column.to_vec(), epoch, value.map(<[u8]>::to_vec))
    }

    #[test]
    fn agrees_with_an_ordered_map_until_full() {
        let mut rng = fastrand::Rng::with_seed(5);
        for _ in 0..300 {
            let group = vec![7; rng.usize(..40)];
            let mut few = Few::new(&group, (b"", 0, None)).unwrap();
            let mut model = BTreeMap::from([(Vec::new(), (0, None))]);
            for epoch in 1..60 {
                let column: Vec<u8> = (0..rng.usize(..4)).map(|_| rng.u8(..3)).collect();
                let value = rng.bool().then(|| vec![epoch; rng.usize(..90)]);
                let row = (&column[..], Epoch::from(epoch), value.as_deref());
                let known = model.get(&column).map(|(epoch, _)| *epoch);
                if rng.u8(..8) == 0 {
                    model.remove(&column);
                    assert_eq!(few.take(&column), model.is_empty());
                } else if let Some(before) = few.set(row) {
                    assert_eq!(before, known);
                    model.insert(column.clone(), (Epoch::from(epoch), value));
                } else {
                    assert!(few.len() + 100 > SIZE_MAX, "there was room");
                }
                let held = model.get(&column).map(|(epoch, value)| (*epoch, value.as_deref()));
                assert_eq!((few.row(&column), few.group()), (held, &group[..]));
                if rng.u8(..20) == 0 {
                    few.remove_tombstones(Epoch::from(epoch) / 2);
                    model.retain(|_, (held, value)| {
                        value.is_some() || *held > Epoch::from(epoch) / 2
                    });
                }
                let bound = [rng.u8(..3)];
                let starts =
                    [Bound::Unbounded, Bound::Included(&bound[..]), Bound::Excluded(&bound)];
                let start = starts[rng.usize(..3)];
                for (direction, range) in [
                    (Direction::Up, (start, Bound::Unbounded)),
                    (Direction::Down, (Bound::Unbounded, start)),
                ] {
                    let expected: Vec<_> = (model.range::<[u8], _>(range))
                        .map(|(column, (epoch, value))| (column.clone(), *epoch, value.clone()))
                        .collect();
                    let rows = few.rows_from(start, direction);
                    assert_eq!(rows.clone().map(own).collect::<Vec<_>>(), expected);
                    assert!(rows.rev().map(own).eq(expected.into_iter().rev()));
                }
            }
        }
    }

    #[test]
    fn oversized_rows_are_refused() {
        assert!(Few::new(&[1; SIZE_MAX], (b"a", 1, None)).is_none());
        let mut few = Few::new(b"group", (b"a", 1, Some(b"value"))).unwrap();
        assert_eq!(few.set((b"b", 2, Some(&[0; SIZE_MAX]))), None);
        assert_eq!(few.set((b"a", 2, Some(&[0; 70_000]))), None);
        assert_eq!(few.rows().map(own).collect::<Vec<_>>(), [own((b"a", 1, Some(b"value")))]);
    }
}
