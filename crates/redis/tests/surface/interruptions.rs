//! Commands that are paused, run out of time, or fail halfway.

use api::{CallError, ListOperation, Operation, Outcome};
use redis::{Now, Step};
use resp::{Protocol, Writer};

use crate::client::{Begun, Client, NOW};
use crate::lone::Lone;

fn after(lines: &[&str]) -> (Client, Lone) {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    client.view.has_one_primary = true;
    lines.iter().for_each(|line| drop(client.reply_to(line, &mut node)));
    (client, node)
}

/// Times a transaction out at one of its pauses; returns its reply.
fn timed_out(queued: &[&str], pause: u64) -> (String, Client, Lone) {
    let (mut client, mut node) = after(&[&["RPUSH from v", "MULTI"], queued].concat());
    (node.pause_period, node.time_out_at) = (1, Some(pause));
    let reply = client.execute("EXEC", &mut node);
    node.time_out_at = None;
    (reply, client, node)
}

#[test]
fn a_transaction_that_times_out_leaves_nothing() {
    let queued = ["LLEN from", "MSET a 1 b 2", "LPOP from", "DEL a", "INCR n"];
    let mut endings = Vec::new();
    for pause in 0..14 {
        let (reply, mut client, mut node) = timed_out(&queued, pause);
        let is_done = reply.starts_with("*5");
        assert!(is_done || reply.contains("time limit"), "{reply}");
        let left = ["a", "b", "n", "from"]
            .map(|key| client.reply_to(&format!("EXISTS {key}"), &mut node) == b":1\r\n");
        assert_eq!(left, [false, is_done, is_done, !is_done], "at pause {pause}");
        endings.push(is_done);
    }
    endings.dedup();
    assert_eq!(endings, [false, true]);
}

#[test]
fn an_endless_script_takes_its_transaction_with_it() {
    let short = r#"EVAL "for i = 1, 4 do redis.call('mset', 'c', i, 'd', i) end return 7" 0"#;
    let endless = r#"EVAL "while true do pcall(redis.call, 'incr', 'n') end" 0"#;
    let (reply, mut client, mut node) = timed_out(&[short, endless, "INCR n"], 40);
    assert!(reply.starts_with('-') && reply.contains("time limit"), "{reply}");
    assert_eq!(client.reply_to("EXISTS c d n", &mut node), b":0\r\n");
    assert_eq!(client.reply_to(short, &mut node), b":7\r\n");
}

#[test]
fn a_move_that_times_out_loses_nothing() {
    for line in ["LMOVE from to LEFT LEFT", "RENAME from to"] {
        for pause in 0..5 {
            let (_, mut client, mut node) = timed_out(&[line], pause);
            assert_ne!(client.reply_to("EXISTS from to", &mut node), b":0\r\n", "{line}: {pause}");
        }
    }
}

#[test]
fn a_move_on_a_full_node_loses_nothing() {
    for has_one_primary in [true, false] {
        let (mut client, mut node) = after(&["RPUSH from v"]);
        (client.view.has_one_primary, node.is_full) = (has_one_primary, true);
        assert!(client.reply_to("LMOVE from to LEFT LEFT", &mut node).starts_with(b"-OOM"));
        assert_eq!(client.reply_to("LLEN from", &mut node), b":1\r\n", "{has_one_primary}");
    }
}

#[test]
fn a_move_retries_putting_its_element_back_and_reports_a_loss() {
    for (mut failures_left, is_lost) in [(1, false), (3, false), (usize::MAX, true)] {
        let (mut client, mut node) = after(&["RPUSH from v"]);
        client.view.has_one_primary = false;
        let Begun::Called(calls, pending) = client.begin("RPOPLPUSH from to") else { panic!() };
        let (mut step, mut reply) = (Step::Calls { calls, pending }, Vec::new());
        while let Step::Calls { mut calls, pending } = step {
            let outcome = match &calls[0].operation {
                Operation::List(ListOperation::Push { values, .. })
                    if !values.is_empty() && failures_left > 0 =>
                {
                    failures_left -= 1;
                    Outcome::Failed(CallError::Unanswered)
                }
                _ => node.execute(calls.remove(0)),
            };
            step =
                redis::finish(pending, &[outcome], &mut Writer::new(&mut reply, Protocol::Resp2));
        }
        assert!(reply.starts_with(b"-INDOUBT "));
        assert_eq!(client.reply_to("LLEN from", &mut node) == b":0\r\n", is_lost);
        assert_eq!(String::from_utf8(reply).unwrap().contains("may be lost"), is_lost);
    }
}

#[test]
fn a_write_pause_holds_up_every_transaction_that_may_write() {
    for (line, is_held_up) in [
        ("SET k v", true),
        ("EVAL return 0", true),
        ("FCALL f 0", true),
        ("PUBLISH c m", true),
        ("XGROUP CREATE k g 0", true),
        ("EVAL_RO return 0", false),
        ("GET k", false),
    ] {
        let (client, _) = after(&["CLIENT PAUSE 1000 WRITE", "MULTI", line]);
        let until = client.session.paused_until(&[b"EXEC"], Now::at(NOW).instant);
        assert_eq!(until.is_some(), is_held_up, "{line}");
    }
}
