//! What a host needs to know, besides the configuration of its node.

pub(crate) mod member;

use std::time::Duration;

use std::num::NonZeroU32;

use causality::{ContextKey, NodeId};
use redis::{MemoryLimits, Secret};

use member::Member;

/// The configuration of a host.
#[derive(Clone, Debug)]
pub struct Config {
    /// The configuration with which the node was opened.
    pub node: node::Config,
    /// The configured members with their addresses, including this node.
    pub members: Vec<Member>,
    /// The password of the user `default`, if there is one.
    pub password: Option<Secret>,
    /// What the salts of passwords are derived from, if the cluster has a secret.
    pub salt_key: Option<ContextKey>,
    /// The iterations of a new password hash. The simulator lowers them.
    pub password_iterations: NonZeroU32,
    /// Redis parameters and their values, set at startup.
    pub redis_parameters: Vec<(String, String)>,
    /// The flush policy, as Redis's `appendfsync` names it.
    pub appendfsync: &'static str,
    /// How many Redis clients may be connected.
    pub clients_count_max: usize,
    /// How many HTTP connections may be open.
    pub http_count_max: usize,
    /// The largest request of a client, in bytes.
    pub request_size_max: usize,
    /// The memory that one connection, and all together, may hold.
    pub clients_memory: MemoryLimits,
    /// Origins of web pages that may send requests, besides the node's own.
    pub http_origins: Vec<String>,
    /// Whether only this machine can reach the HTTP port.
    pub is_http_on_loopback: bool,
    /// Whether the connections of clients are encrypted.
    pub has_clients_tls: bool,
    /// The most replication lag at which the node reports itself ready.
    pub ready_lag_max_ms: u64,
    /// Writes are refused below this much free disk space, in bytes.
    pub disk_free_min: u64,
    /// The most bytes of old log that are kept for archivers.
    pub log_history_size: u64,
    /// Turns do this many times less work than they could. The simulator raises it, so that short
    /// runs meet what a loaded node meets.
    pub work_divisor: u64,
    /// Added to the hashing of each password. The simulator's cheap hashes take no time otherwise.
    pub hashing_delay: Duration,
}

impl Config {
    /// The default size of the history.
    pub const LOG_HISTORY_SIZE: u64 = 8 << 30;

    /// About a tenth of a second of one core.
    pub const PASSWORD_ITERATIONS: NonZeroU32 = NonZeroU32::new(210_000).expect("it is not zero");

    /// The defaults. A test of the server checks that its default settings give the same.
    #[must_use]
    pub fn new(node: node::Config, members: Vec<Member>) -> Self {
        Self {
            node,
            members,
            password: None,
            salt_key: None,
            password_iterations: Self::PASSWORD_ITERATIONS,
            redis_parameters: Vec::new(),
            appendfsync: "always",
            clients_count_max: 10_000,
            http_count_max: 1_024,
            request_size_max: 64 << 20,
            clients_memory: MemoryLimits::default(),
            http_origins: Vec::new(),
            is_http_on_loopback: true,
            has_clients_tls: false,
            ready_lag_max_ms: 30_000,
            disk_free_min: 256 << 20,
            log_history_size: Self::LOG_HISTORY_SIZE,
            work_divisor: 1,
            hashing_delay: Duration::ZERO,
        }
    }

    /// The settings that Redis has too, by its names.
    pub(crate) fn as_redis_parameters(&self) -> [(&'static str, String); 5] {
        [
            ("appendfsync", self.appendfsync.into()),
            ("client-query-buffer-limit", self.clients_memory.client.to_string()),
            ("maxclients", self.clients_count_max.to_string()),
            ("maxmemory-clients", self.clients_memory.all.to_string()),
            ("proto-max-bulk-len", self.request_size_max.to_string()),
        ]
    }

    pub(crate) fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id() == id)
    }

    pub(crate) fn own(&self) -> &Member {
        self.member(self.node.me).expect("a node is among its configured members")
    }
}
