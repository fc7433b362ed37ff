//! The client API: typed operations, consistency levels and outcomes.
//!
//! The Redis and HTTP layers translate to and from these types; nodes execute them. This crate does
//! not depend on protocols, peers or sockets.

mod batch;
mod borrowed;
pub mod bounded;
mod call;
mod changes;
mod classes;
mod conditions;
mod conflicts;
mod empty_key;
mod error;
mod eviction;
mod fields;
pub mod hexadecimal;
mod home;
mod json;
mod keyspace;
mod level;
mod lists;
mod notices;
mod operation;
mod outcome;
mod point;
mod roles;
mod session;
mod shard;
mod siblings;
pub mod streams;
mod strings;
mod text;
mod zset;

pub use batch::{Batch, Check, IdempotencyKey, Part};
pub use borrowed::{BorrowedCall, Bytes};
pub use call::{Call, CallOrder};
pub use changes::{ChangeKind, KeyChange, Listeners};
pub use codec::Slices;
pub use conditions::{Lifetime, SetCondition};
pub use conflicts::{Conflict, ConflictPage, ConflictPosition};
pub use empty_key::{client_name, stored_name};
pub use error::CallError;
pub use eviction::{CacheSettings, EvictionPolicy, Exemptions, UseOperation};
pub use fields::{FieldAction, FieldsOperation, NO_EXPIRY, NO_FIELD};
pub use home::{Away, Home, Keyspaces};
pub use json::{
    JsonAction, JsonError, JsonOperation, JsonOperator, MEMBER_ORDER_SIZE, is_legacy_path,
};
pub use keyspace::{
    Atomicity, Consistency, ConsistencyError, Deletes, KEYSPACE_COUNT, KeyspaceConsistency,
    PARAMETERS_KEY, keyspace_name, keyspaces, parse_keyspace,
};
pub use level::{Level, LevelError};
pub use lists::{ListEnd, ListOperation, ListSide, PushRule};
pub use notices::{
    BlockedKey, BusyScript, ChannelKind, KeyHash, Publication, ReadyKey, SubscriberCount, Wakes,
};
pub use operation::{Commands, Operation, Paged, Reads, copies_max, last_of_each};
pub use outcome::{ANSWER_SIZE_MAX, KeyType, Outcome, SHORT_ANSWER_SIZE_MAX};
pub use point::{PointOperation, PointResult};
pub use roles::{PortRole, RolePorts};
pub use session::{Holders, SessionId, Staleness, Token, TokenError, UserTag};
pub use shard::{Position, ShardOperation};
pub use siblings::{NotAContext, SealedContext, Sibling, Siblings};
pub use strings::{
    Bit, BitOverflow, BitRange, BitUnit, Field, FieldStep, Items, Sign, Sparse, StringOperation,
    ValueTest, check_sparse, digest_of,
};
pub use text::{Splice, TextError, TextOperation};
pub use zset::{
    Amount, Bound, Comparison, Counted, LexBound, OperandPart, Order, Pick, Presence, Score,
    ScoreRule, ZsetOperation, ZsetRange,
};

#[cfg(test)]
mod tests;
