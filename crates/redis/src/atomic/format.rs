//! A command as it is forwarded to another node.

use api::{Check, Consistency, Level};
use codec::coded_struct;
use resp::Protocol;

use crate::Origin;
use crate::args::owned;
use crate::request::Request;
use crate::session::Database;
use crate::session::tracking::Caching;

/// The argument lists of several commands.
pub(super) type Commands = Vec<Vec<Vec<u8>>>;

/// A forwarded command or transaction, with its session's settings.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ForwardedCommand {
    pub(super) user: String,
    pub(super) database: Database,
    pub(super) is_resp3: bool,
    /// The read level and the write level.
    pub(super) levels: (Level, Level),
    pub(super) only_shard: Option<u16>,
    pub(super) is_transaction: bool,
    /// The client, if it has tracking enabled.
    pub(super) origin: Option<Origin>,
    pub(super) tracks_reads: bool,
    /// The `notify-keyspace-events` of the client's node; `None` uses the receiver's.
    pub(super) event_classes: Option<u16>,
    /// The function libraries that the command needs, if the receiver cannot look them up.
    pub(super) libraries: Vec<Vec<u8>>,
    pub(super) checks: Vec<Check>,
    pub(super) commands: Commands,
}
coded_struct!(ForwardedCommand {
    is_resp3,
    is_transaction,
    tracks_reads,
    levels,
    database,
    only_shard,
    origin,
    user,
    event_classes,
    libraries,
    checks,
    commands,
});

impl ForwardedCommand {
    /// Captures the current command and its session's settings.
    pub(super) fn of(request: &Request<'_, '_>) -> Self {
        let Consistency { read, write, .. } = request.session.consistency();
        Self {
            user: request.session.user().unwrap_or_default().to_owned(),
            database: request.session.database(),
            is_resp3: request.session.protocol() == Protocol::Resp3,
            levels: (read, write),
            only_shard: None,
            is_transaction: false,
            origin: request.session.is_caching().then_some((request.view.me, request.session.id)),
            tracks_reads: request.session.caching.is_some_and(Caching::tracks_reads),
            event_classes: Some(request.session.hub.classes.get().0),
            libraries: Vec::new(),
            checks: Vec::new(),
            commands: vec![owned(request.args)],
        }
    }
}

#[cfg(test)]
mod tests {
    use codec::Coded;

    use super::*;

    #[test]
    fn commands_round_trip() {
        let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let mut forwarded = ForwardedCommand {
            user: "ann".into(),
            database: Database(3),
            is_resp3: true,
            levels: (Level::One, Level::All),
            only_shard: Some(7),
            is_transaction: true,
            origin: Some((causality::NodeId(2), crate::ClientId(9))),
            tracks_reads: true,
            event_classes: Some(5),
            libraries: vec![b"#!lua name=l".to_vec()],
            checks: vec![Check { keyspace: cells::Keyspace(4), key: b"k".to_vec(), version: -5 }],
            commands: vec![words("get k"), words("set k v")],
        };
        for _ in 0..2 {
            let bytes = forwarded.to_bytes();
            for size in 0..bytes.len() {
                assert!(ForwardedCommand::from_bytes(&bytes[..size]).is_err());
            }
            assert_eq!(ForwardedCommand::from_bytes(&bytes), Ok(forwarded));
            forwarded = ForwardedCommand::from_bytes(&bytes).unwrap();
            forwarded.only_shard = None;
        }
    }
}
