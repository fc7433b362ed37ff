//! What crosses the WAN, in operation and when a datacenter returns.

use std::ops::RangeInclusive;
use std::time::Duration;

use kit::{Cluster, TIMEOUT, sleep, until};
use resp::Reply;

use crate::start;
use crate::web::metric;

const KEYS_COUNT: usize = 10_000;
const VALUE_SIZE: usize = 1_000;

fn sent_size(cluster: &Cluster, from: RangeInclusive<usize>, to: RangeInclusive<usize>) -> usize {
    let name = |peer| format!("starling_link_sent_bytes_total{{peer=\"{peer}\"}}");
    from.flat_map(|node| to.clone().map(move |peer| metric(cluster, node, &name(peer)))).sum()
}

fn write(cluster: &Cluster, count: usize, mut value: impl FnMut() -> String) {
    let client = &mut cluster.client(1);
    for numbers in Vec::from_iter(0..count).chunks(100) {
        let commands =
            numbers.iter().map(|number| ["SET".into(), format!("key:{number}"), value()]);
        assert!(!client.pipeline(commands).unwrap().iter().any(Reply::is_error));
    }
}

fn converge(cluster: &Cluster) {
    let client = &mut cluster.client(1);
    until("all nodes have all writes", 3 * TIMEOUT, || {
        let reply = client.call(&["STARLING", "AWAIT", "CONVERGED", "500"]).unwrap();
        (reply == Reply::Integer(1)).then_some(())
    });
}

#[test]
fn writes_to_another_datacenter_are_compressed() {
    let cluster = start::cluster_in(&[1, 2], "");
    write(&cluster, 1_000, || "compress, ".repeat(VALUE_SIZE / 10));
    converge(&cluster);
    let sent = sent_size(&cluster, 1..=1, 2..=2);
    assert!((1_000..1_000 * VALUE_SIZE / 4).contains(&sent), "{sent} B");
}

#[test]
#[ignore = "runs in CI"]
fn a_returning_datacenter_fetches_the_difference_once() {
    // Three nodes that each fetched it would take 300 % in the second case.
    for (changed_percent, sent_percent_max) in [(1, 10), (100, 150)] {
        let mut cluster = start::cluster_in(&[1, 2, 2, 2], "log_size_max = 100000");
        let mut rng = fastrand::Rng::with_seed(1);
        let mut noise = || (0..VALUE_SIZE).map(|_| rng.alphanumeric()).collect();
        write(&cluster, KEYS_COUNT, &mut noise);
        converge(&cluster);
        (2..=4).for_each(|node| cluster.kill(node));
        write(&cluster, KEYS_COUNT * changed_percent / 100, &mut noise);
        for node in 2..=4 {
            cluster.wait_for_log(
                1,
                &format!("node {node} is down or far behind, and the log is larger"),
            );
        }
        // That may have been said in the midst of the writes. The next round drops the others.
        sleep(Duration::from_millis(2 * node::Config::EXCHANGE_INTERVAL_MS));
        let before = sent_size(&cluster, 1..=1, 2..=4);
        (2..=4).for_each(|node| cluster.start_node(node));
        converge(&cluster);
        let sent = sent_size(&cluster, 1..=1, 2..=4) - before + sent_size(&cluster, 2..=4, 1..=1);
        let sent_percent = 100 * sent / (KEYS_COUNT * VALUE_SIZE);
        println!("{changed_percent} % changed, {sent_percent} % sent");
        assert!(metric(&cluster, 2, "starling_snapshot_syncs_total") > 32);
        assert!(sent_percent < sent_percent_max, "{sent_percent} % for {changed_percent} %");
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_returning_datacenter_fetches_the_log_once() {
    const BACKLOG_COUNT: usize = 3 * KEYS_COUNT;
    let mut cluster = start::cluster_in(&[1, 2, 2, 2], "");
    let mut rng = fastrand::Rng::with_seed(1);
    write(&cluster, BACKLOG_COUNT, String::new);
    converge(&cluster);
    (2..=4).for_each(|node| cluster.kill(node));
    write(&cluster, BACKLOG_COUNT, || (0..VALUE_SIZE).map(|_| rng.alphanumeric()).collect());
    let before = sent_size(&cluster, 1..=1, 2..=4);
    (2..=4).for_each(|node| cluster.start_node(node));
    converge(&cluster);
    let sent = sent_size(&cluster, 1..=1, 2..=4) - before + sent_size(&cluster, 2..=4, 1..=1);
    let sent_percent = 100 * sent / (BACKLOG_COUNT * VALUE_SIZE);
    println!("{sent_percent} % sent");
    assert!((2..=4).all(|node| metric(&cluster, node, "starling_snapshot_syncs_total") == 0));
    assert!(sent_percent < 150, "{sent_percent} %");
}
