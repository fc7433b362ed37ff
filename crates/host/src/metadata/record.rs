//! One map of the system keyspace, and its copy in the data directory.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use api::{Batch, Call, CallError, CallOrder, Check, Level, Operation, Outcome, Part, UserTag};
use causality::Instant;
use cells::Keyspace;
use serde::{Deserialize, Serialize};
use sorted::VecMap;
use tracing::warn;

use super::local_copy::{LocalCopy, Pairs, World};
use crate::platform::Platform;
use crate::signal::Signal;
use crate::turns::caller::Caller;

/// For so long an announced value outranks an older one that a reload finds: its write may still be
/// on its way here. After that the write counts as lost.
const ANNOUNCED_MS: u64 = 60_000;

/// A field's value, and the version of its write. Of two versions the greater one wins, as it does
/// in the store.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Versioned {
    name: String,
    version: String,
    value: String,
}

/// The latest write of a field that this process knows.
#[derive(Debug)]
struct Known {
    field: Versioned,
    announced_at: Option<Instant>,
}

/// Names what the primary has of a map; it differs after every change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Revision(i64);

/// Who has stored a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    ByMajority,
    /// It reaches the other owners when they are back. Until then no reload succeeds here.
    ByMinority,
}

/// The local copy of one map in the system keyspace.
pub(super) struct Record {
    name: &'static str,
    caller: Rc<Caller>,
    pub(super) platform: Rc<dyn Platform>,
    pub(super) copy: LocalCopy,
    known: RefCell<VecMap<String, Known>>,
    /// Counts reloads as they begin, and amendments.
    last_number: Cell<u64>,
    /// The last amendment, and the reload that began last among those that have ended.
    amended_at: Cell<u64>,
    loaded_at: Cell<u64>,
    changed: Rc<Signal>,
}

impl Record {
    /// Loads the copy in the data directory.
    pub(super) fn new(
        name: &'static str,
        world: World<'_>,
        caller: Rc<Caller>,
        changed: Rc<Signal>,
    ) -> Self {
        Self {
            name,
            caller,
            platform: Rc::clone(world.0),
            copy: LocalCopy::open(name, world.1),
            known: RefCell::default(),
            last_number: Cell::new(0),
            amended_at: Cell::new(0),
            loaded_at: Cell::new(0),
            changed,
        }
    }

    /// Reloads the map from the cluster, and returns whether it has changed. A read that began
    /// before the copy's last update is dropped: it could bring back a user who was removed.
    pub(super) async fn reload(&self) -> Result<bool, String> {
        let (number, fields) = loop {
            let number = self.next_number();
            let fields = self.read_versions(Level::LocalQuorum).await;
            let fields = fields.map_err(|error| self.refusal(&error))?;
            if self.amended_at.get() < number {
                break (number, fields);
            }
        };
        if number < self.loaded_at.get() {
            return Ok(false);
        }
        self.loaded_at.set(number);
        let now = self.platform.now();
        let mut known = self.known.borrow_mut();
        known.retain(|_, it| it.announced_at.is_some_and(|at| now.since(at) < ANNOUNCED_MS));
        for field in fields {
            if known.get(&field.name).is_none_or(|it| it.field.version <= field.version) {
                known.insert(field.name.clone(), Known { field, announced_at: None });
            }
        }
        Ok(self.copy.keep(known.values().map(|it| it.field.pair()).collect()))
    }

    /// Takes the announced fields that are newer than those known here, ahead of the next reload.
    /// Returns whether the copy has changed. Without a copy it does nothing: the fields would pass
    /// for the whole record.
    fn hear(&self, fields: &[Versioned]) -> bool {
        let Some(pairs) = self.copy.get() else { return false };
        let mut pairs = VecMap::from_iter(pairs);
        let announced_at = Some(self.platform.now());
        let mut known = self.known.borrow_mut();
        for field in fields {
            if known.get(&field.name).is_none_or(|it| it.field.version < field.version) {
                known.insert(field.name.clone(), Known { field: field.clone(), announced_at });
                pairs.extend([field.pair()]);
            } else {
                marks::hit!(older_announcement_ignored);
            }
        }
        self.copy.keep(pairs.into_iter().collect())
    }

    /// Returns what is known of the fields that a change has set, for the peers.
    pub(super) fn announcement_of(&self, changed: &[(String, String)]) -> Vec<Versioned> {
        let known = self.known.borrow();
        changed.iter().filter_map(|(name, _)| Some(known.get(name)?.field.clone())).collect()
    }

    /// Reads the map with the versions of its fields.
    pub(super) async fn read_versions(&self, level: Level) -> Result<Vec<Versioned>, CallError> {
        let pairs = self.read_as(level, CallOrder::Near, Operation::MapVersions).await?;
        let split = |(name, text): (String, String)| {
            let (version, value) = text.split_once(' ')?;
            Some(Versioned { name, version: version.into(), value: value.into() })
        };
        pairs.into_iter().map(split).collect::<Option<_>>().ok_or(CallError::WrongType)
    }

