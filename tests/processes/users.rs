//! Users at real nodes: which logins succeed, over which protocol.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use kit::{Client, Cluster, TIMEOUT, text, until};

use crate::start::{self, PASSWORD, starling};
use crate::web::ask;

#[track_caller]
pub(crate) fn check(client: &mut Client, line: &str, expected: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    let reply = text(&client.call(&words).unwrap());
    assert!(reply.starts_with(expected), "{line}: {reply:?}, not {expected:?}");
}

fn admin(node: &Cluster) -> Client {
    let mut admin = node.client(1);
    check(&mut admin, &format!("AUTH {PASSWORD}"), "OK");
    admin
}

#[test]
fn every_protocol_requires_the_password() {
    let node = start::guarded("");
    let mut client = node.client(1);
    for line in [
        "GET k",
        "SET k v",
        "MULTI",
        "EXEC",
        "PING",
        "STARLING STATUS",
        "STARLING NODE LIST",
        "STARLING NODE PLAN LEAVE 1",
        "ACL WHOAMI",
        "CLIENT ID",
        "COMMAND COUNT",
        "CONFIG GET *",
        "SELECT 1",
        "HELLO 3",
        "SUBSCRIBE c",
        "PSUBSCRIBE *",
        "PUBLISH c x",
        "BLPOP k 1",
        "MONITOR",
        "CLIENT LIST",
        "CLIENT REPLY OFF",
    ] {
        check(&mut client, line, "NOAUTH ");
    }
    check(&mut client, "STARLING NODE ADMIT {} 00", "ERR ");
    check(&mut client, "AUTH wrong", "WRONGPASS ");
    check(&mut client, "AUTH default wrong", "WRONGPASS ");
    check(&mut client, "AUTH nobody correct-horse", "WRONGPASS ");
    check(&mut client, "HELLO 3 AUTH default wrong", "WRONGPASS ");
    check(&mut client, "GET k", "NOAUTH ");
    check(&mut client, &format!("AUTH {PASSWORD}"), "OK");
    check(&mut client, "SET k v", "OK");
    check(&mut client, "ACL WHOAMI", "default");
    check(&mut client, "RESET", "RESET");
    check(&mut client, "GET k", "NOAUTH ");

    // Everything that was sent behind a login waits for it, in order.
    let mut client = node.client(1);
    let auth = ["AUTH", "default", PASSWORD];
    [&auth[..], &["GET", "k"], &["PING"]].iter().for_each(|args| client.send(args).unwrap());
    let replies: Vec<String> = (0..3).map(|_| text(&client.receive().unwrap())).collect();
    assert_eq!(replies, ["OK", "v", "PONG"]);
}

#[test]
fn subscribers_and_blocked_clients_are_closed_when_access_is_revoked() {
    let node = start::guarded("");
    let mut admin = admin(&node);
    check(&mut admin, "ACL SETUSER u on >p ~q +blpop +subscribe &news", "OK");
    let mut listener = node.client(1);
    check(&mut listener, "AUTH u p", "OK");
    check(&mut listener, "SUBSCRIBE other", "NOPERM No permissions to access a channel");
    listener.call(&["SUBSCRIBE", "news"]).unwrap();
    let mut waiter = node.client(1);
    check(&mut waiter, "AUTH u p", "OK");
    check(&mut waiter, "BLPOP other 0", "NOPERM No permissions to access a key");
    waiter.send(&["BLPOP", "q", "0"]).unwrap();
    check(&mut admin, "PUBLISH news first", "1");
    listener.receive().unwrap();
    until("the client waits", TIMEOUT, || {
        let reply = text(&admin.call(&["CLIENT", "LIST"]).unwrap());
        let mut lines = reply.lines();
        lines.find(|line| line.contains(" flags=b ") && line.contains(" user=u ")).map(drop)
    });

    check(&mut admin, "ACL DELUSER u", "1");
    assert!(listener.receive().is_err(), "no further message");
    assert!(waiter.receive().is_err(), "no further element");
    check(&mut admin, "PUBLISH news second", "0");
    check(&mut admin, "RPUSH q element", "1");
    check(&mut admin, "LLEN q", "1");
}

