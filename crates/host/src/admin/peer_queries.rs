//! JSON queries between the drivers of nodes, and the status reports gathered with them.
//!
//! The dashboard, a terminal and a scraper each ask one node, which queries the others. So a client
//! needs one address, and an unreachable node is shown as this node sees it. No report is sent
//! while no client watches. Invariants: requests have a timeout; those in flight are bounded.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use causality::NodeId;
use http::documents::cluster::{Cluster, Member, Report};
use node::{MemberStatus, Micros};
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};
use sorted::{CompactSort as _, VecMap, VecSet};
use wire::{Message, RequestId};

use super::query::PeerQuery;
use crate::shared::Shared;
use crate::signal::{Signal, Waiters};

/// The most requests in flight; further ones get an empty answer.
const OPEN_COUNT_MAX: usize = 256;
/// The largest reply that is accepted.
pub(crate) const ANSWER_SIZE_MAX: usize = 32 * 1024 * 1024;
/// The timeout of a report; shorter than `REPORT_INTERVAL`.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_millis(700);
/// How long an operator's question waits for a peer: long enough to tell hanging from slow.
pub(crate) const OPERATOR_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of round-trip times kept per peer.
const TRIPS_COUNT: usize = 64;
/// How often reports are gathered while a client watches.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The number of a request that only tells something. A link's ping has 0, and needs its answer.
const UNANSWERED: RequestId = RequestId(u64::MAX);

/// With how many peers a node exchanges its news in one second. If there are more, they take turns.
const AT_ONCE_MAX: usize = 16;

/// The queries in flight, and the latest report of each peer.
#[derive(Default)]
pub(crate) struct PeerQueries {
    open: RefCell<VecMap<RequestId, OpenQuery>>,
    last_request: Cell<u64>,
    /// The second whose peers have their turn.
    turn: Cell<usize>,
    last_reports: RefCell<VecMap<NodeId, LastReport>>,
    trips: RefCell<VecMap<NodeId, VecDeque<Duration>>>,
    watchers_count: Cell<usize>,
    watched: Signal,
    /// How often reports were gathered for the watchers, which wait for the next time.
    gathered_count: Cell<u64>,
    gathered: Waiters,
}

/// A request in flight.
struct OpenQuery {
    asked: Micros,
    missing: VecSet<NodeId>,
    answers: VecMap<NodeId, Value>,
    changed: Rc<Signal>,
}

/// A peer's latest report, and when it arrived.
struct LastReport {
    at: Micros,
    report: Value,
}

/// Counts as a watching client until dropped.
pub(crate) struct Watcher<'a>(&'a PeerQueries);

impl Shared {
    /// Handles a peer's request or reply. `answer` answers a request that is for this node.
    pub(crate) fn on_status_message(
        &self,
        from: NodeId,
        message: Message,
        answer: impl Fn(PeerQuery) -> Value,
    ) {
        match message {
            Message::StatusRequest { request, bytes } => {
                let Ok(query) = serde_json::from_slice(&bytes) else { return };
                let message = self.answer_or_forward(from, request, &query, answer);
                self.peers.send((request != UNANSWERED).then_some(message));
            }
            Message::StatusResponse { request, bytes } if bytes.len() <= ANSWER_SIZE_MAX => {
                let Ok(answer) = serde_json::from_slice::<Value>(&bytes) else { return };
                let (from, answer) = match (node_of(&answer["for"]), node_of(&answer["of"])) {
                    (Some(to), Some(of)) if to == self.config.node.me => {
                        (of, answer["answer"].clone())
                    }
                    (Some(to), Some(_)) => {
                        self.peers.send([(to, Message::StatusResponse { request, bytes })]);
                        return;
                    }
                    _ => (from, answer),
                };
                if let Some(open) = self.peer_queries.open.borrow_mut().get_mut(&request)
                    && open.missing.remove(&from)
                {
                    self.peer_queries.note_trip(
                        from,
                        Duration::from_micros(self.platform.steady().since(open.asked)),
                    );
                    open.answers.insert(from, answer);
                    open.changed.notify();
                }
            }
            _ => {}
        }
    }

