//! The real disk: one directory of the operating system's file system.
//!
//! Files stay open once used; a store usually has few. Writeback and freeing a file's space are
//! slow, so they can run on a background thread. The lock is a file lock on `lock`, which the
//! kernel releases however the process ends.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use sorted::{CompactSort as _, VecMap};

use super::freeing::SharedFile;
use super::{Disk, LockOutcome, ReadTask, SyncTask};

const LOCK_NAME: &str = "lock";

/// With so many open files, those that are only read are closed. A store has that many only after
/// it has compacted in parts.
const OPEN_COUNT_MAX: usize = 128;

/// A directory of the file system.
#[derive(Debug)]
pub struct RealDisk {
    directory: PathBuf,
    files: VecMap<String, Opened>,
    /// The second handle of the file that [`Disk::sync_task`] was last asked for.
    flushed: Option<(String, Arc<File>)>,
    lock: Option<File>,
    helper: Option<Sender<BackgroundTask>>,
    /// Each unfinished [`Disk::sync_behind`] holds a reference.
    syncing: Arc<()>,
}

/// Bytes written back at a time ahead of a sync, to keep the sync short.
const WRITEBACK_BYTES: u64 = 1 << 20;

/// An open file, and the bytes written since its last writeback or sync.
#[derive(Debug)]
struct Opened {
    file: Arc<SharedFile>,
    dirty_bytes: u64,
    /// It stays open until it is synced, or an error of its writeback could go unseen.
    is_written: bool,
}

/// A slow system call that can run in the background.
pub type BackgroundTask = Box<dyn FnOnce() + Send>;

impl RealDisk {
    /// Opens a directory, creating it and its parents when they are not there.
    ///
    /// # Errors
    /// Any IO error.
    pub fn open(directory: impl AsRef<Path>) -> io::Result<Self> {
        let directory = directory.as_ref().to_path_buf();
        fs::create_dir_all(&directory)?;
        Ok(Self {
            directory,
            files: VecMap::new(),
            flushed: None,
            lock: None,
            helper: None,
            syncing: Arc::default(),
        })
    }

    /// Hands background work to a thread that runs it in order.
    #[must_use]
    pub fn with_background_thread(self, helper: Sender<BackgroundTask>) -> Self {
        Self { helper: Some(helper), ..self }
    }

    fn keep_open(&mut self, name: &str, file: File) {
        if self.files.len() >= OPEN_COUNT_MAX {
            // A file has one handle for all its readers, so that it is not freed under one.
            self.files.retain(|_, opened| opened.is_written || Arc::strong_count(&opened.file) > 1);
        }
        let file = Arc::new(SharedFile::new(file));
        let opened = Opened { file, dirty_bytes: 0, is_written: false };
        self.files.insert(name.to_owned(), opened);
    }

    fn opened(&mut self, name: &str) -> io::Result<&mut Opened> {
        if !self.files.contains_key(name) {
            let file = OpenOptions::new().read(true).write(true).open(self.directory.join(name))?;
            self.keep_open(name, file);
        }
        Ok(self.files.get_mut(name).expect("the file was opened just now"))
    }

    fn created(&mut self, name: &str) -> io::Result<&mut Opened> {
        if !self.files.contains_key(name) {
            let path = self.directory.join(name);
            let mut options = OpenOptions::new();
            let file = options.read(true).write(true).create(true).truncate(false).open(path)?;
            self.keep_open(name, file);
        }
        Ok(self.files.get_mut(name).expect("the file was opened just now"))
    }

    /// Writes to a file, and schedules writeback once enough bytes have accumulated.
    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let opened = self.opened(name)?;
        opened.is_written = true;
        opened.file.write_all_at(bytes, offset)?;
        opened.dirty_bytes += bytes.len() as u64;
        if opened.dirty_bytes < WRITEBACK_BYTES {
            return Ok(());
        }
        let from =
            (offset + bytes.len() as u64).saturating_sub(std::mem::take(&mut opened.dirty_bytes));
        let file = Arc::clone(&opened.file);
        if let Some(helper) = &self.helper {
            let _ = helper.send(Box::new(move || start_writeback(&file, from)));
        }
        Ok(())
    }

    /// Reopens a file: an IO error is reported once per open file, so one handle cannot hide it
    /// from another.
    fn reopen(&self, name: &str) -> io::Result<File> {
        OpenOptions::new().write(true).open(self.directory.join(name))
    }
}

