//! Calls on keyspaces whose home is another datacenter.
//!
//! ```text
//! client's node -> primary of its datacenter -> primary of the home, and back
//! ```
//!
//! A primary probes the nodes of each home, and so learns which is primary there. A probe is
//! answered when each side has what the other had ([`arrivals`]), so a home that is present
//! is also up to date. A leader that runs a long script takes in nothing, and so cannot answer. It
//! says that it is still there, or the next datacenter would take over and void the script.
//!
//! Invariants: a call that has come from another datacenter is never passed on, since its causes
//! were awaited here. With `AWAY refuse` no call runs outside the home.

pub(crate) mod arrivals;
pub(crate) mod moves;

use std::collections::BTreeSet;

use api::{Away, Call, CallError, CallOrder, Home};
use causality::{Dot, Instant, NodeId};
use sorted::{VecMap, VecSet};
use wire::{Causes, ControlMessage, HomeProbe};

use crate::cluster::fitness::LASTING_MS;
use crate::cluster::homes::Place;
use crate::context::Context;
use crate::mutation::Mutation;
use crate::primaries::Primaries;
use crate::primaries::route::Route;
use crate::timing::{AWAY_MS, CLAIM_MS, FRESH_MS, SUCCEEDED_MS};

/// An answer that takes longer says that calls would time out.
const SLOW_MS: u64 = 1_500;

/// What this node, as primary, knows of the homes in other datacenters.
#[derive(Debug, Default)]
pub(crate) struct Homing {
    /// By datacenter and shard.
    presence: VecMap<String, Vec<Presence>>,
    probed_at: Instant,
    /// Whether a transaction was suspended then.
    was_held: bool,
    peers: VecMap<NodeId, Confirmed>,
    /// The datacenters that are less fit than another, each with since when.
    less_fit: VecMap<String, Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Presence {
    primary: Option<NodeId>,
    /// Whether it wants another datacenter than this one to lead.
    wants_other: bool,
    /// When it last answered, or when this node began to ask.
    since: Instant,
}

/// The causes that a peer has, which calls need not name. A primary that writes nothing itself
/// would else name a dot of every shard.
#[derive(Debug, Default)]
struct Confirmed {
    causes: BTreeSet<(u16, Dot)>,
    /// Those of a probe that has not been answered, and when it was sent.
    next: Option<(Instant, Causes)>,
}

impl Homing {
    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let is_needed = !cx.membership.homes.foreign.is_empty();
        is_needed.then(|| self.probed_at.plus(CLAIM_MS))
    }

    /// Returns where a call runs whose home is afar, given its route within this datacenter.
    pub(crate) fn route(
        &self,
        cx: &Context,
        shard: u16,
        (home, away): (&str, Away),
        local: Route,
    ) -> Route {
        let merges = away == Away::Merge || cx.is_mutated(Mutation::AwayMerges);
        match local {
            Route::Here => match self.primary_at(cx, home, shard) {
                Some(node) => Route::Home(node),
                _ if !self.is_away(cx, home, shard) => Route::Later,
                _ if merges => Route::Here,
                _ => Route::Nowhere,
            },
            Route::Near if !merges => Route::Later,
            other => other,
        }
    }

    /// The same for a linearizable keyspace, which only a primary leads.
    pub(crate) fn route_to_leader(
        &self,
        cx: &Context,
        shard: u16,
        home: Option<&str>,
        local: Route,
    ) -> Route {
        match (home, local) {
            (_, Route::Near) => Route::Later,
            (Some(home), _) if home != cx.config.datacenter => {
                self.route(cx, shard, (home, Away::Refuse), local)
            }
            (None, Route::Here) => match self.leader_afar(cx, shard) {
                Some(leader) => self.route(cx, shard, (leader, Away::Refuse), local),
                None if self.is_outvoted(cx, shard) => Route::Later,
                None => Route::Here,
            },
            _ => local,
        }
    }

