//! The random steps. Each fails on an unexpected error.

use causality::{Actor, Dot, Dots, Sealed};
use cells::{Change, KeyAddress};
use replica::{Mutation, ReplicaError, Scrubbed};

use super::{CheckResult, Sim, Step};

impl Sim {
    /// Takes one random step of the profile.
    pub fn step(&mut self) -> CheckResult {
        self.now = self.now.plus(self.rng.u64(0..400));
        let total: u32 = self.profile.weights.iter().map(|(_, weight)| weight).sum();
        let mut draw = self.rng.u32(0..total);
        for (step, weight) in self.profile.weights {
            if draw < *weight {
                return self.take(*step);
            }
            draw -= weight;
        }
        unreachable!("the draw lies below the total")
    }

    fn take(&mut self, step: Step) -> CheckResult {
        match step {
            Step::Mint => self.mint(),
            Step::Clear => self.clear(),
            Step::Deliver => self.deliver(),
            Step::DeliverAgain => self.deliver_again(),
            Step::Exchange => self.exchange_some(),
            Step::ExchangeKey => self.exchange_key(),
            Step::SnapshotSync => self.step_snapshot_sync(),
            Step::Truncate => self.truncate(),
            Step::Prune => self.prune(),
            Step::Checkpoint => {
                let at = self.some_alive();
                let node = &mut self.nodes[at];
                node.checkpoint();
                // After a crash this verifies the rows, while they change.
                let fitted = node.replica.fit_tree(&mut node.store, self.rng.usize(1..4));
                fitted.map(drop).map_err(|error| format!("fit tree: {error}"))
            }
            Step::Crash => self.crash(),
            Step::Die => self.die(),
            Step::Join => self.join(),
            Step::LoseVersion => self.lose_version(),
            Step::Scrub => self.scrub(),
            Step::Verify => self.verify_some(),
            Step::Expire => self.expire(),
            Step::Seal => self.seal_some(),
        }
    }

    fn mint(&mut self) -> CheckResult {
        let at = self.some_alive();
        let cell = self.random_cell();
        let seen = self.contexts.entry(cell.clone()).or_insert_with(|| vec![Dots::new()]);
        let mut removed = seen[self.rng.usize(0..seen.len())].clone();
        if self.rng.u8(0..10) < 4 {
            removed.extend(self.nodes[at].live_dots(&cell));
        }
        removed.sort_unstable();
        removed.dedup();
        let inserts = self.rng.u8(0..4) > 0;
        if !inserts && removed.is_empty() {
            return Ok(());
        }
        let expires = self.profile.expiring && self.rng.u8(0..3) == 0;
        let now = self.clock_of(at);
        let expiry = expires.then(|| now.plus(self.rng.u64(0..12_000)));
        let payload: Vec<u8> = (0..self.rng.usize(0..6)).map(|_| self.rng.u8(..)).collect();
        let insert = inserts.then_some((payload, expiry));
        let change = Change { column: cell.column.to_vec(), removed, insert };
        let node = &mut self.nodes[at];
        let minted = node.replica.mint(&mut node.store, now, cell.borrow().key, change);
        let dots = node.live_dots(&cell);
        let seen = self.contexts.get_mut(&cell).expect("made above");
        seen.push(dots);
        if seen.len() > 6 {
            seen.remove(0);
        }
        self.minted(at, minted)
    }

    fn clear(&mut self) -> CheckResult {
        let at = self.some_alive();
        let cell = self.random_cell();
        let whole = self.rng.u8(0..4) == 0;
        let key: &[u8] = if whole { &[] } else { &cell.key };
        let key = KeyAddress { keyspace: cell.keyspace, key };
        let now = self.clock_of(at);
        let node = &mut self.nodes[at];
        let minted = node.replica.mint_clear(&mut node.store, now, key);
        self.minted(at, minted)
    }

    /// Records a new operation and sends it to some of the others.
    fn minted(&mut self, at: usize, minted: Result<cells::OwnedOp, ReplicaError>) -> CheckResult {
        let op = match minted {
            Ok(op) => op,
            Err(ReplicaError::Quarantined) => return Ok(()),
            Err(error) => return Err(format!("mint: {error}")),
        };
        self.note(|| format!("node {at} mints {op:?}"));
        let dot = op.dot;
        for other in self.alive() {
            if other != at && self.rng.bool() {
                self.network.push((other, dot));
            }
        }
        match self.ops.insert(dot, op) {
            Some(_) => Err(format!("{dot} minted twice")),
            None => Ok(()),
        }
    }

