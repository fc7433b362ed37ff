//! One map of the system keyspace, and its copy in the data directory.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use api::{Call, CallError, CallOrder, Level, Operation, Outcome, UserTag};
use cells::Keyspace;

use crate::platform::{Directory, Platform};
use crate::signal::Signal;
use crate::turns::caller::Caller;

pub(super) type World<'a> = (&'a Rc<dyn Platform>, &'a Rc<dyn Directory>);

/// Field names and values.
pub(super) type Pairs = Vec<(String, String)>;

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
    directory: Rc<dyn Directory>,
    known: RefCell<Pairs>,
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
        let (platform, directory) = (Rc::clone(world.0), Rc::clone(world.1));
        let text = directory.read(name).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        let known = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self {
            name,
            caller,
            platform,
            directory,
            known: RefCell::new(known),
            last_number: Cell::new(0),
            amended_at: Cell::new(0),
            loaded_at: Cell::new(0),
            changed,
        }
    }

    pub(super) fn known(&self) -> Pairs {
        self.known.borrow().clone()
    }

    /// Reloads the map from the cluster, and returns whether it has changed. A read that began
    /// before the copy's last update is dropped: it could bring back a user who was removed.
    pub(super) async fn reload(&self) -> Result<bool, String> {
        let (number, outcome) = loop {
            let number = self.next_number();
            let outcome = self.call(Level::LocalQuorum, Operation::MapAll).await;
            let outcome = outcome.map_err(|error| self.refusal(&error))?;
            if self.amended_at.get() < number {
                break (number, outcome);
            }
        };
        let Outcome::Pairs(pairs) = outcome else { return Ok(false) };
        if number < self.loaded_at.get() {
            return Ok(false);
        }
        self.loaded_at.set(number);
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(self.keep(pairs.iter().map(|(name, value)| (text(name), text(value))).collect()))
    }

    /// Replaces the local copy until the next reload, and returns whether it has changed.
    pub(super) fn amend(&self, pairs: Pairs) -> bool {
        self.amended_at.set(self.next_number());
        self.keep(pairs)
    }

    fn next_number(&self) -> u64 {
        self.last_number.update(|last| last + 1);
        self.last_number.get()
    }

    fn keep(&self, mut pairs: Pairs) -> bool {
        pairs.sort();
        if *self.known.borrow() == pairs {
            return false;
        }
        let lines: String = pairs.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
        if let Err(error) = self.directory.write(self.name, &lines) {
            self.platform.warn(error);
        }
        self.known.replace(pairs);
        true
    }

    /// Sets fields, and notifies the peers.
    pub(super) async fn set(
        &self,
        fields: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), String> {
        let outcome = self.call(Level::LocalQuorum, setting(fields)).await;
        outcome.map_err(|error| self.refusal(&error))?;
        self.changed.notify();
        Ok(())
    }

    /// Makes a change that an operator needs most while nodes are down: without a majority, one
    /// owner is enough. Notifies the peers.
    pub(super) async fn write_urgently(
        &self,
        operation: Operation,
    ) -> Result<(Outcome, Stored), CallError> {
        let written = match self.call(Level::LocalQuorum, operation.clone()).await {
            Err(CallError::NotEnoughReplicas { .. }) => {
                let outcome = self.call(Level::One, operation).await?;
                let name = self.name;
                self.platform.warn(format_args!("a change of {name} is stored without a majority"));
                (outcome, Stored::ByMinority)
            }
            outcome => (outcome?, Stored::ByMajority),
        };
        self.changed.notify();
        Ok(written)
    }

    /// The text of the error reply for a failed call.
    pub(super) fn refusal(&self, error: &CallError) -> String {
        format!("NOREPLICAS {} cannot be reached: {error}", self.name)
    }

    async fn call(&self, level: Level, operation: Operation) -> Result<Outcome, CallError> {
        let call = Call {
            keyspace: Keyspace::OWN,
            key: self.name.into(),
            read: level,
            write: level,
            session: None,
            staleness: None,
            order: CallOrder::Near,
            operation,
        };
        match self.caller.call(UserTag::default(), call).await.outcome {
            Outcome::Failed(error) => Err(error),
            outcome => Ok(outcome),
        }
    }
}

/// The operation that sets fields.
pub(super) fn setting(fields: impl IntoIterator<Item = (String, String)>) -> Operation {
    let fields = fields.into_iter().map(|(name, value)| (name.into_bytes(), value.into_bytes()));
    Operation::MapSet { fields: fields.collect() }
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
        fn save_time(&self, _: SavedTime) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_reload_that_was_under_way_does_not_bring_back_what_was_removed() {
        let simulated = SimPlatform::new(1, 0);
        let platform: Rc<dyn Platform> = Rc::<SimPlatform>::clone(&simulated);
        let directory: Rc<dyn Directory> = Rc::new(NoFiles);
        let inbox = Rc::new(Inbox::new(Rc::clone(&platform)));
        let caller = Rc::new(Caller::new(Rc::clone(&inbox)));
        let record =
            Record::new("users", (&platform, &directory), Rc::clone(&caller), Rc::default());
        let answer = |user: &str| {
            let mut events = Vec::new();
            inbox.take(1, &mut events);
            let Some((_, Event::Called { request, .. })) = events.pop() else { panic!("no read") };
            let outcome = Outcome::Pairs(vec![(user.into(), "on".into())]);
            caller.take(Reply { request, outcome, is_sloppy: false });
        };
        let mut reload = pin!(record.reload());
        assert_eq!(simulated.block_on(poll_once(&mut reload)), None);
        answer("removed");
        record.amend(Vec::new());
        assert_eq!(simulated.block_on(poll_once(&mut reload)), None);
        assert_eq!(record.known(), []);
        answer("other");
        assert_eq!(simulated.block_on(reload), Ok(true));
        assert_eq!(record.known(), [("other".into(), "on".into())]);
    }
}
