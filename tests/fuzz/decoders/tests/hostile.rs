//! Commands of a hostile client under a counting allocator: known attacks, then generated ones.
//!
//! `STARLING_SEEDS` sets the number of generated inputs, and `STARLING_SEED` runs only that one.
//! These tests have a program of their own and take turns, because the allocator counts for all
//! threads.

use std::ops::Range;
use std::panic::catch_unwind;
use std::sync::Mutex;

use decoders::hostile::costs::commands_count;
use decoders::hostile::{Target, Words};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

static TURN: Mutex<()> = Mutex::new(());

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

fn expiring_fields_do_not_each_copy_a_long_name(target: &mut Target) {
    let fields = || names("f", 0, 20_000);
    target.send(&command("HSET k", fields().flat_map(|field| [field, "v".into()])));
    check(target, &command("HEXPIRE k 100 FIELDS 20000", fields()), "*20000");
    for line in ["COPY k", "RENAME k"] {
        check(target, &command(line, names("k", 60_000, 1)), "-LIMIT");
    }
    check(target, &command("RENAME k k2", []), "+OK");
    check(target, &command("HTTL k2 FIELDS 1 f19999", []), "*1\r\n:100");
}

fn removals_count_their_key_too(target: &mut Target) {
    let key = "k".repeat(10_000);
    let remove = |count| command(&format!("SREM {key}"), names("a", 0, count));
    for part in names("a", 0, 7_000).collect::<Vec<_>>().chunks(3_500) {
        check(target, &command(&format!("SADD {key}"), part.to_vec()), ":3500");
    }
    check(target, &remove(7_000), "-LIMIT");
    check(target, &remove(3), ":3");
    check(target, &command("DEL", [key]), ":1");
}

fn the_names_of_restored_pending_entries_are_charged(target: &mut Target) {
    let name = || vec![b'a'; 1_024];
    let pending = (1..=20_000).map(|id| rdb::Pending { id, delivered: 1, count: 1 }).collect();
    let consumers = vec![rdb::Consumer { name: name(), pending, ..rdb::Consumer::default() }];
    let groups = vec![rdb::Group { name: name(), last: 20_000, read_count: None, consumers }];
    let state = Some(rdb::StreamState { last: 20_000, groups, ..rdb::StreamState::default() });
    let payload = rdb::payload(&rdb::Value::Stream(rdb::Stream { entries: Vec::new(), state }));
    check(target, &[command("RESTORE k 0", []), vec![payload]].concat(), "-OOM");
}

fn the_zeros_of_a_bitmap_are_charged_before_they_are_made(target: &mut Target) {
    target.send_line("SETBIT k 2000000000 1");
    for line in ["GET k", "GETRANGE k 1 -1", "GETEX k PERSIST", "GETDEL k", "STARLING SIBLINGS k"] {
        check(target, &command(line, []), "-LIMIT");
    }
    for line in ["BITOP NOT k2 k", "DUMP k"] {
        check(target, &command(line, []), "-OOM");
    }
}

fn the_largest_bitmap_is_copied_and_combined_without_its_zeros(target: &mut Target) {
    target.send_line("SETBIT k 4294967295 1");
    for (line, expected) in [
        ("COPY k k2", ":1"),
        ("RENAME k2 k3", "+OK"),
        ("SETBIT k3 9 1", ":0"),
        ("BITOP XOR k4 k k3", ":536870912"),
        ("BITPOS k4 1", ":9"),
        ("BITCOUNT k4", ":1"),
        ("OBJECT ENCODING k4", "$3\r\nraw"),
    ] {
        let before = PeakAlloc.current_usage();
        check(target, &command(line, []), expected);
        assert!(PeakAlloc.peak_usage() < before + MB, "{line}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn no_client_costs_more_than_its_budgets() {
    let _turn = TURN.lock();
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
        expiring_fields_do_not_each_copy_a_long_name,
        removals_count_their_key_too,
        the_names_of_restored_pending_entries_are_charged,
        the_zeros_of_a_bitmap_are_charged_before_they_are_made,
        the_largest_bitmap_is_copied_and_combined_without_its_zeros,
    ];
    let known = attacks.iter().filter(|_| number("STARLING_SEED").is_none());
    let succeeded = known.filter(|attack| {
        let run = || {
            let mut target = Target::start();
            attack(&mut target);
            target.leave();
        };
        catch_unwind(run).is_err()
    });
    assert_eq!(succeeded.count(), 0, "known attacks have succeeded");
    check_seeds("hostile_commands", 0..SEEDS_DEFAULT, |seed| random_input(seed, 600));
}

#[test]
#[ignore = "runs in CI"]
fn each_command_takes_about_what_it_is_charged() {
    let _turn = TURN.lock();
    check_seeds("command_costs", 0..commands_count() as u64, costs_input);
}

/// Consecutive seeds go through the table. The first round tries a form or two of each command.
/// Later rounds, which the long run of CI asks for, try many forms and take minutes.
fn costs_input(seed: u64) -> Vec<u8> {
    let size = if seed < commands_count() as u64 { 30 } else { 600 };
    let row = u16::try_from(seed % commands_count() as u64).unwrap();
    [&row.to_le_bytes()[..], &random_input(seed, size)].concat()
}

fn random_input(seed: u64, size: usize) -> Vec<u8> {
    let mut input = vec![0; size];
    fastrand::Rng::with_seed(seed).fill(&mut input);
    input
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

fn check_seeds(target: &str, usual: Range<u64>, input_of: fn(u64) -> Vec<u8>) {
    let all = number("STARLING_SEEDS").map_or(usual, |count| 0..count);
    let seeds = number("STARLING_SEED").map_or(all, |seed| seed..seed + 1);
    let failed =
        seeds.filter(|seed| catch_unwind(|| decoders::run(target, &input_of(*seed))).is_err());
    assert_eq!(failed.collect::<Vec<_>>(), [0; 0], "these seeds have failed");
}
