//! The test cluster: nodes, delayed links, and a clock that jumps to the next event.
//!
//! The defaults are the server's: each event runs in a turn, calls run at their primary, and a
//! connection keeps the order of its messages.

use std::collections::{BTreeMap, BTreeSet};

use api::{Call, CallOrder, Level, Operation, Outcome};
use causality::{Actor, ContextKey, Dot, Incarnation, Instant, Millis, NodeId};
use cells::{Keyspace, OwnedOp};
use node::{Clocks, Config, Event, MemberConfig, Mutation, Node, Notice, Outbox, RequestId};
use storage::{EntryRange, MemoryStore, Proposal, Store};
use wire::{Encoder, FrameLimit, Kind, Message, Payload, ProtocolVersion, ShardId, StreamKind};

/// Orders in-flight messages by arrival time, then by send order.
type Flight = (Millis, u64);

/// One direction of a link. Heartbeats have a connection of their own, and overtake data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Connection {
    from: NodeId,
    to: NodeId,
    is_for_heartbeats: bool,
}

/// Sees a message with its sender and its recipient, may change it, and says whether it is lost.
type Tap = Box<dyn FnMut(NodeId, NodeId, &mut Message) -> bool>;

pub struct Net {
    pub tap: Option<Tap>,
    loses_elections: bool,
    pub nodes: BTreeMap<NodeId, Node<MemoryStore>>,
    pub now: Millis,
    flights: BTreeMap<Flight, (NodeId, NodeId, Message)>,
    /// The flights to frozen nodes.
    waiting: BTreeMap<Flight, (NodeId, NodeId, Message)>,
    cuts: BTreeSet<(NodeId, NodeId)>,
    frozen: BTreeSet<NodeId>,
    /// Extra delay, by sender.
    slow: BTreeMap<NodeId, u64>,
    /// How much longer than other messages the answer to a fetch takes.
    pub fetch_delay_ms: u64,
    /// How much longer than heartbeats all other messages take.
    pub data_delay_ms: u64,
    forwards_sent_to: BTreeMap<NodeId, u64>,
    /// Pairs whose messages are dropped while their link stays up.
    silent: BTreeSet<(NodeId, NodeId)>,
    replies: BTreeMap<RequestId, (Outcome, bool)>,
    pub confirmations: Vec<node::Confirmation>,
    pub changes: Vec<api::KeyChange>,
    pub publications: Vec<api::Publication>,
    pub waits: Vec<node::WaitProgress>,
    /// How often a node has asked for a link to be reset. The links stay as they are.
    pub resets_count: usize,
    /// The transactions that nodes have handed to their drivers.
    pub commands: Vec<(NodeId, node::AtomicCommand)>,
    configs: BTreeMap<NodeId, Config>,
    /// Messages that carry operations, by recipient.
    batches_sent_to: BTreeMap<NodeId, u64>,
    /// Replication messages sent between datacenters.
    pub cross_datacenter_batches: u64,
    /// Operations sent between datacenters in pages of a log.
    pub fetched_from_afar: usize,
    /// Nodes whose inbound messages are dropped while their links stay up.
    muted: BTreeSet<NodeId>,
    /// Nodes whose inbound messages are dropped if they carry operations.
    starved: BTreeSet<NodeId>,
    /// Snapshot requests: requester and source.
    pub snapshot_requests: BTreeSet<(NodeId, NodeId)>,
    /// The wall clock offset of each node.
    walls_ahead_ms: BTreeMap<NodeId, u64>,
    /// The fraction of messages that are duplicated.
    repeats: f64,
    /// Whether messages other than forwarded calls, proposals and frames may overtake each other.
    pub reorders: bool,
    /// When the latest message arrives on each connection.
    last_arrivals: BTreeMap<Connection, Millis>,
    /// The node whose turn a test keeps open across events.
    long_turn: Option<NodeId>,
    mutation: Option<Mutation>,
    sent: u64,
    /// A running hash of every message with its time, sender and recipient. Hashing is slow, so it
    /// is off until a test sets this to `Some`.
    pub trace: Option<u64>,
    asked: u64,
    /// The fraction of replicated writes that are dropped.
    loss: f64,
    /// The sizes of the messages that compare clocks, by kind.
    pub sizes: BTreeMap<Kind, Vec<usize>>,
    /// Verification requests: time and requester.
    pub verifying: Vec<(Millis, NodeId)>,
    /// Every operation that a coordinator sent, by dot.
    ops_by_dot: BTreeMap<(ShardId, Dot), OwnedOp>,
    /// Dots used for two different operations.
    pub reused_dots: BTreeSet<(ShardId, Dot)>,
    /// Operator notices, by node.
    pub notices: Vec<(NodeId, Notice)>,
    /// The nodes that have asked to be stopped, with the shard that failed.
    pub failed: BTreeMap<NodeId, u16>,
    rng: fastrand::Rng,
    /// This node does not answer requests for missing operations.
    pub withheld: Option<NodeId>,
    /// This node gets no answers when it fetches this shard.
    pub stalled_fetch: Option<(NodeId, u16)>,
    /// The most bytes of answers that one event has produced for the node's own clients.
    pub answers_size_max: usize,
}

