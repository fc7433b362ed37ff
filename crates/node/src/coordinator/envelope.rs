//! The encoding of a forwarded call and its answer, with the session's clocks.
//!
//! ```text
//! asked:  how long the asking node waits, in ms, varint | role 1 B [| sequence varint]
//!         | 0 (no session) or 1 (needs nothing) or 2, clock or 3 (needs a quorum)
//!         | 0 or how stale in ms + 1, varint | call
//! told:   1 B: + 1 a clock follows, + 2 fallback nodes took part, + 4 written shards follow
//!         | [clock of the owner] | [count varint | count x (shard varint | clock)] | outcome
//! ```

use api::{Call, CallOrder, Outcome, Staleness};
use causality::Clock;
use causality::format::{put_clock, read_clock};
use codec::{DecodeError, Reader, put_varint};

use super::sessions::Needs;
use crate::format::{call_format, outcome_format};

/// The role in which the receiver runs a forwarded call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// As any owner.
    Near,
    /// As any owner, since there is no primary.
    NoPrimary,
    /// As the primary of its shard.
    Primary(Sequence),
    /// As the primary of its shard, or as a proxy that can reach the primary.
    Proxy(Sequence),
}

/// The id of a run of pipelined calls. Each runs only if all earlier ones ran at the same primary.
type Sequence = Option<u64>;

impl Role {
    /// Whether the call has a place in the order of a primary.
    pub(crate) const fn is_ordered(self) -> bool {
        matches!(self, Self::Primary(_) | Self::Proxy(_))
    }

    pub(super) const fn sequence(self) -> Option<u64> {
        match self {
            Self::Primary(sequence) | Self::Proxy(sequence) => sequence,
            Self::Near | Self::NoPrimary => None,
        }
    }
}

/// A call as it comes from another node.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ForwardedCall {
    pub(super) call: Call,
    pub(super) role: Role,
    pub(super) needs: Needs,
    /// Whether the answer must include the owner's clock.
    pub(super) wants_seen: bool,
    /// How long the asking node waits.
    pub(super) timeout_ms: u64,
}

/// An answer as it comes from another node.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ForwardedAnswer {
    pub(super) outcome: Outcome,
    pub(super) seen: Option<Clock>,
    /// The shards that a transaction wrote to, each with a clock that covers the writes.
    pub(super) written: Vec<(u16, Clock)>,
    pub(super) is_sloppy: bool,
}

const HAS_CLOCK: u8 = 1;
const IS_SLOPPY: u8 = 2;
const HAS_WRITTEN: u8 = 4;

pub(super) fn encode_call(
    call: &Call,
    role: Role,
    needs: &Needs,
    wants_seen: bool,
    timeout_ms: u64,
) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, timeout_ms);
    match role {
        Role::Near => out.push(0),
        Role::NoPrimary => out.push(1),
        Role::Primary(None) => out.push(2),
        Role::Proxy(None) => out.push(3),
        Role::Primary(Some(_)) => out.push(4),
        Role::Proxy(Some(_)) => out.push(5),
    }
    if let Some(id) = role.sequence() {
        put_varint(&mut out, id);
    }
    match needs {
        Needs::Nothing => out.push(u8::from(wants_seen)),
        Needs::Clock(clock) => {
            out.push(2);
            put_clock(&mut out, clock);
        }
        Needs::Forgotten => out.push(3),
    }
    put_varint(&mut out, call.staleness.map_or(0, |Staleness(ms)| ms.saturating_add(1)));
    out.extend_from_slice(&call_format::encode(call));
    out
}

