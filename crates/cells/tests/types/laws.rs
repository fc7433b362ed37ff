//! For every type, the state depends only on the set of delivered operations.

use crate::cluster::Replica;
use crate::commands::{Type, random_cluster};
use crate::seed_count;

#[test]
fn any_order_and_any_duplication_give_the_same_bytes() {
    for of in Type::ALL {
        for seed in 0..seed_count(150) {
            check(of, seed);
        }
    }
}

fn check(of: Type, seed: u64) {
    let (mut cluster, _) = random_cluster(seed, of, 30);
    let mut rng = fastrand::Rng::with_seed(seed ^ 0x5eed);
    cluster.settle(&mut rng);
    for _ in 0..3 {
        let mut replica = Replica::new(9);
        // Every operation twice, shuffled.
        let mut order: Vec<usize> =
            (0..cluster.minted.len()).chain(0..cluster.minted.len()).collect();
        rng.shuffle(&mut order);
        order.iter().for_each(|index| replica.apply(&cluster.minted[*index].op));
        assert_eq!(replica.cells, cluster.replicas[0].cells, "{of:?}, seed {seed}");
    }
}

#[test]
fn any_subset_of_operations_gives_the_same_state_in_any_order() {
    for of in Type::ALL {
        for seed in 0..seed_count(60) {
            let (cluster, _) = random_cluster(seed, of, 25);
            let mut rng = fastrand::Rng::with_seed(seed);
            // Any part of the history, in two orders.
            let mut part: Vec<usize> = (0..cluster.minted.len()).filter(|_| rng.bool()).collect();
            let (mut one, mut other) = (Replica::new(8), Replica::new(9));
            part.iter().for_each(|index| one.apply(&cluster.minted[*index].op));
            rng.shuffle(&mut part);
            part.iter().for_each(|index| other.apply(&cluster.minted[*index].op));
            assert_eq!(one.cells, other.cells, "{of:?}, seed {seed}");
        }
    }
}
