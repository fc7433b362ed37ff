//! What a primary knows of one follower, and when it contacts that follower next.

use causality::{Instant, NodeId};

use super::LARGE_TAIL_SIZE;
use super::following::LACKING_MS;
use super::steps::Progress;
use crate::context::Context;

/// After how long a follower that owes an answer is asked for it, and the least time between two
/// `Accept`s to one follower.
const PROBE_MS: u64 = 200;

/// That least time doubles up to so many times while `Accept`s with a large tail are repeated.
const DOUBLINGS_MAX: u32 = 3;

#[derive(Debug)]
pub(super) struct Follower {
    pub(super) node: NodeId,
    /// How many `Accept`s it has been sent, and when the last.
    pub(super) attempt: u64,
    pub(super) accept_at: Option<Instant>,
    /// How often in a row it has been sent a large tail again, and when it was last sent one.
    repeats_count: u32,
    large_at: Option<Instant>,
    pub(super) state: State,
    /// When it last answered, or was asked to.
    pub(super) heard_at: Instant,
}

#[derive(Debug)]
pub(super) enum State {
    /// It needs an `Accept`, and gets no proposals.
    Lost,
    CatchingUp,
    Accepted(Progress),
}

impl Follower {
    pub(super) const fn new(node: NodeId, now: Instant) -> Self {
        Self {
            node,
            attempt: 0,
            accept_at: None,
            repeats_count: 0,
            large_at: None,
            state: State::Lost,
            heard_at: now,
        }
    }

    /// Notes an `Accept` with a tail of some size.
    pub(super) fn begin_attempt(&mut self, cx: &mut Context, tail_size: usize) {
        self.attempt = cx.new_request().0;
        self.accept_at = Some(cx.now);
        self.state = State::CatchingUp;
        let is_large = tail_size >= LARGE_TAIL_SIZE;
        let is_recent = |at: Instant| cx.now < at.plus(2 * (PROBE_MS << DOUBLINGS_MAX));
        let is_repeat = is_large && self.large_at.is_some_and(is_recent);
        self.repeats_count = if is_repeat { DOUBLINGS_MAX.min(self.repeats_count + 1) } else { 0 };
        self.large_at = is_large.then_some(cx.now);
    }

    /// Notes that it needs another `Accept`. One that has only lost a message need not wait.
    pub(super) fn fall_out(&mut self) {
        if matches!(self.state, State::Accepted(_)) && self.repeats_count == 0 {
            self.accept_at = None;
        }
        self.state = State::Lost;
    }

    /// Its progress, if it takes the proposals of a shard.
    #[inline]
    pub(super) fn progress_in(&self, shard: u16) -> Option<&Progress> {
        let State::Accepted(progress) = &self.state else { return None };
        (!progress.lacking.contains(shard)).then_some(progress)
    }

    /// When it is sent an `Accept`, or asked how far it is.
    pub(super) fn next_deadline(&self, cx: &Context, last: u64) -> Option<Instant> {
        let due = match &self.state {
            State::Accepted(progress) if progress.applied >= last => {
                let is_owned = |shard| cx.topology.is_owner(shard, self.node);
                if !progress.lacking.iter().any(is_owned) {
                    return None;
                }
                marks::hit!(follower_left_shard_out);
                // It asks for another `Accept` by itself, but that message may be lost.
                self.heard_at.plus(2 * LACKING_MS)
            }
            State::Lost => {
                self.accept_at.map_or(Instant(0), |at| at.plus(PROBE_MS << self.repeats_count))
            }
            State::CatchingUp | State::Accepted(_) => self.heard_at.plus(PROBE_MS),
        };
        cx.is_reachable(self.node).then_some(due)
    }
}
