//! A command on its way to the surface of another node.
//!
//! ```text
//! 1 B: + 1 in RESP3, + 2 a transaction, + 4 it touches one shard | read level 1 B | write level 1 B
//! | database | that shard, or 0 | user | count of libraries | libraries
//! | count of checks | then for each: keyspace | key | version 8 B LE
//! | count of commands | then for each: count of its words | words
//! ```
//!
//! Numbers are varints; user, libraries, keys and words are their size, a varint, and their bytes.

use api::{Check, Consistency, Level};
use cells::Keyspace;
use codec::{DecodeError, Reader, put_slice, put_varint};
use resp::Protocol;

use crate::session::Database;
use crate::turn::Turn;

/// Several commands with their words.
pub(super) type Commands = Vec<Vec<Vec<u8>>>;

/// A command, or those of a transaction, with what its session has settled.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Parcel {
    pub(super) user: String,
    pub(super) database: Database,
    pub(super) protocol: Protocol,
    pub(super) levels: [Level; 2],
    pub(super) only_shard: Option<u16>,
    pub(super) is_transaction: bool,
    /// Libraries of functions that it needs, where the receiver cannot look them up.
    pub(super) libraries: Vec<Vec<u8>>,
    pub(super) checks: Vec<Check>,
    pub(super) commands: Commands,
}

impl Parcel {
    /// The command of a turn.
    pub(super) fn of(turn: &Turn<'_, '_>) -> Self {
        let Consistency { read, write, .. } = turn.session.consistency();
        Self {
            user: turn.session.user().unwrap_or_default().to_owned(),
            database: turn.session.database,
            protocol: turn.session.protocol,
            levels: [read, write],
            only_shard: None,
            is_transaction: false,
            libraries: Vec::new(),
            checks: Vec::new(),
            commands: vec![turn.args.iter().map(|arg| arg.to_vec()).collect()],
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let words = self.commands.iter().flatten();
        let mut out = Vec::with_capacity(64 + words.map(|word| word.len() + 5).sum::<usize>());
        let level = |wanted: &Level| {
            let place = Level::all().position(|level| level == *wanted);
            u8::try_from(place.unwrap_or_default()).expect("there are few levels")
        };
        let is_resp3 = u8::from(self.protocol == Protocol::Resp3);
        let is_alone = u8::from(self.only_shard.is_some());
        out.push(is_resp3 | u8::from(self.is_transaction) << 1 | is_alone << 2);
        out.extend(self.levels.iter().map(level));
        put_varint(&mut out, u64::from(self.database.0));
        put_varint(&mut out, u64::from(self.only_shard.unwrap_or_default()));
        put_slice(&mut out, self.user.as_bytes());
        put_varint(&mut out, self.libraries.len() as u64);
        self.libraries.iter().for_each(|library| put_slice(&mut out, library));
        put_varint(&mut out, self.checks.len() as u64);
        for check in &self.checks {
            put_varint(&mut out, u64::from(check.keyspace.0));
            put_slice(&mut out, &check.key);
            out.extend_from_slice(&check.version.to_le_bytes());
        }
        put_varint(&mut out, self.commands.len() as u64);
        for command in &self.commands {
            put_varint(&mut out, command.len() as u64);
            command.iter().for_each(|word| put_slice(&mut out, word));
        }
        out
    }

    /// Reads what another surface wrote.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let flags = reader.byte()?;
        let mut level = || {
            let found = Level::all().nth(usize::from(reader.byte()?));
            found.ok_or(DecodeError::Unknown("level"))
        };
        let levels = [level()?, level()?];
        let database = Database(number(&mut reader)?);
        let shard = number(&mut reader)?;
        let user = String::from_utf8_lossy(reader.slice("user", usize::MAX)?).into_owned();
        let libraries = list(&mut reader, word)?;
        let checks = list(&mut reader, |reader| {
            let (keyspace, key) = (Keyspace(number(reader)?), word(reader)?);
            Ok(Check { keyspace, key, version: i64::from_le_bytes(reader.array()?) })
        })?;
        let commands = list(&mut reader, |reader| list(reader, word))?;
        reader.finish()?;
        Ok(Self {
            user,
            database,
            protocol: if flags & 1 > 0 { Protocol::Resp3 } else { Protocol::Resp2 },
            levels,
            only_shard: (flags & 4 > 0).then_some(shard),
            is_transaction: flags & 2 > 0,
            libraries,
            checks,
            commands,
        })
    }
}

fn number<T: TryFrom<u64>>(reader: &mut Reader<'_>) -> Result<T, DecodeError> {
    T::try_from(reader.varint()?).map_err(|_| DecodeError::Unknown("number"))
}

fn word(reader: &mut Reader<'_>) -> Result<Vec<u8>, DecodeError> {
    Ok(reader.slice("word", usize::MAX)?.to_vec())
}

fn list<T>(
    reader: &mut Reader<'_>,
    read: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = reader.count("items", reader.rest().len())?;
    (0..count).map(|_| read(reader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_come_as_they_were_sent() {
        let words = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let mut parcel = Parcel {
            user: "ann".into(),
            database: Database(3),
            protocol: Protocol::Resp3,
            levels: [Level::One, Level::All],
            only_shard: Some(7),
            is_transaction: true,
            libraries: vec![b"#!lua name=l".to_vec()],
            checks: vec![Check { keyspace: Keyspace(4), key: b"k".to_vec(), version: -5 }],
            commands: vec![words("get k"), words("set k v")],
        };
        for _ in 0..2 {
            let bytes = parcel.encode();
            for size in 0..bytes.len() {
                assert!(Parcel::decode(&bytes[..size]).is_err());
            }
            assert_eq!(Parcel::decode(&bytes), Ok(parcel));
            parcel = Parcel::decode(&bytes).unwrap();
            parcel.only_shard = None;
        }
    }
}
