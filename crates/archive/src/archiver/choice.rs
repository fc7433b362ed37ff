//! Which owner of a shard is read.
//!
//! It is the primary in the archiver's datacenter, since that has every write which was
//! acknowledged there. If the primary's log lacks something, each other owner is tried once, then
//! the primary again, and only then is a base taken.

use std::cmp::Reverse;

use causality::{Clock, Instant, NodeId};
use sorted::VecSet;
use wire::archive::Sum;

use super::source::{Seen, Task};
use super::{Archiver, SPARE_POLL_MS};

/// What the archiver remembers of a shard, and a new process can do without.
#[derive(Debug, Default)]
pub(super) struct ShardState {
    /// Since when no primary is known in this datacenter.
    leaderless_since: Option<Instant>,
    /// When the best owner's log was found incomplete, and the others that were tried since.
    pub(super) detour: Option<(Instant, VecSet<NodeId>)>,
    /// Why only a base leads on.
    pub(super) broken: Option<&'static str>,
    /// Operations of the archive that the primary has lacked since some time.
    pub(super) ahead: Option<(Instant, Clock)>,
    /// The last sum in the log.
    pub(super) sum: Option<Sum>,
}

/// In which capacity a node is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// As the best owner.
    Best,
    /// For what the best owner's log lacks.
    Detour,
}

impl Archiver {
    /// Returns the shards for which a node is to be read now, if any, and as what.
    pub(super) fn shards_for(&mut self, node: NodeId, seen: &Seen) -> Option<(Role, Vec<u16>)> {
        let tasks = self.sources.values().filter_map(|source| source.task.as_ref());
        let busy: VecSet<u16> = tasks.flat_map(Task::shards).copied().collect();
        if seen.is_one_scope && !busy.is_empty() {
            return None;
        }
        let (mut best, mut detours) = (Vec::new(), Vec::new());
        for shard in seen.shards.keys().copied().filter(|shard| !busy.contains(shard)) {
            match self.choose(shard).filter(|(chosen, _)| *chosen == node) {
                Some((_, Role::Best)) => best.push(shard),
                Some((_, Role::Detour)) => detours.push(shard),
                None => {}
            }
        }
        let (role, mut shards) = match detours.is_empty() {
            true => (Role::Best, best),
            false => (Role::Detour, detours),
        };
        if seen.is_one_scope && !shards.is_empty() {
            shards = seen.shards.keys().copied().collect();
        }
        (!shards.is_empty()).then_some((role, shards))
    }

    /// Whether some shard waits for a primary, or for another owner's log.
    pub(super) fn is_searching(&self) -> bool {
        self.shards.iter().any(|shard| shard.leaderless_since.is_some() || shard.detour.is_some())
    }

    fn choose(&mut self, shard: u16) -> Option<(NodeId, Role)> {
        let owners = self.sources.iter().filter_map(|(node, source)| {
            let seen = source.seen.as_ref()?;
            let is_primary = seen.shards.get(&shard)?.is_primary;
            Some((is_primary, seen.near.contains(node), !seen.is_unordered, Reverse(*node)))
        });
        let (is_primary, is_near, _, Reverse(best)) = owners.clone().max()?;
        let state = &mut self.shards[usize::from(shard)];
        if is_primary && is_near {
            state.leaderless_since = None;
        } else {
            let since = *state.leaderless_since.get_or_insert(self.now);
            if self.now.since(since) < self.options.primary_wait_ms {
                return None;
            }
        }
        // No pass is made for a shard that needs a new base, so its detour would never end.
        if state.broken.is_some() && state.detour.take().is_some() {
            marks::hit!(detour_ended_by_break);
        }
        let Some((since, tried)) = &state.detour else { return Some((best, Role::Best)) };
        let untried = owners.filter(|(.., Reverse(node))| *node != best && !tried.contains(node));
        match untried.max_by_key(|(_, is_near, is_ordered, node)| (*is_ordered, *is_near, *node)) {
            Some((.., Reverse(node))) => Some((node, Role::Detour)),
            // Not every owner may have been heard yet.
            None if self.now.since(*since) < SPARE_POLL_MS => None,
            None => Some((best, Role::Best)),
        }
    }
}
