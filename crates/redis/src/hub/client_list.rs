//! Describes a connection for `CLIENT LIST`, `CLIENT INFO` and `ACL LOG`.

use std::cell::RefCell;

use causality::Instant;

use crate::client_info::{ClientInfo, protocol_number};
use crate::command::Command;
use crate::hub::{ClientHub, Kind};

/// Not tracked per connection, but client libraries expect these fields.
const UNTRACKED: &str = "qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0";

/// Formats one line of `CLIENT LIST`.
pub(crate) fn client_line(info: &ClientInfo, hub: &ClientHub, now: Instant) -> String {
    let text = |bytes: &RefCell<Vec<u8>>| String::from_utf8_lossy(&bytes.borrow()).into_owned();
    let subscriptions = |kind| hub.channels_at(info.role.get()).borrow().count(info.id, &[kind]);
    let fields = [
        format!("id={}", info.id.0),
        format!("addr={}", info.peer),
        format!("laddr={}", info.local),
        format!("name={}", text(&info.name)),
        format!("age={}", now.since(info.since) / 1000),
        format!("idle={}", now.since(info.active.get()) / 1000),
        format!("flags={}", flags_of(info, hub)),
        format!("db={}", info.database.get()),
        format!("sub={}", subscriptions(Kind::Channel)),
        format!("psub={}", subscriptions(Kind::Pattern)),
        format!("ssub={}", subscriptions(Kind::Shard)),
        format!("multi={}", info.multi.get()),
        UNTRACKED.into(),
        format!("tot-mem={}", info.account.borrow().size()),
        format!("cmd={}", info.command.get().map_or("NULL".into(), Command::full_name)),
        format!("user={}", info.user.borrow().as_deref().unwrap_or_default()),
        format!("resp={}", protocol_number(info.protocol.get())),
        format!("lib-name={}", text(&info.library_name)),
        format!("lib-ver={}", text(&info.library_version)),
    ];
    fields.join(" ") + "\n"
}

fn flags_of(info: &ClientInfo, hub: &ClientHub) -> String {
    let is_blocked = hub.waiters.borrow().is_waiting(info.id);
    let flags = [
        ('O', hub.monitors.borrow().contains(&info.id)),
        ('P', hub.subscription_count(info) > 0),
        ('x', info.multi.get() >= 0),
        ('b', is_blocked),
        ('t', hub.tracking.borrow().trackers.contains_key(&info.id)),
    ];
    let letters: String = flags.iter().filter(|(_, is)| *is).map(|(flag, _)| *flag).collect();
    if letters.is_empty() { "N".to_owned() } else { letters }
}
