//! Read repair: what stale owners do, and which owners a read asks.

use api::{Call, Level, Lifetime, Operation, Outcome, SetCondition};
use node::ReadRepair;

use crate::net::{Net, call, id, near};

fn at(level: Level, operation: Operation) -> Call {
    let mut call = near("k", operation);
    (call.read, call.write) = (level, level);
    call
}

/// A read at the primary.
fn get(level: Level) -> Call {
    Call { read: level, ..call("k", Operation::Get) }
}

fn set(value: &str) -> Operation {
    let (lifetime, condition) = (Lifetime::Forever, SetCondition::Always);
    Operation::Set { value: value.into(), lifetime, condition }
}

fn value(text: &str) -> Outcome {
    Outcome::Value(text.into())
}

/// Three owners without a periodic exchange; only the first has the write.
fn ahead(seed: u64, repair: ReadRepair, per_mille: u32) -> Net {
    let mut net = Net::start_without_elections(&[3], seed, |config| {
        config.exchange_interval_ms = 10_000_000;
        config.coordination.read_repair = repair;
        config.coordination.read_repair_per_mille = per_mille;
    });
    net.run(100);
    net.mute(id(2));
    net.mute(id(3));
    assert_eq!(net.ask(id(1), at(Level::One, set("new"))), Outcome::Done);
    net.unmute_all();
    net
}

/// How many of the other owners have the write.
fn repaired(net: &mut Net) -> usize {
    let has_it = |node: &&u32| net.ask(id(**node), at(Level::One, Operation::Get)) == value("new");
    [2, 3u32].iter().filter(has_it).count()
}

#[test]
fn stale_owners_are_repaired_according_to_the_mode() {
    let modes = [(ReadRepair::Blocking, 1), (ReadRepair::Background, 1), (ReadRepair::Off, 0)];
    for (mode, expected) in modes {
        for seed in 0..6 {
            let mut net = ahead(seed, mode, 0);
            assert_eq!(net.ask(id(1), at(Level::Quorum, Operation::Get)), value("new"));
            if mode == ReadRepair::Blocking {
                assert!(repaired(&mut net) >= 1, "seed {seed}: before the answer");
            }
            // A repair in the background leaves the write some time to come by itself.
            net.run(300);
            let counts = net.nodes.values().map(|node| node.status().repairs);
            let moved: u64 = counts.map(|counts| counts.moved).sum();
            // A second owner is asked when the first is not fast enough.
            let found = repaired(&mut net);
            assert!((expected..=2 * expected).contains(&found), "seed {seed}, {mode:?}: {found}");
            assert_eq!(moved, found as u64, "seed {seed}, {mode:?}");
        }
    }
}

#[test]
fn an_owner_that_needs_a_snapshot_counts_for_a_read_once_it_has_it() {
    let mut net = Net::start_with(&[3], 1, |config| {
        config.exchange_interval_ms = 10_000_000;
        config.coordination.ops_given_max = 2;
        config.coordination.spreads_primaries = true;
    });
    net.run(100);
    net.isolate(id(3));
    net.mute(id(2));
    // So many writes that node 2 is offered a snapshot in place of the key.
    (0..10).for_each(|_| assert_eq!(net.ask(id(1), at(Level::One, set("new"))), Outcome::Done));
    net.unmute_all();
    let first = net.ask(id(1), at(Level::Quorum, Operation::Get));
    net.rejoin(id(2), id(3));
    net.isolate(id(1));
    let second = net.ask(id(3), at(Level::Quorum, Operation::Get));
    assert_eq!([first, second], [value("new"), value("new")]);
}

#[test]
fn a_sample_of_reads_at_one_triggers_repair() {
    let mut net = ahead(1, ReadRepair::Blocking, 100);
    for _ in 0..9 {
        assert_eq!(net.ask(id(3), at(Level::One, Operation::Get)), Outcome::Nothing);
    }
    assert_eq!(net.ask(id(3), at(Level::One, Operation::Get)), Outcome::Nothing, "sampled read");
    net.run(300);
    assert_eq!(net.ask(id(3), at(Level::One, Operation::Get)), value("new"));
    let counts = net.nodes[&id(3)].status().repairs;
    assert_eq!((counts.sampled, counts.moved), (1, 1));
    let mut net = ahead(2, ReadRepair::Off, 1_000);
    net.ask(id(3), at(Level::One, Operation::Get));
    net.run(300);
    assert_eq!(net.ask(id(3), at(Level::One, Operation::Get)), Outcome::Nothing, "repair is off");
}

