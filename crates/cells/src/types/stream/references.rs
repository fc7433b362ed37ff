//! Deletes and trims entries with regard to the groups that have yet to process them.

use std::collections::BTreeMap;

use codec::coded_enum;

use super::groups::Position;
use super::pending::{FIRST, column};
use super::{GROUPS, Keep, Pending, ReadStream, Stream, StreamId};
use crate::ReadControl;
use crate::types::zset::Toward;
use crate::types::{Draft, TypeError};

/// What a deletion does about the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum References {
    /// The entry stays pending where it is.
    Keep,
    /// It is pending nowhere afterwards.
    Delete,
    /// It is deleted only if every group has read and acknowledged it.
    Acknowledged,
}
coded_enum!(References { 0 => Keep, 1 => Delete, 2 => Acknowledged });

/// How many entries a trim looks up at a time.
const PAGE_COUNT: usize = 16;

/// The replies for an id.
const ABSENT: i64 = -1;
const DELETED: i64 = 1;
const REFERENCED: i64 = 2;

impl<R: ReadStream> Stream<'_, R> {
    /// Deletes entries; with a group, only those that it acknowledges now. Returns Redis's reply
    /// for each id, and how many entries were deleted.
    pub fn delete_with(
        &mut self,
        ids: &[StreamId],
        (references, acknowledging): (References, Option<&[u8]>),
        draft: &mut Draft,
    ) -> Result<(Vec<i64>, u64), TypeError> {
        let groups = if self.exists { self.get_all::<Position>(&GROUPS)? } else { Vec::new() };
        let (mut replies, mut known, mut deleted) = (Vec::new(), BTreeMap::new(), Vec::new());
        for id in ids {
            // The draft is not visible here, so an id that is repeated goes by its first reply.
            if let Some(first) = known.get(id) {
                let stays = *first == REFERENCED && acknowledging.is_none();
                replies.push(if stays { REFERENCED } else { ABSENT });
                continue;
            }
            let reply = self.release(*id, &groups, (references, acknowledging), draft)?;
            deleted.extend((reply == DELETED).then_some(*id));
            known.insert(*id, reply);
            replies.push(reply);
        }
        Ok((replies, self.delete(&deleted, draft)?))
    }

    /// Removes up to `wanted` of the oldest entries one by one, as far as the groups allow. `None`
    /// if there is no group.
    pub(super) fn trim_for_groups(
        &mut self,
        keep: Keep,
        references: References,
        wanted: u64,
        added: Option<StreamId>,
        draft: &mut Draft,
    ) -> Result<Option<u64>, TypeError> {
        let groups = if self.exists { self.get_all::<Position>(&GROUPS)? } else { Vec::new() };
        let Some(read_by_all) = groups.iter().map(|(_, position)| position.last).min() else {
            return Ok(None);
        };
        let is_candidate = |id| {
            !matches!(keep, Keep::From(kept) if id >= kept)
                && (references == References::Delete || id <= read_by_all)
        };
        let mut count = 0;
        let mut next = Some(StreamId::ZERO);
        while next.is_some() && count < wanted {
            let mut page = Vec::new();
            self.visit(self.starts(|_| next), Toward::Up, &mut |place, _| {
                page.extend(Some(place.id).filter(|id| is_candidate(*id)));
                let goes_on = is_candidate(place.id) && page.len() < PAGE_COUNT;
                Ok(if goes_on { ReadControl::Continue } else { ReadControl::Stop })
            })?;
            page.dedup();
            next = page.last().and_then(|id| id.next());
            for id in page {
                if count < wanted
                    && self.release(id, &groups, (references, None), draft)? == DELETED
                {
                    count += self.remove_entry(id, draft)?;
                }
            }
        }
        if count < wanted && count == self.length()? && added.is_some_and(is_candidate) {
            count += 1;
        }
        if count > 0 {
            self.write_header(count, draft)?;
        }
        Ok(Some(count))
    }

    /// Takes an entry from the groups as far as asked, and returns the reply for it.
    fn release(
        &mut self,
        id: StreamId,
        groups: &[(Vec<u8>, Position)],
        (references, acknowledging): (References, Option<&[u8]>),
        draft: &mut Draft,
    ) -> Result<i64, TypeError> {
        if let Some(group) = acknowledging
            && self.acknowledge(group, &[id], draft)? == 0
        {
            return Ok(ABSENT);
        }
        let mut nodes = Vec::new();
        for place in self.starts(|_| Some(id)) {
            if place.id == id && self.cells.read(&place.column(), |cell| !cell.live.is_empty())? {
                nodes.push(place.node);
            }
        }
        for (name, position) in groups {
            let is_other = acknowledging != Some(name);
            match references {
                References::Delete if is_other => drop(self.acknowledge(name, &[id], draft)?),
                References::Keep | References::Delete => {}
                References::Acknowledged => {
                    let is_late = nodes.iter().any(|node| id > position.offset(*node));
                    let pending = self.get::<Pending>(&column(name, id, FIRST))?;
                    if id > position.last || is_late || is_other && pending.is_some() {
                        return Ok(REFERENCED);
                    }
                }
            }
        }
        Ok(if nodes.is_empty() && acknowledging.is_none() { ABSENT } else { DELETED })
    }
}
