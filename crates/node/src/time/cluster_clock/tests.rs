//! Nodes agree on the time although their clocks are wrong, jump or drift.

use fastrand::Rng;

use super::*;
use crate::time::Clocks;

const START: u64 = 1_700_000_000_000;
const HOUR_MS: i64 = 3_600_000;
const ROUND_MS: u64 = 1_000;

/// A node with a monotonic clock and a wall clock, both derived from true time.
struct Node {
    id: NodeId,
    clock: ClusterClock,
    /// The initial reading of the monotonic clock.
    base: u64,
    /// Positive if the monotonic clock is fast.
    drift_ppm: i64,
    wall_ahead_ms: i64,
    is_cut_off: bool,
}

struct Cluster {
    nodes: Vec<Node>,
    now: u64,
    rng: Rng,
}

impl Node {
    fn instant(&self, now: u64) -> Instant {
        let passed = signed(now - START);
        Instant(
            (self.base + now - START).saturating_add_signed(passed * self.drift_ppm / 1_000_000),
        )
    }

    fn wall(&self, now: u64) -> Millis {
        Millis(now.saturating_add_signed(self.wall_ahead_ms))
    }

    fn ahead_ms(&self, now: u64) -> i64 {
        signed(self.clock.time(self.instant(now)).0) - signed(now)
    }

    /// Starts the process, optionally with the time saved by an earlier one.
    fn start(&mut self, now: u64, kept: Option<SavedTime>, latest: Option<Millis>) {
        let clocks = Clocks { now: self.instant(now), wall: self.wall(now), kept };
        self.clock = ClusterClock::new(&clocks, latest, ROUND_MS, &Limits::USUAL);
    }
}

impl Cluster {
    fn new(seed: u64, walls_ahead_ms: &[i64]) -> Self {
        let mut rng = Rng::with_seed(seed);
        let node = |(number, ahead_ms): (u32, &i64)| {
            let clocks = Clocks::at(Millis(START));
            let mut node = Node {
                id: NodeId(number),
                clock: ClusterClock::new(&clocks, None, ROUND_MS, &Limits::USUAL),
                base: rng.u64(1..1 << 40),
                drift_ppm: rng.i64(-200..=200),
                wall_ahead_ms: *ahead_ms,
                is_cut_off: false,
            };
            node.start(START, None, None);
            node
        };
        let nodes = (1..).zip(walls_ahead_ms).map(node).collect();
        Self { nodes, now: START, rng }
    }

    /// Every node reads the clocks of its reachable peers and adjusts its own.
    fn round(&mut self) {
        for at in 0..self.nodes.len() {
            self.now += ROUND_MS / self.nodes.len() as u64;
            for other in (0..self.nodes.len()).filter(|other| *other != at) {
                self.read(at, other);
            }
            let (node, others) = (&self.nodes[at], self.nodes.iter().map(|node| node.id));
            let others: Vec<NodeId> = others.filter(|id| *id != node.id).collect();
            let (now, wall) = (node.instant(self.now), node.wall(self.now));
            self.nodes[at].clock.set_wall(now, wall);
            let clock = &mut self.nodes[at].clock;
            let (before, was_certain) = (clock.time(now), clock.is_certain());
            let is_stepped = clock.agree(now, &others, &others).is_some();
            assert!(clock.time(now) >= before || is_stepped || !was_certain, "a slew went back");
        }
    }

    fn rounds(&mut self, count: usize) {
        (0..count).for_each(|_| self.round());
    }

    fn read(&mut self, at: usize, other: usize) {
        if self.nodes[at].is_cut_off || self.nodes[other].is_cut_off {
            return;
        }
        // Network delay is asymmetric.
        let (there, back) = (self.rng.u64(0..10), self.rng.u64(0..10));
        let (node, peer) = (&self.nodes[at], &self.nodes[other]);
        let arrived = node.instant(self.now);
        let error_ms = (there + back) / 2;
        let read = signed(arrived.0) - signed(error_ms);
        let then = self.now - back;
        let time = signed(peer.clock.time(peer.instant(then)).0) - read;
        let wall = signed(peer.wall(then).0) - read;
        let reading = Reading { at: arrived, error_ms, time, wall, trust: peer.clock.trust() };
        let id = peer.id;
        self.nodes[at].clock.read(id, reading);
    }

    fn set_walls(&mut self, ahead_ms: i64) {
        self.nodes.iter_mut().for_each(|node| node.wall_ahead_ms = ahead_ms);
    }

    /// How far ahead of the true time each node is.
    fn ahead_ms(&self) -> Vec<i64> {
        self.nodes.iter().map(|node| node.ahead_ms(self.now)).collect()
    }

    fn check(&self, ahead_ms: i64, within_ms: i64) {
        let all = self.ahead_ms();
        let is_near = |ahead: &i64| (ahead - ahead_ms).abs() <= within_ms;
        assert!(all.iter().all(is_near), "{all:?} ms ahead, not {ahead_ms}");
    }

