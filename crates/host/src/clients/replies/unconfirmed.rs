//! The replies to writes that have run in place. They are in the output already, and hold it up
//! until enough owners have their units.
//!
//! Invariant: the reply to a write in doubt never leaves. It gives way to an error, or the output
//! ends before it.

use std::ops::Range;

use api::CallError;
use node::{Confirmation, Micros, UnitId};
use redis::{Ending, OnDoubt, RequestClass};
use resp::{Protocol, Writer};

use super::Replies;
use crate::mutation::Mutation;

/// What the reply to a write waits for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Awaited {
    pub(crate) unit: UnitId,
    pub(crate) on_doubt: OnDoubt,
}

#[derive(Debug)]
pub(super) struct Unconfirmed {
    pub(super) awaited: Awaited,
    /// Where it is in the output; empty if the client wants no reply.
    pub(super) reply: Range<usize>,
    pub(super) class: RequestClass,
    pub(super) begun: Micros,
    pub(super) ending: Ending,
}

impl Replies {
    /// Whether the connection's last write has joined a unit that is not confirmed yet.
    pub(crate) fn awaits(&self, unit: UnitId) -> bool {
        self.unconfirmed.back().is_some_and(|last| last.awaited.unit == unit)
    }

    /// Releases or fails the replies of a unit. [`Self::settle`] follows.
    pub(crate) fn confirm(&mut self, Confirmation { unit, error }: &Confirmation, now: Micros) {
        if let Some(error) = error
            && !self.platform.is_mutated(Mutation::FailedUnitAnswered)
        {
            self.fail(*unit, error);
        }
        self.unconfirmed.retain(|one| {
            let is_over = one.awaited.unit == *unit;
            if is_over {
                self.requests.record(one.class, now.0.saturating_sub(one.begun.0), one.ending);
            }
            !is_over
        });
    }

    #[cold]
    fn fail(&mut self, unit: UnitId, error: &CallError) {
        let mut text = Vec::new();
        redis::write_failure(error, &mut Writer::new(&mut text, Protocol::Resp2));
        for index in 0..self.unconfirmed.len() {
            let one = &mut self.unconfirmed[index];
            if one.awaited.unit != unit {
                continue;
            }
            one.ending = Ending::Refused;
            let reply = one.reply.clone();
            if one.awaited.on_doubt == OnDoubt::Close {
                self.is_lost = true;
                self.payloads.shrink(self.output.truncate(reply.start));
                self.move_offsets(|offset| offset.min(reply.start));
            } else if !reply.is_empty() {
                self.output.replace(reply.clone(), &text);
                self.move_offsets(|offset| {
                    if offset < reply.end { offset } else { offset + text.len() - reply.len() }
                });
            }
        }
    }

    /// Follows a change of the output.
    pub(super) fn move_offsets(&mut self, moved: impl Fn(usize) -> usize) {
        self.held.iter_mut().for_each(|(_, start)| *start = moved(*start));
        self.subscribing.iter_mut().for_each(|start| *start = moved(*start));
        for Unconfirmed { reply, .. } in &mut self.unconfirmed {
            *reply = moved(reply.start)..moved(reply.end);
        }
    }
}