pub const fn id(number: u32) -> NodeId {
    NodeId(number)
}

/// A disk, and the incarnation that has written it.
pub type Backup = (MemoryStore, Incarnation);

/// Builds a call. Keys that start with an underscore go to the system keyspace.
pub fn call(key: &str, operation: Operation) -> Call {
    Call {
        keyspace: if key.starts_with('_') { Keyspace::OWN } else { Keyspace(1) },
        key: key.into(),
        read: Level::LocalOne,
        write: Level::LocalQuorum,
        session: None,
        staleness: None,
        order: CallOrder::Primary,
        operation,
    }
}

/// Builds a call that the nearest owner runs, as under `ORDER near`.
pub fn near(key: &str, operation: Operation) -> Call {
    Call { order: CallOrder::Near, ..call(key, operation) }
}

/// Whether a message carries a live write, or passes a page on.
fn is_batch(message: &Message) -> bool {
    matches!(message, Message::Unit(_) | Message::Proposal { .. } | Message::Frame(_))
        && !is_page(message)
        && message.ops().next().is_some()
}

/// Whether a message is a page of a log.
pub fn is_page(message: &Message) -> bool {
    matches!(message, Message::Frame(frame) if matches!(frame.payload, Payload::Page(_)))
}

/// Whether a message opens a repair stream, or is a frame of one.
pub fn is_repair(message: &Message) -> bool {
    match message {
        Message::Subscribe(subscription) => subscription.stream.kind == StreamKind::Repair,
        Message::Frame(frame) => frame.stream.kind == StreamKind::Repair,
        _ => false,
    }
}

impl Net {
    /// Starts nodes in datacenters `a`, `b`, ...: as many in each as the list says.
    pub fn start(datacenters: &[u32], seed: u64) -> Self {
        Self::start_with(datacenters, seed, |_| {})
    }

    /// Starts nodes with a modified configuration and waits until they serve reads.
    pub fn start_with(datacenters: &[u32], seed: u64, change: impl Fn(&mut Config)) -> Self {
        Self::found(datacenters, seed, change).formed()
    }

    /// Starts nodes over a network that loses all votes and claims. A primary's claims make its
    /// followers catch up, which would hide a failure of any other way of repair.
    pub fn start_without_elections(
        datacenters: &[u32],
        seed: u64,
        change: impl Fn(&mut Config),
    ) -> Self {
        Self { loses_elections: true, ..Self::found(datacenters, seed, change) }.formed()
    }

    fn formed(self) -> Self {
        let mut net = self;
        let start = net.now;
        // Founders serve reads only after contacting each other.
        let is_bootstrapped = |node: &Node<MemoryStore>| {
            let progress = node.progress();
            !node.is_starting() && progress.shards_done == progress.shards_total
        };
        while !net.nodes.values().all(is_bootstrapped) {
            assert!(net.now < start.plus(5_000), "the cluster did not form");
            net.run(1);
        }
        // They tell each other their ranks.
        net.run(10);
        net
    }

