//! Random sampling of elements without a full scan.
//!
//! Up to `UNIFORM_COUNT_MAX` elements, sampling is uniform. In larger collections it descends the
//! tree of common prefixes, taking a random next byte at each branch. That costs a few seeks,
//! however large the collection is, but favours elements that share their prefix with few others.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::{AnswerSize, TypeError};
use crate::ReadControl;

/// Sampling is uniform up to this many elements, or when at least a quarter are wanted.
const UNIFORM_COUNT_MAX: u64 = 1024;
/// Random attempts per wanted element; after that, the rest is taken in order.
const TRIES: usize = 8;

/// An ordered collection that supports seeks.
pub trait Ordered {
    /// Returns the first element at or after `place`.
    ///
    /// # Errors
    /// Reading failed.
    fn first_from(&mut self, place: &[u8]) -> Result<Option<Vec<u8>>, TypeError>;

    /// Returns the last element before `place`, or the very last for `None`.
    ///
    /// # Errors
    /// Reading failed.
    fn last_before(&mut self, place: Option<&[u8]>) -> Result<Option<Vec<u8>>, TypeError>;

    /// Visits the elements in order until `visit` stops.
    ///
    /// # Errors
    /// Reading failed.
    fn walk(&mut self, visit: &mut dyn FnMut(&[u8]) -> ReadControl) -> Result<(), TypeError>;
}

/// Samples up to `wanted` distinct elements from a collection of `total`, in random order.
///
/// # Errors
/// Reading failed.
pub fn distinct(
    from: &mut impl Ordered,
    total: u64,
    wanted: u64,
    rng: &mut Rng,
) -> Result<Vec<Vec<u8>>, TypeError> {
    let wanted = wanted.min(total);
    let mut found = if total <= UNIFORM_COUNT_MAX || wanted >= total / 4 {
        at_indices(from, &indices(total, wanted, rng))?
    } else {
        scattered(from, wanted, rng)?
    };
    rng.shuffle(&mut found);
    Ok(found)
}

/// Returns `wanted` elements of a collection of `total`, sampled with replacement.
///
/// # Errors
/// Reading failed; `AnswerTooLarge`.
pub fn repeated(
    from: &mut impl Ordered,
    total: u64,
    wanted: u64,
    rng: &mut Rng,
) -> Result<Vec<Vec<u8>>, TypeError> {
    if total == 0 {
        return Ok(Vec::new());
    }
    let mut size = AnswerSize::default();
    let mut counted = |element: Vec<u8>| size.add(element.len()).map(|()| element);
    if total > UNIFORM_COUNT_MAX {
        let one = |_| descend(from, rng).transpose();
        return (0..wanted).filter_map(one).map(|found| counted(found?)).collect();
    }
    let all = at_indices(from, &(0..total).collect())?;
    let one = |_| all.get(rng.usize(..all.len().max(1))).cloned();
    (0..wanted).filter_map(one).map(counted).collect()
}

/// Chooses `wanted` of the numbers below `total`.
fn indices(total: u64, wanted: u64, rng: &mut Rng) -> BTreeSet<u64> {
    // Robert Floyd's sample: every subset has the same chance, and nothing is drawn twice.
    let mut chosen = BTreeSet::new();
    for last in total - wanted..total {
        let one = rng.u64(..=last);
        if !chosen.insert(one) {
            chosen.insert(last);
        }
    }
    chosen
}

fn at_indices(from: &mut impl Ordered, indices: &BTreeSet<u64>) -> Result<Vec<Vec<u8>>, TypeError> {
    let mut found = Vec::new();
    let mut wanted = indices.iter().peekable();
    let mut index = 0;
    if wanted.peek().is_none() {
        return Ok(found);
    }
    from.walk(&mut |element| {
        if wanted.next_if_eq(&&index).is_some() {
            found.push(element.to_vec());
        }
        index += 1;
        if wanted.peek().is_some() { ReadControl::Continue } else { ReadControl::Stop }
    })?;
    Ok(found)
}

fn scattered(
    from: &mut impl Ordered,
    wanted: u64,
    rng: &mut Rng,
) -> Result<Vec<Vec<u8>>, TypeError> {
    let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
    let mut found = BTreeSet::new();
    for _ in 0..wanted.saturating_mul(TRIES) {
        if found.len() == wanted {
            break;
        }
        found.extend(descend(from, rng)?);
    }
    if found.len() < wanted {
        from.walk(&mut |element| {
            found.insert(element.to_vec());
            if found.len() < wanted { ReadControl::Continue } else { ReadControl::Stop }
        })?;
    }
    Ok(found.into_iter().collect())
}

