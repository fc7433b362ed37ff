//! The inputs and outputs of the gossip state machine.

use causality::NodeId;

use crate::ids::Identity;
use crate::liveness::Liveness;
use crate::message::{Key, Message};

/// An input.
#[derive(Clone, Debug)]
pub enum Event {
    /// A deadline has passed.
    Woken,
    /// A message arrived; the driver has checked that its sender matches the link.
    Received(Message),
    /// Membership or the operator has added a peer.
    PeerAdded(NodeId),
    /// Membership has removed a peer: it is forgotten, and never added again.
    PeerRemoved(NodeId),
}

/// An action for the driver, or a notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message; delivery is best effort.
    Send {
        /// The recipient.
        to: NodeId,
        /// The message.
        message: Message,
    },
    /// A node's liveness has changed.
    LivenessChanged {
        /// The node.
        identity: Identity,
        /// Its state now.
        liveness: Liveness,
    },
    /// A key in another node's map has changed.
    ValueChanged {
        /// The node that owns the map.
        identity: Identity,
        /// The key.
        key: Key,
    },
    /// A peer reports a state that this node never had: another process runs under its id, or a
    /// claim cannot be refuted any more. Only a start with a higher generation helps.
    IdentityTaken {
        /// The identity seen.
        seen: Identity,
    },
}
