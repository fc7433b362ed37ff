//! Backups into a directory, restores, and the feed of changes. `tests/backups` has a real S3
//! server, with load and kills.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use kit::{Client, TIMEOUT, Up, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::tools::say;

const WRITES: &str = "SET s one; INCRBY n 5; HSET h a 1 b 2; HINCRBY h c 3; SADD set x y; \
    ZADD z 1 m 2 n; RPUSH l p q r; XADD x 1 f v; XADD x 2 f w; XGROUP CREATE x g 0; PFADD p a b; \
    SETBIT b 9000 1; TEXT.EDIT t 0 0 words; BOUNDED.ADD stock 7; EXPIRE z 9999";
const READS: &str = "GET s; GET n; HMGET h a b c; SCARD set; ZRANGE z 0 -1 WITHSCORES; \
    LRANGE l 0 -1; XRANGE x - +; XPENDING x g; PFCOUNT p; BITPOS b 1; TEXT.GET t; \
    BOUNDED.GET stock; PEXPIRETIME z";

pub(crate) fn binary() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_starling"))
}

/// A cluster with an archiver.
fn archived(flags: &[&str]) -> (Up, TempDir, String) {
    let place = TempDir::new().unwrap();
    let url = place.path().join("archive").display().to_string();
    (Up::start(binary(), &[&["--archive", &url], flags].concat()), place, url)
}

/// Runs the binary at node 1; returns its exit code and all that it has printed.
pub(crate) fn run(up: &Up, args: &[&str]) -> (i32, String) {
    let mut command = up.starling();
    command.args(args).env("STARLING_NODE", up.redis(1).to_string());
    let output = command.current_dir(up.directory()).output().unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

fn say_all(client: &mut Client, lines: &str) -> Vec<String> {
    lines.split("; ").map(|line| say(client, line)).collect()
}

/// Returns a moment that has all that was written, once it can be restored.
pub(crate) fn moment(up: &Up, url: &str) -> String {
    let newest = || {
        let said = run(up, &["backup", "list", url, "--json"]).1;
        let listed = serde_json::from_str::<Value>(said.lines().next().unwrap());
        listed.unwrap()["newest"].as_str().map(str::to_owned)
    };
    let second: u64 =
        say(&mut up.client(1), "EVAL return(redis.call('time')[1]) 0").parse().unwrap();
    let now = server::config::Timestamp(causality::Millis((second + 1) * 1_000)).to_string();
    until("the moment is archived", TIMEOUT, || newest().filter(|newest| *newest >= now));
    now
}

/// Sends a request to a node, and follows it to the archiver. Returns the status and the body.
fn feed(up: &Up, query: &str, who: &str) -> (u16, Value) {
    let get = |address: &str, target: &str| {
        let mut socket = TcpStream::connect(address).unwrap();
        write!(socket, "GET {target} HTTP/1.0\r\nAuthorization: Bearer {who}\r\n\r\n").unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).unwrap();
        answer
    };
    let mut answer = get(&up.http(2).to_string(), &format!("/v1/changes?{query}"));
    if let Some((_, rest)) = answer.split_once("Location: http://") {
        let url = rest.lines().next().unwrap();
        let (address, target) = url.split_at(url.find('/').unwrap());
        answer = get(address, target);
    }
    let body = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
    (answer[9..12].parse().unwrap(), body)
}

fn summary(change: &Value) -> String {
    let names = ["change", "type", "key", "element", "old", "new"];
    let text =
        |name: &str| change[name].as_str().map_or_else(|| change[name].to_string(), Into::into);
    names.map(text).join(" ").replace("null", "-")
}

