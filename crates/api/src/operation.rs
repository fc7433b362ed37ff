//! The operations on a key, and their encoding. Each names the [`crate::Outcome`] that it gives.

use causality::Millis;
use codec::coded_enum;

use crate::streams::StreamOperation;
use crate::{
    Batch, Comparison, FieldsOperation, Lifetime, ListOperation, Pick, Presence, SetCondition,
    ShardOperation, StringOperation, ZsetOperation,
};

/// What can be done with a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A multi-key or multi-round command, encoded by the client protocol. The node that is primary
    /// of all its keys executes it in one turn. `Value` is the encoded reply; the call's key is any
    /// of the command's.
    Atomic {
        /// The command.
        command: Vec<u8>,
        /// Whether it may write.
        is_write: bool,
        /// Whether it may touch every shard; else it touches that of its key.
        spans_all: bool,
    },
    /// The string: `Value` or `Nothing`.
    Get,
    /// Writes the string: `Done`, or `Nothing` when the condition fails.
    Set {
        /// The value.
        value: Vec<u8>,
        /// How the expiry changes.
        lifetime: Lifetime,
        /// The condition for writing.
        condition: SetCondition,
    },
    /// Adds to the integer that the string is: `Integer`.
    Increment {
        /// How much; may be negative.
        by: i64,
    },
    /// Removes the key, whatever its type: `Integer` 1 or 0.
    Delete,
    /// `Integer` 1 or 0.
    Exists,
    /// `Type`.
    Type,
    /// Sets the key's expiry: `Integer` 1, or 0 when there is no such key.
    ExpireAt {
        /// The expiry time.
        at: Millis,
    },
    /// Sets the key's expiry if the conditions hold: `Integer` 1, or 0 when nothing was set.
    ExpireIf {
        /// The expiry time.
        at: Millis,
        /// Whether it must have an expiry, or must not.
        presence: Presence,
        /// How the new expiry must compare to the current one; no expiry counts as infinite.
        comparison: Comparison,
    },
    /// Removes the expiry: `Integer` 1 or 0.
    Persist,
    /// `Expiry`, or `Nothing` when there is no such key.
    ExpiryOf,
    /// Adds members: `Integer` of those that were not there.
    SetAdd {
        /// The members.
        members: Vec<Vec<u8>>,
    },
    /// Removes members: `Integer` of those that were there.
    SetRemove {
        /// The members.
        members: Vec<Vec<u8>>,
    },
    /// `Values`.
    SetMembers,
    /// `Integer` 1 or 0 for each: `Integers`.
    SetContains {
        /// The members.
        members: Vec<Vec<u8>>,
    },
    /// `Integer`.
    SetCount,
    /// Replaces whatever the key holds: `Integer` of members; none deletes the key.
    SetReplace {
        /// The members.
        members: Vec<Vec<u8>>,
    },
    /// Members at random: `Values`.
    SetPick {
        /// How many.
        pick: Pick,
    },
    /// Takes members at random: `Values`.
    SetPop {
        /// How many at most.
        limit: u64,
        /// The random seed.
        seed: u64,
    },
    /// Writes fields: `Integer` of those that were not there.
    MapSet {
        /// Field and value.
        fields: Vec<(Vec<u8>, Vec<u8>)>,
    },
    /// One entry per field: `Optionals`.
    MapGet {
        /// The fields.
        fields: Vec<Vec<u8>>,
    },
    /// `Pairs`.
    MapAll,
    /// Removes fields: `Integer` of those that were there.
    MapRemove {
        /// The fields.
        fields: Vec<Vec<u8>>,
    },
    /// `Integer`.
    MapCount,
    /// Adds to the integer in a field: `Integer`.
    MapIncrement {
        /// The field.
        field: Vec<u8>,
        /// How much; may be negative.
        by: i64,
    },
    /// Writes a field unless it is there: `Integer` 1 or 0.
    MapSetAbsent {
        /// The field.
        field: Vec<u8>,
        /// The value.
        value: Vec<u8>,
    },
    /// Adds to the decimal number in a field: `Value`.
    MapIncrementDecimal {
        /// The field.
        field: Vec<u8>,
        /// How much, as it was written.
        by: Vec<u8>,
    },
    /// Fields at random: `Pairs`.
    MapPick {
        /// How many.
        pick: Pick,
    },
    /// Some elements of a collection, in an order of their names that all owners share: `Values` of
    /// a set, `Pairs` of a map, `Scored` of a sorted set; none at the end.
    Page {
        /// What the key must hold.
        of: Paged,
        /// Resume after this name; `None` starts at the beginning.
        after: Option<Vec<u8>>,
        /// How many at most.
        limit: u64,
    },
    /// Any other string operation.
    String(StringOperation),
    /// A list operation.
    List(ListOperation),
    /// A sorted set operation.
    Zset(ZsetOperation),
    /// An operation on the expiry of map fields.
    Fields(Box<FieldsOperation>),
    /// A stream operation.
    Stream(Box<StreamOperation>),
    /// Adds elements to a `HyperLogLog`: `Integer` 1 when the estimate may have changed, or 0.
    SketchAdd {
        /// The elements.
        elements: Vec<Vec<u8>>,
    },
    /// The registers of a `HyperLogLog`: `Value`, or `Nothing`.
    SketchGet,
    /// Merges other `HyperLogLog`s into this one: `Done`.
    SketchMerge {
        /// Their registers.
        sketches: Vec<Vec<u8>>,
    },
    /// The string with every live version: `Siblings`, also when there is none.
    Siblings,
    /// A number that changes whenever the key does: `Integer`, 0 when there is no such key.
    Version,
    /// The same, but negative when there is no such key: a check then also fails if the key was
    /// created and removed since.
    Watch,
    /// Several operations on keys of the key's shard, with nothing between them: `Batch`, or
    /// `Nothing` when a check failed.
    Batch(Batch),
    /// An operation on a whole shard.
    OnShard {
        /// The shard.
        shard: u16,
        /// The operation.
        operation: ShardOperation,
    },
}
coded_enum!(Operation {
    0 => Get,
    1 => Set { value, lifetime, condition },
    2 => Increment { by },
    3 => Delete,
    4 => Exists,
    5 => Type,
    6 => ExpireAt { at },
    7 => Persist,
    8 => ExpiryOf,
    9 => SetAdd { members },
    10 => SetRemove { members },
    11 => SetMembers,
    12 => SetContains { members },
    13 => SetCount,
    14 => MapSet { fields },
    15 => MapGet { fields },
    16 => MapAll,
    17 => MapRemove { fields },
    18 => MapCount,
    19 => MapIncrement { field, by },
    20 => Siblings,
    21 => SetReplace { members },
    22 => SetPick { pick },
    23 => SetPop { limit, seed },
    24 => Zset(operation),
    25 => ExpireIf { at, presence, comparison },
    26 => MapSetAbsent { field, value },
    27 => MapIncrementDecimal { field, by },
    28 => MapPick { pick },
    29 => String(operation),
    30 => List(operation),
    31 => SketchAdd { elements },
    32 => SketchGet,
    33 => SketchMerge { sketches },
    34 => Page { of, limit, after },
    35 => Stream(operation),
    36 => Fields(operation),
    200 => OnShard { shard, operation },
    201 => Batch(batch),
    202 => Version,
    203 => Atomic { is_write, spans_all, command },
    204 => Watch,
});

impl Operation {
    /// Returns the stream operation, if this is one.
    #[must_use]
    pub fn on_stream(&self) -> Option<&StreamOperation> {
        if let Self::Stream(operation) = self { Some(operation) } else { None }
    }
}

/// A collection that is read page by page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paged {
    /// Members of a set.
    Set,
    /// Fields of a map.
    Map,
    /// Members of a sorted set.
    Zset,
}
coded_enum!(Paged { 0 => Set, 1 => Map, 2 => Zset });
