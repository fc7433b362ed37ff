//! State shared by the connections of one node: settings, subscribers, blocked clients, counters.
//!
//! The driver creates one hub and gives it to every session. Nothing here is replicated or
//! persisted. Effects on other connections or nodes are queued as [`ClientAction`]s, which the
//! driver takes after every command.

pub(crate) mod appearance;
mod blocking;
pub(crate) mod channels;
pub(crate) mod client_list;
pub(crate) mod command_stats;
pub(crate) mod crossings;
mod cursors;
mod delivery;
mod events;
mod measuring;
pub(crate) mod orders;
pub(crate) mod outage;
pub(crate) mod publishing;
pub(crate) mod settings;
mod subscribers;
pub(crate) mod tracking;
pub(crate) mod usage;
mod waiters;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(crate) use api::{BlockedKey, BusyScript, ChannelKind as Kind, Publication, Wakes};
use api::{KeyHash, KeyspaceConsistency, Listeners, ReadyKey};
use causality::{Instant, Millis, NodeId};
use sorted::VecMap;

use crate::atomic::scripts::Scripts;
use crate::client_info::{ClientId, ClientInfo};
use crate::memory::MemoryBudget;
use crate::mutation::Mutation;
use crate::work::Work;
pub(crate) use channels::Channels;
pub use channels::{Message, Push};
use command_stats::{Statistics, Thresholds};
pub(crate) use cursors::{Cursors, cursors_of};
use events::EventClasses;
use outage::Outage;
pub(crate) use settings::{SetError, Settings};
pub use settings::{check_parameter, is_cluster_parameter, is_parameter, is_tuning_parameter};
use usage::Usage;
pub use usage::{ExpirySample, ProcessUsage, Traffic, Transfers};
use waiters::Waiters;

/// An effect on other clients or nodes, performed by the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAction {
    /// Send a push message to a local client.
    Push(ClientId, Push),
    /// Send a published message to all other nodes.
    Publish(Rc<Message>),
    /// Retry the command of a blocked client.
    Retry(ClientId),
    /// Have a blocked client look at its keys soon: it may have missed a wake-up.
    Recheck(ClientId),
    /// Wake the clients of another node that are blocked on the key.
    RetryAt(NodeId, ReadyKey),
    /// Wake the next waiter: the key may have more elements.
    Feed(ReadyKey),
    /// Unblock a client without data.
    Unblock(ClientId, UnblockReason),
    /// Close a connection once its replies are sent.
    Close(ClientId),
    /// Resume all paused clients.
    Resume,
    /// Start following key changes: the first client has enabled tracking.
    FollowChanges,
    /// Stop the node, as a signal does.
    Stop,
}

/// How `CLIENT UNBLOCK` ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnblockReason {
    /// As if it had timed out.
    Timeout,
    /// With an error.
    Error,
}

/// How long a report of a busy script stays valid.
const BUSY_MS: u64 = 1_000;

/// An active `CLIENT PAUSE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) until: Instant,
    /// Only writes are paused.
    pub(crate) is_write_only: bool,
}

/// The state shared by a node's connections.
#[derive(Debug, Default)]
pub struct ClientHub {
    /// The default consistency of each keyspace.
    pub(crate) default_consistency: Rc<KeyspaceConsistency>,
    /// What the node holds for its connections.
    pub memory: Rc<MemoryBudget>,
    /// What the node's thread has done for them.
    pub work: Work,
    /// What has passed through their sockets.
    pub traffic: Traffic,
    /// How far causal order holds at this node, for `INFO`; the driver keeps it current.
    pub causal_order: Cell<&'static str>,
    /// For `CLUSTER INFO`; the driver sets it before that runs.
    pub health: Cell<Option<crate::cluster_view::ClusterHealth>>,
    outage: Cell<Outage>,
    /// Whether reads that need a primary are refused. Checked for every command.
    refuses_stale_reads: Cell<bool>,
    /// The keyspaces that have a home.
    pub(crate) homes: RefCell<VecMap<cells::Keyspace, api::Home>>,
    /// The primary of all keys in this datacenter, and whether that is this node.
    primary: RefCell<Option<(crate::cluster_view::ClusterNode, bool)>>,
    /// The wrong rule that a test has enabled.
    #[cfg(feature = "mutation")]
    pub mutation: Cell<Option<Mutation>>,
    pub(crate) settings: RefCell<Settings>,
    /// How many clients the node has room for.
    pub(crate) clients_limit: Cell<Option<usize>>,
    pub(crate) cursors: RefCell<Cursors>,
    pub(crate) channels: RefCell<Channels>,
    sentinel_channels: RefCell<Channels>,
    peer_subscribers: RefCell<VecMap<NodeId, channels::PeerSubscribers>>,
    delivery: RefCell<delivery::Delivery>,
    pub(crate) waiters: RefCell<Waiters>,
    pub(crate) tracking: RefCell<tracking::Tracking>,
    pub(crate) clients: RefCell<BTreeMap<ClientId, Rc<ClientInfo>>>,
    pub(crate) monitors: RefCell<BTreeSet<ClientId>>,
    pub(crate) commands_count: Cell<u64>,
    pub(crate) connections_count: Cell<u64>,
    seeds_count: Cell<u64>,
    pub(crate) statistics: RefCell<Statistics>,
    pub(crate) crossings: RefCell<crossings::Crossings>,
    pause: Cell<Option<Pause>>,
    pub(crate) usage: Usage,
    pub(crate) scripts: RefCell<Scripts>,
    /// When the report in `busy` expires. Checked for every command.
    busy_until: Cell<Option<Instant>>,
    busy: RefCell<Option<(BusyScript, Instant)>>,
    /// The enabled classes of keyspace events.
    classes: Cell<EventClasses>,
    actions: RefCell<Vec<ClientAction>>,
}

