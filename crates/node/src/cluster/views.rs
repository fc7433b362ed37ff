//! Views: how they spread, when they are adopted, and when a change of members is complete.
//!
//! A node announces its view to a peer before sending anything under that view, and links keep the
//! order. So a coordinator knows the view of each answer, and counts answers only while both sides
//! use the same view. Rosters are sent when their hashes differ.
//!
//! Rules: a view is settled when every reachable member has adopted it, or after a timeout. Until
//! then the owners in earlier views remain owners, and write levels include them as long as too few
//! have moved on (`topology/earlier.rs`). Joining nodes become active, and leaving ones are
//! removed, when every new owner has bootstrapped. A node that seems down stays a member.

use causality::NodeId;
use placement::{Change, Member, MemberState, SettingsRecord, View, ViewHash};
use wire::{ControlMessage, Roster, RosterHash, Standing};

use super::bootstrap::{begin_bootstrap, finish_bootstrap, is_long_absent, shards_changed};
use super::gossiping::{
    SETTLE_ROUNDS, gossip_event, has_view, is_stable, is_view_settled, published,
};
use super::homes::Homes;
use super::incarnations::detect_newer_incarnation;
use super::notice::ClusterNotice;
use super::ranks::{on_standing, standing_for};
use super::roster::{self, Announced};
use super::settings::{is_blank, note_outdated_file};
use super::shard_reports::request_reports_from;
use super::topology::Topology;
use super::topology::earlier::ViewAcks;
use super::transfers::Lack;
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::notice::Notice;

/// The most members: ids are never used again, and each is remembered.
const MEMBERS_MAX: usize = 16_384;

/// Up to this many peers, new addresses are announced to all at once. With more, starting N nodes
/// would send N * N lists of N addresses, repeatedly.
const FEW_PEERS: usize = 15;

/// In a large cluster, the most peers that are sent addresses per round. They pass them on.
const ROSTERS_SENT_MAX: u32 = 2;

/// Announces this node's view to a peer. It must precede every message under that view.
pub(crate) fn send_view(cx: &mut Context, peer: NodeId) {
    let (view, roster) = (cx.membership.view_hash, cx.membership.roster_hash);
    let standing = standing_for(cx, peer);
    cx.send(peer, ControlMessage::Views { view, roster, standing }.into());
}

/// Announces this node's view and roster hashes to every linked peer.
pub(crate) fn broadcast_view(cx: &mut Context) {
    cx.linked_peers().into_iter().for_each(|peer| send_view(cx, peer));
}

/// Tells the peers that this node has passed the startup check, and of its incarnation.
pub(crate) fn announce_start(cx: &mut Context) {
    let time = cx.time();
    roster::put_configured(&mut cx.membership.roster, time, &cx.config, Announced::Current);
    cx.membership.note_roster_changed();
    broadcast_view(cx);
}

pub(crate) fn on_views(
    cx: &mut Context,
    from: NodeId,
    view: ViewHash,
    roster: RosterHash,
    standing: Standing,
) {
    let has_started =
        cx.peers.get(&from).is_some_and(|peer| peer.standing.is_starting) && !standing.is_starting;
    on_standing(cx, from, standing);
    if has_started {
        // Its reports count from now on.
        request_reports_from(cx, from);
    }
    if let Some(peer) = cx.peers.get_mut(&from) {
        peer.view = Some(view);
    }
    if roster != cx.membership.roster_hash {
        send_roster(cx, from, view);
    }
    if view == cx.membership.view_hash {
        note_adopted(cx, from);
        cx.emit(Effect::ViewConfirmed);
    }
}

/// Records at once that a node has this node's view. It may be stopped a moment later, as after it
/// has left, and would then count for ever as one that may serve reads under an earlier view.
fn note_adopted(cx: &mut Context, node: NodeId) {
    if has_view(cx, node) {
        cx.topology.note_adopted(node);
    }
}

