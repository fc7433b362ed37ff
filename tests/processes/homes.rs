//! Keyspaces with a home, and linearizable ones: one order for all datacenters, through faults.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use histories::{History, OpenCalls, Slots};
use kit::{Client, TIMEOUT, Up, record, sleep, until};
use resp::Reply;

use crate::causal::nodes_of;
use crate::races::ask;
use crate::start;

const AWAY: &str = "TRYAGAIN the home of this keyspace";

/// Repeats a command until its reply has a text in it.
fn expect_soon(up: &Up, node: usize, line: &str, text: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    until(&format!("`{line}` at node {node} says {text}"), TIMEOUT, || {
        let reply = up.client(node).call(&words).ok()?;
        crate::races::show(&reply).contains(text).then_some(())
    });
}

fn status(up: &Up) -> String {
    let output = up.starling().args(["status", "--node", &up.redis(1).to_string()]).output();
    String::from_utf8_lossy(&output.unwrap().stdout).into_owned()
}

/// Draws ids at one node, some in pipelines, and notes them with the node.
fn draw_ids(
    node: usize,
    address: SocketAddr,
    ids: &Mutex<Vec<(i64, usize)>>,
    is_over: &AtomicBool,
) {
    while !is_over.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(20));
        let Ok(mut client) = Client::connect(address) else { continue };
        while !is_over.load(Ordering::Relaxed)
            && let Ok(replies) = client.pipeline(vec![vec!["INCR", "id"]; node])
        {
            let drawn: Vec<i64> = replies.iter().filter_map(Reply::as_integer).collect();
            assert!(drawn.is_sorted(), "a pipeline at node {node} got {drawn:?}");
            ids.lock().unwrap().extend(drawn.into_iter().map(|id| (id, node)));
            sleep(Duration::from_millis(5));
        }
    }
}

/// Draws ids at every node while `faults` happen. Its argument waits until some nodes draw again.
fn with_ids(up: &Up, faults: impl FnOnce(&dyn Fn(&[usize]))) {
    let (ids, is_over) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let go_on = |nodes: &[usize]| {
        let start = ids.lock().unwrap().len();
        until(&format!("nodes {nodes:?} draw ids"), TIMEOUT * 2, || {
            let ids = ids.lock().unwrap();
            let count = |node: &usize| ids[start..].iter().filter(|(_, at)| at == node).count();
            nodes.iter().all(|node| count(node) >= 15).then_some(())
        });
    };
    std::thread::scope(|scope| {
        let (ids, is_over) = (&ids, &is_over);
        for (node, address) in (1..).zip(up.addresses()) {
            scope.spawn(move || draw_ids(node, address, ids, is_over));
        }
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| faults(&go_on)));
        is_over.store(true, Ordering::Relaxed);
        ended.unwrap();
    });
    let mut seen = BTreeSet::new();
    for (id, node) in ids.into_inner().unwrap() {
        assert!(seen.insert(id), "node {node} gave id {id} again");
    }
}

#[test]
#[ignore = "runs in CI"]
fn no_id_is_given_twice_through_a_cut_failovers_and_a_move() {
    let up = start::up(&["--nodes", "6", "--dcs", "2", "--dc-latency", "10ms"]);
    expect_soon(&up, 5, "STARLING KEYSPACE db0 HOME dc1", "OK");
    with_ids(&up, |go_on| {
        let all = [1, 2, 3, 4, 5, 6];
        go_on(&all);
        up.order(&["cut", "dc1", "dc2"]);
        expect_soon(&up, 5, "GET id", AWAY);
        go_on(&all[..3]);
        up.order(&["heal"]);
        go_on(&all);
        for datacenter in ["dc1", "dc2"] {
            let primary = nodes_of(&up, datacenter)[0];
            up.order(&["kill", &primary.to_string()]);
            go_on(&Vec::from_iter(all.into_iter().filter(|node| *node != primary)));
            up.order(&["start", &primary.to_string()]);
            go_on(&all);
        }
        expect_soon(&up, 2, "STARLING KEYSPACE db0 HOME dc2", "OK");
        go_on(&all);
        up.order(&["cut", "dc1", "dc2"]);
        expect_soon(&up, 2, "GET id", AWAY);
        go_on(&all[3..]);
    });
    up.stop();
}

