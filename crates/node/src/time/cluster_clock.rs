//! Cluster time: one time for all data, regardless of individual wall clocks.
//!
//! Each node keeps cluster time as an offset from its own monotonic clock, so a wall clock that
//! jumps changes nothing. Nodes read each other's clocks ([`crate::cluster::clock_sync`]) and
//! agree:
//!
//! - A starting node adopts the time of most of the nodes that have already agreed. If none has, it
//!   first reads all members' clocks, or waits briefly, and takes the time that a majority shows.
//!   Failing that, it takes the latest time that a majority of its datacenter has reached: of three
//!   clocks the middle one, of two the earlier. So no minority can move the time ahead. Between two
//!   agreed times with as many nodes, wall clocks decide.
//! - After all machines were down, the date is doubted for [`Limits::date_doubt_ms`]. A node that
//!   has only its own clock does not stand for election.
//! - Afterwards it follows the others, and all of them follow what most wall clocks show, by small
//!   steps: when an operator sets the clocks, measured durations are off by at most
//!   [`CALENDAR_PERCENT`]. Time never goes back by such a step: it stands still instead.
//!
//! In a large cluster "the members" are a sample of them, which has each datacenter in proportion.
//!
//! Expired data may be removed only while [`ClusterClock::is_certain`]: a majority has agreed on
//! the time, nothing contradicts it, and the machines cannot all have booted with a wrong date.

use causality::{Instant, Millis, NodeId};
use sorted::{CompactSort as _, VecMap};

use super::Clocks;
use crate::limits::Limits;

/// Clocks that differ by no more than this count as agreeing.
const BOUND_MS: i64 = 500;

/// The largest error of a usable reading; with more, two equal clocks could seem to differ.
const ERROR_MS_MAX: i64 = BOUND_MS / 2;

/// The fastest slew towards the peers' time, in percent of elapsed time.
const PEERS_PERCENT: i64 = 5;

/// The fastest slew towards the majority of wall clocks, in percent of elapsed time.
const CALENDAR_PERCENT: i64 = 1;

/// How long a reading is valid: this time or this many rounds, whichever is longer.
const KNOWN_MS: u64 = 30_000;
const KNOWN_ROUNDS: u64 = 4;

/// How far two clocks drift apart while a reading is kept.
const DRIFT_MS: u64 = 5;

/// For how long a node that starts waits for a member which may know the time.
const TIMEOUT_MS: u64 = 1_000;

/// By how much cluster time may move before it is saved again.
const KEPT_WITHIN_MS: u64 = 20;

/// Saved state from which the next process resumes cluster time. It is valid until a reboot resets
/// the monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedTime {
    /// How far cluster time is ahead of the monotonic clock.
    pub ahead_ms: i64,
    /// Whether a majority had agreed on the time, and the date was not in doubt.
    pub is_certain: bool,
}

/// How far a node's time is to be trusted. The numbers are part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trust {
    /// The time comes from the node's own clocks alone.
    Own = 0,
    /// A majority agreed on the time just after all had started: the date may be wrong.
    Doubted = 1,
    /// A majority has agreed on it.
    Agreed = 2,
}

/// What is known of a peer's clocks, as offsets from this node's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) at: Instant,
    /// The largest possible error of the reading: half the round trip.
    pub(crate) error_ms: u64,
    pub(crate) time: i64,
    pub(crate) wall: i64,
    pub(crate) trust: Trust,
}

/// The readings of some members' clocks.
#[derive(Debug)]
struct Voters {
    readings: Vec<Reading>,
    /// How many members there are, with this node and those that were not read.
    count: usize,
}

/// How a node's wall clock compares with those of the other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockAgreement {
    /// There are too few readings to decide.
    Unknown,
    /// It agrees with the majority.
    Right,
    /// It differs from the majority.
    Wrong {
        /// How far it is ahead of the majority; negative if it is behind.
        ahead_ms: i64,
    },
    /// No majority agrees.
    NoMajority,
}

