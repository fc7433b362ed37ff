//! Commands that are answered without a node.

use std::rc::Rc;

use api::{CallError, Consistency, KeyspaceConsistency, Level, Operation, Outcome, Staleness};
use cells::Keyspace;
use redis::{ClientHub, Query};

use crate::client::{Begun, Client, NOW, escape};
use crate::lone::Lone;

const NODE_1: &str = "0000000100000001000000010000000100000001";
const NODE_2: &str = "0000000200000002000000020000000200000002";
const NODE_3: &str = "0000000300000003000000030000000300000003";

fn check(line: &str, resp2: &str, resp3: &str) {
    let mut client = Client::of_cluster();
    assert_eq!(client.local(line), resp2, "{line}");
    client.local("HELLO 3");
    assert_eq!(client.local(line), resp3, "{line}");
}

fn check_same(line: &str, expected: &str) {
    check(line, expected, expected);
}

/// Wraps text as a bulk string and as a verbatim one.
fn check_text(line: &str, text: &str) {
    let shown = escape(text.as_bytes());
    check(
        line,
        &format!("${}\\r\\n{shown}\\r\\n", text.len()),
        &format!("={}\\r\\ntxt:{shown}\\r\\n", text.len() + 4),
    );
}

#[test]
fn hello_replies_in_the_negotiated_protocol() {
    let facts = |protocol: u8| {
        let module = if protocol == 2 { "*8" } else { "%4" };
        format!(
            "$6\\r\\nserver\\r\\n$5\\r\\nredis\\r\\n$7\\r\\nversion\\r\\n$5\\r\\n8.0.0\\r\\n\
             $5\\r\\nproto\\r\\n:{protocol}\\r\\n$2\\r\\nid\\r\\n:7\\r\\n\
             $4\\r\\nmode\\r\\n$7\\r\\ncluster\\r\\n$4\\r\\nrole\\r\\n$6\\r\\nmaster\\r\\n\
             $7\\r\\nmodules\\r\\n*1\\r\\n{module}\\r\\n$4\\r\\nname\\r\\n$6\\r\\nReJSON\\r\\n\
             $3\\r\\nver\\r\\n:80000\\r\\n$4\\r\\npath\\r\\n$0\\r\\n\\r\\n\
             $4\\r\\nargs\\r\\n*0\\r\\n"
        )
    };
    let mut client = Client::of_cluster();
    assert_eq!(client.local("HELLO"), format!("*14\\r\\n{}", facts(2)));
    assert_eq!(client.local("HELLO 3"), format!("%7\\r\\n{}", facts(3)));
    assert_eq!(client.local("HELLO"), format!("%7\\r\\n{}", facts(3)));
    let whole = "HELLO 2 AUTH default any SETNAME me";
    assert_eq!(client.local(whole), format!("*14\\r\\n{}", facts(2)));
    assert_eq!(client.local("CLIENT GETNAME"), "$2\\r\\nme\\r\\n");
}

#[test]
fn a_refused_hello_changes_nothing() {
    let mut client = Client::new();
    for line in ["HELLO 3 AUTH nobody x", "HELLO 3 SETNAME \"a b\"", "HELLO 3 SETNAME me FOO"] {
        assert!(client.local(line).starts_with('-'), "{line}");
        assert_eq!(client.local("CLIENT GETNAME"), "$-1\\r\\n", "{line}");
    }
}

#[test]
fn quit_closes_and_reset_clears_the_session() {
    let mut client = Client::new();
    client.local("HELLO 3 SETNAME me");
    client.local("SELECT 3");
    client.local("STARLING LEVEL READ ALL");
    assert_eq!(client.local("RESET"), "+RESET\\r\\n");
    assert_eq!(client.local("CLIENT GETNAME"), "$-1\\r\\n");
    assert!(client.local("STARLING LEVEL").contains("local_one"));
    let Begun::Closed(out) = client.begin("QUIT") else { panic!("closes") };
    assert_eq!(escape(&out), "+OK\\r\\n");
}

