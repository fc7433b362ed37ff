//! Bloom filters. How two datacenters merge them is among the races.

use crate::client::{Client, NOW};
use crate::lone::Lone;

fn session() -> impl FnMut(&str) -> String {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    client.view.has_one_primary = true;
    move |line| client.execute(line, &mut node).replace("\\r\\n", " ").trim_end().to_owned()
}

fn items(prefix: &str, count: usize) -> String {
    (0..count).map(|number| format!(" {prefix}{number}")).collect()
}

#[test]
fn commands_answer_as_those_of_redis() {
    let mut say = session();
    for (line, expected) in [
        ("BF.EXISTS f a", ":0"),
        ("BF.CARD f", ":0"),
        ("BF.INFO f", "-ERR not found"),
        ("BF.INSERT f NOCREATE ITEMS a", "-ERR not found"),
        ("BF.ADD f a", ":1"),
        ("BF.MADD f a b b c", "*4 :0 :1 :0 :1"),
        ("BF.MEXISTS f c d", "*2 :1 :0"),
        ("BF.CARD f", ":3"),
        ("BF.INFO f CAPACITY", "*1 :100"),
        ("BF.RESERVE f 0.1 10", "-ERR item exists"),
        ("BF.RESERVE g 1 10", "-ERR error rate must be between 0 and 1"),
        ("BF.RESERVE g 0.001 4000000000", "-ERR a Bloom filter may have at most 2^31 bits"),
        ("BF.INSERT g CAPACITY 5000 ERROR 0.001 NONSCALING ITEMS a", "*1 :1"),
        (
            "BF.INFO g",
            "*10 +Capacity :5000 +Size :16384 +Number of filters :1 +Number of items inserted :1 \
             +Expansion rate $-1",
        ),
        ("BF.SCANDUMP none 0", "-ERR not found"),
        ("BF.SCANDUMP g -1", "-ERR Second argument must be numeric"),
        ("BF.LOADCHUNK none 258 x", "-ERR not found"),
        ("BF.LOADCHUNK g 2 x", "-ERR invalid offset - no link found"),
        ("RENAME g h", "+OK"),
        ("BF.EXISTS h a", ":1"),
        ("SETBIT bits 9999 1", ":0"),
        ("SADD set a", ":1"),
    ] {
        assert_eq!(say(line), expected, "{line}");
    }
    for line in ["BF.ADD bits a", "BF.EXISTS set a"] {
        assert!(say(line).starts_with("-WRONGTYPE"), "{line}");
    }
}

#[test]
#[ignore = "runs in CI"]
fn a_filter_that_grows_forgets_nothing_and_keeps_its_error_rate() {
    let mut say = session();
    say(&format!("BF.MADD f{}", items("in", 10_000)));
    assert_eq!(say(&format!("BF.MEXISTS f{}", items("in", 10_000))).matches(":0").count(), 0);
    let errors_count = say(&format!("BF.MEXISTS f{}", items("out", 10_000))).matches(":1").count();
    assert!((20..=130).contains(&errors_count), "{errors_count} for a rate of 0.01");
    let count: u64 = say("BF.CARD f")[1..].parse().unwrap();
    assert!((9_700..10_200).contains(&count), "{count}");
}

#[test]
fn a_filter_that_may_not_grow_takes_its_capacity_and_then_refuses() {
    let mut say = session();
    assert_eq!(say("BF.RESERVE f 0.01 700 NONSCALING"), "+OK");
    assert!(!say(&format!("BF.MADD f{}", items("a", 700))).contains("ERR"));
    assert!(say(&format!("BF.MADD f{}", items("b", 1_000))).contains("non scaling filter is full"));
}

#[test]
fn many_items_touch_no_more_rows_than_the_members_of_a_set() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    client.view.has_one_primary = true;
    client.execute("BF.RESERVE reserved 0.01 1000000", &mut node);
    let mut rows_count = |command: &str| {
        node.take_effort();
        let reply = client.reply_to(&format!("{command}{}", items("item", 20_000)), &mut node);
        assert_ne!(reply[0], b'-', "{}", reply.escape_ascii());
        node.take_effort().rows_count
    };
    let of_set = rows_count("SADD set");
    for command in ["BF.MADD a", "BF.INSERT b ITEMS", "BF.MADD reserved", "BF.MEXISTS a"] {
        let count = rows_count(command);
        assert!(count <= of_set, "{command}: {count} rows, and {of_set} for SADD");
    }
}

