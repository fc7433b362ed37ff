//! Puts what an operation says it has changed into the node's stream of changes, and adds what
//! holds for every type: that the key had expired, is new, or has lost its last element.

use api::ChangeKind;
use causality::Millis;
use cells::{Draft, Family, KeyAddress};
use smallvec::SmallVec;

use crate::context::Context;
use crate::primaries::Primaries;
use crate::trial::Rows;

/// What an operation says it has changed, in order. It counts only if the operation succeeds.
pub(crate) type ChangeKinds = SmallVec<ChangeKind, 8>;

/// The state of a key before a write, as far as events depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Before {
    /// No events are published, so the key was not read.
    Unknown,
    Present,
    Absent,
    /// Absent, by an expiry that has not been said yet, and that the write would hide.
    Expired,
}

impl Before {
    /// Looks at a key that is about to be written.
    #[inline]
    pub(crate) fn of(
        cx: &mut Context,
        primaries: &Primaries,
        shard: u16,
        key: KeyAddress<'_>,
    ) -> Self {
        if !cx.changes.listeners.has_subscribers {
            return Self::Unknown;
        }
        if exists(cx, shard, key, Context::time) {
            Self::Present
        } else if exists(cx, shard, key, |cx| cx.changes.expired_until)
            && primaries.announces_expiries(cx, shard)
        {
            Self::Expired
        } else {
            Self::Absent
        }
    }
}

/// Says the changes of a write that has been minted.
#[inline]
pub(crate) fn say(
    cx: &mut Context,
    (shard, key): (u16, KeyAddress<'_>),
    before: Before,
    said: &[ChangeKind],
) {
    if !cx.changes.listeners.is_any() || said.is_empty() {
        return;
    }
    let is_there = before != Before::Unknown && exists(cx, shard, key, Context::time);
    // Only leftovers were removed, such as the expiry of a set that had lost its last member.
    if before == Before::Absent && !is_there && said == [ChangeKind::Other] {
        return;
    }
    let is_new = is_there && before != Before::Present;
    let is_end = |kind: &ChangeKind| {
        matches!(kind, ChangeKind::Deleted | ChangeKind::Expired | ChangeKind::JsonDelete)
    };
    let is_emptied = !is_there && before == Before::Present && !said.iter().any(is_end);
    let first = [(before == Before::Expired, ChangeKind::Expired), (is_new, ChangeKind::Created)];
    let first = first.into_iter().filter_map(|(is_so, kind)| is_so.then_some(kind));
    let last = is_emptied.then_some(ChangeKind::Emptied);
    first.chain(said.iter().copied()).chain(last).for_each(|kind| cx.changes.say(key, kind));
}

/// Whether a draft writes more than the marks that readers of a stream leave.
pub(super) fn is_visible(draft: &Draft) -> bool {
    let mut families = draft.changes().iter().map(|change| change.column.first());
    draft.clears_key() || families.any(|family| family != Some(&(Family::StreamMark as u8)))
}

fn exists(cx: &mut Context, shard: u16, key: KeyAddress<'_>, at: fn(&Context) -> Millis) -> bool {
    let at = at(cx);
    let mut rows = Rows::of(&mut cx.store, &mut cx.overlay);
    cx.replicas.get(shard).is_some_and(|replica| replica.exists(&mut *rows, key, at) == Ok(true))
}
