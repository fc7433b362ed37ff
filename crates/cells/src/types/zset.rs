//! The sorted set: members with scores; adding wins over a concurrent removal.
//!
//! A score is what the last writer wrote plus the increments that no write has reset. The order by
//! (score, member) is not replicated: each replica derives it with [`index_key`] from its visible
//! scores.
//!
//! ```text
//! payload: 0 | score 8 B, as in `score_key`; or a version of the member's counter
//! ```

use super::counter::{self, Tally};
use super::{Draft, Elements, Fixed, TypeError};
use crate::{Cell, Family, ReadCells, ReadControl};

/// Smaller increments would keep only nine or fewer significant digits in seventeen places.
const INCREMENT_MIN: f64 = 1e-8;

/// The first byte of a written score.
const WRITE: u8 = 0;

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Toward {
    /// Ascending.
    Up,
    /// Descending.
    Down,
}

/// Encodes a score in eight order-preserving bytes; -0 and +0 are equal.
#[must_use]
pub fn score_key(score: f64) -> [u8; 8] {
    assert!(!score.is_nan(), "a score is a number");
    // Adding zero turns the negative zero into the positive one.
    let bits = (score + 0.0).to_bits();
    let sign = 1 << 63;
    let ordered = if bits & sign == 0 { bits | sign } else { !bits };
    ordered.to_be_bytes()
}

/// Decodes a [`score_key`]; `None` for NaN.
#[must_use]
#[inline]
pub fn score_of_key(key: [u8; 8]) -> Option<f64> {
    let ordered = u64::from_be_bytes(key);
    let sign = 1 << 63;
    let bits = if ordered & sign > 0 { ordered ^ sign } else { !ordered };
    Some(f64::from_bits(bits)).filter(|score| !score.is_nan())
}

/// Returns a member's key in the index by score.
#[must_use]
pub fn index_key(score: f64, member: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(size_of::<f64>() + member.len());
    key.extend_from_slice(&score_key(score));
    key.extend_from_slice(member);
    key
}

/// Splits an index key into score and member; `None` if it is malformed.
#[must_use]
#[inline]
pub fn split_index_key(key: &[u8]) -> Option<(f64, &[u8])> {
    let (score, member) = key.split_first_chunk::<8>()?;
    Some((score_of_key(*score)?, member))
}

/// Computes a member's score from its cell; `None` if it is absent.
///
/// # Errors
/// A `Malformed` cell.
pub fn visible_score(cell: &Cell<'_>) -> Result<Option<f64>, TypeError> {
    match &cell.live[..] {
        [only] if counter::is_written(only.payload) => read_score(only.payload).map(Some),
        [only] if let Some(total) = counter::total_of(only) => Ok(Some(total.to_float())),
        _ => Ok(score_of(written_score(cell)?, Tally::of(cell)?.total())),
    }
}

fn written_score(cell: &Cell<'_>) -> Result<Option<f64>, TypeError> {
    let written = cell.live.iter().filter(|version| counter::is_written(version.payload));
    let winner = written.max_by_key(|version| version.rank());
    winner.map(|version| read_score(version.payload)).transpose()
}

fn score_of(written: Option<f64>, increments: Option<Fixed>) -> Option<f64> {
    increments.map(|total| sum(written, total)).or(written)
}

/// Returns the member of a cell; `None` for cells of other types.
#[must_use]
pub fn member_of(column: &[u8]) -> Option<&[u8]> {
    column.strip_prefix(&[Family::ZsetMember as u8])
}

/// Returns a member's score.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn score(cells: &mut impl ReadCells, member: &[u8]) -> Result<Option<f64>, TypeError> {
    cells.read_in(Family::ZsetMember, member, visible_score)?
}

/// Gives a member a score; returns whether the member was new. Each member may occur only once per
/// draft.
///
/// # Errors
/// `NotANumber` scores; reading failed, or `Malformed` cells.
pub fn add(
    cells: &mut impl ReadCells,
    member: &[u8],
    score: f64,
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    if score.is_nan() {
        return Err(TypeError::NotANumber);
    }
    let mut payload = [WRITE; 9];
    payload[1..].copy_from_slice(&score_key(score));
    draft.overwrite(cells, Family::ZsetMember.column(member), payload.to_vec(), None)
}

/// Adds to a member's score; returns the new score. An absent member counts as zero. Infinite and
/// huge increments, and those of less than 1e-8, are writes of the sum: the last writer wins.
///
/// # Errors
/// `NotFinite` when the sum is not a number; reading failed, or `Malformed` cells.
pub fn increment(
    cells: &mut impl ReadCells,
    member: &[u8],
    by: f64,
    draft: &mut Draft,
) -> Result<f64, TypeError> {
    let found = Member::read(cells, member)?;
    increment_found(cells, &found, by, draft)
}

