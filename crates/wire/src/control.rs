//! Control messages, mostly about membership and liveness: the payload of
//! [`Message::Gossip`].
//!
//! Drawn byte by byte in `docs/formats/wire.md`. Invariants: decoding is total and its memory is a
//! small multiple of its input; whatever decodes can be encoded, and decodes to the same.

mod homes;
mod views;

use causality::{Clock, Incarnation, NodeId};
use codec::{Coded, DecodeError, coded_enum};
use placement::{SettingsRecord, ViewHash};

use crate::ids::ShardId;
use crate::message::Message;
pub use homes::{Causes, HomeChoice, HomeProbe, HomeRecord, MoveStep};
pub use views::{
    Contact, Fitness, MintedIn, Past, Rank, ReplicaStatus, Roster, RosterHash, ShardReport,
    Standing,
};

/// A control message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlMessage {
    /// A message of the gossip protocol.
    Rumours(gossip::Message),
    /// Everything the sender knows of the members.
    Roster(Roster),
    /// The sender's current view. It applies to all later messages on this link.
    Views {
        /// The hash of its view.
        view: ViewHash,
        /// The hash of its whole roster.
        roster: RosterHash,
        /// For which levels its answers count.
        standing: Standing,
    },
    /// Asks for the state of the receiver's replicas of some shards.
    ReportsRequest {
        /// The requester's view.
        view: ViewHash,
        /// The shards.
        shards: Vec<ShardId>,
    },
    /// The state of the sender's replicas of some shards.
    ReportsResponse {
        /// The hash of the sender's current view.
        view: ViewHash,
        /// One report per shard.
        reports: Vec<ShardReport>,
    },
    /// Requests the receiver's time.
    TimeRequest {
        /// When it was asked, by the requester's clock; the answer repeats it.
        sent_at: u64,
    },
    /// The sender's time.
    TimeResponse {
        /// The `sent_at` of the request that this answers.
        sent_at: u64,
        /// Cluster time, in milliseconds since 1970.
        time: u64,
        /// Its wall clock, in milliseconds since 1970.
        wall: u64,
        /// How far it trusts that time: 0 it is its own, 1 and 2 others agree on it.
        trust: u32,
    },
    /// Asks what the receiver knows of the sender, which has just started.
    HistoryRequest {
        /// The incarnation that the sender has assumed.
        incarnation: Incarnation,
    },
    /// What the sender knows of the receiver.
    HistoryResponse {
        /// The latest incarnation that the receiver has reported.
        incarnation: Incarnation,
        /// The dots that the receiver has minted, per shard.
        minted: Vec<MintedIn>,
        /// The dots that the receiver has reported as durable, per shard.
        reported: Vec<(ShardId, Clock)>,
    },
    /// A message to relay between two nodes that have no direct link.
    Relayed {
        /// The original sender.
        from: NodeId,
        /// The recipient.
        to: NodeId,
        /// The encoded control message.
        control: Vec<u8>,
    },
    /// Asks which of some clocks the receiver has applied, for a client's `WAIT`.
    AppliedRequest {
        /// Identifies the request.
        request: u64,
        /// The clocks, one per shard.
        clocks: Vec<MintedIn>,
    },
    /// Which of those clocks the sender has applied.
    AppliedResponse {
        /// Which request it answers.
        request: u64,
        /// The shards whose clocks are applied.
        shards: Vec<ShardId>,
        /// Where the sender's log ends.
        end: u64,
        /// The position up to which the sender's log is durable.
        synced: u64,
    },
    /// The cluster's settings as the sender has them: the first message on a link.
    Settings {
        /// The settings.
        settings: SettingsRecord,
        /// Whether the sender has no data, and its view has never changed.
        is_blank: bool,
    },
    /// Asks a node of a keyspace's home which shards it is primary of.
    HomeRequest(HomeProbe),
    /// The answer, once the sender has the request's causes.
    HomeResponse(HomeProbe),
    /// Asks a follower to say when it has what a home's answer rests on.
    CausesRequest {
        /// The call that was answered.
        request: u64,
        /// What the home had.
        causes: Causes,
    },
    /// The sender has those causes.
    CausesResponse {
        /// Which request it answers.
        request: u64,
    },
    /// Asks which of some shards, damaged at the sender, the receiver has intact.
    SoundRequest {
        /// The requester's view.
        view: ViewHash,
        /// The shards.
        shards: Vec<ShardId>,
    },
    /// Those of the shards that are complete and undamaged at the sender.
    SoundResponse {
        /// The hash of the sender's current view.
        view: ViewHash,
        /// Their clocks, without proposals.
        clocks: Vec<(ShardId, Clock)>,
    },
}

coded_enum!(ControlMessage {
    1 => Rumours(message),
    2 => Views { view, roster, standing },
    3 => Roster(roster),
    4 => ReportsRequest { view, shards },
    5 => ReportsResponse { view, reports },
    6 => TimeRequest { sent_at },
    7 => TimeResponse { sent_at, time, wall, trust },
    8 => HistoryRequest { incarnation },
    9 => HistoryResponse { incarnation, minted, reported },
    10 => Relayed { from, to, control },
    11 => AppliedRequest { request, clocks },
    12 => AppliedResponse { request, shards, end, synced },
    21 => Settings { settings, is_blank },
    22 => HomeRequest(probe),
    23 => HomeResponse(probe),
    24 => CausesRequest { request, causes },
    25 => CausesResponse { request },
    26 => SoundRequest { view, shards },
    27 => SoundResponse { view, clocks },
});

impl ControlMessage {
    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Box<[u8]> {
        self.to_bytes().into()
    }

    /// Decodes only a request for reports, or a relayed message, which may hold one. Most others
    /// are larger, and need not be decoded twice.
    #[must_use]
    pub fn decode_if_asking_reports(bytes: &[u8]) -> Option<Self> {
        matches!(bytes.first(), Some(4 | 10)).then(|| Self::decode(bytes).ok())?
    }

    /// Decodes a control message.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > gossip::MESSAGE_BYTES_HARD_MAX {
            return Err(DecodeError::Limit("control message"));
        }
        Self::from_bytes(bytes)
    }
}

impl From<ControlMessage> for Message {
    fn from(control: ControlMessage) -> Self {
        Self::Gossip(control.encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_for_reports_are_recognized_by_their_first_byte() {
        let request = ControlMessage::ReportsRequest { view: ViewHash(7), shards: Vec::new() };
        let control = request.encode().into();
        let relayed = ControlMessage::Relayed { from: NodeId(1), to: NodeId(2), control };
        let other = ControlMessage::TimeRequest { sent_at: 4 };
        let is_decoded =
            |it: ControlMessage| ControlMessage::decode_if_asking_reports(&it.encode()).is_some();
        assert_eq!([request, relayed, other].map(is_decoded), [true, true, false]);
    }
}
