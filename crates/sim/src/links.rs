//! Connection state as the nodes see it. A link breaks on a crash or a cut, its ends notice after a
//! configured delay, and it reconnects once the fault is over.

use causality::Millis;
use node::Event;

use crate::network::Link;
use crate::process::Process;
use crate::world::{Due, World};

/// How long it takes to connect again.
const CONNECT_MS: u64 = 20;

/// The retry interval for nodes that do not know each other yet.
const RECONNECT_MS: u64 = 200;

impl World<'_> {
    /// Cuts links, each in one direction.
    pub(crate) fn cut(&mut self, links: &[Link]) {
        self.network.cut(links);
        for (from, to) in links {
            self.notice_later(*from, *to);
        }
    }

    /// Removes one cut.
    pub(crate) fn heal(&mut self, from: usize, to: usize) {
        self.network.heal((from, to));
        self.after(CONNECT_MS, Due::Connect(from, to));
    }

    /// Schedules `notice` for a link, after the configured delay.
    pub(crate) fn notice_later(&mut self, left: usize, right: usize) {
        match self.setup.notice_ms {
            0 => self.notice(left, right),
            notice_ms => self.after(notice_ms, Due::Notice(left, right)),
        }
    }

    /// Notifies both ends that a link is down, or reconnects it if the fault is over.
    pub(crate) fn notice(&mut self, left: usize, right: usize) {
        if self.can_connect(left, right) {
            self.connect(left, right);
        } else {
            self.break_link(left, right);
        }
    }

    pub(crate) fn break_link(&mut self, left: usize, right: usize) {
        self.network.reset(left, right);
        for (at, other) in [(left, right), (right, left)] {
            if std::mem::take(self.believed.at((at, other))) {
                let other = self.machines[other].id;
                self.event(at, Event::LinkDown(other));
            }
        }
    }

    pub(crate) fn reset_link(&mut self, left: usize, right: usize) {
        self.break_link(left, right);
        self.after(CONNECT_MS, Due::Connect(left, right));
    }

    /// Connects two nodes, resetting a half-open link first.
    pub(crate) fn connect(&mut self, left: usize, right: usize) {
        let ends = [(left, right), (right, left)];
        if self.can_connect(left, right) && !self.know_each_other(left, right) {
            self.after(RECONNECT_MS, Due::Connect(left, right));
            return;
        }
        if !self.can_connect(left, right) || ends.iter().all(|end| *self.believed.at(*end)) {
            return;
        }
        self.break_link(left, right);
        for (at, other) in ends {
            *self.believed.at((at, other)) = true;
            let other = self.machines[other].id;
            self.event(at, Event::LinkUp(other));
        }
    }

    /// Has a process say that it is busy, as its thread for heartbeats would, until then.
    pub(crate) fn keep_busy(&mut self, at: usize, until: Millis) {
        let interval_ms = u64::try_from(host::BUSY_INTERVAL.as_millis()).expect("it is short");
        if self.now.plus(interval_ms) <= until {
            self.after(interval_ms, Due::Busy(at, until));
        }
    }

    pub(crate) fn report_busy(&mut self, at: usize, until: Millis) {
        if let Some(out) = self.machines[at].awake(self.now).map(Process::report_busy) {
            self.deliver(at, out);
            self.keep_busy(at, until);
        }
    }

    /// Whether links without a fault deliver every message, and soon.
    pub(crate) const fn has_reliable_links(&self) -> bool {
        let setup = self.setup;
        setup.noise.lost_permille == 0
            && setup.near.late_permille == 0
            && setup.cached_value_size < 1_000
            && !setup.has_churn
    }

    fn can_connect(&self, left: usize, right: usize) -> bool {
        let is_up = |at: usize| self.machines[at].is_up();
        is_up(left) && is_up(right) && !self.network.is_cut(left, right)
    }
}
