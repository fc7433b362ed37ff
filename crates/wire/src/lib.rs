//! The peer protocol: messages and their codec.
//!
//! The messages are plain values; the codec writes them in a compact form drawn byte by byte in
//! `docs/formats/wire.md`. Decoders are total: any bytes give a message or an error, bounded in
//! memory and time. Sockets, storage and decisions are elsewhere.
//!
//! ```
//! use wire::{Decoder, Encoder, FrameLimit, Message, ProtocolVersion, Scan, scan};
//!
//! let limit = FrameLimit::USUAL;
//! let mut encoder = Encoder::new(ProtocolVersion::CURRENT, limit);
//! let gossip = Message::Gossip(Box::from(*b"gossip"));
//! let mut stream = Vec::new();
//! encoder.message(&gossip, &mut stream)?;
//!
//! let mut decoder = Decoder::new();
//! let Scan::Complete { frame, size } = scan(&stream, limit)? else { panic!("all is there") };
//! assert_eq!(decoder.message(&frame)?, gossip);
//! assert_eq!(size, stream.len());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#[macro_use]
mod numbered;

pub mod archive;
mod clients;
mod compression;
mod control;
mod frame;
mod ids;
mod layout;
mod link;
mod message;
mod ops;
pub mod shard;
mod stream;
mod unit;
mod version;

pub use clients::ClientMessage;
pub use control::{
    Causes, Contact, ControlMessage, Fitness, HomeChoice, HomeProbe, HomeRecord, MintedIn,
    MoveStep, Past, Rank, ReplicaStatus, Roster, RosterHash, ShardReport, Standing,
};
pub use frame::{Frame, FrameLimit, HEADER_SIZE, Scan, TooLong, WireError, scan};
pub use ids::{Challenge, ClockHash, ClusterId, Proof, RequestId, RootHash, ShardId};
pub use layout::Kind;
pub use link::{Batch, Decoder, Encoder};
pub use message::{Hello, Message, Outcome, Reason, ShardHash, TEXT_SIZE_MAX};
pub use ops::Ops;
pub use shard::Repair;
pub use stream::{
    Credit, Demand, LogPage, PageEnd, Payload, ShardQuery, StreamFrame, StreamId, StreamKind,
    Subscription,
};
pub use unit::{After, Parts, Path, ShardDot, ShardOps, Unit};
pub use version::{ProtocolRange, ProtocolVersion, VersionError};
