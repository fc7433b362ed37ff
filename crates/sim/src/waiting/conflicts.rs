//! Conflicts are resolved while the primary fails, or while the other datacenter goes on writing.

use api::CallError::FirstAway;
use api::{Call, CallOrder, KeyType, Level, Operation, Outcome};
use cells::Keyspace;
use storage::Crash;

use super::{Checked, Load, ask, check, few_shards};
use crate::faults::Fault;
use crate::setup::{Delay, Setup};

/// A node of the second datacenter.
const FAR: usize = 4;

fn call(key: &str, operation: Operation) -> Call {
    Call {
        keyspace: Keyspace(1),
        key: key.into(),
        read: Level::LocalOne,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation,
    }
}

fn ask_at(load: &mut Load<'_>, at: usize, line: &str) -> String {
    let client = &mut load.connect(at).connection;
    ask(load, client, line)
}

fn cut(load: &mut Load<'_>) {
    let near = Vec::from_iter(load.world.setup.nodes_of(0));
    load.world.inject(Fault::cut_off(&near, load.world.setup, 1_000_000).into());
}

fn heal(load: &mut Load<'_>) -> Checked {
    load.world.end_faults();
    load.run_for(6_000)
}

/// Gives `value` two versions and `types` two types. The second datacenter's are shown.
fn diverge(load: &mut Load<'_>) -> Checked {
    cut(load);
    for (at, line) in [
        (0, "SET value west EX 9000"),
        (0, "HSET types field 1 other 2"),
        (FAR, "SET value east EX 9000"),
        (FAR, "SADD types member"),
    ] {
        let reply = ask_at(load, at, line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
    heal(load)?;
    assert_eq!(ask_at(load, 0, "EXPIRE types 9000"), "1");
    Ok(())
}

/// What all nodes answer to a command; an error if they differ.
fn ask_everywhere(load: &mut Load<'_>, line: &str) -> Result<String, String> {
    let mut replies =
        Vec::from_iter((0..load.world.machines.len()).map(|at| ask_at(load, at, line)));
    replies.dedup();
    match &replies[..] {
        [reply] => Ok(reply.clone()),
        _ => Err(format!("`{line}` is answered with {replies:?}")),
    }
}

fn expect(load: &mut Load<'_>, line: &str, expected: &str) -> Checked {
    let reply = ask_everywhere(load, line)?;
    if reply == expected { Ok(()) } else { Err(format!("`{line}` is {reply}, not {expected}")) }
}

/// The call that keeps the first datacenter's version of `value`.
fn keep_west(load: &mut Load<'_>, at: usize) -> Result<Call, String> {
    let read = load.world.look(at, call("value", Operation::Siblings));
    let Some(Outcome::Siblings(read)) = read else { return Err(format!("it reads {read:?}")) };
    let index = (0..).zip(&read.versions).find(|(_, it)| it.value == b"west").map(|(at, _)| at);
    let index = Some(index.ok_or("the earlier write is gone")?);
    Ok(call("value", Operation::KeepSibling { name: None, tag: read.tag(), index }))
}

fn keep_type(kind: KeyType) -> Call {
    call("types", Operation::KeepType(kind))
}

/// The first datacenter has four nodes, so that one may have to forward.
fn setup() -> Setup {
    Setup { datacenters: vec![4, 3], near: Delay::between(1, 8), ..few_shards(3) }
}

/// The primary loses power at some moment of resolving. A conflict is then resolved wholly or not
/// at all, and wholly if that was answered.
fn during_a_failover(seed: u64) -> Checked {
    let setup = setup();
    let mut load = Load::start(seed, &setup);
    diverge(&mut load)?;
    let is_of_types = seed.is_multiple_of(2);
    let key = if is_of_types { "types" } else { "value" };
    let primary = (0..FAR).find(|at| load.is_led_by(*at, key)).ok_or("there is no primary")?;
    let at = (primary + load.rng.usize(1..FAR)) % FAR;
    let keeping = if is_of_types { keep_type(KeyType::Hash) } else { keep_west(&mut load, at)? };
    let request = load.world.begin_look(at, keeping.clone());
    load.world.run_for(load.rng.u64(..30));
    load.crash(&[primary], Crash::PowerLosesAll, 1_000_000);
    load.run_for(4_000)?;
    let outcome = load.world.checked.remove(&request).ok_or("the call has no answer")?;
    heal(&mut load)?;

    let [line, resolved, unresolved] = match is_of_types {
        true => ["TYPE types", "hash", "set"],
        false => ["GET value", "west", "east"],
    };
    match ask_everywhere(&mut load, line)? {
        shown if shown == resolved => {}
        shown if shown == unresolved && outcome != Outcome::Done => {
            // Nothing of the hidden side is gone, so it can be kept at a second attempt.
            assert_eq!(load.world.look(at, keeping), Some(Outcome::Done));
            load.run_for(1_000)?;
            expect(&mut load, line, resolved)?;
        }
        shown => return Err(format!("{outcome:?} was answered, and `{line}` is {shown}")),
    }
    if is_of_types {
        expect(&mut load, "HLEN types", "2")?;
    }
    // An expiry stays as it is.
    expect(&mut load, &format!("EXPIRE {key} 1 NX"), "0")
}

/// The other datacenter writes to what is being discarded. Its write is not lost.
fn during_a_cut(seed: u64) -> Checked {
    let setup = setup();
    let mut load = Load::start(seed, &setup);
    diverge(&mut load)?;
    cut(&mut load);
    let at = load.rng.usize(..FAR);
    let keep_value = keep_west(&mut load, at)?;
    for keeping in [keep_value, keep_type(KeyType::Hash)] {
        assert_eq!(load.world.look(at, keeping), Some(Outcome::Done));
    }
    assert_eq!(ask_at(&mut load, FAR, "SET value later"), "OK");
    assert_eq!(ask_at(&mut load, FAR, "SADD types later"), "1");
    heal(&mut load)?;
    expect(&mut load, "GET value", "later")?;
    keep_west(&mut load, at)?;
    expect(&mut load, "SCARD types", "1")?;
    expect(&mut load, "SISMEMBER types later", "1")?;
    let kept = load.world.look(FAR, keep_type(KeyType::Hash));
    assert_eq!(kept, Some(Outcome::Done));
    load.run_for(1_000)?;
    expect(&mut load, "HLEN types", "2")
}

/// Both datacenters keep their own type at once, every other time in a cut. One of them succeeds.
fn in_both_datacenters(seed: u64) -> Checked {
    let setup = setup();
    let mut load = Load::start(seed, &setup);
    diverge(&mut load)?;
    if seed.is_multiple_of(2) {
        cut(&mut load);
        load.run_for(15_000)?;
    }
    let east = load.world.begin_look(FAR, keep_type(KeyType::Set));
    load.world.run_for(load.rng.u64(..150));
    let west = load.world.begin_look(load.rng.usize(..FAR), keep_type(KeyType::Hash));
    load.run_for(4_000)?;
    let outcomes = [west, east].map(|request| load.world.checked.remove(&request));
    heal(&mut load)?;
    match outcomes.each_ref().map(Option::as_ref) {
        [Some(Outcome::Done), Some(Outcome::Nothing | Outcome::Failed(FirstAway { .. }))] => {
            expect(&mut load, "HLEN types", "2")
        }
        [Some(Outcome::Nothing), Some(Outcome::Done)] => expect(&mut load, "SCARD types", "1"),
        _ => Err(format!("the answers are {outcomes:?}")),
    }
}

#[test]
#[ignore = "runs in CI"]
fn of_two_datacenters_that_keep_different_types_one_succeeds() {
    marks::check!(call_sent_to_first_datacenter);
    check(in_both_datacenters, 12);
}

#[test]
#[ignore = "runs in CI"]
fn a_conflict_is_resolved_wholly_or_not_at_all() {
    check(during_a_failover, 16);
}

#[test]
#[ignore = "runs in CI"]
fn a_write_that_is_concurrent_with_resolving_becomes_a_new_conflict() {
    check(during_a_cut, 4);
}
