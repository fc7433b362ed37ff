//! The two ends of one link: messages to bytes, and bytes to messages.
//!
//! Invariants: an encoder and the decoder at the other end see the same frames in the same order,
//! from the first frame of a connection on; both are recreated for each connection. So a frame that
//! was encoded must be sent, a frame that was received must be decoded, and after an error nothing
//! more is decoded.

use codec::DecodeError;

use crate::compression::History;
use crate::frame::{self, Frame, FrameLimit, TooLong, WireError};
use crate::ids::{RequestId, ShardId};
use crate::layout::{Actors, ActorsByName, BodyReader, BodyWriter};
use crate::message::Message;
use crate::version::ProtocolVersion;

/// What the operations of one part of a [`Message::Unit`] have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Their shard.
    pub shard: ShardId,
    /// Identifies the batch.
    pub request: RequestId,
}

/// The sending end of a link.
#[derive(Clone, Debug)]
pub struct Encoder {
    version: ProtocolVersion,
    limit: FrameLimit,
    actors: ActorsByName,
    compresses: bool,
    history: History,
}

/// The receiving end of a link.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    actors: Actors,
    history: History,
    is_broken: bool,
}

impl Message {
    /// Whether it travels on the connection for heartbeats, and so may overtake other messages.
    #[must_use]
    pub const fn is_heartbeat(&self) -> bool {
        matches!(self, Self::Heartbeat(_) | Self::Busy)
    }
}

impl Encoder {
    /// Starts a link in a version that both ends speak; before that is known, in the current one.
    #[must_use]
    pub fn new(version: ProtocolVersion, limit: FrameLimit) -> Self {
        Self {
            version,
            limit,
            actors: ActorsByName::default(),
            compresses: false,
            history: History::default(),
        }
    }

    /// Switches to the negotiated version from the next frame on.
    pub const fn set_version(&mut self, version: ProtocolVersion) {
        self.version = version;
    }

    /// Sets whether the next frames are compressed. Any decoder reads both forms.
    pub const fn set_compression(&mut self, compresses: bool) {
        self.compresses = compresses;
    }

    /// Appends a message to `out` as one frame.
    ///
    /// # Errors
    /// The frame would be too long; `out` and the link are as before.
    pub fn message(&mut self, message: &Message, out: &mut Vec<u8>) -> Result<(), TooLong> {
        let first_new = self.actors.list().next_index();
        let start = out.len();
        let written = frame::write(out, self.version, message.kind(), self.limit, |out| {
            message.write_body(&mut BodyWriter::new(out, &mut self.actors));
        });
        if self.compresses && written.is_ok() {
            frame::compress(out, start, &mut self.history);
        }
        written.inspect_err(|_| self.actors.forget_from(first_new))
    }

    /// Returns the version that frames are written in.
    #[must_use]
    pub const fn version(&self) -> ProtocolVersion {
        self.version
    }
}

impl Decoder {
    /// Starts a link.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads the message of a frame.
    ///
    /// # Errors
    /// The body is malformed, or that of an earlier frame was: the link must be closed.
    pub fn message(&mut self, frame: &Frame<'_>) -> Result<Message, WireError> {
        if self.is_broken {
            return Err(WireError::Broken);
        }
        let message = self.read(frame);
        self.is_broken = message.is_err();
        message.map_err(|source| WireError::Body { kind: frame.kind, source })
    }

    #[inline]
    fn read(&mut self, frame: &Frame<'_>) -> Result<Message, DecodeError> {
        let expanded = frame.is_compressed.then(|| self.history.expand(frame.body)).transpose()?;
        let body = expanded.as_deref().unwrap_or(frame.body);
        let mut reader = BodyReader::new(body, &mut self.actors);
        let message = Message::read_body(frame.kind, &mut reader)?;
        reader.finish().map(|()| message)
    }
}
