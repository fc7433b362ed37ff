//! Seeds: named ones that once failed, and a run of fresh ones in every family of worlds.
//!
//! `STARLING_SEEDS=20000 cargo test --release -p sim` takes the large budget; what a failure prints
//! runs its seed again, and `STARLING_TRACE=1` beside it tells every event. `STARLING_FIRST_SEED`
//! begins elsewhere than at 0, for seeds not yet run.

use sim::{Failure, Plan, Profile, replay, run, run_plan, shrink};

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

fn profile(name: &str) -> Profile {
    Profile::named(name).unwrap_or_else(|| panic!("no profile `{name}`"))
}

/// Shows a failure as small as it gets, then fails.
fn fail(failure: &Failure) -> ! {
    let (plan, violation) = shrink(&failure.plan, &failure.violation, 300);
    println!("{} commands and {} faults are enough:", plan.ask_count(), plan.fault_count());
    let mut lines = Vec::new();
    let outcome = replay(&plan, |line| lines.push(line.to_owned()));
    println!("{violation}");
    assert_eq!(outcome.err(), Some(violation), "a smaller plan fails as it did before");
    let skipped = if number("STARLING_TRACE").is_some() { 0 } else { lines.len().max(60) - 60 };
    lines.iter().skip(skipped).for_each(|line| println!("{line}"));
    panic!("{failure}");
}

fn check(name: &str, count: u64, promised_percent: usize) {
    check_first(name, number("STARLING_SEEDS").unwrap_or(count), promised_percent);
}

fn check_first(name: &str, count: u64, promised_percent: usize) {
    let (mut promised, mut attempted, mut slowest_ms, mut events) = (0, 0, 0, 0);
    let first = number("STARLING_FIRST_SEED").unwrap_or(0);
    for seed in first..first + count {
        match run(seed, profile(name)) {
            Ok(report) => {
                promised += report.promised_count;
                attempted += report.attempted_count;
                events += report.event_count;
                slowest_ms = report.converged_after_ms.max(slowest_ms);
            }
            Err(failure) => fail(&failure),
        }
    }
    println!(
        "{name}: {count} seeds, {events} events, {promised} of {attempted} commands promised and \
         kept, equal within {slowest_ms} ms"
    );
    assert!(
        promised * 100 >= attempted * promised_percent,
        "a cluster that promises nothing keeps every promise"
    );
}

#[test]
fn seed_of_the_environment() {
    let (Some(seed), Ok(name)) = (number("STARLING_SEED"), std::env::var("STARLING_PROFILE"))
    else {
        return;
    };
    match run(seed, profile(&name)) {
        Ok(_) if number("STARLING_TRACE").is_some() => {
            let plan = Plan::draw(seed, profile(&name).setup(seed));
            let report = replay(&plan, |line| println!("{line}"));
            println!("{report:#?}");
        }
        Ok(report) => println!("{report:#?}"),
        Err(failure) => fail(&failure),
    }
}

#[test]
fn mixed() {
    check("mixed", 60, 40);
}

