//! Tells the other owners which keys are in use, in all datacenters, so that whichever of them
//! evicts knows what is hot. A lost report is made up for by the key's next use.

use causality::NodeId;
use sorted::VecMap;
use storage::Store;

use super::Node;

/// About the memory of one key's use.
const ENTRY_SIZE: usize = 24;

/// By shard, as its replica has encoded them.
type Reports = Vec<(u16, Vec<u8>)>;

impl Node<dyn Store> {
    /// Returns what each peer has not been told yet.
    pub fn take_use_reports(&mut self) -> VecMap<NodeId, Reports> {
        let mut by_peer = VecMap::<NodeId, Reports>::new();
        for (shard, replica) in self.cx.replicas.iter_mut() {
            let report = replica.uses.take_report();
            if !report.is_empty() {
                for owner in self.cx.topology.others(shard).iter() {
                    by_peer.entry(owner.node).or_default().push((shard, report.clone()));
                }
            }
        }
        by_peer
    }

    /// Takes a peer's reports.
    pub fn merge_use_reports(&mut self, reports: &[(u16, Vec<u8>)]) {
        if self.cx.is_starting() {
            return;
        }
        let time = self.cx.time();
        for (shard, report) in reports {
            if let Some(replica) = self.cx.replicas.get_mut(*shard) {
                marks::hit!(use_report_merged);
                replica.uses.merge(report, time, self.cx.cache.rules);
            }
        }
    }

    /// Forgets the oldest uses where many are of keys that are gone, and until all fit a size.
    pub fn trim_uses(&mut self, size_max: usize) {
        let replicas = &mut self.cx.replicas;
        for (_, replica) in replicas.iter_mut().filter(|(_, it)| it.uses.count() > 0) {
            if replica.uses.count() as u64 > 4 * replica.key_count() {
                replica.uses.halve();
            }
        }
        while replicas.values().map(|it| it.uses.count() * ENTRY_SIZE).sum::<usize>() > size_max {
            let largest = replicas.iter_mut().max_by_key(|(_, replica)| replica.uses.count());
            largest.into_iter().for_each(|(_, replica)| replica.uses.halve());
        }
    }
}