    /// Reads the map at one replica, which may be behind.
    pub(super) async fn read_nearest(&self) -> Result<Pairs, CallError> {
        self.read(Level::One, CallOrder::Near).await
    }

    /// Reads the map at the primary, for [`Self::write_if_unchanged`].
    pub(super) async fn read_for_change(&self) -> Result<(Revision, Pairs), CallError> {
        // A change between the two reads only makes the write fail.
        let version = self.call(Level::LocalQuorum, CallOrder::Primary, Operation::Version).await?;
        let Outcome::Integer(version) = version else { return Err(CallError::WrongType) };
        Ok((Revision(version), self.read(Level::LocalQuorum, CallOrder::Primary).await?))
    }

    /// Runs operations together at the primary, and returns whether the map was still unchanged.
    pub(super) async fn write_if_unchanged(
        &self,
        read: Revision,
        operations: Vec<Operation>,
    ) -> Result<bool, CallError> {
        let batch = self.batch(Some(read), operations);
        let outcome = self.call(Level::LocalQuorum, CallOrder::Primary, batch).await?;
        let is_written = outcome != Outcome::Nothing;
        if is_written {
            self.changed.notify();
        } else {
            marks::hit!(record_changed_since_read);
        }
        Ok(is_written)
    }

    pub(super) fn batch(&self, read: Option<Revision>, operations: Vec<Operation>) -> Operation {
        let (keyspace, key) = (Keyspace::OWN, || self.name.into());
        let checks = read.map(|Revision(version)| Check { keyspace, key: key(), version });
        let parts =
            operations.into_iter().map(|operation| Part { keyspace, key: key(), operation });
        Operation::Batch(Batch { checks: Vec::from_iter(checks), ..Batch::of(parts.collect()) })
    }

    /// Replaces the local copy until the next reload, and returns whether it has changed.
    pub(super) fn amend(&self, pairs: Pairs) -> bool {
        self.amended_at.set(self.next_number());
        self.copy.keep(pairs)
    }

    fn next_number(&self) -> u64 {
        self.last_number.update(|last| last + 1);
        self.last_number.get()
    }

    /// Sets fields, and notifies the peers.
    pub(super) async fn set(
        &self,
        fields: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), String> {
        self.write(setting(fields)).await
    }

    /// Makes a change, and notifies the peers.
    pub(super) async fn write(&self, operation: Operation) -> Result<(), String> {
        let outcome = self.call(Level::LocalQuorum, CallOrder::Near, operation).await;
        outcome.map_err(|error| self.refusal(&error))?;
        self.changed.notify();
        Ok(())
    }

    /// Makes a change that an operator needs most while nodes are down: without a majority, one
    /// owner is enough. Notifies the peers.
    pub(super) async fn write_urgently(&self, operation: Operation) -> Result<Stored, CallError> {
        let stored = match self.call(Level::LocalQuorum, CallOrder::Near, operation.clone()).await {
            Err(CallError::NotEnoughReplicas { .. }) => {
                self.call(Level::One, CallOrder::Near, operation).await?;
                let name = self.name;
                warn!(
                    event = "stored_by_minority",
                    record = name,
                    "a change of {name} is stored without a majority"
                );
                Stored::ByMinority
            }
            outcome => outcome.map(|_| Stored::ByMajority)?,
        };
        self.changed.notify();
        Ok(stored)
    }

    /// The text of the error reply for a failed call.
    pub(super) fn refusal(&self, error: &CallError) -> String {
        format!("NOREPLICAS {} cannot be reached: {error}", self.name)
    }

    async fn read(&self, level: Level, order: CallOrder) -> Result<Pairs, CallError> {
        self.read_as(level, order, Operation::MapAll).await
    }

    async fn read_as(
        &self,
        level: Level,
        order: CallOrder,
        operation: Operation,
    ) -> Result<Pairs, CallError> {
        let outcome = self.call(level, order, operation).await?;
        let Outcome::Pairs(pairs) = outcome else { return Err(CallError::WrongType) };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(pairs.iter().map(|(name, value)| (text(name), text(value))).collect())
    }

    async fn call(
        &self,
        level: Level,
        order: CallOrder,
        operation: Operation,
    ) -> Result<Outcome, CallError> {
        let call = Call {
            keyspace: Keyspace::OWN,
            key: self.name.into(),
            read: level,
            write: level,
            session: None,
            staleness: None,
            order,
            operation,
        };
        match self.caller.call(UserTag::default(), call).await.outcome {
            Outcome::Failed(error) => Err(error),
            Outcome::Batch(ref parts) if let Some(Outcome::Failed(error)) = parts.first() => {
                Err(error.clone())
            }
            outcome => Ok(outcome),
        }
    }
}

impl Versioned {
    fn pair(&self) -> (String, String) {
        (self.name.clone(), self.value.clone())
    }
}

/// Settings that follow a record as a whole. Users do not: their versions merge.
pub(super) trait Settings {
    fn record(&self) -> &Record;

