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

/// Times a transaction out at one of its pauses; returns its replies, each of which is one line.
fn timed_out(queued: &[&str], pause: u64) -> (Vec<String>, Client, Lone) {
    let (mut client, mut node) = after(&[&["RPUSH from v", "MULTI"], queued].concat());
    (node.pause_period, node.time_out_at) = (1, Some(pause));
    let reply = client.execute("EXEC", &mut node).replace("$1\\r\\n", "");
    node.time_out_at = None;
    let mut lines = reply.split_terminator("\\r\\n").map(str::to_owned);
    assert_eq!(lines.next(), Some(format!("*{}", queued.len())));
    (lines.collect(), client, node)
}

#[test]
fn a_transaction_that_times_out_makes_all_its_writes_or_none() {
    let queued = ["LLEN from", "EXISTS from a b", "MSET a 1 b 2", "LLEN from", "DEL a b", "INCR n"];
    let mut kinds = Vec::new();
    for pause in 0..14 {
        let (replies, mut client, mut node) = timed_out(&queued, pause);
        let is_late = |at: usize| replies[at].starts_with("-ERR") && replies[at].contains("limit");
        let is_done = client.reply_to("EXISTS n", &mut node) == b":1\r\n";
        for (at, whole) in [(2, "+OK"), (4, ":2"), (5, ":1")] {
            assert!(if is_done { replies[at] == whole } else { is_late(at) }, "{replies:?}");
        }
        assert!(replies[3] == ":1" || is_late(3), "{replies:?}");
        assert_eq!(client.reply_to("EXISTS a b", &mut node), b":0\r\n");
        kinds.push((is_done, is_late(3)));
    }
    kinds.dedup();
    assert_eq!(kinds, [(false, true), (true, true), (true, false)]);
}

#[test]
fn a_script_in_a_transaction_has_the_whole_time_limit() {
    let short = r#"EVAL "for i = 1, 4 do redis.call('mset', 'c', i, 'd', i) end return 7" 0"#;
    let (replies, ..) = timed_out(&[short; 20], 12);
    assert_eq!(replies, [":7"; 20]);

    let endless = r#"EVAL "while true do end" 0"#;
    let (replies, mut client, mut node) = timed_out(&[short, endless, "INCR n"], 12);
    assert_eq!(replies[0], ":7");
    assert!(replies[1..].iter().all(|reply| reply.contains("time limit")), "{replies:?}");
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
