//! The text that a client has read: the dots of its characters, in order, encoded as runs.
//!
//! A run is consecutive counters of one actor, such as a pasted passage. The node signs the
//! encoding before a client gets it as its context.
//!
//! ```text
//! revision: format 1 B | run, run, ..
//! run:      2 x (length - 1) + has actor, varint | actor, if it has one | distance varint
//! actor:    its number by first appearance, varint | at that appearance, 8 B
//! distance: of the first counter from the end of the run before, zigzag
//! ```

use std::collections::BTreeMap;

use causality::{Actor, Dot};
use codec::{DecodeError, Reader, put_varint};

use super::{LENGTH_MAX, TextError};

/// Differs from the format of a string's context, which is signed with the same key.
const FORMAT: u8 = 2;

/// The characters of a text as one client knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revision {
    dots: Vec<Dot>,
}

impl Revision {
    /// The most characters in a revision; it leaves room for merges of texts of the full length.
    pub const LENGTH_MAX: usize = 8 * LENGTH_MAX;

    pub(super) fn new(dots: Vec<Dot>) -> Result<Self, TextError> {
        if dots.len() > Self::LENGTH_MAX { Err(TextError::TooLong) } else { Ok(Self { dots }) }
    }

    /// Decodes a revision.
    ///
    /// # Errors
    /// The bytes are not a revision, or it has more than [`Self::LENGTH_MAX`] characters.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        if reader.byte()? != FORMAT {
            return Err(DecodeError::Unknown("context format"));
        }
        let (mut dots, mut actors) = (Vec::new(), Vec::new());
        let (mut current, mut end) = (None, 0_u64);
        while !reader.is_empty() {
            let head = reader.varint()?;
            if head & 1 == 1 {
                current = Some(read_actor(&mut reader, &mut actors)?);
            }
            let actor = current.ok_or(DecodeError::Inconsistent("run without an actor"))?;
            let length = head / 2 + 1;
            if length > (Self::LENGTH_MAX - dots.len()) as u64 {
                return Err(DecodeError::Limit("characters"));
            }
            let first = end.wrapping_add(from_zigzag(reader.varint()?));
            let checked = first.checked_add(length).filter(|_| first > 0);
            end = checked.ok_or(DecodeError::Inconsistent("counter"))?;
            dots.extend((first..end).map(|counter| Dot::new(actor, counter)));
        }
        Ok(Self { dots })
    }

    /// Encodes the revision.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut out, mut numbers) = (vec![FORMAT], BTreeMap::new());
        let (mut current, mut end) = (None, 0_u64);
        let follows = |one: &Dot, next: &Dot| {
            one.actor == next.actor && one.counter.wrapping_add(1) == next.counter
        };
        for run in self.dots.chunk_by(follows) {
            let (Dot { actor, counter }, length) = (run[0], run.len() as u64);
            let has_actor = current.replace(actor) != Some(actor);
            put_varint(&mut out, 2 * (length - 1) + u64::from(has_actor));
            if has_actor {
                let unused = numbers.len() as u64;
                let number = *numbers.entry(actor).or_insert(unused);
                put_varint(&mut out, number);
                if number == unused {
                    out.extend_from_slice(&actor.bits().to_le_bytes());
                }
            }
            put_varint(&mut out, to_zigzag(counter.wrapping_sub(end)));
            end = counter.wrapping_add(length);
        }
        out
    }

    /// Returns the dots of the characters, in order.
    #[must_use]
    pub fn dots(&self) -> &[Dot] {
        &self.dots
    }
}

fn read_actor(reader: &mut Reader<'_>, actors: &mut Vec<Actor>) -> Result<Actor, DecodeError> {
    let number = reader.count("actor", actors.len())?;
    if number == actors.len() {
        actors.push(Actor::from_bits(u64::from_le_bytes(reader.array()?)));
    }
    Ok(actors[number])
}

/// Maps a wrapping difference of small magnitude to a small number.
const fn to_zigzag(difference: u64) -> u64 {
    (difference << 1) ^ (difference >> 63).wrapping_neg()
}

const fn from_zigzag(number: u64) -> u64 {
    (number >> 1) ^ (number & 1).wrapping_neg()
}
