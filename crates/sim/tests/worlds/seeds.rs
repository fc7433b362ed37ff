//! Regression seeds, and a range of seeds for every profile.
//!
//! `STARLING_SEEDS=20000 cargo test --release -p starling-sim` runs more seeds.
//! A failure prints a command
//! to replay it; add `STARLING_TRACE=1` for every event. `STARLING_FIRST_SEED` sets the first seed
//! (default 0).

use api::Consistency;
use causality::{ContextKey, NodeId};
use node::{Config, CoordinationConfig, MemberConfig};
use sim::{Change, Plan, Profile, Report, Setup, Violation, replay, run_plan, shrink};

/// How many seeds of each profile are run twice, to check that the runs are the same.
const REPEATED_SEEDS: u64 = 5;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

fn profile(name: &str) -> Profile {
    Profile::named(name).unwrap_or_else(|| panic!("no profile `{name}`"))
}

/// Shrinks a failure, prints it and panics.
fn fail(name: &str, failed: &Plan, found: &Violation) -> ! {
    let (plan, violation) = shrink(failed, found, 300);
    println!("shrunk to {} commands and {} faults:", plan.ask_count(), plan.fault_count());
    let mut lines = Vec::new();
    let outcome = replay(&plan, |line| lines.push(line.to_owned()));
    println!("{violation}");
    assert_eq!(outcome.err(), Some(violation), "a smaller plan fails as it did before");
    let skipped = if number("STARLING_TRACE").is_some() { 0 } else { lines.len().max(60) - 60 };
    lines.iter().skip(skipped).for_each(|line| println!("{line}"));
    let replay = format!("STARLING_PROFILE={name} STARLING_SEED={}", failed.seed);
    panic!("{found}\n  replay: {replay} cargo test -p starling-sim seed -- --nocapture");
}

fn pass(name: &str, seed: u64) -> Report {
    pass_plan(name, &Plan::draw(seed, profile(name).setup(seed)))
}

fn pass_plan(name: &str, plan: &Plan) -> Report {
    run_plan(plan).unwrap_or_else(|violation| fail(name, plan, &violation))
}

fn check(name: &str, count: u64, promised_percent: usize) {
    check_first(name, number("STARLING_SEEDS").unwrap_or(count), promised_percent);
}

/// Runs the first seeds of a profile; returns the changes of members in them.
fn check_first(name: &str, count: u64, promised_percent: usize) -> Vec<Change> {
    let mut changes = Vec::new();
    let (mut promised, mut attempted, mut slowest_ms, mut events) = (0, 0, 0, 0);
    let (mut ordered, mut open, mut excused) = (0, 0, 0);
    let first = number("STARLING_FIRST_SEED").unwrap_or(0);
    for seed in first..first + count {
        let report = pass(name, seed);
        if seed < first + REPEATED_SEEDS {
            assert_eq!(pass(name, seed), report, "seed {seed} gives another run the second time");
        }
        promised += report.promised_count;
        attempted += report.attempted_count;
        ordered += report.ordered_count;
        open += report.open_count;
        excused += report.excused_count;
        events += report.event_count;
        slowest_ms = report.converged_after_ms.max(slowest_ms);
        changes.extend(report.changes);
    }
    println!(
        "{name}: {count} seeds, {events} events, {promised} of {attempted} commands \
         acknowledged, converged within {slowest_ms} ms; {ordered} calls ordered, {open} open, \
         {excused} excused"
    );
    let is_searched = ["applications", "ordeal", "failover"].contains(&name);
    assert!(!is_searched || 3 * ordered > excused, "less than a quarter was searched");
    assert!(promised * 100 >= attempted * promised_percent, "too few commands were acknowledged");
    changes
}

#[test]
fn seed_from_the_environment() {
    let (Some(seed), Ok(name)) = (number("STARLING_SEED"), std::env::var("STARLING_PROFILE"))
    else {
        return;
    };
    let draw = if number("STARLING_VARIANT").is_some() { Profile::variant } else { Profile::setup };
    let plan = Plan::draw(seed, draw(&profile(&name), seed));
    println!("{:#?}", pass_plan(&name, &plan));
    if number("STARLING_TRACE").is_some() {
        replay(&plan, |line| println!("{line}")).expect("it has just passed");
    }
}

#[test]
fn mixed() {
    check("mixed", 60, 40);
}

#[test]
fn sessions() {
    check("sessions", 20, 40);
}