    /// Starts nodes without waiting for the cluster to form.
    pub fn found(datacenters: &[u32], seed: u64, change: impl Fn(&mut Config)) -> Self {
        let mut members = Vec::new();
        for (at, count) in (0u8..).zip(datacenters) {
            for _ in 0..*count {
                let datacenter = char::from(b'a' + at).to_string();
                let number = u32::try_from(members.len()).unwrap() + 1;
                members.push(MemberConfig { id: id(number), datacenter, rack: "r".into() });
            }
        }
        let now = Millis(1_000_000);
        let config_of = |member: &MemberConfig| {
            let mut config = Config {
                members: members.clone(),
                shard_count: 16,
                request_timeout_ms: 500,
                exchange_interval_ms: 1_000,
                ..Config::new(member, ContextKey::new([1; 16]))
            };
            change(&mut config);
            config
        };
        let configs: BTreeMap<NodeId, Config> =
            members.iter().map(|member| (member.id, config_of(member))).collect();
        let open = |config: &Config| {
            Node::open(config.clone(), MemoryStore::rewindable(), Clocks::at(now))
        };
        let nodes = configs.iter().map(|(id, config)| (*id, open(config).unwrap())).collect();
        let mut net = Self {
            nodes,
            now,
            flights: BTreeMap::new(),
            waiting: BTreeMap::new(),
            cuts: BTreeSet::new(),
            frozen: BTreeSet::new(),
            slow: BTreeMap::new(),
            fetch_delay_ms: 0,
            data_delay_ms: 0,
            forwards_sent_to: BTreeMap::new(),
            silent: BTreeSet::new(),
            replies: BTreeMap::new(),
            confirmations: Vec::new(),
            changes: Vec::new(),
            publications: Vec::new(),
            resets_count: 0,
            waits: Vec::new(),
            commands: Vec::new(),
            configs,
            batches_sent_to: BTreeMap::new(),
            cross_datacenter_batches: 0,
            fetched_from_afar: 0,
            muted: BTreeSet::new(),
            loses_elections: false,
            starved: BTreeSet::new(),
            snapshot_requests: BTreeSet::new(),
            walls_ahead_ms: BTreeMap::new(),
            repeats: 0.0,
            reorders: false,
            last_arrivals: BTreeMap::new(),
            long_turn: None,
            mutation: None,
            sent: 0,
            trace: None,
            asked: 0,
            loss: 0.0,
            sizes: BTreeMap::new(),
            verifying: Vec::new(),
            ops_by_dot: BTreeMap::new(),
            reused_dots: BTreeSet::new(),
            notices: Vec::new(),
            failed: BTreeMap::new(),
            rng: fastrand::Rng::with_seed(seed),
            tap: None,
            withheld: None,
            stalled_fetch: None,
            answers_size_max: 0,
        };
        let all: Vec<NodeId> = members.iter().map(|member| member.id).collect();
        for left in &all {
            for right in all.iter().filter(|right| *right != left) {
                net.event(*left, Event::LinkUp(*right));
            }
        }
        net
    }

    /// The monotonic time, which is the same on all nodes.
    pub fn instant(&self) -> Instant {
        Instant(self.now.0)
    }

    /// Cuts the link between two nodes and drops its in-flight messages.
    pub fn cut(&mut self, left: NodeId, right: NodeId) {
        for (from, to) in [(left, right), (right, left)] {
            if self.cuts.insert((from, to)) {
                self.event(from, Event::LinkDown(to));
            }
        }
        let cuts = &self.cuts;
        for flights in [&mut self.flights, &mut self.waiting] {
            flights.retain(|_, (from, to, _)| !cuts.contains(&(*from, *to)));
        }
    }

    /// Destroys a node and its disk.
    pub fn kill(&mut self, node: NodeId) {
        self.isolate(node);
        self.nodes.remove(&node);
    }

    pub fn heal(&mut self) {
        let gone = |node: &NodeId| !self.nodes.contains_key(node);
        let (dead, cuts) =
            std::mem::take(&mut self.cuts).into_iter().partition(|(l, r)| gone(l) || gone(r));
        self.cuts = dead;
        let healed: BTreeSet<(NodeId, NodeId)> = cuts;
        for (from, to) in healed {
            self.event(from, Event::LinkUp(to));
        }
    }

    /// Restores the link between two nodes.
    pub fn rejoin(&mut self, left: NodeId, right: NodeId) {
        for (from, to) in [(left, right), (right, left)] {
            if self.cuts.remove(&(from, to)) {
                self.event(from, Event::LinkUp(to));
            }
        }
    }

    /// Pauses a node's process; its links stay up.
    pub fn freeze(&mut self, node: NodeId) {
        self.frozen.insert(node);
        self.waiting.extend(self.flights.extract_if(.., |_, (_, to, _)| *to == node));
    }

