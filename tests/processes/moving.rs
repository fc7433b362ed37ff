//! Moving in and out without a Redis at hand, and what a node says it is. `tests/migration` has the
//! real servers.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Output;

use kit::{Client, Cluster, TIMEOUT, seconds, sleep, text, until};
use resp::Reply;

use crate::start;
use crate::tools::{flat, say};

/// Runs the binary at node 1; returns its exit code and all that it has printed.
fn run(cluster: &Cluster, args: &[&str]) -> (i32, String) {
    let mut command = cluster.starling();
    command.args(args).env("STARLING_NODE", cluster.redis(1).to_string());
    let Output { status, stdout, stderr } = command.current_dir(cluster.data(1)).output().unwrap();
    let said = String::from_utf8([stdout, stderr].concat()).unwrap();
    // Whether progress is reported depends on the machine's speed.
    let lines = said.split_inclusive('\n').filter(|line| !line.starts_with("receiving: "));
    (status.code().unwrap(), lines.collect())
}

fn fill(client: &mut Client, count: usize, size: usize) {
    let value = "v".repeat(size);
    let set = |number| ["SET".to_owned(), format!("key{number}"), value.clone()];
    assert!(!client.pipeline((0..count).map(set)).unwrap().iter().any(Reply::is_error));
}

#[test]
fn an_export_is_imported_into_a_sharded_cluster() {
    let (source, target) = (start::lone(""), start::cluster_with("primaries = \"spread\""));
    let client = &mut source.client(1);
    fill(client, 3_000, 10);
    let lines = "HSET h a 1 b 2; HEXPIRE h 999 FIELDS 1 a; PFADD p x y; XADD x 1 f v; \
        SETBIT b 9 1; XGROUP CREATE x g 0; XREADGROUP GROUP g c STREAMS x >; BF.ADD f item; \
        BOUNDED.ADD stock 7; SELECT 9; ZADD z inf m; EXPIRE z 999";
    lines.split("; ").for_each(|line| drop(say(client, line)));
    let path = source.file(1, "rdb").display().to_string();
    let (code, said) = run(&source, &["export", &path]);
    assert!(code == 0 && said.contains("3007 keys") && said.contains("1 hashes have"), "{said}");
    assert_eq!(run(&target, &["import", &path]).0, 0);
    assert_eq!(
        run(&target, &["import", "compare", &path]),
        (0, "3007 keys are equal, 0 differ\n".into())
    );
    let client = &mut target.client(2);
    for (line, expected) in [("PFCOUNT p", "2"), ("BF.EXISTS f item", "1"), ("GET stock", "7")] {
        assert_eq!(say(client, line), expected);
    }
    let lines = "XACK x g 1; HPERSIST h FIELDS 1 a; DEL key7; SET new 1; SELECT 9; PERSIST z";
    lines.split("; ").for_each(|line| drop(say(client, line)));
    let (code, said) = run(&target, &["import", "compare", &path]);
    let expected = "3003 keys are equal, 5 differ\n  db0 h: the values differ\n  \
        db0 key7: only in the source\n  db0 new: only in the cluster\n  \
        db0 x: the values differ\n  db9 z: the expiries differ\n";
    assert_eq!((code, said.as_str()), (5, expected));
    let (code, said) = run(&target, &["import", &format!("redis://{}", source.redis(1))]);
    assert!(code == 1 && said.contains("the cluster has keys"), "{said}");
}

