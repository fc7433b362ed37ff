//! The handshake of a link: node identity, cluster, and proof of the secret.
//!
//! ```text
//! both send       HELLO challenge           and check cluster, id and versions
//! the dialler     HELLO challenge + proof   which the other side checks
//! the acceptor    HELLO challenge + proof   which the first side checks
//! ```
//!
//! The acceptor sends its proof only after the dialler's: an attacker could replay it to a third
//! node.
//!
//! The secret is never sent. A proof covers its sender and recipient, so it cannot be reflected or
//! replayed to a third node. With TLS it also covers the connection (channel binding), so a man in
//! the middle cannot relay proofs. Only handshake frames are read before the proof.

use std::cell::Cell;
use std::hash::Hasher as _;
use std::io;
use std::rc::Rc;

use causality::{Incarnation, NodeId};
use host::Throttle;
use siphasher::sip128::{Hasher128 as _, SipHasher24};
use thiserror::Error;
use wire::{
    Challenge, ClusterId, Decoder, Encoder, FrameLimit, Hello, Message, Proof, ProtocolRange,
    ProtocolVersion, Reason, RequestId, Scan, VersionError, WireError, scan,
};

use crate::config::Config;
use crate::net::socket::{Binding, Socket};
use crate::system;
use crate::tls::random;

/// The size limit of a frame before authentication.
const HANDSHAKE_LIMIT: FrameLimit = FrameLimit(4096);

/// This node's identity and secret for handshakes.
#[derive(Clone, Debug)]
pub(super) struct Handshaker {
    me: NodeId,
    pub(super) incarnation: Cell<Incarnation>,
    cluster: ClusterId,
    versions: ProtocolRange,
    secret: String,
    /// Throttles the proofs of nodes that connect.
    throttle: Rc<Throttle>,
}

/// An authenticated peer, and the connection to it.
pub(super) type Established = (NodeId, Framed);

/// On which side of a connection this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Connects,
    /// It dials a second connection, for its heartbeats.
    ConnectsForHeartbeats,
    Accepts,
}

