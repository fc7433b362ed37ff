//! Fetches from a peer's log, page by page, until nothing of a scope is missing.
//!
//! All repair between healthy replicas goes this way: the exchange, elections, reads of several
//! owners, hints, and units whose causes are late. They only find out *that* something is missing.
//!
//! Invariants: one fetch at a time runs for a scope and a peer. What is applied in a turn ends
//! between two units of the peer's log, so the node has whole units and all their causes; if
//! anything has to be left out, it becomes unordered.
//!
//! After a partition all nodes of a datacenter lack the same. One that reads a backlog from afar
//! tells the others, and they get it from that node: from the primary if that reads too, and else
//! from the first. This is only advice: when it is lost or late, some pages cross the WAN twice.

use std::collections::BTreeMap;

use causality::{Clock, Instant, Millis, NodeId};
use replica::{Applied, Replica, ReplicaError, SealedDetail};
use sorted::VecMap;
use wire::{LogPage, Message, PageEnd, Parts, RequestId, ShardDot, ShardId, ShardOps, ShardQuery};

use super::believed_until;
use super::exchange::ExchangeCounts;
use crate::context::Context;
use crate::effect::Effect;
use crate::fetch::{Fetch, Fetched};
use crate::mutation::Mutation;
use crate::mutation::calls::taken_parts;
use crate::primaries::Primaries;
use crate::shard_set::ShardSet;

/// After how long a request is first repeated; the wait doubles each time.
const RESEND_MS: u64 = 300;

/// How long a peer may stay silent before its fetch is given up.
const SILENCE_MS: u64 = 20_000;

/// The budget doubles from page to page, up to these. From afar each costs a long round trip.
const NEAR_BUDGET_MAX: usize = 256 << 10;
const FAR_BUDGET_MAX: usize = 2 << 20;

/// A page from afar holds up everything behind it on its link. If it takes longer than this, the
/// budget is halved instead, down to the first page's.
const FAR_PAGE_MS: u64 = 1_000;

/// For how long a follower that has caught up a little from nearby fetches nothing from afar.
const FED_MS: u64 = 1_000;

/// How often a paused fetch is looked at.
const PAUSE_MS: u64 = 5;

/// The fetches under way, and the answers that wait for them.
#[derive(Debug, Default)]
pub(crate) struct LogFetches {
    open: BTreeMap<(u16, NodeId), LogFetch>,
    /// By shard.
    awaited: VecMap<u16, Vec<Awaited>>,
    /// The earliest time at which one of those is due; it may have ended since.
    due: Option<Instant>,
    fed_until: Instant,
    /// By scope, what a neighbour has last said that it reads from afar.
    read_afar: VecMap<u16, ReadAfar>,
    /// The time of this node's oldest uncommitted proposal.
    oldest_proposed: Option<Millis>,
}

#[derive(Debug)]
struct ReadAfar {
    by: NodeId,
    shards: ShardSet,
    until: Instant,
}

#[derive(Debug)]
struct LogFetch {
    /// The request for the next page, also when it is repeated.
    request: RequestId,
    /// While a page from afar is overdue, a request for no shards. Its answer comes after the page,
    /// and so tells a lost one from a slow one, which must not be sent twice.
    probe: Option<RequestId>,
    since: Instant,
    asked_at: Instant,
    patience_ms: u64,
    budget: usize,
    /// Whether some shards of the scope were left out, for a snapshot or a neighbour to bring.
    is_partial: bool,
    is_urgent: bool,
    /// Whether the peer is afar, and its last page has said that more follows.
    is_backlog: bool,
    /// The shards that are left to a neighbour.
    left: ShardSet,
    pause: Option<Pause>,
    /// The shards for which a proposal or an election waits.
    needed: ShardSet,
    sealed: SealedDetail,
    /// The pages of a unit that has not ended yet.
    collected: Vec<LogPage>,
    /// Their dots, by shard.
    collected_dots: VecMap<u16, Clock>,
}

/// A primary asks for the next page from afar when its proposals from before the last one are
/// committed. Followers hold a proposal only after all pages before it, so they set the pace.
#[derive(Clone, Copy, Debug)]
struct Pause {
    since: Millis,
    due: Instant,
}

/// Who waits for a fetch.
#[derive(Debug)]
enum Urgency {
    /// Nobody; these shards are left to a neighbour.
    Background(ShardSet),
    /// A call or a unit.
    Awaited,
    /// A proposal or an election, for these shards.
    Needed(ShardSet),
}

