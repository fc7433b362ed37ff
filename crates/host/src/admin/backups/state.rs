//! What a node knows of archivers.
//!
//! ```text
//! DIR/backup   the newest date that could be restored; it has one while an archiver is expected
//! ```

use std::cell::{Cell, RefCell};

use causality::{Instant, Millis};

use crate::platform::Directory;

pub(super) const FILE: &str = "backup";

#[derive(Debug, Default)]
pub(crate) struct Backups {
    /// The newest date that can be restored, or that at which an archiver came and had none.
    pub(super) restorable: Cell<Option<Millis>>,
    /// The last report had no date that can be restored.
    pub(super) is_archive_empty: Cell<bool>,
    pub(super) saved: Cell<Option<Millis>>,
    pub(super) asked_at: Cell<Option<Instant>>,
    /// What the archive has lost, and when the archiver last said so.
    pub(super) losses: RefCell<Option<(Instant, String)>>,
    pub(super) changes_url: RefCell<Option<(Instant, String)>>,
    pub(super) feed_lag_ms: Cell<u64>,
}

impl Backups {
    pub(crate) fn open(directory: &dyn Directory) -> Self {
        let saved = directory.read(FILE).and_then(|text| text.trim().parse().ok()).map(Millis);
        Self { restorable: Cell::new(saved), saved: Cell::new(saved), ..Self::default() }
    }
}