    /// Answers a request, or forwards it to a node that the requester has no link to.
    fn answer_or_forward(
        &self,
        from: NodeId,
        request: RequestId,
        query: &Value,
        answer: impl Fn(PeerQuery) -> Value,
    ) -> (NodeId, Message) {
        let me = self.config.node.me;
        if let Some(to) = node_of(&query["to"]).filter(|to| *to != me) {
            return (to, Message::StatusRequest { request, bytes: to_bytes(query) });
        }
        let mut answer = PeerQuery::deserialize(query).map_or(Value::Null, answer);
        if query["to"].is_number() {
            answer = json!({ "for": query["for"], "of": me.0, "answer": answer });
        }
        (from, Message::StatusResponse { request, bytes: to_bytes(&answer) })
    }

    /// Sets parameters, and returns once the peers that answer in time have set them too.
    pub(crate) async fn set_parameters(&self, pairs: &[(String, String)]) -> Result<(), String> {
        let fields = self.metadata.parameters.set(pairs).await?;
        self.ask_peers(&PeerQuery::Parameters { fields }, REPORT_TIMEOUT).await;
        Ok(())
    }

    /// Waits until a client's query is sure to be sent, and leaves room for those of operators.
    pub(crate) async fn room_for_client_query(&self) {
        while self.peer_queries.open.borrow().len() >= OPEN_COUNT_MAX / 8 {
            self.platform.sleep(Duration::from_millis(10)).await;
        }
    }

    /// The other members, in ascending order.
    pub(crate) fn all_peers(&self) -> Vec<NodeId> {
        self.node.borrow().other_members().collect()
    }

    /// The peers with which this node exchanges its news in this second, in ascending order.
    pub(crate) fn peers_in_turn(&self) -> Vec<NodeId> {
        self.in_turn(self.all_peers())
    }

    /// Those of some peers whose turn it is in this second.
    pub(crate) fn in_turn(&self, all: Vec<NodeId>) -> Vec<NodeId> {
        let turns_count = all.len().div_ceil(AT_ONCE_MAX).max(1);
        let turn = self.peer_queries.turn.get() + self.config.node.me.0 as usize;
        all.into_iter().skip(turn % turns_count).step_by(turns_count).collect()
    }

    /// Gives the next peers their turn.
    pub(crate) fn next_turn(&self) {
        self.peer_queries.turn.update(|turn| turn + 1);
    }

    /// [`turn_wait_ms`] in this cluster.
    pub(crate) fn turn_wait_ms(&self) -> u64 {
        turn_wait_ms(self.node.borrow().other_members().count())
    }

    /// Sends a query to those of some peers that have a link. They do not reply.
    pub(crate) fn tell(&self, peers: impl IntoIterator<Item = NodeId>, query: &PeerQuery) {
        let message = Message::StatusRequest { request: UNANSWERED, bytes: to_bytes(query) };
        let linked = peers.into_iter().filter(|peer| self.peers.state(*peer).is_up);
        self.peers.send(linked.map(|peer| (peer, message.clone())));
    }

    /// Queries every reachable peer, and returns the replies that arrive in time.
    pub(crate) async fn ask_peers(
        &self,
        query: &PeerQuery,
        limit: Duration,
    ) -> VecMap<NodeId, Value> {
        self.ask_peers_until(query, limit, &|_| false).await
    }

    /// Like [`Self::ask_peers`], but returns as soon as `is_enough` holds.
    pub(crate) async fn ask_peers_until(
        &self,
        query: &PeerQuery,
        limit: Duration,
        is_enough: &dyn Fn(&VecMap<NodeId, Value>) -> bool,
    ) -> VecMap<NodeId, Value> {
        // A node that has left, or is not admitted yet, may have a link and clients.
        let known = Vec::from_iter(self.node.borrow().known_peers());
        self.ask_some(&known, query, limit, is_enough).await
    }

