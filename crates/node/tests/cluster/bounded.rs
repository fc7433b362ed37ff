//! Bounded counters: rights move between datacenters, and only a primary spends them.

use std::assert_matches;

use api::bounded::{BoundedOperation, Reach};
use api::{Batch, Call, CallError, CallOrder, IdempotencyKey, Level, Operation, Outcome, Part};
use causality::Millis;
use cells::types::bounded::GenerationId;
use cells::{Family, KeyAddress};
use node::{Event, Loss, MemberChange, Mutation, Outbox, QuorumMode, RequestId, RunTime};
use storage::{ScanControl, Store as _};

use crate::net::{Net, call, id};

const KEY: &str = "seats";
const TAKEN: Outcome = Outcome::Integer(1);
const SOLD_OUT: Outcome = Outcome::Integer(0);
const NO_RIGHTS: Outcome = Outcome::Failed(CallError::NoRights);

fn start(datacenters: &[u32], seed: u64) -> Net {
    let mut net = Net::start_with(datacenters, seed, |config| {
        config.request_timeout_ms = 2_000;
    });
    net.run(1_500);
    net
}

fn ordered(operation: impl Into<Operation>) -> Call {
    call(KEY, operation.into())
}

fn add(amount: u64) -> Call {
    ordered(BoundedOperation::Add { amount, expiry: None })
}

fn take(amount: u64) -> Call {
    ordered(BoundedOperation::Take { amount, reach: Reach::Anywhere })
}

fn take_locally(amount: u64) -> Call {
    ordered(BoundedOperation::Take { amount, reach: Reach::Local })
}

/// Each datacenter's rights, once nothing is under way.
fn rights(net: &mut Net) -> Vec<u64> {
    net.run(1_000);
    let Outcome::Bounded(info) = net.ask(id(1), ordered(BoundedOperation::Info)) else {
        panic!("the key exists");
    };
    info.datacenters.iter().map(|holding| holding.rights).collect()
}

/// Cuts the first three nodes off from the next three.
fn cut(net: &mut Net) {
    (1..=3).for_each(|left| (4..=6).for_each(|right| net.cut(id(left), id(right))));
}

fn rows(net: &mut Net) -> usize {
    let (shard, mut count) = (net.shard_of(KEY), 0);
    for node in net.nodes.values_mut() {
        let scanned = node.store_mut().scan_shard(shard, &[0, 0, 0, 1], &mut |_, _| {
            count += 1;
            ScanControl::Continue
        });
        scanned.unwrap();
    }
    count
}

#[test]
fn an_addition_is_shared_and_a_take_gathers_it_again() {
    let mut net = start(&[3, 3, 3], 1);
    assert_eq!(net.ask(id(2), add(90)), Outcome::Integer(90));
    assert_eq!(rights(&mut net), [30, 30, 30]);
    assert_eq!(net.ask(id(5), take(91)), SOLD_OUT);
    assert_eq!(net.ask(id(5), take_locally(31)), NO_RIGHTS);
    assert_eq!(net.ask(id(5), take(90)), TAKEN);
    assert_eq!(rights(&mut net), [0, 0, 0]);
}

#[test]
fn a_datacenter_that_runs_low_is_refilled_and_balance_waits_for_the_moves() {
    let mut net = start(&[3, 3], 2);
    net.ask(id(1), add(100));
    assert_eq!(rights(&mut net), [50, 50]);
    assert_eq!(net.ask(id(4), take(20)), TAKEN);
    assert_eq!(rights(&mut net), [50, 30]);
    assert_eq!(net.ask(id(4), ordered(BoundedOperation::Balance)), Outcome::Done);
    assert_eq!(net.ask(id(4), take_locally(40)), TAKEN);
    assert_eq!(rights(&mut net), [20, 20]);
}

