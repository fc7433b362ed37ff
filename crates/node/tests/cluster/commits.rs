//! A write takes effect once a majority has logged it, and never if the next primary begins without
//! it. A transaction that the node stops leaves nothing.

use std::assert_matches;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use api::{Call, CallError, CallOrder, Level, Lifetime, Operation, Outcome, Reads, SetCondition};
use causality::NodeId;
use node::{Event, Mutation, Notice, Outbox, RunTime};
use wire::shard::{OpsResponse, Sealing};
use wire::{Message, RequestId, ShardId};

use crate::net::{Net, call, id, near};

pub fn add(key: &str, by: i64) -> Call {
    call(key, Operation::Increment { by })
}

pub fn set(key: &str, value: &str) -> Call {
    let (value, lifetime) = (value.into(), Lifetime::Forever);
    call(key, Operation::Set { value, lifetime, condition: SetCondition::Always })
}

/// A cluster whose first node is primary, and has 100 in `a`.
pub fn start(datacenters: &[u32]) -> Net {
    start_with_owners(datacenters, 3)
}

/// The same with five nodes that all own everything.
pub fn start_five() -> Net {
    start_with_owners(&[5], 5)
}

fn start_with_owners(datacenters: &[u32], count: u8) -> Net {
    let mut net = Net::start_with(datacenters, 1, |config| {
        config.replication = count;
        (config.request_timeout_ms, config.exchange_interval_ms) = (2_000, 500);
    });
    net.run(2_000);
    assert_eq!(net.nodes[&id(1)].primary_of(net.instant(), 0), Some(id(1)));
    assert_eq!(net.ask(id(1), add("a", 100)), Outcome::Integer(100));
    net.run(100);
    net
}

/// Loses all that the primary and its followers send each other; the links stay up.
pub fn silence(net: &mut Net) {
    net.drop_between(id(1), id(2));
    net.drop_between(id(1), id(3));
}

/// Ends all faults, and returns the values of some keys, on which all nodes must agree.
pub fn heal(net: &mut Net, keys: &[&str]) -> Vec<String> {
    net.stop_dropping();
    net.heal();
    net.run(8_000);
    assert!(net.is_converged() && net.reused_dots.is_empty());
    assert!(net.nodes.values().all(|node| node.open_writes() == 0), "the ledger is closed");
    let value = |key: &&str| match net.ask(id(1), call(key, Operation::Get)) {
        Outcome::Value(bytes) => String::from_utf8(bytes).unwrap(),
        Outcome::Nothing => "-".to_owned(),
        other => panic!("{other:?}"),
    };
    keys.iter().map(value).collect()
}

/// Begins a transaction at the primary, and runs its calls.
pub fn begin(net: &mut Net, calls: &[Call]) -> node::AtomicCommand {
    net.ask_later(id(1), transaction());
    let ((_, command), now) = (net.commands.pop().unwrap(), net.instant());
    for call in calls {
        net.nodes.get_mut(&id(1)).unwrap().run_in_transaction(now, call);
    }
    command
}

fn transaction() -> Call {
    let (command, reads) = (Vec::new(), Reads::All);
    let unit = Operation::Atomic {
        command,
        is_write: true,
        spans_all: true,
        needs_room: true,
        reads,
        keyspaces: api::Keyspaces::of(cells::Keyspace(1)),
    };
    call("a", unit)
}

pub fn finish(net: &mut Net, command: node::AtomicCommand) -> Outbox {
    let (now, mut out) = (net.instant(), Outbox::default());
    net.nodes.get_mut(&id(1)).unwrap().finish_transaction(now, command, Vec::new(), &mut out);
    out
}

/// Moves the 100 from `a` to `b` at the primary; returns its messages, by receiver.
fn transfer(net: &mut Net) -> BTreeMap<NodeId, Message> {
    let command = begin(net, &[add("a", -100), add("b", 100)]);
    let out = finish(net, command);
    let sent = out.sends.iter().filter(|(_, message)| message.ops().next().is_some());
    let sent = sent.cloned().collect();
    net.take_outbox(id(1), out);
    sent
}

/// Waits for the failover, in which every call fails.
fn fail_over(net: &mut Net) {
    net.run(2_500);
    let replies = net.take_replies();
    assert!(replies.iter().all(|(_, it, _)| matches!(it, Outcome::Failed(_))), "{replies:?}");
}

fn receive(net: &mut Net, to: NodeId, message: Message) {
    net.event(to, Event::Received { from: id(1), message });
}

/// Moves the 100 to `c` at the next primary, and returns the three balances once all is healed.
fn transfer_again(net: &mut Net, at: u32) -> Vec<String> {
    assert_eq!(net.ask(id(at), add("a", -100)), Outcome::Integer(0));
    assert_eq!(net.ask(id(at), add("c", 100)), Outcome::Integer(100));
    heal(net, &["a", "b", "c"])
}

/// Loses all messages between two groups of nodes.
fn split(net: &mut Net, one: &[u32], other: &[u32]) {
    for (from, to) in one.iter().flat_map(|from| other.iter().map(move |to| (from, to))) {
        net.drop_between(id(*from), id(*to));
    }
}

const RIGHT: [&str; 3] = ["0", "-", "100"];
/// The two debits are branches of one entry, and count once.
const WRONG: [&str; 3] = ["0", "100", "100"];