    /// Queries one peer; `None` if it does not answer in time.
    pub(crate) async fn ask_peer(
        &self,
        peer: NodeId,
        query: &PeerQuery,
        limit: Duration,
    ) -> Option<Value> {
        self.ask_some(&[peer], query, limit, &|_| false).await.remove(&peer)
    }

    /// Like [`Self::ask_peers_until`], for some of the peers.
    pub(crate) async fn ask_some(
        &self,
        peers: &[NodeId],
        query: &PeerQuery,
        limit: Duration,
        is_enough: &dyn Fn(&VecMap<NodeId, Value>) -> bool,
    ) -> VecMap<NodeId, Value> {
        let is_linked =
            |id: &NodeId| self.peers.state(*id).is_up && self.node.borrow().is_linked_to(*id);
        let (linked, others): (Vec<NodeId>, Vec<NodeId>) =
            peers.iter().copied().partition(is_linked);
        // Live nodes without a direct link are queried through a linked peer.
        let others = others.into_iter().filter(|id| self.node.borrow().seems_alive(*id));
        let relays = self.all_peers().into_iter().filter(is_linked).cycle();
        let by: VecMap<NodeId, NodeId> = others.zip(relays).collect();
        let missing: VecSet<NodeId> = linked.iter().chain(by.keys()).copied().collect();
        if missing.is_empty() || self.peer_queries.open.borrow().len() >= OPEN_COUNT_MAX {
            return VecMap::new();
        }
        let request = RequestId(self.peer_queries.last_request.get() + 1);
        self.peer_queries.last_request.set(request.0);
        let direct = to_bytes(query);
        let message = |to: &NodeId| {
            let Some(by) = by.get(to) else {
                return (*to, Message::StatusRequest { request, bytes: direct.clone() });
            };
            let mut passed = json!(query);
            (passed["to"], passed["for"]) = (json!(to.0), json!(self.config.node.me.0));
            (*by, Message::StatusRequest { request, bytes: to_bytes(&passed) })
        };
        let messages: Vec<_> = missing.iter().map(message).collect();
        let changed = Rc::new(Signal::default());
        let asked = self.platform.steady();
        let open =
            OpenQuery { asked, missing, answers: VecMap::new(), changed: Rc::clone(&changed) };
        self.peer_queries.open.borrow_mut().insert(request, open);
        self.peers.send(messages);
        let is_waiting = || {
            let open = self.peer_queries.open.borrow();
            let open = open.get(&request).filter(|open| !open.missing.is_empty());
            open.is_some_and(|open| !is_enough(&open.answers))
        };
        let all = async {
            while is_waiting() {
                changed.notified().await;
            }
        };
        // After a timeout, the replies so far are returned.
        self.platform.timeout(limit, all).await;
        let closed = self.peer_queries.open.borrow_mut().remove(&request);
        closed.map(|open| open.answers).unwrap_or_default()
    }

    /// Runs for ever, gathering reports while a client watches.
    pub(crate) async fn gather_while_watched(self: Rc<Self>) {
        loop {
            while self.peer_queries.watchers_count.get() == 0 {
                self.peer_queries.watched.notified().await;
            }
            let next = self.platform.steady() + REPORT_INTERVAL;
            self.gather_reports().await;
            self.peer_queries.gathered_count.update(|count| count + 1);
            self.peer_queries.gathered.wake_all();
            self.platform.sleep_until(next).await;
        }
    }

