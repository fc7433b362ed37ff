//! An ordered map in two vectors: the sorted keys, and their values.

use std::borrow::Borrow;
use std::iter::Zip;
use std::ops::Bound::Unbounded;
use std::ops::{Index, Range, RangeBounds};
use std::{fmt, mem, slice, vec};

use crate::set::search;
use crate::sort::{permute, sources};

/// An ordered map. Its methods are those of `BTreeMap`.
///
/// With the keys apart, a search touches little memory, and all maps of a key type share its code.
#[derive(Clone, PartialEq, Eq)]
pub struct VecMap<K, V> {
    keys: Vec<K>,
    values: Vec<V>,
}

impl<K, V> VecMap<K, V> {
    /// An empty map, which has not allocated.
    #[must_use]
    pub const fn new() -> Self {
        Self { keys: Vec::new(), values: Vec::new() }
    }

    /// The number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether there is no entry.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The entries, in order.
    pub fn iter(&self) -> Zip<slice::Iter<'_, K>, slice::Iter<'_, V>> {
        self.keys.iter().zip(&self.values)
    }

    /// The entries, in order.
    pub fn iter_mut(&mut self) -> Zip<slice::Iter<'_, K>, slice::IterMut<'_, V>> {
        self.keys.iter().zip(&mut self.values)
    }

    /// The keys, in order.
    pub fn keys(&self) -> slice::Iter<'_, K> {
        self.keys.iter()
    }

    /// The values, in the order of their keys.
    pub fn values(&self) -> slice::Iter<'_, V> {
        self.values.iter()
    }

    /// The values, in the order of their keys.
    pub fn values_mut(&mut self) -> slice::IterMut<'_, V> {
        self.values.iter_mut()
    }

    /// The keys, in order.
    #[must_use]
    pub fn into_keys(self) -> vec::IntoIter<K> {
        self.keys.into_iter()
    }

    /// The values, in the order of their keys.
    #[must_use]
    pub fn into_values(self) -> vec::IntoIter<V> {
        self.values.into_iter()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.truncate(0);
    }

    /// Removes the entries that are not to be kept. It asks in order.
    pub fn retain(&mut self, is_kept: impl FnMut(&K, &mut V) -> bool) {
        let kept_count = self.move_to_front(is_kept);
        self.truncate(kept_count);
    }

    /// Moves the chosen entries to the front, in their order, and returns their number.
    fn move_to_front(&mut self, mut is_chosen: impl FnMut(&K, &mut V) -> bool) -> usize {
        let mut count = 0;
        for index in 0..self.len() {
            if is_chosen(&self.keys[index], &mut self.values[index]) {
                self.swap(count, index);
                count += 1;
            }
        }
        count
    }

    fn swap(&mut self, one: usize, other: usize) {
        if one != other {
            self.keys.swap(one, other);
            self.values.swap(one, other);
        }
    }

    fn truncate(&mut self, count: usize) {
        self.keys.truncate(count);
        self.values.truncate(count);
    }
}

