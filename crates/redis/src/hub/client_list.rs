//! Describes a connection for `CLIENT LIST`, `CLIENT INFO` and `ACL LOG`.

use std::fmt::Write as _;

use causality::Instant;

use crate::client_info::ClientInfo;
use crate::command::Command;
use crate::hub::{ClientHub, Kind};
use crate::session::login::protocol_number;

/// Formats one line of `CLIENT LIST`.
pub(crate) fn client_line(info: &ClientInfo, hub: &ClientHub, now: Instant) -> String {
    let text =
        |bytes: &std::cell::RefCell<Vec<u8>>| String::from_utf8_lossy(&bytes.borrow()).into_owned();
    let seconds = |from: Instant| (now.since(from) / 1000).to_string();
    let channels = hub.channels.borrow();
    let count = |kind| channels.count(info.id, &[kind]).to_string();
    let command = info.command.get().map_or("NULL".to_owned(), Command::full_name);
    let fields = [
        ("id", info.id.0.to_string()),
        ("addr", info.peer.clone()),
        ("laddr", info.local.clone()),
        ("name", text(&info.name)),
        ("age", seconds(info.since)),
        ("idle", seconds(info.active.get())),
        ("flags", flags_of(info, hub)),
        ("db", info.database.get().to_string()),
        ("sub", count(Kind::Channel)),
        ("psub", count(Kind::Pattern)),
        ("ssub", count(Kind::Shard)),
        ("multi", info.multi.get().to_string()),
        // Not tracked per connection, but client libraries expect these fields.
        ("qbuf", "0".to_owned()),
        ("qbuf-free", "0".to_owned()),
        ("argv-mem", "0".to_owned()),
        ("multi-mem", "0".to_owned()),
        ("rbs", "0".to_owned()),
        ("rbp", "0".to_owned()),
        ("obl", "0".to_owned()),
        ("oll", "0".to_owned()),
        ("omem", "0".to_owned()),
        ("tot-mem", "0".to_owned()),
        ("cmd", command),
        ("user", info.user.borrow().clone().unwrap_or_default()),
        ("resp", protocol_number(info.protocol.get()).to_string()),
        ("lib-name", text(&info.library_name)),
        ("lib-ver", text(&info.library_version)),
    ];
    let mut line = String::new();
    for (index, (name, value)) in fields.iter().enumerate() {
        let gap = if index == 0 { "" } else { " " };
        write!(line, "{gap}{name}={value}").expect("writing to memory cannot fail");
    }
    line.push('\n');
    line
}

fn flags_of(info: &ClientInfo, hub: &ClientHub) -> String {
    let is_blocked = hub.waiters.borrow().is_waiting(info.id);
    let flags = [
        ('O', hub.monitors.borrow().contains(&info.id)),
        ('P', hub.subscription_count(info.id) > 0),
        ('x', info.multi.get() >= 0),
        ('b', is_blocked),
        ('t', hub.tracking.borrow().trackers.contains_key(&info.id)),
    ];
    let held: String = flags.iter().filter(|(_, is)| *is).map(|(flag, _)| *flag).collect();
    if held.is_empty() { "N".to_owned() } else { held }
}
