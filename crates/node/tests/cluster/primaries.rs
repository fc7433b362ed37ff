//! Single-Redis guarantees under concurrent clients on all nodes: ids are unique, a lock has one
//! holder, a queue element is popped once, and a read sees all earlier acknowledged writes.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use api::streams::{NewId, ReadFrom, StreamId, StreamOperation, StreamOutcome, StreamReads};
use api::{
    Call, Level, Lifetime, ListEnd, ListOperation, Operation, Outcome, PushRule, SetCondition,
};
use causality::{Millis, NodeId};
use node::{Config, Event, Mutation, Outbox, RequestId};
use wire::Kind;

use crate::commits::{silence, start};
use crate::net::{Net, call, id};

/// A client request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Id,
    Lock(u64),
    Pop,
    /// Holds the highest id acknowledged before the read began, or 0 on an isolated node.
    Read(i64),
}

/// Closed-loop clients on every node.
struct Race {
    net: Net,
    open: BTreeMap<RequestId, (NodeId, Request, Millis)>,
    ids: BTreeSet<i64>,
    locks: BTreeSet<u64>,
    popped: BTreeSet<Vec<u8>>,
    answered: u64,
    failed: u64,
    longest_ms: u64,
    /// An isolated node, which may serve stale reads.
    cut_off: Option<NodeId>,
    /// Clients of this node only read, so they never block on peers.
    read_at: Option<NodeId>,
    violations: Vec<String>,
}

fn push(values: impl Iterator<Item = u64>) -> Operation {
    let values = values.map(|value| value.to_string().into_bytes()).collect();
    Operation::List(ListOperation::Push { end: ListEnd::Back, values, rule: PushRule::Always })
}

impl Race {
    fn start(datacenters: &[u32], seed: u64) -> Self {
        let mut net = Net::start_with(datacenters, seed, |config| {
            config.request_timeout_ms = Config::REQUEST_TIMEOUT_MS;
            // With rarer exchanges a muted node takes itself for isolated, and serves stale reads.
            config.exchange_interval_ms = Config::EXCHANGE_INTERVAL_MS;
            // With five nodes, shards have three owners or five.
            config.replication = if seed.is_multiple_of(2) { 5 } else { 3 };
        });
        net.run(1_500);
        assert_eq!(net.ask(id(1), call("queue", push(0..9_000))), Outcome::Integer(9_000));
        Self {
            net,
            open: BTreeMap::new(),
            ids: BTreeSet::new(),
            locks: BTreeSet::new(),
            popped: BTreeSet::new(),
            answered: 0,
            failed: 0,
            longest_ms: 0,
            cut_off: None,
            read_at: None,
            violations: Vec::new(),
        }
    }

    fn ask(&mut self, node: NodeId) {
        let highest = self.ids.last().copied().filter(|_| self.cut_off != Some(node)).unwrap_or(0);
        let asked = match self.net.random(0..6) {
            _ if self.read_at == Some(node) => Request::Read(highest),
            0 => Request::Id,
            // All try the same locks at about the same time.
            1 => Request::Lock(self.answered / 20),
            2 => Request::Pop,
            _ => Request::Read(highest),
        };
        let call = match asked {
            Request::Id => call("ids", Operation::Increment { by: 1 }),
            Request::Read(_) => call("ids", Operation::Get),
            Request::Lock(number) => {
                let (value, lifetime) = (b"mine".to_vec(), Lifetime::Forever);
                let condition = SetCondition::IfAbsent;
                call(&format!("lock{number}"), Operation::Set { value, lifetime, condition })
            }
            Request::Pop => {
                let pop = ListOperation::Pop { end: ListEnd::Front, limit: 1 };
                call("queue", Operation::List(pop))
            }
        };
        let request = self.net.ask_later(node, call);
        self.open.insert(request, (node, asked, self.net.now));
    }

