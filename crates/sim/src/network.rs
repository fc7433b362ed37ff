//! The simulated network: it delays, drops, duplicates and reorders messages.
//!
//! A cut affects one direction. Cuts, clogs and added latency accumulate, so faults may overlap.
//! Heartbeats have a connection of their own: they keep their order, but overtake other messages.
//! All others wait for their [`cable`], in a send queue that drops what it has no room for.

mod cable;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
#[cfg(test)]
use std::ops::Range;

use causality::Millis;
use fastrand::Rng;
use wire::{Encoder, FrameLimit, Kind, Message, ProtocolVersion};

use crate::setup::{Delay, Noise};
pub(crate) use cable::CableId;
use cable::{Cable, Queued};

/// One direction of a link: the indices of sender and receiver.
pub(crate) type Link = (usize, usize);

/// While a message of this size is on its way, its sender says that it is busy.
const LARGE_SIZE: u64 = 4 << 20;

/// A message in flight.
#[derive(Clone, Debug)]
pub(crate) struct Arrival {
    pub(crate) from: usize,
    pub(crate) to: usize,
    pub(crate) message: Message,
}

impl Arrival {
    const fn link(&self) -> Link {
        (self.from, self.to)
    }
}

/// What lies between two machines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) delay: Delay,
    pub(crate) cable: CableId,
    /// `None` for no limit.
    pub(crate) bytes_per_ms: Option<u64>,
}

/// A value for each link. A thousand nodes have a million, and each message looks up several.
#[derive(Debug, Default)]
pub(crate) struct ByLink<T>(Vec<Vec<T>>);

impl<T: Default> ByLink<T> {
    pub(crate) fn get(&self, (from, to): Link) -> Option<&T> {
        self.0.get(from)?.get(to)
    }

    pub(crate) fn at(&mut self, (from, to): Link) -> &mut T {
        if self.0.len() <= from {
            self.0.resize_with(from + 1, Vec::new);
        }
        let row = &mut self.0[from];
        if row.len() <= to {
            row.resize_with(to + 1, T::default);
        }
        &mut row[to]
    }
}

/// The state of one direction of a link.
#[derive(Clone, Copy, Debug, Default)]
struct Way {
    /// The count in flight, so that resetting an idle link needs no scan.
    in_flight_count: u32,
    cuts_count: u32,
    last_arrival: Millis,
    last_heartbeat_arrival: Millis,
}

#[derive(Debug)]
pub(crate) struct Network {
    rng: Rng,
    noise: Noise,
    /// Until when no message is lost.
    pub(crate) lossless_until: Millis,
    /// Whether messages may still be late, which holds up all behind them on their link.
    has_stalls: bool,
    /// By the time of arrival, in the order of sending. No queue is empty.
    in_flight: BTreeMap<Millis, VecDeque<Arrival>>,
    ways: ByLink<Way>,
    /// The bytes a millisecond of the links that have a cable of their own.
    bandwidths: BTreeMap<Link, u64>,
    cables: BTreeMap<CableId, Cable>,
    send_queue_size: u64,
    /// For the sizes of messages.
    encoded: Vec<u8>,
    /// The bytes that all cables but those within datacenters have carried.
    pub(crate) limited_size: u64,
    /// By sender, until when a large message is leaving.
    pub(crate) large_until: BTreeMap<usize, Millis>,
    slow_ms: BTreeMap<Link, u64>,
    clogs: BTreeMap<Link, u32>,
    held: Vec<(Route, Arrival)>,
    pub(crate) lost_count: u64,
}

impl Network {
    pub(crate) fn new(seed: u64, noise: Noise, send_queue_size: u64) -> Self {
        Self {
            rng: Rng::with_seed(seed),
            noise,
            lossless_until: Millis(0),
            has_stalls: true,
            in_flight: BTreeMap::new(),
            ways: ByLink::default(),
            bandwidths: BTreeMap::new(),
            cables: BTreeMap::new(),
            send_queue_size,
            encoded: Vec::new(),
            limited_size: 0,
            large_until: BTreeMap::new(),
            slow_ms: BTreeMap::new(),
            clogs: BTreeMap::new(),
            held: Vec::new(),
            lost_count: 0,
        }
    }

    /// Limits each link from some machines to some others, in bytes a millisecond.
    #[cfg(test)]
    pub(crate) fn limit(&mut self, senders: Range<usize>, receivers: Range<usize>, bandwidth: u64) {
        for from in senders {
            self.bandwidths.extend(receivers.clone().map(|to| ((from, to), bandwidth)));
        }
    }

