//! Clients at different nodes, which take them all for one Redis.

use host::Host;
use storage::Crash;

use super::{Checked, Load, ask, ask_all, check, few_shards};
use crate::connections::connection::{Connection, show};
use crate::faults::Fault;
use crate::setup::{Delay, Setup};

/// Three nodes, four, or two datacenters.
fn setup(seed: u64) -> Setup {
    let datacenters = [&[3][..], &[4], &[3, 3]][(seed % 3) as usize].to_vec();
    Setup { datacenters, ..few_shards(3) }
}

fn expect(load: &mut Load<'_>, client: &mut Connection, line: &str, expected: &str) -> Checked {
    let reply = ask(load, client, line);
    if reply == expected { Ok(()) } else { Err(format!("`{line}` gives {reply}, not {expected}")) }
}

fn subscribers(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut Load::start(seed, &setup);
    let last = load.world.machines.len() - 1;
    let [asking, near, far] = &mut [0, 1, last].map(|at| load.connect(at).connection);
    load.world.inject(Fault::Slow { ways: vec![(1, 0)], by_ms: 30, span_ms: 1_000 }.into());
    for (line, count) in [("SUBSCRIBE a", "1"), ("PSUBSCRIBE a*", "2"), ("UNSUBSCRIBE a", "1")] {
        ask(load, near, line);
        expect(load, asking, "PUBLISH a 1", count)?;
        load.run_for(60)?;
        while near.reply().is_some() {}
    }
    ask_all(load, far, &Vec::from_iter((0..1_200).map(|it| format!("SUBSCRIBE a{it}"))));
    load.run_for(1_500)?;
    expect(load, asking, "EVAL return(redis.call('publish','a999',1)) 0", "2")?;
    expect(load, asking, "PUBSUB CHANNELS a99[89]", "[a998 a999]")?;
    let of_cluster = &mut load.world.connect_to(0, Host::accept_cluster).expect("it is up");
    expect(load, of_cluster, "PUBSUB NUMPAT", "0")?;

    // Meanwhile a subscription changes, and the asked node loses a message or its whole copy.
    match seed / 3 % 3 {
        0 => load.world.inject(Fault::Clog { from: last, to: 0, span_ms: 400 }.into()),
        1 => load.world.inject(Fault::Cut { ways: vec![(last, 0)], span_ms: 400 }.into()),
        _ => load.crash(&[0], Crash::Power, 400),
    }
    load.world.send(far, &["UNSUBSCRIBE a1"]);
    load.run_for(6_000)?;
    let asking = &mut load.connect(0).connection;
    expect(load, asking, "PUBSUB NUMSUB a1 a999", "[a1 0 a999 1]")?;

    load.world.inject(Fault::Pause { node: 1, span_ms: 1_000_000 }.into());
    let late = &mut load.connect(2).connection;
    for (channel, limit_ms) in [("b", 700), ("c", 50)] {
        let since = load.world.now;
        ask(load, late, &format!("SUBSCRIBE {channel}"));
        assert!(load.world.now <= since.plus(limit_ms), "{channel} waits for a frozen node");
    }
    load.run_for(15_000)?;
    expect(load, asking, "PUBSUB NUMPAT", "0")
}

#[test]
#[ignore = "runs in CI"]
fn every_node_counts_the_subscribers_of_all_that_it_reaches() {
    marks::check!(subscription_awaits_peer, subscribers_resent_after_gap);
    check(subscribers, 9);
}

fn next_reply(client: &mut Connection) -> Option<String> {
    client.reply().as_ref().map(show)
}

fn clients(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut Load::start(seed, &setup);
    let last = load.world.machines.len() - 1;
    let [admin, near, far] = &mut [0, 1, last].map(|at| load.connect(at).connection);
    let id = ask(load, far, "CLIENT ID");
    assert_eq!(ask(load, admin, "CLIENT LIST").lines().count(), 3);
    assert_eq!(ask(load, admin, &format!("CLIENT LIST ID {id}")).lines().count(), 1);
    expect(load, far, "BLPOP jobs 0", "-no reply")?;
    expect(load, admin, &format!("CLIENT UNBLOCK {id}"), "1")?;
    load.run_for(100)?;
    assert_eq!(next_reply(far).as_deref(), Some("nil"));
    // Some of these orders arrive while the client looks at its key again, after a second.
    for delay_ms in (1_000..1_060).step_by(4) {
        load.world.send(far, &["BLPOP jobs 0"]);
        load.world.run_for(delay_ms);
        expect(load, admin, &format!("CLIENT UNBLOCK {id}"), "1")?;
        load.run_for(100)?;
        assert_eq!(next_reply(far).as_deref(), Some("nil"), "after {delay_ms} ms");
    }

    expect(load, admin, "CLIENT PAUSE 60000 WRITE", "OK")?;
    expect(load, near, "INCR n", "-no reply")?;
    load.world.send(far, &["GET other", "CLIENT REPLY SKIP", "CLIENT UNPAUSE", "PING"]);
    load.run_for(1_000)?;
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| next_reply(far))), ["nil", "PONG"]);
    assert_eq!(next_reply(near).as_deref(), Some("1"));

    load.world.inject(Fault::Pause { node: 1, span_ms: 1_000_000 }.into());
    expect(load, admin, "CLIENT KILL USER default", "1")?;
    assert!(far.is_closed());
    load.run_for(15_000)?;
    let since = load.world.now;
    assert_eq!(ask(load, admin, "CLIENT LIST").lines().count(), 1);
    assert!(load.world.now < since.plus(400), "it waits for a node that is down");
    Ok(())
}

#[test]
#[ignore = "runs in CI"]
fn client_commands_reach_the_connections_of_all_nodes() {
    check(clients, 3);
}

