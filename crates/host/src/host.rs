//! A node with its clients: what a driver opens, feeds and stops.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

use api::{Call, Keyspaces, PortRole};
use causality::ContextKey;
use futures_lite::future::zip;
use http::documents::operators::Diagnosis;
use node::{Clocks, Node, OpenError, Reply};
use redis::{ClientHub, Guard, MemoryBudget, Secret};
use sorted::VecSet;
use storage::DurableStore;

use crate::admin::backups::state::Backups;
use crate::admin::peer_queries::PeerQueries;
use crate::clients::{Clients, eviction, revocations, view};
use crate::config::Config;
use crate::error::HostError;
use crate::http::connection::accept_http;
use crate::http::{Http, health};
use crate::metadata::Metadata;
use crate::platform::{Directory, Links, Platform, Stream, Task};
use crate::problems::state::Problems;
use crate::shared::Shared;
use crate::space::{self, FreeSpace};
use crate::throttle::Throttle;
use crate::timeline::partitions;
use crate::timeline::state::{Partitions, Timeline};
use crate::turns::Turns;
use crate::turns::caller::Caller;
use crate::turns::inbox::Inbox;
use crate::turns::profile::Profile;

/// How long clients may take to fetch their last replies.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a stopping node waits for other primaries to replace it, and how often it checks.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);
const HAND_OVER_POLL: Duration = Duration::from_millis(5);
/// A grace period after the handover, to answer calls that peers had already forwarded.
const HAND_OVER_GRACE: Duration = Duration::from_millis(100);

/// Makes a host's links from the inbox for what peers send, and the users.
type Linker<'a> = &'a mut dyn FnMut(Rc<Inbox>, Rc<Guard>) -> Box<dyn Links>;

/// A node, and all that serves its clients. Nothing happens unless [`Host::run`] is polled.
///
/// Its large methods are neither generic nor `async`. Either would compile them, and all that they
/// use, once more in each driver.
pub struct Host {
    shared: Rc<Shared>,
    clients: Rc<Clients>,
    http: Rc<Http>,
}

