//! What drives primaries: messages of peers, new links, the timer, and changes of owners.

use std::collections::BTreeMap;

use causality::NodeId;
use wire::RequestId;

use super::messages::{PrimaryMessage, Shards, Term};
use super::{Primaries, Vacancy, is_sole, near, send_message};
use crate::context::Context;
use crate::mutation::Mutation;
use crate::shard_set::ShardSet;

impl Primaries {
    /// Handles a message about primaries. Malformed ones are dropped: the protocol retries.
    pub(crate) fn receive(&mut self, cx: &mut Context, from: NodeId, bytes: &[u8]) {
        let Ok(message) = PrimaryMessage::decode(bytes) else { return };
        if !cx.has_primaries() || !cx.topology.is_near(from) {
            return;
        }
        match message {
            PrimaryMessage::VoteRequest { count, shards } => {
                self.on_vote_request(cx, from, count, shards);
            }
            PrimaryMessage::Voted { count, shards, highest } => {
                self.on_votes(cx, from, count, &shards, highest);
            }
            PrimaryMessage::Claimed { number, terms, clocks } => {
                self.on_claims(cx, from, number, terms, clocks);
            }
            PrimaryMessage::Confirmed { number, lost } => {
                self.on_confirmed(cx, from, RequestId(number), &lost);
            }
            PrimaryMessage::Covered { number, shards } => {
                self.on_covered(cx, from, RequestId(number), &shards);
            }
            PrimaryMessage::Terms { terms } => self.on_terms(cx, from, terms),
            PrimaryMessage::Released { count, to, shards } => {
                self.on_released(cx.now, Term { count, node: from }, to, &shards);
            }
        }
    }

    /// Hands shards over, apart from the `busy` ones, stands for election, and renews claims.
    pub(crate) fn run_elections(&mut self, cx: &mut Context, busy: &ShardSet) {
        self.hand_over(cx, busy);
        self.stand_for_election(cx);
        if self.next_claim <= cx.now {
            self.claim(cx);
        }
    }

    /// Adopts a peer's later terms. Once all owners have sent theirs, this node knows every primary
    /// that it may have voted for.
    fn on_terms(&mut self, cx: &mut Context, from: NodeId, terms: Vec<(Term, Shards)>) {
        if cx.is_mutated(Mutation::VotesForgotten) {
            return;
        }
        for (term, shards) in terms {
            self.highest = self.highest.max(term.count);
            for shard in shards {
                if self.state(shard).is_some_and(|state| term > state.term) {
                    self.follow(cx, shard, term);
                }
            }
        }
        self.told_by.insert(from);
        let me = cx.config.me;
        let owned = cx.topology.shards_of(me);
        let mut others = owned.iter().flat_map(|shard| near(cx.topology.all_owners(*shard)));
        if others.all(|node| node == me || self.told_by.contains(&node)) {
            self.sure_from = self.sure_from.min(cx.now);
            self.schedule_now();
        }
    }

    /// Sends the terms that this node follows to a peer, which may have just started.
    pub(crate) fn send_terms(&self, cx: &mut Context, peer: NodeId) {
        if !cx.has_primaries() || !cx.topology.is_near(peer) {
            return;
        }
        let mut terms: BTreeMap<Term, Shards> = BTreeMap::new();
        for (shard, state) in self.numbered() {
            if state.holder(cx.now).is_some() {
                terms.entry(state.term).or_default().push(shard);
            }
        }
        send_message(cx, peer, &PrimaryMessage::Terms { terms: terms.into_iter().collect() });
    }

    /// Becomes primary where this node is the sole owner, and releases shards that it has lost.
    pub(crate) fn on_view_changed(&mut self, cx: &mut Context) {
        let mut given_up = Shards::new();
        for shard in 0..u16::try_from(self.shards.len()).unwrap_or(u16::MAX) {
            let is_sole = is_sole(cx, shard);
            let is_reader = cx.topology.is_reader(shard, cx.config.me);
            let highest = self.highest + 1;
            let me = cx.config.me;
            let Some(state) = self.state_mut(shard) else { return };
            if is_sole && !state.is_primary() {
                state.term = Term { count: highest, node: me };
                (state.heard, state.vacancy) = (cx.now, Vacancy::No);
                let now = cx.now;
                self.lead(cx, shard, now);
            } else if !is_reader && state.is_primary() {
                given_up.push(shard);
            }
        }
        self.release(cx, &given_up);
        self.renew_leases(cx);
        self.schedule_now();
    }
}
