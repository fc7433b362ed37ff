//! Handing shards over to another node without an error: the primary begins nothing new, answers
//! what it has begun, and says who is to follow.
//!
//! The first owner in the order of candidates gets its shards back when it has been there for a
//! while, and a node that stops gives all of them away.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use storage::Store;

use super::messages::{Shards, Told};
use super::{Post, Role, Term, Vacancy};
use crate::event::Outbox;
use crate::node::Node;

/// How long an owner must have been linked before it gets its shards back.
const RETURN_MS: u64 = 10_000;

impl Node<dyn Store> {
    /// Gives every shard to another node from now on, since this one is about to stop.
    pub const fn resign(&mut self) {
        self.primaries.is_leaving = true;
        self.primaries.hurry();
    }

    /// Whether calls of others still rest on this node as their primary, and somebody could follow.
    #[must_use]
    pub fn is_awaited_as_primary(&self) -> bool {
        let mut led = self.primaries.numbered().filter(|(_, post)| post.is_primary());
        led.any(|(shard, _)| self.successor(shard, Instant(u64::MAX)).is_some())
    }

    /// The owner that should be primary of a shard in this node's place.
    fn successor(&self, shard: u16, now: Instant) -> Option<NodeId> {
        let is_well = |node: &&NodeId| {
            let peer = self.peers.get(node).filter(|peer| peer.is_linked);
            peer.is_some_and(|peer| peer.linked_since.plus(RETURN_MS) <= now)
                && self.primaries.in_step.contains(&(**node, shard))
        };
        let (me, candidates) = (self.config.me, self.topology.candidates(shard));
        if self.primaries.is_leaving {
            return candidates.iter().filter(|node| **node != me).find(is_well).copied();
        }
        candidates.iter().take_while(|node| **node != me).find(is_well).copied()
    }

    /// Gives away what others should have, once everything is answered.
    pub(super) fn hand_over(&mut self, now: Instant, out: &mut Outbox) {
        let led = self.primaries.numbered().filter(|(_, post)| post.is_primary());
        let led: Shards = led.map(|(shard, _)| shard).collect();
        // Commands about several shards wait while those that belong together have two primaries.
        let is_of_other = |post: &Post| post.holder(now).is_some_and(|node| node != self.config.me);
        let is_split = !led.is_empty()
            && self.primaries.posts.iter().any(is_of_other)
            && self.has_one_primary();
        let at = if self.primaries.is_leaving || is_split { Instant(u64::MAX) } else { now };
        let mut released: BTreeMap<(u64, NodeId), Shards> = BTreeMap::new();
        for shard in led {
            let successor = self.successor(shard, at);
            let Some(post) = self.primaries.post_mut(shard) else { continue };
            let Role::Primary { leaves_for, .. } = &mut post.role else { continue };
            if *leaves_for != successor {
                *leaves_for = successor;
                self.fit_lease(shard);
            }
            let Some(to) = successor else { continue };
            if self.is_held_up() || self.calls.led(shard).next().is_some() {
                continue;
            }
            let Some(post) = self.primaries.post_mut(shard) else { continue };
            let count = post.term.count;
            post.vacancy = Vacancy::Released(now, Some(to));
            post.role = Role::Owner;
            self.primaries.counts.handed_over += 1;
            released.entry((count, to)).or_default().push(shard);
        }
        if released.is_empty() {
            return;
        }
        self.fit_tenure_end();
        self.primaries.in_step.retain(|(_, shard)| {
            !released.values().any(|shards| shards.binary_search(shard).is_ok())
        });
        for ((count, to), shards) in released {
            for peer in self.near_peers() {
                let shards = shards.clone();
                let told = Told::Released { count, to: Some(to), shards };
                self.tell_primaries(peer, &told, out);
            }
        }
    }

    /// Gives up shards that others own now, at once. What this node has written as their primary is
    /// answered when enough owners have it who follow nobody else yet.
    pub(super) fn release(&mut self, now: Instant, shards: &[u16], out: &mut Outbox) {
        for shard in shards {
            self.calls.lead_no_more(*shard);
            let to = self.topology.candidates(*shard).first().copied();
            let Some(post) = self.primaries.post_mut(*shard) else { continue };
            let count = post.term.count;
            post.vacancy = Vacancy::Released(now, to);
            self.leave(now, *shard, out);
            for peer in self.near_peers() {
                let told = Told::Released { count, to, shards: vec![*shard] };
                self.tell_primaries(peer, &told, out);
            }
        }
    }

    /// A primary has given shards up.
    pub(super) fn take_released(
        &mut self,
        now: Instant,
        term: Term,
        to: Option<NodeId>,
        shards: &[u16],
    ) {
        for shard in shards {
            if let Some(post) = self.primaries.post_mut(*shard).filter(|post| post.term == term) {
                post.vacancy = Vacancy::Released(now, to);
            }
        }
        self.primaries.hurry();
    }
}
