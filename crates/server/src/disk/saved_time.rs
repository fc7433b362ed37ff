//! Saves cluster time across restarts, as an offset from the monotonic clock.
//!
//! ```text
//! DIR/clock.toml   the boot id, the offset, and whether it is certain
//! ```
//!
//! The monotonic clock restarts at boot, so the file is valid only for the same boot id. Without a
//! valid file, the node asks its peers for the time.

use std::fs;
use std::io;
use std::path::Path;

use node::SavedTime;
use serde::Deserialize;

const NAME: &str = "clock.toml";

#[derive(Debug, Deserialize)]
struct Record {
    machine_start: String,
    ahead_ms: i64,
    is_certain: bool,
}

/// Reads the offset, if it was saved since the last boot.
pub(crate) fn read(directory: &Path) -> Option<SavedTime> {
    let text = fs::read_to_string(directory.join(NAME)).ok()?;
    let record: Record = toml::from_str(&text).ok()?;
    let Record { machine_start, ahead_ms, is_certain } = record;
    (machine_start == boot_id()?).then_some(SavedTime { ahead_ms, is_certain })
}

/// Saves the offset. It needs no fsync, since a reboot invalidates it.
pub(crate) fn write(directory: &Path, kept: SavedTime) -> io::Result<()> {
    let Some(machine_start) = boot_id() else { return Ok(()) };
    let SavedTime { ahead_ms, is_certain } = kept;
    let text = format!(
        "machine_start = \"{machine_start}\"\nahead_ms = {ahead_ms}\nis_certain = {is_certain}\n"
    );
    let draft = directory.join("clock.toml.new");
    fs::write(&draft, text)?;
    fs::rename(draft, directory.join(NAME))
}

/// The kernel's boot id, if available.
fn boot_id() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn saved_time_is_valid_until_a_reboot() {
        let directory = TempDir::new().unwrap();
        assert_eq!(read(directory.path()), None);
        let kept = SavedTime { ahead_ms: -7, is_certain: true };
        write(directory.path(), kept).unwrap();
        let is_named = boot_id().is_some();
        assert_eq!(read(directory.path()), is_named.then_some(kept));
        let text = "machine_start = \"another\"\nahead_ms = -7\nis_certain = true\n";
        fs::write(directory.path().join(NAME), text).unwrap();
        assert_eq!(read(directory.path()), None);
    }
}
