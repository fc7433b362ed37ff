//! The sorted set: members with scores; adding wins over a concurrent removal.
//!
//! A score is what the last writer wrote plus the increments that no write has reset. The order by
//! (score, member) is not replicated: each replica derives it with [`index_key`] from its visible
//! scores.

use std::collections::BTreeMap;

use super::counter::{self, Part, Tally, name_subkey, read_name};
use super::pick::Ordered;
use super::{Draft, Elements, Fixed, TypeError};
use crate::{Cell, Family, ReadCells, ReadControl};

/// Smaller increments would keep only nine or fewer significant digits in seventeen places.
const INCREMENT_MIN: f64 = 1e-8;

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
pub fn score_of_key(key: [u8; 8]) -> Option<f64> {
    let ordered = u64::from_be_bytes(key);
    let sign = 1 << 63;
    let bits = if ordered & sign > 0 { ordered ^ sign } else { !ordered };
    Some(f64::from_bits(bits)).filter(|score| !score.is_nan())
}

/// Returns a member's key in the index by score.
#[must_use]
pub fn index_key(score: f64, member: &[u8]) -> Vec<u8> {
    [&score_key(score)[..], member].concat()
}

/// Splits an index key into score and member; `None` if it is malformed.
#[must_use]
pub fn split_index_key(key: &[u8]) -> Option<(f64, &[u8])> {
    let (score, member) = key.split_first_chunk::<8>()?;
    Some((score_of_key(*score)?, member))
}

/// Computes a member's score from its cell and its increments; `None` if it is absent.
///
/// # Errors
/// A `Malformed` cell.
pub fn visible_score(cell: &Cell<'_>, tally: &Tally) -> Result<Option<f64>, TypeError> {
    let written = match cell.winner() {
        Some(version) => Some(read_score(version.payload)?),
        None => None,
    };
    Ok(match (written, tally.total()) {
        (written, None) => written,
        (None, Some(total)) => Some(total.to_float()),
        (Some(written), Some(total)) => Some(sum(written, total)),
    })
}

/// Returns the member whose score a cell is part of; `None` for cells of other types.
///
/// # Errors
/// `Malformed` columns.
pub fn member_of(column: &[u8]) -> Result<Option<&[u8]>, TypeError> {
    let Some((byte, subkey)) = column.split_first() else { return Ok(None) };
    match Family::from_byte(*byte) {
        Some(Family::ZsetMember) => Ok(Some(subkey)),
        Some(family @ (Family::ZsetCount | Family::ZsetFloor)) => {
            read_name(counter::split_birth(subkey, family)?.0, Family::ZsetCount).map(Some)
        }
        _ => Ok(None),
    }
}

/// Returns a member's score.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn score(cells: &mut impl ReadCells, member: &[u8]) -> Result<Option<f64>, TypeError> {
    let tally = match cells.families().may_have(Family::ZsetCount) {
        true => counter::tally(cells, Part::Zset, &name_subkey(member))?,
        false => Tally::default(),
    };
    cells.read_in(Family::ZsetMember, member, |cell| visible_score(cell, &tally))?
}

/// Returns a member's score as it is, and as it will be when one of its columns holds `cell`.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn scores_around(
    cells: &mut impl ReadCells,
    member: &[u8],
    (column, cell): (&[u8], &Cell<'_>),
) -> Result<[Option<f64>; 2], TypeError> {
    if column[0] == Family::ZsetMember as u8 {
        let tally = counter::tally(cells, Part::Zset, &name_subkey(member))?;
        let before = cells.read(column, |old| visible_score(old, &tally))??;
        return Ok([before, visible_score(cell, &tally)?]);
    }
    let [before, after] = counter::tallies_around(cells, Part::Zset, (column, cell))?;
    cells.read_in(Family::ZsetMember, member, |written| {
        Ok([visible_score(written, &before)?, visible_score(written, &after)?])
    })?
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
    let column = Family::ZsetMember.column(member);
    let is_new = draft.overwrite(cells, column, score_key(score).to_vec(), None)?;
    let was_counted = reset(cells, member, draft)?;
    Ok(is_new && !was_counted)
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
    subkey: Vec<u8>,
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
        let subkey = name_subkey(name);
        let tally = counter::tally(cells, Part::Zset, &subkey)?;
        let score =
            cells.read_in(Family::ZsetMember, name, |cell| visible_score(cell, &tally))??;
        Ok(Self { name, subkey, tally, score })
    }
}