    fn are_certain(&self) -> Vec<bool> {
        self.nodes.iter().map(|node| node.clock.is_certain()).collect()
    }
}

#[test]
fn a_minority_of_wrong_clocks_does_not_shift_cluster_time() {
    for seed in 0..200 {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(3..=7);
        let wrong = rng.usize(0..=(count - 1) / 2);
        let wall = |at| match at < wrong {
            true => rng.i64(-24 * HOUR_MS..=24 * HOUR_MS),
            false => rng.i64(-100..=100),
        };
        let walls: Vec<i64> = (0..count).map(wall).collect();
        let mut cluster = Cluster::new(seed, &walls);
        cluster.rounds(3);
        cluster.check(0, 250);
        assert!(cluster.are_certain().iter().all(|is| *is), "seed {seed}: {walls:?}");
        // Any wall clock may jump later, and its node may then restart.
        for _ in 0..20 {
            let at = cluster.rng.usize(0..count);
            let ahead_ms = cluster.rng.i64(-HOUR_MS..=HOUR_MS);
            let before = std::mem::replace(&mut cluster.nodes[at].wall_ahead_ms, ahead_ms);
            if cluster.rng.bool() {
                let now = cluster.now;
                cluster.nodes[at].start(now, None, Some(Millis(now - 5_000)));
            }
            cluster.rounds(3);
            cluster.check(0, 250);
            cluster.nodes[at].wall_ahead_ms = before;
        }
    }
}

#[test]
fn a_temporary_jump_of_all_wall_clocks_barely_shifts_cluster_time() {
    let mut cluster = Cluster::new(1, &[0, 20, -30]);
    cluster.rounds(5);
    cluster.set_walls(HOUR_MS);
    cluster.rounds(60);
    cluster.check(0, 60_000 * CALENDAR_PERCENT / 100 + 100);
    let ahead = cluster.nodes[0].clock.calendar_ahead_ms();
    assert!((HOUR_MS - 1_000..=HOUR_MS).contains(&ahead), "calendar offset: {ahead}");
    cluster.set_walls(0);
    cluster.rounds(120);
    cluster.check(0, 50);
}

#[test]
fn a_wrong_initial_date_is_corrected_gradually() {
    let mut cluster = Cluster::new(2, &[HOUR_MS; 3]);
    cluster.rounds(5);
    cluster.check(HOUR_MS, 50);
    cluster.set_walls(0);
    cluster.rounds(100);
    cluster.check(HOUR_MS - 1_000, 200);
    assert_eq!(cluster.are_certain(), [true; 3]);
}

#[test]
fn after_a_full_outage_time_follows_wall_clocks_but_is_uncertain() {
    let mut cluster = Cluster::new(3, &[0; 3]);
    cluster.rounds(5);
    cluster.now += 60_000;
    let (now, kept) = (cluster.now, Millis(cluster.now - 60_000));
    cluster.set_walls(HOUR_MS);
    cluster.nodes.iter_mut().for_each(|node| node.start(now, None, Some(kept)));
    cluster.rounds(30);
    cluster.check(HOUR_MS, 50);
    assert_eq!(cluster.are_certain(), [false; 3], "the date must not be trusted yet");
    cluster.set_walls(0);
    cluster.rounds(3);
    cluster.check(0, 50);
    cluster.rounds(usize::try_from(Limits::USUAL.date_doubt_ms / ROUND_MS).unwrap());
    assert_eq!(cluster.are_certain(), [true; 3]);
}

#[test]
fn a_restart_does_not_confirm_a_doubted_date() {
    let mut cluster = Cluster::new(8, &[HOUR_MS; 3]);
    let latest = Some(Millis(cluster.now));
    cluster.nodes.iter_mut().for_each(|node| node.start(START, None, latest));
    cluster.rounds(5);
    let now = cluster.now;
    for node in &mut cluster.nodes {
        let kept = node.clock.take_unsaved();
        node.start(now, kept, latest);
    }
    cluster.rounds(5);
    assert_eq!(cluster.are_certain(), [false; 3], "nothing may be removed by this date yet");
    cluster.set_walls(0);
    cluster.rounds(3);
    cluster.check(0, 50);
}

#[test]
fn a_restarted_process_resumes_from_its_saved_time() {
    let mut cluster = Cluster::new(4, &[0; 3]);
    cluster.rounds(5);
    cluster.set_walls(HOUR_MS);
    let now = cluster.now;
    for node in &mut cluster.nodes {
        let kept = node.clock.take_unsaved();
        node.start(now, kept, Some(Millis(now)));
    }
    cluster.rounds(10);
    cluster.check(0, 200);
    assert_eq!(cluster.are_certain(), [true; 3]);
}