/// A fetch of one shard that is complete when the dots that the peer has named are here.
#[derive(Debug)]
struct Awaited {
    fetch: Fetch,
    dots: Clock,
    /// Requests for pages from this one on were made after the peer had those dots.
    named_at: RequestId,
    /// When to fetch them, if they are left some time to come by themselves.
    asks_at: Option<Instant>,
    deadline: Instant,
}

impl LogFetches {
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let due = |it: &LogFetch| it.pause.map_or(it.asked_at.plus(it.patience_ms), |it| it.due);
        self.open.values().map(due).chain(self.due).min()
    }

    pub(crate) const fn note_oldest_proposed(&mut self, oldest: Option<Millis>) {
        self.oldest_proposed = oldest;
    }

    /// Notes that a fetch is complete when some dots are here, and fetches them after `delay_ms`.
    pub(super) fn await_dots(
        &mut self,
        cx: &mut Context,
        fetch: Fetch,
        dots: Clock,
        delay_ms: u64,
    ) {
        let (named_at, deadline) = (cx.new_request(), cx.deadline());
        let asks_at = (delay_ms > 0).then(|| cx.now.plus(delay_ms));
        let due = asks_at.unwrap_or(deadline);
        self.due = Some(self.due.map_or(due, |earlier| earlier.min(due)));
        let awaited = Awaited { fetch, dots, named_at, asks_at, deadline };
        self.awaited.entry(fetch.shard).or_default().push(awaited);
        if asks_at.is_none() {
            self.begin(cx, fetch.peer, fetch.shard, Urgency::Awaited);
        }
    }

    /// Fetches the causes of a unit. A write in this datacenter may be waiting for it.
    pub(crate) fn fetch_causes(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        sender: NodeId,
        shard: u16,
    ) {
        if cx.topology.is_near(sender) {
            self.begin(cx, sender, shard, Urgency::Awaited);
        } else {
            self.fetch_unless_busy(cx, primaries, sender, shard);
        }
    }

    /// Fetches some shards of one scope for a proposal or an election, even if they await a
    /// snapshot: that may be minutes away.
    pub(super) fn fetch_needed(&mut self, cx: &mut Context, peer: NodeId, shards: ShardSet) {
        let Some(shard) = shards.iter().next() else { return };
        self.begin(cx, peer, shard, Urgency::Needed(shards));
    }

    pub(super) fn is_needed(&self, cx: &Context, peer: NodeId, shard: u16) -> bool {
        self.open.get(&(cx.scope(shard).start, peer)).is_some_and(|it| it.needed.contains(shard))
    }

    /// Fetches from a peer, unless the same operations are probably coming from another.
    pub(super) fn fetch_unless_busy(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        peer: NodeId,
        shard: u16,
    ) {
        let scope = cx.scope(shard).start;
        if self.rivals(cx, (scope, peer)).next().is_some() {
            return;
        }
        let left = self.left_to_neighbour(cx, primaries, (scope, peer));
        if !left.contains(shard) {
            self.begin(cx, peer, shard, Urgency::Background(left));
        }
    }

    /// The fetches of a scope that are as near or far as a peer, and not overdue.
    fn rivals(
        &self,
        cx: &Context,
        (scope, peer): (u16, NodeId),
    ) -> impl Iterator<Item = &LogFetch> {
        let all = self.open.range((scope, NodeId(0))..=(scope, NodeId(u32::MAX)));
        all.filter_map(move |((_, other), open)| {
            let is_alike = cx.topology.is_near(*other) == cx.topology.is_near(peer);
            (is_alike && open.asked_at == open.since).then_some(open)
        })
    }

    /// Notes that this node's primary has passed a page on.
    pub(crate) const fn note_fed(&mut self, now: Instant) {
        self.fed_until = now.plus(FED_MS);
    }

    /// Notes that a neighbour reads some shards' backlog from another datacenter.
    pub(super) fn on_far_fetch(
        &mut self,
        cx: &Context,
        primaries: &Primaries,
        by: NodeId,
        shards: &[ShardId],
    ) {
        let Some(first) = shards.first().filter(|it| cx.replicas.contains(it.0)) else { return };
        let scope = cx.scope(first.0);
        // Of two that read, one must go on.
        if by < cx.config.me || primaries.primary_of(cx.now, scope.start) == Some(by) {
            let shards = shards.iter().map(|it| it.0).filter(|it| scope.contains(it)).collect();
            self.read_afar.insert(scope.start, ReadAfar { by, shards, until: believed_until(cx) });
        }
    }

    /// Tells the neighbours again what this node reads from afar: one page may take many rounds.
    pub(super) fn announce_backlogs(&self, cx: &mut Context) {
        for ((scope, _), open) in self.open.iter().filter(|(_, open)| open.is_backlog) {
            open.announce(cx, *scope);
        }
    }

    /// The shards for which a follower leaves a peer's log to another node in its datacenter.
    fn left_to_neighbour(
        &self,
        cx: &Context,
        primaries: &Primaries,
        (scope, peer): (u16, NodeId),
    ) -> ShardSet {
        if cx.topology.is_near(peer) || primaries.own_term(scope).is_some() {
            return ShardSet::default();
        }
        if cx.now < self.fed_until {
            return cx.scope(scope).collect();
        }
        let read = self.read_afar.get(&scope);
        let read = read.filter(|it| cx.now < it.until && cx.is_reachable(it.by));
        read.map(|it| it.shards.clone()).unwrap_or_default()
    }

    fn begin(&mut self, cx: &mut Context, peer: NodeId, shard: u16, urgency: Urgency) {
        let key = (cx.scope(shard).start, peer);
        let is_urgent = !matches!(urgency, Urgency::Background(_));
        let (mut needed, mut left) = Default::default();
        match urgency {
            Urgency::Background(shards) => left = shards,
            Urgency::Needed(shards) => needed = shards,
            Urgency::Awaited => {}
        }
        if let Some(open) = self.open.get_mut(&key) {
            open.is_urgent |= is_urgent;
            open.needed.insert_all(&needed);
            return;
        }
        let open = LogFetch {
            request: RequestId(0),
            probe: None,
            since: cx.now,
            asked_at: cx.now,
            patience_ms: RESEND_MS.max(cx.ledger.lag.lag_ms()),
            budget: cx.config.coordination.page_size,
            is_partial: false,
            is_urgent,
            is_backlog: false,
            left,
            pause: None,
            needed,
            sealed: SealedDetail::Hash,
            collected: Vec::new(),
            collected_dots: VecMap::new(),
        };
        self.ask_for_page(cx, key, open);
    }

    fn ask_for_page(&mut self, cx: &mut Context, key: (u16, NodeId), mut open: LogFetch) {
        (open.request, open.since, open.is_partial) = (cx.new_request(), cx.now, false);
        if open.ask(cx, key) {
            self.open.insert(key, open);
        } else {
            self.fail_awaited(cx, key, open.request);
        }
    }

    /// Takes a page. Returns whether it has brought operations and more follow.
    pub(crate) fn on_page(
        &mut self,
        cx: &mut Context,
        (primaries, counts): (&Primaries, &mut ExchangeCounts),
        (peer, request): (NodeId, RequestId),
        page: LogPage,
    ) -> bool {
        let is_its = |key: &(u16, NodeId), open: &mut LogFetch| {
            key.1 == peer && (open.request == request || open.probe == Some(request))
        };
        let Some((key, mut open)) = self.open.extract_if(.., is_its).next() else { return false };
        if may_be_deposed(cx, primaries, key.0) {
            // It is asked for again, like a lost one.
            self.open.insert(key, open);
            return false;
        }
        if open.probe.take() == Some(request) {
            if open.ask(cx, key) {
                self.open.insert(key, open);
            }
            return false;
        }
        open.adapt(cx, peer);
        let end = page.end;
        // If what was skipped is here by now, the peer has only truncated it meanwhile.
        let has = |ShardDot { shard, dot }: &ShardDot| {
            cx.replicas.get(shard.0).is_some_and(|replica| replica.is_applied(*dot))
        };
        let is_outdated = !page.skipped.is_empty() && page.skipped.iter().all(has);
        let is_other_log = open.collected.iter().any(|it| it.incarnation != page.incarnation);
        if is_other_log {
            (open.collected, open.collected_dots) = Default::default();
        }
        if end == PageEnd::SealedNeeded || is_outdated || is_other_log {
            open.sealed = SealedDetail::Whole;
            self.ask_for_page(cx, key, open);
            return false;
        }
        if end == PageEnd::Unit {
            for part in &page.parts {
                let dots = open.collected_dots.entry(part.shard.0).or_default();
                part.ops.dots().for_each(|dot| _ = dots.insert(dot));
            }
            open.collected.push(page);
            self.go_on(cx, primaries, key, open);
            return true;
        }
        let mut pages = std::mem::take(&mut open.collected);
        pages.push(page);
        open.collected_dots.clear();
        let known_count = counts.applied + counts.duplicates;
        let is_new = apply_pages(cx, (primaries, counts), (key, open.is_partial), pages);
        if is_new && cx.topology.is_near(peer) {
            self.note_fed(cx.now);
        }
        let has_moved = counts.applied + counts.duplicates > known_count;
        let is_more = end == PageEnd::Mark;
        if is_more && has_moved {
            marks::hit!(next_log_page_fetched);
            self.go_on(cx, primaries, key, open);
        } else if self.fail_awaited(cx, key, request) {
            open.is_backlog = false;
            self.ask_for_page(cx, key, open);
        }
        is_more && is_new
    }

    /// Asks for the next page of a backlog, now or after a pause.
    fn go_on(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        key: (u16, NodeId),
        mut open: LogFetch,
    ) {
        let (scope, peer) = key;
        if cx.topology.is_near(peer) {
            return self.ask_for_page(cx, key, open);
        }
        // It began while the other was overdue.
        let has_rival = self.rivals(cx, key).any(|other| other.is_backlog);
        if has_rival && !open.is_urgent {
            marks::hit!(rival_backlog_fetch_dropped);
            return;
        }
        let is_first = !std::mem::replace(&mut open.is_backlog, true);
        open.left = self.left_to_neighbour(cx, primaries, key);
        if is_first {
            open.announce(cx, scope);
        }
        if self.oldest_proposed.is_some() && open.collected.is_empty() {
            marks::hit!(backlog_paused_for_followers);
            // A repeated answer to the last request is not taken again.
            open.request = cx.new_request();
            open.pause = Some(Pause { since: cx.time(), due: cx.now.plus(PAUSE_MS) });
            self.open.insert(key, open);
        } else {
            self.ask_for_page(cx, key, open);
        }
    }

    /// Ends the waits for dots that a peer has named before its last page, and not sent with it.
    /// Returns whether it has named others since.
    fn fail_awaited(
        &mut self,
        cx: &mut Context,
        (scope, peer): (u16, NodeId),
        page: RequestId,
    ) -> bool {
        let mut has_later = false;
        for (shard, awaited) in self.awaited.range_mut(cx.scope(scope)) {
            let is_its = |one: &Awaited| one.fetch.peer == peer && one.asks_at.is_none();
            for one in awaited.extract_if(.., |one| is_its(one) && one.named_at < page) {
                one.end(cx);
            }
            has_later |= awaited.iter().any(|one| is_its(one) && !is_here(cx, *shard, &one.dots));
        }
        has_later
    }

    /// Completes the fetches whose dots have arrived, in whatever way.
    #[inline]
    pub(crate) fn on_applied(&mut self, cx: &mut Context, shard: u16) {
        let Some(awaited) = self.awaited.get_mut(&shard) else { return };
        let done: Vec<Awaited> =
            awaited.extract_if(.., |it| is_here(cx, shard, &it.dots)).collect();
        if awaited.is_empty() {
            self.awaited.remove(&shard);
        }
        done.into_iter().for_each(|one| one.end(cx));
    }

    /// Repeats the requests that were not answered, and does what is due for awaited dots.
    pub(crate) fn time_out(&mut self, cx: &mut Context, primaries: &Primaries) {
        self.resume_paused(cx);
        self.open.retain(|key, open| {
            if open.pause.is_some() || cx.now < open.asked_at.plus(open.patience_ms) {
                return true;
            }
            open.patience_ms *= 2;
            // The answer may be among the messages that wait here, or behind large data.
            let is_late = cx.waited_ms < RESEND_MS && !cx.pauses.is_busy(cx.now);
            cx.now < cx.due(open.since.plus(SILENCE_MS)) && (!is_late || open.ask_again(cx, *key))
        });
        if self.due.take_if(|due| *due <= cx.now).is_none() {
            return;
        }
        let (mut wanted, now) = (Vec::new(), cx.now);
        for awaited in self.awaited.values_mut() {
            awaited.iter_mut().for_each(|one| one.deadline = cx.due(one.deadline));
            awaited.extract_if(.., |one| one.deadline <= now).for_each(|one| one.end(cx));
            for one in awaited {
                wanted.extend(one.asks_at.take_if(|at| *at <= now).map(|_| one.fetch));
            }
        }
        self.awaited.retain(|_, awaited| !awaited.is_empty());
        let left = self.awaited.values().flatten();
        self.due = left.map(|one| one.asks_at.unwrap_or(one.deadline)).min();
        for Fetch { peer, shard, .. } in wanted {
            self.fetch_unless_busy(cx, primaries, peer, shard);
        }
    }

    fn resume_paused(&mut self, cx: &mut Context) {
        let is_due = |_: &_, open: &mut LogFetch| open.pause.is_some_and(|it| it.due <= cx.now);
        for (key, mut open) in Vec::from_iter(self.open.extract_if(.., is_due)) {
            open.pause.take_if(|pause| self.oldest_proposed.is_none_or(|it| it > pause.since));
            if let Some(pause) = &mut open.pause {
                pause.due = cx.now.plus(PAUSE_MS);
                self.open.insert(key, open);
            } else {
                self.ask_for_page(cx, key, open);
            }
        }
    }

    /// Forgets a peer whose link is gone: its next process may have another log.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.open.retain(|(_, of), _| *of != peer);
    }
}

