//! `WAIT` and `WAITAOF`: counts the owners that have everything that a session has written.
//!
//! For each shard that the session wrote to there is a clock that covers its writes. Owners are
//! polled until enough have applied that clock. So the count is exact or too low, whichever way the
//! writes travelled, and nothing is kept for single writes.
//!
//! An answer leaves its node after the flush, like an acknowledgement. For `WAITAOF` an owner
//! counts once its log is synced up to the position at which it first reported having the writes.

use std::collections::BTreeMap;

use api::SessionId;
use causality::{Clock, Instant, NodeId};
use sorted::VecMap;
use storage::LogPosition;
use wire::{ControlMessage, Message, MintedIn, RequestId, ShardId};

use super::sessions::Sessions;
use crate::cluster::levels::Nodes;
use crate::context::Context;
use crate::event::WaitProgress;

/// The pause between two requests doubles from one millisecond to this.
const PAUSE_MS: u64 = 50;

/// Later it is the time so far divided by this: a backlog must not be asked after all the time.
const WAITED_PART: u64 = 8;

/// An owner that has not answered is asked again only after this long, or many waits would flood a
/// node that is already slow.
const RESEND_MS: u64 = 1_000;

/// The most clocks in one request.
const SHARDS_PER_REQUEST: usize = 256;

/// The waits under way, at most one for each session.
#[derive(Debug, Default)]
pub(crate) struct Waits {
    open: BTreeMap<RequestId, Wait>,
}

#[derive(Debug)]
struct Wait {
    session: SessionId,
    wanted: u64,
    is_durable: bool,
    shards: VecMap<u16, Written>,
    /// The count last reported to the driver.
    reported: Option<u64>,
    /// When each outstanding request was sent, by owner.
    unanswered: VecMap<NodeId, Instant>,
    since: Instant,
    due: Instant,
    pause_ms: u64,
}

/// What a session has written to one shard.
#[derive(Debug)]
struct Written {
    /// Covers the writes. `None` if the session has forgotten it: then no owner counts.
    clock: Option<Clock>,
    counted: Nodes,
    /// Owners that have the writes, each with the position up to which its log must be synced.
    unsynced: VecMap<NodeId, u64>,
}

impl Waits {
    /// Begins to count for a session; returns the id under which progress is reported.
    pub(crate) fn begin(
        &mut self,
        cx: &mut Context,
        sessions: &Sessions,
        session: SessionId,
        wanted: u64,
        is_durable: bool,
    ) -> u64 {
        self.end(session);
        let writes = sessions.unconfirmed_writes(cx, session, is_durable).into_iter();
        let written = |clock| Written { clock, counted: Nodes::new(), unsynced: VecMap::new() };
        let shards = writes.map(|(shard, clock)| (shard, written(clock))).collect();
        let (request, due) = (cx.new_request(), cx.now);
        let wait = Wait {
            session,
            wanted,
            is_durable,
            shards,
            reported: None,
            unanswered: VecMap::new(),
            since: cx.now,
            due,
            pause_ms: 1,
        };
        self.open.insert(request, wait);
        request.0
    }

    pub(crate) fn end(&mut self, session: SessionId) {
        self.open.retain(|_, wait| wait.session != session);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.open.values().map(|wait| wait.due).min()
    }

    /// Asks the owners that do not count yet, for the waits that are due.
    pub(crate) fn poll(&mut self, cx: &mut Context, sessions: &mut Sessions) {
        self.open.retain(|request, wait| {
            if cx.now < wait.due {
                return true;
            }
            wait.due = cx.now.plus(wait.pause_ms);
            let pause_ms_max = (cx.now.since(wait.since) / WAITED_PART).clamp(PAUSE_MS, RESEND_MS);
            wait.pause_ms = (wait.pause_ms * 2).min(pause_ms_max);
            wait.ask(cx, *request);
            !wait.report(cx, sessions, *request)
        });
    }

    /// Handles an owner's list of the shards in which it has all the writes of a wait.
    pub(crate) fn on_applied(
        &mut self,
        now: Instant,
        from: NodeId,
        request: RequestId,
        shards: &[ShardId],
        log: LogPosition,
    ) {
        let Some(wait) = self.open.get_mut(&request) else { return };
        wait.unanswered.remove(&from);
        if wait.count(from, shards, log) {
            wait.due = now;
        }
    }

