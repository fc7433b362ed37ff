//! The client tracking state of a session.

use crate::hub::tracking::Mode;
use crate::session::Session;

/// The tracking state that a session checks for every command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caching {
    pub(crate) mode: Mode,
    pub(crate) skips_own_writes: bool,
    /// The previous command was `CLIENT CACHING`.
    pub(crate) is_excepted: bool,
}

impl Caching {
    /// Whether the current command's reads are tracked.
    pub(crate) const fn tracks_reads(self) -> bool {
        match self.mode {
            Mode::Reads => true,
            Mode::OptIn => self.is_excepted,
            Mode::OptOut => !self.is_excepted,
            Mode::Broadcast => false,
        }
    }
}

impl Session {
    /// Returns whether client tracking is enabled.
    #[must_use]
    pub const fn is_caching(&self) -> bool {
        self.caching.is_some()
    }

    pub(crate) fn stop_caching(&mut self) {
        self.caching = None;
        self.hub.tracking.borrow_mut().remove(self.id);
    }

    pub(crate) const fn repeat_exception(&mut self, earlier: Option<Caching>) {
        if let (Some(caching), Some(earlier)) = (&mut self.caching, earlier) {
            caching.is_excepted |= earlier.is_excepted;
        }
    }

    /// Clears the effect of `CLIENT CACHING` after the next command or transaction.
    pub(crate) fn end_exception(&mut self) {
        if let Some(caching) = &mut self.caching {
            let is_client =
                self.facts.command.get().is_some_and(|one| one.container == Some("client"));
            caching.is_excepted &= is_client || self.transaction.is_open();
        }
    }
}