/// Merges a peer's roster, and sends this node's back if the peer's is older.
pub(crate) fn on_roster(cx: &mut Context, from: NodeId, theirs: &Roster) {
    let me = cx.config.me;
    if !cx.has_member(from) && theirs.view.get(me).is_none() {
        // The rosters are of unrelated clusters.
        return;
    }
    if cx.membership.roster.view.settings().conflict_with(theirs.view.settings()).is_some() {
        return;
    }
    let was_lost = is_forgotten_member_of(cx, theirs);
    let mut merged = cx.membership.roster.clone();
    let change = roster::merge(&mut merged, theirs);
    // Most changes are of addresses: the placement is computed only if the view has changed.
    let is_usable = merged.view == cx.membership.roster.view
        || (merged.view.members().len() <= MEMBERS_MAX
            && cx.topology.change_to(&merged.view).is_ok());
    if change == Change::Changed && is_usable {
        if was_lost {
            rejoin(cx, &merged);
        }
        let was_founded = cx.was_founded();
        adopt_roster(cx, merged);
        if was_lost {
            let owned = cx.topology.shards_of(cx.config.me);
            begin_bootstrap(cx, owned, Lack::Forgotten);
        } else if !was_founded {
            finish_bootstrap(cx);
        }
    } else if change == Change::Nothing && roster::hash(theirs) != cx.membership.roster_hash {
        send_roster(cx, from, theirs.view.hash());
    }
}

/// Whether this node's membership is lost, so that it may have founded a separate cluster: the
/// peer's roster has members that it does not know, and an incarnation of it that this disk has
/// not seen. Unknown members alone only show that it was away.
fn is_forgotten_member_of(cx: &Context, theirs: &Roster) -> bool {
    let me = cx.config.me;
    let first_ranked = theirs.past.ranked.get(&me);
    let is_other_disk =
        first_ranked.is_some() && first_ranked != cx.membership.roster.past.ranked.get(&me);
    let is_old_copy = cx.membership.skipped.contains(&roster::incarnation_of(theirs, me));
    let is_unknown =
        |member: &Member| member.state == MemberState::Active && !cx.has_member(member.id);
    (is_other_disk || is_old_copy) && theirs.view.members().any(is_unknown)
}

/// Rejoins the cluster, as if this node had started with the peers' roster.
fn rejoin(cx: &mut Context, roster: &Roster) {
    start_from(cx, &roster.view);
    let count = roster.view.members().len() - 1;
    cx.out.notices.push(Notice::Cluster(ClusterNotice::MembershipLost { count }));
}

/// Replaces the settings of a blank node, as if it had been founded with them.
pub(super) fn found_again(cx: &mut Context, settings: SettingsRecord) {
    let mut roster = cx.membership.roster.clone();
    roster.view = roster.view.with_settings(settings);
    start_from(cx, &roster.view);
    adopt_roster(cx, roster);
    let owned = cx.topology.shards_of(cx.config.me);
    begin_bootstrap(cx, owned, Lack::Forgotten);
}

/// Forgets the owners of all earlier views.
fn start_from(cx: &mut Context, view: &View) {
    cx.topology = Topology::new(&cx.config, view).expect("its placement version is known");
    cx.membership.base = view.clone();
}

fn has_few_peers(cx: &Context) -> bool {
    cx.peers.len() <= FEW_PEERS
}

/// Sends the roster to a peer. The limit per round does not apply to peers with another view, while
/// calls wait for a change of home, or within a datacenter that has lost data.
fn send_roster(cx: &mut Context, peer: NodeId, view: ViewHash) {
    if view == cx.membership.view_hash
        && !has_few_peers(cx)
        && cx.membership.homes.moving.is_empty()
        && !(cx.topology.is_near(peer)
            && cx.membership.roster.past.losses.contains_key(&cx.config.datacenter))
    {
        if cx.membership.rosters_sent == ROSTERS_SENT_MAX {
            return;
        }
        cx.membership.rosters_sent += 1;
    }
    cx.send(peer, ControlMessage::Roster(cx.membership.roster.clone()).into());
}