#[test]
fn without_a_majority_nodes_agree_on_an_uncertain_time() {
    let mut cluster = Cluster::new(5, &[5_000, 0]);
    cluster.rounds(3);
    cluster.check(0, 50);
    assert_eq!(cluster.are_certain(), [false; 2]);
    assert_eq!(cluster.nodes[0].clock.status().agreement, ClockAgreement::NoMajority);
    cluster.nodes[0].wall_ahead_ms = 0;
    cluster.nodes[0].start(cluster.now, None, None);
    cluster.rounds(3);
    assert_eq!(cluster.are_certain(), [true; 2]);
}

#[test]
fn a_node_started_alone_with_a_wrong_clock_adopts_the_majority_time() {
    let mut cluster = Cluster::new(6, &[0, 0, HOUR_MS]);
    cluster.nodes[2].is_cut_off = true;
    cluster.rounds(10);
    assert_eq!(cluster.are_certain(), [true, true, false]);
    cluster.nodes[2].is_cut_off = false;
    cluster.rounds(2);
    cluster.check(0, 50);
    // When isolated again, it keeps the agreed time.
    cluster.nodes[2].is_cut_off = true;
    cluster.rounds(600);
    cluster.check(0, 300);
    assert_eq!(cluster.are_certain(), [true; 3]);
}

/// Seed 1799121691198 of `wilder`. Half of the nodes have agreed on a wrong date by themselves.
#[test]
fn wall_clocks_decide_between_two_agreed_times() {
    for (count, wrong_ms) in [(2, -HOUR_MS), (2, HOUR_MS), (6, -HOUR_MS), (6, HOUR_MS)] {
        let mut cluster = Cluster::new(8, &vec![0; count]);
        cluster.rounds(5);
        let now = cluster.now;
        for node in &mut cluster.nodes[count / 2..] {
            let kept = SavedTime { ahead_ms: node.clock.time + wrong_ms, is_certain: true };
            node.start(now, Some(kept), None);
        }
        cluster.rounds(3);
        cluster.check(0, 50);
        assert_eq!(cluster.are_certain(), vec![true; count]);
    }
}

#[test]
fn a_monotonic_clock_jump_makes_time_uncertain() {
    let mut cluster = Cluster::new(7, &[0; 3]);
    cluster.rounds(5);
    let mut pauses = crate::context::pauses::Pauses::new(cluster.nodes[0].instant(cluster.now));
    cluster.nodes[0].base += 3_600_000;
    let now = cluster.nodes[0].instant(cluster.now);
    assert!(pauses.wake(now).unwrap().is_leap);
    cluster.nodes[0].clock.doubt(now);
    assert!(!cluster.nodes[0].clock.is_certain());
    cluster.rounds(2);
    cluster.check(0, 50);
    assert_eq!(cluster.are_certain(), [true; 3]);
}

/// The request takes no time, and the answer 400 ms. The peer is really 10 ms behind.
#[test]
fn a_starting_node_does_not_adopt_the_error_of_a_slow_link() {
    let clocks = Clocks::at(Millis(START));
    let mut clock = ClusterClock::new(&clocks, None, ROUND_MS, &Limits::USUAL);
    let seen = clock.time - 210;
    let trust = Trust::Agreed;
    clock.read(NodeId(2), Reading { at: clocks.now, error_ms: 200, time: seen, wall: seen, trust });
    let others = [NodeId(2), NodeId(3)];
    clock.agree(clocks.now, &others, &others);
    assert!(clock.is_certain());
    assert_eq!(clock.time(clocks.now), Millis(START - 10));
}

#[test]
fn the_time_of_a_majority_is_the_latest_that_it_has_reached() {
    let reached = |count, others: &[i64]| {
        let reading = |time: &i64| Reading {
            at: Instant(0),
            error_ms: 0,
            time: *time,
            wall: 0,
            trust: Trust::Own,
        };
        Voters { readings: others.iter().map(reading).collect(), count }.reached_by_majority(5_000)
    };
    assert_eq!(reached(3, &[1_000, 9_000]), Some(5_000));
    assert_eq!(reached(3, &[1_000]), Some(1_000));
    assert_eq!(reached(5, &[1_000, 9_000]), Some(1_000));
    assert_eq!(reached(5, &[9_000]), None);
}

/// No majority of these wall clocks agrees, so nothing replaces the date of the start.
#[test]
fn a_wrong_date_at_the_start_does_not_become_the_calendar() {
    let mut cluster = Cluster::new(1, &[0, 0, 0]);
    cluster.rounds(20);
    cluster.nodes[1].wall_ahead_ms = -HOUR_MS;
    cluster.nodes[2].wall_ahead_ms = HOUR_MS;
    cluster.nodes[2].start(cluster.now, None, None);
    cluster.rounds(20);
    assert!(cluster.nodes[2].ahead_ms(cluster.now).abs() < 1_000);
    assert!(cluster.nodes[2].clock.calendar_ahead_ms().abs() < 1_000);
}