    /// Resumes a frozen node, which then receives its queued messages.
    pub fn thaw(&mut self, node: NodeId) {
        self.frozen.remove(&node);
        self.flights.extend(self.waiting.extract_if(.., |_, (_, to, _)| *to == node));
    }

    /// Delays every message that a node sends.
    pub fn slow_down(&mut self, node: NodeId, by_ms: u64) {
        self.slow.insert(node, by_ms);
    }

    /// How many calls were forwarded to a node.
    pub fn forwards_sent_to(&self, node: NodeId) -> u64 {
        self.forwards_sent_to.get(&node).copied().unwrap_or(0)
    }

    /// Drops all messages between two nodes; their link stays up.
    pub fn drop_between(&mut self, left: NodeId, right: NodeId) {
        self.silent.extend([(left, right), (right, left)]);
    }

    /// Undoes every `drop_between`.
    pub fn stop_dropping(&mut self) {
        self.silent.clear();
    }

    /// Runs until a write is on its way to another datacenter, and returns the subscriber there.
    pub fn await_subscriber(&mut self) -> NodeId {
        for _ in 0..100 {
            let is_live = |message: &Message| message.kind() == Kind::Frame && is_batch(message);
            if let Some((_, to, _)) = self.flights.values().rev().find(|(.., it)| is_live(it)) {
                return *to;
            }
            self.run(1);
        }
        panic!("no write crosses");
    }

    /// Drops a fraction of the writes that coordinators send.
    pub fn drop_replication(&mut self, part: f64) {
        self.loss = part;
    }

    pub fn random(&mut self, range: std::ops::Range<u64>) -> u64 {
        self.rng.u64(range)
    }

    /// Sends a call and waits for its outcome.
    pub fn ask(&mut self, node: NodeId, call: Call) -> Outcome {
        self.ask_with_sloppy(node, call).0
    }

    /// Reads what a node's own replica shows, where [`Self::ask`] would read the primary's.
    pub fn look(&mut self, node: NodeId, read: Call) -> Outcome {
        assert!(!read.operation.is_write());
        self.ask(node, Call { order: CallOrder::Near, ..read })
    }

    /// Sends a call and also returns whether fallback nodes took part.
    pub fn ask_with_sloppy(&mut self, node: NodeId, call: Call) -> (Outcome, bool) {
        let request = self.ask_later(node, call);
        let end = self.now.plus(5_000);
        while !self.replies.contains_key(&request) && self.now < end {
            self.step(self.next_due());
        }
        self.replies.remove(&request).expect("every call is answered")
    }

    /// Restarts a node cleanly on the same store.
    pub fn restart(&mut self, node: NodeId) {
        let mut held = self.nodes.remove(&node).unwrap();
        held.save_states().unwrap();
        self.open_again(node, held.into_store());
    }

    /// Restarts a node from its last checkpoint and its log.
    pub fn crash(&mut self, node: NodeId) {
        let mut store = self.nodes.remove(&node).unwrap().into_store();
        let config = self.configs.get_mut(&node).unwrap();
        config.incarnation.0 += 1;
        for shard in 0..config.shard_count {
            store.hold_proposals(shard);
            store.rewind(&[shard, 2 * config.shard_count + 1 + shard]);
        }
        self.open_again(node, store);
    }

    /// Restarts a node that has emptied a replica since its last checkpoint.
    pub fn restart_emptied(&mut self, node: NodeId, shard: u16) {
        let mut held = self.nodes.remove(&node).unwrap();
        held.save_states().unwrap();
        let mut store = held.into_store();
        store.drop_shard(shard).unwrap();
        self.configs.get_mut(&node).unwrap().incarnation.0 += 1;
        self.open_again(node, store);
    }

    /// Restarts a node with its wall clock `ahead_ms` ahead.
    pub fn restart_at(&mut self, node: NodeId, ahead_ms: u64) {
        self.walls_ahead_ms.insert(node, ahead_ms);
        self.restart(node);
    }

    /// Sets the wall clock of a running node.
    pub fn set_wall_clock(&mut self, node: NodeId, ahead_ms: u64) {
        self.walls_ahead_ms.insert(node, ahead_ms);
        let (now, wall) = (self.instant(), self.now.plus(ahead_ms));
        self.nodes.get_mut(&node).unwrap().set_wall_clock(now, wall);
    }

