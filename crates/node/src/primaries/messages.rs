//! The messages of elections, claims and handovers, and their encoding.
//!
//! ```text
//! kind 1 B | varints: count of the term, number, ...
//! shards: count of runs, then for each run its distance from the one before and its length
//! ```

use causality::NodeId;
use codec::{Coded, DecodeError, Reader, coded_enum, coded_struct};
use placement::SLOT_COUNT;
use wire::RequestId;

use crate::shard_set::ShardSet;

/// Means no successor; node ids start at 1.
pub(super) const NO_NODE: NodeId = NodeId(0);

#[derive(Debug)]
#[cfg_attr(test, derive(PartialEq))]
pub(crate) enum PrimaryMessage {
    /// The sender wants to be primary of shards under a term of this count.
    VoteRequest { count: u64, shards: ShardSet },
    /// The sender grants its vote for term `count` in `shards`. In the other requested shards it
    /// has promised another term; `highest` is the highest of their counts.
    Voted { count: u64, shards: ShardSet, highest: u64 },
    /// The sender is primary of these shards, listed by term, and the owners in `behind` do not
    /// keep up with it. Responses repeat `number`.
    Claimed { number: RequestId, terms: Vec<(u64, ShardSet)>, behind: Vec<NodeId> },
    /// Follows claim `number` behind the sender's writes, to measure the receiver's lag.
    Probe { number: RequestId },
    /// The receiver is still the primary of all that it claimed, apart from shards for which
    /// the sender has promised a later term. The sender cannot take over the `unserved` shards.
    /// It `is_full` if it is above `maxmemory`, and can evict nothing, and `is_cramped` if its disk
    /// is too low for clients' writes.
    Confirmed {
        number: RequestId,
        lost: Vec<(u16, Term)>,
        unserved: ShardSet,
        is_full: bool,
        is_cramped: bool,
    },
    /// The sender's log has all that came before a probe.
    Probed { number: RequestId },
    /// The terms that the sender follows or has voted for, each with its shards.
    Terms { terms: Vec<(Term, ShardSet)> },
    /// The sender is not, or no longer, primary of shards under a term of this count; `to` is its
    /// successor, or [`NO_NODE`].
    Released { count: u64, to: NodeId, shards: ShardSet },
    /// An operator wants the sender to be primary of all shards.
    Wanted,
}

coded_enum!(PrimaryMessage {
    0 => VoteRequest { count, shards },
    1 => Voted { count, shards, highest },
    2 => Claimed { number, terms, behind },
    3 => Confirmed { number, lost, unserved, is_full, is_cramped },
    4 => Probed { number },
    5 => Released { count, to, shards },
    6 => Terms { terms },
    12 => Probe { number },
    13 => Wanted,
});

impl PrimaryMessage {
    /// Whether it may overtake data. A release may not: the successor is to have the writes that
    /// were acknowledged below a majority.
    pub(super) const fn is_heartbeat(&self) -> bool {
        use PrimaryMessage::{Claimed, Confirmed, VoteRequest, Voted};
        matches!(self, Claimed { .. } | Confirmed { .. } | VoteRequest { .. } | Voted { .. })
    }

    /// Whether an election can have given every count in it.
    pub(super) fn has_valid_terms(&self) -> bool {
        let is_valid = is_valid_term;
        match self {
            Self::VoteRequest { count, .. } | Self::Released { count, .. } => is_valid(*count),
            Self::Voted { count, highest, .. } => is_valid(*count.max(highest)),
            Self::Claimed { terms, .. } => terms.iter().all(|(count, _)| is_valid(*count)),
            Self::Confirmed { lost, .. } => lost.iter().all(|(_, term)| is_valid(term.count)),
            Self::Terms { terms } => terms.iter().all(|(term, _)| is_valid(term.count)),
            Self::Probe { .. } | Self::Probed { .. } | Self::Wanted => true,
        }
    }
}

/// Whether an election can have given a count. A far higher one would leave no room for later
/// terms.
pub(crate) fn is_valid_term(count: u64) -> bool {
    (1..=u64::MAX / 2).contains(&count)
}

/// The number of a term, and the node that holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Term {
    /// 0 for no term.
    pub(crate) count: u64,
    pub(crate) node: NodeId,
}

coded_struct!(Term { count, node });

impl Coded for ShardSet {
    fn put(&self, out: &mut Vec<u8>) {
        let shards: Vec<u64> = self.iter().map(u64::from).collect();
        let (mut runs, mut end) = (Vec::new(), 0);
        for run in shards.chunk_by(|one, next| one + 1 == *next) {
            runs.push((run[0] - end, run.len() as u64));
            end = run[0] + run.len() as u64;
        }
        runs.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let (mut shards, mut end) = (Self::default(), 0_u16);
        for _ in 0..reader.count("runs", usize::from(SLOT_COUNT))? {
            let first = end.saturating_add(u16::read(reader)?);
            end = first.saturating_add(u16::read(reader)?);
            if end > SLOT_COUNT {
                return Err(DecodeError::Limit("shard"));
            }
            shards.extend(first..end);
        }
        Ok(shards)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_truncation_is_an_error() {
        let shards = ShardSet::from_iter([0, 1, 2, 7, 9, 10, SLOT_COUNT - 1]);
        let term = Term { count: 900, node: NodeId(3) };
        let all = [
            PrimaryMessage::VoteRequest { count: 3, shards: shards.clone() },
            PrimaryMessage::Voted { count: 3, shards: ShardSet::default(), highest: 700 },
            PrimaryMessage::Claimed {
                number: RequestId(1),
                terms: vec![(3, shards.clone())],
                behind: vec![NodeId(2)],
            },
            PrimaryMessage::Probe { number: RequestId(1 << 40) },
            PrimaryMessage::Confirmed {
                number: RequestId(1),
                lost: vec![(7, term)],
                unserved: shards.clone(),
                is_full: true,
                is_cramped: false,
            },
            PrimaryMessage::Probed { number: RequestId(1) },
            PrimaryMessage::Released { count: 3, to: NodeId(2), shards: shards.clone() },
            PrimaryMessage::Terms { terms: vec![(term, shards)] },
        ];
        for message in all {
            let bytes = message.to_bytes();
            assert_eq!(PrimaryMessage::from_bytes(&bytes), Ok(message));
            for size in 0..bytes.len() {
                assert!(PrimaryMessage::from_bytes(&bytes[..size]).is_err());
            }
        }
    }
}
