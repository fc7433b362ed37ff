//! The streams to which this node subscribes.
//!
//! The exchange, elections, reads of several owners and units whose causes are late only find out
//! *that* something is missing. They wait for a stream that is bringing a backlog, here or at a
//! neighbour, and otherwise open a repair stream. So a backlog crosses between datacenters once.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use replica::SealedDetail;
use sorted::VecMap;
use wire::{Batch, Credit, Demand, Message, Path, ShardId, StreamFrame, StreamId, StreamKind};

use super::receiving::{Course, POLL_MS, Receiving, Terms, Wait, Wanted};
use super::roles::{choose_source, far_datacenters, is_heard, is_subscriber, neighbours, scopes};
use super::{REVIEW_MS, StreamKey, wake_at};
use crate::context::Context;
use crate::effect::Effect;
use crate::order::AGAIN_MS;
use crate::primaries::Primaries;
use crate::shard_set::ShardSet;

pub(crate) use super::receiving::Surroundings;

/// How long the source of a repair stream may stay silent before the stream is given up.
const GIVE_UP_MS: u64 = 20_000;

/// How often a stream that waits for its neighbours is looked at.
const PAUSE_MS: u64 = 5;

/// How often neighbours are told of a backlog, and for how long they believe it.
const ANNOUNCE_EVERY_MS: u64 = 400;
const BELIEVED_MS: u64 = 1_500;

/// A standing stream lasts at least this long before it is replaced for other shards, which sends
/// a window again. While snapshots are copied those change all the time.
const LASTS_MS_MIN: u64 = 1_000;
const SYNCING_LASTS_MS_MIN: u64 = 5_000;

#[derive(Debug, Default)]
pub(crate) struct Incoming {
    streams: BTreeMap<StreamKey, Receiving>,
    /// Whether some stream may have frames that wait.
    has_waiting: bool,
    /// By scope and datacenter, the primary that has last sent an invitation.
    inviters: VecMap<(u16, usize), NodeId>,
    /// By scope, what a neighbour has last said of its backlog, and when this node last did.
    far_backlogs: VecMap<u16, FarBacklog>,
    announced_at: VecMap<u16, Instant>,
    /// By scope, the last backlog of all its shards that has come here or to a neighbour.
    replays: VecMap<u16, Replay>,
    /// No stream has anything due before this.
    due: Option<Instant>,
    review_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct FarBacklog {
    by: NodeId,
    until: Instant,
}

/// For how long a backlog has been arriving in this datacenter.
#[derive(Clone, Copy, Debug)]
struct Replay {
    since: Instant,
    seen_at: Instant,
}

impl Replay {
    /// A busy node or an election interrupts a backlog for seconds. Snapshots would then discard
    /// the work so far, and suspend causal order. So a pause may last as long as that work took,
    /// which at most doubles the time if the backlog really has ended.
    fn may_continue(self, now: Instant) -> bool {
        now.since(self.seen_at) < self.seen_at.since(self.since).clamp(BELIEVED_MS, GIVE_UP_MS)
    }
}

/// Why operations are wanted from a peer.
#[derive(Debug)]
pub(crate) enum Want {
    /// The exchange has found them missing, and nobody waits.
    Exchange,
    Read,
    Causes,
    /// A proposal or an election waits for these shards. They are fetched even if they await a
    /// snapshot: that may be minutes away.
    Needed(ShardSet),
}

/// Whether a repair stream brings what is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repairing {
    Yes,
    /// Another stream is probably bringing it.
    NotYet,
    /// The peer is out of reach, or this node takes nothing from a log.
    Impossible,
}

