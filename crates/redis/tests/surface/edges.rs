//! Every command with extreme numbers: none may take long or answer without end.

use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::client::{Client, NOW};
use crate::lone::Lone;
use crate::shapes::{any_shape, fill};

/// More shapes with numbers in them; `#` stands for one.
const MORE: [&str; 52] = [
    "SETRANGE K # V",
    "GETRANGE K # #",
    "SETBIT K # 1",
    "BITCOUNT K # # BIT",
    "BITPOS K 1 # # BIT",
    "BITFIELD K SET u8 # 1 GET i64 #",
    "SET K V EX #",
    "EXPIRE K # GT",
    "PEXPIREAT K #",
    "GETEX K PX #",
    "INCRBYFLOAT K #",
    "HINCRBYFLOAT K V #",
    "SRANDMEMBER K #",
    "SPOP K #",
    "SINTERCARD 2 K K LIMIT #",
    "HRANDFIELD K # WITHVALUES",
    "ZRANDMEMBER K # WITHSCORES",
    "LRANGE K # #",
    "LTRIM K # #",
    "LINDEX K #",
    "LSET K # V",
    "LREM K # V",
    "LPOP K #",
    "LPOS K V RANK # COUNT # MAXLEN #",
    "LMPOP 1 K LEFT COUNT #",
    "ZRANGE K # # REV",
    "ZRANGE K # # BYSCORE LIMIT # #",
    "ZRANGEBYLEX K - + LIMIT # #",
    "ZPOPMIN K #",
    "ZMPOP 1 K MAX COUNT #",
    "ZREMRANGEBYRANK K # #",
    "ZUNION 2 K K WEIGHTS # #",
    "SORT K LIMIT # # ALPHA",
    "SCAN # COUNT #",
    "SSCAN K # COUNT #",
    "GEOSEARCH K FROMLONLAT 1 1 BYRADIUS # km COUNT #",
    "GEOADD K # # V",
    "LCS K K MINMATCHLEN #",
    "XADD K MAXLEN ~ # LIMIT # # V V",
    "XSETID K # ENTRIESADDED #",
    "XREAD COUNT # BLOCK # STREAMS K #",
    "XAUTOCLAIM K g V # # COUNT #",
    "XCLAIM K g V # E IDLE # RETRYCOUNT # FORCE",
    "HPEXPIRE K # FIELDS # V",
    "TEXT.EDIT K # # V",
    "JSON.SET K $ [1,2,3]",
    "JSON.ARRINSERT K $ # #",
    "JSON.ARRINDEX K $ # # #",
    "JSON.ARRPOP K $ #",
    "JSON.ARRTRIM K $ # #",
    "JSON.NUMINCRBY K $[0] #",
    "JSON.NUMPOWBY K $[0] #",
];

const EDGES: [&str; 18] = [
    "0",
    "-1",
    "1",
    "-2000000000",
    "2000000000",
    "4294967296",
    "536870911",
    "4294967295",
    "-4294967296",
    "9223372036854775807",
    "-9223372036854775808",
    "-9223372036854775807",
    "18446744073709551615",
    "1e308",
    "-1e308",
    "1e-300",
    "inf",
    "nan",
];

/// What one command may take, far above what any of these needs on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(2);
const REPLY_SIZE_MAX: usize = 64 << 20;

#[test]
#[expect(clippy::disallowed_methods, reason = "what is measured is real time")]
fn extreme_numbers_do_not_stall_a_node() {
    for seed in 0..60 {
        let mut rng = Rng::with_seed(seed);
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        for _ in 0..80 {
            let shape = match rng.u8(..3) {
                0 => any_shape(&mut rng),
                _ => MORE[rng.usize(..MORE.len())],
            };
            let word = |word: &str, rng: &mut Rng| match word {
                "#" | "N" | "I" | "D" | "S" => EDGES[rng.usize(..EDGES.len())].to_owned(),
                word => fill(word, rng).to_owned(),
            };
            let words: Vec<String> = shape.split(' ').map(|one| word(one, &mut rng)).collect();
            let line = words.join(" ");
            let begun = Instant::now();
            let reply = client.reply_to(&line, &mut node);
            // As in Redis, one bit can make a string long, and a client may read that.
            let is_get =
                words[0].starts_with("GET") || (words[0] == "SET" && line.contains(" GET"));
            let is_bitmap = is_get && reply.len() < api::ANSWER_SIZE_MAX;
            let (took, size) = (begun.elapsed(), reply.len());
            let shares = u32::try_from(1 + size / REPLY_SIZE_MAX).unwrap();
            assert!(took < TIMEOUT * shares, "seed {seed}: {line} took {took:?}");
            assert!(shares == 1 || is_bitmap, "seed {seed}: {line}: {size} bytes");
        }
    }
}

