//! The handles through which tasks reach the node and the other components.
//!
//! All tasks run on one thread. A task may borrow the node between turns, but never across an
//! `await`. Status reports and administration are built on these handles in [`crate::admin`].

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use causality::{Instant, Millis};
use node::{Micros, Node};
use redis::{ClientHub, MemoryBudget, Now};
use storage::{DurableStore, Usage};

use crate::admin::backups::state::Backups;
use crate::admin::peer_queries::PeerQueries;
use crate::config::Config;
use crate::error::HostError;
use crate::metadata::Metadata;
use crate::metadata::accounts::Knowledge;
use crate::platform::{Directory, Links, Platform};
use crate::problems::state::Problems;
use crate::requests::Requests;
use crate::space::FreeSpace;
use crate::throttle::Throttle;
use crate::timeline::state::{Partitions, Timeline};
use crate::turns::caller::Caller;
use crate::turns::inbox::Inbox;
use crate::turns::profile::Profile;

/// How often a waiting request checks whether the node has started, or has saved a change.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long the answer to an operator's change waits for a checkpoint.
const SAVING_TIMEOUT: Duration = Duration::from_secs(30);

/// The components of one host.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) platform: Rc<dyn Platform>,
    pub(crate) directory: Rc<dyn Directory>,
    pub(crate) node: RefCell<Node<DurableStore>>,
    pub(crate) inbox: Rc<Inbox>,
    pub(crate) caller: Rc<Caller>,
    pub(crate) peers: Box<dyn Links>,
    pub(crate) peer_queries: PeerQueries,
    /// The convergence times that peers have told of their writes.
    pub(crate) peers_convergence: RefCell<node::Histogram>,
    /// How many Redis clients are connected.
    pub(crate) clients_count: Cell<usize>,
    /// [`Node::is_congested`], as of the last turn.
    pub(crate) is_congested: Rc<Cell<bool>>,
    /// What is held for Redis and HTTP connections.
    pub(crate) memory: Rc<MemoryBudget>,
    /// What all Redis connections share.
    pub(crate) hub: Rc<ClientHub>,
    pub(crate) requests: Rc<Requests>,
    pub(crate) problems: Problems,
    pub(crate) timeline: RefCell<Timeline>,
    pub(crate) partitions: Partitions,
    /// When the host was opened.
    pub(crate) started: Instant,
    pub(crate) metadata: Metadata,
    pub(crate) backups: Backups,
    /// Throttles the proofs of nodes that ask to join.
    pub(crate) admissions: Rc<Throttle>,
    /// Held output depends on a checkpoint that is not written yet. Written only by the turns.
    pub(crate) owes_checkpoint: Cell<bool>,
    /// Until when its size explains the flush that is under way.
    pub(crate) flush_due: Cell<Option<Micros>>,
    /// Written only by the turns.
    pub(crate) profile: Profile,
    /// Written only by [`crate::space::watch`].
    pub(crate) space: FreeSpace,
}

impl Shared {
    /// For how long a flush has been overdue, if that is longer than any healthy disk takes.
    pub(crate) fn hung_flush_ms(&self) -> Option<u64> {
        const HUNG_MS: u64 = 5_000;
        let overdue_ms = self.platform.now().since(self.flush_due.get()?.instant());
        (overdue_ms >= HUNG_MS).then_some(overdue_ms)
    }

    /// Returns the current time for a command.
    pub(crate) fn now(&self) -> Now {
        now_of(&self.node.borrow(), self.platform.now())
    }

    /// Whether clients must wait: the records are about to be known, or users have just changed.
    pub(crate) fn awaits_metadata(&self) -> bool {
        let accounts = &self.metadata.accounts;
        // The cluster that an emptied node has just found may have users.
        if accounts.knowledge() == Knowledge::Assumed && self.node.borrow().is_founded() {
            accounts.set_knowledge(Knowledge::Awaited);
        }
        accounts.knowledge() == Knowledge::Awaited || !accounts.are_connections_checked()
    }

    /// Whether commands must wait. They need the users, and cluster time, which a starting node
    /// does not know yet. And a checkpoint that is owed waits for the last write to be committed.
    pub(crate) fn holds_clients(&self) -> bool {
        self.awaits_metadata() || self.node.borrow().is_starting() || self.owes_checkpoint.get()
    }

    /// Waits until the node has finished starting, and returns whether it had to wait.
    pub(crate) async fn wait_until_started(&self) -> bool {
        let mut has_waited = false;
        while self.node.borrow().is_starting() {
            self.platform.sleep(POLL_INTERVAL).await;
            has_waited = true;
        }
        has_waited
    }

    /// Whether a crash would undo a change that only a checkpoint keeps.
    pub(crate) fn has_unsaved_changes(&self) -> bool {
        self.owes_checkpoint.get() || self.node.borrow().has_unsaved_progress()
    }

    /// Waits until an operator's change would survive a crash. Its answer is no output of a turn,
    /// so nothing else holds it back. An error says that it would not yet.
    pub(crate) async fn wait_until_saved(&self) -> Result<(), &'static str> {
        let saved = async {
            while self.has_unsaved_changes() {
                marks::hit!(operator_awaits_checkpoint);
                self.platform.sleep(POLL_INTERVAL).await;
            }
        };
        self.platform.timeout(SAVING_TIMEOUT, saved).await.ok_or(
            "this node has begun the change, but cannot save it yet, so a crash would undo it: \
             check its disk and its peers",
        )
    }

    /// Returns the store's use of disk and memory.
    pub(crate) fn usage(&self) -> Usage {
        self.node.borrow_mut().store_mut().usage()
    }
}

/// The monotonic, cluster and calendar time for a command.
pub(crate) fn now_of(node: &Node<DurableStore>, instant: Instant) -> Now {
    let time = node.time(instant);
    Now { instant, time, date: Millis(time.0.saturating_add_signed(node.calendar_ahead_ms())) }
}

/// Saves the shard states and writes a checkpoint synchronously.
pub(crate) fn checkpoint(node: &mut Node<DurableStore>) -> Result<(), HostError> {
    node.save_states()?;
    node.store_mut().checkpoint()?;
    node.note_checkpoint();
    Ok(())
}

/// Has the log's next marks record the time.
pub(crate) fn stamp(node: &mut Node<DurableStore>, now: Instant) {
    let time = node.time(now);
    node.store_mut().set_time(time.0);
}