    pub(crate) fn send(&mut self, now: Millis, route: Route, arrival: Arrival) {
        let link = arrival.link();
        if self.way(link).cuts_count > 0
            || now >= self.lossless_until && self.is_drawn(self.noise.lost_permille)
        {
            self.lost_count += 1;
            return;
        }
        if self.clogs.contains_key(&link) {
            self.held.push((route, arrival));
            return;
        }
        // A forwarded request must run only once; real links count their frames.
        let may_double = !matches!(arrival.message, Message::Forward { .. })
            && (self.has_stalls || !is_piece(&arrival.message));
        if may_double && self.is_drawn(self.noise.doubled_permille) {
            self.enqueue(now, route, arrival.clone());
        }
        self.enqueue(now, route, arrival);
    }

    /// Has a message wait for its cable, if that has a limit.
    fn enqueue(&mut self, now: Millis, route: Route, arrival: Arrival) {
        let link = arrival.link();
        let route = match self.bandwidths.get(&link) {
            Some(own) => Route { cable: CableId::Own(link), bytes_per_ms: Some(*own), ..route },
            None => route,
        };
        let (Some(bytes_per_ms), false) = (route.bytes_per_ms, arrival.message.is_heartbeat())
        else {
            return self.put_in_flight(now, &route.delay, arrival);
        };
        self.carry(now);
        let unsent_size = self.size_of(&arrival.message);
        let cable = self.cables.entry(route.cable).or_insert_with(|| Cable::new(now, bytes_per_ms));
        if cable.queued_size(link) >= self.send_queue_size {
            marks::hit!(send_queue_overflowed);
            self.lost_count += 1;
            return;
        }
        cable.push(Queued { arrival, delay: route.delay, unsent_size });
        if unsent_size >= LARGE_SIZE {
            let until = self.large_until.entry(link.0).or_default();
            *until = cable.drained_at(link).max(*until);
        }
    }

    /// Lets the cables carry bytes until now, and puts the messages that have left in flight.
    fn carry(&mut self, now: Millis) {
        let mut sent = Vec::new();
        self.cables.retain(|id, cable| {
            let size = cable.carry(now, &mut sent);
            if !matches!(id, CableId::Lan { .. }) {
                self.limited_size += size;
            }
            !cable.is_idle()
        });
        for Queued { arrival, delay, .. } in sent {
            self.put_in_flight(now, &delay, arrival);
        }
    }

    fn size_of(&mut self, message: &Message) -> u64 {
        self.encoded.clear();
        let mut encoder = Encoder::new(ProtocolVersion::CURRENT, FrameLimit::USUAL);
        encoder.message(message, &mut self.encoded).expect("a message fits into a frame");
        self.encoded.len() as u64
    }

    fn put_in_flight(&mut self, now: Millis, delay: &Delay, arrival: Arrival) {
        let link = (arrival.from, arrival.to);
        let slow_ms = self.slow_ms.get(&link).copied().unwrap_or(0);
        let delay = if self.has_stalls { *delay } else { Delay { late_permille: 0, ..*delay } };
        let mut at = now.plus(delay.draw(&mut self.rng) + slow_ms);
        // Snapshot syncs and streams rely on the order of real links for their speed: they take a
        // page or a frame that comes early for the sign of a lost one.
        let is_paging = matches!(
            arrival.message.kind(),
            Kind::Frame | Kind::Page | Kind::PageRequest | Kind::PageHashes | Kind::HashesRequest
        );
        let keeps_order = !self.is_drawn(self.noise.overtaking_permille)
            || !self.has_stalls && (is_paging || is_piece(&arrival.message));
        let way = self.ways.at(link);
        if keeps_order {
            let last = if arrival.message.is_heartbeat() {
                &mut way.last_heartbeat_arrival
            } else {
                &mut way.last_arrival
            };
            *last = at.max(*last);
            at = *last;
        }
        way.in_flight_count += 1;
        self.in_flight.entry(at).or_default().push_back(arrival);
    }

    fn way(&self, link: Link) -> Way {
        self.ways.get(link).copied().unwrap_or_default()
    }

    fn is_drawn(&mut self, permille: u32) -> bool {
        permille > 0 && self.rng.u32(0..1000) < permille
    }

    /// Takes the next message that has arrived by now.
    pub(crate) fn next_arrival(&mut self, now: Millis) -> Option<Arrival> {
        if self.next_departure().is_some_and(|due| due <= now) {
            self.carry(now);
        }
        let mut first = self.in_flight.first_entry().filter(|first| *first.key() <= now)?;
        let arrival = first.get_mut().pop_front()?;
        if first.get().is_empty() {
            first.remove();
        }
        self.ways.at((arrival.from, arrival.to)).in_flight_count -= 1;
        Some(arrival)
    }

