//! An application that was written for one Redis is correct on three nodes, also while the primary
//! fails.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use kit::{Client, TIMEOUT, now, sleep, until};
use resp::Reply;

use crate::races::ask;
use crate::start;

const ACCOUNTS: usize = 8;
const BALANCE: i64 = 100;

/// One client's results.
#[derive(Debug, Default)]
struct Given {
    ids: Vec<i64>,
    locks: Vec<usize>,
    elements: Vec<Vec<u8>>,
    /// Sums of all accounts, read at once.
    sums: BTreeSet<i64>,
    longest: Duration,
}

/// Takes ids, locks and elements at one node, and transfers and audits money, until stopped.
/// Reconnects on failure.
fn use_as_one_redis(
    address: SocketAddr,
    accounts: &[String],
    round: &AtomicUsize,
    ends: &AtomicBool,
) -> Given {
    let (mut client, mut given) = (None, Given::default());

    while !ends.load(Ordering::Relaxed) {
        let turn = round.fetch_add(1, Ordering::Relaxed);
        let Some(mut connected) = client.take().or_else(|| Client::connect(address).ok()) else {
            sleep(Duration::from_millis(10));
            continue;
        };
        let begun = now();
        let lock = format!("lock{}", turn / 8);
        let (from, to) = (&accounts[turn % ACCOUNTS], &accounts[(turn * 3 + 1) % ACCOUNTS]);
        let is_whole = (|| {
            if let Reply::Integer(id) = connected.call(&["INCR", "ids"])? {
                given.ids.push(id);
            }
            if connected.call(&["SET", &lock, "mine", "NX"])? == Reply::Simple("OK".into()) {
                given.locks.push(turn / 8);
            }
            if let Reply::Bulk(element) = connected.call(&["LPOP", "queue"])? {
                given.elements.push(element);
            }
            connected.call(&["MULTI"])?;
            connected.call(&["DECRBY", from, "7"])?;
            connected.call(&["INCRBY", to, "7"])?;
            connected.call(&["EXEC"])?;
            let names = ["MGET"].into_iter().chain(accounts.iter().map(String::as_str));
            if let Reply::Array(balances) = connected.call(&names.collect::<Vec<_>>())? {
                let balance = |reply: &Reply| {
                    let text = String::from_utf8_lossy(reply.as_bytes().unwrap()).into_owned();
                    text.parse::<i64>().unwrap()
                };
                given.sums.insert(balances.iter().map(balance).sum());
            }
            std::io::Result::Ok(())
        })();
        given.longest = given.longest.max(begun.elapsed());
        client = is_whole.is_ok().then_some(connected);
    }
    given
}

fn assert_no_two<T: Ord + std::fmt::Debug>(what: &str, given: impl Iterator<Item = T>) {
    let mut seen = BTreeSet::new();
    let twice: Vec<String> =
        given.filter_map(|one| (!seen.insert(one)).then(|| "given twice".to_owned())).collect();
    assert!(twice.is_empty(), "{} {what} were given twice", twice.len());
    assert!(seen.len() > 50, "{} {what}", seen.len());
}

/// Runs two clients at each of three nodes while something happens to the cluster, and checks what
/// they were given. The first node is the primary at the start; its clients may wait with it.
pub(crate) fn race(addresses: &[SocketAddr], account_prefix: &str, happen: impl FnOnce()) {
    let mut first = Client::connect(addresses[0]).unwrap();
    let elements: Vec<String> = (0..20_000).map(|number| number.to_string()).collect();
    for part in elements.chunks(1_000) {
        let words = ["RPUSH", "queue"].into_iter().chain(part.iter().map(String::as_str));
        first.call(&words.collect::<Vec<_>>()).unwrap();
    }
    let accounts: &Vec<_> = &(0..ACCOUNTS).map(|at| format!("{account_prefix}{at}")).collect();
    for account in accounts {
        assert!(first.set(account, &BALANCE.to_string()));
    }
    let (round, ends) = (AtomicUsize::new(0), AtomicBool::new(false));
    let given: Vec<Given> = thread::scope(|scope| {
        let (round, ends) = (&round, &ends);
        let asks = |at: usize| {
            scope.spawn(move || use_as_one_redis(addresses[at / 2], accounts, round, ends))
        };
        let asking: Vec<_> = (0..6).map(asks).collect();
        let go_on = || {
            let enough = round.load(Ordering::Relaxed) + 400;
            until("clients go on", TIMEOUT, || {
                (round.load(Ordering::Relaxed) > enough).then_some(())
            });
        };
        let happened = catch_unwind(AssertUnwindSafe(|| {
            go_on();
            happen();
            go_on();
        }));
        ends.store(true, Ordering::Relaxed);
        happened.unwrap();
        asking.into_iter().map(|one| one.join().unwrap()).collect()
    });
    assert_no_two("ids", given.iter().flat_map(|one| one.ids.iter().copied()));
    assert_no_two("locks", given.iter().flat_map(|one| one.locks.iter().copied()));
    assert_no_two("elements", given.iter().flat_map(|one| one.elements.iter().cloned()));
    let sums: BTreeSet<i64> = given.iter().flat_map(|one| one.sums.iter().copied()).collect();
    assert_eq!(sums, BTreeSet::from([BALANCE * i64::try_from(ACCOUNTS).unwrap()]));
    let longest = given[2..].iter().map(|one| one.longest).max().unwrap();
    assert!(longest < Duration::from_millis(1_500), "{longest:?}");
}

/// Gives the primary a fault for three seconds.
fn race_through(faults: &[&[&str]], end: &[&str]) {
    let up = start::up(&[]);
    race(&up.addresses(), "account", || {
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
fn an_application_is_correct_while_the_primary_is_frozen() {
    race_through(&[&["pause", "1"]], &["resume", "1"]);
}

#[test]
fn an_application_is_correct_while_the_primary_is_cut_off() {
    race_through(&[&["cut", "1", "2"], &["cut", "1", "3"]], &["heal"]);
}

#[test]
fn an_application_is_correct_while_the_primary_is_cut_off_from_one_node() {
    race_through(&[&["cut", "1", "2"]], &["heal"]);
}

#[test]
fn every_node_names_the_primary_that_it_has_voted_for() {
    let mut cluster = start::cluster();
    assert!(cluster.client(3).set("k", "v"));
    cluster.kill(1);
    let master =
        |node| ask(&mut cluster.client(node), "CLUSTER SLOTS").split(' ').nth(3).map(str::to_owned);
    let lost = Some(cluster.redis(1).port().to_string());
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
