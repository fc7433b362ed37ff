//! Convergence time by load, loss, cluster size and latency, compared with `starling predict`.

pub(crate) mod levels;
mod model;

use node::Histogram;
use sim::{Delay, Line, Measures, Mix, Noise, Outage, Plan, Plot, Setup, percentile};

use crate::Size;
use crate::section::{Row, Section, number, percent, whole};

const SEED: u64 = 61;

/// How long a run continues after the last command.
const DRAIN_MS: u64 = 1_000;

/// The percentiles in the tables: name, thousandths.
const PERCENTILES: [(&str, u32); 3] = [("p50", 500), ("p95", 950), ("p99", 990)];

/// A setup that differs from the baseline in one factor.
struct Case {
    factor: &'static str,
    setup: Setup,
    outages: Vec<Outage>,
    crashes: Vec<Outage>,
}

/// The measurements and the prediction.
struct Found {
    measures: Measures,
    predicted: Histogram,
}

pub(crate) fn run(size: Size, section: &mut Section) {
    by_factor(size, section);
    by_size_and_distance(size, section);
}

fn by_factor(size: Size, section: &mut Section) {
    let seeds = if size == Size::Full { 3 } else { 1 };
    let mut rows = Vec::new();
    let mut lines = Vec::new();
    for case in cases(size) {
        let found = case.measure(seeds);
        let mut row = vec![("variant", case.factor.to_owned())];
        row.extend(found.times());
        row.extend(found.ways(case.setup.owner_count()));
        rows.push(row);
        if ["baseline", "5 % lost", "2 datacenters"].contains(&case.factor) {
            lines.push(found.line(case.factor));
        }
        if case.factor == "2 datacenters" {
            lines.push(found.predicted_line("2 datacenters, predicted"));
        }
    }
    section.paragraph(&format!(
        "Baseline: three nodes with the default settings and levels, one-way delay 1 to 2 ms, 100 \
         commands a second, no loss or faults, {} s. Times in milliseconds; {seeds} seeds from \
         {SEED}.",
        baseline(size).duration_ms / 1_000
    ));
    section.table(&rows);
    section.plot(
        "convergence",
        Plot {
            title: "Converged writes".into(),
            x: "milliseconds since the write".into(),
            y: "% of writes".into(),
            scale_x: sim::Scale::Logarithmic,
            lines,
            ..Plot::default()
        },
    );
}

fn by_size_and_distance(size: Size, section: &mut Section) {
    let counts: &[u32] = if size == Size::Full { &[3, 30, 90] } else { &[3, 12] };
    let places: [(&str, u32, Delay); 3] = [
        ("one datacenter", 1, Delay::between(30, 40)),
        ("three regions, 30 to 40 ms apart", 3, Delay::between(30, 40)),
        ("three continents, 100 to 150 ms apart", 3, Delay::between(100, 150)),
    ];
    let mut rows = Vec::new();
    for (place, datacenters, far) in places {
        for count in counts {
            // Many nodes are slow to simulate, and a few seconds are enough.
            let mut setup = baseline(Size::Small);
            setup.datacenters = vec![count / datacenters; datacenters as usize];
            setup.far = far;
            let case = Case { factor: place, setup, outages: Vec::new(), crashes: Vec::new() };
            let mut row = vec![("where", place.to_owned()), ("nodes", whole(u64::from(*count)))];
            row.extend(case.measure(1).times());
            rows.push(row);
        }
    }
    section.paragraph("By cluster size and distance; otherwise the baseline, for 3 s:");
    section.table(&rows);
}

/// The baseline setup.
fn baseline(size: Size) -> Setup {
    Setup {
        clients: 10,
        sessions: 10,
        duration_ms: if size == Size::Full { 10_000 } else { 3_000 },
        ask_every_ms: 10,
        fault_every_ms: None,
        faults: Vec::new(),
        near: Delay::between(1, 2),
        far: Delay::between(30, 40),
        notice_ms: 1_000,
        ..Setup::default()
    }
}

