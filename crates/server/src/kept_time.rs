//! Cluster time for the next process of a node: how far it is ahead of the monotonic clock.
//!
//! ```text
//! DIR/clock.toml   which start of the machine, the distance, and whether it is certain
//! ```
//!
//! The monotonic clock restarts with the machine, so what was kept before is of no use then. A node
//! that has nothing of use asks the others, and a file that was lost costs no more than that.

use std::fs;
use std::io;
use std::path::Path;

use node::KeptTime;
use serde::Deserialize;

const NAME: &str = "clock.toml";

#[derive(Debug, Deserialize)]
struct Record {
    machine_start: String,
    ahead_ms: i64,
    is_certain: bool,
}

/// Reads what an earlier process has kept since the machine was started.
pub(crate) fn read(directory: &Path) -> Option<KeptTime> {
    let text = fs::read_to_string(directory.join(NAME)).ok()?;
    let record: Record = toml::from_str(&text).ok()?;
    let Record { machine_start, ahead_ms, is_certain } = record;
    (machine_start == this_start()?).then_some(KeptTime { ahead_ms, is_certain })
}

/// Keeps what the next process goes on with. It need not be durable: after a power failure it is of
/// no use.
pub(crate) fn write(directory: &Path, kept: KeptTime) -> io::Result<()> {
    let Some(machine_start) = this_start() else { return Ok(()) };
    let KeptTime { ahead_ms, is_certain } = kept;
    let text = format!(
        "machine_start = \"{machine_start}\"\nahead_ms = {ahead_ms}\nis_certain = {is_certain}\n"
    );
    let draft = directory.join("clock.toml.new");
    fs::write(&draft, text)?;
    fs::rename(draft, directory.join(NAME))
}

/// Names the time since the machine was started, where the system does.
fn this_start() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn it_is_of_use_until_the_machine_starts_anew() {
        let directory = TempDir::new().unwrap();
        assert_eq!(read(directory.path()), None);
        let kept = KeptTime { ahead_ms: -7, is_certain: true };
        write(directory.path(), kept).unwrap();
        let is_named = this_start().is_some();
        assert_eq!(read(directory.path()), Some(kept).filter(|_| is_named));
        let text = "machine_start = \"another\"\nahead_ms = -7\nis_certain = true\n";
        fs::write(directory.path().join(NAME), text).unwrap();
        assert_eq!(read(directory.path()), None);
    }
}
