//! One node of a local cluster as a process of this machine.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::layout::Layout;

#[derive(Debug)]
pub(super) struct Process {
    pub(super) node: u16,
    directory: PathBuf,
    child: Option<Child>,
    is_paused: bool,
}

impl Process {
    pub(super) const fn new(node: u16, directory: PathBuf) -> Self {
        Self { node, directory, child: None, is_paused: false }
    }

    /// Starts the node; it stops by itself if this process is gone.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "node {} is already running", self.node);
        let log = File::options().create(true).append(true).open(self.directory.join("log"))?;
        let child = Command::new(std::env::current_exe()?)
            .arg("serve")
            .args(["--parent", &std::process::id().to_string()])
            .arg("--config")
            .arg(self.directory.join("starling.toml"))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("node {} cannot be started", self.node))?;
        fs::write(self.directory.join("pid"), format!("{}\n", child.id()))?;
        self.child = Some(child);
        self.is_paused = false;
        Ok(())
    }

    /// Kills and reaps the process.
    pub(super) fn kill(&mut self) -> anyhow::Result<()> {
        self.child()?.kill()?;
        self.child()?.wait()?;
        self.forget();
        Ok(())
    }

    pub(super) fn pause(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)?;
        self.is_paused = true;
        Ok(())
    }

    pub(super) fn resume(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)?;
        self.is_paused = false;
        Ok(())
    }

    /// Requests a graceful shutdown, if the process runs.
    pub(super) fn ask_to_stop(&mut self) {
        if self.child.is_some() {
            // It may have exited already.
            let _ = self.signal(Signal::TERM).and_then(|()| self.signal(Signal::CONT));
        }
    }

    /// Reaps the process if it has exited, and returns its status once.
    pub(super) fn ended(&mut self) -> Option<String> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        self.forget();
        Some(status.to_string())
    }

    pub(super) const fn state(&self) -> &'static str {
        match (&self.child, self.is_paused) {
            (None, _) => "stopped",
            (Some(_), true) => "paused",
            (Some(_), false) => "running",
        }
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    fn forget(&mut self) {
        self.child = None;
        self.is_paused = false;
        // Only operators read the pid file, and a stale one does no harm beyond this run.
        let _ = fs::remove_file(self.directory.join("pid"));
    }

    fn signal(&mut self, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_child(self.child()?);
        Ok(kill_process(pid, signal)?)
    }

    fn child(&mut self) -> anyhow::Result<&mut Child> {
        self.child.as_mut().with_context(|| format!("node {} is not running", self.node))
    }
}

/// The last line of a node's log, which usually explains its exit.
pub(super) fn last_log_line(layout: &Layout, node: u16) -> String {
    let text = fs::read_to_string(layout.directory(node).join("log")).unwrap_or_default();
    text.lines().last().unwrap_or("it produced no output").trim_start_matches("starling: ").into()
}

/// How often processes are polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
