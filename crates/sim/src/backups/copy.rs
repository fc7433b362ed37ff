//! A reader of the feed that keeps a copy of the data, and holds each change to what it has.

use std::collections::BTreeMap;

use archive::{Archive, Change, ChangeReader, Error, Happening, Position};
use causality::Millis;
use cells::Keyspace;

use super::empty_store;

/// A key's type, its expiry, and its elements with their values and expiries.
type Value = (String, Option<Millis>, BTreeMap<Option<Vec<u8>>, (Vec<Vec<u8>>, Option<Millis>)>);

#[derive(Debug, Default)]
pub(super) struct Copy {
    pub(super) keys: BTreeMap<(Keyspace, Vec<u8>), Value>,
    pub(super) position: Option<Position>,
}

impl Copy {
    /// Reads what is new, with a reader that knows nothing but the position. If it is too late, it
    /// begins again with all data.
    pub(super) fn follow(&mut self, archive: &Archive) -> Result<(), String> {
        let Some(position) = self.position else { return self.begin(archive) };
        let mut reader = ChangeReader::new(archive.clone(), position).map_err(text)?;
        while let Some(changes) = reader.read().map_err(text)? {
            for (_, change) in changes {
                self.fold(&change).map_err(|why| format!("{why}, at {change:?}"))?;
            }
        }
        self.position = Some(reader.position());
        match reader.check() {
            Err(Error::Gone(_)) => self.begin(archive),
            checked => checked.map_err(text),
        }
    }

    fn begin(&mut self, archive: &Archive) -> Result<(), String> {
        let mut all = Vec::new();
        let mut add = |change| {
            all.push(change);
            Ok(())
        };
        *self = Self::default();
        match archive::read_all_data(archive, None, empty_store().map_err(text)?, &mut add) {
            Ok(position) => self.position = Some(position),
            // There is no feed, or retention has overtaken it.
            Err(Error::NoFeed | Error::NoBase(_)) => return Ok(()),
            Err(error) => return Err(text(error)),
        }
        all.iter().try_for_each(|change| self.fold(change))
    }

    fn fold(&mut self, change: &Change) -> Result<(), String> {
        let name = (change.keyspace, change.key.clone());
        let value = self.keys.remove(&name);
        if value.as_ref().is_some_and(|(kind, ..)| *kind != change.kind) {
            return Err("the key has another type".into());
        }
        if value.is_none() && change.happening != Happening::Set {
            return Err("there is no such key".into());
        }
        let (_, _, mut elements) = value.unwrap_or_default();
        let old = match change.happening {
            Happening::Set if change.element.is_none() && change.new.is_empty() => None,
            Happening::Set => {
                elements.insert(change.element.clone(), (change.new.clone(), change.element_expiry))
            }
            Happening::Removed => Some(elements.remove(&change.element).ok_or("no such element")?),
            Happening::Expiry => None,
            Happening::SetTooLarge => return Err("no value of a run is too large".into()),
            Happening::Deleted | Happening::Expired => elements.remove(&None),
        };
        if !matches!(change.happening, Happening::Deleted | Happening::Expired) {
            self.keys.insert(name, (change.kind.clone(), change.expiry, elements));
        }
        let old = old.unwrap_or_default().0;
        if old == change.old { Ok(()) } else { Err(format!("the old value was {old:?}")) }
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn text(error: Error) -> String {
    error.to_string()
}
