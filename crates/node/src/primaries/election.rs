//! Elections: an owner asks the other owners in its datacenter for votes. Where all shards
//! have one primary, it asks for all of them at once.
//!
//! The owners of a datacenter have an order. The first that can be reached asks at once, the others
//! a little later, so that votes are rarely split. One that is behind comes last, and asks only
//! when the others have failed.

use causality::{Instant, NodeId};
use smallvec::SmallVec;
use sorted::VecMap;

use super::handover::announce_release;
use super::messages::{PrimaryMessage, Term};
use super::{
    IDLE_MS, Predecessor, Primaries, Role, ShardPrimary, Vacancy, has_one_primary, is_majority,
    near_contacts, send_message,
};
use crate::context::Context;
use crate::effect::Effect;
use crate::notice::roles::RoleChange;
use crate::shard_set::ShardSet;
use crate::time::cluster_clock::Trust;
use crate::timing::SILENT_MS;

/// The stagger between candidates; nodes that start together are not ready at the same time.
const TURN_MS: u64 = 50;
const FIRST_TURN_MS: u64 = 200;

/// How long an owner that is behind leaves the election to those that are not.
const BEHIND_MS: u64 = 1_000;

/// How long a primary that has handed over, or an owner that is less fit, lets others go first.
const UNFIT_MS: u64 = 500;

/// After how long without enough votes, or without enough answers, an owner asks again.
const VOTES_TIMEOUT_MS: u64 = 100;
const ANSWERS_TIMEOUT_MS: u64 = 500;

impl Primaries {
    /// Asks for votes in the shards that have no primary, when it is this node's turn.
    pub(super) fn stand_for_election(&mut self, cx: &mut Context) {
        self.next_turn = None;
        self.time_out_elections(cx);
        self.remind_voters(cx);
        if self.is_leaving || cx.is_starting() || !self.has_vote(cx.now) {
            return;
        }
        // A primary decides what has expired. One clock that is ahead must not.
        if cx.clock.trust() == Trust::Own {
            marks::hit!(election_awaits_time);
            return;
        }
        let me = cx.config.me;
        let shards = self.take_turns(cx);
        if shards.is_empty() {
            return;
        }
        self.highest += 1;
        let count = self.highest;
        self.stood_in.insert_all(&shards);
        for shard in shards.iter() {
            let Some(state) = self.state_mut(shard) else { continue };
            state.role = Role::Candidate { count, since: cx.now, votes: SmallVec::inline([me]) };
            state.assert_consistent(me);
        }
        request_votes(cx, count, &shards);
        // This request does not name the shards that are catching up, so it is no reminder of them.
        if self.is_opening_any() {
            marks::hit!(stood_while_opening);
        } else {
            self.next_reminder = cx.now.plus(ANSWERS_TIMEOUT_MS);
        }
        self.count_votes(cx, &shards);
    }

    /// Returns the shards in which this node's turn has come, and notes when the next one does.
    /// The periodic work alone is too coarse for the stagger.
    fn take_turns(&mut self, cx: &Context) -> ShardSet {
        let mut shards = ShardSet::default();
        let mut next_turn: Option<Instant> = None;
        for shard in cx.replicas.shards() {
            let Some(state) = self.state(shard) else { continue };
            let is_open = state.may_vote_for(cx, cx.config.me);
            let opens_soon = is_open || state.free_from(cx) <= cx.now.plus(IDLE_MS);
            if !matches!(state.role, Role::Owner) || !opens_soon || !may_stand(cx, shard) {
                continue;
            }
            let turn = self.turn_in(cx, shard, state);
            if cx.now < turn {
                next_turn = Some(next_turn.map_or(turn, |next| next.min(turn)));
            } else if is_open {
                shards.insert(shard);
            }
        }
        self.next_turn = next_turn;
        if shards.is_empty() || !has_one_primary(cx) {
            return shards;
        }
        // A transaction spans shards, so one election must decide its fate in all of them.
        let is_open = |state: &ShardPrimary| {
            matches!(state.role, Role::Owner) && state.may_vote_for(cx, cx.config.me)
        };
        if self.shards.iter().all(is_open) {
            (0..cx.topology.shard_count()).collect()
        } else {
            ShardSet::default()
        }
    }

