//! Configuration: defaults, one TOML file, environment and flags, parsed into what a node needs.
//!
//! ```text
//! default.toml  <  the file  <  environment  <  flags      each a `Settings`, later ones win
//! Settings::into_config -> Config                          every value parsed, nothing left open
//! ```
//!
//! Invariant: a [`Config`] is valid; any error was reported earlier, in one sentence.

mod check;
mod environment;
mod error;
mod explain;
mod log;
mod memory;
mod secrets;
mod settings;
mod spelling;
mod timestamp;
mod tls;
mod units;

use std::net::SocketAddr;
use std::path::PathBuf;

use causality::{Incarnation, NodeId};
use node::{CoordinationConfig, Origin, VerificationConfig};
use placement::{ClusterSettings, Setting};
use redis::{MemoryLimits, Secret};
use storage::{FlushPolicy, Millis, Options};

pub use environment::check_variables;
pub use error::ConfigError;
pub use explain::{explain, idle_sloppy_quorums, sharding};
pub use host::{Address, Member};
pub use log::{Format, Log};
pub use memory::store_memory;
pub use secrets::Secrets;
pub use settings::Settings;
pub use timestamp::Timestamp;
pub use tls::{ClientsTls, TlsConfig};
pub use units::{Size, Span};

/// The defaults, commented: what `starling config default` prints.
pub const DEFAULT_TOML: &str = include_str!("default.toml");

/// The interval of the `periodic` flush policy.
const FLUSH_PERIOD: Millis = Millis(1000);

/// Everything a node needs to know before it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Which member this node is.
    pub me: NodeId,
    /// The cluster's name, hashed: nodes of different clusters never talk.
    pub cluster: u64,
    /// That name ends with a moment: the cluster was founded by a restore.
    pub is_restored: bool,
    /// The operator has said that the data directory was put back from a copy.
    pub is_old_copy: bool,
    /// The shared secrets that authenticate peers.
    pub secrets: Secrets,
    /// The password of the user `default`, if there is one.
    pub password: Option<Secret>,
    /// The certificates, if traffic is encrypted.
    pub tls: Option<TlsConfig>,
    /// The data directory.
    pub data: PathBuf,
    /// All members including this node, sorted by id.
    pub members: Vec<Member>,
    /// Where this node asks to join; empty if it is a founder.
    pub seeds: Vec<Address>,
    /// The listen addresses, which may differ from the advertised ones.
    pub listen: Listen,
    /// How many shards the keys are spread over, in a cluster that this node founds.
    pub shard_count: u16,
    /// Copies of each shard in each datacenter, in a sharded cluster that this node founds.
    pub replication: u8,
    /// The cluster's settings that are stated; the others are taken from the cluster.
    pub stated: Vec<Setting>,
    /// When bytes are made durable.
    pub flush: Flush,
    /// The interval of anti-entropy exchanges.
    pub exchange_interval_ms: u64,
    /// The interval of gossip and liveness probes.
    pub gossip_interval_ms: u64,
    /// The number of random peers per gossip round.
    pub gossip_fanout: usize,
    /// How long a coordinator waits for owners.
    pub request_timeout_ms: u64,
    /// The most replication lag at which the node reports itself ready.
    pub ready_lag_max_ms: u64,
    /// Redis parameters and their values, set at startup.
    pub redis_parameters: Vec<(String, String)>,
    /// Origins of web pages that may send requests, besides the node's own.
    pub http_origins: Vec<String>,
    /// How many threads read, write and encrypt for clients; `None` leaves it to the machine.
    pub io_threads: Option<usize>,
    /// How many clients may be connected.
    pub clients_count_max: usize,
    /// The largest request of a client, in bytes.
    pub request_size_max: usize,
    /// The memory that one connection, and all together, may hold.
    pub clients_memory: MemoryLimits,
    /// The store's memory budget, in bytes.
    pub store_memory_max: usize,
    /// Writes are refused below this much free disk space, in bytes.
    pub disk_free_min: u64,
    /// Above this size in bytes, the log is not kept for owners that are down; 0 for no limit.
    pub log_size_max: u64,
    /// The most bytes of old log that are kept for archivers.
    pub log_history_size: u64,
    /// The size limit of the send queue to one peer, in bytes.
    pub peer_queue_size_max: usize,
    /// How calls are coordinated.
    pub coordination: CoordinationConfig,
    /// How often and at what cost shards are verified.
    pub verification: VerificationConfig,
    /// An artificial delay of messages to other datacenters.
    pub simulated_latency_ms: u64,
    /// A file with the ids of nodes whose links are cut, to simulate partitions.
    pub simulated_cuts: Option<PathBuf>,
    /// The log level and format.
    pub log: Log,
}

/// Where a node listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listen {
    /// For clients.
    pub redis: SocketAddr,
    /// For clients of Sentinel, if enabled.
    pub sentinel: Option<SocketAddr>,
    /// For clients of Redis Cluster, if enabled.
    pub cluster: Option<SocketAddr>,
    /// For HTTP, if enabled.
    pub http: Option<SocketAddr>,
    /// For peers.
    pub peers: SocketAddr,
}

