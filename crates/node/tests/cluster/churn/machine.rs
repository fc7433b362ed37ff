//! A machine: a disk that outlives its processes, and a process while it is up.

use api::{Operation, Outcome};
use causality::{ContextKey, Incarnation, Instant, Millis, NodeId};
use node::{Clocks, Config, Event, GossipConfig, MemberConfig, Mutation, Node, Origin, Outbox};
use storage::{Crash, DurableStore, FlushPolicy, Options, SimDisk};
use wire::Roster;

use super::clients::ordered;

pub type Body = DurableStore;

/// Settings shared by all machines of a run.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Copies in each datacenter.
    pub replication: u8,
    pub exchange_interval_ms: u64,
    pub request_timeout_ms: u64,
    pub gossip_interval_ms: u64,
    pub has_primaries: bool,
    pub mutation: Option<Mutation>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            replication: 3,
            exchange_interval_ms: 500,
            request_timeout_ms: 800,
            gossip_interval_ms: GossipConfig::default().interval_ms,
            has_primaries: false,
            mutation: None,
        }
    }
}

pub struct Machine {
    pub id: NodeId,
    pub process: Option<Node<Body>>,
    /// Permanently stopped.
    pub is_dead: bool,
    pub datacenter: String,
    disk: SimDisk,
    incarnation: u32,
    founders: Vec<MemberConfig>,
    admitted: Option<Roster>,
    settings: Settings,
    seed: u64,
}

impl Machine {
    pub fn new(
        id: NodeId,
        datacenter: &str,
        founders: Vec<MemberConfig>,
        settings: Settings,
        seed: u64,
    ) -> Self {
        Self {
            id,
            process: None,
            is_dead: false,
            datacenter: datacenter.into(),
            disk: SimDisk::new(seed),
            incarnation: 0,
            founders,
            admitted: None,
            settings,
            seed,
        }
    }

    /// Stores the roster that the cluster returned on admission.
    pub fn admit(&mut self, roster: Roster) {
        self.admitted = Some(roster);
    }

    pub fn start(&mut self, now: Millis) {
        let options = Options {
            cluster: 7,
            store: u128::from(self.seed),
            flush: FlushPolicy::Always,
            segment_bytes: 4 << 10,
            free_bytes_min: 0,
            replay_bytes_max: 32 << 10,
            ..Options::default()
        };
        let opened = DurableStore::open(self.disk.process(), self.disk.process(), options);
        let (store, _) = opened.unwrap();
        self.incarnation += 1;
        let mut node = Node::open(self.config(), store, Clocks::at(now)).unwrap();
        node.mutate(self.settings.mutation);
        self.process = Some(node);
    }

    /// Stops the process and replaces the disk with an empty one.
    pub fn lose_disk(&mut self) {
        self.process = None;
        self.seed += 1;
        self.disk = SimDisk::new(self.seed);
        self.incarnation += 10;
    }

    pub fn crash(&mut self, crash: Crash) {
        self.process = None;
        self.disk.crash(crash);
    }

    /// Schedules a crash during a later disk write.
    pub fn die_soon(&self, changes: u64) {
        self.disk.die_at(self.disk.change_count() + changes);
    }

    pub fn turn(&mut self, now: Millis, event: Event) -> Option<Outbox> {
        self.act(now, |node, out| node.handle(Instant(now.0), event, out))
    }

    /// Runs an action on the node, then commits the turn. A disk error crashes the process.
    pub fn act(
        &mut self,
        now: Millis,
        action: impl FnOnce(&mut Node<Body>, &mut Outbox),
    ) -> Option<Outbox> {
        let process = self.process.as_mut()?;
        let mut out = Outbox::default();
        action(process, &mut out);
        run_commands(process, Instant(now.0), &mut out);
        if end_turn(process, now, out.is_checkpoint_due).is_some() {
            return Some(out);
        }
        self.crash(Crash::Process);
        None
    }

    fn config(&self) -> Config {
        let id = self.id.0;
        Config {
            me: self.id,
            incarnation: Incarnation(self.incarnation),
            datacenter: self.datacenter.clone(),
            members: self.founders.clone(),
            shard_count: 8,
            replication: self.settings.replication,
            cluster: 7,
            secret: ContextKey::new([1; 16]),
            request_timeout_ms: self.settings.request_timeout_ms,
            exchange_interval_ms: self.settings.exchange_interval_ms,
            coordination: node::CoordinationConfig {
                has_primaries: self.settings.has_primaries,
                ..node::CoordinationConfig::default()
            },
            verification: node::VerificationConfig::default(),
            gossip: GossipConfig {
                interval_ms: self.settings.gossip_interval_ms,
                contacts: vec![(self.id, format!("r{id}"), format!("p{id}"))],
                origin: self.admitted.clone().map_or(Origin::Founder, Origin::Admitted),
                ..GossipConfig::default()
            },
        }
    }
}

/// Runs the transactions of a turn. A command is the key of a counter to increment.
fn run_commands(process: &mut Node<Body>, now: Instant, out: &mut Outbox) {
    while !out.commands.is_empty() {
        let command = out.commands.remove(0);
        let increment = ordered(command.command.clone(), Operation::Increment { by: 1 });
        let outcome = process.run_in_transaction(now, &increment);
        assert!(matches!(outcome, Outcome::Integer(_)), "{outcome:?}");
        process.finish_transaction(now, command, Vec::new(), out);
    }
}

fn end_turn(process: &mut Node<Body>, now: Millis, is_due: bool) -> Option<()> {
    if is_due || process.store_mut().is_checkpoint_due() {
        process.save_states().ok()?;
        process.store_mut().checkpoint().ok()?;
        process.note_checkpoint();
    }
    process.store_mut().commit_turn(storage::Millis(now.0)).ok()
}
