//! A map keyed by shard, stored as a vector: shard numbers are small and lookups are frequent.

use std::ops::Index;

/// One value per shard, at most; ordered by shard.
#[derive(Clone, Debug)]
pub struct ByShard<T> {
    slots: Vec<Option<Box<T>>>,
    /// The shards that have a value, ascending. A node of a large cluster has few of many.
    present: Vec<u16>,
}

impl<T> Default for ByShard<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), present: Vec::new() }
    }
}

impl<T> ByShard<T> {
    /// Returns a shard's value.
    #[must_use]
    pub fn get(&self, shard: u16) -> Option<&T> {
        self.slots.get(usize::from(shard))?.as_deref()
    }

    /// Returns a shard's value mutably.
    pub fn get_mut(&mut self, shard: u16) -> Option<&mut T> {
        self.slots.get_mut(usize::from(shard))?.as_deref_mut()
    }

    /// Whether a shard has a value.
    #[must_use]
    pub fn contains(&self, shard: u16) -> bool {
        self.get(shard).is_some()
    }

    /// Sets a shard's value and returns the previous one.
    pub fn insert(&mut self, shard: u16, value: T) -> Option<T> {
        if let Some(held) = self.get_mut(shard) {
            return Some(std::mem::replace(held, value));
        }
        self.add(shard, value);
        None
    }

    /// Removes and returns a shard's value.
    pub fn remove(&mut self, shard: u16) -> Option<T> {
        self.present.remove(self.present.binary_search(&shard).ok()?);
        self.slots[usize::from(shard)].take().map(|held| *held)
    }

    /// Iterates in shard order.
    pub fn iter(&self) -> impl Iterator<Item = (u16, &T)> {
        self.shards().filter_map(|shard| Some((shard, self.get(shard)?)))
    }

    /// Iterates mutably in shard order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u16, &mut T)> {
        let mut slots = self.slots.iter_mut();
        let mut passed_count = 0;
        self.present.iter().filter_map(move |&shard| {
            let slot = slots.nth(usize::from(shard) - passed_count)?;
            passed_count = usize::from(shard) + 1;
            Some((shard, slot.as_deref_mut()?))
        })
    }

    /// The shards that have a value, in order.
    pub fn shards(&self) -> impl Iterator<Item = u16> {
        self.present.iter().copied()
    }

    /// The values, in shard order.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the first shard at or after one that has a value.
    #[must_use]
    pub fn first_from(&self, shard: u16) -> Option<u16> {
        self.present.get(self.place_of(shard)).copied()
    }

    fn place_of(&self, shard: u16) -> usize {
        self.present.partition_point(|present| *present < shard)
    }
}

impl<T: Default> ByShard<T> {
    pub(crate) fn get_or_default(&mut self, shard: u16) -> &mut T {
        self.get_or_insert(shard, T::default)
    }
}

impl<T> ByShard<T> {
    pub(crate) fn get_or_insert(&mut self, shard: u16, new: impl FnOnce() -> T) -> &mut T {
        if !self.contains(shard) {
            self.add(shard, new());
        }
        self.get_mut(shard).expect("it has just been added")
    }

    #[cold]
    fn add(&mut self, shard: u16, value: T) {
        let index = usize::from(shard);
        if self.slots.len() <= index {
            self.slots.resize_with(index + 1, || None);
        }
        self.slots[index] = Some(Box::new(value));
        self.present.insert(self.place_of(shard), shard);
    }
}

impl<T> Index<u16> for ByShard<T> {
    type Output = T;

    fn index(&self, shard: u16) -> &T {
        self.get(shard).expect("the shard has something")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn behaves_like_a_map() {
        let mut held = ByShard::default();
        assert_eq!((held.insert(700, 'b'), held.insert(3, 'a')), (None, None));
        assert_eq!((held.insert(700, 'c'), held.values().count()), (Some('b'), 2));
        assert_eq!(held.iter().collect::<Vec<_>>(), [(3, &'a'), (700, &'c')]);
        assert_eq!((held.first_from(4), held.first_from(701)), (Some(700), None));
        held.iter_mut().for_each(|(_, value)| value.make_ascii_uppercase());
        assert_eq!((held[3], held.get(4), held.get(701)), ('A', None, None));
        assert_eq!((held.remove(3), held.remove(3), held.remove(9_999)), (Some('A'), None, None));
        assert_eq!(held.shards().collect::<Vec<_>>(), [700]);
        assert!(!held.contains(3) && held.contains(700));
    }
}
