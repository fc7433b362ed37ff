//! Which commands each port has. Clients probe with them to learn what they have connected to.

use api::PortRole;

use crate::command::{Command, Group};
use crate::refusal::Refusal;

/// What a Sentinel has besides `SENTINEL`.
const SHARED_WITH_SENTINEL: [&str; 13] = [
    "acl",
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "punsubscribe",
    "quit",
    "role",
    "subscribe",
    "unsubscribe",
];

/// Whether a command exists at a port.
#[inline]
pub(crate) fn is_known(command: &Command, role: PortRole) -> bool {
    let name = command.container.unwrap_or(command.name);
    if role == PortRole::Sentinel {
        let is_of_data = matches!(command.name, "pause" | "unpause" | "tracking");
        name == "sentinel" || SHARED_WITH_SENTINEL.contains(&name) && !is_of_data
    } else {
        name != "sentinel"
    }
}

/// Refuses what exists at a port, and is disabled there. `READONLY` is not, as in Valkey.
#[inline]
pub(crate) fn check_enabled(command: &Command, role: PortRole) -> Result<(), Refusal> {
    let is_of_cluster = command.group == Group::Cluster
        && (command.container == Some("cluster") || command.name == "asking");
    if is_of_cluster && role != PortRole::Cluster {
        return Err(Refusal::text("ERR This instance has cluster support disabled"));
    }
    Ok(())
}
