//! A cluster of one node in this process: the real data types over a store in memory.

use std::rc::Rc;

use api::{BorrowedCall, Call, CallError, Operation, Outcome};
use causality::{ContextKey, Instant, Millis, NodeId};
use cells::Keyspace;
use cells::types::Item;
use node::{Clocks, Config, Event, MemberConfig, Node, Outbox, RequestId};
use redis::{ClientHub, Execution, Guard, World};
use storage::MemoryStore;

/// The node, and its clock.
pub(crate) struct Lone {
    node: Node<MemoryStore>,
    now: Instant,
    asked: u64,
    command_elements_max: usize,
    pub(crate) hub: Rc<ClientHub>,
    pub(crate) guard: Rc<Guard>,
    /// What the calls have touched since this was last taken.
    pub(crate) touched: Vec<Touched>,
    /// An execution pauses once in this many opportunities.
    pub(crate) pause_period: u64,
    opportunities_count: u64,
    pub(crate) executions_count: usize,
    /// The index of the pause at which an execution times out.
    pub(crate) time_out_at: Option<u64>,
    /// Calls that need room are refused.
    pub(crate) is_full: bool,
    /// Forwarded commands are confined to this shard.
    pub(crate) confined_to: Option<u16>,
}

/// One access to a key.
#[derive(Clone, Debug)]
pub(crate) struct Touched {
    pub(crate) keyspace: Keyspace,
    pub(crate) key: Vec<u8>,
    pub(crate) is_read: bool,
    pub(crate) is_written: bool,
}

/// A hub whose keyspaces let commands on several shards run in parts.
pub(crate) fn hub_with_atomicity_per_shard() -> Rc<ClientHub> {
    let defaults = Rc::new(api::KeyspaceConsistency::default());
    let per_shard = api::Consistency { atomicity: api::Atomicity::Shard, ..Default::default() };
    api::keyspaces().for_each(|(keyspace, _)| defaults.set(keyspace, per_shard));
    Rc::new(ClientHub::new(defaults, Rc::default()))
}

impl Lone {
    /// Starts an empty node at a given time.
    pub(crate) fn start(now: Millis) -> Self {
        Self::with_limits(now, node::CoordinationConfig::default())
    }

    pub(crate) fn with_limits(now: Millis, coordination: node::CoordinationConfig) -> Self {
        let me = NodeId(1);
        let command_elements_max = coordination.command_elements_max;
        let member = MemberConfig { id: me, datacenter: "d".into(), rack: "r".into() };
        let config = Config {
            shard_count: 16,
            coordination,
            ..Config::new(&member, ContextKey::new([1; 16]))
        };
        let started = now.minus(5_000);
        let mut node = Node::open(config, MemoryStore::rewindable(), Clocks::at(started))
            .expect("an empty store");
        // It looks for others first.
        for now in (started.0..=now.0).step_by(250) {
            node.handle(Instant(now), Event::Woken, &mut Outbox::default());
        }
        let now = Instant(now.0);
        Self {
            node,
            now,
            asked: 0,
            command_elements_max,
            hub: hub_with_atomicity_per_shard(),
            executions_count: 0,
            guard: Rc::default(),
            touched: Vec::new(),
            pause_period: 2,
            opportunities_count: 0,
            time_out_at: None,
            is_full: false,
            confined_to: None,
        }
    }

    pub(crate) fn offer_ranks(&mut self) {
        self.node.store_mut().offer_ranks();
    }

    pub(crate) fn take_effort(&mut self) -> storage::Effort {
        self.node.store_mut().take_effort()
    }

    /// Advances the clock.
    pub(crate) fn wake(&mut self, now: Millis) {
        self.now = Instant(now.0);
        self.node.handle(self.now, Event::Woken, &mut Outbox::default());
    }

    /// Shows `see` the item that a call reads, if a point operation can find it.
    pub(crate) fn read_point(
        &mut self,
        (call, item): (&BorrowedCall<'_>, Item<'_>),
        see: impl FnOnce(Option<&[u8]>),
    ) {
        let shard = self.node.shard_of(call.key);
        self.node.read_point(self.now, shard, (call, item), see);
    }

    fn note(&mut self, keyspace: Keyspace, key: &[u8], operation: &Operation) {
        // The calls of a forwarded command are noted when they run.
        if matches!(operation, Operation::Atomic { .. }) {
            self.executions_count += 1;
            return;
        }
        if let Operation::Batch(batch) = operation {
            batch.parts.iter().for_each(|part| {
                self.note(part.keyspace, &part.key, &part.operation);
            });
            return;
        }
        let (is_read, is_written) = (operation.reads_content(), operation.is_write());
        self.touched.push(Touched { keyspace, key: key.to_vec(), is_read, is_written });
    }

    fn lack_of_room(&self, call: &Call) -> Option<Outcome> {
        let is_atomic = matches!(call.operation, Operation::Atomic { .. });
        (self.is_full && !is_atomic && call.operation.needs_room())
            .then(|| Outcome::Failed(CallError::Full { what: "memory".into() }))
    }

    /// Executes a call.
    pub(crate) fn execute(&mut self, call: Call) -> Outcome {
        if let Some(refused) = self.lack_of_room(&call) {
            return refused;
        }
        self.asked += 1;
        self.note(call.keyspace, &call.key, &call.operation);
        let request = RequestId(self.asked);
        let mut out = Outbox::default();
        self.node.set_cache(self.hub.cache());
        self.node.handle(self.now, Event::Called { request, call }, &mut out);
        for command in std::mem::take(&mut out.commands) {
            let now = redis::Now::at(Millis(self.now.0));
            let mut view = crate::client::view();
            view.command_elements_max = self.command_elements_max;
            let shared = (&self.hub, &self.guard);
            let mut carried = Execution::read(&command.command, shared, now);
            if let Some(shard) = self.confined_to {
                carried.confine(shard, view.shard_count);
            }
            let (mut pauses, limit) = (0, self.time_out_at.unwrap_or(u64::MAX));
            let reply = loop {
                if let Some(reply) = carried.resume(now, &view, self) {
                    break reply;
                }
                self.node.suspend_transaction(node::RunTime::Long, &mut out);
                if pauses >= limit {
                    self.node.abort_transaction(CallError::TimeLimit, &mut out);
                    carried.abandon(now, &view, self);
                    break Vec::new();
                }
                pauses += 1;
            };
            self.node.publish(carried.take_published());
            self.node.finish_transaction(self.now, command, reply, &mut out);
        }
        for publication in out.publications {
            self.hub.publish(publication);
        }
        let answered = out.replies.into_iter().find(|reply| reply.request == request);
        answered.expect("a single node answers at once").outcome
    }
}

/// Atomic commands are executed call by call.
impl World for Lone {
    fn call(&mut self, call: Call) -> Outcome {
        self.note(call.keyspace, &call.key, &call.operation);
        self.lack_of_room(&call).unwrap_or_else(|| self.node.run_in_transaction(self.now, &call))
    }

    fn should_yield(&mut self) -> bool {
        self.opportunities_count += 1;
        self.opportunities_count.is_multiple_of(self.pause_period)
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}
