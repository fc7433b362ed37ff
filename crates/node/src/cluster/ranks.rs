//! Ranks: only a witness counts towards a level.
//!
//! A quorum proves something only if its members still have what they acknowledged. A replica has
//! *forgotten* if it is empty, was rebuilt, or was rolled back; a crash is not forgetting. It then
//! has no [`Rank`], and earns one by catching up with enough witnesses that one of them has any
//! write that a quorum acknowledged:
//!
//! ```text
//! covers(witnesses, owners) = the other owners are no majority, or all of them have answered
//! Local = covers(sources of any rank, the owners in this datacenter), with at least one source
//! Whole = Local, and covers(sources that rank Whole, all owners)
//! ```
//!
//! Empty founders cannot tell a new cluster from one whose disks are all lost. So the first rank is
//! earned only when an operator has said that the cluster is new. A shard whose owners have all
//! lost it is *lost*: their volumes may only be unmounted, so it waits for an operator too.
//!
//! Invariants: no time-out raises a rank. A rank is saved, and announced on a link before the
//! answers to which it applies. Who has forgotten is passed on before the next acknowledgement or
//! report, so that an open write does not count a copy that is gone.

use api::Level;
use causality::{Incarnation, Instant, NodeId};
use sorted::{VecMap, VecSet};
use wire::{ControlMessage, Rank, ShardId, Standing};

use super::notice::ClusterNotice;
use super::peer::Peer;
use super::transfers::Bootstrap;
use super::views::send_view;
use crate::context::{Context, PATIENCE_MS};
use crate::effect::Effect;
use crate::notice::Notice;

/// For how long it is passed on that a node has forgotten: no write stays open for as long.
const NEWS_MS: u64 = 2 * PATIENCE_MS;

/// The ranks of this node's replicas, and who has forgotten.
#[derive(Debug, Default)]
pub(crate) struct Ranks {
    /// The replicas that rank below `Whole`.
    pub(super) own: VecMap<ShardId, Rank>,
    /// Whether they have changed since they were announced.
    is_unannounced: bool,
    /// Whether one of those changes is a fall.
    has_fallen: bool,
    /// Whether only the contacts know of a rise.
    is_rise_unspread: bool,
    /// By node, the last incarnation that has forgotten, and when that became known here.
    forgetful: VecMap<NodeId, (Incarnation, Instant)>,
    /// The peers that have not been told of the last of those.
    untold: VecSet<NodeId>,
}

impl Ranks {
    pub(crate) fn of(&self, shard: u16) -> Rank {
        rank_in(&self.own, shard)
    }

    pub(crate) fn lacks_any(&self) -> bool {
        self.own.values().any(|rank| *rank == Rank::None)
    }

    pub(super) fn set(&mut self, shard: u16, rank: Rank) {
        self.is_unannounced |= self.of(shard) != rank;
        self.has_fallen |= rank < self.of(shard);
        match rank {
            Rank::Whole => self.own.remove(&ShardId(shard)),
            Rank::None | Rank::Local => self.own.insert(ShardId(shard), rank),
        };
    }
}

#[inline]
fn rank_in(ranks: &VecMap<ShardId, Rank>, shard: u16) -> Rank {
    ranks.get(&ShardId(shard)).copied().unwrap_or(Rank::Whole)
}

impl Context {
    /// Whether a node's replica ranks high enough for a level, as far as it has said. An owner
    /// that only gains the shard has promised nothing before, and always counts for writes.
    #[inline]
    pub(crate) fn is_witness(&self, node: NodeId, shard: u16, level: Level) -> bool {
        self.ranks_high_enough((node, self.peers.get(&node)), shard, level)
    }

    #[inline]
    fn ranks_high_enough(
        &self,
        (node, peer): (NodeId, Option<&Peer>),
        shard: u16,
        level: Level,
    ) -> bool {
        let rank = rank_in(peer.map_or(&self.ranks.own, |peer| &peer.standing.ranks), shard);
        rank == Rank::Whole || rank >= self.rank_for(level) || !self.topology.is_reader(shard, node)
    }

    /// Whether a call should wait for a node. One that has just arrived may earn its rank in time.
    #[inline]
    pub(crate) fn may_count_for(&self, node: NodeId, shard: u16, level: Level) -> bool {
        let Some(peer) = self.peers.get(&node) else {
            return node == self.config.me && self.ranks_high_enough((node, None), shard, level);
        };
        peer.is_linked
            && (self.ranks_high_enough((node, Some(peer)), shard, level)
                || self.now < peer.linked_since.plus(self.config.request_timeout_ms))
    }

