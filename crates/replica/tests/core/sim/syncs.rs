//! Snapshot syncs, step by step, while everything else goes on at both ends.

use replica::{Page, ReplicaError, Snapshot, SnapshotState, SyncProgress};
use storage::{Pin, Store};

use super::{CheckResult, Sim};

/// A snapshot sync in progress.
pub(super) struct SnapshotSync {
    receiver: usize,
    source: usize,
    /// `None` once the source is no longer needed, or is gone.
    pin: Option<Pin>,
    snapshot: Option<Snapshot>,
    next_page: u64,
    /// The source has been a receiver meanwhile. Its checkpoint may be ahead of what it serves.
    is_source_syncing: bool,
}

impl Sim {
    pub(super) fn step_snapshot_sync(&mut self) -> CheckResult {
        if self.syncs.is_empty() || self.rng.u8(0..8) == 0 {
            let Some((receiver, source)) = self.some_pair() else { return Ok(()) };
            self.begin_sync(receiver, source);
        }
        for _ in 0..self.rng.usize(1..12) {
            let Some(at) = self.rng.choice(0..self.syncs.len()) else { break };
            if self.rng.u8(0..60) == 0 {
                self.abort_sync(at);
            }
            self.continue_sync(at)?;
        }
        Ok(())
    }

    /// Runs a sync to its end.
    pub(super) fn sync_whole(&mut self, receiver: usize, source: usize) -> CheckResult {
        self.begin_sync(receiver, source);
        self.finish_syncs()
    }

    pub(super) fn finish_syncs(&mut self) -> CheckResult {
        for _ in 0..100_000 {
            if self.syncs.is_empty() {
                let pinning =
                    self.alive().into_iter().find(|at| self.nodes[*at].store.pin_count() > 0);
                return pinning.map_or(Ok(()), |at| Err(format!("node {at} keeps a pin")));
            }
            self.continue_sync(0)?;
        }
        Err("a snapshot sync does not end".into())
    }

    /// Forgets the syncs of a node whose process ends.
    pub(super) fn end_syncs_of(&mut self, node: usize) {
        for at in (0..self.syncs.len()).rev() {
            if self.syncs[at].receiver == node {
                self.release(at);
                self.syncs.remove(at);
            } else if self.syncs[at].source == node && self.syncs[at].pin.is_some() {
                self.abort_sync(at);
            }
        }
    }

    fn begin_sync(&mut self, receiver: usize, source: usize) {
        if self.nodes[receiver].replica.expect_snapshot().is_err() {
            return;
        }
        let node = &mut self.nodes[source];
        let pin = node.replica.pin_snapshot(&mut node.store).ok();
        self.syncs.iter_mut().for_each(|sync| sync.is_source_syncing |= sync.source == receiver);
        let is_source_syncing = self.syncs.iter().any(|sync| sync.receiver == source);
        let (snapshot, next_page) = (None, 0);
        self.syncs.push(SnapshotSync {
            receiver,
            source,
            pin,
            snapshot,
            next_page,
            is_source_syncing,
        });
        if pin.is_none() {
            self.abort_sync(self.syncs.len() - 1);
        }
    }

    fn continue_sync(&mut self, at: usize) -> CheckResult {
        let SnapshotSync { receiver, source, pin, .. } = self.syncs[at];
        let done = match pin {
            Some(pin) if self.syncs[at].snapshot.is_none() => self.open(at, pin),
            Some(_) => self.copy(at),
            None => self.advance(at),
        };
        self.note(|| format!("node {receiver} syncs from {source}: {done:?}"));
        match done {
            Ok(()) => return Ok(()),
            Err(ReplicaError::HorizonAhead(_)) => {}
            Err(ReplicaError::SnapshotGone)
                if self.syncs[at].is_source_syncing && self.syncs[at].snapshot.is_none() => {}
            Err(_) if self.profile.lossy => {}
            Err(error) => return Err(format!("snapshot sync: {error}")),
        }
        self.abort_sync(at);
        Ok(())
    }

    fn open(&mut self, at: usize, pin: Pin) -> Result<(), ReplicaError> {
        let SnapshotSync { receiver, source, .. } = self.syncs[at];
        let (now, size) = (self.clock_of(receiver), self.rng.usize(1..400));
        let node = &mut self.nodes[source];
        let Some(snapshot) = node.replica.open_snapshot(&node.store, pin, size)? else {
            node.checkpoint();
            return Ok(());
        };
        let state = SnapshotState::decode(snapshot.state()).expect("the source has checked it");
        self.syncs[at].snapshot = Some(snapshot);
        let node = &mut self.nodes[receiver];
        node.replica.begin_copying(&mut node.store, now, state)
    }

    fn copy(&mut self, at: usize) -> Result<(), ReplicaError> {
        let SnapshotSync { receiver, source, snapshot, next_page, .. } = &mut self.syncs[at];
        let snapshot = snapshot.as_mut().expect("it is open");
        let page: Page = snapshot.page(&mut self.nodes[*source].store, *next_page)?.expect("next");
        *next_page += 1;
        let node = &mut self.nodes[*receiver];
        let session = wire::shard::SnapshotId(*next_page);
        let known =
            node.replica.find_known(&mut node.store, session, &page.hashes(session), 2_000)?;
        let mut sent = page.clone();
        sent.omit(session, &known.omitted);
        sent.complete(&known)?;
        assert_eq!(sent, page, "the receiver puts the same page together");
        node.replica.copy_page(&mut node.store, &page)?;
        if page.is_last {
            self.release(at);
        }
        Ok(())
    }

    fn advance(&mut self, at: usize) -> Result<(), ReplicaError> {
        let receiver = self.syncs[at].receiver;
        let (now, node) = (self.clock_of(receiver), &mut self.nodes[receiver]);
        match node.replica.advance_snapshot_sync(&mut node.store, now)? {
            SyncProgress::Waiting => node.checkpoint(),
            SyncProgress::Working => {}
            SyncProgress::Installed | SyncProgress::Abandoned => drop(self.syncs.remove(at)),
        }
        Ok(())
    }

    fn abort_sync(&mut self, at: usize) {
        self.nodes[self.syncs[at].receiver].replica.abort_snapshot_sync();
        self.release(at);
    }

    fn release(&mut self, at: usize) {
        let sync = &mut self.syncs[at];
        sync.pin.take().into_iter().for_each(|pin| self.nodes[sync.source].store.unpin(pin));
    }
}
