//! Real processes while a node or a datacenter stays away.

use std::net::{SocketAddr, TcpStream};

use kit::{Client, Cluster, Member, TIMEOUT, seconds, until};
use rustix::process::Signal;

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

/// Runs a command of the binary against a node; returns whether it succeeded, and its output.
fn run(cluster: &Cluster, id: usize, command: &str) -> (bool, String) {
    let node = cluster.redis(id).to_string();
    let output = cluster.starling().args([command, "--node", &node]).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

/// Starts three empty founders, and checks that they serve only after `starling init` at one.
fn check_founding(cluster: &mut Cluster, asked: usize) {
    (1..=3).for_each(|id| cluster.start_until_ready(id));
    cluster.wait_for_links();
    let end = kit::now() + seconds(2);
    while kit::now() < end {
        for id in 1..=3 {
            assert_eq!(get(cluster.http(id), "/health/live").status, 200);
            assert_eq!(get(cluster.http(id), "/health/ready").status, 503);
            assert_eq!(get(cluster.http(id), "/health/serving").status, 503);
        }
        let refusal = ask(&mut cluster.client(1), "SET early v");
        assert!(refusal.starts_with("-NOREPLICAS") && refusal.contains("init"), "{refusal}");
    }
    until("the status names the problem", TIMEOUT, || {
        run(cluster, 1, "status").1.contains("not-founded").then_some(())
    });
    assert_eq!(run(cluster, asked, "init"), (true, "the cluster is initialized\n".into()));
    (1..=3).for_each(|id| wait_until_ready(cluster.http(id)));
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
#[ignore = "runs in CI"]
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
    let end = kit::now() + seconds(5);
    while kit::now() < end {
        let reply = ask(&mut client, "GET k");
        assert!(reply.starts_with("-NOREPLICAS"), "{reply}");
    }
    cluster.start_node(1);
    assert_eq!(answer(cluster.redis(2), &["GET k"]), "v");
}

#[test]
fn empty_founders_serve_only_after_init() {
    let mut cluster = Cluster::new(&start::BINARY, TIMEOUT);
    for id in [1, 2, 3].map(|rack| cluster.add(Member::in_rack(rack))) {
        cluster.configure(id, &format!("gossip_interval_ms = 50\n{}", start::SETTINGS), 1..=3);
    }
    check_founding(&mut cluster, 2);
    assert_eq!(answer(cluster.redis(1), &["SET k v"]), "OK");
    let unchanged = "the cluster was already initialized; nothing was changed\n";
    assert_eq!(run(&cluster, 3, "init"), (true, unchanged.into()));
    assert_eq!(answer(cluster.redis(3), &["STARLING LEVEL READ quorum", "GET k"]), "v");

    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| cluster.lose_directory(id));
    check_founding(&mut cluster, 1);
    assert_eq!(answer(cluster.redis(2), &["EXISTS k"]), "0");
}

/// No peer can notice this copy: it is of the last incarnation, and node 3 has restarted since.
#[test]
#[ignore = "runs in CI"]
fn a_node_that_is_told_of_its_restore_waits_for_the_one_that_has_the_data() {
    let mut cluster = start::cluster_with("gossip_interval_ms = 50");
    (1..=3).for_each(|id| wait_until_ready(cluster.http(id)));
    assert_eq!(answer(cluster.redis(1), &["STARLING LEVEL WRITE all", "SET k v"]), "OK");
    // A clean stop saves the ranks, so that the copy has them.
    cluster.stop_all();
    cluster.start_all();
    (1..=3).for_each(|id| wait_until_ready(cluster.http(id)));
    cluster.signal(2, Signal::STOP);
    cluster.save_directory(2);
    cluster.signal(2, Signal::CONT);
    cluster.kill(3);
    assert_eq!(answer(cluster.redis(1), &["SET lock first"]), "OK");
    (1..=2).for_each(|id| cluster.kill(id));
    cluster.restore_directory(2, 2);
    cluster.start_until_answer(2, &["--restored"]);
    cluster.start_until_answer(3, &[]);
    let end = kit::now() + seconds(5);
    while kit::now() < end {
        for (id, line) in [(2, "GET lock"), (3, "GET lock"), (3, "SET lock second NX")] {
            let mut client = cluster.client(id);
            assert_eq!(ask(&mut client, "STARLING LEVEL READ quorum"), "OK");
            let reply = ask(&mut client, line);
            assert!(reply.starts_with("-NOREPLICAS"), "{line} at node {id}: {reply}");
        }
    }
    cluster.start_node(1);
    for id in 1..=3 {
        assert_eq!(answer(cluster.redis(id), &["STARLING LEVEL READ quorum", "GET lock"]), "first");
    }
}
