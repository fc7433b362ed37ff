//! Executes atomic commands through the production Redis layer, as the server does.

use std::rc::Rc;

use api::{Call, Outcome};
use causality::Instant;
use node::{Node, Outbox};
use redis::{ClientHub, ClusterView, Execution, Guard, Now, World};

use crate::machine::SimStore;
use crate::setup::Setup;

/// The state that Redis commands share within one process.
#[derive(Default)]
pub(crate) struct Surface {
    hub: Rc<ClientHub>,
    guard: Rc<Guard>,
}

/// A node as a command sees it.
struct Here<'a> {
    node: &'a mut Node<SimStore>,
    clock: Instant,
}

impl World for Here<'_> {
    fn call(&mut self, call: Call) -> Outcome {
        self.node.run_in_transaction(self.clock, &call)
    }

    fn should_yield(&mut self) -> bool {
        false
    }

    fn log(&mut self, _: u8, _: &[u8]) {}
}

impl Surface {
    /// Executes the commands in the outbox.
    pub(crate) fn run_commands(
        &self,
        setup: &Setup,
        node: &mut Node<SimStore>,
        clock: Instant,
        out: &mut Outbox,
    ) {
        while !out.commands.is_empty() {
            for command in std::mem::take(&mut out.commands) {
                let (now, view) = seen_by(node, clock, setup);
                let shared = (&self.hub, &self.guard);
                let read = Execution::read(&command.command, shared, now);
                let mut execution = read.expect("all machines run one release");
                if let Some(shard) = command.confined_to {
                    execution.confine(shard, setup.shards);
                }
                let mut here = Here { node, clock };
                let reply = execution.resume(now, &view, &mut here);
                let reply = reply.expect("no other work is waiting");
                node.finish_transaction(clock, command, reply, out);
            }
        }
    }
}

/// The time and the cluster as the commands of a node see them.
pub(crate) fn seen_by(node: &Node<SimStore>, clock: Instant, setup: &Setup) -> (Now, ClusterView) {
    let view = ClusterView {
        me: node.id(),
        process: 0,
        started: clock,
        nodes: Vec::new(),
        shard_count: setup.shards,
        ranges: Vec::new(),
        has_one_primary: node.has_one_primary(),
        has_one_datacenter: setup.datacenters.len() == 1,
        command_reads_max: usize::MAX,
    };
    let time = node.time(clock);
    (Now { instant: clock, time, date: time }, view)
}
