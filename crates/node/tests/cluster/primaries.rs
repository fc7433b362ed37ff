//! What an application that was written for one Redis relies on, asked at all nodes at once: ids
//! come once, a lock has one holder, an element of a queue is handed out once, and a read shows
//! what was answered before it.

use std::collections::{BTreeMap, BTreeSet};

use api::streams::{NewId, ReadFrom, StreamId, StreamOperation, StreamOutcome, StreamReads};
use api::{
    Call, CallOrder, Lifetime, ListEnd, ListOperation, Operation, Outcome, PushRule, SetCondition,
};
use causality::{Millis, NodeId};
use node::{Event, Mutation, Outbox, RequestId};

use crate::net::{Net, call, id};

/// What a client asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    Id,
    Lock(u64),
    Pop,
    /// With the highest id that was answered when it was asked, by a node that is not cut off.
    Read(i64),
}

/// Clients at every node, each of which asks again once it is answered.
struct Race {
    net: Net,
    open: BTreeMap<RequestId, (NodeId, Asked, Millis)>,
    ids: BTreeSet<i64>,
    locks: BTreeSet<u64>,
    popped: BTreeSet<Vec<u8>>,
    answered: u64,
    failed: u64,
    longest_ms: u64,
    /// It reads what it has.
    cut_off: Option<NodeId>,
    /// Clients there only read: none of them waits for others.
    read_at: Option<NodeId>,
    violations: Vec<String>,
}

fn ordered(key: &str, operation: Operation) -> Call {
    Call { order: CallOrder::Primary, ..call(key, operation) }
}

fn push(values: impl Iterator<Item = u64>) -> Operation {
    let values = values.map(|value| value.to_string().into_bytes()).collect();
    Operation::List(ListOperation::Push { end: ListEnd::Back, values, rule: PushRule::Always })
}

impl Race {
    fn start(datacenters: &[u32], seed: u64) -> Self {
        let mut net = Net::start_with(datacenters, seed, |config| {
            config.coordination.has_primaries = true;
            config.request_timeout_ms = 2_000;
            // With five nodes, shards have three owners or five.
            config.replication = if seed.is_multiple_of(2) { 5 } else { 3 };
        });
        net.run(1_500);
        assert_eq!(net.ask(id(1), ordered("queue", push(0..9_000))), Outcome::Integer(9_000));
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
            _ if self.read_at == Some(node) => Asked::Read(highest),
            0 => Asked::Id,
            // All try the same locks at about the same time.
            1 => Asked::Lock(self.answered / 20),
            2 => Asked::Pop,
            _ => Asked::Read(highest),
        };
        let call = match asked {
            Asked::Id => ordered("ids", Operation::Increment { by: 1 }),
            Asked::Read(_) => ordered("ids", Operation::Get),
            Asked::Lock(number) => {
                let (value, lifetime) = (b"mine".to_vec(), Lifetime::Forever);
                let condition = SetCondition::IfAbsent;
                ordered(&format!("lock{number}"), Operation::Set { value, lifetime, condition })
            }
            Asked::Pop => {
                let pop = ListOperation::Pop { end: ListEnd::Front, limit: 1 };
                ordered("queue", Operation::List(pop))
            }
        };
        let request = self.net.ask_later(node, call);
        self.open.insert(request, (node, asked, self.net.now));
    }

    /// Lets time pass while four clients ask at each of some nodes.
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
                (Asked::Id, Outcome::Integer(number)) => self.ids.insert(*number),
                (Asked::Lock(number), Outcome::Done) => self.locks.insert(number),
                (Asked::Lock(_), Outcome::Nothing) => true,
                (Asked::Pop, Outcome::Values(values)) => {
                    values.iter().all(|value| self.popped.insert(value.clone()))
                }
                (Asked::Read(_), _) if self.cut_off == Some(node) => true,
                (Asked::Read(least), Outcome::Value(value)) => {
                    std::str::from_utf8(value).unwrap().parse::<i64>().unwrap() >= least
                }
                (Asked::Read(least), Outcome::Nothing) => least == 0,
                _ => panic!("{asked:?}: {outcome:?}"),
            };
            if !is_right {
                self.violations.push(format!("{:?}: {asked:?} {outcome:?}", self.net.now));
            }
        }
    }

    /// Three nodes, of which the first carries out what is asked about ids.
    fn with_primary_first(&self, count: u32) -> [NodeId; 3] {
        let shard = self.net.shard_of("ids");
        let mut known = self.net.nodes.values();
        let primary = known.find_map(|node| node.primary_of(self.net.instant(), shard));
        let first = primary.map_or(0, |node| node.0 - 1);
        [0, 1, 2].map(|step| id((first + step) % count + 1))
    }

    fn assert_right(&self) {
        assert!(self.violations.is_empty(), "{:#?}", self.violations);
        assert!(self.answered > 100, "{} answered, {} failed", self.answered, self.failed);
    }
}

