//! The configuration of a node, and its defaults. The simulator and the tests start from them, and
//! a test of the server checks that its default settings give the same.

use causality::{Actor, ContextKey, Incarnation, NodeId, Tag};
use placement::{ClusterSettings, PrimaryMode, QuorumMode, Setting};
use sorted::CompactSort as _;

use crate::limits::Limits;

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    /// Its id, never reused.
    pub id: NodeId,
    /// Its datacenter.
    pub datacenter: String,
    /// Its rack.
    pub rack: String,
}

/// How a node gossips, and how it came to be a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipConfig {
    /// Time between two rounds, and between two probes.
    pub interval_ms: u64,
    /// How many random peers a round contacts.
    pub fanout: usize,
    /// Where members are reached: id, address for clients, address for peers.
    pub contacts: Vec<(NodeId, String, String)>,
    /// This node's other ports for clients.
    pub ports: api::RolePorts,
    /// How the node came to be a member. Saved membership state takes precedence.
    pub origin: Origin,
    /// Whether a founder waits for [`Node::found`](crate::Node::found) before it serves an empty
    /// database.
    pub awaits_init: bool,
}

/// How a node comes to be a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It founds the cluster with the other configured members.
    Founder,
    /// A cluster has admitted it, and sent this roster.
    Admitted(Box<wire::Roster>),
    /// It is a member already, and does not start without its saved membership state.
    Member,
}

impl Default for GossipConfig {
    fn default() -> Self {
        Self {
            interval_ms: 1_000,
            fanout: 3,
            contacts: Vec::new(),
            ports: api::RolePorts::default(),
            origin: Origin::Founder,
            awaits_init: false,
        }
    }
}

/// What an owner does when a read of several owners finds it stale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadRepair {
    /// It fetches what it lacks of the key before it answers: quorum reads are monotonic.
    #[default]
    Blocking,
    /// It answers first, and fetches afterwards.
    Background,
    /// Nothing; the exchange repairs it.
    Off,
}

/// How calls are coordinated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinationConfig {
    /// Which nodes may take part in a write, in a cluster that this node founds.
    pub quorum: QuorumMode,
    /// For how long a hint is kept for an absent owner when other owners have the write.
    pub hint_ttl_ms: u64,
    /// The most bytes of hinted operations for one absent owner.
    pub hint_bytes_max: u64,
    /// The rate of hint replay, in bytes per second.
    pub hint_bytes_per_second: u64,
    /// The most bytes a second that streams carry to each other datacenter; 0 for no limit.
    pub wan_bytes_per_second: u64,
    /// Writes are throttled while a backlog takes longer than this to send; 0 for never.
    pub replication_lag_max_ms: u64,
    /// An owner that lacks more operations of a shard than this is offered a snapshot instead, if
    /// that is smaller.
    pub ops_given_max: u64,
    /// The size of the pages of a snapshot, in bytes.
    pub page_size: usize,
    /// How many calls may wait for other nodes at once; more are refused.
    pub calls_max: usize,
    /// How many bytes the waiting calls may occupy.
    pub call_bytes_max: usize,
    /// How many elements of a key one operation may scan, or write.
    pub command_elements_max: usize,
    /// The processor time after which an operation is given up, unless it has begun to write.
    pub command_time_max_ms: u64,
    /// From this many elements on, a key is deleted without visiting them.
    pub bulk_clear_min: u64,
    /// The bytes of one user's receipts at this node at which new idempotency keys are refused.
    pub receipt_bytes_max: u64,
    /// What owners do when a read finds them stale.
    pub read_repair: ReadRepair,
    /// How many single-owner reads per thousand start a background read repair.
    pub read_repair_per_mille: u32,
    /// Whether a cluster that this node founds is sharded, even if it has few nodes.
    pub spreads_primaries: bool,
}

impl Default for CoordinationConfig {
    fn default() -> Self {
        Self {
            quorum: QuorumMode::Strict,
            hint_ttl_ms: 3 * 60 * 60 * 1_000,
            hint_bytes_max: 64 << 20,
            hint_bytes_per_second: 4 << 20,
            wan_bytes_per_second: 0,
            replication_lag_max_ms: 0,
            ops_given_max: 4_096,
            page_size: 256 << 10,
            calls_max: 65_536,
            call_bytes_max: 256 << 20,
            command_elements_max: 2_000_000,
            command_time_max_ms: 5_000,
            bulk_clear_min: replica::Settings::default().bulk_clear_min,
            receipt_bytes_max: 256 << 20,
            read_repair: ReadRepair::Blocking,
            read_repair_per_mille: 10,
            spreads_primaries: false,
        }
    }
}

