//! One event of the feed.
//!
//! To fold it into a copy: `Deleted` and `Expired` remove the key. Any other makes the key exist
//! with this type and expiry; `Set` then stores the element, and `Removed` takes it away.

use causality::{Millis, NodeId};
use cells::Keyspace;
use codec::{coded_enum, coded_struct};

/// A change of a key, or of one of its elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its date.
    pub date: Millis,
    /// The node that made the write, if one did.
    pub node: Option<NodeId>,
    /// The keyspace.
    pub keyspace: Keyspace,
    /// The key.
    pub key: Vec<u8>,
    /// The name of the key's type.
    pub kind: String,
    /// What has happened.
    pub happening: Happening,
    /// `None` for a key that has one value.
    pub element: Option<Vec<u8>>,
    /// The value before: no part if there was none, several for an entry of a stream.
    pub old: Vec<Vec<u8>>,
    /// The value after.
    pub new: Vec<Vec<u8>>,
    /// The key's expiry after.
    pub expiry: Option<Millis>,
    /// The field's.
    pub element_expiry: Option<Millis>,
    /// Concurrent values remain beside the new one.
    pub has_siblings: bool,
}
coded_struct!(Change {
    date,
    node,
    keyspace,
    key,
    kind,
    happening,
    element,
    old,
    new,
    expiry,
    element_expiry,
    has_siblings,
});

/// The kind of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Happening {
    /// The key or the element has a new value.
    Set,
    /// The element is gone.
    Removed,
    /// Only the key's expiry has changed.
    Expiry,
    /// The key is gone, with all its elements.
    Deleted,
    /// The same, because its time has come.
    Expired,
    /// Like `Set`, but the new value is too large for the feed, and is left out.
    SetTooLarge,
}
coded_enum!(Happening {
    0 => Set,
    1 => Removed,
    2 => Expiry,
    3 => Deleted,
    4 => Expired,
    5 => SetTooLarge,
});

/// The content of `changes/N-PART`.
#[derive(Debug, Default)]
pub(crate) struct ChangesPart {
    pub(crate) changes: Vec<Change>,
    pub(crate) is_last: bool,
}
coded_struct!(ChangesPart { changes, is_last });

impl Change {
    pub(super) fn size(&self) -> usize {
        let values = self.old.iter().chain(&self.new).chain(&self.element);
        64 + self.key.len() + values.map(Vec::len).sum::<usize>()
    }
}

impl Happening {
    /// Returns its name for readers.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Set | Self::SetTooLarge => "set",
            Self::Removed => "removed",
            Self::Expiry => "expiry",
            Self::Deleted => "deleted",
            Self::Expired => "expired",
        }
    }
}
