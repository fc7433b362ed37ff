//! Membership changes under writes: one joins, one leaves, one is killed and replaced.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use kit::{Client, Cluster, Member, until};
use resp::Reply;
use serde_json::Value;

use crate::ordering::race;
use crate::start::{self, starling};

/// Rounds of gossip ten times as fast as usual: what takes half a minute takes three seconds.
pub(crate) const LINES: &str = "gossip_interval_ms = 100\nflush = \"periodic\"";

const TIMEOUT: Duration = Duration::from_secs(60);

const COUNTERS: usize = 8;

/// A counter's acknowledged increments, and those of unknown outcome.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    acknowledged: u64,
    unknown: u64,
}

/// A client that increments counters and adds members to sets at the level quorum.
struct Writer {
    addresses: Mutex<Vec<SocketAddr>>,
    is_told_to_stop: AtomicBool,
}

#[derive(Debug, Default)]
struct Written {
    counts: BTreeMap<usize, Count>,
    members: Vec<String>,
}

impl Writer {
    fn run(&self, name: &str) -> Written {
        let mut written = Written::default();
        let mut client: Option<Client> = None;
        for round in 0usize.. {
            if self.is_told_to_stop.load(Ordering::Relaxed) {
                break;
            }
            let address = {
                let addresses = self.addresses.lock().unwrap();
                addresses[round / 50 % addresses.len()]
            };
            if round % 50 == 0 || client.is_none() {
                client = connect(address);
            }
            let Some(connected) = &mut client else { continue };
            let counter = round % COUNTERS;
            let count = written.counts.entry(counter).or_default();
            match connected.call(&["INCR", &format!("counter-{counter}")]) {
                Ok(Reply::Integer(_)) => count.acknowledged += 1,
                Ok(_) => count.unknown += 1,
                Err(_) => {
                    count.unknown += 1;
                    client = None;
                    continue;
                }
            }
            let member = format!("{name}-{round}");
            match connected.call(&["SADD", &format!("set-{counter}"), &member]) {
                Ok(Reply::Integer(1)) => written.members.push(format!("set-{counter} {member}")),
                Ok(_) => {}
                Err(_) => client = None,
            }
        }
        written
    }
}

/// Connects for writing at the level quorum.
fn connect(address: SocketAddr) -> Option<Client> {
    let mut client = Client::connect(address).ok()?;
    client.call(&["STARLING", "LEVEL", "WRITE", "QUORUM"]).ok()?;
    Some(client)
}

/// Starts a node that lists only itself and joins through node 1; returns its id.
pub(crate) fn join(cluster: &mut Cluster, args: &[&str]) -> usize {
    let id = cluster.add(Member::in_rack(cluster.nodes_count() + 1));
    cluster.configure(id, &format!("{LINES}\n{}", start::SETTINGS), id..=id);
    cluster.start_node_with(id, &[&["--join", &cluster.redis(1).to_string()], args].concat());
    id
}

pub(crate) fn node_command(address: SocketAddr, words: &[&str]) -> (bool, String) {
    let ended = starling().arg("node").args(words).args(["--node", &address.to_string()]).output();
    let ended = ended.unwrap();
    let text = String::from_utf8(ended.stdout).unwrap() + &String::from_utf8_lossy(&ended.stderr);
    (ended.status.success(), text)
}

/// The members as node 1 sees them.
pub(crate) fn list(address: SocketAddr) -> Value {
    let (_, text) = node_command(address, &["list", "--all", "--json"]);
    serde_json::from_str(&text).unwrap_or_default()
}

fn state_of(list: &Value, node: usize) -> Option<String> {
    let members = list["members"].as_array()?;
    let member = members.iter().find(|member| member["node"] == node)?;
    Some(member["state"].as_str()?.to_owned())
}

/// Waits until no member is joining or leaving and a node is in a state.
pub(crate) fn wait_for(address: SocketAddr, node: usize, state: &str) {
    until(&format!("node {node} is {state}"), TIMEOUT, || {
        let list = list(address);
        let is_there = state_of(&list, node).as_deref() == Some(state);
        (is_there && list["at_rest"] == true).then_some(())
    });
}

fn churn(cluster: &mut Cluster, writer: &Writer) {
    let first = cluster.redis(1);
    let joined = join(cluster, &[]);
    wait_for(first, joined, "active");
    let with_joined = [first, cluster.redis(joined)];
    writer.addresses.lock().unwrap().extend(&with_joined[1..]);

    let (_, plan) = node_command(first, &["leave", "2"]);
    assert!(plan.contains("node 2 leaves") && plan.contains("nothing was changed"), "{plan}");
    assert_eq!(state_of(&list(first), 2).as_deref(), Some("active"), "a plan changes nothing");
    *writer.addresses.lock().unwrap() = with_joined.to_vec();
    let (is_done, text) = node_command(first, &["leave", "2", "--yes", "--wait"]);
    assert!(is_done && text.contains("node 2 has left"), "{text}");
    cluster.stop(2);

    let (is_done, text) = node_command(first, &["remove", "3", "--yes"]);
    assert!(!is_done && text.contains("node 3 is up"), "{text}");
    let replacing = join(cluster, &["--replace", "3"]);
    cluster.wait_for_log(replacing, "node 3 is up: stop it before replacing it");
    cluster.kill(3);
    wait_for(first, replacing, "active");
    assert_eq!(state_of(&list(first), 3).as_deref(), Some("removed"));
}

