//! The exchange: a replica asks a peer for what it lacks, in the way that a node would.
//!
//! It is told the dots, and takes pages of the peer's log. Some pages lack the values that they
//! overwrite. The receiver's log then has dead versions, which it passes on.

use causality::{Clock, Dot, Millis};
use cells::{OwnedBody, OwnedOp};
use replica::{Mutation, ReplicaError, SealedDetail, leave_out_overwritten};
use wire::shard::OpsResponse;

use super::{CheckResult, Sim};

/// The operations that a receiver lacks, in the order of a source's log.
pub(super) struct Backlog {
    pub(super) ops: Vec<OwnedOp>,
    /// Whether some are no longer in the log.
    has_skipped: bool,
}

impl Sim {
    pub(super) fn exchange_some(&mut self) -> CheckResult {
        let Some((receiver, source)) = self.some_pair() else { return Ok(()) };
        let is_cut = self.rng.u8(0..10) < 3;
        self.exchange(receiver, source, is_cut).map(|_| ())
    }

    /// One request and what follows from it; true when the receiver needs a snapshot sync instead.
    pub fn exchange(
        &mut self,
        receiver: usize,
        source: usize,
        is_cut: bool,
    ) -> Result<bool, String> {
        match self.request(receiver, source)? {
            OpsResponse::Dots { dots, horizon, sealed, .. } => {
                sealed.map_or(Ok(()), |sealed| self.learn_sealed(receiver, &sealed))?;
                self.take_horizon(receiver, horizon)?;
                if !self.nodes[receiver].replica.covers_except_retired(&dots) {
                    self.fetch_log(receiver, source, is_cut)?;
                }
            }
            OpsResponse::SnapshotNeeded | OpsResponse::SnapshotOffered => {
                // A proposal or an election does not wait for that, and takes what the log has.
                if self.rng.bool() {
                    self.fetch_log(receiver, source, is_cut)?;
                }
                return Ok(true);
            }
            OpsResponse::SealedNeeded => return Err("the sealed set was requested twice".into()),
        }
        Ok(false)
    }

    fn request(&mut self, receiver: usize, source: usize) -> Result<OpsResponse, String> {
        let mut ask = |detail| {
            let wanted = self.nodes[receiver].replica.ops_request(detail);
            let node = &mut self.nodes[source];
            let given = node.replica.serve_dots(&mut node.store, &wanted, None);
            given.map_err(|error| format!("serve: {error}"))
        };
        match ask(SealedDetail::Hash)? {
            OpsResponse::SealedNeeded => ask(SealedDetail::Whole),
            given => Ok(given),
        }
    }

    pub(super) fn take_horizon(&mut self, at: usize, horizon: Millis) -> CheckResult {
        let now = self.clock_of(at);
        let node = &mut self.nodes[at];
        match node.replica.take_horizon(&mut node.store, now, horizon) {
            Ok(()) | Err(ReplicaError::Quarantined) => Ok(()),
            Err(error) => Err(format!("take horizon: {error}")),
        }
    }

    fn fetch_log(&mut self, receiver: usize, source: usize, is_cut: bool) -> CheckResult {
        let mut backlog = self.read_backlog(receiver, source)?;
        if self.rng.bool() {
            leave_out_overwritten(&mut backlog.ops);
        }
        if is_cut {
            backlog.ops.truncate(self.rng.usize(0..=backlog.ops.len()));
        }
        self.apply_backlog(receiver, source, &backlog, is_cut)
    }

    /// Reads what the node's `cursor` would send: of each actor, up to the first that is gone.
    pub(super) fn read_backlog(
        &mut self,
        receiver: usize,
        source: usize,
    ) -> Result<Backlog, String> {
        let lacking = |detail| {
            let wanted = self.nodes[receiver].replica.ops_request(detail);
            let source = &self.nodes[source].replica;
            source.cursor_of(&wanted).map(|cursor| source.beyond(&cursor))
        };
        let dots = lacking(SealedDetail::Hash).or_else(|| lacking(SealedDetail::Whole));
        let dots = dots.ok_or("the sealed set was requested twice")?;
        let node = &mut self.nodes[source];
        let placed = |dot| Some((node.replica.kept_position(&node.store, dot)?, dot));
        let mut kept = Vec::new();
        for (actor, counters) in dots.iter() {
            kept.extend(counters.iter().map(|counter| Dot::new(actor, counter)).map_while(placed));
        }
        kept.sort_unstable();
        let mut ops = Vec::new();
        for (_, dot) in kept {
            let op = node.replica.log_entry(&mut node.store, dot);
            let op = op.map_err(|error| format!("read log: {error}"))?;
            ops.push(op.ok_or_else(|| format!("{dot} has a position and no entry"))?);
        }
        Ok(Backlog { has_skipped: (ops.len() as u64) < dots.dot_count(), ops })
    }

    pub(super) fn apply_backlog(
        &mut self,
        receiver: usize,
        source: usize,
        backlog: &Backlog,
        is_cut: bool,
    ) -> CheckResult {
        let now = self.clock_of(receiver);
        let theirs = self.nodes[source].replica.clock().clone();
        let before = self.nodes[receiver].replica.clock().clone();
        let node = &mut self.nodes[receiver];
        let start = node.store.tail_len();
        let successors = node.replica.successors(&mut node.store, backlog.ops.iter());
        for op in &backlog.ops {
            let node = &mut self.nodes[receiver];
            let applied =
                node.replica.apply_log_entry(&mut node.store, now, &op.borrow(), &successors);
            self.note(|| format!("node {receiver} reads from {source}: {op:?}: {applied:?}"));
            match applied {
                Ok(_) => self.mutate_context(receiver, &op.removed),
                Err(ReplicaError::Frozen { .. } | ReplicaError::Sealed { .. }) => {}
                Err(ReplicaError::Quarantined) => return Ok(()),
                // The evidence may be an operation of a frozen actor, which cannot be applied yet.
                Err(ReplicaError::NoEvidence { .. })
                    if is_cut
                        || backlog.has_skipped
                        || self.nodes[receiver].replica.frozen_actors().next().is_some() => {}
                Err(error) => return Err(format!("apply log entry: {error}")),
            }
        }
        let node = &mut self.nodes[receiver];
        if backlog.ops.iter().any(|op| matches!(op.body, OwnedBody::Dead { .. })) {
            node.store.join_from(start);
        }
        node.replica.seal_completed(&mut node.store).map_err(|error| format!("seal: {error}"))?;
        self.mutate_clock(receiver, &before, &theirs, is_cut);
        Ok(())
    }

    fn mutate_clock(&mut self, receiver: usize, before: &Clock, theirs: &Clock, is_cut: bool) {
        let replica = &mut self.nodes[receiver].replica;
        let mut joined = replica.clock().clone();
        joined.union(theirs);
        match self.mutation {
            Some(Mutation::ClockJoinedAtEnd) if is_cut => replica.overwrite_clock(before.clone()),
            Some(Mutation::ClockJoinedUnseen) if is_cut => replica.overwrite_clock(joined),
            Some(Mutation::TruncatedMeansSuperseded) => replica.overwrite_clock(joined),
            _ => {}
        }
    }
}