#[test]
fn a_failed_transfer_does_not_come_after_the_next_primarys() {
    let balances = |datacenters: &[u32], mutation| {
        let mut net = start(datacenters);
        net.mutate(mutation);
        silence(&mut net);
        let stalled = transfer(&mut net);
        fail_over(&mut net);
        receive(&mut net, id(2), stalled[&id(2)].clone());
        net.ask(id(2), add("a", -100));
        net.ask(id(2), add("c", 100));
        heal(&mut net, &["a", "b", "c"])
    };
    assert_eq!(balances(&[3], None), RIGHT);
    assert_eq!(balances(&[3, 3], None), RIGHT);
    assert_eq!(balances(&[3], Some(Mutation::NothingRewound)), WRONG);
}

#[test]
fn nor_if_its_primary_crashes() {
    let mut net = start(&[3]);
    silence(&mut net);
    transfer(&mut net);
    net.restart(id(1));
    net.run(2_500);
    assert_eq!(transfer_again(&mut net, 2), RIGHT);
}

#[test]
fn nor_if_another_datacenter_increments_its_counter() {
    let mut net = start(&[3, 3]);
    silence(&mut net);
    transfer(&mut net);
    assert_eq!(net.ask(id(4), add("b", 1)), Outcome::Integer(1));
    fail_over(&mut net);
    assert_eq!(transfer_again(&mut net, 2), ["0", "1", "100"]);
}

#[test]
fn a_failed_clear_of_a_whole_keyspace_takes_nothing() {
    let mut net = start(&[3]);
    silence(&mut net);
    let (shard, operation) =
        (net.shard_of("a"), api::ShardOperation::Clear { keyspaces: vec![cells::Keyspace(1)] });
    net.ask_later(id(1), call("", Operation::OnShard { shard, operation }));
    fail_over(&mut net);
    assert!(net.notices.iter().any(|(_, notice)| matches!(notice, Notice::Rewound { .. })));
    assert_eq!(heal(&mut net, &["a"]), ["100"]);
}

#[test]
fn a_failed_transfer_stays_away_if_the_follower_that_has_it_misses_the_election() {
    let balances = |mutation| {
        let mut net = start_five();
        net.mutate(mutation);
        split(&mut net, &[1, 2], &[3, 4, 5]);
        transfer(&mut net);
        fail_over(&mut net);
        transfer_again(&mut net, 3)
    };
    assert_eq!(balances(None), RIGHT);
    assert_eq!(balances(Some(Mutation::AppliedWhenHeld)), WRONG);
}

/// As in figure 8 of the paper on Raft: the owners that hold it take part in a still later
/// election.
#[test]
fn a_dropped_write_does_not_win_a_later_election() {
    let balances = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        silence(&mut net);
        transfer(&mut net);
        fail_over(&mut net);
        net.ask(id(2), add("a", -100));
        net.ask(id(2), add("c", 100));
        net.run(100);
        net.stop_dropping();
        split(&mut net, &[2], &[1, 3]);
        net.run(4_000);
        heal(&mut net, &["a", "b", "c"])
    };
    assert_eq!(balances(None), RIGHT);
    assert_eq!(balances(Some(Mutation::LongestTailWins)), WRONG);
}

/// Of the majority that has dropped it, only emptied owners take part in the next election.
#[test]
fn nor_through_an_owner_that_was_emptied_and_has_accepted_no_term_since() {
    let balances = |mutation| {
        let mut net = start_five();
        net.mutate(mutation);
        split(&mut net, &[1, 2], &[3, 4, 5]);
        transfer(&mut net);
        fail_over(&mut net);
        net.ask(id(3), add("a", -100));
        net.ask(id(3), add("c", 100));
        net.run(100);
        // Node 2 never hears of the second term. Node 1 does, and is a source for node 5.
        net.stop_dropping();
        net.isolate(id(2));
        net.run(1_000);
        net.tap = Some(Box::new(|_, to, it| {
            [id(1), id(5)].contains(&to) && matches!(it, Message::Proposal { .. })
        }));
        for emptied in [5, 1] {
            net.empty(id(emptied));
            net.run(4_000);
        }
        net.tap = None;
        split(&mut net, &[1, 2, 5], &[3, 4]);
        net.heal();
        net.run(6_000);
        heal(&mut net, &["a", "b", "c"])
    };
    assert_eq!(balances(None), RIGHT);
    assert_eq!(balances(Some(Mutation::TermNotBootstrapped)), WRONG);
}

/// Seed 1799102517087 of `small`. The primary has committed a write with node 3 alone, which never
/// learns that. It comes back empty, and node 3 takes no part in the next election.
#[test]
fn a_committed_write_survives_the_loss_of_its_primarys_disk() {
    let value = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        net.drop_between(id(1), id(2));
        net.tap = Some(Box::new(|from, _, it| {
            from == id(1) && matches!(it, Message::Proposal { .. }) && it.ops().next().is_none()
        }));
        assert_eq!(net.ask(id(1), add("a", 1)), Outcome::Integer(101));
        net.isolate(id(1));
        net.empty(id(1));
        net.tap =
            Some(Box::new(|from, _, it| from == id(3) && matches!(it, Message::Proposal { .. })));
        net.stop_dropping();
        net.heal();
        net.run(6_000);
        net.tap = None;
        heal(&mut net, &["a"]).remove(0)
    };
    assert_eq!([None, Some(Mutation::TailOfLostPrimaryUnreported)].map(value), ["101", "100"]);
}