/// As [`increment`], for a member that has been read already.
///
/// # Errors
/// As [`increment`].
pub fn increment_found(
    cells: &mut impl ReadCells,
    &Member { name: member, ref subkey, ref tally, score: shown }: &Member<'_>,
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
    match amount.filter(|amount| total.checked_add(*amount).is_some()) {
        Some(amount) => {
            tally.add(Part::Zset, subkey, amount, draft);
            Ok(sum(before, amount))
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
    let was_written = draft.delete(cells, Family::ZsetMember.column(member))?;
    let was_counted = reset(cells, member, draft)?;
    Ok(was_written || was_counted)
}

/// Resets the observed increments of a member; returns whether there were any.
fn reset(cells: &mut impl ReadCells, member: &[u8], draft: &mut Draft) -> Result<bool, TypeError> {
    if !cells.families().may_have(Family::ZsetCount) {
        return Ok(false);
    }
    let subkey = name_subkey(member);
    let tally = counter::tally(cells, Part::Zset, &subkey)?;
    tally.reset(Part::Zset, &subkey, draft);
    Ok(tally.total().is_some())
}

/// Returns every member with its score, in the order of (score, member).
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn members(cells: &mut impl ReadCells) -> Result<Vec<(Vec<u8>, f64)>, TypeError> {
    let mut tallies = tallies(cells)?;
    let nothing = Tally::default();
    let mut members = Vec::new();
    cells.scan_prefix(&[Family::ZsetMember as u8], |member, cell| {
        let tally = tallies.remove(member).unwrap_or_else(|| nothing.clone());
        let score = visible_score(cell, &tally)?;
        members.extend(score.map(|score| (member.to_vec(), score)));
        Ok(ReadControl::Continue)
    })?;
    let counted = tallies
        .into_iter()
        .filter_map(|(member, tally)| tally.total().map(|total| (member, total.to_float())));
    members.extend(counted);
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
    let mut members = Elements { cells, family: Family::ZsetMember }.page(after, limit)?;
    // Counters are stored by the length of the name first: each length is a sorted run.
    let (family, mut next_run) = (Family::ZsetCount, Vec::new());
    while let Some(first) = (Elements { cells, family }).first_from(&next_run)? {
        let (subkey, _) = counter::split_birth(&first, family)?;
        let size = read_name(subkey, Family::ZsetCount)?.len();
        let (prefix, start) = (&subkey[..subkey.len() - size], after.unwrap_or_default());
        let from = [prefix, &start[..size.min(start.len())]].concat();
        let fits = |subkey: &[u8]| subkey.get(prefix.len()..) > after;
        for subkey in counter::page(cells, Part::Zset, prefix, &from, limit, fits)? {
            members.push(read_name(&subkey, Family::ZsetCount)?.to_vec());
        }
        next_run = prefix.to_vec();
        *next_run.last_mut().expect("a varint ends in a byte below 128") += 1;
    }
    members.sort_unstable();
    members.dedup();
    members.truncate(limit);
    Ok(members)
}

/// Counts the members.
///
/// # Errors
/// Reading failed, or `Malformed` cells.
pub fn count(cells: &mut impl ReadCells) -> Result<u64, TypeError> {
    match cells.cardinality(Part::Zset)? {
        Some(count) => Ok(count),
        None => Ok(members(cells)?.len() as u64),
    }
}

/// Reads the increments of every member, by member.
fn tallies(cells: &mut impl ReadCells) -> Result<BTreeMap<Vec<u8>, Tally>, TypeError> {
    let by_subkey = counter::tallies(cells, Part::Zset)?.into_iter();
    let named = by_subkey
        .map(|(subkey, tally)| Ok((read_name(&subkey, Family::ZsetCount)?.to_vec(), tally)));
    named.collect()
}

/// Returns the score that a version has written.
///
/// # Errors
/// A `Malformed` payload.
pub fn read_score(payload: &[u8]) -> Result<f64, TypeError> {
    let key = <[u8; 8]>::try_from(payload).ok();
    key.and_then(score_of_key).ok_or(TypeError::Malformed(Family::ZsetMember))
}

/// Adds in decimal if the score is representable, so that 0.1 + 0.2 is 0.3.
fn sum(score: f64, total: Fixed) -> f64 {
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