    fn open_again(&mut self, node: NodeId, mut store: MemoryStore) {
        // No checkpoint has a proposal.
        let count = self.configs[&node].shard_count;
        let is_ahead =
            |shard: &u16| store.undecided(*shard).ranges(Proposal::Applied).next().is_some();
        let ahead = Vec::from_iter((0..count).filter(is_ahead));
        for shard in ahead {
            store.hold_proposals(shard);
            store.rewind(&[shard, 2 * count + 1 + shard]);
        }
        let config = self.configs[&node].clone();
        let ahead_ms = self.walls_ahead_ms.get(&node).copied().unwrap_or_default();
        let clocks = Clocks { wall: self.now.plus(ahead_ms), ..Clocks::at(self.now) };
        let mut again = Node::open(config, store, clocks).unwrap();
        again.mutate(self.mutation);
        self.nodes.insert(node, again);
        let is_linked = |other: &NodeId| *other != node && !self.cuts.contains(&(node, *other));
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(is_linked).collect();
        for other in others {
            self.event(other, Event::LinkDown(node));
            self.event(other, Event::LinkUp(node));
            self.event(node, Event::LinkUp(other));
        }
    }

    /// Sums what the nodes have counted of one kind of loss.
    pub fn loss_count(&self, kind: node::LossKind) -> u64 {
        self.nodes.values().map(|node| node.introspect(self.instant()).loss_count(kind)).sum()
    }

    /// Takes a backup of a node's disk.
    pub fn backup(&mut self, node: NodeId) -> Backup {
        let held = self.nodes.get_mut(&node).unwrap();
        held.save_states().unwrap();
        (held.store_mut().clone(), self.configs[&node].incarnation)
    }

    /// Restarts a node from a backup. The incarnation is restored too, so the node cannot detect
    /// the restore locally.
    pub fn restore(&mut self, node: NodeId, (store, incarnation): Backup) {
        self.configs.get_mut(&node).unwrap().incarnation = incarnation;
        *self.nodes.get_mut(&node).unwrap().store_mut() = store;
        let held = self.nodes.remove(&node).unwrap();
        self.open_again(node, held.into_store());
    }

    /// Restarts a node with an empty disk.
    pub fn empty(&mut self, node: NodeId) {
        self.restore(node, (MemoryStore::rewindable(), Incarnation(self.incarnation_of(node) + 1)));
    }

    /// The configuration of a node's next start.
    pub fn config_mut(&mut self, node: NodeId) -> &mut Config {
        self.configs.get_mut(&node).unwrap()
    }

    /// A node's current incarnation.
    pub fn incarnation_of(&self, node: NodeId) -> u32 {
        self.configs[&node].incarnation.0
    }

    /// Restarts a node cleanly with a new incarnation.
    pub fn restart_as(&mut self, node: NodeId, incarnation: u32) {
        self.configs.get_mut(&node).unwrap().incarnation = Incarnation(incarnation);
        self.restart(node);
    }

    /// The primary of a key in a node's datacenter, as that node knows.
    pub fn primary_beside(&self, node: NodeId, key: &str) -> NodeId {
        self.nodes[&node].primary_of(self.instant(), self.shard_of(key)).unwrap()
    }

    /// The shard of a key.
    pub fn shard_of(&self, key: &str) -> u16 {
        let count = self.configs[&id(1)].shard_count;
        placement::ShardCount::new(count.into()).unwrap().shard_of_key(key.as_bytes()).0
    }

    /// How many messages with operations were sent to a node.
    pub fn batches_sent_to(&self, node: NodeId) -> u64 {
        self.batches_sent_to.get(&node).copied().unwrap_or(0)
    }

    /// Drops all messages to a node; its links stay up.
    pub fn mute(&mut self, node: NodeId) {
        self.muted.insert(node);
    }

    pub fn unmute_all(&mut self) {
        self.muted.clear();
    }

    /// Drops only those messages to a node that carry operations.
    pub fn starve(&mut self, node: NodeId, is_starved: bool) {
        if is_starved {
            self.starved.insert(node)
        } else {
            self.starved.remove(&node)
        };
    }

    /// Cuts a node off from all others.
    pub fn isolate(&mut self, node: NodeId) {
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(|id| *id != node).collect();
        others.into_iter().for_each(|other| self.cut(node, other));
    }

