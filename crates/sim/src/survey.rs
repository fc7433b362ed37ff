//! Periodic sampling and convergence checks across all nodes.

use std::collections::{BTreeMap, BTreeSet};

use storage::FlushPolicy;

use crate::check::{self, Observed};
use crate::machine::Machine;
use crate::measures::Meter;
use crate::world::{Due, START, World};

/// The number of samples during the workload.
const SAMPLE_COUNT: u64 = 200;

impl World<'_> {
    /// Measures from now on.
    pub(crate) fn measure(&mut self) {
        let mut owners: BTreeMap<u16, BTreeSet<usize>> = BTreeMap::new();
        for (at, machine) in self.machines.iter().enumerate() {
            let summaries = machine.node().into_iter().flat_map(|node| node.shard_summaries());
            for (shard, _) in summaries {
                owners.entry(shard).or_default().insert(at);
            }
        }
        self.meter = Some(Meter::new(owners, self.setup.exchange_interval_ms));
        self.sample();
    }

    pub(crate) fn sample(&mut self) {
        if let Some(meter) = &mut self.meter {
            meter.sample(self.now.0 - START.0);
            self.after((self.setup.duration_ms / SAMPLE_COUNT).max(1), Due::Sample);
        }
    }

    /// Collects the status of each live node, before the end of the run restarts them.
    pub(crate) fn collect_status(&mut self) {
        if let Some(meter) = &mut self.meter {
            let up = self.machines.iter().filter_map(|machine| {
                Some(machine.node()?.introspect(machine.clock.monotonic(self.now)))
            });
            meter.measures.nodes = up.collect();
        }
    }

    /// Records when all owners are equal, undamaged and flushed.
    pub(crate) fn survey(&mut self) {
        let is_paused = self.machines.iter().all(|machine| machine.paused > 0);
        let is_on_disk =
            |machine: &Machine| machine.is_flushed() && !machine.has_unlogged_commits();
        if is_paused || !check::is_settled(self) || !self.machines.iter().all(is_on_disk) {
            return;
        }
        let count = self.history.records().len();
        let (since, known) = *self.equal_since.get_or_insert((self.now, count));
        let is_flushed = match self.setup.flush {
            FlushPolicy::Always => true,
            FlushPolicy::Interval(span) => {
                self.now.0 - since.0 > span.0 + 2 * self.setup.exchange_interval_ms
            }
            FlushPolicy::Os => false,
        };
        if is_flushed {
            let lost = if self.setup.has_churn { Vec::new() } else { self.lost_members() };
            self.history.settle(known, &lost, self.setup);
            self.equal_since = None;
            self.observe(Observed::Settled);
        }
    }
}
