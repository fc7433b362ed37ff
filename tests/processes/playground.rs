//! The playground's port, the faults that it controls, and Redis commands over HTTP.

use kit::{TIMEOUT, Up, until};

use crate::start;
use crate::web::{ask, exchange, get};

fn delivered(up: &Up, node: usize, path: &str) -> u64 {
    get(up.http(node), "/v1/node").json()["delivered"][path].as_u64().unwrap()
}

#[test]
fn only_the_supervisor_has_controls_and_only_for_its_own_page() {
    let up = start::up(&[]);
    let playground = up.playground();
    assert!(playground.ip().is_loopback());
    // A node is `starling serve`.
    for line in ["POST /playground/main", "POST /playground", "GET /assets/playground.js"] {
        assert_eq!(ask(up.http(1), line, "", b"").status, 404, "{line}");
    }
    assert!(!get(up.http(1), "/assets/main.js").text().contains("playground.js"));
    assert!(get(playground, "/assets/main.js").text().contains("playground.js"));

    let state = || get(playground, "/playground/main").json()["nodes"][0]["state"].clone();
    let kill = |headers| ask(playground, "POST /playground/main", headers, b"kill 1").status;
    assert_eq!(kill("Origin: https://evil.example\r\n"), 403);
    let rebound = "POST /playground/main HTTP/1.1\r\nHost: evil.example\r\nConnection: close\r\n\
                   Origin: http://evil.example\r\nContent-Length: 6\r\n\r\nkill 1";
    assert!(exchange(playground, rebound.as_bytes()).starts_with(b"HTTP/1.1 403"));
    assert_eq!(state(), "running");
    assert_eq!(kill(""), 200);
    assert_eq!(state(), "stopped");
    assert_eq!(get(playground, "/v1/node").json()["node"], 2, "the page outlives its node");
    up.stop();
}

#[test]
fn the_next_layer_delivers_what_a_paused_one_does_not() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let has_it = || up.client(2).call(&["EXISTS", "k"]).unwrap() == resp::Reply::Integer(1);
    up.order(&["pause", "stream"]);
    assert!(up.client(1).set("k", "v"));
    // Not by reads: a sample of those would repair it first.
    until("the exchange brings it", TIMEOUT, || (delivered(&up, 2, "exchange") == 1).then_some(()));
    assert!(has_it() && delivered(&up, 2, "live") == 0);

    up.order(&["resume", "stream"]);
    up.order(&["pause", "merkle"]);
    up.order(&["lose", "2", "k"]);
    assert!(!has_it());
    up.order(&["resume", "merkle"]);
    until("the hash trees find it", TIMEOUT, || has_it().then_some(()));
    assert_eq!(delivered(&up, 2, "verification"), 1);
    let descent = &get(up.http(2), "/v1/repairs").json()["last_descent"];
    assert_eq!(descent["leaves"].as_array().unwrap().len(), 1, "{descent}");
    up.stop();
}

#[test]
fn commands_over_http_run_as_the_user_of_the_request() {
    let up = start::up(&["--nodes", "1"]);
    let post =
        |headers: &str, body: &str| ask(up.http(1), "POST /v1/commands", headers, body.as_bytes());
    assert_eq!(post("", "SET secret 1\nGET secret").text(), "+OK\r\n$1\r\n1\r\n");
    assert_eq!(post("Origin: https://evil.example\r\n", "FLUSHALL").status, 403);
    assert_eq!(post("", "BLPOP nothing 0.1\nPING").text(), "*-1\r\n+PONG\r\n");
    assert_eq!(post("", "QUIT\nPING").status, 503, "a reply is missing");
    assert_eq!(post("", "*2\r\n$4\r\nECHO\r\n$5\r\nabc\r\n").status, 400);
    assert_eq!(post("", "SUBSCRIBE news").status, 200);
    let users = "ACL SETUSER shop on >pass ~cart:* +get +set\nACL SETUSER default >other";
    assert_eq!(post("", users).text(), "+OK\r\n+OK\r\n");
    assert_eq!(post("", "GET secret").status, 401);
    let shop = format!("Authorization: {}\r\n", http::authorization("shop", b"pass"));
    let replies = post(&shop, "SET cart:1 milk\nGET secret\nFLUSHALL\nRESET\nGET secret").text();
    let kinds = Vec::from_iter(replies.lines().filter_map(|line| line.split(' ').next()));
    assert_eq!(kinds, ["+OK", "-NOPERM", "-NOPERM", "+RESET", "-NOAUTH"], "{replies}");
    up.stop();
}
