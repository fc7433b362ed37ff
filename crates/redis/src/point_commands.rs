//! Commands that read, write or increment one value and have no options: the bulk of typical
//! traffic.
//!
//! Such a command needs no call and no outcome. A driver that can carry it out at once does so and
//! writes the reply; it may leave this out altogether, since [`crate::begin`] gives the same
//! result.

use api::{CallOrder, Consistency, SessionId};
use causality::Instant;
use cells::types::Item;
use cells::{KeyAddress, Keyspace};
use resp::Writer;

use crate::command::Command;
use crate::meter::Named;
use crate::session::{Answers, Session};
use crate::table;

/// Such a command.
#[derive(Clone, Copy, Debug)]
pub struct PointCommand<'a> {
    /// The key.
    pub key: KeyAddress<'a>,
    /// What is to be done.
    pub operation: PointOperation<'a>,
    /// How the call would be made.
    pub consistency: Consistency,
    /// The caller's session id at the node.
    pub session: SessionId,
    command: &'static Command,
}

/// What is done with one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointOperation<'a> {
    /// It is read.
    Read(Item<'a>),
    /// It is written over what was there.
    Write(Item<'a>, &'a [u8]),
    /// The string is raised or lowered.
    Add(i64),
}

/// What an operation came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointResult<'a> {
    /// What was read, if there was anything.
    Read(Option<&'a [u8]>),
    /// It was written, and whether nothing was there before.
    Written {
        /// Nothing was there.
        is_new: bool,
    },
    /// What an addition came to.
    Sum(i64),
}

/// What a command is most likely about, by its name and first two arguments, to look ahead at it,
/// and whether it changes that.
#[must_use]
pub fn item_ahead<'a>(
    keyspace: Keyspace,
    [name, key, next]: [&'a [u8]; 3],
) -> (KeyAddress<'a>, Item<'a>, bool) {
    let is = |known: &[u8]| name.eq_ignore_ascii_case(known);
    let (item, is_write) = if is(b"get") {
        (Item::String, false)
    } else if is(b"hset") || is(b"hget") {
        (Item::Field(next), is(b"hset"))
    } else if is(b"sadd") || is(b"sismember") {
        (Item::Member(next), is(b"sadd"))
    } else {
        (Item::String, true)
    };
    (KeyAddress { keyspace, key }, item, is_write)
}

impl<'a> PointOperation<'a> {
    fn of(command: &Command, args: &[&'a [u8]]) -> Option<Self> {
        Some(match (command.name, args) {
            ("get", [_, _]) => Self::Read(Item::String),
            ("set", [_, _, value]) => Self::Write(Item::String, value),
            ("incr", [_, _]) => Self::Add(1),
            ("decr", [_, _]) => Self::Add(-1),
            ("incrby", [_, _, by]) => Self::Add(resp::parse_integer(by)?),
            ("hget", [_, _, field]) => Self::Read(Item::Field(field)),
            ("hset", [_, _, field, value]) => Self::Write(Item::Field(field), value),
            ("sismember", [_, _, member]) => Self::Read(Item::Member(member)),
            ("sadd", [_, _, member]) => Self::Write(Item::Member(member), &[]),
            _ => return None,
        })
    }

    const fn is_write(self) -> bool {
        !matches!(self, Self::Read(_))
    }
}

impl Session {
    /// Parses a point command; `None` for other commands, or if the user's permissions, a
    /// transaction, a subscriber or a blocked client are involved.
    #[must_use]
    pub fn point_command<'a>(&self, args: &[&'a [u8]]) -> Option<PointCommand<'a>> {
        let [name, key, ..] = args else { return None };
        let command = table::command(name)?;
        let operation = PointOperation::of(command, args)?;
        if key.is_empty() || !self.is_alone(operation.is_write()) {
            return None;
        }
        let user = self.guard.active(self.user()?)?;
        user.check(command, args, self.database.0).ok()?;
        let key = KeyAddress { keyspace: self.database.keyspace(), key };
        let mut consistency = self.consistency();
        if self.reads_near && !operation.is_write() {
            consistency.order = CallOrder::Near;
        }
        Some(PointCommand { key, operation, consistency, session: self.at_node(), command })
    }

    /// Whether a command concerns only the node and this client, which takes its reply now.
    fn is_alone(&self, is_write: bool) -> bool {
        let is_noticed = || self.hub.is_anything_awaited() || self.hub.tells_events();
        self.answers == Answers::On
            && !self.is_caching()
            && !self.transaction.is_open()
            && !self.is_listening_only()
            && self.hub.pause.get().is_none()
            && self.hub.monitors.borrow().is_empty()
            && !(is_write && is_noticed())
    }

    /// Answers a point command that was carried out.
    pub fn answer_point_command(
        &self,
        point: &PointCommand<'_>,
        done: PointResult<'_>,
        now: Instant,
        writer: &mut Writer<'_>,
    ) -> Named {
        self.note(point.command, now);
        writer.set_protocol(self.protocol);
        match (point.operation, done) {
            (PointOperation::Read(Item::Member(_)), PointResult::Read(found)) => {
                writer.integer(i64::from(found.is_some()));
            }
            (_, PointResult::Read(Some(value))) => writer.bulk(value),
            (_, PointResult::Read(None)) => writer.null(),
            (PointOperation::Write(Item::String, _), PointResult::Written { .. }) => writer.ok(),
            (_, PointResult::Written { is_new }) => writer.integer(i64::from(is_new)),
            (_, PointResult::Sum(sum)) => writer.integer(sum),
        }
        Named(point.command)
    }
}