    fn deliver(&mut self) -> CheckResult {
        if self.network.is_empty() {
            return Ok(());
        }
        let at = self.rng.usize(0..self.network.len());
        let (to, dot) = self.network.swap_remove(at);
        self.deliver_to(to, dot)
    }

    fn deliver_again(&mut self) -> CheckResult {
        let dots: Vec<Dot> = self.ops.keys().copied().collect();
        if dots.is_empty() {
            return Ok(());
        }
        let dot = dots[self.rng.usize(0..dots.len())];
        let to = self.some_alive();
        self.deliver_to(to, dot)
    }

    fn deliver_to(&mut self, to: usize, dot: Dot) -> CheckResult {
        if !self.nodes[to].is_alive {
            return Ok(());
        }
        let now = self.clock_of(to);
        let op = self.ops[&dot].clone();
        let node = &mut self.nodes[to];
        let applied = node.replica.apply(&mut node.store, now, &op.borrow());
        self.note(|| format!("node {to} gets {dot}: {applied:?}"));
        match applied {
            Ok(_) => self.mutate_context(to, &op.removed),
            Err(ReplicaError::Quarantined) => {}
            Err(ReplicaError::Frozen { .. }) => self.network.push((to, dot)),
            Err(ReplicaError::Sealed { .. }) => {
                let node = &mut self.nodes[to];
                let minted = node.replica.remint(&mut node.store, now, &op.borrow());
                self.reminted.extend(minted.iter().map(|op| op.dot));
                return self.minted(to, minted);
            }
            Err(error) => return Err(format!("apply: {error}")),
        }
        Ok(())
    }

    pub(super) fn mutate_context(&mut self, at: usize, removed: &[Dot]) {
        if self.mutation == Some(Mutation::ContextCountsAsApplied) {
            let replica = &mut self.nodes[at].replica;
            let mut clock = replica.clock().clone();
            removed.iter().for_each(|dot| _ = clock.insert(*dot));
            replica.overwrite_clock(clock);
        }
    }

    fn truncate(&mut self) -> CheckResult {
        let at = self.some_alive();
        let node = &mut self.nodes[at];
        let actors: Vec<Actor> = node.replica.clock().iter().map(|(actor, _)| actor).collect();
        for actor in actors {
            let through = self.rng.u64(0..8);
            let done = node.replica.truncate_log(&mut node.store, actor, through);
            done.map_err(|error| format!("truncate: {error}"))?;
        }
        Ok(())
    }

    fn prune(&mut self) -> CheckResult {
        let at = self.some_alive();
        let alive = self.alive();
        for other in &alive {
            let clock = self.nodes[*other].replica.whole_clock();
            let id = self.nodes[*other].id;
            if *other != at && self.rng.bool() {
                self.nodes[at].replica.report(id, clock);
            }
        }
        let owners: Vec<_> = alive.iter().map(|at| self.nodes[*at].id).collect();
        let node = &mut self.nodes[at];
        let done = node.replica.prune_log(&mut node.store, &owners, &owners);
        done.map_err(|error| format!("prune: {error}"))
    }

    fn crash(&mut self) -> CheckResult {
        let at = self.some_alive();
        self.end_syncs_of(at);
        let now = self.clock_of(at);
        let tail = self.nodes[at].store.tail_len();
        let kept = self.rng.usize(0..=tail);
        let before = self.nodes[at].replica.whole_clock();
        self.nodes[at].crash(kept, now)?;
        if kept == tail && !self.nodes[at].replica.covers(&before) {
            return Err(format!("node {at} has lost more than its log's tail: had {before:?}"));
        }
        self.note(|| format!("node {at} crashes, keeps {kept} of {tail}"));
        self.abandon_rounds();
        Ok(())
    }

    fn die(&mut self) -> CheckResult {
        if self.alive().len() > 2 {
            let at = self.some_alive();
            self.end_syncs_of(at);
            self.nodes[at].is_alive = false;
            self.note(|| format!("node {at} dies"));
            self.abandon_rounds();
        }
        Ok(())
    }

