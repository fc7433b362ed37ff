//! Crashes at every disk change, in three ways. Recovery must yield a past state that includes
//! every acknowledged write, and the store must keep working.

use storage::{Crash, FlushPolicy, Millis, Options, SimDisk};

use crate::conformance::{SeedGuard, seeds};
use crate::workload::{History, Workload};

const CRASHES: [Crash; 3] = [Crash::Process, Crash::Power, Crash::PowerLosesAll];

fn options(rng: &mut fastrand::Rng) -> Options {
    Options {
        store: rng.u128(..),
        flush: [FlushPolicy::Always, FlushPolicy::Interval(Millis(40)), FlushPolicy::Os]
            [rng.usize(..3)],
        segment_bytes: rng.u32(100..2000),
        free_bytes_min: 0,
        ..Options::default()
    }
}

/// How a run ends: at a given disk change, or after its last step.
struct End {
    dies_at: Option<u64>,
    crash: Crash,
}

/// Runs once, crashes, and returns how many steps were acknowledged.
fn run_and_crash(
    disks: (&SimDisk, &SimDisk),
    options: &Options,
    history: &mut History,
    rng: &mut fastrand::Rng,
    end: &End,
) -> usize {
    let (data, identity) = disks;
    if let Some(change) = end.dies_at {
        data.die_at(data.change_count() + change);
    }
    let opened = Workload::open(data.process(), identity.process(), options);
    let mut acked = 0;
    if let Ok(mut workload) = opened {
        let found = workload.content(history).unwrap();
        acked = history.settle_at(&found, 0).unwrap();
        let outcome = workload.run(history, rng, 70);
        assert!(outcome.is_ok() || end.dies_at.is_some(), "{outcome:?}");
        let ticket = match end.crash {
            Crash::Process => workload.store.flushed(),
            Crash::Power | Crash::PowerLosesAll => workload.store.durable(),
        };
        acked = acked.max(history.covered(ticket));
    }
    data.crash(end.crash);
    identity.crash(end.crash);
    acked
}

fn recovered(disks: (&SimDisk, &SimDisk), options: &Options, history: &mut History, acked: usize) {
    let (data, identity) = disks;
    let mut workload = Workload::open(data.process(), identity.process(), options).unwrap();
    let report = &workload.report;
    assert!(report.damage.is_empty(), "{report:?}");
    assert!(!report.is_tail_lost && !report.is_identity_lost, "{report:?}");
    let found = workload.content(history).unwrap();
    assert!(
        history.settle_at(&found, acked).is_some(),
        "found {found:#?}\nwhich matches no state since the acknowledged one; the last was {:#?}",
        history.last()
    );
    workload.store.close().unwrap();
}

/// Returns the number of crash points.
fn crash_everywhere(seed: u64, crash: Crash) -> u64 {
    let mut rng = fastrand::Rng::with_seed(seed);
    let options = options(&mut rng);
    let mut dies_at = 1;
    loop {
        let (data, other) = (SimDisk::new(dies_at), SimDisk::new(dies_at));
        // On the data disk, the identity file crashes with the data. On a separate disk it can be
        // ahead of the data.
        let disks = (&data, if seed.is_multiple_of(2) { &data } else { &other });
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut history = History::new();
        let first = End { dies_at: Some(dies_at), crash };
        let acked = run_and_crash(disks, &options, &mut history, &mut rng, &first);
        let is_over = data.change_count() < dies_at;
        let mut rng = fastrand::Rng::with_seed(seed ^ dies_at);
        let second = End { dies_at: Some(rng.u64(1..60)), crash };
        recovered(disks, &options, &mut history, acked);
        let acked = run_and_crash(disks, &options, &mut history, &mut rng, &second);
        recovered(disks, &options, &mut history, acked);
        if is_over {
            break;
        }
        dies_at += 1;
    }
    dies_at
}

#[test]
fn a_crash_at_any_disk_change_keeps_acknowledged_writes() {
    let mut places = 0;
    for seed in 0..seeds(40) {
        let _guard = SeedGuard(seed);
        for crash in CRASHES {
            places += crash_everywhere(seed, crash);
        }
    }
    assert!(places > 30 * 3 * seeds(40), "too few crash points");
}

#[test]
fn a_checkpoint_or_compaction_that_runs_out_of_space_changes_nothing() {
    for seed in 0..400 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (data, identity, options) = (SimDisk::new(seed), SimDisk::new(seed), options(&mut rng));
        let open = || Workload::open(data.process(), identity.process(), &options).unwrap();
        let (mut workload, mut history) = (open(), History::new());
        for _ in 0..3 {
            workload.run(&mut history, &mut rng, 15).unwrap();
            workload.store.checkpoint().unwrap();
        }
        workload.run(&mut history, &mut rng, 8).unwrap();
        workload.store.flush().unwrap();
        // This often leaves space for the table but not for the manifest.
        data.set_capacity(data.used() + rng.u64(..1_500));
        let _ =
            if seed % 2 == 0 { workload.store.checkpoint() } else { workload.store.compact_all() };
        data.set_capacity(u64::MAX);
        assert!(workload.content(&history).unwrap() == *history.last(), "seed {seed}");

        workload.store.compact_all().unwrap();
        drop(workload);
        [&data, &identity].iter().for_each(|disk| disk.crash(Crash::Process));
        assert!(open().content(&history).unwrap() == *history.last(), "seed {seed}, reopened");
    }
}
