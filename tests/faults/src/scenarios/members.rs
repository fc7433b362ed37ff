//! Membership changes under write load: join, leave and replace.

use std::fs;

use crate::cluster::Shape;
use crate::scenario::Scenario;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "join-and-leave",
        what: "a fourth node joins, and the first leaves",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            stage.cluster.join(None)?;
            stage.cluster.wait_for_members()?;
            stage.wait(0.2);
            stage.cluster.leave(0)?;
            stage.cluster.wait_for_members()?;
            stage.wait(0.2);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "replace-lost",
        what: "a node and its disk are lost, and a new node replaces it",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let lost = stage.any_node();
            stage.cluster.kill(lost)?;
            fs::remove_dir_all(stage.cluster.data(lost))?;
            stage.wait(0.2);
            stage.cluster.join(Some(lost))?;
            stage.cluster.wait_for_members()?;
            stage.wait(0.3);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "two-join",
        what: "two nodes join at once, and an existing one is killed and restarted",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            stage.cluster.join(None)?;
            stage.cluster.join(None)?;
            let node = stage.any_node();
            stage.cluster.kill(node)?;
            stage.wait(0.2);
            stage.cluster.start_one(node)?;
            stage.cluster.wait_for_members()?;
            stage.wait(0.2);
            stage.cluster.wait_for_links()
        },
    },
];
