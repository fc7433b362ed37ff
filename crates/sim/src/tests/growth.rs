//! What grows under churn of a live set of constant size, with keys of every type: through
//! restarts, and while a node or a datacenter stays away.
//!
//! The log may grow: it is kept for the absent, and a problem says how large it is.

use api::bounded::BoundedOperation;
use api::streams::{NewId, StreamOperation};
use api::{
    Bit, Call, CallOrder, FieldAction, JsonAction, Level, Lifetime, ListEnd, ListOperation,
    Operation, Outcome, PushRule, Score, ScoreRule, SetCondition, StringOperation, TextOperation,
    ZsetOperation,
};
use causality::{Clock, Millis};
use cells::Keyspace;
use storage::Crash;

use crate::Setup;
use crate::faults::Fault;
use crate::machine::Machine;
use crate::trace::Trace;
use crate::world::World;

const PERIOD_MS: u64 = 120_000;
const PAUSE_MS: u64 = 200;
const LIVE_COUNT: u64 = 4 * TYPES_COUNT;

const TYPES_COUNT: u64 = 13;
/// From this type on, a key gets its expiry when it is made.
const FIELD: u64 = 11;

/// What the first node has at the end of a period, and how many events the period took.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    elements: u64,
    /// The entries of past processes, and the runs after gaps.
    clocks: u64,
    events: u64,
}

fn call(number: u64, operation: Operation) -> Call {
    Call {
        keyspace: Keyspace(9),
        key: format!("churn{number}").into_bytes(),
        read: Level::LocalOne,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation,
    }
}

/// How the keys end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Deleted,
    Expired,
}

/// The write that makes a key, of one type after the other.
fn creation(number: u64, expiry: Option<Millis>) -> Operation {
    let (name, condition) = (|| b"f".to_vec(), SetCondition::Always);
    let lifetime = expiry.map_or(Lifetime::Forever, Lifetime::Until);
    match number % TYPES_COUNT {
        0 => Operation::Set { value: name(), lifetime: Lifetime::Forever, condition },
        1 => Operation::Increment { by: 1 },
        2 => Operation::MapIncrement { field: name(), by: 1 },
        3 => Operation::SetAdd { members: (0..9).map(|member| vec![member]).collect() },
        4 => {
            let (by, rule) = (Score::new(1.0).unwrap(), ScoreRule::default());
            Operation::Zset(ZsetOperation::Increment { member: name(), by, rule })
        }
        5 => {
            let (end, rule) = (ListEnd::Back, PushRule::Always);
            Operation::List(ListOperation::Push { end, values: vec![name()], rule })
        }
        6 => {
            let fields = vec![name(), name()];
            StreamOperation::Add { id: NewId::Any, fields, trim: None, creates: true }.into()
        }
        7 => Operation::SketchAdd { elements: vec![name()] },
        8 => Operation::Text(TextOperation::Replace { text: "text".into() }),
        9 => Operation::String(StringOperation::SetBit { offset: 9, bit: Bit::Set }),
        10 => JsonAction::Set { value: "[1,[2]]".into(), condition }.at("$"),
        FIELD => FieldAction::Set { values: vec![name()], lifetime, condition }.on(vec![name()]),
        _ => BoundedOperation::Add { amount: 1, expiry }.into(),
    }
}

/// Makes keys, each of which ends a while later. Returns what has grown by over a tenth from the
/// second period to the third. Each period begins with the restart of some nodes.
fn grown(
    datacenters: &[u32],
    away: &[usize],
    restarts: [&[usize]; 3],
    end: End,
) -> Vec<&'static str> {
    let setup = Setup { datacenters: datacenters.into(), fault_every_ms: None, ..Setup::default() };
    let mut world = World::start(1, &setup, Trace::new(None));
    world.run_for(5_000);
    let nodes = away.into();
    world.inject(Fault::Crash { nodes, kind: Crash::Process, span_ms: 4 * PERIOD_MS }.into());
    world.run_for(5_000);
    let mut numbers = LIVE_COUNT..;
    let [_, second, third] = restarts.map(|restarted| {
        if !restarted.is_empty() {
            let nodes = restarted.into();
            world.inject(Fault::Crash { nodes, kind: Crash::Process, span_ms: 2_000 }.into());
            world.run_for(10_000);
        }
        let events_before = world.event_count;
        for number in numbers.by_ref().take(usize::try_from(PERIOD_MS / PAUSE_MS).unwrap()) {
            let at = world.now.plus(LIVE_COUNT * PAUSE_MS);
            world
                .begin_look(0, call(number, creation(number, (end == End::Expired).then_some(at))));
            world.run_for(PAUSE_MS / 2);
            if end == End::Deleted {
                world.begin_look(0, call(number - LIVE_COUNT, Operation::Delete));
            } else if number % TYPES_COUNT < FIELD {
                world.begin_look(0, call(number, Operation::ExpireAt { at }));
            }
            world.run_for(PAUSE_MS / 2);
        }
        assert!(!world.checked.values().any(|outcome| matches!(outcome, Outcome::Failed(_))));
        let node = world.machines[0].node().unwrap();
        // A running process takes one entry in a shard's clock, whenever it first writes there.
        let running = || world.machines.iter().filter_map(Machine::node);
        let history_of = |(_, clock): (u16, Clock)| {
            let past = clock.iter().filter(|(actor, _)| !running().any(|it| it.mints_as(*actor)));
            (past.count() + clock.run_count()) as u64
        };
        Sizes {
            elements: node.status().element_count,
            clocks: node.open_clocks().into_iter().map(history_of).sum(),
            events: world.event_count - events_before,
        }
    });
    println!("{datacenters:?} without {away:?}, {end:?}: {second:?}, then {third:?}");
    let measures = [
        ("elements", second.elements, third.elements),
        ("clocks", second.clocks, third.clocks),
        ("events", second.events, third.events),
    ];
    let grown = measures.into_iter().filter(|(_, before, after)| 10 * after > 11 * before);
    grown.map(|(name, ..)| name).collect()
}

fn check_level(end: End) {
    assert_eq!(grown(&[3], &[], [&[0], &[1], &[2]], end), [""; 0]);
    assert_eq!(grown(&[3], &[2], [&[]; 3], end), [""; 0]);
    assert_eq!(grown(&[3, 3], &[3, 4, 5], [&[]; 3], end), [""; 0]);
    // Each process that writes is an actor, and retiring one needs every owner.
    let with_restarts = grown(&[3, 3], &[3, 4, 5], [&[0, 1]; 3], end);
    assert!(matches!(with_restarts[..], [] | ["clocks"]), "{with_restarts:?}");
}

#[test]
#[ignore = "runs in CI"]
fn deleted_keys_leave_nothing() {
    check_level(End::Deleted);
}

#[test]
#[ignore = "runs in CI"]
fn expired_keys_leave_nothing() {
    check_level(End::Expired);
}