#[test]
fn each_side_of_a_partition_sells_its_own_share() {
    let mut net = start(&[3, 3], 3);
    net.ask(id(1), add(10));
    net.run(1_000);
    cut(&mut net);
    for node in [1, 4] {
        assert_eq!(net.ask(id(node), take(5)), TAKEN);
        let asked = net.now;
        assert_eq!(net.ask(id(node), take(1)), NO_RIGHTS);
        assert!(net.now < asked.plus(100), "nobody in reach is worth waiting for");
    }
    net.heal();
    net.run(5_000);
    assert_eq!(net.ask(id(1), take(1)), SOLD_OUT);
}

#[test]
fn a_take_that_gets_no_answer_from_afar_has_taken_nothing() {
    let mut net = start(&[3, 3], 4);
    net.ask(id(1), add(10));
    net.run(1_000);
    (1..=3).for_each(|left| (4..=6).for_each(|right| net.drop_between(id(left), id(right))));
    for node in 1..=3 {
        assert_eq!(net.ask(id(node), take(6)), NO_RIGHTS);
    }
    net.stop_dropping();
    net.run(5_000);
    assert_eq!(net.ask(id(1), take(10)), TAKEN);
}

#[test]
fn a_gift_whose_answer_was_lost_is_completed_by_the_next_move() {
    let mut open_count = 0;
    for delay_ms in 0..25 {
        let mut net = start(&[3, 3], 5);
        net.ask(id(1), add(10));
        net.run(delay_ms * 4);
        cut(&mut net);
        net.run(3_000);
        net.heal();
        net.run(5_000);
        open_count += u64::from(rights(&mut net).iter().sum::<u64>() < 10);
        assert_eq!(net.ask(id(1), take(10)), TAKEN, "{delay_ms}");
        assert_eq!(rights(&mut net), [0, 0]);
    }
    assert!(open_count > 0, "no cut fell between the two calls");
}

#[test]
fn datacenters_that_compete_sell_exactly_the_stock() {
    for seed in 0..10 {
        let mut net = start(&[3, 3, 3], seed);
        net.ask(id(1), add(100));
        net.run(1_000);
        // Each take needs more than a share, so all want the same rights.
        for node in 1..=9 {
            net.ask_later(id(node), take(50));
        }
        net.run(5_000);
        let replies = net.take_replies();
        let count = |wanted: &Outcome| replies.iter().filter(|reply| reply.1 == *wanted).count();
        assert_eq!((count(&TAKEN), count(&SOLD_OUT)), (2, 7), "seed {seed}: {replies:?}");
    }
}

#[test]
fn writes_that_cannot_keep_the_bound_are_refused() {
    let mut net = start(&[3, 3], 6);
    net.ask(id(1), add(10));
    let unordered = Outcome::Failed(CallError::BoundedUnordered);
    assert_eq!(net.ask(id(1), Call { order: CallOrder::Near, ..take(1) }), unordered);
    // Four of six owners may be one here and three there.
    for write in [Level::Any, Level::One, Level::LocalOne, Level::Quorum] {
        assert_eq!(net.ask(id(1), Call { write, ..take(1) }), unordered, "{write}");
    }
    let part = Part { keyspace: take(1).keyspace, key: KEY.into(), operation: take(1).operation };
    let idempotency_key = Some(IdempotencyKey { user: "u".into(), name: b"n".to_vec() });
    let once = Operation::Batch(Batch { idempotency_key, ..Batch::of(vec![part]) });
    for operation in [once, Operation::Persist, Operation::ExpireAt { at: Millis(1 << 40) }] {
        let outcome = net.ask(id(1), ordered(operation));
        assert_matches!(outcome, Outcome::Failed(CallError::NotForBounded { .. }));
    }
    assert_eq!(rights(&mut net), [5, 5]);
    assert_eq!(net.ask(id(1), Call { write: Level::EachQuorum, ..take(8) }), TAKEN);
}

