//! Expiry and eviction of keys.

use std::collections::BTreeSet;
use std::time::Duration;

use kit::{Client, now, sleep, until};
use resp::Reply;

use crate::spreading::number;
use crate::web::ask;
use crate::{races, start};

const TIMEOUT: Duration = Duration::from_secs(20);

fn configure(client: &mut Client, pairs: &[(&str, &str)]) {
    for (name, value) in pairs {
        let set = client.call(&["CONFIG", "SET", name, value]).unwrap();
        assert!(!set.is_error(), "{set:?}");
    }
}

fn evicted_count(client: &mut Client) -> i64 {
    let info = client.call(&["INFO", "stats"]).unwrap();
    let info = String::from_utf8_lossy(info.as_bytes().unwrap()).into_owned();
    let line = info.lines().find_map(|line| line.strip_prefix("evicted_keys:"));
    line.unwrap().parse().unwrap()
}

#[test]
fn an_expiry_is_notified_once_at_every_node() {
    let up = start::up(&["--nodes", "3"]);
    configure(&mut up.client(3), &[("notify-keyspace-events", "Ex")]);
    let mut listeners: Vec<Client> = (1..=3).map(|node| up.client(node)).collect();
    for listener in &mut listeners {
        listener.call(&["SUBSCRIBE", "__keyevent@0__:expired"]).unwrap();
    }
    let mut writer = up.client(2);
    writer.call(&["SET", "string", "v", "PX", "200"]).unwrap();
    writer.call(&["SET", "stays", "v", "EX", "100"]).unwrap();
    assert_eq!(number(&mut writer, &["HSET", "hash", "f", "v"]), 1);
    assert_eq!(number(&mut writer, &["PEXPIRE", "hash", "200"]), 1);
    for listener in &mut listeners {
        let mut heard = || {
            let Reply::Array(parts) = listener.receive().unwrap() else { panic!("a message") };
            String::from_utf8_lossy(parts[2].as_bytes().unwrap()).into_owned()
        };
        let all: BTreeSet<String> = [heard(), heard()].into();
        assert_eq!(all, BTreeSet::from(["hash".to_owned(), "string".to_owned()]));
        let next = listener.call(&["PING"]).unwrap();
        assert!(format!("{next:?}").contains("Bulk"), "duplicate event: {next:?}");
    }
    assert_eq!(number(&mut writer, &["DBSIZE"]), 1);
    up.stop();
}

#[test]
fn keys_are_evicted_only_if_configured_and_are_counted() {
    let lone = start::lone("");
    let mut client = lone.client(1);
    let value = "v".repeat(1_000);
    for number in 0..150 {
        assert!(client.set(&format!("stays:{number}"), &value));
    }
    for number in 0..150 {
        let key = format!("ends:{number}");
        client.call(&["SET", &key, &value, "EX", &(1_000 + number).to_string()]).unwrap();
    }
    configure(&mut client, &[("maxmemory", "100kb")]);
    assert!(races::ask(&mut client, "SET more v").contains("OOM command not allowed"));
    let library = "#!lua name=one\nredis.register_function('one', function() return 1 end)";
    let loaded = client.call(&["FUNCTION", "LOAD", library]).unwrap();
    assert!(races::show(&loaded).contains("OOM command not allowed"), "{loaded:?}");
    assert_eq!(number(&mut client, &["DBSIZE"]), 300, "eviction is off");

    configure(&mut client, &[("maxmemory", "250kb"), ("maxmemory-policy", "volatile-ttl")]);
    let wait_for = |client: &mut Client, most: i64| {
        let start = now();
        while number(client, &["DBSIZE"]) > most {
            assert!(start.elapsed() < TIMEOUT, "no keys are evicted");
        }
    };
    wait_for(&mut client, 203);
    assert!(client.get("stays:0").is_some() && client.get("ends:149").is_some());
    assert_eq!(client.get("ends:0"), None, "the earliest expiry is evicted first");

    configure(&mut client, &[("maxmemory", "50kb"), ("maxmemory-policy", "allkeys-lru")]);
    wait_for(&mut client, 51);
    let left = number(&mut client, &["DBSIZE"]);
    assert!(left > 30, "too many evicted: {left} are left");
    assert_eq!(evicted_count(&mut client), 300 - left);
}