    /// Runs four clients on each of the given nodes.
    fn run(&mut self, nodes: &[u32], span_ms: u64) {
        let end = self.net.now.plus(span_ms);
        while self.net.now < end {
            for node in nodes.iter().map(|node| id(*node)) {
                let waiting = self.open.values().filter(|(at, ..)| *at == node).count();
                (waiting..4).for_each(|_| self.ask(node));
            }
            self.net.run(1);
            self.take();
        }
    }

    fn take(&mut self) {
        for (request, outcome, _) in self.net.take_replies() {
            let Some((node, asked, since)) = self.open.remove(&request) else { continue };
            self.longest_ms = self.longest_ms.max(self.net.now.0 - since.0);
            if matches!(outcome, Outcome::Failed(_)) {
                self.failed += 1;
                continue;
            }
            self.answered += 1;
            let is_right = match (asked, &outcome) {
                (Request::Id, Outcome::Integer(number)) => self.ids.insert(*number),
                (Request::Lock(number), Outcome::Done) => self.locks.insert(number),
                (Request::Lock(_), Outcome::Nothing) => true,
                (Request::Pop, Outcome::Values(values)) => {
                    values.iter().all(|value| self.popped.insert(value.clone()))
                }
                (Request::Read(_), _) if self.cut_off == Some(node) => true,
                (Request::Read(least), Outcome::Value(value)) => {
                    std::str::from_utf8(value).unwrap().parse::<i64>().unwrap() >= least
                }
                (Request::Read(least), Outcome::Nothing) => least == 0,
                _ => panic!("{asked:?}: {outcome:?}"),
            };
            if !is_right {
                self.violations
                    .push(format!("{:?}: {asked:?} {outcome:?} at {node:?}", self.net.now));
            }
        }
    }

    /// Three nodes, starting with the primary of the key `ids`.
    fn with_primary_first(&self, count: u32) -> [NodeId; 3] {
        let shard = self.net.shard_of("ids");
        let mut known = self.net.nodes.values();
        let primary = known.find_map(|node| node.primary_of(self.net.instant(), shard));
        let first = primary.map_or(0, |node| node.0 - 1);
        [0, 1, 2].map(|step| id((first + step) % count + 1))
    }

    fn assert_no_violations(&self) {
        assert!(self.violations.is_empty(), "{:#?}", self.violations);
        assert!(self.answered > 100, "{} answered, {} failed", self.answered, self.failed);
    }
}

#[test]
fn three_nodes_behave_like_one_server() {
    let mut race = Race::start(&[3], 1);
    race.run(&[1, 2, 3], 10_000);
    race.assert_no_violations();
    assert_eq!(race.failed, 0);
    assert!(race.longest_ms < 150, "{} ms", race.longest_ms);
}

/// A fault injected while clients run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A process is paused.
    Frozen,
    /// A node is cut off from all others.
    CutOff,
    /// The link between two nodes is cut.
    Cut,
    /// Messages between two nodes are dropped while their link stays up.
    Silent,
    /// All messages from and to a node are dropped, for less than a primary's lease.
    Mute,
    /// Messages between two nodes are dropped, and a third restarts and forgets its primary.
    Forgotten,
    /// A node's links break, and its peers wrongly conclude that its process has exited.
    PresumedDead,
    /// A node restarts and is isolated soon after.
    Restarted,
}

const FAULTS: [Fault; 8] = [
    Fault::Frozen,
    Fault::CutOff,
    Fault::Cut,
    Fault::Silent,
    Fault::Mute,
    Fault::Forgotten,
    Fault::PresumedDead,
    Fault::Restarted,
];