impl LogFetch {
    /// Whether it asks for a shard to get it in order.
    fn takes_in_order(&self, cx: &Context, shard: u16) -> bool {
        cx.takes_in_order(shard) && (self.is_urgent || !self.left.contains(shard))
    }

    /// Tells the other owners in this datacenter for which shards it reads a log afar.
    fn announce(&self, cx: &mut Context, scope: u16) {
        let shards = cx.scope(scope).filter(|shard| self.takes_in_order(cx, *shard));
        let shards: Vec<ShardId> = shards.map(ShardId).collect();
        if shards.is_empty() {
            return;
        }
        marks::hit!(backlog_fetch_announced);
        for owner in cx.topology.others(scope).iter().filter(|owner| owner.is_local) {
            cx.send(owner.node, Message::FarFetch { shards: shards.clone() });
        }
    }

    /// Fits the next page, and the wait for it, to the time that the last one has taken.
    fn adapt(&mut self, cx: &Context, peer: NodeId) {
        let took_ms = cx.now.since(self.since);
        self.patience_ms = RESEND_MS.max(3 * took_ms).min(SILENCE_MS / 4);
        self.asked_at = self.since;
        self.budget = if cx.topology.is_near(peer) {
            NEAR_BUDGET_MAX.min(2 * self.budget)
        } else if took_ms > FAR_PAGE_MS {
            cx.config.coordination.page_size.max(self.budget / 2)
        } else {
            FAR_BUDGET_MAX.min(2 * self.budget)
        };
    }