    /// Whether a node's answer counts for a call now.
    #[inline]
    pub(crate) fn counts_for(&self, node: NodeId, shard: u16, level: Level) -> bool {
        let peer = self.peers.get(&node);
        let is_current =
            |peer: &Peer| peer.view == Some(self.view_hash()) && !peer.standing.is_starting;
        peer.map_or(node == self.config.me, is_current)
            && self.ranks_high_enough((node, peer), shard, level)
    }

    /// Whether any member is known to have had a rank.
    pub(crate) fn was_founded(&self) -> bool {
        self.membership.roster.past.is_founded
    }

    /// Whether some replicas here earn a rank only when an operator lets them begin empty.
    pub(crate) fn awaits_founding(&self) -> bool {
        !self.was_founded() || self.lost_shards().next().is_some()
    }

    /// Whether a shard of this node is lost: all its owners have said so.
    pub(crate) fn is_lost(&self, shard: u16) -> bool {
        self.transfers.bootstrapping.get(&shard).is_some_and(|bootstrap| {
            self.was_founded()
                && find_source(self, shard, bootstrap) == Source::Nowhere
                && !may_begin_empty(self, shard, bootstrap)
        })
    }

    pub(crate) fn lost_shards(&self) -> impl Iterator<Item = u16> {
        self.transfers.bootstrapping.keys().copied().filter(|shard| self.is_lost(*shard))
    }

    /// Lets the lost shards begin empty.
    pub(crate) fn give_up_lost_shards(&mut self) {
        for shard in Vec::from_iter(self.lost_shards()) {
            self.transfers.bootstrapping.entry(shard).and_modify(|it| it.is_given_up = true);
        }
    }

    /// Whether every member has said that it has no rank in any shard.
    pub(crate) fn have_all_forgotten(&self) -> bool {
        let lacks_all =
            |shards: &[u16], ranks| shards.iter().all(|shard| rank_in(ranks, *shard) == Rank::None);
        let has_said_so = |node: NodeId| {
            // It lists the ranks that it lacks under its own view.
            let peer = self.peers.get(&node).filter(|peer| peer.view == Some(self.view_hash()));
            peer.is_some_and(|peer| lacks_all(&self.topology.shards_of(node), &peer.standing.ranks))
        };
        lacks_all(self.topology.own_shards(), &self.ranks.own)
            && self.other_members().all(has_said_so)
    }

    /// Whether this node and all peers in reach count for every level, as far as it knows.
    pub(crate) fn are_all_whole(&self) -> bool {
        let is_whole = |peer: &Peer| {
            peer.view.is_some() && !peer.standing.is_starting && peer.standing.ranks.is_empty()
        };
        self.ranks.own.is_empty() && self.peers.values().filter(|peer| peer.is_linked).all(is_whole)
    }

    /// Whether a member has had a rank, and has none in a shard now.
    pub(super) fn has_forgotten(&self, node: NodeId, shard: u16) -> bool {
        let Some(first) = self.membership.roster.past.ranked.get(&node) else { return false };
        // The roster may come through a third node, ahead of the announcement of that first rank.
        // A node that forgets begins a new incarnation.
        let has_said_so_since = |peer: &Peer| peer.standing.forgetful.get(&node) > Some(first);
        !self.is_witness(node, shard, Level::One)
            && self.peers.get(&node).is_none_or(has_said_so_since)
    }

    fn rank_for(&self, level: Level) -> Rank {
        match level {
            Level::Two | Level::Three | Level::Quorum => Rank::Whole,
            Level::Any | Level::One | Level::LocalOne => Rank::Local,
            Level::LocalQuorum | Level::EachQuorum | Level::All => Rank::Local,
        }
    }

    /// Precedes an acknowledgement or a report.
    #[inline]
    pub(crate) fn tell_who_has_forgotten(&mut self, peer: NodeId) {
        if self.ranks.untold.contains(&peer) {
            send_view(self, peer);
        }
    }
}

