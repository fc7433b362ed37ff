//! The expiry of a whole key: a single cell that hides all expired elements.
//!
//! A register carries its expiry in each version. A key of many cells has an expiry record instead:
//! when the key expires, and what has already expired. A replica that writes to a key it sees as
//! expired stamps the version more than [`AHEAD_MS`] after the expiry; any earlier version is
//! hidden once the key expires. This tolerates small clock skew, and timestamps that are ahead of
//! their writer's clock. Versions with timestamps further ahead, as after a clock change, are
//! listed explicitly when the expiry is set.
//!
//! An expired record is never simply removed: the versions it hides would reappear.
//!
//! A record also keeps the latest expiry that it has replaced with an earlier one or with none.
//! Another datacenter may still be writing under that *former* expiry, so it takes effect once the
//! record's own has passed: what is written under an expiry ends.
//!
//! ```text
//! payload: expiry 8 B (all ones: never) | expired before 8 B, milliseconds, big-endian
//!        | 1, or 2 | clock of later versions that expire too | clock of those already expired
//!        | [former expiry 8 B]
//! ```

use causality::format::{put_clock, read_clock};
use causality::{Clock, Dot, Dots, HybridTime, Millis, SKEW_BOUND_MS};
use codec::{DecodeError, Reader};

use super::{Draft, History, TypeError, counter};
use crate::{Cell, Family, ReadCells, Version};

const NEVER: Millis = Millis(u64::MAX);

/// The most that a version's time may be ahead of its writer's clock.
const AHEAD_MS: u64 = SKEW_BOUND_MS;

/// Payload tags: without and with the clocks of explicitly listed versions.
const UNNAMED: u8 = 1;
const NAMED: u8 = 2;

/// A key's expiry record, with its siblings merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyExpiry {
    expiry: Millis,
    /// The versions that expire at `expiry`.
    expiring: ExpiredVersions,
    /// The versions hidden by earlier expiries.
    expired: ExpiredVersions,
    /// The latest expiry that was shortened or removed; 0 if there is none.
    former: Millis,
    /// When the newest sibling was written.
    written: Millis,
    dots: Dots,
}

/// One sibling of a record.
struct Decoded {
    expiry: Millis,
    expiring: ExpiredVersions,
    expired: ExpiredVersions,
    former: Millis,
}

/// The versions of a key that an expiry covers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpiredVersions {
    /// Covers every version with an earlier timestamp.
    before: Millis,
    /// Also covers these dots, whatever their timestamps.
    named: Clock,
}

impl ExpiredVersions {
    /// Whether the version with this dot and timestamp is covered.
    #[must_use]
    pub fn contains(&self, dot: Dot, time: HybridTime) -> bool {
        time.millis() < self.before || self.named.contains(dot)
    }

    fn is_empty(&self) -> bool {
        self.before == Millis(0) && self.named.is_empty()
    }

    fn add(&mut self, other: &Self) {
        self.before = self.before.max(other.before);
        self.named.union(&other.named);
    }
}

impl KeyExpiry {
    /// Joins the siblings of a record: the latest expiry wins, and what has expired stays expired.
    ///
    /// # Errors
    /// `Malformed` payloads.
    pub fn of(cell: &Cell<'_>) -> Result<Self, TypeError> {
        let mut record = Self {
            expiry: if cell.live.is_empty() { NEVER } else { Millis(0) },
            expiring: ExpiredVersions::default(),
            expired: ExpiredVersions::default(),
            former: Millis(0),
            written: cell.newest().millis(),
            dots: cell.dots(),
        };
        for version in &cell.live {
            let Decoded { expiry, expiring, expired, former } =
                decode(version.payload).map_err(|_| TypeError::Malformed(Family::KeyExpiry))?;
            record.expiry = record.expiry.max(expiry);
            record.expiring.add(&expiring);
            record.expired.add(&expired);
            record.former = record.former.max(former);
        }
        Ok(record)
    }

    /// Whether a record certainly hides nothing at `now`, which is quicker to see than to read it.
    #[must_use]
    pub fn hides_nothing(cell: &Cell<'_>, now: Millis) -> bool {
        cell.live.iter().all(|version| match version.payload.split_first_chunk() {
            Some((expiry, [0, 0, 0, 0, 0, 0, 0, 0, UNNAMED, ..])) => {
                Millis(u64::from_be_bytes(*expiry)) > now
            }
            _ => false,
        })
    }

