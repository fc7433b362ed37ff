//! The node's state and its one entrance.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use causality::{Actor, Instant, Millis, NodeId};
use placement::ViewHash;
use replica::{ENTRIES_AHEAD, Replica, ReplicaError, Settings, prefetch_entries};
use storage::{ByShard, Entry, Store, StoreError};
use thiserror::Error;
use wire::Message;

use crate::calls::Calls;
use crate::config::Config;
use crate::event::{Event, Outbox};
use crate::exchange::Exchange;
use crate::fallbacks::Fallbacks;
use crate::forwarding::{Forwards, TAKEN_BIT};
use crate::freshness::Freshness;
use crate::hints::Hints;
use crate::housekeeping::Housekeeping;
use crate::ledger::{Ledger, Micros};
use crate::membership::Membership;
use crate::membership::roster::Known;
use crate::mutation::Mutation;
use crate::primaries::Primaries;
use crate::relays::Relays;
use crate::repairs::Repairs;
use crate::sealing::Rounds;
use crate::sessions::Sessions;
use crate::shard_set::ShardSet;
use crate::snapshot_sync::SnapshotSyncs;
use crate::startup::Startup;
use crate::status::Delivered;
use crate::time::{Clocks, ClusterClock};
use crate::topology::Topology;
use crate::transfers::Transfers;
use crate::verification::Verification;
use crate::waiting_ops::WaitingOps;
use crate::whole_commands::WholeCommands;
use crate::works::Works;

/// Why a node did not start. Nothing was written.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The configuration contradicts itself.
    #[error("{0}")]
    Config(String),
    /// A shard could not be opened from what the store holds.
    #[error("shard {shard} cannot be opened: {source}")]
    Shard {
        /// The shard.
        shard: u16,
        /// Why.
        source: ReplicaError,
    },
    /// What the last checkpoint does not cover could not be read.
    #[error("{0}")]
    Log(#[from] StoreError),
}

/// What is known of a peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Peer {
    pub(crate) is_linked: bool,
    /// Since when, the last time.
    pub(crate) linked_since: Instant,
    pub(crate) last_heard: Instant,
    /// When it surely was up: what arrives may have left long ago.
    pub(crate) lived_until: Instant,
    /// It keeps no operation for an owner that was written before this, as it said last.
    pub(crate) handed_over: Millis,
    /// Shards that differed from ours when clocks were compared last.
    pub(crate) shards_differing: usize,
    /// The view by which it acts, as it has said on the present link.
    pub(crate) view: Option<ViewHash>,
    /// Since when it has seemed to be down.
    pub(crate) absent_since: Option<Instant>,
}

/// One node. It owns its store; the driver reaches it through [`Node::store_mut`].
///
/// All that a node does is written for `Node<dyn Store>`, which every node is read as. So it is
/// compiled once, in this crate, and not again by whoever brings another store.
#[derive(Debug)]
pub struct Node<S: ?Sized> {
    pub(crate) config: Config,
    pub(crate) topology: Topology,
    pub(crate) replicas: ByShard<Replica>,
    pub(crate) peers: BTreeMap<NodeId, Peer>,
    pub(crate) membership: Membership,
    pub(crate) calls: Calls,
    pub(crate) forwards: Forwards,
    pub(crate) primaries: Primaries,
    pub(crate) hints: Hints,
    pub(crate) relays: Relays,
    pub(crate) waiting_ops: WaitingOps,
    pub(crate) repairs: Repairs,
    pub(crate) fallbacks: Fallbacks,
    pub(crate) rounds: Rounds,
    pub(crate) housekeeping: Housekeeping,
    pub(crate) sessions: Sessions,
    pub(crate) freshness: Freshness,
    pub(crate) snapshot_syncs: SnapshotSyncs,
    pub(crate) transfers: Transfers,
    pub(crate) verification: Verification,
    /// Shards whose log may hold operations that not every owner has reported.
    pub(crate) unstable: ShardSet,
    pub(crate) whole_commands: WholeCommands,
    pub(crate) works: Works,
    pub(crate) delivered: Delivered,
    pub(crate) exchange: Exchange,
    pub(crate) ledger: Ledger,
    /// What the driver says of how long the next event has waited.
    pub(crate) waited_ms: u64,
    /// Requests of peers that were left undone, because nobody waited for them any more.
    pub(crate) late_count: u64,
    /// Incarnations begun since the start, each because peers knew more of the one before.
    pub(crate) incarnations_begun: u64,
    /// What the driver says of its steady clock.
    pub(crate) steady: Option<Micros>,
    pub(crate) clock: ClusterClock,
    /// Until the node serves.
    pub(crate) startup: Option<Startup>,
    pub(crate) next_request: u64,
    pub(crate) next_round: Instant,
    /// When it was last done what is due.
    pub(crate) looked_after: Instant,
    #[cfg(feature = "mutation")]
    pub(crate) mutation: Option<Mutation>,
    /// The last field, since its size is not known where it is used.
    pub(crate) store: S,
}