impl<K: Ord, V> VecMap<K, V> {
    /// Whether a key has a value.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        search(&self.keys, key).is_ok()
    }

    /// The value of a key.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.values.get(search(&self.keys, key).ok()?)
    }

    /// A key as the map has it, and its value.
    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let index = search(&self.keys, key).ok()?;
        Some((&self.keys[index], &self.values[index]))
    }

    /// The value of a key.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.values.get_mut(search(&self.keys, key).ok()?)
    }

    /// Sets the value of a key, and returns the one that it had.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.entry(key) {
            Entry::Occupied(entry) => Some(mem::replace(entry.into_mut(), value)),
            Entry::Vacant(entry) => {
                entry.insert(value);
                None
            }
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let index = search(&self.keys, key).ok()?;
        Some(OccupiedEntry { map: self, index }.remove())
    }

    /// The place of a key.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match search(&self.keys, &key) {
            Ok(index) => Entry::Occupied(OccupiedEntry { map: self, index }),
            Err(index) => Entry::Vacant(VacantEntry { map: self, index, key }),
        }
    }

    /// The entries whose keys are in a range, in order.
    pub fn range(&self, keys: impl RangeBounds<K>) -> Zip<slice::Iter<'_, K>, slice::Iter<'_, V>> {
        let indices = self.indices(&keys);
        self.keys[indices.clone()].iter().zip(&self.values[indices])
    }

    /// The entries whose keys are in a range, in order.
    pub fn range_mut(
        &mut self,
        keys: impl RangeBounds<K>,
    ) -> Zip<slice::Iter<'_, K>, slice::IterMut<'_, V>> {
        let indices = self.indices(&keys);
        self.keys[indices.clone()].iter().zip(&mut self.values[indices])
    }

    fn indices(&self, keys: &impl RangeBounds<K>) -> Range<usize> {
        let (from_start, to_end) = ((keys.start_bound(), Unbounded), (Unbounded, keys.end_bound()));
        self.keys.partition_point(|key| !from_start.contains(key))
            ..self.keys.partition_point(|key| to_end.contains(key))
    }

    /// Removes the entries that are to be taken, and returns them. It asks in order.
    pub fn take_if(&mut self, mut is_taken: impl FnMut(&K, &mut V) -> bool) -> Self {
        let at = self.move_to_front(|key, value| !is_taken(key, value));
        let mut taken = Self { keys: self.keys.split_off(at), values: self.values.split_off(at) };
        taken.restore_order();
        taken
    }

    /// Of entries with the same key, the last one stays.
    fn restore_order(&mut self) {
        let sources = sources(self.len(), &|one, other| self.keys[one].cmp(&self.keys[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
        let mut kept_count = 0;
        for index in 0..self.len() {
            if self.keys.get(index + 1) != Some(&self.keys[index]) {
                self.swap(kept_count, index);
                kept_count += 1;
            }
        }
        self.truncate(kept_count);
    }
}

/// The place of a key in a [`VecMap`].
pub enum Entry<'a, K, V> {
    /// The key has a value.
    Occupied(OccupiedEntry<'a, K, V>),
    /// It has none.
    Vacant(VacantEntry<'a, K, V>),
}

impl<'a, K, V> Entry<'a, K, V> {
    /// Changes the value, if there is one.
    pub fn and_modify(mut self, change: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            change(entry.get_mut());
        }
        self
    }

    /// The value, after inserting one if there is none.
    pub fn or_insert_with(self, new: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => entry.insert(new()),
        }
    }

    /// The value, after inserting `new` if there is none.
    pub fn or_insert(self, new: V) -> &'a mut V {
        self.or_insert_with(|| new)
    }

    /// The value, after inserting the default if there is none.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

/// The place of a key that has a value.
pub struct OccupiedEntry<'a, K, V> {
    map: &'a mut VecMap<K, V>,
    index: usize,
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    /// The value.
    #[must_use]
    pub fn get(&self) -> &V {
        &self.map.values[self.index]
    }

    /// The value.
    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.values[self.index]
    }

    /// The value.
    #[must_use]
    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.values[self.index]
    }

    /// Removes the key, and returns its value.
    pub fn remove(self) -> V {
        self.map.keys.remove(self.index);
        self.map.values.remove(self.index)
    }
}

/// The place of a key that has no value.
pub struct VacantEntry<'a, K, V> {
    map: &'a mut VecMap<K, V>,
    index: usize,
    key: K,
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    /// Gives the key a value.
    pub fn insert(self, value: V) -> &'a mut V {
        self.map.keys.insert(self.index, self.key);
        self.map.values.insert_mut(self.index, value)
    }
}

impl<K, V> Default for VecMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for VecMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self).finish()
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for VecMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: Ord, V> Extend<(K, V)> for VecMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for VecMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        for (key, value) in entries {
            map.keys.push(key);
            map.values.push(value);
        }
        map.restore_order();
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for VecMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for VecMap<K, V> {
    type Item = (K, V);
    type IntoIter = Zip<vec::IntoIter<K>, vec::IntoIter<V>>;

    fn into_iter(self) -> Self::IntoIter {
        self.keys.into_iter().zip(self.values)
    }
}

impl<'a, K, V> IntoIterator for &'a VecMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Zip<slice::Iter<'a, K>, slice::Iter<'a, V>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut VecMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = Zip<slice::Iter<'a, K>, slice::IterMut<'a, V>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
