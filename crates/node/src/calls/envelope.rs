//! The bodies of a forwarded call and of its answer, with the session's clocks.

use api::{Call, CallError, CallOrder, Keyspaces, Outcome};
use causality::{Clock, Incarnation, NodeId};
use codec::{Coded, DecodeError, coded_enum, coded_struct};
use wire::{Causes, FrameLimit, Message, RequestId};

use super::call::Needs;
use crate::context::Context;

/// The role in which the receiver runs a forwarded call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Role {
    /// As any owner.
    Near,
    /// As any owner, since there is no primary.
    NoPrimary,
    /// As the primary of its shard.
    Primary(Sequence),
    /// As the primary of its shard, or as a proxy that can reach the primary.
    Proxy(Sequence),
    /// As the primary in the home of its keyspace, for the primary of another datacenter.
    Home(Sequence),
}
coded_enum!(Role {
    0 => Near,
    1 => NoPrimary,
    2 => Primary(sequence),
    3 => Proxy(sequence),
    4 => Home(sequence),
});

/// The id of a run of pipelined calls. Each runs only if all earlier ones ran at the same primary.
type Sequence = Option<u64>;

impl Role {
    /// Whether the call is ordered by a primary.
    pub(crate) const fn is_ordered(self) -> bool {
        matches!(self, Self::Primary(_) | Self::Proxy(_) | Self::Home(_))
    }

    pub(crate) const fn sequence(self) -> Option<u64> {
        match self {
            Self::Primary(sequence) | Self::Proxy(sequence) | Self::Home(sequence) => sequence,
            Self::Near | Self::NoPrimary => None,
        }
    }
}

/// A call as it comes from another node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ForwardedCall {
    pub(crate) call: Call,
    pub(crate) role: Role,
    /// The count of the term in which the sender takes the receiver for the primary, if it does.
    pub(crate) term: Option<u64>,
    /// The sender's incarnation, if the call is fenced: it takes effect as a proposal of `term`, or
    /// not at all.
    pub(crate) fenced_by: Option<Incarnation>,
    pub(crate) needs: Needs,
    /// Whether the answer must include the owner's clock.
    pub(crate) wants_seen: bool,
    /// How long the asking node waits.
    pub(crate) timeout_ms: u64,
    /// What the sender had, if it is sent to a home.
    pub(crate) causes: Causes,
    /// The keyspaces in which the sender's deletes win. The receiver may not have heard of that.
    pub(crate) winning_deletes: Keyspaces,
}
coded_struct!(ForwardedCall {
    timeout_ms,
    role,
    term,
    fenced_by,
    causes,
    needs,
    wants_seen,
    winning_deletes,
    call
});

/// An answer as it comes from another node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ForwardedAnswer {
    pub(crate) outcome: Outcome,
    pub(crate) seen: Option<Clock>,
    /// The shards that a transaction wrote to, or a bundle used, with clocks that cover that.
    pub(crate) written: Vec<(u16, Clock)>,
    /// The other shards that it read.
    pub(crate) read: Vec<(u16, Clock)>,
    pub(crate) is_sloppy: bool,
    /// What the sender had, if it is a home.
    pub(crate) causes: Causes,
}
coded_struct!(ForwardedAnswer { is_sloppy, seen, written, read, causes, outcome });

/// Room for most calls, and for all of an answer but its outcome.
const SIZE_USUAL: usize = 192;

/// What one frame holds besides its header and the id of the request.
const ENCODED_SIZE_MAX: usize = FrameLimit::USUAL.0 as usize - 64;

/// Encodes an answer, or an error in its place if no frame can hold it. The link would drop such an
/// answer, and its client would learn nothing but a timeout.
pub(crate) fn encode_answer(mut answer: ForwardedAnswer) -> Vec<u8> {
    // The zeros of a sparse string count in its size, but do not travel.
    let size = if answer.outcome.has_sparse() { 0 } else { answer.outcome.size() };
    if size <= ENCODED_SIZE_MAX {
        let mut out = Vec::with_capacity(SIZE_USUAL + size);
        answer.put(&mut out);
        if out.len() <= ENCODED_SIZE_MAX {
            return out;
        }
    }
    answer.outcome = Outcome::Failed(CallError::AnswerNotKept);
    answer.to_bytes()
}

/// The fields of a [`ForwardedCall`] that depend on which node it is sent to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Addressing<'a> {
    pub(crate) role: Role,
    pub(crate) term: Option<u64>,
    pub(crate) fenced_by: Option<Incarnation>,
    pub(crate) causes: &'a Causes,
}

