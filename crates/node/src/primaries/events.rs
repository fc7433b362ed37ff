//! What drives primaries: messages of peers, new links, the timer, and changes of owners.

use causality::NodeId;
use codec::Coded;
use sorted::VecMap;

use super::messages::{PrimaryMessage, Term};
use super::{Primaries, Role, Vacancy, has_one_primary, is_sole, near, send_message};
use crate::context::Context;
use crate::effect::Effect;
use crate::mutation::Mutation;
use crate::shard_set::ShardSet;
use crate::timing::UNANSWERED_MS;

impl Primaries {
    /// Handles a message about primaries. Malformed ones are dropped: the protocol retries.
    pub(crate) fn receive(&mut self, cx: &mut Context, from: NodeId, bytes: &[u8]) {
        let Ok(message) = PrimaryMessage::from_bytes(bytes) else { return };
        if from == cx.config.me || !cx.topology.is_near(from) || !message.has_valid_terms() {
            return;
        }
        match message {
            PrimaryMessage::VoteRequest { count, shards } => {
                self.on_vote_request(cx, from, count, &shards);
            }
            PrimaryMessage::Voted { count, shards, highest } => {
                self.on_votes(cx, from, count, &shards, highest);
            }
            PrimaryMessage::Claimed { number, terms, behind } => {
                self.lag.note_claim(cx.now, from, behind);
                self.on_claims(cx, from, number, &terms);
            }
            PrimaryMessage::Probe { number } => {
                send_message(cx, from, &PrimaryMessage::Probed { number });
            }
            PrimaryMessage::Confirmed { number, lost, unserved, is_full, is_cramped } => {
                match is_cramped {
                    true => cx.cramped_followers.insert(from),
                    false => cx.cramped_followers.remove(&from),
                };
                cx.note_follower_memory(from, is_full);
                self.rivals.note(cx, from);
                self.degraded_at.extend((!unserved.is_empty()).then_some((from, cx.now)));
                self.unserved.insert(from, unserved);
                self.on_confirmed(cx, from, number, &lost);
            }
            PrimaryMessage::Probed { number } => self.on_probed(cx, from, number),
            PrimaryMessage::Wanted => self.note_wanted(cx.now, from),
            PrimaryMessage::Terms { terms } => self.on_terms(cx, from, terms),
            PrimaryMessage::Released { count, to, shards } => {
                self.on_released(cx, Term { count, node: from }, to, &shards);
            }
        }
    }

    /// Hands shards over, apart from the `busy` ones, stands for election, and renews claims.
    pub(crate) fn run_elections(&mut self, cx: &mut Context, busy: &ShardSet) {
        self.choose_followed(cx);
        self.announce_wanted(cx);
        self.hand_over(cx, busy);
        self.stand_for_election(cx);
        self.give_up_on_silent(cx);
        if self.next_claim <= cx.now {
            self.claim(cx);
        }
    }

    /// Keeps a pause of this node from counting as silence of its primaries, whose claims may only
    /// be unread: all followers apply a large write at the same time, and would elect each other.
    pub(crate) fn discount_pause(&mut self, cx: &Context, pause_ms: u64) {
        // Nor does it give up on their answers.
        self.last_tick = cx.now;
        for state in &mut self.shards {
            if state.vacancy == Vacancy::No && state.term.node != cx.config.me {
                marks::hit!(own_pause_discounted);
                state.heard = state.heard.plus(pause_ms).min(cx.now);
            }
        }
    }

    /// Ends the wait for primaries that have fallen silent and have not been replaced: only the
    /// link to them may have failed, and a proxy can reach them.
    fn give_up_on_silent(&mut self, cx: &mut Context) {
        let last_tick = std::mem::replace(&mut self.last_tick, cx.now);
        for (shard, state) in self.numbered() {
            let (former, end) = (state.term.node, state.heard.plus(UNANSWERED_MS));
            if last_tick < end && end <= cx.now && state.term.count > 0 && former != cx.config.me {
                marks::hit!(silent_primary_given_up);
                cx.emit(Effect::PrimaryReplaced { former, shard });
            }
        }
    }

    /// Adopts a peer's later terms. Once all owners have sent theirs, this node knows every primary
    /// that it may have voted for.
    fn on_terms(&mut self, cx: &mut Context, from: NodeId, terms: Vec<(Term, ShardSet)>) {
        if cx.is_mutated(Mutation::VotesForgotten) {
            return;
        }
        for (term, shards) in terms {
            self.lag.note_missed(term.node, cx.config.me);
            shards.iter().for_each(|shard| self.learn_term(cx, shard, term));
        }
        self.reported_by.insert(from);
        if self.has_vote(cx.now) {
            return;
        }
        let me = cx.config.me;
        let owned = cx.topology.own_shards();
        let mut others = owned.iter().flat_map(|shard| near(cx.topology.all_owners(*shard)));
        if others.all(|node| node == me || self.reported_by.contains(&node)) {
            self.sure_from = cx.now;
            self.schedule_now();
        }
    }

    /// Sends the terms that this node follows to a peer, which may have just started.
    pub(crate) fn on_link_up(&mut self, cx: &mut Context, peer: NodeId) {
        if !cx.topology.is_near(peer) {
            return;
        }
        self.doubt_tenures(cx);
        let mut terms: VecMap<Term, ShardSet> = VecMap::new();
        for (shard, state) in self.numbered() {
            if state.holder(cx.now).is_some() {
                terms.entry(state.term).or_default().insert(shard);
            }
        }
        send_message(cx, peer, &PrimaryMessage::Terms { terms: terms.into_iter().collect() });
    }

    /// Becomes primary where this node is the sole owner, and hands over shards that it has lost.
    pub(crate) fn on_view_changed(&mut self, cx: &mut Context) {
        let term = Term { count: self.highest + 1, node: cx.config.me };
        let now = cx.now;
        // It may own other shards now, and their primaries must be heard.
        self.shards.iter_mut().for_each(|state| state.stop_presuming(now));
        let all = 0..cx.topology.shard_count();
        let may_differ = !has_one_primary(cx) || all.clone().all(|shard| is_sole(cx, shard));
        // What it holds of an earlier term is decided as after any election.
        let has_undecided = cx.replicas.values().any(|it| it.has_undecided() && !it.is_ahead());
        let sole = all.filter(|shard| may_differ && is_sole(cx, *shard));
        for shard in Vec::from_iter(sole.filter(|shard| self.won_term(*shard..shard + 1).is_none()))
        {
            let Some(state) = self.state_mut(shard) else { return };
            assert!(term > state.term, "no known term is above the highest");
            state.term = term;
            (state.heard, state.vacancy) = (cx.now, Vacancy::No);
            state.role = Role::CatchingUp { since: cx.now };
            self.stood_in.insert(shard);
            self.highest = term.count;
            if !has_undecided {
                self.lead(cx, shard, now);
            }
        }
        if self.highest == term.count {
            cx.emit(Effect::Elected);
        }
        self.renew_leases(cx);
        self.schedule_now();
    }
}
