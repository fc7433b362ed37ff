//! Load tests against a stub server that can stall.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use bench::{Distribution, Keys, Plan};
use resp::{Limits, Parsed, Parser};

const STALL: Duration = Duration::from_millis(400);

/// Starts a server that replies `OK` and stalls each connection once, at command `stalled_after`.
fn serve(stalled_after: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("it is bound").to_string();
    #[expect(clippy::disallowed_methods, reason = "a server of its own")]
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            std::thread::spawn(move || answer(stream.expect("it came in"), stalled_after));
        }
    });
    address
}

#[expect(clippy::disallowed_methods, reason = "what is measured is real time")]
fn answer(mut stream: TcpStream, stalled_after: usize) {
    let (mut parser, mut input) = (Parser::new(Limits::default()), Vec::new());
    let (mut buffer, mut count) = ([0; 4096], 0);
    while let Ok(size @ 1..) = stream.read(&mut buffer) {
        input.extend_from_slice(&buffer[..size]);
        while let Ok(Parsed::Command { consumed, .. }) = parser.parse(&input) {
            input.drain(..consumed);
            count += 1;
            if count == stalled_after {
                std::thread::sleep(STALL);
            }
            // The client may have disconnected.
            _ = stream.write_all(b"+OK\r\n");
        }
    }
}

fn plan(address: String) -> Plan {
    Plan {
        servers: vec![address],
        setup_commands: Vec::new(),
        connections: 4,
        threads: 2,
        pipeline: 64,
        rate: None,
        warmup: Duration::ZERO,
        duration: Duration::from_secs(1),
        requests: None,
        mix: "get:50,modify:50".parse().expect("it is a mix"),
        keys: Keys::new(Distribution::Uniform, 100),
        value_size: 10,
        is_filled: false,
        seed: 1,
    }
}

#[test]
fn a_stalled_server_is_charged_for_every_request_that_was_due() {
    let plan = Plan { rate: Some(1000), ..plan(serve(100)) };
    let measured = bench::run(&plan).expect("the server answers");
    let all = &measured.figures[0];
    assert!((500..=1000).contains(&all.count), "{all:?}");
    // 40 % of the requests were due during the stall.
    let worst = all.latency_us(0.9);
    assert!(worst > 200_000.0, "{all:?}");
    assert!(all.latency_us(0.25) < 100_000.0, "{all:?}");
}

#[test]
fn a_closed_load_waits_for_the_server() {
    let measured = bench::run(&plan(serve(100))).expect("the server answers");
    let [all, get, modify] = &measured.figures[..] else { panic!("{measured:?}") };
    assert_eq!(all.count, get.count + modify.count);
    assert!(get.count > 0 && modify.count > 0 && all.errors == 0, "{all:?}");
    assert!(all.latency_us(1.0) > 300_000.0, "{all:?}");
}

#[test]
fn a_number_of_requests_is_sent_exactly() {
    for rate in [None, Some(100_000)] {
        let plan = Plan { requests: Some(1001), rate, ..plan(serve(0)) };
        assert_eq!(bench::run(&plan).expect("the server answers").figures[0].count, 1001);
    }
}
