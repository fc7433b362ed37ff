//! The kinds of Redis that a node can be, each at a port of its own.

/// What a node is to the clients of one port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PortRole {
    /// One Redis, together with all other nodes.
    #[default]
    Standalone,
    /// A Sentinel that watches the standalone ports of its datacenter.
    Sentinel,
    /// A node of Redis Cluster.
    Cluster,
}
codec::coded_enum!(PortRole { 0 => Standalone, 1 => Sentinel, 2 => Cluster });

impl PortRole {
    /// Returns its name as `redis_mode` has it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Sentinel => "sentinel",
            Self::Cluster => "cluster",
        }
    }
}

/// The ports that a node has opened beside its standalone one, on the same host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RolePorts {
    /// For clients of Sentinel.
    pub sentinel: Option<u16>,
    /// For clients of Redis Cluster.
    pub cluster: Option<u16>,
}
codec::coded_struct!(RolePorts { sentinel, cluster });
