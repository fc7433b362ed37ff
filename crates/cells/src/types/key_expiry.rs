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
//! ```text
//! payload: expiry 8 B (all ones: never) | expired before 8 B, milliseconds, big-endian
//!        | 1, or 2 | clock of later versions that expire too | clock of those already expired
//! ```

use causality::format::{put_clock, read_clock};
use causality::{Clock, Dot, Dots, HybridTime, Millis, SKEW_BOUND_MS};
use codec::{DecodeError, Reader};

use super::{Draft, TypeError};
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
    dots: Dots,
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
            dots: cell.dots(),
        };
        for version in &cell.live {
            let (expiry, expiring, expired) =
                decode(version.payload).map_err(|_| TypeError::Malformed(Family::KeyExpiry))?;
            record.expiry = record.expiry.max(expiry);
            record.expiring.add(&expiring);
            record.expired.add(&expired);
        }
        Ok(record)
    }

    /// Reads the record of a key.
    ///
    /// # Errors
    /// Reading failed, or a `Malformed` cell.
    pub fn read(cells: &mut impl ReadCells) -> Result<Self, TypeError> {
        cells.read(&Family::KeyExpiry.column(&[]), Self::of)?
    }

    /// Returns whether the record hides a version of a family. Registers have expiries of their
    /// own, and hiding a floor would undo a counter's reset.
    #[must_use]
    pub fn hides(&self, family: Family, version: &Version<'_>, now: Millis) -> bool {
        let is_covered = || {
            self.expired.contains(version.dot, version.time)
                || self.expiry <= now && self.expiring.contains(version.dot, version.time)
        };
        expires_with_key(family) && is_covered()
    }

    /// Returns the expiry, if there is one and it is in the future.
    #[must_use]
    pub fn expiry(&self, now: Millis) -> Option<Millis> {
        (self.expiry != NEVER && self.expiry > now).then_some(self.expiry)
    }

    /// Returns whether an expiry has passed, so that the record may hide stored versions.
    #[must_use]
    pub fn has_expired(&self, now: Millis) -> bool {
        self.expiry <= now || !self.expired.is_empty()
    }

    /// Returns the times at which the record starts to hide versions.
    pub fn moments(&self) -> impl Iterator<Item = Millis> + use<> {
        let moments = [self.expired.before, self.expiry].into_iter();
        moments.filter(|moment| *moment > Millis(0) && *moment != NEVER)
    }

    /// Returns the versions that have expired by `now`.
    #[must_use]
    pub fn expired_at(&self, now: Millis) -> ExpiredVersions {
        let mut expired = self.expired.clone();
        if self.expiry <= now {
            expired.add(&self.expiring);
        }
        expired
    }

    /// Changes or removes the key's expiry.
    pub fn change(&self, cells: &impl ReadCells, expiry: Option<Millis>, draft: &mut Draft) {
        let (expiry, expired) = (expiry.unwrap_or(NEVER), self.expired_at(cells.now()));
        let column = Family::KeyExpiry.column(&[]);
        if expiry == NEVER && expired.is_empty() {
            draft.remove(column, self.dots.clone());
        } else {
            let expiring = match expiry {
                NEVER => Clock::new(),
                expiry => cells.written_since(expiry.plus(AHEAD_MS)),
            };
            draft.insert(column, self.dots.clone(), encode(expiry, &expiring, &expired), None);
        }
    }

    /// Sets or removes the key's expiry; writes nothing if it is unchanged.
    pub(crate) fn set(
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
            self.expiring.before.max(self.expired.before)
        } else {
            self.expired.before
        }
    }
}

/// Returns whether a family's versions expire with their key's record.
pub(crate) const fn expires_with_key(family: Family) -> bool {
    match family {
        Family::Clear
        | Family::KeyExpiry
        | Family::Register
        | Family::RegisterFloor
        | Family::MapFloor
        | Family::ZsetFloor => false,
        Family::RegisterCount
        | Family::SetMember
        | Family::MapField
        | Family::MapCount
        | Family::ZsetMember
        | Family::ZsetCount
        | Family::ListItem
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

/// Reads when a key expires, what expires then, and what has expired before.
fn decode(payload: &[u8]) -> Result<(Millis, ExpiredVersions, ExpiredVersions), DecodeError> {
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
    reader.finish().map(|()| (expiry, expiring, expired))
}
