//! Four nodes in two datacenters, with a client at each; a clock that jumps to the next thing due.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;

use api::{Call, Outcome};
use causality::{ContextKey, Instant, Millis, NodeId};
use node::{Clocks, Config, Event, MemberConfig, Node, Outbox, RequestId};
use redis::{ClientId, ClusterView, Now, Session, Step};
use resp::{Protocol, Replies, ReplyLimits, Writer};
use storage::MemoryStore;

use crate::table::show;

const NODES: RangeInclusive<usize> = 1..=4;
const SHARD_COUNT: u16 = 16;

/// The nodes, the messages in flight, and the network partitions.
pub(crate) struct World {
    nodes: BTreeMap<NodeId, Node<MemoryStore>>,
    sessions: BTreeMap<usize, Session>,
    now: Instant,
    flights: BTreeMap<(Instant, u64), (NodeId, NodeId, Event)>,
    /// By link within a datacenter.
    last_arrivals: BTreeMap<(NodeId, NodeId), Instant>,
    sent: u64,
    is_cut: bool,
    asked: u64,
    replies: BTreeMap<RequestId, Outcome>,
    rng: fastrand::Rng,
}

fn id(number: usize) -> NodeId {
    NodeId(u32::try_from(number).expect("there are few"))
}

fn datacenter(node: NodeId) -> &'static str {
    if node.0 <= 2 { "left" } else { "right" }
}

fn view(me: NodeId) -> ClusterView {
    ClusterView {
        has_one_primary: true,
        has_one_datacenter: true,
        command_elements_max: usize::MAX,
        me,
        process: 1,
        incarnation: causality::Incarnation(2),
        started: Instant(0),
        nodes: Vec::new(),
        shard_count: SHARD_COUNT,
        ranges: Vec::new(),
    }
}

/// A node as an execution sees it.
struct Here<'a>(&'a mut Node<MemoryStore>, Instant);