/// Checks that each node returns every acknowledged write, locally and at quorum.
fn check(cluster: &Cluster, nodes: &[usize], written: &[Written]) {
    for node in nodes {
        let mut client = cluster.client(*node);
        client.call(&["STARLING", "LEVEL", "READ", "QUORUM"]).unwrap();
        for counter in 0..COUNTERS {
            let counts = written.iter().filter_map(|one| one.counts.get(&counter));
            let (mut low, mut high) = (0, 0);
            for count in counts {
                low += count.acknowledged;
                high += count.acknowledged + count.unknown;
            }
            let shown: u64 = client.get(&format!("counter-{counter}")).unwrap().parse().unwrap();
            assert!((low..=high).contains(&shown), "counter {counter} at {node}: {low}, {shown}");
        }
        for member in written.iter().flat_map(|one| &one.members) {
            let (set, member) = member.split_once(' ').unwrap();
            let reply = client.call(&["SISMEMBER", set, member]).unwrap();
            assert_eq!(reply, Reply::Integer(1), "{member} of {set} at node {node}");
        }
    }
}

#[test]
#[ignore = "runs in CI"]
fn moving_shards_lose_no_acknowledged_write() {
    let mut cluster = start::cluster_with(&format!("{LINES}\nprimaries = \"spread\""));
    let writer = Writer {
        addresses: Mutex::new(cluster.addresses()),
        is_told_to_stop: AtomicBool::new(false),
    };
    let written: Vec<Written> = thread::scope(|scope| {
        let writers = ["a", "b"].map(|name| scope.spawn(|| writer.run(name)));
        let churned = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            churn(&mut cluster, &writer);
        }));
        writer.is_told_to_stop.store(true, Ordering::Relaxed);
        let written = writers.into_iter().map(|writer| writer.join().unwrap()).collect();
        churned.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        written
    });
    let members: usize = written.iter().map(|one| one.members.len()).sum();
    assert!(members > 100, "only {members} were acknowledged");
    check(&cluster, &[1, 4, 5], &written);
}

#[test]
fn a_member_starts_at_once_while_the_node_that_it_has_joined_is_down() {
    let mut cluster = start::cluster_with(LINES);
    let id = join(&mut cluster, &[]);
    wait_for(cluster.redis(2), id, "active");
    let first = cluster.redis(1).to_string();
    cluster.kill(1);
    cluster.kill(id);
    cluster.start_node_with(id, &["--join", &first]);
    // The request to join would be repeated for a minute.
    until("it serves", Duration::from_secs(30), || connect(cluster.redis(id)));
    until("a write succeeds", TIMEOUT, || cluster.client(id).set("key", "value").then_some(()));
}

#[test]
fn a_node_with_seeds_founds_nothing_and_comes_back_with_or_without_its_disk() {
    let mut cluster = start::cluster_with(LINES);
    until("a write succeeds", TIMEOUT, || cluster.client(1).set("kept", "yes").then_some(()));
    let id = cluster.add(Member::in_rack(4));
    let seeds = ["nowhere.invalid:1".to_owned(), cluster.redis(2).to_string()];
    cluster.configure_alone(id, &format!("{LINES}\n{}\nseeds = {seeds:?}", start::SETTINGS));
    let has_data = |cluster: &Cluster| {
        until("it has the data", TIMEOUT, || cluster.client(id).get("kept"));
        wait_for(cluster.redis(1), id, "active");
    };
    cluster.stop(2);
    cluster.start_node(id);
    cluster.wait_for_log(id, &format!("waiting to join: no node answers at {}", seeds[1]));
    assert!(Client::connect(cluster.redis(id)).is_err());
    // As process 1 of a container it would ignore a signal that it does not handle.
    cluster.stop(id);
    cluster.start_node(id);
    cluster.start_node(2);
    has_data(&cluster);

    cluster.kill(id);
    cluster.lose_directory(id);
    cluster.start_node(id);
    has_data(&cluster);

    cluster.stop(2);
    cluster.stop(id);
    cluster.start_until_ready(id);
    has_data(&cluster);
}

#[test]
fn an_application_is_correct_while_a_member_joins_and_leaves() {
    let mut cluster = start::cluster_with(LINES);
    let addresses = cluster.addresses();
    race(&addresses, histories::Slots::Many, || {
        let joined = join(&mut cluster, &[]);
        wait_for(addresses[0], joined, "active");
        let (is_done, text) = node_command(addresses[0], &["leave", "4", "--yes", "--wait"]);
        assert!(is_done, "{text}");
    });
}

#[test]
#[ignore = "runs in CI"]
fn an_application_with_hash_tags_is_correct_while_the_cluster_is_sharded_and_united() {
    let mut cluster = start::cluster_with(LINES);
    let addresses = cluster.addresses();
    let joined = join(&mut cluster, &[]);
    wait_for(addresses[0], joined, "active");
    race(&addresses, histories::Slots::One, || {
        for kind in ["spread", "one"] {
            let (is_done, text) =
                node_command(addresses[0], &["set", "primaries", kind, "--yes", "--wait"]);
            assert!(is_done, "{text}");
        }
    });
}
