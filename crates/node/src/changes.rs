//! The stream of changes: what has happened to keys at this node, in the order in which it did.
//!
//! ```text
//! execute, the fast path --say--> said --hold(requester)--> queue --release--> Outbox::changes
//! expiry, operations from elsewhere -----------------------^
//! ```
//!
//! A call's changes leave with its reply, and take the earlier ones of their scope with them, which
//! were committed before. So no event overtakes another of its scope, and none is later than its
//! reply because an earlier write waits for a distant owner. The messages that a transaction
//! publishes wait for its own reply.
//!
//! Invariant: no subscriber hears of a write that never takes effect.
//!
//! Bound: the queue holds the changes of the pending calls. Of one call, changes beyond
//! [`SAID_SIZE_MAX`] become [`KeyChange::ANY`].

use std::collections::{BTreeMap, VecDeque};

use api::{ChangeKind, KeyChange, Listeners, Outcome, Publication};
use causality::{Millis, NodeId};
use cells::{KeyAddress, Keyspace};

use crate::event::{Outbox, Requester};
use crate::shard_set::ShardSet;

const SAID_SIZE_MAX: usize = 64 << 20;

/// The changes that have not left the node yet.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) listeners: Listeners,
    /// The client whose calls run now, if it caches keys.
    pub(crate) origin: Option<(NodeId, u64)>,
    /// Expiries up to this time have been said.
    pub(crate) expired_until: Millis,
    /// The changes of the call or transaction that is running.
    said: Vec<KeyChange>,
    said_size: usize,
    published: Vec<Publication>,
    /// The bytes of the messages in the queue.
    pub(crate) published_size: usize,
    /// The changes in order, each with the call that made it.
    queue: VecDeque<(Option<Requester>, News)>,
    /// The calls whose changes wait for their replies, each with the number of those.
    awaited: BTreeMap<Requester, usize>,
}

/// One item of the stream.
#[derive(Debug)]
pub(crate) enum News {
    Change(KeyChange),
    Message(Publication),
}

impl Changes {
    /// Records the messages that the running transaction has published.
    pub(crate) fn publish(&mut self, publications: Vec<Publication>) {
        self.published.extend(publications);
    }

    /// Records a change that the running call has made.
    pub(crate) fn say(&mut self, KeyAddress { keyspace, key }: KeyAddress<'_>, kind: ChangeKind) {
        if !self.listeners.is_any() || keyspace == Keyspace::OWN || self.said_size > SAID_SIZE_MAX {
            return;
        }
        let change = KeyChange { keyspace, key: key.to_vec(), kind, origin: self.origin };
        self.said_size += change.size();
        self.said.push(if self.said_size > SAID_SIZE_MAX { KeyChange::ANY } else { change });
    }

    /// Gives one name to what has been said of a key from index `first` on, if anything has. A key
    /// that was only deleted keeps that event, unless deleting it is what the name means.
    pub(crate) fn rename(&mut self, first: usize, key: KeyAddress<'_>, name: ChangeKind) {
        use ChangeKind::{
            CopyTo, Created, Deleted, Expired, MoveFrom, MoveTo, RenameFrom, RenameTo, Restore,
        };
        let is_created = |one: &KeyChange| {
            (one.keyspace, &one.key[..], one.kind) == (key.keyspace, key.key, Created)
        };
        // Redis deletes the key that these replace, so it is new even if it was there.
        let is_renewed = self.listeners.has_subscribers
            && matches!(name, RenameTo | CopyTo | Restore)
            && !self.said[first..].iter().any(is_created);
        let is_part = |one: &&mut KeyChange| {
            (one.keyspace, &one.key[..]) == (key.keyspace, key.key)
                && !matches!(one.kind, Created | Expired)
        };
        let mut parts = self.said.iter_mut().skip(first).filter(is_part).rev().peekable();
        let is_removal = matches!(name, RenameFrom | MoveFrom);
        if parts.peek().is_some_and(|last| last.kind != Deleted || is_removal) {
            parts.for_each(|part| part.kind = part.kind.unnamed());
            is_renewed.then(|| self.say(key, Created));
            self.say(key, name);
        }
        // The target is written before the source goes, but Redis names the source first.
        let before = self.said[..first].last().map(|change| change.kind);
        if matches!((before, name), (Some(RenameTo), RenameFrom) | (Some(MoveTo), MoveFrom)) {
            self.said[first - 1..].rotate_left(1);
        }
    }