    /// When the higher-ranked candidates have had their time to ask for votes.
    fn turn_in(&self, cx: &Context, shard: u16, state: &ShardPrimary) -> Instant {
        let (me, is_behind) = (cx.config.me, |node| self.is_behind(cx, state, node));
        let all = cx.topology.candidates(shard).iter().copied();
        let in_reach = all.filter(|node| cx.is_reachable(*node));
        let earlier = in_reach.clone().take_while(|node| *node != me);
        let before = earlier.filter(|node| is_behind(me) || !is_behind(*node)).count() as u64;
        let mut rivals = in_reach.filter(|node| *node != state.term.node && !is_behind(*node));
        let defers = is_behind(me) && rivals.clone().next().is_some();
        let turn_ms = if state.term.count == 0 { FIRST_TURN_MS } else { TURN_MS };
        let wait_ms = before * turn_ms + if defers { BEHIND_MS } else { 0 };
        let free = state.free_from(cx).max(self.sure_from);
        let (free, wait_ms) = match state.vacancy {
            Vacancy::Released(_, Some(successor)) if successor == me => (free, 0),
            Vacancy::Released(_, Some(_)) if state.term.node == me => (free, wait_ms + UNFIT_MS),
            Vacancy::Released(_, Some(_)) => (free, wait_ms + 2 * turn_ms),
            _ => {
                let free = if state.term.node == me { state.heard } else { free };
                let is_unfit = rivals.any(|node| cx.fitness_of(node) > cx.fitness)
                    || has_one_primary(cx) && self.is_degraded(me);
                (free, if is_unfit { wait_ms + UNFIT_MS } else { wait_ms })
            }
        };
        free.plus(if cx.serves(shard) { wait_ms } else { wait_ms + BEHIND_MS + UNFIT_MS })
    }

    /// Repeats the requests of a winner that is still catching up. Its voters would take its
    /// silence for a failure, and the writes that they have forwarded for lost.
    fn remind_voters(&mut self, cx: &mut Context) {
        if cx.now < self.next_reminder {
            return;
        }
        self.next_reminder = cx.now.plus(ANSWERS_TIMEOUT_MS);
        let mut won: VecMap<u64, ShardSet> = VecMap::new();
        for (shard, state) in self.own() {
            if matches!(state.role, Role::CatchingUp { .. }) {
                won.entry(state.term.count).or_default().insert(shard);
            }
        }
        won.iter().for_each(|(count, shards)| request_votes(cx, *count, shards));
    }

    fn is_opening_any(&self) -> bool {
        self.own().any(|(_, state)| matches!(state.role, Role::CatchingUp { .. }))
    }

    /// Ends the elections that have timed out. A winner that has too much to fetch gives way.
    fn time_out_elections(&mut self, cx: &mut Context) {
        let now = cx.now;
        let gives_way = self.lag.is_fetching_much(now);
        let mut given_up: VecMap<u64, ShardSet> = VecMap::new();
        // Back off, or no election would finish on a slow network or slow disks.
        let timeout_ms = VOTES_TIMEOUT_MS << self.slow_elections_count.min(3);
        // Opening takes two round trips, which unlike votes wait behind data and for flushes.
        let doublings = self.slow_elections_count.min(if gives_way { 3 } else { 6 });
        let opening_ms = ANSWERS_TIMEOUT_MS.max((2 * VOTES_TIMEOUT_MS) << doublings);
        let mut is_slow = false;
        for shard in self.stood_in.iter() {
            let state = &mut self.shards[usize::from(shard)];
            let is_over = match &state.role {
                Role::Candidate { since, .. } => since.plus(timeout_ms) <= now,
                Role::CatchingUp { since, .. } if gives_way => since.plus(opening_ms) <= now,
                Role::CatchingUp { since, .. } => cx.due(since.plus(opening_ms)) <= now,
                Role::Owner | Role::Primary { .. } => false,
            };
            let was_elected = is_over && matches!(state.role, Role::CatchingUp { .. });
            is_slow |= was_elected && !gives_way;
            if was_elected && gives_way {
                (state.heard, state.vacancy) = (now, Vacancy::Released(now, None));
                given_up.entry(state.term.count).or_default().insert(shard);
            }
            if is_over {
                state.role = Role::Owner;
            }
        }
        self.slow_elections_count = self.slow_elections_count.saturating_add(is_slow.into());
        given_up.into_iter().for_each(|(count, shards)| announce_release(cx, count, None, shards));
    }