#[test]
fn client_info_describes_the_connection() {
    let mut client = Client::new();
    client.local("CLIENT SETNAME me");
    client.local("SELECT 2");
    assert_eq!(client.local("CLIENT SETINFO LIB-NAME redis-py"), "+OK\\r\\n");
    assert_eq!(client.local("client setinfo lib-ver 5.0.1"), "+OK\\r\\n");
    let line = "id=7 addr=10.0.0.9:5000 laddr=10.0.0.1:7001 name=me age=9 idle=0 flags=N db=2 \
                sub=0 psub=0 ssub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 \
                obl=0 oll=0 omem=0 tot-mem=0 cmd=client|info user=default resp=2 \
                lib-name=redis-py lib-ver=5.0.1\n";
    assert_eq!(
        client.local("CLIENT INFO"),
        format!("${}\\r\\n{}\\r\\n", line.len(), escape(line.as_bytes()))
    );
    assert_eq!(client.local("CLIENT ID"), ":7\\r\\n");
}

#[test]
fn client_setinfo_refuses_what_redis_refuses() {
    check_same("CLIENT SETINFO lib x", "-ERR Unrecognized option 'lib'\\r\\n");
    check_same(
        "CLIENT SETINFO lib-name \"a b\"",
        "-ERR lib-name cannot contain spaces, newlines or special characters.\\r\\n",
    );
    check_same(
        "CLIENT SETINFO lib-name",
        "-ERR wrong number of arguments for 'client|setinfo' command\\r\\n",
    );
}

/// Commands that clients try on connect and expect may fail.
#[test]
fn handshakes_survive_unsupported_commands() {
    check_same(
        "CLIENT MAINT_NOTIFICATIONS ON",
        "-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.\\r\\n",
    );
    check_same("CLIENT TRACKING ON", "+OK\\r\\n");
}

#[test]
fn unsupported_commands_differ_from_unknown_ones() {
    for name in ["XCFGSET", "vadd", "Failover"] {
        let expected = format!(
            "-ERR unknown command '{name}': Redis has it, this release of Starling does not"
        );
        check_same(&format!("{name} a b"), &format!("{expected}\\r\\n"));
    }
}

#[test]
fn slots_are_reported_in_three_formats() {
    let node = |id: &str, host: u8| {
        format!("*4\\r\\n$8\\r\\n10.0.0.{host}\\r\\n:7001\\r\\n$40\\r\\n{id}\\r\\n")
    };
    let range = |first: u16, last: u16, owners: [String; 2], empty: &str| {
        let [one, other] = owners;
        format!("*4\\r\\n:{first}\\r\\n:{last}\\r\\n{one}{empty}{other}{empty}")
    };
    let slots = |empty: &str| {
        let left = || [node(NODE_1, 1), node(NODE_2, 2)];
        // The one that is down comes last.
        let middle = [node(NODE_1, 1), node(NODE_3, 3)];
        [
            "*3\\r\\n".to_owned(),
            range(0, 8191, left(), empty),
            range(8192, 8192, middle, empty),
            range(8193, 16383, left(), empty),
        ]
        .concat()
    };
    check("CLUSTER SLOTS", &slots("*0\\r\\n"), &slots("%0\\r\\n"));
    check_text(
        "CLUSTER NODES",
        &format!(
            "{NODE_1} 10.0.0.1:7001@9001 myself,master - 0 0 0 connected \
             0-8191 8192 8193-16383\n\
             {NODE_2} 10.0.0.2:7001@9001 slave {NODE_1} 0 0 0 connected\n\
             {NODE_3} 10.0.0.3:7001@9001 slave,fail {NODE_1} 0 0 0 disconnected\n"
        ),
    );
    let mut client = Client::of_cluster();
    let shards = client.local("CLUSTER SHARDS");
    let slots = ":0\\r\\n:8191\\r\\n:8193\\r\\n:16383\\r\\n";
    let left = format!(
        "*2\\r\\n*4\\r\\n$5\\r\\nslots\\r\\n*4\\r\\n{slots}\
         $5\\r\\nnodes\\r\\n*2\\r\\n*14\\r\\n$2\\r\\nid\\r\\n$40\\r\\n"
    );
    assert!(shards.starts_with(&format!("{left}{NODE_1}")), "{shards}");
    assert_eq!(shards.matches("$6\\r\\nmaster").count(), 2);
    assert_eq!(shards.matches("$7\\r\\nreplica").count(), 2);
    assert_eq!(shards.matches("$4\\r\\nfail").count(), 1);
}

