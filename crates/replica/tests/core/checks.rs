//! The invariants of the core, checked after every step against the history of all operations.

use std::collections::{BTreeMap, BTreeSet};

use causality::{Clock, Dot, Dots, Millis};
use cells::types::deadline::NEVER;
use cells::{CellAddress, Family, KeyAddress, OwnedBody, OwnedCellAddress, OwnedOp};
use replica::{Condition, Replica};
use storage::{EntryId, Store};

use crate::sim::{CheckResult, Sim};

pub type Live = BTreeMap<OwnedCellAddress, BTreeMap<Dot, Vec<u8>>>;

/// Checks every live replica by itself, and all pairs.
pub fn check(sim: &mut Sim) -> CheckResult {
    for at in sim.alive() {
        check_node(sim, at)?;
    }
    check_times(sim)?;
    check_sealed(sim)
}

/// Checks the invariants that hold after healing.
pub fn check_healed(sim: &mut Sim) -> CheckResult {
    let alive = sim.alive();
    let first = sim.nodes[alive[0]].replica.summary();
    for at in &alive {
        let summary = sim.nodes[*at].replica.summary();
        if summary.clock != first.clock {
            return Err(format!("clocks differ after healing: {:?} {first:?}", summary.clock));
        }
        if summary.digest != first.digest {
            return Err(format!("node {at} diverges at equal clocks"));
        }
        check_live(sim, *at)?;
        // A clear may wait for dots that were lost with their only holder, until those are sealed.
        let mut clears = sim.nodes[*at].replica.outstanding_clears();
        if let Some(clear) = clears.find(|clear| first.clock.covers(&clear.covered)) {
            return Err(format!("a clear is never forgotten: {clear:?}"));
        }
    }
    Ok(())
}

fn check_node(sim: &mut Sim, at: usize) -> CheckResult {
    if sim.nodes[at].replica.condition() == Condition::Quarantined {
        return if sim.profile.lossy { Ok(()) } else { Err("quarantined without a loss".into()) };
    }
    if !sim.profile.lossy {
        check_live(sim, at)?;
        check_digest(sim, at)?;
    }
    check_first_expiry(sim, at)?;
    check_gone(sim, at)?;
    check_log(sim, at)?;
    check_own_dots(sim, at)
}

/// The live versions are exactly what the history says for this clock and horizon.
fn check_live(sim: &mut Sim, at: usize) -> CheckResult {
    let clock = sim.nodes[at].replica.whole_clock();
    let horizon = sim.nodes[at].replica.horizon();
    let truth = live_by_history(&sim.ops, &clock, horizon);
    let held = sim.nodes[at].live();
    if held == truth {
        return Ok(());
    }
    for (cell, dots) in &truth {
        for dot in dots.keys() {
            if !held.get(cell).is_some_and(|held| held.contains_key(dot)) {
                return Err(format!("LOST: node {at} lacks {dot} in {cell:?}"));
            }
        }
    }
    Err(format!("RESURRECTED: node {at} holds {held:?}, history says {truth:?}"))
}

/// The expected live versions: inserted, and not removed, cleared or expired within the clock.
pub fn live_by_history(ops: &BTreeMap<Dot, OwnedOp>, clock: &Clock, horizon: Millis) -> Live {
    let known: Vec<&OwnedOp> = ops.values().filter(|op| clock.contains(op.dot)).collect();
    let removed: BTreeSet<Dot> = known.iter().flat_map(|op| op.removed.iter().copied()).collect();
    let is_clear = |op: &&OwnedOp| matches!(op.body, OwnedBody::Clear(_));
    let clears: Vec<&OwnedOp> = known.iter().copied().filter(is_clear).collect();
    let mut live = Live::new();
    for op in &known {
        let OwnedBody::Insert { payload, expiry } = &op.body else { continue };
        let is_over = op.cell.borrow().is_dropped(*expiry, horizon);
        if !removed.contains(&op.dot) && !is_over && !is_cleared(&clears, op) {
            live.entry(op.cell.clone()).or_default().insert(op.dot, payload.to_vec());
        }
    }
    live
}

/// Says whether an operation has an effect on a key.
pub fn touches(cell: CellAddress<'_>, key: KeyAddress<'_>) -> bool {
    cell.key.keyspace == key.keyspace && (cell.key.key.is_empty() || cell.key.key == key.key)
}

fn is_cleared(clears: &[&OwnedOp], op: &OwnedOp) -> bool {
    let is_clearable = op.cell.borrow().family().is_none_or(Family::is_clearable);
    let hits = |cell: CellAddress<'_>| touches(cell, op.cell.borrow().key);
    is_clearable
        && clears.iter().any(|clear| match &clear.body {
            OwnedBody::Clear(covered) => hits(clear.cell.borrow()) && covered.contains(op.dot),
            _ => false,
        })
}