/// Starts writeback of a file from an offset. It is not a sync, which would consume an error that
/// the real sync must see.
#[cfg(target_os = "linux")]
fn start_writeback(file: &File, from: u64) {
    // `DontNeed` makes the kernel start writing the dirty pages.
    let _ = rustix::fs::fadvise(file, from, None, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
fn start_writeback(_: &File, _: u64) {}

#[cfg(target_os = "linux")]
fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    use rustix::fs::FallocateFlags as Flags;
    Ok(rustix::fs::fallocate(file, Flags::PUNCH_HOLE | Flags::KEEP_SIZE, offset, len)?)
}

#[cfg(not(target_os = "linux"))]
fn punch_hole(_: &File, _: u64, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Reads from the page cache alone. A file system that cannot tell never has anything.
#[cfg(target_os = "linux")]
fn read_without_waiting(file: &File, offset: u64, into: &mut [u8]) -> bool {
    let (len, flags) = (into.len(), rustix::io::ReadWriteFlags::NOWAIT);
    rustix::io::preadv2(file, &mut [io::IoSliceMut::new(into)], offset, flags) == Ok(len)
}

#[cfg(not(target_os = "linux"))]
fn read_without_waiting(_: &File, _: u64, _: &mut [u8]) -> bool {
    false
}

impl Disk for RealDisk {
    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let end = self.created(name)?.file.metadata()?.len();
        self.write(name, end, bytes)
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write(name, offset, bytes)
    }

    fn allocate(&mut self, name: &str, len: u64) -> io::Result<()> {
        let file: &File = &self.created(name)?.file;
        let flags = rustix::fs::FallocateFlags::empty();
        if let Err(error) = rustix::fs::fallocate(file, flags, 0, len) {
            file.set_len(0)?;
            return Err(error.into());
        }
        Ok(())
    }

    fn read_at(&mut self, name: &str, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        let file = &self.opened(name)?.file;
        let mut done = 0;
        while done < into.len() {
            match file.read_at(&mut into[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn read_if_cached(&mut self, name: &str, offset: u64, into: &mut [u8]) -> bool {
        self.opened(name).is_ok_and(|opened| read_without_waiting(&opened.file, offset, into))
    }

    #[cfg(target_os = "linux")]
    fn will_read(&mut self, name: &str, offset: u64, len: usize) {
        if let Ok(opened) = self.opened(name) {
            let (len, advice) = (std::num::NonZero::new(len as u64), rustix::fs::Advice::WillNeed);
            let _ = rustix::fs::fadvise(&**opened.file, offset, len, advice);
        }
    }

    fn read_task(&mut self, name: &str, offset: u64, len: usize) -> io::Result<ReadTask> {
        let file = Arc::clone(&self.opened(name)?.file);
        // The allocator keeps a heap for each thread, and reclaims what another thread has freed
        // only when the owner allocates again. A hundred readers would each hold on to megabytes.
        let mut bytes = Vec::with_capacity(len);
        Ok(Box::new(move || {
            bytes.resize(len, 0);
            file.read_exact_at(&mut bytes, offset).map(|()| bytes)
        }))
    }

    fn len(&mut self, name: &str) -> io::Result<u64> {
        Ok(self.opened(name)?.file.metadata()?.len())
    }

    fn cut(&mut self, name: &str, len: u64) -> io::Result<()> {
        self.opened(name)?.file.set_len(len)
    }

    fn free_front(&mut self, name: &str, len: u64) -> io::Result<()> {
        let file = &self.opened(name)?.file;
        // An empty range is invalid everywhere, so the question is about one behind the end.
        if len == 0 {
            punch_hole(file, file.metadata()?.len(), 1)
        } else {
            punch_hole(file, 0, len)
        }
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let opened = self.opened(name)?;
        (opened.dirty_bytes, opened.is_written) = (0, false);
        opened.file.sync_data()
    }

    fn sync_task(&mut self, name: &str) -> io::Result<SyncTask> {
        self.opened(name)?.dirty_bytes = 0;
        let (_, file) = match self.flushed.take().filter(|(last, _)| last == name) {
            Some(kept) => self.flushed.insert(kept),
            None => self.flushed.insert((name.into(), Arc::new(self.reopen(name)?))),
        };
        let file = Arc::clone(file);
        Ok(Box::new(move || file.sync_data()))
    }

    fn sync_behind(&mut self, name: &str) {
        if let (Some(helper), Ok(file)) = (&self.helper, self.reopen(name)) {
            let syncing = Arc::clone(&self.syncing);
            let _ = helper.send(Box::new(move || drop((file.sync_data(), syncing))));
        }
    }

    fn is_behind(&self) -> bool {
        // Its own reference, and one sync that is under way while the next part is written.
        Arc::strong_count(&self.syncing) > 2
    }

    fn sync_names(&mut self) -> io::Result<()> {
        File::open(&self.directory)?.sync_all()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.directory.join(from), self.directory.join(to))?;
        self.flushed.take_if(|(name, _)| name == from || name == to);
        self.files.remove(to);
        if let Some(file) = self.files.remove(from) {
            self.files.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.flushed.take_if(|(last, _)| last == name);
        // While it is open, removing its name frees nothing.
        let file = match self.files.remove(name) {
            Some(opened) => opened.file,
            None => Arc::new(SharedFile::new(self.reopen(name)?)),
        };
        fs::remove_file(self.directory.join(name))?;
        if let Some(helper) = &self.helper {
            file.note_removed(self.directory.clone(), helper.clone());
        }
        Ok(())
    }

    fn list(&mut self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name().into_string().unwrap_or_default();
            let is_ours = !name.is_empty() && name != LOCK_NAME;
            if is_ours && entry.file_type()?.is_file() {
                names.push(name);
            }
        }
        names.compact_sort();
        Ok(names)
    }

    fn lock(&mut self) -> io::Result<LockOutcome> {
        let path = self.directory.join(LOCK_NAME);
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Ok(()) => {
                self.lock = Some(file);
                Ok(LockOutcome::Held)
            }
            Err(TryLockError::WouldBlock) => Ok(LockOutcome::Taken),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn free_bytes(&mut self) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(&self.directory)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}