#[test]
fn cluster_state_shows_whether_every_slot_has_a_live_owner() {
    let text = |state: &str, ok: u32| {
        format!(
            "cluster_state:{state}\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:{ok}\r\n\
             cluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\ncluster_known_nodes:3\r\n\
             cluster_size:{}\r\ncluster_current_epoch:0\r\ncluster_my_epoch:0\r\n",
            16384 - ok,
            // The only owner of a slot is first for it, also when it is down.
            if state == "ok" { 1 } else { 2 }
        )
    };
    check_text("CLUSTER INFO", &text("ok", 16384));
    let mut client = Client::of_cluster();
    client.view.ranges[1].owners.truncate(1);
    let expected = escape(text("fail", 16383).as_bytes());
    assert!(client.local("CLUSTER INFO").contains(&expected));
    check_same("CLUSTER MYID", &format!("$40\\r\\n{NODE_1}\\r\\n"));
    for line in ["READONLY", "READWRITE", "ASKING"] {
        check_same(line, "+OK\\r\\n");
    }
}

/// Clients compute slots themselves, and placement computes them again.
#[test]
fn slots_of_keys_are_those_of_placement() {
    let mut client = Client::of_cluster();
    let mut rng = fastrand::Rng::with_seed(2);
    for seed in 0..5_000 {
        let pick = |rng: &mut fastrand::Rng| char::from(b"{}abc0"[rng.usize(..6)]);
        let key: String = (0..rng.usize(1..12)).map(|_| pick(&mut rng)).collect();
        let expected = placement::Slot::of(key.as_bytes()).number();
        let reply = client.local(&format!("CLUSTER KEYSLOT {key}"));
        assert_eq!(reply, format!(":{expected}\\r\\n"), "seed {seed}: {key}");
    }
    // From the Redis Cluster specification and its clients' tests.
    check_same("CLUSTER KEYSLOT foo", ":12182\\r\\n");
    check_same("CLUSTER KEYSLOT {user1000}.following", ":3443\\r\\n");
    check_same("CLUSTER KEYSLOT {user1000}.followers", ":3443\\r\\n");
}

#[test]
fn levels_are_shown_and_set() {
    let mut client = Client::new();
    let shown = "*4\\r\\n$4\\r\\nread\\r\\n$9\\r\\nlocal_one\\r\\n\
                 $5\\r\\nwrite\\r\\n$12\\r\\nlocal_quorum\\r\\n";
    assert_eq!(client.local("STARLING LEVEL"), shown);
    for (line, expected) in [
        (
            "starling level read most",
            "-ERR 'most' is not a level; levels are any, one, two, three, \
          quorum, local_one, local_quorum, each_quorum, all\\r\\n",
        ),
        ("STARLING LEVEL WRITE ALL READ ANY", "-ERR level any is for writes only\\r\\n"),
        ("STARLING LEVEL WRITE ALL READ", "-ERR syntax error\\r\\n"),
        ("STARLING LEVEL BOTH ALL", "-ERR syntax error\\r\\n"),
    ] {
        assert_eq!(client.local(line), expected);
        assert_eq!(client.local("STARLING LEVEL"), shown, "{line} changed something");
    }
    assert_eq!(client.local("STARLING LEVEL write any"), "+OK\\r\\n");
    assert!(client.local("STARLING LEVEL").ends_with("$5\\r\\nwrite\\r\\n$3\\r\\nany\\r\\n"));
}

#[test]
fn levels_default_to_those_of_the_keyspace() {
    let mut client = Client::new();
    let usual_consistency = Rc::new(KeyspaceConsistency::default());
    client.session.enter(Rc::new(ClientHub::new(Rc::clone(&usual_consistency), Rc::default())));
    let strict = Consistency {
        read: Level::Quorum,
        write: Level::All,
        staleness: Some(Staleness(7)),
        ..Consistency::default()
    };
    usual_consistency.set(Keyspace(3), strict);
    let levels = |client: &mut Client| {
        let Begun::Called(calls, _) = client.begin("GET k") else { panic!("GET asks the node") };
        (calls[0].read, calls[0].write, calls[0].staleness)
    };
    let usual = (Level::LocalOne, Level::LocalQuorum, None);
    let of_strict = (Level::Quorum, Level::All, Some(Staleness(7)));
    assert_eq!(levels(&mut client), usual);
    client.local("SELECT 2");
    assert_eq!(levels(&mut client), of_strict);
    client.local("STARLING LEVEL READ one");
    assert_eq!(levels(&mut client), (Level::One, Level::All, Some(Staleness(7))));
    client.local("SELECT 0");
    assert_eq!(levels(&mut client).0, Level::One, "the client set it explicitly");
    client.local("RESET");
    assert_eq!(levels(&mut client), usual);
}

