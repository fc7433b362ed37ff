//! Whole transactions and causal order in several datacenters, through cuts, killed primaries and
//! the loss of a datacenter.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kit::{Client, TIMEOUT, Up, sleep, text, until};
use resp::Reply;

use crate::races::ask;
use crate::start;

const ACCOUNTS: [&str; 4] = ["alice", "bob", "carol", "dave"];

/// What the clients of each node begin with.
const MODES: [&[&str]; 3] = [&["PING"], &["STARLING", "ORDER", "near"], &["READONLY"]];

/// Returns the id of the newest job, and whether its data is there.
const PEEK: &str = "local id = redis.call('LINDEX', KEYS[1], 0) \
                    return {id or '', id and redis.call('EXISTS', 'job:' .. id) or 1}";

/// What the applications have done.
#[derive(Default)]
struct Load {
    is_over: AtomicBool,
    audits_count: AtomicU64,
}

impl Load {
    /// Transfers money and queues jobs at one node, and audits both there.
    fn run(&self, node: usize, address: SocketAddr, mode: &[&str]) {
        let (mut round, is_read_only) = (0, mode == ["READONLY"]);
        while !self.is_over.load(Ordering::Relaxed) {
            if let Ok(mut client) = Client::connect(address)
                && client.call(mode).is_ok()
            {
                while !self.is_over.load(Ordering::Relaxed)
                    && (is_read_only || write(&mut client, node, round).is_some())
                    && audit(&mut client, node).is_some()
                {
                    round += 1;
                    self.audits_count.fetch_add(1, Ordering::Relaxed);
                    sleep(Duration::from_millis(2));
                }
            }
            round += 1;
            sleep(Duration::from_millis(50));
        }
    }

    fn go_on(&self) {
        let goal = self.audits_count.load(Ordering::Relaxed) + 1_000;
        until("the applications go on", TIMEOUT * 3, || {
            (self.audits_count.load(Ordering::Relaxed) >= goal).then_some(())
        });
    }
}

/// Ends the load also when the test fails.
struct Ending<'a>(&'a Load);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

fn write(client: &mut Client, node: usize, round: usize) -> Option<()> {
    let (from, to) = (ACCOUNTS[round % 4], ACCOUNTS[(round + 1 + node % 3) % 4]);
    let (id, data) = (format!("{node}.{round}"), format!("job:{node}.{round}"));
    let commands: [&[&str]; 6] = [
        &["MULTI"],
        &["DECRBY", from, "7"],
        &["INCRBY", to, "7"],
        &["EXEC"],
        &["HSET", &data, "task", "mail"],
        &["LPUSH", &format!("queue:{}", node % 2), &id],
    ];
    let is_done = |command| client.call(command).is_ok_and(|it| !matches!(it, Reply::Error(_)));
    commands.into_iter().all(is_done).then_some(())
}

fn audit(client: &mut Client, node: usize) -> Option<()> {
    let Reply::Array(held) = client.call(&[&["MGET"], &ACCOUNTS[..]].concat()).ok()? else {
        return None;
    };
    let sum: i64 = held.iter().map(|one| text(one).parse().unwrap_or(0)).sum();
    assert_eq!(sum, 0, "node {node} shows {held:?}: {}", ask(client, "INFO replication"));
    for queue in ["queue:0", "queue:1"] {
        let Reply::Array(job) = client.call(&["EVAL_RO", PEEK, "1", queue]).ok()? else {
            return None;
        };
        assert_eq!(job[1], Reply::Integer(1), "node {node} has job {} alone", text(&job[0]));
    }
    Some(())
}

/// Runs the applications at every node while `faults` happen.
fn under_load(up: &Up, faults: impl FnOnce(&Load)) {
    let load = Load::default();
    std::thread::scope(|scope| {
        let (load, _ending) = (&load, Ending(&load));
        for (node, address) in (1..).zip(up.addresses()) {
            for mode in MODES {
                scope.spawn(move || load.run(node, address, mode));
            }
        }
        load.go_on();
        faults(load);
    });
}

/// The nodes of a datacenter, its primary first.
pub(crate) fn nodes_of(up: &Up, datacenter: &str) -> Vec<usize> {
    let status = |node: usize| up.client(node).status().unwrap();
    let all = 1..=up.addresses().len();
    let mut nodes: Vec<usize> = all.filter(|it| status(*it)["datacenter"] == datacenter).collect();
    nodes.sort_by_key(|node| status(*node)["primaries"]["shards"] == 0);
    nodes
}

#[test]
#[ignore = "runs in CI"]
fn two_datacenters_keep_the_order_through_a_cut_a_failover_and_the_loss_of_one() {
    let up = start::up(&["--nodes", "6", "--dcs", "2"]);
    let (first, second) = (nodes_of(&up, "dc1"), nodes_of(&up, "dc2"));
    under_load(&up, |load| {
        up.order(&["cut", "dc1", "dc2"]);
        load.go_on();
        up.order(&["kill", &first[0].to_string()]);
        load.go_on();
        up.order(&["heal"]);
        up.order(&["start", &first[0].to_string()]);
        load.go_on();
        second.iter().for_each(|node| up.order(&["kill", &node.to_string()]));
        load.go_on();
    });
    for node in first {
        assert!(ask(&mut up.client(node), "INFO replication").contains("causal_order:cluster"));
    }
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn a_third_datacenter_gets_the_causes_through_the_second() {
    let up = start::up(&["--nodes", "3", "--dcs", "3"]);
    under_load(&up, |load| {
        up.order(&["cut", "dc1", "dc3"]);
        (0..2).for_each(|_| load.go_on());
        up.order(&["heal"]);
        load.go_on();
    });
    let node = up.redis(1).to_string();
    let checked =
        up.starling().args(["check", "--duration", "1s", "--node", &node]).output().unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stdout));
    up.stop();
}
