//! The exchange: a replica asks a peer for what it lacks, in the way that a node would.
//!
//! A healthy replica is told the dots, and takes pages of the peer's log. Only one that cannot keep
//! that order gets groups. Its own log then has dead versions, which it passes on in pages.

use causality::{Clock, Dot, Millis};
use cells::{OwnedBody, OwnedOp};
use replica::{Mutation, ReplicaError, SealedDetail};
use wire::shard::{Group, OpsRequest, OpsResponse};

use super::{CheckResult, Sim};

/// A budget that no answer exhausts.
pub(super) const BUDGET: u32 = 1 << 20;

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
        let is_ordered = self.takes_in_order(receiver);
        let budget = if is_cut { 1 } else { BUDGET };
        let budget = if is_ordered { OpsRequest::DOTS_ONLY } else { budget };
        match self.request(receiver, source, budget)? {
            OpsResponse::Dots { dots, horizon, sealed, .. } => {
                sealed.map_or(Ok(()), |sealed| self.learn_sealed(receiver, &sealed))?;
                self.take_horizon(receiver, horizon)?;
                if !self.nodes[receiver].replica.covers_except_retired(&dots) {
                    self.fetch_log(receiver, source, is_cut)?;
                }
            }
            OpsResponse::Groups { mut groups, horizon, sealed, .. } => {
                sealed.map_or(Ok(()), |sealed| self.learn_sealed(receiver, &sealed))?;
                if is_cut {
                    groups.truncate(self.rng.usize(0..=groups.len()));
                }
                self.mutate_groups(&mut groups);
                self.apply_groups(receiver, source, horizon, &groups, is_cut)?;
                self.nodes[receiver].is_bootstrapping &= is_cut || self.rng.u8(0..4) > 0;
            }
            OpsResponse::SnapshotNeeded | OpsResponse::SnapshotOffered => {
                // A proposal or an election does not wait for that, and takes what the log has.
                if is_ordered && self.rng.bool() {
                    self.fetch_log(receiver, source, is_cut)?;
                }
                return Ok(true);
            }
            OpsResponse::SealedNeeded => return Err("the sealed set was requested twice".into()),
        }
        Ok(false)
    }

    /// Whether a replica is repaired by log, as `Context::takes_in_order` decides in a node.
    pub(super) fn takes_in_order(&self, at: usize) -> bool {
        self.is_serving(at) && !self.nodes[at].is_bootstrapping && !self.is_syncing(at)
    }

    fn request(
        &mut self,
        receiver: usize,
        source: usize,
        budget: u32,
    ) -> Result<OpsResponse, String> {
        let mut ask = |detail| {
            let wanted = self.nodes[receiver].replica.groups_request(budget, detail);
            let node = &mut self.nodes[source];
            let given = if budget == OpsRequest::DOTS_ONLY {
                node.replica.serve_dots(&mut node.store, &wanted, None)
            } else {
                node.replica.serve_groups(&mut node.store, &wanted)
            };
            given.map_err(|error| format!("serve: {error}"))
        };
        match ask(SealedDetail::Hash)? {
            OpsResponse::SealedNeeded => ask(SealedDetail::Whole),
            given => Ok(given),
        }
    }

    /// Takes a peer's horizon: the evidence for the expired versions that it has logged as dead.
    pub(super) fn take_horizon(&mut self, at: usize, horizon: Millis) -> CheckResult {
        let now = self.clock_of(at);
        let node = &mut self.nodes[at];
        let taken = node.replica.apply_groups(&mut node.store, now, horizon, &[]);
        taken.map(drop).map_err(|error| format!("take horizon: {error}"))
    }

    fn fetch_log(&mut self, receiver: usize, source: usize, is_cut: bool) -> CheckResult {
        let mut backlog = self.read_backlog(receiver, source)?;
        if is_cut {
            backlog.ops.truncate(self.rng.usize(0..=backlog.ops.len()));
        }
        self.apply_backlog(receiver, source, &backlog, is_cut)
    }

    /// Reads what the node's `log_pages` would send: of each actor, up to the first that is gone.
    pub(super) fn read_backlog(
        &mut self,
        receiver: usize,
        source: usize,
    ) -> Result<Backlog, String> {
        let lacking = |detail| {
            let wanted = self.nodes[receiver].replica.groups_request(BUDGET, detail);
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
        for op in &backlog.ops {
            let node = &mut self.nodes[receiver];
            let applied = node.replica.apply_log_entry(&mut node.store, now, &op.borrow());
            self.note(|| format!("node {receiver} reads from {source}: {op:?}: {applied:?}"));
            match applied {
                Ok(_) => self.mutate_context(receiver, &op.removed),
                Err(ReplicaError::Frozen { .. } | ReplicaError::Sealed { .. }) => {}
                Err(ReplicaError::NoEvidence { .. }) if backlog.has_skipped => {}
                Err(ReplicaError::NoEvidence { dots }) => {
                    self.explain_no_evidence(receiver, &dots)?;
                }
                Err(error) => return Err(format!("apply log entry: {error}")),
            }
        }
        let node = &mut self.nodes[receiver];
        node.replica.seal_completed(&mut node.store).map_err(|error| format!("seal: {error}"))?;
        self.mutate_clock(receiver, &before, &theirs, is_cut);
        Ok(())
    }

    pub(super) fn apply_groups(
        &mut self,
        receiver: usize,
        source: usize,
        horizon: Millis,
        groups: &[Group],
        is_cut: bool,
    ) -> CheckResult {
        let now = self.clock_of(receiver);
        let theirs = self.nodes[source].replica.clock().clone();
        let node = &mut self.nodes[receiver];
        let before = node.replica.clock().clone();
        let taken = node.replica.apply_groups(&mut node.store, now, horizon, groups);
        self.note(|| format!("node {receiver} takes from {source}: {groups:?}: {taken:?}"));
        match taken {
            Ok(_) => {}
            Err(ReplicaError::Quarantined) => return Ok(()),
            // A loss, or a horizon that this node's clock does not allow yet.
            Err(ReplicaError::NoEvidence { dots }) => self.explain_no_evidence(receiver, &dots)?,
            Err(error) => return Err(format!("take: {error}")),
        }
        for member in groups.iter().flat_map(|group| &group.members) {
            self.mutate_context(receiver, &member.removed);
        }
        self.mutate_clock(receiver, &before, &theirs, is_cut);
        Ok(())
    }

    fn explain_no_evidence(&self, receiver: usize, dots: &[Dot]) -> CheckResult {
        // The evidence may be an operation of a frozen actor, which cannot be applied yet.
        let is_frozen = self.nodes[receiver].replica.frozen_actors().next().is_some();
        let expires = |dot: &Dot| match &self.ops[dot].body {
            OwnedBody::Insert { expiry, .. } => {
                expiry.is_some() && self.ops[dot].cell.borrow().has_fixed_expiry()
            }
            _ => false,
        };
        if self.profile.lossy || is_frozen || dots.iter().all(expires) {
            return Ok(());
        }
        Err(format!("no evidence for {dots:?} without any loss"))
    }

    /// Splits groups, to expose the mutation that skips the evidence check.
    pub(super) fn mutate_groups(&mut self, groups: &mut [Group]) {
        if self.mutation == Some(Mutation::DeadNeedsNoEvidence) && !self.profile.lossy {
            for group in groups {
                group.members.retain(|_| self.rng.u8(0..10) < 7);
            }
        }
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
