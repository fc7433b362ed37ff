//! What has happened to a key, as the code that did it says: the stream of changes.
//!
//! Keyspace events, wake-ups of blocked clients and invalidations of caches are all made from it.

use causality::NodeId;
use cells::Keyspace;
use codec::{coded_enum, coded_struct};

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    /// The keyspace of the key.
    pub keyspace: Keyspace,
    /// The key; empty if any key may have changed.
    pub key: Vec<u8>,
    /// What has happened.
    pub kind: ChangeKind,
    /// The client that made the change, if it caches keys: its node, and its number there.
    pub origin: Option<(NodeId, u64)>,
}
coded_struct!(KeyChange { keyspace, key, kind, origin });

impl KeyChange {
    /// Stands for changes that are too many to name, or unknown.
    pub const ANY: Self =
        Self { keyspace: Keyspace::OWN, key: Vec::new(), kind: ChangeKind::Other, origin: None };

    /// Returns about how many bytes it takes, in memory or in a message.
    #[must_use]
    pub const fn size(&self) -> usize {
        size_of::<Self>() + self.key.len()
    }
}

/// Defines [`ChangeKind`] by its table.
macro_rules! change_kinds {
    ($($number:literal => $kind:ident, $class:literal, $name:literal, $unnamed:ident;)+) => {
        /// What has happened to a key. The first three have no event: they say only who must look.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ChangeKind {
            /// Something that no blocked client waits for.
            Other,
            /// A list or a sorted set may have gained elements, each for one blocked client.
            Elements,
            /// A stream may have gained entries, or is gone: all its readers must look.
            Entries,
            $(#[doc = concat!("The event `", $name, "`.")] $kind,)+
        }
        coded_enum!(ChangeKind { 0 => Other, 1 => Elements, 2 => Entries, $($number => $kind),+ });

        impl ChangeKind {
            /// Returns the class and the name of its keyspace event, if it has one.
            #[must_use]
            pub const fn event(self) -> Option<(char, &'static str)> {
                match self {
                    Self::Other | Self::Elements | Self::Entries => None,
                    $(Self::$kind => Some(($class, $name)),)+
                }
            }

            /// Returns the kind that has no event, and concerns the same blocked clients.
            #[must_use]
            pub const fn unnamed(self) -> Self {
                match self {
                    Self::Other | Self::Elements | Self::Entries => self,
                    $(Self::$kind => Self::$unnamed,)+
                }
            }
        }
    };
}

