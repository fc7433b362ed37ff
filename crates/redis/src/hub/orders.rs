//! The `CLIENT` commands that are about other connections. Each node runs them on its own.

use causality::Instant;
use codec::{coded_enum, coded_struct};
use resp::Writer;

use super::client_list::client_line;
use super::{ClientAction, ClientHub, Pause, UnblockReason};
use crate::client_info::{ClientId, ClientInfo};

/// A command that is parsed and permitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientOrder {
    /// `CLIENT LIST`.
    List(ClientFilter),
    /// `CLIENT KILL`.
    Kill {
        /// Whom.
        filter: ClientFilter,
        /// Whether the reply is `OK` or an error, and no count.
        is_old_form: bool,
    },
    /// `CLIENT UNBLOCK`.
    Unblock(ClientId, UnblockReason),
    /// `CLIENT PAUSE`.
    Pause {
        /// For how long.
        span_ms: u64,
        /// Whether reads go on.
        is_write_only: bool,
    },
    /// `CLIENT UNPAUSE`.
    Unpause,
}
coded_enum!(ClientOrder {
    0 => List(filter),
    1 => Kill { filter, is_old_form },
    2 => Unblock(id, how),
    3 => Pause { span_ms, is_write_only },
    4 => Unpause,
});
coded_enum!(UnblockReason { 0 => Timeout, 1 => Error });

/// Which connections an order is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientFilter {
    pub(crate) at_sentinel: bool,
    /// Sorted; empty for any.
    pub(crate) ids: Vec<ClientId>,
    pub(crate) skipped: Option<ClientId>,
    pub(crate) peer: Option<Vec<u8>>,
    pub(crate) local: Option<Vec<u8>>,
    pub(crate) user: Option<Vec<u8>>,
    pub(crate) kind: Option<ClientType>,
    /// In seconds.
    pub(crate) age_min: u64,
}
coded_struct!(ClientFilter { at_sentinel, ids, skipped, peer, local, user, kind, age_min });

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientType {
    Normal,
    PubSub,
    /// No client is one: nodes replicate over links of their own.
    Replication,
}
coded_enum!(ClientType { 0 => Normal, 1 => PubSub, 2 => Replication });

/// The connections that an order has found.
#[derive(Debug, Default)]
pub struct FoundClients {
    /// How many were killed or unblocked.
    pub count: usize,
    /// The lines of `CLIENT LIST`.
    pub lines: String,
}

impl ClientFilter {
    fn matches(&self, info: &ClientInfo, hub: &ClientHub, now: Instant) -> bool {
        let is_subscribed = hub.subscription_count(info) > 0;
        let kind = if is_subscribed { ClientType::PubSub } else { ClientType::Normal };
        self.at_sentinel == (info.role.get() == api::PortRole::Sentinel)
            && (self.ids.is_empty() || self.ids.binary_search(&info.id).is_ok())
            && self.skipped != Some(info.id)
            && self.peer.as_ref().is_none_or(|peer| peer == info.peer.as_bytes())
            && self.local.as_ref().is_none_or(|local| local == info.local.as_bytes())
            && self.user.as_ref().is_none_or(|user| info.is_user(user))
            && self.kind.is_none_or(|wanted| wanted == kind)
            && now.since(info.since) / 1000 >= self.age_min
    }
}

impl ClientOrder {
    pub(crate) fn names_only_clients_of(&self, hub: &ClientHub) -> bool {
        let ids = match self {
            Self::List(filter) | Self::Kill { filter, .. } => &filter.ids[..],
            Self::Unblock(id, _) => std::slice::from_ref(id),
            Self::Pause { .. } | Self::Unpause => &[],
        };
        !ids.is_empty() && ids.iter().all(|id| hub.clients.borrow().contains_key(id))
    }

    /// Runs it on the connections of one node.
    pub fn run(&self, hub: &ClientHub, now: Instant) -> FoundClients {
        let mut found = FoundClients::default();
        let clients = hub.clients.borrow();
        hub.work.spend_step(0, clients.len() as u64);
        match *self {
            Self::List(ref filter) => {
                let listed = clients.values().filter(|info| filter.matches(info, hub, now));
                found.lines = listed.map(|info| client_line(info, hub, now)).collect();
            }
            Self::Kill { ref filter, .. } => {
                for info in clients.values().filter(|info| filter.matches(info, hub, now)) {
                    hub.add_action(ClientAction::Close(info.id));
                    found.count += 1;
                }
            }
            Self::Unblock(id, how) => {
                if hub.waiters.borrow().is_waiting(id) {
                    hub.add_action(ClientAction::Unblock(id, how));
                    found.count = 1;
                }
            }
            Self::Pause { span_ms, is_write_only } => {
                hub.pause(Pause { until: now.plus(span_ms), is_write_only }, now);
            }
            Self::Unpause => hub.unpause(),
        }
        found
    }

    /// Replies with what all nodes together have found.
    pub fn write_reply(&self, found: &FoundClients, writer: &mut Writer<'_>) {
        match self {
            Self::List(_) => writer.verbatim(*b"txt", found.lines.as_bytes()),
            Self::Kill { is_old_form: false, .. } | Self::Unblock(..) => writer.count(found.count),
            Self::Kill { .. } if found.count == 0 => writer.error("ERR No such client"),
            Self::Kill { .. } | Self::Pause { .. } | Self::Unpause => writer.ok(),
        }
    }
}
