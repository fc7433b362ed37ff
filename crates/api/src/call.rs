//! A call: one operation on one key, with its consistency options.

use cells::{KeyAddress, Keyspace};
use codec::{Coded, DecodeError, Reader};

use crate::{Bytes, Level, Operation, SessionId, Staleness};

/// One request about one key, or about one shard. `B` holds its [`Bytes`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call<B = Vec<u8>> {
    /// The keyspace of the key.
    pub keyspace: Keyspace,
    /// The key; empty when the operation is on a shard.
    pub key: B,
    /// The level for reading.
    pub read: Level,
    /// The level for writing.
    pub write: Level,
    /// The calling session, for read-your-writes and monotonic reads.
    pub session: Option<SessionId>,
    /// How stale a read may be; without it, as stale as the level allows.
    pub staleness: Option<Staleness>,
    /// Which node executes the call.
    pub order: CallOrder,
    /// The operation to execute.
    pub operation: Operation<B>,
}

impl<B: Bytes> Call<B> {
    /// Returns its key with the keyspace.
    #[must_use]
    #[inline]
    pub fn address(&self) -> KeyAddress<'_> {
        KeyAddress { keyspace: self.keyspace, key: &self.key }
    }
}

/// Which node executes a call, and so which other calls it is ordered with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CallOrder {
    /// The primary of the key's shard in the datacenter, which executes one call after another.
    #[default]
    Primary,
    /// The nearest owner, without coordination with the others; concurrent writes are merged.
    Near,
}

impl CallOrder {
    /// Returns its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Near => "near",
        }
    }

    /// Finds an order by its name, ignoring case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Primary, Self::Near].into_iter();
        all.find(|order| name.eq_ignore_ascii_case(order.name()))
    }
}

/// Leaves out the session and the order, which the node that receives a call sets itself.
impl Coded for Call {
    fn put(&self, out: &mut Vec<u8>) {
        self.keyspace.put(out);
        self.key.put(out);
        self.read.put(out);
        self.write.put(out);
        self.staleness.put(out);
        self.operation.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            keyspace: Coded::read(reader)?,
            key: Coded::read(reader)?,
            read: Coded::read(reader)?,
            write: Coded::read(reader)?,
            staleness: Coded::read(reader)?,
            operation: Coded::read(reader)?,
            session: None,
            order: CallOrder::Near,
        })
    }
}
