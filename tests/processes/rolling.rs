//! Nodes are stopped and started one after the other while a client writes.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use kit::{Client, TIMEOUT, until};
use rustix::process::Signal;

use crate::start;

/// A client that writes without pause, each key through one node and, when that fails, once more
/// through the next.
#[derive(Default)]
struct Writer {
    count: AtomicUsize,
    is_told_to_stop: AtomicBool,
}

impl Writer {
    /// Writes until told to stop; returns the keys that were refused twice.
    fn run(&self, addresses: &[SocketAddr]) -> Vec<String> {
        let mut clients: Vec<Option<Client>> = addresses.iter().map(|_| None).collect();
        let mut refused = Vec::new();
        while !self.is_told_to_stop.load(Ordering::Relaxed) {
            let count = self.count.load(Ordering::Relaxed);
            let key = format!("rolling-{count}");
            let mut nodes = (count..count + 2).map(|index| index % addresses.len());
            if !nodes.any(|node| write_once(&mut clients[node], addresses[node], &key)) {
                refused.push(key);
            }
            self.count.store(count + 1, Ordering::Relaxed);
        }
        refused
    }

    /// Waits until so many more keys were written.
    fn wait_for_more(&self, more: usize) {
        let goal = self.count.load(Ordering::Relaxed) + more;
        until("writes go on", TIMEOUT, || {
            (self.count.load(Ordering::Relaxed) >= goal).then_some(())
        });
    }
}

/// Ends the writing however the test ends.
struct TellToStop<'a>(&'a Writer);

impl Drop for TellToStop<'_> {
    fn drop(&mut self) {
        self.0.is_told_to_stop.store(true, Ordering::Relaxed);
    }
}

fn write_once(client: &mut Option<Client>, address: SocketAddr, key: &str) -> bool {
    let connected = client.take().or_else(|| Client::connect(address).ok());
    let Some(mut connected) = connected else { return false };
    let is_written = connected.set(key, key);
    *client = is_written.then_some(connected);
    is_written
}

#[test]
fn a_rolling_restart_fails_no_request_that_is_tried_twice_and_loses_none() {
    let mut cluster = start::cluster();
    let addresses = cluster.addresses();
    let writer = Writer::default();
    let refused = thread::scope(|scope| {
        let writing = scope.spawn(|| writer.run(&addresses));
        let telling = TellToStop(&writer);
        for node in 1..=3 {
            writer.wait_for_more(50);
            cluster.stop(node);
            writer.wait_for_more(50);
            cluster.start_node(node);
            cluster.wait_for_links();
        }
        drop(telling);
        writing.join().unwrap()
    });
    assert_eq!(refused, Vec::<String>::new());
    let mut client = cluster.client(2);
    client.call(&["STARLING", "LEVEL", "READ", "ALL"]).unwrap();
    for index in 0..writer.count.into_inner() {
        let key = format!("rolling-{index}");
        assert_eq!(client.get(&key), Some(key));
    }
}

/// Sends one command after the other, and looks for a close before each, as a client's pool does.
#[cfg(target_os = "linux")]
fn increment_until_closed(mut socket: &std::net::TcpStream) {
    use std::io::{Read as _, Write as _};
    loop {
        socket.write_all(b"INCR n\r\n").unwrap();
        let count = socket.read(&mut [0; 64]);
        assert!(count.is_ok_and(|count| count > 0), "the connection closed under a command");
        socket.set_nonblocking(true).unwrap();
        if socket.peek(&mut [0]).is_ok() {
            return;
        }
        socket.set_nonblocking(false).unwrap();
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "runs in CI"]
fn a_stopping_node_closes_together_with_its_last_reply() {
    for io_threads in [0, 0, 0, 0, 0, 1] {
        let mut node = start::lone(&format!("io_threads = {io_threads}"));
        let socket = std::net::TcpStream::connect(node.addresses()[0]).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| increment_until_closed(&socket));
            let exists = |client: &mut Client| kit::text(&client.call(&["EXISTS", "n"]).unwrap());
            until("it counts", TIMEOUT, || (exists(&mut node.client(1)) == "1").then_some(()));
            node.stop(1);
        });
    }
}

/// Libraries send a handshake's commands one by one, and retry none of them.
#[test]
fn a_stopping_node_ends_a_connection_behind_a_request_even_if_it_stalls_meanwhile() {
    let node = start::lone("");
    let client = &mut node.client(1);
    assert!(client.set("k", "v"));
    node.signal(1, Signal::TERM);
    while Client::connect(node.redis(1)).is_ok() {
        kit::sleep(Duration::from_millis(1));
    }
    node.signal(1, Signal::STOP);
    kit::sleep(Duration::from_millis(500));
    node.signal(1, Signal::CONT);
    for words in [&["HELLO", "2"][..], &["CLIENT", "SETNAME", "pooled"], &["ROLE"], &["PING"]] {
        client.call(words).unwrap();
    }
    assert_eq!(client.get("k").as_deref(), Some("v"));
    assert!(client.receive().is_err());
}
