//! An application that was written for one Redis is correct on three nodes, also while the primary
//! fails.

use std::net::SocketAddr;
use std::time::Duration;

use histories::{History, OpenCalls, Slots, words};
use kit::{TIMEOUT, record, sleep, until};
use resp::Reply;

use crate::races::ask;
use crate::start;

/// Records a history and judges it. The first node is the primary at the start; its clients may
/// wait with it.
pub(crate) fn race(addresses: &[SocketAddr], slots: Slots, happen: impl FnOnce()) {
    let (mut calls, happened_at) = record(addresses, (0, slots), happen);
    for call in &mut calls {
        // Only the first node may find itself without a majority.
        call.is_unordered = call.node == 1 && call.ended > Some(happened_at);
        let waited = call.ended.unwrap() - call.begun;
        assert!(call.node == 1 || waited < Duration::from_millis(1_500), "{call}");
        // More than the search demands of a transfer with an unknown end: it shows whole.
        if let ([Reply::Array(all)], true) =
            (&call.replies[..], call.commands[0].starts_with("MGET"))
        {
            let balances = all.iter().flat_map(words).map(|word| word.parse::<i64>().unwrap());
            assert_eq!(balances.sum::<i64>(), 0, "{call}");
        }
    }
    let verdict = History { calls, clock_error: Duration::from_millis(50), ..History::default() }
        .judge(OpenCalls::RunWhole);
    assert!(verdict.failure().is_none(), "{}", verdict.failure().unwrap());
    assert!(verdict.ordered_count > 1_500, "{verdict:?}");
}

/// Gives the primary a fault for three seconds.
fn race_through(faults: &[&[&str]], end: &[&str]) {
    let up = start::up(&[]);
    race(&up.addresses(), Slots::Many, || {
        faults.iter().for_each(|fault| up.order(fault));
        sleep(Duration::from_secs(3));
        up.order(end);
    });
}

#[test]
fn an_application_is_correct_while_the_primary_is_killed() {
    race_through(&[&["kill", "1"]], &["start", "1"]);
}

#[test]
#[ignore = "runs in CI"]
fn an_application_is_correct_while_the_primary_is_frozen() {
    race_through(&[&["pause", "1"]], &["resume", "1"]);
}

#[test]
#[ignore = "runs in CI"]
fn an_application_is_correct_while_the_primary_is_cut_off() {
    race_through(&[&["cut", "1", "2"], &["cut", "1", "3"]], &["heal"]);
}

#[test]
#[ignore = "runs in CI"]
fn an_application_is_correct_while_the_primary_is_cut_off_from_one_node() {
    race_through(&[&["cut", "1", "2"]], &["heal"]);
}

#[test]
#[ignore = "runs in CI"]
fn an_application_is_correct_while_the_operator_moves_the_primary() {
    let up = start::up(&[]);
    race(&up.addresses(), Slots::Many, || {
        for node in [3, 2, 1] {
            assert_eq!(ask(&mut up.client(node), "STARLING FAILOVER"), "OK");
        }
    });
}

#[test]
fn every_node_names_the_primary_that_it_has_voted_for() {
    let mut cluster = start::cluster();
    assert!(cluster.client(3).set("k", "v"));
    cluster.kill(1);
    let master = |node| {
        ask(&mut cluster.cluster_client(node), "CLUSTER SLOTS").split(' ').nth(3).map(str::to_owned)
    };
    let lost = Some(cluster.addresses_of(1).cluster().port().to_string());
    until("both name another", TIMEOUT, || {
        (master(2) == master(3) && master(2) != lost).then_some(())
    });
}

#[test]
fn a_command_on_one_shard_is_atomic_with_spread_primaries() {
    let cluster = start::cluster_with("primaries = \"spread\"");
    let (mut writer, mut reader) = (cluster.client(1), cluster.client(2));
    // More calls than a node handles in one turn.
    let read: Vec<&str> = ["MGET"].into_iter().chain(std::iter::repeat_n("n", 20_000)).collect();
    for _ in 0..3 {
        reader.send(&read).unwrap();
        (0..100).for_each(|_| _ = ask(&mut writer, "INCR n"));
        let Reply::Array(values) = reader.receive().unwrap() else { panic!("MGET has failed") };
        assert!(values.iter().all(|value| *value == values[0]));
    }
}