/// The gone dots are exactly those that an applied operation removed before they arrived.
fn check_gone(sim: &mut Sim, at: usize) -> CheckResult {
    let clock = sim.nodes[at].replica.whole_clock();
    let sealed = sim.nodes[at].replica.sealed();
    let mut expected: BTreeMap<OwnedCellAddress, BTreeSet<Dot>> = BTreeMap::new();
    for op in sim.ops.values().filter(|op| clock.contains(op.dot)) {
        let is_awaited = |dot: &&Dot| !clock.contains(**dot) && !sealed.is_retired(dot.actor);
        for dot in op.removed.iter().filter(is_awaited) {
            expected.entry(op.cell.clone()).or_default().insert(*dot);
        }
    }
    let held: BTreeMap<OwnedCellAddress, BTreeSet<Dot>> = sim.nodes[at]
        .gone()
        .into_iter()
        .map(|(cell, dots): (_, Dots)| (cell, dots.into_iter().collect()))
        .collect();
    if held == expected {
        return Ok(());
    }
    Err(format!("GONE: node {at} holds {held:?}, history says {expected:?}"))
}

/// The log holds every applied dot above its actor's floor.
fn check_log(sim: &mut Sim, at: usize) -> CheckResult {
    let node = &mut sim.nodes[at];
    let clock = node.replica.clock().clone();
    let mut record = Vec::new();
    for (actor, counters) in clock.iter() {
        let floor = node.replica.floor(actor);
        for counter in counters.spans().flat_map(|span| span.first..=span.last) {
            let id = EntryId { actor: actor.bits(), counter };
            let shard = node.replica.shard();
            let is_held = node.store.entry(shard, id, &mut record).unwrap();
            if counter > floor && !is_held {
                return Err(format!("node {at} lacks the log entry {actor}:{counter}"));
            }
        }
    }
    Ok(())
}

/// Own dots have no gaps.
fn check_own_dots(sim: &mut Sim, at: usize) -> CheckResult {
    let replica = &sim.nodes[at].replica;
    let own = replica.clock().get(replica.actor());
    match own {
        Some(own) if !own.runs().is_empty() => Err(format!("node {at} has gaps: {own:?}")),
        _ => Ok(()),
    }
}

/// The incremental digest equals the digest of the rows.
fn check_digest(sim: &mut Sim, at: usize) -> CheckResult {
    let kept = sim.nodes[at].replica.summary().digest;
    if kept == sim.nodes[at].digest() {
        Ok(())
    } else {
        Err(format!("node {at} has a wrong digest"))
    }
}

/// A replica that remembers where nothing expires finds the same as a copy that has to look.
fn check_first_expiry(sim: &mut Sim, at: usize) -> CheckResult {
    let node = &mut sim.nodes[at];
    let copy = node.replica.trial(node.replica.actor(), node.replica.last_time());
    let mut first = |replica: &Replica, until| {
        let found = replica.expirations(&mut node.store, None, (Millis(0), until), 1);
        found.ok()?.into_iter().next()
    };
    let expected = first(&copy, NEVER);
    let found = first(&node.replica, expected.as_ref().map_or(NEVER, |it| it.at));
    if found == expected { Ok(()) } else { Err(format!("node {at} overlooks {expected:?}")) }
}

/// The times of one actor rise with its dots.
fn check_times(sim: &Sim) -> CheckResult {
    let ops: Vec<&OwnedOp> = sim.ops.values().collect();
    for pair in ops.windows(2) {
        let is_reminted = pair[1].time <= pair[0].time && sim.reminted.contains(&pair[1].dot);
        if pair[0].dot.actor == pair[1].dot.actor && pair[0].time >= pair[1].time && !is_reminted {
            return Err(format!("{} is not after {}", pair[1].dot, pair[0].dot));
        }
    }
    Ok(())
}

/// No replica has a dot outside its actor's sealed set. A3: open clocks list no sealed actor.
fn check_sealed(sim: &mut Sim) -> CheckResult {
    for at in sim.alive() {
        let replica = &sim.nodes[at].replica;
        let clock = replica.whole_clock();
        for (actor, counters) in &sim.sealed {
            let held = clock.get(*actor).cloned().unwrap_or_default();
            if !counters.covers(&held) {
                return Err(format!("node {at} has {held:?} of {actor}, sealed {counters:?}"));
            }
        }
        for (actor, _) in replica.sealed().iter() {
            if replica.clock().get(actor).is_some() {
                return Err(format!("node {at} keeps an open entry of {actor}"));
            }
        }
    }
    Ok(())
}
