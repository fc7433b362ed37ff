//! Placement: how evenly shards are spread, and how many move on a membership change.

use std::collections::BTreeMap;

use causality::{Incarnation, NodeId};
use placement::{Member, MemberState, Placement, Plan, ShardCount, View, Weight};

use crate::Size;
use crate::section::{Row, Section, number, whole};

const SEED: u64 = 53;
const COPIES: u8 = 3;
/// The limit on a member's shard count, as a multiple of the mean of its datacenter.
const BOUND: f64 = 1.12;

/// A cluster to place shards on.
#[derive(Clone, Copy)]
struct Case {
    nodes: usize,
    datacenters: usize,
    /// The percentage of each datacenter's nodes in each rack.
    racks: &'static [usize],
    shards: u32,
}

const EVEN: &[usize] = &[25, 25, 25, 25];
const UNEVEN: &[usize] = &[10, 25, 32, 33];
const ONE: &[usize] = &[100];

const FULL: &[Case] = &[
    Case { nodes: 3, datacenters: 1, racks: ONE, shards: 1_024 },
    Case { nodes: 12, datacenters: 1, racks: EVEN, shards: 1_024 },
    Case { nodes: 30, datacenters: 3, racks: ONE, shards: 1_024 },
    Case { nodes: 100, datacenters: 1, racks: EVEN, shards: 4_096 },
    Case { nodes: 100, datacenters: 1, racks: UNEVEN, shards: 4_096 },
    Case { nodes: 100, datacenters: 5, racks: EVEN, shards: 1_024 },
    Case { nodes: 300, datacenters: 2, racks: EVEN, shards: 4_096 },
    Case { nodes: 1_000, datacenters: 1, racks: EVEN, shards: 16_384 },
    Case { nodes: 1_000, datacenters: 3, racks: UNEVEN, shards: 16_384 },
    Case { nodes: 2_000, datacenters: 1, racks: EVEN, shards: 16_384 },
    Case { nodes: 2_000, datacenters: 5, racks: UNEVEN, shards: 16_384 },
];

const SMALL: &[Case] = &[
    Case { nodes: 3, datacenters: 1, racks: ONE, shards: 256 },
    Case { nodes: 200, datacenters: 2, racks: UNEVEN, shards: 1_024 },
];

/// The shards moved by one kind of membership change, compared with the minimum.
#[derive(Default)]
struct Movement {
    moved: u64,
    least: u64,
    worst: f64,
}

pub(crate) fn run(size: Size, section: &mut Section) {
    let (cases, trials) = if size == Size::Full { (FULL, 5) } else { (SMALL, 1) };
    let mut rows = Vec::new();
    let mut fullest_of_all = 0.0_f64;
    for case in cases {
        let mut rng = fastrand::Rng::with_seed(SEED);
        let (mut fullest, mut emptiest) = (0.0_f64, f64::MAX);
        let mut movements = [(); 3].map(|()| Movement::default());
        for _ in 0..trials {
            let view = case.view(&mut rng);
            let now = case.place(&view);
            let (least, most) = spread(&view, &now);
            (fullest, emptiest) = (fullest.max(most), emptiest.min(least));
            let changes = case.changes(&mut rng, &view, &now);
            for (movement, (moved, least)) in movements.iter_mut().zip(changes) {
                movement.add(moved, least);
            }
        }
        fullest_of_all = fullest_of_all.max(fullest);
        rows.push(case.row(fullest, emptiest, &movements));
    }
    section.paragraph(&format!(
        "Three copies in each datacenter; equal weights; {trials} clusters each. Moved is the \
         shards transferred, divided by the minimum: the shards of the joining or leaving node. \
         Seed {SEED}."
    ));
    section.table(&rows);
    section.target(
        fullest_of_all <= BOUND,
        format!("the fullest member owns at most {BOUND} times the mean of its datacenter"),
        format!("{fullest_of_all:.3}"),
    );
}

impl Case {
    fn view(&self, rng: &mut fastrand::Rng) -> View {
        let mut view = View::default();
        let in_each = self.nodes / self.datacenters;
        for datacenter in 0..self.datacenters {
            for place in 0..in_each {
                // Random ids, so that nothing depends on consecutive ones.
                while view.admit(self.member(rng.u32(..), datacenter, place)).is_err() {}
            }
        }
        view
    }

