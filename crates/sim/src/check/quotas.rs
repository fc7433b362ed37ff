//! Quotas: pending calls, hints and fallback replicas stay within their limits.

use super::Checker;
use crate::observed::Observed;
use crate::world::World;

/// What one turn may add after a bound was last checked: one command's operations.
const SLACK_BYTES: u64 = 4 << 10;

/// The number of turns between checks.
const EVERY: u32 = 8;

#[derive(Default)]
pub(super) struct Quotas {
    turns: u32,
}

impl Checker for Quotas {
    fn name(&self) -> &'static str {
        "quotas"
    }

    fn observe(&mut self, world: &World<'_>, observed: &Observed<'_>) -> Result<(), String> {
        let Observed::Turned { at } = observed else { return Ok(()) };
        self.turns += 1;
        let (Some(process), true) =
            (&world.machines[*at].process, self.turns.is_multiple_of(EVERY))
        else {
            return Ok(());
        };
        let (limits, status, node) = (&world.setup.coordination, process.status(), at + 1);
        let (waiting, most) = (status.waiting_count, limits.calls_max);
        if waiting > most {
            return Err(format!("{waiting} pending calls at n{node}, limit {most}"));
        }
        // What no owner holds is never dropped: it is bounded by what fallback replicas may keep.
        let owners = u64::from(world.setup.owner_count());
        let kept_max = limits.hint_bytes_max + SLACK_BYTES;
        let kept = status.handoff;
        if kept.fallback_bytes > kept_max {
            return Err(format!(
                "{} fallback bytes at n{node}, limit {kept_max}",
                kept.fallback_bytes
            ));
        }
        let peers = world.machines.len() as u64;
        let hinted_max = limits.hint_bytes_max * peers + kept_max * owners;
        if kept.hint_bytes > hinted_max {
            return Err(format!(
                "{} bytes of hints at n{node}, limit {hinted_max}",
                kept.hint_bytes
            ));
        }
        Ok(())
    }
}
