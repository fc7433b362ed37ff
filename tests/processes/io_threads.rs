//! Connections on IO threads. The other tests run on them too with `STARLING_IO_THREADS=2`.

use std::fs;
use std::thread::scope;

use kit::{Client, TIMEOUT, until};
use resp::Reply;

use crate::start;

const SETTINGS: &str = "io_threads = 2";

fn clients_count(client: &mut Client) -> usize {
    kit::text(&client.call(&["CLIENT", "LIST"]).unwrap()).lines().count()
}

#[test]
fn pipelines_of_many_clients_are_answered_in_order() {
    let node = start::lone(SETTINGS);
    scope(|scope| {
        for key in 0..16 {
            let (mut client, key) = (node.client(1), key.to_string());
            scope.spawn(move || {
                let commands = vec![["INCR", key.as_str()]; 500];
                for round in 0..4 {
                    let counts = (1..=500).map(|count| Reply::Integer(500 * round + count));
                    assert_eq!(client.pipeline(&commands).unwrap(), counts.collect::<Vec<_>>());
                }
            });
        }
    });
    let info = kit::text(&node.client(1).call(&["INFO", "server"]).unwrap());
    let pid = info.lines().find_map(|line| line.strip_prefix("process_id:")).unwrap();
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return };
    let names = threads.map(|thread| fs::read_to_string(thread.unwrap().path().join("comm")));
    assert_eq!(names.flatten().filter(|name| name.starts_with("io-")).count(), 2);
}

#[test]
fn a_large_last_reply_is_whole_before_the_connection_ends() {
    let (node, value) = (start::lone(SETTINGS), "v".repeat(8 << 20));
    assert!(node.client(1).set("large", &value));
    for ends_with_quit in [true, false] {
        let mut client = node.client(1);
        client.send(&["GET", "large"]).unwrap();
        if ends_with_quit { client.send(&["QUIT"]) } else { client.end() }.unwrap();
        assert!(client.receive().unwrap().as_bytes() == Some(value.as_bytes()));
        assert_eq!(client.receive().is_ok(), ends_with_quit);
        assert!(client.receive().is_err());
    }
}

#[test]
fn a_client_that_does_not_read_holds_up_no_other_and_is_forgotten_when_it_leaves() {
    let node = start::lone("io_threads = 1");
    let (mut other, mut stuck) = (node.client(1), node.client(1));
    assert!(other.set("large", &"v".repeat(1 << 20)));
    (0..200).for_each(|_| stuck.send(&["GET", "large"]).unwrap());
    (0..100).for_each(|number| assert!(other.set("k", &number.to_string())));
    assert!(node.memory(1) < 150 << 20, "its replies are not all made");
    drop(stuck);
    until("it is gone", TIMEOUT, || (clients_count(&mut other) == 1).then_some(()));
}

#[test]
fn a_blocked_client_that_has_left_takes_no_element() {
    let node = start::lone(SETTINGS);
    let (mut other, mut blocked) = (node.client(1), node.client(1));
    blocked.send(&["BLPOP", "jobs", "0"]).unwrap();
    until("it is there", TIMEOUT, || (clients_count(&mut other) == 2).then_some(()));
    drop(blocked);
    until("it is gone", TIMEOUT, || (clients_count(&mut other) == 1).then_some(()));
    other.call(&["LPUSH", "jobs", "one"]).unwrap();
    assert_eq!(other.call(&["LLEN", "jobs"]).unwrap(), Reply::Integer(1));
}

#[test]
fn a_client_over_the_limit_is_told_so() {
    let node = start::lone(&format!("{SETTINGS}\nclients_count_max = 1"));
    let _held = until("a client is let in", TIMEOUT, || {
        Some(node.client(1)).and_then(|mut client| client.set("k", "v").then_some(client))
    });
    assert!(kit::text(&node.client(1).receive().unwrap()).contains("max number of clients"));
}
