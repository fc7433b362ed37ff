//! How each data type merges after two partitioned datacenters write to it: one test per documented
//! rule.

use api::{
    Batch, Bit, Call, CallError, Comparison, Counted, IdempotencyKey, Keyspaces, Level, Lifetime,
    ListEnd, ListOperation, Operation, Order, Outcome, Part, Presence, PushRule, Score, ScoreRule,
    SetCondition, Splice, StringOperation, TextError, TextOperation, ZsetOperation, ZsetRange,
};

use crate::net::{Net, call, id};

/// A node of each datacenter.
const LEFT: u32 = 1;
const RIGHT: u32 = 4;

/// Replicates the `first` writes to two datacenters of three nodes, then partitions them.
fn partitioned(seed: u64, first: &[(&str, Operation)]) -> Net {
    let mut net = Net::start(&[3, 3], seed);
    for (key, operation) in first {
        let outcome = net.ask(id(LEFT), call(key, operation.clone()));
        assert!(!matches!(outcome, Outcome::Failed(_)), "{outcome:?}");
    }
    net.run(3_000);
    partition(&mut net);
    net
}

fn partition(net: &mut Net) {
    for left in 1..=3 {
        for right in 4..=6 {
            net.cut(id(left), id(right));
        }
    }
}

fn ask(net: &mut Net, node: u32, key: &str, operation: Operation) -> Outcome {
    net.run(10);
    let outcome = net.ask(id(node), call(key, operation));
    assert!(!matches!(outcome, Outcome::Failed(_)), "{outcome:?}");
    outcome
}

/// Heals, and returns what all nodes agree on.
fn agreed(net: &mut Net, key: &str, operation: Operation) -> Outcome {
    net.heal();
    net.run(5_000);
    assert!(net.is_converged());
    let mut read = call(key, operation);
    read.read = Level::One;
    let outcomes: Vec<Outcome> = (1..=6).map(|node| net.look(id(node), read.clone())).collect();
    let first = outcomes[0].clone();
    assert!(outcomes.iter().all(|outcome| *outcome == first), "{outcomes:?}");
    first
}

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

fn value(text: &str) -> Outcome {
    Outcome::Value(text.into())
}

fn score(value: f64) -> Score {
    Score::new(value).unwrap()
}

fn zadd(member: &str, value: f64) -> Operation {
    Operation::Zset(ZsetOperation::Add {
        members: vec![(score(value), member.into())],
        rule: ScoreRule { presence: Presence::Any, comparison: Comparison::Any },
        counted: Counted::New,
    })
}

fn zincrby(member: &str, by: f64) -> Operation {
    let (member, by, rule) = (member.into(), score(by), ScoreRule::default());
    Operation::Zset(ZsetOperation::Increment { member, by, rule })
}

fn whole_zset() -> Operation {
    let range = ZsetRange::Rank { start: 0, stop: -1 };
    Operation::Zset(ZsetOperation::Range { range, order: Order::Rising, skip: 0, limit: u64::MAX })
}

fn scored(members: &[(&str, f64)]) -> Outcome {
    Outcome::Scored(members.iter().map(|(name, value)| ((*name).into(), score(*value))).collect())
}

fn push(end: ListEnd, values: &[&str]) -> Operation {
    let values = values.iter().map(|value| (*value).into()).collect();
    Operation::List(ListOperation::Push { end, values, rule: PushRule::Always })
}

fn pop() -> Operation {
    Operation::List(ListOperation::Pop { end: ListEnd::Front, limit: 1 })
}

fn whole_list() -> Operation {
    Operation::List(ListOperation::Range { start: 0, stop: -1 })
}

fn values(values: &[&str]) -> Outcome {
    Outcome::Values(values.iter().map(|value| (*value).into()).collect())
}

#[test]
fn concurrent_appends_are_last_writer_wins() {
    for seed in 0..4 {
        let mut net = partitioned(seed, &[("k", set("base"))]);
        let append =
            |bytes: &str| Operation::String(StringOperation::Append { bytes: bytes.into() });
        ask(&mut net, LEFT, "k", append("-left"));
        ask(&mut net, RIGHT, "k", append("-right"));
        assert_eq!(agreed(&mut net, "k", Operation::Get), value("base-right"), "seed {seed}");
    }
}

