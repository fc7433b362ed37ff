//! Divides the limit of open files between the ports, with a reserve for the store and for peers.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use config::Config;

/// The most HTTP connections, if the limit allows.
const HTTP_COUNT: u64 = 1024;
/// File descriptors reserved for the store and for peers.
const OWN_COUNT: u64 = 256;

/// The connection limit of each port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Connections {
    pub(crate) clients: usize,
    pub(crate) http: usize,
}

impl Connections {
    /// Claims the connections of a node, and warns if they are fewer than configured.
    pub(crate) fn claim(config: &Config) -> Self {
        let wanted = config.clients_count_max;
        let shared = Self::claim_for(wanted);
        if shared.clients < wanted {
            warn!(
                event = "open_files_low",
                "{} clients may connect, not {wanted}: the system allows {} open files (`ulimit \
                 -n`, or `LimitNOFILE=` of a service)",
                shared.clients,
                getrlimit(Resource::Nofile).current.unwrap_or_default()
            );
        }
        shared
    }

    /// Raises the soft limit of open files if `wanted` clients need that, and divides it.
    pub(crate) fn claim_for(wanted: usize) -> Self {
        let Rlimit { mut current, maximum } = getrlimit(Resource::Nofile);
        let all = wanted as u64 + HTTP_COUNT + OWN_COUNT;
        let more = Rlimit { current: maximum, maximum };
        if current.is_some_and(|current| current < all) && setrlimit(Resource::Nofile, more).is_ok()
        {
            current = maximum;
        }
        Self::share(wanted, current.unwrap_or(u64::MAX))
    }

    fn share(wanted: usize, files: u64) -> Self {
        let http = HTTP_COUNT.min(files / 8);
        let clients = files.saturating_sub(http + OWN_COUNT.min(files / 4));
        let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        Self { clients: wanted.min(count(clients)), http: count(http) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_descriptors_are_always_reserved_for_the_store() {
        let plenty = Connections::share(10_000, 1 << 20);
        assert_eq!(plenty, Connections { clients: 10_000, http: 1024 });
        for files in [64, 256, 1024, 4096] {
            let Connections { clients, http } = Connections::share(10_000, files);
            let left = files - (clients + http) as u64;
            assert!(left >= OWN_COUNT.min(files / 4), "{files}: {clients} and {http}");
        }
    }
}
