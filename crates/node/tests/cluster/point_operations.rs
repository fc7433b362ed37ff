//! The fast path gives the same result as a call, whatever the key holds.

use api::{
    Call, CallOrder, Level, Lifetime, Operation, Outcome, SessionId, SetCondition, Siblings,
    StringOperation,
};
use causality::{Millis, NodeId};
use cells::types::Item;

use crate::net::{Net, call, id, near};

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const ITEMS: [Item<'static>; 5] = [
    Item::String,
    Item::Field(b"field"),
    Item::Field(b"other"),
    Item::Member(b"member"),
    Item::Member(b"other"),
];

fn names(rng: &mut fastrand::Rng, usual: &[u8]) -> Vec<Vec<u8>> {
    vec![if rng.bool() { usual.to_vec() } else { b"other".to_vec() }]
}

/// A random write, usually of the key's main type.
fn change(rng: &mut fastrand::Rng, key: &str, now: Millis) -> Operation {
    let soon = Millis(now.0 + rng.u64(1..400));
    let lifetime = if rng.u8(..4) == 0 { Lifetime::Until(soon) } else { Lifetime::Forever };
    let value = rng.u8(..).to_string().into_bytes();
    let usual = [9, 10, 11, 12][usize::from(key.as_bytes()[0]) % 4];
    match if rng.u8(..4) == 0 { rng.u8(..13) } else { usual } {
        0 | 1 => Operation::Delete,
        2 => Operation::ExpireAt { at: soon },
        3 => Operation::Persist,
        4 => Operation::String(StringOperation::Append { bytes: b"+".to_vec() }),
        5 => Operation::SetRemove { members: names(rng, b"member") },
        6 => Operation::MapRemove { fields: names(rng, b"field") },
        7 => Operation::MapIncrement { field: b"field".to_vec(), by: 1 },
        8 => Operation::SetReplace { members: names(rng, b"member").into_iter().collect() },
        9 => Operation::Increment { by: rng.i64(-2..3) },
        10 => Operation::SetAdd { members: names(rng, b"member") },
        11 => Operation::MapSet { fields: vec![(names(rng, b"field").remove(0), value)] },
        _ => Operation::Set { value, lifetime, condition: SetCondition::Always },
    }
}

/// The call that reads an item.
fn read(item: Item<'_>) -> Operation {
    match item {
        Item::String => Operation::Get,
        Item::Field(field) => Operation::MapGet { fields: vec![field.to_vec()] },
        Item::Member(member) => Operation::SetContains { members: vec![member.to_vec()] },
        Item::Scored(_) => unreachable!("no point operation reads a score"),
    }
}

/// The expected outcome of reading an item with this value.
fn answer(item: Item<'_>, found: Option<Vec<u8>>) -> Outcome {
    match item {
        Item::String => found.map_or(Outcome::Nothing, Outcome::Value),
        Item::Field(_) => Outcome::Optionals(vec![found]),
        Item::Member(_) => Outcome::Integers(vec![i64::from(found.is_some())]),
        Item::Scored(_) => unreachable!("no point operation reads a score"),
    }
}

/// Reads an item with an operation that never takes the fast path.
fn read_by_call(
    net: &mut Net,
    node: NodeId,
    key: &str,
    item: Item<'_>,
    session: SessionId,
) -> Outcome {
    let twice = |name: &[u8]| vec![name.to_vec(), name.to_vec()];
    let operation = match item {
        Item::String => Operation::Siblings,
        Item::Field(field) => Operation::MapGet { fields: twice(field) },
        Item::Member(member) => Operation::SetContains { members: twice(member) },
        Item::Scored(_) => unreachable!("no point operation reads a score"),
    };
    let mut look = call(key, operation);
    (look.read, look.session) = (Level::One, Some(session));
    match net.look(node, look) {
        Outcome::Siblings(Siblings { value, .. }) => answer(item, value),
        Outcome::Optionals(found) => Outcome::Optionals(found[..1].to_vec()),
        Outcome::Integers(found) => Outcome::Integers(found[..1].to_vec()),
        other => other,
    }
}

/// Compares fast-path reads of a key with calls on every node. Returns the number of reads that the
/// fast path served.
fn compare(net: &mut Net, key: &str, session: SessionId) -> usize {
    let mut served = 0;
    for (node, item) in (1..=3).flat_map(|node| ITEMS.map(|item| (node, item))) {
        let (now, node) = (net.instant(), id(node));
        let read = Call {
            keyspace: call(key, Operation::Get).keyspace,
            key: key.as_bytes(),
            read: Level::One,
            write: Level::One,
            session: Some(session),
            staleness: None,
            order: CallOrder::Near,
            operation: Operation::Get,
        };
        let reader = net.nodes.get_mut(&node).unwrap();
        let shard = reader.shard_of(read.key);
        let seen = reader.read_point(now, shard, (&read, item), |it| it.map(<[u8]>::to_vec));
        let by_call = read_by_call(net, node, key, item, session);
        let Some(found) = seen else { continue };
        served += 1;
        assert_eq!(by_call, answer(item, found), "{key} {item:?} at {node:?}");
    }
    served
}

