//! Verification detects, repairs and reports owners with equal clocks but different rows.

use api::{Level, Lifetime, ListEnd, ListOperation, Operation, Outcome, PushRule, SetCondition};
use causality::{HybridTime, Millis};
use node::{Event, Notice, Repair, RepairError, VerificationConfig, VerificationCounts};
use wire::shard::{LostVersion, Reinstate, StateVersion};
use wire::{Message, RequestId, ShardId};

use crate::net::{Net, call, id};

/// The error describes the violation.
type CheckResult = Result<(), String>;

const PERIOD_MS: u64 = 10_000;

fn set(value: u64) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.to_le_bytes().into(), lifetime, condition }
}

fn start(seed: u64) -> Net {
    let usual = VerificationConfig::default();
    start_with(seed, VerificationConfig { period_ms: PERIOD_MS, ..usual })
}

fn start_with(seed: u64, verification: VerificationConfig) -> Net {
    Net::start_with(&[3], seed, |config| {
        config.verification = verification;
    })
}

/// Writes keys, and removes a few again.
fn fill(net: &mut Net, count: u64) {
    for at in 0..count {
        let node = id(u32::try_from(at % 3).unwrap() + 1);
        net.ask(node, call(&format!("k{at}"), set(at)));
        if at % 5 == 0 {
            net.ask(node, call(&format!("k{at}"), Operation::Delete));
        }
    }
    net.run(2_000);
    assert!(net.is_converged());
}

fn counts(net: &Net) -> VerificationCounts {
    let mut sum = VerificationCounts::default();
    for node in net.nodes.values() {
        let one = node.verification().counts;
        sum.verified += one.verified;
        sum.different += one.different;
        sum.restored += one.restored;
        sum.offered += one.offered;
        sum.unrepaired += one.unrepaired;
        sum.damaged += one.damaged;
    }
    sum
}

/// Returns the live versions; fails if the nodes differ.
fn live(net: &mut Net) -> Result<Vec<LostVersion>, String> {
    let shards = 0..16;
    let mut all = net
        .nodes
        .values_mut()
        .map(|node| shards.clone().flat_map(|shard| node.live_versions(shard)).collect::<Vec<_>>());
    let first = all.next().expect("there are nodes");
    match all.find(|other| *other != first) {
        Some(other) => Err(format!("{} versions here, {} there", first.len(), other.len())),
        None => Ok(first),
    }
}

/// Silently drops `count` versions, each at a single node.
fn lose(net: &mut Net, count: usize) {
    for at in 0..count {
        let victim = id(u32::try_from(at % 3).unwrap() + 1);
        let shards = (0..16).cycle().skip(at);
        let node = net.nodes.get_mut(&victim).unwrap();
        let (shard, lost) = shards
            .filter_map(|shard| Some((shard, node.live_versions(shard).into_iter().next()?)))
            .next()
            .unwrap();
        node.lose_unnoticed(shard, lost.cell.borrow(), lost.dot);
    }
}

fn check(holds: bool, what: impl Fn() -> String) -> CheckResult {
    if holds { Ok(()) } else { Err(what()) }
}

fn all_pairs_are_compared(seed: u64) -> CheckResult {
    let mut net = start(seed);
    fill(&mut net, 40);
    for _ in 0..4 {
        net.run(PERIOD_MS);
        for node in net.nodes.values() {
            let status = node.verification();
            check(status.pair_count == 32, || format!("{} pairs", status.pair_count))?;
            let oldest = status.oldest.expect("there are pairs");
            check(oldest >= net.instant().minus(PERIOD_MS + 1_000), || {
                format!("at {:?} a pair is unverified since {oldest:?}", net.now)
            })?;
        }
    }
    let counts = counts(&net);
    check((counts.different, counts.restored) == (0, 0), || format!("{counts:?}"))
}

