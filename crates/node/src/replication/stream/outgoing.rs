//! The streams of which this node is the source.

use std::collections::BTreeMap;

use causality::{Instant, NodeId};
use sorted::VecMap;
use wire::{Credit, Demand, Message, Parts, Payload, ShardId, StreamFrame, StreamId, Subscription};

use super::roles::{far_datacenters, is_heard, scopes};
use super::sending::{Sending, Stage};
use super::window::Window;
use super::{REVIEW_MS, StreamKey, size_on_link, wake_at};
use crate::backlogs::Sample;
use crate::cluster::levels::Nodes;
use crate::context::Context;
use crate::primaries::Primaries;

/// The most frames of backlogs that are read in one event.
const FRAMES_COUNT_MAX: usize = 8;

/// How often a primary repeats an invitation that is not taken up.
const INVITE_EVERY_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    streams: BTreeMap<StreamKey, Sending>,
    standing_count: usize,
    windows: VecMap<NodeId, Window>,
    /// The stream that was served last. Backlogs take turns.
    served: Option<StreamKey>,
    /// No stream has anything due before this.
    due: Option<Instant>,
    review_at: Option<Instant>,
    invite_at: Instant,
}

impl Outgoing {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due.into_iter().chain(self.review_at).min()
    }

    /// Has the subscribers looked at: a link, a role or the owners have changed.
    pub(crate) const fn review_soon(&mut self, now: Instant) {
        self.review_at = Some(now);
        self.invite_at = now;
    }

    /// Forgets a peer whose link is gone. Returns whether it had a standing stream.
    pub(crate) fn forget(&mut self, peer: NodeId) -> bool {
        let standing_count = self.standing_count;
        self.streams.retain(|key, _| key.peer != peer);
        self.windows.remove(&peer);
        self.count_standing();
        self.standing_count < standing_count
    }

    fn count_standing(&mut self) {
        self.standing_count = self.streams.keys().filter(|key| key.is_standing()).count();
    }

    pub(crate) const fn has_subscribers(&self) -> bool {
        self.standing_count > 0
    }

    /// Whether another datacenter has subscribed to this node for a shard.
    pub(crate) fn is_source(&self, cx: &Context, shard: u16) -> bool {
        let mut streams = self.streams.range(StreamKey::all_in(cx.scope(shard).start));
        streams.any(|(key, _)| key.is_standing())
    }

    pub(crate) fn on_subscribe(&mut self, cx: &mut Context, from: NodeId, asked: &Subscription) {
        let key = StreamKey::of(from, asked.stream);
        let known = self.streams.get(&key).map(|stream| stream.id.request);
        if known > Some(asked.stream.request) || asked.last_shard.0 >= cx.topology.shard_count() {
            return;
        }
        let is_near = cx.topology.is_near(from);
        let window = self.windows.entry(from).or_insert_with(|| Window::new(is_near));
        if known == Some(asked.stream.request) {
            let stream = self.streams.get_mut(&key).expect("it was found just now");
            stream.cursor.advance(cx, &asked.shards);
            stream.probe(cx, window);
        } else {
            let mut stream = Sending::new(cx, from, asked);
            if stream.cursor.advance(cx, &asked.shards) {
                self.streams.insert(key, stream);
            } else {
                self.streams.remove(&key);
                refuse(cx, from, asked.stream, Payload::SealedNeeded);
            }
            self.count_standing();
            self.share_rate(cx, from);
        }
        self.send_backlogs(cx);
    }

    pub(crate) fn on_credit(&mut self, cx: &mut Context, from: NodeId, credit: &Credit) {
        let key = StreamKey::of(from, credit.stream);
        let mut window = self.windows.get_mut(&from);
        if let Some(window) = &mut window {
            window.on_receipt(cx.now, credit);
        }
        let stream = self.streams.get_mut(&key).filter(|stream| stream.id == credit.stream);
        match (stream.zip(window), credit.demand) {
            (Some(_), Demand::End) => {
                self.streams.remove(&key);
                self.count_standing();
            }
            (Some((stream, window)), demand) => {
                stream.on_credit(cx.now, credit);
                if demand == Demand::Probe {
                    stream.probe(cx, window);
                }
            }
            (None, Demand::End) => {}
            (None, _) => refuse(cx, from, credit.stream, Payload::Unknown),
        }
        self.send_backlogs(cx);
    }

    /// Offers a write of this node.
    #[inline]
    pub(crate) fn offer_own(&mut self, cx: &mut Context, parts: &Parts) -> Nodes {
        if !cx.backlogs.is_empty() {
            cx.backlogs.note_written(cx.now, size_on_link(parts));
        }
        let me = cx.config.me;
        self.offer(cx, me, parts)
    }

    /// Sends a write that is committed here to the subscribers that are level, unless they skip its
    /// writer. Returns those that were sent it.
    #[inline]
    pub(crate) fn offer(&mut self, cx: &mut Context, origin: NodeId, parts: &Parts) -> Nodes {
        let mut sent = Nodes::new();
        let Some(first) = parts.first().filter(|_| self.standing_count > 0) else { return sent };
        let size = size_on_link(parts);
        for scope in scopes_with(first.shard.0) {
            for (key, stream) in self.streams.range_mut(StreamKey::all_in(scope)) {
                if !key.is_standing()
                    || !stream.scope.contains(&first.shard.0)
                    || stream.cursor.skips(origin)
                {
                    continue;
                }
                let window = self.windows.get_mut(&key.peer).expect("each stream has a window");
                let had_backlog = stream.has_backlog();
                if stream.send_live(cx, window, origin, parts, size) {
                    sent.push(key.peer);
                }
                let begins_backlog = stream.has_backlog() && !had_backlog;
                if let Some(due) = begins_backlog.then_some(cx.now).or(stream.probe_at) {
                    wake_at(&mut self.due, due);
                }
            }
        }
        sent
    }

    /// Notes operations that were applied, and not offered: they came as proposals, or by a repair.
    #[inline]
    pub(crate) fn on_applied(&mut self, cx: &Context, shard: u16) {
        if self.standing_count == 0 {
            return;
        }
        for scope in scopes_with(shard) {
            for (key, stream) in self.streams.range_mut(StreamKey::all_in(scope)) {
                if key.is_standing()
                    && stream.stage == Stage::Level
                    && stream.cursor.lacks_others(cx, shard)
                {
                    stream.stage = Stage::Backlog;
                    wake_at(&mut self.due, cx.now);
                }
            }
        }
    }

    pub(crate) fn tick(&mut self, cx: &mut Context, primaries: &Primaries) {
        if self.review_at.take_if(|at| *at <= cx.now).is_some() {
            self.review(cx, primaries);
        } else if self.due.is_none_or(|due| cx.now < due) {
            return;
        }
        for (key, stream) in &mut self.streams {
            if stream.probe_at.is_some_and(|at| at <= cx.now) {
                stream.probe(cx, self.windows.get_mut(&key.peer).expect("it has a window"));
            }
        }
        self.send_backlogs(cx);
    }

    /// Sends frames of the backlogs in turn, as far as there is room.
    fn send_backlogs(&mut self, cx: &mut Context) {
        let behind = self.streams.iter().filter(|(_, stream)| stream.has_backlog());
        let mut keys = Vec::from_iter(behind.map(|(key, _)| *key));
        let first = keys.partition_point(|key| Some(*key) <= self.served);
        keys.rotate_left(first);
        let mut frames_count = 0;
        while !keys.is_empty() && frames_count < FRAMES_COUNT_MAX {
            keys.retain(|key| {
                if frames_count == FRAMES_COUNT_MAX {
                    return true;
                }
                let stream = self.streams.get_mut(key).expect("none ends meanwhile");
                let window = self.windows.get_mut(&key.peer).expect("it has a window");
                let is_sent = stream.send_next(cx, window);
                if is_sent {
                    self.served = Some(*key);
                    frames_count += 1;
                }
                is_sent && stream.has_backlog()
            });
        }
        let due = |(key, stream): (&StreamKey, &Sending)| {
            let opens_at = self.windows[&key.peer].opens_at(cx.now);
            opens_at.filter(|_| stream.has_backlog()).into_iter().chain(stream.probe_at).min()
        };
        let due = self.streams.iter().filter_map(due).min();
        self.due = if keys.is_empty() { due } else { Some(cx.now) };
    }

    fn review(&mut self, cx: &mut Context, primaries: &Primaries) {
        for stream in self.streams.values_mut().filter(|it| it.is_standing()) {
            if stream.stage == Stage::Level && !stream.cursor.pass_skipped(cx) {
                stream.stage = Stage::Backlog;
            }
        }
        self.measure_backlogs(cx);
        if self.invite_at <= cx.now {
            self.invite(cx, primaries);
        }
        if cx.other_members().any(|node| !cx.topology.is_near(node)) {
            self.review_at = Some(cx.now.plus(REVIEW_MS));
        }
    }

    fn measure_backlogs(&self, cx: &mut Context) {
        let mut samples: VecMap<NodeId, Sample> = VecMap::new();
        let behind = self.streams.iter().filter(|(key, it)| key.is_standing() && it.has_backlog());
        for (key, stream) in behind {
            let (ops_count, size) = stream.backlog(cx);
            let sample = samples.entry(key.peer).or_default();
            sample.at = cx.now;
            sample.ops_count += ops_count;
            sample.size += size;
            sample.arrived_size = self.windows[&key.peer].carried_size();
        }
        cx.backlogs.measure(samples, cx.config.coordination.replication_lag_max_ms);
    }

    /// Tells the datacenters that have not subscribed to this primary where to subscribe.
    fn invite(&mut self, cx: &mut Context, primaries: &Primaries) {
        let mut invited: VecMap<NodeId, Vec<ShardId>> = VecMap::new();
        for scope in scopes(cx).filter(|scope| primaries.leads(cx.now, *scope)) {
            for owners in far_datacenters(cx, scope).values() {
                let has_subscribed =
                    self.streams.range(StreamKey::all_in(scope)).any(|(key, _)| {
                        key.is_standing() && owners.contains(&key.peer) && is_heard(cx, key.peer)
                    });
                for owner in owners.iter().filter(|it| !has_subscribed && cx.is_reachable(**it)) {
                    invited.entry(*owner).or_default().push(ShardId(scope));
                }
            }
        }
        for (owner, shards) in invited {
            cx.send(owner, Message::Invitation(shards));
            self.invite_at = cx.now.plus(INVITE_EVERY_MS);
        }
    }

    /// Gives the link to a peer its part of `wan_bytes_per_second`: that of its streams' shards.
    fn share_rate(&mut self, cx: &Context, peer: NodeId) {
        let rate = cx.config.coordination.wan_bytes_per_second;
        let Some(window) = self.windows.get_mut(&peer) else { return };
        if rate > 0 && !cx.topology.is_near(peer) {
            let standing = self.streams.iter().filter(|(key, _)| key.peer == peer);
            let count: usize = standing.map(|(_, stream)| stream.scope.len()).sum();
            let total = u64::from(cx.topology.shard_count());
            window.pace.bytes_per_second = (rate * (count as u64).clamp(1, total) / total).max(1);
        }
    }
}

/// The first shards of the scopes that may hold a shard. While members change, a subscriber may
/// have other scopes than this node.
fn scopes_with(shard: u16) -> impl Iterator<Item = u16> {
    [0].into_iter().chain((shard > 0).then_some(shard))
}

fn refuse(cx: &mut Context, to: NodeId, stream: StreamId, payload: Payload) {
    cx.send(to, Message::Frame(StreamFrame { stream, number: 0, receipt: 0, payload }.into()));
}