#[test]
fn scripts_and_receipts_evict_no_key() {
    let lone =
        start::lone(r#"redis_parameters = ["maxmemory 50kb", "maxmemory-policy allkeys-lru"]"#);
    let (mut client, large) = (lone.client(1), "v".repeat(20_000));
    for number in 0..4 {
        let script = format!("return {number} --{large}");
        assert!(!client.call(&["SCRIPT", "LOAD", &script]).unwrap().is_error());
        client.call(&["RPUSH", "queue", &large]).unwrap();
        let (line, once) = (
            "POST /v1/keyspaces/db0/keys/queue/list/pop",
            format!("Idempotency-Key: {number}\r\n"),
        );
        let popped = ask(lone.http(1), line, &once, br#"{"end":"front"}"#);
        assert!(popped.body.len() > large.len(), "{}", popped.text());
    }
    (0..60).for_each(|number| assert!(client.set(&format!("k{number}"), &large[..1_000])));
    let left = until("keys are evicted", TIMEOUT, || {
        Some(number(&mut client, &["DBSIZE"])).filter(|count| *count <= 51)
    });
    assert!(left > 30, "too many evicted: {left} are left");
}

#[test]
#[ignore = "runs in CI"]
fn expired_keys_make_room_before_a_live_key_is_evicted_while_a_node_is_down() {
    let up = start::up(&["--nodes", "3"]);
    let mut client = up.client(1);
    configure(&mut client, &[("maxmemory", "600kb"), ("maxmemory-policy", "allkeys-random")]);
    up.order(&["kill", "3"]);
    let value = "v".repeat(1_000);
    until("a primary is elected", TIMEOUT, || {
        (races::ask(&mut client, "SET first v") == "OK").then_some(())
    });
    for at in 0..50 {
        assert_eq!(races::ask(&mut client, &format!("SET live{at} {value}")), "OK");
    }
    // Three times the limit, within less time than the reaper waits for when there is room.
    for round in 0..6 {
        for at in 0..300 {
            let key = format!("short{round}:{at}");
            assert_eq!(races::ask(&mut client, &format!("HSET {key} f {value}")), "1");
            assert_eq!(races::ask(&mut client, &format!("PEXPIRE {key} 1")), "1");
        }
        sleep(Duration::from_secs(2));
    }
    assert_eq!(number(&mut client, &["DBSIZE"]), 51);
    up.stop();
}

#[test]
fn a_script_above_the_limit_goes_by_its_flags_and_a_restored_key_by_its_idle_time() {
    let lone = start::lone("");
    let mut client = lone.client(1);
    assert!(client.set("k", "v"));
    let dump = client.call(&["DUMP", "k"]).unwrap();
    let restore: [&[u8]; 6] =
        [b"RESTORE", b"old", b"0", dump.as_bytes().unwrap(), b"IDLETIME", b"900"];
    assert!(!client.call(&restore).unwrap().is_error());
    assert!((900..960).contains(&number(&mut client, &["OBJECT", "IDLETIME", "old"])));
    configure(&mut client, &[("maxmemory", "1")]);
    for (script, is_refused) in [
        ("#!lua\nreturn 1", true),
        ("#!lua flags=no-writes\nreturn 1", false),
        ("#!lua flags=allow-oom\nreturn redis.call('incr', 'n')", false),
        ("return redis.call('incr', 'n')", true),
    ] {
        let reply = client.call(&["EVAL", script, "0"]).unwrap();
        assert_eq!(reply.is_error(), is_refused, "{script}: {reply:?}");
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "runs in CI"]
fn a_quiet_node_returns_freed_memory_to_the_system() {
    const DATA_SIZE: usize = 100_000_000;
    let node = start::lone("");
    let empty = node.memory(1);
    let mut client = node.client(1);
    let value = "v".repeat(2000);
    for batch in 0..100 {
        let keys: Vec<_> = (0..500).map(|number| format!("{batch}:{number}")).collect();
        let replies = client.pipeline(keys.iter().map(|key| ["SET", key, &value])).unwrap();
        assert!(!replies.iter().any(Reply::is_error));
    }
    assert!(node.memory(1) > empty + DATA_SIZE);
    assert!(!client.call(&["FLUSHALL"]).unwrap().is_error());
    let is_returned = || (node.memory(1) < empty + DATA_SIZE / 2).then_some(());
    until("the memory is returned", Duration::from_secs(45), is_returned);
}

/// With them, resident memory grows for an hour: only the bad week shows that.
#[test]
#[cfg(target_os = "linux")]
fn neither_a_node_nor_an_archiver_uses_transparent_huge_pages() {
    let archive = tempfile::TempDir::new().unwrap();
    let up = start::up(&["--nodes", "1", "--archive", archive.path().to_str().unwrap()]);
    for file in ["n1/pid", "archiver/pid"] {
        let pid = std::fs::read_to_string(up.directory().join(file)).unwrap();
        let status = std::fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
        assert!(status.contains("THP_enabled:\t0"), "{status}");
    }
    up.stop();
}
