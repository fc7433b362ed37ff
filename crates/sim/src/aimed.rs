//! Faults that are aimed at a primary. Faults drawn before a run rarely hit it in the ways that
//! terms, leases and votes are there for.

use fastrand::Rng;
use node::Event;
use placement::ShardCount;
use storage::Crash;

use crate::faults::Fault;
use crate::world::{START, World};

/// Long enough for a node to take its peers for unresponsive.
const OVERSLEPT_MS: u64 = 2_500;

/// What happens to the primary.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Aim {
    /// Its process is killed.
    Kill,
    /// It is paused.
    Pause,
    /// It is paused and hears nothing on waking, and its successor is killed meanwhile.
    Oversleep,
    /// It is cut off from one follower. While that asks for votes, another restarts.
    Estrange,
    /// Another node of its datacenter restarts at once, and so forgets its vote.
    RestartFollower,
    /// A firewall rejects connections to it, so that the others take it for dead. All but one
    /// reach it again at once.
    Reject,
    /// What is sent to it becomes slow, and a moment later nobody hears it any more.
    Strand,
    /// Its followers hear it late, each by another delay, and then not at all. So they hold tails
    /// of different lengths, and do not know what it has committed.
    Outrun,
}

impl Aim {
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        use Aim::{Estrange, Kill, Outrun, Oversleep, Pause, Reject, Strand};
        [Kill, Pause, Estrange, Oversleep, Reject, Strand, Outrun][rng.usize(0..7)]
    }
}

impl World<'_> {
    /// The running machine that takes itself for the primary of a datacenter's first shard.
    fn primary_in(&self, datacenter: usize) -> Option<usize> {
        self.setup
            .nodes_of(datacenter)
            .find(|at| self.machines[*at].paused == 0 && self.is_primary(*at))
    }

    pub(crate) fn is_primary(&self, at: usize) -> bool {
        let machine = &self.machines[at];
        let now = machine.clock.monotonic(self.now);
        machine.node().is_some_and(|node| node.primary_of(now, 0) == Some(node.id()))
    }

    /// Whether a machine has the lease of a key's shard.
    pub(crate) fn leads(&self, at: usize, key: &str) -> bool {
        let shards = ShardCount::new(self.setup.shards.into()).expect("it is valid");
        let shard = shards.shard_of_key(key.as_bytes()).0;
        self.machines[at].node().is_some_and(|node| node.has_lease(shard))
    }

    fn outrun(&mut self, primary: usize, followers: &[usize], rng: &mut Rng) -> Fault {
        let span_ms = rng.u64(400..1_200);
        let ways = Vec::from_iter(followers.iter().map(|follower| (primary, *follower)));
        for way in &ways {
            self.inject(Fault::Slow { ways: vec![*way], by_ms: rng.i64(50..400), span_ms }.into());
        }
        Fault::Wait { span_ms }.then([Fault::Cut { ways, span_ms: rng.u64(1_500..4_000) }])
    }

    /// Starts a fault at a primary, if there is one with a follower.
    pub(crate) fn aim(&mut self, aim: Aim, rng: &mut Rng) {
        if self.now >= START.plus(self.setup.duration_ms) {
            return;
        }
        let datacenter = rng.usize(..self.setup.datacenters.len());
        let Some(primary) = self.primary_in(datacenter) else { return };
        let others: Vec<usize> =
            self.setup.nodes_of(datacenter).filter(|at| *at != primary).collect();
        let Some(follower) = rng.choice(others.iter().copied()) else { return };
        let (moment_ms, long_ms) = (rng.u64(1..50), rng.u64(1_000..5_000));
        let kill = |at, span_ms| Fault::Crash { nodes: vec![at], kind: Crash::Process, span_ms };
        let fault = match aim {
            Aim::Kill => kill(primary, if rng.bool() { moment_ms } else { long_ms }),
            Aim::Pause => Fault::Pause { node: primary, span_ms: long_ms },
            Aim::Oversleep => Fault::Pause { node: primary, span_ms: OVERSLEPT_MS },
            Aim::Estrange | Aim::Reject => Fault::Cut {
                ways: vec![(primary, follower), (follower, primary)],
                span_ms: long_ms,
            },
            Aim::Strand => {
                let ways = others.iter().map(|other| (*other, primary)).collect();
                self.inject(
                    Fault::Slow { ways, by_ms: rng.i64(300..1_500), span_ms: long_ms }.into(),
                );
                let ways = others.iter().map(|other| (primary, *other)).collect();
                Fault::Wait { span_ms: 5 * moment_ms }.then([Fault::Cut { ways, span_ms: long_ms }])
            }
            Aim::Outrun => self.outrun(primary, &others, rng),
            Aim::RestartFollower => {
                let in_reach = others.iter().find(|at| !self.network.is_cut(primary, **at));
                kill(in_reach.copied().unwrap_or(follower), moment_ms)
            }
        };
        self.inject(fault.into());
        let mut then = |aim, span_ms| Fault::Aimed { aim, seed: rng.u64(..), span_ms }.into();
        if matches!(aim, Aim::Estrange) {
            self.inject(then(Aim::RestartFollower, 1_000 + 4 * moment_ms));
        } else if matches!(aim, Aim::Oversleep) {
            self.inject(then(Aim::Kill, 2_000));
            for from in others {
                self.inject(Fault::Clog { from, to: primary, span_ms: OVERSLEPT_MS + 1 }.into());
            }
        } else if matches!(aim, Aim::Reject) {
            for other in others {
                self.break_link(primary, other);
                self.event(other, Event::Gone(self.machines[primary].id));
                self.connect(primary, other);
            }
        }
    }
}
