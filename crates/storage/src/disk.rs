//! The disk interface: named, mostly append-only files in one directory.
//!
//! Two implementations: [`RealDisk`] over a directory, and [`SimDisk`] in memory, which tracks
//! written and durable bytes separately and simulates disk failures.
//!
//! Contract: bytes are durable after `sync` of their file, and a file's name (its creation,
//! renaming or removal) after `sync_names`. Until then a crash may keep any part of what was
//! written, in any order. The store never overwrites bytes, except preallocated zeros at the end of
//! a file: files are appended to, replaced by renaming, freed from the front, removed.

mod freeing;
mod real;
mod reserve;
mod simulated;
#[cfg(test)]
mod tests;

use std::io;

pub use real::{BackgroundTask, RealDisk};
pub use reserve::give_back;
pub(crate) use reserve::{WithReserve, reserve_space, reserved_bytes};
pub use simulated::{Crash, SimDisk, SyncFault};

/// Whether a directory could be locked for one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockOutcome {
    /// We hold the lock until the disk is dropped.
    Held,
    /// Another process holds it.
    Taken,
}

/// Syncs one file; it may run later and on any thread.
pub type SyncTask = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// Reads a part of one file; it may run later and on any thread.
pub type ReadTask = Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send>;

/// Files by name within one directory.
pub trait Disk: std::fmt::Debug {
    /// Appends bytes to a file, creating it first when it is not there. After an error any prefix
    /// of the bytes may have been written.
    ///
    /// # Errors
    /// Any IO error; `StorageFull` when no space is left.
    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()>;

    /// Writes to an existing file at an offset up to its length, extending it if needed. After an
    /// error any part of the bytes may have been written.
    ///
    /// # Errors
    /// As `append`; `NotFound` when there is no such file.
    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Allocates space for a file that is not being written, creating it if needed.
    ///
    /// # Errors
    /// As `append`; no space stays allocated to the file.
    fn allocate(&mut self, name: &str, len: u64) -> io::Result<()>;

    /// Fills `into` from an offset and returns the bytes read: fewer only at the end of the file.
    ///
    /// # Errors
    /// `NotFound` when there is no such file, or any other IO error.
    fn read_at(&mut self, name: &str, offset: u64, into: &mut [u8]) -> io::Result<usize>;

    /// Fills `into` from an offset if that needs no wait for the device; returns whether it did.
    fn read_if_cached(&mut self, name: &str, offset: u64, into: &mut [u8]) -> bool;

    /// Says that bytes will be read soon, so that the device may fetch several places at once.
    fn will_read(&mut self, name: &str, offset: u64, len: usize) {
        let _ = (name, offset, len);
    }

    /// Returns a task that reads exactly `len` bytes at an offset, even if the file is removed
    /// meanwhile.
    ///
    /// # Errors
    /// As `read_at`.
    fn read_task(&mut self, name: &str, offset: u64, len: usize) -> io::Result<ReadTask>;

    /// Returns the length of a file.
    ///
    /// # Errors
    /// `NotFound` when there is no such file, or any other IO error.
    fn len(&mut self, name: &str) -> io::Result<u64>;

    /// Truncates a file to a shorter length.
    ///
    /// # Errors
    /// Any IO error.
    fn cut(&mut self, name: &str, len: u64) -> io::Result<()>;

    /// Frees the space of a file's first bytes, which then read as zeros. With a `len` of 0 it only
    /// finds out whether that can be done.
    ///
    /// # Errors
    /// Any IO error, also if the file system has no sparse files.
    fn free_front(&mut self, name: &str, len: u64) -> io::Result<()>;

    /// Makes the bytes of a file durable.
    ///
    /// # Errors
    /// Any IO error. What was written since the last success may be lost even when a later call
    /// succeeds: the caller must not trust the file any more.
    fn sync(&mut self, name: &str) -> io::Result<()>;

    /// Returns a task that syncs the file. It may run on any thread while the file grows. Its
    /// result means the same as that of `sync`.
    ///
    /// # Errors
    /// Any IO error.
    fn sync_task(&mut self, name: &str) -> io::Result<SyncTask>;

    /// Has a file's bytes so far synced in the background, only so that [`Disk::is_behind`] can
    /// tell. An error is left to [`Disk::sync`]; [`Disk::sync_task`] could miss it.
    fn sync_behind(&mut self, name: &str) {
        let _ = name;
    }

    /// Whether files grow faster than the device writes them.
    fn is_behind(&self) -> bool {
        false
    }

    /// Makes the creations, renamings and removals of files durable.
    ///
    /// # Errors
    /// Any IO error.
    fn sync_names(&mut self) -> io::Result<()>;

    /// Renames a file, replacing any file named `to`.
    ///
    /// # Errors
    /// `NotFound` when there is no such file, or any other IO error.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Its space may be freed later.
    ///
    /// # Errors
    /// `NotFound` when there is no such file, or any other IO error.
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Returns the names of all files, in order.
    ///
    /// # Errors
    /// Any IO error.
    fn list(&mut self) -> io::Result<Vec<String>>;

    /// Tries to lock the directory for this process.
    ///
    /// # Errors
    /// Any IO error.
    fn lock(&mut self) -> io::Result<LockOutcome>;

    /// Returns how many bytes can still be written.
    ///
    /// # Errors
    /// Any IO error.
    fn free_bytes(&mut self) -> io::Result<u64>;
}

/// Reads exactly `len` bytes at an offset.
///
/// # Errors
/// As `read_at`; `UnexpectedEof` when the file is shorter.
pub(crate) fn read_exact_at(
    disk: &mut dyn Disk,
    name: &str,
    offset: u64,
    len: usize,
) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    read_exact_into(disk, name, offset, len, &mut bytes)?;
    Ok(bytes)
}

/// Like [`read_exact_at`], into a reused buffer: a large allocation costs more than the read.
///
/// # Errors
/// As [`read_exact_at`].
pub(crate) fn read_exact_into(
    disk: &mut dyn Disk,
    name: &str,
    offset: u64,
    len: usize,
    into: &mut Vec<u8>,
) -> io::Result<()> {
    into.resize(len, 0);
    if disk.read_at(name, offset, into)? < len {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, format!("{name} is too short")));
    }
    Ok(())
}

/// Reads a whole file into a reused buffer.
///
/// # Errors
/// As `read_at`.
pub(crate) fn read_file(disk: &mut dyn Disk, name: &str, into: &mut Vec<u8>) -> io::Result<()> {
    let len = usize::try_from(disk.len(name)?).unwrap_or(usize::MAX);
    read_exact_into(disk, name, 0, len, into)
}

/// Writes a whole file durably under a name, so that after a crash the name has the old content or
/// the new, never a mixture. The name itself is durable when this returns.
///
/// # Errors
/// As the calls of [`Disk`]; the name then has the old content or the new.
pub(crate) fn replace_file(disk: &mut dyn Disk, name: &str, bytes: &[u8]) -> io::Result<()> {
    let draft = format!("{name}.draft");
    match disk.remove(&draft) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    disk.append(&draft, bytes)?;
    disk.sync(&draft)?;
    disk.rename(&draft, name)?;
    // Never `StorageFull`: callers take that to mean that the old file is still in place.
    disk.sync_names().map_err(io::Error::other)
}