impl Incoming {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due.into_iter().chain(self.review_at).min()
    }

    pub(crate) const fn has_waiting(&self) -> bool {
        self.has_waiting
    }

    /// Has the subscriptions looked at: a link, a role or the owners have changed.
    pub(crate) const fn review_soon(&mut self, now: Instant) {
        self.review_at = Some(now);
    }

    /// Forgets a peer whose link is gone: its next process may have another log.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.streams.retain(|key, _| key.peer != peer);
    }

    /// Ends the streams of a replica that has lost data: their sources take too much for granted.
    pub(crate) fn on_forgot(&mut self, cx: &mut Context, shard: u16) {
        let has_it = |(_, stream): &(&StreamKey, &Receiving)| stream.terms.shards.contains(&shard);
        for key in Vec::from_iter(self.streams.iter().filter(has_it).map(|(key, _)| *key)) {
            self.close(cx, key);
        }
        self.review_soon(cx.now);
    }

    /// Counts a neighbour that has applied what a stream has passed on.
    #[inline]
    pub(crate) fn on_acknowledged(&mut self, cx: &Context, Batch { shard, request }: Batch) {
        if !self.streams.is_empty() {
            let streams = self.streams.range_mut(StreamKey::all_in(cx.scope(shard.0).start));
            streams.for_each(|(_, stream)| stream.on_acknowledged(request));
        }
    }

    pub(crate) fn on_invitation(&mut self, cx: &Context, from: NodeId, shards: &[ShardId]) {
        for ShardId(shard) in shards.iter().filter(|it| it.0 < cx.topology.shard_count()) {
            let mut owners = cx.topology.all_owners(*shard).iter();
            if let Some(owner) = owners.find(|it| it.node == from && !it.is_local) {
                self.inviters.insert((*shard, owner.datacenter), from);
            }
        }
        self.review_soon(cx.now);
    }

    /// Notes that a neighbour receives a backlog. Of two that repair from afar, one must go on.
    pub(crate) fn on_far_backlog(
        &mut self,
        cx: &mut Context,
        by: NodeId,
        stream: StreamId,
        has_all: bool,
    ) {
        let scope = stream.shard.0;
        let goes_first = stream.kind == StreamKind::Standing || by < cx.config.me;
        if goes_first {
            self.close_far_repairs(cx, scope);
        }
        if cx.replicas.contains(scope) {
            self.far_backlogs.insert(scope, FarBacklog { by, until: cx.now.plus(BELIEVED_MS) });
            self.note_replay(cx.now, scope, has_all);
        }
    }

    /// Notes that a backlog is arriving. If it leaves shards out, snapshots have begun.
    fn note_replay(&mut self, now: Instant, scope: u16, has_all: bool) {
        let earlier = self.replays.remove(&scope).filter(|replay| replay.may_continue(now));
        if has_all {
            let since = earlier.map_or(now, |replay| replay.since);
            self.replays.insert(scope, Replay { since, seen_at: now });
        }
    }

    fn close_far_repairs(&mut self, cx: &mut Context, scope: u16) {
        let keys = self.streams.range(StreamKey::all_in(scope)).map(|(key, _)| *key);
        let far = keys.filter(|key| !key.is_standing() && !cx.topology.is_near(key.peer));
        for key in Vec::from_iter(far) {
            marks::hit!(repair_gave_way_to_backlog);
            self.close(cx, key);
        }
    }

    /// Has what a peer has of a shard's scope brought here.
    pub(crate) fn repair(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        shard: u16,
        want: Want,
    ) -> Repairing {
        let key = StreamKey { scope: cx.scope(shard).start, peer, kind: StreamKind::Repair };
        let mut wanted = Wanted::default();
        let path = match want {
            Want::Exchange => Path::Exchange,
            Want::Read => Path::ReadRepair,
            Want::Causes | Want::Needed(_) => Path::Backlog,
        };
        match want {
            Want::Exchange | Want::Read if !cx.takes_log(shard) => return Repairing::Impossible,
            Want::Exchange | Want::Read => wanted.named.insert(shard),
            Want::Causes => {}
            Want::Needed(shards) => wanted.needed = shards,
        }
        if let Some(Receiving { terms, .. }) = self.streams.get_mut(&key) {
            terms.wanted.needed.insert_all(&wanted.needed);
            terms.wanted.named.insert_all(&wanted.named);
            let is_left_out =
                |shard| cx.only_awaits_snapshot(shard) && !terms.shards.contains(&shard);
            if !wanted.needed.iter().any(is_left_out) {
                return Repairing::Yes;
            }
            wanted = terms.wanted.clone();
        } else if self.is_coming(cx, key, path) {
            marks::hit!(repair_awaits_stream);
            return Repairing::NotYet;
        }
        if !cx.topology.is_near(peer) {
            self.poll_silent(cx, key.scope);
        }
        let terms = terms_for(cx, key.scope, path, wanted);
        if self.open(cx, key, terms) { Repairing::Yes } else { Repairing::Impossible }
    }

    /// Whether what a repair stream would bring is probably on its way.
    fn is_coming(&self, cx: &Context, key: StreamKey, path: Path) -> bool {
        let mut streams = self.streams.range(StreamKey::all_in(key.scope));
        if cx.topology.is_near(key.peer) {
            let is_rival = |(other, stream): (&StreamKey, &Receiving)| {
                cx.topology.is_near(other.peer) && cx.now < stream.heard_at.plus(POLL_MS)
            };
            return path == Path::Exchange && streams.any(is_rival);
        }
        // A repair that has not been answered yet holds up no read: that needs several peers.
        let is_bringing = |(other, stream): (&StreamKey, &Receiving)| {
            let is_expected = other.is_standing() || path != Path::ReadRepair;
            stream.has_backlog(cx.now) || is_expected && stream.is_bringing(cx.now)
        };
        let is_believed = |it: &FarBacklog| cx.now < it.until && cx.is_reachable(it.by);
        streams.any(is_bringing) || self.far_backlogs.get(&key.scope).is_some_and(is_believed)
    }

    /// Whether a shard's backlog is coming from a log afar that is not known to lack any of it.
    /// Just after the link to a peer has come up, a neighbour may not have said so yet.
    pub(crate) fn is_replaying(&self, cx: &Context, peer: NodeId, shard: u16) -> bool {
        let is_new =
            cx.peers.get(&peer).is_some_and(|it| cx.now < it.linked_since.plus(BELIEVED_MS));
        let scope = cx.scope(shard).start;
        let streams = self.streams.range(StreamKey::all_in(scope));
        let mut standing = streams.filter(|(key, _)| key.is_standing()).map(|(_, it)| it);
        if !cx.takes_in_order(shard) || standing.clone().any(|stream| stream.has_hole_in(shard)) {
            return false;
        }
        if is_new || standing.any(|stream| stream.is_bringing(cx.now)) {
            return true;
        }
        let replay = self.replays.get(&scope).filter(|replay| replay.may_continue(cx.now));
        if replay.is_some_and(|replay| replay.seen_at.plus(BELIEVED_MS) <= cx.now) {
            marks::hit!(paused_backlog_outwaited);
        }
        replay.is_some()
    }

    /// Asks after the standing streams that should have brought what is missing.
    fn poll_silent(&mut self, cx: &mut Context, scope: u16) {
        for (key, stream) in self.streams.range_mut(StreamKey::all_in(scope)) {
            if key.is_standing()
                && stream.heard_at.plus(POLL_MS) < cx.now
                && stream.poll_at.is_none()
            {
                stream.poll(cx);
            }
        }
    }

    /// Opens a stream in the place of any other with its key. Returns false if there is none to be
    /// had.
    fn open(&mut self, cx: &mut Context, key: StreamKey, terms: Terms) -> bool {
        // A node that starts compares its history with its peers' first, to notice an old copy.
        if !cx.is_reachable(key.peer)
            || cx.is_starting()
            || terms.shards.is_empty() && !key.is_standing()
        {
            self.close(cx, key);
            return false;
        }
        let id = StreamId { shard: ShardId(key.scope), kind: key.kind, request: cx.new_request() };
        let stream = Receiving::open(cx, id, key.peer, terms);
        stream.poll_at.inspect(|at| wake_at(&mut self.due, *at));
        self.streams.insert(key, stream);
        true
    }

    fn close(&mut self, cx: &mut Context, key: StreamKey) {
        if let Some(mut stream) = self.streams.remove(&key) {
            stream.credit(cx, 0, Demand::End);
        }
    }

    /// Subscribes again from what is applied by now.
    fn restart(&mut self, cx: &mut Context, key: StreamKey) {
        let Some(Receiving { terms, .. }) = self.streams.get(&key) else { return };
        let fresh = terms_for(cx, key.scope, terms.path, terms.wanted.clone());
        let terms = Terms { skip: terms.skip.clone(), sealed: terms.sealed, ..fresh };
        self.open(cx, key, terms);
    }

    #[inline]
    pub(crate) fn on_frame(
        &mut self,
        cx: &mut Context,
        with: &mut Surroundings<'_>,
        from: NodeId,
        StreamFrame { stream: id, number, receipt, payload }: StreamFrame,
    ) {
        let key = StreamKey::of(from, id);
        if let Some(stream) = self.streams.get_mut(&key).filter(|stream| stream.id == id) {
            match stream.receive(cx, number, payload) {
                Course::Open => self.drain_scope(cx, with, key.scope),
                _ => self.restart(cx, key),
            }
        }
        match self.streams.get_mut(&key).filter(|stream| stream.id == id) {
            _ if receipt == 0 => {}
            Some(stream) => stream.credit(cx, receipt, Demand::More),
            None => {
                let demand = Demand::End;
                let credit = Credit {
                    stream: id,
                    arrived_count: 0,
                    taken_count: 0,
                    receipt,
                    arrived_ms: cx.now.0,
                    demand,
                };
                cx.send(from, Message::Credit(credit));
            }
        }
    }

    /// Applies the frames of a shard's scope whose causes have arrived.
    pub(crate) fn on_applied(&mut self, cx: &mut Context, with: &mut Surroundings<'_>, shard: u16) {
        let scope = cx.scope(shard).start;
        self.drain_scope(cx, with, scope);
    }

    /// What one stream applies may be the causes for which another waits. The effects of applying
    /// bring that stream here again.
    #[inline]
    fn drain_scope(&mut self, cx: &mut Context, with: &mut Surroundings<'_>, scope: u16) {
        let mut ended = Vec::new();
        for (key, stream) in self.streams.range_mut(StreamKey::all_in(scope)) {
            if stream.is_waiting() {
                match stream.drain(cx, with) {
                    Course::Open if stream.owes_credit() => stream.credit(cx, 0, Demand::More),
                    Course::Open => {}
                    course => ended.push((*key, course)),
                }
                self.has_waiting |= stream.is_waiting();
                due_of(cx, stream).inspect(|due| wake_at(&mut self.due, *due));
            }
        }
        for (key, course) in ended {
            if course == Course::Complete {
                self.complete(cx, with, key);
            } else {
                self.restart(cx, key);
            }
        }
        self.announce(cx, scope);
    }

    fn complete(&mut self, cx: &mut Context, with: &mut Surroundings<'_>, key: StreamKey) {
        let Some(repair) = self.streams.remove(&key) else { return };
        let Terms { shards, path, wanted: Wanted { mut named, .. }, .. } = repair.terms;
        shards.iter().for_each(|shard| named.remove(*shard));
        cx.emit(Effect::Repaired { peer: key.peer, stream: repair.id, shards });
        if named.iter().any(|shard| cx.takes_log(shard)) {
            marks::hit!(repair_followed_by_another);
            let terms = terms_for(cx, key.scope, path, Wanted { named, ..Wanted::default() });
            self.open(cx, key, terms);
        }
        // The source lacks the causes too, or its standing stream would have been let go on.
        let standing = StreamKey { kind: StreamKind::Standing, ..key };
        let is_older =
            |wait| matches!(wait, Wait::Causes { since, .. } if since < repair.opened_at);
        if let Some(stream) = self.streams.get_mut(&standing).filter(|it| it.is_waiting())
            && (stream.drain(cx, with) != Course::Open || stream.wait.is_some_and(is_older))
        {
            marks::hit!(blocked_stream_restarted);
            self.restart(cx, standing);
        }
    }

    /// Tells the neighbours that they need not repair from afar, if a backlog is arriving.
    #[inline]
    fn announce(&mut self, cx: &mut Context, scope: u16) {
        let has_all = |stream: &Receiving| stream.terms.shards.len() == stream.terms.scope.len();
        let is_announced = |(key, stream): &(&StreamKey, &Receiving)| {
            stream.has_backlog(cx.now)
                && (key.is_standing() || has_all(stream) && !cx.topology.is_near(key.peer))
        };
        let announced = self.streams.range(StreamKey::all_in(scope)).filter(is_announced);
        let Some((_, first)) = announced.min_by_key(|(key, _)| !key.is_standing()) else {
            return;
        };
        let last = self.announced_at.entry(scope).or_default();
        if cx.now < last.plus(ANNOUNCE_EVERY_MS) {
            return;
        }
        *last = cx.now;
        let stream = first.id;
        let has_all = has_all(first);
        for node in neighbours(cx, scope) {
            marks::hit!(backlog_announced);
            cx.send(node, Message::FarBacklog { stream, has_all });
        }
        self.note_replay(cx.now, scope, has_all);
        if stream.kind == StreamKind::Standing {
            self.close_far_repairs(cx, scope);
        }
    }

    pub(crate) fn tick(&mut self, cx: &mut Context, with: &mut Surroundings<'_>) {
        if self.review_at.take_if(|at| *at <= cx.now).is_some() {
            self.review(cx, with.primaries);
        }
        if self.due.take_if(|due| *due <= cx.now).is_none() {
            return;
        }
        for key in Vec::from_iter(self.streams.keys().copied()) {
            if self.streams.get(&key).is_some_and(Receiving::is_waiting) {
                self.drain_scope(cx, with, key.scope);
            }
            self.time_out(cx, key);
        }
        self.has_waiting = self.streams.values().any(Receiving::is_waiting);
        self.due = self.streams.values().filter_map(|stream| due_of(cx, stream)).min();
    }

    /// Polls a silent source, and repairs overdue causes.
    fn time_out(&mut self, cx: &mut Context, key: StreamKey) {
        let Some(stream) = self.streams.get_mut(&key) else { return };
        if stream.poll_at.is_some_and(|at| at <= cx.now) {
            if cx.due(stream.heard_at.plus(GIVE_UP_MS)) <= cx.now {
                return self.close(cx, key);
            }
            stream.poll(cx);
        }
        if let Some(Wait::Causes { repair_at, .. }) = &mut stream.wait
            && *repair_at <= cx.now
        {
            *repair_at = cx.now.plus(AGAIN_MS);
            stream.bringing_until = Instant(0);
            self.repair(cx, key.peer, key.scope, Want::Causes);
        }
    }

    /// Opens the standing streams that this node should have, and closes the others.
    fn review(&mut self, cx: &mut Context, primaries: &Primaries) {
        let mut wanted = BTreeMap::new();
        for scope in Vec::from_iter(scopes(cx)) {
            wanted.extend(self.wanted_in(cx, primaries, scope));
            // On a slow link, a frame takes longer than an announcement is believed.
            self.announce(cx, scope);
        }
        let standing = self.streams.keys().copied().filter(|key| key.is_standing());
        for key in Vec::from_iter(standing.filter(|key| !wanted.contains_key(key))) {
            self.close(cx, key);
        }
        let is_syncing = cx.topology.is_one_scope() && cx.transfers.is_any_syncing();
        let lasts_ms = if is_syncing { SYNCING_LASTS_MS_MIN } else { LASTS_MS_MIN };
        for (key, skip) in wanted {
            let terms = Terms {
                skip,
                ..terms_for(cx, key.scope, Path::Backlog, wanted_by_bootstraps(cx, key.scope))
            };
            let is_kept = |stream: &Receiving| {
                let is_young = cx.now < stream.opened_at.plus(lasts_ms);
                stream.terms.skip == terms.skip
                    && stream.terms.scope == terms.scope
                    && (is_young
                        || stream.terms.shards == terms.shards
                            && stream.terms.is_partial == terms.is_partial)
            };
            if !self.streams.get(&key).is_some_and(is_kept) {
                self.open(cx, key, terms);
            }
        }
        if cx.other_members().any(|node| !cx.topology.is_near(node)) {
            self.review_at = Some(cx.now.plus(REVIEW_MS));
        }
    }

    /// The standing streams that this node should have in a scope, each with what it skips. The
    /// first also brings the writes of the datacenters that are out of reach.
    fn wanted_in(
        &self,
        cx: &Context,
        primaries: &Primaries,
        scope: u16,
    ) -> Vec<(StreamKey, Vec<NodeId>)> {
        let datacenters = far_datacenters(cx, scope);
        let is_heard = |nodes: &[NodeId]| nodes.iter().any(|node| is_heard(cx, *node));
        let near = neighbours(cx, scope);
        let is_isolated = !near.is_empty() && !is_heard(&near);
        let mut has_forwarder = false;
        let mut wanted = Vec::new();
        for (datacenter, owners) in &datacenters {
            let mut keys = self.streams.range(StreamKey::all_in(scope)).map(|(key, _)| key);
            let current = keys.find(|key| key.is_standing() && owners.contains(&key.peer));
            let inviter = self.inviters.get(&(scope, *datacenter)).copied();
            let source = choose_source(cx, owners, inviter, current.map(|key| key.peer));
            let Some(peer) = source.filter(|_| is_subscriber(cx, primaries, scope, owners)) else {
                continue;
            };
            let forwards = is_heard(owners) && !std::mem::replace(&mut has_forwarder, true);
            let others = datacenters.iter().filter(|(other, _)| *other != datacenter);
            let skipped = others.filter(|(_, owners)| !forwards || is_heard(owners));
            let own = (!forwards || !is_isolated).then_some(cx.config.me);
            let skip = skipped.map(|(_, owners)| owners[0]).chain(own).collect();
            wanted.push((StreamKey { scope, peer, kind: StreamKind::Standing }, skip));
        }
        wanted
    }
}