    /// Cuts a node off from those of its datacenter.
    pub fn isolate_within_datacenter(&mut self, node: NodeId) {
        let near = |other: &NodeId| {
            *other != node && self.datacenter_of(*other) == self.datacenter_of(node)
        };
        let near: Vec<NodeId> = self.nodes.keys().copied().filter(near).collect();
        near.into_iter().for_each(|other| self.cut(node, other));
    }

    /// Duplicates a fraction of the messages, except forwarded calls, which nodes never resend.
    pub fn repeat_messages(&mut self, part: f64) {
        self.repeats = part;
    }

    /// Enables a mutation on every node.
    pub fn mutate(&mut self, mutation: Option<Mutation>) {
        self.mutation = mutation;
        self.nodes.values_mut().for_each(|node| node.mutate(mutation));
    }

    pub fn has_reply(&self, request: RequestId) -> bool {
        self.replies.contains_key(&request)
    }

    /// Takes the replies so far, each with whether fallback nodes took part.
    pub fn take_replies(&mut self) -> Vec<(RequestId, Outcome, bool)> {
        let replies = std::mem::take(&mut self.replies).into_iter();
        replies.map(|(request, (outcome, is_sloppy))| (request, outcome, is_sloppy)).collect()
    }

    /// The owners of a key.
    pub fn owners(&self, key: &str) -> Vec<NodeId> {
        let shard = self.shard_of(key);
        let owns = |node: &Node<MemoryStore>| {
            node.shard_summaries().iter().any(|(held, _)| *held == shard)
        };
        self.nodes.iter().filter(|(_, node)| owns(node)).map(|(id, _)| *id).collect()
    }

    /// Whether a follower has logged the addition of a member to a set, and not applied it yet.
    pub fn holds_member(&mut self, node: NodeId, key: &str, member: &[u8]) -> bool {
        let shard = self.shard_of(key);
        let store = self.nodes.get_mut(&node).unwrap().store_mut();
        store.undecided(shard).ranges(Proposal::Held).flat_map(EntryRange::ids).any(|entry| {
            let dot = Dot::new(Actor::from_bits(entry.actor), entry.counter);
            // A primary that has restarted also holds proposals that never left it.
            let Some(op) = self.ops_by_dot.get(&(ShardId(shard), dot)) else { return false };
            let cell = op.cell.borrow();
            cell.key.key == key.as_bytes() && cell.column[1..] == *member
        })
    }

    pub fn datacenter_of(&self, node: NodeId) -> String {
        self.configs[&node].datacenter.clone()
    }

    /// The actors of fallback replicas that some owner has not sealed.
    pub fn fallback_actors(&self) -> Vec<Actor> {
        let clocks = self.nodes.values().flat_map(|node| node.open_clocks());
        let actors =
            clocks.flat_map(|(_, clock)| clock.iter().map(|(actor, _)| actor).collect::<Vec<_>>());
        actors.filter(|actor| actor.incarnation().0 >> 31 == 1).collect()
    }

    /// Sends a call without waiting.
    pub fn ask_later(&mut self, node: NodeId, call: Call) -> RequestId {
        self.asked += 1;
        let request = RequestId(self.asked);
        self.event(node, Event::Called { request, call });
        request
    }

    pub fn run(&mut self, span_ms: u64) {
        let end = self.now.plus(span_ms);
        while let Some(due) = Some(self.next_due()).filter(|due| *due <= end) {
            self.step(due);
        }
        self.now = end;
    }

    /// Lets a long time pass, of which the nodes run only the last four rounds of each period: days
    /// of heartbeats would take minutes.
    pub fn run_in_bursts(&mut self, span_ms: u64, period_ms: u64) {
        let rounds =
            self.configs.values().map(|it| it.exchange_interval_ms.max(it.gossip.interval_ms));
        let burst_ms = 4 * rounds.max().expect("there are nodes");
        for _ in 0..span_ms / period_ms {
            self.now = self.now.plus(period_ms - burst_ms);
            self.run(burst_ms);
        }
        // After each leap the nodes must agree on the time again, or they remove nothing.
        assert!(self.nodes.values().any(|node| node.clock_status().is_certain));
    }

    /// The messages that are on their way, each with its sender and its receiver.
    pub fn in_flight(&self) -> impl Iterator<Item = &(NodeId, NodeId, Message)> {
        self.flights.values()
    }

