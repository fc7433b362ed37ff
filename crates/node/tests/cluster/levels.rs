//! Random calls at random levels under partitions, message loss, duplication and restarts. Each
//! reply must meet its level, and the final state must hold every acknowledged write.

use std::collections::{BTreeMap, BTreeSet};

use api::{Call, CallError, CallOrder, Level, Operation, Outcome};
use causality::NodeId;
use kit::Mutant;
use node::{Mutation, QuorumMode, RequestId};

use crate::net::{Net, call, id};

/// An attempt to add a member to the set.
#[derive(Clone, Debug)]
struct Insert {
    member: Vec<u8>,
    level: Level,
    asked: NodeId,
    was_healthy: bool,
}

/// A read of the set, and the members it must return.
#[derive(Clone, Debug)]
struct Read {
    expected: BTreeSet<Vec<u8>>,
}

#[derive(Clone, Debug)]
enum Action {
    Insert(Insert),
    Read(Read),
    Add { was_healthy: bool },
}

/// The configuration of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub datacenters: &'static [u32],
    pub quorum: QuorumMode,
    /// With `Near`, all owners coordinate, and their messages are also reordered.
    pub order: CallOrder,
    pub mutation: Option<Mutation>,
}

struct Sim {
    net: Net,
    plan: Plan,
    /// Open requests, with their node and action.
    open: BTreeMap<RequestId, (NodeId, Action)>,
    /// Members whose add was acknowledged.
    acked: BTreeSet<Vec<u8>>,
    /// The subset acknowledged by a majority of owners.
    acked_by_quorum: BTreeSet<Vec<u8>>,
    adds_acked: u64,
    adds_attempted: u64,
    is_healthy: bool,
    action_count: u64,
}

const SET: &str = "set";
const COUNTER: &str = "counter";

const LEVELS: [Level; 9] = [
    Level::Any,
    Level::One,
    Level::Two,
    Level::Three,
    Level::Quorum,
    Level::LocalOne,
    Level::LocalQuorum,
    Level::EachQuorum,
    Level::All,
];

/// Runs one seed; the error describes the violation.
pub fn run(seed: u64, plan: Plan) -> Result<(), String> {
    let net = Net::start_with(plan.datacenters, seed, |config| {
        config.coordination.quorum = plan.quorum;
        config.coordination.hint_ttl_ms = 3_000;
    });
    let mut sim = Sim {
        net,
        plan,
        open: BTreeMap::new(),
        acked: BTreeSet::new(),
        acked_by_quorum: BTreeSet::new(),
        adds_acked: 0,
        adds_attempted: 0,
        is_healthy: true,
        action_count: 0,
    };
    sim.net.mutate(plan.mutation);
    sim.net.repeat_messages(0.1);
    sim.net.reorders = plan.order == CallOrder::Near;
    for _ in 0..100 {
        sim.step()?;
    }
    sim.finish()
}

impl Sim {
    fn step(&mut self) -> Result<(), String> {
        let node = self.random_node();
        match self.net.random(0..40) {
            0 => self.inject_fault(|net| net.isolate(node)),
            1 => {
                let other = self.random_node();
                if node != other {
                    self.inject_fault(|net| net.cut(node, other));
                }
            }
            2 => self.inject_fault(|net| net.mute(node)),
            6 => self.inject_fault(|net| net.isolate_within_datacenter(node)),
            3 => {
                // A restart drops the node's open calls.
                self.open.retain(|_, (asked, _)| *asked != node);
                self.inject_fault(|net| net.restart(node));
            }
            4 | 5 => self.heal()?,
            7..=12 => self.read(node),
            13..=20 => self.add(node),
            _ => self.insert(node),
        }
        let pause = if self.net.random(0..8) == 0 { 700 } else { self.net.random(1..20) };
        self.pass(pause)
    }

    fn inject_fault(&mut self, make: impl FnOnce(&mut Net)) {
        make(&mut self.net);
        self.is_healthy = false;
    }

    fn heal(&mut self) -> Result<(), String> {
        self.net.heal();
        self.net.unmute_all();
        self.pass(12_000)?;
        self.is_healthy = true;
        Ok(())
    }

    fn random_node(&mut self) -> NodeId {
        let count = u64::from(self.plan.datacenters.iter().sum::<u32>());
        id(u32::try_from(self.net.random(0..count)).unwrap() + 1)
    }

    fn random_level(&mut self) -> Level {
        LEVELS[usize::try_from(self.net.random(0..LEVELS.len() as u64)).unwrap()]
    }

    fn ask(&mut self, node: NodeId, key: &str, level: Level, operation: Operation, action: Action) {
        let mut asked = call(key, operation);
        (asked.order, asked.read, asked.write) = (self.plan.order, level, level);
        let request = self.net.ask_later(node, asked);
        self.open.insert(request, (node, action));
    }

