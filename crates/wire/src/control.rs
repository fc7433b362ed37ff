//! Control messages, mostly about membership and liveness: the payload of
//! [`Message::Gossip`](crate::Message::Gossip).
//!
//! Drawn byte by byte in `docs/formats/wire.md`. Invariants: decoding is total and its memory is a
//! small multiple of its input; whatever decodes can be encoded, and decodes to the same.

mod fields;
mod rumours;
mod views;

use codec::{DecodeError, Reader};
use placement::ViewHash;

use crate::ids::ShardId;
use fields::Field;
pub use views::{Contact, MintedIn, ReplicaStatus, Roster, RosterHash, ShardReport};

/// The maximum size of a control message.
pub const CONTROL_SIZE_MAX: usize = gossip::MESSAGE_BYTES_HARD_MAX;

/// Defines the control messages with their tags and fields.
macro_rules! control {
    (
        $($(#[$whole_doc:meta])* $whole_number:literal $whole:ident($value:ty))+;
        $($(#[$doc:meta])* $number:literal $name:ident {
            $($(#[$field_doc:meta])* $field:ident: $kind:ty),+ $(,)?
        })+
    ) => {
        /// A control message.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum ControlMessage {
            $($(#[$whole_doc])* $whole($value),)+
            $($(#[$doc])* $name { $($(#[$field_doc])* $field: $kind),+ },)+
        }

        impl ControlMessage {
            /// Encodes the message.
            #[must_use]
            pub fn encode(&self) -> Box<[u8]> {
                let mut out = Vec::new();
                match self {
                    $(Self::$whole(value) => {
                        out.push($whole_number);
                        value.put(&mut out);
                    })+
                    $(Self::$name { $($field),+ } => {
                        out.push($number);
                        $($field.put(&mut out);)+
                    })+
                }
                out.into()
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                match reader.byte()? {
                    $($whole_number => Field::get(reader).map(Self::$whole),)+
                    $($number => Ok(Self::$name { $($field: Field::get(reader)?),+ }),)+
                    _ => Err(DecodeError::Unknown("control message")),
                }
            }
        }
    };
}

control! {
    /// A message of one gossip machine to another.
    1 Rumours(gossip::Message)
    /// Everything the sender knows of the members.
    3 Roster(Roster);
    /// The sender's current view. It applies to all later messages on this link.
    2 Views {
        /// The hash of its view.
        view: ViewHash,
        /// The hash of its whole roster.
        roster: RosterHash,
    }
    /// Asks what the receiver holds of some shards.
    4 ReportsRequest {
        /// The requester's view.
        view: ViewHash,
        /// The shards.
        shards: Vec<ShardId>,
    }
    /// What the sender holds of some shards.
    5 ReportsResponse {
        /// The view by which the sender acts.
        view: ViewHash,
        /// Each shard.
        reports: Vec<ShardReport>,
    }
    /// Requests the receiver's time.
    6 TimeRequest {
        /// When it was asked, by the requester's clock; the answer repeats it.
        sent_at: u64,
    }
    /// The sender's time.
    7 TimeResponse {
        /// Which request it answers.
        sent_at: u64,
        /// Cluster time, in milliseconds since 1970.
        time: u64,
        /// Its wall clock, in milliseconds since 1970.
        wall: u64,
        /// How far it trusts that time: 0 it is its own, 1 and 2 others agree on it.
        trust: u32,
    }
    /// Asks what the receiver knows of the sender, which has just started.
    8 HistoryRequest {
        /// The incarnation that the sender has assumed.
        incarnation: u32,
    }
    /// What the sender knows of the receiver.
    9 HistoryResponse {
        /// The latest incarnation that it has reported.
        incarnation: u32,
        /// What it has minted, by shards.
        minted: Vec<MintedIn>,
    }
    /// A message to relay between two nodes that have no direct link.
    10 Relayed {
        /// The original sender.
        from: u32,
        /// The recipient.
        to: u32,
        /// The encoded control message.
        control: Box<[u8]>,
    }
    /// Asks which of some clocks the receiver has applied, for a client's `WAIT`.
    11 AppliedRequest {
        /// The answer repeats it.
        request: u64,
        /// The clocks, by shards.
        clocks: Vec<MintedIn>,
    }
    /// Which of those clocks the sender has applied.
    12 AppliedResponse {
        /// Which request it answers.
        request: u64,
        /// Their shards.
        shards: Vec<ShardId>,
        /// Where the sender's log ends.
        end: u64,
        /// Up to where its log is on the disk.
        synced: u64,
    }
}

impl ControlMessage {
    /// Decodes a control message.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        if bytes.len() > CONTROL_SIZE_MAX {
            return Err(DecodeError::Limit("control message"));
        }
        let mut reader = Reader::new(bytes);
        let control = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(control)
    }
}

impl Roster {
    /// Encodes the roster for storage.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// Reads a roster.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let roster = Field::get(&mut reader)?;
        reader.finish()?;
        Ok(roster)
    }
}
