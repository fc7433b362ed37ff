//! A node that has lost its disk is refilled over a narrow link, while the writes go on.

use std::cell::Cell;

use super::{Load, few_shards};
use crate::faults::Fault;

/// 10 Mbit/s from each peer.
const BYTES_PER_MS: u64 = 1_250;
const VALUE_SIZE: usize = 10_000;
const KEYS_COUNT: usize = 1_500;

#[test]
#[ignore = "runs in CI"]
fn a_refill_receives_the_data_and_each_write_once() {
    let setup = few_shards(3);
    let mut load = Load::start(0, &setup);
    (0..KEYS_COUNT).for_each(|key| load.set(0, &format!("k{key}"), VALUE_SIZE).unwrap());
    load.run_for(2_000).unwrap();
    load.world.inject(Fault::Wipe { node: 2, span_ms: 100, is_under_way: Cell::new(false) }.into());
    load.world.network.limit(0..2, 2..3, BYTES_PER_MS);
    let carried_before = load.world.network.limited_size;
    let is_ready = |load: &Load<'_>| {
        let node = load.world.machines[2].node();
        node.is_some_and(|node| !node.is_starting() && !node.has_forgotten())
    };
    let mut writes_count = 0;
    while writes_count < 100 || !is_ready(&load) {
        let key = load.rng.usize(..KEYS_COUNT);
        load.set(0, &format!("k{key}"), VALUE_SIZE).unwrap();
        writes_count += 1;
        assert!(writes_count < 2 * KEYS_COUNT, "the refill does not end");
    }
    let carried_size = load.world.network.limited_size - carried_before;
    let carried = 100 * carried_size / ((KEYS_COUNT + writes_count) * VALUE_SIZE) as u64;
    println!("{carried} % of the data and {writes_count} writes");
    assert!(carried <= 115, "{carried} %");
}
