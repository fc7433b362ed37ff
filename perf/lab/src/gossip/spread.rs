//! The gossip rounds and bytes needed to spread one node's change to all nodes.
//!
//! The model is a push-pull epidemic. Per round, each node starts f exchanges and accepts f on
//! average. A change needs three messages if the informed node starts the exchange, otherwise four.
//! If each message arrives with probability p, the informed fraction k grows logistically: `dk/dt =
//! f (p^3 + p^4) k (1 - k)`. Reaching all N nodes takes about `ln(N^2) / (f (p^3 + p^4))` rounds.

use gossip::Millis;
use sim::{Line, Plot, Scale};

use crate::Size;
use crate::cluster::{Cluster, Traffic, defaults};
use crate::section::{Row, Section, bytes, number, whole};

const SEED: u64 = 41;
const CHANGES: u32 = 10;
const DEFAULT_FANOUT: usize = 3;
const ROUND_MS: u64 = 1_000;
/// How long a change may take before it counts as lost.
const TIMEOUT_MS: u64 = 120_000;

/// The dissemination results in one cluster.
struct Spread {
    /// Per change, the rounds to reach 99.9 % of the nodes (`nearly`) and all of them (`all`).
    nearly: Vec<f64>,
    all: Vec<f64>,
    /// Bytes of digests and deltas, per node and change.
    exchange: f64,
    /// Bytes of hashes and probes, per node and second.
    idle: f64,
}

pub(crate) fn run(size: Size, section: &mut Section) {
    by_count(size, section);
    by_loss(size, section);
    all_at_once(size, section);
}

fn by_count(size: Size, section: &mut Section) {
    let counts: &[usize] = match size {
        Size::Full => &[10, 30, 100, 300, 1_000, 2_000, 5_000],
        Size::Small => &[10, 60],
    };
    let mut rows = Vec::new();
    let mut lines = Vec::new();
    for fanout in 1..=4_usize {
        let mut points = Vec::new();
        for &count in counts.iter().filter(|count| fanout == DEFAULT_FANOUT || **count <= 1_000) {
            let mut cluster = start(count, fanout);
            let spread = spread(&mut cluster, count, CHANGES);
            points.push((count as f64, mean(&spread.all)));
            if fanout == DEFAULT_FANOUT {
                rows.push(row(count, &spread));
                judge(size, count, &spread, section);
            }
        }
        lines.push(Line::new(format!("fanout {fanout}"), points));
    }
    let modelled = |count: &usize| (*count as f64, model(*count, DEFAULT_FANOUT, 0.0));
    let points = counts.iter().map(modelled).collect();
    lines.push(Line { name: "model, fanout 3".into(), points, is_dashed: true });
    section.paragraph(&format!(
        "One node makes {CHANGES} changes in sequence; fanout {DEFAULT_FANOUT}, no loss. \
         Exchange is the traffic caused by a change; idle traffic flows regardless. Seed {SEED}."
    ));
    section.table(&rows);
    section.plot(
        "gossip-rounds",
        Plot {
            title: "Rounds until a change reaches all nodes".into(),
            x: "nodes".into(),
            y: "rounds (1 s each)".into(),
            scale_x: Scale::Logarithmic,
            lines,
            ..Plot::default()
        },
    );
}

fn row(count: usize, spread: &Spread) -> Row {
    vec![
        ("nodes", whole(count as u64)),
        ("rounds to 99.9 %", number(mean(&spread.nearly))),
        ("max", number(worst(&spread.nearly))),
        ("to all", number(mean(&spread.all))),
        ("max", number(worst(&spread.all))),
        ("model", number(model(count, DEFAULT_FANOUT, 0.0))),
        ("log2 N", number((count as f64).log2())),
        ("exchange per node", bytes(spread.exchange)),
        ("idle per node and second", bytes(spread.idle)),
    ]
}

fn judge(size: Size, count: usize, spread: &Spread, section: &mut Section) {
    let is_judged = if size == Size::Full { count == 1_000 } else { count == 60 };
    if is_judged {
        let bound = 2.0 * (count as f64).log2();
        let measured = worst(&spread.nearly);
        section.target(
            measured <= bound,
            format!(
                "a change reaches 99.9 % of {} nodes in at most 2 log2(N) = {} rounds at fanout 3",
                whole(count as u64),
                number(bound)
            ),
            format!("{} at worst", number(measured)),
        );
    }
}