#[test]
fn bits_that_are_set_concurrently_are_all_kept() {
    let mut net = partitioned(1, &[]);
    let set = |offset| Operation::String(StringOperation::SetBit { offset, bit: Bit::Set });
    ask(&mut net, LEFT, "k", set(1));
    ask(&mut net, RIGHT, "k", set(7));
    let count = Operation::String(StringOperation::CountBits { range: None });
    assert_eq!(agreed(&mut net, "k", count), Outcome::Integer(2));
}

#[test]
fn decimal_increments_all_count() {
    let mut net = partitioned(2, &[("k", set("10"))]);
    let add = |by: &str| Operation::String(StringOperation::IncrementDecimal { by: by.into() });
    ask(&mut net, LEFT, "k", add("0.5"));
    ask(&mut net, RIGHT, "k", add("1.25"));
    assert_eq!(agreed(&mut net, "k", Operation::Get), value("11.75"));
}

#[test]
fn hashes_merge_per_field_and_increments_add_up() {
    let field =
        |name: &str, value: &str| Operation::MapSet { fields: vec![(name.into(), value.into())] };
    let mut net = partitioned(3, &[("h", field("shared", "1"))]);
    let add = |by| Operation::MapIncrement { field: "shared".into(), by };
    ask(&mut net, LEFT, "h", field("left", "l"));
    ask(&mut net, LEFT, "h", add(10));
    ask(&mut net, RIGHT, "h", field("right", "r"));
    ask(&mut net, RIGHT, "h", add(100));
    let fields = ["left", "right", "shared"].map(Into::into).to_vec();
    let expected = ["l", "r", "111"].map(|value| Some(value.into())).to_vec();
    assert_eq!(agreed(&mut net, "h", Operation::MapGet { fields }), Outcome::Optionals(expected));
}

#[test]
fn scores_are_last_writer_wins_and_increments_add_up() {
    let mut net = partitioned(4, &[("z", zadd("m", 1.0)), ("z", zadd("n", 1.0))]);
    ask(&mut net, LEFT, "z", zadd("m", 5.0));
    ask(&mut net, LEFT, "z", zincrby("n", 0.5));
    ask(&mut net, RIGHT, "z", zadd("m", 3.0));
    ask(&mut net, RIGHT, "z", zincrby("n", 2.0));
    let expected = scored(&[("m", 3.0), ("n", 3.5)]);
    assert_eq!(agreed(&mut net, "z", whole_zset()), expected);
    let count = Operation::Zset(ZsetOperation::Count);
    assert_eq!(agreed(&mut net, "z", count), Outcome::Integer(2));
}

#[test]
fn an_add_wins_over_a_concurrent_pop() {
    let mut net = partitioned(5, &[("z", zadd("m", 1.0))]);
    let taken = Operation::Zset(ZsetOperation::Pop { order: Order::Rising, limit: 1 });
    assert_eq!(ask(&mut net, LEFT, "z", taken), scored(&[("m", 1.0)]));
    ask(&mut net, RIGHT, "z", zadd("m", 1.0));
    assert_eq!(agreed(&mut net, "z", whole_zset()), scored(&[("m", 1.0)]));
}

#[test]
fn concurrent_pushes_all_survive_in_order() {
    for seed in 0..4 {
        let mut net = partitioned(seed, &[("l", push(ListEnd::Back, &["base"]))]);
        ask(&mut net, LEFT, "l", push(ListEnd::Back, &["l1", "l2"]));
        ask(&mut net, RIGHT, "l", push(ListEnd::Back, &["r1", "r2"]));
        let Outcome::Values(found) = agreed(&mut net, "l", whole_list()) else { panic!() };
        let found: Vec<String> =
            found.into_iter().map(|value| String::from_utf8(value).unwrap()).collect();
        let left_first = ["base", "l1", "l2", "r1", "r2"];
        let right_first = ["base", "r1", "r2", "l1", "l2"];
        assert!(found == left_first || found == right_first, "seed {seed}: {found:?}");
    }
}

#[test]
fn concurrent_pops_return_the_same_element_and_remove_only_it() {
    let mut net = partitioned(6, &[("l", push(ListEnd::Back, &["a", "b"]))]);
    assert_eq!(ask(&mut net, LEFT, "l", pop()), values(&["a"]));
    assert_eq!(ask(&mut net, RIGHT, "l", pop()), values(&["a"]));
    assert_eq!(agreed(&mut net, "l", whole_list()), values(&["b"]));
}