    /// Goes after a page that is overdue; returns false if there is nothing to ask for any more.
    fn ask_again(&mut self, cx: &mut Context, (scope, peer): (u16, NodeId)) -> bool {
        if cx.topology.is_near(peer) {
            return self.ask(cx, (scope, peer));
        }
        marks::hit!(overdue_page_probed);
        self.asked_at = cx.now;
        let request = *self.probe.get_or_insert_with(|| cx.new_request());
        let is_asked = cx.is_reachable(peer);
        if is_asked {
            cx.send(peer, Message::LogRequest { request, shards: Vec::new() });
        }
        is_asked
    }

    /// Sends a request for the next page; returns false if there is nothing to ask for.
    fn ask(&mut self, cx: &mut Context, (scope, peer): (u16, NodeId)) -> bool {
        let budget = u32::try_from(self.budget).unwrap_or(u32::MAX);
        let mut shards = Vec::new();
        for shard in cx.scope(scope) {
            let is_ordered = self.takes_in_order(cx, shard);
            let is_needed = self.needed.contains(shard) && cx.only_awaits_snapshot(shard);
            let replica = cx.replicas.get(shard).filter(|_| is_ordered || is_needed);
            self.is_partial |= replica.is_none() || !is_ordered;
            let Some(replica) = replica else { continue };
            let mut query = replica.groups_request(budget, self.sealed);
            self.collected_dots.get(&shard).inspect(|dots| query.applied.union(dots));
            shards.push(ShardQuery { shard: ShardId(shard), query });
        }
        self.asked_at = cx.now;
        // A node that starts compares its history with its peers' first, to notice an old copy.
        let is_asked = !shards.is_empty() && cx.is_reachable(peer) && !cx.is_starting();
        if is_asked {
            cx.send(peer, Message::LogRequest { request: self.request, shards });
        }
        is_asked
    }
}

