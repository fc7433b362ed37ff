//! The homes of keyspaces: which datacenter runs their calls, and how that is changed.
//!
//! ```text
//! every member stops running the keyspace -> those that will run it fetch what was written
//! ```
//!
//! Each member notes its steps in the roster, so every node can tell when a change is complete.
//!
//! A member that is away is *fenced* instead, shard by shard, by the primaries of its datacenter. A
//! majority there has stopped, and votes for no member that has not. So it cannot run a call under
//! the old choice, and when it is back it makes both steps before it runs one under the new.
//!
//! Invariant: unless a change was forced, no datacenter runs a call under the new choice while a
//! node may still run one under the old, or before it has what those calls have written.

use api::{Away, Call, CallOrder, Home, Keyspaces, Level, Operation};
use causality::NodeId;
use cells::Keyspace;
use cells::types::History;
use placement::Change;
use sorted::VecSet;
use thiserror::Error;
use wire::{HomeChoice, HomeRecord, MoveStep, Roster};

use super::levels::meet_level;
use super::views::adopt_roster;
use crate::config::Config;
use crate::context::Context;
use crate::fallbacks::ReplicaKind;
use crate::mutation::Mutation;
use crate::shard_set::ShardSet;

/// What the homes in the roster mean for this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Homes {
    /// The keyspaces that have a home, or are moving.
    pub(crate) homed: Keyspaces,
    /// Of those, the ones that are linearizable, or not at home in this datacenter.
    pub(crate) foreign: Keyspaces,
    /// Of those, the ones whose change of home is not complete.
    pub(crate) moving: Keyspaces,
}

/// Which datacenter runs a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place<'a> {
    /// That of its client: no home has a say.
    Anywhere,
    Here,
    Afar(&'a str, Away),
    /// The leader of its group: in this datacenter, or with `None` in the fittest in reach.
    Agreed(Keyspace, Option<&'a str>),
    /// The first by name, and only its primary. The call keeps one of a key's types and removes the
    /// others, so two that chose differently at the same time would leave nothing.
    First(&'a str),
    /// None, until a change of home is complete.
    Moving,
    /// None: its keyspaces run in different datacenters. One without a home runs in the client's.
    Several,
}

impl Place<'_> {
    /// Whether this datacenter's primary runs the call by itself.
    pub(crate) const fn is_local(self) -> bool {
        matches!(self, Self::Anywhere | Self::Here)
    }
}

/// Why a home was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HomeError {
    /// No member is in that datacenter.
    #[error("there is no datacenter `{name}`: the cluster has {known}")]
    UnknownDatacenter {
        /// The name that was given.
        name: String,
        /// Those of the members.
        known: String,
    },
    /// A keyspace that all datacenters agree on would stop with the loss of one.
    #[error(
        "datacenter `{0}` has half of the copies or more, so its loss would stop the keyspace: \
         name one datacenter in place of `all`, or add a third"
    )]
    NoThird(String),
    /// A member might go on running the keyspace.
    #[error(
        "node {} does not respond, and may still run commands on this keyspace, since {}: wait for \
         it, or add FORCE if it is down, or if two independent orders of commands are acceptable \
         for a while", .0.0, .1
    )]
    MemberSilent(NodeId, &'static str),
    /// No node of the new home could fetch what it lacks.
    #[error("no node of datacenter `{0}` responds")]
    HomeSilent(String),
    /// Another change was ordered in this turn.
    #[error("another change is in progress; try again")]
    UnderWay,
}

impl Homes {
    pub(super) fn of(roster: &Roster, config: &Config) -> Self {
        let mut homes = Self::default();
        for (keyspace, record) in &roster.homes {
            let is_moving = awaited(roster, record, config.me).next().is_some();
            let home = record.choice.home.as_ref();
            if is_moving {
                homes.moving.insert(*keyspace);
            }
            if is_moving || home.is_some() {
                homes.homed.insert(*keyspace);
            }
            if is_moving
                || home.is_some_and(|home| {
                    home.datacenter != config.datacenter || home.is_linearizable
                })
            {
                homes.foreign.insert(*keyspace);
            }
        }
        homes
    }

