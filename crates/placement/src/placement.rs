//! The placement: which members own each shard, datacenter by datacenter.
//!
//! A placement is a table, computed once per view and never changed. It depends on the view
//! (which names the version of the function) and the numbers of copies and shards, on nothing else.
//! Invariants: in each datacenter a shard has the requested number of distinct owners, or all
//! members if there are fewer; owners are spread over racks as far as possible, so they are in
//! distinct racks when there are as many racks as copies.
//!
//! Left to others: which owners are alive, and which may serve what during a transition.

use causality::NodeId;
use sorted::{VecMap, VecSet};
use thiserror::Error;

use crate::matching::{self, Candidate, Ranked};
use crate::share::Limits;
use crate::{Member, PlacementVersion, ShardCount, ShardId, View};

/// Why no placement was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum PlacementError {
    /// The cluster has agreed on a function that this build does not have.
    #[error("this build cannot compute placements of version {}", .0.0)]
    UnknownVersion(PlacementVersion),
}

/// Which members own each shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    shards: ShardCount,
    /// The datacenters that keep copies, ascending by name.
    datacenters: Vec<Datacenter>,
}

/// The owners in one datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Datacenter {
    name: String,
    /// How many owners each shard has here.
    copies: usize,
    /// Members that could own shards, ascending by id.
    candidates: Vec<Candidate>,
    /// `copies` owners per shard, in shard order; those of one shard in the order of preference.
    owners: Vec<NodeId>,
}

impl Placement {
    /// Computes the current owners: active members, and those that are leaving. Each datacenter
    /// keeps `copies` of each shard, or one on each member if it has fewer.
    ///
    /// # Errors
    ///
    /// This build does not have the view's placement version.
    pub fn compute(view: &View, copies: u8, shards: ShardCount) -> Result<Self, PlacementError> {
        let version = view.placement_version();
        if version != PlacementVersion::V1 {
            return Err(PlacementError::UnknownVersion(version));
        }
        let mut by_datacenter: VecMap<&str, Vec<&Member>> = VecMap::new();
        for member in view.members() {
            if copies > 0 && member.weight.0 > 0 && member.state.owns_now() {
                by_datacenter.entry(&member.datacenter).or_default().push(member);
            }
        }
        let datacenters = by_datacenter
            .into_iter()
            .map(|(name, members)| Datacenter::compute(name, &members, copies, shards))
            .collect();
        Ok(Self { shards, datacenters })
    }

    /// Returns how many shards there are.
    #[must_use]
    pub const fn shards(&self) -> ShardCount {
        self.shards
    }

    /// Returns the datacenters that keep copies, ascending by name.
    pub fn datacenters(&self) -> impl ExactSizeIterator<Item = &str> {
        self.datacenters.iter().map(|one| one.name.as_str())
    }

    /// Returns the datacenter in which a member could own shards.
    #[must_use]
    pub fn datacenter_of(&self, member: NodeId) -> Option<&str> {
        let is_here = |one: &&Datacenter| {
            one.candidates.binary_search_by_key(&member, |candidate| candidate.id).is_ok()
        };
        self.datacenters.iter().find(is_here).map(|one| one.name.as_str())
    }

    /// Returns the owners of a shard, in the order of preference within each datacenter; none for a
    /// shard that does not exist.
    pub fn owners(&self, shard: ShardId) -> impl Iterator<Item = NodeId> {
        self.datacenters.iter().flat_map(move |one| one.owners(shard)).copied()
    }

    /// Returns the owners of a shard in one datacenter, in the order of preference.
    #[must_use]
    pub fn owners_in(&self, shard: ShardId, datacenter: &str) -> &[NodeId] {
        self.datacenter(datacenter).map_or(&[], |one| one.owners(shard))
    }

    /// Whether a member owns a shard.
    #[must_use]
    pub fn is_owner(&self, shard: ShardId, member: NodeId) -> bool {
        self.owners(shard).any(|owner| owner == member)
    }

    /// Returns the fallback nodes of a shard in a datacenter: the members there that do not own it,
    /// in the order of preference. Take the first that are healthy.
    #[must_use]
    pub fn successors(&self, shard: ShardId, datacenter: &str) -> Vec<NodeId> {
        let known = self.datacenter(datacenter).filter(|_| self.shards.contains(shard));
        known.map(|one| one.successors(shard)).unwrap_or_default()
    }

    /// Returns how many shards each member owns.
    #[must_use]
    pub fn loads(&self) -> VecMap<NodeId, u32> {
        let candidates = self.datacenters.iter().flat_map(|one| &one.candidates);
        let mut loads: VecMap<NodeId, u32> = candidates.map(|one| (one.id, 0)).collect();
        for owner in self.datacenters.iter().flat_map(|one| &one.owners) {
            *loads.entry(*owner).or_default() += 1;
        }
        loads
    }

    /// Returns how many bytes of memory the table takes.
    #[must_use]
    pub fn memory_size(&self) -> usize {
        let apart = self.datacenters.iter().map(|one| {
            one.name.capacity()
                + one.candidates.capacity() * size_of::<Candidate>()
                + one.owners.capacity() * size_of::<NodeId>()
        });
        size_of::<Self>()
            + self.datacenters.capacity() * size_of::<Datacenter>()
            + apart.sum::<usize>()
    }

    fn datacenter(&self, name: &str) -> Option<&Datacenter> {
        let found = self.datacenters.binary_search_by(|one| one.name.as_str().cmp(name));
        found.ok().map(|index| &self.datacenters[index])
    }
}

impl Datacenter {
    /// Computes the owners; `members` is ascending by id and not empty.
    fn compute(name: &str, members: &[&Member], wanted: u8, shards: ShardCount) -> Self {
        let racks: VecSet<&str> = members.iter().map(|member| member.rack.as_str()).collect();
        let racks: VecMap<&str, usize> = racks.into_iter().zip(0..).collect();
        let candidates: Vec<Candidate> = members
            .iter()
            .map(|member| Candidate {
                id: member.id,
                weight: member.weight,
                rack: racks[member.rack.as_str()],
            })
            .collect();
        let limits = Limits::new(&candidates, wanted, shards);
        let owners = matching::owners(&candidates, &limits, shards);
        Self { name: name.to_owned(), copies: limits.copies, candidates, owners }
    }

    fn owners(&self, shard: ShardId) -> &[NodeId] {
        let start = usize::from(shard.0) * self.copies;
        self.owners.get(start..start + self.copies).unwrap_or(&[])
    }

    fn successors(&self, shard: ShardId) -> Vec<NodeId> {
        let mut ranking: Vec<Ranked> = matching::ranked(&self.candidates, shard).collect();
        ranking.sort_unstable();
        let members = ranking.into_iter().map(|(_, index)| self.candidates[index].id);
        members.filter(|id| !self.owners(shard).contains(id)).collect()
    }
}
