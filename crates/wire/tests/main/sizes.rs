//! Message sizes against their limits and theoretical minimums; `--nocapture` prints them.
//!
//! Exceeding a limit fails the test. Links are warm, as they are after their first second: each
//! knows this shard's actors and three thousand others.

use causality::{Actor, Clock, Counters, Dot, HybridTime, Incarnation, Millis, NodeId, Run};
use cells::{CellAddress, Family, Keyspace, OwnedBody, OwnedOp};
use wire::{ClockHash, Encoder, Message, RequestId, RootHash, ShardHash, ShardId};

use crate::links::{encoded, encoder, naming};

const SHARD: ShardId = ShardId(1000);
const REQUEST: RequestId = RequestId(200_000_000);
const NOW: u64 = 1_760_000_000_000;
const HOUR_MS: u64 = 3_600_000;

fn actor(index: usize) -> Actor {
    let number = u32::try_from(index).unwrap();
    Actor::new(NodeId(number), Incarnation(180_000_000 + number))
}

/// A frame with a clock, and 14 bytes before it.
const fn carrying(clock: Clock) -> Message {
    naming(RequestId(1_000_000), clock)
}

/// An encoder that knows the first `count` actors among three thousand others.
fn warm_encoder(count: usize) -> Encoder {
    let mut encoder = encoder();
    let known = (1000..2500).chain(0..count).chain(2500..4000);
    for index in known {
        let clock = Clock::from_iter([Dot::new(actor(index), 1)]);
        encoded(&mut encoder, &carrying(clock));
    }
    encoder
}

/// A time within the last hour; busy milliseconds have a logical part.
fn random_time(rng: &mut fastrand::Rng) -> HybridTime {
    let wall = HybridTime::at(Millis(NOW + rng.u64(..HOUR_MS)));
    if rng.bool() { wall } else { HybridTime::from_bits(wall.bits() + rng.u64(1..100)) }
}

/// The counters up to `highest`, each missing with probability `chance`.
fn lossy(rng: &mut fastrand::Rng, base: u64, highest: u64, chance: f64) -> (Counters, u64) {
    let mut counters = Counters::up_to(base);
    let (mut first, mut missing_count) = (base + 1, 0);
    for counter in base + 1..highest {
        if rng.f64() < chance {
            if first < counter {
                counters.insert_run(Run { first, last: counter - 1 });
            }
            first = counter + 1;
            missing_count += 1;
        }
    }
    counters.insert_run(Run { first, last: highest });
    (counters, missing_count)
}

/// The entropy bound in bytes per randomly missing dot: H(q) / q bits.
fn entropy_bound(chance: f64) -> f64 {
    let entropy = -chance * chance.log2() - (1.0 - chance) * (1.0 - chance).log2();
    entropy / chance / 8.0
}

#[test]
fn rounds_are_small() {
    let mut encoder = encoder();
    let now = HybridTime::from_bits(HybridTime::at(Millis(NOW)).bits() + 70);
    let round = encoded(
        &mut encoder,
        &Message::RootDigest { now, root: RootHash(u64::MAX), is_ordered: true },
    );
    println!("a round takes {} bytes, 32 allowed", round.len());
    assert!(round.len() <= 32);
    for (step, count) in [(1usize, 1024usize), (5, 205), (30, 34)] {
        let shards = (0..count).map(|index| ShardHash {
            shard: ShardId(u16::try_from(index * step).unwrap()),
            hash: ClockHash::of(u64::MAX),
        });
        let size = encoded(&mut encoder, &Message::ShardDigests { now, shards: shards.collect() });
        let each = size.len() as f64 / count as f64;
        println!("{count} shared shards take {each:.2} bytes each, 8 allowed");
        assert!(size.len() <= 8 * count);
    }
}

#[test]
fn clock_size_is_linear_in_actors_and_runs() {
    let mut rng = fastrand::Rng::with_seed(3);
    println!("actors, runs: bytes warm (cold), allowed 16 + 6 x actors + 3.3 x runs");
    for actor_count in [1, 3, 9, 27] {
        for (chance, span) in
            [(0.0, 10), (0.0001, 300_000), (0.001, 30_000), (0.01, 10_000), (0.1, 10_000)]
        {
            let mut clock = Clock::new();
            for index in 0..actor_count {
                // Up to about 8 billion operations by one actor in one shard.
                let base = rng.u64(1 << 20..1 << 33);
                clock.insert_all(actor(index), &lossy(&mut rng, base, base + span, chance).0);
            }
            let run_count = clock.run_count();
            let message = carrying(clock);
            let cold = encoded(&mut encoder(), &message).len();
            let warm = encoded(&mut warm_encoder(actor_count), &message).len();
            let allowed = 16.0 + 6.0 * actor_count as f64 + 3.3 * run_count as f64;
            println!("{actor_count:2} {run_count:6}: {warm:6} ({cold:6}) of {allowed:8.0}");
            assert!(warm as f64 <= allowed);
            assert!(cold <= warm + 11 * actor_count, "a new actor costs 11 bytes once");
        }
    }
}

#[test]
fn random_losses_encode_near_the_entropy_bound() {
    for chance in [0.1, 0.01, 0.001, 0.0001] {
        let mut rng = fastrand::Rng::with_seed(4);
        let (mut clock, mut missing_count) = (Clock::new(), 0);
        for index in 0..3 {
            let base = rng.u64(1 << 20..1 << 32);
            let (counters, missing) = lossy(&mut rng, base, base + 2_000_000, chance);
            clock.insert_all(actor(index), &counters);
            missing_count += missing;
        }
        let size = encoded(&mut warm_encoder(3), &carrying(clock)).len();
        let (each, limit) = (size as f64 / missing_count as f64, entropy_bound(chance));
        println!(
            "q = {chance}: {missing_count} missing dots, {each:.2} bytes each, 3.3 allowed, \
             at least {limit:.2}"
        );
        assert!(each <= 3.3);
        assert!(limit <= each, "below the entropy bound: the count is wrong");
    }
}