#[test]
fn applications() {
    check("applications", 40, 40);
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

/// These worlds take several times as long as others.
#[test]
fn members() {
    let count = number("STARLING_SEEDS").map_or(20, |count| count / 10);
    check_first("members", count, 40);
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
fn one_seed_twice_is_the_same_run() {
    for profile in Profile::ALL {
        for seed in 0..5 {
            let (first, second) = (run(seed, profile), run(seed, profile));
            let (Ok(first), Ok(second)) = (first, second) else { continue };
            assert_eq!(first, second, "{} {seed}", profile.name);
        }
    }
}

#[test]
fn other_seeds_are_other_runs() {
    let hash = |seed| run(seed, profile("small")).map(|report| report.trace_hash).ok();
    assert_ne!(hash(1), hash(2));
}

#[test]
fn telling_changes_nothing() {
    let plan = Plan::draw(3, profile("small").setup(3));
    let mut lines = 0;
    let told = replay(&plan, |_| lines += 1);
    assert_eq!(told, run_plan(&plan));
    assert!(lines > 100);
}

/// Seeds that once failed.
#[test]
fn named_seeds() {
    let named = [
        // Clocks more than a second apart: the state of the node ahead was refused for ever, since
        // the horizon up to which it had dropped expired versions was always too new.
        ("narrow", 270),
        // A store put back twice: the numbers that the log had left out were missing segments.
        ("true_clocks", 1),
        // Two replicas that synced snapshots from each other: neither gave cells while it waited.
        ("narrow", 1119),
        // A quorum read at a replica in a snapshot sync: what the other owners gave was refused,
        // and the read was answered all the same.
        ("narrow", 67),
        // Rounds every three seconds, and pairs of owners across datacenters that took turns every
        // second: two thirds of the pairs never compared anything.
        ("narrow", 870),
        // Batches, limits and fallback nodes, when worlds first drew them all.
        ("mixed", 33),
        ("mixed", 64),
        ("mixed", 147),
        ("mixed", 161),
        // What an earlier process had asked was answered to the next one, and taken for an answer
        // to what that had asked: both counted their requests from one.
        ("mixed", 6191),
        // An old copy put back: fallback replicas minted again under names that had been given away
        // since.
        ("mixed", 6290),
        // A hint expired because an owner had its operation, and that owner had lost its disk.
        ("mixed", 4485),
        // A hint expired because an owner had its operation and seemed to be up; it was dead, and
        // came back without.
        ("mixed", 8_461_888),
        // A removal that could ask too few owners, found nothing, and did not say that it was
        // sloppy.
        ("mixed", 14_334),
        // An incomplete owner kept an operation for itself, and never took it.
        ("mixed", 16_538),
        // Two ranges of a snapshot sync: the answer about the first came twice, and was taken for
        // the second's, which was then empty, so that all there was deleted.
        ("mixed", 40_663),
        // A restored old copy had an operation that no peer had when its minter was retired: no
        // peer accepted it, and it was kept for ever.
        ("small", 1606),
        // Two writes of a session, by two relays: the later one came first, and stood beside what
        // the earlier one had superseded.
        ("mixed", 42_350),
        ("mixed", 44_264),
        // An owner reported its clock and was restored from an old copy: a peer fetching from it
        // waited for ever for lost operations.
        ("mixed", 45_340),
        // A disk with a changed byte: its owner had everything by its clock, was taken for settled,
        // and was emptied to be fetched anew. The checker was wrong.
        ("mixed", 40_878),
        ("mixed", 41_589),
        // Fallback nodes took calls beyond their bound.
        ("mixed", 200_422),
        ("mixed", 208_444),
        // An actor was retired while fallback nodes still kept what it had minted: every owner gave
        // that a new name, which a removal of before did not know.
        ("mixed", 204_518),
        // A fallback node with a full disk took a write and its third version, but not the second:
        // a reader is told that it is a fallback node's answer. The checker was wrong.
        ("mixed", 207_458),
        // Hints to an owner that had been busy were tried again once a minute, and got lost twice.
        ("mixed", 201_787),
        ("mixed", 303_689),
        // A node fetched its shards anew and forwarded calls; what its sessions had written there
        // did not go with them.
        ("mixed", 408_149),
        // Nor did it when a fallback node had answered since.
        ("mixed", 466_786),
        // The only owner of a shard waited for what no other node could have.
        ("mixed", 407_965),
        // A read at ALL: three owners had taken a member out and held the same as the reader, which
        // then got the member from the two others.
        ("mixed", 446_669),
        // Rounds of retiring began anew sooner than clocks were compared, and let nothing in.
        ("mixed", 465_950),
        // The last record of a log was damaged, and cut off by a start that failed: the next one
        // found nothing amiss, and minted under names that were taken.
        ("true_clocks", 453),
        // An owner that had lost rows and knew it was said to be fetching, and no more.
        ("mixed", 425_585),
        // What a node had forwarded while it fetched was taken for its own. The checker was wrong.
        ("mixed", 400_604),
        // A removal at TWO that writes at LOCAL_QUORUM asked an owner far away, and missed what a
        // quorum nearby had written.
        ("behind", 501_572),
        // An old copy was put back at the only owner of a datacenter: what had been written there
        // was expected there. The checker was wrong.
        ("mixed", 50_004_936),
        // A snapshot sync was given up when its source died: reads that others had answered
        // meanwhile had shown more. The checker was wrong.
        ("behind", 603_704),
        // What a quorum read was given was refused, since its minter was being retired, and the
        // read was answered without.
        ("mixed", 60_008_210),
        // A member died while another was leaving: no replacement could join, and the one that left
        // waited for it.
        ("members", 0),
        // A leaving node held operations that the owners refused, having retired their minter: it
        // kept the shard for ever.
        ("members", 274),
        // An owner's snapshot sync fetched only the ranges that differed. That missed the source's
        // gone dots: their versions could arrive later, and stay.
        ("mixed", 936_714),
        // The checker let clocks drift until the last fault only, and looked later.
        ("mixed", 1_402_016),
        // A hint brought a write before the one it follows, which stood beside what that had
        // replaced.
        ("mixed", 1_406_750),
        // One lost message cost a snapshot sync all that it had fetched: it never finished.
        ("mixed", 1_453_312),
        // The only owner was put back to a copy that named a fallback node, which had been retired
        // since.
        ("mixed", 1_443_309),
        // The checker took a forwarded call for what the node itself had.
        ("mixed", 1_465_943),
        // A node gave a shard up, and its ledger waited for ever to hear which owners have its
        // writes.
        ("members", 12),
        // An old copy put back on a full disk: a segment that was never begun, behind all numbers
        // known of the lost log, made those before it missing.
        ("narrow", 3304),
        // A founder whose process ended before its first checkpoint fetched its shards anew, and
        // others answered for it meanwhile: of that the checker knew nothing.
        ("narrow", 252),
        ("mixed", 872),
        // A founder whose disk was lost took itself for new, and was read before it had heard from
        // its peers.
        ("mixed", 443_374),
        ("mixed", 531_068),
        // A node had dropped a shard when it was started again, took itself for its owner, as it
        // had been once, and had nothing.
        ("members", 1670),
        // A source lost, with a member that was joining, what was waited for; others had been let
        // in by members that were lost at once. The operator was too patient.
        ("members", 1275),
        ("members", 1310),
        // A node gave up a shard when its new owner had passed it on already: the checker looked
        // at that owner only. Another was let in by a member that died as it said so.
        ("members", 5090),
        ("members", 5198),
        // An incomplete owner acted as its own fallback node, under a name that did not count.
        ("mixed", 551_186),
        ("mixed", 554_335),
        // A node was let in by a member that died before it had told any peer, and took itself for
        // a member when it had waited alone for long enough.
        ("members", 50_784),
        ("members", 60_274),
        // A machine was lost before it had taken the place of another: two members have two copies.
        ("members", 1308),
        ("members", 51_308),
        // A shard was given up in the turn that brought another view, by the one before.
        ("members", 60_407),
        // A node that was removed had written what the owner had then retired its name without.
        // The next owner took that node's state, and the owner took it from there.
        ("members", 60_889),
        // A node was away while a member came, took its shards, and left: an owner before and
        // after, it did not know that it had been none in between.
        ("members", 202_470),
        // The only owner of a shard was cut off, or stood still, while its shard moved: it answered
        // from what it knew, and others wrote without it.
        ("members", 200_158),
        ("members", 500_874),
        // A shard was given up while its rows were compared with a peer's, whose answer then met
        // nothing.
        ("members", 915_191),
        // Both members were told to leave at the same time, by different nodes, and did: no owner
        // was left, and no node could join.
        ("members", 921_837),
        // An owner had synced a snapshot with a write that no longer counted, so that its log had
        // no record of it: it could not rename the write, and no peer accepted it.
        ("members", 951_714),
        // A member was lost when all owners had everything. What had long ago been written at one
        // of them then counted as written at two. The checker was wrong.
        ("members", 956_035),
        // A node that gave a shard up had taken operations, with a state, which its owners did not
        // count.
        ("members", 733_000_433),
        // What was kept at ANY for an owner stayed where it was when the shard had moved.
        ("wilder", 2),
        ("wilder", 733_000_084),
        ("wilder", 733_010_036),
        ("wilder", 733_010_086),
        // The members had not heard of a node that was let in: its links were refused.
        ("wilder", 7),
        // A removed node took the members for dead, since they do not gossip with it: it never gave
        // them what it kept.
        ("wilder", 159),
        // A write came to a node that had just started before the one it follows, and was applied.
        ("narrow", 242),
        // Copies of different times were put back at all nodes: one name, two operations.
        ("echoes", 306),
        // A snapshot was put back, and then a copy with an operation that no node had heard of: one
        // name, two operations.
        ("echoes", 960_001_441),
        ("mixed", 970_001_461),
        ("behind", 980_000_410),
        // Every disk that had some writes was lost, and their writer waited for owners to get them.
        ("mixed", 992_000_311),
        // A node was paused while it started: the time to hear of the others was over when it went
        // on, and it served by a wrong date.
        ("clocks", 995_000_553),
        // Two nodes without their disks and with wrong dates agreed on the time before they had
        // heard the one that knew it.
        ("clocks", 900_000_360),
        // An incarnation in the future, because of a wrong date, was followed by the same one
        // twice.
        ("clocks", 900_005_088),
        // A shard was given up for what an owner had said that was put back since.
        ("wilder", 900_000_239),
        // What was kept for an owner went out with operations of a shard that it had lost: it
        // refused them all, for ever.
        ("wilder", 910_000_203),
    ];
    for (name, seed) in named {
        if let Err(failure) = run(seed, profile(name)) {
            fail(&failure);
        }
    }
}

/// Thirty days without one node, while the others restart: nothing comes back, nothing is lost.
#[test]
fn a_node_comes_back_after_thirty_days() {
    for seed in 0..number("STARLING_SEEDS").unwrap_or(4).div_ceil(20) {
        let plan = Plan::away(seed);
        match run_plan(&plan) {
            Ok(report) => assert!(report.promised_count * 3 > report.attempted_count),
            Err(violation) => fail(&Failure { profile: "away", plan, violation }),
        }
    }
}

/// Votes took longer to come than a candidate waited, so that no primary was ever elected.
#[test]
fn a_primary_is_elected_where_messages_are_slow() {
    for seed in [1, 30] {
        run(seed, profile("applications")).unwrap_or_else(|failure| fail(&failure));
    }
}

#[test]
fn a_node_that_does_not_serve_every_shard_begins_no_transaction() {
    if let Err(failure) = run(170, profile("applications")) {
        fail(&failure);
    }
}

/// A joining owner applied a write whose predecessor was lost, and was read before that arrived.
#[test]
fn a_bootstrap_waits_for_what_its_writes_supersede() {
    run(1_225_000_215, profile("members")).unwrap_or_else(|failure| fail(&failure));
}

/// A node took such a reading for exact, fell behind, and showed a key after its expiry.
#[test]
fn a_clock_reading_from_before_a_reboot_is_ignored() {
    run(1_225_001_058, profile("mixed")).unwrap_or_else(|failure| fail(&failure));
}

/// The next fallback actor came from a counter on disk, which a restored backup rolled back.
#[test]
fn a_restored_node_does_not_reuse_a_fallback_actor() {
    run(1_225_202_926, profile("mixed")).unwrap_or_else(|failure| fail(&failure));
}
