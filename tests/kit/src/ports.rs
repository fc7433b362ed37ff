//! Free ports on loopback, laid out as `starling up` wants them.
//!
//! They lie below the ephemeral range, so no outgoing connection takes one while its node restarts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

use crate::{TIMEOUT, until};

/// The distance from a node's Redis port to its HTTP port, and from there to its peer port.
const OFFSET: u16 = 1_000;

/// Where a node listens.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// For Redis clients.
    pub redis: SocketAddr,
    /// For HTTP clients.
    pub http: SocketAddr,
    /// For other nodes.
    pub peers: SocketAddr,
}

impl Addresses {
    /// Finds unused addresses on loopback.
    pub fn free() -> Self {
        Self::at(Ipv4Addr::LOCALHOST.into(), free_port(1))
    }

    /// The addresses of a node with this Redis port.
    pub fn at(ip: IpAddr, port: u16) -> Self {
        let [redis, http, peers] = [0, 1, 2].map(|step| (ip, port + step * OFFSET).into());
        Self { redis, http, peers }
    }

    /// For clients of Sentinel.
    pub fn sentinel(self) -> SocketAddr {
        (self.redis.ip(), self.redis.port() + 4 * OFFSET).into()
    }

    /// For clients of Redis Cluster.
    pub fn cluster(self) -> SocketAddr {
        (self.redis.ip(), self.redis.port() + 5 * OFFSET).into()
    }

    /// The three that a member list names.
    pub fn all(self) -> [SocketAddr; 3] {
        [self.redis, self.http, self.peers]
    }
}

/// The first of `count` Redis ports in a row whose nodes find all their ports free.
pub(crate) fn free_port(count: u16) -> u16 {
    static TAKEN_COUNT: AtomicU32 = AtomicU32::new(0);
    until("ports are free", TIMEOUT, || {
        // Processes that were started one after the other begin far apart.
        let taken_count = TAKEN_COUNT.fetch_add(count.into(), Ordering::Relaxed);
        let number = u16::try_from((std::process::id() * 613 + taken_count) % 3_000).unwrap();
        // Three bands, from 14,000 to 32,000; each has six kinds of ports.
        let (band, index) = (number / OFFSET, number % OFFSET);
        let first = 14_000 + band * 6 * OFFSET + index;
        let nodes = (first..first + count).map(|at| Addresses::at(Ipv4Addr::LOCALHOST.into(), at));
        let mut all =
            nodes.flat_map(|it| it.all().into_iter().chain([it.sentinel(), it.cluster()]));
        let is_free = all.all(|one| TcpListener::bind(one).is_ok());
        (is_free && index + count <= OFFSET).then_some(first)
    })
}
