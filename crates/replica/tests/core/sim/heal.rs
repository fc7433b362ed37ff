//! The end of every run: no more faults, all replicas exchange until nothing is missing.

use super::{CheckResult, Sim};

impl Sim {
    /// Repairs until all live replicas should match each other and the history.
    pub fn heal(&mut self) -> CheckResult {
        self.finish_syncs()?;
        self.now = self.now.plus(1_000_000);
        let alive = self.alive();
        for at in &alive {
            if self.profile.lossy {
                self.scrub_node(*at)?;
            }
        }
        for round in 0.. {
            if round >= 4 && !self.has_frozen_actors() {
                break;
            }
            if round > 60 {
                let frozen = |at: usize| {
                    let replica = &self.nodes[at].replica;
                    (at, replica.actor(), replica.frozen_actors().collect::<Vec<_>>())
                };
                let frozen: Vec<_> = self.alive().into_iter().map(frozen).collect();
                return Err(format!("actors stay frozen for ever: {frozen:?}"));
            }
            for receiver in &alive {
                for source in &alive {
                    if receiver != source && self.exchange(*receiver, *source, false)? {
                        self.sync_whole(*receiver, *source)?;
                    }
                }
            }
            if self.profile.lossy {
                self.verify_all(&alive)?;
            }
            // Rounds that were cut short leave actors frozen; the next leader ends them.
            self.seal_some()?;
        }
        let horizon_clock = self.now;
        for at in &alive {
            let node = &mut self.nodes[*at];
            let done = node.replica.expire(&mut node.store, horizon_clock);
            done.map_err(|error| format!("expire: {error}"))?;
            node.replica.retire_clears();
        }
        Ok(())
    }

    fn has_frozen_actors(&self) -> bool {
        let frozen = |at: &usize| self.nodes[*at].replica.frozen_actors().next().is_some();
        self.alive().iter().any(frozen)
    }

    fn verify_all(&mut self, alive: &[usize]) -> CheckResult {
        for source in alive {
            for receiver in alive {
                if source != receiver {
                    self.verify(*source, *receiver)?;
                }
            }
        }
        Ok(())
    }
}
