//! Tells the operator of elections.

use causality::NodeId;

use super::{ShardPrimary, Vacancy};
use crate::context::Context;
use crate::notice::Notice;
use crate::notice::roles::{RoleChange, RoleNotice};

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
