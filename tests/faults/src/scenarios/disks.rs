//! Disk faults: a full disk, and data directories that are wiped, stale, corrupt or misused.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::scenario::{Scenario, Stage, others};
use crate::shape::Shape;
use crate::world::World;

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "wipe-one",
        what: "one node's directory removed; it restarts empty",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.3);
            let node = stage.any_node();
            stage.cluster.kill(node);
            stage.cluster.lose_directory(node);
            stage.wait(0.2);
            stage.cluster.start_until_answer(node, &[]);
            stage.wait(0.5);
            Ok(())
        },
    },
    Scenario {
        name: "restore-old",
        what: "one node restored from an old backup",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            stage.cluster.stop(node);
            stage.cluster.save_directory(node);
            stage.cluster.start_until_answer(node, &[]);
            stage.wait(0.3);
            stage.cluster.kill(node);
            stage.cluster.restore_directory(node, node);
            stage.cluster.start_until_answer(node, &[]);
            stage.wait(0.5);
            Ok(())
        },
    },
    Scenario {
        name: "damage-files",
        what: "a byte flipped in every file of one node",
        shape: Shape::THREE,
        during: damage,
    },
    Scenario {
        name: "disk-full",
        what: "one node's disk fills up, then space is freed",
        shape: Shape {
            world: World::SmallDisks,
            settings: "disk_free_min = 16777216\n",
            ..Shape::THREE
        },
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            stage.surroundings.disk(node).fill()?;
            stage.wait(0.4);
            stage.surroundings.disk(node).clear()?;
            if !stage.cluster.is_running(node) {
                stage.cluster.start_until_answer(node, &[]);
            }
            stage.wait(0.4);
            Ok(())
        },
    },
    Scenario {
        name: "start-twice",
        what: "a second process on the same directory",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.3);
            let node = stage.any_node();
            let (status, stderr) =
                stage.cluster.run_beside(node, &stage.cluster.file(node, "toml"));
            ensure!(!status.success(), "the second process exited successfully: {stderr}");
            stage.wait(0.4);
            Ok(())
        },
    },
    Scenario {
        name: "foreign-files",
        what: "one node started on another node's files",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let (node, other) = (stage.any_node(), stage.any_node());
            let other = if node == other { others(node)[0] } else { other };
            stage.cluster.stop(other);
            stage.cluster.stop(node);
            let (own, aside) = (stage.cluster.data(node), stage.cluster.file(node, "aside"));
            fs::rename(&own, &aside)?;
            stage.cluster.save_directory(other);
            stage.cluster.restore_directory(node, other);
            let started = stage.cluster.try_start(node, &[]);
            ensure!(started.is_err(), "node {node} serves the files of node {other}");
            fs::remove_dir_all(&own)?;
            fs::rename(&aside, &own)?;
            stage.cluster.start_all();
            stage.wait(0.4);
            Ok(())
        },
    },
];

fn damage(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    stage.wait(0.3);
    let node = stage.any_node();
    stage.cluster.kill(node);
    let data = stage.cluster.data(node);
    for file in files(&data)? {
        flip(&file, &mut stage.rng)?;
    }
    if let Err(stderr) = stage.cluster.try_start(node, &[]) {
        // The node must report the damage. Then wipe it, as an operator would.
        ensure!(stderr.contains("damaged"), "the node does not report the damage: {stderr}");
        fs::remove_dir_all(&data)?;
        stage.cluster.start_until_answer(node, &[]);
    }
    stage.wait(0.5);
    Ok(())
}

/// Lists the non-empty files under a directory, recursively.
fn files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path())?);
        } else if entry.metadata()?.len() > 0 {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found)
}

fn flip(file: &Path, rng: &mut fastrand::Rng) -> anyhow::Result<()> {
    let mut bytes = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let at = rng.usize(..bytes.len());
    bytes[at] ^= 1 << rng.u32(..8);
    Ok(fs::write(file, bytes)?)
}