/// Injects a series of faults while clients run on all nodes and some replication is dropped.
fn run_with_faults(datacenters: &[u32], seed: u64, loss: f64) -> Race {
    let mut race = Race::start(datacenters, seed);
    race.net.drop_replication(loss);
    let count: u32 = datacenters.iter().sum();
    let all: Vec<u32> = (1..=count).collect();
    for _ in 0..6 {
        let span_ms = race.net.random(100..3_000);
        let first = u32::try_from(race.net.random(0..u64::from(count))).unwrap();
        let [one, other] = [0, 1].map(|step| id((first + step) % count + 1));
        let others = all.iter().map(|node| id(*node)).filter(|node| *node != one);
        let others: Vec<NodeId> = others.collect();
        let fault = FAULTS[usize::try_from(race.net.random(0..FAULTS.len() as u64)).unwrap()];
        match fault {
            Fault::Frozen => {
                race.net.freeze(one);
                race.run(&all, span_ms);
                race.net.thaw(one);
            }
            Fault::CutOff => {
                race.net.isolate(one);
                race.cut_off = Some(one);
            }
            Fault::Cut => race.net.cut(one, other),
            Fault::Silent => race.net.drop_between(one, other),
            Fault::Mute => {
                others.iter().for_each(|node| race.net.drop_between(one, *node));
                race.read_at = Some(one);
                race.run(&all, 1_400);
                race.read_at = None;
                race.net.stop_dropping();
            }
            Fault::Forgotten => {
                let [primary, other, third] = race.with_primary_first(count);
                race.net.drop_between(primary, other);
                race.read_at = Some(primary);
                race.run(&all, 1_300);
                race.net.restart(third);
                race.run(&all, 400);
                race.read_at = None;
            }
            Fault::PresumedDead => {
                race.net.isolate(one);
                others.iter().for_each(|node| race.net.event(*node, Event::Gone(one)));
                race.net.heal();
                race.run(&all, 700);
            }
            Fault::Restarted => {
                race.net.restart_as(one, race.net.incarnation_of(one) + 1);
                let span_ms = race.net.random(20..300);
                race.run(&all, span_ms);
                race.net.isolate(one);
                race.cut_off = Some(one);
            }
        }
        race.run(&all, span_ms);
        race.net.heal();
        race.cut_off = None;
        race.net.stop_dropping();
        let span_ms = race.net.random(10..2_000);
        race.run(&all, span_ms);
        if !race.violations.is_empty() {
            break;
        }
    }
    race
}

fn check_races(seeds: Range<u64>) {
    for seed in seeds {
        let datacenters: &[u32] = if seed % 5 > 2 { &[5] } else { &[3] };
        let loss = [0.0, 0.1, 0.4][usize::try_from(seed % 3).unwrap()];
        let race = run_with_faults(datacenters, seed, loss);
        assert_eq!(race.violations, Vec::<String>::new(), "seed {seed}");
        race.assert_no_violations();
    }
}

#[test]
fn no_fault_duplicates_an_id_a_lock_or_a_pop() {
    check_races(0..3);
}

#[test]
#[ignore = "runs in CI"]
fn no_fault_duplicates_an_id_a_lock_or_a_pop_in_more_seeds() {
    check_races(3..std::env::var("STARLING_SEEDS").map_or(20, |count| count.parse().unwrap()));
}

/// Whether two nodes have a lease at once within the next three seconds.
fn do_leases_overlap(net: &mut Net) -> bool {
    (0..3_000).any(|_| {
        net.run(1);
        net.nodes.values().filter(|node| node.has_lease(0)).count() > 1
    })
}

#[test]
fn a_lease_ends_before_a_silent_primary_is_replaced() {
    let overlap = |mutation| {
        let mut net = start(&[3]);
        net.mutate(mutation);
        net.run(1_000);
        silence(&mut net);
        do_leases_overlap(&mut net)
    };
    assert_eq!([None, Some(Mutation::LeaseTooLong)].map(overlap), [false, true]);
}

