//! The probe in flight, and the probes executed for others.
//!
//! The table of relays is bounded: what does not fit is not relayed, and the origin counts that
//! as a relay which did not answer.

use std::collections::BTreeMap;

use causality::NodeId;
use sorted::VecSet;

use crate::ids::{Identity, ProbeId};

/// How many probes a node executes for others at one time.
const RELAYS_MAX: usize = 256;

/// The probe this node waits for.
#[derive(Debug)]
pub(crate) struct Probe {
    pub(crate) id: ProbeId,
    pub(crate) target: Identity,
    /// Relays that were asked to probe and have not reported the target unreachable.
    pub(crate) relays_silent: VecSet<NodeId>,
}

/// A probe on behalf of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Relayed {
    pub(crate) origin: NodeId,
    pub(crate) origin_probe: ProbeId,
    pub(crate) target: NodeId,
}

#[derive(Debug, Default)]
pub(crate) struct Relays {
    open: BTreeMap<ProbeId, Relayed>,
}

impl Relays {
    /// Opens a relay unless the table is full.
    pub(crate) fn open(&mut self, id: ProbeId, relayed: Relayed) -> bool {
        if self.open.len() >= RELAYS_MAX || self.open.contains_key(&id) {
            return false;
        }
        self.open.insert(id, relayed);
        true
    }

    pub(crate) fn close(&mut self, id: ProbeId) -> Option<Relayed> {
        self.open.remove(&id)
    }

    /// Closes a relay if the answer came from its target.
    pub(crate) fn close_answered(&mut self, id: ProbeId, by: NodeId) -> Option<Relayed> {
        let is_target = self.open.get(&id).is_some_and(|relayed| relayed.target == by);
        if is_target { self.close(id) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use causality::NodeId;

    use super::{RELAYS_MAX, Relayed, Relays};
    use crate::ids::ProbeId;

    #[test]
    fn relays_are_bounded_and_answered_by_their_target_only() {
        let relayed = Relayed { origin: NodeId(1), origin_probe: ProbeId(7), target: NodeId(2) };
        let mut relays = Relays::default();
        assert_eq!((0..999).filter(|id| relays.open(ProbeId(*id), relayed)).count(), RELAYS_MAX);
        assert_eq!(relays.close_answered(ProbeId(1), NodeId(3)), None);
        assert_eq!(relays.close_answered(ProbeId(1), NodeId(2)), Some(relayed));
        assert_eq!(relays.close(ProbeId(1)), None);
    }
}