    fn insert(&mut self, node: NodeId) {
        self.action_count += 1;
        let member = self.action_count.to_string().into_bytes();
        let level = self.random_level();
        let insert =
            Insert { member: member.clone(), level, asked: node, was_healthy: self.is_healthy };
        let operation = Operation::SetAdd { members: vec![member] };
        self.ask(node, SET, level, operation, Action::Insert(insert));
    }

    fn add(&mut self, node: NodeId) {
        self.adds_attempted += 1;
        let level = self.random_level();
        let action = Action::Add { was_healthy: self.is_healthy };
        self.ask(node, COUNTER, level, Operation::Increment { by: 1 }, action);
    }

    fn read(&mut self, node: NodeId) {
        let expected = self.acked_by_quorum.clone();
        let action = Action::Read(Read { expected });
        self.ask(node, SET, Level::Quorum, Operation::SetMembers, action);
    }

    fn pass(&mut self, span_ms: u64) -> Result<(), String> {
        let end = self.net.now.plus(span_ms);
        while self.net.now < end {
            self.net.run(1);
            for (request, outcome, is_sloppy) in self.net.take_replies() {
                if let Some((_, action)) = self.open.remove(&request) {
                    self.answered(action, &outcome, is_sloppy)?;
                }
            }
        }
        Ok(())
    }

    fn answered(
        &mut self,
        action: Action,
        outcome: &Outcome,
        is_sloppy: bool,
    ) -> Result<(), String> {
        if let Outcome::Failed(error) = outcome {
            return self.failed(&action, error);
        }
        match action {
            Action::Add { .. } => self.adds_acked += 1,
            Action::Insert(insert) => {
                if !is_sloppy {
                    self.check_level(&insert)?;
                } else if self.plan.quorum == QuorumMode::Strict && insert.level != Level::Any {
                    return Err(format!("a fallback node took part in {insert:?}"));
                }
                let is_by_quorum = matches!(insert.level, Level::Quorum | Level::All);
                if is_by_quorum && !is_sloppy {
                    self.acked_by_quorum.insert(insert.member.clone());
                }
                self.acked.insert(insert.member);
            }
            Action::Read(read) => {
                let Outcome::Values(members) = outcome else {
                    return Err(format!("{outcome:?}"));
                };
                let shown: BTreeSet<Vec<u8>> = members.iter().cloned().collect();
                if self.plan.quorum == QuorumMode::Strict && !read.expected.is_subset(&shown) {
                    return Err("a quorum read does not see a quorum write".into());
                }
            }
        }
        Ok(())
    }

    /// Checks that a fault explains the failure.
    fn failed(&self, action: &Action, error: &CallError) -> Result<(), String> {
        let (was_healthy, level) = match action {
            Action::Insert(insert) => (insert.was_healthy, Some(insert.level)),
            Action::Add { was_healthy } => (*was_healthy, None),
            Action::Read(_) => (false, None),
        };
        let is_possible = level.is_some_and(|level| level != Level::Any);
        if was_healthy && self.is_healthy && is_possible && !matches!(error, CallError::Unanswered)
        {
            return Err(format!("refused without a fault: {action:?}: {error}"));
        }
        Ok(())
    }

    /// Checks that enough distinct owners have the member for the level.
    fn check_level(&mut self, insert: &Insert) -> Result<(), String> {
        let mut holders: BTreeMap<String, (usize, usize)> = BTreeMap::new();
        for owner in self.net.owners(SET) {
            let contains = Operation::SetContains { members: vec![insert.member.clone()] };
            let mut read = call(SET, contains);
            read.read = Level::One;
            // A majority of a primary's datacenter need only have logged the write.
            let is_majority = matches!(insert.level, Level::LocalQuorum | Level::Quorum);
            let has_it = is_majority && self.net.holds_member(owner, SET, &insert.member)
                || self.net.look(owner, read) == Outcome::Integers(vec![1]);
            let datacenter = self.net.datacenter_of(owner);
            let (held, count) = holders.entry(datacenter).or_default();
            *held += usize::from(has_it);
            *count += 1;
        }
        let held: usize = holders.values().map(|(held, _)| held).sum();
        let count: usize = holders.values().map(|(_, count)| count).sum();
        let local = holders[&self.net.datacenter_of(insert.asked)];
        let is_kept = match insert.level {
            Level::Any => true,
            Level::One => held >= 1,
            Level::Two => held >= 2,
            Level::Three => held >= 3,
            Level::Quorum => held > count / 2,
            Level::LocalOne => local.0 >= 1,
            Level::LocalQuorum => local.0 > local.1 / 2,
            Level::EachQuorum => holders.values().all(|(held, count)| *held > count / 2),
            Level::All => held == count,
        };
        if is_kept { Ok(()) } else { Err(format!("{insert:?} is kept by {holders:?}")) }
    }