/// What a replica has earned by catching up with the sources that have reported.
pub(super) fn earned(cx: &Context, shard: u16, bootstrap: &Bootstrap) -> Rank {
    let me = cx.config.me;
    let sets = cx.topology.earlier_sets(shard);
    let is_witness = |node, rank| has_reported(cx, (shard, bootstrap), node, rank);
    let has_answered = |node: &NodeId| has_answered(cx, bootstrap, *node);
    let covers = |owners: &[NodeId], rank: Rank| {
        let others_count = owners.iter().filter(|node| !is_witness(**node, rank)).count();
        2 * others_count <= owners.len() || owners.iter().all(has_answered)
    };
    // An owner that has been bootstrapped since the base view has covered its owners already.
    let [present, base] = &sets;
    let is_complete = |node: &NodeId| match bootstrap.reports.get(node) {
        Some(report) => report.is_complete,
        None => *node == me && !cx.transfers.lacks(shard),
    };
    let covers_both = |rank: Rank| {
        let counted = |owners: &[NodeId]| -> Vec<NodeId> {
            let counts = |node: &NodeId| rank == Rank::Whole || cx.topology.is_near(*node);
            owners.iter().copied().filter(counts).collect()
        };
        let (present, base) = (counted(present), counted(base));
        let is_heir = |node| !base.contains(node) && is_complete(node) && is_witness(*node, rank);
        covers(&present, rank) && (covers(&base, rank) || present.iter().any(is_heir))
    };
    let has_source = match find_source(cx, shard, bootstrap) {
        Source::Found => true,
        Source::Unknown => {
            marks::hit!(bootstrap_source_unknown);
            false
        }
        Source::Nowhere => may_begin_empty(cx, shard, bootstrap),
    };
    if !has_source || !covers_both(Rank::Local) {
        if has_source {
            marks::hit!(bootstrap_lacks_witnesses);
        }
        Rank::None
    } else if covers_both(Rank::Whole) {
        Rank::Whole
    } else {
        marks::hit!(only_local_rank_earned);
        Rank::Local
    }
}

/// Whether an owner, or this node, has a rank of at least so much.
fn has_reported(
    cx: &Context,
    (shard, bootstrap): (u16, &Bootstrap),
    node: NodeId,
    rank: Rank,
) -> bool {
    match bootstrap.reports.get(&node) {
        Some(report) => report.rank >= rank,
        None => node == cx.config.me && cx.ranks.of(shard) >= rank,
    }
}

fn has_answered(cx: &Context, bootstrap: &Bootstrap, node: NodeId) -> bool {
    node == cx.config.me || !cx.is_member(node) || bootstrap.reports.contains_key(&node)
}

/// Whether any owner has a replica with a rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Found,
    /// Not among those that have answered.
    Unknown,
    Nowhere,
}

fn find_source(cx: &Context, shard: u16, bootstrap: &Bootstrap) -> Source {
    // A former owner that has dropped its replica has nothing to give.
    let is_source = |node: &NodeId| {
        has_reported(cx, (shard, bootstrap), *node, Rank::Local)
            && bootstrap.reports.get(node).is_none_or(|report| report.clock.is_some())
    };
    let sets = cx.topology.earlier_sets(shard);
    if sets.iter().flatten().any(is_source) {
        Source::Found
    } else if sets.iter().flatten().all(|node| has_answered(cx, bootstrap, *node)) {
        Source::Nowhere
    } else {
        Source::Unknown
    }
}

/// Whether a replica may make do with what the owners have, although none of them has a rank.
fn may_begin_empty(cx: &Context, shard: u16, bootstrap: &Bootstrap) -> bool {
    // The permission to found ends with a node's first ranks, however long its process lives.
    let is_founding =
        cx.membership.may_found && !cx.membership.roster.past.ranked.contains_key(&cx.config.me);
    if is_founding {
        return true;
    }
    // An old copy has no rank, but it is not empty: the others then fetch from it.
    let is_old_copy = bootstrap.is_refill || cx.config.is_old_copy;
    let has_served =
        || cx.topology.owners(shard).iter().any(|owner| cx.has_forgotten(owner.node, shard));
    let may_begin = cx.was_founded() && (is_old_copy || bootstrap.is_given_up || !has_served());
    if !may_begin {
        marks::hit!(empty_shard_awaits_operator);
    }
    may_begin
}

/// Whether a write that a majority of this datacenter has acknowledged may be on no disk any more.
pub(super) fn has_lost_quorum(cx: &Context, shard: u16) -> bool {
    let near = cx.topology.candidates(shard);
    2 * near.iter().filter(|node| cx.has_forgotten(**node, shard)).count() > near.len()
}

