//! Pending requests, indexed by id and by deadline.
//!
//! Ids are sequential, and nearly all requests finish soon, in about the same order. So both
//! indexes are queues in which a slot stays empty until all earlier ones have finished: inserting
//! and removing take a step or two, where a tree takes many.

use std::collections::VecDeque;

use causality::Instant;
use wire::RequestId;

/// The queue is compacted when the empty slots exceed half of it by this many.
const EMPTY_MAX: usize = 64;

/// A map from request ids to values.
///
/// It takes a slot of eight bytes for each id since the oldest pending one.
#[derive(Debug)]
pub(crate) struct ByRequest<T> {
    first: u64,
    slots: VecDeque<Option<Box<T>>>,
    count: usize,
}

impl<T> Default for ByRequest<T> {
    fn default() -> Self {
        Self { first: 0, slots: VecDeque::new(), count: 0 }
    }
}

impl<T> ByRequest<T> {
    pub(crate) const fn len(&self) -> usize {
        self.count
    }

    pub(crate) fn get(&self, request: RequestId) -> Option<&T> {
        self.slots.get(self.index(request)?)?.as_deref()
    }

    pub(crate) fn get_mut(&mut self, request: RequestId) -> Option<&mut T> {
        let index = self.index(request)?;
        self.slots.get_mut(index)?.as_deref_mut()
    }

    /// Adds a value; its id must not be in use.
    pub(crate) fn insert(&mut self, request: RequestId, value: Box<T>) {
        if self.slots.is_empty() {
            self.first = request.0;
        }
        while request.0 < self.first {
            self.slots.push_front(None);
            self.first -= 1;
        }
        let index = self.index(request).expect("it is not before the first");
        if self.slots.len() <= index {
            self.slots.resize_with(index + 1, || None);
        }
        let before = self.slots[index].replace(value);
        assert!(before.is_none(), "a number is given out once");
        self.count += 1;
    }

    pub(crate) fn remove(&mut self, request: RequestId) -> Option<Box<T>> {
        let index = self.index(request)?;
        let value = self.slots.get_mut(index)?.take()?;
        self.count -= 1;
        while self.slots.pop_front_if(|index| index.is_none()).is_some() {
            self.first += 1;
        }
        Some(value)
    }

    /// Iterates over the entries, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (RequestId, &T)> {
        let slots = (self.first..).zip(&self.slots);
        slots.filter_map(|(number, index)| Some((RequestId(number), index.as_deref()?)))
    }

    fn index(&self, request: RequestId) -> Option<usize> {
        usize::try_from(request.0.checked_sub(self.first)?).ok()
    }
}

/// Requests ordered by deadline, earliest first.
#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    /// Sorted by deadline; the first slot is never empty.
    due: VecDeque<Due>,
    empty_count: usize,
}

#[derive(Debug)]
struct Due {
    at: (Instant, RequestId),
    is_empty: bool,
}

impl Deadlines {
    pub(crate) fn insert(&mut self, at: Instant, request: RequestId) {
        let at = (at, request);
        let due = Due { at, is_empty: false };
        if self.due.back().is_none_or(|last| last.at < at) {
            self.due.push_back(due);
            return;
        }
        let index = self.due.partition_point(|held| held.at < at);
        match self.due.get_mut(index).filter(|held| held.at == at) {
            Some(held) => {
                self.empty_count -= usize::from(held.is_empty);
                *held = due;
            }
            None => self.due.insert(index, due),
        }
    }

    pub(crate) fn remove(&mut self, at: Instant, request: RequestId) {
        let is_first = self.first() == Some((at, request));
        let search = || self.due.binary_search_by_key(&(at, request), |due| due.at);
        let Ok(index) = (if is_first { Ok(0) } else { search() }) else { return };
        let due = &mut self.due[index];
        if !std::mem::replace(&mut due.is_empty, true) {
            self.empty_count += 1;
        }
        while self.due.pop_front_if(|due| due.is_empty).is_some() {
            self.empty_count -= 1;
        }
        if self.empty_count > self.due.len() / 2 + EMPTY_MAX {
            self.due.retain(|due| !due.is_empty);
            self.empty_count = 0;
        }
    }

    pub(crate) fn first(&self) -> Option<(Instant, RequestId)> {
        self.due.front().map(|due| due.at)
    }

    /// Iterates over the requests, earliest deadline first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Instant, RequestId)> {
        self.due.iter().filter(|due| !due.is_empty).map(|due| due.at)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn requests_and_deadlines_match_btree_models() {
        let mut rng = fastrand::Rng::with_seed(3);
        let (mut requests, mut tree) = (ByRequest::default(), BTreeMap::new());
        let (mut deadlines, mut dues) = (Deadlines::default(), BTreeSet::new());
        let mut next = 1_000;
        for step in 0..20_000_u64 {
            // Alternate between filling and draining.
            let is_filling = step % 2_000 < 1_000;
            if rng.u8(..10) < if is_filling { 7 } else { 2 } {
                next += rng.u64(1..4);
                let at = Instant(step / 10 + rng.u64(..3) * 50);
                requests.insert(RequestId(next), Box::new(at));
                tree.insert(RequestId(next), at);
                deadlines.insert(at, RequestId(next));
                dues.insert((at, RequestId(next)));
            } else if let Some((request, at)) = tree.iter().nth(rng.usize(..20)) {
                let (request, at) = (*request, *at);
                assert_eq!(requests.remove(request).as_deref(), Some(&at));
                assert_eq!(requests.remove(request), None);
                tree.remove(&request);
                deadlines.remove(at, request);
                deadlines.remove(at, request);
                dues.remove(&(at, request));
            }
            assert_eq!(requests.len(), tree.len());
            assert_eq!(deadlines.first(), dues.first().copied());
            assert!(deadlines.due.len() <= 2 * (dues.len() + EMPTY_MAX + 1), "{step}");
            if step % 100 == 0 {
                assert!(requests.iter().eq(tree.iter().map(|(request, at)| (*request, at))));
                assert!(deadlines.iter().eq(dues.iter().copied()));
                let probed = RequestId(next - rng.u64(..50));
                assert_eq!(requests.get(probed), tree.get(&probed));
            }
        }
    }

    #[test]
    fn out_of_order_inserts_are_sorted() {
        let (mut requests, mut deadlines) = (ByRequest::default(), Deadlines::default());
        for number in [7, 3, 9] {
            requests.insert(RequestId(number), Box::new(number));
            deadlines.insert(Instant(number), RequestId(number));
        }
        assert!(requests.iter().map(|(_, number)| *number).eq([3, 7, 9]));
        assert_eq!(deadlines.first(), Some((Instant(3), RequestId(3))));
        assert_eq!(requests.get(RequestId(2)), None);
        assert_eq!(requests.get_mut(RequestId(100)), None);
    }
}
