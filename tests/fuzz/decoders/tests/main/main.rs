//! Runs every fuzz target on random bytes and on intact, truncated, mutated and spliced samples.
//!
//! `STARLING_SEEDS` sets the number of inputs per target. A failure prints its seed, and
//! `STARLING_SEED` runs only that one.

mod archived;
mod found;
mod honest;
mod samples;

use std::panic::{AssertUnwindSafe, catch_unwind};

use decoders::{TARGETS, Target};
use fastrand::Rng;
use replica::{Replica, Settings};
use storage::{MemoryStore, Store};
use wire::{Decoder, Frame};

const SEEDS_DEFAULT: u64 = 3_000;

/// The seeds to run: `STARLING_SEED`, or else `STARLING_SEEDS` of them or the default number.
fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    match number("STARLING_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number("STARLING_SEEDS").unwrap_or(SEEDS_DEFAULT),
    }
}

/// The input of a seed. Half of them begin as a valid sample.
fn input_of(name: &str, rng: &mut Rng) -> Vec<u8> {
    if rng.u8(..8) == 0 {
        return random_bytes(rng);
    }
    let mut input = samples::of(name, rng);
    if rng.u8(..8) == 0 {
        return input;
    }
    for _ in 0..rng.usize(1..5) {
        change(name, &mut input, rng);
    }
    input
}

/// Random bytes, biased towards small values, which get further into a decoder.
fn random_bytes(rng: &mut Rng) -> Vec<u8> {
    let limit = *rng.choice([1u8, 3, 16, 255].iter()).unwrap();
    (0..rng.usize(..120)).map(|_| rng.u8(..=limit)).collect()
}

fn change(name: &str, input: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.usize(..=input.len());
    match rng.u8(..8) {
        0 => input.truncate(at),
        1 => drop(input.drain(at..(at + rng.usize(..9)).min(input.len()))),
        2 => drop(input.splice(at..at, random_bytes(rng)).count()),
        3 => {
            let other = samples::of(name, rng);
            let from = rng.usize(..=other.len());
            input.splice(at.., other[from..].iter().copied());
        }
        4 => {
            // Boundary values for arithmetic, as a varint or as eight bytes.
            let number = *rng.choice([0, 1, 1 << 48, u64::MAX - 1, u64::MAX].iter()).unwrap();
            let mut edge = Vec::new();
            codec::put_varint(&mut edge, number);
            let edge = if rng.bool() { edge } else { number.to_le_bytes().to_vec() };
            let end = (at + if rng.bool() { edge.len() } else { 1 }).min(input.len());
            input.splice(at..end, edge);
        }
        _ => {
            if let Some(byte) = input.get_mut(at) {
                *byte = if rng.bool() { *byte ^ (1 << rng.u8(..8)) } else { rng.u8(..) };
            }
        }
    }
}

fn check((name, body): &Target) {
    for seed in seeds() {
        let input = input_of(name, &mut Rng::with_seed(seed));
        let outcome = catch_unwind(AssertUnwindSafe(|| body(&input)));
        assert!(outcome.is_ok(), "{name}, seed {seed}: {}", input.escape_ascii());
    }
}

/// Defines one test per target, so that they run in parallel and a failure names its target.
macro_rules! target_tests {
    ($($name:ident),* $(,)?) => {
        $(#[test]
        fn $name() {
            let name = stringify!($name);
            check(TARGETS.iter().find(|(known, _)| *known == name).unwrap());
        })*

        #[test]
        fn every_target_is_run() {
            // Those run in `tests/hostile.rs`, under its own allocator.
            let run = ["hostile_commands", "command_costs", $(stringify!($name)),*];
            assert!(TARGETS.iter().all(|(name, _)| run.contains(name)));
        }
    };
}

target_tests!(
    codec_values,
    client_context,
    text_context,
    resp_requests,
    resp_replies,
    rdb_file,
    wire_stream,
    wire_message,
    wire_news,
    wire_archive,
    archive_objects,
    merkle_walk,
    replica_state,
    replica_records,
    replica_rows,
    replica_peer,
    cell_views,
    json_commands,
    json_cells,
);

/// If the samples did not decode, the other tests would cover only garbage.
#[test]
fn samples_decode_completely() {
    let mut filled_count = 0;
    for seed in 0..50 {
        let mut rng = Rng::with_seed(seed);
        for (kind, body) in honest::messages(&mut rng) {
            let frame = Frame::plain(kind, &body);
            assert!(Decoder::new().message(&frame).is_ok(), "seed {seed}, {kind:?}");
        }
        let mut store = MemoryStore::new();
        store.set_state(honest::SHARD, &samples::of("replica_state", &mut rng)).unwrap();
        let me = honest::Honest::new(1).replica.actor();
        let opened = Replica::open(honest::SHARD, me, Settings::default(), &mut store);
        filled_count += usize::from(!opened.unwrap().whole_clock().is_empty());
    }
    assert!(filled_count > 40, "{filled_count} of 50 states have seen anything");
}

#[test]
fn samples_of_archives_are_sound() {
    let count =
        |seed| decoders::use_archive(&archived::objects(&mut Rng::with_seed(seed))).unwrap();
    assert!((0..20).map(count).sum::<u64>() > 20);
}

/// The harnesses under `libfuzzer/` and the entries of `TARGETS` match one to one.
#[test]
fn fuzz_harnesses_match_the_targets() {
    let manifest = include_str!("../../../libfuzzer/Cargo.toml");
    for (name, _) in TARGETS {
        let row = format!("name = \"{name}\"\npath = \"targets/{name}.rs\"\n");
        assert!(manifest.contains(&row), "libfuzzer/Cargo.toml has no target {name}");
    }
    let bins = manifest.matches("[[bin]]").count();
    assert_eq!(bins, TARGETS.len());
}
