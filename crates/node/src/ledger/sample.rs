//! A read whose staleness is being measured.
//!
//! Other owners can tell whether it has missed a write to its key, or to elements that it has
//! named. Whether such a write matters to a range, a rank or a count shows only when it is here:
//! then the read is run again. Later writes may change its answer too, so that errs towards stale.

use api::Call;
use causality::{Millis, NodeId};

use crate::context::Context;

#[derive(Debug)]
pub(crate) struct Sample {
    pub(crate) shard: u16,
    /// See [`wire::shard::KeySum::read`].
    pub(crate) elements: Vec<u32>,
    pub(crate) question: Option<Question>,
    pub(crate) read_at: Millis,
    /// The owners that have not said yet what it has missed.
    pub(crate) silent: Vec<NodeId>,
    /// Those that have answered, but could not tell.
    pub(crate) unsure: Vec<NodeId>,
    /// When the oldest write was made that it has missed.
    pub(crate) missed: Option<Millis>,
}

/// A read of a part of its key, and the hash of its answer.
#[derive(Debug)]
pub(crate) struct Question {
    pub(crate) call: Box<Call>,
    pub(crate) answer: u64,
}

impl Sample {
    /// Whether it is run again once the missed writes are here.
    pub(crate) const fn awaits_repair(&self) -> bool {
        self.missed.is_some() && self.question.is_some()
    }

    /// Records the read, with what is known by now.
    pub(crate) fn end(self, cx: &mut Context) {
        let unknown = self.silent.iter().chain(&self.unsure);
        match unknown.map(|owner| cx.caught_up_with(*owner, self.shard)).min() {
            Some(until) if self.missed.is_none() => cx.ledger.reads.unknown(self.read_at, until),
            _ => cx.ledger.reads.compared(self.read_at, self.missed),
        }
    }
}
