//! The shards of keys, for commands that must stay within one.

use placement::{SLOT_COUNT, Slot};

/// Returns the shard of a key. Shards are slot ranges of equal size.
pub(crate) fn shard_of(key: &[u8], shard_count: u16) -> u16 {
    Slot::of(key).number() / (SLOT_COUNT / shard_count.max(1))
}

/// Returns the shard if all are the same; `None` if they differ or there is none.
pub(crate) fn common_shard(shards: impl IntoIterator<Item = u16>) -> Option<u16> {
    let mut shards = shards.into_iter();
    shards.next().filter(|first| shards.all(|shard| shard == *first))
}
