//! A whole stream as one value, for `COPY`, `RENAME` and `DUMP`.

use std::collections::BTreeMap;

use causality::{Dots, Millis, NodeId};
use codec::{Coded, coded_struct};

use super::entries::{EntryAddress, insert};
use super::groups::{Activity, NAME_SIZE_MAX, Position, below, group_column};
use super::pending::{FIRST, column};
use super::{
    CONSUMERS, ConsumerInfo, Entry, GROUPS, GroupInfo, HEADER, Header, IdRange, Pending,
    ReadStream, Stream, StreamId, StreamInfo,
};
use crate::ReadControl;
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};

/// A complete copy of a stream. Entries keep their partitions, which group positions refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamCopy {
    header: Header,
    entries: Vec<(NodeId, Entry)>,
    groups: BTreeMap<Vec<u8>, GroupCopy>,
}
coded_struct!(StreamCopy { header, entries, groups });

#[derive(Clone, Debug, PartialEq, Eq)]
struct GroupCopy {
    position: Position,
    /// When each was seen, and got an entry.
    consumers: BTreeMap<Vec<u8>, (Millis, Option<Millis>)>,
    pending: Vec<Pending>,
}
coded_struct!(GroupCopy { position, consumers, pending });

impl StreamCopy {
    /// Builds a stream without groups, whose entries come from outside the cluster.
    pub fn new(
        entries: impl Iterator<Item = Entry>,
        last: StreamId,
        max_deleted: StreamId,
        removed_count: u64,
    ) -> Self {
        let entries = entries.map(|entry| (NodeId(0), entry)).collect();
        Self { header: Header { last, max_deleted, removed_count }, entries, groups: [].into() }
    }

    /// Adds a group that has delivered all entries up to an id.
    pub fn add_group(
        &mut self,
        name: Vec<u8>,
        (last, read_count): (StreamId, Option<u64>),
        all: BTreeMap<Vec<u8>, ConsumerInfo>,
    ) {
        let (mut consumers, mut pending) = (BTreeMap::new(), Vec::new());
        for (name, consumer) in all {
            consumers.insert(name, (consumer.seen, consumer.active));
            pending.extend(consumer.pending);
        }
        pending.sort_unstable();
        let position = Position::after(last, read_count);
        self.groups.insert(name, GroupCopy { position, consumers, pending });
    }

    /// Takes it apart, for a server that has one partition. Each consumer lists all its pending
    /// entries, and the groups none.
    #[must_use]
    pub fn into_parts(self) -> (StreamInfo, Vec<GroupInfo>, Vec<Entry>) {
        let Self { header: Header { last, max_deleted, removed_count }, entries, groups } = self;
        let groups: Vec<_> = groups.into_iter().map(|(name, it)| it.info(name, &entries)).collect();
        let entries: Vec<_> = entries.into_iter().map(|(_, entry)| entry).collect();
        let (length, group_count) = (entries.len() as u64, groups.len() as u64);
        let ends = entries.first().cloned().zip(entries.last().cloned());
        let added_count = length.saturating_add(removed_count);
        (StreamInfo { length, added_count, last, max_deleted, group_count, ends }, groups, entries)
    }

    /// Returns the entries.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().map(|(_, entry)| entry)
    }

    /// Validates a copy from an untrusted source.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_entry = |Entry { id, fields }: &Entry| {
            *id > StreamId::ZERO && !fields.is_empty() && fields.len().is_multiple_of(2)
        };
        let places = self.entries.iter().map(|(node, entry)| (entry.id, node));
        let is_rising =
            |group: &GroupCopy| group.pending.is_sorted_by(|one, next| one.id < next.id);
        self.entries().all(is_entry)
            && places.is_sorted_by(|one, next| one < next)
            && self.groups.values().all(is_rising)
            && self.groups.keys().all(|name| name.len() <= NAME_SIZE_MAX)
    }

    /// How many entries, consumers and pending entries it has.
    #[must_use]
    pub fn elements_count(&self) -> usize {
        let groups = self.groups.values().map(|one| 1 + one.consumers.len() + one.pending.len());
        self.entries.len() + groups.sum::<usize>()
    }

    /// Writes the stream to a key that the draft has emptied.
    pub fn write(&self, draft: &mut Draft) {
        let mut tails = BTreeMap::new();
        for (node, Entry { id, fields }) in &self.entries {
            let previous = tails.insert(node, draft.next_dot());
            insert(EntryAddress { id: *id, node: *node }, previous, fields, draft);
        }
        let mut put = |column, payload| draft.insert(column, Dots::new(), payload, None);
        put(HEADER.to_vec(), self.header.to_bytes());
        for (group, GroupCopy { position, consumers, pending }) in &self.groups {
            put(group_column(group), position.to_bytes());
            for (name, &(seen, active)) in consumers {
                let column = [below(CONSUMERS, group).as_slice(), name].concat();
                put(column, Activity { seen, active }.to_bytes());
            }
            pending.iter().for_each(|one| put(column(group, one.id, FIRST), one.to_bytes()));
        }
    }
}

impl GroupCopy {
    fn info(self, name: Vec<u8>, entries: &[(NodeId, Entry)]) -> GroupInfo {
        let Self { position, consumers, pending } = self;
        let idle = |(name, (seen, active))| (name, ConsumerInfo::idle(seen, active));
        let mut consumers: BTreeMap<_, _> = consumers.into_iter().map(idle).collect();
        for one in pending {
            let unknown = ConsumerInfo::idle(one.delivered, Some(one.delivered));
            let consumer = consumers.entry(one.consumer.clone()).or_insert(unknown);
            consumer.pending_count += 1;
            consumer.pending.push(one);
        }
        // One id cannot say that a late entry is undelivered. Repeating others is the lesser harm.
        let passed = entries.iter().take_while(|(_, entry)| entry.id <= position.last);
        let mut late = passed.filter(|(node, entry)| entry.id > position.offset(*node));
        let (last, read_count) = match late.next().and_then(|(_, entry)| entry.id.previous()) {
            Some(before) => (before, None),
            None => (position.last, position.read_count),
        };
        let (lag, pending_range, pending) = (None, None, Vec::new());
        GroupInfo { name, last, read_count, lag, pending_range, pending, consumers }
    }
}

impl<R: ReadStream> Stream<'_, R> {
    /// Reads all of the stream.
    pub fn copy(&mut self) -> Result<StreamCopy, TypeError> {
        let starts = self.starts(|_| Some(StreamId::ZERO));
        let stored = self.collect(starts, IdRange::ALL, Toward::Up, u64::MAX)?;
        let entries = stored.into_iter().map(|stored| (stored.node, stored.entry)).collect();
        let mut groups = BTreeMap::new();
        for (name, position) in self.get_all(&GROUPS)? {
            let consumers = self.get_all::<Activity>(&below(CONSUMERS, &name))?.into_iter();
            let consumers = consumers.map(|(name, it)| (name, (it.seen, it.active))).collect();
            let mut pending = Vec::new();
            self.visit_pending(&name, StreamId::ZERO, &mut |one| {
                pending.push(one);
                ReadControl::Continue
            })?;
            groups.insert(name, GroupCopy { position, consumers, pending });
        }
        Ok(StreamCopy { header: self.header, entries, groups })
    }
}
