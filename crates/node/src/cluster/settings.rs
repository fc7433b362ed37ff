//! Agreement on the cluster's settings between nodes that meet.
//!
//! The settings are part of the view, so a change spreads as one of members does. But a founder
//! takes its first settings from its own file, and cannot tell a new cluster from a lost disk. So
//! each link begins with the settings, and nodes that were founded differently exchange nothing.
//!
//! Rules: a blank node yields to one that is not: it takes the values that its file leaves out, and
//! stops if the file states others. Otherwise a node stops when it is outvoted.

use causality::NodeId;
use placement::{Disagreement, Setting, SettingsRecord, View};
use replica::Replica;
use storage::ByShard;
use wire::ControlMessage;

use super::notice::ClusterNotice;
use super::views::found_again;
use crate::context::Context;
use crate::error::SettingsRefused;
use crate::notice::Notice;

/// Whether the link to a peer may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Compatible,
    Incompatible,
}

/// Sends the settings. It must be the first message on a link.
pub(crate) fn send_settings(cx: &mut Context, peer: NodeId) {
    let view = &cx.membership.roster.view;
    let (settings, is_blank) = (*view.settings(), is_blank(view, &cx.replicas));
    cx.send(peer, ControlMessage::Settings { settings, is_blank }.into());
}

/// Whether a node has nothing that rests on its settings: no data, and no change of the view.
pub(crate) fn is_blank(view: &View, replicas: &ByShard<Replica>) -> bool {
    view.epoch().0 <= 1 && replicas.values().all(|replica| replica.whole_clock().is_empty())
}

/// Compares the settings of a peer that is blank with this node's.
pub(crate) fn on_blank_peer(cx: &mut Context, peer: NodeId, theirs: &SettingsRecord) -> Verdict {
    let view = &cx.membership.roster.view;
    let Some(conflict) = view.settings().conflict_with(theirs) else { return Verdict::Compatible };
    if conflict.setting != Setting::ShardCount && !is_blank(view, &cx.replicas) {
        // The peer yields, before it reads any other message.
        return Verdict::Compatible;
    }
    set_apart(cx, peer, conflict)
}

/// Compares the settings of a peer that is not blank with this node's.
pub(crate) fn on_settled_peer(cx: &mut Context, peer: NodeId, theirs: &SettingsRecord) -> Verdict {
    let view = &cx.membership.roster.view;
    let conflict = view.settings().conflict_with(theirs);
    if !is_blank(view, &cx.replicas) {
        return conflict.map_or(Verdict::Compatible, |conflict| set_apart(cx, peer, conflict));
    }
    let stated = theirs.disagreement(&cx.config.settings(), &cx.config.stated);
    // The store is open, and laid out by shards.
    let shards = || theirs.disagreement(&view.settings().now, &[Setting::ShardCount]);
    if let Some(disagreement) = stated.or_else(shards) {
        cx.out.refused = Some(SettingsRefused::Cluster(disagreement));
        return Verdict::Incompatible;
    }
    if conflict.is_some() {
        found_again(cx, *theirs);
    }
    Verdict::Compatible
}

/// Stops this node if those that disagree leave it no majority; one with data stays at a tie.
fn set_apart(cx: &mut Context, peer: NodeId, conflict: Disagreement) -> Verdict {
    cx.peers.entry(peer).or_default().is_incompatible = true;
    let is_against = |node: &NodeId| cx.peers.get(node).is_some_and(|peer| peer.is_incompatible);
    let against = cx.other_members().filter(is_against).count();
    let others = cx.other_members().count();
    let ties = usize::from(is_blank(&cx.membership.roster.view, &cx.replicas));
    if 2 * against + ties > others + 1 {
        cx.out.refused = Some(SettingsRefused::Founders(conflict, peer));
    } else {
        cx.out.notices.push(Notice::Cluster(ClusterNotice::PeerIncompatible { peer, conflict }));
    }
    Verdict::Incompatible
}

/// Tells the operator of a change of the settings that this node's file does not follow.
pub(super) fn note_outdated_file(cx: &mut Context) {
    let settings = cx.membership.roster.view.settings();
    let outdated = settings.disagreement(&cx.config.settings(), &cx.config.stated);
    cx.out.notices.extend(outdated.map(ClusterNotice::FileOutdated).map(Notice::Cluster));
}