/// Of the owners that elect, only node 2 has heard of the transfer, and it has lost the debit.
#[test]
fn a_follower_that_has_lost_a_shard_passes_on_no_half_of_a_transaction() {
    marks::check!(partial_tail_passed_over);
    let mut net = start_five();
    split(&mut net, &[1], &[3, 4, 5]);
    transfer(&mut net);
    net.run(20);
    net.isolate(id(1));
    net.tap = Some(Box::new(|_, _, it| matches!(it, Message::Proposal { .. })));
    net.restart_emptied(id(2), net.shard_of("a"));
    net.run(5_000);
    net.tap = None;
    net.isolate(id(5));
    net.run(5_000);
    let balances = heal(&mut net, &["a", "b"]);
    assert_eq!(balances.iter().map(|it| it.parse().unwrap_or(0)).sum::<i64>(), 100);
}

/// Seed 1799105366021 of `narrow`. The follower's old disk holds a proposal of a shard that it must
/// fetch first. Meanwhile its requests for another `Accept` are lost, and nobody writes any more.
#[test]
fn a_follower_that_has_left_a_shard_out_gets_its_proposals_decided() {
    marks::check!(follower_left_shard_out);
    let mut net = start(&[3]);
    net.ask_later(id(1), add("a", 1));
    while !net.nodes[&id(3)].has_undecided() {
        net.run(1);
    }
    let backup = net.backup(id(3));
    net.run(100);
    // No clock proves the proposal once its actor is retired.
    [1, 3].into_iter().for_each(|node| net.restart_as(id(node), 5));
    net.run(30_000);
    net.ask(id(1), add("a", 1));
    net.run(100);
    net.stalled_fetch = Some((id(3), net.shard_of("a")));
    net.starve(id(3), true);
    net.restore(id(3), backup);
    net.run(2_000);
    net.tap = Some(Box::new(|from, _, it| from == id(3) && matches!(it, Message::Held(_))));
    net.run(1_000);
    (net.tap, net.stalled_fetch) = (None, None);
    net.starve(id(3), false);
    net.run(30_000);
    assert!(!net.nodes[&id(3)].has_undecided());
}

/// Commits a write with node 3 alone, which is not told of that before the primary falls silent.
fn commit_and_fall_silent(net: &mut Net) {
    net.drop_between(id(1), id(2));
    assert_eq!(net.ask(id(1), add("b", 1)), Outcome::Integer(1));
    silence(net);
}

#[test]
fn the_next_primary_begins_with_a_write_that_one_follower_only_holds() {
    let read = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        commit_and_fall_silent(&mut net);
        net.run(2_500);
        net.ask(id(2), call("b", Operation::Get))
    };
    assert_eq!(read(None), Outcome::Value(b"1".into()));
    assert_eq!(read(Some(Mutation::TailNotInherited)), Outcome::Nothing);
}

#[test]
fn and_does_so_although_it_has_frozen_the_actor_of_that_write() {
    let mut net = start(&[3]);
    commit_and_fall_silent(&mut net);
    let shard = net.shard_of("b");
    let actor = net.config_mut(id(1)).actor();
    let sealing = Sealing::Freeze { actor, ballot: 1 };
    let freeze = Message::Sealing { shard: ShardId(shard), request: RequestId(0), sealing };
    receive(&mut net, id(2), freeze);
    net.run(2_500);
    assert_eq!(net.nodes[&id(2)].primary_of(net.instant(), shard), Some(id(2)));
    assert_eq!(net.ask(id(2), add("b", 1)), Outcome::Integer(2));
}

/// The follower could never apply the write, so it must not be committed on that follower's word.
#[test]
fn a_follower_holds_no_new_write_of_an_actor_that_it_has_frozen() {
    let write = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        net.drop_between(id(1), id(3));
        let shard = ShardId(net.shard_of("b"));
        let sealing = Sealing::Freeze { actor: net.config_mut(id(1)).actor(), ballot: 1 };
        receive(&mut net, id(2), Message::Sealing { shard, request: RequestId(0), sealing });
        net.ask(id(1), add("b", 1))
    };
    assert_ne!(write(None), Outcome::Integer(1));
    assert_eq!(write(Some(Mutation::HeldAfterFreeze)), Outcome::Integer(1));
}

#[test]
fn and_with_one_that_a_voter_has_applied() {
    let read = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        net.starve(id(2), true);
        assert_eq!(net.ask(id(1), add("b", 1)), Outcome::Integer(1));
        net.run(50);
        net.kill(id(1));
        net.tap = Some(Box::new(|from, _, it| from == id(3) && is_candidacy(it)));
        for step in 0..800 {
            net.starve(id(2), step < 400);
            net.run(10);
            if net.nodes[&id(2)].has_lease(0) {
                return net.ask(id(2), call("b", Operation::Get));
            }
        }
        panic!("node 2 is not elected");
    };
    assert_eq!(read(None), Outcome::Value(b"1".into()));
    assert_eq!(read(Some(Mutation::PrimaryNotCaughtUp)), Outcome::Nothing);
}

fn is_candidacy(message: &Message) -> bool {
    matches!(message, Message::Heartbeat(bytes) if bytes[0] == 0)
}