#[test]
fn point_reads_match_calls() {
    let mut served = 0;
    for seed in 0..40 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut net = Net::start(&[3], seed);
        for _ in 0..60 {
            let (key, node) = (KEYS[rng.usize(..KEYS.len())], rng.u32(1..=3));
            match rng.u8(..12) {
                0 => net.cut(id(node), id(node % 3 + 1)),
                1 => net.heal(),
                _ => {
                    let mut write = near(key, change(&mut rng, key, net.now));
                    write.write = Level::One;
                    net.ask(id(node), write);
                }
            }
            net.run(rng.u64(..120));
            served += compare(&mut net, key, SessionId(rng.u64(..3)));
        }
    }
    assert!(served > 8_000, "only {served} reads took the fast path");
}

/// All client-visible state of the keys, and the node's status.
fn seen(net: &mut Net) -> Vec<String> {
    let mut seen = Vec::new();
    for key in KEYS {
        let asked = [Operation::Siblings, Operation::Type, Operation::ExpiryOf];
        for operation in asked.into_iter().chain(ITEMS.map(read)) {
            seen.push(format!("{key}: {:?}", net.ask(id(1), call(key, operation))));
        }
    }
    let node = &net.nodes[&id(1)];
    seen.push(format!("{:?} {:?}", node.status(), node.introspect(net.instant())));
    seen
}

#[test]
fn fast_path_writes_match_calls_on_a_single_node() {
    let mut done: std::collections::BTreeMap<&str, usize> = std::collections::BTreeMap::new();
    for seed in 0..60 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut calls, mut plain) = (Net::start(&[1], seed), Net::start(&[1], seed));
        for step in 0..80 {
            let key = KEYS[rng.usize(..KEYS.len())];
            let mut asked = call(key, change(&mut rng, key, calls.now));
            let session = SessionId(rng.u64(..3));
            asked.session = Some(session);
            let expected = calls.ask(id(1), asked.clone());
            let now = plain.instant();
            let node = plain.nodes.get_mut(&id(1)).unwrap();
            let shard = node.shard_of(&asked.key);
            let elements_before = node.elements_count();
            let outcome = node.run_in_place(now, shard, &asked).map(|(outcome, _)| outcome);
            // Only the general path counts the elements that it writes.
            let is_point = node.elements_count() == elements_before;
            let how = match (&outcome, &asked.operation) {
                (None | Some(Outcome::Failed(_)), _) => "general",
                (_, Operation::Set { .. }) if is_point => "set",
                (_, Operation::Increment { by }) if is_point && *by != 0 => "increment",
                (Some(Outcome::Integer(1)), Operation::SetAdd { .. }) if is_point => "add",
                (_, Operation::MapSet { .. }) if is_point => "field",
                _ => "general",
            };
            *done.entry(how).or_default() += 1;
            assert_eq!(outcome, Some(expected), "seed {seed} step {step}: {asked:?}");
            let pause = rng.u64(..120);
            calls.run(pause);
            plain.run(pause);
            assert_eq!(seen(&mut plain), seen(&mut calls), "seed {seed} step {step}: {asked:?}");
        }
    }
    assert!(done.len() == 5 && done.values().all(|count| *count > 50), "{done:?}");
}

#[test]
fn a_cluster_gives_the_same_results_as_a_single_node() {
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (mut alone, mut cluster) = (Net::start(&[1], seed), Net::start(&[3], seed));
        let mut plain = 0;
        for step in 0..80 {
            let key = KEYS[rng.usize(..KEYS.len())];
            let operation = change(&mut rng, key, Millis(0));
            let ends = matches!(operation, Operation::Set { lifetime: Lifetime::Until(_), .. });
            if ends || matches!(operation, Operation::ExpireAt { .. }) {
                continue;
            }
            let mut asked = call(key, operation);
            asked.write = Level::All;
            plain += usize::from(matches!(asked.operation, Operation::Set { .. }));
            let node = id(rng.u32(1..=3));
            let expected = alone.ask(id(1), asked.clone());
            assert_eq!(cluster.ask(node, asked.clone()), expected, "seed {seed} {step}: {asked:?}");
            for item in ITEMS {
                let expected = read_by_call(&mut alone, id(1), key, item, SessionId(1));
                let found = cluster.look(node, call(key, read(item)));
                assert_eq!(found, expected, "seed {seed} {step}: {asked:?}, {item:?}");
            }
        }
        assert!(plain > 3, "{plain} strings were written");
    }
}

#[test]
fn the_fast_path_declines_writes_to_replicated_shards_between_turns() {
    let mut net = Net::start(&[3], 1);
    let (now, node) = (net.instant(), net.nodes.get_mut(&id(1)).unwrap());
    let mut write = call("a", Operation::Increment { by: 1 });
    write.session = Some(SessionId(1));
    let shard = node.shard_of(&write.key);
    assert_eq!(node.run_in_place(now, shard, &write), None);
    let set = Operation::Set {
        value: b"value".to_vec(),
        lifetime: Lifetime::Forever,
        condition: SetCondition::Always,
    };
    assert_eq!(node.run_in_place(now, shard, &Call { operation: set, ..write }), None);
}
