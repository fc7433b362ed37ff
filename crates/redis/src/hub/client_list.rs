//! Describes a connection for `CLIENT LIST`, `CLIENT INFO` and `ACL LOG`.

use std::fmt::Write as _;

use causality::Instant;

use crate::client_info::Facts;
use crate::command::Command;
use crate::hub::{ClientHub, Kind};

/// Formats one line of `CLIENT LIST`.
pub(crate) fn line_of(facts: &Facts, hub: &ClientHub, now: Instant) -> String {
    let text =
        |bytes: &std::cell::RefCell<Vec<u8>>| String::from_utf8_lossy(&bytes.borrow()).into_owned();
    let seconds = |from: Instant| (now.since(from) / 1000).to_string();
    let channels = hub.channels.borrow();
    let count = |kind| channels.count(facts.id, &[kind]).to_string();
    let command = facts.command.get().map_or("NULL".to_owned(), Command::full_name);
    let fields = [
        ("id", facts.id.0.to_string()),
        ("addr", facts.peer.clone()),
        ("laddr", facts.local.clone()),
        ("name", text(&facts.name)),
        ("age", seconds(facts.since)),
        ("idle", seconds(facts.active.get())),
        ("flags", flags_of(facts, hub)),
        ("db", facts.database.get().to_string()),
        ("sub", count(Kind::Channel)),
        ("psub", count(Kind::Pattern)),
        ("ssub", count(Kind::Shard)),
        ("multi", facts.multi.get().to_string()),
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
        ("user", facts.user.borrow().clone().unwrap_or_default()),
        ("resp", facts.protocol.get().to_string()),
        ("lib-name", text(&facts.library_name)),
        ("lib-ver", text(&facts.library_version)),
    ];
    let mut line = String::new();
    for (index, (name, value)) in fields.iter().enumerate() {
        let gap = if index == 0 { "" } else { " " };
        write!(line, "{gap}{name}={value}").expect("writing to memory cannot fail");
    }
    line.push('\n');
    line
}

fn flags_of(facts: &Facts, hub: &ClientHub) -> String {
    let is_blocked = hub.waiters.borrow().is_waiting(facts.id);
    let flags = [
        ('O', hub.monitors.borrow().contains(&facts.id)),
        ('P', hub.subscription_count(facts.id) > 0),
        ('x', facts.multi.get() >= 0),
        ('b', is_blocked),
        ('t', hub.tracking.borrow().trackers.contains_key(&facts.id)),
    ];
    let held: String = flags.iter().filter(|(_, is)| *is).map(|(flag, _)| *flag).collect();
    if held.is_empty() { "N".to_owned() } else { held }
}