#[test]
fn every_type_comes_back_in_a_new_cluster_and_in_the_running_one() {
    let (up, _place, url) = archived(&[]);
    let client = &mut up.client(2);
    say_all(client, WRITES);
    assert_eq!(say(client, "STARLING KEYSPACE db1 LINEARIZABLE dc1"), "OK");
    say_all(&mut up.client(1), "SELECT 1; INCR id; INCR id");
    let (expected, before) = (say_all(client, READS), moment(&up, &url));
    say_all(client, "FLUSHDB; SET later 1");
    moment(&up, &url);

    let restored = Up::start(binary(), &["--restore", &url, "--to", &before, "--nodes", "5"]);
    let new = &mut restored.client(5);
    assert_eq!(say_all(new, READS), expected);
    let written =
        say_all(new, "INCR n; BOUNDED.TAKE stock 7; XLEN x; EXISTS later; SELECT 1; INCR id");
    assert_eq!(written, ["6", "1", "2", "0", "OK", "3"]);
    assert!(say(new, "STARLING KEYSPACE db1").contains("linearizable"));
    let (code, said) = run(&restored, &["backup", "create", &url]);
    assert!(code == 1 && said.contains("belongs to another cluster"), "{said}");
    restored.stop();

    let restore = |keys| run(&up, &["backup", "restore", &url, "--to", &before, "--keys", keys]);
    assert_eq!(restore("s*").0, 0);
    assert_eq!(say(client, "DBSIZE"), "4");
    assert_eq!(restore("*").0, 0);
    assert_eq!((say_all(client, READS), say(client, "GET later")), (expected, "1".into()));
    let (code, said) = run(&up, &["backup", "verify", &url]);
    assert!(code == 0 && said.starts_with("sound"), "{said}");
    up.stop();
}

#[test]
fn what_cannot_be_restored_is_named_and_leaves_nothing() {
    let (up, place) = (Up::start(binary(), &["--nodes", "1"]), TempDir::new().unwrap());
    let path = |name: &str| place.path().join(name).display().to_string();
    let (url, config, key) = (path("archive"), path("new.toml"), path("key"));
    fs::write(&key, "k".repeat(32)).unwrap();
    say_all(&mut up.client(1), "SET secret recipe");
    assert_eq!(run(&up, &["backup", "create", &url, "--key-file", &key]).0, 0);
    let refused = |name: &str, flags: &[&str], why: &str| {
        let text =
            format!("node_id = 1\ncluster_id = {name:?}\ndata_directory = {:?}", path("data"));
        fs::write(&config, text).unwrap();
        let (code, said) =
            run(&up, &[&["backup", "restore", &url, "--config", &config], flags].concat());
        assert!(code == 1 && said.contains(why), "{why}: {said}");
        assert!(!place.path().join("data/store").exists());
        said
    };
    let with_key = ["--key-file", &key];
    refused("new", &[], "pass its key");
    refused("new", &["--key-file", &config], "the key is wrong");
    refused("new@2001-01-01T00:00:00Z", &with_key, "is not in the archive");
    let said = refused("new", &with_key, "set cluster_id = \"new@");
    let name = said.split('"').nth(1).unwrap();
    let object = "base/00000000-00063-000000";
    let (file, bytes) =
        (place.path().join("archive").join(object), fs::read(format!("{url}/{object}")).unwrap());
    fs::write(&file, &bytes[1..]).unwrap();
    refused(name, &with_key, &format!("{object} is damaged"));
    assert_eq!(run(&up, &["backup", "verify", &url, "--key-file", &key]).0, 5);
    fs::remove_file(&file).unwrap();
    refused(name, &with_key, &format!("{object} is missing"));
    fs::write(&file, bytes).unwrap();
    let restore =
        || run(&up, &["backup", "restore", &url, "--config", &config, "--key-file", &key]);
    let serve = || run(&up, &["serve", "--config", &config]).1;
    assert!(serve().contains("starts from restored data"));
    // What a restore leaves when it is killed.
    fs::create_dir(path("data/store")).unwrap();
    fs::write(path("data/store/part"), "").unwrap();
    fs::write(path("data/restoring"), "").unwrap();
    assert!(serve().contains("was interrupted"));
    assert!(restore().1.contains("64 of 64 shards, 1 keys"));
    assert!(restore().1.contains("is not empty"));
    up.stop();
}

