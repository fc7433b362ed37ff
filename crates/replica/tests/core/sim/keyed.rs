//! The per-key exchange and its expected result.

use causality::{Clock, Dot};
use cells::KeyAddress;
use replica::{Condition, SealedDetail};
use wire::shard::OpsResponse;

use super::{CheckResult, Sim};
use crate::checks::{Live, live_by_history, touches};

impl Sim {
    pub(super) fn exchange_key(&mut self) -> CheckResult {
        let Some((receiver, source)) = self.some_pair() else { return Ok(()) };
        let cell = self.random_cell();
        let key = cell.borrow().key;
        let before = self.nodes[receiver].replica.whole_clock();
        let given = self.request_key(receiver, source, key)?;
        if let OpsResponse::Dots { sealed: Some(sealed), .. } = &given {
            self.learn_sealed(receiver, sealed)?;
        }
        let expected = self.expected(receiver, source, key, before);
        let is_whole = match &given {
            OpsResponse::Dots { dots, horizon, .. } => {
                if dots.dots().any(|dot| !touches(self.ops[&dot].cell.borrow(), key)) {
                    return Err(format!("asked for {key:?}, told {dots:?}"));
                }
                self.take_horizon(receiver, *horizon)?;
                self.fetch_named(receiver, source, dots)?;
                self.nodes[receiver].replica.whole_clock().covers(dots)
            }
            OpsResponse::SnapshotNeeded
            | OpsResponse::SnapshotOffered
            | OpsResponse::SealedNeeded => false,
        };
        if self.profile.lossy || !is_whole || !self.is_serving(receiver) {
            return Ok(());
        }
        self.check_key(receiver, key, &expected)
    }

    /// Takes the source's log up to the last of some dots: a read waits no longer.
    fn fetch_named(&mut self, receiver: usize, source: usize, dots: &Clock) -> CheckResult {
        let mut backlog = self.read_backlog(receiver, source)?;
        let last = backlog.ops.iter().rposition(|op| dots.contains(op.dot));
        backlog.ops.truncate(last.map_or(0, |last| last + 1));
        self.apply_backlog(receiver, source, &backlog, true)
    }

    pub(super) fn is_serving(&self, at: usize) -> bool {
        self.nodes[at].replica.condition() == Condition::Serving
    }

    fn request_key(
        &mut self,
        receiver: usize,
        source: usize,
        key: KeyAddress<'_>,
    ) -> Result<OpsResponse, String> {
        for detail in [SealedDetail::Hash, SealedDetail::Whole] {
            let requester = &self.nodes[receiver].replica;
            let (wanted, keys) = (requester.ops_request(detail), requester.key_sums([key]));
            let node = &mut self.nodes[source];
            match node.replica.serve_key_dots(&mut node.store, &wanted, &keys) {
                Ok(OpsResponse::SealedNeeded) => {}
                Ok(given) => return Ok(given),
                Err(error) => return Err(format!("serve key dots: {error}")),
            }
        }
        Err("the sealed set was requested twice".into())
    }

    /// The receiver's dots plus the source's dots for the key.
    fn expected(
        &self,
        receiver: usize,
        source: usize,
        key: KeyAddress<'_>,
        mut clock: Clock,
    ) -> Clock {
        let theirs = self.nodes[source].replica.whole_clock();
        let is_new = |dot: &&Dot| theirs.contains(**dot);
        let dots = self.ops.keys().filter(is_new);
        dots.filter(|dot| touches(self.ops[dot].cell.borrow(), key))
            .for_each(|dot| _ = clock.insert(*dot));
        clock.union(&self.nodes[receiver].replica.whole_clock());
        clock
    }

    /// Checks that the key holds the merge of both replicas.
    fn check_key(&mut self, at: usize, key: KeyAddress<'_>, clock: &Clock) -> CheckResult {
        let horizon = self.nodes[at].replica.horizon();
        let of_key = |live: Live| -> Live {
            live.into_iter().filter(|(cell, _)| cell.borrow().key == key).collect()
        };
        let expected = of_key(live_by_history(&self.ops, clock, horizon));
        let held = of_key(self.nodes[at].live());
        if held == expected {
            return Ok(());
        }
        Err(format!("KEY: node {at} holds {held:?} for {key:?}, expected {expected:?}"))
    }
}
