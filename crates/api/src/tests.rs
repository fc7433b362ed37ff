//! Round trips of every kind of call and outcome through its encoding.

use causality::{Actor, Dot, HybridTime, Millis, NodeId};
use cells::Keyspace;
use cells::types::bloom::{Filter, Sizing};
use codec::{Coded, DecodeError};

use crate::bounded::{BoundedOperation, GenerationId, Reach};
use crate::*;

fn on_shard(operation: ShardOperation) -> Operation {
    Operation::OnShard { shard: 1023, operation }
}

fn bounded() -> Vec<BoundedOperation> {
    let (birth, expiry, beside) = (Dot::new(Actor::from_bits(3), 4), Some(Millis(7)), NodeId(2));
    let generation = GenerationId { birth, expiry };
    vec![
        BoundedOperation::Add { amount: u64::MAX, expiry },
        BoundedOperation::Take { amount: 1, reach: Reach::Local },
        BoundedOperation::Take { amount: 0, reach: Reach::Anywhere },
        BoundedOperation::Get,
        BoundedOperation::Info,
        BoundedOperation::Balance,
        BoundedOperation::Give {
            generation,
            from: "east".into(),
            to: "west".into(),
            amount: 5,
            beside,
        },
        BoundedOperation::Receive {
            generation,
            from: "east".into(),
            to: "west".into(),
            total: 9,
            beside,
        },
    ]
}

fn operations() -> Vec<Operation> {
    let bytes = |text: &str| text.as_bytes().to_vec();
    let members = vec![bytes("a"), Vec::new(), vec![0; 300]];
    let set = |lifetime, condition| Operation::Set { value: bytes("v"), lifetime, condition };
    vec![
        Operation::Get,
        set(Lifetime::Forever, SetCondition::Always),
        set(Lifetime::Keep, SetCondition::IfPresent),
        set(Lifetime::Until(Millis(1 << 40)), SetCondition::IfAbsent),
        Operation::Increment { by: i64::MIN },
        Operation::Delete,
        Operation::Exists,
        Operation::Type,
        Operation::ExpireAt { at: Millis(7) },
        Operation::Persist,
        Operation::ExpiryOf,
        Operation::Evict,
        Operation::Use(UseOperation::Set { idle_ms: 9, frequency: Some(200) }),
        Operation::SetAdd { members: members.clone() },
        Operation::SetRemove { members: members.clone() },
        Operation::SetMembers,
        Operation::SetContains { members: members.clone() },
        Operation::SetCount,
        Operation::MapSet { fields: vec![(bytes("f"), bytes("v")), (bytes(""), bytes(""))] },
        Operation::MapGet { fields: members.clone() },
        FieldAction::Replace {
            pairs: Slices::from_iter(["f", "v"]),
            expiries: [(bytes("f"), Millis(3))].into(),
        }
        .on(Vec::new()),
        Operation::MapAll,
        Operation::MapVersions,
        Operation::MapRemove { fields: members },
        Operation::MapCount,
        Operation::MapIncrement { field: bytes("f"), by: -3 },
        Operation::Siblings,
        Operation::Version,
        Operation::Watch,
        Operation::Batch(Batch {
            idempotency_key: Some(IdempotencyKey { user: "ann".into(), name: bytes("once") }),
            checks: vec![Check { keyspace: Keyspace(2), key: bytes("c"), version: -7 }],
            parts: vec![
                Part { keyspace: Keyspace(1), key: bytes("k"), operation: Operation::Delete },
                Part { keyspace: Keyspace(9), key: bytes(""), operation: Operation::MapAll },
            ],
        }),
        on_shard(ShardOperation::Keys { from: Position::default(), count_max: 10 }),
        on_shard(ShardOperation::Count),
        on_shard(ShardOperation::Clear { keyspaces: vec![Keyspace(1), Keyspace(300)] }),
        Operation::SetReplace { members: Slices::new() },
        Operation::SetPick { pick: Pick { amount: Amount::Distinct(3), seed: u64::MAX } },
        Operation::SetPop { limit: 2, seed: 9 },
    ]
    .into_iter()
    .chain(others())
    .chain(bounded().into_iter().map(Operation::from))
    .chain(strings().into_iter().map(Operation::String))
    .chain(lists().into_iter().map(Operation::List))
    .chain([JsonAction::Insert { index: Some(-1), values: vec!["{}".into()] }.at("$.a")])
    .chain(texts().into_iter().map(Operation::Text))
    .chain(zsets().into_iter().map(Operation::Zset))
    .collect()
}