fn lost_versions_are_reinstated(seed: u64) -> CheckResult {
    let mut net = start(seed);
    fill(&mut net, 60);
    let before = live(&mut net)?;
    lose(&mut net, 5);
    net.run(2 * PERIOD_MS);
    let after = live(&mut net)?;
    check(after == before, || format!("{} of {}", after.len(), before.len()))?;
    let counts = counts(&net);
    check(counts.restored == 5 && counts.different > 0 && counts.unrepaired == 0, || {
        format!("{counts:?}")
    })?;
    let reported = |of: fn(&Notice) -> u64| net.notices.iter().map(|(_, one)| of(one)).sum::<u64>();
    let restored =
        reported(|one| if let Notice::Restored { count, .. } = one { *count } else { 0 });
    let different = reported(|one| u64::from(matches!(one, Notice::Diverged { .. })));
    check(restored == 5 && different == counts.different, || format!("{:?}", net.notices))
}

/// Every node writes and removes all the time, and a version is lost meanwhile.
fn under_load(seed: u64) -> CheckResult {
    let mut net = start(seed);
    fill(&mut net, 60);
    let kept = live(&mut net)?;
    lose(&mut net, 1);
    for at in 0..2 * PERIOD_MS {
        let node = id(u32::try_from(net.random(0..3)).unwrap() + 1);
        let key = format!("hot{}", net.random(0..200));
        let operation = if at % 2 == 0 { set(at) } else { Operation::Delete };
        let mut write = call(&key, operation);
        write.write = Level::One;
        net.ask_later(node, write);
        net.run(1);
    }
    let counts_under_load = counts(&net);
    check(counts_under_load.different <= 1, || format!("{counts_under_load:?}"))?;
    check(counts_under_load.restored == 1, || format!("{counts_under_load:?}"))?;
    for at in 0..200 {
        net.ask(id(1), call(&format!("hot{at}"), Operation::Delete));
    }
    net.run(2_000);
    check(net.is_converged(), || "not converged".into())?;
    let after = live(&mut net)?;
    check(after == kept, || format!("{} of {}", after.len(), kept.len()))
}

fn requests_stay_within_the_limit(seed: u64) -> CheckResult {
    let slow = VerificationConfig {
        period_ms: 500,
        bytes_per_second: 1 << 20,
        requests_per_second: 16,
        ..VerificationConfig::default()
    };
    let mut net = start_with(seed, slow);
    fill(&mut net, 60);
    lose(&mut net, 5);
    net.verifying.clear();
    let start = net.now;
    net.run(20_000);
    for node in 1..=3 {
        let asked: Vec<Millis> =
            net.verifying.iter().filter(|(_, who)| *who == id(node)).map(|(at, _)| *at).collect();
        let seconds = (net.now.0 - start.0) / 1_000;
        check(asked.len() as u64 <= 16 * (seconds + 1), || {
            format!("{} requests in {seconds} seconds", asked.len())
        })?;
        check(asked.len() as u64 >= 12 * seconds, || format!("only {} requests", asked.len()))?;
    }
    Ok(())
}

/// A replica that missed a version's removal tries to reinstate it.
fn stale_reinstatement(seed: u64) -> CheckResult {
    let mut net = start(seed);
    fill(&mut net, 3);
    let shard = net.shard_of("k2");
    let node = net.nodes.get_mut(&id(1)).unwrap();
    let LostVersion { cell, dot } = node.live_versions(shard).pop().expect("k2 is written");
    let summaries = node.shard_summaries();
    let (_, summary) = summaries.into_iter().find(|(held, _)| *held == shard).unwrap();
    let time = HybridTime::at(net.now);
    let version = StateVersion { dot, time, expiry: None, payload: Some([1; 8].into()) };
    let reinstate = Reinstate { clock: summary.clock, cell, version };
    net.ask(id(1), call("k2", Operation::Delete));
    net.run(2_000);
    let gone = live(&mut net)?;
    let (shard, request) = (ShardId(shard), RequestId(0));
    let message = Message::Reinstate { shard, request, reinstate };
    net.event(id(2), Event::Received { from: id(1), message });
    net.run(PERIOD_MS);
    let after = live(&mut net)?;
    check(after == gone, || format!("{} of {}", after.len(), gone.len()))?;
    let refused = net.nodes[&id(2)].verification().counts.refused;
    check(refused == 1, || format!("{refused} refused"))
}

