//! Files whose first bytes are freed. Those are gone at once, also for a crash that follows: that
//! is the worst case for a store that still needs them.

use std::io;

use super::{Fate, File, State};

impl File {
    /// The space that it takes.
    pub(super) const fn size(&self) -> u64 {
        self.live.len().saturating_sub(self.freed) as u64
    }
}

impl State {
    pub(super) fn free_front(&mut self, process: u64, name: &str, len: u64) -> io::Result<()> {
        let fate = self.begin_change(process)?;
        let file = self.file(name)?;
        let (file, len) = (&mut self.files[file], usize::try_from(len).unwrap_or(usize::MAX));
        file.freed = file.freed.max(len);
        for bytes in [&mut file.live, &mut file.durable] {
            bytes.iter_mut().take(len).for_each(|byte| *byte = 0);
        }
        if matches!(fate, Fate::DiesHalfway) { Err(Self::dead()) } else { Ok(()) }
    }
}