impl ClockAgreement {
    /// Returns its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Right => "right",
            Self::Wrong { .. } => "wrong",
            Self::NoMajority => "scattered",
        }
    }
}

/// The state of a node's clocks, for operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockStatus {
    /// How the wall clock compares with the others.
    pub agreement: ClockAgreement,
    /// How far the wall clock is ahead of the majority's last known time; negative if behind.
    pub ahead_ms: i64,
    /// Whether cluster time is certain enough to remove expired data.
    pub is_certain: bool,
}

/// Cluster time at one node.
#[derive(Debug)]
pub(crate) struct ClusterClock {
    /// `time`, `wall` and `calendar` are offsets from the monotonic clock.
    time: i64,
    wall: i64,
    /// The last known time of the majority of wall clocks.
    calendar: i64,
    /// Cluster time when it was last slewed.
    slewed_at: Millis,
    /// The largest error of the readings that `calendar` is from.
    calendar_error_ms: i64,
    agreement: ClockAgreement,
    trust: Trust,
    doubted_until: Option<Instant>,
    doubt_ms: u64,
    /// Whether enough members agreed at the last comparison.
    is_undisputed: bool,
    readings: VecMap<NodeId, Reading>,
    started: Instant,
    compared: Instant,
    /// How long a reading stays valid.
    known_ms: u64,
    /// The largest measurement error of the readings; smaller differences are ignored.
    slack_ms: i64,
    kept: Option<SavedTime>,
    /// When the others' clocks are read again.
    pub(crate) next_reading: Instant,
    /// The agreement that was last reported in a notice.
    pub(crate) reported: ClockAgreement,
}

impl ClusterClock {
    /// Starts from the driver's clocks, but not before `latest`, the latest time in the store.
    /// Clocks are read every `round_ms`.
    pub(crate) fn new(
        clocks: &Clocks,
        latest: Option<Millis>,
        round_ms: u64,
        limits: &Limits,
    ) -> Self {
        let distance = |time: Millis| signed(time.0) - signed(clocks.now.0);
        let wall = distance(clocks.wall);
        let (time, trust) = match clocks.kept {
            Some(SavedTime { ahead_ms, is_certain: true }) => (ahead_ms, Trust::Agreed),
            Some(SavedTime { ahead_ms, is_certain: false }) => (ahead_ms, Trust::Own),
            None => (latest.map_or(wall, |latest| distance(latest).max(wall)), Trust::Own),
        };
        // A restart of the process must not confirm a date that was doubted.
        let is_doubted = trust != Trust::Agreed && latest.is_some();
        Self {
            time,
            wall,
            calendar: wall,
            slewed_at: Millis(0),
            calendar_error_ms: 0,
            agreement: ClockAgreement::Unknown,
            trust,
            doubted_until: is_doubted.then(|| clocks.now.plus(limits.date_doubt_ms)),
            doubt_ms: limits.date_doubt_ms,
            is_undisputed: true,
            readings: VecMap::new(),
            started: clocks.now,
            compared: clocks.now,
            known_ms: KNOWN_MS.max(round_ms.saturating_mul(KNOWN_ROUNDS)),
            slack_ms: 0,
            kept: clocks.kept,
            next_reading: clocks.now,
            reported: ClockAgreement::Right,
        }
    }

    /// Returns cluster time.
    pub(crate) fn time(&self, now: Instant) -> Millis {
        Millis(now.0.saturating_add_signed(self.time)).max(self.slewed_at)
    }

    /// Returns what the wall clock shows.
    pub(crate) fn wall(&self, now: Instant) -> Millis {
        Millis(now.0.saturating_add_signed(self.wall))
    }

    /// How far most wall clocks are ahead of cluster time: 0 unless many were set recently.
    pub(crate) const fn calendar_ahead_ms(&self) -> i64 {
        // Smaller offsets are measurement noise, and would keep a date from reading back as set.
        const NOISE_MS: i64 = 20;
        let ahead_ms = self.calendar - self.time;
        if ahead_ms.abs() > NOISE_MS + self.calendar_error_ms { ahead_ms } else { 0 }
    }

