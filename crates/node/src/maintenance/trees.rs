//! Resizes hash trees to fit their shards, a little in each turn. After a start that also verifies
//! the rows.

use causality::Instant;

use crate::context::Context;
use crate::effect::Effect;

/// Cells that are summed in one turn, and the pause before the next ones.
const CELLS_PER_TURN: usize = 2_048;
const PAUSE_MS: u64 = 4;

/// The next tree to resize, and when.
#[derive(Debug, Default)]
pub(crate) struct Trees {
    due: Instant,
    shard: u16,
}

impl Trees {
    pub(crate) const fn next_deadline(&self) -> Instant {
        self.due
    }

    /// Continues resizing the hash trees to fit their shards.
    pub(crate) fn resize_trees(&mut self, cx: &mut Context) {
        if cx.now < self.due {
            return;
        }
        let mut from = self.shard;
        while let Some(shard) = cx.replicas.first_from(from) {
            let Some(replica) = cx.replicas.get_mut(shard) else { break };
            // Unreadable rows are left to verification.
            let was_sound = !replica.is_in_doubt();
            if replica.fit_tree(&mut cx.store, CELLS_PER_TURN).unwrap_or(true) {
                if was_sound && replica.is_in_doubt() {
                    cx.emit(Effect::DamageSuspected { shard });
                }
                from = shard + 1;
                continue;
            }
            *self = Trees { due: cx.now.plus(PAUSE_MS), shard };
            return;
        }
        *self = Trees { due: cx.next_round, shard: 0 };
    }
}
