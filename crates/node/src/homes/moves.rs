//! This node's steps in a change of a keyspace's home: see [`crate::cluster::homes`].

use api::Level;
use causality::{Dot, Instant, NodeId};
use cells::Keyspace;
use sorted::VecMap;
use wire::{HomeChoice, HomeRecord, MoveStep, RequestId};

use crate::calls::Calls;
use crate::calls::next::Next;
use crate::cluster::homes::{awaited, fence, take_step};
use crate::cluster::levels::{Requirement, meet_level};
use crate::context::Context;
use crate::primaries::Primaries;
use crate::shard_set::ShardSet;
use crate::timing::UNANSWERED_MS;

/// How often a step is tried while it waits for calls, and how soon a failed read is repeated.
const TRY_EVERY_MS: u64 = 10;
const READ_AGAIN_MS: u64 = 100;

/// A failed read is repeated only while fewer are open. Reads time out when the owners are
/// overloaded, and asking for all shards again would keep them so.
const REPEATED_COUNT_MAX: usize = 8;

/// The levels at which a new home reads, the best first. Only a forced change takes the last three.
const LEVELS: [Level; 5] =
    [Level::All, Level::EachQuorum, Level::Quorum, Level::LocalQuorum, Level::LocalOne];
const SAFE_LEVELS_COUNT: usize = 2;

/// Those of a latecomer, whose datacenter has a majority that has caught up.
const LATE_LEVELS: [Level; 1] = [Level::LocalQuorum];

#[derive(Debug, Default)]
pub(crate) struct Moves {
    open: VecMap<Keyspace, Move>,
    /// When to look at them, unless the roster changes before.
    due: Instant,
}

/// What is going on at this node, as far as a change of a home must wait for it.
pub(crate) struct Activity<'a> {
    pub(crate) calls: &'a Calls,
    pub(crate) primaries: &'a Primaries,
    pub(crate) is_in_transaction: bool,
    /// Whether a transaction or a batch that has been admitted may still write to a keyspace.
    pub(crate) may_write: &'a dyn Fn(Keyspace) -> bool,
}

#[derive(Debug)]
struct Move {
    choice: HomeChoice,
    stage: Stage,
    /// The shards that this node led when it saw a majority of their owners stopped, and when.
    fencing: Option<(ShardSet, Instant)>,
}

