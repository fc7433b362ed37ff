//! Networks that silently drop, delay and black-hole traffic.

use crate::scenario::{Scenario, Stage, others};
use crate::shape::Shape;
use crate::world::{Hosts, World};

const SHAPE: Shape = Shape { world: World::Hosts, ..Shape::THREE };

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "far-apart",
        what: "two datacenters 200 ms apart, both written to",
        shape: Shape { settings: "simulated_latency_ms = 200\n", ..Shape::TWO_BY_TWO },
        // No node is killed: a writer that failed over to the other datacenter could delete a key
        // before its write arrives there, and LOCAL_QUORUM gives no guarantee for that case.
        during: |stage| {
            stage.wait(1.0);
            Ok(())
        },
    },
    Scenario {
        name: "net-silent",
        what: "all packets of one node to and from the others lost",
        shape: SHAPE,
        during: |stage| {
            let (alone, others) = stage.one_and_others();
            with_network_fault(stage, |hosts| {
                hosts.drop_incoming(alone, &others)?;
                others.iter().try_for_each(|other| hosts.drop_incoming(*other, &[alone]))
            })
        },
    },
    Scenario {
        name: "net-one-way",
        what: "one node can send but not receive",
        shape: SHAPE,
        during: |stage| {
            let (alone, others) = stage.one_and_others();
            with_network_fault(stage, |hosts| hosts.drop_incoming(alone, &others))
        },
    },
    Scenario {
        name: "net-flapping",
        what: "all packets of one node lost, ten times",
        shape: SHAPE,
        during: |stage| {
            for _ in 0..10 {
                let (alone, others) = stage.one_and_others();
                stage.surroundings.hosts().drop_incoming(alone, &others)?;
                stage.wait(0.05);
                stage.surroundings.hosts().heal()?;
                stage.wait(0.05);
            }
            Ok(())
        },
    },
    Scenario {
        name: "net-lossy",
        what: "30 % packet loss between all nodes",
        shape: SHAPE,
        during: |stage| {
            with_network_fault(stage, |hosts| {
                (1..=3).try_for_each(|node| hosts.lose(node, &others(node), 30))
            })
        },
    },
    Scenario {
        name: "net-slow",
        what: "one node sends at 1 Mbit/s",
        shape: SHAPE,
        during: |stage| {
            let (alone, _) = stage.one_and_others();
            with_network_fault(stage, |hosts| hosts.slow_down(alone))
        },
    },
];

fn with_network_fault(
    stage: &Stage<'_>,
    begin: impl FnOnce(&Hosts) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    stage.wait(0.2);
    begin(stage.surroundings.hosts())?;
    stage.wait(0.6);
    stage.surroundings.hosts().heal()
}
