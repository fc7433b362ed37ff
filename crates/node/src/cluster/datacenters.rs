//! The datacenters by name, as bounded counters need them.

use std::collections::{BTreeMap, BTreeSet};

use causality::NodeId;

use super::liveness::Liveness;
use crate::context::Context;

/// The datacenters of one shard, seen from this node.
#[derive(Debug)]
pub(crate) struct Datacenters {
    /// This node's datacenter.
    pub(crate) own: String,
    /// The others that have members.
    others: BTreeSet<String>,
    /// Those in reach, each with the owner to send calls to.
    pub(crate) in_reach: BTreeMap<String, NodeId>,
}

impl Datacenters {
    pub(crate) fn of(cx: &Context, shard: u16) -> Self {
        let (view, me) = (&cx.membership.roster.view, cx.config.me);
        let name = |node| view.get(node).map(|member| member.datacenter.as_str());
        let own = name(me).unwrap_or_default().to_owned();
        let members = view.members().filter(|member| !member.state.is_out());
        let mut others = BTreeSet::new();
        for name in members.map(|member| &member.datacenter) {
            if *name != own && !others.contains(name) {
                others.insert(name.clone());
            }
        }
        let mut in_reach = BTreeMap::new();
        in_reach.insert(own.clone(), me);
        for owner in cx.topology.owners(shard).iter().filter(|owner| !owner.is_local) {
            let liveness = cx.liveness(owner.node);
            let is_usable = cx.is_reachable(owner.node) && liveness != Liveness::Down;
            if let Some(name) = name(owner.node).filter(|_| is_usable)
                && in_reach.get(name).is_none_or(|chosen| liveness < cx.liveness(*chosen))
            {
                in_reach.insert(name.to_owned(), owner.node);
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