#[test]
fn fallback_nodes_do_not_count() {
    let mut net = Net::start_with(&[5], 7, |config| {
        config.coordination.quorum = QuorumMode::Sloppy;
    });
    net.run(1_500);
    assert_eq!(net.ask(id(1), add(10)), Outcome::Integer(10));
    let owners = net.owners(KEY);
    owners[1..].iter().for_each(|owner| net.isolate(*owner));
    net.run(30_000);
    let outcome = net.ask(owners[0], take(1));
    assert_matches!(outcome, Outcome::Failed(CallError::NotEnoughReplicas { .. }));
    net.heal();
    net.run(10_000);
    assert_eq!(rights(&mut net), [10]);
}

/// Has node 1 commit a call with node 2 alone, whose disk then loses it. Node 1 is left cut off
/// with a write that the next primary begins without.
fn commit_and_lose(net: &mut Net, call: Call) {
    let (copy, incarnation) = net.backup(id(2));
    let drop_all = |net: &mut Net, from: u32| {
        (from + 1..=6)
            .filter(|other| *other > 2)
            .for_each(|other| net.drop_between(id(from), id(other)));
    };
    drop_all(net, 1);
    drop_all(net, 2);
    let outcome = net.ask(id(1), call);
    assert!(!matches!(outcome, Outcome::Failed(_)), "{outcome:?}");
    net.stop_dropping();
    drop_all(net, 1);
    net.drop_between(id(1), id(2));
    net.isolate(id(2));
    net.restore(id(2), (copy, causality::Incarnation(incarnation.0 + 1)));
    net.rejoin(id(2), id(3));
}

/// A long script takes the whole stock, while its node is replaced as primary. Returns its outcome.
fn outcome_of_deposed_script() -> Outcome {
    let mut net = start(&[3], 10);
    net.run(10_000);
    net.ask(id(1), add(10));
    net.run(100);
    let (now, mut out) = (net.instant(), Outbox::default());
    let primary = net.nodes.get_mut(&id(1)).unwrap();
    let call = ordered(Operation::Atomic {
        keyspaces: api::Keyspaces::of(cells::Keyspace(1)),
        command: Vec::new(),
        is_write: true,
        spans_all: true,
        needs_room: false,
        reads: api::Reads::Shard,
    });
    let call = Call { write: Level::One, ..call };
    primary.handle(now, Event::Called { request: RequestId(1 << 40), call }, &mut out);
    let script = out.commands.pop().expect("node 1 is primary");
    assert_eq!(primary.run_in_transaction(now, &take(10)), TAKEN);
    primary.suspend_transaction(RunTime::Long, &mut out);
    net.take_outbox(id(1), out);
    net.isolate(id(1));
    net.run(5_000);
    let successor = net.nodes[&id(2)].primary_of(net.instant(), net.shard_of(KEY)).unwrap();
    assert_eq!(net.ask(successor, take(10)), TAKEN);
    // The successor dies, and the first node is elected again.
    net.kill(successor);
    net.run(2_000);
    net.heal();
    net.run(3_000);
    let (now, mut out) = (net.instant(), Outbox::default());
    net.nodes.get_mut(&id(1)).unwrap().finish_transaction(now, script, b"1".to_vec(), &mut out);
    net.take_outbox(id(1), out);
    net.run(5_000);
    net.take_replies().pop().unwrap().1
}

#[test]
fn a_script_whose_node_was_deposed_meanwhile_does_not_report_its_take() {
    assert_eq!(outcome_of_deposed_script(), Outcome::Failed(CallError::NoPrimary));
}

/// A lost primary's take turns up after its successor has given the same rights away.
fn value_in_debt() -> Outcome {
    let mut net = start(&[3, 3], 11);
    net.run(10_000);
    net.ask(id(1), add(10));
    net.run(1_000);
    commit_and_lose(&mut net, take(5));
    (4..=6).for_each(|other| net.rejoin(id(2), id(other)));
    net.run(10_000);
    assert_eq!(net.ask(id(4), take(10)), TAKEN);
    net.stop_dropping();
    net.run(20_000);
    net.ask(id(2), ordered(BoundedOperation::Get))
}

