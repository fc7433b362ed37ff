//! A cache from `HSCAN`, `SSCAN` and `ZSCAN` cursors to elements.
//!
//! A cursor is the hash of the last element of a page, so any node can find the element by
//! scanning. The node that issued the cursor caches it to avoid that scan.

use std::collections::{HashMap, VecDeque};

const COUNT_MAX: usize = 4096;
/// Longer names are not cached.
const NAME_SIZE_MAX: usize = 1024;

/// Recently issued cursors, evicted oldest first.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    /// Looked up by cursor only, never iterated.
    names: HashMap<u64, Vec<u8>>,
    order: VecDeque<u64>,
}

impl Cursors {
    /// Issues the cursor that continues after an element.
    pub(crate) fn issue(&mut self, key: &[u8], name: &[u8]) -> u64 {
        let cursor = cursor_of(key, name);
        if name.len() <= NAME_SIZE_MAX && self.names.insert(cursor, name.to_vec()).is_none() {
            self.order.push_back(cursor);
        }
        if self.order.len() > COUNT_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.names.remove(&oldest);
        }
        cursor
    }

    /// Returns a cursor's element, if it is cached.
    pub(crate) fn find(&self, key: &[u8], cursor: u64) -> Option<Vec<u8>> {
        self.names.get(&cursor).filter(|name| cursor_of(key, name) == cursor).cloned()
    }
}

/// Hashes an element of a key. The result is stable across nodes and releases, never 0, and fits a
/// signed 64-bit integer.
fn cursor_of(key: &[u8], name: &[u8]) -> u64 {
    cursors_of(key)(name)
}

/// Returns `cursor_of` for one key, which is hashed only once however many names follow.
pub(crate) fn cursors_of(key: &[u8]) -> impl Fn(&[u8]) -> u64 + use<> {
    // FNV-1a, then a finalizer that spreads the last bytes.
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let start = key.len().to_le_bytes().iter().chain(key).fold(0xcbf2_9ce4_8422_2325, add);
    move |name| {
        let hash = name.iter().fold(start, add);
        let mixed = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
        ((mixed ^ mixed >> 33) >> 1).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_cursors_are_remembered() {
        let mut cursors = Cursors::default();
        let given: Vec<u64> = (0..COUNT_MAX + 10)
            .map(|number| cursors.issue(b"k", number.to_string().as_bytes()))
            .collect();
        assert!(given.iter().all(|cursor| *cursor > 0 && *cursor >> 63 == 0));
        assert_eq!(cursors.find(b"k", given[9]), None);
        assert_eq!(cursors.find(b"k", given[10]), Some(b"10".to_vec()));
        assert_eq!(cursors.find(b"other", given[10]), None);
        assert_eq!(cursors.names.len(), COUNT_MAX);
    }

    #[test]
    fn key_and_name_are_distinguished() {
        assert_ne!(cursor_of(b"ab", b"c"), cursor_of(b"a", b"bc"));
    }
}
