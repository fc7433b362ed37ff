//! Invalid messages are refused with an error, without a panic or unbounded memory.

use merkle::{
    Depth, Digest, FANOUT, Fingerprint, NodeRef, Tree, Walk, WalkRequest, WalkRequestError,
    WalkResponse, WalkResponseError, answer,
};

use crate::driver::limit;
use crate::reference::{Elements, depth};
use crate::seeds::for_seeds;

/// A random node reference as a peer could send it; half are at valid levels.
fn any_node(rng: &mut fastrand::Rng) -> NodeRef {
    loop {
        let level = u32::from(rng.u8(0..9));
        let index = rng.u32(..) & ((1 << rng.u32(0..26)) - 1);
        if let Ok(node) = NodeRef::from_bits(level << 24 | index) {
            return node;
        }
    }
}

fn any_request(rng: &mut fastrand::Rng) -> WalkRequest {
    match rng.u32(..3) {
        0 => WalkRequest::Open { root: Digest(rng.u128(..)), count: rng.u64(..) },
        _ => WalkRequest::Nodes((0..rng.usize(..40)).map(|_| any_node(rng)).collect()),
    }
}

fn any_response(rng: &mut fastrand::Rng, asked: usize) -> WalkResponse {
    let depth = depth(rng.u8(1..=6));
    match rng.u32(..8) {
        0 => WalkResponse::Same,
        1 => WalkResponse::Shallow { depth },
        kind => {
            let count = if kind == 2 { rng.usize(..40) } else { asked };
            let sums = (0..count).map(|_| [(); FANOUT].map(|()| Fingerprint(rng.u64(..))));
            WalkResponse::Children { depth, sums: sums.collect() }
        }
    }
}

fn any_tree(rng: &mut fastrand::Rng) -> Tree {
    let count = rng.usize(..100);
    let elements = Elements::random(rng, count);
    elements.tree(depth(rng.u8(1..=4)), rng)
}

#[test]
fn any_request_gets_a_bounded_response_or_an_error() {
    for_seeds(1500, |rng| {
        let mut tree = any_tree(rng);
        for _ in 0..20 {
            let ask = any_request(rng);
            let asked = if let WalkRequest::Nodes(nodes) = &ask { nodes.len() } else { 1 };
            match answer(&mut tree, &ask, limit(30)) {
                Ok(WalkResponse::Children { depth, sums }) => {
                    assert!((1..=30).contains(&asked));
                    assert_eq!((depth, sums.len()), (tree.depth(), asked));
                }
                Ok(WalkResponse::Shallow { depth }) => {
                    let WalkRequest::Nodes(nodes) = ask else { panic!("the root has children") };
                    assert!((1..=30).contains(&asked));
                    assert!(nodes.iter().any(|node| node.level() >= depth.get()));
                }
                Ok(WalkResponse::Same) => panic!("random roots do not match"),
                Err(WalkRequestError::Empty) => assert_eq!(asked, 0),
                Err(WalkRequestError::TooMany { .. }) => assert!(asked > 30),
                Err(error) => panic!("{error}"),
            }
        }
    });
}

#[test]
fn a_walk_terminates_under_arbitrary_responses() {
    for_seeds(1500, |rng| {
        let mut tree = any_tree(rng);
        let nodes_max = rng.usize(1..50);
        let mut walk = Walk::new(limit(nodes_max));
        let mut taken = 0;
        while let Some(ask) = walk.next_request(&tree) {
            let asked = if let WalkRequest::Nodes(nodes) = &ask { nodes.len() } else { 1 };
            assert!(1 <= asked && asked <= nodes_max);
            let before = (walk.clone().take_ranges(), walk.pending_count());
            match walk.take(&mut tree, &any_response(rng, asked)) {
                Ok(()) => taken += 1,
                Err(_) => {
                    let after = (walk.clone().take_ranges(), walk.pending_count());
                    assert_eq!(after, before, "a refused answer changes nothing");
                    assert_eq!(walk.next_request(&tree), Some(ask));
                }
            }
            assert!(walk.pending_count() <= FANOUT * nodes_max * usize::from(Depth::MAX.get()));
            if rng.u32(..20) == 0 {
                tree.shrink_to(depth(rng.u8(1..=4)));
            }
        }
        let ranges = walk.take_ranges();
        assert!(ranges.windows(2).all(|pair| pair[0].last < pair[1].first));
        assert!(taken <= 1 + 16 + 256 + 4096 + 65_536, "one answer for each node at most");
    });
}

#[test]
fn memory_is_bounded_when_every_node_differs() {
    let nodes_max = 8;
    let mut tree = Tree::with_depth(depth(4));
    let mut walk = Walk::new(limit(nodes_max));
    let mut covered = 0_u128;
    while let Some(ask) = walk.next_request(&tree) {
        let asked = if let WalkRequest::Nodes(nodes) = &ask { nodes.len() } else { 1 };
        let sums = vec![[Fingerprint(1); FANOUT]; asked];
        walk.take(&mut tree, &WalkResponse::Children { depth: Depth::MAX, sums }).unwrap();
        assert!(walk.pending_count() <= FANOUT * nodes_max * 4, "{}", walk.pending_count());
        for range in walk.take_ranges() {
            covered += u128::from(range.last - range.first) + 1;
        }
    }
    assert_eq!(covered, 1 << 64, "the whole range is reported");
}

#[test]
fn each_invalid_response_has_its_own_error() {
    let mut rng = fastrand::Rng::with_seed(6);
    let mut tree = Elements::random(&mut rng, 50).tree(depth(3), &mut rng);
    let other = [Fingerprint(1); FANOUT];
    let children =
        |levels, sums: &[_]| WalkResponse::Children { depth: depth(levels), sums: sums.to_vec() };
    let shallow = |levels| WalkResponse::Shallow { depth: depth(levels) };
    let mut walk = Walk::new(limit(20));
    let mut check = |walk: &mut Walk, response: WalkResponse, expected| {
        assert_eq!(walk.take(&mut tree, &response), expected);
    };

    // Given a walk that has just opened.
    check(&mut walk, shallow(1), Err(WalkResponseError::WrongKind));
    check(
        &mut walk,
        children(3, &[]),
        Err(WalkResponseError::Incomplete { asked: 1, received: 0 }),
    );
    check(
        &mut walk,
        children(3, &[other; 2]),
        Err(WalkResponseError::Incomplete { asked: 1, received: 2 }),
    );
    check(&mut walk, children(3, &[other]), Ok(()));

    // When it asks for the children of level 1.
    check(&mut walk, WalkResponse::Same, Err(WalkResponseError::WrongKind));
    check(&mut walk, children(1, &[other; 16]), Err(WalkResponseError::Contradictory(depth(1))));
    check(&mut walk, shallow(2), Err(WalkResponseError::Contradictory(depth(2))));
    check(
        &mut walk,
        children(3, &[other]),
        Err(WalkResponseError::Incomplete { asked: 16, received: 1 }),
    );
    check(&mut walk, shallow(1), Ok(()));

    // Then it is done and expects no response.
    assert!(walk.is_done());
    check(&mut walk, WalkResponse::Same, Err(WalkResponseError::Unsolicited));
    assert_eq!(walk.take_ranges().len(), 1, "sixteen leaves, merged");
}

#[test]
fn a_same_response_ends_the_walk() {
    let mut tree = Tree::new();
    let mut walk = Walk::new(limit(20));
    walk.take(&mut tree, &WalkResponse::Same).unwrap();
    assert!(walk.is_done());
    assert_eq!((walk.next_request(&tree), walk.take_ranges()), (None, vec![]));
}