fn own_writes(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut Load::start(seed, &setup);
    let client = &mut load.connect(load.world.machines.len() - 1).connection;
    if seed % 6 == 2 {
        let home = load.world.processes().next().expect("it runs").members().remove(0).datacenter;
        assert_eq!(ask_all(load, client, &[format!("STARLING KEYSPACE db0 HOME {home}")]), ["OK"]);
    }
    for line in ["HELLO 3", "CLIENT TRACKING ON"] {
        ask(load, client, line);
    }
    for round in 0..20 {
        load.world.send(client, &["GET k"]);
        load.run_for(600)?;
        while client.reply().is_some() {}
        // A later command is still open when the write is answered.
        load.world.send(client, &["SET k v", "BLPOP a b 0.01"][..1 + round % 2]);
        let mut told = Vec::new();
        while !told.iter().any(|reply| reply == "OK") {
            load.world.run_for(1);
            told.extend(std::iter::from_fn(|| next_reply(client)));
            assert!(told.iter().all(|it| !it.starts_with('-')) && !client.is_closed(), "{told:?}");
        }
        if !told.iter().any(|reply| reply.starts_with("[invalidate")) {
            return Err(format!("round {round}: {told:?}"));
        }
        load.run_for(1_000)?;
    }
    Ok(())
}

#[test]
#[ignore = "runs in CI"]
fn an_invalidation_is_not_later_than_the_reply_to_its_write() {
    marks::check!(invalidation_queued_behind_write);
    check(own_writes, 6);
}

fn pipelined_pop(seed: u64) -> Checked {
    let setup = Setup { near: Delay::between(1, 2), ..setup(0) };
    let load = &mut Load::start(seed, &setup);
    let [first, second] =
        &mut [(seed % 2) as usize, (seed / 2 % 3) as usize].map(|at| load.connect(at).connection);
    load.world.send(first, &["BLPOP jobs 0"]);
    load.run_for(200)?;
    let pop = if seed % 12 < 6 { "BLPOP jobs 0" } else { "BLPOP jobs 0.1" };
    load.world.send(second, &["RPUSH jobs a b", pop]);
    load.run_for(200)?;
    assert_eq!(next_reply(first).as_deref(), Some("[jobs a]"), "seed {seed}");
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| next_reply(second))), ["2", "[jobs b]"]);
    load.world.send(first, &["BLPOP jobs 0"]);
    load.run_for(200)?;
    load.world.send(second, &["MULTI", "RPUSH jobs x y", "EXEC", "EXPIRE jobs 100", pop]);
    load.run_for(200)?;
    assert_eq!(std::iter::from_fn(|| next_reply(second)).last().as_deref(), Some("[jobs y]"));
    // Its time is over before its turn, and yet there is an element for it.
    load.world.send(first, &["BLPOP jobs 0"]);
    load.run_for(200)?;
    load.world.send(second, &["RPUSH jobs c c", "BLPOP jobs 0.001"]);
    load.run_for(200)?;
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| next_reply(second))), ["2", "[jobs c]"]);
    Ok(())
}

#[test]
#[ignore = "runs in CI"]
fn a_pop_behind_its_own_push_does_not_overtake_a_waiter() {
    check(pipelined_pop, 12);
}

/// A client sends two pops at once, and another one then waits too.
fn two_pops(seed: u64) -> Checked {
    let setup = Setup { near: Delay::between(1, 2), ..setup(0) };
    let load = &mut Load::start(seed, &setup);
    let [first, second, pusher] = &mut [(seed % 3) as usize, (seed / 3 % 3) as usize, 0]
        .map(|at| load.connect(at).connection);
    load.world.send(first, &["BLPOP jobs 0", "BLPOP jobs 0"]);
    load.run_for(200)?;
    load.world.send(second, &["BLPOP jobs 0"]);
    load.run_for(200)?;
    expect(load, pusher, "RPUSH jobs a b", "2")?;
    load.run_for(200)?;
    let replies = [next_reply(first), next_reply(second), next_reply(first)];
    assert_eq!(replies, [Some("[jobs a]".into()), Some("[jobs b]".into()), None], "seed {seed}");
    expect(load, pusher, "RPUSH jobs c", "1")?;
    load.run_for(200)?;
    assert_eq!(next_reply(first).as_deref(), Some("[jobs c]"), "seed {seed}");
    Ok(())
}

#[test]
#[ignore = "runs in CI"]
fn a_pop_behind_a_pop_does_not_overtake_a_waiter() {
    check(two_pops, 9);
}

fn watched_members(seed: u64) -> Checked {
    let setup = setup(seed);
    let load = &mut Load::start(seed, &setup);
    let [watcher, writer] = &mut [0, 1].map(|at| load.connect(at).connection);
    for (key, writes, expected) in [
        ("z", &["ZADD z 1 a 2 b"][..], "nil"),
        ("z", &["ZADD z 1 a", "ZADD z 1 a 2 b"], "[PONG]"),
        ("z", &["ZADD z 1 a", "ZADD z 5 a", "ZADD z 1 a", "ZADD z 1 a"], "nil"),
        ("s", &["SADD s a b"], "nil"),
        ("s", &["SADD s a", "SADD s a b"], "[PONG]"),
        ("s", &["SREM s a", "SADD s a", "SADD s a"], "nil"),
    ] {
        expect(load, watcher, &format!("WATCH {key}"), "OK")?;
        writes.iter().for_each(|line| drop(ask(load, writer, line)));
        ask_all(load, watcher, &["MULTI".into(), "PING".into()]);
        expect(load, watcher, "EXEC", expected).map_err(|text| format!("{writes:?}: {text}"))?;
    }
    Ok(())
}

#[test]
fn adding_a_member_as_it_is_aborts_no_transaction() {
    check(watched_members, 3);
}
