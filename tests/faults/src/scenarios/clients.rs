//! Malicious and misbehaving clients.

use std::io::{ErrorKind, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::ensure;
use kit::{Client, seconds};

use crate::scenario::{Scenario, Stage};
use crate::shape::Shape;

/// The most that these clients may add to a node's memory, in bytes.
const MEMORY_MAX: usize = 250 << 20;
const IDLE_COUNT: usize = 9_000;
const NON_READING_COUNT: usize = 20;

pub(super) const HOSTILE: Scenario = Scenario {
    name: "hostile-clients",
    what: "garbage on every port, 9,000 idle clients, 20 that never read, values of 100 MB",
    shape: Shape::THREE,
    during: hostile,
};

fn hostile(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    stage.wait(0.2);
    let victim = stage.any_node();
    let address = stage.cluster.redis(victim);
    let before = stage.cluster.memory(victim);
    let idle: Vec<TcpStream> =
        (0..IDLE_COUNT).map(|_| TcpStream::connect(address)).collect::<Result<_, _>>()?;
    let non_reading = non_reading_clients(address)?;
    check_oversized_requests(address)?;
    for port in [address, stage.cluster.addresses_of(victim).peers] {
        for _ in 0..40 {
            send_garbage(port, &mut stage.rng)?;
        }
    }
    stage.wait(0.6);
    let taken = stage.cluster.memory(victim).saturating_sub(before);
    ensure!(taken <= MEMORY_MAX, "they cost node {victim} {} MiB", taken >> 20);
    drop((idle, non_reading));
    stage.wait(0.2);
    Ok(())
}

/// Opens connections that pipeline many `GET`s of a large value and never read a reply.
fn non_reading_clients(address: SocketAddr) -> anyhow::Result<Vec<TcpStream>> {
    let value = "x".repeat(100_000);
    Client::with_timeout(address, seconds(5))?.call(&["SET", "large", &value])?;
    let non_reading = || {
        let mut socket = TcpStream::connect(address)?;
        socket.set_write_timeout(Some(Duration::from_millis(100)))?;
        let mut request = Vec::new();
        (0..1_000).for_each(|_| resp::encode_command(&mut request, ["GET", "large"]));
        match socket.write_all(&request) {
            // The node may be slow to read from a client that reads no replies.
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(socket),
        }
    };
    Ok((0..NON_READING_COUNT).map(|_| non_reading()).collect::<Result<_, _>>()?)
}

/// Checks that an oversized request is rejected from its length prefix alone.
fn check_oversized_requests(address: SocketAddr) -> anyhow::Result<()> {
    for size in ["100000000", "1099511627776"] {
        let mut client = Client::with_timeout(address, seconds(5))?;
        client.send_bytes(format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${size}\r\n").as_bytes())?;
        let reply = client.receive();
        let is_refused = matches!(&reply, Ok(resp::Reply::Error(_)));
        ensure!(is_refused, "{size} bytes are not refused: {reply:?}");
    }
    Ok(())
}

fn send_garbage(address: SocketAddr, rng: &mut fastrand::Rng) -> anyhow::Result<()> {
    let mut socket = TcpStream::connect(address)?;
    let mut bytes = vec![0; rng.usize(1..20_000)];
    rng.fill(&mut bytes);
    if rng.bool() {
        // Send a truncated but otherwise valid command instead.
        bytes.splice(..0, *b"*2\r\n$3\r\nGET\r\n$5\r\nab");
        bytes.truncate(24);
    }
    match socket.write_all(&bytes) {
        // The node may close the connection at the first invalid byte.
        Err(error)
            if !matches!(error.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset) =>
        {
            Err(error.into())
        }
        _ => Ok(()),
    }
}