impl Awaited {
    fn end(self, cx: &mut Context) {
        let (fetch, count) = (self.fetch, self.dots.dot_count());
        let (fetched, count) = match is_here(cx, fetch.shard, &self.dots) {
            true => (Fetched::Completely { was_empty: false }, count),
            // A snapshot sync has begun meanwhile. The next request is for cells.
            false if !cx.takes_in_order(fetch.shard) => (Fetched::Partly, 0),
            false => (Fetched::Failed, 0),
        };
        cx.emit(Effect::Fetched { fetch, fetched, count });
    }
}

pub(super) fn is_here(cx: &Context, shard: u16, dots: &Clock) -> bool {
    cx.replicas.get(shard).is_some_and(|replica| replica.covers_except_retired(dots))
}

/// Applies the pages that end with a unit; returns whether they had anything new.
fn apply_pages(
    cx: &mut Context,
    (primaries, counts): (&Primaries, &mut ExchangeCounts),
    ((scope, peer), is_partial): ((u16, NodeId), bool),
    pages: Vec<LogPage>,
) -> bool {
    if !cx.store.has_room_for_copies() {
        return false;
    }
    let (known_count, mut after) = (counts.applied, cx.order.causes(scope));
    let has_all = pages.iter().all(|page| page.skipped.is_empty());
    let mut is_whole = !is_partial && (has_all || cx.is_mutated(Mutation::SkippedTakenForWhole));
    let unordered_at = pages.iter().map(|page| page.unordered_at).max().unwrap_or_default();
    let is_single = pages.len() == 1;
    let mut parts: Parts = taken_parts(cx, pages.into_iter().flat_map(|page| page.parts).collect());
    for part in &parts {
        is_whole &= apply_part(cx, counts, part);
    }
    if counts.applied == known_count {
        return false;
    }
    if !is_whole {
        cx.note_unordered();
    } else if unordered_at > Millis(0) {
        cx.note_unordered_at(unordered_at);
    } else if is_single
        && cx.order.unordered_at().is_none()
        && !cx.topology.is_near(peer)
        && primaries.own_term(scope).is_some()
    {
        marks::hit!(page_passed_on);
        for part in &mut parts {
            (part.request, part.after) = (cx.new_request(), std::mem::take(&mut after));
        }
        // Before the units that have waited for the page, and are relayed now.
        cx.effects.insert(0, Effect::PassOn(parts));
    }
    true
}

