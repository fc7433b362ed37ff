//! Commands of a hostile client under a counting allocator: known attacks, then generated ones.
//!
//! `STARLING_SEEDS` sets the number of generated inputs, and `STARLING_SEED` runs only that one.
//! This is one test in a program of its own, because the allocator counts for all threads.

use std::panic::catch_unwind;

use decoders::hostile::{Target, Words};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const SEEDS_DEFAULT: u64 = 60;
const MB: usize = 1 << 20;

/// A command of short words and further ones.
fn command(line: &str, more: impl IntoIterator<Item = String>) -> Words {
    line.split(' ').map(Vec::from).chain(more.into_iter().map(Vec::from)).collect()
}

/// Distinct names of about a size.
fn names(start: &str, size: usize, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |number| format!("{start}{}{number}", "a".repeat(size)))
}

#[track_caller]
fn check(target: &mut Target, words: &Words, expected: &str) {
    let reply = target.send(words);
    let shown = String::from_utf8_lossy(&reply[..reply.len().min(200)]);
    assert!(shown.starts_with(expected), "{shown}");
}

fn long_names_are_refused(target: &mut Target) {
    let long = || ["a".repeat(4 * MB)];
    for line in
        ["CLIENT SETNAME", "HELLO 3 SETNAME", "CLIENT SETINFO lib-ver", "XGROUP CREATECONSUMER k g"]
    {
        check(target, &command(line, long()), "-ERR a name has at most 1024 bytes");
    }
    for line in
        ["SUBSCRIBE", "PSUBSCRIBE", "KEYS", "SCAN 0 MATCH", "CLIENT TRACKING ON BCAST PREFIX"]
    {
        check(target, &command(line, long()), "-ERR a channel or pattern has at most 4096 bytes");
    }
}

fn denials_are_logged_in_little_memory(target: &mut Target) {
    for key in names("other", 100_000, 128) {
        check(target, &command("GET", [key]), "-NOPERM");
    }
}

fn names_of_groups_are_not_copied_without_bound(target: &mut Target) {
    let read = |size: usize, count: usize| {
        let group = ["a".repeat(size), "a".repeat(size), "STREAMS".into()];
        let streams = names("k", 0, count).chain(std::iter::repeat_n(">".into(), count));
        command("XREADGROUP GROUP", group.into_iter().chain(streams))
    };
    check(target, &read(MB, 1_200), "-ERR a name has at most");
    check(target, &read(1_024, 10_000), "-ERR too many streams or ids");
}

fn empty_arguments_count_in_a_transaction(target: &mut Target) {
    let words = command("RPUSH k", std::iter::repeat_n(String::new(), 200_000));
    target.send_line("MULTI");
    check(target, &words, "+QUEUED");
    check(target, &words, "-OOM");
}

fn subscriptions_share_one_budget_with_the_rest(target: &mut Target) {
    for start in ["a", "b", "c"] {
        check(target, &command("SUBSCRIBE", names(start, 4_000, 1_800)), ">3");
    }
    check(target, &command("SSUBSCRIBE", names("c", 4_000, 1_800)), "-OOM");
}

fn tracked_keys_make_room_for_new_ones(target: &mut Target) {
    target.send_line("CLIENT TRACKING ON");
    for key in names("k", 100_000, 400) {
        target.send(&command("GET", [key]));
    }
}

fn blocked_keys_are_charged(target: &mut Target) {
    let pop = |count| command("BLPOP", names("k", 0, count).chain(["0".into()]));
    check(target, &pop(100_000), "-OOM");
    assert!(target.send(&pop(20_000)).is_empty());
}

/// Each name costs the most steps that a pattern may take, and all together many turns.
fn costly_patterns_take_several_turns(target: &mut Target) {
    let pattern = || [format!("*{}b", "a".repeat(200))];
    let all = |start| names(start, 500, 1_100).chain([format!("{start}{}b", "a".repeat(200))]);
    target.send(&command("MSET", all("k").flat_map(|key| [key, "v".into()])));
    target.send(&command("SADD k", all("m")));
    target.send(&command("SUBSCRIBE", all("c")));
    check(target, &command("KEYS", pattern()), "*1\r\n$202\r\nk");
    check(
        target,
        &command("SCAN 0 COUNT 9999 MATCH", pattern()),
        "*2\r\n$1\r\n0\r\n*1\r\n$202\r\nk",
    );
    check(target, &command("SSCAN k 0 COUNT 9999 MATCH", pattern()), "*2\r\n$");
    target.send_line("MULTI");
    target.send(&command("PUBSUB CHANNELS", pattern()));
    check(target, &command("EXEC", []), "*1\r\n*1\r\n$202\r\nc");
    target.send(&command("PSUBSCRIBE", names("*", 200, 1_100)));
    check(target, &command("PUBLISH", ["a".repeat(500), "v".into()]), ":0");
}

fn a_scan_of_large_elements_is_bounded(target: &mut Target) {
    (0..30).for_each(|_| _ = target.send(&command("RPUSH k", ["a".repeat(MB)])));
    check(target, &command("LRANGE k 0 -1", []), "-LIMIT");
    check(target, &command("LRANGE k 0 3", []), "*4");
}

#[test]
#[ignore = "runs in CI"]
fn no_client_costs_more_than_its_budgets() {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let attacks = [
        long_names_are_refused,
        denials_are_logged_in_little_memory,
        names_of_groups_are_not_copied_without_bound,
        empty_arguments_count_in_a_transaction,
        subscriptions_share_one_budget_with_the_rest,
        tracked_keys_make_room_for_new_ones,
        blocked_keys_are_charged,
        costly_patterns_take_several_turns,
        a_scan_of_large_elements_is_bounded,
    ];
    for attack in attacks.iter().filter(|_| number("STARLING_SEED").is_none()) {
        let mut target = Target::start();
        attack(&mut target);
        target.leave();
    }
    let all = 0..number("STARLING_SEEDS").unwrap_or(SEEDS_DEFAULT);
    let failed = number("STARLING_SEED").map_or(all, |seed| seed..seed + 1).filter(|seed| {
        let mut input = vec![0; 600];
        fastrand::Rng::with_seed(*seed).fill(&mut input);
        catch_unwind(|| decoders::run("hostile_commands", &input)).is_err()
    });
    assert_eq!(failed.collect::<Vec<_>>(), [0; 0], "these seeds have failed");
}