/// The second term has no proposal of the write, since its primary knows that it is committed.
#[test]
fn an_owner_accepts_a_term_only_with_all_that_was_committed_before() {
    let read = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        commit_and_fall_silent(&mut net);
        net.starve(id(2), true);
        net.stop_dropping();
        split(&mut net, &[3], &[1, 2]);
        net.tap = Some(Box::new(move |from, _, it| from == id(2) && is_candidacy(it)));
        net.restart_as(id(1), 2);
        net.run(8_000);
        net.tap = None;
        net.stop_dropping();
        net.kill(id(1));
        net.starve(id(2), false);
        net.run(8_000);
        net.ask(id(2), call("b", Operation::Get))
    };
    assert_eq!(read(None), Outcome::Value(b"1".into()));
    assert_eq!(read(Some(Mutation::AcceptedBeforeCatchingUp)), Outcome::Nothing);
}

/// Loses every `Accept`, so that elections end with the promises.
fn lose_accepts(net: &mut Net) {
    net.tap =
        Some(Box::new(|_, _, it| matches!(it, Message::Proposal { step, .. } if step[0] == 3)));
}

#[test]
fn an_owner_that_has_promised_holds_nothing_for_the_old_term() {
    let is_refused = |mutation, restarts: bool| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        silence(&mut net);
        let stalled = transfer(&mut net);
        lose_accepts(&mut net);
        let voter = loop {
            net.run(1);
            let is_promise =
                |it: &Message| matches!(it, Message::Proposal { step, .. } if step[0] == 1);
            if let Some((from, ..)) = net.in_flight().find(|(.., it)| is_promise(it)) {
                break *from;
            }
        };
        if restarts {
            net.restart(voter);
        }
        net.stop_dropping();
        receive(&mut net, voter, stalled[&voter].clone());
        !net.in_flight().any(|(from, _, it)| *from == voter && matches!(it, Message::Held(_)))
    };
    assert_eq!([false, true].map(|restarts| is_refused(None, restarts)), [true; 2]);
    assert!(!is_refused(Some(Mutation::OldTermHeld), false));
    assert!(!is_refused(Some(Mutation::PromiseForgotten), true));
}

#[test]
fn a_term_that_no_majority_has_accepted_answers_nothing() {
    let seen = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        silence(&mut net);
        transfer(&mut net);
        lose_accepts(&mut net);
        fail_over(&mut net);
        let seen = net.ask(id(2), add("a", 0));
        let is_led = [2, 3].iter().any(|at| net.nodes[&id(*at)].status().primaries.won > 0);
        assert_matches!(seen, Outcome::Failed(_));
        is_led
    };
    assert_eq!([None, Some(Mutation::OpenedAlone)].map(seen), [false, true]);
}

#[test]
fn a_former_primary_drops_what_the_next_term_begins_without() {
    let mut net = start(&[3]);
    silence(&mut net);
    transfer(&mut net);
    fail_over(&mut net);
    net.stop_dropping();
    net.run(1_000);
    assert!(!net.nodes[&id(1)].has_undecided());
}

/// Its own disk and one follower's are a majority only once both have the write.
#[test]
fn a_primary_counts_itself_once_its_log_is_flushed() {
    let is_answered = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        net.drop_between(id(1), id(2));
        net.nodes.get_mut(&id(1)).unwrap().store_mut().stall_flushes(true);
        let request = net.ask_later(id(1), add("b", 1));
        net.run(100);
        net.has_reply(request)
    };
    assert_eq!([None, Some(Mutation::CountedUnflushed)].map(is_answered), [false, true]);
}

#[test]
fn a_quorum_of_followers_shows_a_write_that_they_only_hold() {
    marks::check!(read_awaits_held_proposals);
    let read = |at| {
        let mut net = start(&[3]);
        commit_and_fall_silent(&mut net);
        net.ask(id(at), Call { read: Level::Quorum, ..near("b", Operation::Get) })
    };
    for at in [2, 3] {
        assert_eq!(read(at), Outcome::Value(b"1".into()), "at node {at}");
    }
}

#[test]
fn a_failed_transfer_does_not_leave_with_the_answer_to_a_read() {
    let answer = |mutation| {
        let mut net = start(&[3, 3]);
        net.mutate(mutation);
        silence(&mut net);
        transfer(&mut net);
        net.ask_later(id(4), Call { read: Level::All, ..call("b", Operation::Get) });
        let (sender, named) = std::sync::mpsc::channel();
        net.tap = Some(Box::new(move |from, _, message| {
            if let Message::OpsResponse { response: OpsResponse::Dots { dots, .. }, .. } = message {
                sender.send(from == id(1) && !dots.is_empty()).unwrap();
            }
            false
        }));
        net.run(200);
        named.try_iter().any(|has_named| has_named)
    };
    assert_eq!([None, Some(Mutation::ProposalsServed)].map(answer), [false, true]);
}

