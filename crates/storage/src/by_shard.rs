//! A map keyed by shard, stored as a vector: shard numbers are small and lookups are frequent.

use std::ops::Index;

/// One value per shard, at most; ordered by shard.
#[derive(Clone, Debug)]
pub struct ByShard<T> {
    slots: Vec<Option<Box<T>>>,
}

impl<T> Default for ByShard<T> {
    fn default() -> Self {
        Self { slots: Vec::new() }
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
        self.slot(shard).replace(Box::new(value)).map(|held| *held)
    }

    /// Removes and returns a shard's value.
    pub fn remove(&mut self, shard: u16) -> Option<T> {
        self.slots.get_mut(usize::from(shard))?.take().map(|held| *held)
    }

    /// Iterates in shard order.
    pub fn iter(&self) -> impl Iterator<Item = (u16, &T)> {
        let slots = (0..=u16::MAX).zip(&self.slots);
        slots.filter_map(|(shard, slot)| Some((shard, slot.as_deref()?)))
    }

    /// Iterates mutably in shard order.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u16, &mut T)> {
        let slots = (0..=u16::MAX).zip(&mut self.slots);
        slots.filter_map(|(shard, slot)| Some((shard, slot.as_deref_mut()?)))
    }

    /// The shards that have a value, in order.
    pub fn shards(&self) -> impl Iterator<Item = u16> {
        self.iter().map(|(shard, _)| shard)
    }

    /// The values, in shard order.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().filter_map(Option::as_deref)
    }

    /// Returns the first shard at or after one that has a value.
    #[must_use]
    pub fn first_from(&self, shard: u16) -> Option<u16> {
        let slots = self.slots.iter().enumerate().skip(usize::from(shard));
        let found = slots.filter(|(_, slot)| slot.is_some()).map(|(shard, _)| shard).next()?;
        u16::try_from(found).ok()
    }
}

impl<T: Default> ByShard<T> {
    pub(crate) fn get_or_default(&mut self, shard: u16) -> &mut T {
        self.get_or_insert(shard, T::default)
    }
}

impl<T> ByShard<T> {
    pub(crate) fn get_or_insert(&mut self, shard: u16, new: impl FnOnce() -> T) -> &mut T {
        self.slot(shard).get_or_insert_with(|| Box::new(new()))
    }

    #[inline]
    fn slot(&mut self, shard: u16) -> &mut Option<Box<T>> {
        let index = usize::from(shard);
        if self.slots.len() <= index {
            self.grow(index + 1);
        }
        &mut self.slots[index]
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        self.slots.resize_with(len, || None);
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
