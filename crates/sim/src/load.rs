//! A healthy cluster under the pipelines of a few clients. Its time is virtual, so it does the same
//! work in every run, and instructions can be counted.

use host::Host;
use resp::Reply;
use storage::FlushPolicy;

use crate::connections::connection::Connection;
use crate::setup::{Delay, Setup};
use crate::trace::Trace;
use crate::world::World;

/// Time enough to elect a primary.
const SETTLING_MS: u64 = 3_000;
const CONNECTIONS_COUNT: usize = 16;
const TIMEOUT_MS: u64 = 10_000;

/// A cluster that flushes each second, and connections to one of its nodes.
pub struct Loaded<'a> {
    world: World<'a>,
    connections: Vec<Connection>,
}

impl<'a> Loaded<'a> {
    /// The setup of one datacenter in which nothing takes time or fails.
    #[must_use]
    pub fn setup(node_count: u32) -> Setup {
        Setup {
            datacenters: vec![node_count],
            fault_every_ms: None,
            near: Delay::between(0, 0),
            flush: FlushPolicy::Interval(storage::Millis(1_000)),
            flush_ms_max: 0,
            work_divisor: 1,
            is_scaled: false,
            window_size: usize::MAX,
            ..Setup::default()
        }
    }

    /// Starts the nodes, and connects to the one with an index. The founders elect the first.
    ///
    /// # Panics
    /// If it has not started.
    #[must_use]
    pub fn start(setup: &'a Setup, index: usize) -> Self {
        let mut world = World::start(0, setup, Trace::new(None));
        world.checkers = None;
        world.machines[0].take_over(world.now);
        world.run_for(SETTLING_MS);
        let connect =
            |_| world.connect_to(index, Host::accept_redis).expect("no fault keeps it down");
        let connections = (0..CONNECTIONS_COUNT).map(connect).collect();
        Self { world, connections }
    }

    /// Sends a pipeline on each connection, and waits for the replies. `pipeline` appends its
    /// commands, and returns their number.
    ///
    /// # Errors
    /// The first error reply, or that one is missing.
    pub fn round(&mut self, mut pipeline: impl FnMut(&mut Vec<u8>) -> usize) -> Result<(), String> {
        let (mut missing_count, end) = (0, self.world.now.plus(TIMEOUT_MS));
        for connection in &self.connections {
            let mut bytes = Vec::new();
            missing_count += pipeline(&mut bytes);
            self.world.send_bytes(connection, &bytes);
        }
        while missing_count > 0 && self.world.now < end {
            self.world.run_for(1);
            for connection in &mut self.connections {
                while let Some(reply) = connection.reply() {
                    if let Reply::Error(text) = reply {
                        return Err(text.escape_ascii().to_string());
                    }
                    missing_count -= 1;
                }
            }
        }
        if missing_count > 0 { Err(format!("{missing_count} replies are missing")) } else { Ok(()) }
    }
}
