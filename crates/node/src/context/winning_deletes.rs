//! The keyspaces whose new strings get logins, so that a delete beats concurrent overwrites.
//!
//! The setting reaches each node by itself. A client that has seen it at one node relies on it
//! wherever its writes run, so forwarded calls carry it.

use api::Keyspaces;
use causality::Instant;
use cells::Keyspace;

use super::Context;

#[derive(Debug, Default)]
pub(crate) struct WinningDeletes {
    /// By this node's copy of the settings.
    pub(crate) own: Keyspaces,
    /// The others that forwarded calls have named, until the last of those calls is over.
    heard: Keyspaces,
    heard_until: Instant,
}

impl WinningDeletes {
    #[inline]
    pub(crate) fn contains(&self, keyspace: Keyspace, now: Instant) -> bool {
        self.own.contains(keyspace) || self.heard(now).contains(keyspace)
    }

    /// Those to send with a call. What was heard goes only with a peer's call: otherwise two nodes
    /// could keep telling each other of a setting that has ended.
    pub(crate) fn to_forward(&self, now: Instant, is_for_peer: bool) -> Keyspaces {
        if is_for_peer { self.own.union(self.heard(now)) } else { self.own }
    }

    fn heard(&self, now: Instant) -> Keyspaces {
        if now < self.heard_until { self.heard } else { Keyspaces::default() }
    }
}

impl Context {
    /// Notes those of a forwarded call, which may run until its deadline.
    #[inline]
    pub(crate) fn hear_winning_deletes(&mut self, theirs: Keyspaces) {
        let news = theirs.difference(self.winning_deletes.own);
        if !news.is_empty() {
            marks::hit!(winning_deletes_heard_from_caller);
            self.winning_deletes.heard = self.winning_deletes.heard(self.now).union(news);
            self.winning_deletes.heard_until = self.deadline();
        }
    }
}