#[derive(Debug)]
enum Stage {
    /// Transactions that were admitted before may still write.
    Begun,
    /// Calls up to this request may still be acknowledged, and proposals up to these committed.
    Draining(RequestId, Vec<(u16, Dot)>),
    /// The shards that have not been fetched yet.
    Reading(VecMap<u16, Read>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Read {
    First,
    Due(Instant),
    /// Due, after a read of all owners has failed. One that responds may still never answer: cut
    /// off from its primary, it withholds every shard in which it holds a proposal.
    DueAtQuorum(Instant),
    Begun(RequestId, Level),
}

impl Moves {
    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        (!cx.membership.homes.moving.is_empty()).then_some(self.due)
    }

    /// Notes the end of a read of a shard.
    pub(crate) fn end_read(&mut self, now: Instant, read: (u16, RequestId), is_complete: bool) {
        for Move { stage, .. } in self.open.values_mut() {
            if let Stage::Reading(left) = stage
                && let Some(&Read::Begun(id, level)) = left.get(&read.0)
                && id == read.1
            {
                let again = if level == Level::All { Read::DueAtQuorum } else { Read::Due };
                left.remove(&read.0);
                left.extend((!is_complete).then(|| (read.0, again(now.plus(READ_AGAIN_MS)))));
            }
        }
    }

    pub(crate) fn on_homes_changed(&mut self, cx: &Context) {
        self.due = cx.now;
        self.open.retain(|keyspace, _| cx.membership.homes.moving.contains(*keyspace));
    }

    /// Makes the steps that are possible now.
    pub(crate) fn advance(&mut self, cx: &mut Context, activity: &Activity<'_>) {
        if self.next_deadline(cx).is_none_or(|due| cx.now < due) {
            return;
        }
        self.due = cx.now.plus(TRY_EVERY_MS);
        if activity.is_in_transaction || cx.is_starting() {
            return;
        }
        for keyspace in cx.membership.homes.moving.iter() {
            let record = cx.membership.roster.homes[&keyspace].clone();
            let known = self.open.remove(&keyspace).filter(|it| it.choice == record.choice);
            let (stage, fencing) = known.map_or((Stage::Begun, None), |it| (it.stage, it.fencing));
            let stage = Self::advance_move(cx, activity, keyspace, &record, stage);
            let fencing = Self::fence_absent(cx, activity.primaries, keyspace, &record, fencing);
            self.open.insert(keyspace, Move { choice: record.choice, stage, fencing });
        }
    }

    /// Fences the absent members of this datacenter in the shards that this node leads. It must
    /// still lead them a lease after a majority has stopped: then no later term was voted for
    /// before that, and the primary of an earlier one has stepped down.
    fn fence_absent(
        cx: &mut Context,
        primaries: &Primaries,
        keyspace: Keyspace,
        record: &HomeRecord,
        fencing: Option<(ShardSet, Instant)>,
    ) -> Option<(ShardSet, Instant)> {
        let me = cx.config.me;
        let is_absent =
            |node: &NodeId| *node != me && cx.topology.is_near(*node) && !cx.is_responsive(*node);
        let awaited = awaited(&cx.membership.roster, record, me).map(|(node, _)| node);
        let absent: Vec<NodeId> = awaited.filter(is_absent).collect();
        let step_of = |node| record.steps.get(&node).copied();
        if absent.is_empty()
            || !record.may_skip_absent
            || step_of(me).is_some_and(|step| step < MoveStep::Stopped)
        {
            return None;
        }
        marks::hit!(absent_member_delays_home_move);
        let leased = primaries.leased(cx.now);
        match fencing {
            Some((_, since)) if cx.now < since.plus(UNANSWERED_MS) => fencing,
            Some((shards, _)) => {
                let shards = shards.iter().filter(|shard| leased.contains(*shard)).collect();
                fence(cx, keyspace, &absent, &shards);
                None
            }
            None => {
                let has_stopped = |node| node == me || step_of(node) >= Some(MoveStep::Stopped);
                let is_stopped = |shard: &u16| {
                    meet_level(Level::LocalQuorum, cx.write_sets(*shard), has_stopped)
                };
                let shards: ShardSet = leased.iter().filter(is_stopped).collect();
                (!shards.is_empty()).then_some((shards, cx.now))
            }
        }
    }

    fn advance_move(
        cx: &mut Context,
        activity: &Activity<'_>,
        keyspace: Keyspace,
        record: &HomeRecord,
        stage: Stage,
    ) -> Stage {
        let left: VecMap<NodeId, MoveStep> =
            awaited(&cx.membership.roster, record, cx.config.me).collect();
        let have_all_stopped = left.values().all(|step| *step == MoveStep::Stopped);
        match (left.get(&cx.config.me), stage) {
            (
                Some(step @ (MoveStep::Asked | MoveStep::Draining)),
                Stage::Draining(last, mut proposals),
            ) => {
                // A write whose client has got an error still takes effect if the next primary has
                // it. A forced change does not wait for a datacenter that may never have one.
                proposals.retain(|(shard, dot)| is_undecided(cx, *shard, *dot));
                let is_decided = proposals.is_empty() || record.choice.is_forced;
                if !is_decided {
                    marks::hit!(home_move_awaits_proposals);
                }
                let have_calls_ended = activity.calls.oldest().is_none_or(|oldest| last < oldest);
                if have_calls_ended && is_decided {
                    take_step(cx, keyspace, MoveStep::Stopped);
                } else if have_calls_ended && *step == MoveStep::Asked {
                    // This node may be the only one that is fit to be primary and decide them, and
                    // members that have stopped vote for none that may not have heard of the move.
                    take_step(cx, keyspace, MoveStep::Draining);
                }
                Stage::Draining(last, proposals)
            }
            (Some(MoveStep::Asked | MoveStep::Draining), _) if !(activity.may_write)(keyspace) => {
                Stage::Draining(cx.new_request(), last_proposals(cx))
            }
            (Some(MoveStep::Stopped), Stage::Reading(mut left)) => {
                Self::catch_up(cx, record, &mut left);
                if left.is_empty() {
                    take_step(cx, keyspace, MoveStep::CaughtUp);
                }
                Stage::Reading(left)
            }
            (Some(MoveStep::Stopped), _) if have_all_stopped => {
                Stage::Reading(cx.replicas.shards().map(|shard| (shard, Read::First)).collect())
            }
            (_, stage) => stage,
        }
    }

    /// Starts to fetch what other owners have. A shard that is not served is fetched anyway.
    fn catch_up(cx: &mut Context, record: &HomeRecord, left: &mut VecMap<u16, Read>) {
        let is_forced = record.choice.is_forced;
        let has_caught_up = |node| record.steps.get(&node) == Some(&MoveStep::CaughtUp);
        left.retain(|shard, _| cx.serves(*shard));
        let mut open_count = left.values().filter(|read| matches!(read, Read::Begun(..))).count();
        for (shard, read) in left {
            let levels = if is_forced {
                &LEVELS[..]
            } else if meet_level(Level::LocalQuorum, cx.write_sets(*shard), has_caught_up) {
                &LATE_LEVELS[..]
            } else {
                &LEVELS[..SAFE_LEVELS_COUNT]
            };
            let owners = cx.topology.owners(*shard);
            // A process that hangs keeps its links.
            let answers = |node| {
                (node == cx.config.me || cx.is_responsive(node))
                    && (!is_forced || record.steps.contains_key(&node))
            };
            let is_met = |level: &&Level| Requirement::new(**level, &owners).can_be_met(answers);
            let (due, may_ask_all) = match *read {
                Read::First => (cx.now, true),
                Read::Begun(..) => continue,
                _ if open_count >= REPEATED_COUNT_MAX => {
                    marks::hit!(new_home_defers_repeated_read);
                    continue;
                }
                Read::Due(due) => (due, true),
                Read::DueAtQuorum(due) => {
                    marks::hit!(new_home_falls_back_to_quorum);
                    (due, false)
                }
            };
            let mut levels = levels.iter().filter(|level| may_ask_all || **level != Level::All);
            if due <= cx.now
                && let Some(level) = levels.find(is_met)
            {
                let id = cx.new_request();
                *read = Read::Begun(id, *level);
                open_count += 1;
                cx.then(Next::FetchShard { id, shard: *shard, level: *level });
            }
        }
    }
}

/// The last undecided proposal of each shard and actor, whether it is applied here or only held.
fn last_proposals(cx: &Context) -> Vec<(u16, Dot)> {
    let mut lasts = Vec::new();
    for (shard, replica) in cx.replicas.iter().filter(|(_, replica)| replica.has_undecided()) {
        for clock in [replica.clock(), &replica.held()] {
            let undecided = clock.lasts().filter(|dot| is_undecided(cx, shard, *dot));
            lasts.extend(undecided.map(|dot| (shard, dot)));
        }
    }
    lasts
}

fn is_undecided(cx: &Context, shard: u16, dot: Dot) -> bool {
    cx.replicas.get(shard).is_some_and(|replica| replica.is_proposed(dot) || replica.is_held(dot))
}
