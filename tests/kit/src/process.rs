//! A child process that does not outlive its owner.

use std::fs;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::until;

/// Killed when this is dropped, even while it is paused.
pub(crate) struct Process(pub(crate) Child);

impl Process {
    #[track_caller]
    pub(crate) fn wait(&mut self, what: &str, timeout: Duration) -> ExitStatus {
        until(what, timeout, || self.0.try_wait().unwrap())
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.0.try_wait().unwrap().is_some()
    }

    /// After `STOP`, waits until all threads have stopped.
    pub(crate) fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.0);
        kill_process(pid, signal).unwrap();
        if signal == Signal::STOP {
            let until = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(pid), until).unwrap();
        }
    }

    /// A size from the status of the process, such as `VmRSS:`, in bytes.
    pub(crate) fn memory(&self, name: &str) -> usize {
        let id = self.0.id().to_string();
        let kilobytes = if let Ok(status) = fs::read_to_string(format!("/proc/{id}/status")) {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            line.expect("the process is alive").replace("kB", "")
        } else {
            // Without `/proc`, what it has now is the best that can be had.
            let output = Command::new("ps").args(["-o", "rss=", "-p", &id]).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        kilobytes.trim().parse::<usize>().unwrap() << 10
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