    /// Notes what the wall clock shows.
    pub(crate) fn set_wall(&mut self, now: Instant, wall: Millis) {
        self.wall = signed(wall.0) - signed(now.0);
    }

    /// Whether cluster time is certain enough to remove expired data.
    pub(crate) fn is_certain(&self) -> bool {
        self.trust == Trust::Agreed
            && self.is_undisputed
            && self.agreement != ClockAgreement::NoMajority
    }

    /// Whether the members have agreed on the time, though the date may be wrong.
    pub(crate) fn is_agreed(&self) -> bool {
        self.trust > Trust::Own && self.is_undisputed
    }

    /// Returns the state to save for the next process, if it has changed.
    pub(crate) fn take_unsaved(&mut self) -> Option<SavedTime> {
        let next = SavedTime { ahead_ms: self.time, is_certain: self.trust == Trust::Agreed };
        let is_kept = self.kept.is_some_and(|kept| {
            kept.is_certain == next.is_certain
                && kept.ahead_ms.abs_diff(next.ahead_ms) <= KEPT_WITHIN_MS
        });
        (!is_kept).then(|| *self.kept.insert(next))
    }

    pub(crate) const fn trust(&self) -> Trust {
        self.trust
    }

    pub(crate) const fn wall_ahead_ms(&self) -> i64 {
        self.wall - self.time
    }

    pub(crate) fn status(&self) -> ClockStatus {
        ClockStatus {
            agreement: self.agreement,
            ahead_ms: self.wall - self.calendar,
            is_certain: self.is_certain(),
        }
    }

    /// Records a reading of a peer's clocks. An earlier, more exact reading is kept for a while
    /// instead, unless the peer's clocks were set since.
    pub(crate) fn read(&mut self, peer: NodeId, reading: Reading) {
        let is_kept = self.readings.get(&peer).is_some_and(|previous| {
            if previous.is_exact() && !reading.is_exact() {
                return reading.at.since(previous.at) <= self.known_ms;
            }
            let is_same = |one: i64, other: i64| {
                one.abs_diff(other) <= previous.error_ms + reading.error_ms + DRIFT_MS
            };
            previous.error_ms < reading.error_ms
                && previous.trust == reading.trust
                && reading.at.since(previous.at) <= KNOWN_MS / 2
                && is_same(previous.time, reading.time)
                && is_same(previous.wall, reading.wall)
        });
        if !is_kept {
            self.readings.insert(peer, reading);
        }
    }