/// Sets something up, and returns how the reply to one more command ends.
fn end_of_reply(before: &[&str], line: &str) -> String {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    before.iter().for_each(|line| drop(client.reply_to(line, &mut node)));
    let reply = client.reply_to(line, &mut node);
    String::from_utf8_lossy(&reply[reply.len().saturating_sub(100)..]).into_owned()
}

fn numbers(count: usize) -> String {
    (0..count).map(|number| format!(" {number}")).collect()
}

/// Each of these took gigabytes.
#[test]
fn amplification_is_bounded() {
    let long = "x".repeat(60_000);
    let (hash, list) = (format!("HSET k f {long}"), format!("RPUSH k{}", numbers(9_000)));
    let cases: [(&[&str], &str); 8] = [
        (&[&format!("SADD k {long}")], "SRANDMEMBER k -65536"),
        (&[&format!("ZADD k 1 {long}")], "ZRANDMEMBER k -65536"),
        (&[&hash], "HRANDFIELD k -65536 WITHVALUES"),
        (&[&hash, "HINCRBY k n 1"], "HRANDFIELD k -65536 WITHVALUES"),
        (&[&hash], &format!("HMGET k{}", " f".repeat(9_000))),
        (&[&list], &format!("SORT k{}", " GET #".repeat(1_000))),
        (&[&list], &format!("SORT k BY *->{long}")),
        (&[], &format!("SADD {long}{}", numbers(9_000))),
    ];
    for (before, line) in cases {
        let reply = end_of_reply(before, line);
        assert!(reply.ends_with("exceeds the maximum allowed size\r\n"), "{line:.30}: {reply}");
    }
    for command in ["COMMAND INFO", "COMMAND DOCS", "LATENCY HISTOGRAM"] {
        let reply = end_of_reply(&[], &format!("{command}{}", " client".repeat(2_000)));
        assert_eq!(reply, "-ERR at most 1024 names can be given\r\n");
    }
}

#[test]
fn a_transaction_completes_and_its_reply_is_bounded() {
    for has_one_primary in [false, true] {
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        client.view.has_one_primary = has_one_primary;
        let lines = [&["SETRANGE k 4000000 x", "MULTI"][..], &["SET k v NX GET"; 100], &["INCR n"]];
        lines.concat().iter().for_each(|line| drop(client.reply_to(line, &mut node)));
        let reply = client.reply_to("EXEC", &mut node);
        assert!(reply.len() < 300_000_000, "{} bytes", reply.len());
        assert!(reply.ends_with(b"too large to store\r\n:1\r\n"));
    }
}

/// Each of these took the product of two sizes: minutes.
#[test]
#[expect(clippy::disallowed_methods, reason = "what is measured is real time")]
fn work_is_not_quadratic_in_request_size() {
    let absent = " n".repeat(50_000);
    for (before, line, expected) in [
        ("SETRANGE k 3999999 x".into(), format!("BITOP XOR d k{absent}"), ":4000000\r\n"),
        (format!("SADD k{}", numbers(40_000)), format!("ZDIFF 50002 k{absent} k"), "*0\r\n"),
        (
            format!("SET {} v", "k".repeat(60_000)),
            format!("KEYS *[{}]", "x".repeat(4_000)),
            "*0\r\n",
        ),
    ] {
        let begun = Instant::now();
        assert_eq!(end_of_reply(&[&before], &line), expected, "{line:.20}");
        assert!(begun.elapsed() < 5 * TIMEOUT, "{line:.20} took {:?}", begun.elapsed());
    }
}

#[test]
fn a_key_stays_when_its_new_name_is_refused() {
    let rename = format!("RENAME k {{k}}{}", "x".repeat(70_000));
    assert_eq!(end_of_reply(&["SET k v", &rename], "GET k"), "$1\r\nv\r\n");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "what is measured is real time")]