#[test]
fn a_debt_does_not_make_the_value_negative() {
    assert_eq!(value_in_debt(), Outcome::Integer(0));
}

#[test]
fn the_accounts_of_two_primaries_are_merged() {
    let mut net = start(&[3, 3], 11);
    net.run(10_000);
    net.ask(id(1), add(10));
    assert_eq!(rights(&mut net), [5, 5]);
    commit_and_lose(&mut net, take_locally(1));
    net.run(10_000);
    assert_eq!(net.ask(id(2), take_locally(5)), TAKEN);
    net.stop_dropping();
    net.rejoin(id(1), id(2));
    cut(&mut net);
    net.run(10_000);
    assert_eq!(net.ask(id(2), take_locally(4)), NO_RIGHTS);
}

/// Node 1 has given half of ten units away, and is cut off from the other datacenter. Returns a
/// call that gives whatever is left.
fn second_gift() -> (Net, Call) {
    let mut net = start(&[3, 3], 11);
    net.run(10_000);
    net.ask(id(1), add(10));
    assert_eq!(rights(&mut net), [5, 5]);
    cut(&mut net);
    let (now, key) = (net.instant(), KeyAddress { keyspace: add(0).keyspace, key: KEY.as_bytes() });
    let versions = net.nodes.get_mut(&id(1)).expect("it is up").trace(now, key).versions;
    let mut versions = versions.into_iter().flatten();
    let birth =
        versions.find(|one| one.column[0] == Family::Generation as u8).expect("it exists").dot;
    let (generation, to) = (GenerationId { birth, expiry: None }, net.datacenter_of(id(4)));
    let from = net.datacenter_of(id(1));
    let give = ordered(BoundedOperation::Give { generation, from, to, amount: 5, beside: id(1) });
    (net, give)
}

#[test]
fn a_gift_of_nothing_does_not_tell_of_an_unacknowledged_one() {
    let told = |mutation| {
        let (mut net, give) = second_gift();
        net.mutate(mutation);
        (2..=3).for_each(|other| net.drop_between(id(1), id(other)));
        net.ask_later(id(1), give.clone());
        net.ask(id(1), give)
    };
    assert_matches!(told(None), Outcome::Failed(_));
    assert_eq!(told(Some(Mutation::UnchangedAnsweredAtOnce)), Outcome::Integer(10));
}

#[test]
fn a_gift_that_is_only_seen_in_the_givers_account_is_not_sold() {
    let (mut net, give) = second_gift();
    commit_and_lose(&mut net, give);
    net.run(10_000);
    assert_eq!(net.ask(id(2), take_locally(5)), TAKEN);
    // The other datacenter learns of the gift, but not that its units have been sold.
    net.stop_dropping();
    (2..=3).for_each(|node| net.drop_between(id(1), id(node)));
    (4..=6).for_each(|node| net.rejoin(id(1), id(node)));
    net.run(20_000);
    assert_eq!(net.ask(id(4), take_locally(10)), NO_RIGHTS);
}

#[test]
fn a_gift_that_the_next_primary_has_sold_is_not_told() {
    let (mut net, give) = second_gift();
    commit_and_lose(&mut net, give.clone());
    net.run(10_000);
    assert_eq!(net.ask(id(2), take_locally(5)), TAKEN);
    net.stop_dropping();
    net.run(20_000);
    assert_eq!(net.ask(id(1), give), Outcome::Integer(5));
}

/// Deletes a counter while the other datacenter is cut off; returns whether that one's account,
/// and only that, was kept until it knew.
fn keeps_accounts() -> bool {
    let mut net = start(&[3, 3], 8);
    net.ask(id(1), add(10));
    net.run(1_000);
    cut(&mut net);
    assert_eq!(net.ask(id(1), ordered(Operation::Delete)), Outcome::Integer(1));
    net.run(100);
    let before = rows(&mut net);
    net.run(200_000);
    let is_kept = rows(&mut net) == before - 3;
    net.heal();
    net.run(250_000);
    assert_eq!(rows(&mut net), 0);
    is_kept
}

