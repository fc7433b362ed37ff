//! What grows while a node or a datacenter stays away, under churn of a live set of constant size.
//!
//! Only the log may: it is kept for the absent, and a problem says how large it is.

use api::{Call, CallOrder, Level, Lifetime, Operation, Outcome, SetCondition};
use cells::Keyspace;
use storage::Crash;

use crate::Setup;
use crate::faults::Fault;
use crate::trace::Trace;
use crate::world::World;

const PERIOD_MS: u64 = 120_000;
const PAUSE_MS: u64 = 200;
const LIVE_COUNT: u64 = 50;

/// What the first node has at the end of a period, and how many events the period took.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    elements: u64,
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

/// Makes keys with an operation, and deletes each a while later. Returns what has grown by over a
/// tenth from the second period to the third.
fn grown(datacenters: &[u32], away: &[usize], operation: &Operation) -> Vec<&'static str> {
    let setup = Setup { datacenters: datacenters.into(), fault_every_ms: None, ..Setup::default() };
    let mut world = World::start(1, &setup, Trace::new(None));
    world.run_for(5_000);
    let nodes = away.into();
    world.inject(Fault::Crash { nodes, kind: Crash::Process, span_ms: 4 * PERIOD_MS }.into());
    world.run_for(5_000);
    let mut numbers = LIVE_COUNT..;
    let [_, second, third] = [(); 3].map(|()| {
        let events_before = world.event_count;
        for number in numbers.by_ref().take(usize::try_from(PERIOD_MS / PAUSE_MS).unwrap()) {
            world.begin_look(0, call(number, operation.clone()));
            world.begin_look(0, call(number - LIVE_COUNT, Operation::Delete));
            world.run_for(PAUSE_MS);
        }
        assert!(!world.checked.values().any(|outcome| matches!(outcome, Outcome::Failed(_))));
        let node = world.machines[0].node().unwrap();
        let clocks = node.open_clocks().into_iter();
        Sizes {
            elements: node.status().element_count,
            clocks: clocks.map(|(_, clock)| (clock.actor_count() + clock.run_count()) as u64).sum(),
            events: world.event_count - events_before,
        }
    });
    println!("{datacenters:?} without {away:?}: {second:?}, then {third:?}");
    let measures = [
        ("elements", second.elements, third.elements),
        ("clocks", second.clocks, third.clocks),
        ("events", second.events, third.events),
    ];
    let grown = measures.into_iter().filter(|(_, before, after)| 10 * after > 11 * before);
    grown.map(|(name, ..)| name).collect()
}

#[test]
#[ignore = "runs in CI"]
fn churn_of_strings_leaves_nothing_while_others_are_away() {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    let set = Operation::Set { value: "v".into(), lifetime, condition };
    assert_eq!(grown(&[3], &[2], &set), [""; 0]);
    assert_eq!(grown(&[3, 3], &[3, 4, 5], &set), [""; 0]);
}

#[test]
#[ignore = "runs in CI"]
fn churn_of_counters_leaves_nothing_while_others_are_away() {
    let of_field = Operation::MapIncrement { field: "f".into(), by: 1 };
    assert_eq!(grown(&[3], &[2], &Operation::Increment { by: 1 }), [""; 0]);
    assert_eq!(grown(&[3, 3], &[3, 4, 5], &of_field), [""; 0]);
}
