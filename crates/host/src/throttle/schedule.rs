//! Decides which attempt may test a secret next. Time is an argument.
//!
//! A network tests one secret at a time. A success frees it at once. A failure keeps it busy until
//! the failure is paid for, at [`COST`] each for all networks together. At most [`BUSY_MAX`]
//! networks are busy, so however many addresses a guesser has, it gets that many guesses and then
//! one per `COST`.
//!
//! No attempt is refused. Nothing tells a guess from a right password at the same address before it
//! is tested, so after each failure a network's queue is served from its other end: the oldest
//! attempt is never starved, and a new one need not wait behind a hoard of connections. The
//! newest end skips connections that have failed before, which would otherwise always be there.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node::Micros;

/// The time that a failure costs.
pub(super) const COST: Duration = Duration::from_millis(100);

/// The most networks that test a secret or pay for a failure.
pub(super) const BUSY_MAX: usize = 64;

/// Failures are reported at most this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// An attempt's number, in order of arrival.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The waiting attempts, and what failures have cost.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The networks that are busy or have waiting attempts.
    networks: BTreeMap<IpAddr, Network>,
    /// Those that are not busy, by their place in line.
    ready: BTreeMap<u64, IpAddr>,
    /// Those that pay for a failure, by when that ends.
    paying: BTreeSet<(Micros, IpAddr)>,
    /// The last ticket or place that was given out.
    last: u64,
    reported_at: Option<Micros>,
    unreported_count: u64,
}

#[derive(Debug, Default)]
struct Network {
    waiting: BTreeSet<Ticket>,
    /// Those of `waiting` whose connections have not failed before.
    first_tries: BTreeSet<Ticket>,
    /// Its place in `ready`; `None` while it is busy.
    place: Option<u64>,
    takes_newest: bool,
}

impl Schedule {
    /// Queues an attempt.
    pub(super) fn enter(&mut self, network: IpAddr, has_failed: bool) -> Ticket {
        self.last += 1;
        let queue = self.networks.entry(network).or_insert_with(|| {
            self.ready.insert(self.last, network);
            Network { place: Some(self.last), ..Network::default() }
        });
        queue.waiting.insert(Ticket(self.last));
        queue.first_tries.extend((!has_failed).then_some(Ticket(self.last)));
        Ticket(self.last)
    }

    /// Withdraws an attempt before its turn.
    pub(super) fn leave(&mut self, network: IpAddr, ticket: Ticket) {
        let Some(queue) = self.networks.get_mut(&network) else { return };
        queue.waiting.remove(&ticket);
        queue.first_tries.remove(&ticket);
        if let Some(place) = queue.place.filter(|_| queue.waiting.is_empty()) {
            self.ready.remove(&place);
            self.networks.remove(&network);
        }
    }

    /// Returns an attempt whose turn it is. It must end in [`Self::succeed`] or [`Self::fail`].
    pub(super) fn next(&mut self, now: Micros) -> Option<Ticket> {
        while let Some((_, network)) = self.paying.first().copied().filter(|(end, _)| *end <= now) {
            self.paying.pop_first();
            self.succeed(network);
        }
        if self.networks.len() - self.ready.len() >= BUSY_MAX {
            return None;
        }
        let (_, network) = self.ready.pop_first()?;
        let queue = self.networks.get_mut(&network).expect("a ready network has a queue");
        queue.place = None;
        let newest = queue.first_tries.last().filter(|_| queue.takes_newest);
        let ticket = *newest.or(queue.waiting.first())?;
        queue.waiting.remove(&ticket);
        queue.first_tries.remove(&ticket);
        Some(ticket)
    }

    /// Ends a network's turn at no cost.
    pub(super) fn succeed(&mut self, network: IpAddr) {
        let queue = self.networks.get_mut(&network).expect("a busy network has a queue");
        if queue.waiting.is_empty() {
            self.networks.remove(&network);
        } else {
            self.last += 1;
            queue.place = Some(self.last);
            self.ready.insert(self.last, network);
        }
    }

    /// Ends a network's turn, and charges it from the time at which the turn `began`.
    pub(super) fn fail(&mut self, network: IpAddr, began: Micros) {
        let queue = self.networks.get_mut(&network).expect("a busy network has a queue");
        queue.takes_newest = !queue.takes_newest;
        let paid_until = self.paying.last().map_or(began, |(end, _)| began.max(*end));
        self.paying.insert((paid_until + COST, network));
    }

    /// Counts a wrong secret. When a report is due, returns how many there were since the last.
    pub(super) fn report(&mut self, now: Micros) -> Option<u64> {
        self.unreported_count += 1;
        self.reported_at.is_none_or(|at| at + REPORT_INTERVAL <= now).then(|| {
            self.reported_at = Some(now);
            std::mem::take(&mut self.unreported_count)
        })
    }

