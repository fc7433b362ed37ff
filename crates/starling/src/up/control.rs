//! The client of the supervisor's control socket.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;

use super::layout::Layout;
use super::process;
use crate::clock::{now, sleep};
use crate::status;

const TIMEOUT: Duration = Duration::from_secs(5);
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends one request to the running cluster in `root` and returns its answer.
pub(super) fn request(root: &Path, text: &str) -> anyhow::Result<Value> {
    let no_cluster = || format!("no cluster is running in {}", root.display());
    let mut stream = UnixStream::connect(root.join("control")).with_context(no_cluster)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("{text}\n").as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).context("the cluster does not answer")?;
    let answer: Value = serde_json::from_str(&line).context("unexpected reply from the cluster")?;
    match answer["error"].as_str() {
        Some(error) => bail!("{error}"),
        None => Ok(answer),
    }
}

/// Waits until a node that was started answers.
pub(super) fn wait_until_answering(root: &Path, name: &str) -> anyhow::Result<()> {
    let layout = Layout::read(root)?.context("the cluster's description is gone")?;
    let node: u16 = name.strip_prefix('n').unwrap_or(name).parse()?;
    let deadline = now() + START_TIMEOUT;
    while layout.endpoint(node).and_then(|one| status::ask(&one)).is_err() {
        ensure!(
            is_running(root, node)?,
            "node {node} exited: {}",
            process::last_log_line(&layout, node)
        );
        ensure!(now() < deadline, "node {node} runs, but does not answer");
        sleep(process::POLL_INTERVAL);
    }
    Ok(())
}

/// Waits until `is_settled` holds for every pair of running nodes. A timeout is not an error: under
/// load, some writes are always in flight.
pub(super) fn wait_for_peers(
    root: &Path,
    is_settled: impl Fn(&Value, &Value) -> bool,
) -> anyhow::Result<()> {
    let layout = Layout::read(root)?.context("the cluster's description is gone")?;
    let running = running(root)?;
    let deadline = now() + TIMEOUT;
    let is_node_settled = |node: &u16| {
        let status = layout.endpoint(*node).and_then(|one| status::ask(&one)).unwrap_or_default();
        let peers = status["peers"].as_array().into_iter().flatten();
        let mut peers = peers.filter(|peer| running.iter().any(|node| peer["node"] == *node));
        status.is_object() && peers.all(|peer| is_settled(&status["node"], peer))
    };
    while !running.iter().all(is_node_settled) && now() < deadline {
        sleep(process::POLL_INTERVAL);
    }
    Ok(())
}

fn is_running(root: &Path, node: u16) -> anyhow::Result<bool> {
    Ok(running(root)?.contains(&node))
}

fn running(root: &Path) -> anyhow::Result<Vec<u16>> {
    let status = request(root, "status")?;
    let nodes = status["nodes"].as_array().context("unexpected reply from the cluster")?;
    let running = nodes.iter().filter(|node| node["state"] == "running");
    Ok(running.filter_map(|node| node["node"].as_u64()?.try_into().ok()).collect())
}
