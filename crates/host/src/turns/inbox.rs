//! The queue of events for the node's next turn.
//!
//! Bound: a socket reader waits for room first, so a busy node applies backpressure to its clients
//! and peers instead of using more memory.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::mem::{replace, take};
use std::rc::Rc;

use api::UserTag;
use causality::NodeId;
use node::{Event, Micros};
use wire::Message;

use crate::platform::Platform;
use crate::signal::{Signal, Waiters};
use crate::turns::pauses::Stall;

/// Reading stops at this many queued events; one read may exceed it.
const EVENTS_COUNT_MAX: usize = 65_536;

/// Reading stops at this many bytes of queued events; one read may exceed it.
const BYTES_MAX: usize = 64 << 20;

/// Events with their arrival times.
pub(crate) type Arrivals = Vec<(Micros, Event)>;

/// What an event is from or about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Peer(NodeId),
    /// The calls of a user, made here or forwarded.
    User(UserTag),
    Timer,
}

pub(crate) const fn source_of(event: &Event) -> Source {
    match event {
        Event::Received { message: Message::Forward { user, .. }, .. } => Source::User(*user),
        Event::Received { from: peer, .. }
        | Event::LinkUp(peer)
        | Event::LinkDown(peer)
        | Event::Gone(peer) => Source::Peer(*peer),
        Event::Called { request, .. } => Source::User(request.user()),
        Event::ReadEnded(_) | Event::Woken => Source::Timer,
    }
}

/// The size of a message that is for the driver; `None` for one that is for the node.
pub(super) fn driver_size(message: &Message) -> Option<usize> {
    match message {
        Message::StatusRequest { bytes, .. } | Message::StatusResponse { bytes, .. } => {
            Some(bytes.len())
        }
        Message::Clients(message) => Some(message.size()),
        _ => None,
    }
}

/// A queue of events from many tasks of one thread to its node.
#[derive(Debug)]
pub struct Inbox {
    platform: Rc<dyn Platform>,
    events: RefCell<VecDeque<(Micros, Event)>>,
    /// The bytes read for the queued events, and for the last batch taken, which may be put back.
    bytes: Cell<usize>,
    taken_bytes: Cell<usize>,
    /// Wakes the turns: there is an event, or something else for them to do.
    pub(crate) arrived: Signal,
    emptied: Waiters,
    pub(crate) stall: Stall,
}

impl Inbox {
    /// An empty queue.
    #[must_use]
    pub fn new(platform: Rc<dyn Platform>) -> Self {
        let (events, bytes, taken_bytes, arrived, emptied, stall) = Default::default();
        Self { platform, events, bytes, taken_bytes, arrived, emptied, stall }
    }

    /// Adds an event; the node's next turn sees it.
    pub fn push(&self, event: Event) {
        // The forwarding node may have abandoned a call while this process was stalled.
        let is_call = matches!(event, Event::Received { message: Message::Forward { .. }, .. });
        let now = self.platform.steady();
        let stalled = self.stall.since(now.instant()).filter(|_| is_call);
        self.push_at(stalled.map_or(now, Micros::from_millis), event);
    }

    /// Whether input that is read now may have arrived during a stall of the process.
    pub(crate) fn has_stalled(&self) -> bool {
        self.stall.since(self.platform.now()).is_some()
    }

    /// Adds an event with an explicit arrival time.
    pub(crate) fn push_at(&self, arrived: Micros, event: Event) {
        let mut events = self.events.borrow_mut();
        // The consumer waits only when the queue is empty.
        if events.is_empty() {
            self.arrived.notify();
        }
        match heartbeat_place(&events, &event) {
            Some(index) => events.insert(index, (arrived, event)),
            None => events.push_back((arrived, event)),
        }
    }

    /// Counts the bytes read for newly added events against the size limit.
    pub fn note_read(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() + bytes);
    }

    /// Moves at most `count` events, oldest first, into the empty `taken`. Swaps the buffers if all
    /// events fit.
    pub fn take(&self, count: usize, taken: &mut Arrivals) {
        assert!(taken.is_empty(), "what was taken before is done");
        let mut events = self.events.borrow_mut();
        if events.len() <= count {
            *taken = replace(&mut *events, take(taken).into()).into();
            self.taken_bytes.set(self.bytes.take());
        } else {
            taken.extend(events.drain(..count));
        }
        if self.has_room(events.len()) {
            self.emptied.wake_all();
        }
    }

    /// Returns unprocessed events to the front of the queue.
    pub(crate) fn put_back(&self, rest: impl DoubleEndedIterator<Item = (Micros, Event)>) {
        let mut events = self.events.borrow_mut();
        rest.rev().for_each(|event| events.push_front(event));
        if !events.is_empty() {
            // The size of each event is unknown, so the whole batch counts until it is done.
            self.note_read(self.taken_bytes.take());
            self.arrived.notify();
        }
    }

    /// Moves the events of one peer, or the calls of one user, behind all others, so that
    /// heartbeats and other users do not wait for a backlog of slow calls. Each peer's events and
    /// each user's calls stay in order.
    pub(crate) fn demote(&self, source: Source) {
        let is_demoted = |event: &Event| match event {
            // Its calls too: they must not overtake the news of its link.
            Event::Received { from, .. } if source == Source::Peer(*from) => true,
            _ => source_of(event) == source,
        };
        let mut events = self.events.borrow_mut();
        if !events.iter().all(|(_, event)| is_demoted(event)) {
            events.make_contiguous().sort_by_cached_key(|(_, event)| is_demoted(event));
        }
    }

    fn has_room(&self, count: usize) -> bool {
        count < EVENTS_COUNT_MAX && self.bytes.get() < BYTES_MAX
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.events.borrow().is_empty()
    }

    /// Waits until the queue has room.
    pub async fn room(&self) {
        self.emptied.until(|| self.has_room(self.events.borrow().len())).await;
    }
}