    /// When the next message leaves or arrives.
    pub(crate) fn next_due(&self) -> Option<Millis> {
        self.in_flight.keys().next().copied().into_iter().chain(self.next_departure()).min()
    }

    /// Whether a forwarded call is in flight that arrives by a time.
    pub(crate) fn carries_call_until(&self, until: Millis) -> bool {
        let mut arrivals = self.in_flight.range(..=until).flat_map(|(_, queue)| queue);
        arrivals.any(|arrival| matches!(arrival.message, Message::Forward { .. }))
    }

    /// When the last message that is in flight arrives.
    pub(crate) fn last_due(&self) -> Option<Millis> {
        self.in_flight.keys().next_back().copied()
    }

    fn next_departure(&self) -> Option<Millis> {
        self.cables.values().filter_map(Cable::next_due).min()
    }

    /// Cuts links, each in one direction, dropping their messages in flight.
    pub(crate) fn cut(&mut self, links: &[Link]) {
        for link in links {
            self.ways.at(*link).cuts_count += 1;
        }
        let links = BTreeSet::from_iter(links);
        self.lose(|link| links.contains(&link));
    }

    /// Removes one cut.
    pub(crate) fn heal(&mut self, link: Link) {
        let way = self.ways.at(link);
        way.cuts_count = way.cuts_count.saturating_sub(1);
    }

    /// Whether the link between two nodes is cut in either direction.
    pub(crate) fn is_cut(&self, left: usize, right: usize) -> bool {
        self.way((left, right)).cuts_count > 0 || self.way((right, left)).cuts_count > 0
    }

    /// Holds back every message on a link from now on.
    pub(crate) fn clog(&mut self, link: Link) {
        *self.clogs.entry(link).or_default() += 1;
    }

    /// Ends one clog; after the last, the held messages arrive together.
    pub(crate) fn unclog(&mut self, now: Millis, link: Link) {
        if let Some(count @ 2..) = self.clogs.remove(&link) {
            self.clogs.insert(link, count - 1);
            return;
        }
        let held = std::mem::take(&mut self.held);
        let (free, held) = held.into_iter().partition(|(_, held)| held.link() == link);
        self.held = held;
        for (route, arrival) in free {
            self.enqueue(now, Route { delay: Delay::between(1, 2), ..route }, arrival);
        }
    }

    /// Adds latency to a link; a negative amount removes it.
    pub(crate) fn slow(&mut self, link: Link, by_ms: i64) {
        let held = self.slow_ms.entry(link).or_default();
        *held = held.saturating_add_signed(by_ms);
    }

    /// Lets no message be late or lost from now on, and pages of snapshots and pieces of steps
    /// arrive in order. The usual delays and the other noise remain.
    pub(crate) const fn end_stalls(&mut self) {
        (self.has_stalls, self.noise.lost_permille) = (false, 0);
    }

    /// Drops the messages in flight between two nodes that reconnect.
    pub(crate) fn reset(&mut self, left: usize, right: usize) {
        let ways = [(left, right), (right, left)];
        if !self.held.is_empty()
            || !self.cables.is_empty()
            || ways.iter().any(|link| self.way(*link).in_flight_count > 0)
        {
            self.lose(|link| ways.contains(&link));
        }
    }

    /// Drops all messages in flight from or to a node.
    pub(crate) fn forget(&mut self, node: usize) {
        self.lose(|(from, to)| from == node || to == node);
    }

    fn lose(&mut self, is_lost: impl Fn(Link) -> bool) {
        self.cables.retain(|_, cable| {
            self.lost_count += cable.lose(&is_lost);
            !cable.is_idle()
        });
        self.in_flight.retain(|_, arrivals| {
            arrivals.retain(|&Arrival { from, to, .. }| {
                if !is_lost((from, to)) {
                    return true;
                }
                self.ways.at((from, to)).in_flight_count -= 1;
                self.lost_count += 1;
                false
            });
            !arrivals.is_empty()
        });
        let held = self.held.extract_if(.., |(_, arrival)| is_lost(arrival.link()));
        self.lost_count += held.count() as u64;
    }
}

/// Whether a message is part of a large step of the commit protocol. The whole step is sent again
/// unless all its pieces arrive, and in order.
fn is_piece(message: &Message) -> bool {
    const PIECE: u8 = 6;
    const LAST_PIECE: u8 = 7;
    let Message::Proposal { step, .. } = message else { return false };
    matches!(step.first(), Some(&(PIECE | LAST_PIECE)))
}
