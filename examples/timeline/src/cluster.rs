//! A local cluster run by `starling up`, with two datacenters that can be partitioned.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use tempfile::TempDir;

const NODES: usize = 4;

/// A running cluster; dropping it stops the nodes and deletes their data.
pub struct Cluster {
    starling: PathBuf,
    data: TempDir,
    process: Child,
    redis: Vec<String>,
    http: Vec<String>,
}

impl Cluster {
    /// Starts four nodes in two datacenters and waits until they are ready.
    ///
    /// # Errors
    /// `starling` cannot be built or started.
    pub fn start() -> anyhow::Result<Self> {
        let starling = binary()?;
        let data = TempDir::new()?;
        let mut process = Command::new(&starling)
            .args(["up", "--json", "--nodes", &NODES.to_string(), "--dcs", "2"])
            .args(["--port", &free_port()?.to_string()])
            .arg("--data")
            .arg(data.path())
            .stdout(Stdio::piped())
            .stdin(Stdio::null())
            .spawn()
            .with_context(|| format!("{} does not start", starling.display()))?;
        let output = process.stdout.take().context("it is piped")?;
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line)?;
        let ready: Value = serde_json::from_str(&line).context("the cluster did not start")?;
        let addresses = |name: &str| -> Vec<String> {
            let list = ready[name].as_array().into_iter().flatten();
            list.filter_map(|one| one.as_str().map(ToOwned::to_owned)).collect()
        };
        let (redis, http) = (addresses("redis"), addresses("http"));
        ensure!(redis.len() == NODES, "unexpected cluster output: {line}");
        Ok(Self { starling, data, process, redis, http })
    }

    /// The Redis address of node `which` (0 or 1) in `datacenter` (0 or 1).
    #[must_use]
    pub fn node(&self, datacenter: usize, which: usize) -> &str {
        &self.redis[datacenter * NODES / 2 + which]
    }

    /// Partitions the two datacenters from each other.
    ///
    /// # Errors
    /// The `starling up` command fails.
    pub fn cut(&self) -> anyhow::Result<()> {
        for one in 1..=NODES / 2 {
            for other in NODES / 2 + 1..=NODES {
                self.control(&["cut", &one.to_string(), &other.to_string()])?;
            }
        }
        Ok(())
    }

    /// Restores all links.
    ///
    /// # Errors
    /// The `starling up` command fails.
    pub fn heal(&self) -> anyhow::Result<()> {
        self.control(&["heal"])
    }

    /// Traces a key from a node of the first datacenter.
    ///
    /// # Errors
    /// The node does not answer.
    pub fn trace(&self, key: &str) -> anyhow::Result<String> {
        let node = &self.redis[0];
        run(Command::new(&self.starling).args(["trace", key, "--node", node]))
    }

    /// The dashboard's address.
    #[must_use]
    pub fn dashboard(&self) -> String {
        format!("http://{}", self.http[0])
    }

    fn control(&self, what: &[&str]) -> anyhow::Result<()> {
        let data = self.data.path();
        run(Command::new(&self.starling).arg("up").args(what).arg("--data").arg(data)).map(drop)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The nodes exit when their parent process does.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn run(command: &mut Command) -> anyhow::Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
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

/// A base port whose whole range is currently free.
fn free_port() -> anyhow::Result<u16> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    for _ in 0..100 {
        let any = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let port = any % 20_000 + 20_000;
        let mut all =
            [0, 1_000, 2_000].into_iter().flat_map(|above| port + above..port + above + 4);
        if all.all(is_free) {
            return Ok(port);
        }
    }
    bail!("no ports are free")
}
