//! The ledger against a naive model: every write with the set of owners that still lack it.

use std::collections::{BTreeMap, BTreeSet};

use causality::Incarnation;

use super::*;

const SHARDS: [u16; 2] = [3, 9];

fn me() -> Actor {
    Actor::new(NodeId(1), Incarnation(7))
}

fn owners(ids: &[u32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

/// The true state of one write request.
struct Write {
    shard: u16,
    minted: Minted,
    lacking: BTreeSet<NodeId>,
    is_answered: BTreeSet<NodeId>,
}

struct Model {
    ledger: Ledger,
    owners: Vec<NodeId>,
    writes: Vec<Write>,
    next: BTreeMap<u16, u64>,
    rng: fastrand::Rng,
    now: Micros,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            ledger: Ledger::default(),
            owners: owners(&[2, 3, 4]),
            writes: Vec::new(),
            next: BTreeMap::new(),
            rng: fastrand::Rng::with_seed(seed),
            now: Micros(1_000),
        }
    }

    fn write(&mut self) {
        let shard = SHARDS[self.rng.usize(0..2)];
        let next = self.next.entry(shard).or_insert(1);
        let count = self.rng.u64(1..4);
        let request = wire::RequestId(self.writes.len() as u64 + 1);
        let minted =
            Minted { request, last: *next + count - 1, count, at: self.now, is_resumed: false };
        *next += count;
        self.ledger.minted((shard, me()), self.owners.iter().copied(), minted);
        let lacking = self.owners.iter().copied().collect();
        self.writes.push(Write { shard, minted, lacking, is_answered: BTreeSet::new() });
    }

    /// A random owner applies a random write; the acknowledgement may be lost.
    fn apply(&mut self) {
        if self.writes.is_empty() {
            return;
        }
        let at = self.rng.usize(0..self.writes.len());
        let owner = self.owners[self.rng.usize(0..self.owners.len())];
        let is_acknowledged = self.rng.u8(0..3) > 0;
        let write = &mut self.writes[at];
        write.lacking.remove(&owner);
        if is_acknowledged && write.is_answered.insert(owner) {
            let request = write.minted.request;
            self.ledger.acknowledged(self.now, write.shard, request, owner);
        }
    }

    /// An owner reports its clock.
    fn report_clock(&mut self) {
        let owner = self.owners[self.rng.usize(0..self.owners.len())];
        let shard = SHARDS[self.rng.usize(0..2)];
        let mut clock = Clock::new();
        for write in self.writes.iter().filter(|write| write.shard == shard) {
            if !write.lacking.contains(&owner) {
                let counters = write.minted.last + 1 - write.minted.count..=write.minted.last;
                counters.for_each(|counter| {
                    clock.insert(causality::Dot::new(me(), counter));
                });
            }
        }
        self.ledger.covered(self.now, shard, owner, &clock);
    }

    fn change_owners(&mut self) {
        self.owners = owners([&[2, 3, 4][..], &[3, 5], &[2, 4, 5]][self.rng.usize(0..3)]);
        let everyone: BTreeSet<NodeId> = self.owners.iter().copied().collect();
        // Converged writes stay converged; the rest must also reach the new owners.
        for write in self.writes.iter_mut().filter(|write| !write.lacking.is_empty()) {
            let came = everyone.iter().filter(|owner| !write.is_answered.contains(owner));
            let lacking = came.filter(|owner| owner.0 == 5 || write.lacking.contains(owner));
            write.lacking = lacking.copied().collect();
        }
        for shard in SHARDS {
            self.ledger.change_owners(self.now, shard, &self.owners);
        }
    }

    /// Checks that convergence is never over-reported and that each write is counted once.
    fn check(&self) {
        let report = self.ledger.report(self.now, |_| None);
        let count = |write: &Write| write.minted.count;
        let minted: u64 = self.writes.iter().map(count).sum();
        let done = self.writes.iter().filter(|write| write.lacking.is_empty());
        let converged: u64 = done.map(count).sum();
        assert_eq!(report.minted, minted);
        assert!(report.converged <= converged, "{} of {converged}", report.converged);
        assert_eq!(report.everywhere.count(), report.converged);
        for peer in &report.peers {
            let lacking = self.writes.iter().filter(|write| write.lacking.contains(&peer.id));
            let least: u64 = lacking.map(count).sum();
            assert!(peer.writes_behind >= least, "{peer:?}: {least} are missing");
            assert_eq!(peer.writes_behind > 0, peer.behind_micros.is_some(), "{peer:?}");
        }
    }

    /// Every owner applies all writes and reports its clock.
    fn settle(&mut self) {
        self.writes.iter_mut().for_each(|write| write.lacking.clear());
        for _ in 0..200 {
            self.report_clock();
        }
        self.check();
        let report = self.ledger.report(self.now, |_| None);
        assert_eq!(report.open, 0);
        assert!(report.peers.iter().all(|peer| peer.writes_behind == 0), "{:?}", report.peers);
        assert!(self.ledger.open_shards().is_empty());
        assert_eq!(self.ledger.watched, 0);
    }
}

