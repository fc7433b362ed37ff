//! The empty key, which Redis treats like any other.
//!
//! In calls, changes and files an empty name stands for a whole keyspace. So the key that a client
//! calls `""` is stored under another name, from the Redis port inwards.

/// Its hash tag is in slot 0, like the empty key.
const STORED_NAME: &[u8] = b"{265b}starling:empty-key:7f3a9c41d2e8";

/// Returns the name under which a client's key is stored.
#[must_use]
#[inline]
pub const fn stored_name(key: &[u8]) -> &[u8] {
    if key.is_empty() { STORED_NAME } else { key }
}

/// Returns the name by which clients know a stored key.
#[must_use]
#[inline]
pub fn client_name(key: &[u8]) -> &[u8] {
    if key == STORED_NAME { &[] } else { key }
}