#[test]
fn rules_hold_over_redis_and_http_and_through_restarts() {
    let mut node = start::guarded("");
    let mut admin = admin(&node);
    check(
        &mut admin,
        "ACL SETUSER reader on >peek ~news:* &none +@read +multi +exec +select db=0",
        "OK",
    );
    check(&mut admin, "ACL SETUSER writer on >poke %W~news:* +set +del", "OK");
    check(&mut admin, "ACL SETUSER bad +nothing", "ERR Error in ACL SETUSER modifier '+nothing': ");
    check(
        &mut admin,
        "ACL SETUSER reader <other",
        "ERR Error in ACL SETUSER modifier '<': The pass",
    );
    check(&mut admin, "SET news:1 hello", "OK");
    check(&mut admin, "SET secret hidden", "OK");

    let mut reader = node.client(1);
    check(&mut reader, "AUTH reader peek", "OK");
    check(&mut reader, "GET news:1", "hello");
    for (line, expected) in [
        ("GET secret", "NOPERM No permissions to access a key"),
        ("MGET news:1 secret", "NOPERM No permissions to access a key"),
        ("SET news:1 x", "NOPERM User reader has no permissions to run the 'set' command"),
        ("SELECT 1", "NOPERM No permissions to access database"),
        ("ACL SETUSER reader allkeys", "NOPERM User reader has no permissions to run the 'acl|"),
        ("STARLING NODE LIST", "NOPERM User reader"),
        ("STARLING SIBLINGS secret", "NOPERM No permissions to access a key"),
    ] {
        check(&mut reader, line, expected);
    }
    check(&mut reader, "MULTI", "OK");
    check(&mut reader, "GET secret", "NOPERM ");
    check(&mut reader, "EXEC", "EXECABORT ");

    let mut writer = node.client(1);
    check(&mut writer, "AUTH writer poke", "OK");
    check(&mut writer, "SET news:1 again", "OK");
    check(&mut writer, "SET news:1 x GET", "NOPERM No permissions to access a key");
    check(&mut writer, "GET news:1", "NOPERM User writer");

    check(&mut admin, "ACL SETUSER counter on >count ~* +type +pttl +strlen", "OK");
    let challenge = |headers| {
        ask(node.http(1), "GET /v1/cluster", headers, b"").header("WWW-Authenticate").to_owned()
    };
    assert!(challenge("").starts_with("Basic "));
    assert!(challenge("X-Requested-With: page\r\n").starts_with("Bearer "));

    let key = |name: &str| format!("/v1/keyspaces/db0/keys/{name}");
    for (who, method, path, expected) in [
        (None, "GET", key("news%3A1"), 401),
        (Some("reader:wrong"), "GET", key("news%3A1"), 401),
        (Some("reader:peek"), "GET", key("news%3A1"), 200),
        (Some("reader:peek"), "GET", key("secret"), 403),
        (Some("reader:peek"), "GET", key("secret/trace"), 403),
        (Some("reader:peek"), "GET", key("secret/summary"), 403),
        (Some("reader:peek"), "GET", key("secret/versions?element=f"), 403),
        (Some("reader:peek"), "GET", key("news%3A1/summary?elements=1"), 200),
        (Some("counter:count"), "GET", key("news%3A1/summary"), 200),
        (Some("counter:count"), "GET", key("news%3A1/summary?elements=1"), 403),
        (Some("reader:peek"), "GET", "/v1/members".into(), 403),
        (Some("reader:peek"), "GET", "/v1/backups".into(), 403),
        (Some("reader:peek"), "PUT", key("news%3A1"), 403),
        (Some("reader:peek"), "DELETE", key("news%3A1"), 403),
        (Some("reader:peek"), "GET", key("news%3A1").replace("db0", "db1"), 403),
        (Some("reader:peek"), "GET", "/v1/cluster".into(), 403),
        (Some("reader:peek"), "GET", "/metrics".into(), 403),
        (None, "GET", "/metrics".into(), 401),
        (None, "GET", "/v1/convergence".into(), 401),
        (None, "GET", "/health/ready".into(), 200),
        (None, "GET", "/health/serving".into(), 200),
        (Some("writer:poke"), "PUT", key("news%3A1"), 204),
        (Some(&format!("default:{PASSWORD}")), "GET", "/v1/cluster".into(), 200),
    ] {
        assert_eq!(http(node.http(1), method, &path, who), expected, "{who:?} {method} {path}");
    }

    node.kill(1);
    node.start_until_ready(1);
    let mut reader = node.client(1);
    check(&mut reader, "AUTH reader peek", "OK");
    check(&mut reader, "GET secret", "NOPERM ");
    for hidden in [PASSWORD, "peek", "poke"] {
        assert!(!node.log(1).contains(hidden), "{hidden} appears in the log");
        check_absent(&node.data(1), hidden);
    }
}