impl ClientHub {
    /// Creates a hub with the given keyspace defaults, and the node's budget for clients.
    #[must_use]
    pub fn new(default_consistency: Rc<KeyspaceConsistency>, memory: Rc<MemoryBudget>) -> Self {
        Self { default_consistency, memory, causal_order: Cell::new("cluster"), ..Self::default() }
    }

    /// Sets the keyspaces that have a home, or are linearizable.
    pub fn set_homes(&self, homes: VecMap<cells::Keyspace, api::Home>) {
        let linearizable = homes.iter().filter(|(_, home)| home.is_linearizable);
        self.default_consistency.linearizable.set(linearizable.map(|(it, _)| *it).collect());
        self.homes.replace(homes);
    }

    /// Sets what the node has been unable to do for seconds.
    pub fn set_outage(&self, outage: Outage) {
        self.outage.set(outage);
        let is_strict = self.settings.borrow().get("replica-serve-stale-data") == Some("no");
        self.refuses_stale_reads.set(outage.has_no_primary && is_strict);
    }

    /// Returns what the node has been unable to do for seconds.
    #[must_use]
    pub const fn outage(&self) -> Outage {
        self.outage.get()
    }

    pub(crate) const fn refuses_stale_reads(&self) -> bool {
        self.refuses_stale_reads.get()
    }

