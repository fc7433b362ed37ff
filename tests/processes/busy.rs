//! A client that keeps its primary busy: whom that stops, and how an operator ends it.

use kit::{Client, Cluster, TIMEOUT, Up, until};
use rustix::process::Signal;

use crate::causal::nodes_of;
use crate::races::{ask, show};
use crate::start;
use crate::web::get;

/// Connects as a new user `u`, whose commands are busy after 100 ms.
fn offender(up: &Up, node: usize) -> Client {
    let mut client = up.client(node);
    for line in ["CONFIG SET busy-reply-threshold 100", "ACL SETUSER u on nopass ~* +@all"] {
        assert_eq!(ask(&mut client, line), "OK");
    }
    for node in 1..=up.addresses().len() {
        until("it knows the user", TIMEOUT, || {
            (ask(&mut up.client(node), "AUTH u x") == "OK").then_some(())
        });
    }
    assert_eq!(ask(&mut client, "AUTH u x"), "OK");
    client
}

fn wait_until_busy(client: &mut Client) {
    until("it is busy", TIMEOUT, || ask(client, "PING").starts_with("-BUSY").then_some(()));
}

fn wait_until_free(client: &mut Client) {
    until("it is free", TIMEOUT, || (ask(client, "SET free 1") == "OK").then_some(()));
}

#[test]
fn a_slow_script_or_transaction_stops_only_its_own_datacenter() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let (mut slow, mut near, mut far) = (offender(&up, 1), up.client(1), up.client(2));
    let mut check = || {
        wait_until_busy(&mut near);
        for _ in 0..20 {
            assert_eq!(ask(&mut far, "SET k v"), "OK");
            assert_eq!(ask(&mut far, "GET k"), "v");
        }
        assert_eq!(ask(&mut near, "SCRIPT KILL"), "OK");
        wait_until_free(&mut near);
    };
    slow.send(&["EVAL", "while true do end", "0"]).unwrap();
    check();
    assert!(show(&slow.receive().unwrap()).contains("Script killed"));

    ask(&mut slow, &format!("RPUSH list{}", " a".repeat(20_000)));
    ask(&mut slow, "MULTI");
    slow.pipeline(vec![vec!["LPOS", "list", "b"]; 20_000]).unwrap();
    slow.send(&["EXEC"]).unwrap();
    check();
    assert!(show(&slow.receive().unwrap()).contains("not finished"));
    up.stop();
}

#[test]
#[ignore = "runs in CI"]
fn a_slow_script_from_another_datacenter_makes_its_home_refuse_nothing() {
    let up = start::up(&["--nodes", "2", "--dcs", "2"]);
    let (mut slow, mut home) = (offender(&up, 2), up.client(1));
    assert_eq!(ask(&mut home, "STARLING KEYSPACE db1 HOME dc1"), "OK");
    assert_eq!(ask(&mut slow, "SELECT 1"), "OK");
    until("the home is in reach", TIMEOUT, || (ask(&mut slow, "SET k v") == "OK").then_some(()));
    slow.send(&["EVAL", "while true do end", "0"]).unwrap();
    let end = kit::now() + kit::seconds(6);
    while kit::now() < end {
        assert_eq!(ask(&mut home, "SET k v"), "OK");
    }
    let reply = show(&slow.receive().unwrap());
    assert!(reply.contains("time limit"), "{reply}");
    up.stop();
}

#[test]
fn a_client_that_hangs_up_during_a_slow_script_does_not_depose_the_primary() {
    let up = start::up(&["--nodes", "3"]);
    wait_until_free(&mut up.client(1));
    let mut slow = up.client(2);
    slow.send(&["EVAL", "while true do end", "0"]).unwrap();
    for _ in 0..4 {
        let mut impatient: Vec<Client> = (1..=3).map(|node| up.client(node)).collect();
        impatient.iter_mut().for_each(|client| client.send(&["INCR", "n"]).unwrap());
        kit::sleep(kit::seconds(1));
    }
    assert_eq!(ask(&mut up.client(2), "SCRIPT KILL"), "OK");
    assert!(show(&slow.receive().unwrap()).contains("Script killed"));
    up.stop();
}

