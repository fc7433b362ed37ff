//! The driver's end of the stream of changes, and the changes that no call at this node makes:
//! operations from elsewhere, and expiries.
//!
//! Both are said by the shard's primary. If another owner did, a client might read again before
//! the primary has the write, and cache the old value or go back to sleep.

use api::{ChangeKind, Listeners};
use causality::{Instant, NodeId};
use cells::{Family, Keyspace};
use replica::Ending;
use storage::Store;

use super::Node;

/// How often expiries are looked for, and so how late one may be said.
const EXPIRY_INTERVAL_MS: u64 = 100;
/// The most expiries that are named per shard at once.
const EXPIRIES_COUNT_MAX: usize = 16_384;

impl Node<dyn Store> {
    /// Sets who listens to [`crate::Outbox::changes`] from now on.
    pub fn listen(&mut self, now: Instant, listeners: Listeners) {
        let before = std::mem::replace(&mut self.cx.changes.listeners, listeners);
        if listeners.is_any() && !before.is_any() {
            self.cx.changes.expired_until = self.cx.time_at(now);
            self.expiries_due = now.plus(EXPIRY_INTERVAL_MS);
        }
        if listeners.has_readers != before.has_readers {
            for (_, replica) in self.cx.replicas.iter_mut() {
                match listeners.has_readers {
                    true => _ = replica.take_changes(),
                    false => replica.ignore_changes(),
                }
            }
        }
    }

    /// Names the client whose calls run from now on, if it caches keys.
    pub const fn set_origin(&mut self, origin: Option<(NodeId, u64)>) {
        self.cx.changes.origin = origin;
    }

    /// Says what operations from elsewhere have changed in a shard. These changes have no events:
    /// the node that ran the call has said them.
    #[inline]
    pub(super) fn say_applied(&mut self, shard: u16) {
        if !self.cx.changes.listeners.has_readers {
            return;
        }
        let Some(replica) = self.cx.replicas.get_mut(shard) else { return };
        // A replica that is younger than the listeners has not recorded anything.
        let changed = replica.take_changes().unwrap_or(vec![(Keyspace::OWN, Vec::new(), None)]);
        if self.has_other_primary(shard) {
            return;
        }
        for (keyspace, key, family) in changed {
            let kind = match family {
                Some(Family::ListItem | Family::ZsetMember) => ChangeKind::Elements,
                Some(Family::StreamEntry | Family::Clear) => ChangeKind::Entries,
                _ => ChangeKind::Other,
            };
            self.cx.changes.add(keyspace, key, kind);
        }
    }

    /// When expiries are looked for next; `None` without listeners.
    pub(super) fn expiries_deadline(&self) -> Option<Instant> {
        self.cx.changes.listeners.is_any().then_some(self.expiries_due)
    }

    /// Says which keys have expired, if that is due.
    pub(super) fn say_expired(&mut self) {
        if self.expiries_deadline().is_none_or(|due| self.cx.now < due) {
            return;
        }
        self.expiries_due = self.cx.now.plus(EXPIRY_INTERVAL_MS);
        // An expiry must not overtake the write of a running transaction that has set it.
        if self.cx.changes.said_count() > 0 {
            return;
        }
        for shard in self.cx.replicas.shards().collect::<Vec<_>>() {
            // A retired actor's operations get new dots without being announced as applied.
            self.say_applied(shard);
            if self.cx.serves(shard) && !self.has_other_primary(shard) {
                self.say_expired_in(shard);
            }
        }
        self.cx.changes.expired_until = self.cx.time();
    }

    fn say_expired_in(&mut self, shard: u16) {
        let Self { coordinator, cx, .. } = self;
        let is_named = coordinator.primaries.announces_expiries(cx, shard);
        let span = (cx.changes.expired_until, cx.time());
        let Some(replica) = cx.replicas.get(shard) else { return };
        // Unreadable rows are left to verification.
        let (ended, has_more) =
            replica.ended(&mut cx.store, span, EXPIRIES_COUNT_MAX).unwrap_or((Vec::new(), true));
        for (keyspace, key, ending) in ended.into_iter().filter(|one| one.0 != Keyspace::OWN) {
            let kinds: &[ChangeKind] = match ending {
                Ending::Key => &[ChangeKind::Expired],
                Ending::Fields => &[ChangeKind::FieldsExpired],
                Ending::LastFields => &[ChangeKind::FieldsExpired, ChangeKind::EmptiedByExpiry],
                Ending::Part => &[ChangeKind::Other],
            };
            for kind in kinds {
                let kind = if is_named { *kind } else { kind.unnamed() };
                cx.changes.add(keyspace, key.clone(), kind);
            }
        }
        if has_more {
            cx.changes.add(Keyspace::OWN, Vec::new(), ChangeKind::Other);
        }
    }

    fn has_other_primary(&self, shard: u16) -> bool {
        let primary = self.coordinator.primaries.primary_of(self.cx.now, shard);
        primary.is_some_and(|one| one != self.cx.config.me)
    }
}
