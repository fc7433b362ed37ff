//! Process crashes, restarts and pauses.

use rustix::process::Signal;

use crate::scenario::{Scenario, Stage};
use crate::shape::Shape;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "calm",
        what: "no fault",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(1.0);
            Ok(())
        },
    },
    Scenario {
        name: "kill-one",
        what: "kill -9 of one node, restarted",
        shape: Shape::THREE,
        during: |stage| {
            let node = stage.any_node();
            kill_for_a_while(stage, &[node], 0.3, 0.4, 0.3)
        },
    },
    Scenario {
        name: "kill-two",
        what: "kill -9 of two nodes of three, restarted",
        shape: Shape::THREE,
        during: |stage| {
            let (_, others) = stage.one_and_others();
            kill_for_a_while(stage, &others, 0.3, 0.3, 0.4)
        },
    },
    Scenario {
        name: "kill-machine",
        what: "kill -9 of both nodes of one machine of three, restarted",
        shape: Shape { nodes: 6, nodes_per_machine: 2, ..Shape::THREE },
        during: |stage| {
            let machine = stage.any_node().div_ceil(2);
            kill_for_a_while(stage, &[2 * machine - 1, 2 * machine], 0.3, 0.4, 0.3)
        },
    },
    Scenario {
        name: "kill-all",
        what: "kill -9 of all nodes at once, restarted",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.4);
            (1..=3).for_each(|node| stage.cluster.kill(node));
            stage.cluster.start_all();
            stage.wait(0.4);
            Ok(())
        },
    },
    Scenario {
        name: "kill-often",
        what: "kill -9 of a random node, ten times",
        shape: Shape::THREE,
        during: |stage| {
            for _ in 0..10 {
                let node = stage.any_node();
                stage.cluster.kill(node);
                stage.wait(0.05);
                stage.cluster.start_until_answer(node, &[]);
                stage.wait(0.05);
            }
            Ok(())
        },
    },
    Scenario {
        name: "away-for-long",
        what: "one node down for most of the run",
        shape: Shape::THREE,
        during: |stage| {
            let node = stage.any_node();
            kill_for_a_while(stage, &[node], 0.1, 0.7, 0.2)
        },
    },
    Scenario {
        name: "rolling-restart",
        what: "rolling restart",
        shape: Shape::THREE,
        during: |stage| {
            for node in 1..=3 {
                stage.wait(0.2);
                stage.cluster.stop(node);
                stage.cluster.start_until_answer(node, &[]);
                stage.cluster.wait_for_links();
            }
            stage.wait(0.2);
            Ok(())
        },
    },
    Scenario {
        name: "pause-one",
        what: "one node paused (SIGSTOP) and resumed",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            stage.cluster.signal(node, Signal::STOP);
            stage.wait(0.6);
            stage.cluster.signal(node, Signal::CONT);
            stage.wait(0.2);
            Ok(())
        },
    },
];

/// Kills and restarts nodes. The fractions give the time before, during and after the outage.
fn kill_for_a_while(
    stage: &mut Stage<'_>,
    nodes: &[usize],
    before: f64,
    meanwhile: f64,
    after: f64,
) -> anyhow::Result<()> {
    stage.wait(before);
    nodes.iter().for_each(|node| stage.cluster.kill(*node));
    stage.wait(meanwhile);
    nodes.iter().for_each(|node| stage.cluster.start_until_answer(*node, &[]));
    stage.wait(after);
    Ok(())
}