    /// Reads the record of a key.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn read(cells: &mut impl ReadCells) -> Result<Self, TypeError> {
        match cells.families().may_have(Family::KeyExpiry) {
            true => cells.read(&[Family::KeyExpiry as u8], Self::of)?,
            false => Self::of(&Cell::default()),
        }
    }

    /// Returns whether the record hides a version of a family.
    #[must_use]
    pub fn hides(&self, family: Family, version: &Version<'_>, now: Millis) -> bool {
        let is_covered = || {
            self.expired.contains(version.dot, version.time)
                || self.expiry <= now && self.expiring.contains(version.dot, version.time)
                || version.time.millis() < self.formerly_before(now)
        };
        expires_with_key(family, version.payload) && is_covered()
    }

    /// Returns the expiry, if there is one and it is in the future.
    #[must_use]
    pub fn expiry(&self, now: Millis) -> Option<Millis> {
        let expiry = if self.expiry <= now { self.former } else { self.expiry };
        (expiry != NEVER && expiry > now).then_some(expiry)
    }

    /// Returns whether an expiry has passed, so that the record may hide stored versions.
    #[must_use]
    pub fn has_expired(&self, now: Millis) -> bool {
        self.expiry <= now || !self.expired.is_empty()
    }

    /// Returns the times at which the record starts to hide versions.
    pub fn moments(&self) -> impl Iterator<Item = Millis> + use<> {
        let former = if self.former > self.expiry { self.former } else { NEVER };
        let moments = [self.expired.before, self.expiry, former].into_iter();
        moments.filter(|moment| *moment > Millis(0) && *moment != NEVER)
    }

    /// Returns the versions that have expired by `now`.
    #[must_use]
    pub fn expired_at(&self, now: Millis) -> ExpiredVersions {
        let mut expired = self.expired.clone();
        if self.expiry <= now {
            expired.add(&self.expiring);
            expired.before = expired.before.max(self.formerly_before(now));
        }
        expired
    }

    /// Changes or removes the key's expiry.
    pub fn change(&self, cells: &impl ReadCells, expiry: Option<Millis>, draft: &mut Draft) {
        let (expiry, expired) = (expiry.unwrap_or(NEVER), self.expired_at(cells.now()));
        let column = Family::KeyExpiry.column(&[]);
        let former = match draft.history() {
            History::Shared => self.former_of(expiry, cells.now()),
            History::Own => None,
        };
        if expiry == NEVER && expired.is_empty() && former.is_none() {
            draft.remove(column, self.dots.clone());
        } else {
            let expiring = match expiry {
                NEVER => Clock::new(),
                expiry => cells.written_since(expiry.plus(AHEAD_MS)),
            };
            let mut payload = encode(expiry, &expiring, &expired);
            payload.extend(former.iter().flat_map(|former| former.0.to_be_bytes()));
            draft.insert(column, self.dots.clone(), payload, None);
        }
    }

    /// The former expiry of a record that replaces this one with `expiry`. A record without an
    /// expiry is written for it, and not just removed, so it also wins over a concurrent expiry.
    fn former_of(&self, expiry: Millis, now: Millis) -> Option<Millis> {
        let latest = if self.expiry == NEVER { self.former } else { self.former.max(self.expiry) };
        (latest > now && (expiry == NEVER || latest > expiry)).then_some(latest)
    }

    /// Versions with a timestamp below the result have ended with the former expiry.
    fn formerly_before(&self, now: Millis) -> Millis {
        let has_ended = self.expiry < self.former && self.former <= now;
        if has_ended { self.former.plus(AHEAD_MS) } else { Millis(0) }
    }

    /// Whether the record only says that the key does not expire, and has said so since before
    /// `moment`.
    pub(crate) fn is_idle_before(&self, moment: Millis) -> bool {
        self.expiry == NEVER && self.expired.is_empty() && self.written < moment
    }

    pub(crate) const fn dots(&self) -> &Dots {
        &self.dots
    }

    /// Sets or removes the key's expiry; writes nothing if it is unchanged.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn set(
        cells: &mut impl ReadCells,
        expiry: Option<Millis>,
        draft: &mut Draft,
    ) -> Result<(), TypeError> {
        let record = Self::read(cells)?;
        if record.expiry(cells.now()) != expiry {
            record.change(cells, expiry, draft);
        }
        Ok(())
    }

    /// Removes the record. It must not hide any stored version.
    pub(crate) fn forget(&self, draft: &mut Draft) {
        draft.remove(Family::KeyExpiry.column(&[]), self.dots.clone());
    }

    /// Versions with a timestamp below the result are expired at `now`.
    pub(crate) fn expired_before(&self, now: Millis) -> Millis {
        if self.expiry <= now {
            self.expiring.before.max(self.expired.before).max(self.formerly_before(now))
        } else {
            self.expired.before
        }
    }
}

/// Returns whether a version expires with its key's record. A written string has an expiry of its
/// own, and hiding a floor would undo a counter's reset.
pub(crate) const fn expires_with_key(family: Family, payload: &[u8]) -> bool {
    match family {
        Family::Clear | Family::KeyExpiry | Family::Generation | Family::Account => false,
        Family::Register => counter::is_entry(payload),
        Family::MapField | Family::ZsetMember => !counter::is_floor(payload),
        Family::SetMember
        | Family::ListItem
        | Family::Text
        | Family::Chunk
        | Family::Sketch
        | Family::StreamEntry
        | Family::StreamState
        | Family::StreamMark => true,
    }
}

fn encode(expiry: Millis, expiring: &Clock, expired: &ExpiredVersions) -> Vec<u8> {
    let mut payload = [expiry.0.to_be_bytes(), expired.before.0.to_be_bytes()].concat();
    if expiring.is_empty() && expired.named.is_empty() {
        payload.push(UNNAMED);
    } else {
        payload.push(NAMED);
        put_clock(&mut payload, expiring);
        put_clock(&mut payload, &expired.named);
    }
    payload
}

fn decode(payload: &[u8]) -> Result<Decoded, DecodeError> {
    let mut reader = Reader::new(payload);
    let mut moment = || reader.array().map(u64::from_be_bytes).map(Millis);
    let (expiry, expired_before) = (moment()?, moment()?);
    let mut expiring = ExpiredVersions { before: expiry.plus(AHEAD_MS), named: Clock::new() };
    let mut expired = ExpiredVersions { before: expired_before, named: Clock::new() };
    match reader.byte()? {
        UNNAMED => {}
        NAMED => {
            (expiring.named, expired.named) = (read_clock(&mut reader)?, read_clock(&mut reader)?);
        }
        _ => return Err(DecodeError::Unknown("end of a key")),
    }
    let former = Millis(if reader.is_empty() { 0 } else { u64::from_be_bytes(reader.array()?) });
    reader.finish().map(|()| Decoded { expiry, expiring, expired, former })
}
