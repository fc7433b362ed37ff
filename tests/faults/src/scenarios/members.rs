//! Membership changes under write load: join, leave and replace.

use std::time::Duration;

use anyhow::ensure;
use kit::{Cluster, Member, until};

use crate::scenario::Scenario;
use crate::shape::Shape;

/// How long shards may take to move.
const MOVE_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "join-and-leave",
        what: "a fourth node joins, and the first leaves",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            join(stage.cluster, &[])?;
            wait_for_members(stage.cluster);
            stage.wait(0.2);
            stage.cluster.forget(1);
            let has_left = run(stage.cluster, &["node", "leave", "1", "--yes", "--wait"]);
            ensure!(has_left, "node 1 does not leave: {}", stage.cluster.log(1));
            stage.cluster.stop(1);
            wait_for_members(stage.cluster);
            stage.wait(0.2);
            Ok(())
        },
    },
    Scenario {
        name: "replace-lost",
        what: "a node and its disk are lost, and a new node replaces it",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let lost = stage.any_node();
            stage.cluster.kill(lost);
            stage.cluster.lose_directory(lost);
            stage.wait(0.2);
            stage.cluster.forget(lost);
            join(stage.cluster, &["--replace", &lost.to_string()])?;
            wait_for_members(stage.cluster);
            stage.wait(0.3);
            Ok(())
        },
    },
    Scenario {
        name: "two-join",
        what: "two nodes join at once, and an existing one is killed and restarted",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            join(stage.cluster, &[])?;
            join(stage.cluster, &[])?;
            let node = stage.any_node();
            stage.cluster.kill(node);
            stage.wait(0.2);
            stage.cluster.start_until_answer(node, &[]);
            wait_for_members(stage.cluster);
            stage.wait(0.2);
            Ok(())
        },
    },
];

/// Starts one more node, which lists all nodes so far, and waits until it answers.
fn join(cluster: &mut Cluster, args: &[&str]) -> anyhow::Result<()> {
    let contact = contact(cluster);
    let node = cluster.add(Member::in_rack(cluster.nodes_count() + 1));
    Shape::THREE.configure(cluster, node)?;
    cluster.start_until_answer(node, &[&["--join", &contact], args].concat());
    Ok(())
}

/// Waits until no member is joining or leaving.
fn wait_for_members(cluster: &Cluster) {
    until("membership is stable", MOVE_TIMEOUT, || run(cluster, &["node", "list"]).then_some(()));
}

/// Runs the CLI against a member; returns whether it succeeded.
fn run(cluster: &Cluster, args: &[&str]) -> bool {
    let output = cluster.starling().args(args).args(["--node", &contact(cluster)]).output();
    output.is_ok_and(|output| output.status.success())
}

fn contact(cluster: &Cluster) -> String {
    cluster.addresses()[0].to_string()
}
