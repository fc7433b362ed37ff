//! The numbered groups of a shard, in pages of one size.
//!
//! A single vector would be copied each time it grows. That pauses a large shard, and the allocator
//! finds no use for the old copies while all shards grow in step.

use std::ops::{Index, IndexMut};

use super::group::Group;

const PAGE_LEN: usize = 256;

/// Groups by number. All pages but the last are full.
#[derive(Debug, Default)]
pub(super) struct Slots(Vec<Vec<Group>>);

impl Slots {
    pub(super) fn len(&self) -> usize {
        self.0.split_last().map_or(0, |(last, full)| full.len() * PAGE_LEN + last.len())
    }

    pub(super) fn bytes(&self) -> usize {
        let spare = self.0.last().map_or(0, |last| last.capacity() - last.len());
        (self.len() + spare) * size_of::<Group>()
    }

    #[inline]
    pub(super) fn get_mut(&mut self, slot: u32) -> Option<&mut Group> {
        self.0.get_mut(slot as usize / PAGE_LEN)?.get_mut(slot as usize % PAGE_LEN)
    }

    /// Adds a slot, and returns its number.
    pub(super) fn push(&mut self, group: Group) -> u32 {
        let slot = u32::try_from(self.len()).expect("memory holds fewer groups");
        match self.0.last_mut() {
            Some(last) if last.len() < PAGE_LEN => last.push(group),
            _ => self.0.push(vec![group]),
        }
        slot
    }

    /// Takes the last page away.
    pub(super) fn pop_page(&mut self) -> Option<Vec<Group>> {
        self.0.pop()
    }
}

impl Index<u32> for Slots {
    type Output = Group;

    #[inline]
    fn index(&self, slot: u32) -> &Group {
        &self.0[slot as usize / PAGE_LEN][slot as usize % PAGE_LEN]
    }
}

impl IndexMut<u32> for Slots {
    #[inline]
    fn index_mut(&mut self, slot: u32) -> &mut Group {
        self.get_mut(slot).expect("the slot exists")
    }
}