#[test]
fn a_home_is_chosen_moved_and_forced_and_bad_choices_are_refused() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let [mut first, mut second] = [1, 2].map(|node| up.client(node));
    let home = |client: &mut Client, words| ask(client, &format!("STARLING KEYSPACE {words}"));
    assert!(
        home(&mut first, "db0 HOME dc9").contains("no datacenter `dc9`: the cluster has dc1, dc2")
    );
    for words in ["db0 HOME dc1 AWAY wait", "db0 AWAY merge", "db0 READ all HOME dc1"] {
        assert!(home(&mut first, words).contains("syntax error: use `HOME"), "{words}");
    }
    assert!(home(&mut first, "db0 LINEARIZABLE all").contains("has half of the copies or more"));
    for words in ["db0 HOME dc1", "db1 HOME dc2", "db2 HOME dc1 AWAY merge"] {
        assert_eq!(home(&mut first, words), "OK");
    }
    assert!(
        home(&mut second, "db2").contains("home dc1 away merge"),
        "{}",
        home(&mut second, "db2")
    );

    assert_eq!(ask(&mut second, "SET lock 2 NX"), "OK");
    assert_eq!(ask(&mut first, "SETNX lock 1"), "0");
    assert!(ask(&mut second, "MOVE lock 1").contains("CROSSHOME"));
    assert!(ask(&mut second, "FLUSHALL").contains("CROSSHOME"));
    assert!(
        ask(&mut second, "EVAL redis.call('SELECT',1);redis.call('INCR','n') 0")
            .contains("CROSSHOME")
    );
    // A keyspace without a home has its order in the client's datacenter.
    let count = "EVAL redis.call('SELECT',3);return(redis.call('INCR','n')) 0";
    for line in ["COPY lock lock DB 3", count] {
        assert!(ask(&mut second, line).contains("CROSSHOME"), "{line}");
        assert_eq!(ask(&mut first, line), "1", "{line}");
    }

    up.order(&["cut", "dc1", "dc2"]);
    expect_soon(&up, 2, "GET lock", AWAY);
    assert_eq!(ask(&mut second, "STARLING ORDER near"), "OK");
    assert_eq!(ask(&mut second, "GET lock"), "2", "a near read stays local");
    assert!(ask(&mut second, "DEL lock").contains(AWAY), "a near write does not");
    ask(&mut first, "XADD log 1-1 a b");
    assert!(ask(&mut first, "XREAD STREAMS log 0").contains("1-1"), "the home needs no fence");
    let mut merging = up.client(2);
    ask(&mut merging, "SELECT 2");
    until("db2 merges", TIMEOUT, || (ask(&mut merging, "INCR n") == "1").then_some(()));
    until("the status tells", TIMEOUT, || {
        status(&up).contains("dc1 cannot reach dc2, the home of db1").then_some(())
    });

    assert!(home(&mut second, "db0 HOME dc2").contains("node 1 does not respond"));
    assert!(home(&mut second, "db3 HOME dc1 FORCE").contains("no node of datacenter `dc1`"));
    assert_eq!(home(&mut second, "db0 HOME dc2 FORCE"), "OK");
    assert_eq!(ask(&mut second, "DEL lock"), "1");
    up.order(&["kill", "2"]);
    up.order(&["start", "2"]);
    expect_soon(&up, 2, "STARLING KEYSPACE db0", "home dc2");
    up.order(&["heal"]);
    expect_soon(&up, 1, "STARLING KEYSPACE db0", "home dc2");
    expect_soon(&up, 1, "EXISTS lock", "0");
    expect_soon(&up, 1, "STARLING KEYSPACE db0 HOME none", "OK");
    assert!(!home(&mut first, "db0").contains("home"));
    up.stop();
}

