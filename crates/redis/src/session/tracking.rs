//! The client tracking state of a session.

use std::rc::Rc;

use crate::hub::tracking::{ENTRY_SIZE, Mode, Options, Tracker};
use crate::memory::OverBudget;
use crate::session::Session;

/// The tracking state that a session checks for every command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caching {
    pub(crate) mode: Mode,
    pub(crate) skips_own_writes: bool,
    /// The previous command was `CLIENT CACHING`.
    pub(crate) is_overridden: bool,
}

impl Caching {
    /// Whether the current command's reads are tracked.
    pub(crate) const fn tracks_reads(self) -> bool {
        match self.mode {
            Mode::Reads => true,
            Mode::OptIn => self.is_overridden,
            Mode::OptOut => !self.is_overridden,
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

    pub(crate) fn start_caching(&mut self, options: Options) -> Result<(), OverBudget> {
        let mut charge = self.account().charge();
        charge.grow(options.prefixes.iter().map(|prefix| ENTRY_SIZE + prefix.len()).sum())?;
        let Options { mode, skips_own_writes, .. } = options;
        self.caching = Some(Caching { mode, skips_own_writes, is_overridden: false });
        let (info, guard) = (Rc::clone(&self.info), Rc::clone(&self.guard));
        self.hub.start_tracking(Tracker { options, info, guard, _charge: charge });
        Ok(())
    }

    pub(crate) fn stop_caching(&mut self) {
        self.caching = None;
        self.hub.stop_tracking(self.id);
    }

    pub(crate) const fn repeat_caching_override(&mut self, earlier: Option<Caching>) {
        if let (Some(caching), Some(earlier)) = (&mut self.caching, earlier) {
            caching.is_overridden |= earlier.is_overridden;
        }
    }

    /// Clears the effect of `CLIENT CACHING` after the next command or transaction.
    pub(crate) fn end_caching_override(&mut self) {
        if let Some(caching) = &mut self.caching {
            let is_client =
                self.info.command.get().is_some_and(|one| one.container == Some("client"));
            caching.is_overridden &= is_client || self.transaction.is_open();
        }
    }
}
