//! Opening a node over its store, and saving what the next process needs.

use causality::{Actor, Instant, Millis, NodeId};
use placement::View;
use replica::{
    PREFETCH_ENTRIES, Replica, ReplicaError, prefetch_entries, read_entries_ahead, removes_from,
};
use sorted::{VecMap, VecSet};
use storage::{ByShard, Entry, Store};
use wire::{Fitness, Rank, ShardId};

use super::Node;
use super::deferring::Deferred;
use super::eviction::Evictor;
use crate::anti_entropy::AntiEntropy;
use crate::backlogs::Backlogs;
use crate::cache::Cache;
use crate::changes::Changes;
use crate::cluster::bootstrap::{open_replica, resume_transfers};
use crate::cluster::contacts::watch_owners;
use crate::cluster::gossiping::saved_membership;
use crate::cluster::membership::Membership;
use crate::cluster::peer::Peer;
use crate::cluster::ranks::Ranks;
use crate::cluster::roster::SavedMembership;
use crate::cluster::settings::is_blank;
use crate::cluster::superseded::Superseded;
use crate::cluster::topology::Topology;
use crate::cluster::transfers::{Lack, Transfers};
use crate::config::{Config, Origin};
use crate::context::freshness::Settling;
use crate::context::pauses::Pauses;
use crate::context::winning_deletes::WinningDeletes;
use crate::context::{Context, Counts};
use crate::coordinator::Coordinator;
use crate::error::{OpenError, SettingsRefused};
use crate::event::Outbox;
use crate::fallbacks::{Fallbacks, OpRef};
use crate::handouts::Handouts;
use crate::ledger::Ledger;
use crate::ledger::tracking::track_after_restart;
use crate::losses::Losses;
use crate::losses::unconfirmed::UnconfirmedRemovals;
use crate::maintenance::Maintenance;
use crate::mutation::Mutation;
use crate::order::Order;
use crate::replication::Replication;
use crate::rewrites::Rewrites;
use crate::startup::Startup;
use crate::time::Clocks;
use crate::time::cluster_clock::ClusterClock;