/// When a node wrote last, if it ever did.
fn latest(replicas: &ByShard<Replica>) -> Option<Millis> {
    let times = replicas.values().map(|replica| replica.last_time().millis());
    times.max().filter(|latest| *latest > Millis(0))
}

/// Where the numbers of requests begin. Peers may still answer what an earlier process of this
/// node has asked, and must not be taken to answer this one: numbers go with the clock, and take
/// five bytes at most for the first hours.
const fn first_request(started: Millis) -> u64 {
    (started.0 % (1 << 25)) << 10
}

impl<S: Store + 'static> Node<S> {
    /// Opens a node over its store, and does again what the store's last checkpoint does not cover.
    ///
    /// # Errors
    /// [`OpenError`] says which setting or shard is to blame.
    pub fn open(config: Config, mut store: S, clocks: Clocks) -> Result<Self, OpenError> {
        let (now, started) = (clocks.now, clocks.started());
        let kept = Known::read(&mut store, config.shard_count).map_err(OpenError::Config)?;
        let bootstrapping = kept.as_ref().map(|kept| kept.bootstrapping.clone());
        let known = kept.map(|kept| (kept.roster, kept.base));
        let membership =
            Membership::new((now, started), &config, known).map_err(OpenError::Config)?;
        let topology = membership.topology(&config).map_err(OpenError::Config)?;
        let me = Actor::new(config.me, config.incarnation);
        let mut replicas = ByShard::default();
        for shard in held_shards(&mut store, &topology, config.me)? {
            replicas.insert(shard, open_shard(&mut store, shard, me)?);
        }
        let at = started.max(latest(&replicas).unwrap_or_default());
        let fallback = replay(&mut replicas, &mut store, (me, config.shard_count), at)?;
        let clock = ClusterClock::new(&clocks, latest(&replicas), config.exchange_interval_ms);
        let owners = |shard| topology.owners(shard).iter().map(|owner| owner.node).collect();
        let whose = (config.me, config.incarnation, config.shard_count);
        let (fallbacks, left_over) = Fallbacks::open(whose, owners, &mut store, &fallback, at)?;
        let peers = membership.others(config.me);
        let peers = peers.into_iter().map(|peer| (peer, Peer::default())).collect();
        let unstable = replicas.shards().collect();
        let led_count = if config.coordination.has_primaries { config.shard_count } else { 0 };
        let mut node = Self {
            topology,
            replicas,
            peers,
            membership,
            calls: Calls::default(),
            forwards: Forwards::default(),
            primaries: Primaries::new(now, led_count),
            hints: Hints::default(),
            relays: Relays::default(),
            waiting_ops: WaitingOps::default(),
            repairs: Repairs::default(),
            fallbacks,
            rounds: Rounds::default(),
            housekeeping: Housekeeping::default(),
            sessions: Sessions::default(),
            freshness: Freshness::default(),
            snapshot_syncs: SnapshotSyncs::default(),
            unstable,
            whole_commands: WholeCommands::default(),
            works: Works::default(),
            delivered: Delivered::default(),
            exchange: Exchange::default(),
            ledger: Ledger::default(),
            waited_ms: 0,
            late_count: 0,
            incarnations_begun: 0,
            steady: None,
            clock,
            startup: Some(Startup::new(now)),
            next_request: first_request(started),
            next_round: now,
            looked_after: Instant(0),
            transfers: Transfers::default(),
            verification: Verification::default(),
            #[cfg(feature = "mutation")]
            mutation: None,
            config,
            store,
        };
        node.resume_transfers(now, bootstrapping);
        left_over.into_iter().for_each(|(owner, named)| node.hint(now, owner, named));
        node.watch_again(now);
        node.take_stock();
        node.fit_primaries(now, &mut Outbox::default());
        Ok(node)
    }

    /// Returns the store, for flushing and checkpoints.
    pub const fn store_mut(&mut self) -> &mut S {
        &mut self.store
    }

    /// Ends the node and hands its store back, for closing.
    pub fn into_store(self) -> S {
        self.store
    }
}