fn texts() -> Vec<TextOperation> {
    let splices = vec![Splice { index: 300, delete: 2, insert: "\u{e9}".into() }];
    vec![
        TextOperation::Get,
        TextOperation::GetWithContext,
        TextOperation::Length,
        TextOperation::Edit { context: Some(SealedContext(vec![2])), splices },
        TextOperation::Replace { text: "text".into() },
    ]
}

#[test]
fn every_call_round_trips_and_truncation_is_an_error() {
    let levels: Vec<Level> = Level::all().collect();
    for (at, operation) in operations().into_iter().enumerate() {
        let (read, write) = (levels[at % 9], levels[(at + 4) % 9]);
        let key = b"key".to_vec();
        let (session, staleness) = (None, (at % 2 == 0).then_some(Staleness(at as u64)));
        let (keyspace, order) = (Keyspace(9), CallOrder::Near);
        let call = Call { keyspace, key, read, write, session, staleness, order, operation };
        let bytes = call.to_bytes();
        assert_eq!(Call::from_bytes(&bytes), Ok(call));
        for length in 0..bytes.len() {
            assert!(Call::from_bytes(&bytes[..length]).is_err());
        }
    }
}

#[test]
fn every_outcome_round_trips_and_truncation_is_an_error() {
    let dot = Dot::new(Actor::from_bits(77), 3);
    let sibling = Sibling { dot, time: HybridTime::from_bits(9), value: b"v".to_vec() };
    let missed = CallError::NotEnoughReplicas {
        level: Level::EachQuorum,
        needed: 2,
        owners: 3,
        answered: 1,
        is_written: true,
    };
    let outcomes = [
        Outcome::Done,
        Outcome::Nothing,
        Outcome::Value(b"v".to_vec()),
        Outcome::Type(KeyType::Hash),
        Outcome::Integer(-4),
        Outcome::Failed(CallError::Full { what: "disk".into() }),
        Outcome::Integers(vec![1, i64::MAX]),
        Outcome::Values(vec![Vec::new(), vec![1; 200]]),
        Outcome::Optionals(vec![None, Some(b"x".to_vec())]),
        Outcome::Pairs(vec![(b"f".to_vec(), b"v".to_vec())]),
        Outcome::Expiry(None),
        Outcome::Expiry(Some(Millis(12))),
        Outcome::Siblings(Siblings {
            value: Some(b"7".to_vec()),
            expiry: Some(Millis(5)),
            versions: vec![sibling],
            context: SealedContext(vec![1, 2]),
        }),
        Outcome::Keys { keys: vec![(b"k".to_vec(), KeyType::Hash)], next: Position::new(0) },
        Outcome::Keys { keys: Vec::new(), next: None },
        Outcome::Batch(vec![Outcome::Done, Outcome::Integer(1), Outcome::Values(Vec::new())]),
        Outcome::Fields(vec![None, Some(i64::MIN)]),
        Outcome::Scores(vec![None, Score::new(1.5)]),
        Outcome::Scored(vec![(b"m".to_vec(), Score::new(f64::NEG_INFINITY).unwrap())]),
        Outcome::Rank(7, Score::new(0.0).unwrap()),
        Outcome::Text { text: "text".into(), context: SealedContext(vec![2]) },
        Outcome::Edited { length: 4, context: None },
        Outcome::Sparse(Sparse::zeros(1 << 29)),
        Outcome::Bitmap(Sparse::of(&[[0; 600], [1; 600]].concat())),
        Outcome::Failed(CallError::Text(TextError::OutOfRange { length: 4 })),
        Outcome::Failed(CallError::WrongType),
        Outcome::Failed(CallError::Unanswered),
        Outcome::Failed(CallError::SessionAhead),
        Outcome::Failed(CallError::NotANumber),
        Outcome::Failed(CallError::NotFinite),
        Outcome::Failed(CallError::NoSuchIndex),
        Outcome::Failed(CallError::PositionTooLong),
        Outcome::Failed(CallError::BadContext),
        Outcome::Failed(CallError::TooManySiblings { count: 65, limit: 64 }),
        Outcome::Failed(CallError::IsASketch),
        Outcome::Failed(CallError::NotASketch),
        Outcome::Failed(missed),
        Outcome::Failed(CallError::HeldUp),
        Outcome::Failed(CallError::IdempotencyKeyReused),
        Outcome::Failed(CallError::NotAScore),
        Outcome::Failed(CallError::TooLarge { what: "key".into() }),
        Outcome::Failed(CallError::Storage("why".into())),
        Outcome::Failed(CallError::Stream(streams::StreamError::NoGroup)),
        Outcome::Failed(CallError::Elsewhere("why".into())),
    ];
    for outcome in outcomes {
        let bytes = outcome.to_bytes();
        assert_eq!(Outcome::from_bytes(&bytes), Ok(outcome));
        for length in 0..bytes.len() {
            assert!(Outcome::from_bytes(&bytes[..length]).is_err());
        }
    }
}

