//! Process crashes, restarts and pauses.

use crate::cluster::Shape;
use crate::scenario::{Scenario, Stage};

pub(crate) const CALM: Scenario = Scenario {
    name: "calm",
    what: "no fault",
    shape: Shape::THREE,
    during: |stage| {
        stage.wait(1.0);
        Ok(())
    },
};

pub(crate) const KILL_ONE: Scenario = Scenario {
    name: "kill-one",
    what: "kill -9 of one node, restarted",
    shape: Shape::THREE,
    during: |stage| {
        let node = stage.any_node();
        kill_for_a_while(stage, &[node], [0.3, 0.4, 0.3])
    },
};

pub(crate) const KILL_TWO: Scenario = Scenario {
    name: "kill-two",
    what: "kill -9 of two nodes of three, restarted",
    shape: Shape::THREE,
    during: |stage| {
        let spared = stage.any_node();
        kill_for_a_while(stage, &[(spared + 1) % 3, (spared + 2) % 3], [0.3, 0.3, 0.4])
    },
};

pub(crate) const KILL_MACHINE: Scenario = Scenario {
    name: "kill-machine",
    what: "kill -9 of both nodes of one machine of three, restarted",
    shape: Shape { nodes: 6, nodes_per_machine: 2, ..Shape::THREE },
    during: |stage| {
        let machine = stage.any_node() / 2;
        kill_for_a_while(stage, &[2 * machine, 2 * machine + 1], [0.3, 0.4, 0.3])
    },
};

pub(crate) const KILL_ALL: Scenario = Scenario {
    name: "kill-all",
    what: "kill -9 of all nodes at once, restarted",
    shape: Shape::THREE,
    during: |stage| {
        stage.wait(0.4);
        (0..3).try_for_each(|node| stage.cluster.kill(node))?;
        stage.cluster.start_all()?;
        stage.wait(0.4);
        Ok(())
    },
};

pub(crate) const KILL_OFTEN: Scenario = Scenario {
    name: "kill-often",
    what: "kill -9 of a random node, ten times",
    shape: Shape::THREE,
    during: |stage| {
        for _ in 0..10 {
            let node = stage.any_node();
            stage.cluster.kill(node)?;
            stage.wait(0.05);
            stage.cluster.start_one(node)?;
            stage.wait(0.05);
        }
        stage.cluster.wait_for_links()
    },
};

pub(crate) const AWAY: Scenario = Scenario {
    name: "away-for-long",
    what: "one node down for longer than hints are kept",
    shape: Shape { settings: "hint_ttl_ms = 500\n", ..Shape::THREE },
    during: |stage| {
        let node = stage.any_node();
        kill_for_a_while(stage, &[node], [0.1, 0.7, 0.2])
    },
};

pub(crate) const ROLLING: Scenario = Scenario {
    name: "rolling-restart",
    what: "rolling restart",
    shape: Shape::THREE,
    during: |stage| {
        for node in 0..3 {
            stage.wait(0.2);
            stage.cluster.stop(node)?;
            stage.cluster.start_one(node)?;
            stage.cluster.wait_for_links()?;
        }
        stage.wait(0.2);
        Ok(())
    },
};

pub(crate) const PAUSE: Scenario = Scenario {
    name: "pause-one",
    what: "one node paused (SIGSTOP) and resumed",
    shape: Shape::THREE,
    during: pause,
};

/// Kills and restarts nodes. The fractions give the time before, during and after the outage.
fn kill_for_a_while(
    stage: &mut Stage<'_>,
    nodes: &[usize],
    [before, meanwhile, after]: [f64; 3],
) -> anyhow::Result<()> {
    stage.wait(before);
    nodes.iter().try_for_each(|node| stage.cluster.kill(*node))?;
    stage.wait(meanwhile);
    nodes.iter().try_for_each(|node| stage.cluster.start_one(*node))?;
    stage.wait(after);
    stage.cluster.wait_for_links()
}

fn pause(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    stage.wait(0.2);
    let node = stage.any_node();
    stage.cluster.pause(node)?;
    stage.wait(0.6);
    stage.cluster.resume(node)?;
    stage.wait(0.2);
    stage.cluster.wait_for_links()
}
