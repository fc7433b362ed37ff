//! Estimates the work of creating a string among many similar ones.
//!
//! Lua 5.1 keeps one copy of each string, and looks for it by a hash of the length and of at most
//! 32 evenly spaced bytes. Long strings that agree in those are compared one by one: 20,000 JSON
//! documents that differ only in an id take 200 million comparisons.

use std::cell::RefCell;

use mlua::{Lua, LuaString};

/// Lua hashes every byte of a shorter string.
const SAMPLES_COUNT: usize = 32;

/// How many bytes are compared for one unit of work, on average over a string.
const COMPARED_SIZE: usize = 512;

/// The most frequent samples of the running job. A slot goes to another sample only when that has
/// outnumbered its holder, so rare strings do not displace frequent ones.
pub(crate) struct Collisions(RefCell<[Similar; 64]>);

#[derive(Clone, Copy, Default)]
struct Similar {
    sample: usize,
    count: usize,
    /// The address of the latest: the same string again lengthens no search.
    latest: usize,
}

impl Collisions {
    pub(crate) fn new() -> Self {
        Self(RefCell::new([Similar::default(); _]))
    }

    pub(crate) fn clear(&self) {
        self.0.borrow_mut().fill(Similar::default());
    }

    /// Notes a string that was created from `bytes`; returns the work of the search for it.
    pub(crate) fn add(&self, lua: &Lua, bytes: &[u8], string: &LuaString) -> usize {
        if bytes.len() < SAMPLES_COUNT {
            return 0;
        }
        let spacing = bytes.len() / SAMPLES_COUNT + 1;
        let sampled = bytes.rchunks_exact(spacing).map(|part| usize::from(part[spacing - 1]));
        let sample = sampled.fold(bytes.len(), |all, byte| all.wrapping_mul(31).wrapping_add(byte));
        let mut slots = self.0.borrow_mut();
        let index = sample % slots.len();
        let slot = &mut slots[index];
        if slot.sample != sample && slot.count > 0 {
            slot.count -= 1;
            return 0;
        }
        // No more of them can be left than fit into the heap.
        let (count, latest) =
            (slot.count.min(lua.used_memory() / bytes.len()), string.to_pointer());
        let is_new = latest.addr() != slot.latest;
        *slot = Similar { sample, count: count + usize::from(is_new), latest: latest.addr() };
        count * (2 + bytes.len() / COMPARED_SIZE)
    }
}