/// Picks one element by a random descent through the tree of common prefixes.
fn descend(from: &mut impl Ordered, rng: &mut Rng) -> Result<Option<Vec<u8>>, TypeError> {
    let mut prefix = Vec::new();
    loop {
        let Some(first) = from.first_from(&prefix)? else { return Ok(None) };
        let last = from.last_before(behind(&prefix).as_deref())?;
        let Some(last) = last.filter(|last| *last > first) else { return Ok(Some(first)) };
        let common = first.iter().zip(&last).take_while(|(a, b)| a == b).count();
        let mut low = first.get(common).copied();
        if low.is_none() {
            // The first element is the common prefix itself.
            if rng.u8(..8) == 0 {
                return Ok(Some(first));
            }
            let second = from.first_from(&[&first[..], &[0]].concat())?;
            low = second.and_then(|second| second.get(common).copied());
        }
        let low = low.unwrap_or_default();
        let high = last.get(common).copied().unwrap_or(u8::MAX);
        let mut place = first[..common].to_vec();
        place.push(rng.u8(low..=high.max(low)));
        let Some(next) = from.first_from(&place)? else { return Ok(Some(last)) };
        if next.len() <= common {
            return Ok(Some(next));
        }
        prefix = next[..=common].to_vec();
    }
}

/// The smallest byte string greater than all that start with `prefix`, if any.
fn behind(prefix: &[u8]) -> Option<Vec<u8>> {
    let kept = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut place = prefix[..=kept].to_vec();
    place[kept] += 1;
    Some(place)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    struct Names(BTreeSet<Vec<u8>>);

    impl Ordered for Names {
        fn first_from(&mut self, place: &[u8]) -> Result<Option<Vec<u8>>, TypeError> {
            Ok(self.0.range(place.to_vec()..).next().cloned())
        }

        fn last_before(&mut self, place: Option<&[u8]>) -> Result<Option<Vec<u8>>, TypeError> {
            Ok(match place {
                Some(place) => self.0.range(..place.to_vec()).next_back().cloned(),
                None => self.0.last().cloned(),
            })
        }

        fn walk(&mut self, visit: &mut dyn FnMut(&[u8]) -> ReadControl) -> Result<(), TypeError> {
            self.0.iter().all(|name| visit(name) == ReadControl::Continue);
            Ok(())
        }
    }

    fn names(count: usize) -> Names {
        Names((0..count).map(|n| format!("name:{n}").into_bytes()).collect())
    }

    #[test]
    fn distinct_picks_return_the_requested_number_of_members() {
        let mut rng = Rng::with_seed(3);
        for total in [0, 1, 2, 10, 1_024, 1_025, 5_000] {
            let mut from = names(total);
            for wanted in [0, 1, 3, 100, 4_999, 10_000] {
                let found = distinct(&mut from, total as u64, wanted, &mut rng).unwrap();
                let set: BTreeSet<_> = found.iter().cloned().collect();
                assert_eq!(set.len(), found.len());
                assert_eq!(found.len(), total.min(usize::try_from(wanted).unwrap()));
                assert!(set.is_subset(&from.0));
            }
        }
    }

    #[test]
    fn picks_from_small_collections_are_uniform() {
        let (mut from, mut rng) = (names(10), Rng::with_seed(4));
        let mut counts: BTreeMap<Vec<u8>, u32> = BTreeMap::new();
        for _ in 0..2_000 {
            for name in distinct(&mut from, 10, 3, &mut rng).unwrap() {
                *counts.entry(name).or_default() += 1;
            }
        }
        assert_eq!(counts.len(), 10);
        assert!(counts.values().all(|count| (500..700).contains(count)), "{counts:?}");
    }

    #[test]
    fn picks_from_large_collections_reach_every_element() {
        let (mut from, mut rng) = (names(2_000), Rng::with_seed(5));
        let found = repeated(&mut from, 2_000, 200_000, &mut rng).unwrap();
        assert_eq!(found.len(), 200_000);
        assert_eq!(found.into_iter().collect::<BTreeSet<_>>().len(), 2_000);
    }

    #[test]
    fn picks_reach_names_with_edge_case_bytes() {
        let odd = [&b""[..], b"\0", b"\xff", b"\xff\xff", b"\xff\xff\xff", b"a", b"a\0", b"a\xff"];
        let mut from = Names(odd.iter().map(|name| name.to_vec()).collect());
        let mut rng = Rng::with_seed(6);
        let mut seen = BTreeSet::new();
        for _ in 0..500 {
            seen.extend(descend(&mut from, &mut rng).unwrap());
        }
        assert_eq!(seen.len(), odd.len());
    }
}
