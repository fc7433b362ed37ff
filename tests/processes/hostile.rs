//! What greedy clients cost three nodes, and that a client beside them is served.

use std::assert_matches;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use kit::{Client, Cluster, TIMEOUT, now, sleep, text, until};
use resp::Reply;
use rustix::process::Signal;

use crate::start;
use crate::web::{ask, exchange, get, metric};

const MB: usize = 1 << 20;
const SMALL_BUDGETS: &str = "client_memory_max = 16777216\nall_clients_memory_max = 33554432";

fn call_with(client: &mut Client, words: &[&str], more: &[String]) {
    let more = more.iter().map(String::as_str);
    client.send(&words.iter().copied().chain(more).collect::<Vec<_>>()).unwrap();
}

#[test]
#[ignore = "runs in CI"]
fn clients_that_do_not_read_are_closed_and_others_are_served() {
    // Node 1 is the primary, so the replies of node 2 also cross a link.
    for node in [1, 2] {
        let cluster = start::cluster_with(SMALL_BUDGETS);
        let mut bystander = cluster.client(node);
        assert!(bystander.set("large", &"v".repeat(2 * MB)));
        let before = cluster.peak_memory(node);
        let mut greedy = Vec::new();
        for round in 0..80 {
            let mut client = cluster.client(node);
            (0..6).for_each(|_| _ = client.send(&["GET", "large"]));
            greedy.push(client);
            assert_eq!(bystander.call(&["INCR", "n"]).unwrap(), Reply::Integer(round + 1));
        }
        assert!(bystander.set("large", &"w".repeat(3 * MB)));
        let taken = cluster.peak_memory(node) - before;
        assert!(taken < 250 * MB, "node {node} took {} MB", taken / MB);
        assert!(metric(&cluster, node, "starling_clients_evicted_total") > 0);
        drop(greedy);
        until("their memory is free", TIMEOUT, || {
            (metric(&cluster, node, "starling_clients_memory_bytes") < MB).then_some(())
        });
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_compressed_bitmap_is_charged_before_it_is_unpacked() {
    const COUNT: u16 = 7_680;
    let node = start::lone(SMALL_BUDGETS);
    let words = |all: &[u16]| Vec::from_iter(all.iter().flat_map(|word| word.to_le_bytes()));
    // One bucket, whose containers each have one run of 65,536 ones.
    let mut stored = words(&[1, 0, 0, 0, 0, 0, 12_347, COUNT - 1]);
    stored.extend([u8::MAX; COUNT as usize / 8]);
    stored.extend((0..COUNT).flat_map(|index| words(&[index, u16::MAX])));
    stored.extend([0; 4 * COUNT as usize]);
    stored.extend(words(&[1, 0, u16::MAX]).repeat(COUNT.into()));
    let length = |size: usize| [&[0x81], &(size as u64).to_be_bytes()[..]].concat();
    let payload = rdb::seal([vec![33], length(60 * MB), length(stored.len()), stored].concat());
    assert_eq!(rdb::Payload::open(&payload).unwrap().whole().unwrap().length(), 60 * MB);
    let before = node.peak_memory(1);
    let reply = node.client(1).call(&[&b"RESTORE"[..], b"k", b"0", &payload]);
    assert!(reply.as_ref().ok().is_none_or(Reply::is_error), "{reply:?}");
    let taken = node.peak_memory(1) - before;
    assert!(taken < 16 * MB, "it took {} MB", taken / MB);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "runs in CI"]
fn a_sparse_bitmap_takes_no_memory_that_was_not_charged() {
    let cluster = start::cluster_with(SMALL_BUDGETS);
    let client = &mut cluster.client(1);
    client.call(&["SETBIT", "huge", "2000000000", "1"]).unwrap();
    client.call(&["SETBIT", "long", "16000007", "1"]).unwrap();
    let before = [1, 2].map(|node| cluster.peak_memory(node));
    for node in [1, 2] {
        let client = &mut cluster.client(node);
        for words in [&["GET", "huge"][..], &["DUMP", "huge"], &["BITOP", "NOT", "other", "huge"]] {
            assert!(client.call(words).unwrap().is_error(), "{words:?}");
        }
        assert_eq!(client.call(&["COPY", "huge", "copy", "REPLACE"]).unwrap(), Reply::Integer(1));
        assert!(get(cluster.http(node), "/v1/keyspaces/db0/keys/huge").status >= 400);
        let expected = "\0".repeat(2_000_000) + "\u{1}";
        assert!(text(&client.call(&["GET", "long"]).unwrap()) == expected);
        assert!(get(cluster.http(node), "/v1/keyspaces/db0/keys/long").text() == expected);
        let document = get(cluster.http(node), "/v1/keyspaces/db0/keys/long/versions").text();
        assert!(document.len() < 2 * expected.len(), "{} bytes of JSON", document.len());
        assert!(document.contains("base64"));
    }
    for (node, before) in [1, 2].into_iter().zip(before) {
        let taken = cluster.peak_memory(node) - before;
        assert!(taken < 100 * MB, "node {node} took {} MB", taken / MB);
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_killed_client_goes_even_if_it_does_not_read() {
    for settings in ["io_threads = 0", "io_threads = 1"] {
        let node = start::lone(settings);
        let (mut operator, mut stuck) = (node.client(1), node.client(1));
        assert!(operator.set("large", &"v".repeat(32 * MB)));
        let Reply::Integer(id) = stuck.call(&["CLIENT", "ID"]).unwrap() else { panic!() };
        stuck.send(&["GET", "large"]).unwrap();
        let mut listed = |words: &[&str]| text(&operator.call(words).unwrap());
        let (id, list) = (id.to_string(), ["CLIENT", "LIST"]);
        until("it has asked", TIMEOUT, || listed(&list).contains("cmd=get").then_some(()));
        listed(&["CLIENT", "KILL", "ID", &id]);
        until("it is gone", TIMEOUT, || (listed(&list).lines().count() == 1).then_some(()));
    }
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "runs in CI"]
fn a_burst_of_unread_replies_is_charged_and_costs_no_term() {
    let cluster = start::cluster_with(SMALL_BUDGETS);
    let mut bystander = cluster.client(3);
    assert!(bystander.set("large", &"v".repeat(2 * MB)));
    let mut greedy: Vec<Client> = (0..300).map(|_| cluster.client(1)).collect();
    let before = cluster.peak_memory(1);
    greedy.iter_mut().for_each(|client| client.send(&["GET", "large"]).unwrap());
    until("all were answered", TIMEOUT, || {
        let reply = bystander.call(&["SET", "k", "v"]);
        assert!(reply.as_ref().is_ok_and(|it| !it.is_error()), "{reply:?}\n{}", cluster.log(1));
        let stats = text(&cluster.client(1).call(&["INFO", "commandstats"]).unwrap());
        stats.contains("cmdstat_get:calls=300,").then_some(())
    });
    // The kernel's buffers could have taken all these replies.
    let replies = greedy.iter_mut().filter_map(|client| client.receive().ok());
    let kept_count = replies.filter(|reply| !reply.is_error()).count();
    assert!((1..=24).contains(&kept_count), "{kept_count} replies were kept");
    let taken = cluster.peak_memory(1) - before;
    assert!(taken < 250 * MB, "{} MB", taken / MB);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "runs in CI"]
fn the_replies_of_a_transaction_in_parts_are_not_collected_before_they_are_written() {
    let cluster = start::cluster_with("primaries = \"spread\"");
    let client = &mut cluster.client(1);
    assert!(
        !client.call(&["STARLING", "KEYSPACE", "db0", "ATOMICITY", "shard"]).unwrap().is_error()
    );
    let keys: Vec<String> = (0..50).map(|number| format!("key{number}")).collect();
    keys.iter().for_each(|key| assert!(client.set(key, &"v".repeat(MB / 10))));
    let before = cluster.peak_memory(1);
    let reads = keys.iter().cycle().take(1_000).map(|key| vec!["GET", key]);
    let replies = client.pipeline([vec!["MULTI"]].into_iter().chain(reads).chain([vec!["EXEC"]]));
    let Some(Reply::Array(values)) = replies.unwrap().pop() else { panic!("EXEC has failed") };
    assert!(values.len() == 1_000 && values.iter().all(|it| text(it).len() == MB / 10));
    let taken = cluster.peak_memory(1) - before;
    assert!(taken < 320 * MB, "{} MB for a reply of 100", taken / MB);
}

#[test]
#[ignore = "runs in CI"]
fn a_pipeline_may_be_sent_whole_before_a_reply_is_read_as_far_as_the_budget_goes() {
    let cluster = start::cluster_with("client_memory_max = 67108864");
    let (key, value) = ("k".repeat(1_000), "v".repeat(1_000));
    assert!(cluster.client(1).set(&key, &value));
    let mut request = Vec::new();
    (0..1_000).for_each(|_| resp::encode_command(&mut request, ["GET", &key]));
    let send = |node: usize, megabytes: usize| {
        let mut socket = TcpStream::connect(cluster.redis(node))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        (0..megabytes).try_for_each(|_| socket.write_all(&request)).map(|()| socket)
    };
    for node in [1, 2] {
        let expected = format!("$1000\r\n{value}\r\n").repeat(30_000);
        let mut replies = vec![0; expected.len()];
        send(node, 30).unwrap().read_exact(&mut replies).unwrap();
        assert!(replies == expected.as_bytes());
    }
    let error = send(1, 200).unwrap_err();
    assert!(matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe), "{error}");
}

#[test]
fn a_request_over_the_budget_gets_an_error() {
    let cluster = start::cluster_with(SMALL_BUDGETS);
    let mut client = cluster.client(2);
    call_with(&mut client, &["MGET"], &vec!["k".into(); 100_000]);
    assert!(text(&client.receive().unwrap()).starts_with("OOM the connection would hold more"));
    assert!(client.set("k", &"v".repeat(MB)));
    call_with(&mut client, &["MGET"], &vec!["k".into(); 20]);
    assert!(text(&client.receive().unwrap()).contains("too large"));
    assert!(client.set("k", "the connection is still open"));
}

#[test]
fn a_pipeline_of_commands_with_many_keys_waits_instead_of_exceeding_the_budget() {
    let cluster = start::cluster_with(SMALL_BUDGETS);
    let pairs = (0..1_000).flat_map(|number| [format!("k{number}"), "v".into()]);
    let words = Vec::from_iter(std::iter::once("MSET".to_owned()).chain(pairs));
    let mut client = cluster.client(2);
    // After short replies, a connection may have many commands open.
    client.pipeline(vec![["MSET", "a", "1", "b", "2"]; 100]).unwrap();
    let replies = client.pipeline(vec![words; 60]).unwrap();
    assert_eq!(replies.iter().find(|reply| reply.is_error()), None);
}

#[test]
#[ignore = "runs in CI"]
fn an_answer_that_no_frame_can_hold_is_an_error_at_a_follower() {
    let cluster = start::cluster_with("");
    let mut client = cluster.client(2);
    let document = format!(r#"{{"a":"{}"}}"#, "v".repeat(MB));
    assert_eq!(text(&client.call(&["JSON.SET", "j", "$", &document]).unwrap()), "OK");
    let paths = Vec::from_iter((0..300).map(|number| format!(r#"$["a","{number}"]"#)));
    call_with(&mut client, &["JSON.GET", "j"], &paths);
    let reply = text(&client.receive().unwrap());
    assert!(reply.starts_with("LIMIT") && reply.contains("too large"), "{reply:.100}");
    assert!(client.set("k", "the connection is still open"));
}

#[test]
#[cfg(target_os = "linux")]
fn a_forwarded_command_is_held_to_the_budget_at_the_primary() {
    let cluster = start::cluster_with(SMALL_BUDGETS);
    let mut client = cluster.client(2);
    let nested = "[".repeat(120) + &"]".repeat(120);
    assert_eq!(text(&client.call(&["JSON.SET", "deep", "$", &nested]).unwrap()), "OK");
    let (before, indent) = (cluster.peak_memory(1), " ".repeat(12_000));
    let reply = text(&client.call(&["JSON.GET", "deep", "INDENT", &indent]).unwrap());
    assert!(reply.starts_with("OOM"), "{} bytes", reply.len());
    // Each of these fits, and they are small enough to arrive together.
    let (mut client, mut request) = (cluster.client(2), Vec::new());
    let words = ["JSON.GET", "deep", "INDENT", &indent[..800]];
    (0..16).for_each(|_| resp::encode_command(&mut request, words));
    client.send_bytes(&request).unwrap();
    assert!(text(&client.receive().unwrap()).len() > 10 * MB);
    let taken = cluster.peak_memory(1) - before;
    assert!(taken < 150 * MB, "{} MB", taken / MB);
}

#[test]
fn json_patterns_paths_and_patches_are_charged_before_they_run() {
    let cluster = start::cluster_with("command_elements_max = 200000");
    let mut client = cluster.client(2);
    let mut reply_to = |words: &[&str], more: &[String]| {
        call_with(&mut client, words, more);
        text(&client.receive().unwrap())
    };
    assert_eq!(reply_to(&["JSON.SET", "j", "$", r#"["a"]"#], &[]), "OK");
    let pattern = format!(r"(?i){}\\S{}{{0}}", "[".repeat(100), "a]".repeat(100));
    let reply = reply_to(&["JSON.GET", "j", &format!("$[?@=~\"{pattern}\"]")], &[]);
    assert!(reply.contains("a regular expression is too large"), "{reply}");

    let paths = (0..1_000).map(|number| format!("$[?@.a[?@.b[?@.c > {number}] > 1] > 1]"));
    let reply = reply_to(&["JSON.GET", "j"], &Vec::from_iter(paths));
    assert!(reply.contains("command_elements_max"), "{reply:.100}");

    let zeros = format!("{:?}", [0; 1_000]);
    assert_eq!(reply_to(&["JSON.SET", "j", "$", &zeros], &[]), "OK");
    let nulls = Vec::from_iter((0..1_000).map(|number| format!("\"{number}\":null"))).join(",");
    let reply = reply_to(&["JSON.MERGE", "j", "$[*]", &format!("{{{nulls}}}")], &[]);
    assert!(reply.contains("command_elements_max"), "{reply}");
    assert_eq!(reply_to(&["JSON.GET", "j"], &[]), zeros.replace(' ', ""));
}

#[test]
fn the_subscriptions_of_one_user_leave_the_budget_of_another_node_alone() {
    let cluster = start::cluster_with(SMALL_BUDGETS);
    let mut bystander = cluster.client(1);
    bystander.call(&["ACL", "SETUSER", "greedy", "on", "nopass", "+@all", "&*"]).unwrap();
    let mut greedy = Vec::new();
    for number in 0..24 {
        let mut client = cluster.client(2 + number % 2);
        until("it knows the user", TIMEOUT, || {
            (text(&client.call(&["AUTH", "greedy", "x"]).unwrap()) == "OK").then_some(())
        });
        let names = Vec::from_iter((0..400).map(|one| format!("{number}-{one:04000}")));
        call_with(&mut client, &["SUBSCRIBE"], &names);
        // Those that are over the budget of their own node get an error, or are closed.
        _ = names.iter().all(|_| client.receive().is_ok_and(|reply| !reply.is_error()));
        greedy.push(client);
    }
    assert!(bystander.set("k", &"v".repeat(4 * MB)));
    let mut subscriber = cluster.client(2);
    subscriber.call(&["SUBSCRIBE", "c"]).unwrap();
    until("it is counted", TIMEOUT, || {
        (bystander.call(&["PUBLISH", "c", "m"]).unwrap() == Reply::Integer(1)).then_some(())
    });
}

#[test]
fn a_published_message_is_not_copied_for_each_subscription() {
    let cluster = start::cluster();
    let patterns: Vec<String> = (0..1_500).map(|number| format!("[c{number}]")).collect();
    let mut greedy = cluster.client(2);
    call_with(&mut greedy, &["PSUBSCRIBE"], &patterns);
    patterns.iter().for_each(|_| _ = greedy.receive().unwrap());
    let mut subscribers: Vec<Client> = (0..50).map(|_| cluster.client(2)).collect();
    subscribers.iter_mut().for_each(|one| _ = one.call(&["SUBSCRIBE", "c"]).unwrap());
    let (before, payload) = (cluster.peak_memory(2), "p".repeat(MB));
    cluster.client(1).call(&["PUBLISH", "c", &payload]).unwrap();
    for subscriber in &mut subscribers {
        let Reply::Array(message) = subscriber.receive().unwrap() else { panic!("no message") };
        assert!(text(&message[2]) == payload);
    }
    let taken = cluster.peak_memory(2) - before;
    assert!(taken < 30 * MB, "{} MB", taken / MB);
    assert!(greedy.receive().is_err(), "1,500 MB are more than a subscriber may lag");
}

#[test]
fn a_client_without_a_password_holds_some_kilobytes() {
    let cluster = start::cluster();
    let mut owner = cluster.client(1);
    assert_eq!(text(&owner.call(&["ACL", "SETUSER", "default", ">secret"]).unwrap()), "OK");
    let commands = "GET k\r\n".repeat(10_000);
    let mut stranger = TcpStream::connect(cluster.redis(1)).unwrap();
    stranger.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
    let stopped = (0..10_000).find_map(|_| stranger.write_all(commands.as_bytes()).err());
    assert_eq!(stopped.unwrap().kind(), ErrorKind::WouldBlock);
    let list = text(&owner.call(&["CLIENT", "LIST"]).unwrap());
    let line = list.lines().find(|line| line.contains(" user= ")).unwrap();
    let held = line.split(' ').find_map(|field| field.strip_prefix("tot-mem=")).unwrap();
    assert!((1..16_000).contains(&held.parse::<usize>().unwrap()), "{line}");

    // It is refused before its body has arrived.
    let head =
        "PUT /v1/keyspaces/db0/keys/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000";
    let answer =
        exchange(cluster.http(1), format!("{head}\r\n\r\n{}", "v".repeat(60_000)).as_bytes());
    assert!(answer.starts_with(b"HTTP/1.1 401"), "{}", answer.escape_ascii());
}

#[test]
fn idle_blocked_clients_make_few_calls_and_are_woken_by_any_write() {
    const COUNT: usize = 800;
    let mut cluster = start::cluster();
    let mut clients: Vec<Client> = (0..COUNT).map(|_| cluster.client(2)).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        client.send(&["BLPOP", &format!("q{number}"), "0"]).unwrap();
    }
    let forwarded =
        || metric(&cluster, 2, "starling_calls_for_primary_total{outcome=\"forwarded\"}");
    // Each looks at its key when it blocks, and once more shortly after.
    until("all are blocked", TIMEOUT, || (forwarded() >= 2 * COUNT).then_some(()));
    sleep(Duration::from_secs(1));
    let before = forwarded();
    sleep(Duration::from_secs(2));
    assert!(forwarded() - before < COUNT, "{} calls", forwarded() - before);

    // No command tells of these writes, and a client looks unasked only every eight seconds.
    let mut push = |cluster: &Cluster, number: usize| {
        let line = format!("POST /v1/keyspaces/db0/keys/q{number}/list");
        let body = br#"{"push_back": ["job"]}"#;
        until("the write is taken", TIMEOUT, || {
            let answer = ask(cluster.http(3), &line, "Content-Type: application/json\r\n", body);
            (answer.status < 300).then_some(())
        });
        let begun = now();
        assert_matches!(clients[number].receive().unwrap(), Reply::Array(_));
        assert!(begun.elapsed() < Duration::from_secs(3), "{:?}", begun.elapsed());
    };
    push(&cluster, COUNT - 1);
    cluster.kill(1);
    push(&cluster, COUNT - 2);
}

#[test]
#[ignore = "runs in CI"]
fn a_client_that_blocks_on_many_keys_is_woken_by_the_last() {
    const COUNT: usize = 40_000;
    let cluster = start::patient_cluster();
    let mut args: Vec<String> = (0..COUNT).map(|number| format!("s{number}")).collect();
    args.extend(vec!["0".to_owned(); COUNT]);
    let (mut reader, mut bystander) = (cluster.client(1), cluster.client(2));
    call_with(&mut reader, &["XREAD", "BLOCK", "0", "STREAMS"], &args);
    until("it is blocked", TIMEOUT, || {
        let info = text(&cluster.client(1).call(&["INFO", "clients"]).unwrap());
        info.contains("blocked_clients:1").then_some(())
    });
    // Its announcement is ahead of these answers on the link.
    for _ in 0..20 {
        assert_eq!(text(&bystander.call(&["SET", "k", "v"]).unwrap()), "OK");
    }
    bystander.call(&["XADD", &format!("s{}", COUNT - 1), "1", "f", "v"]).unwrap();
    assert_matches!(reader.receive().unwrap(), Reply::Array(_));
}

#[test]
#[ignore = "runs in CI"]
fn a_pop_from_many_keys_keeps_their_order() {
    let cluster = start::patient_cluster();
    let mut client = cluster.client(2);
    let mut pop = |seconds: &str| {
        let keys = (0..30_000).map(|number| format!("q{number}"));
        call_with(&mut client, &["BLPOP"], &keys.chain([seconds.into()]).collect::<Vec<_>>());
        client.receive().unwrap()
    };
    let mut other = cluster.client(3);
    for number in [29_999, 1_025, 1_024, 9, 1] {
        other.call(&["RPUSH", &format!("q{number}"), "job"]).unwrap();
    }
    for number in [1, 9, 1_024, 1_025, 29_999] {
        let Reply::Array(popped) = pop("0") else { panic!("q{number} has an element") };
        assert_eq!(text(&popped[0]), format!("q{number}"));
    }
    assert!(!matches!(pop("0.1"), Reply::Array(_) | Reply::Error(_)));
    assert!(other.set("q20000", "a string"));
    assert!(text(&pop("0")).starts_with("WRONGTYPE"));
}

#[test]
fn a_backlog_of_one_user_does_not_hold_up_another() {
    // A lone node runs a command as it is parsed; one with peers queues its call.
    check_backlog(&start::lone(""), 1, "BITCOUNT");
    check_backlog(&start::cluster(), 1, "BITCOUNT");
}

#[test]
fn a_backlog_of_one_user_does_not_hold_up_another_on_the_link_to_the_primary() {
    // The first is slow at the primary, and the second has a long answer.
    check_backlog(&start::cluster(), 2, "BITCOUNT");
    check_backlog(&start::cluster(), 2, "GET");
}

fn check_backlog(cluster: &Cluster, node: usize, command: &str) {
    const COUNT: usize = 300;
    let mut bystander = cluster.client(node);
    bystander.call(&["ACL", "SETUSER", "greedy", "on", "nopass", "+@all", "~*"]).unwrap();
    assert!(bystander.set("large", &"v".repeat(2 * MB)));
    let mut greedy: Vec<Client> = (0..COUNT).map(|_| cluster.client(node)).collect();
    greedy.iter_mut().for_each(|one| _ = one.call(&["AUTH", "greedy", "x"]).unwrap());
    // The backlog lasts a tenth of a second. It could be gone before this thread runs again.
    cluster.signal(node, Signal::STOP);
    for client in &mut greedy {
        client.send(&[command, "large"]).unwrap();
        client.send(&["INCR", "done"]).unwrap();
    }
    bystander.send(&["INCRBY", "done", "0"]).unwrap();
    cluster.signal(node, Signal::CONT);
    let done = text(&bystander.receive().unwrap());
    assert!(done.parse::<usize>().unwrap() < COUNT / 2, "it waited for {done} of {command}");
}

#[test]
fn invalidations_cannot_be_redirected_to_another_user() {
    let cluster = start::cluster();
    let (mut victim, mut other) = (cluster.client(1), cluster.client(1));
    victim.call(&["ACL", "SETUSER", "other", "on", "nopass", "+@all", "~*"]).unwrap();
    let id = text(&victim.call(&["CLIENT", "ID"]).unwrap());
    assert_eq!(text(&other.call(&["AUTH", "other", "x"]).unwrap()), "OK");
    assert!(other.call(&["CLIENT", "TRACKING", "ON", "REDIRECT", &id]).unwrap().is_error());
}
