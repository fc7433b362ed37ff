//! The search on small histories whose verdict is known, and against trying every order.

use std::collections::VecDeque;
use std::time::Duration;

use fastrand::Rng;
use histories::{Call, History, OpenCalls, RELEASE, SWAP, TRANSFER};
use resp::Reply;

/// Reads lines such as `1 4 GET k -> v`, with times in milliseconds. `;` separates the commands of
/// a call, `?` is no reply, and `~` before a line makes the call unordered.
fn history(text: &str) -> History {
    let call = |line: &str| {
        let mut parts = line.trim().trim_start_matches('~').splitn(3, ' ');
        let mut time = || Some(Duration::from_millis(parts.next()?.parse().ok()?));
        let (begun, ended) = (time().expect("a start"), time());
        let is_unordered = line.trim().starts_with('~');
        let mut call = Call { node: 1, begun, ended, is_unordered, ..Call::default() };
        for part in parts.next().expect("commands").split("; ") {
            let (command, answer) = part.split_once(" -> ").expect("an arrow");
            let command = command.replace("release", RELEASE).replace("swap", SWAP);
            call.commands.push(command.replace("transfer", TRANSFER));
            call.replies.extend((answer != "?").then(|| reply(answer)));
        }
        call
    };
    History { calls: text.trim().lines().map(call).collect(), ..History::default() }
}

fn reply(text: &str) -> Reply {
    match text.split_at(1) {
        ("_", _) => Reply::Null,
        (":", number) => Reply::Integer(number.parse().expect("a number")),
        ("!", error) => Reply::Error(error.into()),
        ("*", all) => Reply::Array(all.split_whitespace().map(reply).collect()),
        _ => Reply::Bulk(text.into()),
    }
}

#[derive(Debug, PartialEq)]
enum Order {
    Exists,
    OnlyIfWritesMerge,
    Missing,
}

#[track_caller]
fn check(expected: &Order, text: &str) {
    let has_order = |open_calls| {
        let verdict = history(text).judge(open_calls);
        assert_eq!(verdict.undecided, Vec::<String>::new());
        verdict.violations.is_empty()
    };
    let found = match (has_order(OpenCalls::RunWhole), has_order(OpenCalls::Merge)) {
        (true, true) => Order::Exists,
        (false, true) => Order::OnlyIfWritesMerge,
        (false, false) => Order::Missing,
        (true, false) => panic!("a write that merges can do all that a whole one can:\n{text}"),
    };
    assert_eq!(found, *expected, "{text}");
}

#[test]
fn histories_that_one_server_could_give() {
    for text in [
        "0 9 SET k a -> OK \n 1 2 GET k -> _ \n 3 4 GET k -> a",
        "0 9 INCR n -> :2 \n 1 8 INCR n -> :1",
        "0 1 INCR n -> !INDOUBT lost \n 2 3 INCR n -> :1 \n 8 9 INCR n -> :3",
        // A read may see a write that is then lost.
        "0 - SET k a -> ? \n 1 2 GET k -> a \n 3 4 GET k -> _",
        "0 1 SET k a -> OK \n ~2 3 GET k -> _",
        "0 1 SET l a NX PX 5 -> OK \n 2 3 SET l b NX PX 5 -> _ \n 4 6 SET l c NX PX 5 -> OK",
        "0 1 SET l a NX PX 99 -> OK \n 2 - EVAL release 1 l a -> ? \n 4 5 SET l b NX PX 9 -> OK",
        "0 1 RPUSH q a -> :1 \n 2 - LMOVE q t LEFT RIGHT -> ? \n 4 5 LRANGE t 0 -1 -> *a",
        "0 1 WATCH n -> OK; GET n -> _; MULTI -> OK; INCR n -> QUEUED; EXEC -> _ \n 2 3 GET n -> _",
        "0 1 EVAL transfer 2 a b -> *:-1 :1 \n 2 3 MGET a b -> *-1 1",
    ] {
        check(&Order::Exists, text);
    }
}

#[test]
fn histories_that_only_a_deposed_primary_gives() {
    for text in [
        // The lock shows the token of the client that got an error.
        "0 - SET l a NX PX 99 -> ? \n 1 2 SET l b NX PX 99 -> OK \n 3 4 GET l -> a",
        "0 - INCR x -> ? \n 0 - MULTI -> OK; DECR a -> QUEUED; INCR b -> QUEUED; EXEC -> ?
         3 4 MGET a b -> *-1 _",
        "0 1 EVAL transfer 2 a b -> *:-1 :1 \n 2 - EVAL transfer 2 a b -> ?
         3 4 EVAL transfer 2 a b -> *:-2 :2 \n 5 6 MGET a b -> *-3 3",
        "0 - RPUSH q a -> ? \n 1 2 RPUSH q b -> :1 \n 3 4 LRANGE q 0 -1 -> *a b",
    ] {
        check(&Order::OnlyIfWritesMerge, text);
    }
}

