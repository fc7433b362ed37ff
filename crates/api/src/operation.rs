//! The operations on a key, and their encoding. Each names the [`crate::Outcome`] that it returns.

use causality::Millis;
use cells::Keyspace;
use cells::types::Item;
use codec::coded_enum;

use crate::bounded::BoundedOperation;
use crate::streams::StreamOperation;
use crate::{
    Batch, Bytes, ChangeKind, Comparison, FieldsOperation, JsonOperation, Lifetime, ListOperation,
    OperandPart, Pick, Presence, SetCondition, ShardOperation, StringOperation, TextOperation,
    ZsetOperation,
};

/// An operation on a key. `B` holds the [`Bytes`] of values and elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation<B = Vec<u8>> {
    /// A command of several calls, a transaction or a script, encoded by the client protocol. The
    /// node that has its keys executes it as a unit. `Value` is the encoded reply; the call's key
    /// is any of the command's.
    Atomic {
        /// The command.
        command: Vec<u8>,
        /// Whether it may write.
        is_write: bool,
        /// Whether it may touch every shard; otherwise only the shard of the call's key.
        spans_all: bool,
        /// Whether it is known to add data, so that a node without room refuses all of it.
        needs_room: bool,
        /// What is fetched from other owners first, if the level asks for that.
        reads: Reads,
        /// The keyspaces that its commands name; their home, if any, runs it.
        keyspaces: crate::Keyspaces,
    },
    /// Commands that the primary of all shards runs in place as they are, or not at all. `Value`
    /// holds the replies of those that it has run. The call has no key.
    Commands(Commands),
    /// Returns the string as `Value`, or `Nothing`.
    Get,
    /// Writes the string. Returns `Done`, or `Nothing` if the condition fails.
    Set {
        /// The value.
        value: B,
        /// How the expiry changes.
        lifetime: Lifetime,
        /// The condition for writing.
        condition: SetCondition,
    },
    /// Increments the string as an integer. Returns the new value as `Integer`.
    Increment {
        /// The increment; may be negative.
        by: i64,
    },
    /// Removes the key, of any type. Returns `Integer` 1 if it existed, else 0.
    Delete,
    /// Like `Delete`, but never a logout, since the session may be in use elsewhere.
    Evict,
    /// Reads or changes when and how often the key was used.
    Use(crate::UseOperation),
    /// Returns `Integer` 1 if the key exists, else 0.
    Exists,
    /// Returns the key's type as `Type`.
    Type,
    /// Sets the key's expiry. Returns `Integer` 1, or 0 if the key does not exist.
    ExpireAt {
        /// The expiry time.
        at: Millis,
    },
    /// Sets the key's expiry if the conditions hold. Returns `Integer` 1 if it was set, else 0.
    ExpireIf {
        /// The expiry time.
        at: Millis,
        /// Whether the key must already have an expiry, or must not.
        presence: Presence,
        /// How the new expiry must compare to the current one; no expiry counts as infinite.
        comparison: Comparison,
    },
    /// Removes the key's expiry. Returns `Integer` 1 if it had one, else 0.
    Persist,
    /// Returns the key's expiry as `Expiry`, or `Nothing` if the key does not exist.
    ExpiryOf,
    /// Adds members. Returns the number of new ones as `Integer`.
    SetAdd {
        /// The members.
        members: Vec<B>,
    },
    /// Removes members. Returns the number removed as `Integer`.
    SetRemove {
        /// The members.
        members: Vec<B>,
    },
    /// Returns all members as `Values`.
    SetMembers,
    /// Returns `Integers`: 1 for each member that is in the set, else 0.
    SetContains {
        /// The members.
        members: Vec<B>,
    },
    /// Returns the number of members as `Integer`.
    SetCount,
    /// Replaces the key, of any type, with a set. Returns the number of members as `Integer`.
    SetReplace {
        /// The members; an empty set deletes the key.
        members: crate::Slices,
    },
    /// Returns random members as `Values`.
    SetPick {
        /// How many to sample, and the seed.
        pick: Pick,
    },
    /// Removes random members and returns them as `Values`.
    SetPop {
        /// The maximum number of members.
        limit: u64,
        /// The random seed.
        seed: u64,
    },
    /// Writes fields. Returns the number of new ones as `Integer`.
    MapSet {
        /// Pairs of field and value.
        fields: Vec<(B, B)>,
    },
    /// Returns the value of each field as `Optionals`.
    MapGet {
        /// The fields.
        fields: Vec<B>,
    },
    /// Returns all fields and values as `Pairs`.
    MapAll,
    /// Returns all written fields as `Pairs`. Each value follows its version and a space. Versions
    /// are text, and sort as concurrent writes are ranked.
    MapVersions,
    /// Removes fields. Returns the number removed as `Integer`.
    MapRemove {
        /// The fields.
        fields: Vec<B>,
    },
    /// Returns the number of fields as `Integer`.
    MapCount,
    /// Increments a field as an integer. Returns the new value as `Integer`.
    MapIncrement {
        /// The field.
        field: B,
        /// The increment; may be negative.
        by: i64,
    },
    /// Writes a field unless it exists. Returns `Integer` 1 if it was written, else 0.
    MapSetAbsent {
        /// The field.
        field: B,
        /// The value.
        value: B,
    },
    /// Increments a field as a decimal number. Returns the new value as `Value`.
    MapIncrementDecimal {
        /// The field.
        field: B,
        /// The increment, as the client's text.
        by: B,
    },
    /// Returns random fields with their values as `Pairs`.
    MapPick {
        /// How many to sample, and the seed.
        pick: Pick,
    },
    /// Reads one page of a collection, in an order of names that is the same on all owners. Returns
    /// `Values` for a set, `Pairs` for a map, `Scored` for a sorted set; empty at the end.
    Page {
        /// The type that the key must have.
        of: Paged,
        /// Resume after this name; `None` starts at the beginning.
        after: Option<Vec<u8>>,
        /// The maximum number of elements.
        limit: u64,
    },
    /// Any other string operation.
    String(StringOperation),
    /// A list operation.
    List(ListOperation<B>),
    /// A sorted set operation.
    Zset(ZsetOperation<B>),
    /// An operation on the expiry of map fields.
    Fields(Box<FieldsOperation>),
    /// A stream operation.
    Stream(Box<StreamOperation>),
    /// A text operation.
    Text(TextOperation),
    /// An operation on a JSON document.
    Json(Box<JsonOperation>),
    /// An operation on a bounded counter.
    Bounded(Box<BoundedOperation>),
    /// Adds elements to a `HyperLogLog`. Returns `Integer` 1 if the estimate may change, else 0.
    SketchAdd {
        /// The elements.
        elements: Vec<Vec<u8>>,
    },
    /// Returns the registers of a `HyperLogLog` as `Value`, or `Nothing`.
    SketchGet,
    /// Merges other `HyperLogLog`s into this one. Returns `Done`.
    SketchMerge {
        /// The registers of each source.
        sketches: Vec<Vec<u8>>,
    },
    /// Returns the string with all live versions as `Siblings`, even if there are none.
    Siblings,
    /// The same for a field of a map, or the score of a sorted set's member. The context is empty.
    ElementSiblings {
        /// The field or member.
        name: Vec<u8>,
    },
    /// Writes one of the concurrent values again, with the expiry that is shown. Returns `Done`, or
    /// `Nothing` if they are no longer those that were read.
    KeepSibling {
        /// The field, member or path; `None` for a string.
        name: Option<Vec<u8>>,
        /// The [tag](crate::Siblings::tag) of what was read.
        tag: u64,
        /// Which of its versions; `None` for the value that readers see, with its increments.
        index: Option<u32>,
    },
    /// Of the types that were written to a key concurrently, keeps one and removes the others.
    /// Returns `Done`, or `Nothing` if the key has no data of that type.
    KeepType(crate::KeyType),
    /// Returns an `Integer` that changes whenever the key does; 0 if the key does not exist.
    Version,
    /// Like `Version`, but a later check also fails if the key or an element was added and removed
    /// in between.
    Watch,
    /// Runs several operations on keys of one shard, in isolation. Returns `Batch`, or `Nothing` if
    /// a check failed.
    Batch(Batch),
    /// In a batch: the earlier parts on the key are together one change, of this kind. Returns
    /// `Done`.
    Name(ChangeKind),
    /// In a batch: a later read fails with `TooManyElements` beyond a lower limit than the node's.
    /// A long element counts as several, so this bounds the bytes of an answer too. Returns `Done`.
    ReadLimit {
        /// The limit of each read.
        elements_max: u64,
    },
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
    38 => Bounded(operation),
    39 => ElementSiblings { name },
    40 => Evict,
    41 => Use(operation),
    42 => KeepSibling { name, tag, index },
    43 => KeepType(kind),
    48 => Text(operation),
    49 => Json(operation),
    50 => MapVersions,
    200 => OnShard { shard, operation },
    201 => Batch(batch),
    202 => Version,
    203 => Atomic { is_write, spans_all, needs_room, reads, keyspaces, command },
    204 => Watch,
    205 => Commands(commands),
    210 => Name(kind),
    211 => ReadLimit { elements_max },
});

