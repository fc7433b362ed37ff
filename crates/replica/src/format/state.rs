//! The encoding of a replica's state blob: all durable state other than rows and log.
//!
//! ```text
//! format 1 B | applied clock | sealed | floor count varint, count x (actor 8 B, counter)
//!   | horizon varint | last hybrid time 8 B
//!   | clear count varint, count x (keyspace varint, key, dot, clock)
//!   | freeze count varint, count x (actor 8 B, ballot varint,
//!     limit: 0, or 1 (2: sealed elsewhere) + counters)
//!   | element count varint, digest 16 B, gone digest 16 B
//!   | flags 1 B (1: has losses, 2: more follows, 4: the rows are in the spare shard)
//!   | [unconfirmed count varint, count x (actor 8 B, counter)]
//!   | [totals | newest hybrid time 8 B | the 16 sums below the root of the hash tree, 16 B each]
//! ```

use causality::{Counters, HybridTime};
use codec::{Coded, DecodeError, Reader, coded_struct};
use merkle::{Digest, FANOUT};

use crate::index::totals::Totals;
use crate::sealing::{Ballot, Freeze};
use crate::state::DurableState;
use crate::write::pending_clears::Clear;

const FORMAT: u8 = 2;
const HAS_LOSSES: u8 = 1;
const HAS_UNCONFIRMED: u8 = 2;
const IS_IN_SPARE: u8 = 4;

/// The content of a state blob.
#[derive(Debug, Default)]
pub(crate) struct Saved {
    pub(crate) state: DurableState,
    pub(crate) sums: Option<Sums>,
}

/// What else would have to be summed from the rows.
#[derive(Debug)]
pub(crate) struct Sums {
    pub(crate) totals: Totals,
    pub(crate) newest: HybridTime,
    pub(crate) top: [Digest; FANOUT],
}

impl Saved {
    pub(crate) fn from_bytes(blob: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(blob);
        let state = DurableState::read(reader)?;
        let sums = (!reader.is_empty()).then(|| Sums::read(reader)).transpose()?;
        if sums.as_ref().is_some_and(|sums| sums.top.into_iter().sum::<Digest>().0 != state.digest)
        {
            // The rows decide which is right.
            return Ok(Self { state, sums: None });
        }
        reader.finish().map(|()| Self { state, sums })
    }
}

impl Coded for Sums {
    fn put(&self, out: &mut Vec<u8>) {
        self.totals.put(out);
        out.extend_from_slice(&self.newest.bits().to_le_bytes());
        self.top.iter().for_each(|sum| out.extend_from_slice(&sum.0.to_le_bytes()));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (totals, mut top) = (Totals::read(reader)?, [Digest::ZERO; FANOUT]);
        let newest = HybridTime::from_bits(reader.u64()?);
        for sum in &mut top {
            *sum = Digest(reader.u128()?);
        }
        Ok(Self { totals, newest, top })
    }
}

coded_struct!(Clear { keyspace, key, dot, covered });

impl Coded for DurableState {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        self.applied.put(out);
        self.sealed.put(out);
        self.floors.put(out);
        self.horizon.put(out);
        out.extend_from_slice(&self.last_time.bits().to_le_bytes());
        self.clears.put(out);
        self.freezes.put(out);
        self.element_count.put(out);
        out.extend_from_slice(&self.digest.to_le_bytes());
        out.extend_from_slice(&self.gone_digest.to_le_bytes());
        let flags =
            (u8::from(self.has_losses) * HAS_LOSSES) | (u8::from(self.is_in_spare) * IS_IN_SPARE);
        if self.unconfirmed.is_empty() {
            out.push(flags);
        } else {
            out.push(flags | HAS_UNCONFIRMED);
            self.unconfirmed.put(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if reader.byte()? != FORMAT {
            return Err(DecodeError::Unknown("state format"));
        }
        let mut state = Self {
            applied: Coded::read(reader)?,
            sealed: Coded::read(reader)?,
            floors: Coded::read(reader)?,
            horizon: Coded::read(reader)?,
            last_time: HybridTime::from_bits(reader.u64()?),
            clears: Coded::read(reader)?,
            freezes: Coded::read(reader)?,
            element_count: Coded::read(reader)?,
            digest: reader.u128()?,
            gone_digest: reader.u128()?,
            ..Self::default()
        };
        let flags = reader.byte()?;
        if flags & !(HAS_LOSSES | HAS_UNCONFIRMED | IS_IN_SPARE) != 0 {
            return Err(DecodeError::Unknown("state flag"));
        }
        state.has_losses = flags & HAS_LOSSES != 0;
        state.is_in_spare = flags & IS_IN_SPARE != 0;
        if flags & HAS_UNCONFIRMED != 0 {
            state.unconfirmed = Coded::read(reader)?;
        }
        Ok(state)
    }
}

impl Coded for Freeze {
    fn put(&self, out: &mut Vec<u8>) {
        self.ballot.0.put(out);
        let Some(allowed) = &self.allowed else { return out.push(0) };
        out.push(if self.is_sealed_elsewhere { 2 } else { 1 });
        allowed.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (ballot, kind) = (Ballot(reader.varint()?), reader.byte()?);
        let allowed = match kind {
            0 => None,
            1 | 2 => Some(Counters::read(reader)?),
            _ => return Err(DecodeError::Unknown("freeze")),
        };
        Ok(Self { ballot, allowed, is_sealed_elsewhere: kind == 2 })
    }
}