    /// The datacenter that should lead a shard, as far as this node can see, unless it is its own.
    fn leader_afar<'a>(&self, cx: &'a Context, shard: u16) -> Option<&'a str> {
        let owners = cx.topology.all_owners(shard).iter();
        let in_reach = owners.filter(|owner| cx.is_reachable(owner.node));
        let own = self.precedence(&cx.config.datacenter);
        let names = in_reach.filter_map(|owner| cx.datacenter_of(owner.node));
        let earlier = names.filter(|name| self.precedence(name) < own);
        let present = earlier.filter(|name| !self.is_silent(cx, name, shard, SUCCEEDED_MS));
        present.min_by_key(|name| self.precedence(name))
    }

    /// Whether this node reaches no majority without owners that follow another leader. Two
    /// datacenters that do not reach each other may both reach a majority, and would spoil each
    /// other's ballots.
    fn is_outvoted(&self, cx: &Context, shard: u16) -> bool {
        let wants_other = |node: NodeId| {
            let presence = cx.datacenter_of(node).and_then(|name| self.presence(name, shard));
            let presence = presence.filter(|it| it.primary.is_some() && it.wants_other);
            presence.is_some_and(|it| cx.now < it.since.plus(FRESH_MS))
        };
        let owners = || cx.topology.all_owners(shard).iter().map(|owner| owner.node);
        let may_follow =
            |node: &NodeId| *node == cx.config.me || cx.is_responsive(*node) && !wants_other(*node);
        let is_outvoted = owners().any(wants_other)
            && 2 * owners().filter(may_follow).count() <= owners().count();
        if is_outvoted {
            marks::hit!(leader_outvoted);
        }
        is_outvoted
    }

    /// Orders datacenters as leaders: the fittest first, and those by name. With one link of three
    /// cut, that is the one in the middle, which everybody reaches.
    fn precedence<'a>(&self, name: &'a str) -> (bool, &'a str) {
        let since = self.less_fit.get(name);
        (since.is_some_and(|since| since.plus(LASTING_MS) <= self.probed_at), name)
    }

    fn compare_fitness(&mut self, cx: &Context) {
        let since = |name: &str| self.less_fit.get(name).copied().unwrap_or(cx.now);
        let less_fit = cx.less_fit_datacenters().into_iter();
        self.less_fit = less_fit.map(|name| (name.to_owned(), since(name))).collect();
    }

    /// The primary of a shard in a home, if it has answered lately.
    pub(crate) fn primary_at(&self, cx: &Context, home: &str, shard: u16) -> Option<NodeId> {
        self.presence(home, shard).filter(|it| cx.now < it.since.plus(FRESH_MS))?.primary
    }

    fn presence(&self, home: &str, shard: u16) -> Option<Presence> {
        self.presence.get(home)?.get(usize::from(shard)).copied()
    }

    pub(crate) fn is_away(&self, cx: &Context, home: &str, shard: u16) -> bool {
        self.is_silent(cx, home, shard, AWAY_MS)
    }

    /// Silence counts only while this node asks and listens: not across a long script.
    fn is_silent(&self, cx: &Context, home: &str, shard: u16, span_ms: u64) -> bool {
        self.presence(home, shard).is_some_and(|it| it.since.plus(span_ms) <= self.probed_at)
            && cx.now < self.probed_at.plus(FRESH_MS)
    }

    /// The causes that a call on a shard takes to the home.
    pub(crate) fn causes_for(&self, cx: &Context, to: NodeId, shard: u16) -> Causes {
        let mut causes = causes_of(cx, to, &[shard]);
        if let Some(confirmed) = self.peers.get(&to) {
            causes.retain(|cause| !confirmed.causes.contains(cause));
        }
        causes
    }

    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
        let all = self.presence.values_mut().flatten();
        all.filter(|it| it.primary == Some(peer)).for_each(|it| it.primary = None);
    }

    pub(crate) fn note_answer(&mut self, cx: &Context, from: NodeId, answer: &HomeProbe) {
        if answer.shards.is_empty() {
            // It is held by a script, and confirms no causes.
            let all = self.presence.values_mut().flatten();
            return all.filter(|it| it.primary == Some(from)).for_each(|it| it.since = cx.now);
        }
        let asked_at = Instant(answer.asked_at);
        if !cx.is_reachable(from) || asked_at.plus(SLOW_MS) < cx.now {
            return;
        }
        let home = cx.datacenter_of(from).and_then(|name| self.presence.get_mut(name));
        let Some(home) = home else { return };
        for shard in &answer.shards {
            if let Some(presence) = home.get_mut(usize::from(*shard)) {
                let wants_other = answer.led_by_others.binary_search(shard).is_ok();
                *presence = Presence { primary: Some(from), wants_other, since: cx.now };
            }
        }
        if let Some(confirmed) = self.peers.get_mut(&from)
            && let Some((_, causes)) = confirmed.next.take_if(|(at, _)| *at <= asked_at)
        {
            confirmed.causes = causes.into_iter().collect();
        }
    }

    fn probe(&mut self, cx: &mut Context, to: NodeId, shards: Vec<u16>) {
        let causes = causes_of(cx, to, &shards);
        if cx.topology.is_one_scope() {
            self.peers.entry(to).or_default().next.get_or_insert_with(|| (cx.now, causes.clone()));
        }
        let probe = HomeProbe { asked_at: cx.now.0, shards, led_by_others: Vec::new(), causes };
        cx.send(to, ControlMessage::HomeRequest(probe).into());
    }

    /// Asks the nodes of each home afar about the shards of which this node is primary.
    /// Returns whether a script has held this node since the last time.
    pub(crate) fn probe_homes(
        &mut self,
        cx: &mut Context,
        primaries: &Primaries,
        is_held: bool,
    ) -> bool {
        let was_deaf = self.probed_at.plus(FRESH_MS) <= cx.now || is_held;
        self.probed_at = cx.now;
        self.compare_fitness(cx);
        let homes = cx.membership.homes.foreign.iter().filter_map(|keyspace| cx.home_of(keyspace));
        let names = |home: &Home| match home.is_everywhere() {
            true => cx.datacenter_names().into_iter().map(str::to_owned).collect(),
            false => vec![home.datacenter.clone()],
        };
        let mut homes: VecSet<String> = homes.flat_map(names).collect();
        homes.remove(&cx.config.datacenter);
        self.presence.retain(|home, _| homes.contains(home));
        let unasked = Presence { primary: None, wants_other: false, since: cx.now };
        let mut asked = VecMap::new();
        for home in homes {
            let all = self.presence.entry(home.clone()).or_default();
            all.resize(cx.topology.shard_count().into(), unasked);
            for (shard, presence) in (0..).zip(all) {
                let leads = primaries.leads(cx.now, shard);
                if was_deaf || !leads {
                    *presence = unasked;
                }
                let owners = cx.topology.all_owners(shard).iter().map(|owner| owner.node);
                for node in owners.filter(|node| leads && cx.datacenter_of(*node) == Some(&home)) {
                    asked.entry(node).or_insert_with(Vec::new).push(shard);
                }
            }
        }
        asked.retain(|node, _| cx.is_reachable(*node));
        asked.into_iter().for_each(|(to, shards)| self.probe(cx, to, shards));
        std::mem::replace(&mut self.was_held, is_held) && is_held
    }

    /// Answers a probe whose causes are here.
    pub(crate) fn answer_probe(
        &self,
        cx: &mut Context,
        primaries: &Primaries,
        to: NodeId,
        mut probe: HomeProbe,
    ) {
        let count = cx.topology.shard_count();
        let leads = |shard: &u16| *shard < count && primaries.leads(cx.now, *shard);
        probe.shards.retain(leads);
        if !probe.shards.is_empty() {
            let is_other = |shard: &u16| self.leader_afar(cx, *shard) != cx.datacenter_of(to);
            probe.led_by_others = probe.shards.iter().copied().filter(is_other).collect();
            probe.causes = causes_of(cx, to, &probe.shards);
            cx.send(to, ControlMessage::HomeResponse(probe).into());
        }
    }
}