/// Encodes a [`ForwardedCall`] without copying the call first.
pub(crate) fn encode_call(
    call: &Call,
    Addressing { role, term, fenced_by, causes }: Addressing<'_>,
    needs: &Needs,
    wants_seen: bool,
    timeout_ms: u64,
    winning_deletes: Keyspaces,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(SIZE_USUAL);
    timeout_ms.put(&mut out);
    role.put(&mut out);
    term.put(&mut out);
    fenced_by.put(&mut out);
    causes.put(&mut out);
    needs.put(&mut out);
    (wants_seen || *needs != Needs::Nothing).put(&mut out);
    winning_deletes.put(&mut out);
    call.put(&mut out);
    out
}

pub(crate) fn decode_call(bytes: &[u8]) -> Result<ForwardedCall, DecodeError> {
    let mut forwarded = ForwardedCall::from_bytes(bytes)?;
    if forwarded.role != Role::Near {
        forwarded.call.order = CallOrder::Primary;
    }
    Ok(forwarded)
}

/// Shorter answers are not counted: a connection has a bounded number of open calls.
pub(crate) const LONG_SIZE_MIN: usize = 8 << 10;

/// Whether the call had no effect, and may be retried at another owner.
pub(crate) const fn had_no_effect(outcome: &Outcome) -> bool {
    let Outcome::Failed(error) = outcome else { return false };
    matches!(
        error,
        CallError::Busy
            | CallError::NoOwner
            | CallError::NoPrimary
            | CallError::NotFounded
            | CallError::SessionAhead
    )
}

/// Tells an owner that a long answer of it has arrived.
pub(crate) fn note_taken(cx: &mut Context, from: NodeId, request: RequestId, size: usize) {
    if size >= LONG_SIZE_MIN {
        cx.send(from, Message::Taken { request });
    }
}

#[cfg(test)]
mod tests {
    use api::{Level, Operation, SessionId, Staleness};
    use causality::{Actor, Dot};
    use cells::Keyspace;

    use super::*;

    #[test]
    fn forwarded_calls_and_answers_round_trip_with_session_state() {
        let mut clock = Clock::new();
        clock.insert(Dot::new(Actor::from_bits(3), 4));
        let mut call = Call {
            keyspace: Keyspace(1),
            key: b"k".to_vec(),
            read: Level::One,
            write: Level::One,
            session: None,
            staleness: Some(Staleness(0)),
            order: CallOrder::Primary,
            operation: Operation::Get,
        };
        let roles = [
            Role::Near,
            Role::Primary(Some(300)),
            Role::NoPrimary,
            Role::Home(None),
            Role::Proxy(None),
        ]
        .into_iter()
        .cycle();
        let causes = vec![(700, Dot::new(Actor::from_bits(3), 9))];
        let shards = Needs::Shards(vec![(2, None), (700, Some(clock.clone()))]);
        let all_needs = [Needs::Nothing, Needs::Clock(clock.clone()), Needs::Forgotten, shards];
        for (needs, role) in all_needs.into_iter().zip(roles) {
            for session in [None, Some(SessionId(1))] {
                call.session = session;
                let asked = decode_call(&encode_call(
                    &call,
                    Addressing {
                        role,
                        term: Some(5),
                        fenced_by: Some(Incarnation(7)),
                        causes: &causes,
                    },
                    &needs,
                    session.is_some(),
                    700,
                    Keyspaces::ALL,
                ))
                .unwrap();
                assert_eq!((asked.role, &asked.causes), (role, &causes));
                assert_eq!(asked.term, Some(5));
                assert_eq!(asked.fenced_by, Some(Incarnation(7)));
                assert_eq!(asked.needs, needs);
                assert_eq!(asked.timeout_ms, 700);
                assert_eq!(asked.winning_deletes, Keyspaces::ALL);
                assert_eq!(asked.wants_seen, session.is_some() || needs != Needs::Nothing);
                assert_eq!(asked.call.staleness, Some(Staleness(0)));
                assert_eq!(asked.call.session, None, "the session id is not forwarded");
            }
        }
        for (seen, is_sloppy) in [(None, false), (None, true), (Some(clock), true)] {
            let [written, read] =
                [300, 4].map(|shard| seen.iter().map(|clock| (shard, clock.clone())).collect());
            let (outcome, causes) = (Outcome::Done, Vec::new());
            let sent = ForwardedAnswer { outcome, seen, written, read, is_sloppy, causes };
            let bytes = sent.to_bytes();
            assert_eq!(ForwardedAnswer::from_bytes(&bytes), Ok(sent));
            assert!(ForwardedAnswer::from_bytes(&bytes[..bytes.len() - 1]).is_err());
        }
    }
}