#[test]
fn a_stale_replica_cannot_reinstate_a_deleted_version() {
    marks::check!(reinstatement_refused);
    assert_eq!(stale_reinstatement(1), Ok(()));
}

#[test]
fn every_pair_of_owners_verifies_every_shard_each_period() {
    (0..2).for_each(|seed| assert_eq!(all_pairs_are_compared(seed), Ok(())));
}

#[test]
fn lost_versions_are_reinstated_counted_and_reported() {
    marks::check!(rows_found_different, lost_version_reinstated);
    (0..4).for_each(|seed| assert_eq!(lost_versions_are_reinstated(seed), Ok(())));
}

#[test]
fn verification_under_load_repairs_only_real_losses() {
    marks::check!(comparison_postponed);
    (0..2).for_each(|seed| assert_eq!(under_load(seed), Ok(())));
}

#[test]
fn verification_requests_are_rate_limited() {
    marks::check!(verification_throttled);
    assert_eq!(requests_stay_within_the_limit(1), Ok(()));
}

#[test]
fn rows_lost_on_disk_are_detected_at_startup_and_reinstated() {
    let mut net = start(3);
    fill(&mut net, 60);
    let before = live(&mut net).unwrap();
    let node = net.nodes.get_mut(&id(2)).unwrap();
    let lost: Vec<(u16, LostVersion)> = (0..16)
        .flat_map(|shard| node.live_versions(shard).into_iter().map(move |one| (shard, one)))
        .step_by(7)
        .collect();
    for (shard, lost) in &lost {
        node.lose_row(*shard, lost.cell.borrow(), lost.dot);
    }
    net.restart(id(2));
    let damaged = net.nodes[&id(2)].verification();
    assert!(damaged.counts.damaged > 0 && damaged.repairing_count > 0, "{damaged:?}");
    net.run(PERIOD_MS);
    assert_eq!(live(&mut net), Ok(before));
    let restored = net.nodes[&id(2)].verification();
    assert_eq!(restored.counts.restored, lost.len() as u64);
    assert_eq!((restored.repairing_count, restored.damaged_count), (0, 0), "{restored:?}");
    let is_damage = |notice: &Notice| matches!(notice, Notice::Damaged { is_usable: true, .. });
    let reported = net.notices.iter().filter(|(who, notice)| *who == id(2) && is_damage(notice));
    assert_eq!(reported.count() as u64, restored.counts.damaged);
}

#[test]
fn lost_rows_are_restored_soon_after_a_start_without_links() {
    marks::check!(lost_rows_compared_soon);
    let mut net = start(3);
    fill(&mut net, 60);
    let node = net.nodes.get_mut(&id(2)).unwrap();
    let lost = (0..16).find_map(|shard| Some((shard, node.live_versions(shard).pop()?)));
    let (shard, lost) = lost.unwrap();
    node.lose_row(shard, lost.cell.borrow(), lost.dot);
    net.isolate(id(2));
    net.restart(id(2));
    net.run(500);
    assert_eq!(net.nodes[&id(2)].verification().repairing_count, 1);
    net.heal();
    net.run(3_000);
    assert_eq!(net.nodes[&id(2)].verification().repairing_count, 0);
}

pub(crate) fn repaired(net: &mut Net, node: u32) -> Repair {
    let end = net.now.plus(60_000);
    while net.now < end {
        net.run(100);
        let last = net.nodes[&id(node)].repairs().last().expect("a repair was started");
        if last.ended.is_some() {
            return last;
        }
        assert!(last.shards_done <= last.shards_total);
    }
    panic!("the repair does not end");
}

