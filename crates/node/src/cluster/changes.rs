//! Changes that an operator asks for: checked, forecast, and then made.
//!
//! Rules: one change at a time, begun from a view that every reachable member has adopted. The
//! exception is removing a node that is down, which the previous change may be waiting for. Ids are
//! never reused. A change that could lose a write that a quorum has acknowledged, or that takes a
//! keyspace's home away, is refused unless the loss is accepted. Only operators add and remove
//! members.

use api::{Level, keyspace_name};
use causality::{Incarnation, Instant, NodeId};
use cells::Keyspace;
use placement::{
    COPIES_MAX, ClusterSettings, Member, MemberState, Move, Placement, ShardId, Tally, Transition,
    View, ViewError, Weight,
};
use sorted::VecMap;
use thiserror::Error;
use wire::{Contact, Past, Roster};

use super::gossiping::{has_view, is_view_settled};
use super::liveness::Liveness;
use super::roster::put_contact;
use super::views::adopt_roster;
use crate::context::Context;
use crate::mutation::Mutation;

/// A node that wants to become a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    /// Its id, never used before.
    pub id: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The datacenter it is in.
    pub datacenter: String,
    /// The rack it is in.
    pub rack: String,
    /// Its share of the shards, relative to other nodes; 100 is usual.
    pub weight: u32,
    /// Where clients connect.
    pub redis: String,
    /// Where peers connect.
    pub peers: String,
    /// The member that it replaces, if any; that member begins to leave at once.
    pub replaces: Option<NodeId>,
}

/// Whether the loss of data is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// A change that could lose anything is refused.
    Refused,
    /// Data that only the removed nodes hold may be lost.
    Accepted,
}

/// A change of members, or of what they agree on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// A node joins, possibly replacing another.
    Admit(Admission),
    /// A member gives up its shards, and is removed when others have them.
    Leave(NodeId),
    /// A member that is permanently down is removed once others have its shards.
    Remove(NodeId, Loss),
    /// The cluster's settings change, once the owners under the new ones have their shards.
    Set(ClusterSettings),
}

/// Why a change was refused. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// The current view does not allow it.
    #[error(transparent)]
    View(#[from] ViewError),
    /// Another change is not complete.
    #[error("another change is in progress: wait until `starling node list` shows it has finished")]
    UnderWay,
    /// Some members have not adopted the last change yet.
    #[error("not every reachable node has the current membership yet: try again in a moment")]
    Unsettled,
    /// A node that was cut off may still serve reads under the previous view.
    #[error(
        "node {} owned shards before the last change and has not acknowledged it: bring it back, \
         or remove it with `starling node remove {} --yes --force`", .0.0, .0.0
    )]
    Unconfirmed(NodeId),
    /// The node is up: it must leave instead of being removed.
    #[error("node {} is up: use `starling node leave`, which loses nothing", .0.0)]
    Alive(NodeId),
    /// The node to replace is still up.
    #[error("node {} is up: stop it before replacing it", .0.0)]
    ReplacedNodeUp(NodeId),
    /// Too few owners are left to be sure that nothing is lost.
    #[error(
        "{0} shard(s) would keep too few of their replicas to be sure that nothing is lost: bring \
         nodes back, or accept the loss with `starling node remove ID --yes --force`"
    )]
    Endangered(usize),
    /// A keyspace would be left with a home that has no node.
    #[error(
        "{name} would lose its home with the last node of {home}: first move it with `starling \
         keyspace {name} --home DATACENTER`", name = keyspace_name(*.0), home = .1
    )]
    HomeLost(Keyspace, String),
    /// The number of shards is fixed.
    #[error(
        "`shard_count` cannot change: every log, clock and stored row is kept by shard, and so are \
         the contexts and tokens that clients hold. Copy the data to a new cluster instead"
    )]
    ShardCount,
    /// The settings have these values already.
    #[error("the cluster has these settings already")]
    NoChange,
    /// Every node of a datacenter would be a copy, and they are too many.
    #[error(
        "a datacenter would keep {0} copies of every key, but the maximum is {COPIES_MAX}: more \
         nodes need a sharded cluster (`starling node set primaries spread`)"
    )]
    TooManyCopies(usize),
    /// No owner would be left.
    #[error("no node would be left to own the shards")]
    NoOwnerLeft,
    /// This node cannot compute the placement after the change.
    #[error("{0}")]
    Placement(String),
}

