//! The settings. Each is declared once, as a file key, a flag and an environment variable.
//!
//! Invariant: a value that is absent here was not set; `default.toml` and the layers below apply
//! then. Flags and environment are merged by the command line parser.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;
use sorted::VecMap;

use super::error::ConfigError;
use super::spelling;
use super::units::{Size, Span};
use host::{Address, Member};

/// Declares the keys: the struct, the list of their names, and the layering. A row is a key, its
/// type, the placeholder in `--help`, and its environment variable.
macro_rules! settings {
    ($($(#[$attribute:meta])* $key:ident: $kind:ty, $placeholder:literal, $variable:literal;)*) => {
        /// One layer of settings; see `default.toml` for what each key means.
        #[derive(Args, Clone, Debug, Default, Deserialize, PartialEq, Eq)]
        #[serde(default, deny_unknown_fields)]
        pub struct Settings {
            $(
                $(#[$attribute])*
                #[arg(long, value_name = $placeholder, env = $variable)]
                pub $key: Option<$kind>,
            )*
        }

        impl Settings {
            /// Every key, in the order of the file.
            pub(crate) const KEYS: &[&str] = &[$(stringify!($key)),*];

            /// Fills unset keys from `below`.
            #[must_use]
            pub fn over(self, below: Self) -> Self {
                Self { $($key: self.$key.or(below.$key),)* }
            }

            /// Every key that is set, with its value.
            fn pairs(&self) -> Vec<(&'static str, serde_json::Value)> {
                let pairs = [$((stringify!($key), serde_json::json!(self.$key)),)*];
                pairs.into_iter().filter(|(_, value)| !value.is_null()).collect()
            }
        }
    };
}

settings! {
    /// Which member this node is
    node_id: u32, "N", "STARLING_NODE_ID";
    /// The cluster's name
    cluster_id: String, "TEXT", "STARLING_CLUSTER_ID";
    /// The shared secret that authenticates nodes
    #[arg(hide_env_values = true)]
    cluster_secret: String, "TEXT", "STARLING_CLUSTER_SECRET";
    /// A file that holds the cluster secret
    cluster_secret_file: PathBuf, "FILE", "STARLING_CLUSTER_SECRET_FILE";
    /// The node's datacenter
    datacenter: String, "NAME", "STARLING_DATACENTER";
    /// The node's rack
    rack: String, "NAME", "STARLING_RACK";
    /// The data directory
    data_directory: PathBuf, "DIR", "STARLING_DATA_DIRECTORY";
    /// Where clients connect
    redis_address: String, "ADDRESS", "STARLING_REDIS_ADDRESS";
    /// The address of the HTTP API, the metrics and the dashboard; or off
    http_address: String, "ADDRESS", "STARLING_HTTP_ADDRESS";
    /// Where clients of Redis Sentinel connect; or off
    sentinel_address: String, "ADDRESS", "STARLING_SENTINEL_ADDRESS";
    /// Where clients of Redis Cluster connect; or off
    cluster_address: String, "ADDRESS", "STARLING_CLUSTER_ADDRESS";
    /// Origins of web pages that may send requests, besides the node's own
    http_origins: Vec<String>, "ORIGIN", "STARLING_HTTP_ORIGINS";
    /// Where peers connect
    peer_address: String, "ADDRESS", "STARLING_PEER_ADDRESS";
    /// The host name under which a node that is not among the members is reached
    advertised_host: String, "HOST", "STARLING_ADVERTISED_HOST";
    /// The Redis address of a member to join through; several, or joined by ';'
    #[arg(value_delimiter = ';')]
    seeds: Vec<Address>, "ADDRESS", "STARLING_JOIN_SEEDS";
    /// A file that holds the password of the user `default`
    password_file: PathBuf, "FILE", "STARLING_SERVE_PASSWORD_FILE";
    /// Whether clients beyond loopback must authenticate: on, off
    auth: String, "MODE", "STARLING_AUTH";
    /// The CA that signs node and client certificates
    tls_ca: PathBuf, "FILE", "STARLING_TLS_CA";
    /// This node's certificate
    tls_certificate: PathBuf, "FILE", "STARLING_TLS_CERTIFICATE";
    /// The key of this node's certificate
    tls_key: PathBuf, "FILE", "STARLING_TLS_KEY";
    /// Whether clients use TLS: off, on, certificate, user
    tls_clients: String, "MODE", "STARLING_TLS_CLIENTS";
    /// Allow unencrypted traffic beyond loopback
    #[arg(num_args = 0..=1, default_missing_value = "true")]
    insecure: bool, "BOOL", "STARLING_INSECURE";
    /// How many shards the keys are spread over
    shard_count: u16, "COUNT", "STARLING_SHARD_COUNT";
    /// Whether one primary serves all keys, or the cluster is sharded: one, spread
    primaries: String, "MODE", "STARLING_PRIMARIES";
    /// Copies of every key in each datacenter of a sharded cluster
    replication: u8, "COUNT", "STARLING_REPLICATION";
    /// Whether fallback nodes count in writes while owners are down: strict, sloppy
    quorum: String, "MODE", "STARLING_QUORUM";
    /// When bytes are made durable: always, periodic, never
    flush: String, "WHEN", "STARLING_FLUSH";
    /// The interval of anti-entropy exchanges
    exchange_interval_ms: Span, "DURATION", "STARLING_EXCHANGE_INTERVAL_MS";
    /// The interval of gossip and liveness probes
    gossip_interval_ms: Span, "DURATION", "STARLING_GOSSIP_INTERVAL_MS";
    /// With how many random peers a round gossips
    gossip_fanout: usize, "COUNT", "STARLING_GOSSIP_FANOUT";
    /// How long a request may wait for owners
    request_timeout_ms: Span, "DURATION", "STARLING_REQUEST_TIMEOUT_MS";
    /// How a read repairs a stale owner: blocking, background, off
    read_repair: String, "MODE", "STARLING_READ_REPAIR";
    /// How many of a thousand reads at one owner compare with the others
    read_repair_per_mille: u32, "COUNT", "STARLING_READ_REPAIR_PER_MILLE";
    /// How many calls may wait for other nodes at once
    calls_max: usize, "COUNT", "STARLING_CALLS_MAX";
    /// The total size of the calls that wait for other nodes
    call_bytes_max: Size, "SIZE", "STARLING_CALL_BYTES_MAX";
    /// How many elements of a key one command may scan, copy or store
    command_elements_max: usize, "COUNT", "STARLING_COMMAND_ELEMENTS_MAX";
    /// The processor time after which a command on a key fails
    command_time_max_ms: Span, "DURATION", "STARLING_COMMAND_TIME_MAX_MS";
    /// The most bytes of answers that are kept for one user's idempotency keys
    receipt_bytes_max: Size, "SIZE", "STARLING_RECEIPT_BYTES_MAX";
    /// How long hints are kept for an absent owner
    hint_ttl_ms: Span, "DURATION", "STARLING_HINT_TTL_MS";
    /// The most bytes of hints that a node holds
    hint_bytes_max: Size, "SIZE", "STARLING_HINT_BYTES_MAX";
    /// The rate of hint replay, per second
    hint_bytes_per_second: Size, "SIZE", "STARLING_HINT_BYTES_PER_SECOND";
    /// The most bytes a second that replication sends to each other datacenter; 0: no limit
    wan_bytes_per_second: Size, "SIZE", "STARLING_WAN_BYTES_PER_SECOND";
    /// Slow writes down while the backlog for another datacenter takes longer to send; 0: never
    replication_lag_max_ms: Span, "DURATION", "STARLING_REPLICATION_LAG_MAX_MS";
    /// How often every shard is compared with each other owner, row sums included; 0: never
    verification_period_ms: Span, "DURATION", "STARLING_VERIFICATION_PERIOD_MS";
    /// The rate limit of verification, per second
    verification_bytes_per_second: Size, "SIZE", "STARLING_VERIFICATION_BYTES_PER_SECOND";
    /// The store's memory budget; by default a third of the machine's or the cgroup's
    store_memory_max: Size, "SIZE", "STARLING_STORE_MEMORY_MAX";
    /// Refuse writes below this much free disk space
    disk_free_min: Size, "SIZE", "STARLING_DISK_FREE_MIN";
    /// Stop keeping the log for owners that are down above this size; 0 for no limit
    log_size_max: Size, "SIZE", "STARLING_LOG_SIZE_MAX";
    /// Keep this much of the old log for an archiver that is away
    log_history_size: Size, "SIZE", "STARLING_LOG_HISTORY_SIZE";
    /// A parameter of Redis with its value, as CONFIG SET takes it; several, or joined by ';'
    #[arg(value_delimiter = ';')]
    redis_parameters: Vec<String>, "NAME VALUE", "STARLING_REDIS_PARAMETERS";
    /// How many threads read, write and encrypt for clients; by default, by the number of cores
    io_threads: u8, "COUNT", "STARLING_IO_THREADS";
    /// How many clients may be connected
    clients_count_max: usize, "COUNT", "STARLING_CLIENTS_COUNT_MAX";
    /// The largest request of a client
    request_size_max: Size, "SIZE", "STARLING_REQUEST_SIZE_MAX";
    /// The memory that one connection may hold
    client_memory_max: Size, "SIZE", "STARLING_CLIENT_MEMORY_MAX";
    /// The memory that all connections together may hold
    all_clients_memory_max: Size, "SIZE", "STARLING_ALL_CLIENTS_MEMORY_MAX";
    /// The size limit of the send queue to one peer
    peer_queue_size_max: Size, "SIZE", "STARLING_PEER_QUEUE_SIZE_MAX";
    /// Delay messages to other datacenters
    simulated_latency_ms: Span, "DURATION", "STARLING_SIMULATED_LATENCY_MS";
    /// A file with the ids of nodes whose links are cut; read while running
    simulated_cuts: PathBuf, "FILE", "STARLING_SIMULATED_CUTS";
    /// How far a node may lag behind others of its datacenter and still be ready
    ready_lag_max_ms: Span, "DURATION", "STARLING_READY_LAG_MAX_MS";
    /// The log level: error, warn, info, debug
    log_level: String, "LEVEL", "STARLING_LOG_LEVEL";
    /// The log format: text, json
    log_format: String, "FORMAT", "STARLING_LOG_FORMAT";
    /// A member as id,datacenter,rack,redis address,peer address and, if it speaks HTTP, that
    /// address; once for each, or joined by ';'
    #[arg(value_delimiter = ';')]
    members: Vec<Member>, "MEMBER", "STARLING_MEMBERS";
}

fn has_secret(key: &str, value: &serde_json::Value) -> bool {
    let is_password = |parameter: &serde_json::Value| {
        let name = parameter.as_str().and_then(|text| text.split_whitespace().next());
        name.is_some_and(|name| redis::has_secret(&[b"config", b"set", name.as_bytes()]))
    };
    match key {
        "cluster_secret" => value != "",
        "redis_parameters" => value.as_array().into_iter().flatten().any(is_password),
        _ => false,
    }
}

fn show_member(member: &serde_json::Value) -> String {
    let fields = member.as_object().into_iter().flatten();
    let fields = fields.map(|(key, value)| format!("{key} = {value}\n"));
    std::iter::once("\n[[members]]\n".to_owned()).chain(fields).collect()
}

impl Settings {
    /// Returns the defaults.
    ///
    /// # Panics
    /// Never: a test checks that the defaults parse.
    #[must_use]
    pub fn defaults() -> Self {
        toml::from_str(super::DEFAULT_TOML).expect("the defaults are part of the program")
    }

    /// Returns the keys whose values differ, with defaults for those that are not set.
    pub fn differences(&self, other: &Self) -> Vec<&'static str> {
        let values = |it: &Self| VecMap::from_iter(it.clone().over(Self::defaults()).pairs());
        let (ours, theirs) = (values(self), values(other));
        Self::KEYS.iter().copied().filter(|key| ours.get(key) != theirs.get(key)).collect()
    }

    /// Formats the set keys as TOML, without secrets.
    #[must_use]
    pub fn show(&self) -> String {
        let mut text = String::new();
        for (key, value) in self.pairs() {
            let line = match value.as_array() {
                Some(members) if key == "members" => members.iter().map(show_member).collect(),
                _ if has_secret(key, &value) => format!("# {key} is set, and not shown\n"),
                // JSON numbers, booleans, strings and lists of them are valid TOML.
                _ => format!("{key} = {value}\n"),
            };
            text.push_str(&line);
        }
        text
    }

    /// Reads one layer from the text of a file.
    ///
    /// # Errors
    /// The text is not TOML, a key is unknown, or a value has the wrong type.
    pub fn from_toml(text: &str) -> Result<Self, ConfigError> {
        toml::from_str(text).map_err(|error| spelling::explain(text, &error))
    }

    /// Reads one layer from a file.
    ///
    /// # Errors
    /// The file cannot be read, or see [`Self::from_toml`].
    pub fn from_file(path: &Path) -> Result<Self, ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|cause| ConfigError::Unreadable { path: path.into(), cause })?;
        Self::from_toml(&text)
    }
}