    /// Forgets the reading of a peer whose link is gone.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.readings.remove(&peer);
    }

    /// Distrusts the time until peers confirm it: the monotonic clock may have jumped.
    pub(crate) fn doubt(&mut self, now: Instant) {
        self.trust = Trust::Own;
        self.readings.clear();
        self.compared = now;
    }

    /// Compares clocks with the other members, of which `near` are in this datacenter. Returns by
    /// how much cluster time was stepped, if it was.
    pub(crate) fn agree(
        &mut self,
        now: Instant,
        others: &[NodeId],
        near: &[NodeId],
    ) -> Option<i64> {
        let span_ms = signed(now.since(self.compared));
        self.compared = now;
        let reading = |node: &NodeId| {
            self.readings.get(node).filter(|reading| now.since(reading.at) <= self.known_ms)
        };
        let read = |nodes: &[NodeId]| Voters {
            readings: nodes.iter().filter_map(reading).copied().collect(),
            count: nodes.len() + 1,
        };
        let near = read(near);
        let mut all = read(others);
        all.readings.retain(Reading::is_exact);
        // Differences within the measurement error are ignored.
        let errors = all.readings.iter().map(|reading| signed(reading.error_ms));
        self.slack_ms = errors.max().unwrap_or(0);
        let before = self.time;
        let has_stepped = self.follow_peers(span_ms, &all, &near).is_some();
        if has_stepped {
            // It may be this node's own wrong date, which only a majority of wall clocks replaces.
            self.calendar = self.time;
        }
        let has_stepped = self.follow_calendar(span_ms, &all, &near).is_some() || has_stepped;
        // A doubted time may step to the peers, and back to the calendar.
        let by_ms = self.time - before;
        (has_stepped && by_ms.abs() > ERROR_MS_MAX).then_some(by_ms)
    }

    /// Steps or slews to the peers' time.
    fn follow_peers(&mut self, span_ms: i64, all: &Voters, near: &Voters) -> Option<i64> {
        let own = (self.trust, self.time);
        let times = all.readings.iter().map(|reading| (reading.trust, reading.time)).chain([own]);
        // Nodes that have agreed have kept time since, and outweigh all that have not.
        let best = times.clone().map(|(trust, _)| trust).max()?;
        let heard = Vec::from_iter(times.filter(|(it, _)| *it == best).map(|(_, time)| time));
        let group = largest_group(&heard);
        let is_awaited = !all.is_whole() && self.compared.since(self.started) < TIMEOUT_MS;
        self.is_undisputed = match best {
            Trust::Own => group.len() >= all.majority() && !is_awaited,
            Trust::Doubted | Trust::Agreed => group.len() * 2 > heard.len(),
        };
        if !self.is_undisputed {
            if best != Trust::Own
                && let Some(target) = self.settle_dispute(best, &heard, all)
            {
                return ((target - self.time).abs() > BOUND_MS).then(|| self.step(target))?;
            }
            if self.trust != Trust::Own || is_awaited {
                return None;
            }
            let target = if all.is_whole() { all } else { near }.reached_by_majority(self.time)?;
            marks::hit!(time_taken_from_majority);
            self.trust = Trust::Doubted;
            self.is_undisputed = best == Trust::Own;
            return self.step(target);
        }
        let target = median(&group);
        let trust = match best {
            Trust::Own if self.doubted_until.is_some() => Trust::Doubted,
            Trust::Own => Trust::Agreed,
            known => known,
        };
        let was_own = std::mem::replace(&mut self.trust, trust) == Trust::Own;
        if trust == Trust::Agreed {
            self.doubted_until = None;
        }
        if (target - self.time).abs() > BOUND_MS {
            return self.step(target);
        }
        // The rest of the way may be an error of the readings, and this clock the better one.
        let proven_ms = self.proven_distance_ms(target);
        if was_own && proven_ms != 0 {
            return self.step(self.time + proven_ms);
        }
        self.slew(target, span_ms, PEERS_PERCENT);
        None
    }

    /// Chooses between the times on which parts of the cluster have agreed, if neither outvotes the
    /// other. Slewing could take them days, so the time nearest to most wall clocks wins. Without
    /// such a majority, the earlier of two doubted times wins.
    fn settle_dispute(&self, trust: Trust, heard: &[i64], all: &Voters) -> Option<i64> {
        let Some(walls) = self.agreeing_walls(&all.readings, all.majority()) else {
            return (trust == Trust::Doubted).then(|| median(&sorted(heard)));
        };
        let calendar = median(&walls);
        heard.iter().copied().min_by_key(|time| (time.abs_diff(calendar), *time))
    }

    /// Slews towards the majority of wall clocks. While the date is doubted it steps there at once,
    /// because data that seemed expired may not be.
    ///
    /// If most members are away, they may never come back. The clocks in reach then decide which is
    /// wrong, and end the doubt, provided that they include a majority of this datacenter.
    fn follow_calendar(&mut self, span_ms: i64, all: &Voters, near: &Voters) -> Option<i64> {
        let read_count = all.readings.len() + 1;
        let has_quorum = read_count >= all.majority();
        let near_count = near.readings.iter().filter(|reading| reading.is_exact()).count() + 1;
        let is_starting = self.compared.since(self.started) < TIMEOUT_MS;
        if !has_quorum && (near_count < near.majority() || is_starting) {
            self.agreement = ClockAgreement::Unknown;
            return None;
        }
        let majority =
            if has_quorum { all.majority() } else { near.majority().max(read_count / 2 + 1) };
        let Some(group) = self.agreeing_walls(&all.readings, majority) else {
            self.agreement = ClockAgreement::NoMajority;
            return None;
        };
        let ahead_ms = self.wall - median(&group);
        let is_right = ahead_ms.abs() <= BOUND_MS;
        self.agreement =
            if is_right { ClockAgreement::Right } else { ClockAgreement::Wrong { ahead_ms } };
        // A minority that followed its own wall clocks would drift away from the others.
        if !has_quorum && self.trust != Trust::Doubted {
            return None;
        }
        (self.calendar, self.calendar_error_ms) = (median(&group), self.slack_ms);
        if self.trust == Trust::Doubted {
            let alone_until = (!has_quorum).then(|| self.started.plus(self.doubt_ms));
            if self.doubted_until.or(alone_until).is_none_or(|until| until <= self.compared) {
                (self.trust, self.doubted_until) = (Trust::Agreed, None);
            }
            if (self.calendar - self.time).abs() > BOUND_MS {
                return self.step(self.calendar);
            }
        }
        self.slew(self.calendar, span_ms, CALENDAR_PERCENT);
        None
    }

    /// The wall clocks that agree, sorted, if they are a majority.
    fn agreeing_walls(&self, known: &[Reading], majority: usize) -> Option<Vec<i64>> {
        let walls: Vec<i64> = known.iter().map(|reading| reading.wall).chain([self.wall]).collect();
        Some(largest_group(&walls)).filter(|group| group.len() >= majority)
    }

    fn step(&mut self, target: i64) -> Option<i64> {
        let by_ms = target - self.time;
        self.time = target;
        self.slewed_at = Millis(0);
        (by_ms.abs() > BOUND_MS).then_some(by_ms)
    }

    fn slew(&mut self, target: i64, span_ms: i64, percent: i64) {
        let most = (span_ms * percent / 100).max(1);
        self.slewed_at = self.time(self.compared);
        self.time += self.proven_distance_ms(target).clamp(-most, most);
    }

    /// The part of the way to a measured time that the errors of the readings cannot explain.
    fn proven_distance_ms(&self, target: i64) -> i64 {
        let away_ms = target - self.time;
        away_ms.signum() * (away_ms.abs() - self.slack_ms).max(0)
    }
}

