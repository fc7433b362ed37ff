//! A whole stream as one value, for `COPY`, `RENAME` and `DUMP`.

use std::collections::BTreeMap;

use causality::{Dots, Millis, NodeId};
use codec::{Coded, coded_struct};

use super::entries::{EntryAddress, insert};
use super::groups::{NAME_SIZE_MAX, Position, below, group_column};
use super::pending::{FIRST, column};
use super::{CONSUMERS, Entry, GROUPS, HEADER, Header, IdRange, Pending, Stream, StreamId};
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};
use crate::{ReadCells, ReadControl};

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
    consumers: BTreeMap<Vec<u8>, Millis>,
    pending: Vec<Pending>,
}
coded_struct!(GroupCopy { position, consumers, pending });

impl StreamCopy {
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
            for (name, seen) in consumers {
                put([below(CONSUMERS, group).as_slice(), name].concat(), seen.to_bytes());
            }
            pending.iter().for_each(|one| put(column(group, one.id, FIRST), one.to_bytes()));
        }
    }
}

impl<R: ReadCells> Stream<'_, R> {
    /// Reads all of the stream.
    pub fn copy(&mut self) -> Result<StreamCopy, TypeError> {
        let starts = self.starts(|_| Some(StreamId::ZERO));
        let stored = self.collect(starts, IdRange::ALL, Toward::Up, u64::MAX)?;
        let entries = stored.into_iter().map(|stored| (stored.node, stored.entry)).collect();
        let mut groups = BTreeMap::new();
        for (name, position) in self.get_all(&GROUPS)? {
            let consumers = self.get_all(&below(CONSUMERS, &name))?.into_iter().collect();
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