    #[cfg(feature = "mutation")]
    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        self.mutation.get() == Some(mutation)
    }

    #[cfg(not(feature = "mutation"))]
    pub(crate) const fn is_mutated(&self, _: Mutation) -> bool {
        false
    }

    /// Returns a new random seed for a forwarded command.
    pub(crate) fn next_seed(&self) -> u64 {
        self.seeds_count.set(self.seeds_count.get().wrapping_add(1));
        self.seeds_count.get() ^ self.commands_count.get() << 32
    }

    /// Returns the commands of the last day that a sharded cluster would have refused.
    pub fn crossings(&self, now: Instant) -> Vec<crossings::Crossing> {
        self.crossings.borrow().recent(now)
    }

    /// Takes the queued actions.
    pub fn take_actions(&self) -> Vec<ClientAction> {
        if self.actions.borrow().is_empty() { Vec::new() } else { self.actions.take() }
    }

    /// Queues a wake-up for clients blocked on a key; the driver performs it.
    pub(crate) fn wake_later(&self, key: ReadyKey) {
        self.add_action(ClientAction::Feed(key));
    }

    pub(crate) fn add_action(&self, action: ClientAction) {
        self.actions.borrow_mut().push(action);
    }

    /// Counts a client's subscriptions of all kinds.
    pub(crate) fn subscription_count(&self, client: &ClientInfo) -> usize {
        let channels = self.channels_at(client.role.get()).borrow();
        channels.count(client.id, &[Kind::Channel, Kind::Pattern, Kind::Shard])
    }

    /// Implements `CONFIG RESETSTAT`.
    pub(crate) fn reset_statistics(&self) {
        self.commands_count.set(0);
        self.connections_count.set(0);
        self.traffic.reset();
        self.usage.hit_count.set(0);
        self.usage.miss_count.set(0);
        self.usage.evicted_count.set(0);
        self.usage.expired_count_reset.set(self.usage.expired_count.get());
        self.statistics.borrow_mut().reset();
    }

    /// Adds a new connection.
    pub(crate) fn register(&self, info: Rc<ClientInfo>) {
        self.clients.borrow_mut().insert(info.id, info);
        self.connections_count.update(|count| count + 1);
    }

    /// Removes all state of a disconnected client.
    pub(crate) fn leave(&self, client: ClientId) {
        self.unsubscribe_all(client);
        self.stop_waiting(client);
        self.clients.borrow_mut().remove(&client);
        self.stop_tracking(client);
    }

    /// Ends a client's subscriptions and its `MONITOR`.
    pub(crate) fn unsubscribe_all(&self, client: ClientId) {
        self.channels.borrow_mut().leave(client);
        self.sentinel_channels.borrow_mut().leave(client);
        self.monitors.borrow_mut().remove(&client);
    }

    /// Sets a parameter of Redis, by any of its names.
    ///
    /// # Errors
    /// The parameter is unknown or the value is invalid. The message matches Redis.
    pub fn set(&self, name: &str, value: &str) -> Result<(), String> {
        self.apply_settings([check_parameter(name, value)?]);
        Ok(())
    }

    /// Has parameters show what the node's own settings amount to. `maxclients` cannot exceed that.
    pub fn show_settings(&self, values: impl IntoIterator<Item = (&'static str, String)>) {
        self.apply_settings(values);
        self.clients_limit.set(Some(self.clients_max()));
    }

    /// Returns how many clients may be connected.
    #[must_use]
    pub fn clients_max(&self) -> usize {
        let set =
            usize::try_from(self.settings.borrow().number("maxclients")).unwrap_or(usize::MAX);
        set.min(self.clients_limit.get().unwrap_or(usize::MAX))
    }

    /// Closes the connections that have been idle for longer than `timeout`, unless they wait.
    pub fn close_idle(&self, now: Instant) {
        let timeout_ms = 1_000 * self.settings.borrow().number("timeout").unsigned_abs();
        if timeout_ms == 0 {
            return;
        }
        for info in self.clients.borrow().values() {
            if now.since(info.active.get()) > timeout_ms
                && self.subscription_count(info) == 0
                && !self.monitors.borrow().contains(&info.id)
                && !self.waiters.borrow().is_waiting(info.id)
            {
                self.add_action(ClientAction::Close(info.id));
            }
        }
    }

    /// Stores checked parameters, and refreshes the cached values that every command reads.
    pub(crate) fn apply_settings(&self, checked: impl IntoIterator<Item = (&'static str, String)>) {
        checked.into_iter().for_each(|one| self.settings.borrow_mut().keep(one));
        let settings = self.settings.borrow();
        let size = |name| usize::try_from(settings.number(name)).unwrap_or(usize::MAX);
        let thresholds = Thresholds {
            slow_micros: settings.number("slowlog-log-slower-than"),
            slow_count_max: size("slowlog-max-len"),
            event_ms: size("latency-monitor-threshold") as u64,
        };
        self.statistics.borrow_mut().set_thresholds(thresholds);
        let classes = settings.get("notify-keyspace-events").and_then(EventClasses::parse);
        self.classes.set(classes.unwrap_or_default());
        self.usage.cache.set(settings.cache());
        self.limit_tracking();
        self.set_outage(self.outage());
    }

    /// How long a script may run before other commands get `BUSY`.
    pub fn busy_after_ms(&self) -> u64 {
        u64::try_from(self.settings.borrow().number("busy-reply-threshold")).unwrap_or(u64::MAX)
    }

    /// Records that a script on any node is blocking all clients, or has stopped. The report is
    /// repeated while the script runs.
    pub fn set_busy(&self, script: Option<BusyScript>, took: Millis, now: Instant) {
        self.busy_until.set(script.is_some().then(|| now.plus(BUSY_MS)));
        self.busy.replace(script.map(|script| (script, now.minus(took.0))));
    }

    /// Returns for how many milliseconds a script has run, if it blocks all clients.
    #[must_use]
    #[inline]
    pub fn busy_ms(&self, now: Instant) -> Option<u64> {
        self.busy_until.get()?;
        self.busy(now).map(|(_, started)| now.since(started))
    }

    /// Returns the name of the command that blocks all clients, unless it is a script.
    pub fn busy_command(&self, now: Instant) -> Option<String> {
        let (busy, _) = self.busy(now).filter(|(busy, _)| busy.name.is_empty())?;
        let name = busy.command.split(|byte| *byte == b' ').find(|word| !word.is_empty());
        Some(name.unwrap_or(b"EXEC").to_ascii_uppercase().escape_ascii().to_string())
    }

    /// The script that blocks all clients, and when it started.
    pub(crate) fn busy(&self, now: Instant) -> Option<(BusyScript, Instant)> {
        self.busy_until.get().filter(|until| now < *until)?;
        self.busy.borrow().clone()
    }

    /// Returns who listens to the changes of keys, as far as this hub knows.
    pub fn listeners(&self) -> Listeners {
        let has_readers = self.is_tracking() || !self.waiters.borrow().is_empty();
        Listeners { has_subscribers: self.classes.get().is_enabled(), has_readers }
    }

    /// Starts a pause. If one is active, the later deadline and the stricter mode apply.
    pub(crate) fn pause(&self, mut pause: Pause, now: Instant) {
        if let Some(active) = self.pause.get().filter(|active| active.until > now) {
            pause.until = pause.until.max(active.until);
            pause.is_write_only &= active.is_write_only;
        }
        self.pause.set(Some(pause));
    }

    pub(crate) fn unpause(&self) {
        if self.pause.take().is_some() {
            self.add_action(ClientAction::Resume);
            self.recheck_all();
        }
    }

    /// Whether a pause is set, even if it has expired.
    pub(crate) fn has_pause(&self) -> bool {
        self.pause.get().is_some()
    }

    /// Returns the end of the current pause, if it applies. `writes` is true for a write command.
    pub(crate) fn paused(&self, writes: bool, now: Instant) -> Option<Instant> {
        let pause = self.pause.get()?;
        if pause.until <= now {
            self.pause.set(None);
            return None;
        }
        (writes || !pause.is_write_only).then_some(pause.until)
    }
}
