//! Simulated sealing rounds over all live replicas, without a fixed leader.

use std::collections::BTreeSet;

use causality::{Actor, NodeId};
use replica::{Ballot, Mutation, ReplicaError, SealingRound};
use sorted::VecSet;
use wire::shard::Sealing;

use super::{CheckResult, Sim};

impl Sim {
    /// Advances the open rounds and starts one for an actor that no longer mints.
    pub fn seal_some(&mut self) -> CheckResult {
        // Rounds run concurrently: one actor's operations may wait for evidence from another's.
        for round in std::mem::take(&mut self.rounds) {
            self.poll_round(round)?;
        }
        self.start_round()
    }

    /// Abandons the open rounds after a join, node loss or crash.
    pub fn abandon_rounds(&mut self) {
        self.rounds.clear();
    }

    fn start_round(&mut self) -> CheckResult {
        let alive = self.alive();
        let minting: BTreeSet<Actor> =
            alive.iter().map(|at| self.nodes[*at].replica.actor()).collect();
        let mut retired: Vec<Actor> = Vec::new();
        for at in &alive {
            let clock = self.nodes[*at].replica.whole_clock();
            retired.extend(clock.iter().map(|(actor, _)| actor));
            retired.extend(self.nodes[*at].replica.frozen_actors());
        }
        let is_sealed =
            |actor: &Actor, at: &usize| self.nodes[*at].replica.sealed().is_retired(*actor);
        let is_sealed_by_all = |actor: &Actor| alive.iter().all(|at| is_sealed(actor, at));
        retired.retain(|actor| !minting.contains(actor) && !is_sealed_by_all(actor));
        retired.retain(|actor| self.rounds.iter().all(|round| round.actor() != *actor));
        retired.sort_unstable();
        retired.dedup();
        if retired.is_empty() {
            return Ok(());
        }
        let actor = retired[self.rng.usize(0..retired.len())];
        self.ballot += 1;
        let replicas: VecSet<NodeId> = alive.iter().map(|at| self.nodes[*at].id).collect();
        let (round, first) = SealingRound::start(actor, Ballot(self.ballot), replicas);
        self.broadcast(round, &first)
    }

    fn poll_round(&mut self, mut round: SealingRound) -> CheckResult {
        let actor = round.actor();
        for at in self.alive() {
            let Some(answer) = self.nodes[at].replica.sealing_progress(actor) else { continue };
            if let Some(next) = round.answered(self.nodes[at].id, &answer) {
                return self.broadcast(round, &next);
            }
        }
        self.rounds.push(round);
        Ok(())
    }

    /// Sends a step to every live replica, then any steps that the replies trigger.
    fn broadcast(&mut self, mut round: SealingRound, step: &Sealing) -> CheckResult {
        let mut next = Some(step.clone());
        while let Some(step) = next.take() {
            self.note(|| format!("sealing: {step:?}"));
            for at in self.alive() {
                let node = &mut self.nodes[at];
                let answer = match node.replica.handle_sealing(&mut node.store, &step) {
                    Ok(answer) => answer,
                    Err(ReplicaError::Syncing | ReplicaError::Quarantined) => return Ok(()),
                    Err(error) => return Err(format!("seal: {error}")),
                };
                // Persist before replying.
                node.checkpoint();
                let Some(answer) = answer else { continue };
                if let Some(step) = round.answered(self.nodes[at].id, &answer) {
                    next = Some(step);
                }
            }
            if self.mutation == Some(Mutation::SealedIncomplete)
                && let Some(Sealing::Allow { actor, counters, .. }) = next
            {
                next = Some(Sealing::Seal { actor, counters });
            }
            if let Sealing::Seal { actor, counters } = step {
                self.sealed.insert(actor, counters);
                return Ok(());
            }
        }
        self.rounds.push(round);
        Ok(())
    }
}
