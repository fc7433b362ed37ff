//! The messages of elections, claims and handovers, and their encoding.
//!
//! ```text
//! kind 1 B | varints: count of the term, number, ...
//! shards: count of runs, then for each run its distance from the one before and its length
//! ```

use causality::format::{put_clock, read_clock};
use causality::{Clock, NodeId};
use codec::{DecodeError, Reader, put_varint};

/// The most items that one message lists.
const ITEMS_MAX: u64 = 1 << 16;

/// Shards; they arrive in ascending order.
pub(super) type Shards = Vec<u16>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PrimaryMessage {
    /// The sender wants to be primary of shards under a term of this count.
    VoteRequest { count: u64, shards: Shards },
    /// The sender votes for that in some shards. In others it has promised another term; `highest`
    /// is the highest of their counts.
    Voted { count: u64, shards: Shards, highest: u64 },
    /// The sender is primary of these shards, listed by term. The receiver must report when it
    /// covers `clocks`. Responses repeat `number`.
    Claimed { number: u64, terms: Vec<(u64, Shards)>, clocks: Vec<(u16, Clock)> },
    /// The receiver is still the primary of all that it claimed, apart from shards for which
    /// the sender has promised a later term.
    Confirmed { number: u64, lost: Vec<(u16, Term)> },
    /// The sender covers the clocks of claim `number` in these shards.
    Covered { number: u64, shards: Shards },
    /// The terms that the sender follows or has voted for, each with its shards.
    Terms { terms: Vec<(Term, Shards)> },
    /// The sender is not, or no longer, primary of shards under a term of this count; `to` is its
    /// successor, if any.
    Released { count: u64, to: Option<NodeId>, shards: Shards },
}

impl PrimaryMessage {
    pub(super) fn encode(&self) -> Box<[u8]> {
        let mut out = Vec::new();
        match self {
            Self::VoteRequest { count, shards } => {
                out.push(0);
                put_varint(&mut out, *count);
                put_shards(&mut out, shards);
            }
            Self::Voted { count, shards, highest } => {
                out.push(1);
                put_varint(&mut out, *count);
                put_shards(&mut out, shards);
                put_varint(&mut out, *highest);
            }
            Self::Claimed { number, terms, clocks } => {
                out.push(2);
                put_varint(&mut out, *number);
                put_varint(&mut out, terms.len() as u64);
                for (count, shards) in terms {
                    put_varint(&mut out, *count);
                    put_shards(&mut out, shards);
                }
                put_varint(&mut out, clocks.len() as u64);
                for (shard, clock) in clocks {
                    put_varint(&mut out, u64::from(*shard));
                    put_clock(&mut out, clock);
                }
            }
            Self::Confirmed { number, lost } => {
                out.push(3);
                put_varint(&mut out, *number);
                put_varint(&mut out, lost.len() as u64);
                for (shard, term) in lost {
                    put_varint(&mut out, u64::from(*shard));
                    put_varint(&mut out, term.count);
                    put_varint(&mut out, u64::from(term.node.0));
                }
            }
            Self::Covered { number, shards } => {
                out.push(4);
                put_varint(&mut out, *number);
                put_shards(&mut out, shards);
            }
            Self::Released { count, to, shards } => {
                out.push(5);
                put_varint(&mut out, *count);
                put_varint(&mut out, to.map_or(0, |to| u64::from(to.0)));
                put_shards(&mut out, shards);
            }
            Self::Terms { terms } => {
                out.push(6);
                put_varint(&mut out, terms.len() as u64);
                for (term, shards) in terms {
                    put_varint(&mut out, term.count);
                    put_varint(&mut out, u64::from(term.node.0));
                    put_shards(&mut out, shards);
                }
            }
        }
        out.into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let message = match reader.byte()? {
            0 => Self::VoteRequest { count: reader.varint()?, shards: read_shards(&mut reader)? },
            1 => {
                let (count, shards) = (reader.varint()?, read_shards(&mut reader)?);
                Self::Voted { count, shards, highest: reader.varint()? }
            }
            2 => {
                let number = reader.varint()?;
                let terms =
                    read_items(&mut reader, |reader| Ok((reader.varint()?, read_shards(reader)?)))?;
                let clocks =
                    read_items(&mut reader, |reader| Ok((read_u16(reader)?, read_clock(reader)?)))?;
                Self::Claimed { number, terms, clocks }
            }
            3 => {
                let number = reader.varint()?;
                let lost = read_items(&mut reader, |reader| {
                    let (shard, count) = (read_u16(reader)?, reader.varint()?);
                    Ok((shard, Term { count, node: read_node(reader)? }))
                })?;
                Self::Confirmed { number, lost }
            }
            4 => Self::Covered { number: reader.varint()?, shards: read_shards(&mut reader)? },
            5 => {
                let (count, to) = (reader.varint()?, read_node(&mut reader)?);
                let to = (to.0 > 0).then_some(to);
                Self::Released { count, to, shards: read_shards(&mut reader)? }
            }
            6 => {
                let terms = read_items(&mut reader, |reader| {
                    let (count, node) = (reader.varint()?, read_node(reader)?);
                    Ok((Term { count, node }, read_shards(reader)?))
                })?;
                Self::Terms { terms }
            }
            _ => return Err(DecodeError::Unknown("kind of primary message")),
        };
        reader.finish()?;
        Ok(message)
    }
}