#[test]
fn overwritten_and_deleted_values_come_back_and_the_actor_is_retired() {
    let mut net = start(&[3]);
    let members = ["x", "y"].map(Into::into).into();
    net.ask(id(1), set("text", "old"));
    net.ask(id(1), call("set", Operation::SetAdd { members }));
    let actor =
        net.nodes[&id(1)].open_clocks().iter().find_map(|(_, it)| it.dots().next()).unwrap();
    silence(&mut net);
    for key in ["text", "text", "new"] {
        net.ask_later(id(1), set(key, "lost"));
    }
    for key in ["a", "set"] {
        net.ask_later(id(1), call(key, Operation::Delete));
    }
    fail_over(&mut net);
    assert_eq!(heal(&mut net, &["a", "text", "new"]), ["100", "old", "-"]);
    assert_eq!(net.ask(id(1), call("set", Operation::SetCount)), Outcome::Integer(2));
    let clocks: Vec<_> = net.nodes.values().flat_map(|node| node.open_clocks()).collect();
    assert!(clocks.iter().all(|(_, clock)| clock.get(actor.actor).is_none()), "{clocks:?}");
    assert!(net.nodes.values().all(|node| !node.has_undecided()));
}

#[test]
fn a_write_at_a_lower_level_needs_no_majority_but_shares_the_fate_of_the_proposals_before_it() {
    let values = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        silence(&mut net);
        let weak = |call| Call { write: Level::One, ..call };
        assert_eq!(net.ask(id(1), weak(add("c", 1))), Outcome::Integer(1));
        net.ask_later(id(1), add("a", -100));
        net.ask_later(id(1), weak(add("a", 1)));
        net.run(2_500);
        let is_answered =
            net.take_replies().iter().any(|(_, it, _)| !matches!(it, Outcome::Failed(_)));
        assert_eq!(
            net.ask(id(1), Call { order: CallOrder::Near, ..weak(add("d", 1)) }),
            Outcome::Integer(1)
        );
        (is_answered, heal(&mut net, &["a", "c", "d"]))
    };
    assert_eq!(values(None), (false, ["100", "1", "1"].map(String::from).into()));
    assert!(values(Some(Mutation::MergingWriteOvertakes)).0);
}

#[test]
fn a_call_that_changes_nothing_waits_for_the_proposals_on_its_key_only() {
    let answered = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        silence(&mut net);
        (0..2).for_each(|_| _ = net.ask_later(id(1), call("a", Operation::Delete)));
        for key in ["a", "other"] {
            net.ask_later(id(1), call(key, Operation::Get));
        }
        net.run(2_500);
        let replies = net.take_replies();
        assert_eq!(heal(&mut net, &["a"]), ["100"]);
        Vec::from_iter(replies.iter().map(|(_, it, _)| !matches!(it, Outcome::Failed(_))))
    };
    assert_eq!(answered(None), [false, false, false, true]);
    assert_eq!(answered(Some(Mutation::UnchangedAnsweredAtOnce)), [false, true, true, true]);
}

#[test]
fn a_running_transaction_is_aborted_when_its_primary_is_deposed() {
    let mut net = start(&[3]);
    silence(&mut net);
    let (command, mut out) = (begin(&mut net, &[add("a", -100)]), Outbox::default());
    net.nodes.get_mut(&id(1)).unwrap().suspend_transaction(RunTime::Long, &mut out);
    net.run(2_500);
    let now = net.instant();
    let credit = net.nodes.get_mut(&id(1)).unwrap().run_in_transaction(now, &add("b", 100));
    assert_eq!(credit, Outcome::Failed(CallError::NoPrimary));
    let out = finish(&mut net, command);
    net.take_outbox(id(1), out);
    fail_over(&mut net);
    assert_eq!(heal(&mut net, &["a", "b"]), ["100", "-"]);
}

#[test]
fn an_aborted_transaction_leaves_nothing_and_spares_the_proposals_before_it() {
    marks::check!(transaction_aborted);
    let values = |datacenters: &[u32]| {
        let mut net = start(datacenters);
        net.ask_later(id(1), add("a", 1));
        let (command, mut out) =
            (begin(&mut net, &[add("a", -100), add("b", 100)]), Outbox::default());
        net.nodes.get_mut(&id(1)).unwrap().abort_transaction(CallError::TimeLimit, &mut out);
        let out = finish(&mut net, command);
        net.take_outbox(id(1), out);
        net.ask(id(1), add("a", 1));
        heal(&mut net, &["a", "b"])
    };
    assert_eq!(values(&[1]), ["102", "-"]);
    assert_eq!(values(&[3, 3]), ["102", "-"]);
}

#[test]
fn a_transaction_that_meets_a_failed_disk_leaves_nothing() {
    marks::check!(transaction_met_failed_disk);
    let mut net = start(&[3]);
    let command = begin(&mut net, &[add("a", -100)]);
    let now = net.instant();
    let primary = net.nodes.get_mut(&id(1)).unwrap();
    primary.store_mut().fail_reads(true);
    let credited = primary.run_in_transaction(now, &add("b", 100));
    assert_matches!(credited, Outcome::Failed(CallError::Storage(_)));
    primary.store_mut().fail_reads(false);
    let out = finish(&mut net, command);
    net.take_outbox(id(1), out);
    net.run(100);
    net.kill(id(1));
    fail_over(&mut net);
    assert_eq!(net.ask(id(2), add("a", 0)), Outcome::Integer(100));
}

#[test]
fn a_new_link_brings_the_tail_again() {
    let mut net = start(&[3]);
    silence(&mut net);
    transfer(&mut net);
    net.stop_dropping();
    net.cut(id(1), id(2));
    net.heal();
    net.run(50);
    assert_matches!(net.take_replies()[..], [(_, Outcome::Value(_), _)]);
    assert_eq!(heal(&mut net, &["a", "b"]), ["0", "100"]);
}

