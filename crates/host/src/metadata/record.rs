//! One map of the system keyspace, and its copy in the data directory.

use std::cell::RefCell;
use std::rc::Rc;

use api::{Call, CallOrder, Level, Operation, Outcome, UserTag};
use cells::Keyspace;

use crate::platform::{Directory, Platform};
use crate::signal::Signal;
use crate::turns::caller::Caller;

pub(super) type World<'a> = (&'a Rc<dyn Platform>, &'a Rc<dyn Directory>);

/// Field names and values.
pub(super) type Pairs = Vec<(String, String)>;

/// The local copy of one map in the system keyspace.
pub(super) struct Record {
    name: &'static str,
    caller: Rc<Caller>,
    pub(super) platform: Rc<dyn Platform>,
    directory: Rc<dyn Directory>,
    known: RefCell<Pairs>,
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
        let (platform, directory) = (Rc::clone(world.0), Rc::clone(world.1));
        let text = directory.read(name).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        let known = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { name, caller, platform, directory, known: RefCell::new(known), changed }
    }

    pub(super) fn known(&self) -> Pairs {
        self.known.borrow().clone()
    }

    /// Reloads the map from the cluster, and returns whether it has changed.
    pub(super) async fn reload(&self) -> Result<bool, String> {
        let Outcome::Pairs(pairs) = self.call(Operation::MapAll).await? else { return Ok(false) };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut pairs: Pairs =
            pairs.iter().map(|(name, value)| (text(name), text(value))).collect();
        pairs.sort();
        if *self.known.borrow() == pairs {
            return Ok(false);
        }
        let lines: String = pairs.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
        if let Err(error) = self.directory.write(self.name, &lines) {
            self.platform.warn(error);
        }
        self.known.replace(pairs);
        Ok(true)
    }

    /// Sets fields, and notifies the peers.
    pub(super) async fn set(
        &self,
        fields: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), String> {
        let fields =
            fields.into_iter().map(|(name, value)| (name.into_bytes(), value.into_bytes()));
        self.write(Operation::MapSet { fields: fields.collect() }).await?;
        Ok(())
    }

    pub(super) async fn write(&self, operation: Operation) -> Result<Outcome, String> {
        let outcome = self.call(operation).await?;
        self.changed.notify();
        Ok(outcome)
    }

    async fn call(&self, operation: Operation) -> Result<Outcome, String> {
        let call = Call {
            keyspace: Keyspace::OWN,
            key: self.name.into(),
            read: Level::LocalQuorum,
            write: Level::LocalQuorum,
            session: None,
            staleness: None,
            order: CallOrder::Near,
            operation,
        };
        match self.caller.call(UserTag::default(), call).await.outcome {
            Outcome::Failed(error) => {
                Err(format!("NOREPLICAS {} cannot be reached: {error}", self.name))
            }
            outcome => Ok(outcome),
        }
    }
}
