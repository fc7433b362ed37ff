//! Space that is reserved for when the disk is full.
//!
//! A preallocated file holds it. When a write finds no space, the file is truncated and the write
//! retried. So the log, the identity and the manifest can still be written, reads and deletes keep
//! working, and a store opens on a full disk. Tables never use the reserve: they are written in the
//! background and can wait.

use std::io;

use super::{Disk, LockOutcome, ReadTask, SyncTask};
use crate::table;

const NAME: &str = "spare";

/// A disk with reserved space.
#[derive(Debug)]
pub(crate) struct WithReserve<D> {
    disk: D,
}

impl<D: Disk> WithReserve<D> {
    pub(crate) const fn new(disk: D) -> Self {
        Self { disk }
    }

    /// Runs `act`; if the disk is full, releases the reserve and retries.
    fn retry_if_full<T>(
        &mut self,
        name: &str,
        mut act: impl FnMut(&mut D) -> io::Result<T>,
    ) -> io::Result<T> {
        match act(&mut self.disk) {
            Err(error)
                if error.kind() == io::ErrorKind::StorageFull
                    && !table::is_file_name(name)
                    && give_back(&mut self.disk) =>
            {
                act(&mut self.disk)
            }
            outcome => outcome,
        }
    }
}

pub(crate) fn reserved_bytes(disk: &mut dyn Disk) -> u64 {
    disk.len(NAME).unwrap_or(0)
}

/// Reserves `bytes`, unless that much is already reserved.
pub(crate) fn reserve_space(disk: &mut dyn Disk, bytes: u64) -> io::Result<()> {
    if reserved_bytes(disk) >= bytes {
        return Ok(());
    }
    disk.allocate(NAME, bytes)
}

/// Releases the space reserved for a full disk; returns whether there was any.
pub fn give_back(disk: &mut dyn Disk) -> bool {
    reserved_bytes(disk) > 0 && disk.cut(NAME, 0).is_ok()
}

impl<D: Disk> Disk for WithReserve<D> {
    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let end = self.disk.len(name).unwrap_or(0);
        self.retry_if_full(name, |disk| {
            // The failed attempt may have written a prefix.
            if disk.len(name).is_ok_and(|len| len > end) {
                disk.cut(name, end)?;
            }
            disk.append(name, bytes)
        })
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.retry_if_full(name, |disk| disk.write_at(name, offset, bytes))
    }

    fn allocate(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.allocate(name, len)
    }

    fn read_at(&mut self, name: &str, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        self.disk.read_at(name, offset, into)
    }

    fn read_if_cached(&mut self, name: &str, offset: u64, into: &mut [u8]) -> bool {
        self.disk.read_if_cached(name, offset, into)
    }

    fn sync_behind(&mut self, name: &str) {
        self.disk.sync_behind(name);
    }

    fn is_behind(&self) -> bool {
        self.disk.is_behind()
    }

    fn will_read(&mut self, name: &str, offset: u64, len: usize) {
        self.disk.will_read(name, offset, len);
    }

    fn read_task(&mut self, name: &str, offset: u64, len: usize) -> io::Result<ReadTask> {
        self.disk.read_task(name, offset, len)
    }

    fn len(&mut self, name: &str) -> io::Result<u64> {
        self.disk.len(name)
    }

    fn cut(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.cut(name, len)
    }

    fn free_front(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.disk.free_front(name, len)
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        self.disk.sync(name)
    }

    fn sync_task(&mut self, name: &str) -> io::Result<SyncTask> {
        self.disk.sync_task(name)
    }

    fn sync_names(&mut self) -> io::Result<()> {
        self.disk.sync_names()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.retry_if_full(to, |disk| disk.rename(from, to))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn list(&mut self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn lock(&mut self) -> io::Result<LockOutcome> {
        self.disk.lock()
    }

    fn free_bytes(&mut self) -> io::Result<u64> {
        self.disk.free_bytes()
    }
}
