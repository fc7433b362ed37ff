//! The encoding of dots and clocks in rows, log records, tokens and peer messages.
//!
//! Little-endian actors, varint counters; a clock is its actors with a base and runs above it:
//!
//! ```text
//! clock:    count varint | count x (actor 8 B | counters)
//! counters: base varint | runs varint | runs x (gap varint | length varint)
//! ```
//!
//! Decoders never panic, and reject anything that an encoder would not write.

use codec::{Coded, DecodeError, Reader, coded_struct, put_varint};

use crate::{Actor, Clock, Counters, Dot, HybridTime, Millis, NodeId, Run};

/// The most actors, runs or dots that one decoded value may name.
pub const ITEMS_MAX: usize = 1 << 24;

/// The highest valid counter. It leaves room for arithmetic without overflow.
pub const COUNTER_MAX: u64 = (1 << 48) - 1;

/// Writes a dot.
#[inline]
pub fn put_dot(out: &mut Vec<u8>, dot: Dot) {
    dot.actor.put(out);
    put_varint(out, dot.counter);
}

/// Reads a dot.
///
/// # Errors
/// The bytes are malformed.
#[inline]
pub fn read_dot(reader: &mut Reader<'_>) -> Result<Dot, DecodeError> {
    read_dot_of(Actor::read(reader)?, reader)
}

/// Reads the counter of a dot.
///
/// # Errors
/// The bytes are malformed.
#[inline]
pub fn read_dot_of(actor: Actor, reader: &mut Reader<'_>) -> Result<Dot, DecodeError> {
    let counter = reader.varint()?;
    if counter == 0 || counter > COUNTER_MAX {
        return Err(DecodeError::Inconsistent("counter"));
    }
    Ok(Dot::new(actor, counter))
}

/// Writes a clock.
pub fn put_clock(out: &mut Vec<u8>, clock: &Clock) {
    put_varint(out, clock.actor_count() as u64);
    for (actor, counters) in clock.iter() {
        actor.put(out);
        counters.put(out);
    }
}

/// Reads a clock.
///
/// # Errors
/// The bytes are malformed.
pub fn read_clock(reader: &mut Reader<'_>) -> Result<Clock, DecodeError> {
    let mut clock = Clock::new();
    for _ in 0..reader.count("actors", ITEMS_MAX)? {
        let actor = Actor::read(reader)?;
        let counters = Counters::read(reader)?;
        if counters.is_empty() || clock.get(actor).is_some() {
            return Err(DecodeError::Inconsistent("clock"));
        }
        clock.insert_all(actor, &counters);
    }
    Ok(clock)
}

coded_struct!(Millis { 0 });
coded_struct!(NodeId { 0 });
coded_struct!(crate::Incarnation { 0 });

impl Coded for Actor {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bits().to_le_bytes());
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.u64().map(Self::from_bits)
    }
}

impl Coded for Counters {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.base());
        put_varint(out, self.runs().len() as u64);
        let mut end = self.base();
        for run in self.runs() {
            put_varint(out, run.first - end);
            put_varint(out, run.last - run.first);
            end = run.last;
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut end = reader.varint()?;
        if end > COUNTER_MAX {
            return Err(DecodeError::Inconsistent("counter"));
        }
        let mut counters = Self::up_to(end);
        for _ in 0..reader.count("runs", ITEMS_MAX)? {
            let (gap, length) = (reader.varint()?, reader.varint()?);
            let first = end.checked_add(gap).ok_or(DecodeError::Number)?;
            let last = first.checked_add(length).ok_or(DecodeError::Number)?;
            if gap < 2 || last > COUNTER_MAX {
                return Err(DecodeError::Inconsistent("run"));
            }
            counters.insert_run(Run { first, last });
            end = last;
        }
        Ok(counters)
    }
}

impl Coded for HybridTime {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bits().to_le_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.u64().map(Self::from_bits)
    }
}

impl Coded for Dot {
    fn put(&self, out: &mut Vec<u8>) {
        put_dot(out, *self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        read_dot(reader)
    }
}

impl Coded for Clock {
    fn put(&self, out: &mut Vec<u8>) {
        put_clock(out, self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        read_clock(reader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn random_clock(rng: &mut fastrand::Rng) -> Clock {
        let mut clock = Clock::new();
        for _ in 0..rng.usize(..40) {
            let actor = Actor::from_bits(rng.u64(1..4));
            clock.insert(Dot::new(actor, rng.u64(1..30)));
        }
        clock
    }

    #[test]
    fn clocks_round_trip_and_a_flipped_bit_changes_the_result() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..2_000 {
            let clock = random_clock(&mut rng);
            let mut bytes = Vec::new();
            put_clock(&mut bytes, &clock);
            assert_eq!(read_clock(&mut Reader::new(&bytes)), Ok(clock.clone()));
            if !bytes.is_empty() {
                let at = rng.usize(..bytes.len());
                bytes[at] ^= 1 << rng.u32(..8);
                assert_ne!(read_clock(&mut Reader::new(&bytes)), Ok(clock), "byte {at}");
            }
        }
    }
}