/// The number of a term, and the node that holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term {
    /// 0 for no term.
    pub(super) count: u64,
    pub(super) node: NodeId,
}

fn put_shards(out: &mut Vec<u8>, shards: &[u16]) {
    let mut sorted = shards.to_vec();
    sorted.sort_unstable();
    let follows = |one: &u16, next: &u16| one.checked_add(1) == Some(*next);
    let runs: Vec<&[u16]> = sorted.chunk_by(follows).collect();
    put_varint(out, runs.len() as u64);
    let mut end = 0;
    for run in runs {
        let first = run.first().map_or(0, |first| u64::from(*first));
        put_varint(out, first - end);
        put_varint(out, run.len() as u64);
        end = first + run.len() as u64;
    }
}

fn read_shards(reader: &mut Reader<'_>) -> Result<Shards, DecodeError> {
    let (mut shards, mut end) = (Vec::new(), 0_u64);
    for _ in 0..read_count(reader)? {
        let first = end.saturating_add(reader.varint()?);
        end = first.saturating_add(reader.varint()?);
        if end > ITEMS_MAX {
            return Err(DecodeError::Unknown("shard"));
        }
        shards.extend((first..end).filter_map(|shard| u16::try_from(shard).ok()));
    }
    Ok(shards)
}

fn read_items<T>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    (0..read_count(reader)?).map(|_| read(reader)).collect()
}

fn read_count(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    let count = reader.varint()?;
    if count <= ITEMS_MAX { Ok(count) } else { Err(DecodeError::Unknown("count")) }
}

fn read_u16(reader: &mut Reader<'_>) -> Result<u16, DecodeError> {
    u16::try_from(reader.varint()?).map_err(|_| DecodeError::Unknown("shard"))
}

fn read_node(reader: &mut Reader<'_>) -> Result<NodeId, DecodeError> {
    u32::try_from(reader.varint()?).map(NodeId).map_err(|_| DecodeError::Unknown("node"))
}

#[cfg(test)]
mod tests {
    use causality::{Actor, Dot};

    use super::*;

    #[test]
    fn messages_round_trip_and_truncation_is_an_error() {
        let mut clock = Clock::new();
        clock.insert(Dot::new(Actor::from_bits(3), 4));
        let shards = vec![0, 1, 2, 7, 9, 10, u16::MAX];
        let term = Term { count: 900, node: NodeId(3) };
        let all = [
            PrimaryMessage::VoteRequest { count: 3, shards: shards.clone() },
            PrimaryMessage::Voted { count: 3, shards: Vec::new(), highest: 700 },
            PrimaryMessage::Claimed {
                number: 1 << 40,
                terms: vec![(3, shards.clone()), (4, vec![5])],
                clocks: vec![(5, clock)],
            },
            PrimaryMessage::Confirmed { number: 1, lost: vec![(7, term)] },
            PrimaryMessage::Covered { number: 1, shards: vec![3] },
            PrimaryMessage::Released { count: 3, to: Some(NodeId(2)), shards: shards.clone() },
            PrimaryMessage::Terms { terms: vec![(term, shards)] },
        ];
        for message in all {
            let bytes = message.encode();
            assert_eq!(PrimaryMessage::decode(&bytes), Ok(message));
            for size in 0..bytes.len() {
                assert!(PrimaryMessage::decode(&bytes[..size]).is_err());
            }
        }
    }
}