#[test]
fn a_job_that_two_datacenters_have_taken_is_noticed() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let [mut first, mut second] = [1, 2].map(|node| up.client(node));
    for line in
        ["RPUSH list a b c", "SADD set a", "ZADD zset 1 a 2 b", "SADD cart a b", "SET done 1"]
    {
        ask(&mut first, line);
    }
    expect_soon(&up, 2, "GET done", "1");
    assert_eq!(ask(&mut first, "LPOP list"), "a");
    expect_soon(&up, 2, "LLEN list", "2");
    up.order(&["cut", "dc1", "dc2"]);
    for line in ["LMOVE list taken LEFT LEFT", "SPOP set", "ZPOPMIN zset", "SREM cart a"] {
        assert_eq!(ask(&mut first, line), ask(&mut second, line));
    }
    up.order(&["heal"]);
    ask(&mut second, "SET done 2");
    expect_soon(&up, 1, "GET done", "2");
    assert_eq!(first.status().unwrap()["keyspaces"][0]["taken_twice"], 3);
    assert!(status(&up).contains("STARLING KEYSPACE db0 HOME"), "{}", status(&up));
    assert_eq!(ask(&mut first, "STARLING KEYSPACE db0 HOME dc1"), "OK");
    assert!(!status(&up).contains("home-needed"));
    up.stop();
}

#[test]
fn a_stream_that_two_datacenters_consume_is_noticed_until_that_is_dismissed() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let [mut first, mut second] = [1, 2].map(|node| up.client(node));
    ask(&mut first, "XGROUP CREATE jobs workers 0 MKSTREAM");
    let mut consume_in_both = |id: &str| {
        ask(&mut first, &format!("XADD jobs {id} job 1"));
        ask(&mut first, &format!("SET added {id}"));
        expect_soon(&up, 2, "GET added", id);
        up.order(&["cut", "dc1", "dc2"]);
        let line = "XREADGROUP GROUP workers worker STREAMS jobs >";
        assert_eq!(ask(&mut first, line), ask(&mut second, line));
        up.order(&["heal"]);
        ask(&mut second, &format!("SET done {id}"));
        expect_soon(&up, 1, "GET done", id);
    };
    consume_in_both("1-0");
    assert!(status(&up).contains("STARLING KEYSPACE db0 HOME"), "{}", status(&up));
    assert_eq!(ask(&mut up.client(2), "STARLING KEYSPACE db0 HOME none"), "OK");
    consume_in_both("2-0");
    assert!(!status(&up).contains("STARLING KEYSPACE db0 HOME"), "{}", status(&up));
    up.stop();
}

#[test]
fn a_shop_whose_counter_passes_the_number_of_a_new_cart_needs_no_home() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    ask(&mut up.client(1), "SET done 1");
    expect_soon(&up, 2, "GET done", "1");
    up.order(&["cut", "dc1", "dc2"]);
    for node in [1, 2] {
        let client = &mut up.client(node);
        for item in 100..140 {
            ask(client, &format!("INCR views:{item}"));
        }
        ask(client, "INCRBY sales:kettle 25");
        ask(client, &format!("HSET cart:25 kettle {node}"));
    }
    up.order(&["heal"]);
    ask(&mut up.client(2), "SET done 2");
    expect_soon(&up, 1, "GET done", "2");
    ask(&mut up.client(1), "SET done 3");
    expect_soon(&up, 2, "GET done", "3");
    // The nodes judge their counters once a second.
    sleep(Duration::from_millis(1_500));
    assert!(!status(&up).contains("STARLING KEYSPACE db0 HOME"), "{}", status(&up));
    up.stop();
}

