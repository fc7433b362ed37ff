//! Streams on real nodes: readers through a cut between datacenters, and a long trim.

use kit::{TIMEOUT, until};
use resp::Reply;

use crate::races::{ask, cut_datacenters, sides};
use crate::start;
use crate::tools::say;

#[test]
fn readers_and_groups_miss_no_entry_that_comes_late_with_a_lower_id() {
    let up = start::up(&["--nodes", "4", "--dcs", "2"]);
    let [mut left, mut right] = sides(&up).map(|nodes| up.client(nodes[1]));
    assert_eq!(ask(&mut left, "XGROUP CREATE s g 0 MKSTREAM"), "OK");
    assert_eq!(ask(&mut left, "XADD s 1 at first"), "1-0");
    assert_eq!(ask(&mut left, "XREAD BLOCK 0 STREAMS s 0"), "s 1-0 at first");
    cut_datacenters(&up);
    assert_eq!(ask(&mut left, "XADD s 3 at left"), "3-0");
    assert_eq!(ask(&mut right, "XADD s 2 at right"), "2-0");
    assert_eq!(ask(&mut left, "XREAD STREAMS s 0"), "s 1-0 at first");
    for held_back in ["XREAD STREAMS s 1", "XREAD BLOCK 50 STREAMS s 1"] {
        let reply = ask(&mut left, held_back);
        assert!(reply.contains("TRYAGAIN entries are held back until datacenter dc2"), "{reply}");
    }
    let consume = "XREADGROUP GROUP g ann BLOCK 0 STREAMS s >";
    assert_eq!(ask(&mut left, consume), "s 1-0 at first 3-0 at left");
    assert_eq!(ask(&mut right, "STARLING STREAMS fast"), "OK");
    assert_eq!(ask(&mut right, "XREAD STREAMS s 1"), "s 2-0 at right");
    up.order(&["heal"]);
    assert_eq!(ask(&mut left, "XREAD BLOCK 0 STREAMS s 1"), "s 2-0 at right 3-0 at left");
    assert_eq!(ask(&mut left, consume), "s 2-0 at right");
}

#[test]
fn the_rows_of_a_long_trim_are_reclaimed_at_every_owner() {
    let cluster = start::cluster();
    let mut client = cluster.client(2);
    let fill = "for i = 1, 500 do redis.call('XADD', 's', ARGV[1] + i, 'n', i) end";
    for first in (0..5_000).step_by(500) {
        assert_eq!(client.call(&["EVAL", fill, "0", &first.to_string()]).unwrap(), Reply::Null);
    }
    assert_eq!(ask(&mut client, "XTRIM s MAXLEN 1"), "4999");
    until("no owner stores them", TIMEOUT, || {
        assert_eq!(ask(&mut client, "XLEN s"), "1");
        assert_eq!(ask(&mut client, "XRANGE s - +"), "5000-0 n 500");
        let trace = ask(&mut client, "STARLING TRACE s");
        (trace.matches("\"entry ").count() == 1 && !trace.contains("trimmed")).then_some(())
    });
}

#[test]
fn a_read_with_claim_waits_for_an_entry_to_be_idle_or_released() {
    let cluster = start::cluster();
    let [first, second] = &mut [2, 3].map(|node| cluster.client(node));
    for line in ["XADD s 1 a 1", "XGROUP CREATE s g 0", "XREADGROUP GROUP g one STREAMS s >"] {
        say(first, line);
    }
    let claimed = say(second, "XREADGROUP GROUP g two BLOCK 0 CLAIM 300 STREAMS s >");
    let idle_ms = claimed.strip_circumfix("s 1-0 a 1 ", " 1");
    assert!(idle_ms.unwrap().parse::<u64>().unwrap() >= 300, "{claimed}");
    for line in ["XNACK s g FAIL IDS 1 1", "XADD s 2 a 2", "XADD s 3 a 3"] {
        say(second, line);
    }
    let both = say(first, "XREADGROUP GROUP g one COUNT 2 CLAIM 600000 STREAMS s >");
    assert!(both.starts_with("s 1-0 a 1 ") && both.ends_with(" 2 2-0 a 2 0 0"), "{both}");
    assert_eq!(say(second, "XPENDING s g"), "2 1-0 2-0 one 2");
}