#[test]
fn keyspaces_are_listed_and_invalid_changes_are_rejected() {
    let mut client = Client::new();
    let one = "*14\\r\\n$4\\r\\nread\\r\\n$9\\r\\nlocal_one\\r\\n$5\\r\\nwrite\\r\\n\
               $12\\r\\nlocal_quorum\\r\\n$9\\r\\nstaleness\\r\\n$3\\r\\noff\\r\\n\
               $5\\r\\norder\\r\\n$7\\r\\nprimary\\r\\n$7\\r\\nstreams\\r\\n$8\\r\\ncomplete\\r\\n\
               $9\\r\\natomicity\\r\\n$5\\r\\nshard\\r\\n\
               $7\\r\\ndeletes\\r\\n$8\\r\\nobserved\\r\\n";
    assert_eq!(client.local("STARLING KEYSPACE db15"), one);
    let all = client.local("STARLING KEYSPACE");
    assert!(all.starts_with(&format!("*32\\r\\n$3\\r\\ndb0\\r\\n{one}$3\\r\\ndb1\\r\\n")), "{all}");
    for (words, expected) in [
        ("db16", "-ERR no such keyspace: there are db0 to db15\\r\\n"),
        ("db0 READ", "-ERR syntax error\\r\\n"),
        ("db0 SPEED high", "-ERR syntax error\\r\\n"),
        ("db0 WRITE all READ any", "-ERR level any is for writes only\\r\\n"),
    ] {
        assert_eq!(client.local(&format!("STARLING KEYSPACE {words}")), expected);
    }
    let begun = client.begin("STARLING KEYSPACE db1 READ quorum staleness 90");
    let Begun::Asked(Query::ChangeConsistency { keyspace, changes }) = begun else {
        panic!("the cluster keeps it")
    };
    let expected = [("read", "quorum"), ("staleness", "90")];
    assert_eq!(keyspace, Keyspace(2));
    assert_eq!(changes, expected.map(|(what, value)| (what.to_owned(), value.to_owned())));
}

#[test]
fn info_returns_the_requested_sections() {
    let mut client = Client::new();
    let server = format!(
        "# Server\r\nredis_version:8.0.0\r\nredis_mode:cluster\r\nstarling_version:{}\r\n\
         os:{}\r\narch_bits:{}\r\nprocess_id:4711\r\n\
         run_id:0000000100000000000000000000000000000002\r\ntcp_port:7001\r\n\
         server_time_usec:1700000000000000\r\nuptime_in_seconds:90061\r\nuptime_in_days:1\r\n",
        env!("CARGO_PKG_VERSION"),
        if cfg!(target_os = "linux") { "Linux" } else { "Unix" },
        usize::BITS
    );
    let rest = "\r\n# Clients\r\nconnected_clients:1\r\nmaxclients:10000\r\n\
                blocked_clients:0\r\ntracking_clients:0\r\npubsub_clients:0\r\n\
                total_blocking_keys:0\r\n\r\n\
                # Replication\r\nrole:master\r\n\
                connected_slaves:0\r\nmaster_repl_offset:0\r\ncausal_order:cluster\r\n\r\n\
                # Cluster\r\ncluster_enabled:1\r\n";
    let most = "INFO server clients replication cluster";
    check_text(most, &format!("{server}{rest}"));
    for all in ["INFO", "INFO everything"] {
        let told = client.local(all);
        for section in ["Server", "Clients", "Persistence", "Stats", "Replication", "Cluster"] {
            assert!(told.contains(&format!("# {section}\\r\\n")), "{all}: {section}");
        }
    }
    assert!(client.local("INFO stats").contains("total_commands_processed:3\\r\\n"));
    check_text("INFO SERVER", &server);
    check_text("INFO cluster errorstats", "# Errorstats\r\n\r\n# Cluster\r\ncluster_enabled:1\r\n");
    check_text("INFO keyspace", "# Keyspace\r\n");
    assert_eq!(client.local("INFO nothing"), "$0\\r\\n\\r\\n");
}

