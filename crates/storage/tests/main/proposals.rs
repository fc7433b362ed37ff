//! Proposals are undecided, committed or void, and stay so through checkpoints and crashes.

use std::assert_matches;

use storage::{
    Crash, DurableStore, EntryId, EntryRange, FlushPolicy, Millis, Options, Proposal, SimDisk,
    Store, StoreError,
};

const SHARD: u16 = 3;

fn open(disk: &SimDisk) -> Result<DurableStore, StoreError> {
    let options = Options {
        flush: FlushPolicy::Always,
        segment_bytes: 400,
        replay_bytes_max: 2_000,
        free_bytes_min: 0,
        ..Options::default()
    };
    Ok(DurableStore::open(disk.process(), disk.process(), options)?.0)
}

const fn id(counter: u64) -> EntryId {
    EntryId { actor: 1, counter }
}

/// The entries that a replay applies.
fn replayed(store: &mut DurableStore) -> Vec<u64> {
    let mut entries = Vec::new();
    while store.replay(&mut entries).unwrap() {}
    let held = held(store);
    entries.iter().map(|entry| entry.id.counter).filter(|it| !held.contains(it)).collect()
}

fn held(store: &DurableStore) -> Vec<u64> {
    let undecided = store.undecided(SHARD);
    undecided.ranges(Proposal::Held).flat_map(EntryRange::ids).map(|id| id.counter).collect()
}

/// Holds six proposals, commits two, and makes two void; with checkpoints in between.
fn decide(store: &mut DurableStore, steps_done: &mut u64) -> Result<(), StoreError> {
    let mut end_step = |store: &mut DurableStore| {
        store.log_commits();
        store.commit_turn(Millis(0))?;
        *steps_done += 1;
        store.checkpoint()
    };
    (1..=6).try_for_each(|at| store.propose(SHARD, id(at), &[7; 90], Proposal::Held))?;
    store.set_note(SHARD, b"term");
    end_step(store)?;
    store.commit(SHARD, id(2));
    end_step(store)?;
    store.void(SHARD, EntryRange { actor: 1, first: 5, last: 6 });
    end_step(store)
}

#[test]
fn a_crash_at_any_write_keeps_every_decision_that_was_flushed() {
    let states: [&[u64]; 4] = [&[], &[1, 2, 3, 4, 5, 6], &[3, 4, 5, 6], &[3, 4]];
    let mut reached = [false; 4];
    for seed in 0..400 {
        let disk = SimDisk::new(seed);
        let mut store = open(&disk).unwrap();
        let mut steps_done = 0;
        disk.die_at(disk.change_count() + seed / 4);
        _ = decide(&mut store, &mut steps_done);
        drop(store);
        disk.crash(if seed % 2 == 0 { Crash::Process } else { Crash::Power });
        let mut store = open(&disk).unwrap();
        let replayed = replayed(&mut store);
        let held = held(&store);
        let step = states.iter().position(|state| *state == held);
        let step = step.unwrap_or_else(|| panic!("seed {seed}: {held:?}"));
        assert!(step as u64 >= steps_done, "seed {seed}: {held:?} after {steps_done} steps");
        assert!(replayed.iter().all(|it| *it <= 2 && step >= 2), "seed {seed}: {replayed:?}");
        assert_eq!(store.note(SHARD).is_empty(), step == 0, "seed {seed}");
        assert!(held.iter().all(|it| store.entry(SHARD, id(*it), &mut Vec::new()).unwrap()));
        assert_eq!(store.entry(SHARD, id(6), &mut Vec::new()).unwrap(), held.contains(&6));
        reached[step] = true;
    }
    assert_eq!(reached, [true; 4]);
}

