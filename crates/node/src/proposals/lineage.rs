//! Lineages: terms whose primaries continue each other's entries in counters, so that a failover or
//! a restart adds none.
//!
//! Two branches of one entry would merge by maximum, and lose increments. So a term stays in the
//! lineage of the one before only if it surely begins with every committed write. Ranks are not
//! enough for that: a disk may be an old copy without anybody in reach knowing. In any doubt a new
//! lineage begins, which costs one more entry in each counter that it increments.

use std::num::NonZeroU32;

use cells::types::counter::SharedWriter;
use codec::{Coded, coded_enum, coded_struct};
use placement::ViewHash;

use crate::context::Context;
use crate::primaries::Term;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lineage {
    pub(super) writer: SharedWriter,
    /// The view in which it began. Members that were removed by force may have committed more.
    view: ViewHash,
}
coded_struct!(Lineage { writer, view });

/// How an owner knows that it still has all the proposals that it has held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Assurance {
    #[default]
    None,
    /// At its start every member has answered, and none had a write of this node that it lacks.
    /// That says nothing of the writes of others, so it is enough only if all owners have it.
    Confirmed,
    /// It has accepted a term in this process, and rests on no disk. A majority is enough.
    Running,
}
coded_enum!(Assurance { 0 => None, 1 => Confirmed, 2 => Running });

impl Lineage {
    /// Continues a lineage that a term may inherit, or else begins one.
    pub(super) fn after(cx: &Context, inherited: Option<Self>, term: Term) -> Self {
        let view = cx.view_hash();
        inherited.filter(|lineage| lineage.view == view).unwrap_or_else(|| {
            // The numbers of terms begin again if all disks of a datacenter are lost.
            let name = (cx.config.actor().bits(), term.count).to_bytes();
            let id = u32::try_from(xxhash_rust::xxh3::xxh3_64(&name) >> 32).expect("half of it");
            Self { writer: SharedWriter(NonZeroU32::new(id).unwrap_or(NonZeroU32::MIN)), view }
        })
    }
}