/// How many owners each shard has in a datacenter, now and after a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// The number of owners now.
    pub before: usize,
    /// The number of owners after the change.
    pub after: usize,
    /// The number of nodes that could then stand in for an owner, being none themselves.
    pub fallbacks_after: usize,
}

/// The predicted effect of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Forecast {
    /// The fewest owners of any shard, for every datacenter.
    pub copies_in: VecMap<String, Copies>,
    /// Shards before and after, for every member.
    pub tallies: VecMap<NodeId, Tally>,
    /// Copies of shards that have to be fetched.
    pub copies: u64,
    /// The estimated number of live versions in those copies, from this node's average shard.
    pub elements: u64,
    /// Shards of which too few owners are up to be sure that nothing is lost.
    pub endangered: Vec<u16>,
    /// Shards of which no owner is up.
    pub lost: Vec<u16>,
    /// The members that go while they are down, and so hand nothing over.
    pub absent: Vec<NodeId>,
    /// The members that stay, and own no shard.
    pub idle: Vec<NodeId>,
    /// The keyspaces whose home loses its last node, each with that datacenter.
    pub lost_homes: Vec<(Keyspace, String)>,
}

/// Tells whether a member can hand nothing over.
type IsAbsent<'a> = &'a dyn Fn(NodeId) -> bool;

/// Predicts the effect of a change.
pub(crate) fn forecast(
    cx: &Context,
    now: Instant,
    change: &MemberChange,
) -> Result<Forecast, ChangeError> {
    let after = roster_after(cx, now, change)?;
    let transition = cx.topology.change_to(&after.view).map_err(ChangeError::Placement)?;
    // A node that is only suspected can be removed too. It must not count as a source of data.
    let is_absent = |node| {
        is_down(cx, node) || matches!(change, MemberChange::Remove(gone, _) if *gone == node)
    };
    let forecast = forecast_of(cx, &transition, &is_absent);
    let grows = |copies: &&Copies| copies.after > copies.before.max(COPIES_MAX.into());
    match forecast.copies_in.values().find(grows) {
        Some(copies) => Err(ChangeError::TooManyCopies(copies.after)),
        None => Ok(forecast),
    }
}

/// Schedules a membership change for the next turn; returns its forecast and the new roster.
pub(crate) fn change_members(
    cx: &mut Context,
    change: &MemberChange,
) -> Result<(Forecast, Roster), ChangeError> {
    let now = cx.now;
    let forecast = forecast(cx, now, change)?;
    let is_loss_accepted = matches!(change, MemberChange::Remove(_, Loss::Accepted));
    if !forecast.endangered.is_empty() && !is_loss_accepted {
        return Err(ChangeError::Endangered(forecast.endangered.len()));
    }
    if let Some((keyspace, home)) = forecast.lost_homes.first().filter(|_| !is_loss_accepted) {
        return Err(ChangeError::HomeLost(*keyspace, home.clone()));
    }
    let after = roster_after(cx, now, change)?;
    cx.membership.ordered = Some(after.clone());
    Ok((forecast, after))
}

/// Applies the change that an operator has ordered since the last turn.
pub(crate) fn apply_ordered_change(cx: &mut Context) {
    // A new node saves its roster before it sends anything.
    cx.out.is_checkpoint_due |= std::mem::take(&mut cx.membership.is_unsaved);
    if let Some(roster) = cx.membership.ordered.take() {
        adopt_roster(cx, roster);
    }
}