    /// Queues what has been said, until `requester` is answered; without one, it waits only for
    /// earlier changes.
    #[inline]
    pub(crate) fn hold(&mut self, requester: Option<Requester>) {
        if !self.said.is_empty() || !self.published.is_empty() {
            self.queue_said(requester);
        }
    }

    #[inline(never)]
    fn queue_said(&mut self, requester: Option<Requester>) {
        if let Some(requester) = requester {
            *self.awaited.entry(requester).or_default() += self.said.len() + self.published.len();
        }
        self.queue.extend(self.said.drain(..).map(|change| (requester, News::Change(change))));
        self.published_size += self.published.iter().map(Publication::size).sum::<usize>();
        self.queue.extend(self.published.drain(..).map(|it| (requester, News::Message(it))));
        self.said_size = 0;
    }

    /// Takes what the running call has said, until it is known to have happened.
    pub(crate) fn take_said(&mut self) -> Vec<News> {
        self.said_size = 0;
        let changes = self.said.drain(..).map(News::Change);
        changes.chain(self.published.drain(..).map(News::Message)).collect()
    }

    /// Queues what was taken.
    pub(crate) fn add_said(&mut self, said: Vec<News>) {
        for news in said {
            if let News::Message(publication) = &news {
                self.published_size += publication.size();
            }
            self.queue.push_back((None, news));
        }
    }

    /// Queues a change that no call at this node has made.
    pub(crate) fn add(&mut self, keyspace: Keyspace, key: Vec<u8>, kind: ChangeKind) {
        self.queue.push_back((None, News::Change(KeyChange { keyspace, key, kind, origin: None })));
    }

    /// Releases the changes of a call that is answered now, and the earlier ones that this proves
    /// committed. If it has failed, its messages are dropped, and the keys that `is_in_doubt` names
    /// have no event. `scope_of` gives one shard for all keys whose writes commit in one order.
    #[inline]
    pub(crate) fn answer(
        &mut self,
        requester: Requester,
        outcome: &Outcome,
        scope_of: impl Fn(&[u8]) -> u16,
        is_in_doubt: impl Fn(&[u8]) -> bool,
        out: &mut Outbox,
    ) {
        let Some(&own_count) = self.awaited.get(&requester) else { return self.release(out) };
        let mut scopes = ShardSet::default();
        for (_, news) in self.queue.iter().filter(|(by, _)| *by == Some(requester)).take(own_count)
        {
            if let News::Change(change) = news {
                scopes.insert(scope_of(&change.key));
            }
        }
        let has_failed = matches!(outcome, Outcome::Failed(_));
        let mut kept = Vec::new();
        while self.awaited.contains_key(&requester) {
            let (by, news) = self.queue.pop_front().expect("awaited changes are queued");
            let is_own = by == Some(requester);
            let is_committed = match &news {
                News::Change(KeyChange { key, .. }) => {
                    (is_own || scopes.contains(scope_of(key))) && !(has_failed && is_in_doubt(key))
                }
                News::Message(_) => by.is_none() || is_own && !has_failed,
            };
            if !is_own && !is_committed {
                kept.push((by, news));
                continue;
            }
            if let Some(by) = by
                && let Some(count) = self.awaited.get_mut(&by)
            {
                *count -= 1;
                if *count == 0 {
                    self.awaited.remove(&by);
                }
            }
            match news {
                news if is_committed => self.hand_out(news, out),
                News::Change(change) => {
                    out.changes.push(KeyChange { kind: change.kind.unnamed(), ..change });
                }
                News::Message(publication) => self.published_size -= publication.size(),
            }
        }
        while let Some(news) = kept.pop() {
            self.queue.push_front(news);
        }
        self.release(out);
    }

