//! Waits until all earlier writes, at any node, have reached all their owners.

use std::time::Duration;

use super::query::PeerQuery;
use crate::admin::status::PeerReport;
use crate::shared::Shared;

/// How long other nodes may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(700);
/// The pause between two polls.
const PAUSE: Duration = Duration::from_millis(20);

impl Shared {
    /// Waits until all writes acknowledged so far have converged; false on timeout.
    pub(crate) async fn await_converged(&self, timeout: Duration) -> bool {
        let began = self.platform.steady();
        loop {
            let age_ms = self.platform.steady().since(began) / 1_000;
            let request = PeerQuery::Converged { age_ms };
            let answers = self.ask_peers(&request, ANSWER_TIMEOUT).await;
            // A node that does not answer may have writes that no other node has.
            let converged_count = answers.values().filter(|answer| **answer == true).count();
            if converged_count == self.peer_reports().len() && self.has_converged(age_ms) {
                return true;
            }
            if self.platform.steady() >= began + timeout {
                return false;
            }
            self.platform.sleep(PAUSE).await;
        }
    }

    /// Whether all owners have every write of this node that is at least `age_ms` old.
    pub(crate) fn has_converged(&self, age_ms: u64) -> bool {
        self.peer_reports().iter().all(|peer| peer.has_all_older_than(age_ms))
    }
}

impl PeerReport {
    pub(crate) fn has_all_older_than(&self, age_ms: u64) -> bool {
        self.writes_behind == 0 || self.behind_ms.is_some_and(|behind_ms| behind_ms < age_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writes_from_before_the_wait_are_waited_for() {
        let peer = |writes_behind, behind_ms| PeerReport {
            id: causality::NodeId(2),
            link: "up",
            liveness: "up",
            silence_ms: None,
            is_watched: true,
            unlinked_ms: None,
            shards_differing: None,
            dropped_count: 0,
            writes_behind,
            behind_ms,
        };
        assert!(peer(0, None).has_all_older_than(0));
        assert!(peer(3, Some(9)).has_all_older_than(10));
        assert!(!peer(3, Some(10)).has_all_older_than(10));
        assert!(!peer(3, None).has_all_older_than(10));
    }
}
