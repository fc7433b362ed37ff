//! The clients of healthy nodes do not notice that the primary is killed.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use kit::{Client, Cluster, TIMEOUT, until};
use resp::Reply;

use crate::races::ask;
use crate::start;

const WRITERS_COUNT: usize = 32;

/// A writer's pause after each reply.
const PACE: Duration = Duration::from_millis(2);

/// One increment, from its sending to its reply or the end of its connection.
struct Write {
    sent: Instant,
    ended: Instant,
    is_answered: bool,
}

/// Increments a counter in one of the ways in which commands reach a primary. Returns its value.
fn increment(client: &mut Client, key: &str, way: usize) -> Option<i64> {
    let commands: &[&[&str]] = match way % 4 {
        0 => &[&["INCR", key]],
        1 => &[&["GET", key], &["INCR", key]],
        2 => &[&["EVAL", "return redis.call('INCR', KEYS[1])", "1", key]],
        _ => &[&["MULTI"], &["INCR", key], &["EXEC"]],
    };
    match client.pipeline(commands).ok()?.pop()? {
        Reply::Array(replies) => replies.first()?.as_integer(),
        reply => reply.as_integer(),
    }
}

/// Writes until it is told to stop, or gets no value. Each value must be one above the last.
fn write(address: SocketAddr, key: &str, way: usize, is_over: &AtomicBool) -> Vec<Write> {
    let mut client = Client::connect(address).unwrap();
    let mut writes = Vec::new();
    for expected in 1.. {
        let sent = kit::now();
        let value = increment(&mut client, key, way);
        writes.push(Write { sent, ended: kit::now(), is_answered: value.is_some() });
        assert!(value.is_none_or(|value| value == expected), "{key} is {value:?}, not {expected}");
        if value.is_none() || is_over.load(Ordering::Relaxed) {
            break;
        }
        kit::sleep(PACE);
    }
    writes
}

/// Kills node 1 as the primary. Returns the writes that were in flight, or have failed.
fn kill_primary(cluster: &mut Cluster, round: usize) -> Vec<Write> {
    let mut operator = cluster.client(1);
    until("it is the primary", TIMEOUT, || {
        (ask(&mut operator, "STARLING FAILOVER") == "OK").then_some(())
    });
    let followers = [cluster.redis(2), cluster.redis(3)];
    let is_over = &AtomicBool::new(false);
    let writes = thread::scope(|scope| {
        let writers = Vec::from_iter((0..WRITERS_COUNT).map(|index| {
            let key = format!("{round}:{index}");
            scope.spawn(move || write(followers[index % 2], &key, index / 2, is_over))
        }));
        kit::sleep(kit::seconds(1) / 3);
        let killed = kit::now();
        cluster.kill(1);
        let dead = kit::now();
        kit::sleep(kit::seconds(1) / 10);
        is_over.store(true, Ordering::Relaxed);
        // What waits for the next primary ends much later than what the last one has answered.
        let was_in_flight = |it: &Write| it.sent < killed && it.ended > dead + kit::seconds(1) / 5;
        let writes = writers.into_iter().flat_map(|writer| writer.join().unwrap());
        Vec::from_iter(writes.filter(|it| was_in_flight(it) || !it.is_answered))
    });
    cluster.start_until_ready(1);
    writes
}

/// `KILLS` gives another number of kills.
#[test]
#[ignore = "runs in CI"]
fn writes_in_flight_are_answered_and_none_runs_twice() {
    let kills_count = std::env::var("KILLS").map_or(6, |count| count.parse().unwrap());
    let mut cluster = start::cluster();
    let writes =
        Vec::from_iter((0..kills_count).flat_map(|round| kill_primary(&mut cluster, round)));
    let answered_count = writes.iter().filter(|write| write.is_answered).count();
    let report = format!("{answered_count} of {} writes in flight were answered", writes.len());
    println!("{report}");
    assert!(answered_count > 0 && answered_count * 100 >= writes.len() * 95, "{report}");
}