/// Where a heartbeat goes: before all that waits, apart from news of its link and other heartbeats.
fn heartbeat_place(events: &VecDeque<(Micros, Event)>, event: &Event) -> Option<usize> {
    let is_heartbeat =
        |event: &Event| matches!(event, Event::Received { message, .. } if message.is_heartbeat());
    let is_of_link = |(_, other): &(Micros, Event)| {
        !matches!(other, Event::Received { .. }) && source_of(other) == source_of(event)
    };
    is_heartbeat(event).then(|| {
        let first = events.iter().rposition(is_of_link).map_or(0, |index| index + 1);
        first + events.range(first..).take_while(|(_, other)| is_heartbeat(other)).count()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulated::SimPlatform;

    fn taken(inbox: &Inbox, count: usize) -> usize {
        let mut taken = Vec::new();
        inbox.take(count, &mut taken);
        taken.len()
    }

    fn inbox() -> Inbox {
        Inbox::new(SimPlatform::new(0, 0))
    }

    #[test]
    fn a_full_inbox_makes_readers_wait_until_it_is_emptied() {
        let (platform, inbox) = (SimPlatform::new(0, 0), Rc::new(inbox()));
        for _ in 0..EVENTS_COUNT_MAX {
            inbox.push(Event::Woken);
        }
        let reader = Rc::clone(&inbox);
        platform.spawn(Box::pin(async move { reader.room().await }));
        platform.run();
        assert_eq!(Rc::strong_count(&inbox), 2, "the reader waits");
        assert_eq!(taken(&inbox, 10), 10);
        platform.run();
        assert_eq!(Rc::strong_count(&inbox), 1);
    }

    #[test]
    fn large_events_make_readers_wait_until_none_is_left() {
        let inbox = inbox();
        inbox.push(Event::Woken);
        inbox.push(Event::Woken);
        inbox.note_read(BYTES_MAX);
        assert!(!inbox.has_room(2));
        let mut events = Vec::new();
        inbox.take(9, &mut events);
        inbox.put_back(events.drain(1..));
        assert!(!inbox.has_room(1));
        inbox.take(9, &mut Vec::new());
        assert!(inbox.has_room(0));
    }

    #[test]
    fn a_demoted_source_waits_for_the_others_and_all_keep_their_order() {
        let (inbox, [one, two]) = (inbox(), [NodeId(1), NodeId(2)]);
        let events = [Event::LinkUp(one), Event::Woken, Event::Gone(one), Event::LinkUp(two)];
        (0..).zip(events).for_each(|(at, event)| inbox.push_at(Micros(at), event));
        inbox.demote(Source::Peer(one));
        let order: Vec<u64> = inbox.events.borrow().iter().map(|(at, _)| at.0).collect();
        assert_eq!(order, [1, 3, 0, 2]);
    }

    #[test]
    fn a_heartbeat_overtakes_all_but_the_news_of_its_link() {
        let (inbox, [one, two]) = (inbox(), [NodeId(1), NodeId(2)]);
        let busy = |from| Event::Received { from, message: Message::Busy };
        let events =
            [Event::Woken, Event::LinkUp(one), Event::Woken, busy(one), busy(one), busy(two)];
        (0..).zip(events).for_each(|(at, event)| inbox.push_at(Micros(at), event));
        let order: Vec<u64> = inbox.events.borrow().iter().map(|(at, _)| at.0).collect();
        assert_eq!(order, [5, 0, 1, 3, 4, 2]);
    }

    #[test]
    fn events_queued_before_a_wait_are_not_missed() {
        let inbox = inbox();
        inbox.push(Event::Woken);
        inbox.push(Event::Woken);
        SimPlatform::new(0, 0).block_on(inbox.arrived.notified());
        assert_eq!([taken(&inbox, 1), taken(&inbox, 9)], [1, 1]);
        assert!(inbox.is_empty());
    }
}
