//! Metadata that the cluster stores in itself: users, the default consistency of keyspaces, and
//! Redis's parameters.
//!
//! ```text
//! keyspace 0, key `users`: a map of name -> rules           clients reach keyspaces from 1 on
//! keyspace 0, key `keyspaces`: a map of db0.read -> quorum  one field per setting
//! keyspace 0, key `parameters`: a map of maxmemory -> 1000  as `CONFIG SET` takes them
//! DIR/users, DIR/keyspaces, DIR/parameters                  local copies, to start without peers
//! ```
//!
//! A change is written at LOCAL_QUORUM, applies here at once, and on other nodes when they reload:
//! they are notified, and also poll every few seconds. Of two concurrent changes to one field the
//! later wins. Invariant: a node that cannot reload keeps its last known records.

mod accounts;
mod keyspaces;
pub(crate) mod logins;
mod parameters;
pub(crate) mod passwords;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use api::{Call, CallOrder, KeyspaceConsistency, Level, Operation, Outcome};
use cells::Keyspace;

use crate::config::Config;
use crate::platform::{Directory, Platform};
use crate::signal::Signal;
use crate::turns::caller::Caller;
use accounts::Accounts;
use keyspaces::Keyspaces;
use parameters::Parameters;

/// The reload interval, and the shorter one before the first success.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_FIRST: Duration = Duration::from_millis(200);

/// All records, and their change notifications.
pub(crate) struct Metadata {
    pub(crate) accounts: Accounts,
    pub(crate) keyspaces: Keyspaces,
    pub(crate) parameters: Parameters,
    /// Whether the records have been loaded from the cluster since startup.
    is_loaded: Cell<bool>,
    /// Signals that another node has changed a record.
    changed_elsewhere: Signal,
    /// Wakes the task that notifies peers: this node has changed something.
    pub(crate) changed_here: Rc<Signal>,
}

impl Metadata {
    /// Loads the local copies; [`Self::keep_reloading`] reloads them from the cluster.
    pub(crate) fn new(config: &Config, caller: &Rc<Caller>, world: World<'_>) -> Self {
        let changed_here = Rc::new(Signal::default());
        let record = |name| Record::new(name, world, Rc::clone(caller), Rc::clone(&changed_here));
        Self {
            accounts: Accounts::new(config, record("users")),
            keyspaces: Keyspaces::new(record("keyspaces")),
            parameters: Parameters::new(record("parameters")),
            is_loaded: Cell::new(false),
            changed_elsewhere: Signal::default(),
            changed_here,
        }
    }

    pub(crate) const fn is_loaded(&self) -> bool {
        self.is_loaded.get()
    }

    /// The default consistency of each keyspace.
    pub(crate) fn default_consistency(&self) -> Rc<KeyspaceConsistency> {
        self.keyspaces.default_consistency()
    }

    /// Reloads the records periodically and when notified, for ever.
    pub(crate) async fn keep_reloading(&self, platform: &(dyn Platform + 'static)) {
        let mut interval = INTERVAL_FIRST;
        loop {
            // A failed reload is retried in the next round.
            let parameters = self.parameters.reload().await;
            if parameters
                .and(self.accounts.reload().await)
                .and(self.keyspaces.reload().await)
                .is_ok()
            {
                interval = INTERVAL;
                self.is_loaded.set(true);
            }
            platform.timeout(interval, self.changed_elsewhere.notified()).await;
        }
    }

    /// Triggers a reload, because another node has changed a record.
    pub(crate) fn request_reload(&self) {
        self.changed_elsewhere.notify();
    }
}

type World<'a> = (&'a Rc<dyn Platform>, &'a Rc<dyn Directory>);

/// Field names and values.
type Pairs = Vec<(String, String)>;

/// The local copy of one map in the system keyspace.
struct Record {
    name: &'static str,
    caller: Rc<Caller>,
    platform: Rc<dyn Platform>,
    directory: Rc<dyn Directory>,
    known: RefCell<Pairs>,
    changed: Rc<Signal>,
}

impl Record {
    /// Loads the copy in the data directory.
    fn new(name: &'static str, world: World<'_>, caller: Rc<Caller>, changed: Rc<Signal>) -> Self {
        let (platform, directory) = (Rc::clone(world.0), Rc::clone(world.1));
        let text = directory.read(name).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        let known = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { name, caller, platform, directory, known: RefCell::new(known), changed }
    }

    fn known(&self) -> Pairs {
        self.known.borrow().clone()
    }

    /// Reloads the map from the cluster, and returns whether it has changed.
    async fn reload(&self) -> Result<bool, String> {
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
    async fn set(&self, fields: impl IntoIterator<Item = (String, String)>) -> Result<(), String> {
        let fields =
            fields.into_iter().map(|(name, value)| (name.into_bytes(), value.into_bytes()));
        self.write(Operation::MapSet { fields: fields.collect() }).await?;
        Ok(())
    }

    async fn write(&self, operation: Operation) -> Result<Outcome, String> {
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
        match self.caller.call(call).await.outcome {
            Outcome::Failed(error) => {
                Err(format!("NOREPLICAS {} cannot be reached: {error}", self.name))
            }
            outcome => Ok(outcome),
        }
    }
}
