//! Measures the CPU time of server processes on this machine.

use std::fs;

use crate::connection::Connection;

/// Clock ticks per second in `/proc`.
const TICKS: f64 = 100.0;

/// The process ids of the servers that run on this machine.
pub(crate) struct Servers {
    processes: Vec<u64>,
}

impl Servers {
    /// Gets the process id of each server from `INFO`.
    pub(crate) fn find(connections: &mut [Connection]) -> Self {
        let mut processes = Vec::new();
        for connection in connections {
            let Ok(info) = connection.call(&[b"INFO", b"server"]) else { continue };
            let text = String::from_utf8_lossy(info.as_bytes().unwrap_or_default()).into_owned();
            let line = text.lines().find_map(|line| line.strip_prefix("process_id:"));
            let found = line.and_then(|number| number.trim().parse().ok());
            processes.extend(found.filter(|process| seconds(*process).is_some()));
        }
        processes.sort_unstable();
        processes.dedup();
        Self { processes }
    }

    /// Their total CPU seconds; `None` if none runs on this machine.
    pub(crate) fn seconds(&self) -> Option<f64> {
        let used: Vec<f64> =
            self.processes.iter().filter_map(|process| seconds(*process)).collect();
        (!used.is_empty()).then(|| used.iter().sum())
    }
}

fn seconds(process: u64) -> Option<f64> {
    let text = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // Skip the process name, which may contain any character. `utime` and `stime` are the 12th and
    // 13th fields after it.
    let (_, rest) = text.rsplit_once(')')?;
    let mut ticks = rest.split_whitespace().skip(11).map_while(|word| word.parse::<f64>().ok());
    Some((ticks.next()? + ticks.next()?) / TICKS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn this_process_has_used_some_time() {
        if cfg!(target_os = "linux") {
            assert!(super::seconds(u64::from(std::process::id())).is_some());
        }
        assert_eq!(super::seconds(u64::MAX), None);
    }
}