impl<B> Operation<B> {
    /// Whether it may use any shard.
    #[must_use]
    pub const fn spans_all(&self) -> bool {
        matches!(
            self,
            Self::Atomic { spans_all: true, .. } | Self::Commands(Commands { shard: None, .. })
        )
    }

    /// The node in whose datacenter it must run, if it names one.
    #[must_use]
    pub fn beside(&self) -> Option<causality::NodeId> {
        match self.on_stream() {
            Some(StreamOperation::Fence { beside, .. }) => Some(*beside),
            _ => self.on_bounded()?.beside(),
        }
    }

    /// Returns the stream operation, if this is one.
    #[must_use]
    pub fn on_stream(&self) -> Option<&StreamOperation> {
        if let Self::Stream(operation) = self { Some(operation) } else { None }
    }
}

impl<B: Bytes> Operation<B> {
    /// Visits the fields or members that it looks up, in order, as long as `visit` returns true.
    #[inline]
    pub fn visit_items<'a>(&'a self, mut visit: impl FnMut(Item<'a>) -> bool) {
        use ZsetOperation as Z;
        let _ = match self {
            Self::SetAdd { members }
            | Self::SetRemove { members }
            | Self::SetContains { members } => members.iter().all(|it| visit(Item::Member(it))),
            Self::MapGet { fields } | Self::MapRemove { fields } => {
                fields.iter().all(|it| visit(Item::Field(it)))
            }
            Self::MapSet { fields } => fields.iter().all(|(it, _)| visit(Item::Field(it))),
            Self::MapIncrement { field, .. }
            | Self::MapIncrementDecimal { field, .. }
            | Self::MapSetAbsent { field, .. } => visit(Item::Field(field)),
            Self::Zset(Z::Add { members, .. }) => {
                members.iter().all(|(_, it)| visit(Item::Scored(it)))
            }
            Self::Zset(Z::Remove { members } | Z::Scores { members }) => {
                members.iter().all(|it| visit(Item::Scored(it)))
            }
            Self::Zset(Z::Increment { member, .. } | Z::Rank { member, .. }) => {
                visit(Item::Scored(member))
            }
            Self::Zset(Z::Operand { part: OperandPart::Among(members), is_plain }) => {
                let item = if *is_plain { Item::Member } else { Item::Scored };
                members.iter().all(|it| visit(item(it)))
            }
            _ => true,
        };
    }