fn subscriptions_are_not_recounted_for_each_channel() {
    let begun = Instant::now();
    let reply = end_of_reply(&[&format!("SUBSCRIBE{}", numbers(65_000))], "UNSUBSCRIBE");
    assert!(reply.ends_with(":0\r\n"), "{reply}");
    assert!(begun.elapsed() < 5 * TIMEOUT, "it took {:?}", begun.elapsed());
}

#[test]
fn the_size_of_a_large_collection_is_estimated_from_a_sample() {
    let limits = node::CoordinationConfig { command_elements_max: 200, ..Default::default() };
    let (mut client, mut node) = (Client::new(), Lone::with_limits(NOW, limits));
    for (shape, size) in [
        ("RPUSH k #", 3),
        ("SADD k #", 3),
        ("HSET k # v", 4),
        ("ZADD k 1 #", 11),
        ("XADD k # f v", 2),
    ] {
        let key = &shape[..1];
        for number in 100..400 {
            client.reply_to(&shape.replace('k', key).replace('#', &number.to_string()), &mut node);
        }
        let reply = client.execute(&format!("MEMORY USAGE {key}"), &mut node);
        assert_eq!(reply, format!(":{}\\r\\n", 1 + 300 * size), "{shape}");
    }
    let uneven = ["RPUSH k a bbbbb"];
    assert_eq!(end_of_reply(&uneven, "MEMORY USAGE k SAMPLES 1"), ":3\r\n");
    assert_eq!(end_of_reply(&uneven, "MEMORY USAGE k SAMPLES 0"), ":7\r\n");
    assert_eq!(end_of_reply(&["SET k abc"], "MEMORY USAGE k"), ":4\r\n");
    assert_eq!(end_of_reply(&["XGROUP CREATE k g 0 MKSTREAM"], "MEMORY USAGE k"), ":1\r\n");
    assert!(end_of_reply(&["PFADD k a"], "MEMORY USAGE k").starts_with(':'));
}

#[test]
fn a_key_stays_when_it_is_too_large_to_rename() {
    let limits = node::CoordinationConfig { command_elements_max: 10, ..Default::default() };
    let (mut client, mut node) = (Client::new(), Lone::with_limits(NOW, limits));
    (0..20).for_each(|number| drop(client.reply_to(&format!("SADD k {number}"), &mut node)));
    assert!(client.execute("RENAME k {k}2", &mut node).contains("command_elements_max"));
    assert_eq!(client.reply_to("SCARD k", &mut node), b":20\r\n");
}

#[test]
fn deleting_counters_counts_against_no_limit() {
    let limits = node::CoordinationConfig { command_elements_max: 1_000, ..Default::default() };
    let (mut client, mut node) = (Client::new(), Lone::with_limits(NOW, limits));
    for number in 0..2_000 {
        client.reply_to(&format!("HINCRBY many {number} 1"), &mut node);
    }
    assert_eq!(client.reply_to("DEL many", &mut node), b":1\r\n");
    assert_eq!(client.reply_to("EXISTS many", &mut node), b":0\r\n");
}

/// Builds the argument of `RESTORE` for a body, with the version and checksum of `DUMP`.
fn payload(mut bytes: Vec<u8>) -> String {
    bytes.extend([10, 0]);
    let shift = |sum: u64, _| (sum >> 1) ^ ((sum & 1) * 0x95ac_9329_ac4b_c9b5);
    let sum = bytes.iter().fold(0, |sum, byte| (0..8).fold(sum ^ u64::from(*byte), shift));
    bytes.extend(sum.to_le_bytes());
    format!("\"{}\"", crate::client::escape(&bytes).replace('"', "\\\""))
}

#[test]
fn a_refused_restore_leaves_the_old_value() {
    // Many elements under a long key are too large only for the node that stores them.
    let key = "k".repeat(40_000);
    let many = |kind: u8, value: &[u8]| {
        let element = |number| [&[4], format!("{number:04}").as_bytes(), value].concat();
        [kind, 0x47, 0xd0].into_iter().chain((0..2_000).flat_map(element)).collect()
    };
    let sketch = vec![200, 3, 9, 9, 9];
    for (body, expected) in [
        (sketch, "Bad data format"),
        (many(1, &[]), "key times elements"),
        (many(2, &[]), "key times elements"),
        (many(4, &[0]), "key times elements"),
    ] {
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        client.reply_to(&format!("SET {key} old"), &mut node);
        let reply =
            client.reply_to(&format!("RESTORE {key} 0 {} REPLACE", payload(body)), &mut node);
        assert!(String::from_utf8_lossy(&reply).contains(expected), "{reply:?}");
        assert_eq!(client.reply_to(&format!("GET {key}"), &mut node), b"$3\r\nold\r\n");
    }
}

