//! The view: the members and the cluster's settings, which can be merged in any order.
//!
//! Per member the report that takes precedence is kept, for ever: a removed member stays as the
//! proof that its id was used. Merging is commutative, associative and idempotent; two nodes with
//! equal view hashes hold equal members and compute equal placements.
//!
//! Left to others: liveness (failure detection never changes a view), and when a view may be acted
//! upon.

use std::fmt;

use causality::NodeId;
use codec::{Coded, DecodeError, Reader, coded_fixed};
use sorted::{Entry, VecMap};
use thiserror::Error;
use xxhash_rust::xxh3::Xxh3;

use crate::{Member, MemberState, PlacementVersion, SettingsRecord};

/// The hash of everything in a view but its epoch; the same on every machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ViewHash(pub u64);

coded_fixed!(ViewHash);

impl fmt::Display for ViewHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// How often a view has changed, for people to read.
///
/// On one node it grows with every change. Two nodes may reach one view by different steps, and
/// different views at one epoch: compare views by [`ViewHash`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Whether an update changed the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Change {
    /// The view is unchanged.
    Nothing,
    /// The view changed.
    Changed,
}

/// Why a change was rejected. The view is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ViewError {
    /// The id belongs to a member, or belonged to one that was removed.
    #[error("n{} is or was a member: ids are never reused, so choose another `node_id`", .0.0)]
    IdTaken(NodeId),
    /// There is no such member, or no longer.
    #[error("n{} is not a member", .0.0)]
    NotAMember(NodeId),
    /// States only advance within an incarnation.
    #[error("n{} is {now} and cannot become {wanted}", .id.0)]
    Backwards {
        /// The member.
        id: NodeId,
        /// Its state.
        now: MemberState,
        /// The requested state.
        wanted: MemberState,
    },
}

/// The members, the cluster's settings, and which function places shards on the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    members: VecMap<NodeId, Member>,
    placement_version: PlacementVersion,
    epoch: Epoch,
    settings: SettingsRecord,
}

impl View {
    /// Restores a view with the default settings; duplicate reports of a member are merged.
    #[must_use]
    pub fn restore(
        members: impl IntoIterator<Item = Member>,
        placement_version: PlacementVersion,
        epoch: Epoch,
    ) -> Self {
        let mut view = Self { placement_version, epoch, ..Self::default() };
        for member in members {
            // Whether a report was kept does not matter here: the view is new.
            let _ = view.keep(member);
        }
        view
    }

    /// Returns the same view with other settings.
    #[must_use]
    pub fn with_settings(self, settings: SettingsRecord) -> Self {
        Self { settings, ..self }
    }

    /// Merges a record of the settings, unless the known one takes precedence.
    pub fn merge_settings(&mut self, settings: SettingsRecord) -> Change {
        let change = if self.settings < settings { Change::Changed } else { Change::Nothing };
        self.settings = self.settings.max(settings);
        self.epoch = self.epoch.after(change);
        change
    }

    /// Merges the reports of `other` that take precedence.
    pub fn merge(&mut self, other: &Self) -> Change {
        let mut mine = Change::Nothing;
        for member in other.members.values() {
            if self.keep(member.clone()) == Change::Changed {
                mine = Change::Changed;
            }
        }
        if self.placement_version < other.placement_version {
            self.placement_version = other.placement_version;
            mine = Change::Changed;
        }
        if self.settings < other.settings {
            self.settings = other.settings;
            mine = Change::Changed;
        }
        let theirs = if self.is_same_as(other) { Change::Nothing } else { Change::Changed };
        self.epoch = self.epoch.after(mine).max(other.epoch.after(theirs));
        mine
    }

    /// Merges one report, unless a report of the same member takes precedence.
    pub fn merge_member(&mut self, member: Member) -> Change {
        let change = self.keep(member);
        self.epoch = self.epoch.after(change);
        change
    }

    /// Adds a member.
    ///
    /// # Errors
    ///
    /// The id was used before.
    pub fn admit(&mut self, member: Member) -> Result<(), ViewError> {
        if self.members.contains_key(&member.id) {
            return Err(ViewError::IdTaken(member.id));
        }
        let _ = self.merge_member(member);
        Ok(())
    }

