//! A transfer that a deposed primary has failed does not come on top of its successor's.

use std::assert_matches;

use kit::{Client, Cluster, TIMEOUT, until};
use resp::Reply;
use rustix::process::Signal;

use crate::races::ask;
use crate::start;

/// Moves all money from `a` to the key, then takes as many seconds as its argument says.
const TRANSFER: &str = "if redis.call('GET', 'a') ~= '100' then return 0 end
    redis.call('SET', 'a', 0)
    redis.call('INCRBY', KEYS[1], 100)
    local over = redis.call('TIME')[1] + ARGV[1]
    while redis.call('TIME')[1] + 0 < over do end
    return 1";

fn open_accounts(client: &mut Client) {
    assert_eq!(ask(client, "STARLING DOUBT error"), "OK");
    until("it is the primary", TIMEOUT, || {
        (ask(client, "STARLING FAILOVER") == "OK").then_some(())
    });
    assert_eq!(ask(client, "MSET a 100 b 0 c 0"), "OK");
    assert_eq!(ask(client, "STARLING LEVEL WRITE all"), "OK");
    until("all owners have the accounts", TIMEOUT, || {
        (ask(client, "SET c 0") == "OK").then_some(())
    });
    assert_eq!(ask(client, "STARLING LEVEL WRITE local_quorum"), "OK");
}

fn transfer_to_c(client: &mut Client) {
    assert_eq!(ask(client, "STARLING DOUBT error"), "OK");
    until("the next primary moves the money", TIMEOUT, || {
        client.call(&["EVAL", TRANSFER, "1", "c", "0"]).unwrap().as_integer()
    });
}

/// Reads the balances at the former primary, together with all other owners.
fn check_balances(mut former: Client, in_b: &str) {
    // Nodes that have just resumed may fail a read, and cause another election.
    assert_eq!(ask(&mut former, "STARLING DOUBT error"), "OK");
    until("all owners are in reach", TIMEOUT, || {
        ask(&mut former, "STARLING LEVEL READ all");
        let all = former.call(&["MGET", "a", "b", "c"]).unwrap();
        matches!(all, Reply::Array(_))
            .then(|| assert_eq!(histories::words(&all), ["0", in_b, "100"]))
    });
}

/// Sends node 1 a command while some followers stand still.
fn propose_without(cluster: &Cluster, followers: &[usize], command: &[&str]) -> Client {
    let mut client = cluster.client(1);
    open_accounts(&mut client);
    followers.iter().for_each(|id| cluster.signal(*id, Signal::STOP));
    client.send(command).unwrap();
    client
}

/// Waits until the command has failed, and the followers have lost what was in their sockets.
fn fail(cluster: &mut Cluster, followers: &[usize], mut client: Client) {
    let failed = client.receive().unwrap();
    assert_matches!(failed, Reply::Error(_));
    cluster.wait_for_log(1, "were not committed");
    followers.iter().for_each(|id| cluster.kill(*id));
}

/// Has the followers elect one of them, which moves the money, while the others stand still.
fn fail_over(cluster: &mut Cluster, followers: &[usize], others: &[usize]) {
    others.iter().for_each(|id| cluster.signal(*id, Signal::STOP));
    followers.iter().for_each(|id| cluster.start_node(*id));
    transfer_to_c(&mut cluster.client(followers[0]));
    others.iter().for_each(|id| cluster.signal(*id, Signal::CONT));
}

const TO_B: &[&str] = &["EVAL", TRANSFER, "1", "b", "0"];

#[test]
fn a_transfer_of_a_primary_that_is_cut_off_never_happens() {
    let mut cluster = start::cluster();
    let client = propose_without(&cluster, &[2, 3], TO_B);
    fail(&mut cluster, &[2, 3], client);
    fail_over(&mut cluster, &[2, 3], &[1]);
    check_balances(cluster.client(1), "0");
    cluster.kill(1);
    cluster.start_node(1);
    check_balances(cluster.client(1), "0");
}

#[test]
#[ignore = "runs in CI"]
fn nor_if_that_primary_crashes() {
    let mut cluster = start::cluster();
    let _client = propose_without(&cluster, &[2, 3], TO_B);
    kit::sleep(kit::seconds(1) / 4);
    [1, 2, 3].into_iter().for_each(|id| cluster.kill(id));
    fail_over(&mut cluster, &[2, 3], &[]);
    cluster.start_node(1);
    check_balances(cluster.client(1), "0");
}

#[test]
#[ignore = "runs in CI"]
fn nor_if_another_datacenter_increments_its_counter() {
    let mut cluster = start::cluster_in(&[1, 1, 1, 2], "");
    let mut afar = cluster.client(4);
    let client = propose_without(&cluster, &[2, 3], TO_B);
    assert_eq!(afar.call(&["INCR", "b"]).unwrap(), Reply::Integer(1));
    fail(&mut cluster, &[2, 3], client);
    fail_over(&mut cluster, &[2, 3], &[1]);
    check_balances(cluster.client(1), "1");
}

#[test]
#[ignore = "runs in CI"]
fn nor_a_large_write_or_a_bulk_clear() {
    let large = format!("redis.call('SET', 'large', ('x'):rep(2e7)) {TRANSFER}");
    for command in [&["EVAL", &large, "1", "b", "0"][..], &["FLUSHALL"]] {
        let mut cluster = start::cluster();
        let client = propose_without(&cluster, &[2, 3], command);
        fail(&mut cluster, &[2, 3], client);
        fail_over(&mut cluster, &[2, 3], &[1]);
        check_balances(cluster.client(1), "0");
    }
}

/// Node 2 has logged the transfer. First it stands still with the primary, then that is lost.
#[test]
#[ignore = "runs in CI"]
fn nor_if_a_follower_has_it_and_misses_the_election() {
    for is_primary_lost in [false, true] {
        let mut cluster = start::cluster_in(&[1; 5], "replication = 5");
        let client = propose_without(&cluster, &[3, 4, 5], TO_B);
        fail(&mut cluster, &[3, 4, 5], client);
        if is_primary_lost {
            cluster.kill(1);
            fail_over(&mut cluster, &[3, 4, 5], &[2]);
            // The next election needs node 2.
            cluster.kill(3);
            until("there is a primary again", TIMEOUT, || {
                cluster.client(2).set("other", "1").then_some(())
            });
            [1, 3].into_iter().for_each(|id| cluster.start_node(id));
        } else {
            fail_over(&mut cluster, &[3, 4, 5], &[1, 2]);
        }
        check_balances(cluster.client(2), "0");
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_script_that_is_running_when_its_primary_is_cut_off_leaves_nothing() {
    let up = start::up(&[]);
    let mut client = up.client(1);
    open_accounts(&mut client);
    client.send(&["EVAL", TRANSFER, "1", "b", "5"]).unwrap();
    up.order(&["cut", "1", "2"]);
    up.order(&["cut", "1", "3"]);
    let failed = client.receive().unwrap();
    assert_matches!(failed, Reply::Error(_));
    transfer_to_c(&mut up.client(2));
    up.order(&["heal"]);
    check_balances(client, "0");
}
