//! Finds the keyspaces that this node has been unable to write for longer than a failover takes.
//!
//! Clients and load balancers leave such a node. Where only a few shards are unavailable every node
//! lacks the same ones, and leaving would lose the others too; so most shards must be affected.

use api::{Away, Home, Keyspaces, Level, keyspaces};
use causality::{Instant, NodeId};
use cells::Keyspace;
use node::MemberStatus;
use redis::Outage;
use sorted::VecMap;

use super::state::Lacking;
use crate::shared::Shared;

/// For how long something must be lacking before clients are told.
const LASTING_MS: u64 = 5_000;

impl Shared {
    /// Looks at what is lacking now, and tells the clients' hub what has lasted.
    pub(super) fn note_outage(&self) {
        let (found, now) = (self.momentary_outage(), self.platform.now());
        let unwritable = found.unwritable.iter().map(Lacking::Writes);
        let lacking = unwritable.chain(found.has_no_primary.then_some(Lacking::Primary));
        let mut since = self.problems.lacking_since.borrow_mut();
        let renewed: VecMap<Lacking, Instant> =
            lacking.map(|one| (one, since.get(&one).copied().unwrap_or(now))).collect();
        *since = renewed;
        let has_lasted = |one| since.get(&one).is_some_and(|at| at.plus(LASTING_MS) <= now);
        self.hub.set_outage(Outage {
            unwritable: found
                .unwritable
                .iter()
                .filter(|it| has_lasted(Lacking::Writes(*it)))
                .collect(),
            has_no_primary: has_lasted(Lacking::Primary),
        });
    }

    fn momentary_outage(&self) -> Outage {
        let members = self.active_members();
        let unlinked = self.unlinked_members(&members, &self.peer_reports());
        let is_most = |count: usize| count * 2 > self.config.node.shard_count.into();
        let (node, now) = (self.node.borrow(), self.platform.now());
        // A node without a link to the primary does not hear its claims, and uses a proxy.
        let is_vacant = is_most(node.shards_without_primary(now, &unlinked))
            && !self.hears_through_others(&members, &unlinked)
            || is_most(node.shards_with_stalled_primary(now));
        if unlinked.is_empty() && !is_vacant && node.are_all_whole() {
            return Outage::default();
        }
        let has_no_primary =
            is_vacant || is_most(node.unavailable_at(Level::LocalQuorum, &unlinked));
        let (homes, defaults) = (node.keyspace_statuses(), self.metadata.default_consistency());
        // Most keyspaces have the same levels.
        let mut lacking = VecMap::new();
        let is_unwritable = |keyspace: &Keyspace| {
            let status = homes.iter().find(|it| it.keyspace == *keyspace);
            let home = status.and_then(|it| it.home.as_ref());
            if let Some(home) = home.filter(|home| self.must_reach(home)) {
                return has_no_primary || is_away(home, &members, &unlinked);
            }
            let is_alone_enough =
                matches!(defaults.of(*keyspace).write, Level::Any | Level::One | Level::LocalOne);
            let needs_primary = !is_alone_enough || home.is_some_and(|it| it.is_linearizable);
            let [_, need] = self.needs_of(*keyspace, &homes, 0);
            is_vacant && needs_primary
                || is_most(*lacking.entry(need).or_insert_with(|| self.lacking(need, &unlinked)))
        };
        let unwritable: Keyspaces = keyspaces().map(|it| it.0).filter(is_unwritable).collect();
        Outage { unwritable, has_no_primary }
    }

    /// Whether a node of this datacenter is alive behind a broken link.
    fn hears_through_others(&self, members: &[MemberStatus], unlinked: &[NodeId]) -> bool {
        let list = self.problems.list.borrow();
        let near = members.iter().filter(|it| it.datacenter == self.config.own().datacenter);
        near.filter(|it| unlinked.binary_search(&it.id).is_ok()).any(|it| list.has_word_of(it.id))
    }

    /// Whether a home is another datacenter, without which calls are refused.
    fn must_reach(&self, home: &Home) -> bool {
        !home.is_everywhere()
            && home.datacenter != self.config.own().datacenter
            && (home.is_linearizable || home.away == Away::Refuse)
    }
}

/// Whether no majority of a home's nodes is in reach. Only a primary asks the home itself.
fn is_away(home: &Home, members: &[MemberStatus], unlinked: &[NodeId]) -> bool {
    let there = members.iter().filter(|it| it.datacenter == home.datacenter);
    there.clone().filter(|it| unlinked.binary_search(&it.id).is_ok()).count() * 2 >= there.count()
}