    /// When the next failure is paid for.
    pub(super) fn next_deadline(&self) -> Option<Micros> {
        self.paying.first().map(|(end, _)| *end)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn address(number: u32) -> IpAddr {
        Ipv4Addr::from_bits(number).into()
    }

    /// A schedule whose attempts are tested in no time.
    struct Run {
        schedule: Schedule,
        now: Micros,
        networks: BTreeMap<Ticket, IpAddr>,
        failed_count: usize,
    }

    impl Run {
        fn new() -> Self {
            let (schedule, networks) = Default::default();
            Self { schedule, now: Micros(0), networks, failed_count: 0 }
        }

        fn enter(&mut self, number: u32) -> Ticket {
            let ticket = self.schedule.enter(address(number), false);
            self.networks.insert(ticket, address(number));
            ticket
        }

        /// Fails all attempts that are due; true if it is the turn of the `right` one.
        fn step(&mut self, right: Option<Ticket>) -> bool {
            while let Some(ticket) = self.schedule.next(self.now) {
                let network = self.networks.remove(&ticket).unwrap();
                if Some(ticket) == right {
                    self.schedule.succeed(network);
                    return true;
                }
                self.schedule.fail(network, self.now);
                self.failed_count += 1;
            }
            false
        }

        /// How many failures a right attempt waits for, while `meanwhile` runs before each.
        fn wait(&mut self, number: u32, meanwhile: impl Fn(&mut Self)) -> usize {
            let right = self.enter(number);
            let is_in = |_: &usize| {
                meanwhile(self);
                let is_in = self.step(Some(right));
                self.now = self.now + if is_in { Duration::ZERO } else { COST };
                is_in
            };
            (0..10_000).find(is_in).expect("it is starved")
        }
    }

    #[test]
    fn right_secrets_never_wait_for_each_other() {
        let mut run = Run::new();
        (0..1_000).for_each(|number| _ = run.enter(number % 100));
        while let Some(ticket) = run.schedule.next(run.now) {
            run.schedule.succeed(run.networks.remove(&ticket).unwrap());
        }
        assert!(run.networks.is_empty() && run.schedule.networks.is_empty());
    }

    #[test]
    fn connections_addresses_and_hanging_up_buy_no_more_guesses() {
        for (addresses_count, hangs_up) in [(1, false), (1, true), (50, true), (1 << 30, true)] {
            let mut run = Run::new();
            for number in 0..10_000 {
                let ticket = run.enter(number % addresses_count);
                run.step(None);
                if hangs_up && let Some(network) = run.networks.remove(&ticket) {
                    run.schedule.leave(network, ticket);
                }
                run.now = run.now + COST / 100;
            }
            let first_count = BUSY_MAX.min(addresses_count as usize);
            assert!((100..=100 + first_count).contains(&run.failed_count), "{}", run.failed_count);
            assert!(run.schedule.networks.len() <= BUSY_MAX);
        }
    }

    #[test]
    fn a_guesser_does_not_delay_another_address() {
        let mut run = Run::new();
        (0..5_000).for_each(|_| _ = run.enter(1));
        assert_eq!(run.wait(2, |_| {}), 0);
    }

    #[test]
    fn a_new_attempt_overtakes_a_hoard_at_its_own_address() {
        let mut run = Run::new();
        (0..5_000).for_each(|_| _ = run.enter(1));
        for _ in 0..10 {
            assert!(run.wait(1, |_| {}) <= 2);
        }
    }

    #[test]
    fn a_new_attempt_overtakes_connections_that_keep_guessing() {
        let guess_again = |run: &mut Run| {
            run.networks.insert(run.schedule.enter(address(1), true), address(1));
        };
        let mut run = Run::new();
        (0..12).for_each(|_| guess_again(&mut run));
        for _ in 0..10 {
            let waited = run.wait(1, guess_again);
            assert!(waited <= 2, "{waited}");
        }
    }

    #[test]
    fn later_guesses_starve_no_attempt() {
        let mut run = Run::new();
        (0..12).for_each(|_| _ = run.enter(1));
        assert!(run.wait(1, |run| (0..5).for_each(|_| _ = run.enter(1))) <= 24);
        // Each of many addresses has one turn before any has a second.
        (0..1_000).for_each(|number| _ = run.enter(number % 100));
        assert!(run.wait(200, |_| {}) <= 100 - BUSY_MAX + 1);
    }

    #[test]
    fn all_failures_are_reported_in_few_lines() {
        let (mut schedule, start) = (Schedule::default(), Micros(0));
        let reports = (0..=200).filter_map(|count| schedule.report(start + count * COST));
        assert_eq!(reports.collect::<Vec<_>>(), [1, 100, 100]);
    }
}