#[test]
fn nested_batches_are_refused() {
    let batch = |operation| {
        Operation::Batch(Batch::of(vec![Part { keyspace: Keyspace(1), key: vec![1], operation }]))
    };
    let nested = batch(batch(Operation::Get)).to_bytes();
    assert_eq!(Operation::from_bytes(&nested), Err(DecodeError::Inconsistent("batch")));
    let nested = Outcome::Batch(vec![Outcome::Batch(Vec::new())]).to_bytes();
    assert_eq!(Outcome::from_bytes(&nested), Err(DecodeError::Inconsistent("batch")));
}

#[test]
fn bits_beyond_the_largest_string_and_impossible_widths_are_refused() {
    let offset = 1 << 32;
    let get = |sign, width, offset| StringOperation::BitFields {
        steps: vec![FieldStep::Get(Field { sign, width, offset })],
    };
    for operation in [
        StringOperation::GetBit { offset },
        StringOperation::SetBit { offset, bit: Bit::Set },
        get(Sign::Signed, 8, offset),
        get(Sign::Signed, 0, 0),
        get(Sign::Signed, 65, 0),
        get(Sign::Unsigned, 64, 0),
    ] {
        assert!(StringOperation::from_bytes(&operation.to_bytes()).is_err(), "{operation:?}");
    }
}

#[test]
fn random_bytes_never_panic_the_decoder() {
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..20_000 {
        let bytes: Vec<u8> = (0..rng.usize(0..40)).map(|_| rng.u8(..)).collect();
        let _ = (Call::from_bytes(&bytes), Outcome::from_bytes(&bytes));
    }
}

fn zsets() -> Vec<ZsetOperation> {
    let score = |value: f64| Score::new(value).unwrap();
    let by_score = ZsetRange::Score {
        min: Bound::Excluded(score(f64::NEG_INFINITY)),
        max: Bound::Included(score(1.5)),
    };
    let by_lex = ZsetRange::Lex { min: LexBound::Lowest, max: LexBound::Highest };
    let at = |bound| LexBound::At(bound);
    let between =
        ZsetRange::Lex { min: at(Bound::Included(vec![1])), max: at(Bound::Excluded(vec![])) };
    let rule = ScoreRule { presence: Presence::Absent, comparison: Comparison::Any };
    let greater = ScoreRule { presence: Presence::Present, comparison: Comparison::Greater };
    let less = ScoreRule { presence: Presence::Any, comparison: Comparison::Less };
    let members = vec![(score(-0.5), b"m".to_vec()), (score(f64::INFINITY), Vec::new())];
    let names = vec![b"m".to_vec()];
    let member = b"m".to_vec();
    let ranks = ZsetRange::Rank { start: 0, stop: -1 };
    let pick = Pick { amount: Amount::Repeated(4), seed: 0 };
    vec![
        ZsetOperation::Add { members: members.clone(), rule, counted: Counted::New },
        ZsetOperation::Add { members: vec![], rule: less, counted: Counted::Changed },
        ZsetOperation::Increment { member: member.clone(), by: score(2.0), rule: greater },
        ZsetOperation::Remove { members: names.clone() },
        ZsetOperation::Replace {
            members: members.iter().map(|(_, member)| member).collect(),
            scores: members.iter().map(|(score, _)| *score).collect(),
        },
        ZsetOperation::Scores { members: names },
        ZsetOperation::Count,
        ZsetOperation::CountIn { range: by_score.clone() },
        ZsetOperation::Rank { member, order: Order::Falling },
        ZsetOperation::Range { range: ranks, order: Order::Rising, skip: 0, limit: u64::MAX },
        ZsetOperation::Ranges { ranges: vec![(score(1.0), score(2.0))] },
        ZsetOperation::RemoveIn { range: by_lex },
        ZsetOperation::RemoveIn { range: between },
        ZsetOperation::Pop { order: Order::Falling, limit: 3 },
        ZsetOperation::Pick { pick },
        ZsetOperation::All,
        ZsetOperation::Operand { is_plain: true, part: OperandPart::AllUpTo(7) },
        ZsetOperation::Operand { is_plain: false, part: OperandPart::Among(vec![vec![1]]) },
    ]
}

