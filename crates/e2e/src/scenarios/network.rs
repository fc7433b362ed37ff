//! Networks that silently drop, delay and black-hole traffic.

use crate::cluster::Shape;
use crate::scenario::{Scenario, Stage};
use crate::world::World;

const SHAPE: Shape = Shape { world: World::Hosts, ..Shape::THREE };

pub(crate) const SILENT: Scenario = Scenario {
    name: "net-silent",
    what: "all packets of one node to and from the others lost",
    shape: SHAPE,
    during: |stage| {
        let (alone, others) = alone(stage);
        with_network_fault(stage, |stage| {
            stage.cluster.hosts().drop_incoming(alone, &others)?;
            others
                .iter()
                .try_for_each(|other| stage.cluster.hosts().drop_incoming(*other, &[alone]))
        })
    },
};

pub(crate) const ONE_WAY: Scenario = Scenario {
    name: "net-one-way",
    what: "one node can send but not receive",
    shape: SHAPE,
    during: |stage| {
        let (alone, others) = alone(stage);
        with_network_fault(stage, |stage| stage.cluster.hosts().drop_incoming(alone, &others))
    },
};

pub(crate) const LOSSY: Scenario = Scenario {
    name: "net-lossy",
    what: "30 % packet loss between all nodes",
    shape: SHAPE,
    during: |stage| {
        with_network_fault(stage, |stage| {
            (0..3).try_for_each(|node| {
                let others = [(node + 1) % 3, (node + 2) % 3];
                stage.cluster.hosts().lose(node, &others, 30)
            })
        })
    },
};

pub(crate) const SLOW: Scenario = Scenario {
    name: "net-slow",
    what: "one node sends at 1 Mbit/s",
    shape: SHAPE,
    during: |stage| {
        let (alone, _) = alone(stage);
        with_network_fault(stage, |stage| stage.cluster.hosts().slow_down(alone))
    },
};

pub(crate) const FLAPPING: Scenario = Scenario {
    name: "net-flapping",
    what: "all packets of one node lost, ten times",
    shape: SHAPE,
    during: |stage| {
        for _ in 0..10 {
            let (alone, others) = alone(stage);
            stage.cluster.hosts().drop_incoming(alone, &others)?;
            stage.wait(0.05);
            stage.cluster.hosts().heal()?;
            stage.wait(0.05);
        }
        stage.cluster.wait_for_links()
    },
};

pub(crate) const FAR: Scenario = Scenario {
    name: "far-apart",
    what: "two datacenters 200 ms apart, both written to",
    shape: Shape { settings: "simulated_latency_ms = 200\n", ..Shape::TWO_BY_TWO },
    // No node is killed: a client that went on in the other datacenter could delete there what has
    // not arrived yet, and LOCAL_QUORUM promises nothing about that.
    during: |stage| {
        stage.wait(1.0);
        stage.cluster.wait_for_links()
    },
};

/// Returns a random node and the two others.
fn alone(stage: &mut Stage<'_>) -> (usize, [usize; 2]) {
    let alone = stage.any_node();
    (alone, [(alone + 1) % 3, (alone + 2) % 3])
}

fn with_network_fault(
    stage: &mut Stage<'_>,
    begin: impl FnOnce(&mut Stage<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    stage.wait(0.2);
    begin(stage)?;
    stage.wait(0.6);
    stage.cluster.hosts().heal()?;
    stage.cluster.wait_for_links()
}
