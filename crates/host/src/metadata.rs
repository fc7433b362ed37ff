//! Metadata that the cluster stores in itself: users, the default consistency of keyspaces, and
//! Redis's parameters.
//!
//! ```text
//! keyspace 0, key `users`: a map of versions of users       clients reach keyspaces from 1 on
//! keyspace 0, key `keyspaces`: a map of db0.read -> quorum  one field per setting
//! keyspace 0, key `parameters`: a map of maxmemory -> 1000  as `CONFIG SET` takes them
//! DIR/users, DIR/keyspaces, DIR/parameters                  local copies, to start without peers
//! DIR/users-held                                            versions that the store may lack
//! ```
//!
//! A change is written at LOCAL_QUORUM, applies here at once, and on other nodes when they reload:
//! they are notified, and also poll every few seconds. Of two concurrent changes to one field the
//! later wins. Settings are also announced, each with the version of its write, so that no node
//! goes back to an older value.
//!
//! Invariant: a node that cannot reload keeps its last known records, and one that
//! lacks any of them serves no client. It would acknowledge writes at the wrong level. There are
//! two exceptions, in [`Knowledge`]: while no cluster is known, and for an operator after a reset.
//!
//! Without a majority, levels can still be changed: one owner stores the change, and the nodes in
//! reach amend their copies. They never reload at a lower level, since an owner that has fallen
//! behind would bring back what was changed. Users merge by rules of their own, which let a
//! revocation win: see [`user_versions`].

pub(crate) mod accounts;
mod keyspaces;
pub(crate) mod local_copy;
pub(crate) mod logins;
mod parameters;
pub(crate) mod passwords;
pub(crate) mod record;
pub(crate) mod user_changes;
mod user_versions;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use api::KeyspaceConsistency;
use futures_lite::future::zip;
use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::platform::Platform;
use crate::signal::Signal;
use crate::turns::caller::Caller;
use accounts::{Accounts, Knowledge};
use keyspaces::Keyspaces;
use local_copy::{LocalCopy, Pairs, World};
use parameters::Parameters;
use record::{Record, Settings as _, Versioned};

/// The reload interval. It is shorter after a failure, since a node that has been cut off must
/// learn of revocations before it serves for long; and shorter still before the first success.
const INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_FAILED: Duration = Duration::from_millis(500);
const INTERVAL_FIRST: Duration = Duration::from_millis(200);

/// What a node has of all records, for a peer that starts.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Copies {
    users: Pairs,
    keyspaces: Pairs,
    parameters: Pairs,
}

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
        let record = |name| {
            let record = Record::new(name, world, Rc::clone(caller), Rc::clone(&changed_here));
            if config.node.is_old_copy {
                record.copy.discard();
            }
            record
        };
        Self {
            accounts: Accounts::new(
                config,
                record("users"),
                LocalCopy::open("users-held", world.1),
            ),
            keyspaces: Keyspaces::new(record("keyspaces")),
            parameters: Parameters::new(record(api::PARAMETERS_KEY)),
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
        loop {
            let interval = match self.reload().await {
                Ok(()) => INTERVAL,
                Err(_) if self.is_loaded() => INTERVAL_FAILED,
                Err(_) => INTERVAL_FIRST,
            };
            platform.timeout(interval, self.changed_elsewhere.notified()).await;
        }
    }

    /// Reloads all records at once. The first success lets the clients in.
    pub(crate) async fn reload(&self) -> Result<(), String> {
        let settings = zip(self.keyspaces.reload(), self.parameters.reload());
        let (users, (keyspaces, parameters)) = zip(self.accounts.reload(), settings).await;
        users.and(keyspaces).and(parameters)?;
        self.is_loaded.set(true);
        self.accounts.set_knowledge(Knowledge::Known);
        Ok(())
    }

    /// Takes the records that this node lacks from their nearest replicas, which may be behind.
    pub(crate) async fn take_nearest(&self) {
        let users = async {
            if !self.accounts.has_copy() {
                self.accounts.merge_nearest().await;
            }
        };
        zip(users, zip(self.keyspaces.take_nearest(), self.parameters.take_nearest())).await;
    }

    pub(crate) fn has_copies(&self) -> bool {
        self.accounts.has_copy() && self.keyspaces.has_copy() && self.parameters.has_copy()
    }

    /// `None` unless this node has all records.
    pub(crate) fn copies(&self) -> Option<Copies> {
        Some(Copies {
            users: self.accounts.copy()?,
            keyspaces: self.keyspaces.copy()?,
            parameters: self.parameters.copy()?,
        })
    }

    /// Takes what this node lacks from copies that may be older than its own.
    pub(crate) fn take(&self, Copies { users, keyspaces, parameters }: Copies) {
        self.accounts.merge_copy(users);
        self.keyspaces.take(keyspaces);
        self.parameters.take(parameters);
    }

    /// Takes the parameters that another node has just set.
    pub(crate) fn hear_parameters(&self, fields: &[Versioned]) {
        self.parameters.hear(fields);
    }

    /// Takes the defaults of keyspaces that another node has just set.
    pub(crate) fn hear_keyspaces(&self, fields: &[Versioned]) {
        self.keyspaces.hear(fields);
    }

    /// Triggers a reload, because another node has changed a record.
    pub(crate) fn request_reload(&self) {
        self.changed_elsewhere.notify();
    }
}
