//! What the clients of all nodes are doing, and what a node's memory and disk are used for.

use api::{KeyType, keyspace_name};
use causality::NodeId;
use cells::Family;
use http::documents::operators::{
    FamilyTraffic, HotKey, LargeKey, NodeClients, SlowCommand, Traffic, Work,
};
use redis::{ClientFilter, ClientOrder};
use replica::KeySize;
use serde::{Deserialize, Serialize};
use sorted::{CompactSort as _, VecMap};

use super::peer_queries::{OPERATOR_TIMEOUT, REPORT_TIMEOUT};
use super::query::PeerQuery;
use crate::requests::Rate;
use crate::shared::Shared;

/// How many keys a list shows.
const KEYS_COUNT: usize = 10;
/// How many clients and slow commands are shown.
const ROWS_COUNT: usize = 100;

/// One node's part of [`Traffic`].
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct OwnTraffic {
    families: Vec<(String, String, Rate)>,
    hottest: Vec<HotKey>,
    largest: Vec<LargeKey>,
}

impl Shared {
    /// Ends a second of requests. Peers are told of it unless the node is idle.
    pub(crate) fn end_second(&self) {
        let was_idle = self.requests.own_rate().per_s == 0.0;
        self.requests.tick(self.platform.now());
        self.next_turn();
        let rate = self.requests.own_rate();
        if !was_idle || rate.per_s > 0.0 {
            let me = self.config.node.me.0;
            self.tell(self.peers_in_turn(), &PeerQuery::Load { node: me, rate });
        }
    }

    pub(crate) fn own_traffic(&self) -> OwnTraffic {
        let families = self.requests.recent().into_iter();
        // A key that is hot in the cluster may be less so at each node.
        let hottest = self
            .requests
            .hottest(4 * KEYS_COUNT)
            .into_iter()
            .map(|(of, key, per_s)| HotKey { keyspace: keyspace_name(of), key: key.into(), per_s });
        OwnTraffic {
            families: families.map(|((a, b), rate)| (a.into(), b.into(), rate)).collect(),
            hottest: hottest.collect(),
            largest: self.node.borrow().largest_keys().into_iter().map(large_key).collect(),
        }
    }

    /// The recent requests of every node that answers.
    pub(crate) async fn traffic(&self) -> Traffic {
        let answers = self.ask_peers(&PeerQuery::Traffic, REPORT_TIMEOUT).await;
        let parts = answers.values().filter_map(|answer| OwnTraffic::deserialize(answer).ok());
        sum(parts.chain([self.own_traffic()]))
    }

    /// Moves the node's counts of hits and misses to the hub.
    pub(crate) fn count_lookups(&self) {
        let lookups = self.node.borrow_mut().take_lookups();
        self.hub.count_lookups(lookups.hit_count, lookups.miss_count);
    }

    pub(super) fn work(&self) -> Work {
        self.count_lookups();
        let [hits, misses] = self.hub.lookups();
        let cpu_ms = self.platform.process().1.map(|it| it.user_ms + it.system_ms);
        Work { cpu_ms, hits, misses }
    }

    /// The clients of any node; `None` if it does not answer.
    pub(crate) async fn clients_of(&self, node: NodeId) -> Option<NodeClients> {
        if node == self.config.node.me {
            return Some(self.own_clients());
        }
        let answer = self.ask_peer(node, &PeerQuery::Connections, OPERATOR_TIMEOUT).await?;
        NodeClients::deserialize(answer).ok()
    }

    pub(crate) fn own_clients(&self) -> NodeClients {
        let all = ClientOrder::List(ClientFilter::default()).run(&self.hub, self.platform.now());
        let mut lines = Vec::from_iter(all.lines.lines());
        let idle = |line| fields(line).find(|(name, _)| *name == "idle")?.1.parse::<u64>().ok();
        lines.sort_by_cached_key(|line| idle(*line));
        let owned = |line| fields(line).map(|(name, value)| (name.into(), value.into())).collect();
        let slow_log = self.hub.slow_log(ROWS_COUNT).into_iter().map(|entry| SlowCommand {
            at_ms: entry.at.0,
            took_us: entry.micros,
            command: entry.args.join(&b' ').into(),
            client: entry.peer,
        });
        NodeClients {
            count: lines.len(),
            clients: lines.into_iter().take(ROWS_COUNT).map(owned).collect(),
            slow_log: slow_log.collect(),
        }
    }