#[test]
fn an_orphan_that_is_renewed_in_the_same_batch_is_removed() {
    for seed in [7_700_059, 7_700_532, 7_700_830, 7_701_116] {
        pass_plan("sessions", &Plan::draw(seed, profile("sessions").variant(seed)));
    }
}

/// A withdrawn write came back, after a restart and by a snapshot, and the ledger missed it.
#[test]
fn a_withdrawn_write_comes_back() {
    for seed in [1, 61_000_002] {
        pass("sessions", seed);
    }
}

#[test]
fn a_read_may_have_seen_a_write_that_is_withdrawn() {
    pass("small", 121);
}

#[test]
fn the_search_ends_with_many_late_values_beside_a_whole_write() {
    pass("failover", 112);
}

#[test]
fn stock() {
    check("stock", 12, 40);
}

#[test]
fn sellout() {
    check("sellout", 6, 40);
}

#[test]
fn applications() {
    check("applications", 40, 40);
}

#[test]
fn ordeal() {
    check("ordeal", 12, 40);
}

#[test]
fn failover() {
    check("failover", 8, 40);
}

#[test]
fn connections() {
    check("connections", 24, 80);
}

/// A node woke from a pause, and answered an `RPUSH` with the length of its stale list.
#[test]
fn a_push_waits_for_a_primary() {
    for seed in [95, 122] {
        pass("failover", seed);
    }
}

#[test]
fn large() {
    check("large", 10, 20);
}

#[test]
fn backups() {
    check("backups", 24, 30);
}

#[test]
fn deposed() {
    check("deposed", 4, 30);
}

#[test]
fn watched() {
    check("watched", 4, 30);
}

/// A follower had it, and its primary never learned that.
#[test]
fn a_withdrawn_write_is_archived_from_when_it_comes_back() {
    pass_plan("deposed", &Plan::draw(226, profile("deposed").variant(226)));
}

#[test]
fn slow_links_do_not_move_the_dates_of_an_archive() {
    pass("backups", 5_226);
}

#[test]
fn an_archive_stays_doubtful_while_a_shard_can_have_no_primary() {
    pass("backups", 5_381);
}

#[test]
fn no_key_expires_in_the_feed_because_the_calendar_goes_back() {
    pass("backups", 30_329);
}

#[test]
fn doubts_of_a_time_that_was_ahead_end_when_it_goes_back() {
    for seed in [1_278, 30_363] {
        pass("backups", seed);
    }
}

#[test]
fn a_reader_begins_again_when_retention_has_left_no_feed() {
    pass("backups", 1_027);
}

/// The empty removal that a withdrawal leaves had the time of the write before it.
#[test]
fn a_restore_has_nothing_of_a_later_withdrawal() {
    pass("backups", 10);
}

#[test]
fn editors() {
    check("editors", 20, 40);
}

#[test]
fn narrow() {
    check("narrow", 20, 40);
}

#[test]
fn small() {
    check("small", 60, 40);
}

#[test]
fn true_clocks() {
    check("true_clocks", 60, 40);
}

/// These runs take several times as long as others.
#[test]
fn members() {
    let count = number("STARLING_SEEDS").map_or(20, |count| count / 10);
    check_first("members", count, 40);
}

#[test]
fn churn() {
    let count = number("STARLING_SEEDS").map_or(18, |count| count / 10);
    let changes = check_first("churn", count, 51);
    let made = |kind| changes.iter().filter(|change| **change == kind).count();
    let lost = made(Change::Remove) + made(Change::Replace);
    let has_all = made(Change::Join) > 5 && made(Change::Leave) > 5 && lost > 1;
    let has_all = has_all && made(Change::Reshard) > 5;
    assert!(has_all || count < 18, "too few changes: {changes:?}");
}

/// Applications use keys of any slots together.
#[test]
fn further_nodes_keep_atomicity_across_slots() {
    let mut changes = Vec::new();
    for seed in 0..number("STARLING_SEEDS").map_or(3, |count| count / 10) {
        let drawn = profile("failover").variant(seed).shipped();
        let plan = Plan::draw(seed, Setup { faults: vec!["members"], ..drawn });
        changes.extend(pass_plan("failover", &plan).changes);
    }
    assert!(changes.contains(&Change::Join), "{changes:?}");
}

#[test]
fn wilder() {
    let count = number("STARLING_SEEDS").map_or(20, |count| count / 10);
    check_first("wilder", count, 20);
}

#[test]
fn echoes() {
    check("echoes", 40, 40);
}

#[test]
fn homes() {
    check("homes", 12, 40);
}

