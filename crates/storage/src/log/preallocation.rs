//! Preallocation: zeros after the log's end, so that a flush need not update file metadata.
//!
//! When a file grows, a flush must also write its new length, elsewhere on the disk. So if every
//! turn is flushed, a write that extends the file also appends zeros, which later turns overwrite.
//! Zeros are not a valid record and mark the end of the log. They never extend beyond the segment
//! size, and are cut off one that ends early, so a segment with a successor has none.

use std::io;

use crate::disk::Disk;
use crate::options::FlushPolicy;

/// Bytes preallocated at a time.
const PREALLOCATED_BYTES: u32 = 128 << 10;

/// The length of a segment's file, including preallocated zeros.
#[derive(Clone, Copy, Debug)]
pub(super) struct Preallocation {
    file_end: u32,
    /// No preallocation beyond this offset.
    limit: u32,
}

impl Preallocation {
    /// Starts with a file of length `end`, without preallocation.
    pub(super) fn new(policy: FlushPolicy, segment_bytes: u32, end: u32) -> Self {
        Self { file_end: end, limit: if policy == FlushPolicy::Always { segment_bytes } else { 0 } }
    }

    /// Returns whether the file extends past `end`.
    pub(super) fn is_beyond(self, end: u32) -> bool {
        self.file_end > end
    }

    /// Writes `bytes` at `end`, preallocating if needed. The buffer is left unchanged.
    ///
    /// # Errors
    /// Any IO error; `StorageFull` only if the bytes do not fit even without preallocation.
    pub(super) fn write(
        &mut self,
        disk: &mut dyn Disk,
        name: &str,
        end: u32,
        bytes: &mut Vec<u8>,
    ) -> io::Result<()> {
        let len = u32::try_from(bytes.len()).expect("a turn is written in parts");
        let next = end + len;
        let zeros = PREALLOCATED_BYTES.min(self.limit.saturating_sub(next));
        if next > self.file_end && zeros > 0 {
            bytes.resize((len + zeros) as usize, 0);
            let outcome = disk.write_at(name, u64::from(end), bytes);
            bytes.truncate(len as usize);
            if !is_full(&outcome) {
                self.file_end = next + zeros;
                return outcome;
            }
            disk.cut(name, u64::from(end))?;
        }
        self.file_end = self.file_end.max(next);
        disk.write_at(name, u64::from(end), bytes)
    }

    /// Truncates the file to `end`.
    pub(super) fn trim(&mut self, disk: &mut dyn Disk, name: &str, end: u32) -> io::Result<()> {
        disk.cut(name, u64::from(end))?;
        self.file_end = end;
        Ok(())
    }
}

fn is_full(outcome: &io::Result<()>) -> bool {
    outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
}