    /// Takes the next message of a kind out of the network.
    pub fn take_in_flight(&mut self, kind: Kind) -> Message {
        let mut found = self.flights.extract_if(.., |_, (.., message)| message.kind() == kind);
        found.next().map(|(_, (.., message))| message).unwrap()
    }

    /// Whether all owners of every shard have equal clocks and digests.
    pub fn is_converged(&mut self) -> bool {
        let summaries: Vec<_> = self.nodes.values().map(|node| node.shard_summaries()).collect();
        let mut first = BTreeMap::new();
        summaries.into_iter().flatten().all(|(shard, summary)| {
            let held = first.entry(shard).or_insert_with(|| summary.clone());
            held.clock == summary.clock && held.digest == summary.digest
        })
    }

    fn next_due(&self) -> Millis {
        let flight = self.flights.keys().next().map(|(at, _)| *at);
        let running = self.nodes.iter().filter(|(id, _)| !self.frozen.contains(id));
        let wakes = running.filter_map(|(_, node)| node.next_deadline()).map(|at| Millis(at.0));
        wakes.chain(flight).min().expect("nodes always have a deadline").max(self.now)
    }

    fn step(&mut self, now: Millis) {
        self.now = now;
        if let Some((&flight, _)) = self.flights.range(..=(self.now, u64::MAX)).next()
            && let Some((from, to, message)) = self.flights.remove(&flight)
        {
            if let Some(node) = self.nodes.get_mut(&to) {
                node.set_waited(self.now.0.saturating_sub(flight.0.0));
            }
            self.event(to, Event::Received { from, message });
            return;
        }
        let is_due =
            |node: &Node<MemoryStore>| node.next_deadline().is_some_and(|d| d.0 <= self.now.0);
        let mut running = self.nodes.iter().filter(|(id, _)| !self.frozen.contains(id));
        let due = running.find(|(_, node)| is_due(node)).map(|(id, _)| *id);
        if let Some(due) = due {
            self.event(due, Event::Woken);
        }
    }

    /// Records the size of a message that compares clocks. Encoding all messages is too slow.
    fn record_size(&mut self, message: &Message) {
        let kind = message.kind();
        let kinds = [Kind::RootDigest, Kind::ShardDigests, Kind::OpsRequest, Kind::KeyOpsRequest];
        if kinds.contains(&kind) || kind == Kind::Subscribe {
            let mut bytes = Vec::new();
            let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
            encoder.message(message, &mut bytes).unwrap();
            self.sizes.entry(kind).or_default().push(bytes.len());
        }
    }

    /// Records each operation's dot, to detect reuse.
    fn record_dots(&mut self, message: &Message) {
        for (shard, op) in message.ops().filter(|_| is_batch(message)) {
            let name = (shard, op.dot);
            if self.ops_by_dot.entry(name).or_insert_with(|| (&op).into()).borrow() != op {
                self.reused_dots.insert(name);
            }
        }
    }

    /// Opens a turn that takes all events of a node until [`Self::end_turn`].
    pub fn begin_turn(&mut self, node: NodeId) {
        self.long_turn = Some(node);
        self.nodes.get_mut(&node).unwrap().begin_turn();
    }

    /// Ends a node's turn, and sends what the node has written in it.
    pub fn end_turn(&mut self, node: NodeId) {
        self.long_turn = None;
        let mut out = Outbox::default();
        self.nodes.get_mut(&node).unwrap().end_turn(&mut out);
        self.take_outbox(node, out);
    }

    /// Hands an event to a node, in a turn of its own unless the test has opened one.
    pub fn event(&mut self, to: NodeId, event: Event) {
        let mut out = Outbox::default();
        let Some(node) = self.nodes.get_mut(&to) else { return };
        node.begin_turn();
        node.handle(Instant(self.now.0), event, &mut out);
        if self.long_turn != Some(to) {
            node.end_turn(&mut out);
        }
        self.take_outbox(to, out);
    }

