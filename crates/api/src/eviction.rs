//! Which keys go first when there is no room.

/// Which keys go first when there is no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// Any, by chance.
    Any,
    /// Of so many by chance, the one that was written longest ago.
    Oldest(usize),
    /// Of those that end, the next one; others stay.
    Ending,
}
