//! Replies in the order of their commands, whatever comes first.

use std::assert_matches;

use api::{ChannelKind as Kind, Outcome, Publication};
use causality::{Instant, Millis, NodeId};
use node::{Confirmation, UnitId};
use redis::{ClientId, ClusterView, MemoryBudget, Message, Now, OnDoubt, Session, Work};

use super::*;
use crate::simulated::SimPlatform;

/// Opens the calls of `MGET` with so many keys, of two shards so that they are not batched.
fn open(replies: &mut Replies, keys: usize) -> Ticket {
    let mut args: Vec<&[u8]> = vec![b"MGET"];
    args.extend([b"a".as_slice(), b"b"].into_iter().cycle().take(keys));
    begin(replies, &args)
}

fn session() -> Session {
    Session::new(ClientId(1), String::new(), String::new(), Instant(0))
}

fn unlimited() -> Replies {
    Replies::new((session().timer(), Rc::default()), &Account::default(), SimPlatform::new(0, 0))
}

fn begin(replies: &mut Replies, args: &[&[u8]]) -> Ticket {
    let mut session = session();
    let (me, started) = (NodeId(1), Instant(0));
    let view = ClusterView {
        me,
        process: 1,
        incarnation: causality::Incarnation(2),
        started,
        nodes: vec![],
        shard_count: 2,
        ranges: vec![],
        has_one_primary: false,
        has_one_datacenter: true,
        command_elements_max: usize::MAX,
    };
    let mut begin = |replies: &mut Replies, args: &[&[u8]]| {
        replies.write(|writer| redis::begin(&mut session, args, Now::at(Millis(0)), &view, writer))
    };
    // Otherwise a sharded cluster refuses the commands that take several rounds.
    assert_matches!(begin(&mut unlimited(), &[b"STARLING", b"ORDER", b"near"]), Step::Reply);
    let step = begin(replies, args);
    let Step::Calls { calls, pending } = step else { panic!("it asks the node") };
    replies.open(pending, calls.len(), args)
}

fn close(
    replies: &mut Replies,
    ticket: Ticket,
    call: usize,
    outcome: Outcome,
) -> Option<(Ticket, Vec<Call>)> {
    replies.close(ticket, call, outcome, Span::default());
    let platform = SimPlatform::new(0, 0);
    replies.settle(Slice::begin(&Work::default(), (u64::MAX / 2, 1), &*platform, platform.steady()))
}

fn value(text: &str) -> Outcome {
    Outcome::Value(text.into())
}

