//! The order of a sorted set by (score, member): derived rows beside the members.
//!
//! A score is what the last writer wrote plus increments, so it changes with three families of
//! cells. Whenever one of them changes, the member's row in the index is updated, and the key's
//! metadata counts the rows; nothing of it is replicated or part of the digest.

use cells::types::counter::Tally;
use cells::types::zset::{self, Toward};
use cells::{Cell, CellAddress, Family, KeyAddress, ReadControl};
use storage::{Row, ScanControl, Store};

use crate::error::ReplicaError;
use crate::read::reader::Reader;
use crate::replica::Replica;
use crate::write::edit::{Edit, Listed, Target};

/// First byte of the index's columns; they sort after all cells of the key.
pub(crate) const SCORE_COLUMN: u8 = 0xf0;

/// A member whose score may change, with its score before.
pub(crate) struct Scored<'a> {
    member: &'a [u8],
    before: Option<f64>,
    after: After,
}

/// The member's score after the change.
enum After {
    Known(Option<f64>),
    /// A cell is malformed, perhaps the one that is replaced. So it is read after the write.
    Unread,
}

impl Replica {
    /// Records a member's score before one of its cells changes.
    pub(crate) fn score_before<'a>(
        &self,
        store: &mut dyn Store,
        &Target { address, group, row, .. }: &Target<'a>,
        edit: &Edit,
    ) -> Option<Scored<'a>> {
        let family = address.family()?;
        if !matches!(family, Family::ZsetMember | Family::ZsetCount | Family::ZsetFloor) {
            return None;
        }
        // A malformed column is not indexed.
        let member = zset::member_of(address.column).ok()??;
        if family == Family::ZsetMember && self.has_written_scores(store, group) {
            let after = After::Known(edit.after.score);
            return Some(Scored { member, before: edit.before.score, after });
        }
        let mut read = || {
            let (cells, cell) =
                (&mut self.stored_reader(store, address.key)?, self.decode_row(row)?);
            zset::scores_around(cells, member, (address.column, &cell))
        };
        Some(match read() {
            Ok([before, after]) => Scored { member, before, after: After::Known(after) },
            Err(_) => {
                let before = self.score_of(store, address.key, member);
                Scored { member, before, after: After::Unread }
            }
        })
    }

    /// Whether the key has no increments and no expiry record, so that written scores are final.
    fn has_written_scores(&self, store: &mut dyn Store, group: &[u8]) -> bool {
        self.read_metadata(store, group).is_ok_and(|metadata| {
            metadata.count(Family::ZsetCount) == 0 && metadata.count(Family::KeyExpiry) == 0
        })
    }

    /// Moves the member's index row to its new score.
    pub(crate) fn score_after(
        &mut self,
        store: &mut dyn Store,
        key: KeyAddress<'_>,
        group: &[u8],
        scored: &Scored<'_>,
    ) -> Result<(), ReplicaError> {
        let after = match scored.after {
            After::Known(score) => score,
            After::Unread => self.score_of(store, key, scored.member),
        };
        if after.map(f64::to_bits) == scored.before.map(f64::to_bits) {
            return Ok(());
        }
        if after.is_some() != scored.before.is_some() {
            let listed = if after.is_some() { Listed::Yes } else { Listed::No };
            self.count_in_metadata(store, group, SCORE_COLUMN, listed)?;
        }
        let column = &mut self.scratch.index;
        if let Some(before) = scored.before {
            put_score_column(before, scored.member, column);
            store.delete(Row { shard: self.rows, group, column })?;
            self.ranks.follow(group, column, Listed::No);
        }
        if let Some(after) = after {
            put_score_column(after, scored.member, column);
            store.put(Row { shard: self.rows, group, column }, &[])?;
            self.ranks.follow(group, column, Listed::Yes);
        }
        Ok(())
    }

    /// The score from all live versions, ignoring the key's expiry.
    fn score_of(&self, store: &mut dyn Store, key: KeyAddress<'_>, member: &[u8]) -> Option<f64> {
        zset::score(&mut self.stored_reader(store, key).ok()?, member).ok()?
    }
}

impl Reader<'_> {
    /// Visits the stored index of the reader's key, including members of an expired key.
    pub(crate) fn visit_scores(
        &mut self,
        from: Option<&[u8]>,
        toward: Toward,
        visit: &mut dyn FnMut(&[u8]) -> ReadControl,
    ) -> Result<(), ReplicaError> {
        let column = match (from, toward) {
            (Some(from), _) => [&[SCORE_COLUMN], from].concat(),
            (None, Toward::Up) => vec![SCORE_COLUMN],
            (None, Toward::Down) => vec![SCORE_COLUMN + 1],
        };
        let at = Row { shard: self.replica.rows, group: &self.group, column: &column };
        let mut look = |column: &[u8], _: &[u8]| match column.split_first() {
            Some((&SCORE_COLUMN, key)) if visit(key) == ReadControl::Continue => {
                ScanControl::Continue
            }
            Some((byte, _)) if *byte > SCORE_COLUMN && toward == Toward::Down => {
                ScanControl::Continue
            }
            _ => ScanControl::Stop,
        };
        match toward {
            Toward::Up => self.store.scan_group(at, &mut look)?,
            Toward::Down => self.store.scan_group_back(at, &mut look)?,
        }
        Ok(())
    }
}

/// The score in a member's own cell, without increments.
pub(crate) fn written_score(address: CellAddress<'_>, cell: &Cell<'_>) -> Option<f64> {
    let is_member = address.family() == Some(Family::ZsetMember);
    is_member.then(|| zset::visible_score(cell, &Tally::default()).ok().flatten()).flatten()
}

pub(crate) fn score_column(score: f64, member: &[u8]) -> Vec<u8> {
    let mut column = Vec::new();
    put_score_column(score, member, &mut column);
    column
}

fn put_score_column(score: f64, member: &[u8], out: &mut Vec<u8>) {
    out.clear();
    out.push(SCORE_COLUMN);
    out.extend_from_slice(&zset::score_key(score));
    out.extend_from_slice(member);
}
