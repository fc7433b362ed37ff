//! Real processes while a node or a datacenter stays away.

use std::net::{SocketAddr, TcpStream};

use kit::{Client, TIMEOUT, until};

use crate::races::{ask, show};
use crate::start;
use crate::web::get;

/// Repeats commands on new connections until the last one's reply is no error, and returns that.
fn answer(address: SocketAddr, lines: &[&str]) -> String {
    until(&format!("{lines:?} succeed at {address}"), TIMEOUT, || {
        let mut client = Client::connect(address).ok()?;
        let mut call = |line: &&str| client.call(&Vec::from_iter(line.split(' '))).ok();
        let replies: Vec<_> = lines.iter().map(&mut call).collect::<Option<_>>()?;
        replies.last().filter(|reply| !reply.is_error()).map(show)
    })
}

fn wait_until_ready(http: SocketAddr) {
    until(&format!("{http} is ready"), TIMEOUT, || {
        TcpStream::connect(http).ok()?;
        (get(http, "/health/ready").status == 200).then_some(())
    });
}

#[test]
fn a_datacenter_alone_gets_over_crashes_under_load() {
    let up = start::up(&["--nodes", "6", "--dcs", "2"]);
    assert_eq!(answer(up.redis(1), &["SET kept yes"]), "OK");
    (4..=6).for_each(|node| up.order(&["kill", &node.to_string()]));
    for node in 1..=3 {
        let (mut busy, name) = (up.client(node), node.to_string());
        busy.send_bytes(&b"INCR busy\r\n".repeat(20_000)).unwrap();
        busy.receive().unwrap();
        up.order(&["kill", &name]);
        up.order(&["start", &name]);
        wait_until_ready(up.http(node));
        assert_eq!(answer(up.redis(node), &["INCR after", "GET kept"]), "yes");
    }
    up.stop();
}

#[test]
fn a_bound_on_staleness_holds_with_a_node_down() {
    let up = start::up(&[]);
    up.order(&["kill", "3"]);
    assert_eq!(answer(up.redis(1), &["SET k v"]), "OK");
    assert_eq!(answer(up.redis(2), &["STARLING STALENESS 1", "GET k"]), "v");
    up.stop();
}

/// With a round of gossip in 50 ms, any wait that is counted in rounds is soon over.
#[test]
fn founders_that_lose_their_disks_wait_for_the_one_that_has_the_data() {
    let mut cluster = start::cluster_with("gossip_interval_ms = 50");
    (1..=3).for_each(|id| wait_until_ready(cluster.http(id)));
    assert_eq!(answer(cluster.redis(1), &["STARLING LEVEL WRITE all", "SET k v"]), "OK");
    cluster.stop_all();
    for id in [2, 3] {
        cluster.lose_directory(id);
        cluster.start_until_answer(id, &[]);
    }
    let mut client = cluster.client(2);
    let end = kit::now() + std::time::Duration::from_secs(5);
    while kit::now() < end {
        let reply = ask(&mut client, "GET k");
        assert!(reply.starts_with("-NOREPLICAS"), "{reply}");
    }
    cluster.start_node(1);
    assert_eq!(answer(cluster.redis(2), &["GET k"]), "v");
}