    /// The keyspaces that do not run here for a client of another datacenter.
    pub(crate) const fn foreign_from_afar(self) -> Keyspaces {
        Keyspaces::ALL.difference(self.homed.difference(self.foreign))
    }
}

impl Context {
    #[inline]
    pub(crate) fn place_of(&self, call: &Call) -> Place<'_> {
        if matches!(call.operation, Operation::KeepType(_)) {
            self.find_sole_place(call)
        } else if self.membership.homes.homed.is_empty() {
            Place::Anywhere
        } else {
            self.find_place(call)
        }
    }

    /// The place of a call that must not run in two datacenters, even in a partition.
    #[cold]
    fn find_sole_place(&self, call: &Call) -> Place<'_> {
        match self.find_place(call) {
            Place::Anywhere => {
                marks::hit!(call_sent_to_first_datacenter);
                self.datacenter_names().into_iter().next().map_or(Place::Here, Place::First)
            }
            Place::Afar(home, _) => Place::Afar(home, Away::Refuse),
            place => place,
        }
    }

    fn find_place(&self, call: &Call) -> Place<'_> {
        let Homes { homed, moving, .. } = self.membership.homes;
        let used = call.keyspaces().intersection(homed);
        let is_local = match call.operation.is_write() {
            true => call.order == CallOrder::Near && self.is_mutated(Mutation::NearBesideHome),
            false => call.order == CallOrder::Near || call.staleness.is_some(),
        };
        if is_local || call.operation.beside().is_some() {
            return Place::Anywhere;
        }
        if !used.intersection(moving).is_empty() {
            return Place::Moving;
        }
        let linearizable = |keyspace| {
            Some((keyspace, self.home_of(keyspace).filter(|home| home.is_linearizable)?))
        };
        if let Some((keyspace, home)) = used.iter().find_map(linearizable) {
            return match call.keyspaces() == Keyspaces::of(keyspace) {
                true => {
                    Place::Agreed(keyspace, (!home.is_everywhere()).then_some(&home.datacenter))
                }
                false => Place::Several,
            };
        }
        let mut homes = used.iter().filter_map(|keyspace| self.home_of(keyspace));
        let Some(Home { datacenter, away, .. }) = homes.next() else { return Place::Anywhere };
        let strictest = |away: Away, other: &Home| {
            (other.datacenter == *datacenter).then(|| away.min(other.away))
        };
        match homes.try_fold(*away, strictest) {
            None => Place::Several,
            Some(_) if *datacenter == self.config.datacenter => Place::Here,
            // The home would run it outside this datacenter's order of the other keyspaces.
            Some(_) if used != call.keyspaces() => Place::Several,
            Some(away) => Place::Afar(datacenter, away),
        }
    }

    pub(crate) fn home_of(&self, keyspace: Keyspace) -> Option<&Home> {
        self.membership.roster.homes.get(&keyspace)?.choice.home.as_ref()
    }

    /// Whether no other datacenter writes to a keyspace.
    pub(crate) fn is_only_writer(&self, keyspace: Keyspace) -> bool {
        !self.membership.homes.foreign.contains(keyspace)
            && self.home_of(keyspace).is_some_and(|home| home.away == Away::Refuse)
    }

    /// Who else may write the keys of a keyspace.
    #[inline]
    pub(crate) fn history_of(&self, keyspace: Keyspace, kind: ReplicaKind) -> History {
        let history = self.topology.history();
        if history == History::Own || history == History::Shared && !self.is_apart {
            return history;
        }
        // A fallback replica would take every key for a new one.
        if kind == ReplicaKind::Fallback
            || keyspace == Keyspace::OWN
            || self.overlay.is_some()
            || self.is_only_writer(keyspace)
        {
            History::Shared
        } else if self.is_apart {
            History::Apart
        } else {
            history
        }
    }

    /// Whether a member may still run a keyspace that this node has stopped for a change of home.
    pub(crate) fn is_late_for_a_move(&self, node: NodeId) -> bool {
        let is_late = self.membership.roster.homes.values().any(|record| {
            record.may_skip_absent
                && record.steps.get(&node) == Some(&MoveStep::Asked)
                && record.steps.get(&self.config.me).is_none_or(|step| *step >= MoveStep::Stopped)
        });
        if is_late {
            marks::hit!(member_late_for_home_move);
        }
        is_late
    }

    /// The datacenters that have members, by name.
    pub(crate) fn datacenter_names(&self) -> VecSet<&str> {
        let members = self.membership.roster.view.members().filter(|member| !member.state.is_out());
        members.map(|member| member.datacenter.as_str()).collect()
    }

    pub(crate) fn datacenter_of(&self, node: NodeId) -> Option<&str> {
        self.membership.roster.view.get(node).map(|member| member.datacenter.as_str())
    }
}

