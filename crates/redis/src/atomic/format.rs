//! What travels to the node that executes it, and what comes back.
//!
//! ```text
//! request := header, item...
//! item    := 0, words | 1, database, is_resp3 | 2, call
//! answer  := the reply | Answer
//! ```

use api::{Check, Level, Part};
use codec::{Coded, DecodeError, Reader, coded_enum, coded_struct};

use super::scripts::Brought;
use crate::args::{Words, put_words, read_words};
use crate::client_info::Database;
use crate::hub::tracking::Origin;
use crate::users::DEFAULT_USER;

/// The settings of the client's session, and what holds for all items.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) form: Form,
    pub(super) user: String,
    /// The client's address, for `ACL LOG`.
    pub(super) address: String,
    pub(super) role: api::PortRole,
    /// The client's node has monitors, which want the commands that scripts call.
    pub(super) is_monitored: bool,
    pub(super) context: Context,
    /// The read level and the write level.
    pub(super) levels: (Level, Level),
    pub(super) only_shard: Option<u16>,
    /// The client, if it has tracking enabled.
    pub(super) origin: Option<Origin>,
    pub(super) tracks_reads: bool,
    pub(super) no_touch: bool,
    pub(super) brought: Brought,
    pub(super) checks: Vec<Check>,
}
coded_struct!(Header {
    form,
    user,
    address,
    role,
    is_monitored,
    context,
    levels,
    only_shard,
    origin,
    tracks_reads,
    no_touch,
    brought,
    checks,
});

/// The database of a command, and whether it is answered in RESP3.
pub(super) type Context = (Database, bool);

/// How the replies of the items are put together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// There is one.
    Single,
    /// An array of so many.
    Array(usize),
    /// The client's node puts them between others, and is told where each ends.
    Parts,
}
coded_enum!(Form { 0 => Single, 1 => Array(count), 2 => Parts });

/// One step of an execution.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Item<'a> {
    Command(Words<'a>),
    /// It holds for the commands that follow, and has no reply.
    Context(Context),
    /// This shard's share of a command on several. The reply is the encoded outcome.
    Call(Part),
}

/// The answer if the header asks for more than the reply.
#[derive(Debug, Default)]
pub(super) struct Answer<Reply = Vec<u8>> {
    /// What `MONITOR` shows of the commands that scripts have called.
    pub(super) lines: Vec<Vec<u8>>,
    /// Where each item's reply ends. There is none if nothing has run; the reply then says why.
    pub(super) ends: Vec<usize>,
    pub(super) reply: Reply,
}
coded_struct!(Answer { lines, ends, reply });

impl<'a> Answer<&'a [u8]> {
    /// Decodes it without a copy of the reply, which may be large.
    pub(super) fn borrow(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let (lines, ends) = Coded::read(&mut reader)?;
        let reply = reader.slice("reply", bytes.len())?;
        reader.finish().map(|()| Self { lines, ends, reply })
    }
}

impl Header {
    /// The header of a command of the default user that comes from no connection.
    pub(super) fn plain(database: Database, levels: [Level; 2], only_shard: Option<u16>) -> Self {
        Self {
            form: Form::Single,
            user: DEFAULT_USER.into(),
            address: String::new(),
            role: api::PortRole::Standalone,
            is_monitored: false,
            context: (database, false),
            levels: levels.into(),
            only_shard,
            origin: None,
            tracks_reads: false,
            no_touch: false,
            brought: Brought::Nothing,
            checks: Vec::new(),
        }
    }

    pub(super) fn wants_answer(&self) -> bool {
        self.is_monitored || self.form == Form::Parts
    }
}

impl<'a> Item<'a> {
    pub(super) fn put_command(out: &mut Vec<u8>, words: &[&[u8]]) {
        out.reserve(words.iter().map(|word| word.len() + 2).sum());
        out.push(0);
        put_words(out, words);
    }

    pub(super) fn put_context(out: &mut Vec<u8>, context: Context) {
        out.push(1);
        context.put(out);
    }

    pub(super) fn put_call(out: &mut Vec<u8>, call: &Part) {
        out.push(2);
        call.put(out);
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        match reader.byte()? {
            0 => match read_words(reader)? {
                words if words.is_empty() => Err(DecodeError::Inconsistent("a command")),
                words => Ok(Self::Command(words)),
            },
            1 => Coded::read(reader).map(Self::Context),
            2 => Coded::read(reader).map(Self::Call),
            _ => Err(DecodeError::Inconsistent("an item")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_and_items_round_trip() {
        let header = Header {
            form: Form::Array(2),
            user: "ann".into(),
            address: "10.0.0.9:5000".into(),
            role: api::PortRole::Cluster,
            is_monitored: true,
            context: (Database(3), true),
            levels: (Level::One, Level::All),
            only_shard: Some(7),
            origin: Some((causality::NodeId(2), crate::ClientId(9))),
            tracks_reads: true,
            no_touch: true,
            brought: Brought::Library(b"l".to_vec(), b"stored".to_vec()),
            checks: vec![Check { keyspace: cells::Keyspace(4), key: b"k".to_vec(), version: -5 }],
        };
        let bytes = header.to_bytes();
        assert!((0..bytes.len()).all(|size| Header::from_bytes(&bytes[..size]).is_err()));
        assert_eq!(Header::from_bytes(&bytes), Ok(header));

        let (words, operation): ([&[u8]; 2], _) = ([b"get", b"k"], api::Operation::Get);
        let call = Part { keyspace: cells::Keyspace(1), key: b"k".to_vec(), operation };
        let mut bytes = Vec::new();
        Item::put_command(&mut bytes, &words);
        Item::put_context(&mut bytes, (Database(2), false));
        Item::put_call(&mut bytes, &call);
        let reader = &mut Reader::new(&bytes);
        assert_eq!(Item::read(reader), Ok(Item::Command(words[..].into())));
        assert_eq!(Item::read(reader), Ok(Item::Context((Database(2), false))));
        assert_eq!(Item::read(reader), Ok(Item::Call(call)));
        assert!(Item::read(reader).is_err());
    }
}
