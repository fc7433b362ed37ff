//! Clocks that are wrong, that are set, that run fast or slow: nodes agree all the same.

use fastrand::Rng;

use super::*;
use crate::time::Clocks;

const START: u64 = 1_700_000_000_000;
const HOUR_MS: i64 = 3_600_000;
const ROUND_MS: u64 = 1_000;

/// A node with its two clocks, as seen in true time.
struct Node {
    id: NodeId,
    clock: ClusterClock,
    /// What the monotonic clock showed at the start.
    base: u64,
    /// By how many millionths it is fast.
    drift_ppm: i64,
    wall_ahead_ms: i64,
    is_cut_off: bool,
}

struct World {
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

    /// Its process is started, perhaps where an earlier one has left off.
    fn start(&mut self, now: u64, kept: Option<SavedTime>, latest: Option<Millis>) {
        let clocks = Clocks { now: self.instant(now), wall: self.wall(now), kept };
        self.clock = ClusterClock::new(&clocks, latest, ROUND_MS);
    }
}

impl World {
    fn new(seed: u64, walls_ahead_ms: &[i64]) -> Self {
        let mut rng = Rng::with_seed(seed);
        let node = |(number, ahead_ms): (u32, &i64)| {
            let clocks = Clocks::at(Millis(START));
            let mut node = Node {
                id: NodeId(number),
                clock: ClusterClock::new(&clocks, None, ROUND_MS),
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

    /// Every node reads the clocks of all that it reaches, and compares them.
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
            self.nodes[at].clock.agree(now, &others);
        }
    }

    fn rounds(&mut self, count: usize) {
        (0..count).for_each(|_| self.round());
    }

    fn read(&mut self, at: usize, other: usize) {
        if self.nodes[at].is_cut_off || self.nodes[other].is_cut_off {
            return;
        }
        // There and back, not equally fast.
        let (there, back) = (self.rng.u64(0..10), self.rng.u64(0..10));
        let (node, told) = (&self.nodes[at], &self.nodes[other]);
        let arrived = node.instant(self.now);
        let error_ms = (there + back) / 2;
        let read = signed(arrived.0) - signed(error_ms);
        let then = self.now - back;
        let time = signed(told.clock.time(told.instant(then)).0) - read;
        let wall = signed(told.wall(then).0) - read;
        let reading = Reading { at: arrived, error_ms, time, wall, trust: told.clock.trust() };
        let id = told.id;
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
fn a_minority_of_wrong_clocks_moves_nobody() {
    for seed in 0..200 {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(3..=7);
        let wrong = rng.usize(0..=(count - 1) / 2);
        let wall = |at| match at < wrong {
            true => rng.i64(-24 * HOUR_MS..=24 * HOUR_MS),
            false => rng.i64(-100..=100),
        };
        let walls: Vec<i64> = (0..count).map(wall).collect();
        let mut world = World::new(seed, &walls);
        world.rounds(3);
        world.check(0, 250);
        assert!(world.are_certain().iter().all(|is| *is), "seed {seed}: {walls:?}");
        // Any clock may be set wrong later, and nodes may be started again by theirs.
        for _ in 0..20 {
            let at = world.rng.usize(0..count);
            let ahead_ms = world.rng.i64(-HOUR_MS..=HOUR_MS);
            let before = std::mem::replace(&mut world.nodes[at].wall_ahead_ms, ahead_ms);
            if world.rng.bool() {
                let now = world.now;
                world.nodes[at].start(now, None, Some(Millis(now - 5_000)));
            }
            world.rounds(3);
            world.check(0, 250);
            world.nodes[at].wall_ahead_ms = before;
        }
    }
}

#[test]
fn all_clocks_set_wrong_for_a_while_change_next_to_nothing() {
    let mut world = World::new(1, &[0, 20, -30]);
    world.rounds(5);
    world.set_walls(HOUR_MS);
    world.rounds(60);
    world.check(0, 60_000 * CALENDAR_PERCENT / 100 + 100);
    let ahead = world.nodes[0].clock.calendar_ahead_ms();
    assert!((HOUR_MS - 1_000..=HOUR_MS).contains(&ahead), "the date is known: {ahead}");
    world.set_walls(0);
    world.rounds(120);
    world.check(0, 50);
}

#[test]
fn a_cluster_that_began_with_a_wrong_date_goes_on_and_comes_back_slowly() {
    let mut world = World::new(2, &[HOUR_MS; 3]);
    world.rounds(5);
    world.check(HOUR_MS, 50);
    world.set_walls(0);
    world.rounds(100);
    world.check(HOUR_MS - 1_000, 200);
    assert_eq!(world.are_certain(), [true; 3]);
}

#[test]
fn after_all_machines_were_down_the_date_is_doubted_and_followed() {
    let mut world = World::new(3, &[0; 3]);
    world.rounds(5);
    world.now += 60_000;
    let (now, kept) = (world.now, Millis(world.now - 60_000));
    world.set_walls(HOUR_MS);
    world.nodes.iter_mut().for_each(|node| node.start(now, None, Some(kept)));
    world.rounds(30);
    world.check(HOUR_MS, 50);
    assert_eq!(world.are_certain(), [false; 3], "nothing goes by such a date");
    world.set_walls(0);
    world.rounds(3);
    world.check(0, 50);
    world.rounds(usize::try_from(DOUBT_MS / ROUND_MS).unwrap());
    assert_eq!(world.are_certain(), [true; 3]);
}

#[test]
fn a_process_goes_on_where_the_one_before_has_left_off() {
    let mut world = World::new(4, &[0; 3]);
    world.rounds(5);
    world.set_walls(HOUR_MS);
    let now = world.now;
    for node in &mut world.nodes {
        let kept = node.clock.keep_anew();
        node.start(now, kept, Some(Millis(now)));
    }
    world.rounds(10);
    world.check(0, 200);
    assert_eq!(world.are_certain(), [true; 3]);
}

#[test]
fn where_nobody_can_say_who_is_right_all_go_by_one_time_and_trust_it_not() {
    let mut world = World::new(5, &[5_000, 0]);
    world.rounds(3);
    world.check(0, 50);
    assert_eq!(world.are_certain(), [false; 2]);
    assert_eq!(world.nodes[0].clock.status().standing, ClockAgreement::NoMajority);
    world.nodes[0].wall_ahead_ms = 0;
    world.nodes[0].start(world.now, None, None);
    world.rounds(3);
    assert_eq!(world.are_certain(), [true; 2]);
}

#[test]
fn who_starts_alone_with_a_wrong_clock_is_moved_and_moves_nobody() {
    let mut world = World::new(6, &[0, 0, HOUR_MS]);
    world.nodes[2].is_cut_off = true;
    world.rounds(10);
    assert_eq!(world.are_certain(), [true, true, false]);
    world.nodes[2].is_cut_off = false;
    world.rounds(2);
    world.check(0, 50);
    // Cut off again, it has kept time since.
    world.nodes[2].is_cut_off = true;
    world.rounds(600);
    world.check(0, 300);
    assert_eq!(world.are_certain(), [true; 3]);
}

#[test]
fn a_monotonic_clock_that_leaps_is_not_relied_on() {
    let mut world = World::new(7, &[0; 3]);
    world.rounds(5);
    let due = world.nodes[0].instant(world.now);
    world.nodes[0].base += 3_600_000;
    let now = world.nodes[0].instant(world.now);
    world.nodes[0].clock.look(now, due);
    assert!(!world.nodes[0].clock.is_certain());
    world.rounds(2);
    world.check(0, 50);
    assert_eq!(world.are_certain(), [true; 3]);
}
