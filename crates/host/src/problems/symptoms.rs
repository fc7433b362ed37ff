//! What is wrong, as far as one node can see by itself: a function of plain facts.

use api::{Away, Level, keyspace_name};
use causality::NodeId;
use node::{BacklogStatus, ClockAgreement, HomeState, KeyspaceStatus, LossKind, LossRecord};
use sorted::{VecMap, VecSet};

use super::kinds::{self, Kind};

/// A peer that lacks a write for longer than this lags.
const LAG_MS: u64 = 5_000;
/// A backlog that has grown for this long is no burst.
const GROWING_MS: u64 = 60_000;
/// A smaller log is not worth a word.
const LOG_SIZE_USUAL: u64 = 16 << 20;
const CALLS_WAITING_MAX: usize = 10_000;
pub(super) const DAY_MS: u64 = 24 * 3_600 * 1_000;
const CERTIFICATE_MS: u64 = 14 * DAY_MS;
pub(super) const BACKUP_AGE_MS: u64 = 300_000;
const FEED_LAG_MS: u64 = 60_000;
/// A change of members that makes no progress for this long stands still.
const STALL_MS: u64 = 60_000;
/// If more nodes of a datacenter are down, they are one problem.
const NAMED_COUNT_MAX: usize = 8;

/// Something that is wrong.
#[derive(Debug)]
pub(super) struct Symptom {
    pub(super) kind: &'static Kind,
    /// What tells it from others of its kind, in the same words at every node.
    pub(super) subject: String,
    pub(super) nodes: Vec<u32>,
    pub(super) what: String,
    /// In place of its kind's.
    pub(super) action: Option<String>,
}

/// What a node knows at one moment. The default is a single node that is well.
#[derive(Debug, Default)]
pub(super) struct Facts {
    pub(super) me: u32,
    pub(super) datacenter: String,
    pub(super) is_starting: bool,
    pub(super) is_unfounded: bool,
    pub(super) lost_shards_count: usize,
    pub(super) peers: Vec<Peer>,
    /// The bytes of the log that are kept until all owners have them.
    pub(super) log_size: u64,
    pub(super) shard_count: usize,
    pub(super) needs: Vec<UsualNeed>,
    pub(super) busy_ms: Option<u64>,
    /// What is busy, unless it is a script.
    pub(super) busy_command: Option<String>,
    /// The limit, if it is reached or has just refused a client.
    pub(super) clients_max: Option<usize>,
    /// The cluster had other members, and is meant to have more copies.
    pub(super) is_left_alone: bool,
    pub(super) under_replicated_count: usize,
    pub(super) leaderless_count: usize,
    pub(super) keyspaces: Vec<KeyspaceStatus>,
    pub(super) backlogs: Vec<BacklogStatus>,
    /// The free bytes, if they are too few.
    pub(super) disk_low: Option<u64>,
    /// The size of the expired keys, and the datacenters that they wait for, if the disk is low.
    pub(super) expired_size: u64,
    pub(super) awaited_datacenters: Vec<String>,
    /// For how long a flush has hung.
    pub(super) hung_ms: Option<u64>,
    pub(super) disk_lasts_ms: Option<u64>,
    pub(super) damaged_count: usize,
    pub(super) fetching: Option<String>,
    pub(super) is_order_suspended: bool,
    pub(super) waiting_count: usize,
    pub(super) clock: Option<ClockAgreement>,
    pub(super) backup_age_ms: Option<u64>,
    pub(super) backup_losses: Option<String>,
    pub(super) feed_lag_ms: Option<u64>,
    pub(super) certificate_left_ms: Option<u64>,
    /// What a change of members or settings is about, and for how long it has made no progress.
    pub(super) change: Option<(String, u64)>,
    pub(super) has_lost_rows: bool,
    /// The datacenters that may have lost acknowledged writes, each with its nodes.
    pub(super) lost_quorums: Vec<(String, Vec<u32>)>,
    /// The kinds of losses that the node has counted lately.
    pub(super) losses: Vec<(LossKind, LossRecord)>,
    pub(super) has_unrepaired: bool,
    /// Parts of wholes: refused requests, conflicting writes, stale reads.
    pub(super) refused: (u64, u64),
    pub(super) conflicts: (u64, u64),
    pub(super) stale_reads: (u64, u64),
}