/// Adopts a roster. Peers are notified at once; where there are many, new addresses wait for the
/// next round.
pub(super) fn adopt_roster(cx: &mut Context, mut roster: Roster) {
    let me = cx.config.me;
    detect_newer_incarnation(cx, roster::incarnation_of(&roster, me));
    let is_unchecked = cx.is_starting() && !cx.membership.is_new;
    let announced = if is_unchecked { Announced::Checked } else { Announced::Current };
    roster::put_configured(&mut roster, cx.time(), &cx.config, announced);
    // This node may have earned a rank since the roster was derived from its own.
    roster.past.merge(&cx.membership.roster.past);
    cx.out.is_checkpoint_due |= roster.past.losses != cx.membership.roster.past.losses;
    let is_same_view = roster.view.hash() == cx.membership.view_hash;
    let missed = if is_same_view { Vec::new() } else { shards_missed(cx, &roster.view) };
    let was_blank = !missed.is_empty() && is_blank(&cx.membership.roster.view, &cx.replicas);
    let was_out = cx.own_state().is_out();
    let are_settings_new = cx.membership.roster.view.settings() != roster.view.settings();
    let are_homes_new = cx.membership.roster.homes != roster.homes;
    let homes = Homes::of(&roster, &cx.config);
    cx.out.is_checkpoint_due |= std::mem::replace(&mut cx.membership.homes, homes) != homes;
    cx.effects.extend(are_homes_new.then_some(Effect::HomesChanged));
    cx.membership.view_hash = roster.view.hash();
    cx.membership.roster = roster;
    cx.membership.note_roster_changed();
    if !is_same_view {
        if cx.own_state().is_out() && !was_out {
            cx.out.notices.push(Notice::Cluster(ClusterNotice::Removed));
        }
        if are_settings_new {
            note_outdated_file(cx);
        }
        cx.membership.since = cx.now;
        apply_view(cx);
        let owned = cx.topology.shards_of(me);
        let lack = if was_blank { Lack::Forgotten } else { Lack::Missed };
        begin_bootstrap(cx, missed.into_iter().filter(|shard| owned.contains(shard)), lack);
        return;
    }
    // Save the addresses soon: this node connects to them after a restart.
    cx.store.ask_for_checkpoint();
    if has_few_peers(cx) || are_homes_new {
        broadcast_view(cx);
    }
}

/// The shards that this node may have lost and regained in views that it missed: a member that was
/// unknown or joining is now leaving or removed. Writes from that period are missing here.
fn shards_missed(cx: &Context, next: &View) -> Vec<u16> {
    let (me, view) = (cx.config.me, &cx.membership.roster.view);
    // It has found shards complete under settings that the cluster had left behind.
    if view.settings().now != next.settings().now && is_blank(view, &cx.replicas) {
        return cx.topology.shards_of(me);
    }
    let known = |member: &Member| Some(cx.membership.roster.view.get(member.id)?.state);
    let gone = next.members().filter(|member| !member.state.owns_in_future());
    let mut owned = cx.topology.shards_of(me);
    match gone.map(known).min() {
        Some(None) => {
            marks::hit!(removed_member_never_seen);
        }
        Some(Some(MemberState::Joining)) => {
            owned.retain(|shard| !cx.topology.final_owners(*shard).contains(&me));
        }
        _ => owned.clear(),
    }
    if view.settings() != next.settings() {
        owned.extend(cx.topology.regained_in(next));
    }
    owned
}

fn apply_view(cx: &mut Context) {
    let view = cx.membership.roster.view.clone();
    cx.topology.adopt_view(&view).expect("a view is only taken over when it can be computed");
    cx.linked_peers().into_iter().for_each(|peer| note_adopted(cx, peer));
    let me = cx.config.me;
    for member in view.members().filter(|member| member.id != me) {
        cx.peers.entry(member.id).or_default();
        let event = match member.state {
            state if state.is_out() => gossip::Event::PeerRemoved(member.id),
            _ => gossip::Event::PeerAdded(member.id),
        };
        gossip_event(cx, event);
    }
    let gone = view.members().filter(|member| member.state.is_out());
    gone.for_each(|member| cx.emit(Effect::MemberRemoved(member.id)));
    shards_changed(cx);
    // The view is saved before any peer learns of it.
    cx.out.is_checkpoint_due = true;
    broadcast_view(cx);
    cx.emit(Effect::ViewChanged);
}

