//! A node that is killed in the middle of a long transaction keeps all of it or none.

use std::fs;

use kit::{Client, Cluster, TIMEOUT, until};

use crate::races::ask;
use crate::start;

const COMMANDS_COUNT: usize = 20_000;

const SCRIPT: &str = "for n = 1, 10000 do redis.call('incr', 'a') redis.call('incr', 'b' .. n) end \
    while true do end";

/// The bytes of a node's log.
fn log_size(cluster: &Cluster, id: usize) -> u64 {
    let mut directories = vec![cluster.data(id)];
    let mut size = 0;
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap().flatten() {
            if entry.path().is_dir() {
                directories.push(entry.path());
            } else if entry.file_name().to_string_lossy().starts_with("log-") {
                size += entry.metadata().map_or(0, |it| it.len());
            }
        }
    }
    size
}

/// Kills node 1, which is primary, once it has logged a part of what `send` makes it do. Returns
/// how many of the writes each node then has.
fn left_after_kill(cluster: &mut Cluster, send: impl Fn(&mut Client)) -> Vec<String> {
    let mut client = cluster.client(1);
    until("it writes", TIMEOUT, || (ask(&mut client, "SET a 0") == "OK").then_some(()));
    let before = log_size(cluster, 1);
    send(&mut client);
    until("a part is logged", TIMEOUT, || (log_size(cluster, 1) > before + 200_000).then_some(()));
    cluster.kill(1);
    cluster.start_until_ready(1);
    let left = |id| {
        let mut client = cluster.client(id);
        assert_eq!(ask(&mut client, "STARLING LEVEL READ all"), "OK");
        until("it reads", TIMEOUT, || {
            Some(ask(&mut client, "GET a")).filter(|it| !it.starts_with('-'))
        })
    };
    cluster.members().into_iter().map(left).collect()
}

#[test]
fn a_kill_in_a_long_script_leaves_none_of_it() {
    for mut cluster in [start::lone(""), start::cluster()] {
        let left = left_after_kill(&mut cluster, |to| to.send(&["EVAL", SCRIPT, "0"]).unwrap());
        assert!(left.iter().all(|count| count == "0"), "{left:?}");
    }
}

#[test]
fn a_kill_in_a_long_multi_leaves_all_of_it_or_none() {
    for mut cluster in [start::lone(""), start::cluster()] {
        let left = left_after_kill(&mut cluster, |client| {
            assert_eq!(ask(client, "MULTI"), "OK");
            for _ in 0..COMMANDS_COUNT / 1_000 {
                client.send_bytes("INCR a\r\n".repeat(1_000).as_bytes()).unwrap();
                (0..1_000).for_each(|_| _ = client.receive().unwrap());
            }
            client.send(&["EXEC"]).unwrap();
        });
        let is_whole = |all: String| left.iter().all(|count| *count == all);
        assert!(is_whole("0".into()) || is_whole(COMMANDS_COUNT.to_string()), "{left:?}");
    }
}