    /// Puts the record's copy into effect.
    fn apply_record(&self);

    fn has_copy(&self) -> bool {
        self.record().copy.exists()
    }

    fn copy(&self) -> Option<Pairs> {
        self.record().copy.get()
    }

    /// Takes the fields that a peer has announced, unless later writes of them are known.
    fn hear(&self, fields: &[Versioned]) {
        if self.record().hear(fields) {
            self.apply_record();
        }
    }

    /// Takes pairs of unknown age, if there is no copy.
    fn take(&self, pairs: Pairs) {
        if !self.has_copy() && self.record().copy.keep(pairs) {
            self.apply_record();
        }
    }

    /// Takes what the nearest replica has, if there is no copy.
    async fn take_nearest(&self) {
        if !self.has_copy()
            && let Ok(pairs) = self.record().read_nearest().await
        {
            self.take(pairs);
        }
    }
}

/// The operation that sets fields.
pub(super) fn setting(fields: impl IntoIterator<Item = (String, String)>) -> Operation {
    let fields = fields.into_iter().map(|(name, value)| (name.into_bytes(), value.into_bytes()));
    Operation::MapSet { fields: fields.collect() }
}

/// The operation that removes fields.
pub(super) fn removing(fields: impl IntoIterator<Item = String>) -> Operation {
    Operation::MapRemove { fields: fields.into_iter().map(String::into_bytes).collect() }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::pin::pin;

    use causality::Incarnation;
    use futures_lite::future::poll_once;
    use node::{Event, Reply, SavedTime};

    use super::*;
    use crate::Inbox;
    use crate::platform::Directory;
    use crate::simulated::SimPlatform;

    struct NoFiles;

    impl Directory for NoFiles {
        fn read(&self, _: &str) -> Option<String> {
            None
        }
        fn write(&self, _: &str, _: &str) -> io::Result<()> {
            Ok(())
        }
        fn save_incarnation(&self, _: Incarnation) -> io::Result<()> {
            Ok(())
        }
        fn save_checked(&self, _: Incarnation) -> io::Result<()> {
            Ok(())
        }
        fn save_time(&self, _: SavedTime) -> io::Result<()> {
            Ok(())
        }
    }

    /// A record, and a function that answers its next read with one field.
    fn record_on(simulated: &Rc<SimPlatform>) -> (Record, impl Fn(&str, &str)) {
        let platform: Rc<dyn Platform> = Rc::<SimPlatform>::clone(simulated);
        let directory: Rc<dyn Directory> = Rc::new(NoFiles);
        let inbox = Rc::new(Inbox::new(Rc::clone(&platform)));
        let caller = Rc::new(Caller::new(Rc::clone(&inbox)));
        let record =
            Record::new("users", (&platform, &directory), Rc::clone(&caller), Rc::default());
        let answer = move |name: &str, versioned: &str| {
            let mut events = Vec::new();
            inbox.take(1, &mut events);
            let Some((_, Event::Called { request, .. })) = events.pop() else { panic!("no read") };
            let outcome = Outcome::Pairs(vec![(name.into(), versioned.into())]);
            caller.take(Reply { request, outcome, is_sloppy: false });
        };
        (record, answer)
    }

    #[test]
    fn an_older_value_replaces_no_newer_one_whether_it_is_announced_or_reloaded() {
        marks::check!(older_announcement_ignored);
        let simulated = SimPlatform::new(1, 0);
        let (record, answer) = record_on(&simulated);
        let reload = |versioned| {
            let mut reload = pin!(record.reload());
            assert_eq!(simulated.block_on(poll_once(&mut reload)), None);
            answer("hz", versioned);
            simulated.block_on(reload).unwrap()
        };
        let hear = |version: &str, value: &str| {
            record.hear(&[Versioned {
                name: "hz".into(),
                version: version.into(),
                value: value.into(),
            }])
        };
        assert!(reload("2 20"));
        assert!(!hear("1", "10"));
        assert!(hear("4", "40"));
        assert!(!hear("3", "30"));
        assert!(!reload("3 30"), "the announced write is still on its way");
        assert_eq!(record.copy.pairs(), [("hz".into(), "40".into())]);
        assert!(reload("5 50"));
    }

    #[test]
    fn a_reload_that_was_under_way_does_not_bring_back_what_was_removed() {
        let simulated = SimPlatform::new(1, 0);
        let (record, answer) = record_on(&simulated);
        let answer = |user| answer(user, "1 on");
        let mut reload = pin!(record.reload());
        assert_eq!(simulated.block_on(poll_once(&mut reload)), None);
        answer("removed");
        record.amend(Vec::new());
        assert_eq!(simulated.block_on(poll_once(&mut reload)), None);
        assert_eq!(record.copy.pairs(), []);
        answer("other");
        assert_eq!(simulated.block_on(reload), Ok(true));
        assert_eq!(record.copy.pairs(), [("other".into(), "on".into())]);
    }
}