/// Resumes the current change of members, if that is possible.
pub(crate) fn advance_view(cx: &mut Context) {
    cx.membership.rosters_sent = 0;
    remove_by_detector(cx);
    if is_stable(cx) || !is_view_settled(cx, cx.now) {
        return;
    }
    let view = cx.membership.roster.view.clone();
    if settle_owners(cx, &view) == Change::Changed {
        shards_changed(cx);
    }
    if !gainers_are_complete(cx) || is_join_unannounced(cx) || !view.has_future_owners() {
        return;
    }
    if !view.is_at_rest() {
        let roster = Roster { view: view.settled(), ..cx.membership.roster.clone() };
        adopt_roster(cx, roster);
    } else if view != cx.membership.base && cx.topology.is_settled() {
        cx.topology.set_base(&view).expect("it is the view by which this node acts");
        cx.membership.base = view;
    }
}

/// Drops the owners of earlier views, now that every reachable member has the current one. Nodes
/// without it may still serve reads under an earlier view, and count for write levels.
fn settle_owners(cx: &mut Context, view: &View) -> Change {
    if cx.topology.is_settled() {
        return Change::Nothing;
    }
    let mine = cx.membership.view_hash;
    let knows_all = |node: &NodeId| {
        published(cx, *node).is_some_and(|it| it.has_outlived_earlier && it.view == mine)
    };
    if cx.peers.keys().any(knows_all) {
        marks::hit!(earlier_views_ended_by_peer);
        return cx.topology.forget_earlier(view);
    }
    let is_late = cx.now.since(cx.membership.since) >= cx.rounds_ms(SETTLE_ROUNDS);
    let mut heard = ViewAcks::default();
    for member in view.members() {
        let node = member.id;
        if has_view(cx, node) || member.state == MemberState::GivenUp {
            heard.adopted.insert(node);
        } else if is_late || is_long_absent(cx, node) {
            heard.long_absent.insert(node);
        } else {
            marks::hit!(unaware_owner_still_counts);
        }
    }
    cx.topology.settle(view, heard)
}

/// Whether this node is joining and no peer is known to have its view: the member that admitted it
/// may have crashed before spreading it.
fn is_join_unannounced(cx: &Context) -> bool {
    cx.own_state() == MemberState::Joining && !cx.peers.keys().any(|peer| has_view(cx, *peer))
}

/// Whether this node and every node that gains shards have bootstrapped.
fn gainers_are_complete(cx: &Context) -> bool {
    let mine = cx.membership.view_hash;
    let is_bootstrapped = |node: &NodeId| match *node == cx.config.me {
        true => cx.transfers.is_bootstrapped(),
        false => published(cx, *node).is_some_and(|one| one.is_bootstrapped && one.view == mine),
    };
    let is_mutated = cx.is_mutated(Mutation::ServedBeforeReady);
    is_mutated || cx.topology.gainers().iter().chain([&cx.config.me]).all(is_bootstrapped)
}

/// A known-wrong rule: see [`Mutation::DetectorRemoves`].
fn remove_by_detector(cx: &mut Context) {
    if !cx.is_mutated(Mutation::DetectorRemoves) {
        return;
    }
    let is_gone = |node: &NodeId| {
        let seems = cx.membership.gossip.liveness(*node);
        seems == gossip::Liveness::Down
    };
    let gone: Vec<NodeId> = cx.peers.keys().copied().filter(is_gone).collect();
    let mut roster = cx.membership.roster.clone();
    for node in gone {
        let _ = roster.view.advance(node, MemberState::Removed);
    }
    if roster.view.hash() != cx.membership.view_hash {
        adopt_roster(cx, roster);
    }
}
