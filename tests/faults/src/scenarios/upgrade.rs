//! A rolling upgrade from the old release to the program under test, and back for one node.

use std::path::Path;

use anyhow::{Context as _, ensure};
use kit::{Cluster, TIMEOUT, poll, text};

use crate::scenario::{Scenario, Stage};
use crate::shape::Shape;
use crate::world::World;

/// What the writers leave out: a write that may be repeated, a read, and its reply.
const CALLS: [(&str, &str, &str); 8] = [
    ("HSET KEY f v", "HGET KEY f", "v"),
    ("ZADD KEY 2 m", "ZSCORE KEY m", "2"),
    ("RPUSH KEY e", "LINDEX KEY 0", "e"),
    ("XADD KEY MAXLEN 1 * f v", "XLEN KEY", "1"),
    ("PFADD KEY e", "PFCOUNT KEY", "1"),
    ("SETBIT KEY 70 1", "BITPOS KEY 1", "70"),
    ("SET KEY v EXAT 32503680000", "EXPIRETIME KEY", "32503680000"),
    ("EVAL return(redis.call('set',KEYS[1],'v')) 1 KEY", "GET KEY", "v"),
];

pub(super) const ROLLING: Scenario = Scenario {
    name: "rolling-upgrade",
    what: "two datacenters are upgraded node by node, and one node goes back and forth",
    shape: Shape { nodes: 6, datacenters: 2, world: World::OldRelease, ..Shape::THREE },
    during: |stage| {
        let (old, new) = (stage.settings.old_binary(), stage.settings.binary.as_path());
        let back = stage.any_node();
        let forth = (1..=stage.cluster.nodes_count()).map(|node| (node, new));
        for (step, (node, binary)) in forth.chain([(back, old), (back, new)]).enumerate() {
            replace(stage, node, binary);
            check_calls(stage.cluster, step)
                .with_context(|| format!("when node {node} runs {}", binary.display()))?;
        }
        stage.wait(0.2);
        Ok(())
    },
};

fn replace(stage: &mut Stage<'_>, node: usize, binary: &Path) {
    stage.wait(0.05);
    stage.cluster.stop(node);
    stage.wait(0.05);
    stage.cluster.install(node, binary);
    stage.cluster.start_until_answer(node, &[]);
    stage.cluster.wait_for_links();
}

/// Checks that what is written through any node is read through every node.
fn check_calls(cluster: &Cluster, step: usize) -> anyhow::Result<()> {
    let mut written = Vec::new();
    for writer in cluster.members() {
        for (write, read, expected) in CALLS {
            let key = format!("upgrade-{step}-{}", written.len());
            let reply = poll(TIMEOUT, || call(cluster, writer, write, &key));
            ensure!(reply.is_some(), "node {writer} refuses {write}");
            written.push((writer, key, read, expected));
        }
    }
    for reader in cluster.members() {
        for (writer, key, read, expected) in &written {
            let ask = || call(cluster, reader, read, key).filter(|reply| reply == expected);
            ensure!(poll(TIMEOUT, ask).is_some(), "{read} at {reader} misses what {writer} wrote");
        }
    }
    Ok(())
}

/// Returns the text of a reply that is no error.
fn call(cluster: &Cluster, node: usize, line: &str, key: &str) -> Option<String> {
    let words: Vec<_> =
        line.split(' ').map(|word| if word == "KEY" { key } else { word }).collect();
    let reply = cluster.client(node).call(&words).ok()?;
    (!reply.is_error()).then(|| text(&reply))
}
