//! The archiver's port: who gets the feed of changes, for how long, and what strangers can do.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::path::Path;

use kit::{TIMEOUT, Up, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::tools::say;

const EVENTS: &str = "Accept: text/event-stream\r\n";

/// A request to the feed, whose response is still to be read.
struct Reader(BufReader<TcpStream>);

impl Reader {
    fn ask(up: &Up, query: &str, who: &str, headers: &str) -> Self {
        let mut socket = TcpStream::connect(("127.0.0.1", up.redis(1).port() + 3_000)).unwrap();
        socket.set_read_timeout(Some(3 * TIMEOUT)).unwrap();
        let head = format!("Authorization: Bearer {who}\r\n{headers}");
        socket
            .write_all(format!("GET /v1/changes?{query} HTTP/1.0\r\n{head}\r\n").as_bytes())
            .unwrap();
        Self(BufReader::new(socket))
    }

    fn follow(up: &Up, who: &str) -> Self {
        let mut reader = Self::ask(up, "", who, EVENTS);
        assert_eq!(reader.status(), 200, "{who}");
        reader
    }

    fn status(&mut self) -> u16 {
        self.line().unwrap()[9..12].parse().unwrap()
    }

    /// The next change's key or error's status; `None` at the end of the stream.
    fn event(&mut self) -> Option<String> {
        until("an event that is no position", 3 * TIMEOUT, || {
            let Some(line) = self.line() else { return Some(None) };
            let data: Value = serde_json::from_str(line.strip_prefix("data: ")?).unwrap();
            let status = data["status"].as_u64().map(|status| status.to_string());
            data["key"].as_str().map(str::to_owned).or(status).map(Some)
        })
    }

    fn line(&mut self) -> Option<String> {
        (&mut self.0).lines().next().map(Result::unwrap)
    }

    #[track_caller]
    fn ends_with(&mut self, status: &str) {
        assert_eq!([self.event(), self.event()], [Some(status.to_owned()), None]);
    }
}

/// One node, and an archiver that has begun its feed.
fn with_feed() -> (Up, TempDir) {
    let place = TempDir::new().unwrap();
    let url = place.path().join("archive").display().to_string();
    let binary = Path::new(env!("CARGO_BIN_EXE_starling"));
    let up = Up::start(binary, &["--archive", &url, "--nodes", "1"]);
    until("there is a feed", TIMEOUT, || {
        (Reader::ask(&up, "wait_ms=0", "default:any", "").status() == 200).then_some(())
    });
    (up, place)
}

#[test]
fn a_reader_gets_the_changes_of_every_type() {
    let (up, _place) = with_feed();
    let mut reader = Reader::follow(&up, "default:any");
    let client = &mut up.client(1);
    for line in [
        "SET string 1",
        "SETBIT bitmap 100000 1",
        "PFADD hyperloglog a",
        "HSET hash a 1",
        "SADD set a",
        "ZADD zset 1 a",
        "RPUSH list a",
        "XADD stream 1-1 a 1",
        "TEXT.EDIT text 0 0 a",
        "JSON.SET json $ {}",
        "BOUNDED.ADD bounded 1",
    ] {
        say(client, line);
    }
    let mut keys = BTreeSet::new();
    while keys.len() < 11 {
        keys.insert(reader.event().unwrap());
    }
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn a_document_that_no_command_can_return_arrives_without_its_value() {
    let (up, _place) = with_feed();
    let mut reader = Reader::follow(&up, "default:any");
    let mut client = up.client(1);
    say(&mut client, "JSON.SET large $ {}");
    let part = format!("\"{}\"", "x".repeat(55 << 20));
    for member in ["$.a", "$.b", "$.c", "$.d", "$.e"] {
        say(&mut client, &format!("JSON.SET large {member} {part}"));
    }
    say(&mut client, "SET after 1");
    let mut last = String::new();
    while let Some(line) = reader.line().filter(|line| !line.contains(r#""key":"after""#)) {
        if line.contains(r#""key":"large""#) {
            last = line;
        }
    }
    let change: Value = serde_json::from_str(last.strip_prefix("data: ").unwrap()).unwrap();
    assert_eq!((&change["too_large"], &change["new"]), (&Value::Bool(true), &Value::Null));
    up.stop();
}

#[test]
fn credentials_that_prove_nothing_do_not_excuse_a_foreign_host() {
    let (up, _place) = with_feed();
    let status = |headers| Reader::ask(&up, "wait_ms=0", "default:any", headers).status();
    assert_eq!(status("Host: localhost\r\n"), 200);
    assert_eq!(status("Host: rebound.example\r\n"), 403);
    assert_eq!(status("Host: localhost\r\nOrigin: http://other.example\r\n"), 403);
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn a_stream_lasts_only_while_a_node_confirms_its_rights() {
    let (up, _place) = with_feed();
    let client = &mut up.client(1);
    let revocations = [
        ("deleted", "ACL DELUSER deleted", "401"),
        ("disabled", "ACL SETUSER disabled off", "401"),
        ("changed", "ACL SETUSER changed resetpass", "401"),
        ("narrowed", "ACL SETUSER narrowed resetkeys ~other", "403"),
    ];
    let mut revoked = revocations.map(|(user, _, _)| {
        say(client, &format!("ACL SETUSER {user} on >word ~* +get"));
        Reader::follow(&up, &format!("{user}:word"))
    });
    let rules = ["ACL", "SETUSER", "kept", "on", ">w\u{f6}rd", "~s*", "+get", "(~h* +hgetall)"];
    assert!(!client.call(&rules).unwrap().is_error());
    let mut kept = Reader::follow(&up, "kept:w\u{f6}rd");

    for (_, revocation, _) in revocations {
        say(client, revocation);
    }
    for (reader, (_, _, status)) in revoked.iter_mut().zip(revocations) {
        reader.ends_with(status);
    }
    // The type of one selector and the key of another do not add up.
    for write in ["SET h1 v", "HSET s1 f v", "HSET h2 f v", "SET s2 v"] {
        say(client, write);
    }
    let mut keys = [kept.event().unwrap(), kept.event().unwrap()];
    keys.sort();
    assert_eq!(keys, ["h2", "s2"]);

    up.order(&["kill", "1"]);
    kept.ends_with("503");
    up.stop();
}

#[test]
fn wrong_passwords_make_no_threads_and_keep_nobody_out() {
    let (up, _place) = with_feed();
    let client = &mut up.client(1);
    say(client, "ACL SETUSER early on >word ~* +get");
    say(client, "ACL SETUSER late on >word ~* +get");
    let mut early = Reader::follow(&up, "early:word");

    let guess = |number| Reader::ask(&up, "", &format!("late:{number}"), "");
    let _guesses: Vec<Reader> = (0..200).map(guess).collect();
    let mut late = Reader::follow(&up, "late:word");
    let pid = fs::read_to_string(up.directory().join("archiver/pid")).unwrap();
    let threads_count = fs::read_dir(format!("/proc/{}/task", pid.trim())).unwrap().count();
    assert!(threads_count < 30, "{threads_count} threads");
    say(client, "SET archived 1");
    assert_eq!([early.event().unwrap(), late.event().unwrap()], ["archived"; 2]);
    up.stop();
}
