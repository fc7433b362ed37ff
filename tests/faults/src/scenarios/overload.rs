//! Overload: accepted writes are kept, the rest are refused, and the cluster recovers afterwards.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use anyhow::ensure;
use kit::{Client, seconds};
use resp::Reply;

use crate::scenario::{Scenario, Stage, caught};
use crate::shape::Shape;

/// The limit on a node's resident memory under overload, in bytes.
const MEMORY_MAX: usize = 1 << 30;
/// The number of closed-loop clients, and their pipeline depth.
const CLIENTS_COUNT: usize = 48;
const PIPELINE: usize = 64;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "flood",
        what: "48 more clients writing 1 kB values at full speed",
        shape: Shape::THREE,
        during: |stage| {
            let value = "x".repeat(1_000);
            let command =
                |at: u64| ["SET".to_owned(), format!("flood{}", at % 50_000), value.clone()];
            let (sent, _) = storm(stage, command)?;
            ensure!(sent > 0, "no write was accepted");
            Ok(())
        },
    },
    Scenario {
        name: "hot-key",
        what: "48 more clients incrementing one key",
        shape: Shape::THREE,
        during: |stage| {
            let key = format!("hot{}", stage.rng.u64(..));
            let (done, doubtful) =
                storm(stage, |_| ["INCRBY".to_owned(), key.clone(), "1".to_owned()])?;
            let mut client = Client::with_timeout(stage.cluster.redis(1), seconds(10))?;
            client.call(&["STARLING", "LEVEL", "READ", "all"])?;
            let Reply::Bulk(text) = client.call(&["GET", &key])? else {
                anyhow::bail!("the counter is gone")
            };
            let sum: u64 = String::from_utf8_lossy(&text).parse()?;
            // An increment that got an error reply may still have been applied.
            ensure!((done..=done + doubtful).contains(&sum), "{sum} after {done} increments");
            Ok(())
        },
    },
];

/// Runs closed-loop clients for most of the scenario and checks the nodes' memory. Returns the
/// numbers of successful and of failed commands.
fn storm(
    stage: &mut Stage<'_>,
    command: impl Fn(u64) -> [String; 3] + Sync,
) -> anyhow::Result<(u64, u64)> {
    stage.wait(0.1);
    let (addresses, is_over) = (stage.cluster.addresses(), AtomicBool::new(false));
    let (asked, done) = (AtomicU64::new(0), AtomicU64::new(0));
    let ask = |address: SocketAddr| -> anyhow::Result<()> {
        let mut client = Client::with_timeout(address, seconds(30))?;
        client.call(&["STARLING", "DOUBT", "error"])?;
        while !is_over.load(Ordering::Relaxed) {
            let first = asked.fetch_add(PIPELINE as u64, Ordering::Relaxed);
            let replies = client.pipeline((first..first + PIPELINE as u64).map(&command))?;
            let taken = replies.iter().filter(|reply| !matches!(reply, Reply::Error(_))).count();
            done.fetch_add(taken as u64, Ordering::Relaxed);
        }
        Ok(())
    };
    thread::scope(|scope| {
        let at = |client: usize| addresses[client % addresses.len()];
        let clients: Vec<_> =
            (0..CLIENTS_COUNT).map(|client| scope.spawn(move || ask(at(client)))).collect();
        stage.wait(0.7);
        // The clients must stop even if a node has died, or the scope never ends.
        let most = caught(|| Ok((1..=3).map(|node| stage.cluster.memory(node)).max()));
        is_over.store(true, Ordering::Relaxed);
        let mut ended = clients.into_iter().map(|one| one.join().expect("clients do not panic"));
        ended.try_for_each(|ended| ended)?;
        let most = most?.unwrap_or(0);
        ensure!(most <= MEMORY_MAX, "a node holds {} MiB", most >> 20);
        Ok(())
    })?;
    stage.wait(0.2);
    stage.cluster.wait_for_links();
    let done = done.into_inner();
    Ok((done, asked.into_inner() - done))
}