/// Another member.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: u32,
    pub(super) datacenter: String,
    pub(super) is_joining: bool,
    pub(super) reach: Reach,
    /// Why it has no link, if the reason is a secret or a certificate.
    pub(super) refusal: Option<String>,
    /// For how long it has said only that it is busy.
    pub(super) stalled_ms: Option<u64>,
    /// How many writes of this node it lacks, and for how long.
    pub(super) behind: (u64, u64),
    pub(super) has_dropped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Linked,
    /// It answers only through another node.
    Relayed,
    Silent,
}

/// Which owners a command needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Level(Level),
    /// In a linearizable keyspace: those of this level, whatever its defaults say.
    Majority(Level),
    /// Those of this level, because one has been silent for longer than a bound on staleness.
    Freshness(Level),
}

/// What some keyspaces need by default, and the shards that lack it.
#[derive(Debug)]
pub(super) struct UsualNeed {
    pub(super) need: Need,
    pub(super) is_for_reads: bool,
    pub(super) is_for_writes: bool,
    /// Empty if it is all of them.
    pub(super) keyspaces: Vec<String>,
    pub(super) unavailable_count: usize,
}

/// Collects the symptoms of one node.
struct Found<'a>(&'a Facts, Vec<Symptom>);

/// Everything that is wrong by these facts.
pub(super) fn of(facts: &Facts) -> Vec<Symptom> {
    let mut found = Found(facts, Vec::new());
    if facts.is_unfounded && !facts.is_starting {
        let what = "The nodes are empty, and the cluster is not initialized".into();
        found.add(kinds::NOT_FOUNDED, String::new(), vec![facts.me], what);
        found.members();
        return found.1;
    }
    if facts.lost_shards_count > 0 {
        let what = "All replicas of some shards have lost their data".into();
        found.add(kinds::NOT_FOUNDED, String::new(), vec![facts.me], what);
    }
    found.keys();
    found.members();
    found.replication();
    found.data();
    found.losses();
    found.upkeep();
    found.traffic();
    facts.keyspaces.iter().for_each(|keyspace| found.home(keyspace));
    found.1
}

