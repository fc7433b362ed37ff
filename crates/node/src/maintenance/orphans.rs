//! Removes values that a change of expiry has kept alive against a concurrent removal.
//!
//! It runs in the turn that applies the operation which reveals them, so no client reads them.

use cells::{Draft, KeyAddress};

use super::leftovers::mint_unawaited;
use crate::context::Context;
use crate::mutation::Mutation;

/// Removes the orphans that a shard's replica has found.
#[inline]
pub(crate) fn remove_orphans(cx: &mut Context, shard: u16) {
    let Some(replica) = cx.replicas.get_mut(shard) else { return };
    for (keyspace, key, removal) in replica.take_orphans(&mut cx.store) {
        let Some(replica) = cx.replicas.get(shard) else { return };
        if cx.is_mutated(Mutation::OrphansKept) {
            return;
        }
        let mut draft = Draft::new(replica.next_dot());
        draft.push(removal);
        mint_unawaited(cx, shard, KeyAddress { keyspace, key: &key }, draft);
    }
}
