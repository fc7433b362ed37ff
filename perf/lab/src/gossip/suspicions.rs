//! False positives of the failure detector under loss, latency and pauses.

use std::time::Duration;

use gossip::Millis;
use sim::{Line, Plot};

use crate::Size;
use crate::cluster::{Cluster, defaults};
use crate::machine::{MEMORY, cpu_time};
use crate::section::{Section, bytes, number, percent, whole};

const SEED: u64 = 47;
const MINUTES: u64 = 10;

pub(crate) fn run(size: Size, section: &mut Section) {
    under_loss(size, section);
    when_slow(size, section);
    when_paused(size, section);
}

fn under_loss(size: Size, section: &mut Section) {
    let cases: &[(usize, u8)] = match size {
        Size::Full => &[(300, 0), (300, 1), (300, 5), (300, 10), (300, 20), (300, 30), (1_000, 5)],
        Size::Small => &[(50, 0), (50, 30), (50, 5)],
    };
    let (mut rows, mut suspected, mut declared) = (Vec::new(), Vec::new(), Vec::new());
    for (case, &(count, loss)) in cases.iter().enumerate() {
        let is_judged = case + 1 == cases.len();
        let minutes = match size {
            Size::Full if is_judged => MINUTES,
            Size::Full => 3,
            Size::Small => 1,
        };
        let node_hours = count as f64 * minutes as f64 / 60.0;
        MEMORY.reset_peak_usage();
        let began = cpu_time();
        let mut cluster = Cluster::warm(SEED, count, &defaults());
        cluster.net.loss_percent = loss;
        cluster.run(Millis(minutes * 60_000));
        let suspicions = cluster.watcher.opinions.suspected.len();
        let deaths = cluster.watcher.opinions.declared_down.len();
        let traffic = cluster.watcher.traffic.bytes as f64 / count as f64 / (minutes * 60) as f64;
        rows.push(vec![
            ("nodes", whole(count as u64)),
            ("messages lost", format!("{loss} %")),
            ("minutes", whole(minutes)),
            ("suspicions", whole(suspicions as u64)),
            ("per node-hour", number(suspicions as f64 / node_hours)),
            ("declared down", whole(deaths as u64)),
            ("traffic per node and second", bytes(traffic)),
        ]);
        if !is_judged {
            suspected.push((f64::from(loss), suspicions as f64 / node_hours));
            declared.push((f64::from(loss), deaths as f64 / node_hours));
            continue;
        }
        section.target(
            deaths == 0,
            format!("no live node of {} is declared down at {loss} % loss", whole(count as u64)),
            format!("{deaths} in {} node-hours", number(node_hours)),
        );
        judge_cost(size, cpu_time() - began, section);
    }
    section.paragraph(&format!("Several minutes without failures. Seed {SEED}."));
    section.table(&rows);
    section.plot(
        "gossip-suspicions",
        Plot {
            title: "False suspicions".into(),
            x: "% of messages lost".into(),
            y: "per node-hour".into(),
            lines: vec![Line::new("suspected", suspected), Line::new("declared down", declared)],
            ..Plot::default()
        },
    );
}

/// Checks the CPU time and memory of the experiment itself.
fn judge_cost(size: Size, took: Duration, section: &mut Section) {
    if size == Size::Small {
        return;
    }
    let minutes = took.as_secs_f64() / 60.0;
    let memory = MEMORY.peak_usage() as f64;
    section.target(
        minutes <= 10.0 && memory <= 8e9,
        "1,000 nodes for 10 minutes take at most 10 minutes of a core and 8 GB here",
        format!("{} minutes, {} at most", number(minutes), bytes(memory)),
    );
}

fn when_slow(size: Size, section: &mut Section) {
    let (count, slow_count, minutes) = if size == Size::Full { (100, 5, 5) } else { (30, 2, 1) };
    let delays: &[u64] =
        if size == Size::Full { &[100, 200, 400, 800, 1_600] } else { &[100, 800] };
    let hours = |nodes: usize| nodes as f64 * minutes as f64 / 60.0;
    let mut rows = Vec::new();
    for &delay_ms in delays {
        let mut cluster = Cluster::warm(SEED, count, &defaults());
        (1..).take(slow_count).for_each(|node| cluster.slow_down(node, delay_ms));
        cluster.run(Millis(minutes * 60_000));
        let of_slow = |list: &[(u64, u32)]| {
            list.iter().filter(|(_, node)| *node as usize <= slow_count).count()
        };
        let (suspected, declared) =
            (&cluster.watcher.opinions.suspected, &cluster.watcher.opinions.declared_down);
        let slow = of_slow(suspected);
        rows.push(vec![
            ("added delay", format!("{} ms", whole(delay_ms))),
            ("suspicions per node-hour, slow nodes", number(slow as f64 / hours(slow_count))),
            ("declared down", whole(of_slow(declared) as u64)),
            ("other nodes", number((suspected.len() - slow) as f64 / hours(count - slow_count))),
            ("declared down", whole((declared.len() - of_slow(declared)) as u64)),
        ]);
    }
    section.paragraph(&format!(
        "{slow_count} of {count} nodes are slow: every message to and from them is delayed. \
         {minutes} minutes."
    ));
    section.table(&rows);
}

fn when_paused(size: Size, section: &mut Section) {
    let (count, pauses) = if size == Size::Full { (100, 20) } else { (30, 5) };
    let spans: &[u64] = if size == Size::Full { &[1, 2, 4, 6, 8, 10, 12] } else { &[1, 4, 12] };
    let mut rows = Vec::new();
    for &span in spans {
        let mut cluster = Cluster::warm(SEED, count, &defaults());
        cluster.run(Millis(5_000));
        let (mut suspected, mut declared, mut wrongly) = (0, 0, 0);
        for sleeper in (1..).take(pauses) {
            cluster.watcher.opinions.suspected.clear();
            cluster.watcher.opinions.declared_down.clear();
            cluster.pause(sleeper, Millis(span * 1_000));
            cluster.run(Millis(span * 1_000 + 15_000));
            let new_suspected = &cluster.watcher.opinions.suspected;
            let new_declared = &cluster.watcher.opinions.declared_down;
            let is_it = |(_, subject): &&(u64, u32)| *subject == sleeper;
            suspected += usize::from(new_suspected.iter().any(|one| is_it(&one)));
            declared += usize::from(new_declared.iter().any(|one| is_it(&one)));
            wrongly += new_declared.iter().filter(|one| !is_it(one)).count();
        }
        rows.push(vec![
            ("pause", format!("{span} s")),
            ("suspected", percent(suspected as f64, pauses as f64)),
            ("declared down", percent(declared as f64, pauses as f64)),
            ("others declared down", whole(wrongly as u64)),
        ]);
    }
    section.paragraph(&format!("One of {count} nodes pauses and resumes {pauses} times:"));
    section.table(&rows);
}
