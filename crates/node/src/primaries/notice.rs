//! Notices about elections, for the operator: who has become primary or stepped down, and why.

use std::fmt;

use causality::NodeId;

use super::{ShardPrimary, Vacancy};
use crate::context::Context;
use crate::notice::Notice;

/// This node's role has changed in some shards, for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleNotice {
    /// The number of shards.
    pub count: u16,
    /// What has happened.
    pub change: RoleChange,
}

/// Why a node was elected, or has stepped down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RoleChange {
    /// It was elected where it knew no other primary.
    Elected,
    /// It was elected after this primary had given the shards up.
    TookOver(NodeId),
    /// It was elected because the port of this primary refuses connections.
    ReplacedGone(NodeId),
    /// It was elected because this primary had not been heard.
    ReplacedSilent(NodeId),
    /// It has stepped down because no majority has confirmed its claims.
    Unconfirmed,
    /// It has stepped down because this node has a later term.
    Replaced(NodeId),
    /// It has stepped down because it has withdrawn writes, after the loss of another shard.
    Withdrew,
}

impl RoleChange {
    /// The reason of an election that this node has just won.
    pub(super) fn of_election(state: &ShardPrimary, me: NodeId) -> Self {
        match (state.term.node, state.vacancy) {
            (former, _) if state.term.count == 0 || former == me => Self::Elected,
            (former, Vacancy::Released(..)) => Self::TookOver(former),
            (former, Vacancy::Gone) => Self::ReplacedGone(former),
            (former, Vacancy::No) => Self::ReplacedSilent(former),
        }
    }

    /// Reports it for one shard. The shards of a turn share a line.
    pub(super) fn report(self, cx: &mut Context) {
        let same = cx.out.notices.iter_mut().find_map(|notice| match notice {
            Notice::Role(RoleNotice { count, change }) if *change == self => Some(count),
            _ => None,
        });
        match same {
            Some(count) => *count = count.saturating_add(1),
            None => cx.out.notices.push(Notice::Role(RoleNotice { count: 1, change: self })),
        }
    }
}

impl fmt::Display for RoleNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use RoleChange as R;
        let role = match self.change {
            R::Elected | R::TookOver(_) | R::ReplacedGone(_) | R::ReplacedSilent(_) => "elected",
            R::Unconfirmed | R::Replaced(_) | R::Withdrew => "no longer",
        };
        write!(
            f,
            "{role} primary of {} shard{}",
            self.count,
            ["s", ""][usize::from(self.count == 1)]
        )?;
        match self.change {
            R::Elected => Ok(()),
            R::TookOver(NodeId(former)) => write!(f, ": node {former} has handed over"),
            R::ReplacedGone(NodeId(former)) => write!(f, ": node {former} refuses connections"),
            R::ReplacedSilent(NodeId(former)) => write!(f, ": node {former} has fallen silent"),
            R::Unconfirmed => f.write_str(": no majority has answered its heartbeats"),
            R::Replaced(NodeId(successor)) => write!(f, ": node {successor} has a later term"),
            R::Withdrew => f.write_str(": writes to them were withdrawn"),
        }
    }
}