#[test]
fn a_damaged_end_or_another_cluster_of_the_same_name_costs_no_earlier_moment() {
    let (up, place) = (Up::start(binary(), &["--nodes", "1"]), TempDir::new().unwrap());
    let path = |name: &str| place.path().join(name).display().to_string();
    let (url, dump) = (path("archive"), path("dump.rdb"));
    let restore = |to: &str| run(&up, &["backup", "restore", &url, "--to", to, "--dump", &dump]);
    let create = |_| {
        say(&mut up.client(1), "INCR n");
        let said = run(&up, &["backup", "create", &url]).1;
        let moment = said.lines().next().unwrap().split(' ').next_back().unwrap().to_owned();
        assert_eq!(restore(&moment).0, 0, "{said}");
        moment
    };
    let moments = [(); 4].map(create);
    assert_eq!(run(&up, &["backup", "create", &url, "--keep", "7"]).0, 2);

    let other = Up::start(binary(), &["--nodes", "1"]);
    let (code, said) = run(&other, &["backup", "create", &url]);
    assert!(code == 1 && said.contains("none of its writes"), "{said}");
    other.stop();

    fs::write(path("archive/latest"), "").unwrap();
    assert_eq!((restore("latest").0, run(&up, &["backup", "verify", &url]).0), (0, 5));
    let objects = fs::read_dir(path("archive/log")).unwrap().map(|it| it.unwrap().path());
    fs::write(objects.max().unwrap(), "").unwrap();
    let (code, said) = restore("latest");
    assert!(code == 1 && said.contains("is damaged"), "{said}");
    assert_eq!(restore(&moments[0]).0, 0);
    up.stop();
}

#[test]
fn the_feed_says_what_has_changed_to_those_who_may_read_it() {
    let (up, _place, url) = archived(&["--nodes", "2"]);
    let (client, admin) = (&mut up.client(1), "default:any");
    say(client, "ACL SETUSER clerk on >word ~h* ~s +get +hgetall");
    say(client, "ACL SETUSER writer on >word ~* +set");
    let start = until("there is a feed", TIMEOUT, || {
        feed(&up, "wait_ms=0", admin).1["next"].as_str().map(str::to_owned)
    });
    let lines = "SET s one; APPEND s !; HSET h a 1; HINCRBY h a 2; HDEL h a; SADD heap x; \
        ZADD z 1.5 m; XADD x 1 f v; XADD x MAXLEN 1 2 f w; PEXPIRE z 99999; DEL s; \
        SET h gone PX 300";
    say_all(client, lines);
    let read = |who: &str| {
        let (mut all, mut from) = (Vec::<String>::new(), start.clone());
        until("the last key has expired", TIMEOUT, || {
            let (_, page) = feed(&up, &format!("from={from}&wait_ms=500"), who);
            all.extend(page["changes"].as_array()?.iter().map(summary));
            from = page["next"].as_str()?.into();
            all.last().filter(|last| last.starts_with("expired")).map(drop)
        });
        all
    };
    let expected = [
        "set string s - - one",
        "set string s - one one!",
        "set hash h a - 1",
        "set hash h a 1 3",
        "removed hash h a 3 -",
        "deleted hash h - - -",
        "set set heap x - -",
        "set zset z m - 1.5",
        "set stream x 1-0 - [\"f\",\"v\"]",
        "removed stream x 1-0 [\"f\",\"v\"] -",
        "set stream x 2-0 - [\"f\",\"w\"]",
        "expiry zset z - - -",
        "deleted string s - one! -",
        "set string h - - gone",
        "expired string h - gone -",
    ];
    assert_eq!(read(admin), expected);
    assert_eq!(read("clerk:word"), [&expected[..6], &expected[12..]].concat());
    let status = |query: &str, who| feed(&up, query, who).0;
    assert_eq!((status("", "clerk:wrong"), status("", "writer:word")), (401, 403));
    let foreign = "from=0000000000000000-0000000000-00000000";
    assert_eq!((status(foreign, admin), status("from=then", admin)), (410, 400));
    let (code, said) = run(&up, &["changes", &url, "--from", "data", "--match", "h*"]);
    let first: Value = serde_json::from_str(said.lines().next().unwrap()).unwrap();
    assert_eq!((code, summary(&first), said.lines().count()), (0, expected[6].into(), 2));

    let url_of_feed = format!("127.0.0.1:{}", up.redis(1).port() + 3_000);
    let _silent = [(); 300].map(|()| TcpStream::connect(&url_of_feed).unwrap());
    assert_eq!(status("wait_ms=0", admin), 200);
    say(client, "SET last 1");
    moment(&up, &url);
    let objects = fs::read_dir(format!("{url}/changes")).unwrap().map(|it| it.unwrap().path());
    let objects: std::collections::BTreeSet<_> = objects.collect();
    fs::remove_file(objects.iter().nth(1).unwrap()).unwrap();
    for command in [&["backup", "verify", &url][..], &["changes", &url]] {
        let (code, said) = run(&up, command);
        assert!(code != 0 && said.contains("is missing"), "{said}");
    }
    up.stop();
}
