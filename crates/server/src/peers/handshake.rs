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
//!
//! The dialler proves the secret that it uses. The acceptor takes any that it accepts, and answers
//! with the same. A message before the dialler's first hello gives the connection a [`Purpose`].

use std::cell::{Cell, RefCell};
use std::hash::Hasher as _;
use std::io;
use std::rc::Rc;

use causality::{Incarnation, NodeId};
use host::Throttle;
use ring::digest::{SHA256, digest};
use siphasher::sip128::{Hasher128 as _, SipHasher24};
use sorted::VecSet;
use thiserror::Error;
use wire::{
    Challenge, ClusterId, Decoder, Encoder, FrameLimit, Hello, Message, Proof, ProtocolRange,
    ProtocolVersion, Reason, RequestId, Scan, VersionError, WireError, scan,
};

use crate::net::socket::Socket;
use crate::system;
use crate::tls::random;
use config::{Config, Secrets};

/// The size limit of a frame before authentication.
const HANDSHAKE_LIMIT: FrameLimit = FrameLimit(4096);

/// This node's identity and secrets for handshakes.
#[derive(Clone, Debug)]
pub(super) struct Handshaker {
    me: NodeId,
    pub(super) incarnation: Cell<Incarnation>,
    cluster: ClusterId,
    versions: ProtocolRange,
    pub(super) secrets: RefCell<Secrets>,
    /// The connections that this node holds, for peers that inquire.
    pub(super) held: RefCell<VecSet<(NodeId, ConnectionId)>>,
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
    /// It dials to ask whether the peer is at the other end of a connection.
    Inquires(ConnectionId),
    Accepts,
}

/// What a connection was dialled for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Link,
    Heartbeats,
    /// Only the handshake, which succeeds if the acceptor holds this connection to the dialler.
    Inquiry(ConnectionId),
}

/// A hash of both challenges and the channel binding. Only the two ends of a connection have it:
/// who relays the challenges between two acceptors gets them in opposite orders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConnectionId([u8; 32]);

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
    #[error("the connection in question is unknown")]
    NotHeld,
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
            Self::Wire(_) | Self::NoHello | Self::Unexpected(_) | Self::NotHeld => {
                Some(Reason::Invalid)
            }
            Self::Linked(_) => Some(Reason::Busy),
            Self::InUse(_) => Some(Reason::InUse),
            Self::Cluster | Self::Secret => Some(Reason::Cluster),
            Self::Version(_) => Some(Reason::Version),
        }
    }

    /// Whether one side has refused the other's cluster, secret or certificate.
    pub(super) fn is_about_credentials(&self) -> bool {
        match self {
            Self::Cluster | Self::Secret | Self::Refused { reason: Reason::Cluster, .. } => true,
            Self::Socket(error) => error.kind() == io::ErrorKind::InvalidData,
            _ => false,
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
            secrets: RefCell::new(config.secrets.clone()),
            held: RefCell::default(),
            throttle: Throttle::new("cluster secret at the peer port", &system::platform()),
        }
    }

    pub(super) fn has_secret(&self) -> bool {
        !self.secrets.borrow().is_empty()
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
        framed.announce(side).await?;
        framed.send(&Message::Hello(ours)).await?;
        let theirs = framed.receive_hello().await?;
        if theirs.cluster != self.cluster {
            return Err(HandshakeError::Cluster);
        }
        // The other purposes are served only beside a link, whose peer has passed this check.
        if side != Side::Accepts || framed.purpose == Purpose::Link {
            expect(theirs.node).await?;
        }
        let version = ours.versions.agree(theirs.versions)?;
        match side {
            Side::Accepts => self.check_and_prove(framed, ours, theirs).await?,
            _ => self.prove_and_check(framed, ours, theirs).await?,
        }
        framed.encoder.set_version(version);
        Ok(theirs.node)
    }

    /// The dialler's half. It needs no throttle, because this node sets the pace itself.
    async fn prove_and_check(
        &self,
        framed: &mut Framed,
        ours: Hello,
        theirs: Hello,
    ) -> Result<(), HandshakeError> {
        let secret = self.secrets.borrow().used().to_owned();
        let binding = framed.binding();
        let proof = self.prove(&secret, theirs.challenge, self.me, theirs.node, &binding);
        framed.send(&Message::Hello(Hello { proof, ..ours })).await?;
        let expected = self.prove(&secret, ours.challenge, theirs.node, self.me, &binding);
        if framed.receive_hello().await?.proof != expected {
            return Err(HandshakeError::Secret);
        }
        framed.id = ConnectionId::new([ours.challenge, theirs.challenge], &binding);
        framed.secret = secret;
        Ok(())
    }

    /// The acceptor's half.
    async fn check_and_prove(
        &self,
        framed: &mut Framed,
        ours: Hello,
        theirs: Hello,
    ) -> Result<(), HandshakeError> {
        // Before the next message, which could still announce a purpose.
        let (purpose, binding) = (framed.purpose, framed.binding());
        let given = framed.receive_hello().await?.proof;
        if framed.purpose != purpose {
            return Err(HandshakeError::NoHello);
        }
        let is_proven = |secret: &&str| {
            given == self.prove(secret, ours.challenge, theirs.node, self.me, &binding)
        };
        let find = || self.secrets.borrow().accepted().find(is_proven).map(str::to_owned);
        let from = framed.socket.peer_addr()?.ip();
        let is_right = self.throttle.check(from, || find().is_some()).await;
        let secret = is_right.then(find).flatten().ok_or(HandshakeError::Secret)?;
        if let Purpose::Inquiry(id) = purpose
            && !self.held.borrow().contains(&(theirs.node, id))
        {
            return Err(HandshakeError::NotHeld);
        }
        let proof = self.prove(&secret, theirs.challenge, self.me, theirs.node, &binding);
        framed.id = ConnectionId::new([theirs.challenge, ours.challenge], &binding);
        framed.secret = secret;
        framed.send(&Message::Hello(Hello { proof, ..ours })).await
    }

    /// Computes the response of `prover` to the challenge of `verifier`.
    fn prove(
        &self,
        secret: &str,
        challenge: Challenge,
        prover: NodeId,
        verifier: NodeId,
        binding: &[u8],
    ) -> Proof {
        let mut key = SipHasher24::new();
        key.write(secret.as_bytes());
        let mut hasher = SipHasher24::new_with_key(&key.finish128().as_bytes());
        hasher.write(&self.cluster.0.to_le_bytes());
        hasher.write(&challenge.0);
        hasher.write(&prover.0.to_le_bytes());
        hasher.write(&verifier.0.to_le_bytes());
        hasher.write(binding);
        Proof(hasher.finish128().h1)
    }
}