    /// Releases the changes that wait for no reply.
    #[inline]
    pub(crate) fn release(&mut self, out: &mut Outbox) {
        while let Some((_, news)) = self.queue.pop_front_if(|(by, _)| by.is_none()) {
            self.hand_out(news, out);
        }
    }

    fn hand_out(&mut self, news: News, out: &mut Outbox) {
        match news {
            News::Change(change) => out.changes.push(change),
            News::Message(publication) => {
                self.published_size -= publication.size();
                out.publications.push(publication);
            }
        }
    }

    /// Whether the transaction that has just ended has published a message.
    pub(crate) const fn has_published(&self) -> bool {
        !self.published.is_empty()
    }

    /// Returns how many changes the running call or transaction has made.
    pub(crate) const fn said_count(&self) -> usize {
        self.said.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::RequestId;

    fn call(number: u64) -> Requester {
        Requester::Client(RequestId(number))
    }

    /// Calls 1 to 3 have set the keys "a" to "c", and "m" was merged after the first.
    fn three_calls() -> Changes {
        let listeners = Listeners { has_subscribers: true, has_readers: true };
        let mut changes = Changes { listeners, ..Changes::default() };
        for (number, key) in (1..).zip([b"a", b"b", b"c"]) {
            changes.say(KeyAddress { keyspace: Keyspace(1), key }, ChangeKind::Set);
            changes.hold(Some(call(number)));
            if number == 1 {
                changes.add(Keyspace(1), b"m".to_vec(), ChangeKind::Other);
            }
        }
        changes
    }

    #[test]
    fn a_reply_releases_its_changes_and_all_earlier_ones_once() {
        for (order, expected) in [
            ([1, 2, 3], ["am", "b", "c"]),
            ([2, 1, 3], ["amb", "", "c"]),
            ([3, 2, 1], ["ambc", "", ""]),
        ] {
            let mut changes = three_calls();
            let released = order.map(|number| {
                let mut out = Outbox::default();
                changes.release(&mut out);
                assert_eq!(out.changes, [], "nothing leaves without a reply");
                changes.answer(call(number), &Outcome::Done, |_| 0, |_| false, &mut out);
                out.changes.iter().map(|change| char::from(change.key[0])).collect::<String>()
            });
            assert_eq!(released, expected);
            assert!(changes.queue.is_empty() && changes.awaited.is_empty());
        }
    }

    #[test]
    fn a_reply_takes_no_message_of_another_call_with_it() {
        let mut changes = Changes::default();
        let mut out = Outbox::default();
        for number in 1..=3 {
            let kind = api::ChannelKind::Channel;
            changes.publish(vec![Publication { kind, channel: vec![], payload: vec![number] }]);
            changes.hold(Some(call(number.into())));
        }
        let failed = Outcome::Failed(api::CallError::Unanswered);
        for (number, outcome) in [(3, Outcome::Done), (1, failed), (2, Outcome::Done)] {
            changes.answer(call(number), &outcome, |_| 0, |_| false, &mut out);
        }
        assert_eq!(Vec::from_iter(out.publications.iter().map(|it| it.payload[0])), [3, 2]);
        assert_eq!(changes.published_size, 0);
    }

    #[test]
    fn a_failure_decides_nothing_about_earlier_calls() {
        let failed = Outcome::Failed(api::CallError::Unanswered);
        for (first, kind) in [(&Outcome::Done, ChangeKind::Set), (&failed, ChangeKind::Entries)] {
            let mut changes = three_calls();
            let mut out = Outbox::default();
            changes.answer(call(2), &failed, |_| 0, |_| true, &mut out);
            changes.answer(call(1), first, |_| 0, |_| true, &mut out);
            let kinds = Vec::from_iter(out.changes.iter().map(|it| (it.key[0], it.kind)));
            assert_eq!(
                kinds,
                [(b'b', ChangeKind::Entries), (b'a', kind), (b'm', ChangeKind::Other)]
            );
        }
    }
}