impl<S: Store + 'static> Node<S> {
    /// Opens a node over its store, and replays the log since the store's last checkpoint.
    ///
    /// # Errors
    /// [`OpenError`] names the setting or shard at fault.
    pub fn open(configured: Config, mut store: S, clocks: Clocks) -> Result<Self, OpenError> {
        let (now, started) = (clocks.now, clocks.started());
        let (saved, membership) = read_membership(&mut store, &configured, &clocks)?;
        let view = &membership.roster.view;
        let config = Config { shard_count: view.settings().now.shard_count, ..configured.clone() };
        let topology = membership.topology(&config).map_err(OpenError::Config)?;
        let held = held_shards(&mut store, &topology, config.me)?;
        let trusted = saved.as_ref().filter(|_| !config.is_old_copy);
        let incomplete = incomplete_shards(&mut store, &held, trusted)?;
        let mut replicas = open_replicas(&config, &mut store, held)?;
        let at = started.max(latest(&replicas).unwrap_or_default());
        let mut removals = UnconfirmedRemovals::resumed(saved.as_ref().map(|it| &it.removals));
        let fallback = replay(&mut replicas, &mut store, &config, at, &mut removals)?;
        if fallback.is_empty() && is_corrected_founder(&configured, view, &replicas) {
            SavedMembership::erase(&mut store, config.shard_count)?;
            return Self::open(configured, store, clocks);
        }
        check_stated(&configured, view)?;
        let round_ms = config.exchange_interval_ms;
        let (fallbacks, hints) = Fallbacks::open(&config, &topology, &mut store, &fallback, at)?;
        let cx = Context {
            now,
            out: Outbox::default(),
            effects: Vec::new(),
            clock: ClusterClock::new(&clocks, latest(&replicas), round_ms, &config.limits),
            steady: None,
            processor_clock: replica::Stopwatch::NO_CLOCK,
            waited_ms: 0,
            pauses: Pauses::new(now),
            next_round: now,
            next_request: first_request(started),
            peers: unlinked_peers(&membership, &config),
            visited: None,
            membership,
            topology,
            unstable: replicas.shards().collect(),
            replicas,
            fallbacks,
            transfers: Transfers::default(),
            ranks: Ranks::default(),
            settling: Settling::resumed(saved.as_ref().map_or(Millis(0), |it| it.settled_until)),
            is_apart: false,
            diverged: VecSet::new(),
            fitness: Fitness::default(),
            winning_deletes: WinningDeletes::default(),
            cache: Cache::default(),
            unfinished: VecMap::new(),
            order: Order::default(),
            handouts: Handouts::default(),
            rewrites: Rewrites::default(),
            shared_writer: None,
            overlay: None,
            not_before: Millis(0),
            ledger: Ledger::default(),
            backlogs: Backlogs::default(),
            losses: Losses::resumed(removals),
            superseded: Superseded::default(),
            undecided_since: VecMap::new(),
            cramped_followers: VecSet::new(),
            changes: Changes::default(),
            counts: Counts::default(),
            observations: None,
            mutation: None,
            config,
            store,
        };
        let mut node = Self::around(cx);
        node.resume(&incomplete, saved.map(|saved| saved.ranks), hints);
        Ok(node)
    }

    /// Takes up what the previous process has left.
    fn resume(
        &mut self,
        incomplete: &VecMap<u16, Lack>,
        ranks: Option<VecMap<ShardId, Rank>>,
        hints: Vec<(NodeId, OpRef)>,
    ) {
        let cx: &mut Context = &mut self.cx;
        hints.into_iter().for_each(|(to, op)| self.replication.hints.store(cx.now, to, op));
        // Without a saved state to trust, all shards count as forgotten, whatever they hold.
        let is_trusted = ranks.is_some() && !cx.config.is_old_copy;
        if is_trusted && incomplete.values().any(|lack| *lack == Lack::Forgotten) {
            cx.note_emptied();
        }
        watch_owners(cx);
        resume_transfers(cx, incomplete, ranks.unwrap_or_default());
        cx.store.is_unordered().then(|| cx.note_unordered());
        track_after_restart(cx);
        cx.renew_causes();
        let is_own_held = |replica: &Replica| replica.is_held(replica.next_dot());
        if cx.replicas.values().any(is_own_held) {
            // The driver has not begun a new incarnation, and its next dots are taken.
            crate::cluster::incarnations::advance_incarnation(cx);
        }
        self.anti_entropy.verification.scrub_quarantined(cx);
        self.coordinator.primaries.on_view_changed(cx);
        self.replication.review_streams(cx.now);
    }

    fn around(cx: Context<S>) -> Self {
        Self {
            coordinator: Coordinator::new(&cx),
            replication: Replication::default(),
            anti_entropy: AntiEntropy::default(),
            maintenance: Maintenance::default(),
            startup: Startup::new(cx.now),
            evictor: Evictor::default(),
            deferred: Deferred::default(),
            cold_messages: super::ColdMessages::default(),
            pins: super::archiving::Pins::default(),
            expiries_due: Instant(0),
            timers_ran: Instant(0),
            cx,
        }
    }
}

impl Node<dyn Store> {
    /// Writes every shard's state, so that a checkpoint of the store covers it.
    ///
    /// # Errors
    /// The store failed.
    pub fn save_states(&mut self) -> Result<(), ReplicaError> {
        let says_so = self.is_unordered() || self.cx.is_mutated(Mutation::DisorderUnsaid);
        for replica in self.cx.replicas.iter_mut().map(|(_, replica)| replica) {
            assert!(says_so || !replica.is_installing(), "a snapshot goes around causal order");
            replica.save_state(&mut self.cx.store)?;
        }
        saved_membership(&self.cx).write(&mut self.cx.store, self.cx.config.shard_count)?;
        if self.cx.is_mutated(Mutation::FallbacksForgotten) {
            return Ok(());
        }
        self.cx.fallbacks.save(&mut self.cx.store)
    }
}

/// Refuses a configuration that states other settings than the cluster's latest known ones.
fn check_stated(config: &Config, view: &View) -> Result<(), SettingsRefused> {
    let settings = match &config.gossip.origin {
        Origin::Admitted(roster) if roster.view.settings() > view.settings() => {
            roster.view.settings()
        }
        _ => view.settings(),
    };
    let disagreement = settings.disagreement(&config.settings(), &config.stated);
    disagreement.map(SettingsRefused::Cluster).map_or(Ok(()), Err)
}

