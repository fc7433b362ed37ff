//! Random operations give the same results as on the standard library's B-trees and sorts.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::*;

const KEYS_COUNT: u8 = 24;

fn entries(rng: &mut Rng) -> Vec<(u8, u32)> {
    (0..rng.u8(..2 * KEYS_COUNT)).map(|_| (rng.u8(..KEYS_COUNT), rng.u32(..1_000))).collect()
}

/// Changes each value that it sees, and records the order in which it was asked.
fn is_chosen(asked: &mut Vec<u8>) -> impl FnMut(&u8, &mut u32) -> bool {
    |key, value| {
        asked.push(*key);
        *value += 1;
        !value.is_multiple_of(3)
    }
}

#[test]
fn a_map_behaves_like_a_b_tree() {
    let mut rng = Rng::with_seed(1);
    let mut map = VecMap::new();
    let mut model = BTreeMap::new();
    for _ in 0..20_000 {
        let key = rng.u8(..KEYS_COUNT);
        let value = rng.u32(..1_000);
        let mut asked = Vec::new();
        let mut expected = Vec::new();
        match rng.u8(..9) {
            0 => assert_eq!(map.insert(key, value), model.insert(key, value)),
            1 => assert_eq!(map.remove(&key), model.remove(&key)),
            2 => assert_eq!(
                map.entry(key).and_modify(|it| *it += 1).or_insert(value),
                model.entry(key).and_modify(|it| *it += 1).or_insert(value)
            ),
            3 => assert_eq!(map.entry(key).or_default(), model.entry(key).or_default()),
            4 => {
                map.retain(is_chosen(&mut asked));
                model.retain(is_chosen(&mut expected));
            }
            5 => {
                let taken = Vec::from_iter(model.extract_if(.., is_chosen(&mut expected)));
                assert_eq!(Vec::from_iter(map.take_if(is_chosen(&mut asked))), taken);
            }
            6 => {
                let entries = entries(&mut rng);
                map.extend(entries.clone());
                model.extend(entries);
            }
            7 => {
                let entries = entries(&mut rng);
                map = VecMap::from_iter(entries.clone());
                model = BTreeMap::from_iter(entries);
            }
            _ => {
                map.range_mut(key..).for_each(|(_, it)| *it += 1);
                model.range_mut(key..).for_each(|(_, it)| *it += 1);
            }
        }
        assert_eq!(asked, expected);
        assert!(map.iter().eq(&model), "{map:?} is not {model:?}");
        assert_eq!(map.get(&key), model.get(&key));
        assert_eq!(map.get_key_value(&key), model.get_key_value(&key));
        assert_eq!(map.contains_key(&key), model.contains_key(&key));
        let end = rng.u8(key..=KEYS_COUNT);
        assert!(map.range(key..end).eq(model.range(key..end)));
        assert!(map.range(..=key).rev().eq(model.range(..=key).rev()));
    }
    assert_eq!(format!("{map:?}"), format!("{model:?}"));
}

#[test]
fn a_set_behaves_like_a_b_tree() {
    let mut rng = Rng::with_seed(1);
    for _ in 0..2_000 {
        let [ours, theirs] = [(); 2].map(|()| entries(&mut rng).into_iter().map(|(key, _)| key));
        let mut set = VecSet::from_iter(ours.clone());
        let mut model = BTreeSet::from_iter(ours);
        let other = VecSet::from_iter(theirs.clone());
        let other_model = BTreeSet::from_iter(theirs);
        let [added, removed] = [(); 2].map(|()| rng.u8(..KEYS_COUNT));
        assert_eq!(set.insert(added), model.insert(added));
        assert_eq!(set.remove(&removed), model.remove(&removed));
        assert_eq!((set.first(), set.last()), (model.first(), model.last()));
        assert!(set.difference(&other).eq(model.difference(&other_model)));
        assert!(set.intersection(&other).eq(model.intersection(&other_model)));
        assert_eq!(set.is_subset(&other), model.is_subset(&other_model));
        set.extend(other);
        model.extend(other_model);
        assert_eq!(format!("{set:?}"), format!("{model:?}"));
    }
}

#[test]
fn the_sort_is_stable() {
    let mut rng = Rng::with_seed(1);
    for _ in 0..2_000 {
        let mut items = entries(&mut rng);
        let mut model = items.clone();
        items.compact_sort_by_key(|(key, _)| *key);
        model.sort_by_key(|(key, _)| *key);
        assert_eq!(items, model);
    }
}

#[cfg(feature = "serde")]
#[test]
fn json_is_that_of_the_b_trees() {
    type Map = VecMap<u16, VecSet<String>>;

    let unordered = r#"{"7":["b","a","b"],"3":["c"],"3":[]}"#;
    let map: Map = serde_json::from_str(unordered).unwrap();
    let model: BTreeMap<u16, BTreeSet<String>> = serde_json::from_str(unordered).unwrap();
    assert_eq!(serde_json::to_string(&map).unwrap(), serde_json::to_string(&model).unwrap());
    assert!(serde_json::from_str::<Map>(r#"{"3":[],"x":[]}"#).is_err());
}
