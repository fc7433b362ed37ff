//! Adjustable wall clocks: libfaketime adds an offset from a file. The monotonic clock is
//! unaffected.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;

/// How often libfaketime rereads the offset file, in seconds.
const CACHE_SECONDS: &str = "1";

pub(crate) struct Clocks(PathBuf);

impl Clocks {
    pub(crate) fn new(directory: &Path, count: usize) -> anyhow::Result<Self> {
        let clocks = Self(directory.into());
        (0..count).try_for_each(|node| clocks.shift(node, 0))?;
        Ok(clocks)
    }

    fn file(&self, node: usize) -> PathBuf {
        self.0.join(format!("n{node}.clock"))
    }

    /// Sets a node's clock offset.
    pub(crate) fn shift(&self, node: usize, seconds: i64) -> anyhow::Result<()> {
        Ok(fs::write(self.file(node), format!("{seconds:+}"))?)
    }

    /// Preloads libfaketime for a node's process.
    pub(crate) fn preload(&self, node: usize, command: &mut Command) -> anyhow::Result<()> {
        let library = library().context("libfaketime was there a moment ago")?;
        command
            .env("LD_PRELOAD", library)
            .env("FAKETIME_TIMESTAMP_FILE", self.file(node))
            .env("FAKETIME_CACHE_DURATION", CACHE_SECONDS)
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        Ok(())
    }
}

/// The path of libfaketime, if it is installed.
pub(super) fn library() -> Option<PathBuf> {
    let places = fs::read_dir("/usr/lib").ok()?.filter_map(Result::ok).map(|entry| entry.path());
    let mut files = places.map(|place| place.join("faketime/libfaketime.so.1"));
    files.find(|file| file.exists())
}
