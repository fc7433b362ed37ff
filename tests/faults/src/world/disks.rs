//! A small tmpfs, for disk-full tests.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use super::run;

const SIZE: &str = "size=96m";
const BLOCK: usize = 64 * 1024;

pub(crate) struct Disk(PathBuf);

impl Disk {
    /// Creates the directory and mounts a tmpfs on it.
    pub(crate) fn mount(place: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(place)?;
        run("mount", &["-t", "tmpfs", "-o", SIZE, "tmpfs", &place.to_string_lossy()])?;
        Ok(Self(place.into()))
    }

    fn filler(&self) -> PathBuf {
        self.0.join("filler")
    }

    /// Uses up all free space.
    pub(crate) fn fill(&self) -> anyhow::Result<()> {
        let mut file = fs::File::create(self.filler())?;
        loop {
            match file.write_all(&[1; BLOCK]) {
                Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(()),
                written => written?,
            }
        }
    }

    /// Frees the space taken by `fill`.
    pub(crate) fn clear(&self) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.filler())?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Best effort: a leftover mount disappears at the next reboot.
        let _ = run("umount", &["--lazy", &self.0.to_string_lossy()]);
    }
}