/// What the roster would be after a change has begun.
fn roster_after(cx: &Context, now: Instant, change: &MemberChange) -> Result<Roster, ChangeError> {
    let mut roster = cx.membership.roster.clone();
    if cx.membership.ordered.is_some() {
        return Err(ChangeError::UnderWay);
    }
    match change {
        MemberChange::Admit(admission) => {
            if is_admitted(cx, admission) {
                return Ok(roster);
            }
            let is_up = |node: &NodeId| cx.liveness(*node) == Liveness::Up;
            if let Some(node) = admission.replaces.filter(is_up) {
                return Err(ChangeError::ReplacedNodeUp(node));
            }
            check_may_begin(cx, now, admission.replaces)?;
            admit(cx, &mut roster, admission)?;
            if let Some(replaced) = admission.replaces {
                leave(&mut roster.view, replaced)?;
            }
        }
        MemberChange::Leave(node) => {
            check_may_begin(cx, now, None)?;
            leave(&mut roster.view, *node)?;
        }
        MemberChange::Remove(node, loss) => {
            remove(cx, now, &mut roster.view, *node, *loss)?;
            if *loss == Loss::Accepted {
                note_losses(cx, &mut roster.past, *node);
            }
        }
        MemberChange::Set(next) => {
            let settings = *roster.view.settings();
            if next.shard_count != settings.now.shard_count {
                return Err(ChangeError::ShardCount);
            }
            check_may_begin(cx, now, None)?;
            if *next == settings.now {
                return Err(ChangeError::NoChange);
            }
            let _ = roster.view.merge_settings(settings.changing_to(*next));
        }
    }
    match roster.view.has_future_owners() {
        true => Ok(roster),
        false => Err(ChangeError::NoOwnerLeft),
    }
}

/// Whether a joining node is already a member. It may have lost its disk, or know only outdated
/// addresses. If the member is up and this is no repeated join, another node is using its id.
fn is_admitted(cx: &Context, admission: &Admission) -> bool {
    let member = cx.membership.roster.view.get(admission.id);
    let is_same = |member: &Member| {
        member.state == MemberState::Joining && member.incarnation == admission.incarnation
    };
    member.is_some_and(|member| {
        !member.state.is_out() && (is_same(member) || cx.liveness(admission.id) != Liveness::Up)
    })
}

fn admit(cx: &Context, roster: &mut Roster, admission: &Admission) -> Result<(), ChangeError> {
    let id = admission.id;
    let member = Member {
        id,
        incarnation: admission.incarnation,
        state: MemberState::Joining,
        datacenter: admission.datacenter.clone(),
        rack: admission.rack.clone(),
        weight: Weight(admission.weight),
    };
    if cx.is_mutated(Mutation::IdReused) {
        let others = roster.view.members().filter(|one| one.id != id).cloned();
        let members: Vec<Member> = others.chain([member]).collect();
        let (version, epoch) = (roster.view.placement_version(), roster.view.epoch());
        roster.view = View::restore(members, version, epoch).with_settings(*roster.view.settings());
    } else {
        roster.view.admit(member)?;
    }
    let (redis, peers) = (admission.redis.clone(), admission.peers.clone());
    let contact = Contact {
        stamp: 1,
        incarnation: admission.incarnation,
        redis,
        peers,
        ..Contact::default()
    };
    let _ = put_contact(roster, id, &contact);
    Ok(())
}

