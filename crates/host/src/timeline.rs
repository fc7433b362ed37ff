//! The timeline of events. Each node keeps its own copy, in a file.
//!
//! Every node sees problems, members and settings for itself. What only one node knows, it tells
//! each peer once, as soon as they have a link; in a large cluster, when it is that peer's turn. So
//! a quiet cluster sends nothing.

pub(crate) mod partitions;
pub(crate) mod state;

use std::rc::Rc;
use std::time::Duration;

use api::keyspaces;
use causality::NodeId;
use http::documents::events::{Event, EventKind};
use node::MemberStatus;
use placement::Setting;
use sorted::VecMap;

use crate::admin::query::PeerQuery;
use crate::shared::Shared;

const INTERVAL: Duration = Duration::from_secs(1);

/// Records changes, tells the peers, and saves the timeline, for ever.
pub(crate) async fn watch(shared: Rc<Shared>) {
    let NodeId(me) = shared.config.node.me;
    let version = env!("CARGO_PKG_VERSION");
    shared.record(EventKind::Started, format!("Node {me} started with version {version}"));
    let mut members_version = None;
    loop {
        shared.platform.sleep(INTERVAL).await;
        shared.note_changes(&mut members_version);
        let mut timeline = shared.timeline.borrow_mut();
        for peer in shared.peers_in_turn().into_iter().filter(|id| shared.peers.state(*id).is_up) {
            let events = timeline.news_for(peer, me);
            if !events.is_empty() {
                shared.tell([peer], &PeerQuery::Events { events });
            }
        }
        timeline.save(&*shared.directory);
    }
}

impl Shared {
    /// Adds an event of this moment.
    pub(crate) fn record(&self, kind: EventKind, what: String) {
        self.timeline.borrow_mut().add(self.event(kind, what));
    }

    fn event(&self, kind: EventKind, what: String) -> Event {
        let NodeId(node) = self.config.node.me;
        Event { at_ms: self.platform.wall().0, kind, node, what, partition: None }
    }

    pub(crate) fn hear_events(&self, events: Vec<Event>) {
        events.into_iter().for_each(|event| self.timeline.borrow_mut().add(event));
    }

    /// `members_version` is that of the last look at the members.
    fn note_changes(&self, members_version: &mut Option<u64>) {
        let node = self.node.borrow();
        if node.is_starting() || !node.is_founded() || !self.metadata.is_loaded() {
            return;
        }
        if members_version.replace(node.members_version()) != Some(node.members_version()) {
            let name = |it: &MemberStatus| format!("Node {} in {}", it.id.0, it.datacenter);
            let states = node.members().into_iter().map(|it| (name(&it), it.state.to_string()));
            self.record_changes(EventKind::Members, states.collect());
        }
        self.record_changes(EventKind::Settings, self.all_settings());
    }

    fn record_changes(&self, kind: EventKind, now: VecMap<String, String>) {
        let changes = self.timeline.borrow_mut().changes(kind, now);
        changes.into_iter().for_each(|what| self.record(kind, what));
    }

    /// The settings that hold for the whole cluster.
    fn all_settings(&self) -> VecMap<String, String> {
        let node = self.node.borrow();
        let of_cluster = Setting::ALL.map(|it| (it.name().to_owned(), node.settings().now.get(it)));
        let named = of_cluster.into_iter().chain(self.metadata.parameters.pairs());
        let mut all = VecMap::from_iter(named.map(|(name, value)| (format!("`{name}`"), value)));
        let statuses = node.keyspace_statuses();
        for (keyspace, name) in keyspaces() {
            let status = statuses.iter().find(|it| it.keyspace == keyspace);
            let home = match status.and_then(|it| it.home.as_ref()) {
                Some(home) if home.is_linearizable => format!("{}, linearizable", home.datacenter),
                Some(home) => format!("{}, else {}", home.datacenter, home.away.name()),
                None => "none".into(),
            };
            let defaults = self.metadata.default_consistency().of(keyspace).describe();
            let values = defaults.into_iter().chain([("home", home)]);
            all.extend(values.map(|(what, value)| (format!("`{what}` of {name}"), value)));
        }
        all
    }
}