#[test]
fn linearizable() {
    check("linearizable", 12, 40);
}

#[test]
fn truncated() {
    check("truncated", 40, 40);
}

#[test]
fn behind() {
    check("behind", 40, 40);
}

#[test]
fn clocks() {
    check("clocks", 40, 40);
}

#[test]
fn ordered() {
    check("ordered", 40, 40);
}

#[test]
fn calm() {
    check("calm", 20, 95);
}

#[test]
fn three_seeds_of_four_run_the_configuration_that_ships() {
    let member = MemberConfig { id: NodeId(1), datacenter: "d".into(), rack: "r".into() };
    let usual = Config::new(&member, ContextKey::new([1; 16]));
    let consistency = Consistency::default();
    let is_shipped = |setup: &Setup| {
        let ops_given_max = setup.coordination.ops_given_max;
        (setup.shards, setup.replication) == (usual.shard_count, usual.replication)
            && setup.request_timeout_ms == usual.request_timeout_ms
            && setup.exchange_interval_ms == usual.exchange_interval_ms
            && setup.gossip_interval_ms == usual.gossip.interval_ms
            && setup.coordination == CoordinationConfig { ops_given_max, ..usual.coordination }
            && setup.flush == storage::Options::default().flush
            && setup.order == consistency.order
            && (setup.has_churn || setup.levels.contains(&(consistency.read, consistency.write)))
    };
    assert!(is_shipped(&Setup::default()));
    for profile in Profile::ALL {
        let count = (0..400).filter(|seed| is_shipped(&profile.setup(*seed))).count();
        assert!((300..400).contains(&count), "{}: {count} of 400", profile.name);
    }
}

#[test]
fn different_seeds_give_different_runs() {
    assert_ne!(pass("small", 1).trace_hash, pass("small", 2).trace_hash);
}

#[test]
fn tracing_does_not_change_a_run() {
    let plan = Plan::draw(3, profile("small").setup(3));
    let mut lines = 0;
    let traced = replay(&plan, |_| lines += 1);
    assert_eq!(traced, run_plan(&plan));
    assert!(lines > 100);
}