/// Removes a member that is not up. A joining one owns nothing alone and goes at once, as does any
/// if loss is accepted. Otherwise it leaves, and its shards are fetched from other owners.
fn remove(
    cx: &Context,
    now: Instant,
    view: &mut View,
    node: NodeId,
    loss: Loss,
) -> Result<(), ChangeError> {
    let state = view.get(node).map(|member| member.state);
    if cx.liveness(node) == Liveness::Up {
        return Err(ChangeError::Alive(node));
    }
    let gone = match (loss, state) {
        (Loss::Accepted, _) => Some(MemberState::GivenUp),
        (Loss::Refused, Some(MemberState::Joining)) => Some(MemberState::Removed),
        (Loss::Refused, _) => None,
    };
    if let Some(gone) = gone {
        let _ = view.advance(node, gone)?;
        return Ok(());
    }
    check_may_begin(cx, now, Some(node))?;
    leave(view, node)
}

/// Notes the shards in which a majority of a datacenter is given up with a node.
fn note_losses(cx: &Context, past: &mut Past, node: NodeId) {
    let Some(datacenter) = cx.datacenter_of(node) else { return };
    for shard in cx.topology.shards_of(node) {
        let owners = cx.topology.owners(shard);
        let owners = owners.iter().map(|owner| owner.node);
        let beside: Vec<NodeId> =
            owners.filter(|it| cx.datacenter_of(*it) == Some(datacenter)).collect();
        let lacks =
            |it: &&NodeId| **it == node || is_down(cx, **it) || cx.has_forgotten(**it, shard);
        if 2 * beside.iter().filter(lacks).count() > beside.len() || may_be_last_of_quorum(cx, node)
        {
            past.note_loss(datacenter, shard, cx.time());
        }
    }
}

/// Checks that the previous change is complete. Removing a node that is down is exempt: the
/// previous change may be waiting for that very node.
fn check_may_begin(cx: &Context, now: Instant, out: Option<NodeId>) -> Result<(), ChangeError> {
    let replaces_down_node = out.is_some_and(|node| cx.liveness(node) == Liveness::Down);
    let view = &cx.membership.roster.view;
    // If all members were told to leave at once, they wait for a new node to join.
    if !replaces_down_node && view.has_future_owners() && !view.is_at_rest() {
        return Err(ChangeError::UnderWay);
    }
    if !is_view_settled(cx, now) {
        return Err(ChangeError::Unsettled);
    }
    match cx.topology.unheard().find(|node| !has_view(cx, *node)) {
        Some(node) if !replaces_down_node => Err(ChangeError::Unconfirmed(node)),
        _ => Ok(()),
    }
}

fn forecast_of(cx: &Context, transition: &Transition, is_absent: IsAbsent<'_>) -> Forecast {
    let plan = transition.plan();
    let going = plan.tallies().keys().filter(|id| transition.new.datacenter_of(**id).is_none());
    let empty = plan.tallies().iter().filter(|(_, tally)| tally.after == 0).map(|(id, _)| *id);
    let mut forecast = Forecast {
        copies_in: copies_in(transition),
        tallies: plan.tallies().clone(),
        copies: plan.fetch_count(),
        elements: plan.fetch_count() * elements_per_shard(cx),
        absent: going.copied().filter(|id| is_absent(*id)).collect(),
        idle: empty.filter(|id| transition.new.datacenter_of(*id).is_some()).collect(),
        lost_homes: lost_homes(cx, transition),
        ..Forecast::default()
    };
    let mut witnesses = forecast.absent.clone();
    witnesses.retain(|id| may_be_last_of_quorum(cx, *id));
    for moved in plan.moves() {
        let loses_witness = moved.losses.iter().any(|id| witnesses.contains(id));
        if loses_witness || has_too_few_up(cx, transition, moved, is_absent) {
            forecast.endangered.push(moved.shard.0);
        }
        if transition.old.owners(moved.shard).all(is_absent) {
            forecast.lost.push(moved.shard.0);
        }
    }
    forecast
}

fn is_down(cx: &Context, node: NodeId) -> bool {
    node != cx.config.me && cx.liveness(node) == Liveness::Down
}