    /// Forgets a peer's log positions, which are invalid if it restarts.
    pub(crate) fn link_down(&mut self, peer: NodeId) {
        for written in self.open.values_mut().flat_map(|wait| wait.shards.values_mut()) {
            written.unsynced.remove(&peer);
        }
    }
}

impl Wait {
    fn ask(&mut self, cx: &mut Context, RequestId(request): RequestId) {
        let mut by_owner: VecMap<NodeId, Vec<MintedIn>> = VecMap::new();
        for (shard, Written { clock, counted, .. }) in &self.shards {
            let Some(clock) = clock else { continue };
            for owner in cx.topology.everyone(*shard).iter().filter(|one| !counted.contains(one)) {
                let written = MintedIn { shard: ShardId(*shard), clock: clock.clone() };
                by_owner.entry(*owner).or_default().push(written);
            }
        }
        if let Some(clocks) = by_owner.remove(&cx.config.me) {
            self.count(cx.config.me, &applied(cx, &clocks), cx.store.log_position());
        }
        if self.reached(cx) >= self.wanted {
            return;
        }
        self.unanswered.retain(|_, asked| cx.now.since(*asked) < RESEND_MS);
        by_owner.retain(|owner, _| cx.is_reachable(*owner) && !self.unanswered.contains_key(owner));
        for (owner, clocks) in by_owner {
            self.unanswered.insert(owner, cx.now);
            for clocks in clocks.chunks(SHARDS_PER_REQUEST) {
                let control = ControlMessage::AppliedRequest { request, clocks: clocks.to_vec() };
                cx.send(owner, Message::Gossip(control.encode()));
            }
        }
    }

    /// Counts an owner in some shards; returns whether any count changed.
    fn count(&mut self, owner: NodeId, shards: &[ShardId], log: LogPosition) -> bool {
        let mut is_new = false;
        for shard in shards {
            let Some(written) = self.shards.get_mut(&shard.0) else { continue };
            let is_kept =
                !self.is_durable || *written.unsynced.entry(owner).or_insert(log.end) <= log.synced;
            if is_kept && !written.counted.contains(&owner) {
                written.counted.push(owner);
                is_new = true;
            }
        }
        is_new
    }

    /// The lowest count over all shards; the number of owners if no write is outstanding.
    fn reached(&self, cx: &Context) -> u64 {
        let count = |(shard, written): (&u16, &Written)| {
            written.counted.iter().filter(|node| cx.topology.is_owner(*shard, **node)).count()
        };
        self.shards.iter().map(count).min().unwrap_or_else(|| cx.topology.owners(0).len()) as u64
    }

    /// Gives the driver the count if it has changed; returns whether the wait is over.
    fn report(&mut self, cx: &mut Context, sessions: &mut Sessions, request: RequestId) -> bool {
        let reached = self.reached(cx);
        if self.reported.replace(reached) != Some(reached) {
            cx.out.waits.push(WaitProgress { session: self.session, wait: request.0, reached });
        }
        if reached < self.wanted {
            return false;
        }
        for (shard, written) in &self.shards {
            if cx.topology.everyone(*shard).iter().all(|owner| written.counted.contains(owner)) {
                sessions.confirm(self.session, *shard, self.is_durable);
            }
        }
        true
    }
}

/// Reports to a waiting peer which of its clocks are applied here, and the log position.
pub(crate) fn on_applied_request(
    cx: &mut Context,
    from: NodeId,
    request: u64,
    clocks: &[MintedIn],
) {
    let LogPosition { end, synced } = cx.store.log_position();
    let control =
        ControlMessage::AppliedResponse { request, shards: applied(cx, clocks), end, synced };
    cx.send(from, Message::Gossip(control.encode()));
}

/// The shards whose replicas here have applied these clocks.
fn applied(cx: &Context, clocks: &[MintedIn]) -> Vec<ShardId> {
    let is_applied = |one: &&MintedIn| {
        !cx.is_damaged(one.shard.0)
            && cx
                .replicas
                .get(one.shard.0)
                .is_some_and(|replica| replica.covers_except_retired(&one.clock))
    };
    clocks.iter().filter(is_applied).map(|one| one.shard).collect()
}
