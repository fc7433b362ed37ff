//! redis-rs against a cluster: plain and cluster mode, both protocols, a node restart.
//!
//! Usage: clients PORT STARLING DATA, where the nodes listen on PORT and the two ports after it.

use std::process::Command;
use std::time::{Duration, Instant};

use redis::cluster::{ClusterClient, cluster_pipe};
use redis::{Client, Commands, ConnectionLike, RedisResult};

/// Checks shared by all modes and protocols; keys share a slot for pipelines.
/// Where the nodes are a Redis Cluster, counted from PORT.
const CLUSTER_PORTS: std::ops::Range<u16> = 5000..5003;

fn everything(connection: &mut impl ConnectionLike, name: &str) -> RedisResult<()> {
    let key = |what: &str| format!("{{rs:{name}}}:{what}");
    connection.set::<_, _, ()>(key("s"), "value")?;
    assert_eq!(connection.get::<_, String>(key("s"))?, "value", "{name}");
    connection.del::<_, ()>(key("n"))?;
    assert_eq!(connection.incr::<_, _, i64>(key("n"), 5)?, 5, "{name}");
    connection.hset::<_, _, _, ()>(key("h"), "field", "1")?;
    assert_eq!(connection.hget::<_, _, String>(key("h"), "field")?, "1", "{name}");
    connection.zadd::<_, _, _, ()>(key("z"), "member", 1.5)?;
    let scored: Vec<(String, f64)> = connection.zrange_withscores(key("z"), 0, -1)?;
    assert_eq!(scored, [("member".to_owned(), 1.5)], "{name}");
    Ok(())
}

/// Retries until it succeeds.
fn eventually<T>(what: &str, mut attempt: impl FnMut() -> RedisResult<T>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(error) if start.elapsed() > Duration::from_secs(20) => panic!("{what}: {error}"),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}

fn main() -> RedisResult<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, port, starling, data] = &args[..] else { panic!("PORT STARLING DATA") };
    let port: u16 = port.parse().expect("a port");
    let url = |node: u16, protocol: u8| {
        format!("redis://127.0.0.1:{}/?protocol=resp{protocol}", port + node)
    };
    for protocol in [2, 3] {
        for node in 0..3 {
            let mut connection = Client::open(url(node, protocol))?.get_connection()?;
            everything(&mut connection, &format!("plain{protocol}"))?;
            let mut pipeline = redis::pipe();
            pipeline.atomic().set("rs:a", 1).ignore().incr("rs:a", 41).get("rs:a");
            let piped: (i64, i64) = pipeline.query(&mut connection)?;
            assert_eq!(piped, (42, 42), "a transaction");
        }
        let nodes: Vec<String> = CLUSTER_PORTS.map(|node| url(node, protocol)).collect();
        let mut connection = ClusterClient::new(nodes)?.get_connection()?;
        everything(&mut connection, &format!("cluster{protocol}"))?;
        let mut pipeline = cluster_pipe();
        (0..20).for_each(|at| _ = pipeline.set(format!("rs:{at}"), at).ignore());
        (0..20).for_each(|at| _ = pipeline.get(format!("rs:{at}")));
        let piped: Vec<i64> = pipeline.query(&mut connection)?;
        assert_eq!(piped, (0..20).collect::<Vec<_>>(), "a pipeline over all slots");
    }

    // A cluster client keeps working while a node is down, and no write is lost.
    let client = ClusterClient::new(CLUSTER_PORTS.map(|node| url(node, 3)).collect::<Vec<_>>())?;
    let mut connection = client.get_connection()?;
    let order = |verb: &str| {
        let up = Command::new(starling).args(["up", verb, "2", "--data", data]).status();
        assert!(up.expect("starling runs").success(), "{verb}");
    };
    for number in 0..100 {
        if number == 50 {
            order("kill");
        }
        let key = format!("rs:lost:{number}");
        eventually(&key, || match connection.set::<_, _, ()>(&key, number) {
            Ok(()) => Ok(()),
            Err(error) => {
                if let Ok(again) = client.get_connection() {
                    connection = again;
                }
                Err(error)
            }
        });
    }
    order("start");
    let mut there = eventually("the node answers", || Client::open(url(1, 2))?.get_connection());
    for number in 0..100 {
        let key = format!("rs:lost:{number}");
        let mut look = || {
            let held: Option<i64> = there.get(&key)?;
            if held == Some(number) {
                Ok(())
            } else {
                Err(std::io::Error::other("not there").into())
            }
        };
        eventually(&key, &mut look);
    }
    Ok(())
}
