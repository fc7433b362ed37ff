//! A member joins and leaves while nothing fails: no call fails, and none waits for long.

use api::{Operation, Outcome};
use causality::{Millis, NodeId};
use fastrand::Rng;
use node::{MemberChange, MemberConfig, RequestId};
use placement::MemberState;

use super::clients::{counter_key, ordered};
use super::machine::{Body, Machine, Settings};
use super::seeds;
use super::sim::{Sim, admission};

const GUEST: NodeId = NodeId(4);

/// Time for some round trips of up to 60 ms and an election; far below the request timeout.
const WAIT_MS_MAX: u64 = 900;

/// Seeds that found bugs: a transaction waits for a primary of all shards when there is none any
/// more; the successor is heard before the last answers; it is elected before the last writes
/// count.
const FOUND: [u64; 3] = [6, 9, 465];

/// Three founders, with clients that each have one call under way.
struct Load {
    sim: Sim,
    open: [Option<(RequestId, Millis, String)>; 12],
}

impl Load {
    fn start(seed: u64) -> Self {
        let settings = Settings {
            request_timeout_ms: 2_000,
            gossip_interval_ms: 100,
            has_primaries: true,
            ..Settings::default()
        };
        let founder =
            |id| MemberConfig { id: NodeId(id), datacenter: "dc0".into(), rack: "r".into() };
        let mut sim = Sim::found(&[1, 2, 3].map(founder), settings, Rng::with_seed(seed));
        if seed % 2 == 1 {
            // As on a busy machine: links are fast, but now and then one stands still.
            sim.latency_ms = |rng| if rng.u8(..50) == 0 { rng.u64(..150) } else { 1 };
        }
        sim.run_for(3_000).unwrap();
        Self { sim, open: Default::default() }
    }

    fn node(&self, at: usize) -> &node::Node<Body> {
        self.sim.machines[at].process.as_ref().unwrap()
    }

    fn ask(&mut self, at: usize) -> (RequestId, Millis, String) {
        let key = counter_key(self.sim.rng.u8(..16));
        // As a surface does, it decides by the view in which the command arrives.
        let spans_all = self.node(at).has_one_primary();
        let operation = match self.sim.rng.u8(..3) {
            0 => Operation::Get,
            1 => Operation::Increment { by: 1 },
            _ => Operation::Atomic { command: key.clone(), is_write: true, spans_all },
        };
        let what = format!("{operation:?} at node {}", at + 1);
        (self.sim.call(at, ordered(key, operation)), self.sim.now, what)
    }

    fn run_for(&mut self, span_ms: u64) -> Result<(), String> {
        for _ in 0..span_ms / 5 {
            for client in 0..self.open.len() {
                let open = self.open[client].take();
                let (request, since, what) = open.unwrap_or_else(|| self.ask(client % 3));
                let took_ms = self.sim.now.0 - since.0;
                match self.sim.take_outcome(request) {
                    None => self.open[client] = Some((request, since, what)),
                    Some(Outcome::Failed(error)) => {
                        return Err(format!("{what} failed after {took_ms} ms: {error:?}"));
                    }
                    Some(_) if took_ms > WAIT_MS_MAX => {
                        return Err(format!("{what} took {took_ms} ms"));
                    }
                    Some(_) => {}
                }
            }
            self.sim.run_for(5)?;
        }
        Ok(())
    }

    /// Runs until the guest is in a state, and for as long after that as a call can wait.
    fn run_until(&mut self, state: MemberState) -> Result<(), String> {
        for _ in 0..600 {
            self.run_for(100).map_err(|error| format!("before {state}: {error}"))?;
            if self.node(0).members().iter().any(|one| one.id == GUEST && one.state == state) {
                return self.run_for(3_000).map_err(|error| format!("when {state}: {error}"));
            }
        }
        Err(format!("never {state}"))
    }
}

fn join_and_leave(seed: u64) -> Result<(), String> {
    let mut load = Load::start(seed);
    load.run_for(300)?;
    let roster = load.sim.change_members(0, &admission(GUEST, "dc0", None)).unwrap();
    let mut guest = Machine::new(GUEST, "dc0", Vec::new(), load.sim.settings, seed);
    guest.admit(roster);
    guest.start(load.sim.now);
    load.sim.machines.push(guest);
    load.run_until(MemberState::Active)?;
    load.sim.change_members(0, &MemberChange::Leave(GUEST)).unwrap();
    load.run_until(MemberState::Removed)
}

#[test]
fn no_call_fails_or_stalls_while_a_member_joins_and_leaves() {
    let failed = |seed| Some(format!("seed {seed}: {}", join_and_leave(seed).err()?));
    let failures: Vec<String> = FOUND.into_iter().chain(seeds(4)).filter_map(failed).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}
