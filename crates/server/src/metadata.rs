//! Metadata that the cluster stores in itself: users, and the default consistency of keyspaces.
//!
//! ```text
//! keyspace 0, key `users`: a map of name -> rules           clients reach keyspaces from 1 on
//! keyspace 0, key `keyspaces`: a map of db0.read -> quorum  one field per setting
//! DIR/users, DIR/keyspaces                                  local copies, to start without peers
//! ```
//!
//! A change is written at LOCAL_QUORUM, applies here at once, and on other nodes when they reload:
//! they are notified, and also poll every few seconds. Of two concurrent changes to one field the
//! later wins. Invariant: a node that cannot reload keeps its last known records.

mod accounts;
mod keyspaces;
pub(crate) mod logins;
pub(crate) mod passwords;

use std::cell::{Cell, RefCell};
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use api::{Call, CallOrder, KeyspaceConsistency, Level, Operation, Outcome};
use cells::Keyspace;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::config::Config;
use crate::log::Log;
use crate::shared::Shared;
use crate::turns::caller::Caller;
use accounts::Accounts;
use keyspaces::Keyspaces;

/// The reload interval, and the shorter one before the first success.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_FIRST: Duration = Duration::from_millis(200);
/// The timeout for notifying peers of a change. They also poll.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// All records, and their change notifications.
pub(crate) struct Metadata {
    pub(crate) accounts: Accounts,
    pub(crate) keyspaces: Keyspaces,
    /// Whether the records have been loaded from the cluster since startup.
    is_loaded: Cell<bool>,
    /// Signals that another node has changed a record.
    changed_elsewhere: Notify,
    /// Wakes the task that notifies peers: this node has changed something.
    changed_here: Rc<Notify>,
}

impl Metadata {
    /// Loads the local copies; [`Self::keep_reloading`] reloads them from the cluster.
    pub(crate) fn new(config: &Config, caller: &Rc<Caller>) -> Self {
        let changed_here = Rc::new(Notify::new());
        let record = |name| Record::new(name, config, Rc::clone(caller), Rc::clone(&changed_here));
        Self {
            accounts: Accounts::new(config, record("users")),
            keyspaces: Keyspaces::new(record("keyspaces")),
            is_loaded: Cell::new(false),
            changed_elsewhere: Notify::new(),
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
    pub(crate) async fn keep_reloading(&self) {
        let mut interval = INTERVAL_FIRST;
        loop {
            // A failed reload is retried in the next round.
            if self.accounts.reload().await.and(self.keyspaces.reload().await).is_ok() {
                interval = INTERVAL;
                self.is_loaded.set(true);
            }
            let _ = timeout(interval, self.changed_elsewhere.notified()).await;
        }
    }

    /// Triggers a reload, because another node has changed a record.
    pub(crate) fn request_reload(&self) {
        self.changed_elsewhere.notify_one();
    }

    /// Notifies the peers after each local change, for ever.
    pub(crate) async fn notify_peers(&self, shared: &Shared) {
        loop {
            self.changed_here.notified().await;
            shared.ask_peers(&serde_json::json!({ "what": "records" }), NOTIFY_TIMEOUT).await;
            // Coalesces a burst of changes.
            sleep(Duration::from_millis(10)).await;
        }
    }
}

/// Field names and values.
type Pairs = Vec<(String, String)>;

/// The local copy of one map in the system keyspace.
struct Record {
    name: &'static str,
    caller: Rc<Caller>,
    path: PathBuf,
    log: Log,
    known: RefCell<Pairs>,
    changed: Rc<Notify>,
}

impl Record {
    /// Loads the copy in the data directory.
    fn new(name: &'static str, config: &Config, caller: Rc<Caller>, changed: Rc<Notify>) -> Self {
        let path = config.data.join(name);
        let text = fs::read_to_string(&path).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        let known = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { name, caller, path, log: config.log, known: RefCell::new(known), changed }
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
        if let Err(error) = self.save(&pairs) {
            self.log.warn(format_args!("{}: {error}", self.path.display()));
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
        self.changed.notify_one();
        Ok(outcome)
    }

    fn save(&self, pairs: &[(String, String)]) -> std::io::Result<()> {
        let lines: String = pairs.iter().map(|(name, value)| format!("{name} {value}\n")).collect();
        let draft = self.path.with_extension("new");
        let mut options = fs::File::options();
        let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
        file.write_all(lines.as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, &self.path)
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
        match self.caller.call(call).await.map(|answered| answered.outcome) {
            Some(Outcome::Failed(error)) => {
                Err(format!("NOREPLICAS {} cannot be reached: {error}", self.name))
            }
            Some(outcome) => Ok(outcome),
            None => Err("ERR the node is shutting down".into()),
        }
    }
}
