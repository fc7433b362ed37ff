//! The phase after the faults, in which the backlog between datacenters must drain while the cache
//! goes on being written.
//!
//! - Within a time that follows from the backlog and the spare bandwidth, every owner has all that
//!   any other had two seconds earlier, twice in a row.
//! - Meanwhile the cables carry little more than has been written.

use std::collections::BTreeSet;

use causality::{Clock, Dot};
use fastrand::Rng;
use wire::ShardId;

use crate::check::Observed;
use crate::setup::Setup;
use crate::workload::Workload;
use crate::world::World;

const CHECKER: &str = "the backlog drains";

/// The lag that counts as none.
const LAG_MS: u64 = 2_000;

/// The time for nodes to restart, to find each other, and to be seen without lag twice.
const GRACE_MS: u64 = 6_000 + 2 * LAG_MS;

/// What the exchange, gossip and acknowledgements may take of each link.
const CONTROL_BYTES_PER_MS: u64 = 4;

/// The operations that were sent from one datacenter to another.
#[derive(Debug, Default)]
pub(crate) struct Crossings {
    seen: BTreeSet<Crossing>,
    /// The bytes of their first crossings.
    first_size: u64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Crossing {
    to_datacenter: usize,
    shard: u16,
    dot: Dot,
}

impl Setup {
    /// Whether the phase is run. It needs a known load, and the same owners throughout.
    pub(crate) fn has_backlog(&self) -> bool {
        self.has(Workload::Cache)
            && self.datacenters.len() > 1
            && self.resources.wan_bytes_per_ms.is_some()
            && self.resources.memory.is_none()
            && !self.has_changes()
            && self.homed_cache.is_none()
    }
}

impl World<'_> {
    pub(crate) fn watch_backlog(&mut self, observed: Observed<'_>) {
        let Observed::Sent { at, to, message } = observed else { return };
        let to_datacenter = self.machines[to].datacenter;
        if self.machines[at].datacenter == to_datacenter
            || !self.setup.has_backlog()
            || self.network.is_cut(at, to)
        {
            return;
        }
        let mut cross = |shard: &ShardId, dot, size: usize| {
            let crossings = &mut self.crossings;
            if crossings.seen.insert(Crossing { to_datacenter, shard: shard.0, dot }) {
                crossings.first_size += size as u64;
            }
        };
        for (shard, ops) in message.op_lists() {
            ops.runs().iter().for_each(|run| cross(&shard, run.head().dot, run.size()));
        }
    }

    /// Runs the phase. A datacenter that has lost data is refilled, which no bound here covers.
    pub(crate) fn drain_backlog(&mut self, rng: &mut Rng) {
        self.end_faults();
        self.machines.iter_mut().for_each(crate::machine::Machine::disarm);
        self.network.end_stalls();
        match self.write_until_drained(rng) {
            Ok(()) => marks::hit!(backlog_drained_under_load),
            Err(_)
                if self.data_loss_count > 0
                    || self.machines.iter().any(|it| !it.has_honest_disk()) => {}
            Err(text) => self.fail(CHECKER, text),
        }
    }

    /// Keeps writing until the lag has ended, or a bound is exceeded.
    fn write_until_drained(&mut self, rng: &mut Rng) -> Result<(), String> {
        let setup = self.setup;
        let load = setup.cached_value_size as u64 / Workload::CACHE_EVERY_MS;
        let spare = setup.resources.wan_bytes_per_ms.map_or(u64::MAX, |all| all - load);
        // At worst, nothing has crossed so far.
        let span_ms_max = self.written_size() * 5 / 4 / spare + GRACE_MS;
        let control_bytes_per_ms = CONTROL_BYTES_PER_MS * self.machines.len().pow(2) as u64;
        let carried_before = self.network.limited_size;
        let mut span_ms = 0;
        let mut level_count = 0;
        while level_count < 2 && self.violation.is_none() {
            if span_ms >= span_ms_max {
                return Err(format!("the lag is over {LAG_MS} ms, {span_ms} ms after the faults"));
            }
            let clocks = Vec::from_iter(self.processes().flat_map(|node| node.open_clocks()));
            for _ in 0..LAG_MS / Workload::CACHE_EVERY_MS {
                self.ask(rng.u32(setup.clients_of(Workload::Cache)), rng);
                self.run_for(Workload::CACHE_EVERY_MS);
            }
            span_ms += LAG_MS;
            level_count = if self.have_all(&clocks) { level_count + 1 } else { 0 };
            let carried_size = self.network.limited_size - carried_before;
            let written_size = self.written_size();
            if carried_size > written_size * 3 / 2 + control_bytes_per_ms * span_ms {
                return Err(format!("{carried_size} bytes were sent, {written_size} written"));
            }
        }
        Ok(())
    }

    /// The bytes that have to cross cables: each write once, to each other datacenter.
    fn written_size(&self) -> u64 {
        let cached_size =
            self.applications.begun_count_of(Workload::Cache) * self.setup.cached_value_size;
        let receiver_count = self.setup.datacenters.len() - 1;
        self.crossings.first_size.max((cached_size * receiver_count) as u64)
    }

    /// Whether every machine is up, and has the operations of these clocks in its shards.
    fn have_all(&self, clocks: &[(u16, Clock)]) -> bool {
        self.machines.iter().all(|machine| {
            let Some(node) = machine.node() else { return false };
            node.open_clocks().iter().all(|(shard, own)| {
                let mut wanted = clocks.iter().filter(|(of, _)| of == shard);
                // An actor that has been retired since is in no open clock.
                wanted.all(|(_, clock)| {
                    clock.difference(own).iter().all(|(actor, _)| node.has_retired(*shard, actor))
                })
            })
        })
    }
}
