//! One node as the archiver knows it: its last head, and what it is being asked.

use causality::{Actor, Clock, Instant, Millis, NodeId, Sealed};
use sorted::{VecMap, VecSet};
use wire::archive::{Head, Report, Request, Sum};

use super::bases::{Copy, Pinning};
use super::pass::Pass;
use crate::records::Time;

/// A node may say `Later` for this long.
const LATER_MS_MAX: u64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) address: String,
    /// Its last head, unless it has failed since.
    pub(super) seen: Option<Seen>,
    /// The retired actors of its last head, and their hash.
    sealed: (u64, VecMap<u16, Sealed>),
    /// By shard, an earlier head that becomes a bookmark once the archive covers its clock.
    pub(super) candidates: VecMap<u16, (Instant, u64, Clock)>,
    pub(super) asked: Option<Asked>,
    pub(super) task: Option<Task>,
    pub(super) copy: Option<Copy>,
    pub(super) pins_to_end: Vec<u64>,
    pub(super) next_head: Instant,
    /// The task's next request waits until then.
    pub(super) not_before: Instant,
    /// When the task last got on.
    pub(super) advanced_at: Instant,
    pub(super) no_pin_before: Instant,
    pub(super) summed_at: Option<Instant>,
    /// For how many shards it was last said to be followed.
    pub(super) followed_count: usize,
    pub(super) is_failed: bool,
}

/// What the open request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    Head,
    Task,
    Page,
    Unpin,
}

/// Work during which no other node is read for its shards.
#[derive(Debug)]
pub(super) enum Task {
    Passing(Box<Pass>),
    Pinning(Pinning),
}

/// A head, with whole clocks.
#[derive(Clone, Debug)]
pub(super) struct Seen {
    pub(super) actor: Actor,
    pub(super) position: u64,
    pub(super) bookmark: u64,
    pub(super) time: Time,
    /// The date of [`Head::complete_before`]. Writes from other datacenters may be later.
    pub(super) complete_before: Millis,
    /// The members in the archiver's datacenter.
    pub(super) near: VecSet<NodeId>,
    pub(super) is_unordered: bool,
    pub(super) is_one_scope: bool,
    pub(super) shards: VecMap<u16, SeenShard>,
}

#[derive(Clone, Debug)]
pub(super) struct SeenShard {
    pub(super) clock: Clock,
    pub(super) sealed: Sealed,
    pub(super) is_primary: bool,
    pub(super) sum: Option<Sum>,
}

impl Task {
    pub(super) fn shards(&self) -> &[u16] {
        match self {
            Self::Passing(pass) => &pass.shards,
            Self::Pinning(pinning) => &pinning.shards,
        }
    }

    pub(super) const fn pin(&self) -> Option<u64> {
        match self {
            Self::Passing(pass) => pass.pin,
            Self::Pinning(pinning) => pinning.pin,
        }
    }
}

impl Source {
    /// `has_room` is false while the bucket lags behind.
    pub(super) fn next_request(
        &mut self,
        now: Instant,
        report: Option<&Report>,
        has_room: bool,
    ) -> Option<Request> {
        if self.asked.is_some() {
            return None;
        }
        let (asked, request) = match &self.task {
            _ if !self.is_failed && !self.pins_to_end.is_empty() => {
                (Asked::Unpin, Request::Unpin(self.pins_to_end.pop()?))
            }
            Some(_) if now < self.not_before => return None,
            Some(_) if !has_room => {
                (self.not_before, self.advanced_at) = (now.plus(100), now);
                return None;
            }
            Some(Task::Passing(pass)) => (Asked::Task, pass.request()),
            Some(Task::Pinning(pinning)) => (Asked::Task, pinning.request()),
            None if now >= self.next_head => {
                (Asked::Head, Request::Head { sealed_hash: self.sealed.0, report: report.cloned() })
            }
            None => (Asked::Page, self.copy.as_ref()?.request(now)?),
        };
        self.asked = Some(asked);
        Some(request)
    }

    pub(super) fn begin(&mut self, now: Instant, task: Task) {
        (self.task, self.advanced_at) = (Some(task), now);
    }

    pub(super) fn forget_head(&mut self, next_head: Instant) {
        (self.seen, self.next_head) = (None, next_head);
        self.followed_count = 0;
    }

    /// Completes a head with the retired actors that it has left out.
    pub(super) fn complete(&mut self, head: Head, datacenter: &str) -> Seen {
        let time = Time { date: head.date(), cluster: head.time };
        if let Some(sealed) = head.sealed {
            self.sealed = (head.sealed_hash, sealed);
        }
        let (count, is_one_scope) = (head.cluster.shard_count, head.is_one_scope);
        // Where transactions span shards, a node is followed for all of them or for none.
        let has_all = (0..count).all(|shard| head.shards.contains_key(&shard));
        let leads_all = head.shards.values().all(|shard| shard.is_primary);
        let mut shards = VecMap::new();
        for (shard, mut told) in head.shards {
            let sealed = self.sealed.1.get(&shard).cloned().unwrap_or_default();
            sealed.add_to(&mut told.clock);
            let is_primary = told.is_primary && (leads_all || !is_one_scope);
            if shard < count && (has_all || !is_one_scope) {
                shards.insert(
                    shard,
                    SeenShard { clock: told.clock, sealed, is_primary, sum: told.sum },
                );
            }
        }
        let near = head.cluster.members.iter().filter(|(_, (own, _))| own == datacenter);
        Seen {
            actor: head.actor,
            position: head.position,
            bookmark: head.bookmark,
            time,
            complete_before: time.date_of(head.complete_before),
            near: near.map(|(node, _)| *node).collect(),
            is_unordered: head.is_unordered,
            is_one_scope,
            shards,
        }
    }

    pub(super) fn may_wait(&self, now: Instant) -> bool {
        now.since(self.advanced_at) < LATER_MS_MAX
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let of_copy = self.copy.as_ref().and_then(Copy::next_deadline);
        self.asked.is_none().then(|| match self.task {
            Some(_) => self.not_before,
            None => of_copy.map_or(self.next_head, |due| due.min(self.next_head)),
        })
    }
}
