//! Adjustable wall clocks: libfaketime adds an offset from a file. The monotonic clock is
//! unaffected.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use kit::Cluster;

/// How often libfaketime rereads the offset file, in seconds.
const CACHE_SECONDS: &str = "1";

/// Sets a node's clock offset.
pub(crate) fn shift(cluster: &Cluster, node: usize, seconds: i64) -> anyhow::Result<()> {
    Ok(fs::write(cluster.file(node, "clock"), format!("{seconds:+}"))?)
}

/// Gives a node a clock that is right; returns the command that runs a program with it.
pub(crate) fn wrapper(cluster: &Cluster, node: usize) -> anyhow::Result<Vec<String>> {
    shift(cluster, node, 0)?;
    let library = library().context("libfaketime was there a moment ago")?;
    Ok(vec![
        "env".into(),
        format!("LD_PRELOAD={}", library.display()),
        format!("FAKETIME_TIMESTAMP_FILE={}", cluster.file(node, "clock").display()),
        format!("FAKETIME_CACHE_DURATION={CACHE_SECONDS}"),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
    ])
}

/// The path of libfaketime, if it is installed.
pub(super) fn library() -> Option<PathBuf> {
    let places = fs::read_dir("/usr/lib").ok()?.filter_map(Result::ok).map(|entry| entry.path());
    let mut files = places.map(|place| place.join("faketime/libfaketime.so.1"));
    files.find(|file| file.exists())
}
