//! A primary and its follower in this thread: the hosts that servers run, in virtual time.

use std::cell::RefCell;
use std::io;
use std::num::NonZeroU32;
use std::rc::Rc;

use causality::{ContextKey, Incarnation, Instant, Millis, NodeId};
use host::Pipe;
use host::platform::{Directory, LinkState, Links, Platform as _};
use host::simulated::SimPlatform;
use host::{Host, Inbox};
use node::{Clocks, Event, MemberConfig, MemberStatus, Micros, SavedTime};
use redis::MemoryLimits;
use storage::{DurableStore, Options, SimDisk};
use wire::Message;

const IDS: [NodeId; 2] = [NodeId(1), NodeId(2)];
const STARTED: Millis = Millis(1_700_000_000_000);

const MEMORY: MemoryLimits = MemoryLimits { client: 16 << 20, all: 32 << 20 };
const ELEMENTS_COUNT_MAX: usize = 200_000;

/// A client reads so many bytes at once, and keeps no more of a reply.
const WINDOW_SIZE: usize = 256 << 10;
/// A command without a reply for this long is blocked.
const SILENCE_MS: u64 = 50;

/// Where a client connects.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Primary,
    Follower,
}

pub(super) struct Pair {
    processes: [Process; 2],
    now: Millis,
}

struct Process {
    host: Rc<Host>,
    platform: Rc<SimPlatform>,
    inbox: Rc<Inbox>,
    sent: Sent,
}

/// The link to the other process.
#[derive(Clone, Default)]
struct Sent(Rc<RefCell<Vec<Message>>>);

/// A data directory that keeps nothing.
struct Forgetful;

impl Pair {
    /// Returns once the first node is primary.
    pub(super) fn start() -> Self {
        let mut pair = Self { processes: IDS.map(Process::start), now: STARTED };
        for (process, peer) in pair.processes.iter().zip(IDS.into_iter().rev()) {
            process.inbox.push(Event::LinkUp(peer));
        }
        let is_led = |pair: &Self| {
            let primary = |host: &Host| host.node().primary_of(Instant(pair.now.0), 0);
            pair.hosts().all(|host| primary(host) == Some(IDS[0]))
        };
        while !is_led(&pair) {
            assert!(pair.now < STARTED.plus(60_000), "no primary was elected");
            pair.pass(50);
        }
        pair
    }

    pub(super) fn connect(&self, role: Role) -> Pipe {
        let (client, end) = Pipe::connect(WINDOW_SIZE);
        self.processes[role as usize].host.accept_redis(end);
        client
    }

    /// Sends a request, reads all that comes back, and returns its beginning.
    pub(super) fn exchange(&mut self, client: &Pipe, request: &[u8]) -> Vec<u8> {
        client.send(request);
        let (mut reply, mut silence_ms) = (Vec::new(), 0);
        while silence_ms < if reply.is_empty() { SILENCE_MS } else { 1 } {
            self.pass(1);
            silence_ms = if client.receive(&mut reply) { 0 } else { silence_ms + 1 };
            reply.truncate(WINDOW_SIZE);
        }
        reply
    }

    /// Moves the time, and runs both processes until they wait for it.
    pub(super) fn pass(&mut self, span_ms: u64) {
        self.now = self.now.plus(span_ms);
        self.processes.iter().for_each(|process| process.set_time(self.now));
        let [first, second] = &self.processes;
        while first.run(IDS[0], second) + second.run(IDS[1], first) > 0 {}
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.processes.iter().map(|process| &*process.host)
    }
}

impl Process {
    fn start(id: NodeId) -> Self {
        let (platform, seed) = (SimPlatform::new(id.0.into(), 0), u64::from(id.0));
        platform.set_time(Micros::from_millis(Instant(STARTED.0)), STARTED);
        let options = Options { store: seed.into(), free_bytes_min: 0, ..Options::default() };
        let (store, _) = DurableStore::open(SimDisk::new(seed), SimDisk::new(!seed), options)
            .expect("the disks are empty");
        let (sent, mut inbox) = (Sent::default(), None);
        let world = (Rc::clone(&platform) as _, Rc::new(Forgetful) as _);
        let host = Host::open(config(id), store, Clocks::at(STARTED), world, &mut |made, _| {
            inbox = Some(made);
            Box::new(sent.clone())
        });
        let host = Rc::new(host.expect("the store is empty"));
        let running = Rc::clone(&host);
        platform.spawn(Box::pin(async move { panic!("{}", running.run().await) }));
        Self { host, platform, inbox: inbox.expect("the host has asked for its links"), sent }
    }

    fn set_time(&self, now: Millis) {
        self.platform.set_time(Micros::from_millis(Instant(now.0)), now);
    }

    /// Runs the tasks, and returns how many messages they have sent.
    fn run(&self, from: NodeId, peer: &Self) -> usize {
        self.platform.run();
        let sent = self.sent.0.take().into_iter();
        sent.map(|message| peer.inbox.push(Event::Received { from, message })).count()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.platform.kill();
    }
}

impl Links for Sent {
    fn send_all(&self, messages: &mut dyn Iterator<Item = (NodeId, Message)>) {
        self.0.borrow_mut().extend(messages.map(|(_, message)| message));
    }

    fn reset(&self, _: NodeId) {}

    fn report_busy(&self) {}

    fn begin_turn(&self) -> bool {
        false
    }

    fn follow(&self, _: &[MemberStatus]) {}

    fn set_incarnation(&self, _: Incarnation) {}

    fn state(&self, _: NodeId) -> LinkState {
        LinkState { is_up: true, ..LinkState::default() }
    }

    fn lets_nodes_join(&self) -> bool {
        false
    }
}

impl Directory for Forgetful {
    fn read(&self, _: &str) -> Option<String> {
        None
    }

    fn write(&self, _: &str, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn save_incarnation(&self, _: Incarnation) -> io::Result<()> {
        Ok(())
    }

    fn save_checked(&self, _: Incarnation) -> io::Result<()> {
        Ok(())
    }

    fn save_time(&self, _: SavedTime) -> io::Result<()> {
        Ok(())
    }
}

fn config(me: NodeId) -> host::Config {
    let member = |id: NodeId| MemberConfig { id, datacenter: "d".into(), rack: id.0.to_string() };
    let mut node = node::Config::new(&member(me), ContextKey::new([1; 16]));
    node.members = IDS.map(member).into();
    node.shard_count = 4;
    node.coordination.command_elements_max = ELEMENTS_COUNT_MAX;
    let listed = |NodeId(id)| {
        format!("{id},d,{id},n{id}:1,n{id}:2").parse().expect("it has the format of a member")
    };
    host::Config {
        clients_memory: MEMORY,
        password_iterations: NonZeroU32::MIN,
        ..host::Config::new(node, IDS.map(listed).into())
    }
}