#[test]
fn histories_that_nothing_excuses() {
    let consume = "XREADGROUP GROUP g c COUNT 1 STREAMS s > -> *s 1-0 n a";
    for text in [
        "0 1 SET k a -> OK \n 2 3 GET k -> _",
        "0 9 SET k a -> OK \n 1 2 GET k -> a \n 3 4 GET k -> _",
        "0 1 GET k -> a \n 2 - SET k a -> ?",
        "0 1 INCR n -> !ERR lost \n 2 3 INCR n -> :1 \n 8 9 INCR n -> :3",
        "0 1 SET k a -> !NOREPLICAS the key has no primary \n 2 3 GET k -> a",
        "0 1 SET k a -> OK \n 2 9 EVAL swap 1 k a b -> :1 \n 2 9 EVAL swap 1 k a c -> :1",
        "0 - INCR n -> ? \n 1 2 INCR n -> :2 \n ~3 4 INCR n -> :2",
        "0 - INCR n -> ? \n 1 2 INCR n -> :3",
        "0 1 SET l a NX PX 99 -> OK \n 2 3 SET l b NX PX 99 -> OK",
        "0 1 RPUSH q a -> :1 \n 2 - LPOP q -> ? \n 2 3 LPOP q -> a \n 4 5 LPOP q -> a",
        "0 1 RPUSH q a -> :1 \n 2 3 RPUSH q b -> :2 \n 4 5 LPOP q -> b",
        "0 1 RPUSH q a -> :1 \n 2 3 LMOVE q t LEFT RIGHT -> a \n 4 5 LRANGE t 0 -1 -> *",
        "0 9 EVAL transfer 2 a b -> *:-1 :1 \n 2 3 MGET a b -> *-1 _",
        "0 9 WATCH n -> OK; GET n -> _; MULTI -> OK; INCR n -> QUEUED; EXEC -> *:2
         1 2 INCR n -> :1",
        "~0 1 XADD s * n a -> 2-0 \n 2 3 XLEN s -> :0",
        "0 1 XADD s * n a -> 2-0 \n 2 3 XADD s * n b -> 1-0",
        &format!("0 1 XADD s * n a -> 1-0 \n 2 3 {consume} \n 4 5 {consume}"),
    ] {
        check(&Order::Missing, text);
    }
}

#[test]
fn a_loss_excuses_only_what_follows_it_on_keys_that_were_in_use() {
    let judge = |text| {
        let history = History { losses: vec![Duration::from_millis(5)], ..history(text) };
        let verdict = history.judge(OpenCalls::Merge);
        (verdict.violations.len(), verdict.excused_count)
    };
    assert_eq!(judge("0 1 INCR n -> :1 \n 6 7 INCR n -> :1"), (0, 1));
    assert_eq!(judge("0 1 INCR n -> :1 \n 2 3 INCR n -> :1"), (1, 0));
    assert_eq!(judge("6 7 INCR n -> :1 \n 8 9 INCR n -> :1"), (1, 0));
}

#[test]
fn a_violation_is_explained() {
    let text = "0 1 INCR n -> :1 \n 1 - INCR n -> ? \n 2 3 INCR n -> :3 \n 4 5 INCR n -> :3
                4 6 INCR n -> :9";
    let expected = "\
no order has 0.0040..0.0050 n1 | INCR n -> 3
  the longest order has 2 of 4 calls, and ends with
    0.0000..0.0010 n1 | INCR n -> 1
    0.0020..0.0030 n1 | INCR n -> 3
  it leaves n = 3
  other calls under way:
    0.0040..0.0060 n1 | INCR n -> 9
  writes with an unknown end: 1
    0.0010.. n1 | INCR n -> ?";
    assert_eq!(history(text).judge(OpenCalls::Merge).failure(), Some(expected));
}