#[test]
fn time_returns_the_supplied_time() {
    check_same("TIME", "*2\\r\\n$10\\r\\n1700000000\\r\\n$1\\r\\n0\\r\\n");
}

#[test]
fn config_answers_patterns() {
    let mut client = Client::new();
    client.local("HELLO 3");
    assert!(client.local("CONFIG GET *").starts_with("%196\\r\\n"));
    assert_eq!(
        client.local("CONFIG GET save appendonly"),
        "%2\\r\\n$10\\r\\nappendonly\\r\\n$3\\r\\nyes\\r\\n$4\\r\\nsave\\r\\n$0\\r\\n\\r\\n"
    );
}

#[test]
fn command_introspection_follows_the_table() {
    let mut client = Client::new();
    let listed = client.local("COMMAND LIST");
    let names = listed.split("\\r\\n").filter(|one| one.starts_with(char::is_lowercase));
    let count = names.filter(|name| !name.contains('|')).count();
    assert_eq!(client.local("COMMAND COUNT"), format!(":{count}\\r\\n"));
    assert!(client.local("COMMAND").starts_with(&format!("*{count}\\r\\n")));
    assert!(client.local("COMMAND INFO").starts_with(&format!("*{count}\\r\\n")));
    assert!(client.local("COMMAND DOCS").starts_with(&format!("*{}\\r\\n", 2 * count)));
    check(
        "COMMAND DOCS ttl",
        "*2\\r\\n$3\\r\\nttl\\r\\n*8\\r\\n$7\\r\\nsummary\\r\\n$41\\r\\n\
         Get the time to live for a key in seconds\\r\\n$5\\r\\nsince\\r\\n$5\\r\\n1.0.0\\r\\n\
         $5\\r\\ngroup\\r\\n$7\\r\\ngeneric\\r\\n\
         $9\\r\\narguments\\r\\n*1\\r\\n*8\\r\\n$4\\r\\nname\\r\\n$3\\r\\nkey\\r\\n\
         $4\\r\\ntype\\r\\n$3\\r\\nkey\\r\\n$12\\r\\ndisplay_text\\r\\n$3\\r\\nkey\\r\\n\
         $14\\r\\nkey_spec_index\\r\\n:0\\r\\n",
        "%1\\r\\n$3\\r\\nttl\\r\\n%4\\r\\n$7\\r\\nsummary\\r\\n$41\\r\\n\
         Get the time to live for a key in seconds\\r\\n$5\\r\\nsince\\r\\n$5\\r\\n1.0.0\\r\\n\
         $5\\r\\ngroup\\r\\n$7\\r\\ngeneric\\r\\n\
         $9\\r\\narguments\\r\\n*1\\r\\n%4\\r\\n$4\\r\\nname\\r\\n$3\\r\\nkey\\r\\n\
         $4\\r\\ntype\\r\\n$3\\r\\nkey\\r\\n$12\\r\\ndisplay_text\\r\\n$3\\r\\nkey\\r\\n\
         $14\\r\\nkey_spec_index\\r\\n:0\\r\\n",
    );
    let config = client.local("COMMAND DOCS config");
    assert!(config.contains("subcommands\\r\\n*10\\r\\n$10\\r\\nconfig|get\\r\\n"), "{config}");
    check_same("COMMAND GETKEYS STARLING SIBLINGS k", "*1\\r\\n$1\\r\\nk\\r\\n");
    check_same("STARLING RESOLVE k zz v", "-ERR this is not a context\\r\\n");
    let listed = client.local("COMMAND LIST FILTERBY ACLCAT admin");
    let names = listed.split("\\r\\n").filter(|one| one.starts_with(char::is_lowercase));
    let (within, alone): (Vec<_>, Vec<_>) = names.partition(|name| name.contains('|'));
    assert_eq!(
        alone,
        ["bgsave", "debug", "lastsave", "monitor", "replconf", "role", "save", "shutdown", "sync"]
    );
    assert!(within.contains(&"starling|node") && !within.contains(&"client|id"), "{within:?}");
}