impl ConnectionId {
    /// Takes the dialler's challenge, then the acceptor's.
    fn new([first, second]: [Challenge; 2], binding: &[u8]) -> Self {
        let hash = digest(&SHA256, &[&first.0, &second.0, binding].concat());
        Self(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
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
    pub(super) purpose: Purpose,
    /// Set by the handshake: its name at both ends, and the secret that the peer has proven.
    pub(super) id: ConnectionId,
    pub(super) secret: String,
}

impl Framed {
    pub(super) fn new(socket: Socket) -> Self {
        let encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
        Self {
            socket,
            encoder,
            decoder: Decoder::new(),
            input: Vec::new(),
            purpose: Purpose::Link,
            id: ConnectionId::default(),
            secret: String::new(),
        }
    }

    /// Tells the acceptor the purpose, unless that is a link.
    async fn announce(&mut self, side: Side) -> Result<(), HandshakeError> {
        match side {
            Side::Connects | Side::Accepts => Ok(()),
            Side::ConnectsForHeartbeats => {
                self.purpose = Purpose::Heartbeats;
                self.send(&Message::Busy).await
            }
            Side::Inquires(id) => {
                self.purpose = Purpose::Inquiry(id);
                let request = RequestId::default();
                self.send(&Message::StatusRequest { request, bytes: id.0.into() }).await
            }
        }
    }

    /// What proofs are bound to: the TLS connection, and what an inquiry is about.
    fn binding(&self) -> Vec<u8> {
        let subject = if let Purpose::Inquiry(id) = self.purpose { Some(id.0) } else { None };
        [self.socket.binding(), subject].into_iter().flatten().flatten().collect()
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
                    Message::Busy if self.purpose == Purpose::Link => {
                        self.purpose = Purpose::Heartbeats;
                        continue;
                    }
                    Message::StatusRequest { bytes, .. } if self.purpose == Purpose::Link => {
                        let id = (*bytes).try_into().map_err(|_| HandshakeError::NoHello)?;
                        self.purpose = Purpose::Inquiry(ConnectionId(id));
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