#[test]
fn a_restored_hash_replaces_fields_counters_and_expiry() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let restore = format!("RESTORE k 0 {} REPLACE", payload(b"\x04\x01\x01n\x017".into()));
    for line in ["HSET k other 1", "HINCRBY k n 5", "EXPIRE k 100", &restore] {
        client.reply_to(line, &mut node);
    }
    assert_eq!(client.reply_to("HGETALL k", &mut node), b"*2\r\n$1\r\nn\r\n$1\r\n7\r\n");
    assert_eq!(client.reply_to("TTL k", &mut node), b":-1\r\n");
}

#[test]
fn a_bitmap_in_chunks_reads_like_the_same_string() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let mut ask = |line: &str| client.execute(line, &mut node);
    let mut rng = Rng::with_seed(1);
    for round in 0..40 {
        ask("DEL chunks plain");
        ask("SETBIT chunks 0 0");
        for _ in 0..rng.usize(..5) {
            let (offset, count) = (rng.usize(..5) * 512 + rng.usize(..2) * 510, rng.usize(1..600));
            let bytes = ["\\xff", "\\xff", "\\x00", "x"][rng.usize(..4)].repeat(count);
            let replies =
                ["chunks", "plain"].map(|key| ask(&format!("SETRANGE {key} {offset} \"{bytes}\"")));
            assert!(replies[0].starts_with(':') && replies[0] == replies[1], "{replies:?}");
        }
        ask("SET plain \"\\x00\" NX");
        for _ in 0..100 {
            let mut place =
                |unit: i64| (rng.i64(-6..7) * 512 + rng.i64(-1..2)) * unit + rng.i64(-3..4);
            let (start, end, first, last) = (place(1), place(1), place(8), place(8));
            let (bit, offset) = (rng.u8(..2), first.abs());
            let read = [
                "GET K".to_owned(),
                "STRLEN K".to_owned(),
                format!("GETRANGE K {start} {end}"),
                format!("BITCOUNT K {first} {last} BIT"),
                format!("BITPOS K {bit} {start}"),
                format!("BITPOS K {bit} {first} {last} BIT"),
                format!("BITFIELD_RO K GET i61 {offset}"),
            ];
            let read = &read[rng.usize(..read.len())];
            let [chunks, plain] = ["chunks", "plain"].map(|key| ask(&read.replace('K', key)));
            assert_eq!(chunks, plain, "round {round}: {read}");
        }
    }
}

#[test]
fn a_bitmap_is_a_string_to_every_command() {
    for (lines, expected) in [
        (&["SETBIT k 4294967295 1", "STRLEN k"][..], ":536870912\r\n"),
        (&["SETBIT k 4294967295 1", "BITPOS k 1"], ":4294967295\r\n"),
        (
            &["SETBIT k 4294967295 1", "GET k"],
            "-LIMIT the answer exceeds the maximum allowed size\r\n",
        ),
        (&["SET k 0 EX 100", "SETBIT k 7 1", "TTL k"], ":100\r\n"),
        (&["SET k 0 EX 100", "SETBIT k 7 1", "INCR k", "TTL k"], ":100\r\n"),
        (&["SET k 0 EX 100", "SETBIT k 7 1", "SET k v", "SETBIT k 7 1", "TTL k"], ":-1\r\n"),
        (&["SET k 0 EX 100", "SETBIT k 7 1", "BITOP NOT k k", "TTL k"], ":-1\r\n"),
        (&["SET k 0 EX 100", "SETBIT k 7 1", "DEL k", "SETBIT k 7 1", "TTL k"], ":-1\r\n"),
        (&["INCRBY k 2", "EXPIRE k 100", "SETBIT k 7 1", "APPEND k 0", "TTL k"], ":100\r\n"),
        (&["INCRBY k 2", "SETBIT k 7 1", "APPEND k 0", "INCR k"], ":31\r\n"),
        (&["SET k 0", "SETBIT k 7 1", "INCRBYFLOAT k 0.5", "GET k"], "$3\r\n1.5\r\n"),
        (&["SET k 0", "SETBIT k 7 1", "RENAME k {k}2", "GETDEL {k}2"], "$1\r\n1\r\n"),
        (&["SETBIT k 99999 1", "INCR k"], "-ERR value is not an integer or out of range\r\n"),
        (&["SETBIT k 9 1", "TYPE k"], "+string\r\n"),
    ] {
        assert_eq!(
            end_of_reply(&lines[..lines.len() - 1], lines[lines.len() - 1]),
            expected,
            "{lines:?}"
        );
    }
}

