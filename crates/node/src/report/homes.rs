//! The homes of keyspaces, for drivers and operators.

use api::{Home, keyspaces};
use causality::{Instant, NodeId};
use cells::Keyspace;
use storage::Store;
use wire::{HomeChoice, MoveStep};

use crate::cluster::homes::{HomeError, awaited, change_home};
use crate::node::Node;

/// A keyspace that has a home, or seems to need one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyspaceStatus {
    /// The keyspace.
    pub keyspace: Keyspace,
    /// Its home, or the one that it is about to get.
    pub home: Option<Home>,
    /// Where this node's calls on it run.
    pub state: HomeState,
    /// The members that a change of home waits for.
    pub awaited: Vec<NodeId>,
    /// How many elements and ids of this node's clients another datacenter has handed out too.
    pub taken_twice_count: u64,
}

/// Where a node's calls on a keyspace run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HomeState {
    /// In its own datacenter.
    Here,
    /// In another one.
    Afar,
    /// In another one, which this node, as a primary, does not reach.
    Away,
    /// They wait for a change of home.
    Moving,
}

impl HomeState {
    /// Its name in the status.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Here => "here",
            Self::Afar => "afar",
            Self::Away => "away",
            Self::Moving => "moving",
        }
    }
}

impl Node<dyn Store> {
    /// Begins to change a keyspace's home in the node's next turn, and returns that choice.
    ///
    /// # Errors
    /// The change was refused; nothing was changed.
    pub fn change_home(
        &mut self,
        now: Instant,
        keyspace: Keyspace,
        home: Option<Home>,
        is_forced: bool,
    ) -> Result<HomeChoice, HomeError> {
        self.cx.now = now;
        change_home(&mut self.cx, keyspace, home, is_forced)
    }

    /// The choice of a keyspace's home that is in force; `None` while it is being changed.
    #[must_use]
    pub fn home_choice(&self, keyspace: Keyspace) -> Option<HomeChoice> {
        let membership = &self.cx.membership;
        let choice = membership.roster.homes.get(&keyspace).map(|record| record.choice.clone());
        (!membership.homes.moving.contains(keyspace)).then(|| choice.unwrap_or_default())
    }

    /// The names of the keyspaces without a home that this node has seen used as queues.
    #[must_use]
    pub fn queues_without_home(&self) -> Vec<String> {
        let is_listed = |one| {
            self.cx.handouts.queues.contains(one) && !self.cx.membership.homes.homed.contains(one)
        };
        keyspaces().filter_map(|(one, name)| is_listed(one).then_some(name)).collect()
    }

    /// The keyspaces that have a home, or seem to need one.
    #[must_use]
    pub fn keyspace_statuses(&self) -> Vec<KeyspaceStatus> {
        let (cx, homes) = (&self.cx, self.cx.membership.homes);
        let is_undecided = |one: &Keyspace| !cx.membership.roster.homes.contains_key(one);
        let is_listed = |one: &Keyspace| {
            homes.homed.contains(*one) || is_undecided(one) && cx.handouts.count(*one) > 0
        };
        let status = |keyspace| {
            let home = cx.home_of(keyspace);
            let is_away = |home: &Home| {
                let mut shards = 0..cx.topology.shard_count();
                shards.any(|shard| self.coordinator.homing.is_away(cx, &home.datacenter, shard))
            };
            let state = match homes.foreign.contains(keyspace) {
                false => HomeState::Here,
                true if homes.moving.contains(keyspace) => HomeState::Moving,
                true if home.is_some_and(|it| {
                    it.is_everywhere() || it.datacenter == cx.config.datacenter
                }) =>
                {
                    HomeState::Here
                }
                true if home.is_some_and(is_away) => HomeState::Away,
                true => HomeState::Afar,
            };
            let roster = &cx.membership.roster;
            let record = roster.homes.get(&keyspace).into_iter();
            let left: Vec<(NodeId, MoveStep)> =
                record.flat_map(|it| awaited(roster, it, cx.config.me)).collect();
            // The new home waits for those that have not stopped.
            let have_all_stopped = left.iter().all(|(_, step)| *step >= MoveStep::Stopped);
            let awaited =
                left.iter().filter(|(_, step)| have_all_stopped || *step < MoveStep::Stopped);
            KeyspaceStatus {
                keyspace,
                home: home.cloned(),
                state,
                awaited: awaited.map(|(node, _)| *node).collect(),
                taken_twice_count: cx.handouts.count(keyspace),
            }
        };
        keyspaces().map(|(keyspace, _)| keyspace).filter(is_listed).map(status).collect()
    }
}