/// Seeds that once failed with a variant of the configuration; `STARLING_VARIANT=1` replays them.
#[test]
fn named_seeds() {
    let named = [
        // Clocks were more than a second apart. Snapshots from the node ahead were always refused,
        // because its expiry horizon was in the receiver's future.
        ("narrow", 270),
        // A store was restored twice: skipped segment numbers were treated as missing segments.
        ("true_clocks", 1),
        // Two replicas that synced snapshots from each other: neither sent cells while it waited.
        ("narrow", 1119),
        // A quorum read during a snapshot sync: the other owners' data was refused, but the read
        // succeeded.
        ("narrow", 67),
        // Exchanges ran every three seconds, but the pair of owners chosen across datacenters
        // rotated every second, so two thirds of the pairs never ran one.
        ("narrow", 870),
        // The first seeds to combine batches, limits and fallback nodes.
        ("mixed", 33),
        ("mixed", 64),
        ("mixed", 147),
        ("mixed", 161),
        // A reply to a request from before a restart was matched to a new request: both processes
        // numbered requests from one.
        ("mixed", 6191),
        // After a restore, fallback replicas reused dots.
        ("mixed", 6290),
        // A hint expired because an owner had its operation, and that owner had lost its disk.
        ("mixed", 4485),
        // A hint expired because an owner had its operation and seemed to be up. That owner was
        // dead, and came back without the operation.
        ("mixed", 8_461_888),
        // A removal reached too few owners, found nothing, and was not marked as sloppy.
        ("mixed", 14_334),
        // An incomplete owner stored an operation as a hint for itself, and never applied it.
        ("mixed", 16_538),
        // Snapshot sync: a duplicate reply for one range was matched to the next, which then looked
        // empty and was deleted.
        ("mixed", 40_663),
        // A restored old copy had an operation that no peer had when its minter was retired: no
        // peer accepted it, and it was kept for ever.
        ("small", 1606),
        // Two relays reordered two writes of a session: the later one became a sibling of a version
        // that the earlier one had superseded.
        ("mixed", 42_350),
        ("mixed", 44_264),
        // An owner reported its clock and was restored from an old copy: a peer fetching from it
        // waited for ever for lost operations.
        ("mixed", 45_340),
        // Checker bug: an owner with a corrupt byte had a complete clock and counted as settled,
        // but was then wiped to bootstrap again.
        ("mixed", 40_878),
        ("mixed", 41_589),
        // Fallback nodes accepted calls beyond their limit.
        ("mixed", 200_422),
        ("mixed", 208_444),
        // An actor was retired while fallback nodes held its writes: every owner gave them new
        // dots, which an earlier removal did not cover.
        ("mixed", 204_518),
        // Checker bug: a fallback node with a full disk stored the first and third version, but not
        // the second. Such a read is marked as a fallback node's.
        ("mixed", 207_458),
        // Hints for an owner that had been busy were retried only once a minute, and two attempts
        // were lost.
        ("mixed", 201_787),
        ("mixed", 303_689),
        // A bootstrapping node forwarded calls without its sessions' earlier writes.
        ("mixed", 408_149),
        // The same, after a fallback node had answered.
        ("mixed", 466_786),
        // The only owner of a shard waited for data that no other node could have.
        ("mixed", 407_965),
        // A read at ALL: three owners had removed a set member and matched the coordinator, which
        // then fetched the member from the other two and returned it.
        ("mixed", 446_669),
        // Sealing rounds restarted faster than exchanges ran, and blocked incoming operations.
        ("mixed", 465_950),
        // A primary with a full disk passed a home's answer on without its causes.
        ("homes", 170),
        // A new home read all shards again whenever the read of one was lost.
        ("homes", 700_262),
        // A cluster was sharded while a unit was on its way that named a cause in another shard.
        ("ordered", 700_845),
        // A failed start truncated a damaged last log record. The next start saw no damage and
        // reused dots.
        ("true_clocks", 453),
        // An owner that had detected lost rows was reported only as fetching.
        ("mixed", 425_585),
        // Checker bug: calls forwarded during a bootstrap counted as local.
        ("mixed", 400_604),
        // A removal that read at TWO and wrote at LOCAL_QUORUM read from a remote owner, and missed
        // a write of the local quorum.
        ("behind", 501_572),
        // Checker bug: it expected local writes to survive a restore of the datacenter's only
        // owner.
        ("mixed", 50_004_936),
        // Checker bug: a snapshot sync was aborted when its source died, and reads forwarded
        // meanwhile had seen newer data.
        ("behind", 603_704),
        // A quorum read refused fetched operations whose actor was being retired, and answered
        // without them.
        ("mixed", 60_008_210),
        // A member died while another was leaving: no replacement could join, and the leaving
        // member waited for the dead one.
        ("members", 0),
        // A leaving node held operations that the owners refused, having retired their minter: it
        // kept the shard for ever.
        ("members", 274),
        // An owner's snapshot sync fetched only the ranges that differed. That missed the source's
        // gone dots: their versions could arrive later, and stay.
        ("mixed", 936_714),
        // Checker bug: it allowed for clock drift only until the last fault, but read later.
        ("mixed", 1_402_016),
        // A hint delivered a write before its predecessor, making it a sibling of a superseded
        // version.
        ("mixed", 1_406_750),
        // One lost message made a snapshot sync discard all its progress, so it never finished.
        ("mixed", 1_453_312),
        // The only owner was restored from a backup that named a fallback node, which had been
        // retired since.
        ("mixed", 1_443_309),
        // Checker bug: a forwarded call counted as local.
        ("mixed", 1_465_943),
        // A node dropped a shard, and its ledger waited for ever for acknowledgements.
        ("members", 12),
        // A restore on a full disk: a segment that was never started, numbered after the lost log,
        // made earlier segments look missing.
        ("narrow", 3304),
        // Checker bug: it did not know that a founder that crashed before its first checkpoint
        // bootstraps and forwards calls.
        ("narrow", 252),
        ("mixed", 872),
        // A wiped founder treated itself as new, and served reads before contacting its peers.
        ("mixed", 443_374),
        ("mixed", 531_068),
        // A node restarted after dropping a shard and acted as its owner again, with no data.
        ("members", 1670),
        // Awaited data was lost with a joining member; other nodes were admitted by members that
        // were lost at once. The simulated operator waited too long.
        ("members", 1275),
        ("members", 1310),
        // A node dropped a shard that its new owner had already handed on, and the checker looked
        // only at that owner. Another node was admitted by a member that crashed while replying.
        ("members", 5090),
        ("members", 5198),
        // An incomplete owner acted as its own fallback node, under an actor that was not accepted.
        ("mixed", 551_186),
        ("mixed", 554_335),
        // A node was admitted by a member that crashed before informing any peer. After a timeout,
        // the node acted as a member.
        ("members", 50_784),
        ("members", 60_274),
        // A replacement node was lost before it finished joining, which left two members and so
        // only two copies.
        ("members", 1308),
        ("members", 51_308),
        // A shard was dropped according to the old view, in the turn that installed a new one.
        ("members", 60_407),
        // An owner sealed a removed node's actor without one of its writes. The next owner copied
        // that node's state, and the write returned from there.
        ("members", 60_889),
        // A node was down while a member joined, took its shards and left. It missed that it had
        // lost ownership in between.
        ("members", 202_470),
        // The only owner was cut off or paused while its shard moved: it served stale data while
        // others wrote without it.
        ("members", 200_158),
        ("members", 500_874),
        // A shard was dropped during verification, and the peer's reply found no replica.
        ("members", 915_191),
        // Both members were asked to leave at the same time, by different nodes, and did: no owner
        // was left, and no node could join.
        ("members", 921_837),
        // An owner got a write through a snapshot, so it had no log record of it. When sealing
        // excluded the write, the owner could not re-mint it, and no peer accepted it.
        ("members", 951_714),
        // Checker bug: after a member was lost, an old write acknowledged by one owner counted as
        // acknowledged by two.
        ("members", 956_035),
        // A node handing off a shard had operations from a snapshot that the owners did not accept.
        ("members", 733_000_433),
        // A write held at ANY for an owner was not redirected when the shard moved.
        ("wilder", 2),
        ("wilder", 733_000_084),
        ("wilder", 733_010_036),
        ("wilder", 733_010_086),
        // The members did not know of an admitted node and refused its links.
        ("wilder", 7),
        // A removed node got no gossip, considered the members dead, and never handed its data
        // over.
        ("wilder", 159),
        // A node that had just started applied a write before its predecessor.
        ("narrow", 242),
        // All nodes were restored from backups of different ages: a dot was reused.
        ("echoes", 306),
        // A snapshot was restored, then a backup with an operation unknown to all nodes: a dot was
        // reused.
        ("echoes", 960_001_441),
        ("mixed", 970_001_461),
        ("behind", 980_000_410),
        // Every disk that had some writes was lost, and their writer waited for owners to get them.
        ("mixed", 992_000_311),
        // A node was paused during startup, its wait for peers timed out, and it served with a
        // wrong date.
        ("clocks", 995_000_553),
        // Two wiped nodes with wrong dates agreed on the time before reaching the node that had it.
        ("clocks", 900_000_360),
        // A wrong date gave an incarnation number in the future, and the next two starts both took
        // the same number.
        ("clocks", 900_005_088),
        // A shard was dropped based on a report from an owner that had since been restored.
        ("wilder", 900_000_239),
        // Operations held for an owner were batched with those of a shard that it had lost: it
        // refused them all, for ever.
        ("wilder", 910_000_203),
        // Votes arrived after the candidate's timeout, so no primary was ever elected.
        ("applications", 1),
        ("applications", 30),
        // A node that did not serve every shard began a transaction.
        ("applications", 170),
        // A joining owner applied a write whose predecessor was lost, and was read before that
        // arrived.
        ("members", 1_225_000_215),
        // A node trusted a clock reading from before a reboot, fell behind, and returned an expired
        // key.
        ("mixed", 1_225_001_058),
        // The next fallback actor came from a counter on disk, which a restored backup rolled back.
        ("mixed", 1_225_202_926),
        // One refused or slow shard failed a whole batch of hints, at every retry.
        ("mixed", 1_225_400_108),
        // Checker bug: both owners of a shard lost their disks between two final reads, which were
        // then compared.
        ("mixed", 1_225_417_463),
        // A node woke from a pause, had heard from no majority, and ran an INCR without a primary.
        ("applications", 3_000_001_246),
        // Checker bug: it expected readers to catch up while the only link of a datacenter stalled
        // for up to two seconds again and again, so that no primary lasted.
        ("applications", 8_812_431),
        ("applications", 4_000_003_347),
        // Checker bug: a link stalled again and again, so that a node's own reads overlapped.
        ("mixed", 63_010_731),
        // Checker bug: a late count in one datacenter showed what the other had just drained.
        ("stock", 63_010_079),
    ];
    for (name, seed) in named {
        pass_plan(name, &Plan::draw(seed, profile(name).variant(seed)));
    }
}

