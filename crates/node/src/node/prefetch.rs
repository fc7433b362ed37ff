//! Prefetching: loads the memory that the next events will read, for all of them at once.

use api::{Call, CallOrder};
use cells::KeyAddress;
use cells::types::Item;
use replica::{Prefetch, prefetch};
use storage::{ReadId, Store};
use wire::Message;

use super::Node;
use crate::context::Context;
use crate::event::Event;

impl Context {
    /// Whether some rows of a shard are only on disk.
    #[inline]
    pub(crate) fn has_rows_on_disk(&self, shard: u16) -> bool {
        self.replicas.get(shard).is_some_and(|it| self.store.has_rows_on_disk(it.rows()))
    }

    /// Begins to read from disk what an access would wait for; see [`Store::read_ahead`].
    #[inline]
    pub(crate) fn read_ahead(&mut self, shard: u16, access: Prefetch<'_>) -> Option<ReadId> {
        self.replicas.get_mut(shard)?.read_ahead(&mut self.store, access)
    }
}

/// An item of a key, and whether it will be written.
type Target<'a> = (KeyAddress<'a>, Item<'a>, bool);

impl Node<dyn Store> {
    /// Prefetches for the events that come next. This affects only speed.
    pub fn prefetch<'a>(&self, events: impl Iterator<Item = &'a Event>) {
        prefetch(
            &self.cx.store,
            &self.cx.replicas,
            events.flat_map(|event| self.prefetch_of(event)),
        );
    }

    /// Prefetches the items that are accessed next.
    pub fn prefetch_items<'a>(&self, items: impl Iterator<Item = Target<'a>>) {
        self.prefetch_in_shards(items.map(|target| (self.shard_of(target.0.key), target)));
    }

    /// The same for items whose shards are known.
    pub fn prefetch_in_shards<'a>(&self, items: impl Iterator<Item = (u16, Target<'a>)>) {
        let ahead = items
            .map(|(shard, (key, item, is_write))| (shard, Prefetch::Item { key, item, is_write }));
        prefetch(&self.cx.store, &self.cx.replicas, ahead);
    }

    /// Prefetches for the calls that a transaction makes next.
    pub fn prefetch_calls(&self, calls: &[Call]) {
        let ahead = calls.iter().filter_map(|call| self.prefetch_of_call(call));
        prefetch(&self.cx.store, &self.cx.replicas, ahead);
    }

    /// The main item that a call accesses, with its shard.
    fn prefetch_of_call<'a>(&self, call: &'a Call) -> Option<(u16, Prefetch<'a>)> {
        let key = call.address();
        let item = call.operation.first_item();
        let access = Prefetch::Item { key, item, is_write: call.operation.is_write() };
        (!key.key.is_empty()).then(|| (self.cx.topology.shard_of(key.key), access))
    }

    /// The main items that an event accesses, each with its shard.
    fn prefetch_of<'a>(
        &self,
        event: &'a Event,
    ) -> impl Iterator<Item = (u16, Prefetch<'a>)> + use<'a> {
        let called = match event {
            Event::Called { call, .. } => self.prefetch_of_call(call).filter(|(shard, _)| {
                // Most other calls are forwarded.
                call.order == CallOrder::Near
                    || self.coordinator.primaries.leads(self.cx.now, *shard)
            }),
            _ => None,
        };
        let first = match event {
            Event::Received {
                message: message @ (Message::Unit(_) | Message::Frame(_)), ..
            } => message.parts().first(),
            _ => None,
        };
        let (shard, runs) = first.map_or((0, &[][..]), |part| (part.shard.0, part.ops.runs()));
        let written = runs.iter().map(move |run| (shard, Prefetch::Cell(run.head().cell.borrow())));
        called.into_iter().chain(written)
    }
}
