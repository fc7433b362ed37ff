//! Frees the space of removed files in steps, on the background thread.
//!
//! A file system frees a file at its last close, all at once. For a table of gigabytes that holds
//! up every read and flush of the device, most of all where freed blocks are discarded.

use std::fs::File;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::mpsc::Sender;

use super::BackgroundTask;

/// How much is freed at a time.
pub(super) const STEP_BYTES: u64 = 16 << 20;

/// An open file that tasks may share. Once it is removed, its last user hands it over to be freed.
#[derive(Debug)]
pub(super) struct SharedFile {
    /// `None` only while it is dropped.
    file: Option<File>,
    removal: OnceLock<Removal>,
}

#[derive(Debug)]
struct Removal {
    directory: PathBuf,
    helper: Sender<BackgroundTask>,
}

impl SharedFile {
    pub(super) const fn new(file: File) -> Self {
        Self { file: Some(file), removal: OnceLock::new() }
    }

    /// Notes that its name has been removed from a directory.
    pub(super) fn note_removed(&self, directory: PathBuf, helper: Sender<BackgroundTask>) {
        self.removal.get_or_init(|| Removal { directory, helper });
    }
}

impl Deref for SharedFile {
    type Target = File;

    fn deref(&self) -> &File {
        self.file.as_ref().expect("it is not being dropped")
    }
}

impl Drop for SharedFile {
    fn drop(&mut self) {
        if let Some((file, removal)) = self.file.take().zip(self.removal.take()) {
            let _ = removal.helper.clone().send(Box::new(move || free(file, removal)));
        }
    }
}

/// After any error the close frees what is left.
fn free(file: File, Removal { directory, helper }: Removal) {
    // An operator's hard link still needs the bytes.
    let Some(metadata) = file.metadata().ok().filter(|it| it.nlink() == 0) else { return };
    // Without the sync, a loss of power could bring back the name with only a part of the file.
    if metadata.len() > STEP_BYTES && File::open(directory).and_then(|it| it.sync_all()).is_ok() {
        shorten(file, metadata.len(), helper);
    }
}

/// Each step queues the next, so that other background tasks run in between.
fn shorten(file: File, len: u64, helper: Sender<BackgroundTask>) {
    let Some(len) = len.checked_sub(STEP_BYTES) else { return };
    if file.set_len(len).is_ok() {
        let _ = helper.clone().send(Box::new(move || shorten(file, len, helper)));
    }
}