/// Checker bug: it counted an owner that had died before logging an operation as holding its dot.
#[test]
fn a_dot_that_no_disk_holds_may_be_reused() {
    pass("small", 241);
}

/// A firewall rejected links to the primary. Its successor acknowledged a write within its lease,
/// and it answered a read with the old value.
#[test]
fn a_rejected_primary_answers_no_stale_read() {
    pass("connections", 47_000_008);
}

/// Checker bug: the search tried every subset of sixteen failed writes to one key, and gave up.
#[test]
fn many_failed_writes_to_one_key_are_searched() {
    pass("ordered", 66_010_087);
}

/// Pages of a few operations, each a round trip over a slow link that lost some, never caught up.
#[test]
fn a_backlog_is_fetched_in_pages_that_grow() {
    pass("sessions", 5);
}

/// Thirty days without one node, while the others restart: nothing is resurrected, nothing is lost.
#[test]
fn a_node_comes_back_after_thirty_days() {
    for seed in 0..number("STARLING_SEEDS").unwrap_or(4).div_ceil(20) {
        let plan = Plan::away(seed);
        match run_plan(&plan) {
            Ok(report) => assert!(report.promised_count * 3 > report.attempted_count),
            Err(violation) => fail("away", &plan, &violation),
        }
    }
}

