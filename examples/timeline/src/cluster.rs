//! A local cluster run by `starling up`, with two datacenters that can be partitioned.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use kit::Up;

/// The nodes of the datacenter `dc1`.
pub const HERE: [usize; 2] = [1, 2];
/// The nodes of the datacenter `dc2`.
pub const THERE: [usize; 2] = [3, 4];

/// Starts four nodes in two datacenters; dropping the result stops them and deletes their data.
///
/// # Errors
/// `starling` cannot be built.
pub fn start() -> anyhow::Result<Up> {
    Ok(Up::start(&binary()?, &["--nodes", "4", "--dcs", "2"]))
}

/// Traces a key from a node of the first datacenter.
///
/// # Errors
/// The node does not answer.
pub fn trace(cluster: &Up, key: &str) -> anyhow::Result<String> {
    let node = cluster.redis(HERE[0]).to_string();
    let output = cluster.starling().args(["trace", key, "--node", &node]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The path of the `starling` binary in this build's target folder; builds it if it is missing.
fn binary() -> anyhow::Result<PathBuf> {
    let me = std::env::current_exe()?;
    let folder = me.ancestors().skip(1).find(|folder| !folder.ends_with("deps"));
    let folder = folder.context("programs are in folders")?;
    let starling = folder.join(format!("starling{}", std::env::consts::EXE_SUFFIX));
    if !starling.exists() {
        build(folder)?;
    }
    ensure!(starling.exists(), "there is no {}: cargo build --bin starling", starling.display());
    Ok(starling)
}

fn build(folder: &Path) -> anyhow::Result<()> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "--package", "starling", "--bin", "starling"]);
    cargo.current_dir(env!("CARGO_MANIFEST_DIR"));
    if folder.ends_with("release") {
        cargo.arg("--release");
    }
    let status = cargo.stdin(Stdio::null()).status().context("cargo does not start")?;
    ensure!(status.success(), "starling cannot be built");
    Ok(())
}
