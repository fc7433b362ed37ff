//! The limits of documents, and the wrong rules that tests must catch.

/// How documents are stored.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A container whose contents have at most so many bytes is written as one pack. It changes no
    /// result.
    pub pack_size_max: u16,
    /// The most values in the arguments of one command, and the most that it writes.
    pub values_count_max: usize,
    /// It has no effect without the feature `mutation`.
    pub mutation: Option<Mutation>,
}

/// A rule that is known to be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// A value is named by its place, so concurrent containers share their members.
    IdsArePaths,
    /// The id is the dot of the version, which changes when an operation is minted again.
    IdIsVersionDot,
    /// Setting an object writes only the members that differ.
    SetIsDiffed,
    /// Of the siblings of a pack, the newest counts.
    PacksLastWriter,
    /// Of the siblings of a pack, the longest counts.
    PacksLongest,
    /// A pack is removed with its last entry.
    EmptyPackRemoved,
    /// An entry that is overwritten stays in its pack.
    PackOnlyShadowed,
    /// An entry is no sibling of a cell in its place.
    CellHidesEntry,
    /// A removal leaves the siblings that are not shown.
    OnlyShownRemoved,
    /// A removal leaves what is inside to the sweep.
    ChildrenLeft,
    /// A member that is overwritten moves to the end.
    OrderNotKept,
    /// An increment writes its result.
    IncrementIsWrite,
    /// A sum holds the operands, not the steps between the results.
    AmountsSummed,
    /// Nothing is swept.
    NoSweep,
    /// The sweep leaves the siblings of a pack, each with what the other has deleted.
    PackSiblingsStay,
    /// What is inside a sibling that is not shown is swept.
    SweepLosers,
    /// Cells are swept although their container may still arrive.
    SweepEarly,
}

impl Rules {
    /// What a node uses, unless its limit on the elements of a command is another.
    pub const USUAL: Self =
        Self { pack_size_max: 4 << 10, values_count_max: 500_000, mutation: None };

    #[inline]
    pub(crate) fn is_mutated(self, mutation: Mutation) -> bool {
        cfg!(feature = "mutation") && self.mutation == Some(mutation)
    }
}