#[test]
fn an_id_that_two_datacenters_have_given_out_is_noticed_and_a_cache_is_not() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let script = "EVAL return(redis.call('hset','job:'..redis.call('incr','id'),'at',ARGV[1])) 0";
    ask(&mut up.client(1), "SET done 1");
    expect_soon(&up, 2, "GET done", "1");
    up.order(&["cut", "dc1", "dc2"]);
    for node in [1, 2] {
        let client = &mut up.client(node);
        // Numbered pages beside counters: one behind, and in an order that meets it at 25.
        for counter in ["hits", "views"] {
            for request in 0..50 {
                ask(client, &format!("INCR {counter}"));
                let page = if counter == "hits" { request } else { 25 + (request + 26) % 50 * 100 };
                ask(client, &format!("SET {counter}:{page} from{node} EX 600"));
            }
        }
        for (key, expiry) in [(":1:home", ""), ("cache:v1:home", ""), ("page:1", " EX 600")] {
            ask(client, &format!("INCR views:{key}"));
            ask(client, &format!("SET {key} from{node}{expiry}"));
        }
        // New rate limiters, beside the version in Django's keys.
        for user in 0..20 {
            ask(client, &format!("INCR limit:{user}"));
            ask(client, &format!("SET :1:page:{user} from{node}"));
            ask(client, &format!("HSET user:10{user} address1 from{node}"));
        }
        // Many small counters, one of which is followed by the pages with its sums.
        for user in 0..3 {
            for sum in 1..=5 {
                ask(client, &format!("INCR searches:{user}"));
                if user == 2 {
                    ask(client, &format!("SET results:page:{sum} from{node} EX 600"));
                }
            }
        }
        for line in ["SELECT 1", &format!("{script} {node}"), "SELECT 2"] {
            ask(client, line);
        }
        let id = ask(client, "HINCRBY ids order 1");
        ask(client, &format!("SET order:{id}:buyer {node}"));
        ask(client, "SELECT 3");
        for _ in 0..3 {
            let id = ask(client, "INCR id");
            ask(client, &format!("HSET orders {id} from{node}"));
        }
        // Requests overlap, so no key is made of the latest id.
        ask(client, "SELECT 4");
        let mut open = vec![ask(client, "INCR id")];
        for _ in 0..10 {
            open.extend([(); 2].map(|()| ask(client, "INCR id")));
            for id in open.drain(..2) {
                ask(client, &format!("SET invoice:{id} from{node}"));
            }
        }
    }
    up.order(&["heal"]);
    let said = until("the keyspaces are named", TIMEOUT, || {
        Some(status(&up)).filter(|it| (1..=4).all(|db| it.contains(&format!("db{db} HOME dc1"))))
    });
    assert!(!said.contains("db0 HOME"), "{said}");
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn an_id_is_noticed_when_its_key_arrives_before_it_is_used() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let mut slow = up.client(2);
    for id in 1..=2 {
        ask(&mut slow, "INCR id");
        ask(&mut slow, &format!("SET order:{id} slow"));
    }
    expect_soon(&up, 1, "GET id", "2");
    up.order(&["cut", "dc1", "dc2"]);
    assert_eq!([ask(&mut up.client(1), "INCR id"), ask(&mut slow, "INCR id")], ["3", "3"]);
    ask(&mut up.client(1), "SET order:3 quick");
    up.order(&["heal"]);
    expect_soon(&up, 2, "GET order:3", "quick");
    ask(&mut slow, "SET order:3 slow");
    until("it is named", TIMEOUT, || status(&up).contains("db0 HOME").then_some(()));
    up.stop();
}

/// Starts three datacenters that are 20 ms of round trip apart, with a linearizable `db0`.
fn start_linearizable() -> Up {
    let up = start::up(&["--nodes", "3", "--dcs", "3", "--dc-latency", "10ms"]);
    expect_soon(&up, 2, "STARLING KEYSPACE db0 LINEARIZABLE all", "OK");
    up
}

#[test]
#[ignore = "runs in CI"]
fn a_linearizable_keyspace_gives_no_id_twice_whichever_datacenter_is_lost() {
    let up = start_linearizable();
    with_ids(&up, |go_on| {
        go_on(&[1, 2, 3]);
        for (lost, others) in [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])] {
            up.order(&["kill", &lost.to_string()]);
            go_on(&others);
            up.order(&["start", &lost.to_string()]);
            go_on(&[1, 2, 3]);
        }
        up.order(&["partition", "1", "2,3"]);
        expect_soon(&up, 1, "GET id", "TRYAGAIN no majority");
        go_on(&[2, 3]);
        up.order(&["heal"]);
        go_on(&[1, 2, 3]);
    });
    up.stop();
}

