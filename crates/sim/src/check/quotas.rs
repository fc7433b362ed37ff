//! Quotas: pending calls, hints and fallback replicas stay within their limits, and no call
//! stays pending at the end.

use std::collections::BTreeSet;

use crate::world::World;

/// What one turn may add after a bound was last checked: one command's operations.
const SLACK_BYTES: u64 = 4 << 10;

/// For how many request timeouts a call may be pending.
const PENDING_TIMEOUTS: u64 = 4;

pub(super) fn check(world: &World<'_>, at: usize) -> Result<(), String> {
    let Some(process) = world.machines[at].node() else { return Ok(()) };
    let (limits, handoff, node) = (&world.setup.coordination, process.handoff(), at + 1);
    let (waiting, most) = (process.pending_calls().count(), limits.calls_max);
    if waiting > most {
        return Err(format!("{waiting} pending calls at n{node}, limit {most}"));
    }
    // Writes that no owner has are never dropped; the fallback limit bounds them instead.
    let owners = u64::from(world.setup.owner_count());
    let kept_max = limits.hint_bytes_max + SLACK_BYTES;
    let (fallback_bytes, hint_bytes) = (handoff.fallback_bytes, handoff.hint_bytes);
    if fallback_bytes > kept_max {
        return Err(format!("{fallback_bytes} fallback bytes at n{node}, limit {kept_max}"));
    }
    let hinted_max = kept_max * owners;
    if hint_bytes > hinted_max {
        return Err(format!("{hint_bytes} bytes of hints at n{node}, limit {hinted_max}"));
    }
    Ok(())
}

/// Every pending call ends in time. New ones may follow without a break: a node reads its users and
/// settings, and again at once if that fails.
pub(super) fn check_none_pending(world: &mut World<'_>, at: usize) -> Result<(), String> {
    let stall_ms = world.setup.near.most_ms.max(world.setup.far.most_ms);
    let end = world.now.plus(stall_ms + PENDING_TIMEOUTS * world.setup.request_timeout_ms);
    let pending = |world: &World<'_>| -> BTreeSet<_> {
        world.machines[at].node().map(|node| node.pending_calls().collect()).unwrap_or_default()
    };
    let first = pending(world);
    loop {
        match pending(world).intersection(&first).count() {
            0 => return Ok(()),
            count if world.now > end => return Err(format!("n{} still waits: {count}", at + 1)),
            _ => {
                world.network.end_stalls();
                world.run_for(10);
            }
        }
    }
}