/// Notes in the roster that this node has earned ranks, and in which shards writes may be lost.
pub(super) fn note_ranked(cx: &mut Context, lost: &[u16]) {
    let time = cx.time();
    let past = &mut cx.membership.roster.past;
    lost.iter().for_each(|shard| past.note_loss(&cx.config.datacenter, *shard, time));
    // A founder that is stopped before it has saved all its ranks has forgotten nothing.
    let is_first_time =
        cx.transfers.bootstrapping.is_empty() && !past.ranked.contains_key(&cx.config.me);
    if is_first_time {
        past.ranked.insert(cx.config.me, cx.config.incarnation);
    }
    let was_founded = std::mem::replace(&mut past.is_founded, true);
    if is_first_time || !was_founded || !lost.is_empty() {
        cx.membership.note_roster_changed();
    }
    cx.out.is_checkpoint_due |= is_first_time;
    if !lost.is_empty() {
        cx.out.notices.push(Notice::Cluster(ClusterNotice::QuorumForgot { count: lost.len() }));
        // It precedes the rank, so no primary counts this node without knowing of the loss.
        cx.out.is_checkpoint_due = true;
        for peer in cx.linked_peers() {
            cx.send(peer, ControlMessage::Roster(cx.membership.roster.clone()).into());
        }
    }
}

/// What this node says of itself to a peer now.
pub(super) fn standing_for(cx: &mut Context, peer: NodeId) -> Standing {
    cx.ranks.untold.remove(&peer);
    let version = cx.new_request().0;
    let recent = cx.ranks.forgetful.iter().filter(|(_, (_, at))| cx.now < at.plus(NEWS_MS));
    let recent = recent.map(|(node, (incarnation, _))| (*node, *incarnation));
    let has_forgotten =
        cx.ranks.own.iter().any(|(shard, rank)| {
            *rank == Rank::None && cx.topology.is_reader(shard.0, cx.config.me)
        });
    let own = has_forgotten.then_some((cx.config.me, cx.config.incarnation));
    Standing {
        version,
        is_starting: cx.is_starting(),
        is_watching: cx.is_watched(peer),
        is_following: cx.is_followed(peer),
        fitness: cx.fitness,
        ranks: cx.ranks.own.clone(),
        forgetful: recent.chain(own).collect(),
        unlinked: cx.membership.unlinked.clone(),
    }
}

/// Tells the peers if a rank has changed, and resumes the calls that waited for that.
pub(super) fn announce_ranks(cx: &mut Context) {
    if std::mem::take(&mut cx.ranks.is_unannounced) {
        // Or the next process must earn them again, perhaps after the witnesses are lost.
        cx.membership.is_unsaved |= cx.transfers.bootstrapping.is_empty();
        // Shards earn their ranks one by one, and each step would be a message on every link.
        let is_for_all = std::mem::take(&mut cx.ranks.has_fallen) || cx.ranks.own.is_empty();
        cx.ranks.is_rise_unspread = !is_for_all;
        let told = if is_for_all { cx.linked_peers() } else { cx.contacts() };
        told.into_iter().for_each(|peer| send_view(cx, peer));
        cx.emit(Effect::ViewConfirmed);
    }
}

/// Tells the peers that are no contacts of the ranks that have risen in this round.
pub(super) fn spread_ranks(cx: &mut Context) {
    if std::mem::take(&mut cx.ranks.is_rise_unspread) {
        let mut others = cx.linked_peers();
        others.retain(|peer| !cx.is_contact(*peer));
        others.into_iter().for_each(|peer| send_view(cx, peer));
    }
}

/// Takes what a peer says of itself, and of others.
pub(super) fn on_standing(cx: &mut Context, from: NodeId, standing: Standing) {
    let is_later = |peer: &Peer| peer.view.is_some() && peer.standing.version > standing.version;
    if cx.peers.get(&from).is_none_or(is_later) {
        return;
    }
    // All founders say so of themselves. One that has had no rank yet has acknowledged nothing.
    let was_ranked = |peer: &Peer| {
        peer.standing.version > 0 && !peer.standing.ranks.values().any(|rank| *rank == Rank::None)
    };
    let is_founding = cx.membership.is_new && !cx.peers.get(&from).is_some_and(was_ranked);
    for (&node, &incarnation) in &standing.forgetful {
        let is_known = cx.ranks.forgetful.get(&node).is_some_and(|known| known.0 >= incarnation);
        if is_known || !cx.peers.contains_key(&node) || node == from && is_founding {
            continue;
        }
        cx.ranks.forgetful.insert(node, (incarnation, cx.now));
        cx.ranks.untold = cx.linked_peers().into_iter().collect();
        cx.transfers.forget_reports_before(node, incarnation);
        cx.diverged.retain(|(_, peer)| *peer != node);
        cx.emit(Effect::PeerForgot(node));
    }
    let time = cx.time();
    if let Some(peer) = cx.peers.get_mut(&from) {
        if peer.standing.ranks != standing.ranks {
            peer.ranked_at = time;
        }
        peer.standing = standing;
    }
}
