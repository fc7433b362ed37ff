//! A small tmpfs, for disk-full tests.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use super::run;

const SIZE: &str = "size=96m";
const BLOCK: usize = 64 * 1024;

pub(crate) struct Disk(PathBuf);

impl Disk {
    /// Puts a small disk where a directory will be.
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

    /// Frees that space again.
    pub(crate) fn clear(&self) -> anyhow::Result<()> {
        Ok(fs::remove_file(self.filler())?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A disk that is still in use stays until the machine's next start.
        let _ = run("umount", &["--lazy", &self.0.to_string_lossy()]);
    }
}