#[test]
fn a_checkpoint_ends_only_when_the_proposals_in_its_rows_are_committed() {
    for is_committed in [false, true] {
        let disk = SimDisk::new(1);
        let mut store = open(&disk).unwrap();
        store.propose(SHARD, id(1), b"write", Proposal::Applied).unwrap();
        store.set_state(SHARD, b"with it").unwrap();
        store.commit_turn(Millis(0)).unwrap();
        assert_matches!(store.checkpoint(), Err(StoreError::Undecided));
        store.begin_checkpoint().unwrap();
        if is_committed {
            store.commit(SHARD, id(1));
        }
        (0..10).for_each(|_| _ = store.maintain(usize::MAX).unwrap());
        drop(store);
        disk.crash(Crash::Power);
        let mut store = open(&disk).unwrap();
        assert!(replayed(&mut store).is_empty());
        assert_eq!(store.state(SHARD).unwrap().is_some(), is_committed);
        assert_eq!(held(&store).is_empty(), is_committed);
    }
}

#[test]
fn a_rewind_replays_what_is_committed_and_leaves_other_shards_alone() {
    let mut store = open(&SimDisk::new(1)).unwrap();
    store.append(SHARD, id(1), b"saved").unwrap();
    store.set_state(SHARD, b"old").unwrap();
    store.checkpoint().unwrap();
    (2..=4).for_each(|at| store.propose(SHARD, id(at), b"write", Proposal::Applied).unwrap());
    store.append(SHARD + 1, id(9), b"other").unwrap();
    [SHARD, SHARD + 1].into_iter().for_each(|shard| store.set_state(shard, b"new").unwrap());
    store.commit(SHARD, id(2));
    store.hold_proposals(SHARD);
    store.rewind(&[SHARD]);
    assert_eq!(replayed(&mut store), [2]);
    assert_eq!(held(&store), [3, 4]);
    assert_eq!(store.state(SHARD).unwrap().unwrap(), b"old");
    assert_eq!(store.state(SHARD + 1).unwrap().unwrap(), b"new");
}

#[test]
fn a_rewind_reports_damage_that_has_come_since_the_start() {
    marks::check!(replay_met_new_damage);
    let disk = SimDisk::new(1);
    let mut store = open(&disk).unwrap();
    // The later entries show that the first was durable, and is no torn tail.
    for at in 1..=8 {
        store.append(SHARD, id(at), &[7; 60]).unwrap();
        store.commit_turn(Millis(0)).unwrap();
    }
    assert!(disk.flip("log-00000001", 130, 1));
    store.rewind(&[SHARD]);
    assert_matches!(store.replay(&mut Vec::new()), Err(StoreError::Damaged { shard: SHARD, .. }));

    // After a start the damage is reported once, and what is left is replayed as often as needed.
    drop(store);
    let mut store = open(&disk).unwrap();
    let left = replayed(&mut store);
    store.rewind(&[SHARD]);
    assert_eq!((left.len(), replayed(&mut store)), (7, left));
}

#[test]
fn a_large_held_proposal_does_not_cause_one_checkpoint_after_another() {
    let mut store = open(&SimDisk::new(1)).unwrap();
    store.propose(SHARD, id(1), &[7; 5_000], Proposal::Held).unwrap();
    store.commit_turn(Millis(0)).unwrap();
    assert!(store.is_checkpoint_due());
    store.checkpoint().unwrap();
    assert!(!store.is_checkpoint_due());
}

/// A checkpoint voids the held proposals at their old places, and writes them again.
#[test]
fn no_damage_makes_a_held_proposal_pass_for_committed() {
    for offset in 0..400 {
        let disk = SimDisk::new(1);
        let mut store = open(&disk).unwrap();
        store.propose(SHARD, id(1), b"undecided", Proposal::Held).unwrap();
        store.commit_turn(Millis(0)).unwrap();
        store.checkpoint().unwrap();
        store.void(SHARD, EntryRange { actor: 1, first: 1, last: 1 });
        for at in 1..=8 {
            store.append(SHARD + 1, id(at), &[7; 60]).unwrap();
            store.commit_turn(Millis(0)).unwrap();
        }
        drop(store);
        disk.flip("log-00000001", offset, 1);
        let Ok(mut store) = open(&disk) else { continue };
        while store.replay(&mut Vec::new()).unwrap_or(false) {}
        let is_logged = store.entry(SHARD, id(1), &mut Vec::new()).unwrap_or(false);
        assert!(!is_logged || held(&store) == [1], "damage at {offset}");
    }
}
