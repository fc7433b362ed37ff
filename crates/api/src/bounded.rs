//! Operations on bounded counters, which never go below zero.

use causality::{Millis, NodeId};
pub use cells::types::bounded::GenerationId;
use codec::{coded_enum, coded_struct};

use crate::Operation;

/// An operation on a bounded counter. Writes need a primary, and `local_quorum` or more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BoundedOperation {
    /// Adds units in this datacenter. Returns the value as `Integer`.
    Add {
        /// How many.
        amount: u64,
        /// When the key expires, if this call creates it.
        expiry: Option<Millis>,
    },
    /// Takes units, all or none. Returns `Integer` 1, or 0 if the value is too low. Fails with
    /// `NoRights` if the units exist, but cannot be had.
    Take {
        /// How many.
        amount: u64,
        /// Where the rights may come from. In a batch or a transaction it is always `Local`.
        reach: Reach,
    },
    /// Returns the value as `Integer`, or `Nothing`.
    Get,
    /// Returns the value and who holds it as `Bounded`, or `Nothing`.
    Info,
    /// Evens out the rights among the datacenters in reach. Returns `Done`: afterwards, or at once
    /// in a batch or a transaction.
    Balance,
    /// The first half of a move of rights, between nodes only. Returns as `Integer` the total that
    /// the receiver may count, or `Nothing` if the generation is unknown.
    Give {
        /// The generation whose rights move.
        generation: GenerationId,
        /// The giving account. A datacenter that has another one by now gives `Nothing`.
        from: String,
        /// The receiving account.
        to: String,
        /// The most that is given.
        amount: u64,
        /// A node of the giving datacenter.
        beside: NodeId,
    },
    /// The second half of a move of rights, between nodes only. Returns `Done`.
    Receive {
        /// The generation whose rights move.
        generation: GenerationId,
        /// The giving account.
        from: String,
        /// The receiving account. A datacenter that has another one by now receives `Nothing`.
        to: String,
        /// What `Give` has returned.
        total: u64,
        /// A node of the receiving datacenter.
        beside: NodeId,
    },
}
coded_enum!(BoundedOperation {
    0 => Add { amount, expiry },
    1 => Take { amount, reach },
    2 => Get,
    3 => Info,
    4 => Balance,
    5 => Give { generation, from, to, amount, beside },
    6 => Receive { generation, from, to, total, beside },
});

/// Whose rights a take may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Those that this datacenter has.
    Local,
    /// Also those that other datacenters give in time.
    Anywhere,
}
coded_enum!(Reach { 0 => Local, 1 => Anywhere });

/// A bounded counter, as far as one datacenter knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundedInfo {
    /// The units that are left.
    pub value: u64,
    /// The datacenters, by name.
    pub datacenters: Vec<Holding>,
}
coded_struct!(BoundedInfo { value, datacenters });

/// One datacenter's part of a bounded counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The datacenter's name.
    pub name: String,
    /// The units that it may take without asking.
    pub rights: u64,
    /// What its next additions must pay off first.
    pub debt: u64,
    /// Rights that were given to it, and that it has not received yet.
    pub incoming: u64,
    /// It has no members left, so its rights are not part of the value.
    pub is_stranded: bool,
}
coded_struct!(Holding { name, rights, debt, incoming, is_stranded });

impl BoundedOperation {
    /// The node in whose datacenter the operation must run, if it names one.
    #[must_use]
    pub const fn beside(&self) -> Option<NodeId> {
        match self {
            Self::Give { beside, .. } | Self::Receive { beside, .. } => Some(*beside),
            _ => None,
        }
    }
}

impl From<BoundedOperation> for Operation {
    fn from(operation: BoundedOperation) -> Self {
        Self::Bounded(Box::new(operation))
    }
}

impl<B> Operation<B> {
    /// Returns the operation on a bounded counter, if this is one.
    #[must_use]
    pub fn on_bounded(&self) -> Option<&BoundedOperation> {
        if let Self::Bounded(operation) = self { Some(operation) } else { None }
    }
}