impl Reading {
    /// Whether it can tell if two clocks agree.
    fn is_exact(&self) -> bool {
        signed(self.error_ms) <= ERROR_MS_MAX
    }
}

impl Voters {
    const fn majority(&self) -> usize {
        self.count / 2 + 1
    }

    const fn is_whole(&self) -> bool {
        self.readings.len() + 1 == self.count
    }

    /// The latest time that a majority has reached; `None` if too few were read. A reading counts
    /// only as far as it provably differs from the own time, so that a slow one is of use too.
    fn reached_by_majority(&self, own: i64) -> Option<i64> {
        let proven = |reading: &Reading| {
            let error_ms = signed(reading.error_ms);
            own.clamp(reading.time.saturating_sub(error_ms), reading.time.saturating_add(error_ms))
        };
        let times = sorted(&Vec::from_iter(self.readings.iter().map(proven).chain([own])));
        Some(times[times.len().checked_sub(self.majority())?])
    }
}

/// The largest group of agreeing clocks, sorted; on a tie, the earlier group.
fn largest_group(clocks: &[i64]) -> Vec<i64> {
    let clocks = sorted(clocks);
    let mut largest = 0..0;
    for (first, from) in clocks.iter().enumerate() {
        let end = clocks.partition_point(|clock| clock - from <= BOUND_MS);
        if end - first > largest.len() {
            largest = first..end;
        }
    }
    clocks[largest].to_vec()
}

fn sorted(clocks: &[i64]) -> Vec<i64> {
    let mut clocks = clocks.to_vec();
    clocks.compact_sort();
    clocks
}

/// The lower median, so that all nodes choose the same.
fn median(clocks: &[i64]) -> i64 {
    clocks[(clocks.len() - 1) / 2]
}

fn signed(millis: u64) -> i64 {
    i64::try_from(millis).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests;