    fn join(&mut self) -> CheckResult {
        if self.alive().len() >= self.profile.nodes_max {
            return Ok(());
        }
        let contact = self.some_alive();
        let sealed = self.nodes[contact].replica.retired();
        self.add_node();
        let at = self.nodes.len() - 1;
        self.note(|| format!("node {at} joins"));
        self.abandon_rounds();
        self.learn_sealed(at, &sealed)?;
        let limits = self.nodes[contact].replica.limits();
        let learnt = self.nodes[at].replica.learn_limits(&limits);
        self.nodes[at].checkpoint();
        learnt.map_err(|error| format!("learn limits: {error}"))
    }

    pub fn learn_sealed(&mut self, at: usize, sealed: &Sealed) -> CheckResult {
        let node = &mut self.nodes[at];
        match node.replica.learn_sealed(&mut node.store, sealed) {
            Ok(()) => {
                node.checkpoint();
                Ok(())
            }
            Err(ReplicaError::Quarantined) => Ok(()),
            Err(error) => Err(format!("learn sealed: {error}")),
        }
    }

    fn expire(&mut self) -> CheckResult {
        let at = self.some_alive();
        let now = self.clock_of(at);
        let node = &mut self.nodes[at];
        match node.replica.expire(&mut node.store, now) {
            Ok(()) | Err(ReplicaError::Quarantined) => Ok(()),
            Err(error) => Err(format!("expire: {error}")),
        }
    }

    /// Drops a version that another live replica holds. Only one replica has losses at a time: with
    /// two, a loss may look like a removal, and an operator must decide.
    fn lose_version(&mut self) -> CheckResult {
        let at = self.some_alive();
        let cell = self.random_cell();
        let dots = self.nodes[at].live_dots(&cell);
        let others: Vec<usize> = self.alive().into_iter().filter(|other| *other != at).collect();
        for other in &others {
            let node = &mut self.nodes[*other];
            let digest = node.digest();
            if node.replica.has_losses() || node.replica.summary().digest != digest {
                return Ok(());
            }
        }
        let is_elsewhere =
            |dot: &Dot| others.iter().any(|o| self.nodes[*o].live_dots(&cell).contains(dot));
        if let Some(dot) = dots.iter().copied().find(is_elsewhere) {
            self.nodes[at].lose(&cell, dot);
            self.note(|| format!("node {at} loses {dot}"));
        }
        Ok(())
    }

    fn scrub(&mut self) -> CheckResult {
        let at = self.some_alive();
        self.scrub_node(at)
    }

    pub fn scrub_node(&mut self, at: usize) -> CheckResult {
        let node = &mut self.nodes[at];
        let found = node.replica.scrub(&mut node.store).map_err(|error| format!("{error}"))?;
        if found != Scrubbed::Sound {
            let accepted = node.replica.accept_rows(&mut node.store);
            accepted.map_err(|error| format!("accept: {error}"))?;
        }
        Ok(())
    }

    fn verify_some(&mut self) -> CheckResult {
        let Some((left, right)) = self.some_pair() else { return Ok(()) };
        self.verify(left, right)
    }

    /// Compares two replicas and offers the source's live versions for reinstatement, even if the
    /// clocks differ. The receiver must refuse versions that may have been removed.
    pub fn verify(&mut self, source: usize, receiver: usize) -> CheckResult {
        let (mine, theirs) =
            (self.nodes[source].replica.summary(), self.nodes[receiver].replica.summary());
        if !self.nodes[source].replica.has_losses() && self.nodes[receiver].replica.confirm(&mine) {
            return Ok(());
        }
        let is_mutated = self.mutation == Some(Mutation::ReinstatedUnproven);
        if !is_mutated && mine.digest == theirs.digest {
            return Ok(());
        }
        for (cell, dots) in self.nodes[source].live() {
            for (dot, _) in dots {
                let node = &mut self.nodes[source];
                let Ok(given) = node.replica.offer_version(&mut node.store, &cell, dot) else {
                    return Ok(());
                };
                let node = &mut self.nodes[receiver];
                match node.replica.reinstate(&mut node.store, &given) {
                    Ok(())
                    | Err(ReplicaError::NotReinstated { .. } | ReplicaError::Quarantined) => {}
                    Err(error) => return Err(format!("reinstate: {error}")),
                }
            }
        }
        Ok(())
    }
}