#[test]
fn clients_at_three_nodes_are_served_as_by_one() {
    let mut race = Race::start(&[3], 1);
    race.run(&[1, 2, 3], 10_000);
    race.assert_right();
    assert_eq!(race.failed, 0);
    // Messages overtake each other here, and then owners have to be asked what they lack.
    assert!(race.longest_ms < 150, "{} ms", race.longest_ms);
}

/// What goes wrong while clients ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A process stands still.
    Frozen,
    /// A node is cut off from all others.
    CutOff,
    /// The link between two nodes is cut.
    Cut,
    /// All is lost between two nodes whose link seems whole.
    Silent,
    /// All is lost that a node says or is told, for less than the lease of a primary.
    Mute,
    /// The same between two nodes, and one that both can reach forgets which primary it followed.
    Forgotten,
    /// The links of a node break, and others take its process for gone.
    TakenForGone,
    /// A process ends and starts again, and is cut off soon.
    Restarted,
}

const FAULTS: [Fault; 8] = [
    Fault::Frozen,
    Fault::CutOff,
    Fault::Cut,
    Fault::Silent,
    Fault::Mute,
    Fault::Forgotten,
    Fault::TakenForGone,
    Fault::Restarted,
];

/// Some faults, one after the other, while clients ask everywhere and a part of what primaries
/// write is lost on its way.
fn storm(
    datacenters: &[u32],
    seed: u64,
    (faults, loss, mutation): (&[Fault], f64, Option<Mutation>),
) -> Race {
    let mut race = Race::start(datacenters, seed);
    race.net.mutate(mutation);
    race.net.lose_of_replication(loss);
    let count: u32 = datacenters.iter().sum();
    let all: Vec<u32> = (1..=count).collect();
    for _ in 0..6 {
        let span_ms = race.net.random(100..3_000);
        let first = u32::try_from(race.net.random(0..u64::from(count))).unwrap();
        let [one, other] = [0, 1].map(|step| id((first + step) % count + 1));
        let others = all.iter().map(|node| id(*node)).filter(|node| *node != one);
        let others: Vec<NodeId> = others.collect();
        let fault = faults[usize::try_from(race.net.random(0..faults.len() as u64)).unwrap()];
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
                race.net.speak_again();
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
            Fault::TakenForGone => {
                race.net.isolate(one);
                others.iter().for_each(|node| race.net.event(*node, Event::Gone(one)));
                race.net.heal();
                // Its reads may be as old as its lease.
                race.cut_off = Some(one);
                race.run(&all, 700);
                race.cut_off = None;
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
        race.net.speak_again();
        let span_ms = race.net.random(10..2_000);
        race.run(&all, span_ms);
        if !race.violations.is_empty() {
            break;
        }
    }
    race
}

#[test]
fn no_fault_gives_an_id_a_lock_or_an_element_twice() {
    for seed in 0..seeds() {
        let datacenters: &[u32] = if seed % 5 > 2 { &[5] } else { &[3] };
        let loss = [0.0, 0.1, 0.4][usize::try_from(seed % 3).unwrap()];
        let race = storm(datacenters, seed, (&FAULTS, loss, None));
        assert_eq!(race.violations, Vec::<String>::new(), "seed {seed}");
        race.assert_right();
    }
}

fn seeds() -> u64 {
    std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(20)
}

/// Each under the faults that show it.
#[test]
fn wrong_rules_of_primaries_are_noticed() {
    let rules: [(Mutation, &[Fault], f64); 4] = [
        (Mutation::TermsIgnored, &[Fault::TakenForGone], 0.0),
        (Mutation::PrimaryNotCaughtUp, &[Fault::Frozen, Fault::CutOff], 0.1),
        (Mutation::VotesForgotten, &[Fault::Forgotten], 0.0),
        (Mutation::LeaseTooLong, &[Fault::Mute], 0.0),
    ];
    for (mutation, faults, loss) in rules {
        let is_noticed =
            |seed: &u64| !storm(&[3], *seed, (faults, loss, Some(mutation))).violations.is_empty();
        assert!((0..40).any(|seed| is_noticed(&seed)), "{mutation:?}");
    }
}

/// A primary has written something that reached no peer, starts again and gives the next id, which
/// alone reaches the others. Then it is cut off. Returns what it and the next primary answer.
fn ids_around_a_restart(mutation: Option<Mutation>) -> [Outcome; 2] {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.coordination.has_primaries = true;
        config.request_timeout_ms = 2_000;
    });
    net.mutate(mutation);
    net.run(500);
    let next = || ordered("ids", Operation::Increment { by: 1 });
    net.lose_of_replication(1.0);
    net.ask_later(id(1), next());
    net.lose_of_replication(0.0);
    net.withheld = Some(id(1));
    net.restart_as(id(1), 2);
    let first = net.ask(id(1), next());
    net.isolate(id(1));
    [first, net.ask(id(2), next())]
}