#[test]
fn sketches_merge_without_losing_additions() {
    let add = |elements: &[&str]| Operation::SketchAdd {
        elements: elements.iter().map(|element| (*element).into()).collect(),
    };
    let mut net = partitioned(7, &[("s", add(&["a"]))]);
    ask(&mut net, LEFT, "s", add(&["b", "c"]));
    ask(&mut net, RIGHT, "s", add(&["c", "d"]));
    let Outcome::Value(bytes) = agreed(&mut net, "s", Operation::SketchGet) else { panic!() };
    let sketch = cells::types::sketch::Sketch::decode(&bytes).unwrap();
    assert_eq!(sketch.count(), 4);
}

#[test]
fn replacing_a_set_keeps_concurrent_adds() {
    let replace = |members: &[&str]| Operation::SetReplace { members: members.iter().collect() };
    let add = |member: &str| Operation::SetAdd { members: vec![member.into()] };
    let mut net = partitioned(8, &[("s", replace(&["old", "older"]))]);
    ask(&mut net, LEFT, "s", replace(&["new"]));
    ask(&mut net, RIGHT, "s", add("added"));
    assert_eq!(agreed(&mut net, "s", Operation::SetMembers), values(&["added", "new"]));
}

#[test]
fn the_later_of_two_concurrent_expiries_wins() {
    let mut net = partitioned(9, &[("k", push(ListEnd::Back, &["a"]))]);
    let at = net.now.plus(3_600_000);
    ask(&mut net, LEFT, "k", Operation::ExpireAt { at: at.plus(5_000) });
    ask(&mut net, RIGHT, "k", Operation::ExpireAt { at });
    let expected = Outcome::Expiry(Some(at.plus(5_000)));
    assert_eq!(agreed(&mut net, "k", Operation::ExpiryOf), expected);
}

#[test]
fn an_edit_whose_context_is_ahead_succeeds_once_when_retried_with_its_idempotency_key() {
    let edit = |context, index, insert: &str| {
        let splices = vec![Splice { index, delete: 0, insert: insert.into() }];
        Operation::Text(TextOperation::Edit { context, splices })
    };
    let mut net = partitioned(0, &[]);
    ask(&mut net, LEFT, "k", edit(None, 0, "hello"));
    let read = ask(&mut net, LEFT, "k", Operation::Text(TextOperation::GetWithContext));
    let Outcome::Text { context, .. } = read else { panic!("{read:?}") };
    let Call { keyspace, key, operation, .. } = call("k", edit(Some(context), 5, "!"));
    let once = Operation::Batch(Batch {
        idempotency_key: Some(IdempotencyKey { user: "ann".into(), name: vec![1] }),
        ..Batch::of(vec![Part { keyspace, key, operation }])
    });
    let refusal = Outcome::Failed(CallError::Text(TextError::ContextAhead));
    assert_eq!(ask(&mut net, RIGHT, "k", once.clone()), Outcome::Batch(vec![refusal]));
    let get = || Operation::Text(TextOperation::Get);
    assert_eq!(agreed(&mut net, "k", get()), Outcome::Value(b"hello".to_vec()));
    assert_eq!(ask(&mut net, RIGHT, "k", once.clone()), ask(&mut net, RIGHT, "k", once));
    assert_eq!(agreed(&mut net, "k", get()), Outcome::Value(b"hello!".to_vec()));
}

/// Only the node that the client speaks to has heard that deletes win.
fn session_after_logout() -> Outcome {
    let mut net = Net::start(&[3, 3], 0);
    net.run(3_000);
    let shard = net.shard_of("session");
    let follower = (1..=3).map(id).find(|node| net.nodes[node].own_term(shard).is_none()).unwrap();
    let login = call("session", set("user"));
    net.nodes.get_mut(&follower).unwrap().set_winning_deletes(Keyspaces::of(login.keyspace));
    assert!(!matches!(net.ask(follower, login), Outcome::Failed(_)));
    net.run(3_000);
    partition(&mut net);
    ask(&mut net, follower.0, "session", Operation::Delete);
    ask(&mut net, RIGHT, "session", set("saved"));
    agreed(&mut net, "session", Operation::Get)
}

#[test]
fn a_logout_wins_although_the_primary_has_not_heard_of_the_setting() {
    marks::check!(winning_deletes_heard_from_caller);
    assert_eq!(session_after_logout(), Outcome::Nothing);
}
