//! A large range is removed by one clear, which must have the effect of the single removals.

use fastrand::Rng;
use node::CoordinationConfig;

use crate::client::{Client, NOW};
use crate::lone::Lone;

const SCORES: [&str; 7] = ["-inf", "-1", "-0", "0", "1", "2", "inf"];

/// A node on which eight times so many removals become a clear.
fn node_with(bulk_clear_min: u64) -> Lone {
    let mut node =
        Lone::with_limits(NOW, CoordinationConfig { bulk_clear_min, ..Default::default() });
    node.offer_ranks();
    node
}

fn random_command(rng: &mut Rng) -> String {
    let [start, stop] = [rng.i8(-70..70), rng.i8(-70..70)];
    let [min, max] = [(); 2].map(|()| {
        let score = SCORES[rng.usize(..SCORES.len())];
        format!("{}{score}", if rng.bool() { "(" } else { "" })
    });
    match rng.u8(..120) {
        0 => format!("ZREMRANGEBYRANK z {start} {stop}"),
        1 => format!("ZREMRANGEBYSCORE z {min} {max}"),
        2 => format!("LTRIM l {start} {stop}"),
        3 => "EXPIRE z 100".into(),
        4 => "EXPIRE l 100".into(),
        5..40 => format!("RPUSH l {start} {stop}"),
        40..80 => format!("ZINCRBY z {} {start}", rng.i8(-1..2)),
        _ => format!("ZADD z {} {start}", min.trim_start_matches('(')),
    }
}

#[test]
fn a_clear_removes_the_same_elements_as_single_removals() {
    let mut nodes = [1, 1_024].map(node_with);
    let mut client = Client::new();
    let rng = &mut Rng::with_seed(1);
    for _ in 0..10_000 {
        let command = random_command(rng);
        let all =
            [&command, "ZRANGE z 0 -1 WITHSCORES", "LRANGE l 0 -1", "TTL z", "TTL l", "DBSIZE"];
        let is_removal = command.starts_with("ZREM") || command.starts_with("LTRIM");
        for line in if is_removal { &all[..] } else { &all[..1] } {
            let [cleared, removed] =
                nodes.each_mut().map(|node| client.reply_to(line, node).escape_ascii().to_string());
            assert_eq!(cleared, removed, "{line} after {command}");
        }
    }
}

/// The log is long while a datacenter is away.
#[test]
fn trimming_a_leaderboard_costs_the_same_after_many_increments() {
    for kept_count in [5, 30] {
        let [young, old] = [2, 40].map(|rounds_count| {
            let mut node = node_with(1);
            let mut client = Client::new();
            for member in (0..50).cycle().take(50 * rounds_count) {
                client.reply_to(&format!("ZINCRBY z 1 {member}"), &mut node);
            }
            node.take_effort();
            client.reply_to(&format!("ZREMRANGEBYRANK z {kept_count} -1"), &mut node);
            node.take_effort().rows_count
        });
        assert_eq!(young, old, "rows and log entries, to keep {kept_count}");
    }
}