#[test]
fn a_manual_repair_scrubs_all_rows_and_reinstates_lost_ones() {
    let never = VerificationConfig { period_ms: 0, ..VerificationConfig::default() };
    let mut net = start_with(5, never);
    fill(&mut net, 200);
    let before = live(&mut net).unwrap();
    // Rows vanish from one disk, and a bug loses others at another node.
    let node = net.nodes.get_mut(&id(2)).unwrap();
    let lost: Vec<(u16, LostVersion)> = (0..16)
        .flat_map(|shard| node.live_versions(shard).into_iter().map(move |one| (shard, one)))
        .step_by(10)
        .collect();
    for (shard, lost) in &lost {
        node.lose_row(*shard, lost.cell.borrow(), lost.dot);
    }
    let node = net.nodes.get_mut(&id(3)).unwrap();
    let elsewhere = node.live_versions(lost[0].0).pop().unwrap();
    node.lose_unnoticed(lost[0].0, elsewhere.cell.borrow(), elsewhere.dot);
    net.run(5_000);
    assert_eq!(counts(&net).restored, 0, "periodic verification is off");
    assert!(live(&mut net).is_err(), "the rows are still lost");

    let now = net.instant();
    let begun = net.nodes.get_mut(&id(2)).unwrap().begin_repair(now, None).unwrap();
    let again = net.nodes.get_mut(&id(2)).unwrap().begin_repair(now, None);
    assert_eq!(again, Err(RepairError::UnderWay(begun.id)));
    let repair = repaired(&mut net, 2);
    assert_eq!(live(&mut net), Ok(before));
    assert_eq!((repair.shards_total, repair.shards_done), (16, 16));
    assert!(repair.damaged > 0 && repair.restored == lost.len() as u64, "{repair:?}");
    assert!(repair.offered >= 1 && repair.is_clean() && repair.equal == 32, "{repair:?}");
    assert_eq!(counts(&net).restored, lost.len() as u64 + 1);
    // A second repair finds nothing.
    let now = net.instant();
    let node = net.nodes.get_mut(&id(2)).unwrap();
    node.begin_repair(now, Some(&[lost[0].0].into())).unwrap();
    let repair = repaired(&mut net, 2);
    assert_eq!((repair.id, repair.shards_total, repair.equal), (2, 1, 2));
    assert_eq!((repair.damaged, repair.different, repair.restored), (0, 0, 0));
}

#[test]
fn a_repair_skips_and_reports_owners_that_are_down() {
    let mut net = start(6);
    fill(&mut net, 40);
    net.isolate(id(3));
    let now = net.instant();
    net.nodes.get_mut(&id(1)).unwrap().begin_repair(now, None).unwrap();
    let repair = repaired(&mut net, 1);
    assert!(!repair.is_clean(), "{repair:?}");
    assert_eq!((repair.shards_done, repair.skipped, repair.unrepaired), (16, 16, 0), "{repair:?}");
    assert!(net.instant().since(now) < 1_000, "it has waited for an owner that is down");
    let not_owned = net.nodes.get_mut(&id(1)).unwrap().begin_repair(now, Some(&[99].into()));
    assert_eq!(not_owned, Err(RepairError::NotOwned(99)));
}

#[test]
fn a_trim_does_not_delete_an_element_that_its_replica_has_lost() {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.verification.period_ms = PERIOD_MS;
        config.coordination.bulk_clear_min = 1;
    });
    let list = |operation| api::Call { write: Level::One, ..call("l", Operation::List(operation)) };
    let values = (0..100).map(|value| vec![value]).collect();
    net.ask(
        id(1),
        list(ListOperation::Push { end: ListEnd::Back, values, rule: PushRule::Always }),
    );
    net.run(2_000);
    let shard = net.shard_of("l");
    let node = net.nodes.get_mut(&id(2)).unwrap();
    let lost = node.live_versions(shard).swap_remove(1);
    node.lose_row(shard, lost.cell.borrow(), lost.dot);
    net.isolate(id(2));
    net.restart(id(2));
    net.run(PERIOD_MS);
    assert_eq!(net.ask(id(2), list(ListOperation::Trim { start: 0, stop: 4 })), Outcome::Done);
    net.heal();
    net.run(2 * PERIOD_MS);
    assert!(live(&mut net).unwrap().contains(&lost));
}