#[test]
fn a_killed_script_is_not_run_again_at_the_next_primary() {
    let is_run_again = |is_killed| {
        let mut net = start(&[3]);
        net.ask_later(id(2), transaction());
        net.run(10);
        let (_, mut command) = net.commands.pop().unwrap();
        silence(&mut net);
        net.run(1_000);
        net.stop_dropping();
        command.is_killed = is_killed;
        let out = finish(&mut net, command);
        net.take_outbox(id(1), out);
        net.run(900);
        !net.commands.is_empty()
    };
    assert!(is_run_again(false));
    assert!(!is_run_again(true));
}

/// Seed 5006 of `ordeal`: the answer was stale, although the client's node had given up no order.
#[test]
fn a_deposed_primary_does_not_answer_a_forwarded_read_by_itself() {
    marks::check!(parked_call_lost_majority);
    let mut net = start(&[3]);
    net.ask_later(id(2), call("a", Operation::Get));
    let forward = net.take_in_flight(wire::Kind::Forward);
    silence(&mut net);
    while net.nodes[&id(1)].has_lease(0) {
        net.run(1);
    }
    net.event(id(1), Event::Received { from: id(2), message: forward });
    net.isolate(id(1));
    net.run(1_400);
    assert_eq!(net.nodes[&id(1)].primary_counts().unordered, 0);
}

/// Lets a write of node 2 reach the primary just after its lease has run out, so that it waits.
fn park_a_forwarded_write(net: &mut Net) {
    net.ask_later(id(2), add("a", 1));
    let message = net.take_in_flight(wire::Kind::Forward);
    silence(net);
    while net.nodes[&id(1)].has_lease(0) {
        net.run(1);
    }
    net.event(id(1), Event::Received { from: id(2), message });
}

#[test]
fn a_deposed_primary_does_not_pass_on_a_write_that_was_sent_again() {
    marks::check!(call_outlived_term);
    let mut net = start(&[3]);
    park_a_forwarded_write(&mut net);
    net.run(1_000);
    assert_eq!(net.take_replies()[0].1, Outcome::Integer(101));
    assert_eq!(heal(&mut net, &["a"]).remove(0), "101");
}

/// The proposals that follow from it are applied without it, until it is fetched.
#[test]
fn a_follower_that_cannot_read_a_committed_proposal_says_that_it_is_unordered() {
    marks::check!(committed_proposal_unreadable);
    let mut net = start(&[3]);
    let is_news = |it: &Message| it.ops().next().is_none() || it.kind() != wire::Kind::Proposal;
    net.tap = Some(Box::new(move |_, to, it| to == id(3) && is_news(it)));
    assert_eq!(net.ask(id(1), add("a", 1)), Outcome::Integer(101));
    net.run(20);
    let shard = net.shard_of("a");
    let (_, clock) = net.nodes[&id(1)].clocks().find(|(of, _)| *of == shard).unwrap();
    let dot = clock.lasts().next().unwrap();
    let store = net.nodes.get_mut(&id(3)).unwrap().store_mut();
    storage::Store::forget(store, shard, dot.actor.bits(), dot.counter).unwrap();
    net.tap = Some(Box::new(|_, to, it| to == id(3) && it.ops().next().is_some()));
    net.cut(id(1), id(3));
    net.rejoin(id(1), id(3));
    net.run(100);
    assert!(net.nodes[&id(3)].is_unordered());
}

#[test]
fn a_waiting_write_does_not_run_once_its_link_has_broken() {
    marks::check!(call_outlived_link);
    let mut net = start(&[3]);
    park_a_forwarded_write(&mut net);
    net.kill(id(2));
    net.stop_dropping();
    net.run(1_000);
    assert_eq!(net.ask(id(1), call("a", Operation::Get)), Outcome::Value("100".into()));
}

#[test]
fn status_says_what_calls_wait_for() {
    let reasons_at = |net: &Net, at| {
        let all = net.nodes[&id(at)].status().waiting.by_reason();
        Vec::from_iter(all.into_iter().filter(|(_, count)| *count > 0))
    };
    let mut net = start(&[3]);
    silence(&mut net);
    net.ask_later(id(1), add("a", 1));
    net.ask_later(id(2), add("a", 1));
    net.cut(id(1), id(3));
    net.ask_later(id(3), add("a", 1));
    let expected = [[("commit", 1)], [("forwarded", 1)], [("primary", 1)]];
    assert_eq!([1, 2, 3].map(|at| reasons_at(&net, at)), expected);
    heal(&mut net, &[]);
    assert!((1..=3).all(|at| reasons_at(&net, at).is_empty()));
}

#[test]
fn a_transactions_messages_leave_only_when_it_is_committed() {
    let published_count = |fault: fn(&mut Net)| {
        let mut net = start(&[3]);
        let command = begin(&mut net, &[add("a", -100)]);
        let kind = api::ChannelKind::Channel;
        let message = api::Publication { kind, channel: "paid".into(), payload: "100".into() };
        net.nodes.get_mut(&id(1)).unwrap().publish(vec![message]);
        fault(&mut net);
        let out = finish(&mut net, command);
        assert_eq!(out.publications, []);
        net.take_outbox(id(1), out);
        net.run(2_500);
        net.publications.len()
    };
    let abort = |net: &mut Net| {
        let primary = net.nodes.get_mut(&id(1)).unwrap();
        primary.abort_transaction(CallError::TimeLimit, &mut Outbox::default());
    };
    assert_eq!([|_: &mut Net| (), abort, silence].map(published_count), [1, 0, 0]);
}