#[test]
fn convergence_is_reported_eventually_and_never_early() {
    for seed in 0..200 {
        let mut model = Model::new(seed);
        for _ in 0..300 {
            model.now.0 += model.rng.u64(0..500);
            match model.rng.u8(0..10) {
                0..=3 => model.write(),
                4..=8 => model.apply(),
                _ => model.report_clock(),
            }
            model.check();
        }
        model.settle();
    }
}

#[test]
fn open_writes_converge_after_owner_changes() {
    for seed in 0..50 {
        let mut model = Model::new(seed);
        for round in 0..200 {
            model.now.0 += 10;
            match model.rng.u8(0..10) {
                0..=4 => model.write(),
                _ => model.apply(),
            }
            if round % 40 == 39 {
                model.change_owners();
            }
            let report = model.ledger.report(model.now, |_| None);
            assert!(report.converged <= report.minted);
        }
        model.settle();
    }
}

#[test]
fn an_absent_owner_costs_bounded_memory_and_its_clock_closes_the_writes() {
    let mut model = Model::new(1);
    let (away, here) = (NodeId(4), owners(&[2, 3]));
    for _ in 0..40_000 {
        model.now.0 += 100;
        model.write();
        let at = model.writes.len() - 1;
        for owner in &here {
            let write = &mut model.writes[at];
            write.lacking.remove(owner);
            let request = write.minted.request;
            model.ledger.acknowledged(model.now, write.shard, request, *owner);
        }
    }
    assert!(model.ledger.watched <= 2 * 4_097, "{}", model.ledger.watched);
    let report = model.ledger.report(model.now, |_| None);
    let lag = report.peers.iter().find(|peer| peer.id == away).unwrap();
    assert_eq!(lag.writes_behind, report.minted);
    assert_eq!(lag.behind_micros, Some(model.now.since(Micros(1_100))));
    model.settle();
}

#[test]
fn merging_many_owner_sets_keeps_counts_exact() {
    let mut ledger = Ledger::default();
    let all: Vec<NodeId> = (2..10).map(NodeId).collect();
    let mut rng = fastrand::Rng::with_seed(1);
    for n in 1..=10_000 {
        let minted = Minted {
            request: wire::RequestId(n),
            last: n,
            count: 1,
            at: Micros(n),
            is_resumed: false,
        };
        ledger.minted((3, me()), all.iter().copied(), minted);
        for owner in all.iter().filter(|_| rng.bool()) {
            ledger.acknowledged(Micros(n), 3, wire::RequestId(n), *owner);
        }
    }
    let clock: Clock = (1..=10_000).map(|n| causality::Dot::new(me(), n)).collect();
    all.iter().for_each(|owner| ledger.covered(Micros(20_000), 3, *owner, &clock));
    let report = ledger.report(Micros(20_000), |_| None);
    assert_eq!((report.minted, report.converged), (10_000, 10_000));
    assert!(report.peers.iter().all(|peer| peer.writes_behind == 0), "{:?}", report.peers);
}

#[test]
fn writes_to_a_single_owner_converge_immediately() {
    let mut ledger = Ledger::default();
    let minted =
        Minted { request: wire::RequestId(1), last: 3, count: 3, at: Micros(5), is_resumed: false };
    ledger.minted((1, me()), std::iter::empty(), minted);
    let report = ledger.report(Micros(9), |_| None);
    assert_eq!((report.minted, report.converged, report.everywhere.max()), (3, 3, 0));
}

#[test]
fn latency_is_measured_from_minting_to_acknowledgement() {
    let mut ledger = Ledger::default();
    let minted = Minted {
        request: wire::RequestId(1),
        last: 1,
        count: 1,
        at: Micros(1_000),
        is_resumed: false,
    };
    ledger.minted((1, me()), owners(&[2, 3]).into_iter(), minted);
    ledger.acknowledged(Micros(1_004), 1, wire::RequestId(1), NodeId(2));
    ledger.level_met(Micros(1_004), 1, wire::RequestId(1));
    ledger.acknowledged(Micros(1_007), 1, wire::RequestId(1), NodeId(3));
    let report = ledger.report(Micros(1_010), |id| Some(format!("dc{}", id.0)));
    assert_eq!((report.answered.max(), report.everywhere.max()), (4, 7));
    assert_eq!(report.arrivals["dc2"].heard.max(), 4);
    assert_eq!(report.arrivals["dc3"].heard.max(), 7);
}
