//! Maps each request to its client and call.
//!
//! Invariant: a request is known by its number from [`OpenCalls::put`] to [`OpenCalls::take`]; its
//! slot is then reused under another number.

use std::rc::Rc;

use node::{Micros, RequestId};

use super::client::Client;
use super::replies::Ticket;
use super::span::Span;

/// A request's number is a slot index in its low bits, and the slot's generation above them.
const SLOT_BITS: u32 = 24;
const GENERATION_BITS: u32 = RequestId::NUMBER_BITS - 1 - SLOT_BITS;
const SLOTS_COUNT_MAX: usize = 1 << SLOT_BITS;

/// The client waiting for the outcome of a call.
#[derive(Debug)]
pub(super) struct OpenCall {
    pub(super) client: Rc<Client>,
    pub(super) ticket: Ticket,
    pub(super) call: usize,
    /// The time that the call spent in the node, including waits for other owners.
    pub(super) work: Span,
}

/// A slab of open calls.
#[derive(Debug, Default)]
pub(super) struct OpenCalls {
    slots: Vec<Slot>,
    free: Vec<usize>,
}

#[derive(Debug, Default)]
struct Slot {
    generation: u64,
    open_call: Option<OpenCall>,
}

impl OpenCalls {
    /// Stores an open call and returns its request id.
    pub(super) fn put(&mut self, open_call: OpenCall) -> RequestId {
        let at = self.free.pop().unwrap_or(self.slots.len());
        assert!(at < SLOTS_COUNT_MAX, "every connection has a bound of open calls");
        if at == self.slots.len() {
            self.slots.push(Slot::default());
        }
        let slot = &mut self.slots[at];
        slot.generation = (slot.generation + 1) % (1 << GENERATION_BITS);
        let user = open_call.client.user.get();
        slot.open_call = Some(open_call);
        RequestId::new(user, slot.generation << SLOT_BITS | at as u64)
    }

    /// Records when the node starts a request.
    pub(super) fn begin(&mut self, request: RequestId, at: Micros) {
        if let Some(open_call) = self.open_call(request) {
            open_call.work.begin(at);
        }
    }

    /// Records when a request got its outcome.
    pub(super) fn end(&mut self, request: RequestId, at: Micros) {
        if let Some(open_call) = self.open_call(request) {
            open_call.work.end(at);
        }
    }

    fn open_call(&mut self, request: RequestId) -> Option<&mut OpenCall> {
        let slot = self.slots.get_mut(usize::try_from(request.0).ok()? % SLOTS_COUNT_MAX)?;
        slot.open_call.as_mut().filter(|_| slot.generation == generation_of(request))
    }

    /// Removes and returns an open call.
    pub(super) fn take(&mut self, request: RequestId) -> Option<OpenCall> {
        let at = usize::try_from(request.0).ok()? % SLOTS_COUNT_MAX;
        let slot = self.slots.get_mut(at)?;
        let open_call = slot.open_call.take_if(|_| slot.generation == generation_of(request))?;
        self.free.push(at);
        Some(open_call)
    }
}

/// It includes the bit that marks the requests of other callers, so those match no slot.
const fn generation_of(request: RequestId) -> u64 {
    (request.0 % (1 << RequestId::NUMBER_BITS)) >> SLOT_BITS
}
