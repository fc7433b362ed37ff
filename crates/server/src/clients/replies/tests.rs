//! Replies in the order of their commands, whatever comes first.

use api::Outcome;
use causality::{Instant, Millis, NodeId};
use redis::{ClientId, ClusterView, Now, Session};

use super::*;

/// Opens the calls of `MGET` with so many keys, of two shards so that they are not batched.
fn open(replies: &mut Replies, keys: usize) -> Ticket {
    let mut args: Vec<&[u8]> = vec![b"MGET"];
    args.extend([b"a".as_slice(), b"b"].into_iter().cycle().take(keys));
    begin(replies, &args)
}

fn session() -> Session {
    Session::new(ClientId(1), String::new(), String::new(), Instant(0))
}

fn begin(replies: &mut Replies, args: &[&[u8]]) -> Ticket {
    let mut session = session();
    let (me, started) = (NodeId(1), Instant(0));
    let view = ClusterView {
        me,
        process: 1,
        started,
        nodes: vec![],
        shard_count: 2,
        ranges: vec![],
        has_one_primary: false,
        has_one_datacenter: true,
        command_reads_max: usize::MAX,
    };
    let step =
        replies.write(|writer| redis::begin(&mut session, args, Now::at(Millis(0)), &view, writer));
    let Step::Calls { calls, pending } = step else { panic!("it asks the node") };
    replies.open(pending, calls.len(), args)
}

fn close(
    replies: &mut Replies,
    ticket: Ticket,
    call: usize,
    outcome: Outcome,
) -> Option<(Ticket, Vec<Call>)> {
    replies.close(ticket, call, outcome, Span::default())
}

fn value(text: &str) -> Outcome {
    Outcome::Value(text.into())
}

#[test]
fn replies_keep_the_order_of_commands() {
    let mut replies = Replies::new(session().timer());
    replies.write(|writer| writer.simple("first"));
    let a = open(&mut replies, 2);
    replies.write(|writer| writer.simple("between"));
    let b = open(&mut replies, 1);
    replies.write(|writer| writer.simple("last"));
    assert_eq!(replies.output(), b"+first\r\n");
    assert_eq!(replies.open_calls_count, 3);

    let _ = close(&mut replies, b, 0, value("b"));
    let _ = close(&mut replies, a, 1, value("a1"));
    assert_eq!(replies.output(), b"+first\r\n");
    let _ = close(&mut replies, a, 0, value("a0"));
    let expected = "+first\r\n*2\r\n$2\r\na0\r\n$2\r\na1\r\n+between\r\n*1\r\n$1\r\nb\r\n+last\r\n";
    assert_eq!(String::from_utf8_lossy(replies.output()), expected);
    assert_eq!((replies.open_calls_count, replies.behind_size), (0, 0));

    replies.sent(8);
    assert!(!replies.is_empty());
    replies.sent(expected.len() - 8);
    assert!(replies.is_empty());
}

/// Opens as many calls as there is room for.
fn fill(replies: &mut Replies) -> Vec<Ticket> {
    let mut tickets = Vec::new();
    while replies.has_room() {
        tickets.push(open(replies, 1));
    }
    tickets
}

#[test]
fn long_replies_leave_room_for_few_calls_and_short_ones_for_many() {
    let mut replies = Replies::new(session().timer());
    let first = fill(&mut replies).len();
    assert_eq!(first, OUTPUT_SIZE_MAX / REPLY_SIZE_FIRST);
    let long = "x".repeat(100_000);
    (0..first as u64).for_each(|ticket| _ = close(&mut replies, Ticket(ticket), 0, value(&long)));
    assert!(!replies.has_room(), "no reply was read");
    replies.sent(replies.output().len());
    assert_eq!(fill(&mut replies).len(), 11, "as many as fit, expecting the same again");
    for ticket in 0..200 {
        close(&mut replies, Ticket(first as u64 + ticket), 0, value("short"));
        let _ = open(&mut replies, 1);
    }
    replies.sent(replies.output().len());
    fill(&mut replies);
    assert_eq!(replies.open_calls_count, OPEN_CALLS_COUNT_MAX);
}

#[test]
fn replies_that_wait_behind_a_call_take_room_too() {
    let mut replies = Replies::new(session().timer());
    let first = open(&mut replies, 1);
    let long = "x".repeat(OUTPUT_SIZE_MAX);
    replies.write(|writer| writer.bulk(long.as_bytes()));
    assert!(!replies.has_room());
    close(&mut replies, first, 0, value("a"));
    replies.sent(replies.output().len());
    assert!(replies.has_room());
}

#[test]
fn a_held_reply_blocks_later_replies() {
    let mut replies = Replies::new(session().timer());
    replies.write(|writer| writer.simple("free"));
    assert!(replies.hold(1));
    replies.write(|writer| writer.simple("one"));
    assert!(!replies.hold(1), "it is held already");
    assert!(replies.hold(2));
    replies.write(|writer| writer.simple("two"));
    assert_eq!(replies.output(), b"+free\r\n");
    replies.sent(7);
    assert!(replies.output().is_empty() && !replies.is_empty());
    replies.release(1);
    assert_eq!(replies.output(), b"+one\r\n");
    replies.sent(3);
    replies.release(2);
    assert_eq!(replies.output(), b"e\r\n+two\r\n");
}

#[test]
fn unexpected_outcomes_are_ignored() {
    let mut replies = Replies::new(session().timer());
    let a = open(&mut replies, 1);
    let _ = close(&mut replies, a, 1, value("beyond"));
    let _ = close(&mut replies, Ticket(a.0 + 1), 0, value("unknown"));
    assert!(replies.output().is_empty());
    let _ = close(&mut replies, a, 0, value("a"));
    let size = replies.output().len();
    let _ = close(&mut replies, a, 0, value("again"));
    assert_eq!(replies.output().len(), size);
}

#[test]
fn a_multi_round_command_continues_until_it_replies() {
    let mut replies = Replies::new(session().timer());
    let before = open(&mut replies, 1);
    let ticket = begin(&mut replies, &[b"SUNIONSTORE", b"d", b"a", b"b"]);
    assert!(replies.is_in_rounds());
    for key in [0, 1] {
        let more = close(&mut replies, ticket, key, Outcome::Values(vec![b"m".into()]));
        assert!(more.is_none(), "what came before is not answered yet");
    }
    let (ticket, calls) =
        close(&mut replies, before, 0, value("v")).expect("the set is written now");
    assert_eq!(calls[0].key, b"d");
    assert!(!replies.is_in_rounds());
    assert!(close(&mut replies, ticket, 0, Outcome::Integer(1)).is_none());
    assert_eq!(replies.output(), b"*1\r\n$1\r\nv\r\n:1\r\n");
    assert!(replies.is_settled());
}