#[test]
fn container_commands_have_help() {
    check_same(
        "MEMORY HELP",
        "*9\\r\\n+MEMORY <subcommand> [<arg> ...]. Subcommands are:\\r\\n+MALLOC-STATS\\r\\n\
         +    Report that allocator statistics are unavailable\\r\\n+STATS\\r\\n\
         +    Return details about memory usage\\r\\n+USAGE\\r\\n\
         +    Estimate the memory usage of a key\\r\\n+HELP\\r\\n\
         +    Show helpful text about the different subcommands\\r\\n",
    );
    for container in ["CLIENT", "COMMAND", "CLUSTER", "STARLING"] {
        let help = Client::of_cluster().local(&format!("{container} HELP"));
        assert!(help.contains(&format!("+{container} <subcommand>")), "{help}");
    }
}

#[test]
fn driver_commands_are_passed_to_the_driver() {
    let mut client = Client::new();
    let mut asked = |line: &str| match client.begin(line) {
        Begun::Asked(question) => question,
        other => panic!("{line} asks the driver, not {other:?}"),
    };
    assert_eq!(asked("STARLING STATUS"), Query::Status);
    assert_eq!(asked("STARLING STATUS cluster"), Query::ClusterStatus);
    assert_eq!(asked("starling token"), Query::Token);
    assert_eq!(asked("STARLING TOKEN GET"), Query::Token);
    let token = api::Token(vec![0, 255]);
    assert_eq!(asked("STARLING TOKEN SET 00FF"), Query::AdoptToken(token));
    assert_eq!(client.local("STARLING TOKEN SET 0"), "-ERR this is not a session token\\r\\n");
    assert_eq!(client.local("STARLING TOKEN FORGET"), "-ERR syntax error\\r\\n");
}

#[test]
fn a_staleness_bound_is_set_shown_and_cleared() {
    let mut client = Client::new();
    assert_eq!(client.local("STARLING STALENESS"), "$3\\r\\noff\\r\\n");
    assert_eq!(client.local("STARLING STALENESS 1500"), "+OK\\r\\n");
    assert_eq!(client.local("STARLING STALENESS"), "$4\\r\\n1500\\r\\n");
    let Begun::Called(calls, _) = client.begin("GET k") else { panic!("GET asks the node") };
    assert_eq!(calls[0].staleness, Some(Staleness(1500)));
    for odd in ["-1", "soon", "1.5"] {
        let reply = client.local(&format!("STARLING STALENESS {odd}"));
        let expected =
            format!("-ERR '{odd}' is not a staleness bound: expected milliseconds, or off\\r\\n");
        assert_eq!(reply, expected);
    }
    assert_eq!(client.local("STARLING STALENESS off"), "+OK\\r\\n");
    assert_eq!(client.local("STARLING STALENESS"), "$3\\r\\noff\\r\\n");
}

#[test]
fn client_reply_suppresses_replies() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    for (line, expected) in [
        ("CLIENT REPLY SKIP", ""),
        ("CLIENT REPLY SKIP", ""),
        ("GET none", ""),
        ("PING", "+PONG\\r\\n"),
        ("CLIENT REPLY OFF", ""),
        ("FOO", ""),
        ("CLIENT REPLY ON", "+OK\\r\\n"),
        ("CLIENT REPLY SKIP", ""),
        ("CLIENT REPLY ON", "+OK\\r\\n"),
        ("CLIENT REPLY SKIP", ""),
        ("BLPOP none 0.01", ""),
        ("CLIENT REPLY SKIP", ""),
        ("SUBSCRIBE x", "*3\\r\\n$9\\r\\nsubscribe\\r\\n$1\\r\\nx\\r\\n:1\\r\\n"),
        ("PING", "*2\\r\\n$4\\r\\npong\\r\\n$0\\r\\n\\r\\n"),
    ] {
        assert_eq!(client.execute(line, &mut node), expected, "{line}");
    }
}

#[test]
fn one_oversized_argument_rejects_the_whole_command() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let long = vec![b'm'; 70_000];
    for line in ["SADD s a b", "HSET h a 1 b 2"] {
        let Begun::Called(mut calls, _) = client.begin(line) else { panic!("{line} asks") };
        match &mut calls[0].operation {
            Operation::SetAdd { members } => members[1].clone_from(&long),
            Operation::MapSet { fields } => fields[1].0.clone_from(&long),
            other => panic!("{line}: {other:?}"),
        }
        let outcome = node.execute(calls.remove(0));
        assert!(matches!(outcome, Outcome::Failed(CallError::TooLarge { .. })), "{line}");
    }
    assert_eq!(client.execute("EXISTS s h", &mut node), ":0\\r\\n");
}

