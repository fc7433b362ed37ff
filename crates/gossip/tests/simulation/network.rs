//! Many production gossip machines on one simulated network, in virtual time.
//!
//! The cost is per event, so it scales to thousands of nodes. The same seed gives the same run.
//! What is recorded is left to a [`Watcher`].
//!
//! The experiments of `perf/lab` include this file too. A change in the order of events or of
//! random draws changes the figures of `docs/scale.md`.

use std::collections::BTreeMap;

use causality::NodeId;
use gossip::{
    ClusterHash, Config, Event, Generation, Gossip, Identity, Liveness, Message, Millis, Output,
};

pub(crate) const CLUSTER: ClusterHash = ClusterHash(7);

const NEVER: Millis = Millis(u64::MAX);

/// The network and its nodes.
pub(crate) struct Network<W> {
    pub(crate) now: Millis,
    pub(crate) net: Net,
    pub(crate) rng: fastrand::Rng,
    pub(crate) watcher: W,
    config: Config,
    /// By node id; `None` for a node that does not run.
    machines: Vec<Option<Machine>>,
    /// Pending events, bucketed by millisecond; a map entry per event would dominate the run time.
    agenda: BTreeMap<Millis, Vec<Due>>,
    /// Nodes on different sides cannot reach each other.
    sides: BTreeMap<NodeId, u8>,
    outbox: Vec<Output>,
}

/// Network fault settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Net {
    pub(crate) delay_min: u64,
    pub(crate) delay_max: u64,
    pub(crate) loss_percent: u8,
    pub(crate) duplicate_percent: u8,
    /// The percentage of messages that arrive up to a minute late.
    pub(crate) stray_percent: u8,
}

impl Net {
    pub(crate) const HEALTHY: Self = Self {
        delay_min: 1,
        delay_max: 20,
        loss_percent: 0,
        duplicate_percent: 0,
        stray_percent: 0,
    };
}

/// Records what the nodes do.
pub(crate) trait Watcher {
    /// Sees an output before the network does, and gives it back: encoding a message takes it.
    fn see(&mut self, now: Millis, node: NodeId, output: Output) -> Output;
}

struct Machine {
    gossip: Gossip,
    /// Its earliest scheduled wake-up.
    wakes_at: Millis,
    paused_until: Millis,
    /// Messages that arrived during a pause.
    inbox: Vec<Message>,
    /// Extra delay of every message to and from this node.
    slowness: u64,
}

enum Due {
    Wake(NodeId),
    Arrive(NodeId, Box<Message>),
}

impl<W: Watcher> Network<W> {
    pub(crate) fn watched_by(watcher: W, seed: u64, config: Config) -> Self {
        Self {
            now: Millis(1_000_000),
            net: Net::HEALTHY,
            rng: fastrand::Rng::with_seed(seed),
            watcher,
            config,
            machines: Vec::new(),
            agenda: BTreeMap::new(),
            sides: BTreeMap::new(),
            outbox: Vec::new(),
        }
    }

    /// Starts a node, in place of any with its id. The network sees nothing of what `prepare` does.
    pub(crate) fn boot(&mut self, node: u32, generation: u64, prepare: impl FnOnce(&mut Gossip)) {
        let me = Identity { node: NodeId(node), generation: Generation(generation) };
        let started = Gossip::new(self.now, self.config.clone(), me, self.rng.u64(..));
        let mut gossip = started.expect("the settings are valid");
        prepare(&mut gossip);
        let (paused_until, inbox) = (Millis(0), Vec::new());
        let machine = Machine { gossip, wakes_at: NEVER, paused_until, inbox, slowness: 0 };
        self.machines.resize_with(self.machines.len().max(node as usize + 1), || None);
        self.machines[node as usize] = Some(machine);
        self.schedule(me.node);
    }

    /// Kills a node at once.
    pub(crate) fn stop(&mut self, node: u32) {
        self.machines[node as usize] = None;
    }

    /// Pauses a node; its inbound messages are queued.
    pub(crate) fn pause(&mut self, node: u32, span: Millis) {
        let until = self.now.plus(span);
        let machine = self.running(NodeId(node));
        (machine.paused_until, machine.wakes_at) = (until, NEVER);
        self.schedule(NodeId(node));
    }

    /// Delays every message to and from a node.
    pub(crate) fn slow_down(&mut self, node: u32, slowness: u64) {
        self.running(NodeId(node)).slowness = slowness;
    }

    pub(crate) fn cut(&mut self, side: impl Fn(u32) -> u8) {
        self.sides = self.nodes().into_iter().map(|node| (NodeId(node), side(node))).collect();
    }

    pub(crate) fn heal(&mut self) {
        self.sides.clear();
    }

    pub(crate) fn set(&mut self, node: u32, key: &str, value: &[u8]) {
        self.running(NodeId(node)).gossip.set(key, value).expect("it fits");
    }

    pub(crate) fn handle(&mut self, node: NodeId, event: Event) {
        self.feed(node, event);
        self.schedule(node);
    }