    fn finish(mut self) -> Result<(), String> {
        self.heal()?;
        self.pass(20_000)?;
        if !self.open.is_empty() {
            return Err(format!("never answered: {:?}", self.open));
        }
        if !self.net.is_converged() {
            return Err("the owners differ".into());
        }
        let fallbacks: usize =
            self.net.nodes.values().map(|n| n.status().handoff.fallback_count).sum();
        if fallbacks > 0 || !self.net.fallback_actors().is_empty() {
            return Err(format!(
                "{fallbacks} fallbacks, fallback {:?}",
                self.net.fallback_actors()
            ));
        }
        for owner in self.net.owners(SET) {
            let members = self.net.look(owner, call(SET, Operation::SetMembers));
            let Outcome::Values(members) = members else { return Err(format!("{members:?}")) };
            let shown: BTreeSet<Vec<u8>> = members.into_iter().collect();
            if let Some(lost) = self.acked.difference(&shown).next() {
                return Err(format!(
                    "acknowledged member {:?} is lost",
                    String::from_utf8_lossy(lost)
                ));
            }
        }
        self.check_counter()
    }

    fn check_counter(&mut self) -> Result<(), String> {
        for owner in self.net.owners(COUNTER) {
            let sum = match self.net.look(owner, call(COUNTER, Operation::Get)) {
                Outcome::Value(digits) => String::from_utf8(digits).unwrap().parse().unwrap(),
                Outcome::Nothing => 0u64,
                other => return Err(format!("{other:?}")),
            };
            let (least, most) = (self.adds_acked, self.adds_attempted);
            if !(least..=most).contains(&sum) {
                return Err(format!("the counter is {sum}, not from {least} to {most}"));
            }
        }
        Ok(())
    }
}

const STRICT: Plan = Plan {
    datacenters: &[4],
    quorum: QuorumMode::Strict,
    order: CallOrder::Primary,
    mutation: None,
};
const SLOPPY: Plan = Plan { quorum: QuorumMode::Sloppy, ..STRICT };
const TWO: Plan = Plan { datacenters: &[4, 4], ..STRICT };

/// Each plan, in both orders.
fn plans() -> impl Iterator<Item = Plan> {
    [STRICT, SLOPPY, TWO]
        .into_iter()
        .flat_map(|plan| [plan, Plan { order: CallOrder::Near, ..plan }])
}

/// The number of seeds per plan.
fn seeds() -> u64 {
    std::env::var("STARLING_SEEDS").map_or(4, |text| text.parse().unwrap())
}

#[test]
fn every_reply_meets_its_consistency_level() {
    for plan in plans() {
        for seed in 0..seeds() {
            if let Err(broken) = run(seed, plan) {
                panic!("seed {seed} of {plan:?}: {broken}");
            }
        }
    }
}

/// The wrong rules that these runs catch.
pub fn mutants() -> impl Iterator<Item = Mutant> {
    let mutations = [
        Mutation::HintCountsAsOwner,
        Mutation::RepeatedAnswerCounts,
        Mutation::FallbacksCountAsOwners,
        Mutation::FallbacksForgotten,
        Mutation::FallbackNotSealed,
        Mutation::LastCopyHintExpires,
    ];
    mutations.into_iter().map(|mutation| {
        Mutant::new(format!("{mutation:?}"), mutation, |seed, mutation| {
            plans().try_for_each(|plan| run(seed, Plan { mutation, ..plan }))
        })
    })
}

/// What node 1, a primary, reads after node `writer` has written without reaching it.
fn read_at_a_primary_that_was_left_out(
    (datacenters, writer, order): (&[u32], u32, CallOrder),
    (write, read): (Level, Level),
) -> Outcome {
    let mut net = Net::start(datacenters, 1);
    net.run(10_000);
    let elsewhere = (datacenters[0] + 1..=datacenters.iter().sum()).chain([writer]);
    elsewhere.for_each(|node| net.drop_between(id(1), id(node)));
    // Nor does it pass the write on in time, as the subscriber.
    net.freeze(id(1));
    let add = call("k", Operation::SetAdd { members: vec![b"m".to_vec()] });
    assert_eq!(net.ask(id(writer), Call { write, order, ..add }), Outcome::Integer(1));
    let members = call("k", Operation::SetMembers);
    let request = net.ask_later(id(1), Call { read, ..members });
    net.thaw(id(1));
    net.run(400);
    let mut replies = net.take_replies().into_iter();
    replies.find(|(id, ..)| *id == request).expect("it is answered").1
}

#[test]
fn a_read_at_a_quorum_sees_a_write_that_only_the_primarys_followers_have() {
    for (world, levels) in [
        ((&[2, 1][..], 3, CallOrder::Primary), (Level::Quorum, Level::Quorum)),
        ((&[3, 1], 4, CallOrder::Primary), (Level::EachQuorum, Level::LocalQuorum)),
        ((&[3], 2, CallOrder::Near), (Level::Quorum, Level::Quorum)),
    ] {
        let read = read_at_a_primary_that_was_left_out(world, levels);
        assert_eq!(read, Outcome::Values(vec![b"m".to_vec()]), "{levels:?}");
    }
}
