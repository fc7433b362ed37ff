//! The datacenters by the names of their accounts in bounded counters.
//!
//! A datacenter in which a majority has lost its data cannot know what it has sold. So it opens a
//! new account, and what seems to be left in the old one is stranded, as if it had left.

use causality::NodeId;
use sorted::{VecMap, VecSet};

use super::liveness::Liveness;
use crate::context::Context;

/// Between the name of a datacenter and the time of its loss.
const SEPARATOR: &str = " since ";

/// The datacenters of one shard, seen from this node.
#[derive(Debug)]
pub(crate) struct Datacenters {
    /// This node's datacenter.
    pub(crate) own: String,
    /// The others that have members.
    others: VecSet<String>,
    /// Those in reach, each with the owner to send calls to.
    pub(crate) in_reach: VecMap<String, NodeId>,
}

impl Datacenters {
    pub(crate) fn of(cx: &Context, shard: u16) -> Self {
        let (view, me) = (&cx.membership.roster.view, cx.config.me);
        let name = |node| view.get(node).map(|member| account_of(cx, &member.datacenter, shard));
        let own = name(me).unwrap_or_default();
        let others = cx.datacenter_names().into_iter().map(|name| account_of(cx, name, shard));
        let others = others.filter(|name| *name != own).collect();
        let mut in_reach = VecMap::new();
        in_reach.insert(own.clone(), me);
        for owner in cx.topology.owners(shard).iter().filter(|owner| !owner.is_local) {
            let liveness = cx.liveness(owner.node);
            let is_usable = cx.is_reachable(owner.node) && liveness != Liveness::Down;
            if let Some(name) = name(owner.node).filter(|_| is_usable)
                && in_reach.get(&name).is_none_or(|chosen| liveness < cx.liveness(*chosen))
            {
                in_reach.insert(name, owner.node);
            }
        }
        Self { own, others, in_reach }
    }

    /// The datacenters that have members.
    pub(crate) fn present(&self) -> impl Iterator<Item = &String> {
        self.others.iter().chain([&self.own])
    }

    pub(crate) fn is_present(&self, name: &str) -> bool {
        name == self.own || self.others.contains(name)
    }

    pub(crate) fn is_in_reach(&self, name: &str) -> bool {
        self.in_reach.contains_key(name)
    }
}

fn account_of(cx: &Context, datacenter: &str, shard: u16) -> String {
    let losses = cx.membership.roster.past.losses.get(datacenter);
    let lost_at = losses.and_then(|shards| shards.get(&shard));
    match lost_at {
        Some(time) => {
            marks::hit!(account_replaced_after_loss);
            format!("{datacenter}{SEPARATOR}{}", time.0)
        }
        None => datacenter.to_owned(),
    }
}

/// The datacenter that an account belongs to.
pub(crate) fn datacenter_in(account: &str) -> &str {
    account.rsplit_once(SEPARATOR).map_or(account, |(datacenter, _)| datacenter)
}