/// Why a handshake failed.
#[derive(Debug, Error)]
pub(super) enum HandshakeError {
    #[error("{0}")]
    Socket(#[from] io::Error),
    #[error("it does not speak our protocol: {0}")]
    Wire(#[from] WireError),
    #[error("its first message was not a hello")]
    NoHello,
    #[error("it belongs to another cluster")]
    Cluster,
    #[error("node {} is not expected there", .0.0)]
    Unexpected(NodeId),
    #[error("node {} has just been linked", .0.0)]
    Linked(NodeId),
    #[error("another process runs as node {}", .0.0)]
    InUse(NodeId),
    #[error("{0}")]
    Version(#[from] VersionError),
    #[error("its cluster secret does not match")]
    Secret,
    #[error("too many handshakes are pending")]
    Crowded,
    #[error("it refuses: {text}")]
    Refused { reason: Reason, text: String },
}

impl HandshakeError {
    /// The reason to send to the peer; `None` if no refusal is sent.
    const fn reason(&self) -> Option<Reason> {
        match self {
            Self::Socket(_) | Self::Refused { .. } | Self::Crowded => None,
            Self::Wire(_) | Self::NoHello | Self::Unexpected(_) => Some(Reason::Invalid),
            Self::Linked(_) => Some(Reason::Busy),
            Self::InUse(_) => Some(Reason::InUse),
            Self::Cluster | Self::Secret => Some(Reason::Cluster),
            Self::Version(_) => Some(Reason::Version),
        }
    }

    /// Whether the host refused the connection.
    pub(super) fn is_refused_connection(&self) -> bool {
        matches!(self, Self::Socket(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

impl Handshaker {
    pub(super) fn new(config: &Config, incarnation: Incarnation) -> Self {
        Self {
            me: config.me,
            incarnation: Cell::new(incarnation),
            cluster: ClusterId(config.cluster),
            versions: ProtocolRange::SUPPORTED,
            secret: config.secret.clone(),
            throttle: Throttle::new(
                "cluster secret at the peer port",
                &system::platform(config.log),
            ),
        }
    }

    pub(super) const fn has_secret(&self) -> bool {
        !self.secret.is_empty()
    }

    /// Runs the handshake; `expect` checks the peer's id.
    pub(super) async fn handshake(
        &self,
        socket: Socket,
        side: Side,
        expect: impl AsyncFnOnce(NodeId) -> Result<(), HandshakeError>,
    ) -> Result<Established, HandshakeError> {
        let mut framed = Framed::new(socket);
        framed.encoder.set_version(self.versions.newest());
        let established = self.exchange(&mut framed, side, expect).await;
        if let Err(error) = &established
            && let Some(reason) = error.reason()
        {
            let text = error.to_string();
            let request = RequestId::default();
            // Best effort: the peer may have disconnected.
            let _ = framed.send(&Message::Refused { request, reason, text }).await;
        }
        Ok((established?, framed))
    }

    async fn exchange(
        &self,
        framed: &mut Framed,
        side: Side,
        expect: impl AsyncFnOnce(NodeId) -> Result<(), HandshakeError>,
    ) -> Result<NodeId, HandshakeError> {
        let ours = Hello {
            versions: self.versions,
            cluster: self.cluster,
            node: self.me,
            incarnation: self.incarnation.get(),
            challenge: Challenge(random()),
            proof: Proof::default(),
        };
        if side == Side::ConnectsForHeartbeats {
            framed.send(&Message::Busy).await?;
        }
        framed.send(&Message::Hello(ours)).await?;
        let theirs = framed.receive_hello().await?;
        if theirs.cluster != self.cluster {
            return Err(HandshakeError::Cluster);
        }
        // Heartbeats are taken only beside a link, whose peer has passed this check.
        if side != Side::Accepts || !framed.is_for_heartbeats {
            expect(theirs.node).await?;
        }
        let version = ours.versions.agree(theirs.versions)?;
        let binding = framed.socket.binding();
        let proof = self.prove(theirs.challenge, self.me, theirs.node, binding);
        let proven = Message::Hello(Hello { proof, ..ours });
        if side != Side::Accepts {
            framed.send(&proven).await?;
        }
        let expected = self.prove(ours.challenge, theirs.node, self.me, binding);
        let given = framed.receive_hello().await?.proof;
        let is_right = match side {
            // This node sets the pace itself.
            Side::Connects | Side::ConnectsForHeartbeats => given == expected,
            Side::Accepts => {
                self.throttle.check(framed.socket.peer_addr()?.ip(), || given == expected).await
            }
        };
        if !is_right {
            return Err(HandshakeError::Secret);
        }
        if side == Side::Accepts {
            framed.send(&proven).await?;
        }
        framed.encoder.set_version(version);
        Ok(theirs.node)
    }

    /// Computes the response of `prover` to the challenge of `verifier`.
    fn prove(
        &self,
        challenge: Challenge,
        prover: NodeId,
        verifier: NodeId,
        binding: Option<Binding>,
    ) -> Proof {
        let mut key = SipHasher24::new();
        key.write(self.secret.as_bytes());
        let mut hasher = SipHasher24::new_with_key(&key.finish128().as_bytes());
        hasher.write(&self.cluster.0.to_le_bytes());
        hasher.write(&challenge.0);
        hasher.write(&prover.0.to_le_bytes());
        hasher.write(&verifier.0.to_le_bytes());
        hasher.write(binding.as_ref().map_or(&[], |binding| &binding[..]));
        Proof(hasher.finish128().h1)
    }
}

/// A connection with the state of its framing.
#[derive(Debug)]
pub(super) struct Framed {
    pub(super) socket: Socket,
    pub(super) encoder: Encoder,
    pub(super) decoder: Decoder,
    /// Bytes that were read and not decoded yet.
    pub(super) input: Vec<u8>,
    /// The peer has dialled it for its heartbeats.
    pub(super) is_for_heartbeats: bool,
}

impl Framed {
    pub(super) fn new(socket: Socket) -> Self {
        let encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::default());
        Self {
            socket,
            encoder,
            decoder: Decoder::new(),
            input: Vec::new(),
            is_for_heartbeats: false,
        }
    }

    async fn send(&mut self, message: &Message) -> Result<(), HandshakeError> {
        let mut out = Vec::new();
        self.encoder.message(message, &mut out).expect("greetings are far below the limit");
        Ok(self.socket.write_all(&out).await?)
    }

    async fn receive_hello(&mut self) -> Result<Hello, HandshakeError> {
        loop {
            if let Scan::Complete { frame, size } = scan(&self.input, HANDSHAKE_LIMIT)? {
                let message = self.decoder.message(&frame)?;
                self.input.drain(..size);
                return match message {
                    Message::Hello(hello) => Ok(hello),
                    Message::Busy if !self.is_for_heartbeats => {
                        self.is_for_heartbeats = true;
                        continue;
                    }
                    Message::Refused { reason, text, .. } => {
                        Err(HandshakeError::Refused { reason, text })
                    }
                    _ => Err(HandshakeError::NoHello),
                };
            }
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
    }
}

#[cfg(test)]
mod tests;
