//! The clusters that these tests start.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use kit::{Cluster, Member, TIMEOUT, Up};

/// CI names the release build in `STARLING`.
pub(crate) static BINARY: LazyLock<PathBuf> = LazyLock::new(|| {
    std::env::var_os("STARLING").map_or(env!("CARGO_BIN_EXE_starling").into(), PathBuf::from)
});

/// What every node with peers is configured with.
pub(crate) const SETTINGS: &str = "cluster_secret = \"s\"\nexchange_interval_ms = 100";

pub(crate) const PASSWORD: &str = "correct-horse";

pub(crate) fn starling() -> Command {
    kit::command(&*BINARY)
}

/// A cluster of `starling up`.
pub(crate) fn up(flags: &[&str]) -> Up {
    Up::start(&BINARY, flags)
}

/// Three linked nodes in one datacenter.
pub(crate) fn cluster() -> Cluster {
    cluster_with("")
}

/// For commands so large that a debug build on a busy machine outlasts the usual request timeout.
pub(crate) fn patient_cluster() -> Cluster {
    cluster_with("request_timeout_ms = 10000")
}

/// Three linked nodes with more lines in each configuration.
pub(crate) fn cluster_with(lines: &str) -> Cluster {
    cluster_in(&[1, 1, 1], lines)
}

/// Linked nodes, each in the datacenter of its number.
pub(crate) fn cluster_in(datacenters: &[usize], lines: &str) -> Cluster {
    let mut cluster = Cluster::new(&BINARY, TIMEOUT);
    for (rack, &datacenter) in (1..).zip(datacenters) {
        cluster.add(Member { datacenter, ..Member::in_rack(rack) });
    }
    for id in cluster.members() {
        cluster.configure(id, &format!("{lines}\n{SETTINGS}"), 1..=datacenters.len());
    }
    cluster.start_all();
    cluster
}

/// One node that is its own cluster, and is ready.
pub(crate) fn lone(lines: &str) -> Cluster {
    let mut node = configured_alone(lines);
    node.start_until_ready(1);
    node
}

/// The same with [`PASSWORD`] required, which is in the node's file `password`.
pub(crate) fn guarded(lines: &str) -> Cluster {
    let mut node = configured_alone(lines);
    let path = node.file(1, "password");
    fs::write(&path, format!("{PASSWORD}\n")).unwrap();
    node.edit(1, "node_id", &format!("password_file = {path:?}\nnode_id"));
    node.start_until_ready(1);
    node
}

/// One node that is not started yet.
pub(crate) fn configured_alone(lines: &str) -> Cluster {
    let mut node = Cluster::new(&BINARY, TIMEOUT);
    let id = node.add(Member::in_rack(1));
    node.configure_alone(id, lines);
    node
}