    /// The bytes of memory by use. What the process has beyond the counted uses is `other`.
    pub(crate) fn memory_by_use(&self) -> VecMap<&'static str, u64> {
        let usage = self.usage();
        let counted = [
            ("memtable", usage.rows_bytes),
            ("cache", usage.cache_bytes),
            ("indexes", usage.other_bytes),
            ("clients", self.memory.size()),
        ];
        let mut all = VecMap::from(counted.map(|(name, size)| (name, size as u64)));
        let resident = self.platform.process().1.map(|process| process.resident_size);
        let other = resident.map(|size| size.saturating_sub(all.values().sum()));
        all.extend(other.map(|size| ("other", size)));
        all
    }

    /// The bytes of disk by use.
    pub(crate) fn disk_by_use(&self) -> VecMap<&'static str, u64> {
        let usage = self.usage();
        let (log, history) = (usage.log_bytes, usage.history_bytes);
        VecMap::from([("tables", usage.table_bytes), ("log", log), ("history", history)])
    }
}

/// The names and values in a line of `CLIENT LIST`.
fn fields(line: &str) -> impl Iterator<Item = (&str, &str)> {
    line.split(' ').filter_map(|field| field.split_once('='))
}

/// Rates add up. A large key is reported by each of its owners, and counts once.
fn sum(parts: impl Iterator<Item = OwnTraffic>) -> Traffic {
    let mut rates: VecMap<(String, String), Rate> = VecMap::new();
    let (mut hottest, mut largest) = (Vec::<HotKey>::new(), Vec::<LargeKey>::new());
    for part in parts {
        for (family, level, rate) in part.families {
            rates.entry((family, level)).or_default().add(&rate);
        }
        for key in part.hottest {
            match hottest.iter_mut().find(|it| it.keyspace == key.keyspace && it.key == key.key) {
                Some(known) => known.per_s += key.per_s,
                None => hottest.push(key),
            }
        }
        for key in part.largest {
            if !largest.iter().any(|it| it.keyspace == key.keyspace && it.key == key.key) {
                largest.push(key);
            }
        }
    }
    let families = rates.into_iter().map(|((family, level), rate)| {
        let load = rate.load();
        let (per_s, errors_per_s) = (load.requests_per_s, load.errors_per_s);
        let (p50_ms, p99_ms) = (load.p50_ms, load.p99_ms);
        FamilyTraffic { family, level, per_s, errors_per_s, p50_ms, p99_ms }
    });
    let mut families: Vec<FamilyTraffic> = families.collect();
    families.compact_sort_by(|a, b| b.per_s.total_cmp(&a.per_s));
    hottest.compact_sort_by(|a, b| b.per_s.total_cmp(&a.per_s));
    hottest.truncate(KEYS_COUNT);
    hottest.iter_mut().for_each(|key| key.per_s = (key.per_s * 10.0).round() / 10.0);
    largest.compact_sort_by_key(|key| std::cmp::Reverse(key.bytes));
    largest.truncate(KEYS_COUNT);
    Traffic { families, hottest, largest }
}

fn large_key(size: KeySize) -> LargeKey {
    let kind = match size.family {
        Some(Family::SetMember) => KeyType::Set,
        Some(Family::MapField) => KeyType::Hash,
        Some(Family::ZsetMember) => KeyType::Zset,
        Some(Family::ListItem) => KeyType::List,
        Some(Family::StreamEntry | Family::StreamState) => KeyType::Stream,
        Some(Family::Text) => KeyType::Text,
        Some(Family::JsonRoot | Family::JsonValue | Family::JsonPack | Family::JsonSum) => {
            KeyType::Json
        }
        Some(Family::Account) => KeyType::Bounded,
        _ => KeyType::String,
    };
    LargeKey {
        keyspace: keyspace_name(size.keyspace),
        key: size.key.into(),
        kind: kind.name().into(),
        elements: if kind == KeyType::String { 1 } else { size.element_count },
        bytes: size.bytes,
    }
}