// The number on the wire, the class and the name as in Redis, and the kind without the name.
change_kinds! {
    3 => Created, 'n', "new", Other;
    4 => Deleted, 'g', "del", Entries;
    5 => Emptied, 'g', "del", Other;
    6 => Expired, 'x', "expired", Entries;
    7 => Evicted, 'e', "evicted", Other;
    8 => Expire, 'g', "expire", Other;
    9 => Persist, 'g', "persist", Other;
    10 => RenameFrom, 'g', "rename_from", Other;
    11 => RenameTo, 'g', "rename_to", Other;
    12 => MoveFrom, 'g', "move_from", Other;
    13 => MoveTo, 'g', "move_to", Other;
    14 => CopyTo, 'g', "copy_to", Other;
    15 => Restore, 'g', "restore", Other;
    16 => Set, '$', "set", Entries;
    17 => Append, '$', "append", Other;
    18 => SetRange, '$', "setrange", Other;
    19 => SetBit, '$', "setbit", Other;
    20 => Increment, '$', "incrby", Other;
    21 => IncrementDecimal, '$', "incrbyfloat", Other;
    22 => SketchAdd, '$', "pfadd", Other;
    23 => PushFront, 'l', "lpush", Elements;
    24 => PushBack, 'l', "rpush", Elements;
    25 => PopFront, 'l', "lpop", Other;
    26 => PopBack, 'l', "rpop", Other;
    27 => ListInsert, 'l', "linsert", Elements;
    28 => ListSet, 'l', "lset", Other;
    29 => ListRemove, 'l', "lrem", Other;
    30 => ListTrim, 'l', "ltrim", Other;
    31 => SortStore, 'l', "sortstore", Other;
    32 => SetAdd, 's', "sadd", Other;
    33 => SetRemove, 's', "srem", Other;
    34 => SetPop, 's', "spop", Other;
    35 => SetIntersection, 's', "sinterstore", Other;
    36 => SetUnion, 's', "sunionstore", Other;
    37 => SetDifference, 's', "sdiffstore", Other;
    38 => MapSet, 'h', "hset", Other;
    39 => MapRemove, 'h', "hdel", Other;
    40 => MapIncrement, 'h', "hincrby", Other;
    41 => MapIncrementDecimal, 'h', "hincrbyfloat", Other;
    42 => FieldsExpire, 'h', "hexpire", Other;
    43 => FieldsPersist, 'h', "hpersist", Other;
    44 => FieldsExpired, 'h', "hexpired", Other;
    45 => ZsetAdd, 'z', "zadd", Elements;
    46 => ZsetIncrement, 'z', "zincr", Elements;
    47 => ZsetRemove, 'z', "zrem", Other;
    48 => ZsetRemoveByRank, 'z', "zremrangebyrank", Other;
    49 => ZsetRemoveByScore, 'z', "zremrangebyscore", Other;
    50 => ZsetRemoveByName, 'z', "zremrangebylex", Other;
    51 => ZsetPopLowest, 'z', "zpopmin", Other;
    52 => ZsetPopHighest, 'z', "zpopmax", Other;
    53 => ZsetIntersection, 'z', "zinterstore", Other;
    54 => ZsetUnion, 'z', "zunionstore", Other;
    55 => ZsetDifference, 'z', "zdiffstore", Other;
    56 => ZsetRangeStore, 'z', "zrangestore", Other;
    57 => GeoSearchStore, 'z', "geosearchstore", Other;
    58 => GeoRadiusStore, 'z', "georadiusstore", Other;
    59 => StreamAdd, 't', "xadd", Entries;
    60 => StreamTrim, 't', "xtrim", Other;
    61 => StreamDelete, 't', "xdel", Other;
    62 => StreamSetId, 't', "xsetid", Other;
    63 => GroupCreate, 't', "xgroup-create", Other;
    64 => GroupMove, 't', "xgroup-setid", Entries;
    65 => GroupDestroy, 't', "xgroup-destroy", Entries;
    66 => ConsumerCreate, 't', "xgroup-createconsumer", Other;
    67 => ConsumerRemove, 't', "xgroup-delconsumer", Other;
    68 => TextEdit, 'd', "text.edit", Other;
    69 => BoundedAdd, 'd', "bounded.add", Other;
    70 => BoundedTake, 'd', "bounded.take", Other;
    71 => EmptiedByExpiry, 'g', "del", Other;
    72 => JsonSet, 'd', "json.set", Other;
    73 => JsonSetMany, 'd', "json.mset", Other;
    74 => JsonMerge, 'd', "json.merge", Other;
    75 => JsonDelete, 'd', "json.del", Other;
    76 => JsonClear, 'd', "json.clear", Other;
    77 => JsonToggle, 'd', "json.toggle", Other;
    78 => JsonAdd, 'd', "json.numincrby", Other;
    79 => JsonMultiply, 'd', "json.nummultby", Other;
    80 => JsonPower, 'd', "json.numpowby", Other;
    81 => JsonAppend, 'd', "json.strappend", Other;
    82 => JsonPush, 'd', "json.arrappend", Other;
    83 => JsonInsert, 'd', "json.arrinsert", Other;
    84 => JsonPop, 'd', "json.arrpop", Other;
    85 => JsonTrim, 'd', "json.arrtrim", Other;
}

impl ChangeKind {
    /// Returns whether time has made the change, which it does in every datacenter by itself.
    #[must_use]
    pub const fn is_expiry(self) -> bool {
        matches!(self, Self::Expired | Self::FieldsExpired | Self::EmptiedByExpiry)
    }
}

/// Who listens to a node's changes. Without listeners none is recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Listeners {
    /// Keyspace events are published, so it matters whether a change creates or ends its key.
    pub has_subscribers: bool,
    /// Clients are blocked on keys or cache them, so the writes of other nodes matter too.
    pub has_readers: bool,
}

impl Listeners {
    /// Returns whether there are any.
    #[must_use]
    pub const fn is_any(self) -> bool {
        self.has_subscribers || self.has_readers
    }
}
