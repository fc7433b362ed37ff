//! The default consistency of each keyspace.

use std::rc::Rc;

use api::{Consistency, KeyspaceConsistency, keyspaces, parse_keyspace};
use cells::Keyspace;

use super::Record;

pub(super) struct Keyspaces {
    record: Record,
    usual_consistency: Rc<KeyspaceConsistency>,
}

impl Keyspaces {
    pub(super) fn new(record: Record) -> Self {
        let keyspaces = Self { record, usual_consistency: Rc::default() };
        keyspaces.follow_known();
        keyspaces
    }

    pub(super) fn usual_consistency(&self) -> Rc<KeyspaceConsistency> {
        Rc::clone(&self.usual_consistency)
    }

    pub(super) async fn look(&self) -> Result<(), String> {
        if self.record.look().await? {
            self.follow_known();
        }
        Ok(())
    }

    /// Changes a keyspace's default consistency in the whole cluster.
    pub(super) async fn change(
        &self,
        keyspace: Keyspace,
        changes: &[(String, String)],
    ) -> Result<(), String> {
        let name = keyspaces().find(|(one, _)| *one == keyspace).map(|(_, name)| name);
        let name = name.ok_or("ERR no such keyspace")?;
        let fields = changes.iter().map(|(what, value)| (format!("{name}.{what}"), value.clone()));
        self.record.set(fields).await?;
        self.look().await
    }

    /// Applies the record. Invalid fields are skipped, since a later release may have written them.
    fn follow_known(&self) {
        keyspaces()
            .for_each(|(keyspace, _)| self.usual_consistency.set(keyspace, Consistency::default()));
        for (field, value) in self.record.known() {
            let Some((name, what)) = field.split_once('.') else { continue };
            let Some(keyspace) = parse_keyspace(name.as_bytes()) else { continue };
            let mut consistency = self.usual_consistency.of(keyspace);
            match consistency.set(what, &value) {
                Ok(()) => self.usual_consistency.set(keyspace, consistency),
                Err(error) => self.record.log.warn(format_args!("{field} is {value}: {error}")),
            }
        }
    }
}