impl Host {
    /// Opens a node over its store, and connects it with the world.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub fn open(
        mut config: Config,
        store: DurableStore,
        clocks: Clocks,
        (platform, directory): (Rc<dyn Platform>, Rc<dyn Directory>),
        links: Linker<'_>,
    ) -> Result<Self, OpenError> {
        let mut node = Node::open(config.node.clone(), store, clocks)?;
        config.node.shard_count = node.settings().now.shard_count;
        node.set_key_lister(redis::list_keys);
        node.set_processor_clock(platform.processor_clock());
        let view = view::of(&config, (platform.process().0, platform.now()), &node, &VecSet::new());
        let inbox = Rc::new(Inbox::new(Rc::clone(&platform)));
        let caller = Rc::new(Caller::new(Rc::clone(&inbox)));
        let metadata = Metadata::new(&config, &caller, (&platform, &directory));
        let memory = Rc::new(MemoryBudget::new(config.clients_memory));
        let shared = Rc::new(Shared {
            node: RefCell::new(node),
            peers: links(Rc::clone(&inbox), metadata.accounts.guard()),
            inbox,
            caller,
            peer_queries: PeerQueries::default(),
            peers_convergence: RefCell::new(node::Histogram::new()),
            clients_count: Cell::new(0),
            is_congested: Rc::default(),
            hub: Rc::new(ClientHub::new(metadata.default_consistency(), Rc::clone(&memory))),
            memory,
            requests: Rc::default(),
            problems: Problems::default(),
            timeline: RefCell::new(Timeline::open(&*directory)),
            partitions: Partitions::default(),
            started: platform.now(),
            metadata,
            backups: Backups::open(&*directory),
            admissions: Throttle::new("cluster secret in a request to join", &platform),
            owes_checkpoint: Cell::new(false),
            flush_due: Cell::new(None),
            profile: Profile::default(),
            space: FreeSpace::default(),
            config,
            platform,
            directory,
        });
        shared.limit_history();
        let clients = Clients::new(Rc::clone(&shared), view);
        Ok(Self { http: Rc::new(Http::new(&shared, &clients)), shared, clients })
    }

    /// Runs turn after turn, and the tasks in the background. It ends only when the store fails.
    pub fn run(&self) -> Task<'_, HostError> {
        Box::pin(self.spawn_and_turn())
    }

    async fn spawn_and_turn(&self) -> HostError {
        let (shared, platform) = (Rc::clone(&self.shared), &self.shared.platform);
        platform.spawn(Box::pin(space::watch(Rc::clone(&shared))));
        platform.spawn(Box::pin(crate::fetching::watch(Rc::clone(&shared))));
        platform.spawn(Box::pin(eviction::run(Rc::clone(&self.clients))));
        platform.spawn(Box::pin(Rc::clone(&shared).gather_while_watched()));
        platform.spawn(Box::pin(revocations::run(Rc::clone(&self.clients))));
        platform.spawn(Box::pin(async move {
            let Shared { metadata, platform, .. } = &*shared;
            let records = zip(metadata.keep_reloading(&**platform), shared.announce_records());
            zip(records, zip(shared.learn_metadata(), shared.keep_users())).await;
        }));
        Turns::new(&self.shared, &self.clients).run().await
    }

    /// Measures requests, exchanges and logs problems, and keeps the timeline, for ever.
    pub fn keep_watch(&self) {
        self.shared.platform.spawn(Box::pin(crate::problems::watch(Rc::clone(&self.shared))));
        self.shared.platform.spawn(Box::pin(crate::timeline::watch(Rc::clone(&self.shared))));
        self.shared.platform.spawn(Box::pin(partitions::follow(Rc::clone(&self.shared))));
    }

    /// Returns the problems of the cluster, as far as this node has heard.
    #[must_use]
    pub fn diagnose(&self) -> Diagnosis {
        self.shared.diagnose()
    }

    /// Whether `/health/serving` passes for some keyspaces.
    #[must_use]
    pub fn is_serving(&self, keyspaces: Keyspaces) -> bool {
        health::serving(&self.shared, false, keyspaces).status == 200
    }

    /// Keeps the statistics of the last day for the dashboard, for ever.
    pub fn keep_history(&self) {
        self.http.keep_history();
    }

    /// Serves a new connection to the Redis port, or rejects it.
    pub fn accept_redis(&self, stream: Box<dyn Stream>) {
        self.clients.admit(stream, PortRole::Standalone);
    }

    /// The same for the Sentinel port.
    pub fn accept_sentinel(&self, stream: Box<dyn Stream>) {
        self.clients.admit(stream, PortRole::Sentinel);
    }

    /// The same for the cluster port.
    pub fn accept_cluster(&self, stream: Box<dyn Stream>) {
        self.clients.admit(stream, PortRole::Cluster);
    }

    /// Serves a new connection to the HTTP port, or rejects it.
    pub fn accept_http(&self, stream: Box<dyn Stream>) {
        accept_http(&self.http, stream);
    }

    /// Makes a call without a surface, and returns the wait for its outcome.
    pub fn call(&self, call: Call) -> impl Future<Output = Reply> + use<> {
        self.shared.caller.begin(api::UserTag::default(), call)
    }

    /// Answers the argument of `STARLING ARCHIVE`.
    ///
    /// # Errors
    /// The text of an error reply.
    pub fn answer_archiver(&self, request: &[u8]) -> Result<Vec<u8>, String> {
        self.shared.answer_archiver(request)
    }

    /// Borrows the node between two turns.
    #[must_use]
    pub fn node(&self) -> Ref<'_, Node<DurableStore>> {
        self.shared.node.borrow()
    }

    /// Borrows the node between two turns. What it then has to say leaves with the next one.
    #[must_use]
    pub fn node_mut(&self) -> RefMut<'_, Node<DurableStore>> {
        self.shared.node.borrow_mut()
    }

    /// Counts the events that the node has handled.
    #[must_use]
    pub fn events_count(&self) -> u64 {
        self.shared.profile.events_count.get()
    }

    /// The units of work that the node's thread has counted. They decide where its turns end.
    #[must_use]
    pub fn work_spent(&self) -> u64 {
        self.clients.work().spent()
    }

    /// All bytes that were ever charged to the node's clients.
    #[must_use]
    pub fn memory_charged(&self) -> u64 {
        self.shared.memory.charged_size()
    }

    /// Whether the node has progress that only a checkpoint keeps, and none is written yet.
    #[must_use]
    pub fn owes_checkpoint(&self) -> bool {
        self.shared.has_unsaved_changes()
    }

    /// How many shards the node keeps although others own them.
    #[must_use]
    pub fn shards_to_hand_off(&self) -> u64 {
        self.shared.shards_to_hand_off()
    }

    /// Accepts the remaining rows of a damaged shard as correct, durably; false if it cannot.
    #[must_use]
    pub fn accept_rows(&self, shard: u16) -> bool {
        crate::http::repairs::accept(&self.shared, shard).status == 200
    }

    /// Replaces the configured password of the user `default`.
    ///
    /// # Errors
    /// Why it would have no effect.
    pub fn set_password<'a>(&'a self, password: &'a Secret) -> Task<'a, Result<(), &'static str>> {
        Box::pin(self.shared.metadata.accounts.configure_password(password))
    }

    /// Replaces the cluster's secret, and those that are accepted beside it.
    pub fn set_secrets(&self, used: ContextKey, others: Vec<ContextKey>) {
        self.shared.metadata.accounts.hasher.set_salt_key(used.clone());
        self.node_mut().set_secrets(used, others);
    }

    /// Sets a configured parameter of Redis, by its own name.
    ///
    /// # Errors
    /// Why the value is not in effect.
    pub fn set_parameter(&self, name: &str, value: &str) -> Result<(), String> {
        self.shared.metadata.parameters.configure(name, value)
    }

    /// Waits until a client sends `SHUTDOWN`.
    pub async fn stop_requested(&self) {
        self.clients.stop.notified().await;
    }

    /// The first step of a stop: waits, with a timeout, until other nodes have replaced this one as
    /// primary.
    pub async fn hand_over(&self) {
        self.clients.announce_stop();
        self.node_mut().resign();
        if !self.node().is_awaited_as_primary() {
            return;
        }
        let platform = &self.shared.platform;
        let handed_over = async {
            while self.node().is_awaited_as_primary() {
                platform.sleep(HAND_OVER_POLL).await;
            }
            platform.sleep(HAND_OVER_GRACE).await;
        };
        // After a timeout, peers must detect for themselves that this node is gone.
        platform.timeout(HAND_OVER_TIMEOUT, handed_over).await;
    }

    /// The second step: takes no more requests, and waits until clients have their last replies.
    pub fn drain(&self) -> Task<'_> {
        Box::pin(async {
            zip(self.clients.drain(DRAIN_TIMEOUT), self.http.port.drain(DRAIN_TIMEOUT)).await;
        })
    }

    /// The last step, after the platform has dropped its tasks: closes the store, so that the next
    /// start finds it intact.
    ///
    /// # Errors
    /// If the disk fails. Acknowledged writes are in the log.
    pub fn close(self) -> Result<(), HostError> {
        let Self { shared, clients, http } = self;
        drop((clients, http));
        let shared = Rc::into_inner(shared).expect("the tasks that shared it have ended");
        let mut node = shared.node.into_inner();
        node.save_states()?;
        let mut store = node.into_store();
        if store.is_checkpoint_due() {
            // This may fail on a full disk. The next start then replays the log.
            let _ = store.checkpoint();
        }
        Ok(store.close()?)
    }
}