    /// Notifies the peers after each change of a record here, for ever. They also poll.
    pub(crate) async fn announce_records(&self) {
        loop {
            self.metadata.changed_here.notified().await;
            self.ask_peers(&PeerQuery::Records, REPORT_TIMEOUT).await;
            // Coalesces a burst of changes.
            self.platform.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Asks every peer for its report.
    pub(crate) async fn gather_reports(&self) {
        let answers = self.poll_peers(&self.all_peers(), &PeerQuery::Report, REPORT_TIMEOUT).await;
        let at = self.platform.steady();
        let mut last_reports = self.peer_queries.last_reports.borrow_mut();
        last_reports
            .extend(answers.into_iter().map(|(id, report)| (id, LastReport { at, report })));
    }

    /// Every member with its latest report and the age of that report.
    pub(crate) fn describe_cluster(&self) -> Cluster {
        let diagnosis = self.diagnose();
        let (now, last_reports) = (self.platform.steady(), self.peer_queries.last_reports.borrow());
        let me = self.config.node.me;
        let node = |member: &MemberStatus| {
            let (age_ms, report) = if member.id == me {
                let trips = Some(self.peer_queries.trips());
                (Some(0), json!(Report { trips, ..self.report() }))
            } else {
                let last = last_reports.get(&member.id);
                let age = last.map(|last| now.since(last.at) / 1_000);
                (age, last.map_or(Value::Null, |last| last.report.clone()))
            };
            Member {
                node: member.id.0,
                datacenter: member.datacenter.clone(),
                rack: member.rack.clone(),
                redis: member.redis.clone(),
                http: report["http"].as_str().map(str::to_owned),
                state: member.state.to_string(),
                age_ms,
                report,
            }
        };
        let members = self.active_members();
        let nodes = members.iter().map(node).collect();
        let mut sizes: VecMap<&str, u8> = VecMap::new();
        for member in &members {
            let size = sizes.entry(&member.datacenter).or_default();
            *size = size.saturating_add(1);
        }
        let largest = sizes.into_values().max();
        let config = &self.config;
        Cluster {
            now_ms: self.platform.wall().0,
            node: me.0,
            shard_count: config.node.shard_count,
            replication: self.node.borrow().settings().now.copies().min(largest.unwrap_or(u8::MAX)),
            diagnosis,
            nodes,
            events_count: self.timeline.borrow().last_number(),
            history: None,
        }
    }
}

impl PeerQueries {
    fn note_trip(&self, peer: NodeId, trip: Duration) {
        let mut trips = self.trips.borrow_mut();
        let trips = trips.entry(peer).or_default();
        if trips.len() == TRIPS_COUNT {
            trips.pop_front();
        }
        trips.push_back(trip);
    }

    /// Recent round-trip times in milliseconds, one row per peer: id, median, 99th percentile.
    fn trips(&self) -> Value {
        let row = |(peer, trips): (&NodeId, &VecDeque<Duration>)| {
            let mut sorted: Vec<Duration> = trips.iter().copied().collect();
            sorted.compact_sort();
            let at = |percent: usize| {
                let trip = sorted.get((sorted.len() * percent / 100).min(sorted.len() - 1));
                trip.map(|trip| trip.as_secs_f64() * 1000.0)
            };
            json!([peer.0, at(50), at(99)])
        };
        self.trips.borrow().iter().map(row).collect()
    }

    /// Keeps reports being gathered until the returned guard is dropped.
    pub(crate) fn watch(&self) -> Watcher<'_> {
        self.watchers_count.set(self.watchers_count.get() + 1);
        self.watched.notify();
        Watcher(self)
    }
}

/// For how much longer than a second a peer waits for its next turn; 0 in a small cluster.
pub(crate) const fn turn_wait_ms(peers_count: usize) -> u64 {
    1_000 * (peers_count.saturating_sub(1) / AT_ONCE_MAX) as u64
}

fn to_bytes(value: &impl Serialize) -> Box<[u8]> {
    serde_json::to_vec(value).expect("its keys are strings").into()
}

fn node_of(value: &Value) -> Option<NodeId> {
    u32::try_from(value.as_u64()?).ok().map(NodeId)
}

impl Watcher<'_> {
    /// Waits for new reports.
    pub(crate) async fn changed(&self) {
        let seen = self.0.gathered_count.get();
        self.0.gathered.until(|| self.0.gathered_count.get() != seen).await;
    }
}

impl Drop for Watcher<'_> {
    fn drop(&mut self) {
        self.0.watchers_count.update(|count| count - 1);
    }
}
