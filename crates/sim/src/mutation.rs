//! Deliberate bugs in the driver or the node, which only test suites can enable. The checkers must
//! catch each of them.
//!
//! They are compiled in only for this crate's tests.

use crate::setup::Setup;

/// One deliberate bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), expect(unreachable_pub, reason = "set by test suites only"))]
pub enum Mutation {
    /// A bug in the node.
    #[cfg(test)]
    Node(node::Mutation),
    /// A bug in the host.
    #[cfg(test)]
    Host(host::Mutation),
    /// A bug in the archiver or the feed.
    #[cfg(test)]
    Archive(archive::Mutation),
    /// A restart reuses the old incarnation, although the store may have lost minted dots.
    IncarnationKept,
    /// The log is not replayed.
    ReplaySkipped,
}

#[cfg(test)]
impl Mutation {
    /// The wrong rules of flushes, checkpoints and restarts.
    pub const OF_DRIVERS: [Self; 6] = [
        Self::Host(host::Mutation::ReleasedBeforeFlush),
        Self::Host(host::Mutation::AllSentAhead),
        Self::Host(host::Mutation::CheckpointWithoutClocks),
        Self::Host(host::Mutation::CheckpointInTransaction),
        Self::IncarnationKept,
        Self::ReplaySkipped,
    ];

    /// The wrong rules between the socket and the node, which the profile `connections` catches.
    pub const OF_CONNECTIONS: [Self; 8] = [
        Self::Host(host::Mutation::PointReplyNotHeld),
        Self::Host(host::Mutation::ReplyOvertakes),
        Self::Host(host::Mutation::BlockedAfterHangUp),
        Self::Host(host::Mutation::NotAnnouncedAgain),
        Self::Host(host::Mutation::Redis(redis::Mutation::OwnWriteEndsTracking)),
        Self::Host(host::Mutation::Redis(redis::Mutation::AbortedSelectKept)),
        Self::Node(node::Mutation::EventOfIdlePush),
        Self::Node(node::Mutation::EventOfIdleSet),
    ];

    /// The wrong rules of replies that wait for their units.
    pub const OF_UNITS: [Self; 2] = [
        Self::Host(host::Mutation::UnconfirmedReplySent),
        Self::Host(host::Mutation::FailedUnitAnswered),
    ];

    /// The mutation to enable in the host, if any.
    pub(crate) const fn of_host(self) -> Option<host::Mutation> {
        if let Self::Host(mutation) = self { Some(mutation) } else { None }
    }

    /// The mutation to enable in the node, if any.
    pub(crate) const fn of_node(self) -> Option<node::Mutation> {
        match self {
            Self::Node(mutation) => Some(mutation),
            // Rollback detection would repair the stale clocks and hide the bug, so disable it.
            Self::Host(host::Mutation::CheckpointWithoutClocks) => {
                Some(node::Mutation::RollbackIgnored)
            }
            _ => None,
        }
    }
}

impl Setup {
    /// Returns whether a mutation is enabled in this run.
    #[cfg(test)]
    pub(crate) fn is_broken(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Returns whether a mutation is enabled in this run.
    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "the same calls as in tests")]
    pub(crate) const fn is_broken(&self, _: Mutation) -> bool {
        false
    }
}