#[test]
fn a_linearizable_keyspace_has_every_type_and_transactions_within_a_shard() {
    let up = start_linearizable();
    let mut clients = [1, 2, 3].map(|node| up.client(node));
    let steps = [
        ("SET lock a NX PX 100000", "OK"),
        ("SETNX lock b", "0"),
        ("HSET {k}h f 1", "1"),
        ("HINCRBY {k}h f 2", "3"),
        ("RPUSH {k}l a b c", "3"),
        ("LMOVE {k}l {k}m LEFT LEFT", "a"),
        ("ZADD {k}z 2 b 1 a", "2"),
        ("ZRANK {k}z b", "1"),
        ("SADD {k}s a", "1"),
        ("SETBIT {k}b 100000 1", "0"),
        ("PFADD {k}p a", "1"),
        ("XADD {k}x 1-1 f v", "1-1"),
        ("XREAD STREAMS {k}x 0", "1-1"),
        ("RENAME {k}s {k}t", "OK"),
        ("EVAL return{redis.call('INCR',KEYS[1]),redis.call('INCR',KEYS[2])} 2 {k}1 {k}2", "1 1"),
        ("RENAME lock {k}lock", "CROSSSLOT"),
        ("MOVE lock 1", "CROSSHOME"),
        (
            "EVAL local\tc=redis.call;c('INCR',KEYS[1]);c('SELECT',1);c('GET',KEYS[1]) 1 {k}1",
            "CROSSHOME",
        ),
        ("GET {k}1", "1"),
        ("MSET a 1 b 2 c 3", "OK"),
        ("DEL a b c", "3"),
        ("BOUNDED.ADD seats 1", "not supported"),
        ("DBSIZE", "11"),
        ("FLUSHDB", "OK"),
        ("DBSIZE", "0"),
        ("STARLING KEYSPACE db0", "linearizable all"),
    ];
    for (at, (line, expected)) in steps.into_iter().enumerate() {
        let reply = ask(&mut clients[at % 3], line);
        assert!(reply.contains(expected), "{line}: {reply}");
    }
    let [first, _, third] = &mut clients;
    for (is_disturbed, expected) in [(false, "1"), (true, "2")] {
        ["WATCH n", "MULTI", "INCR n"].into_iter().for_each(|line| drop(ask(third, line)));
        is_disturbed.then(|| ask(first, "INCR n"));
        ask(third, "EXEC");
        assert_eq!(ask(first, "GET n"), expected);
    }
    let mut elsewhere = up.client(1);
    ask(&mut elsewhere, "SELECT 1");
    let peek = "EVAL redis.call('SELECT',0);return(redis.call('GET','n')) 0";
    assert!(ask(&mut elsewhere, peek).contains("CROSSHOME"), "it might be stale");
    third.send(&["BLPOP", "jobs", "0"]).unwrap();
    assert_eq!(ask(first, "RPUSH jobs one"), "1");
    assert!(crate::races::show(&third.receive().unwrap()).contains("one"));
    assert_eq!(ask(first, "STARLING KEYSPACE db0 HOME none"), "OK");
    assert_eq!(ask(third, "GET n"), "2");
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn the_history_of_a_linearizable_keyspace_has_an_order_without_excuses() {
    let up = start::up(&["--nodes", "3", "--dcs", "3"]);
    expect_soon(&up, 2, "STARLING KEYSPACE db0 LINEARIZABLE all", "OK");
    let faults: [[&[&str]; 2]; 4] = [
        [&["pause", "1"], &["resume", "1"]],
        [&["cut", "1", "2"], &["heal"]],
        [&["kill", "1"], &["start", "1"]],
        [&["partition", "1", "2,3"], &["heal"]],
    ];
    let (calls, _) = record(&up.addresses(), (0, Slots::One), || {
        for order in faults.into_iter().flatten() {
            up.order(order);
            sleep(Duration::from_secs(2));
        }
    });
    let clock_error = Duration::from_millis(50);
    let verdict = History { calls, clock_error, ..History::default() }.judge(OpenCalls::RunWhole);
    assert!(verdict.failure().is_none(), "{}", verdict.failure().unwrap());
    assert!(verdict.ordered_count > 1_500 && verdict.excused_count == 0, "{verdict:?}");
    up.stop();
}