#[test]
fn owners_count_once_they_have_what_the_primary_had_before() {
    let [first, next] = ids_around_a_restart(None);
    assert!(matches!(first, Outcome::Failed(_)), "{first:?}");
    assert_eq!(next, Outcome::Integer(2));
    let [first, next] = ids_around_a_restart(Some(Mutation::GapsCount));
    assert_eq!(first, next, "the wrong rule gives an id twice");
}

/// Three nodes of which the first is primary, and which do not compare clocks by themselves.
fn without_exchange() -> Net {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.coordination.has_primaries = true;
        config.exchange_interval_ms = 10_000_000;
    });
    net.run(3_000);
    net
}

#[test]
fn no_shard_is_handed_over_before_a_transaction_that_was_let_in_has_run() {
    let mut net = without_exchange();
    let (now, mut out) = (net.instant().plus(1), Outbox::default());
    let node = net.nodes.get_mut(&id(1)).unwrap();
    node.resign();
    let call =
        ordered("k", Operation::Atomic { command: Vec::new(), is_write: true, spans_all: true });
    node.handle(now, Event::Called { request: RequestId(1), call }, &mut out);
    assert_eq!(out.commands.len(), 1);
    assert_eq!(node.status().primaries.handed_over, 0);
}

#[test]
fn a_lost_fetch_does_not_keep_a_follower_busy() {
    let mut net = without_exchange();
    net.isolate(id(3));
    net.ask(id(1), ordered("k", Operation::Increment { by: 1 }));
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
fn hints_of_other_shards_commit_no_stream_entry() {
    let mut net = without_exchange();
    let key_in = |shard| {
        (0..1_000).map(|at| format!("k{at}")).find(|key| net.shard_of(key) == shard).unwrap()
    };
    let (counter, stream) = (key_in(1), key_in(2));
    let on_stream = |operation| ordered(&stream, Operation::Stream(Box::new(operation)));
    let fields = vec![b"f".to_vec(), b"v".to_vec()];
    let add = on_stream(StreamOperation::Add { id: NewId::Any, fields, trim: None, creates: true });
    net.starve(id(3), true);
    net.ask(id(1), add.clone());
    (0..20).for_each(|_| _ = net.ask(id(1), ordered(&counter, Operation::Increment { by: 1 })));
    net.starve(id(3), false);
    net.run(20_000);
    assert!(net.nodes[&id(1)].status().kept.hints.replayed > 20);

    net.lose_of_replication(1.0);
    net.ask_later(id(1), add);
    let from = ReadFrom::After(StreamId { millis: 0, sequence: 0 });
    let read = on_stream(StreamOperation::Read { from, limit: 10, reads: StreamReads::Complete });
    let Outcome::Stream(outcome) = net.ask(id(1), read) else { panic!("entries") };
    let StreamOutcome::Read { entries, .. } = *outcome else { panic!("entries") };
    assert_eq!(entries.len(), 1, "only the primary has the second one");
}
