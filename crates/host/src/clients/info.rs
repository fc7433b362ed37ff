//! The expensive fields of `INFO`, which are measured only on request.

use causality::Millis;
use cells::Keyspace;
use redis::{ExpirySample, Now};
use storage::ScanControl;

use super::Clients;

/// How long the keys of one keyspace are sampled.
const SAMPLING_MICROS: u64 = 2_000;

impl Clients {
    /// Tells the hub what the node holds.
    pub(super) fn record_usage(&self) {
        self.shared.count_lookups();
        let node = self.shared.node.borrow();
        let size = node.data_size();
        self.hub.set_usage(node.key_counts(), size.bytes);
        self.hub.set_expired_size(size.expired_bytes);
        self.hub.set_expired_count(node.expired_count());
    }

    /// Tells the hub how far this node and its neighbours are. Of those it knows only how many of
    /// its own writes they lack.
    pub(super) fn record_offsets(&self) {
        let (node, view) = (self.shared.node.borrow(), self.view());
        let near = view.nodes.iter().filter(|it| it.is_near);
        self.hub
            .set_offsets(node.applied_count(), near.map(|it| (it.id, node.writes_behind(it.id))));
    }

    pub(super) fn measure_for_info(&self, now: Now) {
        self.record_usage();
        self.record_offsets();
        let process = || self.shared.platform.process().1;
        self.hub.measure(now.instant, process, |keyspace| self.sample(keyspace, now.time));
    }

    fn sample(&self, keyspace: Keyspace, now: Millis) -> ExpirySample {
        let (mut node, mut sample) = (self.shared.node.borrow_mut(), ExpirySample::default());
        let deadline = self.shared.platform.steady().0 + SAMPLING_MICROS;
        node.sample_expiries((keyspace, now), &mut |expiry| {
            sample.key_count += 1;
            if let Some(expiry) = expiry {
                sample.expiring_count += 1;
                sample.ttl_sum_ms += u128::from(expiry.minus(now.0).0);
            }
            if self.shared.platform.steady().0 < deadline {
                ScanControl::Continue
            } else {
                ScanControl::Stop
            }
        });
        sample
    }
}