    /// Builds the member with index `place` in a datacenter; the index determines its rack.
    fn member(&self, id: u32, datacenter: usize, place: usize) -> Member {
        let percent = place * 100 / (self.nodes / self.datacenters);
        let ends = self.racks.iter().scan(0, |end, part| {
            *end += part;
            Some(*end)
        });
        let rack = ends.take_while(|end| *end <= percent).count();
        Member {
            id: NodeId(id),
            incarnation: Incarnation(1),
            state: MemberState::Active,
            datacenter: format!("dc{datacenter}"),
            rack: format!("r{rack}"),
            weight: Weight::default(),
        }
    }

    fn place(&self, view: &View) -> Placement {
        let shards = ShardCount::new(self.shards).expect("a power of two");
        Placement::compute(view, COPIES, shards).expect("the first version is known")
    }

    /// Returns (shards moved, minimum) for a join, a leave and a replacement.
    fn changes(&self, rng: &mut fastrand::Rng, view: &View, now: &Placement) -> [(u64, u64); 3] {
        let in_each = self.nodes / self.datacenters;
        let mut joined = view.clone();
        let newcomer = loop {
            let place = rng.usize(..in_each);
            let newcomer = self.member(rng.u32(..), rng.usize(..self.datacenters), place);
            if joined.admit(newcomer.clone()).is_ok() {
                break newcomer;
            }
        };
        let gone = view.members().nth(rng.usize(..view.members().len())).expect("it is there");
        let mut left = view.clone();
        let _ = left.advance(gone.id, MemberState::Removed).expect("it is a member");
        let mut replaced = left.clone();
        replaced.admit(Member { id: newcomer.id, ..gone.clone() }).expect("its id is new");
        let load = |placement: &Placement, id| u64::from(placement.loads()[&id]);
        let moved = |then: &Placement| Plan::between(now, then).fetch_count();
        let [joined, left, replaced] = [joined, left, replaced].map(|view| self.place(&view));
        // If every member already owns every shard, a leave moves nothing.
        let is_full = in_each <= usize::from(COPIES);
        let left_least = if is_full { 0 } else { load(now, gone.id) };
        [
            (moved(&joined), load(&joined, newcomer.id)),
            (moved(&left), left_least),
            (moved(&replaced), load(now, gone.id)),
        ]
    }

    fn row(&self, fullest: f64, emptiest: f64, [join, leave, replacement]: &[Movement; 3]) -> Row {
        let racks: Vec<String> = self.racks.iter().map(ToString::to_string).collect();
        vec![
            ("nodes", whole(self.nodes as u64)),
            ("datacenters", self.datacenters.to_string()),
            ("racks, in percent", racks.join(", ")),
            ("shards", whole(u64::from(self.shards))),
            ("fullest / mean", format!("{fullest:.3}")),
            ("emptiest / mean", format!("{emptiest:.3}")),
            ("moved by a join", join.format()),
            ("by a leave", leave.format()),
            ("by a replacement", replacement.format()),
        ]
    }
}

impl Movement {
    fn add(&mut self, moved: u64, least: u64) {
        assert!(moved >= least, "{moved} moved, the minimum is {least}");
        self.moved += moved;
        self.least += least;
        self.worst = self.worst.max(moved as f64 / least.max(1) as f64);
    }

    fn format(&self) -> String {
        match (self.moved, self.least) {
            (0, 0) => "nothing".to_owned(),
            (moved, least) => {
                format!("{} ({})", number(moved as f64 / least as f64), number(self.worst))
            }
        }
    }
}

/// The lowest and highest shard count of any member, relative to the mean of its datacenter.
fn spread(view: &View, placement: &Placement) -> (f64, f64) {
    let loads = placement.loads();
    let mut by_datacenter: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
    for member in view.members() {
        by_datacenter.entry(&member.datacenter).or_default().push(loads[&member.id]);
    }
    let relative = by_datacenter.values().flat_map(|loads| {
        let mean = loads.iter().sum::<u32>() as f64 / loads.len() as f64;
        loads.iter().map(move |load| f64::from(*load) / mean)
    });
    relative.fold((f64::MAX, 0.0), |(least, most), one| (least.min(one), most.max(one)))
}
