//! Quotas: pending calls, hints and fallback replicas stay within their limits, and no call is
//! pending at the end.

use crate::world::World;

/// What one turn may add after a bound was last checked: one command's operations.
const SLACK_BYTES: u64 = 4 << 10;

pub(super) fn check(world: &World<'_>, at: usize) -> Result<(), String> {
    let Some(process) = &world.machines[at].process else { return Ok(()) };
    let (limits, status, node) = (&world.setup.coordination, process.status(), at + 1);
    let (waiting, most) = (status.waiting_count, limits.calls_max);
    if waiting > most {
        return Err(format!("{waiting} pending calls at n{node}, limit {most}"));
    }
    // Writes that no owner has are never dropped; the fallback limit bounds them instead.
    let owners = u64::from(world.setup.owner_count());
    let kept_max = limits.hint_bytes_max + SLACK_BYTES;
    let (fallback_bytes, hint_bytes) = (status.handoff.fallback_bytes, status.handoff.hint_bytes);
    if fallback_bytes > kept_max {
        return Err(format!("{fallback_bytes} fallback bytes at n{node}, limit {kept_max}"));
    }
    let peers = world.machines.len() as u64;
    let hinted_max = limits.hint_bytes_max * peers + kept_max * owners;
    if hint_bytes > hinted_max {
        return Err(format!("{hint_bytes} bytes of hints at n{node}, limit {hinted_max}"));
    }
    Ok(())
}

pub(super) fn check_none_pending(world: &World<'_>, at: usize) -> Result<(), String> {
    match world.machines[at].process.as_ref().map(|node| node.status().waiting_count) {
        Some(count @ 1..) => Err(format!("n{} still waits: {count}", at + 1)),
        _ => Ok(()),
    }
}