/// A member as it was read.
#[derive(Debug)]
pub struct Member<'a> {
    name: &'a [u8],
    written: Option<f64>,
    tally: Tally,
    /// Its score, if it exists.
    pub score: Option<f64>,
}

impl<'a> Member<'a> {
    /// Reads a member.
    ///
    /// # Errors
    /// Reading failed, or `Malformed` cells.
    pub fn read(cells: &mut impl ReadCells, name: &'a [u8]) -> Result<Self, TypeError> {
        cells.read_in(Family::ZsetMember, name, |cell| {
            let tally = Tally::of(cell)?;
            let written = written_score(cell)?;
            Ok(Self { name, written, score: score_of(written, tally.total()), tally })
        })?
    }
}

/// As [`increment`], for a member that has been read already.
///
/// # Errors
/// As [`increment`].
pub fn increment_found(
    cells: &mut impl ReadCells,
    &Member { name: member, written, ref tally, score: shown }: &Member<'_>,
    by: f64,
    draft: &mut Draft,
) -> Result<f64, TypeError> {
    let before = shown.unwrap_or(0.0);
    if (before + by).is_nan() {
        return Err(TypeError::NotFinite);
    }
    if by == 0.0 && shown.is_some() {
        return Ok(before);
    }
    let total = tally.total().unwrap_or_default();
    let amount = Fixed::from_float(by).filter(|_| by.abs() >= INCREMENT_MIN);
    match amount.and_then(|amount| Some((amount, total.checked_add(amount)?))) {
        Some((amount, total)) => {
            tally.add(Family::ZsetMember.column(member), amount, None, draft);
            // Not from `before`, which is rounded: a read must find the score that is returned.
            Ok(sum(written, total))
        }
        None => {
            add(cells, member, before + by, draft)?;
            Ok(before + by)
        }
    }
}

/// Removes a member; returns whether it existed.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn remove(
    cells: &mut impl ReadCells,
    member: &[u8],
    draft: &mut Draft,
) -> Result<bool, TypeError> {
    draft.delete(cells, Family::ZsetMember.column(member))
}

/// Returns every member with its score, in the order of (score, member).
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn members(cells: &mut impl ReadCells) -> Result<Vec<(Vec<u8>, f64)>, TypeError> {
    let mut members = Vec::new();
    cells.scan_prefix(&[Family::ZsetMember as u8], |member, cell| {
        members.extend(visible_score(cell)?.map(|score| (member.to_vec(), score)));
        Ok(ReadControl::Continue)
    })?;
    members.sort_by_cached_key(|(member, score)| index_key(*score, member));
    Ok(members)
}

/// Returns up to `limit` members after `after`, in the order of their names.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn page(
    cells: &mut impl ReadCells,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Vec<u8>>, TypeError> {
    Elements { cells, family: Family::ZsetMember }.page(after, limit)
}

/// Counts the members.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    cells.count(Family::ZsetMember)
}

/// Returns the score that a version has written.
///
/// # Errors
/// A `Malformed` payload.
pub fn read_score(payload: &[u8]) -> Result<f64, TypeError> {
    let key = payload.strip_prefix(&[WRITE]).and_then(|key| key.try_into().ok());
    key.and_then(score_of_key).ok_or(TypeError::Malformed(Family::ZsetMember))
}

/// Adds in decimal if the score is representable, so that 0.1 + 0.2 is 0.3.
fn sum(written: Option<f64>, total: Fixed) -> f64 {
    let Some(score) = written else { return total.to_float() };
    if total == Fixed::ZERO {
        return score;
    }
    let exact = Fixed::from_float(score).filter(|fixed| fixed.to_float() == score);
    let sum = exact.and_then(|score| score.checked_add(total));
    sum.map_or_else(|| score + total.to_float(), Fixed::to_float)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn score_keys_preserve_order_and_round_trip() {
        let mut scores = vec![
            f64::NEG_INFINITY,
            f64::MIN,
            -1.5,
            -f64::MIN_POSITIVE,
            -5e-324,
            0.0,
            5e-324,
            1.0,
            1.5,
            f64::MAX,
            f64::INFINITY,
        ];
        let mut rng = fastrand::Rng::with_seed(6);
        scores.extend((0..5_000).map(|_| f64::from_bits(rng.u64(..))).filter(|s| !s.is_nan()));
        scores.sort_by(f64::total_cmp);
        for pair in scores.windows(2) {
            assert_eq!(pair[0] < pair[1], score_key(pair[0]) < score_key(pair[1]), "{pair:?}");
        }
        for score in scores {
            assert_eq!(score_of_key(score_key(score)), Some(score));
        }
        assert_eq!(score_key(-0.0), score_key(0.0));
        assert!(index_key(1.0, b"b") > index_key(1.0, b"a"));
        assert!(index_key(-0.0, b"b") > index_key(0.0, b"a"));
        assert_eq!(score_of_key([0xff; 8]), None);
    }
}