/// Checker bug: a node that was full refused all final reads of a key within one stall of a link.
#[test]
fn a_final_read_waits_for_a_full_node() {
    pass("truncated", 72_100_263);
}

/// Checker bug: transfers had to add up although the operator had accepted the loss of rows.
#[test]
fn accepted_damage_may_tear_a_transfer() {
    pass("ordeal", 72_100_051);
}

/// Checker bug: with round trips longer than the timeout, reads of the settings always overlapped.
#[test]
fn calls_that_overlap_are_not_one_that_stays() {
    pass("mixed", 72_101_019);
}

/// `EVAL` ran in one shard, could not be stored in another, and got an error that denied the run.
#[test]
fn a_script_that_cannot_be_stored_gets_its_reply() {
    pass("linearizable", 72_100_336);
}

/// A crash between a snapshot's checkpoint and the end of its sync hid the suspended order.
#[test]
fn a_snapshot_suspends_the_order_before_its_checkpoint() {
    pass("echoes", 72_103_056);
}

/// A damaged replica was emptied, the checkpoint failed, and it came back empty but as if complete.
#[test]
fn an_emptied_replica_is_incomplete_after_a_crash() {
    pass("mixed", 72_102_979);
}

/// Checker bug: the same one of nine digests was lost in every rotation until the time was up.
#[test]
fn a_suspended_order_ends_when_digests_arrive() {
    pass("sessions", 72_300_143);
}

/// Checker bug: a cause was lost at every owner, and came back with a backup.
#[test]
fn a_lost_cause_may_come_back_after_its_effect() {
    pass("echoes", 72_300_633);
}

/// A node that had left, and still ran, made all members say that no key could be written.
#[test]
fn a_removed_node_raises_no_alarm_for_the_members() {
    pass("watched", 72_300_094);
}

/// Checker bug: the archiver had reached only followers, and these were away when it came back.
#[test]
fn an_archive_that_was_never_whole_may_begin_again() {
    pass("deposed", 72_300_109);
}

/// An `RPUSH` waited for the disk while links came back, and then ran without a primary.
#[test]
fn a_write_that_finds_a_majority_while_it_waits_goes_to_a_primary() {
    pass("ordeal", 72_300_107);
}

/// Checker bug: snapshots in hundreds of tiny pages ended five seconds before the time was up.
#[test]
fn slow_snapshots_between_datacenters_get_their_time() {
    pass("sessions", 72_301_987);
}

/// Checker bug: a withdrawn write was on a slow link while its minter was compared with all owners.
#[test]
fn a_withdrawn_write_may_come_back_after_it_is_forgotten() {
    pass("applications", 72_302_429);
}

/// A script counted as a write, so a fallback node ran it without its session's earlier writes.
#[test]
fn a_script_at_a_fallback_node_reads_its_sessions_writes() {
    pass("ordered", 72_500_387);
}

/// A second `DEL` removed the expiry that the first had left for another datacenter's increments.
#[test]
fn a_limiter_that_is_reset_twice_still_ends() {
    pass("sessions", 72_503_720);
}

/// Checker bug: it looked for a pair's name among the withdrawn writes, and not for its keys.
#[test]
fn a_withdrawn_write_to_a_pair_may_have_been_read() {
    pass("deposed", 72_500_477);
}

/// A renewal replaced one whose actor was frozen, and was taken for an operation minted again.
#[test]
fn a_renewal_that_overtakes_a_frozen_one_does_not_undo_a_logout() {
    pass("sessions", 72_601_736);
}