impl<S: Store + 'static> Deref for Node<S> {
    type Target = Node<dyn Store>;

    fn deref(&self) -> &Self::Target {
        self
    }
}

impl<S: Store + 'static> DerefMut for Node<S> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self
    }
}

impl Node<dyn Store> {
    /// Takes one event.
    pub fn handle(&mut self, now: Instant, event: Event, out: &mut Outbox) {
        let (replies_before, is_woken) = (out.replies.len(), matches!(event, Event::Woken));
        self.follow_orders(now, out);
        self.drop_given_up(now, out);
        self.end_tenures(now, out);
        match event {
            Event::Called { request, call } => {
                assert!(request.0 & TAKEN_BIT == 0, "drivers leave the top bit to the node");
                match self.is_starting() {
                    true => self.call_later(request, call, out),
                    false => self.called(now, request, call, out),
                }
            }
            Event::Received { from, message } => self.received(now, from, message, out),
            Event::LinkUp(peer) => self.link_up(now, peer, out),
            Event::LinkDown(peer) => self.link_down(now, peer, out),
            Event::Gone(peer) => self.peer_is_gone(now, peer),
            Event::Woken => {}
        }
        if is_woken || now != self.looked_after {
            self.looked_after = now;
            self.look_after(now, out);
        }
        self.answer_whole(replies_before, out);
        self.return_forwarded(replies_before, out);
    }

    /// Does what is due. Once in a millisecond is enough: what comes due within it says so by its
    /// deadline, and the driver wakes the node.
    fn look_after(&mut self, now: Instant, out: &mut Outbox) {
        if now >= self.next_round {
            self.clock.look(now, self.next_round);
            self.compare_clocks(now, out);
            self.next_round = now.plus(self.config.exchange_interval_ms);
            self.begin_round(now, out);
            self.advance_view(now, out);
            self.move_shards(now, out);
        }
        self.remove_ended(now, out);
        self.reclaim_trimmed(now, out);
        self.fit_trees(now);
        self.follow_startup(now, out);
        self.gossip(now, out);
        self.replace_slow_relays(now, out);
        self.hedge_forwards(now, out);
        self.ask_late(now, out);
        self.replay_hints(now, out);
        self.verify(now, out);
        self.look_after_waiting_ops(now, out);
        self.look_after_primaries(now, out);
        self.give_up_late(now, out);
        self.give_up_forwards(now, out);
    }

    /// Tells how long the next events have waited before they are handed in. What peers ask for
    /// says for how long they wait; what is over when it is taken is left undone.
    pub const fn set_waited(&mut self, waited_ms: u64) {
        self.waited_ms = waited_ms;
    }

    /// How much longer a peer waits for what it asked; nothing when it does not.
    pub(crate) fn patience_left(&mut self, patience_ms: u64) -> Option<u64> {
        if self.is_mutated(Mutation::DeadlineIgnored) {
            return Some(patience_ms);
        }
        let left = patience_ms.checked_sub(self.waited_ms).filter(|left| *left > 0);
        self.late_count += u64::from(left.is_none());
        left
    }