#[test]
fn an_outage_costs_one_run_per_actor() {
    let mut rng = fastrand::Rng::with_seed(5);
    let count = 9;
    for (missed, since) in [(1000, 0), (1000, 100), (1_000_000, 100_000), (2_000_000, 1_000_000)] {
        let mut clock = Clock::new();
        for index in 0..count {
            let base = rng.u64(1 << 20..1 << 33);
            let mut counters = Counters::up_to(base);
            if since > 0 {
                let first = base + missed + 1;
                counters.insert_run(Run { first, last: first + since - 1 });
            }
            clock.insert_all(actor(index), &counters);
        }
        // Sixteen bytes are the message's fixed overhead.
        let size = encoded(&mut warm_encoder(count), &carrying(clock)).len() - 16;
        let each = size as f64 / count as f64;
        println!("{missed} missed, {since} since: {each:.2} bytes per actor, 12 allowed");
        assert!(size <= 12 * count);
    }
}

/// One actor's writes of 100 bytes to 16-byte keys, each superseding `removed_count` dots.
fn writes(rng: &mut fastrand::Rng, count: u64, removed_count: usize) -> Vec<OwnedOp> {
    let base = rng.u64(1 << 29..1 << 30);
    (base..base + count)
        .map(|counter| {
            let key: [u8; 16] = rng.u128(..).to_le_bytes();
            let column = Family::Register.column(&[]);
            let mut older = || Dot::new(actor(rng.usize(..3)), counter - rng.u64(1..1 << 24));
            OwnedOp {
                dot: Dot::new(actor(1), counter),
                removed: (0..removed_count).map(|_| older()).collect(),
                totals: [].into(),
                time: random_time(rng),
                cell: CellAddress::new(Keyspace(1), &key, &column).into(),
                body: OwnedBody::Insert { payload: [9; 100].into(), expiry: None },
            }
        })
        .collect()
}

#[test]
fn an_operation_has_at_most_24_bytes_of_overhead() {
    let mut rng = fastrand::Rng::with_seed(6);
    let mut encoder = warm_encoder(3);
    let mut replicated = |ops: &[OwnedOp]| {
        let mut out = Vec::new();
        let ops = ops.to_vec().into();
        let batch = wire::Batch { shard: SHARD, request: REQUEST };
        let part = wire::ShardOps::new(batch, wire::After::new(), ops);
        encoder.message(&Message::Unit(part.into()), &mut out).unwrap();
        out.len()
    };
    let empty = replicated(&[]);
    for (count, removed_count) in [(1, 0), (1, 1), (10, 0), (10, 1), (1000, 0), (1000, 1)] {
        let ops = writes(&mut rng, count, removed_count);
        let cost = replicated(&ops) - empty - ops.len() * (16 + 100);
        let each = cost as f64 / ops.len() as f64;
        println!(
            "replicate: {count} operations that supersede {removed_count}: {each:.2} bytes each, \
             24 allowed for those that supersede nothing; {empty} for the frame"
        );
        // A superseded dot counts as data: an actor and a counter delta.
        assert!(cost <= ops.len() * (24 + 6 * removed_count));
    }
}

/// Writes of three actors in turn, as a log may have them.
fn missing_writes(rng: &mut fastrand::Rng, count: usize) -> Vec<OwnedOp> {
    let mut next = [1 << 29, 1 << 30, 1 << 31];
    let mut ops = writes(rng, count as u64, 0);
    for op in &mut ops {
        let writer = rng.usize(..3);
        next[writer] += 1;
        op.dot = Dot::new(actor(writer), next[writer]);
        op.time = random_time(rng);
    }
    ops
}

/// The size of a message with some operations, on a warm link.
fn sent_size(ops: &[OwnedOp]) -> usize {
    let batch = wire::Batch { shard: SHARD, request: REQUEST };
    let part = wire::ShardOps::new(batch, wire::After::new(), ops.to_vec().into());
    encoded(&mut warm_encoder(3), &Message::Unit(part.into())).len()
}

#[test]
fn a_backlog_costs_its_data_and_24_bytes_a_write() {
    for count in [1, 10, 1_000, 50_000] {
        let ops = missing_writes(&mut fastrand::Rng::with_seed(7), count);
        let cost = sent_size(&ops) - sent_size(&[]) - count * (16 + 100);
        println!("{count:6} writes: {:.2} bytes each beside the data", cost as f64 / count as f64);
        assert!(cost <= 24 * count);
    }
}

#[test]
fn keys_of_a_collection_are_sent_once() {
    let key = [7; 40];
    let mut ops = missing_writes(&mut fastrand::Rng::with_seed(9), 1000);
    for (member, op) in (0_u32..).zip(&mut ops) {
        let column = Family::SetMember.column(&member.to_be_bytes());
        op.cell = CellAddress::new(Keyspace(1), &key, &column).into();
        op.body = OwnedBody::Insert { payload: Box::default(), expiry: None };
    }
    let size = sent_size(&ops);
    println!("1000 members of one set: {:.2} bytes each, 4 of them data", size as f64 / 1000.0);
    assert!(size < 1000 * (4 + 24), "the 40-byte key must not be repeated");
}