/// Keeps the greater choice, and the furthest step of each member in it.
pub(super) fn merge(known: &mut HomeRecord, other: &HomeRecord) -> Change {
    let before = known.clone();
    if known.choice < other.choice {
        known.clone_from(other);
    } else if known.choice == other.choice {
        for (node, step) in &other.steps {
            let own = known.steps.entry(*node).or_insert(*step);
            *own = (*own).max(*step);
        }
        known.may_skip_absent |= other.may_skip_absent;
        for (node, shards) in &other.fenced {
            known.fenced.entry(*node).or_default().extend(shards.iter().copied());
        }
    }
    if *known == before { Change::Nothing } else { Change::Changed }
}

/// The members that `me` waits for, each with the step that it has made. A member that is fenced is
/// awaited only by itself.
pub(crate) fn awaited<'a>(
    roster: &'a Roster,
    record: &'a HomeRecord,
    me: NodeId,
) -> impl Iterator<Item = (NodeId, MoveStep)> + 'a {
    let shard_count = usize::from(roster.view.settings().now.shard_count);
    let is_fenced = move |node| record.fenced.get(&node).is_some_and(|it| it.len() >= shard_count);
    let steps = record.steps.iter().map(|(node, step)| (*node, *step));
    steps.filter(move |(node, _)| *node == me || !is_fenced(*node)).filter(|(node, step)| {
        // A roster that has a choice has the members in it.
        let Some(member) = roster.view.get(*node) else { return true };
        let is_writer = may_write(record, &member.datacenter);
        let last = if is_writer { MoveStep::CaughtUp } else { MoveStep::Stopped };
        !member.state.is_out() && *step < last
    })
}

/// Whether a datacenter may run a keyspace's calls under its latest choice.
pub(super) fn may_write(record: &HomeRecord, datacenter: &str) -> bool {
    record.choice.home.as_ref().is_none_or(|home| {
        home.datacenter == datacenter || home.away == Away::Merge || home.is_everywhere()
    })
}

/// Notes a step of this node. It is saved before a peer learns of it.
pub(crate) fn take_step(cx: &mut Context, keyspace: Keyspace, step: MoveStep) {
    let mut roster = cx.membership.roster.clone();
    roster.homes.get_mut(&keyspace).expect("it is moving").steps.insert(cx.config.me, step);
    cx.out.is_checkpoint_due = true;
    adopt_roster(cx, roster);
    super::superseded::renew_watches(cx);
}

/// Notes that some members cannot be primary of these shards under the old choice.
pub(crate) fn fence(cx: &mut Context, keyspace: Keyspace, absent: &[NodeId], shards: &ShardSet) {
    let mut roster = cx.membership.roster.clone();
    let fenced = &mut roster.homes.get_mut(&keyspace).expect("it is moving").fenced;
    absent.iter().for_each(|node| fenced.entry(*node).or_default().extend(shards.iter()));
    if roster != cx.membership.roster {
        adopt_roster(cx, roster);
    }
}

