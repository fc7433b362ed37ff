//! Disk faults: a full disk, and data directories that are wiped, stale, corrupt or misused.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::cluster::Shape;
use crate::scenario::{Scenario, Stage};
use crate::world::{World, run};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        name: "wipe-one",
        what: "one node's directory removed; it restarts empty",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.3);
            let node = stage.any_node();
            stage.cluster.kill(node)?;
            fs::remove_dir_all(stage.cluster.data(node))?;
            stage.wait(0.2);
            stage.cluster.start_one(node)?;
            stage.wait(0.5);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "restore-old",
        what: "one node restored from an old backup",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let node = stage.any_node();
            let (data, copy) = (stage.cluster.data(node), stage.cluster.scratch("copy")?);
            stage.cluster.stop(node)?;
            copy_directory(&data, &copy)?;
            stage.cluster.start_one(node)?;
            stage.wait(0.3);
            stage.cluster.kill(node)?;
            fs::remove_dir_all(&data)?;
            copy_directory(&copy, &data)?;
            stage.cluster.start_one(node)?;
            stage.wait(0.5);
            stage.cluster.wait_for_links()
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
            stage.cluster.disk(node).fill()?;
            stage.wait(0.4);
            stage.cluster.disk(node).clear()?;
            if !stage.cluster.is_running(node)? {
                stage.cluster.start_one(node)?;
            }
            stage.wait(0.4);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "start-twice",
        what: "a second process on the same directory",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.3);
            let node = stage.any_node();
            let (status, stderr) = stage.cluster.start_again(node)?;
            ensure!(!status.success(), "the second process exited successfully: {stderr}");
            stage.wait(0.4);
            stage.cluster.wait_for_links()
        },
    },
    Scenario {
        name: "foreign-files",
        what: "one node started on another node's files",
        shape: Shape::THREE,
        during: |stage| {
            stage.wait(0.2);
            let (node, other) = (stage.any_node(), stage.any_node());
            let other = if node == other { (other + 1) % 3 } else { other };
            let (own, foreign) = (stage.cluster.data(node), stage.cluster.data(other));
            let aside = stage.cluster.scratch("aside")?;
            stage.cluster.stop(other)?;
            stage.cluster.stop(node)?;
            fs::rename(&own, &aside)?;
            copy_directory(&foreign, &own)?;
            let started = stage.cluster.try_start(node)?;
            ensure!(started.is_err(), "node {node} serves the files of node {other}");
            fs::remove_dir_all(&own)?;
            fs::rename(&aside, &own)?;
            stage.cluster.start_all()?;
            stage.wait(0.4);
            Ok(())
        },
    },
];

fn damage(stage: &mut Stage<'_>) -> anyhow::Result<()> {
    stage.wait(0.3);
    let node = stage.any_node();
    stage.cluster.kill(node)?;
    let data = stage.cluster.data(node);
    for file in files(&data)? {
        flip(&file, &mut stage.rng)?;
    }
    if let Err(stderr) = stage.cluster.try_start(node)? {
        // The node must report the damage. Then wipe it, as an operator would.
        ensure!(stderr.contains("damaged"), "the node does not report the damage: {stderr}");
        fs::remove_dir_all(&data)?;
        stage.cluster.start_one(node)?;
    }
    stage.wait(0.5);
    stage.cluster.wait_for_links()
}

fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    run("cp", &["-r", &from.to_string_lossy(), &to.to_string_lossy()])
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