    pub(crate) fn run(&mut self, span: Millis) {
        let end = self.now.plus(span);
        while let Some(next) = self.agenda.first_entry().filter(|next| *next.key() < end) {
            self.now = *next.key();
            for due in next.remove() {
                match due {
                    Due::Wake(node) => self.wake(node),
                    Due::Arrive(node, message) => self.arrive(node, *message),
                }
            }
        }
        self.now = end;
    }

    /// Runs until a condition holds, checking once per step. Returns the elapsed time, or `None` on
    /// timeout.
    pub(crate) fn run_until(
        &mut self,
        span: Millis,
        step: Millis,
        mut holds: impl FnMut(&Self) -> bool,
    ) -> Option<Millis> {
        let start = self.now;
        while self.now.since(start) < span {
            self.run(step);
            if holds(self) {
                return Some(self.now.since(start));
            }
        }
        None
    }

    pub(crate) fn gossip(&self, node: u32) -> &Gossip {
        &self.machine(NodeId(node)).expect("the node runs").gossip
    }

    /// The nodes that run.
    pub(crate) fn nodes(&self) -> Vec<u32> {
        self.gossips().map(|gossip| gossip.identity().node.0).collect()
    }

    /// Whether all running nodes have the same state hash.
    pub(crate) fn all_equal(&self) -> bool {
        let mut hashes = self.gossips().map(Gossip::state_hash);
        let first = hashes.next();
        hashes.all(|hash| Some(hash) == first)
    }

    /// Whether all other running nodes see a node in this state.
    pub(crate) fn all_see(&self, node: u32, liveness: Liveness) -> bool {
        let mut others = self.gossips().filter(|gossip| gossip.identity().node.0 != node);
        others.all(|gossip| gossip.liveness(NodeId(node)) == liveness)
    }

    pub(crate) fn all_alive(&self) -> bool {
        self.nodes().into_iter().all(|node| self.all_see(node, Liveness::Alive))
    }

    fn wake(&mut self, node: NodeId) {
        let now = self.now;
        let Some(machine) = self.machine_mut(node) else { return };
        machine.wakes_at = NEVER;
        if machine.paused_until <= now {
            let inbox = std::mem::take(&mut machine.inbox);
            // Like the real driver, handle timers before messages.
            if machine.gossip.next_deadline() <= now {
                self.feed(node, Event::Woken);
            }
            for message in inbox {
                self.feed(node, Event::Received(message));
            }
        }
        self.schedule(node);
    }

    fn arrive(&mut self, node: NodeId, message: Message) {
        let now = self.now;
        let Some(machine) = self.machine_mut(node) else { return };
        if machine.paused_until > now {
            machine.inbox.push(message);
        } else {
            self.handle(node, Event::Received(message));
        }
    }

    fn schedule(&mut self, node: NodeId) {
        let now = self.now;
        let machine = self.running(node);
        let wanted = machine.gossip.next_deadline().max(machine.paused_until).max(now);
        if wanted < machine.wakes_at {
            machine.wakes_at = wanted;
            self.agenda.entry(wanted).or_default().push(Due::Wake(node));
        }
    }

    fn feed(&mut self, node: NodeId, event: Event) {
        let (now, mut outbox) = (self.now, std::mem::take(&mut self.outbox));
        self.running(node).gossip.handle(now, event, &mut outbox);
        for output in outbox.drain(..) {
            if let Output::Send { to, message } = self.watcher.see(now, node, output) {
                self.send(node, to, message);
            }
        }
        self.outbox = outbox;
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        assert!(message.size_estimate() <= self.config.message_bytes_max);
        let is_cut = self.sides.get(&from) != self.sides.get(&to);
        if is_cut || self.rng.f64() * 100.0 < f64::from(self.net.loss_percent) {
            return;
        }
        if self.happens(self.net.duplicate_percent) {
            self.carry(from, to, message.clone());
        }
        self.carry(from, to, message);
    }

    fn carry(&mut self, from: NodeId, to: NodeId, message: Message) {
        let slowness = |node| self.machine(node).map_or(0, |machine| machine.slowness);
        let slowness = slowness(from) + slowness(to);
        let stray = if self.happens(self.net.stray_percent) { self.rng.u64(..60_000) } else { 0 };
        let delay = self.rng.u64(self.net.delay_min..=self.net.delay_max) + slowness + stray;
        let due = Due::Arrive(to, Box::new(message));
        self.agenda.entry(self.now.plus(Millis(delay))).or_default().push(due);
    }

    /// Draws nothing for a fault that is off, so that a new kind of fault changes no other run.
    fn happens(&mut self, percent: u8) -> bool {
        percent > 0 && self.rng.u8(..100) < percent
    }

    fn running(&mut self, node: NodeId) -> &mut Machine {
        self.machine_mut(node).expect("the node runs")
    }

    fn machine_mut(&mut self, node: NodeId) -> Option<&mut Machine> {
        self.machines.get_mut(node.0 as usize)?.as_mut()
    }

    fn machine(&self, node: NodeId) -> Option<&Machine> {
        self.machines.get(node.0 as usize)?.as_ref()
    }

    fn gossips(&self) -> impl Iterator<Item = &Gossip> {
        self.machines.iter().flatten().map(|machine| &machine.gossip)
    }
}
