//! One node of a local cluster, or its archiver, as a process of this machine.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde::{Deserialize, Serialize};

use super::layout::{Layout, create_directory};
use crate::backup::location::Location;

/// Looked up once: after a rebuild has replaced the file, Linux appends "(deleted)" to its path.
static PROGRAM: LazyLock<io::Result<PathBuf>> = LazyLock::new(std::env::current_exe);

#[derive(Debug)]
pub(super) struct Process {
    /// 0 for the archiver.
    pub(super) node: u16,
    directory: PathBuf,
    arguments: Vec<OsString>,
    child: Option<Child>,
    is_paused: bool,
}

impl Process {
    pub(super) fn new(node: u16, directory: PathBuf) -> Self {
        let arguments =
            vec!["serve".into(), "--config".into(), directory.join("starling.toml").into()];
        Self { node, directory, arguments, child: None, is_paused: false }
    }

    pub(super) fn archiver(layout: &Layout, archive: Location) -> Self {
        let directory = layout.root.join("archiver");
        let mut arguments: Vec<OsString> = ["backup", "run", &archive.url].map(Into::into).into();
        let mut add = |flag: &str, value: OsString| arguments.extend([flag.into(), value]);
        add("--node", layout.redis(1).to_string().into());
        add("--changes", layout.feed().to_string().into());
        add("--scratch", directory.clone().into());
        archive.key_file.into_iter().for_each(|path| add("--key-file", path.into()));
        let files = [
            ("--tls-ca", "ca.pem"),
            ("--changes-certificate", "n1.pem"),
            ("--changes-key", "n1.key"),
        ];
        for (flag, name) in files.into_iter().filter(|_| layout.is_tls) {
            add(flag, layout.certificates().join(name).into());
        }
        Self { node: 0, directory, arguments, child: None, is_paused: false }
    }

    /// Whether it has said that it is ready, since its log had a length.
    pub(super) fn is_ready_since(&self, length: usize) -> bool {
        self.log()
            .get(length..)
            .is_some_and(|log| log.lines().any(|line| line.starts_with("ready:")))
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.directory.join("log")).unwrap_or_default()
    }

    /// The last line of its log, which usually explains its exit.
    pub(super) fn last_log_line(&self) -> String {
        let log = self.log();
        log.lines()
            .last()
            .unwrap_or("it produced no output")
            .trim_start_matches("starling: ")
            .into()
    }

    /// Starts the node; it stops by itself if this process is gone.
    pub(super) fn start(&mut self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "node {} is already running", self.node);
        create_directory(&self.directory)?;
        let log = File::options().create(true).append(true).open(self.directory.join("log"))?;
        let program = PROGRAM.as_ref().context("cannot find the path of this program")?;
        let child = Command::new(program)
            .args(&self.arguments)
            .args(["--parent", &std::process::id().to_string()])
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

    /// Returns once all threads have stopped. On a busy machine, they run on for a while.
    pub(super) fn pause(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)?;
        let pid = Pid::from_child(self.child()?);
        let until = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        retry_on_intr(|| waitid(WaitId::Pid(pid), until))?;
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

/// How often processes are polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The supervisor's answer to `status`.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Processes {
    pub(super) nodes: Vec<ProcessStatus>,
    /// The links that are cut or slow, and the layers that are paused.
    pub(super) faults: serde_json::Value,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct ProcessStatus {
    pub(super) node: u16,
    pub(super) datacenter: String,
    pub(super) redis: String,
    pub(super) peers: String,
    pub(super) state: String,
    pub(super) pid: Option<u32>,
}

impl ProcessStatus {
    pub(super) fn is_running(&self) -> bool {
        self.state == "running"
    }
}