/// The entries are counted long before they are delivered, in another order than they were sent.
#[test]
fn open_appends_are_ordered_by_the_ids_that_they_are_delivered_with() {
    let appends = (0..12).map(|at| format!("0 - XADD s * n {at} -> ?"));
    let count = ["1 2 XLEN s -> :12".to_owned(), "3 4 XADD s * n last -> 99-0".to_owned()];
    let deliveries = (0..12).map(|at| {
        let (time, value) = (10 + 2 * at, 11 - at);
        format!("{time} {time} XREADGROUP GROUP g c COUNT 1 STREAMS s > -> *s {time}-0 n {value}")
    });
    let text = Vec::from_iter(appends.chain(count).chain(deliveries)).join("\n");
    assert_eq!(history(&text).judge(OpenCalls::RunWhole).failure(), None);
}

#[test]
fn giving_up_is_not_a_pass() {
    let pushes: Vec<String> = (0..40).map(|at| format!("0 - RPUSH q {at} -> ?")).collect();
    let pops: String = (0..40).map(|at| format!("\n3 4 LPOP q -> {at}")).collect();
    let text = format!("{}\n1 2 RPUSH q x -> :99{pops}", pushes.join("\n"));
    let verdict = history(&text).judge(OpenCalls::Merge);
    assert_eq!((verdict.violations.len(), verdict.undecided.len()), (0, 1));
    assert!(verdict.failure().is_some_and(|text| text.starts_with("the search gave up")));
}

/// Whether some order of the calls, with any of the open ones, fits a plain queue.
fn fits_a_queue(calls: &[Call], queue: &VecDeque<String>) -> bool {
    let Some(horizon) = calls.iter().filter_map(|call| call.ended).min() else { return true };
    calls.iter().enumerate().filter(|(_, call)| call.begun <= horizon).any(|(index, call)| {
        let (mut rest, mut queue) = (calls.to_vec(), queue.clone());
        rest.remove(index);
        let answer = match call.commands[0].strip_prefix("RPUSH q ") {
            Some(element) => {
                queue.push_back(element.to_owned());
                format!(":{}", queue.len())
            }
            None => queue.pop_front().unwrap_or("_".into()),
        };
        call.replies.iter().all(|given| *given == reply(&answer)) && fits_a_queue(&rest, &queue)
    })
}

#[test]
fn the_search_agrees_with_trying_every_order() {
    let mut counts = [0; 2];
    for seed in 0..20_000 {
        let mut rng = Rng::with_seed(seed);
        let line = |number: usize| {
            let (begun, ended) = (number + rng.usize(..2), number + rng.usize(1..6));
            match rng.u8(..8) {
                0 => format!("{begun} - LPOP q -> ?"),
                1 | 2 => format!("{begun} - RPUSH q e{number} -> ?"),
                3 | 4 => format!("{begun} {ended} LPOP q -> e{}", rng.usize(..=number)),
                _ => format!("{begun} {ended} RPUSH q e{number} -> :{}", rng.u8(1..4)),
            }
        };
        let text = (0..6).map(line).collect::<Vec<_>>().join("\n");
        let history = history(&text);
        let expected = fits_a_queue(&history.calls, &VecDeque::new());
        let has_order = |open_calls| history.judge(open_calls).failure().is_none();
        assert_eq!(has_order(OpenCalls::RunWhole), expected, "seed {seed}:\n{text}");
        assert!(has_order(OpenCalls::Merge) || !expected, "seed {seed}:\n{text}");
        counts[usize::from(expected)] += 1;
    }
    assert!(counts.iter().all(|count| *count > 2_000), "{counts:?}");
}

#[test]
fn many_failed_overwrites_do_not_exhaust_the_search() {
    let failed: String =
        (0..40).map(|at| format!("{at} {} SET k lost{at} -> ?\n", at + 1)).collect();
    let judged = |last: &str| {
        let text =
            format!("{failed}50 55 SET k a -> OK\n51 56 SET k b -> OK\n60 61 GET k -> {last}");
        history(&text).judge(OpenCalls::RunWhole).failure().map(|text| text.starts_with("no order"))
    };
    assert_eq!([judged("a"), judged("lost7"), judged("never")], [None, None, Some(true)]);
}

#[test]
fn many_failed_pushes_that_nobody_has_seen_do_not_exhaust_the_search() {
    let failed: String = (0..40).map(|at| format!("{at} - RPUSH q e{at} -> ?\n")).collect();
    let judged = |length: u32| {
        let text = format!("{failed}50 51 RPUSH q x -> :{length}\n60 61 LPOP q -> e7");
        history(&text).judge(OpenCalls::RunWhole).failure().map(|text| text.starts_with("no order"))
    };
    assert_eq!([judged(30), judged(1), judged(42)], [None, Some(true), Some(true)]);
}
