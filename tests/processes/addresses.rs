//! Nodes whose addresses change: the others find them again, and they find the others.

use std::fs;

use kit::Addresses;

use crate::start;

#[test]
fn members_that_move_one_after_the_other_find_each_other() {
    let mut cluster = start::cluster();
    for id in [1, 3, 2] {
        cluster.stop(id);
        cluster.move_away(id);
        cluster.start_node(id);
        cluster.wait_for_links();
    }
}

#[test]
fn members_that_all_moved_reconnect_with_new_addresses() {
    let mut cluster = start::cluster();
    cluster.client(1).call(&["SET", "a", "1"]).unwrap();
    cluster.stop_all();
    for id in 1..=3 {
        cluster.move_away(id);
    }
    cluster.start_node(1);
    drop(cluster.client(1));
    let told = cluster.redis(1).to_string();
    for id in [2, 3] {
        cluster.start_node_with(id, &["--join", &told]);
    }
    cluster.wait_for_links();
    assert_eq!(cluster.client(3).get("a").as_deref(), Some("1"));
}

#[test]
fn a_clone_of_a_running_node_is_refused() {
    let mut cluster = start::cluster();
    cluster.stop(2);
    let copy = cluster.save_directory(2);
    cluster.start_all();
    let mut config = fs::read_to_string(cluster.file(2, "toml")).unwrap();
    config = config.replace(&format!("{:?}", cluster.data(2)), &format!("{copy:?}"));
    for (from, to) in cluster.addresses_of(2).all().into_iter().zip(Addresses::free().all()) {
        config = config.replace(&from.to_string(), &to.to_string());
    }
    fs::write(cluster.file(2, "copy.toml"), config).unwrap();
    let (ended, said) = cluster.run_beside(2, &cluster.file(2, "copy.toml"));
    assert!(!ended.success(), "{ended}");
    assert!(said.contains("another process runs as node 2 of this cluster"), "{said}");
    cluster.wait_for_links();
    cluster.client(2).call(&["SET", "a", "1"]).unwrap();
}
