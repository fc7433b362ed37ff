//! Metadata does not grow with the number of node incarnations.

use api::{Level, Lifetime, Operation, Outcome, SetCondition};

use crate::net::{Net, call, id, near};

/// The error describes the violation.
type CheckResult = Result<(), String>;

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn at(level: Level, key: &str, operation: Operation) -> api::Call {
    let mut call = near(key, operation);
    (call.read, call.write) = (level, level);
    call
}

fn check(holds: bool, what: impl Fn() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(what()) }
}

/// Counts the actors in open clocks and the log entries, over all nodes.
fn metadata_counts(net: &mut Net) -> (usize, usize) {
    let (mut actors, mut entries) = (0, 0);
    for node in net.nodes.values_mut() {
        actors += node.open_clocks().iter().map(|(_, clock)| clock.iter().count()).sum::<usize>();
        entries += (0..16).map(|shard| node.store_mut().entry_count(shard)).sum::<usize>();
    }
    (actors, entries)
}

/// Restarts nodes under new incarnations while keys are set, incremented and deleted.
fn many_restarts(seed: u64) -> CheckResult {
    let mut net = Net::start(&[3], seed);
    let mut most = (0, 0);
    for incarnation in 2..14u32 {
        for at in 0..40u64 {
            let node = id(u32::try_from(net.random(0..3)).unwrap() + 1);
            let key = format!("k{}", at % 20);
            let operation = match at % 4 {
                0 => set(u64::from(incarnation)),
                1 => Operation::Delete,
                _ => Operation::Increment { by: 1 },
            };
            let key = if at % 4 > 1 { format!("n{}", at % 8) } else { key };
            let outcome = net.ask(node, near(&key, operation));
            check(!matches!(outcome, Outcome::Failed(_)), || {
                format!("incarnation {incarnation}: {outcome:?}")
            })?;
        }
        net.restart_as(id(incarnation % 3 + 1), incarnation);
        net.run(8_000);
        let now = metadata_counts(&mut net);
        most = (most.0.max(now.0), most.1.max(now.1));
    }
    net.run(20_000);
    check(net.is_converged(), || "not converged".into())?;
    let (actors, entries) = metadata_counts(&mut net);
    // Three owners of each of 16 shards at three nodes, and no other actors.
    check(actors <= 3 * 3 * 16, || format!("{actors} actors in clocks"))?;
    check(entries == 0, || format!("{entries} stable log entries remain"))?;
    let total: i64 = (0..8u64)
        .filter(|at| at % 4 > 1)
        .map(|at| match net.ask(id(1), call(&format!("n{at}"), Operation::Get)) {
            Outcome::Value(value) => String::from_utf8(value).unwrap().parse::<i64>().unwrap(),
            _ => 0,
        })
        .sum();
    check(total == 12 * 20, || format!("{total} of {} increments", 12 * 20))
}

#[test]
fn clocks_and_logs_do_not_grow_with_the_incarnations_of_nodes() {
    marks::check!(actor_retirement_begun);
    (0..2).for_each(|seed| assert_eq!(many_restarts(seed), Ok(())));
}

#[test]
fn actors_are_retired_with_many_shards() {
    let mut net = Net::start_with(&[3], 1, |config| config.shard_count = 256);
    for key in 0..10 {
        assert_eq!(net.ask(id(1), call(&format!("k{key}"), set(1))), Outcome::Done);
    }
    net.restart_as(id(1), 2);
    net.run(20_000);
    assert_eq!(metadata_counts(&mut net).0, 0);
}

/// Does a quorum read at a node that missed a write, `after_ms` after the writer restarted under a
/// new incarnation.
fn read_while_retiring((seed, after_ms): (u64, u64)) -> Outcome {
    let mut net = Net::start(&[3], seed);
    net.starve(id(3), true);
    assert_eq!(net.ask(id(2), at(Level::Quorum, "k", set(7))), Outcome::Done);
    net.restart_as(id(2), 2);
    net.slow_down(id(2), 400);
    net.run(after_ms);
    net.starve(id(3), false);
    // Otherwise the read would wait for a fetch whose answer was lost.
    net.cut(id(1), id(3));
    net.rejoin(id(1), id(3));
    net.ask(id(3), at(Level::Quorum, "k", Operation::Get))
}

/// While an actor is being sealed, a node accepts no more of its operations and serves no read that
/// needs them.
pub fn reads_miss_nothing_while_a_writer_is_retired(seed: u64) -> Result<(), String> {
    for after_ms in (0..6_000).step_by(25) {
        if read_while_retiring((seed, after_ms)) == Outcome::Nothing {
            return Err(format!("a read after {after_ms} ms misses an acknowledged write"));
        }
    }
    Ok(())
}