/// A standing stream also brings the shards that are bootstrapped without a snapshot. In a new
/// datacenter each node would otherwise fetch their writes from afar by itself.
fn wanted_by_bootstraps(cx: &Context, scope: u16) -> Wanted {
    let is_wanted = |shard: &u16| cx.transfers.lacks(*shard) && !cx.transfers.is_syncing(*shard);
    Wanted { named: cx.scope(scope).filter(is_wanted).collect(), ..Wanted::default() }
}

fn terms_for(cx: &Context, first: u16, path: Path, wanted: Wanted) -> Terms {
    let scope = cx.scope(first);
    let is_asked = |shard: &u16| {
        cx.takes_in_order(*shard)
            || wanted.needed.contains(*shard) && cx.only_awaits_snapshot(*shard)
            || wanted.named.contains(*shard) && cx.takes_log(*shard)
    };
    let shards = scope.clone().filter(is_asked).collect();
    let is_partial = !scope.clone().all(|shard| cx.takes_in_order(shard));
    Terms { scope, shards, is_partial, skip: Vec::new(), path, wanted, sealed: SealedDetail::Hash }
}

fn due_of(cx: &Context, stream: &Receiving) -> Option<Instant> {
    let waits_until = stream.wait.map(|wait| match wait {
        Wait::Causes { repair_at, .. } => repair_at,
        Wait::Neighbours => cx.now.plus(PAUSE_MS),
    });
    waits_until.into_iter().chain(stream.poll_at).min()
}