/// While node 2 waits for promises, it goes on claiming the shards that it had before.
#[test]
fn a_claim_of_other_shards_does_not_extend_the_lease_of_a_new_one() {
    let mut net = Net::start_with(&[3], 1, |config| config.coordination.spreads_primaries = true);
    net.run(5_000);
    let leased = |net: &Net| net.nodes[&id(2)].leased_shards(net.instant());
    let won_count = |net: &Net| net.nodes[&id(2)].primary_counts().won;
    let old_shards = leased(&net);
    let won_before = won_count(&net);
    net.data_delay_ms = 200;
    net.kill(id(1));
    assert!((0..10_000).any(|_| {
        net.run(1);
        won_count(&net) > won_before
    }));
    net.drop_between(id(2), id(3));
    let mut old_ms = 0;
    let mut new_ms = 0;
    for _ in 0..3_000 {
        net.run(1);
        old_ms += u32::from(leased(&net).iter().any(|shard| old_shards.contains(shard)));
        new_ms += u32::from(leased(&net).iter().any(|shard| !old_shards.contains(shard)));
    }
    assert!(new_ms < old_ms, "{new_ms} ms against {old_ms}");
}

/// Node 2 is standing for election when node 3, on which alone the lease rests, restarts.
#[test]
fn a_restarted_owner_does_not_vote_against_a_lease_that_it_has_confirmed() {
    let overlap = |mutation| {
        (1_300..1_500).step_by(50).any(|silent_ms| {
            let mut net = start(&[3]);
            net.mutate(mutation);
            net.drop_between(id(1), id(2));
            net.run(silent_ms);
            net.tap = Some(Box::new(|from, _, it| {
                from == id(1)
                    && matches!(it.kind(), Kind::Heartbeat | Kind::Primaries | Kind::Proposal)
            }));
            net.restart(id(3));
            do_leases_overlap(&mut net)
        })
    };
    assert_eq!([None, Some(Mutation::VotesForgotten)].map(overlap), [false, true]);
}

/// Seed 1798947362479 of `failover`. Two of five do not hear the primary, and one votes for the
/// other. It reports that term to a third, on which the lease rests.
#[test]
fn an_owner_that_hears_of_a_later_term_does_not_vote_against_a_lease() {
    let overlap = |mutation| {
        (1_300..1_500).step_by(50).any(|silent_ms| {
            let mut net = crate::commits::start_five();
            net.mutate(mutation);
            net.drop_between(id(1), id(4));
            net.drop_between(id(1), id(5));
            net.run(silent_ms);
            for voter in [id(4), id(5)] {
                net.cut(id(2), voter);
                net.rejoin(id(2), voter);
            }
            do_leases_overlap(&mut net)
        })
    };
    assert_eq!([None, Some(Mutation::HearsayEndsLease)].map(overlap), [false, true]);
}

#[test]
fn an_id_that_rests_on_a_write_from_before_a_restart_is_not_issued_again() {
    let mut net = Net::start_with(&[3], 1, |config| config.request_timeout_ms = 2_000);
    net.run(500);
    // Without a checkpoint, the restart would take the shard for lost.
    net.nodes.get_mut(&id(1)).unwrap().save_states().unwrap();
    let next = || call("ids", Operation::Increment { by: 1 });
    net.drop_replication(1.0);
    net.ask_later(id(1), next());
    net.drop_replication(0.0);
    net.withheld = Some(id(1));
    net.restart_as(id(1), 2);
    let first = net.ask(id(1), next());
    net.isolate(id(1));
    assert_eq!([first, net.ask(id(2), next())], [2, 3].map(Outcome::Integer));
}

/// Three nodes without a periodic exchange; the first is primary.
fn without_exchange() -> Net {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.exchange_interval_ms = 10_000_000;
    });
    net.run(3_000);
    net
}