#[test]
fn an_account_is_removed_once_its_datacenter_has_the_deletion() {
    assert!(keeps_accounts());
}

#[test]
fn a_node_that_is_down_keeps_no_account() {
    let mut net = start(&[3, 3], 8);
    net.ask(id(1), add(10));
    assert_eq!(rights(&mut net), [5, 5]);
    net.kill(id(6));
    assert_eq!(net.ask(id(1), ordered(Operation::Delete)), Outcome::Integer(1));
    net.run(200_000);
    assert_eq!(rows(&mut net), 0);
}

#[test]
fn an_expired_counter_leaves_nothing() {
    let mut net = start(&[3, 3], 9);
    let expiry = Some(net.now.plus(3_000));
    net.ask(id(1), ordered(BoundedOperation::Add { amount: 10, expiry }));
    assert_eq!(rights(&mut net), [5, 5]);
    assert_eq!(net.ask(id(4), ordered(Operation::ExpiryOf)), Outcome::Expiry(expiry));
    net.run(2_000);
    assert_eq!(net.ask(id(4), take(1)), SOLD_OUT);
    assert_eq!(net.ask(id(4), ordered(Operation::Exists)), Outcome::Integer(0));
    net.run(120_000);
    assert_eq!(rows(&mut net), 0);
}

/// Takes single units at a node until it is refused.
fn sell_all(net: &mut Net, at: u32) -> usize {
    (0..200).take_while(|_| net.ask(id(at), take(1)) == TAKEN).count()
}

/// The second datacenter sells its half while it is cut off. Then `lose` makes it forget that.
fn sold_despite(lose: impl Fn(&mut Net)) -> usize {
    let mut net = start(&[3, 3], 1);
    assert_eq!(net.ask(id(1), add(100)), Outcome::Integer(100));
    assert_eq!(rights(&mut net), [50, 50]);
    cut(&mut net);
    net.isolate(id(6));
    net.run(3_000);
    assert_eq!(sell_all(&mut net, 4), 50);
    lose(&mut net);
    net.run(10_000);
    50 + sell_all(&mut net, 6) + sell_all(&mut net, 1)
}

#[test]
fn a_datacenter_that_has_lost_most_disks_sells_nothing_twice() {
    marks::check!(account_replaced_after_loss);
    for emptied in [4..=5, 4..=6] {
        let lose = |net: &mut Net| {
            emptied.clone().for_each(|node| net.empty(id(node)));
            net.heal();
        };
        assert_eq!(sold_despite(lose), 100);
    }
}

#[test]
fn a_datacenter_whose_majority_is_given_up_sells_nothing_twice() {
    marks::check!(account_replaced_after_loss);
    let lose = |net: &mut Net| {
        (4..=5).for_each(|node| net.kill(id(node)));
        net.heal();
        for node in 4..=5 {
            net.run(10_000);
            let (now, change) = (net.instant(), MemberChange::Remove(id(node), Loss::Accepted));
            net.nodes.get_mut(&id(1)).unwrap().change_members(now, &change).unwrap();
            net.event(id(1), Event::Woken);
        }
    };
    assert_eq!(sold_despite(lose), 100);
}

#[test]
fn a_datacenter_that_has_lost_one_disk_keeps_its_rights() {
    let mut net = start(&[3, 3], 1);
    assert_eq!(net.ask(id(1), add(100)), Outcome::Integer(100));
    assert_eq!(rights(&mut net), [50, 50]);
    for node in 4..=6 {
        net.empty(id(node));
        net.run(5_000);
    }
    assert_eq!(rights(&mut net), [50, 50]);
}