#[test]
fn small_commands_work_or_say_why_not() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    client.session.enter(Rc::clone(&node.hub));
    for (line, expected) in [
        ("ROLE", "master"),
        ("SAVE", "-ERR a node writes no dump file"),
        ("BGSAVE SCHEDULE", "-ERR a node writes no dump file"),
        ("LASTSAVE", ":1700000000"),
        ("LOLWUT", "Redis ver. 8.0.0"),
        ("MEMORY MALLOC-STATS", "not supported for the current allocator"),
        ("CLIENT NO-TOUCH on", "+OK"),
        ("CLIENT NO-TOUCH maybe", "-ERR syntax error"),
        ("REPLICAOF NO ONE", "does not: every node accepts writes"),
        ("SWAPDB 0 1", "does not: shards and datacenters cannot all switch"),
        ("BGREWRITEAOF", "does not: checkpoints truncate the log"),
        ("ACL LOAD", "import users"),
        ("CONFIG SET requirepass p", "use ACL SETUSER default"),
        ("CONFIG SET notify-keyspace-events nKE", "+OK"),
        ("CONFIG SET notify-keyspace-events KEm", "+OK"),
        ("CONFIG SET maxmemory-policy allkeys-lfu", "+OK"),
        ("SET k v", "+OK"),
        ("OBJECT IDLETIME k", "idle time not tracked"),
    ] {
        let reply = client.execute(line, &mut node);
        assert!(reply.contains(expected), "{line}: {reply}");
    }
}

#[test]
fn a_watch_compares_versions() {
    for (lines, expected) in [
        ("ZADD k 1 m;WATCH k;ZADD k 1 m;MULTI", "*0\\r\\n"),
        ("SETBIT k 1 1;WATCH k;SETBIT k 1 1;MULTI", "*0\\r\\n"),
        ("WATCH k;SET k 1;DEL k;MULTI", "*-1\\r\\n"),
        ("WATCH k;SET k 1;DEL k;UNWATCH;WATCH k;SET other 1;MULTI", "*0\\r\\n"),
    ] {
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        lines.split(';').for_each(|line| drop(client.execute(line, &mut node)));
        assert_eq!(client.execute("EXEC", &mut node), expected, "{lines}");
    }
}

#[test]
fn an_aborted_transaction_leaves_the_connection_as_it_was() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let mut run = |lines: &str| {
        let replies: Vec<_> =
            lines.split(';').map(|line| client.execute(line, &mut node)).collect();
        replies.last().cloned().unwrap()
    };
    assert_eq!(run("WATCH k;SET k 1;MULTI;SELECT 1;SET j 2;EXEC"), "*-1\\r\\n");
    assert_eq!(run("EXISTS k j"), ":1\\r\\n");
    assert_eq!(run("WATCH k;MULTI;SELECT 1;EXISTS k;EXEC"), "*2\\r\\n+OK\\r\\n:0\\r\\n");
    assert_eq!(run("EXISTS k"), ":0\\r\\n", "a transaction that ran keeps its database");
    for line in ["CLIENT SETNAME x", "CONFIG SET maxmemory 1", "HELLO 3", "SUBSCRIBE c"] {
        assert!(run(&format!("WATCH k;MULTI;{line}")).contains("after WATCH"), "{line}");
        assert!(run("EXEC").starts_with("-EXECABORT"), "{line}");
    }
    assert_eq!(run("MULTI;CLIENT SETNAME x;EXEC"), "*1\\r\\n+OK\\r\\n");
}

/// A stopping node closes a connection only where a pool will notice that before its next command.
#[test]
fn a_handshake_or_a_transaction_is_no_place_to_end_a_connection() {
    let mut client = Client::new();
    for line in ["HELLO 3", "CLIENT SETNAME pooled", "ROLE", "SELECT 1", "PING", "MULTI", "GET k"] {
        client.local(line);
        assert!(!client.session.is_between_requests(), "{line}");
    }
    for line in ["DISCARD", "GET k"] {
        client.begin(line);
        assert!(client.session.is_between_requests(), "{line}");
    }
}
