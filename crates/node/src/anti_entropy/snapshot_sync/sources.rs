//! The snapshots that this node keeps for its peers: each is a pinned checkpoint.

use causality::{Instant, NodeId};
use replica::{Page, Snapshot};
use sorted::VecMap;
use storage::Pin;
use wire::shard::SnapshotId;
use wire::{Message, RequestId, ShardId};

use crate::context::Context;
use crate::effect::Effect;

/// A snapshot that is not asked for in this time is released.
const IDLE_MS_MAX: u64 = 60_000;
/// The most snapshots for one peer; its oldest makes room.
const SESSIONS_MAX: usize = 32;

/// The snapshots, by an id that no other process of this node has used.
#[derive(Debug, Default)]
pub(super) struct Sources(VecMap<SnapshotId, Session>);

#[derive(Debug)]
struct Session {
    peer: NodeId,
    shard: ShardId,
    request: RequestId,
    pin: Pin,
    /// `None` until the checkpoint is written.
    snapshot: Option<Snapshot>,
    used_at: Instant,
}

impl Session {
    fn announce(&self, cx: &mut Context, session: SnapshotId) {
        let Self { peer, shard, request, .. } = *self;
        if let Some(snapshot) = &self.snapshot {
            let state = Box::from(snapshot.state());
            cx.send(peer, Message::SnapshotOpened { shard, request, session, state });
        }
    }
}

impl Sources {
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        shard: ShardId,
        request: RequestId,
    ) {
        let mut of_peer = self.0.iter().filter(|(_, session)| session.peer == peer);
        if let Some((id, session)) = of_peer.clone().find(|(_, it)| it.request == request) {
            return session.announce(cx, *id);
        }
        if of_peer.clone().count() >= SESSIONS_MAX
            && let Some((&oldest, _)) = of_peer.next()
        {
            self.release(cx, oldest);
        }
        match cx.replicas.get_mut(shard.0).map(|replica| replica.pin_snapshot(&mut cx.store)) {
            Some(Ok(pin)) => {
                let session =
                    Session { peer, shard, request, pin, snapshot: None, used_at: cx.now };
                self.0.insert(SnapshotId(cx.new_request().0), session);
            }
            _ => cx.send(peer, Message::SnapshotRefused { shard, session: None }),
        }
    }

    /// Announces the snapshots whose checkpoint is written. Returns whether any still waits.
    pub(super) fn open_pinned(&mut self, cx: &mut Context) -> bool {
        let (mut useless, size) = (Vec::new(), cx.config.coordination.page_size);
        for (id, session) in self.0.iter_mut().filter(|(_, session)| session.snapshot.is_none()) {
            let Session { peer, shard, pin, .. } = *session;
            match cx.replicas.get_mut(shard.0).map(|it| it.open_snapshot(&cx.store, pin, size)) {
                Some(Ok(snapshot)) => {
                    session.snapshot = snapshot;
                    session.announce(cx, *id);
                }
                _ => {
                    cx.send(peer, Message::SnapshotRefused { shard, session: None });
                    useless.push(*id);
                }
            }
        }
        useless.into_iter().for_each(|id| self.release(cx, id));
        self.0.values().any(|session| session.snapshot.is_none())
    }

    /// Reads a page for a peer, or tells it that there will be none.
    pub(super) fn page(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        (shard, session): (ShardId, SnapshotId),
        number: u64,
    ) -> Option<Page> {
        let held = self.0.get_mut(&session).filter(|it| (it.peer, it.shard) == (peer, shard));
        let read = held.and_then(|held| {
            held.used_at = cx.now;
            Some(held.snapshot.as_mut()?.page(&mut cx.store, number))
        });
        match read {
            // None is beyond the last, or if the request before was lost and will be repeated.
            Some(Ok(page)) => return page,
            Some(Err(error)) => self.on_closed(cx, peer, session, error.is_damage()),
            None => {}
        }
        cx.send(peer, Message::SnapshotRefused { shard, session: Some(session) });
        None
    }

    pub(super) fn on_closed(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        session: SnapshotId,
        is_damaged: bool,
    ) {
        let Some(held) = self.0.get(&session).filter(|held| held.peer == peer) else { return };
        if is_damaged {
            cx.emit(Effect::DamageSuspected { shard: held.shard.0 });
        }
        self.release(cx, session);
    }

    pub(super) fn time_out(&mut self, cx: &mut Context) {
        let is_idle = |session: &Session| cx.now.since(session.used_at) >= IDLE_MS_MAX;
        let idle = self.0.take_if(|_, session| is_idle(session));
        idle.into_iter().for_each(|(_, session)| cx.store.unpin(session.pin));
    }

    fn release(&mut self, cx: &mut Context, session: SnapshotId) {
        self.0.remove(&session).into_iter().for_each(|session| cx.store.unpin(session.pin));
    }
}