/// The settings of one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's id; one of the members.
    pub me: NodeId,
    /// This node's incarnation; it must be new if earlier dots may have been forgotten.
    pub incarnation: Incarnation,
    /// The last incarnation in which its disk has passed the startup check; `None` for a new disk.
    pub checked_incarnation: Option<Incarnation>,
    /// Whether the operator has said that the disk is an old copy, which peers may not notice.
    pub is_old_copy: bool,
    /// Drawn at random for each process.
    pub tag: Tag,
    /// This node's datacenter.
    pub datacenter: String,
    /// The nodes that founded the cluster, this one included. Used only by a founder without saved
    /// membership state.
    pub members: Vec<MemberConfig>,
    /// The cluster's id: contexts, tokens and gossip of another cluster are refused.
    pub cluster: u64,
    /// The key that seals contexts and tokens. All nodes must accept it.
    pub secret: ContextKey,
    /// The keys that are accepted beside it, while the cluster changes its secret.
    pub other_secrets: Vec<ContextKey>,
    /// A power of two, the same on all nodes for the life of the cluster.
    pub shard_count: u16,
    /// Copies of each shard in each datacenter, in a sharded cluster that this node founds.
    pub replication: u8,
    /// The cluster's settings that the operator has stated. The node does not start if the cluster
    /// has other values; for the rest it takes the cluster's.
    pub stated: Vec<Setting>,
    /// After how long a request that lacks answers fails.
    pub request_timeout_ms: u64,
    /// How often clocks are compared with each peer.
    pub exchange_interval_ms: u64,
    /// The gossip settings.
    pub gossip: GossipConfig,
    /// How calls are coordinated.
    pub coordination: CoordinationConfig,
    /// The period and rate limits of verification.
    pub verification: VerificationConfig,
    /// Internal limits, which only the simulator changes.
    pub limits: Limits,
}

impl Config {
    /// The default number of shards.
    pub const SHARD_COUNT: u16 = ClusterSettings::DEFAULT.shard_count;
    /// The default number of copies in each datacenter.
    pub const REPLICATION: u8 = ClusterSettings::DEFAULT.replication;
    /// The default timeout of requests.
    pub const REQUEST_TIMEOUT_MS: u64 = 2_000;
    /// The default interval of the exchange.
    pub const EXCHANGE_INTERVAL_MS: u64 = 500;

    /// Returns the defaults for the first start of a node that founds a cluster alone.
    #[must_use]
    pub fn new(member: &MemberConfig, secret: ContextKey) -> Self {
        Self {
            me: member.id,
            incarnation: Incarnation(1),
            checked_incarnation: None,
            is_old_copy: false,
            tag: Tag(0),
            datacenter: member.datacenter.clone(),
            members: vec![member.clone()],
            cluster: 1,
            secret,
            other_secrets: Vec::new(),
            shard_count: Self::SHARD_COUNT,
            replication: Self::REPLICATION,
            stated: Vec::new(),
            request_timeout_ms: Self::REQUEST_TIMEOUT_MS,
            exchange_interval_ms: Self::EXCHANGE_INTERVAL_MS,
            gossip: GossipConfig::default(),
            coordination: CoordinationConfig::default(),
            verification: VerificationConfig::default(),
            limits: Limits::USUAL,
        }
    }

    /// Returns the actor that this node mints as.
    #[must_use]
    pub const fn actor(&self) -> Actor {
        Actor::new(self.me, self.incarnation).with_tag(self.tag)
    }

    /// Returns the keys that contexts and tokens may be sealed with.
    pub(crate) fn accepted_secrets(&self) -> impl Iterator<Item = &ContextKey> {
        std::iter::once(&self.secret).chain(&self.other_secrets)
    }

    /// Returns the settings of a cluster that this node founds.
    #[must_use]
    pub fn settings(&self) -> ClusterSettings {
        self.settings_among(self.members.iter().map(|member| member.datacenter.as_str()))
    }

    /// The same for members in the given datacenters. Unless the kind of primaries is stated, a
    /// datacenter with more members than copies makes the cluster sharded.
    pub(crate) fn settings_among<'a>(
        &self,
        datacenters: impl Iterator<Item = &'a str>,
    ) -> ClusterSettings {
        let Self { shard_count, replication, coordination, .. } = *self;
        let mut datacenters: Vec<&str> = datacenters.collect();
        datacenters.compact_sort();
        let has_spares =
            datacenters.chunk_by(PartialEq::eq).any(|one| one.len() > replication.into());
        let is_sharded = coordination.spreads_primaries
            || has_spares && !self.stated.contains(&Setting::Primaries);
        let primaries = if is_sharded { PrimaryMode::Spread } else { PrimaryMode::One };
        ClusterSettings { shard_count, replication, primaries, quorum: coordination.quorum }
    }
}

/// How often shards are verified, and at what cost at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationConfig {
    /// Each shard is compared with each other owner once in this time; 0: only on demand.
    pub period_ms: u64,
    /// Bytes of requests and responses per second; fewer than 16 count as 16.
    pub bytes_per_second: u64,
    /// Requests per second; fewer than 16 count as 16.
    pub requests_per_second: u64,
    /// A shard with more versions than this is verified after the start, instead of before it.
    pub read_at_start_max: u64,
}

impl Default for VerificationConfig {
    fn default() -> Self {
        Self {
            period_ms: 3_600_000,
            bytes_per_second: 4 << 20,
            requests_per_second: 256,
            read_at_start_max: replica::Settings::default().read_at_open_max,
        }
    }
}