#[test]
fn bitmaps_with_gaps_are_read_copied_and_combined_like_their_bytes() {
    type Rule = fn(u8, u8, u8) -> u8;
    let rules: [(&str, Rule); 8] = [
        ("AND d a b c", |a, b, c| a & b & c),
        ("OR d a b c", |a, b, c| a | b | c),
        ("XOR d a b c", |a, b, c| a ^ b ^ c),
        ("DIFF d a b c", |a, b, c| a & !(b | c)),
        ("DIFF1 d a b c", |a, b, c| !a & (b | c)),
        ("ANDOR d a b c", |a, b, c| a & (b | c)),
        ("ONE d a b c", |a, b, c| (a ^ b ^ c) & !(a & b & c)),
        ("NOT d c", |_, _, c| !c),
    ];
    let bulk = |bytes: &[u8]| [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    // The longest is answered without its zeros.
    let size = (1 << 20) + 700;
    let offsets = [0, 511, 512, 5_000, 5_001, 70_000, size - 1];
    for seed in 0..3 {
        let mut rng = Rng::with_seed(seed);
        let (mut client, mut node) = (Client::new(), Lone::start(NOW));
        client.view.has_one_primary = true;
        let mut ask = |line: &str| client.reply_to(line, &mut node);
        let [a, b, c] = ["a", "b", "c"].map(|key| {
            let mut bytes = vec![0; size];
            for offset in offsets.into_iter().filter(|_| rng.bool()).collect::<Vec<_>>() {
                bytes[offset] = rng.u8(..);
                ask(&format!("BITFIELD {key} SET u8 #{offset} {}", bytes[offset]));
            }
            bytes
        });
        ask(&format!("BITFIELD c INCRBY u8 #{} 0", size - 1));
        for (words, rule) in rules {
            let expected = Vec::from_iter((0..size).map(|at| rule(a[at], b[at], c[at])));
            ask(&format!("BITOP {words}"));
            ask("RENAME d e");
            assert!(ask("GET e") == bulk(&expected), "seed {seed}: {words}");
            assert!(ask("GETRANGE e 3 -2") == bulk(&expected[3..size - 1]), "seed {seed}: {words}");
        }
    }
}

#[test]
fn no_command_takes_a_hyperloglog_for_an_absent_string() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let mut ask = |line: &str| client.execute(line, &mut node);
    for line in ["PFADD h1 a", "RPUSH list 1", "SET plain v"] {
        ask(line);
    }
    let lines = "MGET h1; MGET plain h1; SORT list BY h*; SORT list GET h*; GET h1; STRLEN h1; \
        GETRANGE h1 0 3; GETDEL h1; GETEX h1; GETSET h1 v; SET h1 v GET; SET h1 v IFNE x; \
        APPEND h1 v; SETRANGE h1 0 v; GETBIT h1 0; BITCOUNT h1; BITPOS h1 1; BITOP OR to h1; \
        BITFIELD h1 GET u1 0; LCS h1 plain; DIGEST h1; DELEX h1 IFNE x; DELIFEQ h1 x; INCR h1";
    for line in lines.split("; ") {
        let reply = ask(line);
        assert!(reply.starts_with("-WRONGTYPE the key holds a HyperLogLog"), "{line}: {reply}");
    }
    assert_eq!(ask("MGET list"), "*1\\r\\n$-1\\r\\n");
    assert_eq!([ask("COPY h1 h2"), ask("PFCOUNT h2")], [":1\\r\\n"; 2]);
    assert!(ask("MEMORY USAGE h1").starts_with(':'));
}