fn by_loss(size: Size, section: &mut Section) {
    let count = if size == Size::Full { 300 } else { 40 };
    let losses: &[u8] = if size == Size::Full { &[0, 5, 10, 20, 30] } else { &[0, 30] };
    let mut lines = Vec::new();
    let mut rows: Vec<Row> =
        losses.iter().map(|loss| vec![("messages lost", format!("{loss} %"))]).collect();
    for (fanout, name) in (1..).zip(["fanout 1", "fanout 2", "fanout 3", "fanout 4"]) {
        let mut cluster = start(count, fanout);
        let mut points = Vec::new();
        for (loss, row) in losses.iter().zip(&mut rows) {
            cluster.net.loss_percent = *loss;
            let spread = spread(&mut cluster, count, 5);
            let expected = model(count, fanout, f64::from(*loss) / 100.0);
            row.extend([(name, number(mean(&spread.all))), ("model", number(expected))]);
            points.push((f64::from(*loss), mean(&spread.all)));
        }
        lines.push(Line::new(name, points));
    }
    section.paragraph(&format!("Rounds to reach all {} nodes, by loss:", whole(count as u64)));
    section.table(&rows);
    section.plot(
        "gossip-loss",
        Plot {
            title: format!("Rounds to reach all {} nodes, by loss", whole(count as u64)),
            x: "% of messages lost".into(),
            y: "rounds (1 s each)".into(),
            lines,
            ..Plot::default()
        },
    );
}

/// The worst case: every node writes at once.
fn all_at_once(size: Size, section: &mut Section) {
    let counts: &[usize] = if size == Size::Full { &[10, 100, 1_000] } else { &[10, 40] };
    let mut rows = Vec::new();
    for &count in counts {
        let mut cluster = start(count, DEFAULT_FANOUT);
        cluster.watcher.traffic = Traffic::default();
        cluster.nodes().into_iter().for_each(|node| cluster.write(node, b"all at once"));
        let began = cluster.now.0;
        let took = cluster.run_until(Millis(10 * TIMEOUT_MS), Millis(1), |cluster| {
            cluster.now.0.is_multiple_of(50) && cluster.all_equal()
        });
        assert!(took.is_some(), "{count} nodes converge");
        let spent = cluster.watcher.traffic;
        rows.push(vec![
            ("nodes", whole(count as u64)),
            ("rounds to converge", number((cluster.now.0 - began) as f64 / ROUND_MS as f64)),
            ("exchange per node", bytes(spent.exchange_bytes as f64 / count as f64)),
            ("messages per node", number(spent.exchange_messages as f64 / count as f64)),
        ]);
    }
    section.paragraph("The worst case, in which all nodes write at once:");
    section.table(&rows);
}

fn start(count: usize, fanout: usize) -> Cluster {
    let mut config = defaults();
    config.fanout = fanout;
    // No node dies here, and start-up announcements are long over.
    config.rumor_count_max = 0;
    let mut cluster = Cluster::warm(SEED, count, &config);
    cluster.run(Millis(3 * ROUND_MS));
    cluster
}

/// Writes `changes` values at random nodes, one at a time, and measures how each spreads.
fn spread(cluster: &mut Cluster, count: usize, changes: u32) -> Spread {
    let mut spread = Spread { nearly: Vec::new(), all: Vec::new(), exchange: 0.0, idle: 0.0 };
    cluster.watcher.traffic = Traffic::default();
    let began = cluster.now.0;
    for _ in 0..changes {
        let origin = cluster.nodes()[cluster.rng.usize(..count)];
        // Write at a random offset within the round.
        let pause = cluster.rng.u64(..ROUND_MS);
        cluster.run(Millis(pause));
        let written = cluster.now.0;
        // Use the time as the value, so that every write is a change.
        cluster.write(origin, &written.to_be_bytes());
        let is_known = |cluster: &Cluster| cluster.watcher.learned.len() == count - 1;
        let took = cluster.run_until(Millis(TIMEOUT_MS), Millis(1), is_known);
        let learned = &cluster.watcher.learned;
        assert!(took.is_some(), "a change is known to {} of {count} nodes", learned.len() + 1);
        // `learned` excludes the writer and is indexed from 0, hence the `- 2`.
        let nearly = (count * 999).div_ceil(1_000).max(2) - 2;
        let rounds = |at: Millis| (at.0 - written) as f64 / ROUND_MS as f64;
        spread.nearly.push(rounds(learned[nearly]));
        spread.all.push(rounds(learned[count - 2]));
    }
    let spent = cluster.watcher.traffic;
    let seconds = (cluster.now.0 - began) as f64 / 1_000.0;
    spread.exchange = spent.exchange_bytes as f64 / count as f64 / f64::from(changes);
    spread.idle = spent.idle_bytes() as f64 / count as f64 / seconds;
    spread
}

/// The model's number of rounds until fewer than 0.5 nodes are expected to be uninformed.
fn model(count: usize, fanout: usize, loss: f64) -> f64 {
    let left = 0.5 / count as f64;
    let arrives = 1.0 - loss;
    let rate = fanout as f64 * (arrives.powi(3) + arrives.powi(4));
    ((count - 1) as f64 * (1.0 - left) / left).ln() / rate
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

fn worst(values: &[f64]) -> f64 {
    values.iter().copied().fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::model;

    #[test]
    fn the_model_grows_with_the_logarithm_and_with_loss() {
        let rounds = |count| model(count, 3, 0.0);
        let (small, middle, large) = (rounds(10), rounds(100), rounds(1_000));
        assert!((large - middle - (middle - small)).abs() < 0.05);
        assert!(model(100, 3, 0.3) > 2.0 * model(100, 3, 0.0));
    }
}