/// A firewall rejects connections to the primary, which does not notice. Returns what it answers to
/// a read after another node has acknowledged a write.
fn read_behind_a_firewall(mutation: Option<Mutation>) -> Outcome {
    let mut net = Net::start_with(&[3], 1, |config| config.request_timeout_ms = 2_000);
    net.mutate(mutation);
    net.run(3_000);
    let next = || call("ids", Operation::Increment { by: 1 });
    assert_eq!(net.ask(id(1), next()), Outcome::Integer(1));
    for other in [id(2), id(3)] {
        net.drop_between(id(1), other);
        net.event(other, Event::Gone(id(1)));
    }
    assert_eq!(net.ask(id(2), next()), Outcome::Integer(2));
    let read = net.ask_later(id(1), call("ids", Operation::Get));
    net.stop_dropping();
    net.run(1_000);
    net.take_replies().into_iter().find(|(request, ..)| *request == read).unwrap().1
}

#[test]
fn a_primary_that_only_seems_dead_is_not_replaced_within_its_lease() {
    assert_eq!(read_behind_a_firewall(None), Outcome::Value(b"2".to_vec()));
    let stale = read_behind_a_firewall(Some(Mutation::RefusalEndsLease));
    assert_eq!(stale, Outcome::Value(b"1".to_vec()));
}

/// A busy primary hears no owner and is replaced. Then it reaches a voter that has restarted, and
/// not the successor. Returns what it reads of the successor's write.
fn read_after_a_forgotten_vote() -> Outcome {
    let mut net = Net::start_with(&[3], 1, |config| {
        (config.request_timeout_ms, config.exchange_interval_ms) = (2_000, 10_000_000);
    });
    net.run(3_000);
    let run_busy = |net: &mut Net| {
        for _ in 0..15 {
            let now = net.instant();
            net.nodes.get_mut(&id(1)).unwrap().note_busy(now);
            net.run(100);
        }
    };
    [2, 3].into_iter().for_each(|other| net.drop_between(id(1), id(other)));
    run_busy(&mut net);
    assert_eq!(net.ask(id(2), call("ids", Operation::Increment { by: 1 })), Outcome::Integer(1));
    net.run(100);
    net.kill(id(2));
    net.stop_dropping();
    // Heartbeats overtake the voter's refusal of the old term.
    net.tap = Some(Box::new(|from, _, message| from == id(3) && message.kind() == Kind::Proposal));
    net.starve(id(1), true);
    net.restart(id(3));
    run_busy(&mut net);
    let now = net.instant();
    let is_primary = net.nodes[&id(1)].primary_of(now, 0) == Some(id(1));
    if is_primary { net.ask(id(1), call("ids", Operation::Get)) } else { Outcome::Done }
}

#[test]
fn a_busy_primary_steps_down_when_a_voter_may_have_restarted() {
    marks::check!(tenure_ended_by_new_link);
    assert_ne!(read_after_a_forgotten_vote(), Outcome::Nothing);
}

/// A rolling restart moves the primary to a node, and stops that node at once.
#[test]
fn a_stopping_primary_does_not_get_its_shards_back() {
    marks::check!(takeover_request_withdrawn);
    let mut net = without_exchange();
    for _ in 0..20 {
        let now = net.instant();
        net.nodes.get_mut(&id(2)).unwrap().take_over(now);
        net.run(20);
    }
    assert_eq!(net.nodes[&id(2)].primary_of(net.instant(), 0), Some(id(2)));
    net.nodes.get_mut(&id(2)).unwrap().resign();
    let handed_over = |net: &Net| net.nodes[&id(1)].status().primaries.handed_over;
    let before = handed_over(&net);
    net.run(2_000);
    let has_stayed = handed_over(&net) == before;
    assert!(has_stayed);
    assert_eq!(net.nodes[&id(3)].primary_of(net.instant(), 0), Some(id(1)));
}

#[test]
fn handover_waits_for_an_admitted_transaction() {
    let mut net = without_exchange();
    let (now, mut out) = (net.instant().plus(1), Outbox::default());
    let node = net.nodes.get_mut(&id(1)).unwrap();
    node.resign();
    let call = call(
        "k",
        Operation::Atomic {
            keyspaces: api::Keyspaces::of(cells::Keyspace(1)),
            command: Vec::new(),
            is_write: true,
            spans_all: true,
            needs_room: false,
            reads: api::Reads::Shard,
        },
    );
    node.handle(now, Event::Called { request: RequestId(1), call }, &mut out);
    assert_eq!(out.commands.len(), 1);
    assert_eq!(node.status().primaries.handed_over, 0);
}