#[test]
fn a_busy_user_is_removed_and_its_client_killed_at_any_node() {
    let up = start::up(&["--nodes", "3"]);
    for node in nodes_of(&up, "dc1").into_iter().take(2) {
        let (mut slow, mut killed, mut operator) =
            (offender(&up, node), offender(&up, node), up.client(node));
        let id = ask(&mut killed, "CLIENT ID");
        slow.send(&["EVAL", "while true do end", "0"]).unwrap();
        wait_until_busy(&mut operator);
        assert!(ask(&mut operator, "CLIENT LIST").contains("user=u"));
        assert_eq!(ask(&mut operator, &format!("CLIENT KILL ID {id}")), "1");
        assert!(killed.receive().is_err());
        assert_eq!(ask(&mut operator, "ACL DELUSER u"), "1");
        let reply = show(&slow.receive().unwrap());
        assert!(reply.contains("its user was removed"), "{reply}");
        wait_until_free(&mut operator);
    }
    up.stop();
}

#[test]
fn a_command_ends_at_its_time_limit_and_changes_nothing() {
    let cluster =
        start::cluster_with("command_time_max_ms = 20\ncommand_elements_max = 1000000000");
    let mut client = cluster.client(2);
    let document = format!("{:?}", [1; 2_000]);
    assert_eq!(show(&client.call(&["JSON.SET", "j", "$", &document]).unwrap()), "OK");
    // Each element is compared with all the others.
    for name in ["JSON.GET", "JSON.DEL"] {
        let reply = ask(&mut client, &format!("{name} j $[?count($[?@==1])>0]"));
        assert!(reply.starts_with("-LIMIT") && reply.contains("command_time_max_ms"), "{reply}");
    }
    assert_eq!(ask(&mut client, "JSON.ARRLEN j"), "2000");
}

#[test]
fn the_keys_of_a_command_share_its_time_but_the_commands_of_a_script_do_not() {
    let cluster = start::cluster_with("command_time_max_ms = 200");
    let mut client = cluster.client(2);
    let document = format!("{:?}", [1; 30]);
    assert_eq!(show(&client.call(&["JSON.SET", "j", "$", &document]).unwrap()), "OK");
    let path = "$[?count($[?@==1])>0]";
    let reply = ask(&mut client, &format!("JSON.MGET {}{path}", "j ".repeat(100_000)));
    assert!(reply.starts_with("-LIMIT") && reply.contains("command_time_max_ms"), "{reply:.100}");

    let script = "local started = os.clock()
        while os.clock() - started < 0.6 do redis.call('JSON.GET', KEYS[1], ARGV[1]) end
        return 1";
    assert_eq!(show(&client.call(&["EVAL", script, "1", "j", path]).unwrap()), "1");
}

/// Keeps node 1, the primary, in one search for minutes. Returns the client that waits for it.
fn stall_primary() -> (Cluster, Client) {
    let cluster = start::cluster_with("command_elements_max = 1000000000000");
    let mut client = cluster.client(1);
    let mut rng = fastrand::Rng::with_seed(1);
    let letters = String::from_iter((0..2_000_000).map(|_| if rng.bool() { 'a' } else { 'b' }));
    assert_eq!(ask(&mut client, &format!("JSON.SET j $ [\"{letters}\"]")), "OK");
    client.send(&["JSON.GET", "j", "$[?search(@,'a[ab]{9000}c')]"]).unwrap();
    (cluster, client)
}

#[test]
#[ignore = "runs in CI"]
fn followers_report_a_stalled_primary() {
    let (cluster, _waiting) = stall_primary();
    until("it is listed", 2 * TIMEOUT, || {
        let list = get(cluster.http(2), "/v1/problems").json();
        (list["health"] == "critical" && list["problems"][0]["kind"] == "node-stalled")
            .then_some(())
    });
    until("no follower serves", TIMEOUT, || {
        let is_refusing = |node| get(cluster.http(node), "/health/serving").status == 503;
        (is_refusing(2) && is_refusing(3)).then_some(())
    });
}