/// Whether a call may run in this datacenter, if it is routed here.
#[inline]
pub(crate) fn may_run_here(cx: &Context, call: &Call) -> bool {
    match cx.place_of(call) {
        Place::Anywhere => true,
        Place::Here | Place::Afar(_, Away::Merge) | Place::Agreed(..) => {
            call.order == CallOrder::Primary
        }
        Place::Afar(..) => call.order == CallOrder::Primary && cx.is_mutated(Mutation::AwayMerges),
        Place::First(name) => name == cx.config.datacenter,
        Place::Moving | Place::Several => false,
    }
}

/// A keyspace with a home has one order of writes, also for those who ask for the nearest owner.
#[inline]
pub(crate) fn order_at_home(cx: &Context, call: &mut Call) {
    if call.order == CallOrder::Near && cx.place_of(call) != Place::Anywhere {
        call.order = CallOrder::Primary;
    }
}

/// Returns the route of a call at [`Place::First`], given its route within this datacenter.
pub(crate) fn route_to_first(cx: &Context, shard: u16, first: &str, local: Route) -> Route {
    if first == cx.config.datacenter {
        return if local == Route::Near { Route::Later } else { local };
    }
    let mut owners = cx.topology.all_owners(shard).iter().map(|owner| owner.node);
    let proxy =
        owners.find(|node| cx.datacenter_of(*node) == Some(first) && cx.is_responsive(*node));
    proxy.map_or(Route::Nowhere, Route::ViaProxy)
}

/// Why a call has found no primary.
pub(crate) fn routing_error(cx: &Context, shard: u16, call: &Call) -> CallError {
    match cx.place_of(call) {
        _ if !cx.was_founded() || cx.is_lost(shard) => CallError::NotFounded,
        Place::Anywhere | Place::Here => CallError::NoPrimary,
        Place::Afar(..) | Place::Moving => CallError::HomeAway,
        Place::First(name) if name == cx.config.datacenter => CallError::NoPrimary,
        Place::First(name) => CallError::FirstAway { datacenter: name.to_owned() },
        Place::Agreed(..) => CallError::NoMajority,
        Place::Several => CallError::OtherHome,
    }
}

/// What stands for all that this node has of some shards, without what `to` has minted itself.
pub(crate) fn causes_of(cx: &Context, to: NodeId, shards: &[u16]) -> Causes {
    let scopes_count = if cx.topology.is_one_scope() { 1 } else { shards.len() };
    let causes = shards.iter().take(scopes_count).flat_map(|shard| cx.order.causes(*shard));
    let own = (to, cx.incarnation_of(to));
    let others = causes.filter(|it| (it.dot.actor.node(), it.dot.actor.incarnation()) != own);
    others.map(|cause| (cause.shard.0, cause.dot)).collect()
}
