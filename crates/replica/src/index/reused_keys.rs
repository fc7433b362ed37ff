//! Keys that were written again after they had expired, and that hold no expired version any more.
//!
//! Their expiry records stay for as long as an old write may still arrive. Counts and the score
//! index include hidden versions, so without this cache each read would have to scan the key.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cells::types::ExpiredVersions;

const KEYS_MAX: usize = 4_096;

/// For each key's group: a set of expired versions, none of which is still stored.
#[derive(Debug, Default)]
pub(crate) struct ReusedKeys(RefCell<BTreeMap<Vec<u8>, ExpiredVersions>>);

impl ReusedKeys {
    pub(crate) fn holds_none(&self, group: &[u8], expired: &ExpiredVersions) -> bool {
        self.0.borrow().get(group) == Some(expired)
    }

    pub(crate) fn insert(&self, group: &[u8], expired: ExpiredVersions) {
        let mut keys = self.0.borrow_mut();
        if keys.len() >= KEYS_MAX {
            keys.pop_first();
        }
        keys.insert(group.to_vec(), expired);
    }

    /// Forgets a key if a version that is about to be stored has expired already.
    #[inline]
    pub(crate) fn forget_if(
        &mut self,
        group: &[u8],
        is_expired: impl Fn(&ExpiredVersions) -> bool,
    ) {
        let keys = self.0.get_mut();
        if !keys.is_empty() && keys.get(group).is_some_and(is_expired) {
            keys.remove(group);
        }
    }
}
