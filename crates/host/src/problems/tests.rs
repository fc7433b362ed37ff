//! From facts to the list that an operator reads.

use api::Level;
use causality::{Instant, Millis};
use node::ClockAgreement;

use super::list::{List, Word};
use super::symptoms::{self, Facts, Need, Peer, Reach, UsualNeed};

const DATE: u64 = 1_700_000_000_000;

/// Node `me` of six, of which the first three are in dc1.
fn facts(me: u32, reach: impl Fn(u32) -> Reach) -> Facts {
    let datacenter = |id| if id <= 3 { "dc1" } else { "dc2" }.to_owned();
    let peer = |id| {
        let reach = reach(id);
        Peer {
            id,
            datacenter: datacenter(id),
            is_joining: false,
            reach,
            refusal: None,
            behind: (0, 0),
            has_dropped: false,
            stalled_ms: None,
        }
    };
    let peers = (1..=6).filter(|id| *id != me).map(peer).collect();
    Facts { me, datacenter: datacenter(me), peers, shard_count: 64, ..Facts::default() }
}

fn well(me: u32) -> Facts {
    facts(me, |_| Reach::Linked)
}

fn silent(me: u32, nodes: &[u32]) -> Facts {
    let reach = |id| if nodes.contains(&id) { Reach::Silent } else { Reach::Linked };
    Facts { under_replicated_count: 64, ..facts(me, reach) }
}

fn at(ms: u64) -> (Instant, Millis) {
    (Instant(ms), Millis(DATE + ms))
}

fn list(facts: &Facts, ms: u64) -> List {
    let mut list = List::default();
    list.observe(symptoms::of(facts), at(ms));
    list
}

fn word(node: u32, list: &List, ms: u64) -> Word {
    Word { node, now_ms: DATE + ms, problems: list.own().to_vec(), ..Word::default() }
}

fn lines(list: &List) -> Vec<String> {
    let problems = list.diagnosis(1, 6).problems;
    problems.iter().map(|problem| format!("{}: {}", problem.kind, problem.what)).collect()
}

/// What is listed once the facts have held for a long time.
#[track_caller]
fn check(facts: &Facts, expected: &[&str]) {
    let mut list = list(facts, 0);
    list.observe(symptoms::of(facts), at(600_000));
    assert_eq!(lines(&list), expected);
}

#[test]
fn lost_nodes_are_named_after_what_they_cost_clients() {
    check(&well(1), &[]);
    let usual = |level, keyspaces: &[&str], unavailable_count| UsualNeed {
        need: Need::Level(level),
        is_for_reads: level != Level::All,
        is_for_writes: true,
        keyspaces: keyspaces.iter().map(ToString::to_string).collect(),
        unavailable_count,
    };
    let needs = vec![usual(Level::LocalQuorum, &[], 64), usual(Level::All, &["db3"], 20)];
    check(
        &Facts { needs, ..silent(1, &[2, 3]) },
        &[
            "keys-unavailable: 20 of 64 shards of db3 cannot be written at level all in dc1",
            "keys-unavailable: No key can be read or written at level local_quorum in dc1",
            "node-down: Node 2 in dc1 does not answer",
            "node-down: Node 3 in dc1 does not answer",
            "copies-missing: All 64 shards have fewer reachable replicas than they should",
        ],
    );
    check(
        &silent(1, &[4, 5, 6]),
        &[
            "datacenter-down: dc2 does not answer dc1: it is down, or cut off",
            "copies-missing: All 64 shards have fewer reachable replicas than they should",
        ],
    );
    let needs = vec![usual(Level::Two, &[], 9)];
    let cut = facts(1, |id| if id == 2 { Reach::Relayed } else { Reach::Linked });
    check(
        &Facts { under_replicated_count: 64, leaderless_count: 64, needs, ..cut },
        &[
            "keys-unavailable: 9 of 64 shards cannot be read or written at level two at node 1",
            "link-down: Nodes 1 and 2 have no link to each other",
        ],
    );
}

#[test]
fn each_threshold_has_two_sides() {
    let day = 86_400_000;
    let harmless = Facts {
        disk_lasts_ms: Some(day),
        backup_age_ms: Some(300_000),
        feed_lag_ms: Some(60_000),
        certificate_left_ms: Some(14 * day),
        change: Some(("Adding node 7".into(), 59_000)),
        clock: Some(ClockAgreement::Unknown),
        waiting_count: 10_000,
        refused: (5, 100),
        conflicts: (1, 100),
        stale_reads: (10, 100),
        ..well(1)
    };
    check(&harmless, &[]);
    let harmful = Facts {
        disk_lasts_ms: Some(day - 1),
        backup_age_ms: Some(300_001),
        feed_lag_ms: Some(120_000),
        backup_losses: Some("the object log/7 is missing".into()),
        certificate_left_ms: Some(13 * day),
        change: Some(("Adding node 7".into(), 60_000)),
        clock: Some(ClockAgreement::Wrong { ahead_ms: -3_000 }),
        waiting_count: 10_001,
        refused: (6, 100),
        conflicts: (2, 100),
        stale_reads: (11, 100),
        ..well(1)
    };
    check(
        &harmful,
        &[
            "requests-refused: Node 1 refuses 6 % of its requests",
            "change-stalled: Adding node 7 has stalled",
            "calls-piling: 10001 commands on node 1 are waiting for replicas",
            "disk-filling: The disk of node 1 will be nearly full in 23 h",
            "backup-damaged: In the archive, the object log/7 is missing",
            "backup-late: The latest restore point is 5 min old",
            "feed-late: The change feed is 2 min behind",
            "certificate-ending: The certificate of node 1 expires in 13 days",
            "clock-wrong: The clock of node 1 is 3 s behind most others",
            "conflicts: 2 % of the writes on node 1 conflict with another",
            "stale-reads: 11 % of the sampled reads on node 1 are stale",
        ],
    );
}

