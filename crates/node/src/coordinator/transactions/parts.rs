//! What a transaction has written, as the parts in which it is replicated.

use std::ops::Deref;

use cells::OwnedOp;

use crate::coordinator::writes::Written;
use crate::effect::MESSAGE_SIZE_MAX;

/// Operations by message, and within each by shard.
#[derive(Debug, Default)]
pub(super) struct Parts {
    parts: Written,
    /// The index of the first part of the last message.
    message_start: usize,
    /// The approximate size of all, in bytes.
    pub(super) size: usize,
}

impl Parts {
    /// Adds the operations of one call. They stay together if they fit into a message.
    pub(super) fn add(&mut self, shard: u16, mut ops: Vec<OwnedOp>) {
        let size: usize = ops.iter().map(OwnedOp::size).sum();
        if size > MESSAGE_SIZE_MAX && ops.len() > 1 {
            return ops.into_iter().for_each(|op| self.add(shard, vec![op]));
        }
        let start = self.message_start;
        match self.parts[start..].binary_search_by_key(&shard, |(shard, _)| *shard) {
            Ok(index) => self.parts[start + index].1.append(&mut ops),
            Err(index) => self.parts.insert(start + index, (shard, ops)),
        }
        if self.size % MESSAGE_SIZE_MAX + size >= MESSAGE_SIZE_MAX {
            self.message_start = self.parts.len();
        }
        self.size += size;
    }

    /// The shard of each part.
    pub(super) fn shards(&self) -> impl Iterator<Item = u16> + Clone {
        self.parts.iter().map(|(shard, _)| *shard)
    }

    pub(super) fn into_parts(self) -> Written {
        self.parts
    }
}

impl Deref for Parts {
    type Target = [(u16, Vec<OwnedOp>)];

    fn deref(&self) -> &Self::Target {
        &self.parts
    }
}
