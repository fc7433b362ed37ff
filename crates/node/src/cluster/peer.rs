//! What is known of one peer and of the link to it.

use causality::{Instant, Millis};
use placement::ViewHash;

/// A peer is stalled once it has been busy for this long, until it has not said so for as long.
const STALL_MS: u64 = 1_000;

impl Peer {
    /// Whether either node watches the other: see [`super::contacts`].
    pub(crate) const fn is_contact(&self) -> bool {
        self.watch.is_some() || self.standing.is_watching
    }

    pub(crate) fn note_busy(&mut self, now: Instant) {
        self.stalled_since = self.stall_start(now).or(Some(now));
        self.busy_at = Some(now);
    }

    /// For how long it has lived without taking a turn; `None` unless that is unusually long.
    pub(crate) fn stalled_ms(&self, now: Instant) -> Option<u64> {
        self.stall_start(now).map(|since| now.since(since)).filter(|ms| *ms >= STALL_MS)
    }

    fn stall_start(&self, now: Instant) -> Option<Instant> {
        self.stalled_since.filter(|_| self.busy_at.is_some_and(|at| now.since(at) < STALL_MS))
    }

    /// Notes that everything the peer minted in a shard up to `moment` has been applied here.
    pub(crate) fn note_complete(&mut self, shard: u16, moment: Millis) {
        raise(&mut self.complete_until, shard, moment);
        self.note_caught_up(shard, moment);
    }

    /// Notes that this node lacks nothing of a shard that the peer had as of `moment`.
    pub(crate) fn note_caught_up(&mut self, shard: u16, moment: Millis) {
        raise(&mut self.caught_up_until, shard, moment);
    }

    pub(crate) fn note_withheld(&mut self, shard: u16, moment: Millis) {
        raise(&mut self.withheld_at, shard, moment);
    }

    /// Forgets the comparisons and the peer's absences, after cluster time has stepped to `time`.
    pub(crate) fn forget_times(&mut self, time: Millis) {
        self.complete_until.clear();
        self.caught_up_until.clear();
        self.standing.unlinked.clear();
        self.ranked_at = self.ranked_at.min(time);
        self.withheld_at.iter_mut().for_each(|at| *at = time.min(*at));
    }
}

/// What is known of a peer.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(crate) is_linked: bool,
    /// Whether it has other settings that cannot be merged; its link then counts as down.
    pub(crate) is_incompatible: bool,
    /// When the link last came up.
    pub(crate) linked_since: Instant,
    /// The first round without a link.
    pub(crate) unlinked_since: Option<Instant>,
    pub(crate) last_heard: Instant,
    /// When it last answered a forwarded call.
    pub(crate) answered_at: Instant,
    /// The latest call that it has answered. All earlier ones have left the link.
    pub(crate) answered_request: u64,
    /// This node's last request before the link last broke. None up to it is on the present link.
    pub(crate) unlinked_request: u64,
    pub(crate) watch: Option<Watch>,
    /// When it last said that it is busy.
    pub(crate) busy_at: Option<Instant>,
    /// Since when it has said that again and again, and nothing else.
    pub(crate) stalled_since: Option<Instant>,
    /// The last time it was certainly up; a message may arrive long after it was sent.
    pub(crate) lived_until: Instant,
    /// Shards that differed from ours when clocks were compared last.
    pub(crate) shards_differing: usize,
    /// The view that it has announced on the current link.
    pub(crate) view: Option<ViewHash>,
    /// The ranks that it has announced last.
    pub(crate) standing: wire::Standing,
    /// When those last changed, in cluster time.
    pub(crate) ranked_at: Millis,
    /// By shard, when a read with a staleness bound last went on without it, in cluster time.
    pub(crate) withheld_at: Vec<Millis>,
    /// Since when it has seemed to be down.
    pub(crate) absent_since: Option<Instant>,
    /// By shard, the time up to which all its operations have been applied here.
    pub(crate) complete_until: Vec<Millis>,
    /// By shard, the time as of which its clock was equal or all that it had was fetched. The time
    /// of a fetch is an estimate, so only readiness rests on it.
    pub(crate) caught_up_until: Vec<Millis>,
}

/// This node expects to hear a peer in every round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watch {
    /// Its silence before this time says nothing.
    pub(crate) since: Instant,
    /// When there was last a reason to watch it.
    pub(crate) needed_at: Instant,
    /// The same for its claims, if they are wanted.
    pub(crate) followed_at: Option<Instant>,
}

fn raise(times: &mut Vec<Millis>, shard: u16, moment: Millis) {
    let at = usize::from(shard);
    if times.len() <= at {
        times.resize(at + 1, Millis(0));
    }
    times[at] = times[at].max(moment);
}