#[test]
fn a_commit_in_one_shard_publishes_no_event_of_a_failed_write_in_another() {
    let mut net = Net::start_with(&[4], 1, |config| config.request_timeout_ms = 2_000);
    net.run(3_000);
    let keys = (0..100).map(|number| format!("k{number}"));
    let mut own = keys.filter(|key| net.nodes[&id(1)].has_lease(net.shard_of(key)));
    let lost = own.next().unwrap();
    let shard = net.shard_of(&lost);
    let written = own.find(|key| net.shard_of(key) != shard).unwrap();
    let now = net.instant();
    let listeners = api::Listeners { has_subscribers: true, has_readers: false };
    net.nodes.get_mut(&id(1)).unwrap().listen(now, listeners);
    net.tap = Some(Box::new(move |_, _, it| it.ops().any(|(of, _)| of.0 == shard)));
    net.ask_later(id(1), set(&lost, "1"));
    net.ask(id(1), set(&written, "2"));
    net.isolate(id(1));
    fail_over(&mut net);
    net.tap = None;
    assert_eq!(heal(&mut net, &[&lost, &written]), ["-", "2"]);
    assert_eq!(net.changes.iter().filter(|change| change.kind == api::ChangeKind::Set).count(), 1);
}

/// A process that resumes takes all that it reads at first for as old as its stall.
#[test]
fn a_forwarded_call_that_only_seems_late_is_sent_again() {
    let mut net = start(&[3]);
    net.ask_later(id(2), add("a", 1));
    let message = net.take_in_flight(wire::Kind::Forward);
    net.nodes.get_mut(&id(1)).unwrap().set_waited(3_000);
    net.event(id(1), Event::Received { from: id(2), message });
    net.run(200);
    assert_matches!(net.take_replies()[..], [(_, Outcome::Integer(101), _)]);
}

/// Seed 500031 of `small`: each waited for the reports of the others, and those for a primary.
#[test]
fn owners_that_are_all_restored_decide_the_proposals_on_their_disks() {
    marks::check!(bootstrapping_owner_may_stand);
    let mut net = start(&[3]);
    net.nodes.get_mut(&id(1)).unwrap().save_states().unwrap();
    net.ask_later(id(1), add("b", 1));
    net.tap = Some(Box::new(|_, _, it| matches!(it, Message::Held(_))));
    net.run(100);
    net.tap = None;
    for node in [1, 2, 3].map(id) {
        net.config_mut(node).is_old_copy = true;
        net.restart_as(node, net.incarnation_of(node) + 1);
    }
    net.run(10_000);
    assert_eq!(net.ask(id(2), add("b", 1)), Outcome::Integer(2));
}

#[test]
fn a_datacenter_that_never_decides_its_proposals_holds_up_no_bootstrap_in_another() {
    let mut net = start(&[3, 3]);
    silence(&mut net);
    transfer(&mut net);
    [2, 3].into_iter().for_each(|node| net.kill(id(node)));
    net.run(2_000);
    net.empty(id(5));
    net.run(10_000);
    assert!(net.nodes[&id(5)].serves(net.shard_of("a")));
}

/// Seed 1798836196045 of `narrow`. Node 3 is emptied, and gets the credit before the debit.
#[test]
fn an_owner_that_applies_half_of_a_held_transaction_says_that_it_is_unordered() {
    marks::check!(uneven_clocks_reported);
    let mut net = start(&[3]);
    let sent = transfer(&mut net);
    let dots = Vec::from_iter(sent[&id(2)].ops().map(|(shard, op)| (shard.0, op.dot)));
    net.tap = Some(Box::new(|_, to, it| {
        to == id(2) && matches!(it, Message::Proposal { step, .. } if step[0] != 1)
    }));
    net.starve(id(2), true);
    net.run(50);
    net.stalled_fetch = Some((id(3), net.shard_of("a")));
    net.empty(id(3));
    net.run(3_000);
    net.kill(id(1));
    let mut has_had_half = false;
    let is_honest = (0..5_000).all(|_| {
        net.run(1);
        let node = &net.nodes[&id(2)];
        let count = dots.iter().filter(|(shard, dot)| node.has_applied(*shard, *dot)).count();
        has_had_half |= count == 1;
        count != 1 || node.is_unordered()
    });
    assert!(has_had_half);
    assert!(is_honest);
}

/// Seed 1798836196525 of `small`. It learns of the commit from an `Accept`, which names no causes.
#[test]
fn so_does_one_that_holds_a_write_without_its_cause() {
    let is_unordered = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        let copy = net.backup(id(3));
        net.ask(id(1), add("a", 1));
        net.run(100);
        net.tap = Some(Box::new(|_, to, it| match it {
            Message::Proposal { step, .. } => to == id(3) && step[0] == 5,
            Message::Unit(_) | Message::Frame(_) | Message::OpsResponse { .. } => to == id(3),
            _ => false,
        }));
        net.config_mut(id(3)).is_old_copy = true;
        net.restore(id(3), copy);
        net.run(1_300);
        net.ask(id(1), add("b", 1));
        net.run(1_000);
        assert_eq!(net.nodes[&id(3)].status().element_count, 2);
        net.nodes[&id(3)].is_unordered()
    };
    assert_eq!([None, Some(Mutation::HeldWithoutCauses)].map(is_unordered), [true, false]);
}