/// Whether a quorum of a shard's present owners may have a write that the next ones do not get.
fn has_too_few_up(
    cx: &Context,
    Transition { old, new }: &Transition,
    moved: &Move,
    is_absent: IsAbsent<'_>,
) -> bool {
    // An owner that has lost its data cannot catch up with one that is down.
    let has_absent = old.owners(moved.shard).any(is_absent);
    let has_data = |id: NodeId| !has_absent || cx.is_witness(id, moved.shard.0, Level::LocalQuorum);
    let up_count =
        |owners: &[NodeId]| owners.iter().filter(|id| !is_absent(**id) && has_data(**id)).count();
    // Needs a majority overall and in each new owner's datacenter, to overlap every quorum.
    let all: Vec<NodeId> = old.owners(moved.shard).collect();
    let growing = moved.gains.iter().filter_map(|id| new.datacenter_of(*id));
    let local = growing.map(|name| old.owners_in(moved.shard, name));
    let mut groups = local.chain([all.as_slice()]).filter(|group| !group.is_empty());
    if !moved.gains.is_empty() && groups.any(|group| up_count(group) * 2 <= group.len()) {
        return true;
    }
    // Where copies only go, those that stay catch up with half of the owners. If none stays, those
    // that go hand over what their datacenter has not sent yet.
    let is_short = |group: &[NodeId]| up_count(group) * 2 < group.len();
    moved.losses.iter().filter_map(|id| old.datacenter_of(*id)).any(|name| {
        let is_kept = !new.owners_in(moved.shard, name).is_empty();
        is_short(old.owners_in(moved.shard, name)) || is_kept && is_short(&all)
    })
}

/// Whether a node may have formed a quorum with members that were given up. Those no longer count
/// as owners, so the rest looks like enough; but unless the node has been seen since, nobody may
/// have fetched what that quorum acknowledged.
fn may_be_last_of_quorum(cx: &Context, node: NodeId) -> bool {
    let mut members = cx.membership.roster.view.members();
    let is_beside = |member: &Member| Some(&*member.datacenter) == cx.datacenter_of(node);
    members.any(|member| member.state == MemberState::GivenUp && is_beside(member))
        && !has_view(cx, node)
}

fn lost_homes(cx: &Context, Transition { old, new }: &Transition) -> Vec<(Keyspace, String)> {
    let has_nodes = |table: &Placement, name: &str| !table.owners_in(ShardId(0), name).is_empty();
    let lost = cx.membership.roster.homes.keys().filter_map(|keyspace| {
        let name = &cx.home_of(*keyspace)?.datacenter;
        (has_nodes(old, name) && !has_nodes(new, name)).then(|| (*keyspace, name.clone()))
    });
    lost.collect()
}

fn elements_per_shard(cx: &Context) -> u64 {
    let counts = cx.replicas.values().map(|replica| replica.summary().element_count);
    counts.sum::<u64>().div_ceil(cx.replicas.values().count().max(1) as u64)
}

fn copies_in(transition: &Transition) -> VecMap<String, Copies> {
    let (old, new) = (&transition.old, &transition.new);
    let fewest = |table: &Placement, datacenter: &str| {
        let counts = table.shards().shards().map(|shard| table.owners_in(shard, datacenter).len());
        counts.min().unwrap_or(0)
    };
    let copies = |name: &str| Copies {
        before: fewest(old, name),
        after: fewest(new, name),
        fallbacks_after: new.successors(ShardId(0), name).len(),
    };
    old.datacenters().chain(new.datacenters()).map(|name| (name.to_owned(), copies(name))).collect()
}

/// Marks an active member as leaving. A joining one must not leave: it would own, for a while,
/// shards that it has not fetched.
fn leave(view: &mut View, id: NodeId) -> Result<(), ChangeError> {
    let now = view.get(id).ok_or(ViewError::NotAMember(id))?.state;
    if now != MemberState::Active {
        return Err(ViewError::Backwards { id, now, wanted: MemberState::Leaving }.into());
    }
    let _ = view.advance(id, MemberState::Leaving)?;
    Ok(())
}