impl Listen {
    /// The open ports for clients, each with the name of its setting.
    fn for_clients(self) -> impl Iterator<Item = (&'static str, SocketAddr)> {
        let all = [
            ("redis_address", Some(self.redis)),
            ("sentinel_address", self.sentinel),
            ("cluster_address", self.cluster),
            ("http_address", self.http),
        ];
        all.into_iter().filter_map(|(key, address)| Some((key, address?)))
    }
}

/// When bytes are made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// Before a write is acknowledged.
    Always,
    /// Once a second, so a power failure may lose the last second.
    Periodic,
    /// Left to the operating system.
    Never,
}

impl Config {
    /// Returns a node's entry in the member list.
    #[must_use]
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id() == id)
    }

    /// Returns this node's entry in the member list.
    #[must_use]
    pub fn own(&self) -> &Member {
        self.member(self.me).expect("checked when the configuration was parsed")
    }

    /// Whether the node listens only on loopback addresses.
    #[must_use]
    pub fn is_on_loopback(&self) -> bool {
        let addresses = self.listen.for_clients().map(|(_, address)| address);
        addresses.chain([self.listen.peers]).all(|address| address.ip().is_loopback())
    }

    /// Returns the configuration of the host around a node.
    pub fn of_host(&self, node: node::Config) -> host::Config {
        host::Config {
            password: self.password.clone(),
            salt_key: (!self.secrets.is_empty()).then(|| node.secret.clone()),
            redis_parameters: self.redis_parameters.clone(),
            appendfsync: match self.flush {
                Flush::Always => "always",
                Flush::Periodic => "everysec",
                Flush::Never => "no",
            },
            clients_count_max: self.clients_count_max,
            request_size_max: self.request_size_max,
            clients_memory: self.clients_memory,
            http_origins: self.http_origins.clone(),
            is_http_on_loopback: self.listen.http.is_none_or(|address| address.ip().is_loopback()),
            has_clients_tls: self.clients_tls() != ClientsTls::Off,
            ready_lag_max_ms: self.ready_lag_max_ms,
            disk_free_min: self.disk_free_min,
            log_history_size: self.log_history_size,
            ..host::Config::new(node, self.members.clone())
        }
    }

    /// Returns the TLS mode for clients.
    #[must_use]
    pub fn clients_tls(&self) -> ClientsTls {
        self.tls.as_ref().map_or(ClientsTls::Off, |tls| tls.clients)
    }

    /// Returns the settings of a cluster that this node founds.
    pub fn founding(&self) -> ClusterSettings {
        self.of_node(Incarnation(0), Origin::Founder).settings()
    }

    /// Returns the settings of the node.
    pub fn of_node(&self, incarnation: Incarnation, origin: Origin) -> node::Config {
        let members = self.members.iter().map(|member| node::MemberConfig {
            id: member.id(),
            datacenter: member.datacenter.clone(),
            rack: member.rack.clone(),
        });
        let contacts = self.members.iter().map(|member| {
            let (redis, peers) = (member.redis.to_string(), member.peers.to_string());
            (member.id(), redis, peers)
        });
        node::Config {
            me: self.me,
            incarnation,
            checked_incarnation: None,
            is_old_copy: self.is_old_copy,
            tag: causality::Tag(0),
            datacenter: self.own().datacenter.clone(),
            members: members.collect(),
            cluster: self.cluster,
            secret: self.secrets.key(),
            other_secrets: self.secrets.other_keys(),
            shard_count: self.shard_count,
            replication: self.replication,
            stated: self.stated.clone(),
            request_timeout_ms: self.request_timeout_ms,
            exchange_interval_ms: self.exchange_interval_ms,
            gossip: node::GossipConfig {
                interval_ms: self.gossip_interval_ms,
                fanout: self.gossip_fanout,
                contacts: contacts.collect(),
                ports: api::RolePorts {
                    sentinel: self.listen.sentinel.map(|it| it.port()),
                    cluster: self.listen.cluster.map(|it| it.port()),
                },
                origin,
                // A single node begins empty, as Redis does.
                awaits_init: self.members.len() > 1,
            },
            coordination: self.coordination,
            verification: self.verification,
            limits: node::Limits::USUAL,
        }
    }

    /// Returns the settings of the store; `store` is the id that a new one gets.
    pub fn of_store(&self, store: u128) -> Options {
        Options {
            cluster: u128::from(self.cluster),
            store,
            flush: match self.flush {
                Flush::Always => FlushPolicy::Always,
                Flush::Periodic => FlushPolicy::Interval(FLUSH_PERIOD),
                Flush::Never => FlushPolicy::Os,
            },
            memory_bytes: self.store_memory_max,
            free_bytes_min: self.disk_free_min,
            log_bytes_max: if self.log_size_max == 0 { u64::MAX } else { self.log_size_max },
            ..Options::default()
        }
    }
}

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
