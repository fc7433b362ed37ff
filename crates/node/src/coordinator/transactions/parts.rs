//! What a transaction has written, as the parts in which it is replicated.

use std::ops::Deref;

use cells::{OpList, OpRun};

use crate::coordinator::writes::Written;

/// Operations by message, and within each by shard.
#[derive(Debug)]
pub(super) struct Parts {
    parts: Written,
    /// The index of the first part of the last message.
    message_start: usize,
    /// The approximate size of all, in bytes.
    pub(super) size: usize,
    message_size_max: usize,
}

impl Parts {
    pub(super) fn new(message_size_max: usize) -> Self {
        Self { parts: Written::default(), message_start: 0, size: 0, message_size_max }
    }

    /// Adds the operations of one call. They stay together if they fit into a message.
    pub(super) fn add(&mut self, shard: u16, ops: OpList) {
        let size = ops.size();
        if size > self.message_size_max && ops.runs().len() > 1 {
            return self.add_in_pieces(shard, ops);
        }
        self.push(shard, ops, size);
    }

    #[cold]
    fn add_in_pieces(&mut self, shard: u16, ops: OpList) {
        let mut rest = ops.into_runs().into_iter();
        while rest.len() > 0 {
            let room = self.message_size_max - self.size % self.message_size_max;
            let mut size = 0;
            let fills = |run: &OpRun| {
                size += run.size();
                size >= room
            };
            let count = rest.as_slice().iter().position(fills).map_or(rest.len(), |last| last + 1);
            self.push(shard, rest.by_ref().take(count).collect(), size);
        }
    }

    fn push(&mut self, shard: u16, ops: OpList, size: usize) {
        let start = self.message_start;
        match self.parts[start..].binary_search_by_key(&shard, |(shard, _)| *shard) {
            Ok(index) => self.parts[start + index].1.append(ops),
            Err(index) => self.parts.insert(start + index, (shard, ops)),
        }
        if self.size % self.message_size_max + size >= self.message_size_max {
            self.message_start = self.parts.len();
        }
        self.size += size;
    }

    /// The shard of each part.
    pub(super) fn shards(&self) -> impl Iterator<Item = u16> + Clone {
        self.parts.iter().map(|(shard, _)| *shard)
    }

    /// Takes all parts, and begins anew.
    pub(super) fn take_parts(&mut self) -> Written {
        std::mem::replace(self, Self::new(self.message_size_max)).parts
    }

    pub(super) fn into_parts(self) -> Written {
        self.parts
    }
}

impl Deref for Parts {
    type Target = [(u16, OpList)];

    fn deref(&self) -> &Self::Target {
        &self.parts
    }
}