#[test]
fn no_more_owners_are_asked_than_the_level_needs() {
    for (datacenters, level, needed) in [
        (&[3][..], Level::Quorum, 1),
        (&[3], Level::All, 2),
        (&[3, 3], Level::Quorum, 3),
        (&[3, 3], Level::LocalQuorum, 1),
        (&[3, 3], Level::EachQuorum, 3),
    ] {
        let mut net = Net::start(datacenters, 1);
        net.run(2_000);
        net.sizes.clear();
        for _ in 0..200 {
            assert_eq!(net.ask(id(1), get(level)), Outcome::Nothing);
        }
        let asked = net.sizes[&wire::Kind::KeyOpsRequest].len();
        let most = 200 * needed + 200 / 20 * 4;
        assert!((200 * needed..=most).contains(&asked), "{datacenters:?} {level}: {asked}");
    }
}

#[test]
fn a_key_fetch_request_fits_in_64_bytes() {
    let mut net = Net::start(&[3], 1);
    net.run(2_000);
    net.sizes.clear();
    net.ask(id(1), get(Level::All));
    let sizes = &net.sizes[&wire::Kind::KeyOpsRequest];
    assert!(sizes.iter().all(|size| *size <= 64), "{sizes:?}");
}

/// A quorum read returns a write that only one owner has; that owner is then isolated.
pub fn quorum_reads_are_monotonic(seed: u64) -> Result<(), String> {
    marks::check!(repaired_before_answering);
    let mut net = ahead(seed, ReadRepair::Blocking, 0);
    let shown = net.ask(id(1), at(Level::Quorum, Operation::Get));
    if shown != value("new") {
        return Err(format!("{shown:?}"));
    }
    net.isolate(id(1));
    let again = net.ask(id(3), at(Level::Quorum, Operation::Get));
    if again == shown { Ok(()) } else { Err(format!("{again:?} after {shown:?}")) }
}

/// One of the two other owners is frozen; either is enough for the quorum.
pub fn a_frozen_owner_does_not_block_a_read(seed: u64) -> Result<(), String> {
    marks::check!(read_hedged);
    let mut net = Net::start(&[3], seed);
    net.run(2_000);
    net.freeze(id(2));
    for _ in 0..4 {
        let started = net.now;
        let outcome = net.ask(id(1), get(Level::Quorum));
        let took = net.now.0 - started.0;
        if outcome != Outcome::Nothing || took > 200 {
            return Err(format!("{outcome:?} after {took} ms"));
        }
    }
    Ok(())
}

/// Two owners had a string, and one has deleted it. The reader missed both writes, so it matches
/// the deleting owner until it fetches the string from the other.
pub fn a_matching_owner_is_reread_after_a_fetch(seed: u64) -> Result<(), String> {
    marks::check!(changed_key_read_again);
    let mut net = Net::start_with(&[3], seed, |config| config.exchange_interval_ms = 10_000_000);
    net.run(100);
    net.mute(id(3));
    net.ask(id(2), at(Level::Two, set("removed")));
    net.mute(id(2));
    net.ask(id(1), at(Level::One, Operation::Delete));
    net.unmute_all();
    match net.ask(id(3), at(Level::All, Operation::Get)) {
        Outcome::Nothing => Ok(()),
        other => Err(format!("{other:?} was removed")),
    }
}

#[test]
fn a_burst_of_quorum_reads_repairs_every_key() {
    let mut net = ahead(1, ReadRepair::Blocking, 0);
    let of =
        |key: u32, level, operation| Call { key: key.to_string().into(), ..at(level, operation) };
    net.isolate(id(3));
    net.mute(id(2));
    (0..1_500).for_each(|key| _ = net.ask(id(1), of(key, Level::One, set("new"))));
    net.unmute_all();
    (0..1_500).for_each(|key| _ = net.ask_later(id(1), of(key, Level::Quorum, Operation::Get)));
    net.run(100);
    assert_eq!(net.take_replies().len(), 1_500);
    for key in 0..1_500 {
        assert_eq!(net.ask(id(2), of(key, Level::One, Operation::Get)), value("new"), "{key}");
    }
}
