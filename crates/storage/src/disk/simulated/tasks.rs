//! Flushes and reads that run concurrently with the process that requested them.

use std::io;
use std::sync::Arc;

use super::{Change, Fate, File, SimDisk, State, SyncFault, write_at};
use crate::disk::{ReadTask, SyncTask};

/// Returns a task that syncs the file that now has this name.
pub(super) fn sync(disk: &SimDisk, name: &str) -> io::Result<SyncTask> {
    let state = disk.state();
    state.alive(disk.process)?;
    let file = state.file(name)?;
    drop(state);
    let (state, process) = (Arc::clone(&disk.state), disk.process);
    Ok(Box::new(move || {
        let mut state = state.lock().expect("no holder of the lock panics");
        state.sync_file(process, file)
    }))
}

/// Returns a task that reads from the file that now has this name.
pub(super) fn read(disk: &SimDisk, name: &str, offset: u64, len: usize) -> io::Result<ReadTask> {
    let file = disk.state().file(name)?;
    let (state, process, name) = (Arc::clone(&disk.state), disk.process, name.to_owned());
    Ok(Box::new(move || {
        let (mut state, mut bytes) = (state.lock().expect("no holder panics"), vec![0; len]);
        match state.read(process, (&name, file), offset, &mut bytes)? {
            count if count == len => Ok(bytes),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }))
}

impl State {
    pub(super) fn read(
        &mut self,
        process: u64,
        (name, file): (&str, usize),
        offset: u64,
        into: &mut [u8],
    ) -> io::Result<usize> {
        self.alive(process)?;
        self.read_count += 1;
        if self.failing_reads.as_deref() == Some(name) {
            return Err(io::Error::other("the medium cannot be read"));
        }
        let live = &self.files[file].live;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(live.len());
        let count = into.len().min(live.len() - start);
        into[..count].copy_from_slice(&live[start..start + count]);
        Ok(count)
    }

    fn sync_file(&mut self, process: u64, file: usize) -> io::Result<()> {
        if matches!(self.begin_change(process)?, Fate::DiesHalfway) {
            return Err(Self::dead());
        }
        match self.sync_fault {
            SyncFault::Failing => Err(io::Error::other("the flush failed")),
            SyncFault::Lying => Ok(()),
            SyncFault::Honest => {
                self.files[file].settle();
                Ok(())
            }
        }
    }
}

impl File {
    /// Makes everything written so far durable, even when the file was unlinked meanwhile.
    fn settle(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                // The bytes may have been flipped, freed or cut off since.
                Change::Write { offset, bytes } => {
                    let end = self.live.len().min(offset + bytes.len());
                    let start = offset.min(end);
                    write_at(&mut self.durable, start, &self.live[start..end]);
                }
                Change::Cut { len } => self.durable.truncate(len),
            }
        }
        self.durable.resize(self.live.len(), 0);
    }
}