fn cases(size: Size) -> Vec<Case> {
    let baseline = baseline(size);
    let (from_ms, to_ms) = (baseline.duration_ms / 4, baseline.duration_ms / 2);
    let outage = |node| Outage { from_ms, to_ms, nodes: vec![node] };
    let case = |factor, setup| Case { factor, setup, outages: Vec::new(), crashes: Vec::new() };
    let with = |factor, change: &dyn Fn(&mut Setup)| {
        let mut setup = baseline.clone();
        change(&mut setup);
        case(factor, setup)
    };
    let lost = |permille| Noise { lost_permille: permille, ..Noise::default() };
    // Within a datacenter its primary orders the writes, so conflicts need two.
    let busy = |one: &mut Setup, places| {
        one.datacenters = vec![3, 3];
        one.ask_every_ms = 1;
        one.mix = Mix::values(places);
    };
    vec![
        with("baseline", &|_| {}),
        with("delay 10 to 20 ms", &|one| one.near = Delay::between(10, 20)),
        with("9 nodes", &|one| one.datacenters = vec![9]),
        with("1,000 commands a second", &|one| one.ask_every_ms = 1),
        with("the same on 300 keys in 2 datacenters", &|one| busy(one, 100)),
        with("the same on 30 keys", &|one| busy(one, 10)),
        with("the same on 3 keys", &|one| busy(one, 1)),
        with("the same in one datacenter", &|one| {
            busy(one, 1);
            one.datacenters = vec![3];
        }),
        with("the same with ORDER near", &|one| {
            busy(one, 1);
            (one.datacenters, one.order) = (vec![3], api::CallOrder::Near);
        }),
        with("1 % lost", &|one| one.noise = lost(10)),
        with("5 % lost", &|one| one.noise = lost(50)),
        with("5 % lost, exchange every 250 ms", &|one| {
            one.noise = lost(50);
            one.exchange_interval_ms = 250;
        }),
        with("5 % lost, exchange every 4 s", &|one| {
            one.noise = lost(50);
            one.exchange_interval_ms = 4_000;
        }),
        with("2 datacenters", &|one| one.datacenters = vec![3, 3]),
        Case { outages: vec![outage(3)], ..case("a node cut off for a while", baseline.clone()) },
        Case { crashes: vec![outage(3)], ..case("a node down for a while", baseline.clone()) },
    ]
}

impl Case {
    fn measure(&self, seeds: u64) -> Found {
        let mut measures = Measures::default();
        for seed in SEED..SEED + seeds {
            let mut plan = Plan::draw(seed, self.setup.clone());
            plan.ask_when_ready();
            self.outages.iter().for_each(|outage| plan.cut(outage));
            self.crashes.iter().for_each(|outage| plan.crash(outage));
            // Let messages arrive before the end of the run restarts all nodes.
            plan.setup.duration_ms += DRAIN_MS;
            let (outcome, measured) = sim::measure(&plan);
            outcome.unwrap_or_else(|broken| panic!("{}, seed {seed}: {broken}", self.factor));
            measures.add(measured);
        }
        measures.sort();
        let predicted = model::predicted(&self.setup, &measures.nodes, SEED);
        let predicted = predicted.expect("there were writes").everywhere;
        Found { measures, predicted }
    }
}

impl Found {
    /// Table cells: the write count, and the measured and predicted convergence percentiles.
    fn times(&self) -> Row {
        let sorted = &self.measures.converged_ms;
        let mut cells = vec![("writes", whole(sorted.len() as u64))];
        for (name, permille) in PERCENTILES {
            cells.push((name, whole(percentile(sorted, permille).unwrap_or(0))));
            cells.push(("predicted", number(self.predicted_ms(permille))));
        }
        cells
    }

    /// The maximum time, and the shares of repaired and of conflicting writes.
    fn ways(&self, owners: u32) -> Row {
        let Measures { converged_ms, rounds, nodes, .. } = &self.measures;
        let writes = converged_ms.len().max(1) as f64;
        let late = rounds.iter().filter(|rounds| **rounds > 0).count();
        // Every owner counts each conflict.
        let conflicts =
            nodes.iter().map(|node| node.conflicts).sum::<u64>() as f64 / f64::from(owners);
        vec![
            ("last", whole(percentile(converged_ms, 1_000).unwrap_or(0))),
            ("needed an exchange", percent(late as f64, writes)),
            ("conflicts", percent(conflicts, writes)),
        ]
    }

    fn predicted_ms(&self, permille: u32) -> f64 {
        self.predicted.quantile(f64::from(permille) / 1_000.0) as f64 / 1_000.0
    }

    /// The cumulative distribution of convergence times.
    fn line(&self, name: &str) -> Line {
        let sorted = &self.measures.converged_ms;
        line(name, |permille| percentile(sorted, permille).unwrap_or(0) as f64)
    }

    fn predicted_line(&self, name: &str) -> Line {
        Line { is_dashed: true, ..line(name, |permille| self.predicted_ms(permille)) }
    }
}

fn line(name: &str, time_ms: impl Fn(u32) -> f64) -> Line {
    let point = |permille: u32| (time_ms(permille).max(1.0), f64::from(permille) / 10.0);
    Line::new(name, (0..=1_000).step_by(5).map(point))
}
