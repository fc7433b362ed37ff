//! The losses that the rules of merging accept. Each is counted where a node can first know of it,
//! and the host lists it as a problem. `docs/limits.md` has them all.

pub(crate) mod unconfirmed;

use std::collections::BTreeSet;

use api::{ChangeKind, Keyspaces};
use causality::Instant;
use cells::types::birth::Replaced;
use cells::{KeyAddress, Keyspace};
use replica::{Suspected, Suspicion};
use sorted::VecMap;

use crate::context::Context;
use crate::event::KeyOf;
use crate::notice::Notice;
use crate::observations::Observation;
use unconfirmed::UnconfirmedRemovals;

/// So many keys with superseded writes are logged, and the first few are in the problem.
const LOGGED_KEYS_MAX: usize = 10_000;
const LISTED_KEYS_MAX: usize = 10;

/// The most replacements whose age is kept while the date is in doubt.
const DOUBTED_COUNT_MAX: usize = 16_384;

/// One way in which an acknowledged write can be lost or undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossKind {
    /// A renewal has arrived after this node removed its key for the old TTL: as expired, by a
    /// write to the expired key, or under a `volatile` policy.
    LateRenewal,
    /// A node that is low on disk has evicted an expired key, which may be renewed elsewhere.
    UnconfirmedExpiry,
    /// A write has replaced a key that only seemed expired, because the date was ahead.
    DoubtedExpiry,
    /// A TTL ends early, because it was set while the date was behind.
    ShortenedTtl,
    /// The reset of a counter, or a logout, is undone because the logs no longer showed its race.
    UncheckedDelete,
    /// A session was ended because its value was gone, and the log no longer showed why.
    PresumedLogout,
    /// A write of a former home has arrived after a forced move, and so is outside the new order.
    SupersededWrite,
}

/// The losses of one kind since the node started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LossRecord {
    /// How many there were.
    pub count: u64,
    /// When the last was found.
    pub last_at: Instant,
    /// Where they were.
    pub keyspaces: Keyspaces,
    /// The first keys with superseded writes. Other keys are not named: they are often session ids.
    pub keys: Vec<KeyOf>,
}

#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) records: VecMap<LossKind, LossRecord>,
    /// The hashes of the keys that were logged.
    logged: BTreeSet<u64>,
    pub(crate) unconfirmed: UnconfirmedRemovals,
    doubted: Doubted,
}

/// What writes have done while the date was in doubt.
#[derive(Debug, Default)]
struct Doubted {
    /// For how long each key that they have replaced seemed to have been expired.
    ages_ms: Vec<u64>,
    /// The further ones, which all count if the date turns out ahead.
    unlisted_count: u64,
    keyspaces: Keyspaces,
    /// How many TTLs they have set.
    ttl_counts: VecMap<Keyspace, u64>,
}

impl Losses {
    pub(crate) fn resumed(unconfirmed: UnconfirmedRemovals) -> Self {
        Self { unconfirmed, ..Self::default() }
    }
}

impl Context {
    /// Counts losses of one key. The empty key stands for keys that cannot be named.
    #[cold]
    pub(crate) fn note_loss(&mut self, kind: LossKind, key: KeyAddress<'_>, count: u64) {
        let owned = || (key.keyspace, key.key.to_vec());
        self.observe(|_| Observation::Lost { kind, key: owned() });
        let record = self.losses.records.entry(kind).or_default();
        record.count += count;
        record.last_at = self.now;
        record.keyspaces.insert(key.keyspace);
        if kind == LossKind::SupersededWrite
            && self.losses.logged.len() < LOGGED_KEYS_MAX
            && self.losses.logged.insert(key.hash())
        {
            if record.keys.len() < LISTED_KEYS_MAX && !key.key.is_empty() {
                record.keys.push(owned());
            }
            self.out.notices.push(Notice::Superseded { key: owned() });
        }
    }

    /// Counts what a replica has found in a race, if that is a loss.
    pub(crate) fn judge_suspicion(&mut self, suspicion: &Suspicion) {
        let key = KeyAddress { keyspace: suspicion.keyspace, key: &suspicion.key };
        let kind = match &suspicion.kind {
            Suspected::UncheckedDelete => LossKind::UncheckedDelete,
            Suspected::PresumedLogout => LossKind::PresumedLogout,
            Suspected::LateSetting(ties) if self.losses.unconfirmed.may_have(key, ties) => {
                marks::hit!(renewal_arrived_late);
                LossKind::LateRenewal
            }
            // It has raced a client's delete or overwrite, which wins.
            Suspected::LateSetting(_) => return,
        };
        self.note_loss(kind, key, suspicion.count);
    }

    /// Notes that a client's write has replaced an expired key or field.
    pub(crate) fn note_replaced(&mut self, key: KeyAddress<'_>, replaced: &Replaced) {
        self.losses.unconfirmed.insert_ties(key, &replaced.ties);
        if !self.clock.is_certain() {
            let age_ms = self.time().minus(replaced.deadline.0).0;
            let doubted = &mut self.losses.doubted;
            doubted.keyspaces.insert(key.keyspace);
            if doubted.ages_ms.len() < DOUBTED_COUNT_MAX {
                doubted.ages_ms.push(age_ms);
            } else {
                doubted.unlisted_count += 1;
            }
        }
    }

    /// Notes what a write has changed, in case the date turns out behind.
    #[inline]
    pub(crate) fn note_doubted_ttl(&mut self, keyspace: Keyspace, changes: &[ChangeKind]) {
        let sets_ttl = |kind: &_| matches!(kind, ChangeKind::Expire | ChangeKind::FieldsExpire);
        if !self.clock.is_certain() && changes.iter().any(sets_ttl) {
            *self.losses.doubted.ttl_counts.entry(keyspace).or_default() += 1;
        }
    }

    /// Counts what the wrong date has cost, now that cluster time has stepped.
    pub(crate) fn count_doubted_writes(&mut self, by_ms: i64) {
        let doubted = std::mem::take(&mut self.losses.doubted);
        if by_ms < 0 {
            return self.count_replaced(doubted, by_ms.unsigned_abs());
        }
        for (keyspace, count) in doubted.ttl_counts {
            marks::hit!(ttl_shortened_by_wrong_date);
            self.note_loss(LossKind::ShortenedTtl, KeyAddress { keyspace, key: &[] }, count);
        }
    }

    /// Counts the replaced keys that were live.
    fn count_replaced(&mut self, doubted: Doubted, back_ms: u64) {
        let Doubted { ages_ms, unlisted_count, keyspaces, .. } = doubted;
        let live_count = ages_ms.iter().filter(|age_ms| **age_ms < back_ms).count();
        let mut count = live_count as u64 + unlisted_count;
        if count == 0 {
            return;
        }
        marks::hit!(live_key_replaced_by_wrong_date);
        for keyspace in keyspaces.iter() {
            let key = KeyAddress { keyspace, key: &[] };
            self.note_loss(LossKind::DoubtedExpiry, key, std::mem::take(&mut count));
        }
    }

    /// Forgets, once a round, the removals that can no longer turn out to be losses.
    pub(crate) fn review_losses(&mut self) {
        if self.clock.is_certain() {
            self.losses.doubted = Doubted::default();
        }
        if !self.losses.unconfirmed.is_empty() {
            let compared = self.replicas.shards().map(|shard| self.complete_until(self.now, shard));
            let time = self.time();
            self.losses.unconfirmed.age(compared.min().unwrap_or(time), time);
        }
    }
}
