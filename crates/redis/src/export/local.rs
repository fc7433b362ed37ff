//! An export of data that is in this process and does not change, such as a restored backup.

use api::{Call, CallOrder, KEYSPACE_COUNT, KeyType, Level, Outcome};
use rdb::{Dialect, FileWriter, Key};

use super::{Export, error_text};
use crate::clock::Now;

/// Which keys a [`LocalExport`] takes, and how.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// `None` for all databases.
    pub database: Option<u32>,
    /// `None` for all keys. Functions are exported only with all keys of all databases.
    pub pattern: Option<Vec<u8>>,
    /// Whose dump it is.
    pub dialect: Dialect,
    /// Fields of hashes lose their expiry.
    pub drops_field_expiry: bool,
    /// Texts and bounded counters are set aside, instead of becoming strings, and functions are
    /// left out.
    pub sets_aside: bool,
}

/// A text or a bounded counter, with its value.
pub type SetAside = (Key, KeyType, Vec<u8>);

/// An export that its owner drives step by step.
#[derive(Debug)]
pub struct LocalExport {
    export: Export,
    shard_count: u16,
}

impl LocalExport {
    /// Begins an export.
    #[must_use]
    pub fn new(selection: Selection, shard_count: u16) -> Self {
        let Selection { database, pattern, dialect, drops_field_expiry, sets_aside } = selection;
        let export = Export {
            has_libraries: sets_aside || database.is_some() || pattern.is_some(),
            databases: database.map_or(0..KEYSPACE_COUNT, |number| number..number + 1),
            pattern,
            set_aside: sets_aside.then(Vec::new),
            ..Export::new(dialect, drops_field_expiry)
        };
        Self { export, shard_count }
    }

    /// Runs the calls of one step, and returns the next bytes of the file; `None` after the last.
    ///
    /// # Errors
    /// A key cannot be read.
    pub fn step(
        &mut self,
        now: Now,
        run: impl FnMut(Call) -> Outcome,
    ) -> Result<Option<Vec<u8>>, String> {
        let Some(mut file) = self.export.file.take() else { return Ok(None) };
        let make = |keyspace, key, operation| {
            let (read, write, order) = (Level::One, Level::One, CallOrder::Near);
            Call { keyspace, key, read, write, session: None, staleness: None, order, operation }
        };
        let Some((calls, asked)) = self.export.ask(&make, self.shard_count) else {
            return Ok(Some(FileWriter::finish(file)));
        };
        let mut outcomes: Vec<_> = calls.into_iter().map(run).collect();
        outcomes.iter_mut().for_each(Outcome::fill);
        let taken = self.export.take(asked, &outcomes, (&mut file, now));
        taken.map_err(|refusal| String::from_utf8_lossy(&error_text(&refusal)).into_owned())?;
        Ok(Some(self.export.file.insert(file).take()))
    }

    /// Returns what was set aside.
    #[must_use]
    pub fn into_set_aside(self) -> Vec<SetAside> {
        self.export.set_aside.unwrap_or_default()
    }
}