impl redis::World for Here<'_> {
    fn call(&mut self, call: Call) -> Outcome {
        self.0.run_in_transaction(self.1, &call)
    }

    fn should_yield(&mut self) -> bool {
        false
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

impl World {
    pub(crate) fn start(seed: u64) -> Self {
        let member = |node: usize| MemberConfig {
            id: id(node),
            datacenter: datacenter(id(node)).into(),
            rack: "r".into(),
        };
        let members: Vec<MemberConfig> = NODES.map(member).collect();
        let now = Millis(1_700_000_000_000);
        let clocks = Clocks::at(now);
        let open = |member: &MemberConfig| {
            let config = Config {
                members: members.clone(),
                shard_count: SHARD_COUNT,
                replication: 2,
                ..Config::new(member, ContextKey::new([1; 16]))
            };
            (member.id, Node::open(config, MemoryStore::new(), clocks).expect("empty stores"))
        };
        let session = |node: usize| {
            // Each node has its own random seed.
            let client = ClientId(seed * 100 + node as u64);
            (node, Session::new(client, String::new(), String::new(), clocks.now))
        };
        let mut world = Self {
            nodes: members.iter().map(open).collect(),
            sessions: NODES.map(session).collect(),
            now: clocks.now,
            flights: BTreeMap::new(),
            last_arrivals: BTreeMap::new(),
            sent: 0,
            is_cut: false,
            asked: 0,
            replies: BTreeMap::new(),
            rng: fastrand::Rng::with_seed(seed),
        };
        world.link(|_, _| true, Event::LinkUp);
        // Nothing is answered before the founders have met, and have elected their primaries.
        world.run(2_000);
        world
    }

    pub(crate) const fn all(&self) -> RangeInclusive<usize> {
        NODES
    }

    /// Sends a link event to every matching pair.
    fn link(&mut self, fits: impl Fn(NodeId, NodeId) -> bool, event: impl Fn(NodeId) -> Event) {
        for (from, to) in NODES.flat_map(|from| NODES.map(move |to| (id(from), id(to)))) {
            if from != to && fits(from, to) {
                self.take(from, event(to));
            }
        }
    }

    pub(crate) fn cut(&mut self) {
        self.is_cut = true;
        self.flights.retain(|_, (from, to, _)| datacenter(*from) == datacenter(*to));
        self.link(|from, to| datacenter(from) != datacenter(to), Event::LinkDown);
    }

    pub(crate) fn heal(&mut self) {
        self.is_cut = false;
        self.link(|from, to| datacenter(from) != datacenter(to), Event::LinkUp);
    }

    fn take(&mut self, at: NodeId, event: Event) {
        let mut out = Outbox::default();
        let node = self.nodes.get_mut(&at).expect("no node exits");
        node.handle(self.now, event, &mut out);
        for command in std::mem::take(&mut out.commands) {
            let (now, shared) = (Now::at(Millis(self.now.0)), (&Rc::default(), &Rc::default()));
            let mut execution = redis::Execution::read(&command.command, shared, now);
            let reply = execution.resume(now, &view(at), &mut Here(node, self.now));
            node.finish_transaction(self.now, command, reply.expect("it never yields"), &mut out);
        }
        self.replies.extend(out.replies.into_iter().map(|reply| (reply.request, reply.outcome)));
        for (to, message) in out.sends {
            if !self.is_cut || datacenter(at) == datacenter(to) {
                self.sent += 1;
                let mut arrives = self.now.plus(self.rng.u64(1..8));
                // A follower takes a proposal that is overtaken for lost, and starts over. If that
                // went on, its primary would step down, and failovers are not the subject here.
                if datacenter(at) == datacenter(to) {
                    let last = self.last_arrivals.entry((at, to)).or_insert(arrives);
                    arrives = arrives.max(*last);
                    *last = arrives;
                }
                let event = Event::Received { from: at, message };
                self.flights.insert((arrives, self.sent), (at, to, event));
            }
        }
    }

    /// Runs the next event due by a deadline; false if there is none.
    fn step(&mut self, until: Instant) -> bool {
        let flight = self.flights.first_key_value().map(|(flight, _)| *flight);
        let deadlines = self.nodes.iter().map(|(id, node)| (node.next_deadline(), *id));
        let wake = deadlines.filter_map(|(at, id)| Some((at?, id))).min();
        match (flight, wake) {
            (Some(flight), wake) if flight.0 <= until && wake.is_none_or(|w| flight.0 <= w.0) => {
                self.now = self.now.max(flight.0);
                let (_, to, event) = self.flights.remove(&flight).expect("it is the first");
                self.take(to, event);
                true
            }
            (_, Some((at, node))) if at <= until => {
                self.now = self.now.max(at);
                self.take(node, Event::Woken);
                true
            }
            _ => false,
        }
    }

    pub(crate) fn run(&mut self, span_ms: u64) {
        let until = self.now.plus(span_ms);
        while self.step(until) {}
        self.now = until;
    }

    /// Runs a command at a node; returns the reply in the table's format.
    pub(crate) fn ask(&mut self, node: usize, line: &str) -> String {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let view = view(id(node));
        // Time always passes between a real client's commands.
        self.run(1);
        let session = self.sessions.get_mut(&node).expect("there is one at each");
        let mut out = Vec::new();
        let mut writer = Writer::new(&mut out, Protocol::Resp2);
        let mut step =
            redis::begin(session, &args, Now::at(Millis(self.now.0)), &view, &mut writer);
        while let Step::Calls { calls, pending } = step {
            let outcomes = self.outcomes(node, calls);
            step = redis::finish(pending, &outcomes, &mut Writer::new(&mut out, Protocol::Resp2));
        }
        assert!(matches!(step, Step::Reply), "{line}: {step:?}");
        let mut replies = Replies::new(ReplyLimits::default());
        replies.receive(&out);
        show(&replies.take().expect("the surface writes replies").expect("one whole reply"))
    }

    fn outcomes(&mut self, node: usize, calls: Vec<Call>) -> Vec<Outcome> {
        let mut requests = Vec::new();
        for call in calls {
            self.asked += 1;
            let request = RequestId(self.asked);
            requests.push(request);
            self.take(id(node), Event::Called { request, call });
        }
        let missing: BTreeSet<RequestId> = requests.iter().copied().collect();
        let until = self.now.plus(5_000);
        while !missing.iter().all(|request| self.replies.contains_key(request)) {
            assert!(self.step(until), "every call is answered in time");
        }
        let answers = requests.iter().map(|request| self.replies.remove(request));
        answers.map(|answer| answer.expect("it is there")).collect()
    }
}
