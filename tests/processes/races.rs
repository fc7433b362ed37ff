//! Runs the table of races on two partitioned datacenters of real processes.

#[path = "../../crates/redis/tests/races/table.rs"]
mod table;

use std::time::Duration;

use kit::{Client, TIMEOUT, Up, sleep, until};
use serde_json::Value;

use crate::start;
use table::races;
pub(crate) use table::show;

pub(crate) fn ask(client: &mut Client, line: &str) -> String {
    let args: Vec<&str> = line.split(' ').collect();
    show(&client.call(&args).unwrap())
}

fn status(up: &Up, node: usize) -> Value {
    up.client(node).status().unwrap()
}

/// The numbers of the nodes, by datacenter.
pub(crate) fn sides(up: &Up) -> [Vec<usize>; 2] {
    let datacenter = |node: &usize| status(up, *node)["datacenter"].as_str().unwrap().to_owned();
    let first = datacenter(&1);
    let (left, right) = (1..=4).partition(|node| datacenter(node) == first);
    [left, right]
}

pub(crate) fn cut_datacenters(up: &Up) {
    up.order(&["cut", "dc1", "dc2"]);
    // Nodes check a few times a second which peers they are cut off from.
    until("each node is linked to its neighbour only", TIMEOUT, || {
        let links = |node| status(up, node)["peers"].as_array().unwrap().clone();
        let is_apart = |node| links(node).iter().filter(|peer| peer["link"] == "up").count() == 1;
        (1..=4).all(is_apart).then_some(())
    });
}

#[test]
fn concurrent_writes_converge_as_documented() {
    let up = start::up(&["--nodes", "4", "--dcs", "2"]);
    let [left, right] = sides(&up);
    assert_eq!((left.len(), right.len()), (2, 2));
    let mut clients: Vec<Client> = (1..=4).map(|node| up.client(node)).collect();
    let play = |client: &mut Client, lines: &[String]| {
        for line in lines {
            if line == table::PAUSE {
                sleep(Duration::from_millis(table::PAUSE_MS));
                continue;
            }
            let reply = ask(client, line);
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    };
    let all = races();
    for race in &all {
        play(&mut clients[left[0] - 1], &race.both);
    }
    let spread = ask(&mut clients[left[0] - 1], "WAIT 3 10000");
    assert_eq!(spread, "3", "all nodes converge before the partition");
    cut_datacenters(&up);
    for race in &all {
        play(&mut clients[left[1] - 1], &race.left);
    }
    // The clock that orders writes counts milliseconds.
    sleep(Duration::from_millis(5));
    for race in &all {
        play(&mut clients[right[0] - 1], &race.right);
    }
    up.order(&["heal"]);
    for race in &all {
        for (line, expected) in &race.shows {
            let what = format!("{}: {line}", race.name);
            until(&what, TIMEOUT * 2, || {
                let answers: Vec<String> =
                    clients.iter_mut().map(|client| ask(client, line)).collect();
                let expected = expected.unwrap_or(&answers[0]);
                answers.iter().all(|answer| answer == expected).then_some(())
            });
        }
    }
    for race in &all {
        ask(&mut clients[right[1] - 1], &format!("DEL {}", race.key));
    }
    for race in &all {
        let line = format!("EXISTS {}", race.key);
        until(&format!("{}: removed", race.name), TIMEOUT, || {
            clients.iter_mut().all(|client| ask(client, &line) == "0").then_some(())
        });
    }
    up.stop();
}