#[test]
fn a_lost_fetch_does_not_keep_a_follower_busy() {
    let mut net = without_exchange();
    net.isolate(id(3));
    net.ask(id(1), call("k", Operation::Increment { by: 1 }));
    net.withheld = Some(id(1));
    net.heal();
    net.run(1_000);
    net.withheld = None;
    net.run(10_000);
    let pauses = (0..100).map(|_| {
        net.run(7);
        net.nodes[&id(3)].next_deadline().unwrap().since(net.instant())
    });
    assert!(pauses.max().unwrap() > 50);
}

#[test]
fn a_complete_read_is_given_no_entry_that_only_the_primary_has() {
    let mut net = without_exchange();
    let on_stream = |operation| call("stream", Operation::Stream(Box::new(operation)));
    let fields = vec![b"f".to_vec(), b"v".to_vec()];
    let add = on_stream(StreamOperation::Add { id: NewId::Any, fields, trim: None, creates: true });
    net.ask(id(1), add.clone());
    net.ask(id(1), Call { write: Level::One, ..add });
    let from = ReadFrom::After(StreamId { millis: 0, sequence: 0 });
    let read = on_stream(StreamOperation::Read { from, limit: 10, reads: StreamReads::Complete });
    let Outcome::Stream(outcome) = net.ask(id(1), read) else { panic!("entries") };
    let StreamOutcome::Read { entries, fences, .. } = *outcome else { panic!("entries") };
    assert!(entries.len() == 1 && fences.is_some(), "the second needs a fence");
}

#[test]
fn a_new_incarnation_does_not_hide_a_gap_from_followers() {
    let mut net = without_exchange();
    let add = |key| call(key, Operation::Increment { by: 1 });
    net.mute(id(2));
    net.mute(id(3));
    net.ask_later(id(1), add("{k}first"));
    net.run(30);
    net.unmute_all();
    net.nodes.get_mut(&id(1)).unwrap().advance_incarnation();
    assert_eq!(net.ask(id(1), add("{k}second")), Outcome::Integer(1));
    net.kill(id(1));
    net.run(5_000);
    let first = net.ask(id(2), call("{k}first", Operation::Get));
    assert_eq!(first, Outcome::Value(b"1".to_vec()), "the later write was acknowledged");
}

/// A node resumes from a pause during which a peer issued an id, and the only other live node knows
/// no primary. Returns that id and the reply to the same operation, right after the resume.
fn ids_around_a_pause(operation: &Operation) -> [Outcome; 2] {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.request_timeout_ms = 2_000;
    });
    net.run(3_000);
    let next = || call("ids", operation.clone());
    net.freeze(id(1));
    [2, 3].into_iter().for_each(|other| net.drop_between(id(1), id(other)));
    net.run(2_000);
    let missed = net.ask(id(2), next());
    net.kill(id(2));
    net.run(2_000);
    net.stop_dropping();
    net.thaw(id(1));
    [missed, net.ask(id(1), next())]
}

#[test]
fn a_node_that_wakes_from_a_pause_issues_no_id_without_a_primary() {
    // A push reads no value, but replies with the length of the list.
    for operation in [Operation::Increment { by: 1 }, push(0..1)] {
        assert_eq!(ids_around_a_pause(&operation), [1, 2].map(Outcome::Integer));
    }
}