/// Replays the log since the last checkpoint, opening shards that exist only in the log. Returns
/// the entries that belong to fallback replicas.
fn replay(
    replicas: &mut ByShard<Replica>,
    store: &mut dyn Store,
    config: &Config,
    now: Millis,
    removals: &mut UnconfirmedRemovals,
) -> Result<Vec<Entry>, OpenError> {
    let (mut part, mut fallback) = (Vec::new(), Vec::new());
    while store.replay(&mut part)? {
        if store.has_any_rows_on_disk() {
            read_entries_ahead(store, replicas, &part);
        }
        for entries in part.chunks(PREFETCH_ENTRIES) {
            prefetch_entries(store, replicas, entries);
            for entry in entries {
                let shard = entry.shard;
                if shard >= config.shard_count {
                    fallback.push(entry.clone());
                    continue;
                }
                if !replicas.contains(shard) {
                    replicas.insert(shard, open_replica(config, store, shard)?);
                }
                let replica = replicas.get_mut(shard).expect("it is open");
                let replayed = replica.replay(store, now, entry);
                replayed.map_err(|source| OpenError::Shard { shard, source })?;
                if Actor::from_bits(entry.id.actor).node() == config.me
                    && let Some(key) = removes_from(entry)
                {
                    removals.insert(key);
                }
            }
        }
        part.clear();
    }
    for (_, replica) in replicas.iter_mut() {
        replica.end_replay(store);
    }
    Ok(fallback)
}

fn open_replicas(
    config: &Config,
    store: &mut dyn Store,
    shards: VecSet<u16>,
) -> Result<ByShard<Replica>, OpenError> {
    let mut replicas = ByShard::default();
    for shard in shards {
        replicas.insert(shard, open_replica(config, store, shard)?);
    }
    Ok(replicas)
}

/// The shards that are still to be bootstrapped. A node without saved state cannot distinguish a
/// first start from a lost disk, even as a founder.
fn incomplete_shards(
    store: &mut dyn Store,
    held: &VecSet<u16>,
    saved: Option<&SavedMembership>,
) -> Result<VecMap<u16, Lack>, OpenError> {
    let listed = saved.iter().flat_map(|saved| &saved.bootstrapping);
    let mut incomplete: VecMap<u16, Lack> = listed.map(|shard| (*shard, Lack::Missed)).collect();
    for shard in held {
        // The process may have ended between emptying a replica and the checkpoint that says so.
        if saved.is_none() || store.state(*shard)?.is_none() {
            incomplete.insert(*shard, Lack::Forgotten);
        }
    }
    Ok(incomplete)
}

/// The shards that this node owns, and those with saved state in the store.
fn held_shards(
    store: &mut dyn Store,
    topology: &Topology,
    me: NodeId,
) -> Result<VecSet<u16>, OpenError> {
    let mut held: VecSet<u16> = topology.shards_of(me).into_iter().collect();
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

/// The time of the latest write in any replica, if there is one.
fn latest(replicas: &ByShard<Replica>) -> Option<Millis> {
    let times = replicas.values().map(|replica| replica.last_time().millis());
    times.max().filter(|latest| *latest > Millis(0))
}

/// The first request id. Peers may still answer an earlier process of this node, and those
/// responses must not match new requests. So ids derive from the clock; they take at most five
/// bytes for the first hours.
const fn first_request(started: Millis) -> u64 {
    (started.0 % (1 << 25)) << 10
}

fn unlinked_peers(membership: &Membership, config: &Config) -> VecMap<NodeId, Peer> {
    membership.others(config.me).into_iter().map(|id| (id, Peer::default())).collect()
}

/// Returns what the store has saved of the members, and the membership that begins with it.
fn read_membership(
    store: &mut dyn Store,
    config: &Config,
    clocks: &Clocks,
) -> Result<(Option<SavedMembership>, Membership), OpenError> {
    let saved = SavedMembership::read(store).map_err(OpenError::Config)?;
    let membership = Membership::new(clocks.now, clocks.started(), config, saved.as_ref());
    Ok((saved, membership.map_err(OpenError::Config)?))
}

/// Whether the operator has corrected the file of a founder that was refused.
fn is_corrected_founder(configured: &Config, view: &View, replicas: &ByShard<Replica>) -> bool {
    configured.gossip.origin == Origin::Founder
        && is_blank(view, replicas)
        && view.settings().now != configured.settings()
}