#[test]
#[ignore = "runs in CI"]
fn a_stalled_node_exits_on_sigterm_and_keeps_its_writes() {
    let (mut cluster, _waiting) = stall_primary();
    until("it is stalled", TIMEOUT, || {
        let mut client = Client::with_timeout(cluster.redis(1), kit::seconds(1)).unwrap();
        client.call(&["PING"]).err()
    });
    cluster.signal(1, Signal::TERM);
    until("it has ended", 2 * TIMEOUT, || (!cluster.is_running(1)).then_some(()));
    assert!(cluster.log(1).contains("exits without saving"), "{}", cluster.log(1));
    wait_until_free(&mut cluster.client(2));
    cluster.start_until_ready(1);
    assert_eq!(ask(&mut cluster.client(1), "JSON.ARRLEN j"), "1");
}

#[test]
fn another_user_is_removed_while_a_new_script_runs() {
    let up = start::up(&["--nodes", "1"]);
    let (mut slow, mut operator) = (offender(&up, 1), up.client(1));
    assert_eq!(ask(&mut operator, "ACL SETUSER other on nopass"), "OK");
    slow.send(&["EVAL", "while true do end", "0"]).unwrap();
    wait_until_busy(&mut operator);
    assert_eq!(ask(&mut operator, "ACL DELUSER other"), "1");
    assert_eq!(ask(&mut operator, "SCRIPT KILL"), "OK");
    assert!(show(&slow.receive().unwrap()).contains("Script killed"));
    up.stop();
}

#[test]
fn a_script_that_has_written_stays_whole_when_its_user_is_removed() {
    let script = "local function now() return tonumber(redis.call('TIME')[1]) end \
        local stop = now() + 2 redis.call('INCR', 'n') \
        while now() < stop do end return redis.call('INCR', 'n')";
    let up = start::up(&["--nodes", "1"]);
    let (mut slow, mut operator) = (offender(&up, 1), up.client(1));
    slow.send(&["EVAL", script, "0"]).unwrap();
    wait_until_busy(&mut operator);
    assert_eq!(ask(&mut operator, "ACL DELUSER u"), "1");
    assert_eq!(show(&slow.receive().unwrap()), "2");
    assert!(ask(&mut operator, "AUTH u x").starts_with("-WRONGPASS"));
    up.stop();
}

#[test]
fn the_arguments_of_a_busy_function_are_not_shown_to_other_users() {
    let lone = start::lone("");
    let mut admin = lone.client(1);
    assert_eq!(ask(&mut admin, "CONFIG SET busy-reply-threshold 100"), "OK");
    let library = "#!lua name=l\nredis.register_function('spin', function() while true do end end)";
    admin.call(&["FUNCTION", "LOAD", library]).unwrap();
    let [mut slow, mut same, mut other] = ["ann", "ann", "bob"].map(|name| {
        assert_eq!(ask(&mut admin, &format!("ACL SETUSER {name} on nopass ~{name}:* +@all")), "OK");
        let mut client = lone.client(1);
        assert_eq!(ask(&mut client, &format!("AUTH {name} x")), "OK");
        client
    });
    slow.send(&["FCALL", "spin", "1", "ann:key", "secret"]).unwrap();
    wait_until_busy(&mut admin);
    for client in [&mut admin, &mut same] {
        assert!(ask(client, "FUNCTION STATS").contains("secret"));
    }
    let shown = ask(&mut other, "FUNCTION STATS");
    assert!(
        shown.contains("spin") && !shown.contains("ann:") && !shown.contains("secret"),
        "{shown}"
    );
    assert_eq!(ask(&mut admin, "FUNCTION KILL"), "OK");
}
