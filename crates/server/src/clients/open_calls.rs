//! Maps each request to its client and call.
//!
//! Invariant: a request is known by its number from [`OpenCalls::put`] to [`OpenCalls::take`]; its
//! slot is then reused under another number.

use std::rc::Rc;

use node::{Micros, RequestId};
use redis::{Fed, KeyEvent};

use super::connection::Client;
use super::replies::Ticket;

/// A request id is a slot index in its low bits, and the slot's generation above them.
const PLACE_BITS: u32 = 24;
const USE_BITS: u32 = 36;
const PLACES_COUNT_MAX: usize = 1 << PLACE_BITS;

/// The client waiting for the outcome of a call.
#[derive(Debug)]
pub(super) struct OpenCall {
    pub(super) client: Rc<Client>,
    pub(super) ticket: Ticket,
    pub(super) call: usize,
    /// Keys on which the call may wake blocked clients.
    pub(super) fed: Vec<Fed>,
    /// Its keyspace events, if any are to be published.
    pub(super) events: Vec<KeyEvent>,
    /// The time that the call spent in the node, including waits for other owners.
    pub(super) work: Work,
}

/// A start and an end time; `None` before the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Work(Option<(Micros, Micros)>);

impl Work {
    fn begin(&mut self, at: Micros) {
        self.0 = Some((at, at));
    }

    fn end(&mut self, at: Micros) {
        self.0 = self.0.map(|(begun, _)| (begun, at));
    }

    /// The smallest span that covers both.
    pub(super) fn with(self, other: Self) -> Self {
        let both = self.0.zip(other.0);
        let joined = both.map(|((a, b), (c, d))| (a.min(c), b.max(d)));
        Self(joined.or(self.0).or(other.0))
    }

    pub(super) fn micros(self) -> u64 {
        self.0.map_or(0, |(begun, ended)| ended.0.saturating_sub(begun.0))
    }
}

/// A slab of open calls.
#[derive(Debug, Default)]
pub(super) struct OpenCalls {
    places: Vec<Slot>,
    free: Vec<usize>,
}

#[derive(Debug, Default)]
struct Slot {
    uses: u64,
    asker: Option<OpenCall>,
}

impl OpenCalls {
    /// Stores the caller and returns a request id.
    pub(super) fn put(&mut self, asker: OpenCall) -> RequestId {
        let at = self.free.pop().unwrap_or(self.places.len());
        assert!(at < PLACES_COUNT_MAX, "every connection has a bound of open calls");
        if at == self.places.len() {
            self.places.push(Slot::default());
        }
        let place = &mut self.places[at];
        place.uses = (place.uses + 1) % (1 << USE_BITS);
        place.asker = Some(asker);
        RequestId(place.uses << PLACE_BITS | at as u64)
    }

    /// Records when the node starts a request.
    pub(super) fn begin(&mut self, request: RequestId, at: Micros) {
        if let Some(asker) = self.asker(request) {
            asker.work.begin(at);
        }
    }

    /// Records when a request got its outcome.
    pub(super) fn end(&mut self, request: RequestId, at: Micros) {
        if let Some(asker) = self.asker(request) {
            asker.work.end(at);
        }
    }

    fn asker(&mut self, request: RequestId) -> Option<&mut OpenCall> {
        let place = self.places.get_mut(usize::try_from(request.0).ok()? % PLACES_COUNT_MAX)?;
        place.asker.as_mut().filter(|_| place.uses == request.0 >> PLACE_BITS)
    }

    /// Removes and returns the caller.
    pub(super) fn take(&mut self, request: RequestId) -> Option<OpenCall> {
        let at = usize::try_from(request.0).ok()? % PLACES_COUNT_MAX;
        let place = self.places.get_mut(at)?;
        let asker = place.asker.take_if(|_| place.uses == request.0 >> PLACE_BITS)?;
        self.free.push(at);
        Some(asker)
    }
}
