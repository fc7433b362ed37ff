//! Abbreviated keys: the eight bytes after a common prefix, as a number.
//!
//! Of two keys, that with the lower head comes first. Heads lie side by side, so most comparisons
//! cost neither a call nor a cache miss.

pub(super) fn shared_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

/// The bytes of a key after its first `shared`, padded with zeros.
#[inline]
pub(super) fn head(key: &[u8], shared: usize) -> u64 {
    let rest = key.get(shared..).unwrap_or_default();
    if let Some(bytes) = rest.first_chunk() {
        return u64::from_be_bytes(*bytes);
    }
    let last = match key.last_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => rest.iter().fold(0, |last, byte| last << 8 | u64::from(*byte)),
    };
    last << 8 << (56 - 8 * rest.len())
}

/// Finds the sorted heads from `low` to `high`, both inclusive, and the index of the first.
#[inline(never)]
pub(super) fn between(heads: &[u64], low: u64, high: u64) -> (usize, &[u64]) {
    // Queues, streams and indexes by time are used at their ends, which need no search.
    let start = match *heads {
        [.., last] if last < low => heads.len(),
        [first, ..] if first >= low => 0,
        _ => heads.partition_point(|head| *head < low),
    };
    let rest = &heads[start..];
    let count = match *rest {
        [_, second, ..] if second <= high => rest.partition_point(|head| *head <= high),
        [first, ..] => usize::from(first <= high),
        [] => 0,
    };
    (start, &rest[..count])
}
