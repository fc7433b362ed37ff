//! The time until all nodes detect a crashed node, at default settings.

use gossip::Millis;
use sim::{Line, Plot, percentile};

use crate::Size;
use crate::cluster::{Cluster, defaults};
use crate::section::{Row, Section, number, whole};

const SEED: u64 = 43;
const TIMEOUT_MS: u64 = 60_000;
const BOUND_MS: u64 = 15_000;

/// The detection times in one cluster.
struct Deaths {
    /// Milliseconds until the first node (`first`) and all nodes (`all`) detected each crash;
    /// sorted.
    first: Vec<u64>,
    all: Vec<u64>,
    /// The number of live nodes wrongly declared down.
    wrongly: usize,
}

pub(crate) fn run(size: Size, section: &mut Section) {
    let cases: &[(usize, u8, usize)] = match size {
        Size::Full => &[(3, 0, 1), (10, 0, 5), (100, 0, 30), (1_000, 0, 20), (1_000, 5, 10)],
        Size::Small => &[(3, 0, 1), (40, 0, 4), (40, 5, 4)],
    };
    let mut rows = Vec::new();
    let mut lines = Vec::new();
    for &(count, loss, deaths) in cases {
        let found = measure(count, loss, deaths);
        rows.push(row(count, loss, &found));
        let is_judged = loss == 0 && count == if size == Size::Full { 1_000 } else { 40 };
        if is_judged {
            let worst = found.all.last().copied().unwrap_or(u64::MAX);
            section.target(
                worst <= BOUND_MS,
                format!("all {} nodes detect a failure within 15 s", whole(count as u64)),
                format!("{} at worst of {deaths}", seconds(worst)),
            );
        }
        if deaths > 1 {
            let share = |rank: usize| (rank + 1) as f64 * 100.0 / found.all.len() as f64;
            let points = found.all.iter().enumerate();
            let points = points.map(|(rank, ms)| (*ms as f64 / 1_000.0, share(rank)));
            let name = match loss > 0 {
                true => format!("{} nodes, {loss} % lost", whole(count as u64)),
                false => format!("{} nodes", whole(count as u64)),
            };
            lines.push(Line::new(name, points));
        }
    }
    section.paragraph(&format!(
        "Nodes crash one at a time. Default settings: one probe a second; a suspicion timeout of \
         4.2 s plus 0.1 s per doubling of the cluster, doubled while no other node confirms. \
         Seed {SEED}."
    ));
    section.table(&rows);
    section.plot(
        "gossip-deaths",
        Plot {
            title: "Failures detected by all nodes".into(),
            x: "seconds since the failure".into(),
            y: "% of failures".into(),
            lines,
            ..Plot::default()
        },
    );
}

fn row(count: usize, loss: u8, found: &Deaths) -> Row {
    let at = |sorted, permille| seconds(percentile(sorted, permille).unwrap_or(0));
    vec![
        ("nodes", whole(count as u64)),
        ("messages lost", format!("{loss} %")),
        ("failures", found.all.len().to_string()),
        ("first detection", at(&found.first, 500)),
        ("all nodes, p50", at(&found.all, 500)),
        ("all nodes, max", at(&found.all, 1_000)),
        ("false positives", found.wrongly.to_string()),
    ]
}

/// Kills `deaths` nodes one at a time and measures the detection times.
fn measure(count: usize, loss: u8, deaths: usize) -> Deaths {
    let mut cluster = Cluster::warm(SEED, count, &defaults());
    cluster.net.loss_percent = loss;
    cluster.run(Millis(5_000));
    let mut found = Deaths { first: Vec::new(), all: Vec::new(), wrongly: 0 };
    for victim in (1..).take(deaths) {
        let pause = cluster.rng.u64(1_000..2_000);
        cluster.run(Millis(pause));
        cluster.kill(victim);
        let (died, up_count) = (cluster.now.0, cluster.nodes().len());
        let is_known = |cluster: &Cluster| cluster.watcher.opinions.is_down_for(victim, up_count);
        let took = cluster.run_until(Millis(TIMEOUT_MS), Millis(1), is_known);
        assert!(took.is_some(), "all {count} nodes detect a failure within a minute");
        let declared = &cluster.watcher.opinions.declared_down;
        let first = declared.iter().rev().find(|(_, subject)| *subject == victim);
        found.first.push(first.map_or(0, |(at, _)| at - died));
        found.all.push(cluster.now.0 - died);
    }
    found.wrongly = cluster.watcher.opinions.declared_down.len() - deaths;
    found.first.sort_unstable();
    found.all.sort_unstable();
    found
}

fn seconds(ms: u64) -> String {
    format!("{} s", number(ms as f64 / 1_000.0))
}