/// Looks into every file.
fn check_absent(directory: &Path, hidden: &str) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            check_absent(&path, hidden);
            continue;
        }
        // The node replaces and removes files meanwhile.
        let Ok(bytes) = fs::read(&path) else { continue };
        let found = bytes.windows(hidden.len()).any(|part| part == hidden.as_bytes());
        assert!(!found, "{hidden} stands in {}", path.display());
    }
}

/// Asks once; returns the status.
fn http(address: SocketAddr, method: &str, path: &str, who: Option<&str>) -> u16 {
    let mut socket = TcpStream::connect(address).unwrap();
    let who = who.map(|pair| format!("Authorization: Bearer {pair}\r\n")).unwrap_or_default();
    let request =
        format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Length: 0\r\n{who}\r\n");
    socket.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer.split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn an_acl_change_applies_to_all_nodes_and_open_connections() {
    let cluster = start::cluster();
    let mut admin = cluster.client(1);
    check(&mut admin, "ACL SETUSER alice on >secret allkeys +@all", "OK");
    let mut alice = until("node 3 knows alice", TIMEOUT, || {
        let mut alice = cluster.client(3);
        let reply = alice.call(&["AUTH", "alice", "secret"]).unwrap();
        (text(&reply) == "OK").then_some(alice)
    });
    check(&mut alice, "SET k v", "OK");
    check(&mut admin, "ACL SETUSER alice -set", "OK");
    until("alice may not any more", TIMEOUT, || {
        text(&alice.call(&["SET", "k", "v"]).unwrap()).starts_with("NOPERM ").then_some(())
    });
    check(&mut admin, "ACL DELUSER alice nobody", "1");
    until("alice is disconnected", TIMEOUT, || alice.call(&["GET", "k"]).err());
    let mut late = cluster.client(2);
    until("and cannot come back", TIMEOUT, || {
        let reply = late.call(&["AUTH", "alice", "secret"]).unwrap();
        text(&reply).starts_with("WRONGPASS ").then_some(())
    });
    check(&mut admin, "ACL DELUSER default", "ERR The 'default' user cannot be removed");
}

#[test]
fn the_cli_authenticates() {
    let node = start::guarded("");
    let password = node.file(1, "password");
    let run = |words: &[&str], file: Option<&Path>| {
        let mut command = starling();
        command.args(words).args(["--node", &node.redis(1).to_string()]);
        file.map(|file| command.arg("--password-file").arg(file));
        command.output().unwrap()
    };
    assert!(run(&["set", "k", "v"], Some(&password)).status.success());
    assert!(run(&["lag"], Some(&password)).status.success(), "over HTTP");
    let refused = run(&["get", "k"], None);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("NOAUTH"), "{refused:?}");
}