/// The primary's replica of one shard is corrupt, and its rebuild takes long.
#[test]
#[ignore = "runs in CI"]
fn a_primary_with_a_damaged_shard_hands_over() {
    let mut race = Race::start(&[3], 1);
    let shard = race.net.shard_of("ids");
    let primaries = |net: &Net| -> BTreeSet<_> {
        let node = &net.nodes[&id(3)];
        (0..16).map(|shard| node.primary_of(net.instant(), shard)).collect()
    };
    race.net.ask(id(1), call("{ids}corrupt", Operation::Increment { by: 1 }));
    race.net.ask(id(1), call("queue", push(9_000..40_000)));
    race.net.run(15_000);
    let node = race.net.nodes.get_mut(&id(1)).unwrap();
    let row = node.live_versions(shard).pop().unwrap();
    node.garble(shard, &row);
    race.net.stalled_fetch = Some((id(1), shard));
    let read = race.net.ask(id(1), call("{ids}corrupt", Operation::Get));
    assert_matches!(read, Outcome::Failed(_));

    race.run(&[1, 2, 3], 8_000);
    assert!(!race.net.nodes[&id(1)].serves(shard));
    race.assert_no_violations();
    assert_eq!(race.failed, 0);
    // Transactions need one primary for all shards.
    assert_eq!(primaries(&race.net), [Some(id(2))].into());
    assert_eq!(race.net.nodes[&id(2)].status().primaries.handed_over, 0);

    race.net.stalled_fetch = None;
    race.run(&[1, 2, 3], 25_000);
    assert!(race.net.nodes[&id(1)].serves(shard));
    race.assert_no_violations();
    assert_eq!(race.failed, 0);
    assert_eq!(primaries(&race.net), [Some(id(2))].into(), "a healthy primary of all stays");
}

/// A cluster is founded long after its nodes have started, so all of them stand at once.
#[test]
fn the_winner_of_a_tie_is_not_deposed_by_the_voters_of_its_rival() {
    marks::check!(rival_outbid);
    let is_deposed = |seed: u64| {
        let is_sharded = seed.is_multiple_of(2);
        let mut net = Net::found(&[3], seed, |it| it.coordination.spreads_primaries = is_sharded);
        (1..=3).for_each(|node| net.isolate(id(node)));
        net.run(3_000);
        net.heal();
        net.run(2_000);
        let said = |text| net.notices.iter().any(|(_, notice)| notice.to_string().contains(text));
        assert!(said("elected primary"), "seed {seed}");
        said("has a later term")
    };
    assert_eq!((0..100).find(|seed| is_deposed(*seed)), None);
}

#[test]
fn a_primary_is_elected_and_stays_although_data_takes_long() {
    marks::check!(tenure_prolonged);
    let mut net = start(&[3]);
    net.data_delay_ms = 700;
    net.kill(id(1));
    net.run(30_000);
    net.notices.clear();
    net.run(20_000);
    let count = net.notices.iter().filter(|(_, it)| it.to_string().contains("elected")).count();
    net.data_delay_ms = 0;
    net.run(1_000);
    let write = call("k", Operation::Increment { by: 1 });
    assert_eq!(net.ask(id(2), write), Outcome::Integer(1));
    assert_eq!(count, 0);
}

/// Seed 1799040587444 of `narrow`. Each attempt may take twice as long as the last, so one that is
/// never begun leaves the datacenter without a primary for many seconds.
#[test]
fn a_winner_whose_opening_has_timed_out_opens_its_next_term_at_once() {
    marks::check!(unopened_term_replaced);
    let is_elected_soon = |lossy_ms: u64| {
        let mut net = start(&[3]);
        net.tap = Some(Box::new(|_, _, message| message.kind() == Kind::Held));
        net.kill(id(1));
        net.run(lossy_ms);
        assert!(!net.nodes.values().any(|node| node.has_lease(0)));
        net.tap = None;
        net.run(500);
        net.nodes.values().any(|node| node.has_lease(0))
    };
    let mut spans = (3_000..15_000).step_by(1_000);
    assert_eq!(spans.find(|span| !is_elected_soon(*span)), None);
}
