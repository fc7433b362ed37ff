//! A command as it is forwarded to another node.

use api::{Check, Consistency, Level};
use codec::coded_struct;
use resp::Protocol;

use super::scripts::ForwardedLibrary;
use crate::args::owned;
use crate::client_info::Database;
use crate::hub::tracking::Origin;
use crate::request::Request;
use crate::session::tracking::Caching;
use crate::session::transaction::Commands;

/// The `MONITOR` lines of the commands that scripts have called, and the reply.
pub(super) type MonitoredReply = (Vec<Vec<u8>>, Vec<u8>);

/// A forwarded command or transaction, with its session's settings.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ForwardedCommand {
    pub(super) user: String,
    /// The client's address, for `ACL LOG`.
    pub(super) address: String,
    /// The client's node has monitors, so the reply is a [`MonitoredReply`].
    pub(super) is_monitored: bool,
    pub(super) database: Database,
    pub(super) is_resp3: bool,
    /// The read level and the write level.
    pub(super) levels: (Level, Level),
    pub(super) only_shard: Option<u16>,
    pub(super) is_transaction: bool,
    /// The client, if it has tracking enabled.
    pub(super) origin: Option<Origin>,
    pub(super) tracks_reads: bool,
    /// The library of the function that is called, if the receiver cannot look it up.
    pub(super) library: Option<ForwardedLibrary>,
    /// A script that `EVAL` runs on another shard, for the receiver to store.
    pub(super) evaluated: Option<Vec<u8>>,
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
    address,
    is_monitored,
    library,
    evaluated,
    checks,
    commands,
});

impl ForwardedCommand {
    /// Captures the current command and its session's settings.
    pub(super) fn of(request: &Request<'_, '_>) -> Self {
        Self { commands: vec![owned(request.args)], ..Self::without_commands(request) }
    }

    /// Captures only the settings.
    pub(super) fn without_commands(request: &Request<'_, '_>) -> Self {
        let Consistency { read, write, .. } = request.session.consistency();
        Self {
            user: request.session.user().unwrap_or_default().to_owned(),
            address: request.session.info.peer.clone(),
            is_monitored: false,
            database: request.session.database(),
            is_resp3: request.session.protocol() == Protocol::Resp3,
            levels: (read, write),
            only_shard: None,
            is_transaction: false,
            origin: request.session.is_caching().then_some((request.view.me, request.session.id)),
            tracks_reads: request.session.caching.is_some_and(Caching::tracks_reads),
            library: None,
            evaluated: None,
            checks: Vec::new(),
            commands: Vec::new(),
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
            address: "10.0.0.9:5000".into(),
            is_monitored: true,
            library: Some((b"l".to_vec(), b"stored".to_vec())),
            evaluated: Some(b"return 1".to_vec()),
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
