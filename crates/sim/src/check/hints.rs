//! A hint is dropped as delivered only if its owner has the operation.

use causality::{Dot, NodeId};
use storage::FlushPolicy;

use crate::world::World;

impl World<'_> {
    pub(crate) fn judge_settled_hint(&mut self, at: usize, owner: NodeId, shard: u16, dot: Dot) {
        // An owner may have lost the operation, or the whole shard, since it has answered.
        let may_forget = self.setup.flush != FlushPolicy::Always
            || self.setup.has_changes()
            || self.data_loss_count > 0
            || self.setup.may_empty_replicas();
        let mut owners = self.processes().filter(|node| node.id() == owner);
        let lacks_it = !may_forget && owners.any(|node| node.may_still_apply(shard, dot));
        drop(owners);
        if lacks_it {
            let text = format!("n{} drops its hint of {dot}, which n{} lacks", at + 1, owner.0);
            self.fail("hints are delivered", text);
        }
    }
}