    /// Grants a candidate's request in the shards that have no other live primary.
    pub(super) fn on_vote_request(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        count: u64,
        shards: &ShardSet,
    ) {
        let knows_own_votes = self.knows_own_votes(cx);
        let is_eligible = !cx.is_late_for_a_move(from);
        let term = Term { count, node: from };
        let (mut granted, mut highest) = (ShardSet::default(), 0);
        let mut given_up: VecMap<u64, ShardSet> = VecMap::new();
        let mut stands_again = false;
        for shard in shards.iter() {
            if !cx.topology.is_owner(shard, cx.config.me) {
                continue;
            }
            let Some(state) = self.state(shard) else { continue };
            // A repeated request gets the same answer; the first may have been lost.
            let is_promised = term == state.term && state.bound_until <= cx.now;
            // Terms are ordered by count and then by node, so two candidates never share one.
            let may_promise = is_eligible && term > state.term && state.may_vote_for(cx, from);
            let wins_tie = wins_tie(cx, state, shard, term);
            if knows_own_votes && (is_promised || may_promise && !wins_tie) {
                if let Role::Candidate { count, .. } = &state.role {
                    given_up.entry(*count).or_default().insert(shard);
                }
                granted.insert(shard);
                self.follow(cx, shard, term);
            } else {
                highest = highest.max(state.term.count);
                if wins_tie && must_outbid(cx, shard, from) {
                    self.shards[usize::from(shard)].role = Role::Owner;
                    stands_again = true;
                }
            }
        }
        // Release this node's voters: of two candidates that vote for each other, neither wins.
        for (count, shards) in given_up {
            announce_release(cx, count, None, shards);
        }
        self.highest = self.highest.max(count);
        send_message(cx, from, &PrimaryMessage::Voted { count, shards: granted, highest });
        if stands_again {
            self.stand_for_election(cx);
        }
    }

    pub(super) fn on_votes(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        count: u64,
        shards: &ShardSet,
        highest: u64,
    ) {
        self.highest = self.highest.max(highest);
        let role =
            shards.iter().next().and_then(|shard| self.state(shard)).map(|state| &state.role);
        if matches!(role, Some(Role::Candidate { count: asked, .. }) if *asked > count) {
            self.slow_elections_count = self.slow_elections_count.saturating_add(1);
        }
        for shard in shards.iter() {
            if let Some(Role::Candidate { count: asked, votes, .. }) =
                self.state_mut(shard).map(|state| &mut state.role)
                && *asked == count
                && !votes.contains(&from)
            {
                votes.push(from);
            }
        }
        self.count_votes(cx, shards);
    }

    /// Begins to open the term in the shards where this node has a majority.
    fn count_votes(&mut self, cx: &mut Context, shards: &ShardSet) {
        let mut has_won = false;
        for shard in shards.iter() {
            let Some(state) = self.state(shard) else { continue };
            // Votes that come after the majority, or after the timeout, find no candidate.
            let Role::Candidate { count, since, votes } = &state.role else { continue };
            state.assert_consistent(cx.config.me);
            let (term, since) = (Term { count: *count, node: cx.config.me }, *since);
            // An owner with another view may be counted in another majority too.
            let has_voted = |node| votes.contains(&node) && cx.shares_view(node);
            // The holder may have been heard again since this node asked, and its own vote is cast
            // only now. A holder that has voted for it has stepped down.
            let has_own_vote =
                state.may_vote_for(cx, cx.config.me) || votes.contains(&state.term.node);
            if !has_own_vote || !is_majority(cx, shard, has_voted) {
                continue;
            }
            RoleChange::of_election(state, cx.config.me).report(cx);
            if !matches!(state.vacancy, Vacancy::Released(_, Some(_))) {
                self.rivals.note_failover();
            }
            self.follow(cx, shard, term);
            if let Some(state) = self.state_mut(shard) {
                state.role = Role::CatchingUp { since };
            }
            has_won = true;
        }
        if has_won {
            cx.emit(Effect::Elected);
        }
    }

    /// Gives up a term that this node has won and will not open, so that its voters need not wait
    /// for its silence.
    pub(crate) fn release_won(&mut self, cx: &mut Context, shards: std::ops::Range<u16>) {
        let count = self.term_of(shards.start);
        let mut released = ShardSet::default();
        for shard in shards {
            if let Some(state) = self.state_mut(shard)
                && matches!(state.role, Role::CatchingUp { .. })
            {
                state.role = Role::Owner;
                state.vacancy = Vacancy::Released(cx.now, None);
                released.insert(shard);
            }
        }
        announce_release(cx, count, None, released);
        self.schedule_now();
    }

