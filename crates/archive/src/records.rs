//! What the objects of an archive hold. `docs/formats/archive.md` describes it.

use std::collections::BTreeMap;

use causality::{Clock, Millis};
use codec::{coded_enum, coded_struct};
use sorted::VecMap;
use wire::archive::{Cluster, Sum};

use crate::catalog::Catalog;
use crate::catalog::losses::Losses;
use crate::names::base_name;

/// A moment on both clocks. They differ only after most wall clocks have been stepped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Time {
    /// By the calendar, in which people name it.
    pub date: Millis,
    /// In cluster time, by which keys expire.
    pub cluster: Millis,
}
coded_struct!(Time { date, cluster });

/// A copy of some shards, from one checkpoint of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    /// Later bases have higher ones.
    pub id: u64,
    /// The object of the log that has its record.
    pub log: u64,
    /// When the checkpoint began.
    pub time: Time,
    /// Its shards. One that the log does not lead up to has the last date that the log has of it.
    pub shards: VecMap<u16, Option<Millis>>,
    /// How far the copy has got.
    pub state: BaseState,
    /// Once it is complete, how many objects each shard has that has more than one.
    pub(crate) part_counts: VecMap<u16, u32>,
}
coded_struct!(Base { id, log, time, shards, state, part_counts });

/// Whether a base can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BaseState {
    /// Not yet.
    Copying,
    /// It is all there, with so many bytes before compression.
    Complete(u64),
    /// It never will be.
    Abandoned,
}
coded_enum!(BaseState { 0 => Copying, 1 => Complete(size), 2 => Abandoned });

/// Why moments are doubtful.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Doubt {
    /// The archive has writes that the primary lacks. If they reach it, nothing was wrong.
    Ahead,
    /// A transaction may be there in part, or an acknowledged write may be missing.
    Partial,
}
coded_enum!(Doubt { 0 => Ahead, 1 => Partial });

/// One step of the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    /// The entries between two marks of a node's log that were new.
    Unit { time: Time, entries: Vec<u8> },
    /// No later unit of these shards has this date, or an earlier one.
    Through { time: Time, shards: Vec<u16> },
    /// What a replica with the archive's clock has summed.
    Sums { time: Time, sums: VecMap<u16, Sum> },
    /// A base has the state of this point in the log. Shards that it breaks with get new clocks.
    Base { base: Base, clocks: VecMap<u16, Clock> },
    /// The copy of a base has ended.
    Copied { id: u64, state: BaseState, part_counts: VecMap<u16, u32> },
    /// The shards are doubtful from a date on.
    Doubt { from: Millis, doubt: Doubt, shards: Vec<u16> },
    /// They no longer are, from a date on.
    Settled { from: Millis, shards: Vec<u16> },
    /// Writes that were made at these dates count only from after the last.
    Late { from: Millis, until: Millis },
    /// The members or the homes have changed.
    Cluster(Cluster),
    /// All before this base is given up.
    Pruned(u64),
    /// These objects are missing or damaged now, and no others.
    Lost(Losses),
}
coded_enum!(Record {
    0 => Unit { time, entries },
    1 => Through { time, shards },
    2 => Sums { time, sums },
    3 => Base { base, clocks },
    4 => Copied { id, state, part_counts },
    5 => Doubt { from, doubt, shards },
    6 => Settled { from, shards },
    7 => Cluster(cluster),
    8 => Pruned(id),
    9 => Late { from, until },
    10 => Lost(losses),
});

/// The content of `log/N`.
#[derive(Debug)]
pub(crate) struct LogObject {
    pub(crate) records: Vec<Record>,
    /// The last object, up to this one, that has a catalog.
    pub(crate) catalog_at: u64,
    /// The catalog after these records.
    pub(crate) catalog: Option<Catalog>,
}
coded_struct!(LogObject { records, catalog_at, catalog });

/// The content of `log-merged/FIRST-LAST` and `changes-merged/FIRST-LAST`.
#[derive(Debug)]
pub(crate) struct Merged {
    /// The objects that it replaces, by name, each still in its envelope.
    pub(crate) members: BTreeMap<String, Vec<u8>>,
}
coded_struct!(Merged { members });

/// The content of `latest`: as long as the log has `next` objects, it is complete up to these
/// dates.
#[derive(Debug)]
pub(crate) struct Latest {
    pub(crate) next: u64,
    pub(crate) through: Vec<Millis>,
}
coded_struct!(Latest { next, through });

/// The content of `base/ID-SHARD-PART`.
#[derive(Debug, Default)]
pub(crate) struct BasePart {
    /// In the first part, the replica's state.
    pub(crate) state: Option<Vec<u8>>,
    pub(crate) pages: Vec<Vec<u8>>,
    pub(crate) is_last: bool,
}
coded_struct!(BasePart { state, pages, is_last });

impl Time {
    /// The same relation between the clocks, at another date.
    pub(crate) const fn at(self, date: Millis) -> Self {
        Self {
            date,
            cluster: Millis(self.cluster.0.saturating_add(date.0).saturating_sub(self.date.0)),
        }
    }

    /// The time of a record that is made now and gets a date. After the calendar has gone back that
    /// date may be hours ahead, and keys must not expire by it.
    pub(crate) fn dated(self, date: Millis) -> Self {
        Self { date, cluster: self.at(date).cluster.min(self.cluster) }
    }

    /// The date of a cluster time.
    pub(crate) const fn date_of(self, cluster: Millis) -> Millis {
        Millis(cluster.0.saturating_add(self.date.0).saturating_sub(self.cluster.0))
    }
}

impl Base {
    /// A base whose copy begins with the next object of a log.
    pub(crate) fn begin(
        catalog: &Catalog,
        time: Time,
        shards: VecMap<u16, Option<Millis>>,
    ) -> Self {
        Self {
            id: catalog.next_base(),
            log: catalog.next,
            time,
            shards,
            state: BaseState::Copying,
            part_counts: VecMap::new(),
        }
    }

    /// Whether it is all there.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        matches!(self.state, BaseState::Complete(_))
    }

    /// The names of its objects, if it is complete.
    pub(crate) fn names(&self) -> impl Iterator<Item = String> {
        self.shards.keys().flat_map(move |shard| {
            let count = self.part_counts.get(shard).copied().unwrap_or(1);
            (0..count).map(move |part| base_name(self.id, *shard, part))
        })
    }

    /// Whether the log before it does not lead up to its copy of a shard.
    pub(crate) fn breaks(&self, shard: u16) -> bool {
        matches!(self.shards.get(&shard), Some(Some(_)))
    }
}
