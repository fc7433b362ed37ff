//! The lines that `MONITOR` shows.

use std::rc::Rc;

use crate::args::is_keyword;
use crate::clock::Now;
use crate::command_timer::has_secret;
use crate::hub::{ClientAction, ClientHub, Push};
use crate::session::Session;

/// The line for a client's command, unless it holds passwords.
pub(crate) fn line_of(session: &Session, args: &[&[u8]], now: Now) -> Option<Vec<u8>> {
    let is_hidden = has_secret(args) || is_keyword(args[0], "monitor");
    (!is_hidden).then(|| monitor_line(session, &session.info.peer, args, now))
}

/// Notes a command of a script or a transaction for the monitors of its client's node, up to a
/// megabyte of them.
pub(crate) fn note_executed(session: &mut Session, is_of_script: bool, args: &[&[u8]], now: Now) {
    const SIZE_MAX: usize = 1024 * 1024;
    let Some(mut noted) = session.script_lines.take() else { return };
    if noted.size <= SIZE_MAX && !has_secret(args) {
        noted.size += args.iter().map(|arg| arg.len() + 16).sum::<usize>();
        let shown: &[&[u8]] = if noted.size <= SIZE_MAX { args } else { &[b"..."] };
        let peer = if is_of_script { "lua" } else { &session.info.peer };
        noted.lines.push(monitor_line(session, peer, shown, now));
    }
    session.script_lines = Some(noted);
}

/// Sends a line to the monitors of a node.
pub(crate) fn show(hub: &ClientHub, line: &[u8]) {
    let line = Rc::<[u8]>::from(line);
    for client in hub.monitors.borrow().iter() {
        hub.work.spend_step(line.len(), 0);
        hub.add_action(ClientAction::Push(*client, Push::Command(Rc::clone(&line))));
    }
}

fn monitor_line(session: &Session, peer: &str, args: &[&[u8]], now: Now) -> Vec<u8> {
    let (seconds, micros) = (now.date.0 / 1000, now.date.0 % 1000 * 1000);
    let database = session.database().0;
    let mut line = format!("{seconds}.{micros:06} [{database} {peer}]").into_bytes();
    for arg in args {
        line.extend_from_slice(b" \"");
        for &byte in *arg {
            match byte {
                b'"' | b'\\' => line.extend_from_slice(&[b'\\', byte]),
                b'\n' => line.extend_from_slice(b"\\n"),
                b'\r' => line.extend_from_slice(b"\\r"),
                b' '..=b'~' => line.push(byte),
                other => line.extend_from_slice(format!("\\x{other:02x}").as_bytes()),
            }
        }
        line.push(b'"');
    }
    line
}
