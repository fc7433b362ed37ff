//! The encoding of a command forwarded to another node.
//!
//! ```text
//! 1 B: + 1 in RESP3, + 2 a transaction, + 4 its reads are tracked | read level 1 B
//! | write level 1 B | database | the only shard, if any | its client, if tracking | user
//! | classes of keyspace events, if given
//! | libraries | checks, each: keyspace, key, version | commands, each a list of arguments
//! ```
//!
//! Everything after the levels is laid out by [`Coded`].

use api::{Check, Consistency, Level};
use codec::{Coded, DecodeError, Reader, put_slice};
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
    pub(super) protocol: Protocol,
    pub(super) levels: [Level; 2],
    pub(super) only_shard: Option<u16>,
    pub(super) is_transaction: bool,
    /// The client, if it has tracking enabled.
    pub(super) origin: Option<Origin>,
    pub(super) tracks_reads: bool,
    /// The `notify-keyspace-events` of the client's node; `None` uses the receiver's.
    pub(super) event_classes: Option<u16>,
    /// Libraries of functions that it needs, where the receiver cannot look them up.
    pub(super) libraries: Vec<Vec<u8>>,
    pub(super) checks: Vec<Check>,
    pub(super) commands: Commands,
}

impl ForwardedCommand {
    /// Captures the current command and its session's settings.
    pub(super) fn of(request: &Request<'_, '_>) -> Self {
        let Consistency { read, write, .. } = request.session.consistency();
        Self {
            user: request.session.user().unwrap_or_default().to_owned(),
            database: request.session.database(),
            protocol: request.session.protocol(),
            levels: [read, write],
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

    pub(super) fn encode(&self) -> Vec<u8> {
        let words = self.commands.iter().flatten();
        let mut out = Vec::with_capacity(64 + words.map(|word| word.len() + 5).sum::<usize>());
        let level = |wanted: &Level| {
            let index = Level::all().position(|level| level == *wanted);
            u8::try_from(index.unwrap_or_default()).expect("there are few levels")
        };
        let is_resp3 = u8::from(self.protocol == Protocol::Resp3);
        out.push(is_resp3 | u8::from(self.is_transaction) << 1 | u8::from(self.tracks_reads) << 2);
        out.extend(self.levels.iter().map(level));
        self.database.0.put(&mut out);
        self.only_shard.put(&mut out);
        self.origin.put(&mut out);
        put_slice(&mut out, self.user.as_bytes());
        self.event_classes.put(&mut out);
        self.libraries.put(&mut out);
        self.checks.put(&mut out);
        self.commands.put(&mut out);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let flags = reader.byte()?;
        let mut level = || {
            let found = Level::all().nth(usize::from(reader.byte()?));
            found.ok_or(DecodeError::Unknown("level"))
        };
        let levels = [level()?, level()?];
        let forwarded = Self {
            protocol: if flags & 1 > 0 { Protocol::Resp3 } else { Protocol::Resp2 },
            is_transaction: flags & 2 > 0,
            tracks_reads: flags & 4 > 0,
            levels,
            database: Database(Coded::read(&mut reader)?),
            only_shard: Coded::read(&mut reader)?,
            origin: Coded::read(&mut reader)?,
            user: String::from_utf8_lossy(reader.slice("user", usize::MAX)?).into_owned(),
            event_classes: Coded::read(&mut reader)?,
            libraries: Coded::read(&mut reader)?,
            checks: Coded::read(&mut reader)?,
            commands: Coded::read(&mut reader)?,
        };
        reader.finish().map(|()| forwarded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_round_trip() {
        let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let mut forwarded = ForwardedCommand {
            user: "ann".into(),
            database: Database(3),
            protocol: Protocol::Resp3,
            levels: [Level::One, Level::All],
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
            let bytes = forwarded.encode();
            for size in 0..bytes.len() {
                assert!(ForwardedCommand::decode(&bytes[..size]).is_err());
            }
            assert_eq!(ForwardedCommand::decode(&bytes), Ok(forwarded));
            forwarded = ForwardedCommand::decode(&bytes).unwrap();
            forwarded.only_shard = None;
        }
    }
}