#[test]
fn a_document_that_no_command_can_read_is_exported_and_imported() {
    let from = start::lone("command_elements_max = 400000");
    let to = start::lone("");
    let path = from.file(1, "rdb").display().to_string();
    let client = &mut from.client(1);
    let numbers = format!("{:?}", vec![Vec::from_iter(0..500); 130]);
    let mut lines = vec![["JSON.SET", "k", "$", r#"{"z":null,"a\"b":[{}],"":[]}"#]];
    lines.extend([["JSON.ARRAPPEND", "k", r#"$["a\"b"]"#, &numbers]; 8]);
    assert!(!client.pipeline(lines).unwrap().iter().any(Reply::is_error));
    say(client, "EXPIREAT k 4000000000");
    client.call(&["JSON.SET", "fitting", "$", &numbers]).unwrap();
    assert!(client.call(&["JSON.GET", "k"]).unwrap().is_error());
    assert_eq!(run(&from, &["export", &path, "--key-by-key"]).0, 0);
    let (code, said) = run(&to, &["import", &path]);
    assert_eq!(code, 0, "{said}");
    assert!(say(&mut to.client(1), "INFO commandstats").contains("cmdstat_restore:calls=1,"));
    for line in ["EXPIRETIME k", "JSON.OBJKEYS k", "JSON.GET k $.*[:5]", "JSON.GET k $.*[5:]"] {
        assert_eq!(say(&mut to.client(1), line), say(client, line), "{line}");
    }
}

#[test]
fn an_object_whose_names_no_command_can_list_is_exported_in_its_order() {
    let from = start::lone("command_elements_max = 4000");
    let client = &mut from.client(1);
    client.call(&["JSON.SET", "k", "$", r#"{"z":1,"5000":2,"wide":{},"b":3}"#]).unwrap();
    let mut expected = String::new();
    for number in (0..12_000).step_by(200) {
        let member = |it: usize| format!(r#""{}":[{it}]"#, it * 7 % 12_000);
        let members = Vec::from_iter((number..number + 200).map(member)).join(",");
        let reply = client.call(&["JSON.MERGE", "k", "$.wide", &format!("{{{members}}}")]);
        assert!(!reply.unwrap().is_error());
        expected = expected + "," + &members;
    }
    assert!(client.call(&["JSON.OBJKEYS", "k", "$.wide"]).unwrap().is_error());
    let (to, path) = (start::lone(""), from.file(1, "rdb").display().to_string());
    let (code, said) = run(&from, &["export", &path, "--key-by-key"]);
    assert_eq!((code, run(&to, &["import", &path]).0), (0, 0), "{said}");
    let expected = format!(r#"{{"z":1,"5000":2,"wide":{{{}}},"b":3}}"#, &expected[1..]);
    assert!(say(&mut to.client(1), "JSON.GET k") == expected);
}

/// Exports a node in each way, and checks that another reads the same after each import.
fn check_moved(from: &Cluster, ways: &[&[&str]], lines: &[&str]) {
    let path = from.file(1, "rdb").display().to_string();
    for way in ways {
        let (code, said) = run(from, &[&["export", &path], *way].concat());
        assert_eq!(code, 0, "{way:?}: {said}");
        let to = start::lone("");
        for args in [&["import", &path][..], &["import", "compare", &path]] {
            let (code, said) = run(&to, args);
            assert_eq!(code, 0, "{way:?}, {args:?}: {said}");
        }
        for line in lines {
            let words = Vec::from_iter(line.split(' ').map(|word| word.trim_matches('\'')));
            let [before, after] = [from, &to].map(|node| node.client(1).call(&words).unwrap());
            assert!(!before.is_error() && before != Reply::Null, "{line}: {before:?}");
            assert!(before == after, "{way:?}: {line}");
        }
    }
}

#[test]
fn elements_of_which_no_command_can_read_many_are_exported() {
    let from = start::lone("command_elements_max = 2000");
    let (client, filler) = (&mut from.client(1), "v".repeat(4_000));
    for number in 1..=700 {
        let line = "RPUSH list #v; HSET hash # #v; SADD set #v; ZADD zset # #v; XADD stream # f #v";
        let line = line.replace('v', &filler).replace('#', &number.to_string());
        let replies = client.pipeline(line.split("; ").map(|it| Vec::from_iter(it.split(' '))));
        assert!(!replies.unwrap().iter().any(Reply::is_error));
    }
    let lines =
        ["LINDEX list 699", "HLEN hash", "SCARD set", "ZCARD zset", "XRANGE stream 590 610"];
    check_moved(&from, &[&["--key-by-key"]], &lines);
}

#[test]
#[ignore = "runs in CI"]
fn a_few_long_elements_are_exported_within_a_small_budget() {
    let from = start::lone("client_memory_max = 50331648");
    let (client, filler) = (&mut from.client(1), "v".repeat(1 << 20));
    for number in 1..=70 {
        let line = "RPUSH list #v; HSET hash # #v; XADD stream # f #v";
        let line = line.replace('#', &number.to_string()).replace('v', &filler);
        let replies = client.pipeline(line.split("; ").map(|it| Vec::from_iter(it.split(' '))));
        assert!(!replies.unwrap().iter().any(Reply::is_error));
    }
    let lines = ["LINDEX list 69", "HGET hash 70", "XLEN stream", "XRANGE stream 68 70"];
    check_moved(&from, &[&["--key-by-key"]], &lines);
}

#[test]
fn the_empty_key_is_exported_and_imported() {
    let from = start::lone("");
    let client = &mut from.client(1);
    let elements = " e".repeat(50_001);
    let script = format!(
        "SET  v; EXPIREAT  4000000000; SELECT 1; RPUSH {elements}; SELECT 2; HSET  f v; \
         HEXPIREAT  4000000000 FIELDS 1 f; SELECT 3; JSON.SET  $ [1]; SELECT 4; XADD  1 f v; \
         XGROUP CREATE  g 0; SELECT 5; PFADD  a b; SELECT 6; SETBIT  9 1"
    );
    let replies = client.pipeline(script.split("; ").map(|it| Vec::from_iter(it.split(' '))));
    assert!(!replies.unwrap().iter().any(Reply::is_error));
    let lines = [
        "GET ''",
        "EXPIRETIME ''",
        "KEYS *",
        "EVAL redis.call('select',1)return(redis.call('llen','')) 0",
        "EVAL redis.call('select',2)return(redis.call('hexpiretime','','fields',1,'f')) 0",
        "EVAL redis.call('select',3)return(redis.call('json.get','')) 0",
        "EVAL redis.call('select',4)return(redis.call('xinfo','groups','')) 0",
        "EVAL redis.call('select',5)return(redis.call('pfcount','')) 0",
        "EVAL redis.call('select',6)return(redis.call('get','')) 0",
    ];
    check_moved(&from, &[&["--key-by-key"], &[]], &lines);
    let file = fs::File::open(from.file(1, "rdb")).unwrap();
    let (mut dump, mut names) = (rdb::FileReader::open(file).unwrap(), Vec::new());
    while let Some(record) = dump.record().unwrap() {
        if let rdb::Record::Key(key) = record {
            names.push(key.name);
            dump.value(|_, _| Ok::<(), rdb::Error>(())).unwrap();
        }
    }
    assert_eq!(names, [b""; 7]);
}

#[test]
fn a_file_that_is_cut_says_where_and_leaves_no_part_of_a_key() {
    let node = start::lone("");
    let client = &mut node.client(1);
    fill(client, 10, 10);
    say(client, "SELECT 1");
    say(client, &format!("RPUSH long{}", " element".repeat(5_000)));
    let path = node.file(1, "rdb").display().to_string();
    run(&node, &["export", &path]);
    say(client, "FLUSHALL");
    fs::write(&path, &fs::read(&path).unwrap()[..30_000]).unwrap();
    let (code, said) = run(&node, &["import", &path]);
    assert!(code == 1 && said.starts_with("imported 10 keys"), "{said}");
    assert!(said.contains("key long of db1: at byte 30000, the dump ends early"), "{said}");
    assert_eq!([say(client, "DBSIZE"), say(&mut node.client(1), "DBSIZE")], ["0", "10"]);
}

#[test]
#[ignore = "runs in CI"]
fn an_import_goes_on_after_it_and_the_primary_were_killed() {
    let mut cluster = start::cluster();
    let client = &mut cluster.client(1);
    fill(client, 20_000, 200);
    say(client, &format!("RPUSH long{}", " element".repeat(20_000)));
    let path = cluster.file(1, "rdb").display().to_string();
    run(&cluster, &["export", &path]);
    say(client, "FLUSHALL");
    let node = cluster.redis(1).to_string();
    let mut import = cluster.starling().args(["import", &path, "--node", &node]).spawn().unwrap();
    until("some keys are confirmed", TIMEOUT, || {
        client.get("starling:import").filter(|progress| !progress.contains("count\":0"))
    });
    import.kill().and_then(|()| import.wait()).unwrap();
    until("node 2 leads", TIMEOUT, || {
        (!cluster.client(2).call(&["STARLING", "FAILOVER"]).ok()?.is_error()).then_some(())
    });
    cluster.kill(2);
    let (code, said) = run(&cluster, &["import", &path]);
    assert!(code == 0 && said.contains("resuming after"), "{said}");
    assert_eq!(run(&cluster, &["import", "compare", &path]).0, 0);
    assert_eq!(say(client, "DBSIZE"), "20001");
}

#[test]
#[ignore = "runs in CI"]
fn a_large_key_is_exported_whole_or_not_at_all() {
    let node = start::lone("");
    let (client, path) = (&mut node.client(1), node.file(1, "rdb").display().to_string());
    let elements: String = (0..50_001).map(|number| format!(" {number}")).collect();
    say(client, &format!("RPUSH list{elements}"));
    // Larger than any reply.
    say(client, "SETBIT bits 2147483648 1");
    for (line, expected) in
        [("INCR {list}beside", "exported 3 keys"), ("LMOVE list list LEFT RIGHT", "TRYAGAIN")]
    {
        let (_, said) = std::thread::scope(|scope| {
            say(client, line);
            let export = scope.spawn(|| run(&node, &["export", &path, "--key-by-key"]));
            while !export.is_finished() {
                say(client, line);
            }
            export.join().unwrap()
        });
        assert!(said.contains(expected), "{line}: {said}");
        say(client, "DEL bits");
    }
}

#[test]
fn an_export_has_long_bitmaps_and_is_for_its_owner_alone() {
    let node = start::lone("");
    let (client, path) = (&mut node.client(1), node.file(1, "rdb").display().to_string());
    say(client, "SETBIT bits 16000000 1");
    for args in [&["export", &path, "--key-by-key"][..], &["export", &path]] {
        fs::write(&path, "").unwrap();
        let (code, said) = run(&node, args);
        assert!(code == 0 && said.contains("exported 1 keys"), "{said}");
        let file = fs::metadata(&path).unwrap();
        assert!(file.len() > 2_000_000);
        assert_eq!(file.permissions().mode() & 0o777, 0o600, "{args:?}");
    }
}

#[test]
fn an_export_during_transfers_has_whole_transactions() {
    const COUNT: usize = 2_000;
    let (cluster, other) = (start::cluster(), start::lone(""));
    let (client, path) = (&mut cluster.client(2), cluster.file(1, "rdb").display().to_string());
    let accounts: String = (0..COUNT).map(|number| format!(" key{number}")).collect();
    let transfer = "for _ = 1, 100 do redis.call('decr', 'key' .. math.random(0, 1999)) \
        redis.call('incr', 'key' .. math.random(0, 1999)) end";
    let (code, said) = std::thread::scope(|scope| {
        (0..50).for_each(|_| assert!(!client.call(&["EVAL", transfer, "0"]).unwrap().is_error()));
        let export = scope.spawn(|| run(&cluster, &["export", &path]));
        while !export.is_finished() {
            assert!(!client.call(&["EVAL", transfer, "0"]).unwrap().is_error());
        }
        export.join().unwrap()
    });
    assert_eq!((code, run(&other, &["import", &path]).0), (0, 0), "{said}");
    let balances = say(&mut other.client(1), &format!("MGET{accounts}"));
    let balances: Vec<i64> = balances.split(' ').filter_map(|it| it.parse().ok()).collect();
    assert!(balances.len() > COUNT / 2, "{balances:?}");
    assert_eq!(balances.iter().sum::<i64>(), 0);
}

#[test]
fn a_dump_waits_for_its_reader_and_needs_all_rights() {
    let node = start::lone("");
    let (client, reader) = (&mut node.client(1), &mut node.client(1));
    fill(client, 600, 100_000);
    assert!(text(&reader.call(&["SYNC"]).unwrap()).contains("cannot be a replica"));
    say(client, "ACL SETUSER some on nopass +@all ~key1*");
    say(reader, "REPLCONF capa eof rdb-only 1");
    say(reader, "AUTH some x");
    assert!(text(&reader.call(&["SYNC"]).unwrap()).starts_with("NOPERM"));
    say(reader, "AUTH default x");
    reader.send(&["SYNC"]).unwrap();
    let mut held = || -> usize {
        let info = say(client, "INFO memory");
        info.split_once("mem_clients_normal:").unwrap().1.lines().next().unwrap().parse().unwrap()
    };
    until("the socket is full", TIMEOUT, || (held() > 500_000).then_some(()));
    sleep(seconds(1));
    assert!(held() < 8_000_000, "60 MB are not buffered");
}

#[test]
fn sentinel_names_the_primary_and_announces_the_next() {
    let mut cluster = start::cluster();
    let address = |node| cluster.redis(node).to_string().replace(':', " ");
    let (first, asked) = (address(1), &mut cluster.sentinel_client(3));
    until("node 1 leads", TIMEOUT, || {
        cluster.client(1).call(&["STARLING", "FAILOVER"]).ok()?;
        (say(asked, "SENTINEL get-master-addr-by-name mymaster") == first).then_some(())
    });
    assert_eq!(
        asked.call(&["SENTINEL", "get-master-addr-by-name", "x"]).unwrap(),
        Reply::NullArray
    );
    say(&mut cluster.client(3), "CONFIG SET sentinel-names cache");
    assert!(
        say(asked, "SENTINEL masters").contains("flags master role-reported master num-slaves 2")
    );
    assert!(say(asked, "SENTINEL replicas cache").contains(&cluster.redis(2).to_string()));
    let port = cluster.addresses_of(2).sentinel().port();
    assert!(say(asked, "SENTINEL sentinels cache").contains(&format!("port {port}")));
    say(asked, "PSUBSCRIBE *");
    assert_eq!(say(&mut cluster.client(3), "PUBLISH news unheard"), "0");
    assert!(cluster.client(1).call(&["SHUTDOWN", "NOSAVE"]).is_err());
    let Reply::Array(message) = asked.receive().unwrap() else { panic!("no message") };
    assert!(
        [2, 3].iter().any(|node| text(&message[3]) == format!("cache {first} {}", address(*node)))
    );
    until("node 1 has stopped", TIMEOUT, || (!cluster.is_running(1)).then_some(()));
    assert!(cluster.log(1).trim_end().ends_with("event=\"stopped\""), "{}", cluster.log(1));
}

#[test]
fn a_node_is_a_single_redis_unless_told_otherwise() {
    let cluster = start::cluster();
    let roles =
        || [1, 2, 3].map(|node| say(&mut cluster.client(node), "ROLE").starts_with("master"));
    let client = &mut cluster.client(2);
    assert_eq!(roles(), [true; 3]);
    say(client, "CONFIG SET redis-mode replicated");
    until("one node is master", TIMEOUT, || {
        (roles().iter().filter(|it| **it).count() == 1).then_some(())
    });
    assert!([1, 2, 3].iter().all(|node| cluster.client(*node).set("k", "v")));
}

#[test]
fn the_offset_of_replication_counts_writes_and_is_the_same_at_all_nodes() {
    let mut cluster = start::cluster();
    say(&mut cluster.client(1), "CONFIG SET redis-mode replicated");
    let agreed = |cluster: &Cluster| {
        until("all offsets are equal", TIMEOUT, || {
            let all = [1, 2, 3].map(|node| say(&mut cluster.client(node), "INFO replication"));
            let all = all.concat();
            let offsets = all.split("offset").skip(1).map(|it| it[1..].split([',', '\r']).next());
            let offsets = Vec::from_iter(offsets.map(|it| it.unwrap().parse::<u64>().unwrap()));
            // Each node has its own, and each replica is also listed by itself and by the master.
            (offsets == [offsets[0]; 7]).then_some(offsets[0])
        })
    };
    let before = agreed(&cluster);
    fill(&mut cluster.client(2), 100, 1);
    let after = agreed(&cluster);
    assert!(after >= before + 100, "{before}, then {after}");
    cluster.kill(3);
    cluster.start_until_ready(3);
    assert!(agreed(&cluster) >= after);
    let role = say(&mut cluster.client(3), "ROLE");
    assert!(!role.split(' ').any(|word| word == "0"), "{role}");
}

#[test]
fn each_port_says_what_it_is_and_refuses_the_commands_of_the_others() {
    let cluster = start::cluster();
    let mut clients = [cluster.client(2), cluster.sentinel_client(2), cluster.cluster_client(2)];
    let unknown = "ERR unknown command";
    let disabled = "ERR This instance has cluster support disabled";
    for (line, expected) in [
        ("INFO", ["redis_mode:standalone", "redis_mode:sentinel", "redis_mode:cluster"]),
        ("INFO", ["cluster_enabled:0", "master0:name=mymaster", "cluster_enabled:1"]),
        ("HELLO", ["mode standalone role master", "mode sentinel modules", "mode cluster role"]),
        ("SET k v", ["OK", unknown, "OK"]),
        ("CLUSTER SHARDS", [disabled, unknown, "slots 0"]),
        ("EVAL return(redis.call('cluster','keyslot','k')) 0", [disabled, unknown, "7629"]),
        ("ASKING", [disabled, unknown, "OK"]),
        ("SENTINEL ckquorum mymaster", [unknown, "OK 3 usable", unknown]),
        ("SENTINEL nonsense", [unknown, "unknown subcommand", unknown]),
        ("SELECT 1", ["OK", unknown, "not allowed in cluster mode"]),
    ] {
        for (client, expected) in clients.iter_mut().zip(expected) {
            let reply = flat(&client.call(&Vec::from_iter(line.split(' '))).unwrap());
            assert!(reply.contains(expected), "{line}: {reply}");
        }
    }
    let nodes = say(&mut clients[2], "CLUSTER NODES");
    assert!((1..=3).all(|id| nodes.contains(&cluster.addresses_of(id).cluster().to_string())));
}

#[test]
fn a_failover_at_the_sentinel_of_the_primary_promotes_another_node() {
    let cluster = start::cluster();
    let sentinel = &mut cluster.sentinel_client(1);
    let first = cluster.redis(1).to_string().replace(':', " ");
    assert_eq!(say(&mut cluster.client(1), "STARLING FAILOVER"), "OK");
    assert_eq!(say(sentinel, "SENTINEL failover mymaster"), "OK");
    until("it names another", TIMEOUT, || {
        (say(sentinel, "SENTINEL get-master-addr-by-name mymaster") != first).then_some(())
    });
}

#[test]
fn as_a_cluster_each_master_lists_its_own_keys() {
    let cluster = start::cluster_with("primaries = \"spread\"");
    fill(&mut cluster.client(1), 300, 1);
    let counts = |line: &str, count: fn(String) -> usize| {
        [1, 2, 3]
            .map(|node| count(say(&mut cluster.cluster_client(node), line)))
            .iter()
            .sum::<usize>()
    };
    let (number, keys) = (|it: String| it.parse().unwrap(), |it: String| it.matches("key").count());
    assert_eq!([1, 2, 3].map(|node| say(&mut cluster.client(node), "DBSIZE")), ["300"; 3]);
    until("each key is listed once", TIMEOUT, || {
        let all =
            [counts("DBSIZE", number), counts("KEYS *", keys), counts("SCAN 0 COUNT 999", keys)];
        (all == [300; 3]).then_some(())
    });
}