    /// Advances a member to a state, in its present incarnation.
    ///
    /// # Errors
    ///
    /// There is no such member, or it is already in a later state.
    pub fn advance(&mut self, id: NodeId, state: MemberState) -> Result<Change, ViewError> {
        let member = self.members.get(&id).ok_or(ViewError::NotAMember(id))?;
        if state < member.state {
            return Err(ViewError::Backwards { id, now: member.state, wanted: state });
        }
        Ok(self.merge_member(Member { state, ..member.clone() }))
    }

    /// Returns what is known of a member, removed or not.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&Member> {
        self.members.get(&id)
    }

    /// Returns all members, including removed ones, ascending by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.values()
    }

    /// Returns the cluster's settings.
    #[must_use]
    pub const fn settings(&self) -> &SettingsRecord {
        &self.settings
    }

    /// Returns whether no member is joining or leaving, and no setting is changing.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        !self.settings.is_changing()
            && !self.members.values().any(|member| member.state.is_joining_or_leaving())
    }

    /// Returns whether any member owns shards after all joins and leaves.
    #[must_use]
    pub fn has_future_owners(&self) -> bool {
        self.members.values().any(|member| member.state.owns_in_future())
    }

    /// Returns which function places shards on the members.
    #[must_use]
    pub const fn placement_version(&self) -> PlacementVersion {
        self.placement_version
    }

    /// Returns how often the view has changed, for people to read.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns the hash by which nodes know that they hold the same view.
    #[must_use]
    pub fn hash(&self) -> ViewHash {
        let mut hasher = Xxh3::new();
        hasher.update(b"view 1");
        hasher.update(&self.placement_version.0.to_le_bytes());
        hasher.update(&self.settings.to_bytes());
        for member in self.members.values() {
            hasher.update(&member.id.0.to_le_bytes());
            hasher.update(&member.incarnation.0.to_le_bytes());
            hasher.update(&member.state.to_bytes());
            hasher.update(&member.weight.0.to_le_bytes());
            for label in [&member.datacenter, &member.rack] {
                // The length prefix makes the encoding unambiguous.
                hasher.update(&(label.len() as u64).to_le_bytes());
                hasher.update(label.as_bytes());
            }
        }
        ViewHash(hasher.digest())
    }

    /// Returns the view after all changes: joining members are active, leaving members removed, and
    /// the next settings in force.
    #[must_use]
    pub fn settled(&self) -> Self {
        let mut settled = self.clone();
        let _ = settled.merge_settings(self.settings.settled());
        for member in self.members.values() {
            let state = match member.state {
                MemberState::Joining => MemberState::Active,
                MemberState::Leaving => MemberState::Removed,
                MemberState::Active | MemberState::Removed | MemberState::GivenUp => continue,
            };
            let _ = settled.merge_member(Member { state, ..member.clone() });
        }
        settled
    }

    fn keep(&mut self, member: Member) -> Change {
        match self.members.entry(member.id) {
            Entry::Vacant(place) => {
                place.insert(member);
                Change::Changed
            }
            Entry::Occupied(place) if member.takes_precedence_over(place.get()) => {
                *place.into_mut() = member;
                Change::Changed
            }
            Entry::Occupied(_) => Change::Nothing,
        }
    }

    /// Whether only the epochs may differ.
    fn is_same_as(&self, other: &Self) -> bool {
        (self.placement_version, self.settings) == (other.placement_version, other.settings)
            && self.members == other.members
    }
}

impl Coded for View {
    fn put(&self, out: &mut Vec<u8>) {
        self.members().cloned().collect::<Vec<_>>().put(out);
        self.placement_version.0.put(out);
        self.epoch.0.put(out);
        self.settings.put(out);
    }

    /// Members ascend, so that a view has one form only.
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let members = Vec::<Member>::read(reader)?;
        if !members.is_sorted_by(|one, next| one.id < next.id) {
            return Err(DecodeError::Inconsistent("members"));
        }
        let (version, epoch) = (PlacementVersion(u16::read(reader)?), Epoch(reader.varint()?));
        Ok(Self::restore(members, version, epoch).with_settings(SettingsRecord::read(reader)?))
    }
}

impl Epoch {
    /// Saturates, so that a forged epoch cannot wrap around.
    const fn after(self, change: Change) -> Self {
        match change {
            Change::Nothing => self,
            Change::Changed => Self(self.0.saturating_add(1)),
        }
    }
}