    /// Returns when the node wants to be woken.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let waits = [
            self.calls.next_deadline(),
            self.next_forward_deadline(),
            self.hints.next_deadline(),
            self.relays.next_deadline(),
            self.waiting_ops.next_deadline(),
            self.primaries.next_deadline(),
            self.housekeeping.trimmed.next_deadline(),
        ];
        let startup = self.startup.as_ref().map(Startup::deadline);
        let dues = [self.next_round, self.next_end(), self.next_tree()];
        let rounds = [self.membership.next_deadline(), self.next_verification()];
        waits.into_iter().chain([startup]).flatten().chain(dues).chain(rounds).min()
    }

    /// Writes every shard's state, so that a checkpoint of the store covers it.
    ///
    /// # Errors
    /// The store failed.
    pub fn save_states(&mut self) -> Result<(), ReplicaError> {
        for replica in self.replicas.iter_mut().map(|(_, replica)| replica) {
            replica.save_state(&mut self.store)?;
        }
        self.known().write(&mut self.store, self.config.shard_count)?;
        if self.is_mutated(Mutation::FallbacksForgotten) {
            return self.fallbacks.save_names(&mut self.store);
        }
        self.fallbacks.save(&mut self.store)
    }

    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        node == self.config.me || self.peers.get(&node).is_some_and(|peer| peer.is_linked)
    }

    pub(crate) const fn new_request(&mut self) -> wire::RequestId {
        self.next_request += 1;
        wire::RequestId(self.next_request)
    }

    pub(crate) fn send(&self, to: NodeId, message: Message, out: &mut Outbox) {
        if self.is_reachable(to) {
            out.sends.push((to, message));
        }
    }

    fn link_up(&mut self, now: Instant, peer: NodeId, out: &mut Outbox) {
        // It may be somebody of whom this node has not heard: its links are made for those who know
        // the cluster's secret only, and the two tell each other who the members are.
        let held = self.peers.entry(peer).or_default();
        held.is_linked = true;
        (held.linked_since, held.last_heard) = (now, now);
        self.ask_for_clock(now, peer, out);
        self.ask_what_is_known(peer, out);
        self.tell_view(peer, out);
        self.tell_terms(now, peer, out);
        self.reconcile(now, peer, out);
        self.hints.link_up(now, peer, self.hint_patience_ms());
        self.round_to(now, peer, out);
        self.ask_newcomer(peer, out);
    }

    fn link_down(&mut self, now: Instant, peer: NodeId, out: &mut Outbox) {
        if let Some(held) = self.peers.get_mut(&peer) {
            held.is_linked = false;
            held.view = None;
        }
        self.clock.forget(peer);
        self.forget_follower(now, peer);
        self.exchange.asks.forget(peer);
        self.transfers.doubt(peer);
        self.replace_relay(peer, out);
        self.ask_without(now, peer, out);
        self.lose_forwards(now, peer, out);
        self.give_up_snapshot_syncs_from(peer);
    }
}

fn open_shard(store: &mut dyn Store, shard: u16, me: Actor) -> Result<Replica, OpenError> {
    let opened = Replica::open(shard, me, Settings::default(), store);
    opened.map_err(|source| OpenError::Shard { shard, source })
}

/// Does again what the store's last checkpoint does not cover, and opens shards of which only that
/// is left. Returns what is of no shard but of fallback replicas.
fn replay(
    replicas: &mut ByShard<Replica>,
    store: &mut dyn Store,
    (me, shard_count): (Actor, u16),
    now: Millis,
) -> Result<Vec<Entry>, OpenError> {
    let (mut part, mut fallback) = (Vec::new(), Vec::new());
    while store.replay(&mut part)? {
        for entries in part.chunks(ENTRIES_AHEAD) {
            prefetch_entries(store, replicas, entries);
            for entry in entries {
                let shard = entry.shard;
                if shard >= shard_count {
                    fallback.push(entry.clone());
                    continue;
                }
                if !replicas.contains(shard) {
                    replicas.insert(shard, open_shard(store, shard, me)?);
                }
                let replica = replicas.get_mut(shard).expect("it is open");
                let replayed = replica.replay(store, now, entry);
                replayed.map_err(|source| OpenError::Shard { shard, source })?;
            }
        }
        part.clear();
    }
    Ok(fallback)
}

/// The shards that are owned, and those whose state is here.
fn held_shards(
    store: &mut dyn Store,
    topology: &Topology,
    me: NodeId,
) -> Result<BTreeSet<u16>, OpenError> {
    let mut held: BTreeSet<u16> = topology.shards_of(me).into_iter().collect();
    for shard in 0..topology.shard_count() {
        let state = store
            .state(shard)
            .map_err(|source| OpenError::Shard { shard, source: source.into() })?;
        if state.is_some() {
            held.insert(shard);
        }
    }
    Ok(held)
}