#[test]
fn items_of_a_large_filter_take_as_many_rounds_as_the_limits_of_the_node_need() {
    let limits = node::CoordinationConfig { command_elements_max: 1_000, ..Default::default() };
    let (mut client, mut node) = (Client::new(), Lone::with_limits(NOW, limits));
    client.view.command_elements_max = 1_000;
    client.execute("BF.RESERVE f 0.01 100000000", &mut node);
    for (command, answer) in [("MEXISTS", ":0"), ("MADD", ":1"), ("MEXISTS", ":1"), ("MADD", ":0")]
    {
        let reply = client.execute(&format!("BF.{command} f{}", items("item", 1_100)), &mut node);
        assert_eq!(reply.matches(answer).count(), 1_100, "{command}: {reply}");
    }
}

#[test]
fn a_filter_is_dumped_and_loaded_piece_by_piece() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    let mut ask = |line: &str, piece: Option<&[u8]>| {
        let args = Vec::from_iter(line.split(' ').map(str::as_bytes).chain(piece));
        client.reply_to_args(&args, &mut node)
    };
    for (key, capacity, pieces_count) in [("grown", 10, 6), ("large", 1_000_000, 3)] {
        ask(&format!("BF.INSERT {key} CAPACITY {capacity} ITEMS{}", items("in", 3_000)), None);
        let mut iterators = vec![0];
        loop {
            let reply = ask(&format!("BF.SCANDUMP {key} {}", iterators[iterators.len() - 1]), None);
            let parts = Vec::from_iter(reply[..reply.len() - 2].splitn(4, |byte| *byte == b'\n'));
            let next: u64 = str::from_utf8(&parts[1][1..]).unwrap().trim_end().parse().unwrap();
            if next == 0 {
                break;
            }
            assert_eq!(ask(&format!("BF.LOADCHUNK {key}-copy {next}"), Some(parts[3])), b"+OK\r\n");
            iterators.push(next);
        }
        assert_eq!(iterators.len() - 1, pieces_count, "{iterators:?}");
        for command in ["BF.INFO", "GET"] {
            let original = ask(&format!("{command} {key}"), None);
            assert!(original == ask(&format!("{command} {key}-copy"), None));
        }
    }
    assert!(ask("BF.LOADCHUNK new 1 header-of-redis", None).ends_with(b"of Redis differ\r\n"));
}

#[test]
fn an_item_writes_one_cell_however_large_the_filter_is() {
    let (mut client, mut node) = (Client::new(), Lone::start(NOW));
    client.view.has_one_primary = true;
    client.execute("BF.RESERVE f 0.001 10000000", &mut node);
    let [of_set, of_filter] = ["SADD set", "BF.MADD f"].map(|command| {
        node.take_effort();
        client.execute(&format!("{command}{}", items("item", 500)), &mut node);
        node.take_effort().rows_count
    });
    assert!(of_filter <= 3 * of_set, "{of_filter} rows, and {of_set} for SADD");
}

#[test]
fn a_filter_of_release_0_2_keeps_its_items_and_takes_more() {
    let mut say = session();
    // What 0.2 has set for `BF.INSERT f CAPACITY 5000 ITEMS old`.
    let bits = "1 6 9 12 13 17 20 21 22 23 25 28 29 30 31 33 36 37 39 42 50 51 55 60 62 83 86 \
        87 88 92 110 127 504 68465 70015 96791 106279 108347 111959 117471 117817";
    bits.split(' ').for_each(|bit| drop(say(&format!("SETBIT f {bit} 1"))));
    assert_eq!(say("BF.MEXISTS f old new"), "*2 :1 :0");
    assert!(!say(&format!("BF.MADD f{}", items("in", 7_000))).contains("ERR"));
    assert!(!say(&format!("BF.MEXISTS f old{}", items("in", 7_000))).contains(":0"));
    assert_eq!(say("BF.INFO f FILTERS"), "*1 :2");
}

#[test]
fn a_filter_too_large_for_blocks_is_scattered() {
    let mut say = session();
    assert_eq!(say("BF.INSERT f CAPACITY 165000000 ITEMS a a"), "*2 :1 :0");
    assert_eq!(say("BF.MEXISTS f a b"), "*2 :1 :0");
}
