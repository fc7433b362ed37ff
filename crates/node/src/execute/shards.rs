//! Calls on a whole shard: walking its keys, and clearing keyspaces.
//!
//! Bound: one call looks at [`KEYS_MAX`] keys at most, whatever it asks for.

use api::{CallError, ChangeKind, KeyType, Outcome, Position, ShardOperation};
use causality::Millis;
use cells::{KeyAddress, Keyspace, OpList, OwnedOp};
use replica::{Replica, ReplicaError};
use storage::Store;

use super::conflicts;
use super::keys::type_of;
use super::outcomes::{Executed, replica_error};
use crate::context::Context;
use crate::trial::Rows;

/// The most keys that one call looks at.
const KEYS_MAX: u32 = 4_096;
/// A page ends once its keys have so many bytes.
const PAGE_SIZE_MAX: usize = 256 << 10;

/// Keys with their types, and the next scan position.
type Walked = (Vec<(Vec<u8>, KeyType)>, Option<Position>);

/// Runs an operation on a whole shard.
pub(super) fn execute_on_shard(
    cx: &mut Context,
    shard: u16,
    keyspace: Keyspace,
    operation: &ShardOperation,
) -> Result<Executed, CallError> {
    let now = cx.time();
    let replica = cx.replicas.get_mut(shard).ok_or(CallError::NoOwner)?;
    let mut rows = Rows::of(&mut cx.store, &mut cx.overlay);
    let outcome = match operation {
        ShardOperation::Keys { from, count_max } => {
            let (keys, next) = walk(replica, &mut *rows, now, keyspace, *from, *count_max)?;
            Outcome::Keys { keys, next }
        }
        ShardOperation::Count => {
            let count = replica.count_keys(&mut *rows, keyspace, now);
            let count = count.map_err(|error| replica_error(&error))?;
            Outcome::Integer(i64::try_from(count).unwrap_or(i64::MAX))
        }
        ShardOperation::Conflicts { keyspaces, from, count_max } => {
            let elements_max = cx.config.coordination.command_elements_max as u64;
            let from = (*keyspaces, **from);
            let page = conflicts::list((replica, &mut *rows), now, from, *count_max, elements_max)?;
            Outcome::Conflicts(page.into())
        }
        ShardOperation::Clear { keyspaces } => {
            let mut ops = Vec::new();
            for keyspace in keyspaces {
                let cleared = clear(replica, &mut *rows, now, *keyspace);
                let cleared = cleared.map_err(|error| replica_error(&error))?;
                if cleared.is_some() {
                    cx.changes.say(KeyAddress { keyspace: *keyspace, key: &[] }, ChangeKind::Other);
                }
                ops.extend(cleared);
            }
            return Ok((Outcome::Done, OpList::from_iter(ops)));
        }
    };
    Ok((outcome, OpList::new()))
}

/// Clears a keyspace, unless it is empty.
fn clear(
    replica: &mut Replica,
    store: &mut dyn Store,
    now: Millis,
    keyspace: Keyspace,
) -> Result<Option<OwnedOp>, ReplicaError> {
    let whole = KeyAddress { keyspace, key: &[] };
    let has_keys = replica.has_keyspace(store, keyspace)?;
    has_keys.then(|| replica.mint_clear(store, now, whole)).transpose()
}

/// Scans the keys from a position on, and returns those that have a visible value.
fn walk(
    replica: &Replica,
    store: &mut dyn Store,
    now: Millis,
    keyspace: Keyspace,
    from: Position,
    count_max: u32,
) -> Result<Walked, CallError> {
    let count_max = count_max.min(KEYS_MAX);
    let (mut at, mut next, mut count, mut size) = (None, None, 0, 0);
    let mut takes = |key: &[u8], hash| {
        let here = Position::of_hash(hash);
        if (count >= count_max || size >= PAGE_SIZE_MAX) && at != Some(here) {
            next = Some(here);
        }
        (at, count, size) = (Some(here), count + 1, size + key.len());
        next.is_none()
    };
    let keys = replica.typed_keys(store, (keyspace, from.first_hash()), now, &mut takes)?;
    Ok((keys.into_iter().map(|(key, kind)| (key, type_of(kind))).collect(), next))
}