/// Seed 1798836196566 of `small`: it was acknowledged by two followers, and the primary lacked it.
#[test]
fn a_write_that_has_waited_for_its_session_goes_to_the_primary_once_a_majority_is_back() {
    marks::check!(majority_back_before_write);
    let mut net = start(&[3]);
    let in_session = |call| Call { session: Some(api::SessionId(1)), ..call };
    net.starve(id(3), true);
    net.ask(id(3), in_session(set("k", "first")));
    net.isolate(id(3));
    net.starve(id(3), false);
    net.run(100);
    let request = net.ask_later(id(3), in_session(set("k", "second")));
    net.rejoin(id(2), id(3));
    while !net.has_reply(request) {
        net.run(1);
    }
    assert_matches!(net.take_replies()[..], [(_, Outcome::Done, _)]);
    assert_eq!(net.ask(id(1), call("k", Operation::Get)), Outcome::Value(b"second".into()));
}

#[test]
fn a_watch_notices_a_key_that_came_and_went_although_its_count_is_lost() {
    let fail_over = |net: &mut Net| net.isolate(id(1));
    let restart_all = |net: &mut Net| (1..=3).for_each(|node| net.restart(id(node)));
    let watch_others = |net: &mut Net| {
        for other in 0..9_000 {
            net.ask(id(1), call(&format!("{{k}}{other}"), Operation::Watch));
        }
    };
    let watch = |net: &mut Net| {
        let watch = call("k", Operation::Watch);
        let Outcome::Integer(version) = net.ask(id(2), watch.clone()) else { panic!("no mark") };
        let Call { keyspace, key, .. } = watch;
        let checks = vec![api::Check { keyspace, key: key.clone(), version }];
        let parts = vec![api::Part { keyspace, key, operation: Operation::Increment { by: 1 } }];
        call("k", Operation::Batch(api::Batch { checks, parts, idempotency_key: None }))
    };
    for lose_count in [fail_over, restart_all, watch_others] {
        let mut net = start(&[3]);
        let execution = watch(&mut net);
        net.ask(id(3), set("k", "7"));
        net.ask(id(3), call("k", Operation::Delete));
        lose_count(&mut net);
        net.run(3_000);
        // Somebody else's begins a new count.
        let next = watch(&mut net);
        assert_eq!(net.ask(id(2), execution), Outcome::Nothing);
        assert_eq!(net.ask(id(2), next), Outcome::Batch(vec![Outcome::Integer(1)]));
    }
}

/// Where the owners that a write needs are all of them, any one of them must show it.
#[test]
fn a_write_that_needs_every_owner_is_read_at_one_after_a_crash() {
    marks::check!(majority_is_both_owners);
    let is_read = |count, level| {
        let mut net = start(&[count]);
        let request = net.ask_later(id(1), Call { write: level, ..set("a", "new") });
        while !net.has_reply(request) {
            net.run(1);
        }
        net.kill(id(1));
        net.run(3_000);
        let read = net.look(id(2), Call { read: Level::One, ..call("a", Operation::Get) });
        read == Outcome::Value(b"new".into())
    };
    for (count, level) in [(2, Level::LocalQuorum), (2, Level::Quorum), (3, Level::All)] {
        assert!(is_read(count, level), "{level:?} of {count}");
    }
}

/// Seed 1798947362076 of `linearizable`.
#[test]
fn a_long_tail_is_committed_over_a_link_that_loses_some_messages() {
    let mut net = start(&[3]);
    net.isolate(id(3));
    let mut sent_count = 0;
    net.tap = Some(Box::new(move |_, _, message| {
        sent_count += u32::from(message.kind() == wire::Kind::Proposal);
        message.kind() == wire::Kind::Proposal && sent_count % 20 == 0
    }));
    for _ in 0..50 {
        net.ask_later(id(1), add("a", 1));
    }
    net.run(1_000);
    let replies = net.take_replies();
    let done = replies.iter().filter(|(_, outcome, _)| matches!(outcome, Outcome::Integer(_)));
    assert_eq!(done.count(), 50);
}

/// Reading and sending the tail takes longer than an opening usually may, and than the pause after
/// which a `Prepare` is repeated.
#[test]
fn a_large_tail_is_promised_once_and_inherited_at_the_first_attempt() {
    marks::check!(large_promise_not_repeated);
    let mut net = start(&[3]);
    let promises_count = Rc::new(Cell::new(0));
    let counted = Rc::clone(&promises_count);
    net.tap = Some(Box::new(move |_, _, message| {
        counted.update(|count| count + usize::from(node::SentPromise::of(message).is_some()));
        false
    }));
    net.mute(id(1));
    net.ask_later(id(1), set("large", &"v".repeat(2 << 20)));
    net.run(50);
    net.data_delay_ms = 200;
    net.kill(id(1));
    net.run(2_200);
    assert_eq!(net.nodes[&id(2)].primary_of(net.instant(), 0), Some(id(2)));
    assert_eq!(promises_count.get(), 1);
    assert_matches!(net.ask(id(2), call("large", Operation::Get)), Outcome::Value(_));
}