#[test]
fn restricted_users_cannot_administer_or_read_through_writes() {
    let node = start::guarded("");
    let mut admin = admin(&node);
    check(&mut admin, "ACL SETUSER shop on >p ~shop:* %W~drop:* +@all -@dangerous db=0", "OK");
    check(&mut admin, "RPUSH drop:list hidden", "1");
    let mut shop = node.client(1);
    check(&mut shop, "AUTH shop p", "OK");
    for line in ["STARLING NODE LEAVE 1", "STARLING KEYSPACE db0 READ one", "WATCH other"] {
        check(&mut shop, line, "NOPERM ");
    }
    let post = |who: &str, path: &str, headers: &str, body: &str| {
        let headers = format!("Authorization: Bearer {who}\r\n{headers}");
        ask(node.http(1), &format!("POST {path}"), &headers, body.as_bytes())
    };
    let (pop, front) = ("/v1/keyspaces/db0/keys/drop:list/list/pop", r#"{"end":"front"}"#);
    let once = "Idempotency-Key: a\r\n";
    assert_eq!(post(&format!("default:{PASSWORD}"), pop, once, front).status, 200);
    for (path, headers, body) in [
        ("/v1/repairs", "", ""),
        ("/v1/shards/0/accept-losses", "", ""),
        ("/v1/keyspaces/db0/keys/drop:n/counter", "", r#"{"by":0}"#),
        (pop, "", front),
        // The answer that was kept for another user.
        (pop, once, front),
    ] {
        assert_eq!(post("shop:p", path, headers, body).status, 403, "{path}");
    }
    check(&mut admin, "RPUSH shop:list first second", "2");
    let pop = "/v1/keyspaces/db0/keys/shop:list/list/pop";
    for (who, expected) in [(&*format!("default:{PASSWORD}"), "first"), ("shop:p", "second")] {
        assert_eq!(post(who, pop, once, front).json()["elements"][0], expected, "{who}");
    }
    let put =
        |key| format!(r#"{{"method":"PUT","path":"/v1/keyspaces/db0/keys/{key}","body":"v"}}"#);
    let body = format!(r#"{{"requests":[{},{}]}}"#, put("other"), put("shop:k"));
    let responses = &post("shop:p", "/v1/batch", "", &body).json()["responses"];
    assert_eq!([&responses[0]["status"], &responses[1]["status"]], [403, 204]);
}

#[test]
fn passwords_reach_neither_the_slow_log_nor_monitors_nor_other_accounts() {
    let node = start::guarded("");
    let (mut monitor, mut admin) = (admin(&node), admin(&node));
    check(&mut admin, "CONFIG SET slowlog-log-slower-than 0", "OK");
    check(&mut monitor, "MONITOR", "OK");
    for line in [
        "AUTH one too hidden",
        "HELLO 9 AUTH default hidden",
        "ACL SETUSER u +nothing hidden",
        "CONFIG SET requirepass hidden",
        "CONFIG SET masterauth hidden",
        "STARLING NODE ADMIT {} hidden",
    ] {
        check(&mut admin, line, "");
    }
    check(&mut admin, "ECHO shown", "shown");
    assert!(text(&monitor.receive().unwrap()).ends_with(r#""ECHO" "shown""#));
    let log = format!("{:?}", admin.call(&["SLOWLOG", "GET", "-1"]).unwrap());
    let has = |word: &str| log.contains(&format!("{:?}", word.as_bytes()));
    assert!(has("shown") && !has("hidden"));
    let data = fs::metadata(node.data(1)).unwrap();
    assert_eq!(data.permissions().mode() & 0o077, 0);
}

#[test]
#[ignore = "runs in CI"]
fn users_are_limited_in_bytes() {
    let node = start::lone("");
    let mut admin = node.client(1);
    let rules: String = (0..100).map(|number| format!(" ~{number:0500}")).collect();
    check(&mut admin, "ACL SETUSER reader on nopass +get", "OK");
    let mut add = |number: &u32| {
        let line = format!("ACL SETUSER u{number}{rules}");
        text(&admin.call(&line.split(' ').collect::<Vec<_>>()).unwrap())
    };
    let refused = (0..100).find(|number| add(number) != "OK").unwrap();
    assert!(refused > 80 && add(&refused).contains("exceed 4 MiB"), "{refused}: {}", add(&refused));
    let more: String = (0..200).map(|number| format!(" ~{number:0500}")).collect();
    check(&mut admin, &format!("ACL SETUSER reader -get{more}"), "ERR the rules of all users");
    check(&mut admin, "ACL SETUSER reader off", "OK");
    check(&mut admin, "ACL SETUSER u0 reset", "OK");
    check(&mut admin, &format!("ACL SETUSER more{rules}"), "OK");
}

#[test]
fn a_user_learns_only_the_names_of_its_own_keys() {
    let node = start::guarded("");
    let mut admin = admin(&node);
    check(&mut admin, "ACL SETUSER shop on >p ~shop:* +@all", "OK");
    (0..300).for_each(|number| assert!(admin.set(&format!("other:{number}"), "v")));
    check(&mut admin, "SET other:{a} v", "OK");
    let mut shop = node.cluster_client(1);
    check(&mut shop, "AUTH shop p", "OK");
    assert_eq!(shop.call(&["RANDOMKEY"]).unwrap().as_bytes(), None);
    check(&mut shop, "SET shop:{a} v", "OK");
    let script = "return redis.call('keys', '*')";
    for command in [
        &["RANDOMKEY"][..],
        &["KEYS", "*"],
        &["SCAN", "0", "COUNT", "1000"],
        &["CLUSTER", "GETKEYSINSLOT", "15495", "10"],
        &["EVAL", script, "0"],
    ] {
        let reply = format!("{:?}", shop.call(command).unwrap());
        let has =
            |name: &str| reply.contains(format!("{:?}", name.as_bytes()).trim_end_matches(']'));
        assert!(has("shop:{a}") && !has("other:"), "{command:?}: {reply}");
    }
    let (line, who) = ("GET /v1/keyspaces/db0/keys?limit=1000", "Authorization: Bearer shop:p\r\n");
    let page = ask(node.http(1), line, who, b"").text();
    assert!(page.contains("shop:{a}") && !page.contains("other:"), "{page}");
}

#[test]
fn an_acl_file_loads_and_one_selector_must_allow_the_whole_command() {
    let node = start::lone("");
    let import = |text: &str| {
        let path = node.file(1, "acl");
        fs::write(&path, text).unwrap();
        let mut command = starling();
        command.args(["import", "users", "--node", &node.redis(1).to_string()]).arg(path);
        String::from_utf8(command.output().unwrap().stderr).unwrap()
    };
    let file = "user default off\n\
                user app on >p ~a* +get +mget +select|1 -swapdb (~b* +set +mget +@bloom)\n";
    assert!(import(&format!("{file}user odd +nonsense")).contains("line 3"));
    assert_eq!(import(file), "");
    let client = &mut node.client(1);
    for (line, is_allowed) in [
        ("GET a", false),
        ("AUTH app p", true),
        ("GET a", true),
        ("SET b v", true),
        ("SET b v EX 9", true),
        ("BF.ADD bloom v", true),
        ("SET a v", false),
        ("GET b", false),
        ("MGET b b", true),
        ("MGET a b", false),
        ("SELECT 2", false),
        ("SELECT 1", true),
    ] {
        let reply = client.call(&Vec::from_iter(line.split(' '))).unwrap();
        assert_eq!(!reply.is_error(), is_allowed, "{line}");
    }
    for (request, is_allowed) in [("PUT b", true), ("PUT a", false), ("GET b", false)] {
        let line = request.replace(' ', " /v1/keyspaces/db0/keys/");
        let answer = ask(node.http(1), &line, "Authorization: Bearer app:p\r\n", b"");
        assert_eq!(answer.status != 403, is_allowed, "{request}");
    }
}
