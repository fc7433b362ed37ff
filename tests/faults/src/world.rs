//! Test environments: network namespaces, small disks and adjustable clocks. A scenario is skipped
//! if the machine lacks what its environment needs.

pub(crate) mod clocks;
mod disks;
mod hosts;

use std::process::Command;

use anyhow::{Context as _, ensure};

pub(crate) use disks::Disk;
pub(crate) use hosts::Hosts;

/// The environment that a cluster runs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum World {
    /// No special setup.
    Plain,
    /// A network namespace for each node.
    Hosts,
    /// A small tmpfs for each node.
    SmallDisks,
    /// An adjustable wall clock for each node.
    Clocks,
    /// The nodes begin with the old release.
    OldRelease,
}

impl World {
    /// The missing prerequisite on this machine, if any.
    pub(crate) fn lacks(self) -> Option<&'static str> {
        let is_root = rustix::process::geteuid().is_root();
        match self {
            Self::Plain | Self::OldRelease => None,
            Self::Hosts if is_root && has("ip") && has("nft") => None,
            Self::Hosts => Some("needs root, ip and nft (packages iproute2 and nftables)"),
            Self::SmallDisks if is_root => None,
            Self::SmallDisks => Some("needs root"),
            Self::Clocks if clocks::library().is_some() => None,
            Self::Clocks => Some("needs libfaketime (package faketime)"),
        }
    }
}

/// What a [`World`] has set up for one cluster; it is undone when this is dropped.
pub(crate) struct Surroundings {
    pub(crate) hosts: Option<Hosts>,
    /// By node, the first at index 0.
    pub(crate) disks: Vec<Disk>,
}

impl Surroundings {
    pub(crate) fn hosts(&self) -> &Hosts {
        self.hosts.as_ref().expect("the scenario asked for hosts")
    }

    pub(crate) fn disk(&self, node: usize) -> &Disk {
        &self.disks[node - 1]
    }
}

fn has(program: &str) -> bool {
    Command::new(program).arg("--version").output().is_ok()
}

/// Runs a system command; on failure the error has its stderr.
fn run(program: &str, args: &[&str]) -> anyhow::Result<()> {
    let output = Command::new(program).args(args).output();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} {}: {}", args.join(" "), stderr.trim());
    Ok(())
}
