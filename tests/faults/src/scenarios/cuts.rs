//! Network partitions, simulated inside the nodes with the `simulated_cuts` setting.

use crate::cluster::Shape;
use crate::scenario::Scenario;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "cut-one",
        what: "one node cut off from the two others",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let (alone, others) = stage.one_and_others();
            stage.cluster.cut(&[alone], &others)?;
            stage.wait(0.6);
            stage.cluster.heal()?;
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "cut-flapping",
        what: "links cut and healed at random, twenty times",
        shape: Shape::THREE,
        during: |stage| {
            for _ in 0..20 {
                let alone = stage.any_node();
                stage.cluster.cut(&[alone], &[(alone + 1) % 3])?;
                stage.wait(0.03);
                stage.cluster.heal()?;
                stage.wait(0.02);
            }
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "cut-datacenters",
        what: "two datacenters partitioned, both written to",
        shape: Shape::TWO_BY_TWO,
        during: |stage| {
            stage.wait(0.2);
            stage.cluster.cut(&[0, 1], &[2, 3])?;
            stage.wait(0.6);
            stage.cluster.heal()?;
            stage.cluster.wait_for_links()
        },
    },
];
