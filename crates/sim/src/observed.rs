//! The events that checkers observe during a run.

use wire::Message;

use crate::history::{Record, RecordId};
use crate::world::World;

#[derive(Debug)]
pub(crate) enum Observed<'a> {
    /// A node has handled an event.
    Turned { at: usize },
    /// A node sends a message.
    Sent { at: usize, message: &'a Message },
    /// A node receives a message.
    Arrived { from: usize, at: usize, message: &'a Message },
    /// A client got its answer.
    Answered { record: RecordId },
    /// All owners have what is promised on their disks.
    Settled,
    /// A node's disk may have lost acknowledged writes.
    DataLost { at: usize },
}

impl Observed<'_> {
    /// The read that was answered, if that is what happened.
    pub(crate) fn read<'a>(&self, world: &'a World<'_>) -> Option<&'a Record> {
        let Observed::Answered { record } = self else { return None };
        let record = world.history.record(*record);
        (record.action.is_read() && record.succeeded_at().is_some()).then_some(record)
    }
}