#[test]
fn an_election_is_no_problem_and_one_that_lasts_is_dated_from_its_start() {
    let electing = Facts { leaderless_count: 64, ..well(1) };
    let mut list = list(&electing, 0);
    for (ms, facts) in [(4_000, &electing), (4_500, &well(1)), (5_000, &electing)] {
        list.observe(symptoms::of(facts), at(ms));
        assert_eq!(list.diagnosis(1, 6).health, "healthy");
    }
    list.observe(symptoms::of(&electing), at(10_000));
    let diagnosis = list.diagnosis(1, 6);
    assert_eq!(diagnosis.headline, "All 64 shards have no primary in dc1");
    assert_eq!((&*diagnosis.health, diagnosis.problems[0].since_ms), ("critical", DATE + 5_000));
}

#[test]
fn nodes_that_reach_each_other_make_the_same_list() {
    let mut first = list(&silent(1, &[6]), 1_000);
    let mut second = list(&Facts { disk_low: Some(5 << 20), ..silent(2, &[6]) }, 0);
    first.hear(word(2, &second, 1_000), at(1_000));
    second.hear(word(1, &first, 1_000), at(1_000));
    let problems = first.diagnosis(1, 6).problems;
    assert_eq!(problems, second.diagnosis(2, 6).problems);
    assert_eq!(problems[0].what, "The disk of node 2 is nearly full: 5 MiB are free");
    assert!(problems.iter().all(|problem| problem.since_ms == DATE));
    assert_eq!(first.changes(&problems).map(|part| part.len()), [3, 0]);
    assert_eq!(first.changes(&problems[1..]).map(|part| part.len()), [0, 1]);

    // This node reaches node 6, whatever the other says; and that word does not last.
    first.observe(symptoms::of(&well(1)), at(2_000));
    assert_eq!(lines(&first).len(), 1);
    first.forget(Instant(5_000), 0, |_| true);
    assert_eq!(first.diagnosis(1, 6).headline, "All 6 nodes are up, and serve every key");
}

#[test]
fn a_wrong_clock_and_a_later_release_do_not_confuse_the_list() {
    let mut told = word(2, &list(&Facts { damaged_count: 1, ..well(2) }, 3_600_000), 3_610_000);
    told.problems[0].kind = "something-new".into();
    let mut list = list(&Facts { damaged_count: 2, ..well(1) }, 20_000);
    list.hear(told, at(20_000));
    let problems = list.diagnosis(1, 6).problems;
    assert_eq!((&*problems[1].kind, problems[1].since_ms), ("something-new", DATE + 10_000));
}

#[test]
fn severities_follow_what_clients_feel() {
    let health = |facts: Facts| list(&facts, 0).diagnosis(1, 6).health;
    assert_eq!(health(Facts { clients_max: Some(10), ..well(1) }), "critical");
    assert_eq!(health(Facts { certificate_left_ms: Some(0), ..well(1) }), "critical");
    assert_eq!(health(Facts { is_left_alone: true, ..Facts::default() }), "warning");
    let mut growing = silent(1, &[4, 5, 6]);
    growing.peers.iter_mut().for_each(|peer| peer.is_joining = peer.id > 3);
    assert_eq!(health(growing), "warning");
    let flushing = Facts { busy_ms: Some(6_000), busy_command: Some("FLUSHALL".into()), ..well(1) };
    check(&flushing, &["command-busy: FLUSHALL in dc1 has run for 6 s"]);
}

#[test]
fn a_lost_rack_is_one_problem() {
    let peer = |id| Peer {
        id,
        datacenter: "dc1".into(),
        is_joining: false,
        reach: if id > 30 { Reach::Silent } else { Reach::Linked },
        refusal: None,
        behind: (0, 0),
        has_dropped: false,
        stalled_ms: None,
    };
    let facts = Facts { peers: (2..=50).map(peer).collect(), ..well(1) };
    check(&facts, &["node-down: 20 nodes in dc1 do not answer"]);
    assert!(list(&facts, 0).own()[0].nodes.iter().copied().eq(31..=50));
}
