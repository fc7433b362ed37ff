//! Churn: faults that depend on who the members are when they begin.
//!
//! Other faults are drawn before the run, so they hit only founders, and seldom fall into the
//! moment in which a change of members completes. These hit any machine, and most often then.

use fastrand::Rng;
use storage::Crash;

use crate::faults::Fault;
use crate::world::World;

/// The mean time between two chances of a fault.
pub(crate) const DISTURB_EVERY_MS: u64 = 500;

impl World<'_> {
    /// Lets every other lost machine start again, unaware that its member was dismissed.
    pub(crate) fn find_lost_machines(&mut self) {
        let is_dismissed = |id| self.orders.dismissed.contains(&id);
        let lost = self.machines.iter_mut().filter(|one| one.is_lost && is_dismissed(one.id));
        lost.step_by(2).for_each(|machine| machine.is_lost = false);
    }

    /// Draws a fault, or none. They are rare at rest, since a change begins only if all are up.
    pub(crate) fn draw_disturbance(&self, rng: &mut Rng) -> Option<Fault> {
        let count = self.machines.len();
        let (node, other, span_ms) = (rng.usize(..count), rng.usize(..count), rng.u64(50..8_000));
        let cut = Fault::Cut { ways: vec![(node, other), (other, node)], span_ms };
        match rng.u8(..100) {
            0 => Some(Fault::Crash { nodes: vec![node], kind: Crash::Process, span_ms }),
            1 => Some(Fault::Crash { nodes: vec![node], kind: Crash::Power, span_ms }),
            2 => Some(Fault::Tear { node, changes: rng.u64(1..12) }),
            _ if node == other => None,
            3 | 4 => Some(cut),
            5..45 if self.is_changing() => Some(cut),
            _ => None,
        }
    }

    fn is_changing(&self) -> bool {
        self.processes().any(|process| !process.roster().view.is_at_rest())
    }
}
