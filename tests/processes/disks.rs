//! Operator procedures: replacing disks and restoring backups.

use kit::{Cluster, TIMEOUT, until};

use crate::start;
use crate::web::get;

const KEYS: usize = 300;

fn wait_until_ready(cluster: &Cluster, id: usize) {
    until(&format!("node {id} is ready"), TIMEOUT, || {
        let answer = get_or_nothing(cluster, id)?;
        (answer == 200).then_some(())
    });
}

/// The status of the readiness check; nothing while the node does not listen.
fn get_or_nothing(cluster: &Cluster, id: usize) -> Option<u16> {
    std::net::TcpStream::connect(cluster.http(id)).ok()?;
    Some(get(cluster.http(id), "/health/ready").status)
}

fn write(cluster: &Cluster, id: usize, value: &str) {
    let mut client = cluster.client(id);
    assert!((0..KEYS).all(|key| client.set(&format!("k{key}"), value)));
}

#[track_caller]
fn check(cluster: &Cluster, value: &str) {
    for id in 1..=3 {
        let mut client = cluster.client(id);
        let wrong =
            (0..KEYS).filter(|key| client.get(&format!("k{key}")).as_deref() != Some(value));
        assert_eq!(wrong.count(), 0, "keys that are not {value} at node {id}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn every_disk_can_be_replaced_in_turn() {
    let mut cluster = start::cluster();
    write(&cluster, 1, "v");
    let mut client = cluster.client(1);
    client.call(&["ACL", "SETUSER", "ann", "on", ">secret", "~*", "+@all"]).unwrap();
    client.call(&["STARLING", "KEYSPACE", "db2", "WRITE", "each_quorum"]).unwrap();
    for id in 1..=3 {
        (1..=3).for_each(|id| wait_until_ready(&cluster, id));
        cluster.stop(id);
        cluster.lose_directory(id);
        cluster.start_node(id);
    }
    wait_until_ready(&cluster, 3);
    check(&cluster, "v");
    // Nodes look at users and settings every few seconds: one that has just started may be late.
    for id in 1..=3 {
        let mut client = cluster.client(id);
        until(&format!("node {id} knows the user"), TIMEOUT, || {
            let known = client.call(&["AUTH", "ann", "secret"]).unwrap();
            (known.as_bytes() == Some(b"OK")).then_some(())
        });
        until(&format!("node {id} knows the setting"), TIMEOUT, || {
            let settings = client.call(&["STARLING", "KEYSPACE", "db2"]).unwrap();
            let mut words = settings.as_elements()?.iter();
            words.any(|word| word.as_bytes() == Some(b"each_quorum")).then_some(())
        });
    }
}

#[test]
#[ignore = "runs in CI"]
fn all_nodes_can_be_restored_from_backups() {
    let mut cluster = start::cluster();
    write(&cluster, 1, "old");
    cluster.stop_all();
    (1..=3).for_each(|id| _ = cluster.save_directory(id));
    cluster.start_all();
    write(&cluster, 2, "new");
    cluster.stop_all();
    (1..=3).for_each(|id| cluster.restore_directory(id, id));
    cluster.start_all();
    (1..=3).for_each(|id| wait_until_ready(&cluster, id));
    check(&cluster, "old");
    write(&cluster, 3, "newer");
    check(&cluster, "newer");
}

#[test]
fn restoring_one_node_from_a_backup_loses_nothing() {
    let mut cluster = start::cluster();
    write(&cluster, 1, "old");
    cluster.stop(1);
    cluster.save_directory(1);
    cluster.start_node(1);
    write(&cluster, 1, "new");
    cluster.kill(1);
    cluster.restore_directory(1, 1);
    cluster.start_node(1);
    check(&cluster, "new");
    write(&cluster, 1, "newer");
    check(&cluster, "newer");
}
