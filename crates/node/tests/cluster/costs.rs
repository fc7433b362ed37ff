//! Rows touched per command. Element writes and counts must not depend on collection size.

use api::{
    Amount, Bound, Call, CallOrder, Counted, Level, ListEnd, ListOperation, Operation, Order,
    Outcome, Pick, PushRule, Score, ScoreRule, ZsetOperation, ZsetRange,
};
use causality::{ContextKey, Instant, Millis, NodeId};
use cells::Keyspace;
use node::{Clocks, Config, Event, MemberConfig, Node, Outbox, RequestId};
use storage::MemoryStore;

/// How many elements the large collections have.
const LARGE: u32 = 4_000;

/// One node that owns everything.
struct SingleNode {
    node: Node<MemoryStore>,
    asked: u64,
}

impl SingleNode {
    fn start() -> Self {
        let me = NodeId(1);
        let member = MemberConfig { id: me, datacenter: "d".into(), rack: "r".into() };
        let config = Config { shard_count: 16, ..Config::new(&member, ContextKey::new([1; 16])) };
        let store = MemoryStore::new();
        let mut node = Node::open(config, store, Clocks::at(Millis(990_000))).unwrap();
        // Let startup peer discovery finish.
        for now in (990_000..=1_000_000).step_by(250) {
            node.handle(Instant(now), Event::Woken, &mut Outbox::default());
        }
        Self { node, asked: 0 }
    }

    /// Runs an operation and returns the number of rows it touched.
    fn cost(&mut self, operation: Operation) -> u64 {
        self.asked += 1;
        let request = RequestId(self.asked);
        let call = Call {
            keyspace: Keyspace(1),
            key: b"k".to_vec(),
            read: Level::One,
            write: Level::One,
            session: None,
            staleness: None,
            order: CallOrder::Near,
            operation,
        };
        self.node.store_mut().take_effort();
        let mut out = Outbox::default();
        self.node.handle(Instant(1_000_000), Event::Called { request, call }, &mut out);
        let failed = out.replies.iter().any(|reply| matches!(reply.outcome, Outcome::Failed(_)));
        assert!(!failed && out.replies.len() == 1, "{:?}", out.replies);
        self.node.store_mut().take_effort().rows_count
    }
}

fn name(number: u32) -> Vec<u8> {
    format!("element:{number}").into_bytes()
}

fn score(number: u32) -> Score {
    Score::new(f64::from(number % 100)).unwrap()
}

/// A collection type: its name, the write of element `n`, and its count operation.
type Kind = (&'static str, fn(u32) -> Operation, Option<Operation>);

fn kinds() -> [Kind; 6] {
    let list_count = Operation::List(ListOperation::Count);
    let zset_count = || Operation::Zset(ZsetOperation::Count);
    [
        ("set", |n| Operation::SetAdd { members: vec![name(n)] }, Some(Operation::SetCount)),
        (
            "map",
            |n| Operation::MapSet { fields: vec![(name(n), name(n))] },
            Some(Operation::MapCount),
        ),
        ("counters in a map", |n| Operation::MapIncrement { field: name(n), by: 1 }, None),
        (
            "sorted set",
            |n| {
                let (members, rule) = (vec![(score(n), name(n))], ScoreRule::default());
                Operation::Zset(ZsetOperation::Add { members, rule, counted: Counted::New })
            },
            Some(zset_count()),
        ),
        (
            "sorted set of increments",
            |n| {
                let (member, by, rule) = (name(n), score(n + 1), ScoreRule::default());
                Operation::Zset(ZsetOperation::Increment { member, by, rule })
            },
            Some(zset_count()),
        ),
        (
            "list",
            |n| {
                let (end, rule) = (ListEnd::Back, PushRule::Always);
                Operation::List(ListOperation::Push { end, values: vec![name(n)], rule })
            },
            Some(list_count),
        ),
    ]
}

#[test]
fn elements_cost_the_same_in_a_large_collection_as_in_a_small_one() {
    for (kind, write, count) in kinds() {
        let mut single = SingleNode::start();
        let costs: Vec<u64> = (0..LARGE).map(|number| single.cost(write(number))).collect();
        // Skip the first writes, which cost less because their lookups find no rows.
        let first: u64 = costs[100..600].iter().sum();
        let last: u64 = costs[costs.len() - 500..].iter().sum();
        assert!(last * 10 <= first * 11, "{kind}: 500 elements cost {first}, later {last}");
        if let Some(count) = count {
            let cost = single.cost(count);
            assert!(cost < 12, "counting the elements of a {kind} touches {cost} rows");
        }
    }
}

#[test]
fn edge_ranges_and_random_picks_of_a_large_sorted_set_touch_few_rows() {
    let (_, write, _) = kinds()[3];
    let mut single = SingleNode::start();
    (0..LARGE).for_each(|number| _ = single.cost(write(number)));
    let range = |start, stop| {
        let range = ZsetRange::Rank { start, stop };
        let order = Order::Rising;
        Operation::Zset(ZsetOperation::Range { range, order, skip: 0, limit: u64::MAX })
    };
    for (start, stop) in [(0, 99), (-100, -1)] {
        let cost = single.cost(range(start, stop));
        assert!(cost < 130, "a hundred members from {start} on touch {cost} rows");
    }
    let pick = Pick { amount: Amount::Distinct(1), seed: 3 };
    let cost = single.cost(Operation::Zset(ZsetOperation::Pick { pick }));
    assert!(cost < 100, "one member at random touches {cost} rows");
}

#[test]
fn repeated_rank_queries_use_the_rank_index() {
    let (_, write, _) = kinds()[3];
    let mut single = SingleNode::start();
    (0..LARGE).for_each(|number| _ = single.cost(write(number)));
    let score = |score: i32| Bound::Included(Score::new(score.into()).unwrap());
    let by_rank = ZsetRange::Rank { start: 2_500, stop: 2_509 };
    let by_score = ZsetRange::Score { min: score(30), max: score(69) };
    let (order, skip, limit) = (Order::Falling, 0, u64::MAX);
    for (what, operation, most) in [
        ("a rank", ZsetOperation::Rank { member: name(50), order: Order::Rising }, 150),
        ("a rank from the end", ZsetOperation::Rank { member: name(50), order }, 150),
        ("a range in the middle", ZsetOperation::Range { range: by_rank, order, skip, limit }, 150),
        ("a count", ZsetOperation::CountIn { range: by_score }, 1_300),
    ] {
        let operation = Operation::Zset(operation);
        single.cost(operation.clone());
        // Intervening writes do not invalidate the index.
        (LARGE..LARGE + 10).for_each(|number| _ = single.cost(write(number)));
        let cost = single.cost(operation);
        assert!(cost < most, "{what} touches {cost} rows");
    }
}

#[test]
fn a_random_pop_touches_few_rows() {
    let mut single = SingleNode::start();
    (0..LARGE).for_each(|n| _ = single.cost(Operation::SetAdd { members: vec![name(n)] }));
    for seed in 0..100 {
        let cost = single.cost(Operation::SetPop { limit: 1, seed });
        assert!(cost < 100, "one member touches {cost} rows");
    }
}
