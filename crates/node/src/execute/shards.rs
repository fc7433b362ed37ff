//! Calls on a whole shard: walking its keys, and clearing keyspaces.
//!
//! Bound: one call looks at [`KEYS_MAX`] keys at most, whatever it asks for.

use api::{CallError, KeyType, Outcome, Position, ShardOperation};
use causality::Millis;
use cells::types::{Draft, key};
use cells::{KeyAddress, Keyspace, OwnedOp};
use replica::Replica;
use storage::Store;

use super::keys::type_of;
use super::outcomes::{Executed, mint, replica_error};
use crate::context::Context;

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
    let outcome = match operation {
        ShardOperation::Keys { from, count_max } => {
            let (keys, next) = walk(replica, &mut cx.store, now, keyspace, *from, *count_max)?;
            Outcome::Keys { keys, next }
        }
        ShardOperation::Count => {
            let count = replica.count_keys(&mut cx.store, keyspace, now);
            let count = count.map_err(|error| replica_error(&error))?;
            Outcome::Integer(i64::try_from(count).unwrap_or(i64::MAX))
        }
        ShardOperation::Clear { keyspaces } => {
            let mut ops = Vec::new();
            for keyspace in keyspaces {
                let whole = KeyAddress { keyspace: *keyspace, key: &[] };
                let has_any = replica.has_keyspace(&mut cx.store, *keyspace);
                if has_any.map_err(|error| replica_error(&error))? {
                    let op = replica.mint_clear(&mut cx.store, now, whole);
                    ops.push(op.map_err(|error| replica_error(&error))?);
                    ops.extend(remove_counted(replica, &mut cx.store, now, *keyspace)?);
                }
            }
            return Ok((Outcome::Done, ops));
        }
    };
    Ok((outcome, Vec::new()))
}

/// Deletes the keys that survive a clear. Increments are reset one by one, because those of other
/// nodes that are still in flight would otherwise count again.
fn remove_counted(
    replica: &mut Replica,
    store: &mut dyn Store,
    now: Millis,
    keyspace: Keyspace,
) -> Result<Vec<OwnedOp>, CallError> {
    let (mut ops, mut from) = (Vec::new(), Some(Position::START));
    while let Some(position) = from {
        let (keys, next) = walk(replica, store, now, keyspace, position, KEYS_MAX)?;
        for (key, _) in keys {
            let key = KeyAddress { keyspace, key: &key };
            let mut draft = Draft::new(replica.next_dot());
            key::delete(&mut replica.reader(store, key, now)?, &mut draft)?;
            let minted = mint(replica, store, now, key, draft);
            ops.extend(minted.map_err(|error| replica_error(&error))?);
        }
        from = next;
    }
    Ok(ops)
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
    let mut at = None;
    let count_max = count_max.min(KEYS_MAX) as usize;
    let (mut seen, mut next) = (Vec::new(), None);
    let mut size = 0;
    let scanned = replica.visit_keys(store, keyspace, from.first_hash(), &mut |key, hash| {
        let here = Position::of_hash(hash);
        if (seen.len() >= count_max || size >= PAGE_SIZE_MAX) && at != Some(here) {
            next = Some(here);
            return storage::ScanControl::Stop;
        }
        at = Some(here);
        size += key.len();
        seen.push(key.to_vec());
        storage::ScanControl::Continue
    });
    scanned.map_err(|error| replica_error(&error))?;
    let mut keys = Vec::with_capacity(seen.len());
    for key in seen {
        let mut cells = replica.reader(store, KeyAddress { keyspace, key: &key }, now)?;
        if let Some(kinds) = key::kinds(&mut cells)? {
            keys.push((key, type_of(kinds.shown)));
        }
    }
    Ok((keys, next))
}
