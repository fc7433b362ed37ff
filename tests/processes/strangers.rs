//! Attackers that hold connections, guess passwords or impersonate others gain no access and lock
//! no client out.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use kit::{Addresses, TIMEOUT, now, until};
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use crate::start::{self, PASSWORD, starling};
use crate::web::{ask, get};

fn socket(address: SocketAddr) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    socket
}

/// Connects from another address of this machine.
fn socket_from(source: &str, address: SocketAddr) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&source.parse::<SocketAddr>().unwrap().into()).unwrap();
    socket.connect(&address.into()).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    socket.into()
}

/// Reads until the other side closes.
fn rest(mut socket: TcpStream) -> String {
    let mut text = String::new();
    socket.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn cross_site_requests_are_rejected() {
    let node = start::lone("");
    let mut client = node.client(1);
    assert!(client.set("k", "v"));
    for head in ["POST / HTTP/1.1\r\n", "GET / HTTP/1.1\r\nHost: 127.0.0.1\r\n"] {
        let mut page = socket(node.redis(1));
        page.write_all(format!("{head}\r\nFLUSHALL\r\n").as_bytes()).unwrap();
        assert!(!rest(page).contains("OK"), "{head}");
    }
    assert_eq!(client.get("k").as_deref(), Some("v"));
}

#[test]
fn a_rebound_name_reaches_no_node_without_a_password() {
    let lines =
        "auth = \"off\"\ninsecure = true\ncluster_secret = \"0123456789abcdef0123456789\"\n";
    let mut node = start::configured_alone(lines);
    node.edit(1, "http_address = \"127.0.0.1", "http_address = \"0.0.0.0");
    node.start_until_ready(1);
    for (method, host, more, expected) in [
        ("PUT", "evil.example", "Origin: http://evil.example\r\n", " 403 "),
        ("GET", "evil.example", "", " 403 "),
        ("GET", "evil.example", "Authorization: Bearer default:any\r\n", " 403 "),
        ("PUT", "starling", "Origin: http://starling\r\n", " 204 "),
    ] {
        let head = format!("{method} /v1/keyspaces/db0/keys/k HTTP/1.0\r\nHost: {host}\r\n{more}");
        let answer = rest(send(node.http(1), &(head + "Content-Length: 0\r\n\r\n")));
        assert!(answer.contains(expected), "{method} {host}: {answer}");
    }
    assert_eq!(node.client(1).get("k").as_deref(), Some(""));
}

#[test]
fn idle_connections_block_no_client() {
    let node = start::guarded("clients_count_max = 20\n");
    let http = node.http(1);
    let held: Vec<TcpStream> = (0..1100)
        .map(|number| socket(if number < 30 { node.redis(1) } else { node.http(1) }))
        .collect();
    assert_eq!(get(http, "/health/live").status, 200);
    let mut client = node.client(1);
    let reply = client.call(&["AUTH", PASSWORD]).unwrap();
    assert!(!reply.is_error(), "{reply:?}");
    drop(held);
}

#[test]
fn unauthenticated_requests_have_small_limits() {
    let node = start::guarded("");
    let mut stranger = socket(node.redis(1));
    stranger.write_all(b"*2\r\n$3\r\nGET\r\n$60000000\r\n").unwrap();
    assert!(rest(stranger).contains("unauthenticated bulk length"));
}

#[test]
fn only_public_routes_run_before_authentication() {
    let node = start::guarded("");
    let http = node.http(1);
    // Their handlers would answer 400.
    for line in ["POST /v1/repairs?shards=x", "POST /v1/batch"] {
        assert_eq!(ask(http, line, "", b"{").status, 401, "{line}");
    }
    for path in ["/", "/assets/app.js", "/openapi.json", "/problems/busy", "/health/live"] {
        assert_eq!(get(http, path).status, 200, "{path}");
    }
}

#[test]
fn password_guessing_delays_others_only_briefly() {
    let node = start::guarded("");
    let guesses: Vec<TcpStream> = (0..300)
        .map(|number| {
            let mut socket = socket_from("127.0.0.2:0", node.redis(1));
            socket.write_all(format!("AUTH wrong{number}\r\n").as_bytes()).unwrap();
            socket
        })
        .collect();
    let mut client = node.client(1);
    let reply = client.call(&["AUTH", PASSWORD]).unwrap();
    assert!(!reply.is_error(), "{reply:?}");
    drop(guesses);
}

/// Sends a line on a connection of its own.
fn send(address: SocketAddr, line: &str) -> TcpStream {
    let mut socket = socket(address);
    socket.write_all(line.as_bytes()).unwrap();
    socket
}

#[test]
fn a_guesser_locks_out_nobody_at_its_own_address() {
    let node = start::guarded("clients_count_max = 40\n");
    let guess = |number| {
        let head = format!("Authorization: Bearer default:wrong{number}\r\n");
        let request = format!("GET /metrics HTTP/1.1\r\nHost: localhost\r\n{head}\r\n");
        [send(node.redis(1), &format!("AUTH wrong{number}\r\n")), send(node.http(1), &request)]
    };
    let _guesses: Vec<_> = (0..100).map(guess).collect();
    let logged_count = || node.log(1).matches("wrong password from 127.0.0.1").count();
    until("a guess is refused", TIMEOUT, || (logged_count() > 0).then_some(()));
    let login = send(node.redis(1), &format!("AUTH {PASSWORD}\r\nQUIT\r\n"));
    assert_eq!(rest(login), "+OK\r\n+OK\r\n");
    let header = format!("Authorization: Bearer default:{PASSWORD}\r\n");
    assert_eq!(ask(node.http(1), "GET /metrics", &header, b"").status, 200);
    assert!(logged_count() <= 3);
}

#[test]
#[ignore = "runs in CI"]
fn no_wrong_secret_is_refused_quickly() {
    let node = start::guarded("cluster_secret = \"0123456789abcdef0123456789abcdef\"\n");
    let cheap = format!("AUTH {PASSWORD}\r\nACL SETUSER cheap on #{}\r\nQUIT\r\n", "0".repeat(64));
    assert_eq!(rest(send(node.redis(1), &cheap)), "+OK\r\n".repeat(3));
    let took = |line: &str, count, expected: &str| {
        let begun = now();
        let replies =
            rest(send(node.redis(1), &(format!("{line}\r\n").repeat(count) + "QUIT\r\n")));
        assert_eq!(replies.matches(expected).count(), count, "{replies}");
        begun.elapsed()
    };
    // The first guess meets no throttle, and must take the time of a slow hash all the same.
    assert!(took("AUTH cheap wrong", 1, "WRONGPASS") > Duration::from_millis(20));
    for (line, expected) in [
        ("AUTH cheap wrong", "WRONGPASS"),
        ("HELLO 2 AUTH nobody wrong", "WRONGPASS"),
        ("STARLING NODE ADMIT {} 00", "secret does not match"),
    ] {
        assert!(took(line, 4, expected) >= Duration::from_millis(300), "{line}");
    }
    assert_eq!(node.log(1).matches("wrong cluster secret in a request to join").count(), 1);
}

#[test]
fn a_pool_of_connections_logs_in_all_at_once() {
    let node = start::guarded("");
    let mut pool: Vec<TcpStream> = (0..50).map(|_| socket(node.redis(1))).collect();
    let login = format!("AUTH \"{PASSWORD}\"\r\nQUIT\r\n");
    pool.iter_mut().for_each(|socket| socket.write_all(login.as_bytes()).unwrap());
    pool.into_iter().for_each(|socket| assert_eq!(rest(socket), "+OK\r\n+OK\r\n"));
}

#[test]
fn a_node_with_a_password_and_no_secret_refuses_joins() {
    let node = start::guarded("");
    let directory = TempDir::new().unwrap();
    let [redis, http, peers] = Addresses::free().all().map(|address| address.to_string());
    let text = format!(
        "node_id = 2\nredis_address = {redis:?}\nhttp_address = {http:?}\n\
         peer_address = {peers:?}\ndata_directory = {:?}\n",
        directory.path().join("data")
    );
    let path = directory.path().join("starling.toml");
    fs::write(&path, text).unwrap();
    let told = starling()
        .args(["serve", "--join", &node.redis(1).to_string(), "--config", path.to_str().unwrap()])
        .output()
        .unwrap();
    let error = String::from_utf8_lossy(&told.stderr).into_owned();
    assert!(!told.status.success() && error.contains("set `cluster_secret`"), "{error}");
}

#[test]
fn idle_peer_connections_block_no_member() {
    let mut cluster = start::cluster();
    cluster.kill(2);
    let hold = |id| socket_from("127.0.0.2:0", cluster.addresses_of(id).peers);
    let held: Vec<TcpStream> = [1, 3].repeat(300).into_iter().map(hold).collect();
    cluster.start_node(2);
    cluster.wait_for_links();
    drop(held);
}