    /// Makes this node primary of the shards whose term a majority has accepted.
    pub(crate) fn open(
        &mut self,
        cx: &mut Context,
        shards: std::ops::Range<u16>,
        predecessor: Option<&Predecessor>,
    ) {
        for shard in shards {
            if let Some(&Role::CatchingUp { since }) = self.state(shard).map(|state| &state.role) {
                self.lead(cx, shard, since);
                self.shards[usize::from(shard)].predecessor = predecessor.cloned();
            }
        }
    }

    /// Makes this node primary. The lease runs from `since`, when the votes were requested: each
    /// voter's silence began later, however long the votes and the fetches took.
    pub(super) fn lead(&mut self, cx: &mut Context, shard: u16, since: Instant) {
        assert!(self.stood_in.contains(shard), "only a candidate wins");
        let claim_before = self.claims.back().map_or_default(|claim| claim.number);
        self.shards[usize::from(shard)].claim_before = claim_before;
        let since = self.confirmed_since(cx, shard).max(since);
        let Some(state) = self.state_mut(shard) else { return };
        assert!(!state.is_primary(), "a term is won once");
        state.role = Role::Primary { confirmed: since, handing_to: None };
        state.inherited = cx.replicas.get(shard).map(|one| one.clock().clone()).unwrap_or_default();
        let whole = cx.replicas.get(shard).map(replica::Replica::whole_clock).unwrap_or_default();
        state.inherited_retired = whole.difference(&state.inherited);
        state.predecessor = None;
        state.committed = None;
        state.opened = cx.now;
        state.heard = cx.now;
        let count = state.term.count;
        self.highest = self.highest.max(count);
        self.in_sync.values_mut().for_each(|shards| shards.remove(shard));
        self.next_claim = cx.now;
        self.version += 1;
        self.counts.won += 1;
        // The shards that are still catching up need the longer timeout as much as this one did.
        if !self.is_opening_any() {
            self.slow_elections_count = 0;
        }
        self.schedule_now();
        self.update_lease(cx, shard);
        self.update_tenure_end(cx);
    }
}

/// Whether this node may ask for votes. One that cannot serve yet does so last, and only to have
/// its proposals decided: bootstraps wait for that, so otherwise no owner might ever serve.
fn may_stand(cx: &Context, shard: u16) -> bool {
    if cx.serves(shard) {
        return true;
    }
    let has_proposals = cx.may_accept_terms(shard) && cx.replicas[shard].has_undecided();
    if has_proposals {
        marks::hit!(bootstrapping_owner_may_stand);
    }
    has_proposals
}

/// Whether this node has stood at the same moment as a rival, and ranks before it. If both gave
/// way, they would start over together, and could meet again in every round.
fn wins_tie(cx: &Context, state: &ShardPrimary, shard: u16, rival: Term) -> bool {
    let mut earlier = cx.topology.candidates(shard).iter().take_while(|node| **node != rival.node);
    let wins = matches!(state.role, Role::Candidate { count, .. } if count == rival.count)
        && earlier.any(|node| *node == cx.config.me);
    if wins {
        marks::hit!(election_tie_won);
    }
    wins
}

/// Whether the winner of a tie needs a higher count. The rival's term is the later one, so a third
/// owner that has voted for it would depose the winner at its first claim.
fn must_outbid(cx: &Context, shard: u16, rival: NodeId) -> bool {
    let is_third = |node: &NodeId| {
        ![cx.config.me, rival].contains(node)
            && cx.is_reachable(*node)
            && cx.is_heard_within(*node, SILENT_MS)
    };
    let is_outranked = rival > cx.config.me && cx.topology.candidates(shard).iter().any(is_third);
    if is_outranked {
        marks::hit!(rival_outbid);
    }
    is_outranked
}

fn request_votes(cx: &mut Context, count: u64, shards: &ShardSet) {
    for peer in near_contacts(cx) {
        let owned = shards.iter().filter(|shard| cx.topology.is_owner(*shard, peer));
        let shards: ShardSet = owned.collect();
        if !shards.is_empty() {
            send_message(cx, peer, &PrimaryMessage::VoteRequest { count, shards });
        }
    }
}
