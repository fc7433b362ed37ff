//! The default consistency of each keyspace.

use std::rc::Rc;

use api::{Consistency, KeyspaceConsistency, Level, keyspaces, parse_keyspace};
use cells::Keyspace;
use tracing::warn;

use super::local_copy::Pairs;
use super::record::{Record, Settings, Stored, Versioned, setting};

pub(crate) struct Keyspaces {
    record: Record,
    default_consistency: Rc<KeyspaceConsistency>,
}

impl Keyspaces {
    pub(super) fn new(record: Record) -> Self {
        let keyspaces = Self { record, default_consistency: Rc::default() };
        keyspaces.apply_record();
        keyspaces
    }

    pub(super) fn default_consistency(&self) -> Rc<KeyspaceConsistency> {
        Rc::clone(&self.default_consistency)
    }

    pub(super) async fn reload(&self) -> Result<(), String> {
        if self.record.reload().await? {
            self.apply_record();
        }
        Ok(())
    }

    /// Changes a keyspace's default consistency in the whole cluster. Returns the fields that peers
    /// must be told: they reload only later, and not at all without a majority.
    pub(crate) async fn change(
        &self,
        keyspace: Keyspace,
        changes: &[(String, String)],
    ) -> Result<Vec<Versioned>, String> {
        let name = keyspaces().find(|(one, _)| *one == keyspace).map(|(_, name)| name);
        let name = name.ok_or("ERR no such keyspace")?;
        let fields = changes.iter().map(|(what, value)| (format!("{name}.{what}"), value.clone()));
        let fields: Pairs = fields.collect();
        let written = self.record.write_urgently(setting(fields.clone())).await;
        let stored = written.map_err(|error| self.record.refusal(&error))?;
        if stored == Stored::ByMajority {
            self.reload().await?;
        } else {
            let nearest = self.record.read_versions(Level::One).await;
            self.hear(&nearest.map_err(|error| self.record.refusal(&error))?);
        }
        Ok(self.record.announcement_of(&fields))
    }
}

impl Settings for Keyspaces {
    fn record(&self) -> &Record {
        &self.record
    }

    /// Invalid fields are skipped, since a later release may have written them.
    fn apply_record(&self) {
        keyspaces().for_each(|(keyspace, _)| {
            self.default_consistency.set(keyspace, Consistency::default());
        });
        for (field, value) in self.record.copy.pairs() {
            let Some((name, what)) = field.split_once('.') else { continue };
            let Some(keyspace) = parse_keyspace(name.as_bytes()) else { continue };
            let mut consistency = self.default_consistency.of(keyspace);
            match consistency.set(what, &value) {
                Ok(()) => self.default_consistency.set(keyspace, consistency),
                Err(error) => {
                    warn!(
                        event = "keyspace_setting_invalid",
                        %field,
                        "{field} is {value}: {error}"
                    );
                }
            }
        }
    }
}
