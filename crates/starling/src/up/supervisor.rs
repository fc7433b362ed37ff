//! The process behind `starling up`: starts the nodes, serves the control socket, and stops them.
//!
//! Invariant: only this process starts, kills and pauses nodes, which are its children. A node that
//! dies is reported, and stays down until it is started explicitly.

use std::fs;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use server::simulated::{Layer, LinkSpeed};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, timeout};

use super::LATENCY_MS_MAX;
use super::faults::{self, Faults};
use super::layout::{FOUNDING, Layout, create_directory};
use super::process::{POLL_INTERVAL, Process, ProcessStatus, Processes};
use crate::backup::location::Location;
use crate::{init, output, status};

const READY_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_SIZE_MAX: u64 = 64 << 10;

/// A running local cluster.
pub(super) struct Supervisor {
    layout: Layout,
    processes: Vec<Process>,
    archiver: Option<Process>,
    faults: Faults,
    is_stopping: bool,
    interrupted: Signal,
    terminated: Signal,
}

impl Supervisor {
    /// Runs a cluster until it is told to stop; calls `ready` once all nodes are ready.
    pub(super) fn run_to_end(
        layout: Layout,
        archive: Option<Location>,
        ready: impl FnOnce(&Layout) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { Self::new(layout, archive)?.run(ready).await })
    }

    fn new(layout: Layout, archive: Option<Location>) -> anyhow::Result<Self> {
        let processes =
            layout.nodes().map(|node| Process::new(node, layout.directory(node))).collect();
        let interrupted = signal(SignalKind::interrupt())?;
        let terminated = signal(SignalKind::terminate())?;
        Ok(Self {
            archiver: archive.map(|archive| Process::archiver(&layout, archive)),
            layout,
            processes,
            faults: Faults::default(),
            is_stopping: false,
            interrupted,
            terminated,
        })
    }

    async fn run(
        mut self,
        ready: impl FnOnce(&Layout) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let control = listen(&self.layout)?;
        let ran = self.run_nodes(&control, ready).await;
        let stopped = self.stop().await;
        // A socket that stays behind is replaced by the next run.
        let _ = fs::remove_file(self.layout.control());
        ran.and(stopped)
    }

    async fn run_nodes(
        &mut self,
        control: &UnixListener,
        ready: impl FnOnce(&Layout) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.layout
            .nodes()
            .flat_map(|node| self.layout.addresses(node))
            .try_for_each(check_free)?;
        // Write only now: a refused run must not touch the files of a running cluster.
        self.layout.write()?;
        let has_data = |node| self.layout.directory(node).join("data").exists();
        ensure!(
            self.layout.root.join(FOUNDING).exists() || self.layout.nodes().any(has_data),
            "the data of all nodes is gone: to start a new cluster, remove {} too",
            self.layout.root.display()
        );
        for process in &mut self.processes {
            process.start()?;
        }
        if !self.wait_until_ready().await? || !self.start_archiver().await? {
            return Ok(());
        }
        ready(&self.layout)?;
        self.supervise(control).await
    }

    /// Waits until every node is ready; false if a stop signal comes first.
    async fn wait_until_ready(&mut self) -> anyhow::Result<bool> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            for process in &mut self.processes {
                if process.ended().is_some() {
                    let node = process.node;
                    bail!("node {node} did not start: {}", process.last_log_line());
                }
            }
            if self.found_if_new()? && self.layout.nodes().all(|node| is_ready(&self.layout, node))
            {
                return Ok(true);
            }
            ensure!(
                Instant::now() < deadline,
                "the nodes did not become ready in time: {}",
                self.processes[0].last_log_line()
            );
            if timeout(POLL_INTERVAL, self.stop_requested()).await.is_ok() {
                return Ok(false);
            }
        }
    }

    /// Founds a cluster whose directory this command has made; nodes that were emptied later wait.
    /// Returns whether that is done.
    fn found_if_new(&self) -> anyhow::Result<bool> {
        let mark = self.layout.root.join(FOUNDING);
        // A node that does not answer yet is asked again.
        let ask = |node| self.layout.endpoint(node).and_then(|node| init::request(&node));
        if mark.exists() && self.layout.nodes().all(|node| ask(node).is_ok_and(|it| it.is_complete))
        {
            fs::remove_file(&mark)?;
        }
        Ok(!mark.exists())
    }

    /// Starts the archiver, if there is one, and waits until the present can be restored; false if
    /// a stop signal comes first.
    async fn start_archiver(&mut self) -> anyhow::Result<bool> {
        let Some(archiver) = &mut self.archiver else { return Ok(true) };
        let (length, deadline) = (archiver.log().len(), Instant::now() + READY_TIMEOUT);
        archiver.start()?;
        // The first base of much data takes longer, and the cluster serves meanwhile.
        while let Some(archiver) = &mut self.archiver
            && !archiver.is_ready_since(length)
            && Instant::now() < deadline
        {
            ensure!(
                archiver.ended().is_none(),
                "the archiver did not start: {}",
                archiver.last_log_line()
            );
            if timeout(POLL_INTERVAL, self.stop_requested()).await.is_ok() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn supervise(&mut self, control: &UnixListener) -> anyhow::Result<()> {
        while !self.is_stopping {
            tokio::select! {
                // Signals first: Ctrl-C also stops the nodes, which must not be reported as
                // crashes.
                biased;
                () = self.stop_requested() => return Ok(()),
                Ok((stream, _)) = control.accept() => self.serve_control(stream).await,
                () = tokio::time::sleep(POLL_INTERVAL) => self.report_exits(),
            }
        }
        Ok(())
    }

    fn report_exits(&mut self) {
        if let Some(archiver) = &mut self.archiver
            && let Some(how) = archiver.ended()
        {
            output::note(&format!("the archiver died ({how}): {}", archiver.last_log_line()));
        }
        for process in &mut self.processes {
            if let Some(how) = process.ended() {
                let (node, root) = (process.node, self.layout.root.display());
                output::note(&format!(
                    "node {node} has exited ({how}); its log is {root}/n{node}/log; `starling up \
                     start {node} --data {root}` restarts it"
                ));
            }
        }
    }

    /// Answers one control request. A slow client is dropped.
    async fn serve_control(&mut self, stream: UnixStream) {
        let (reading, mut writing) = stream.into_split();
        let mut line = String::new();
        let mut reading = BufReader::new(tokio::io::AsyncReadExt::take(reading, REQUEST_SIZE_MAX));
        if !matches!(timeout(REQUEST_TIMEOUT, reading.read_line(&mut line)).await, Ok(Ok(_))) {
            return;
        }
        let answer = match self.execute(line.trim()) {
            Ok(done) => done,
            Err(error) => json!({ "error": format!("{error:#}") }),
        };
        let answer = format!("{answer}\n");
        let _ = timeout(REQUEST_TIMEOUT, writing.write_all(answer.as_bytes())).await;
    }

    fn execute(&mut self, request: &str) -> anyhow::Result<Value> {
        let args: Vec<&str> = request.split(' ').collect();
        match args[..] {
            ["status"] => return Ok(json!(self.status())),
            ["stop"] => self.is_stopping = true,
            ["heal"] => self.faults.cuts.clear(),
            ["heal", a, b] => {
                self.faults.cuts = &self.faults.cuts - &self.layout.links_between(&[a, b])?;
            }
            ["cut", a, b] => self.faults.cuts.extend(self.layout.links_between(&[a, b])?),
            ["partition", ref groups @ ..] => {
                self.faults.cuts = self.layout.links_of_partition(groups)?;
            }
            ["link", a, b] => {
                let links = self.layout.links_between(&[a, b])?;
                self.faults.speeds.retain(|link, _| !links.contains(link));
            }
            ["link", a, b, latency_ms, bytes_per_second] => {
                let speed = link_speed(latency_ms, bytes_per_second)?;
                let links = self.layout.links_between(&[a, b])?;
                self.faults.speeds.extend(links.into_iter().map(|link| (link, speed)));
            }
            ["lose", node, keyspace, ref keys @ ..] => {
                let process = self.process(node)?;
                let node = process.node;
                ensure!(process.state() == "running", "node {node} is not running");
                faults::lose(&self.layout, node, keyspace, keys)?;
            }
            ["pause", name] if let Some(layer) = Layer::named(name) => {
                self.faults.paused.insert(layer);
            }
            ["resume", name] if let Some(layer) = Layer::named(name) => {
                self.faults.paused.remove(&layer);
            }
            ["kill", node] => self.process(node)?.kill()?,
            ["start", node] => self.process(node)?.start()?,
            ["pause", node] => self.process(node)?.pause()?,
            ["resume", node] => self.process(node)?.resume()?,
            _ => bail!("`{request}` is not a valid request"),
        }
        self.faults.write(&self.layout)?;
        Ok(json!({ "done": request }))
    }

    fn status(&self) -> Processes {
        let node = |process: &Process| ProcessStatus {
            node: process.node,
            datacenter: self.layout.datacenter(process.node),
            redis: self.layout.redis(process.node).to_string(),
            peers: self.layout.peers(process.node).to_string(),
            state: process.state().into(),
            pid: process.pid(),
        };
        let nodes = self.processes.iter().map(node).collect();
        Processes { nodes, faults: self.faults.describe() }
    }

    fn process(&mut self, name: &str) -> anyhow::Result<&mut Process> {
        Ok(&mut self.processes[usize::from(self.layout.node(name)? - 1)])
    }

    /// Stops every node gracefully, and kills those that exceed the timeout.
    async fn stop(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        // The archiver needs the nodes for the last writes.
        if let Some(mut archiver) = self.archiver.take() {
            archiver.ask_to_stop();
            let end = Instant::now() + STOP_TIMEOUT / 2;
            while archiver.pid().is_some() && archiver.ended().is_none() && Instant::now() < end {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            self.processes.push(archiver);
        }
        for process in &mut self.processes {
            process.ask_to_stop();
        }
        while Instant::now() < deadline {
            self.processes
                .retain_mut(|process| process.pid().is_some() && process.ended().is_none());
            if self.processes.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        for process in &mut self.processes {
            // This fails for a process that has exited.
            let _ = process.kill();
        }
        bail!("not every node stopped in {} seconds; the rest were killed", STOP_TIMEOUT.as_secs())
    }

    async fn stop_requested(&mut self) {
        tokio::select! {
            _ = self.interrupted.recv() => {}
            _ = self.terminated.recv() => {}
        }
    }
}

fn link_speed(latency_ms: &str, bytes_per_second: &str) -> anyhow::Result<LinkSpeed> {
    let latency_ms = latency_ms.parse().ok().filter(|ms| *ms <= LATENCY_MS_MAX);
    Ok(LinkSpeed {
        latency_ms: latency_ms.context("the latency must be from 0 to 60,000 ms")?,
        bytes_per_second: bytes_per_second
            .parse()
            .context("the bandwidth is no number of bytes")?,
    })
}

/// Opens the control socket, which also keeps a second run out of the directory.
fn listen(layout: &Layout) -> anyhow::Result<UnixListener> {
    create_directory(&layout.root)?;
    let path = layout.control();
    let root = layout.root.display();
    if std::os::unix::net::UnixStream::connect(&path).is_ok() {
        bail!("a cluster is running in {root} already: stop it, or choose another --data");
    }
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("cannot replace {}", path.display()));
        }
        _ => {}
    }
    UnixListener::bind(&path).with_context(|| format!("cannot listen on {}", path.display()))
}

/// Whether a node answers and has links to all others.
fn is_ready(layout: &Layout, node: u16) -> bool {
    layout.status(node).is_ok_and(|status| status::links_down_count(&status) == 0)
}

pub(super) fn check_free(address: SocketAddr) -> anyhow::Result<()> {
    match TcpListener::bind(address) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            bail!("port {} is taken: stop what uses it, or choose another --port", address.port())
        }
        Err(error) => Err(error).with_context(|| format!("cannot listen on {address}")),
    }
}
