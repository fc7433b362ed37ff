//! Scripts on real nodes: they are replicated, and an endless loop hangs no node.

use kit::{TIMEOUT, until};

use crate::races::{ask, show};
use crate::start;

/// An endless loop that catches errors, in coroutines and around them.
const ELUSIVE: &str = "local function spin() while true do end end \
    while true do pcall(function() coroutine.resume(coroutine.create(spin)) spin() end) end";

#[test]
fn scripts_and_functions_reach_a_node_that_was_away_and_deleted_ones_stay_deleted() {
    let mut cluster = start::cluster();
    let mut client = cluster.client(2);
    let mut load = |name: &str| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 7 end)"
        );
        assert_eq!(show(&client.call(&["FUNCTION", "LOAD", &code]).unwrap()), name);
    };
    load("old");
    cluster.stop(1);
    load("new");
    let sha = ask(&mut client, "SCRIPT LOAD return(8)");
    assert_eq!(ask(&mut client, "FUNCTION DELETE old"), "OK");
    cluster.start_node(1);
    cluster.wait_for_links();
    cluster.stop_all();
    cluster.start_all();
    for mut client in [1, 2, 3].map(|node| cluster.client(node)) {
        assert_eq!(ask(&mut client, &format!("EVALSHA {sha} 0")), "8");
        assert_eq!(ask(&mut client, "FCALL new 0"), "7");
        assert_eq!(ask(&mut client, "FCALL old 0"), "-ERR Function not found");
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_script_that_loops_is_killed_from_any_node_or_ended_at_its_limit() {
    let cluster = start::cluster();
    for node in 1..=3 {
        assert_eq!(ask(&mut cluster.client(node), "CONFIG SET lua-time-limit 100"), "OK");
    }
    let (mut looping, mut other) = (cluster.client(2), cluster.client(3));
    for (script, killed, ended) in [
        (ELUSIVE, "OK", "Script killed by user"),
        ("redis.call('SET', 'k', 1) while true do end", "-UNKILLABLE", "time limit"),
    ] {
        looping.send(&["EVAL", script, "0"]).unwrap();
        until("it is busy", TIMEOUT, || {
            ask(&mut other, "GET k").starts_with("-BUSY").then_some(())
        });
        assert!(ask(&mut other, "SCRIPT KILL").starts_with(killed));
        until("it has ended", 2 * TIMEOUT, || {
            (!ask(&mut other, "GET k").starts_with('-')).then_some(())
        });
        let reply = show(&looping.receive().unwrap());
        assert!(reply.contains(ended), "{reply}");
    }
    assert_eq!(other.call(&["EXISTS", "k"]).unwrap().as_integer(), Some(0));
}

#[test]
fn what_one_node_has_run_or_loaded_serves_at_the_others() {
    for lines in ["", "primaries = \"spread\""] {
        let cluster = start::cluster_with(lines);
        let mut client = cluster.client(1);
        let code = "#!lua name=l\nredis.register_function('f', function(keys) return keys[1] end)";
        assert_eq!(show(&client.call(&["FUNCTION", "LOAD", code]).unwrap()), "l");
        let deep = "return string.gfind(('a'):rep(2e6), ('a?'):rep(2e6))()";
        let reply = show(&client.call(&["EVAL_RO", deep, "0"]).unwrap());
        assert!(reply.contains("pattern too complex"), "{reply}");
        for (node, key) in [(1, "a"), (2, "b"), (3, "c")] {
            let body = format!("return'{key}'");
            assert_eq!(ask(&mut client, &format!("EVAL {body} 1 {key}")), key);
            let sha = ask(&mut client, &format!("EVAL return(redis.sha1hex(ARGV[1])) 0 {body}"));
            let mut other = cluster.client(node);
            assert_eq!(ask(&mut other, &format!("EVALSHA {sha} 1 {key}")), key, "{lines}");
            assert_eq!(ask(&mut other, &format!("FCALL f 1 {key}")), key, "{lines}");
        }
    }
}

/// Others are told `BUSY`. The script's own client is not, whether it has sent its next command
/// with the script or while that runs.
#[test]
fn a_pipeline_that_waits_for_a_script_keeps_its_order() {
    let cluster = start::cluster();
    for node in 1..=3 {
        assert_eq!(ask(&mut cluster.client(node), "CONFIG SET lua-time-limit 100"), "OK");
    }
    for node in [1, 2] {
        let mut client = cluster.client(node);
        let mut other = cluster.client(node);
        let key = node.to_string();
        until("no script is busy", TIMEOUT, || (ask(&mut other, "PING") == "PONG").then_some(()));
        client.send(&["EVAL", "while true do end", "0"]).unwrap();
        client.send(&["MSET", &key, "new", "other", "new"]).unwrap();
        until("it is busy", TIMEOUT, || ask(&mut other, "PING").starts_with("-BUSY").then_some(()));
        client.send(&["GET", &key]).unwrap();
        assert_eq!(ask(&mut other, "SCRIPT KILL"), "OK");
        let replies = [(); 3].map(|()| show(&client.receive().unwrap()));
        assert_eq!(replies[1..], ["OK", "new"], "node {node}");
    }
}