/// Orders a change of home for the next turn. Returns the choice that must be in force at its end.
pub(crate) fn change_home(
    cx: &mut Context,
    keyspace: Keyspace,
    home: Option<Home>,
    is_forced: bool,
) -> Result<HomeChoice, HomeError> {
    if cx.membership.ordered.is_some() {
        return Err(HomeError::UnderWay);
    }
    let mut roster = cx.membership.roster.clone();
    let before = roster.homes.get(&keyspace).map(|it| it.choice.clone()).unwrap_or_default();
    // No call has to stop for this choice. It only tells the nodes that merging is intended.
    if before == HomeChoice::default() && home.is_none() {
        let choice = HomeChoice { revision: 1, ..before };
        roster
            .homes
            .insert(keyspace, HomeRecord { choice: choice.clone(), ..HomeRecord::default() });
        cx.membership.ordered = Some(roster);
        return Ok(choice);
    }
    // A forced choice is made anew: a linearizable keyspace then goes on with what is left of it.
    if before.home == home && !is_forced {
        return Ok(before);
    }
    let me = cx.config.me;
    let (answering, silent): (Vec<_>, Vec<_>) =
        cx.other_members().chain([me]).partition(|node| *node == me || cx.is_responsive(*node));
    if home.as_ref().is_some_and(Home::is_everywhere) {
        check_majorities(cx)?;
    } else if let Some(Home { datacenter: name, .. }) = &home {
        let is_there = |node: &NodeId| cx.datacenter_of(*node) == Some(name);
        if !cx.datacenter_names().contains(name.as_str()) {
            let known = Vec::from_iter(cx.datacenter_names()).join(", ");
            return Err(HomeError::UnknownDatacenter { name: name.clone(), known });
        }
        let is_same = before.home.as_ref().is_some_and(|home| home.datacenter == *name);
        let stays = is_same && !cx.membership.homes.moving.contains(keyspace);
        if !stays && !answering.iter().any(is_there) {
            return Err(HomeError::HomeSilent(name.clone()));
        }
    }
    let may_skip_absent = may_skip_absent(cx, keyspace, home.as_ref());
    if !is_forced {
        check_absent(cx, &silent, may_skip_absent)?;
    }
    let choice = HomeChoice { revision: before.revision + 1, home, is_forced };
    let asked = answering.into_iter().chain(silent.into_iter().filter(|_| !is_forced));
    let asked = asked.filter(|_| !cx.is_mutated(Mutation::HomeChangedAtOnce));
    let steps = asked.map(|node| (node, MoveStep::Asked)).collect();
    let record =
        HomeRecord { choice: choice.clone(), steps, may_skip_absent, ..HomeRecord::default() };
    roster.homes.insert(keyspace, record);
    cx.membership.ordered = Some(roster);
    Ok(choice)
}

/// A linearizable keyspace needs every member: a leader that is away may have answered calls that
/// no other has applied, and a write without a primary must not merge into its order.
fn may_skip_absent(cx: &Context, keyspace: Keyspace, home: Option<&Home>) -> bool {
    let earlier = cx.membership.roster.homes.get(&keyspace);
    let is_moving = cx.membership.homes.moving.contains(keyspace);
    !home.into_iter().chain(cx.home_of(keyspace)).any(|home| home.is_linearizable)
        && earlier.is_none_or(|earlier| earlier.may_skip_absent || !is_moving)
}

/// Checks that the members which do not answer can be fenced.
fn check_absent(cx: &Context, silent: &[NodeId], may_skip: bool) -> Result<(), HomeError> {
    let has_majorities = |node: NodeId| {
        let is_beside = |other| cx.datacenter_of(other) == cx.datacenter_of(node);
        let answers = |other| !is_beside(other) || !silent.contains(&other);
        (0..cx.topology.shard_count())
            .all(|it| meet_level(Level::EachQuorum, cx.write_sets(it), answers))
    };
    match silent.iter().find(|node| !may_skip || !has_majorities(**node)) {
        None => Ok(()),
        Some(node) if may_skip => {
            Err(HomeError::MemberSilent(*node, "no majority of its datacenter responds"))
        }
        Some(node) => Err(HomeError::MemberSilent(
            *node,
            "changing a linearizable keyspace requires all nodes",
        )),
    }
}

/// Checks that a majority of each shard's owners is left when one of several datacenters is lost.
fn check_majorities(cx: &Context) -> Result<(), HomeError> {
    for owners in (0..cx.topology.shard_count()).map(|shard| cx.topology.owners(shard)) {
        for owner in owners.iter() {
            let count = owners.iter().filter(|other| other.datacenter == owner.datacenter).count();
            if count < owners.len() && 2 * count >= owners.len() {
                return Err(HomeError::NoThird(
                    cx.datacenter_of(owner.node).unwrap_or_default().into(),
                ));
            }
        }
    }
    Ok(())
}