    /// Returns the first of those; the string stands for the beginning of a key of any type.
    #[must_use]
    #[inline]
    pub fn first_item(&self) -> Item<'_> {
        let mut first = Item::String;
        self.visit_items(|item| {
            first = item;
            false
        });
        first
    }
}

/// Returns for how many elements one operation may repeat a name, such as that of its key. The
/// first bytes are free: the limit on the number of elements allows for them.
#[must_use]
#[inline]
pub const fn copies_max(name_size: usize) -> usize {
    const FREE_SIZE: usize = 128;
    const COPIES_SIZE_MAX: usize = 64 << 20;
    if name_size <= FREE_SIZE { usize::MAX } else { COPIES_SIZE_MAX / (name_size - FREE_SIZE) }
}

/// Leaves out the items whose name a later one repeats, and keeps the order of the others.
pub fn last_of_each<T>(items: &[T], name: impl Fn(&T) -> &[u8]) -> Vec<&T> {
    /// So few are compared with each other sooner than they are sorted.
    const FEW_COUNT: usize = 16;
    let mut kept = Vec::with_capacity(items.len());
    if items.len() <= FEW_COUNT {
        let is_same = |one: &[u8], other: &[u8]| one.last() == other.last() && one == other;
        for (index, item) in items.iter().enumerate() {
            if !items[index + 1..].iter().any(|later| is_same(name(later), name(item))) {
                kept.push(item);
            }
        }
        return kept;
    }
    let mut indexes = Vec::from_iter(0..items.len());
    indexes.sort_unstable_by_key(|index| (name(&items[*index]), std::cmp::Reverse(*index)));
    indexes.dedup_by_key(|index| name(&items[*index]));
    indexes.sort_unstable();
    kept.extend(indexes.into_iter().map(|index| &items[index]));
    kept
}

/// The body of [`Operation::Commands`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commands {
    /// As the client protocol has encoded them.
    pub bytes: Vec<u8>,
    /// The shard of all their keys; `None` if one node is primary of all shards.
    pub shard: Option<u16>,
    /// How many they are.
    pub count: u64,
    /// Whether any may write.
    pub is_write: bool,
    /// Their size with that of their replies, estimated.
    pub weight: usize,
}
codec::coded_struct!(Commands { shard, count, is_write, weight, bytes });

impl Commands {
    /// At this weight no further command is added.
    pub const WEIGHT_MAX: usize = 384 << 10;
}

/// The data on which an [`Operation::Atomic`] depends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reads {
    /// The shard of the call's key.
    Shard,
    /// These keys; none if it only makes blind writes.
    Keys(Vec<(Keyspace, Vec<u8>)>),
    /// Every shard.
    All,
}
coded_enum!(Reads { 0 => Shard, 1 => Keys(keys), 2 => All });

/// A collection that is read page by page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paged {
    /// Members of a set.
    Set,
    /// Fields of a map.
    Map,
    /// Members of a sorted set.
    Zset,
    /// Elements of a list, each named by its position.
    List,
}
coded_enum!(Paged { 0 => Set, 1 => Map, 2 => Zset, 3 => List });
