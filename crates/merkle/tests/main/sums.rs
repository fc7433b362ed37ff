//! Each node of a tree holds the sum over its range, after any sequence of changes.

use merkle::{Digest, NodeRef, Tree, WalkRequest, WalkResponse, answer};

use crate::driver::limit;
use crate::reference::{Elements, depth};
use crate::seeds::for_seeds;

/// Compares every node of the three upper levels, and a sample below, with the reference.
fn check(tree: &mut Tree, elements: &Elements, rng: &mut fastrand::Rng) {
    assert_eq!(tree.count(), elements.count());
    assert_eq!(tree.root(), elements.iter().map(|(_, digest)| Digest(digest)).sum());
    for level in 0..tree.depth().get() {
        let nodes = 1_u32 << (4 * level);
        let asked: Vec<u32> = if level < 2 {
            (0..nodes).collect()
        } else {
            (0..40).map(|_| rng.u32(..nodes)).collect()
        };
        let asked: Vec<NodeRef> =
            asked.iter().map(|i| NodeRef::from_bits(u32::from(level) << 24 | i).unwrap()).collect();
        let response = answer(tree, &WalkRequest::Nodes(asked.clone()), limit(256)).unwrap();
        let WalkResponse::Children { depth, sums } = response else { panic!("{response:?}") };
        assert_eq!(depth, tree.depth());
        assert_eq!(sums.len(), asked.len());
        for (node, sums) in asked.iter().zip(sums) {
            for (slot, sum) in (0..).zip(sums) {
                let child = (u32::from(level) + 1) << 24 | (node.bits() & 0x00ff_ffff) << 4 | slot;
                let range = NodeRef::from_bits(child).unwrap().range();
                assert_eq!(sum, elements.sum(range).fingerprint(), "{child:#x}");
            }
        }
    }
}

/// Changes the tree and the reference alike.
fn step(tree: &mut Tree, elements: &mut Elements, rng: &mut fastrand::Rng) {
    match rng.u32(..1000) {
        0 => *tree = tree.clone(),
        1..=3 => tree.settle(),
        4..=6 => elements.rebuild(tree, depth(rng.u8(1..=4))),
        7..=9 => tree.shrink_to(depth(rng.u8(1..=4))),
        10..=300 => {
            if let Some(element) = elements.pick(rng) {
                elements.remove(element);
                tree.subtract(element.0, Digest(element.1));
            }
        }
        _ => {
            // Now and then a hash that is taken already: a key with several elements.
            let hash = elements.pick(rng).filter(|_| rng.u32(..4) == 0).map(|(hash, _)| hash);
            let element = (hash.unwrap_or_else(|| rng.u64(..)), rng.u128(..));
            assert!(elements.insert(element));
            tree.add(element.0, Digest(element.1));
        }
    }
}

#[test]
fn sums_follow_any_mix_of_changes() {
    for_seeds(200, |rng| {
        let (mut tree, mut elements) = (Tree::new(), Elements::default());
        for _ in 0..rng.usize(..3000) {
            step(&mut tree, &mut elements, rng);
            if rng.u32(..500) == 0 {
                check(&mut tree, &elements, rng);
            }
        }
        check(&mut tree, &elements, rng);
    });
}

#[test]
fn adds_commute_and_subtraction_undoes_them() {
    for_seeds(200, |rng| {
        let count = rng.usize(..3000);
        let elements = Elements::random(rng, count);
        let mut one = elements.tree(depth(rng.u8(1..=4)), rng);
        let mut other = elements.tree(depth(rng.u8(1..=4)), rng);
        assert_eq!(one.root(), other.root());
        let shallow = one.depth().min(other.depth());
        one.shrink_to(shallow);
        other.shrink_to(shallow);
        assert!(one.leaves().eq(other.leaves()));
        elements.iter().for_each(|(hash, digest)| one.subtract(hash, Digest(digest)));
        assert_eq!((one.root(), one.count(), one.leaves().next()), (Digest::ZERO, 0, None));
        check(&mut one, &Elements::default(), rng);
    });
}

#[test]
fn a_tree_grows_and_shrinks_with_its_elements() {
    let mut rng = fastrand::Rng::with_seed(1);
    let (mut tree, mut elements) = (Tree::new(), Elements::default());
    let mut depths = vec![];
    for _ in 0..40_000 {
        let element = (rng.u64(..), rng.u128(..));
        elements.insert(element);
        tree.add(element.0, Digest(element.1));
        if let Some(wanted) = tree.wants_depth() {
            elements.rebuild(&mut tree, wanted);
            depths.push((tree.count(), tree.depth().get()));
            check(&mut tree, &elements, &mut rng);
        }
    }
    while let Some(element) = elements.pick(&mut rng) {
        elements.remove(element);
        tree.subtract(element.0, Digest(element.1));
        if let Some(wanted) = tree.wants_depth() {
            tree.shrink_to(wanted);
            depths.push((tree.count(), tree.depth().get()));
            check(&mut tree, &elements, &mut rng);
        }
    }
    assert_eq!(depths, [(2049, 2), (32_769, 3), (16_383, 2), (1023, 1)]);
}

#[test]
fn an_empty_tree_is_small() {
    let bytes = size_of::<Tree>() + Tree::new().heap_bytes();
    println!("empty tree: {} B inline, {} B heap", size_of::<Tree>(), Tree::new().heap_bytes());
    assert!(bytes < 400, "{bytes}");
    let large = Tree::for_count(1_000_000);
    println!("tree for 10^6 elements: {} B heap", large.heap_bytes());
    assert_eq!(large.depth(), depth(4));
    assert!((1 << 20..9 << 17).contains(&large.heap_bytes()));
}
