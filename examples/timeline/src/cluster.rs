//! A local cluster run by `starling up`, with two datacenters that can be partitioned.

use anyhow::ensure;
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
    Ok(Up::start(&kit::binary()?, &["--nodes", "4", "--dcs", "2"]))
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