fn others() -> Vec<Operation> {
    let (presence, comparison) = (Presence::Absent, Comparison::Greater);
    let (field, value) = (b"f".to_vec(), b"v".to_vec());
    let sketches = vec![vec![1], Vec::new()];
    vec![
        Operation::ExpireIf { at: Millis(9), presence, comparison },
        Operation::MapSetAbsent { field: field.clone(), value },
        Operation::MapIncrementDecimal { field, by: b"1.5".to_vec() },
        Operation::MapPick { pick: Pick { amount: Amount::Repeated(1), seed: 7 } },
        Operation::SketchAdd { elements: sketches.clone() },
        Operation::SketchGet,
        Operation::ReadLimit { elements_max: 300 },
        Operation::Page { of: Paged::Set, after: None, limit: 10 },
        Operation::Page { of: Paged::Map, after: Some(Vec::new()), limit: u64::MAX },
        Operation::Page { of: Paged::Zset, after: Some(b"m".to_vec()), limit: 0 },
        Operation::SketchMerge { sketches },
        Operation::ElementSiblings { name: b"f".to_vec() },
        Operation::KeepType(KeyType::Hash),
    ]
}

fn strings() -> Vec<StringOperation> {
    let (lifetime, condition) = (Lifetime::Keep, SetCondition::IfAbsent);
    let bytes = b"v".to_vec();
    let signed = Field { sign: Sign::Signed, width: 64, offset: u64::from(u32::MAX) };
    let unsigned = Field { sign: Sign::Unsigned, width: 1, offset: 0 };
    let range = BitRange { start: -1, end: 7, unit: BitUnit::Bit };
    let find = |start, end, unit| StringOperation::FindBit { bit: Bit::Clear, start, end, unit };
    let items = Items { all: [&bytes].into_iter().collect(), chunks_count_max: 9 };
    vec![
        StringOperation::Exchange { value: bytes.clone(), lifetime, condition },
        StringOperation::Take,
        StringOperation::Resolve {
            value: Some(b"v".to_vec()),
            lifetime: Lifetime::Keep,
            context: SealedContext(vec![1, 2, 3]),
        },
        StringOperation::Resolve {
            value: None,
            lifetime: Lifetime::Forever,
            context: SealedContext::default(),
        },
        StringOperation::Touch { lifetime: Lifetime::Until(Millis(3)) },
        StringOperation::Range { start: -3, end: 2 },
        StringOperation::Append { bytes: bytes.clone() },
        StringOperation::Overwrite { offset: 70_000, bytes: bytes.clone() },
        StringOperation::SetBits { offset: 70_000, bytes: bytes.clone() },
        StringOperation::IncrementDecimal { by: bytes },
        StringOperation::GetBit { offset: 9 },
        StringOperation::SetBit { offset: 9, bit: Bit::Set },
        StringOperation::FindItems { items: items.clone() },
        StringOperation::AddItems { items, new: Filter::new(Sizing::default()) },
        StringOperation::CountBits { range: None },
        StringOperation::CountBits { range: Some(range) },
        find(None, None, BitUnit::Byte),
        find(Some(1), Some(-1), BitUnit::Bit),
        StringOperation::BitFields {
            steps: vec![
                FieldStep::Get(unsigned),
                FieldStep::Set(signed, i64::MIN, BitOverflow::Fail),
                FieldStep::Add(unsigned, -1, BitOverflow::Saturate),
                FieldStep::Add(unsigned, 1, BitOverflow::Wrap),
            ],
        },
    ]
}

fn lists() -> Vec<ListOperation> {
    let (end, value) = (ListEnd::Back, b"v".to_vec());
    let values = vec![value.clone(), Vec::new()];
    let find = ListOperation::Find {
        value: value.clone(),
        end,
        skip: 1,
        limit: 2,
        looked_at_max: u64::MAX,
    };
    vec![
        ListOperation::Push { end, values: values.clone(), rule: PushRule::IfPresent },
        ListOperation::Pop { end: ListEnd::Front, limit: 4 },
        ListOperation::Rotate { from: end, to: ListEnd::Front },
        ListOperation::Count,
        ListOperation::Range { start: 0, stop: -1 },
        ListOperation::Get { index: -5 },
        ListOperation::Set { index: 3, value: value.clone() },
        ListOperation::Remove { end, limit: u64::MAX, value: value.clone() },
        ListOperation::Insert { side: ListSide::Behind, pivot: value.clone(), value },
        ListOperation::Trim { start: 1, stop: 2 },
        find,
        ListOperation::Replace { values: values.into_iter().collect() },
    ]
}