/// Whether this node has proposals in its rows, and no lease. A successor may have committed them
/// then, and a page would bring their effects without them. Those would outlast the rewind.
fn may_be_deposed(cx: &Context, primaries: &Primaries, scope: u16) -> bool {
    let is_exposed = |shard| {
        !primaries.leads(cx.now, shard) && cx.replicas.get(shard).is_some_and(Replica::is_ahead)
    };
    let has_exposed_tail = cx.scope(scope).any(is_exposed);
    if has_exposed_tail {
        marks::hit!(page_refused_without_lease);
    }
    has_exposed_tail
}

/// Applies the operations of a page on one shard; returns whether that left none out.
fn apply_part(cx: &mut Context, counts: &mut ExchangeCounts, part: &ShardOps) -> bool {
    let (shard, time, mut is_whole) = (part.shard.0, cx.time(), true);
    let Some(replica) = cx.replicas.get_mut(shard) else { return false };
    let mut has_store_failed = false;
    for op in part.ops.iter() {
        match replica.apply_log_entry(&mut cx.store, time, &op) {
            Ok(Applied::Now) => {
                counts.applied += 1;
                cx.counts.delivered.by_exchange += 1;
                cx.order.note(shard, op.dot);
                cx.handouts.note_applied(&cx.topology, shard, &op);
                cx.superseded.note_applied(&op);
            }
            Ok(Applied::Before) => counts.duplicates += 1,
            Err(error) => {
                has_store_failed |= matches!(error, ReplicaError::Store(_));
                is_whole = false;
            }
        }
    }
    // It is tried again with the next answer.
    let _ = replica.seal_completed(&mut cx.store);
    if has_store_failed {
        // That operation may be in the log without the rest of its unit, even if none was applied.
        marks::hit!(page_met_failed_store);
        cx.note_unordered();
    }
    cx.unstable.insert(shard);
    cx.emit(Effect::Applied { shard });
    is_whole
}
