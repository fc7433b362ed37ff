//! Network partitions, simulated inside the nodes with the `simulated_cuts` setting.

use std::fs;

use kit::Cluster;

use crate::scenario::Scenario;
use crate::shape::Shape;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "cut-one",
        what: "one node cut off from the two others",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let (alone, others) = stage.one_and_others();
            cut(stage.cluster, &[alone], &others)?;
            stage.wait(0.6);
            heal(stage.cluster)
        },
    },
    Scenario {
        name: "cut-flapping",
        what: "links cut and healed at random, twenty times",
        shape: Shape::THREE,
        during: |stage| {
            for _ in 0..20 {
                let (alone, [next, _]) = stage.one_and_others();
                cut(stage.cluster, &[alone], &[next])?;
                stage.wait(0.03);
                heal(stage.cluster)?;
                stage.wait(0.02);
            }
            Ok(())
        },
    },
    Scenario {
        name: "cut-datacenters",
        what: "two datacenters partitioned, both written to",
        shape: Shape::TWO_BY_TWO,
        during: |stage| {
            stage.wait(0.2);
            cut(stage.cluster, &[1, 2], &[3, 4])?;
            stage.wait(0.6);
            heal(stage.cluster)
        },
    },
];

/// Cuts the links between each node of one side and each of the other.
pub(super) fn cut(cluster: &Cluster, left: &[usize], right: &[usize]) -> anyhow::Result<()> {
    for (side, others) in [(left, right), (right, left)] {
        let others: String = others.iter().map(|other| format!("{other}\n")).collect();
        side.iter().try_for_each(|node| fs::write(cluster.file(*node, "cuts"), &others))?;
    }
    Ok(())
}

pub(super) fn heal(cluster: &Cluster) -> anyhow::Result<()> {
    cut(cluster, &cluster.members(), &[])
}