impl Found<'_> {
    fn add(&mut self, kind: &'static Kind, subject: String, nodes: Vec<u32>, what: String) {
        self.1.push(Symptom { kind, subject, nodes, what, action: None });
    }

    /// Adds a symptom of this node itself.
    fn own(&mut self, kind: &'static Kind, what: String) {
        self.add(kind, format!("node {}", self.0.me), vec![self.0.me], what);
    }

    /// Adds a symptom of nodes that are away, with what that costs here once it is worth a word.
    fn absent(&mut self, kind: &'static Kind, subject: String, nodes: Vec<u32>, what: String) {
        let Facts { me, log_size, .. } = self.0;
        if *log_size < LOG_SIZE_USUAL {
            return self.add(kind, subject, nodes, what);
        }
        let what = format!("{what}, and node {me} keeps {} MiB of log", log_size >> 20);
        let (id, flags) = match nodes[..] {
            [id] if kind.name == kinds::NODE_DOWN.name => (id.to_string(), "--yes"),
            _ => ("ID".into(), "--yes --force"),
        };
        let action =
            format!("{} `starling node remove {id} {flags}` releases the log.", kind.action);
        self.1.push(Symptom { kind, subject, nodes, what, action: Some(action) });
    }

    fn keys(&mut self) {
        let Facts { me, datacenter, shard_count: all, .. } = self.0;
        let is_cut = |peer: &Peer| peer.reach == Reach::Relayed && peer.datacenter == *datacenter;
        let is_cut = self.0.peers.iter().any(is_cut);
        // Behind a cut link a node may lack what the others of its datacenter have.
        let (word, place) =
            if is_cut { ("at", format!("node {me}")) } else { ("in", datacenter.clone()) };
        for usual in self.0.needs.iter().filter(|usual| usual.unavailable_count > 0) {
            let UsualNeed { unavailable_count: count, keyspaces, .. } = usual;
            let (name, how) = match usual.need {
                Need::Level(level) => (level.name(), format!("at level {level}")),
                Need::Majority(_) => ("majority", "by a majority".into()),
                Need::Freshness(_) => ("staleness", "within the staleness bound".into()),
            };
            let done = match (usual.is_for_reads, usual.is_for_writes) {
                (true, true) => "read or written",
                (true, false) => "read",
                (false, _) => "written",
            };
            let of = if keyspaces.is_empty() { "" } else { " of " };
            let keys = if count == all { "No key".into() } else { part(*count, *all) };
            let can = if count == all { "can" } else { "cannot" };
            let keyspaces = keyspaces.join(", ");
            let what = format!("{keys}{of}{keyspaces} {can} be {done} {how} {word} {place}");
            self.add(kinds::KEYS_UNAVAILABLE, format!("{place} {name}"), vec![*me], what);
        }
        if let Some(ms) = self.0.busy_ms {
            let (kind, name) = match &self.0.busy_command {
                Some(command) => (kinds::COMMAND_BUSY, &command[..]),
                None => (kinds::SCRIPT_BUSY, "A script"),
            };
            let what = format!("{name} in {datacenter} has run for {}", span(ms));
            self.add(kind, datacenter.clone(), Vec::new(), what);
        }
        for Peer { id, stalled_ms, .. } in &self.0.peers {
            if let Some(ms) = stalled_ms {
                let what =
                    format!("Node {id} is running, but has served nothing for {}", span(*ms));
                self.add(kinds::NODE_STALLED, format!("node {id}"), vec![*id], what);
            }
        }
        // A node without a link to the primary does not hear its claims, and uses a proxy.
        if self.0.leaderless_count > 0 && !is_cut && !self.0.is_starting {
            let shards = part(self.0.leaderless_count, *all);
            let what = format!("{shards} have no primary in {datacenter}");
            self.add(kinds::NO_PRIMARY, datacenter.clone(), vec![*me], what);
        }
    }

    fn members(&mut self) {
        let Facts { me, datacenter: here, peers, .. } = self.0;
        let mut by_datacenter: VecMap<&String, Vec<&Peer>> = VecMap::new();
        peers.iter().for_each(|peer| by_datacenter.entry(&peer.datacenter).or_default().push(peer));
        for (name, peers) in by_datacenter {
            // One that is being added has no clients and no data of its own yet.
            let is_new = peers.iter().all(|peer| peer.is_joining);
            if name != here && !is_new && peers.iter().all(|peer| peer.reach == Reach::Silent) {
                let refusal = peers.iter().find_map(|peer| peer.refusal.as_deref());
                let why = refusal.unwrap_or("it is down, or cut off");
                let what = format!("{name} does not answer {here}: {why}");
                let nodes = peers.iter().map(|peer| peer.id).collect();
                self.absent(kinds::DATACENTER_DOWN, name.clone(), nodes, what);
                continue;
            }
            let silent = peers.iter().filter(|peer| peer.reach == Reach::Silent);
            let silent = Vec::from_iter(silent.map(|peer| peer.id));
            let are_many = silent.len() > NAMED_COUNT_MAX;
            if are_many {
                let what = format!("{} nodes in {name} do not answer", silent.len());
                self.absent(kinds::NODE_DOWN, format!("nodes in {name}"), silent, what);
            }
            for Peer { id, reach, refusal, .. } in peers {
                let why = refusal.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
                let (a, b) = (*me.min(id), *me.max(id));
                match reach {
                    Reach::Linked => {}
                    Reach::Silent if are_many => {}
                    Reach::Relayed => {
                        let what = format!("Nodes {a} and {b} have no link to each other{why}");
                        self.add(kinds::LINK_DOWN, format!("nodes {a} and {b}"), vec![a, b], what);
                    }
                    Reach::Silent => {
                        let what = format!("Node {id} in {name} does not answer{why}");
                        self.absent(kinds::NODE_DOWN, format!("node {id}"), vec![*id], what);
                    }
                }
            }
        }
        let silent = peers.iter().filter(|peer| peer.reach == Reach::Silent);
        let silent: Vec<u32> = silent.map(|peer| peer.id).collect();
        if self.0.under_replicated_count > 0 && !silent.is_empty() {
            let shards = part(self.0.under_replicated_count, self.0.shard_count);
            let what = format!("{shards} have fewer reachable replicas than they should");
            self.add(kinds::COPIES_MISSING, String::new(), silent, what);
        }
        if self.0.is_left_alone {
            self.own(kinds::SINGLE_COPY, format!("Node {me} has the only remaining copy"));
        }
        if self.0.is_starting {
            self.own(
                kinds::NODE_STARTING,
                format!("Node {me} is checking its data with its peers"),
            );
        }
        if let Some((change, _)) = self.0.change.as_ref().filter(|(_, ms)| *ms >= STALL_MS) {
            self.add(
                kinds::CHANGE_STALLED,
                String::new(),
                Vec::new(),
                format!("{change} has stalled"),
            );
        }
    }

    fn slow_links(&mut self) {
        let me = self.0.me;
        for backlog in self.0.backlogs.iter().filter(|it| it.growing_ms >= GROWING_MS) {
            let BacklogStatus { datacenter, subscriber, wait_ms: Some(wait_ms), .. } = backlog
            else {
                continue;
            };
            let [written, carried] =
                [backlog.write_bytes_per_second, backlog.link_bytes_per_second]
                    .map(|rate| rate.div_ceil(1 << 10));
            let mut what = format!(
                "Node {me} writes {written} KiB/s, and its link to {datacenter} carries {carried} \
                 KiB/s. A new write waits {}",
                span(*wait_ms)
            );
            if let Some(ms) = self.0.disk_lasts_ms {
                what += &format!(", and the backlog fills the disk in {}", span(ms));
            }
            let subject = format!("node {me} to {datacenter}");
            self.add(kinds::LINK_TOO_SLOW, subject, vec![me, subscriber.0], what);
        }
    }

    fn replication(&mut self) {
        let me = self.0.me;
        self.slow_links();
        for peer in self.0.peers.iter().filter(|peer| peer.reach != Reach::Silent) {
            let Peer { id, behind: (count, ms), .. } = *peer;
            if ms > LAG_MS {
                let what = format!("Node {id} is {count} writes ({}) behind node {me}", span(ms));
                self.add(kinds::REPLICATION_LAG, format!("node {id}"), vec![id], what);
            }
            if peer.has_dropped {
                let what = format!("Node {id} reads too slowly, and messages to it are dropped");
                self.add(kinds::MESSAGES_DROPPED, format!("node {id}"), vec![id], what);
            }
        }
        if self.0.is_order_suspended {
            let what = format!("Causal order is suspended at node {me}, after a copy or a repair");
            self.own(kinds::ORDER_SUSPENDED, what);
        }
        if let Some(line) = &self.0.fetching {
            self.own(kinds::SHARDS_FILLING, format!("Node {me} has {line}"));
        }
    }

    fn data(&mut self) {
        let Facts { me, damaged_count, .. } = self.0;
        if let Some(free) = self.0.disk_low {
            self.low_disk(free);
        } else if let Some(ms) = self.0.disk_lasts_ms.filter(|ms| *ms < DAY_MS) {
            let what = format!("The disk of node {me} will be nearly full in {}", span(ms));
            self.own(kinds::DISK_FILLING, what);
        }
        if let Some(ms) = self.0.hung_ms {
            self.own(kinds::DISK_HUNG, format!("A flush on node {me} has hung for {}", span(ms)));
        }
        if *damaged_count > 0 {
            let what = format!("Node {me} has {damaged_count} damaged shards");
            self.own(kinds::SHARDS_DAMAGED, what);
        }
        if self.0.has_unrepaired {
            let what = format!("Node {me} differs from another replica, even after a repair");
            self.own(kinds::COPIES_DIFFER, what);
        }
        for (name, nodes) in &self.0.lost_quorums {
            let what =
                format!("Most copies in {name} were lost at once: acknowledged writes may be lost");
            self.add(kinds::WRITES_LOST, name.clone(), nodes.clone(), what);
        }
        if self.0.has_lost_rows {
            let what = format!("Node {me} has lost rows, which are restored from other replicas");
            self.own(kinds::ROWS_LOST, what);
        }
    }

    fn low_disk(&mut self, free: u64) {
        let Facts { me, expired_size, awaited_datacenters, .. } = self.0;
        let what = format!("The disk of node {me} is nearly full: {} MiB are free", free >> 20);
        if *expired_size == 0 || awaited_datacenters.is_empty() {
            return self.own(kinds::DISK_LOW, what);
        }
        let awaited = awaited_datacenters.join(" and ");
        let size = expired_size.div_ceil(1 << 20);
        let what = format!("{what}, and {size} MiB of expired keys are kept for {awaited}");
        let action = Some(format!(
            "Free or add space, or bring {awaited} back. After `CONFIG SET maxmemory-policy \
             volatile-ttl` the expired keys are evicted, also those that {awaited} has renewed."
        ));
        let subject = format!("node {me}");
        self.1.push(Symptom { kind: kinds::DISK_LOW, subject, nodes: vec![*me], what, action });
    }

    fn losses(&mut self) {
        let me = self.0.me;
        for (loss, LossRecord { count, keyspaces, keys, .. }) in &self.0.losses {
            let place = Vec::from_iter(keyspaces.iter().map(keyspace_name)).join(", ");
            let (kind, event) = match loss {
                LossKind::LateRenewal => {
                    (kinds::KEYS_ENDED_EARLY, "renewals that came after their key was removed")
                }
                LossKind::UnconfirmedExpiry => {
                    (kinds::KEYS_ENDED_EARLY, "evictions of expired keys that may be renewed")
                }
                LossKind::DoubtedExpiry => {
                    (kinds::KEYS_ENDED_EARLY, "live keys that a wrong date has ended")
                }
                LossKind::ShortenedTtl => {
                    (kinds::KEYS_ENDED_EARLY, "TTLs that a wrong date has shortened")
                }
                LossKind::PresumedLogout => {
                    (kinds::KEYS_ENDED_EARLY, "sessions that were taken for logged out")
                }
                LossKind::UncheckedDelete => {
                    (kinds::DELETES_UNDONE, "deletes that a concurrent write may have undone")
                }
                LossKind::SupersededWrite => {
                    (kinds::WRITES_SUPERSEDED, "writes of a former home that FORCE has superseded")
                }
            };
            let mut what = format!("In {place}, node {me} has counted {event}: {count}");
            if !keys.is_empty() {
                let names = keys.iter().map(|(_, key)| format!("\"{}\"", short_name(key)));
                what += &format!(". Their keys include {}", Vec::from_iter(names).join(", "));
            }
            self.add(kind, format!("{event} at node {me}"), vec![me], what);
        }
    }

    fn upkeep(&mut self) {
        let me = self.0.me;
        if let Some(losses) = &self.0.backup_losses {
            let what = format!("In the archive, {losses}");
            self.add(kinds::BACKUP_DAMAGED, String::new(), Vec::new(), what);
        }
        if let Some(ms) = self.0.backup_age_ms.filter(|ms| *ms > BACKUP_AGE_MS) {
            let what = format!("The latest restore point is {} old", span(ms));
            self.add(kinds::BACKUP_LATE, String::new(), Vec::new(), what);
        }
        if let Some(ms) = self.0.feed_lag_ms.filter(|ms| *ms > FEED_LAG_MS) {
            let what = format!("The change feed is {} behind", span(ms));
            self.add(kinds::FEED_LATE, String::new(), Vec::new(), what);
        }
        if let Some(ms) = self.0.certificate_left_ms.filter(|ms| *ms < CERTIFICATE_MS) {
            let ends =
                if ms == 0 { "has expired".into() } else { format!("expires in {}", span(ms)) };
            let kind = if ms == 0 { kinds::CERTIFICATE_EXPIRED } else { kinds::CERTIFICATE_ENDING };
            self.own(kind, format!("The certificate of node {me} {ends}"));
        }
        match self.0.clock {
            Some(ClockAgreement::Wrong { ahead_ms }) => {
                let by = span(ahead_ms.unsigned_abs());
                let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
                let what = format!("The clock of node {me} is {by} {side} most others");
                self.own(kinds::CLOCK_WRONG, what);
            }
            Some(ClockAgreement::NoMajority) => {
                let what = "No majority of the nodes agrees on the time".into();
                self.add(kinds::CLOCKS_DISAGREE, String::new(), Vec::new(), what);
            }
            Some(ClockAgreement::Right | ClockAgreement::Unknown) | None => {}
        }
    }

    fn traffic(&mut self) {
        let Facts { me, waiting_count, .. } = self.0;
        let above = |(part, whole): (u64, u64), percent| {
            (part * 100 > whole * percent).then(|| (part * 100 / whole.max(1)).min(100))
        };
        if let Some(percent) = above(self.0.refused, 5) {
            let what = format!("Node {me} refuses {percent} % of its requests");
            self.own(kinds::REQUESTS_REFUSED, what);
        }
        if let Some(limit) = self.0.clients_max {
            let what = format!("Node {me} has reached its limit of {limit} clients");
            self.own(kinds::CLIENTS_REFUSED, what);
        }
        if *waiting_count > CALLS_WAITING_MAX {
            let what = format!("{waiting_count} commands on node {me} are waiting for replicas");
            self.own(kinds::CALLS_PILING, what);
        }
        if let Some(percent) = above(self.0.conflicts, 1) {
            let what = format!("{percent} % of the writes on node {me} conflict with another");
            self.own(kinds::CONFLICTS, what);
        }
        if let Some(percent) = above(self.0.stale_reads, 10) {
            let what = format!("{percent} % of the sampled reads on node {me} are stale");
            self.own(kinds::STALE_READS, what);
        }
    }

    fn home(&mut self, keyspace: &KeyspaceStatus) {
        let Facts { me, datacenter: here, .. } = self.0;
        let name = keyspace_name(keyspace.keyspace);
        let (kind, subject, what, action) = match (keyspace.state, &keyspace.home) {
            (HomeState::Moving, _) => {
                let awaited: VecSet<u32> = keyspace.awaited.iter().map(|NodeId(id)| *id).collect();
                let awaited: Vec<String> = awaited.iter().map(u32::to_string).collect();
                let awaited = awaited.join(", ");
                let what = format!("The home change of {name} is waiting for node {awaited}");
                (kinds::HOME_MOVING, name, what, None)
            }
            (HomeState::Away, Some(home)) => {
                let there = &home.datacenter;
                let verb = if home.is_linearizable { "LINEARIZABLE" } else { "HOME" };
                let command = format!("STARLING KEYSPACE {name} {verb} {here}");
                let peers = || self.0.peers.iter().filter(|peer| peer.datacenter == *there);
                let (what, action) = if peers().next().is_none() {
                    (
                        format!("{there}, the home of {name}, has left the cluster"),
                        format!("Give {name} another home: `{command}`"),
                    )
                } else if peers().any(|peer| peer.reach != Reach::Silent) {
                    (
                        format!("{here} cannot reach a primary in {there}, the home of {name}"),
                        format!(
                            "{there} is reachable. After a partition, wait until both have caught \
                             up. Otherwise start its stopped nodes, or fix links."
                        ),
                    )
                } else {
                    (
                        format!("{here} cannot reach {there}, the home of {name}"),
                        format!(
                            "Fix the network. If {there} is permanently lost: `{command} FORCE`"
                        ),
                    )
                };
                let is_merging = home.away == Away::Merge;
                let kind = if is_merging { kinds::HOME_MERGING } else { kinds::HOME_AWAY };
                (kind, format!("{name} in {here}"), what, Some(action))
            }
            (_, None) => {
                let what =
                    format!("Two datacenters have served the same queue or INCR id in {name}");
                // Any would do, but all nodes should advise the same.
                let all = self.0.peers.iter().map(|peer| &peer.datacenter[..]);
                let home = all.fold(&here[..], Ord::min);
                let action = format!(
                    "Queues, ids and locks need a home: `STARLING KEYSPACE {name} HOME {home}`. \
                     If merging is intended, dismiss this with `HOME none`."
                );
                (kinds::HOME_NEEDED, name, what, Some(action))
            }
            (_, Some(_)) => return,
        };
        self.1.push(Symptom { kind, subject, nodes: vec![*me], what, action });
    }
}

/// The start of a key, as printable text.
fn short_name(key: &[u8]) -> String {
    const SIZE_MAX: usize = 100;
    let rest = if key.len() > SIZE_MAX { "..." } else { "" };
    format!("{}{rest}", key[..key.len().min(SIZE_MAX)].escape_ascii())
}

fn part(count: usize, all: usize) -> String {
    if count == all { format!("All {all} shards") } else { format!("{count} of {all} shards") }
}

/// A duration in the largest unit of which it has two.
#[must_use]
pub fn span(ms: u64) -> String {
    let units = [(DAY_MS, "days"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let (unit, name) = units.into_iter().find(|(unit, _)| ms >= 2 * unit).unwrap_or((1, "ms"));
    format!("{} {name}", ms / unit)
}