    /// Acts on what a node has put into its outbox.
    pub fn take_outbox(&mut self, to: NodeId, mut out: Outbox) {
        if let Some(node) = self.nodes.get_mut(&to) {
            node.send_receipts(&mut out);
            if !node.has_unfinished_writes() {
                node.store_mut().mark();
            }
        }
        let size = out.replies.iter().map(|reply| reply.outcome.size()).sum();
        self.answers_size_max = self.answers_size_max.max(size);
        for node::Reply { request, outcome, is_sloppy } in out.replies {
            self.replies.insert(request, (outcome, is_sloppy));
        }
        self.confirmations.extend(out.confirmations);
        self.changes.extend(out.changes);
        self.publications.extend(out.publications);
        self.waits.extend(out.waits);
        self.resets_count += out.resets.len();
        self.commands.extend(out.commands.into_iter().map(|command| (to, command)));
        self.failed.extend(out.failed_shard.map(|shard| (to, shard)));
        if let Some(incarnation) = out.incarnation {
            self.configs.get_mut(&to).unwrap().incarnation = incarnation;
        }
        self.notices.extend(out.notices.into_iter().map(|notice| (to, notice)));
        for (peer, mut message) in out.sends {
            if self.cuts.contains(&(to, peer))
                || self.tap.as_mut().is_some_and(|tap| tap(to, peer, &mut message))
            {
                continue;
            }
            if self.loses_elections && matches!(message.kind(), Kind::Primaries | Kind::Heartbeat) {
                continue;
            }
            if is_batch(&message) && self.rng.f64() < self.loss {
                continue;
            }
            if is_batch(&message) && self.datacenter_of(to) != self.datacenter_of(peer) {
                self.cross_datacenter_batches += 1;
            }
            if is_page(&message) && self.datacenter_of(to) != self.datacenter_of(peer) {
                self.fetched_from_afar += message.ops().count();
            }
            self.record_dots(&message);
            self.record_size(&message);
            if matches!(message.kind(), Kind::Summary | Kind::TreeRequest | Kind::CellsRequest) {
                self.verifying.push((self.now, to));
            }
            if matches!(message.kind(), Kind::Unit | Kind::Hints) || is_batch(&message) {
                *self.batches_sent_to.entry(peer).or_default() += 1;
            }
            if matches!(message, Message::SnapshotRequest { .. }) {
                self.snapshot_requests.insert((to, peer));
            }
            if matches!(message, Message::Forward { .. }) {
                *self.forwards_sent_to.entry(peer).or_default() += 1;
            }
            let is_answer = message.kind() == Kind::OpsResponse || is_page(&message);
            let is_bringing = is_answer
                || matches!(message.kind(), Kind::Unit | Kind::Hints)
                || is_batch(&message);
            if self.withheld == Some(to) && is_answer {
                continue;
            }
            if let Message::OpsResponse { shard, .. } | Message::SnapshotOpened { shard, .. } =
                &message
                && self.stalled_fetch == Some((peer, shard.0))
            {
                continue;
            }
            if is_bringing && self.starved.contains(&peer) {
                continue;
            }
            if self.muted.contains(&peer) || self.silent.contains(&(to, peer)) {
                continue;
            }
            if let Some(trace) = &mut self.trace {
                let line = format!("{:?} {to:?} {peer:?} {message:?}", self.now);
                *trace = trace.rotate_left(1) ^ xxhash_rust::xxh3::xxh3_64(line.as_bytes());
            }
            let is_exact = matches!(message, Message::Forward { .. } | Message::Forwarded { .. });
            if !is_exact && self.repeats > 0.0 && self.rng.f64() < self.repeats {
                self.enqueue(to, peer, message.clone());
            }
            self.enqueue(to, peer, message);
        }
    }

    fn enqueue(&mut self, from: NodeId, to: NodeId, message: Message) {
        self.sent += 1;
        let delay = self.rng.u64(1..8) + self.slow.get(&from).copied().unwrap_or(0);
        let delay = delay + if message.is_heartbeat() { 0 } else { self.data_delay_ms };
        let mut arrives = self.now.plus(delay);
        // Pipelines, proposals and streams rely on the order of a connection.
        let is_in_order = matches!(message.kind(), Kind::Forward | Kind::Proposal | Kind::Frame);
        if !self.reorders || is_in_order {
            let connection = Connection { from, to, is_for_heartbeats: message.is_heartbeat() };
            let last = self.last_arrivals.entry(connection).or_default();
            arrives = arrives.max(*last);
            *last = arrives;
        }
        if matches!(message, Message::OpsResponse { .. }) {
            arrives = arrives.plus(self.fetch_delay_ms);
        }
        let flights = if self.frozen.contains(&to) { &mut self.waiting } else { &mut self.flights };
        flights.insert((arrives, self.sent), (from, to, message));
    }
}