pub(super) fn decode_call(bytes: &[u8]) -> Result<ForwardedCall, DecodeError> {
    let mut reader = Reader::new(bytes);
    let timeout_ms = reader.varint()?;
    let role = match reader.byte()? {
        0 => Role::Near,
        1 => Role::NoPrimary,
        2 => Role::Primary(None),
        3 => Role::Proxy(None),
        4 => Role::Primary(Some(reader.varint()?)),
        5 => Role::Proxy(Some(reader.varint()?)),
        _ => return Err(DecodeError::Unknown("role")),
    };
    let (needs, wants_seen) = match reader.byte()? {
        0 => (Needs::Nothing, false),
        1 => (Needs::Nothing, true),
        2 => (Needs::Clock(read_clock(&mut reader)?), true),
        3 => (Needs::Forgotten, true),
        _ => return Err(DecodeError::Unknown("session")),
    };
    let staleness = reader.varint()?.checked_sub(1).map(Staleness);
    let mut call = call_format::decode(reader.rest())?;
    call.staleness = staleness;
    call.order = if role == Role::Near { CallOrder::Near } else { CallOrder::Primary };
    Ok(ForwardedCall { call, role, needs, wants_seen, timeout_ms })
}

pub(super) fn encode_answer(
    ForwardedAnswer { outcome, seen, written, is_sloppy }: &ForwardedAnswer,
) -> Vec<u8> {
    let has_clock = if seen.is_some() { HAS_CLOCK } else { 0 };
    let mut out = vec![has_clock | if *is_sloppy { IS_SLOPPY } else { 0 }];
    if let Some(clock) = seen {
        put_clock(&mut out, clock);
    }
    if !written.is_empty() {
        out[0] |= HAS_WRITTEN;
        put_varint(&mut out, written.len() as u64);
        for (shard, clock) in written {
            put_varint(&mut out, u64::from(*shard));
            put_clock(&mut out, clock);
        }
    }
    out.extend_from_slice(&outcome_format::encode(outcome));
    out
}

pub(super) fn decode_answer(bytes: &[u8]) -> Result<ForwardedAnswer, DecodeError> {
    let mut reader = Reader::new(bytes);
    let flags = reader.byte()?;
    if flags & !(HAS_CLOCK | IS_SLOPPY | HAS_WRITTEN) != 0 {
        return Err(DecodeError::Unknown("flags of an answer"));
    }
    let has_clock = flags & HAS_CLOCK != 0;
    let seen = has_clock.then(|| read_clock(&mut reader)).transpose()?;
    let mut written = Vec::new();
    if flags & HAS_WRITTEN != 0 {
        for _ in 0..reader.count("shards", usize::from(u16::MAX))? {
            let shard = u16::try_from(reader.varint()?).map_err(|_| DecodeError::Number)?;
            written.push((shard, read_clock(&mut reader)?));
        }
    }
    let outcome = outcome_format::decode(reader.rest())?;
    Ok(ForwardedAnswer { outcome, seen, written, is_sloppy: flags & IS_SLOPPY != 0 })
}

#[cfg(test)]
mod tests {
    use api::{Level, Operation, SessionId};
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
            Role::Primary(None),
            Role::Proxy(None),
        ]
        .into_iter()
        .cycle();
        let all_needs = [Needs::Nothing, Needs::Clock(clock.clone()), Needs::Forgotten];
        for (needs, role) in all_needs.into_iter().zip(roles) {
            for session in [None, Some(SessionId(1))] {
                call.session = session;
                let asked =
                    decode_call(&encode_call(&call, role, &needs, session.is_some(), 700)).unwrap();
                assert_eq!(asked.role, role);
                assert_eq!(asked.needs, needs);
                assert_eq!(asked.timeout_ms, 700);
                assert_eq!(asked.wants_seen, session.is_some() || needs != Needs::Nothing);
                assert_eq!(asked.call.staleness, Some(Staleness(0)));
                assert_eq!(asked.call.session, None, "the session id is not forwarded");
            }
        }
        for (seen, is_sloppy) in [(None, false), (None, true), (Some(clock), true)] {
            let written = seen.iter().map(|clock| (300, clock.clone())).collect();
            let sent = ForwardedAnswer { outcome: Outcome::Done, seen, written, is_sloppy };
            let bytes = encode_answer(&sent);
            assert_eq!(decode_answer(&bytes), Ok(sent));
            assert!(decode_answer(&bytes[..bytes.len() - 1]).is_err());
        }
    }
}
