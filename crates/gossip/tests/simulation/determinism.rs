//! The trace is determined by the seed.

use std::hash::{DefaultHasher, Hasher};

use gossip::Millis;

use crate::network::Net;
use crate::seeds;
use crate::sim::Sim;

fn trace(seed: u64) -> u64 {
    let mut sim = Sim::cluster(seed, 12);
    sim.watcher.trace = Some(DefaultHasher::new());
    sim.net = Net { loss_percent: 10, duplicate_percent: 10, stray_percent: 5, ..Net::HEALTHY };
    for turn in 0..30_u32 {
        let node = sim.rng.u32(1..=12);
        sim.set(node, "key", &turn.to_be_bytes());
        match turn {
            5 => sim.cut(|node| u8::from(node < 6)),
            12 => sim.heal(),
            14 => sim.pause(7, Millis(8_000)),
            _ => {}
        }
        sim.run(Millis(1_500));
    }
    sim.watcher.trace.unwrap().finish()
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in seeds(4) {
        assert_eq!(trace(seed), trace(seed), "seed {seed}");
        assert_ne!(trace(seed), trace(seed + 1_000), "seed {seed}");
    }
}
