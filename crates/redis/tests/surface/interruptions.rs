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
fn timed_out(queued: &[&str], pause: usize) -> (Vec<String>, Client, Lone) {
    let (mut client, mut node) = after(&[&["RPUSH from v", "MULTI"], queued].concat());
    (node.pause_period, node.time_out_at) = (1, Some(pause));
    let reply = client.execute("EXEC", &mut node).replace("$1\\r\\n", "");
    node.time_out_at = None;
    let mut lines = reply.split_terminator("\\r\\n").map(str::to_owned);
    assert_eq!(lines.next(), Some(format!("*{}", queued.len())));
    (lines.collect(), client, node)
}

#[test]
fn a_transaction_that_times_out_has_a_reply_for_each_command() {
    let script = r#"EVAL "for i = 1, 4 do redis.call('mset', 'c', i, 'd', i) end return 7" 0"#;
    let whole = ["+OK", ":7", ":2", ":1"];
    let mut done_counts = Vec::new();
    for pause in 0..14 {
        let (replies, mut client, mut node) =
            timed_out(&["MSET a 1 b 2", script, "DEL a b", "INCR n"], pause);
        assert_eq!(replies.len(), whole.len(), "{replies:?}");
        let done = replies.iter().zip(whole).take_while(|(one, other)| one == other).count();
        let should_yield =
            |reply: &String| reply.starts_with("-ERR") && reply.contains("time limit");
        assert!(replies[done..].iter().all(should_yield), "pause {pause}: {replies:?}");
        assert_eq!(client.reply_to("EXISTS n", &mut node) == b":1\r\n", done == whole.len());
        assert_eq!(client.reply_to(script, &mut node), b":7\r\n");
        done_counts.push(done);
    }
    done_counts.dedup();
    assert_eq!(done_counts, [0, 1, 2, 3, 4]);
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