#[test]
fn replies_keep_the_order_of_commands() {
    let mut replies = unlimited();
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

/// Answers a command in place: a write if it has a unit.
fn answer(replies: &mut Replies, text: &str, unit: Option<u64>, on_doubt: OnDoubt) {
    let args: &[&[u8]] = &[b"get", b"key"];
    let row = session().plain_rules().unwrap().find(args).unwrap().row;
    let awaited = unit.map(|unit| Awaited { unit: UnitId(unit), on_doubt });
    let measured = Measured { row, args, class: RequestClass::default(), begun: Micros(0) };
    replies.answer(&measured, awaited, |writer| {
        writer.simple(text);
        Some(Micros(0))
    });
}

/// Sends all that may leave, and returns the first word of each reply.
fn send(replies: &mut Replies) -> String {
    let text = String::from_utf8_lossy(replies.output()).into_owned();
    replies.sent(text.len());
    text.lines().filter_map(|line| line.split(' ').next()).collect()
}

#[test]
fn the_replies_of_a_failed_unit_become_errors_or_end_the_connection() {
    for (on_doubt, expected) in [(OnDoubt::Error, "+b-INDOUBT+d+e-INDOUBT"), (OnDoubt::Close, "+b")]
    {
        let mut replies = unlimited();
        let first = "a".repeat(100);
        answer(&mut replies, &first, None, on_doubt);
        for (text, unit) in
            [("b", Some(1)), ("c", Some(2)), ("d", None), ("e", Some(1)), ("f", Some(2))]
        {
            answer(&mut replies, text, unit, on_doubt);
        }
        replies.hold(7);
        answer(&mut replies, "g", None, on_doubt);
        assert_eq!(send(&mut replies), format!("+{first}"));
        let error = Some(CallError::Unanswered);
        replies.confirm(&Confirmation { unit: UnitId(2), error }, Micros(0));
        assert_eq!(send(&mut replies), "");
        replies.confirm(&Confirmation { unit: UnitId(1), error: None }, Micros(0));
        assert_eq!(send(&mut replies), expected);
        replies.release(7);
        assert_eq!(replies.is_lost, on_doubt == OnDoubt::Close);
        assert_eq!(send(&mut replies), if replies.is_lost { "" } else { "+g" });
        assert!(replies.is_empty());
    }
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
    let mut replies = unlimited();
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
    let mut replies = unlimited();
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
    let mut replies = unlimited();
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
fn complete_replies_wait_for_the_next_turn_when_the_slice_is_over() {
    let (mut replies, work) = (unlimited(), Work::default());
    let ticket = open(&mut replies, 1);
    replies.close(ticket, 0, value("v"), Span::default());
    let platform = SimPlatform::new(0, 0);
    let slice = |units| Slice::begin(&work, (units, 1), &*platform, platform.steady());
    assert_eq!(replies.settle(slice(0)), Some((ticket, Vec::new())));
    assert!(replies.output().is_empty());
    assert_eq!(replies.settle(slice(1)), None);
    assert!(replies.is_settled());
}

#[test]
fn unexpected_outcomes_are_ignored() {
    let mut replies = unlimited();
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
    let mut replies = unlimited();
    let before = open(&mut replies, 1);
    let ticket = begin(&mut replies, &[b"SUNIONSTORE", b"d", b"a", b"b"]);
    assert!(replies.is_in_rounds());
    for key in [0, 1] {
        let members = vec![(b"m".into(), api::Score::new(1.0).unwrap())];
        let more = close(&mut replies, ticket, key, Outcome::Scored(members));
        assert!(more.is_none(), "what came before is not answered yet");
    }
    let (ticket, calls) =
        close(&mut replies, before, 0, value("v")).expect("the set is written now");
    assert_eq!(calls[0].key, b"d");
    assert!(!replies.is_in_rounds());
    // The write, and the name of its event.
    let stored = Outcome::Batch(vec![Outcome::Integer(1), Outcome::Done]);
    assert!(close(&mut replies, ticket, 0, stored).is_none());
    assert_eq!(replies.output(), b"*1\r\n$1\r\nv\r\n:1\r\n");
    assert!(replies.is_settled());
}

/// Sends all output, in writes of at most `size` bytes.
fn drain(replies: &mut Replies, size: usize) -> Vec<u8> {
    let mut sent = Vec::new();
    while let next @ [_, ..] = replies.output() {
        let count = next.len().min(size);
        sent.extend_from_slice(&next[..count]);
        replies.sent(count);
    }
    sent
}

#[test]
fn a_long_payload_is_sent_in_its_place_without_a_copy() {
    let payload = "p".repeat(10_000);
    let publication =
        Publication { kind: Kind::Channel, channel: "c".into(), payload: payload.clone().into() };
    let message = Rc::new(Message::from(publication));
    let push = Push::Message { message: Rc::clone(&message), pattern: None };
    let pushed = format!("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$10000\r\n{payload}\r\n");
    for size in [1, 7, 9_999, usize::MAX] {
        let mut replies = unlimited();
        replies.push(&push, Protocol::Resp2);
        let ticket = open(&mut replies, 1);
        (0..2).for_each(|_| replies.push(&push, Protocol::Resp2));
        replies.hold(1);
        close(&mut replies, ticket, 0, value("v"));
        assert!(replies.output.bytes.len() < 200);
        assert_eq!(drain(&mut replies, size), pushed.as_bytes());
        replies.release(1);
        assert_eq!(
            drain(&mut replies, size),
            format!("*1\r\n$1\r\nv\r\n{pushed}{pushed}").as_bytes()
        );
        assert!(
            replies.is_empty() && replies.unsent_size() == 0 && Rc::strong_count(&message) == 2
        );
    }
}

#[test]
fn an_outcome_over_the_budget_becomes_an_error_and_other_output_cuts_the_client_off() {
    let account = Rc::new(MemoryBudget::default()).open(100_000, || {});
    let (mut replies, long) = (
        Replies::new((session().timer(), Rc::default()), &account, SimPlatform::new(0, 0)),
        "x".repeat(60_000),
    );
    for ticket in [open(&mut replies, 1), open(&mut replies, 1)] {
        close(&mut replies, ticket, 0, value(&long));
    }
    let sent = String::from_utf8(drain(&mut replies, usize::MAX)).unwrap();
    assert!(sent.contains(&long) && sent.ends_with("too large to store\r\n"));
    assert!(!replies.is_cut_off() && account.size() == 0);
    (0..2).for_each(|_| replies.write(|writer| writer.bulk(long.as_bytes())));
    assert!(replies.is_cut_off() && replies.output().is_empty() && account.size() == 0);
}
