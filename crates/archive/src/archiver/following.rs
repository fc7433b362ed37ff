//! Following a node: what a head begins, and what a pass over its log adds to the archive.

use causality::{Clock, Millis, NodeId};
use sorted::{VecMap, VecSet};
use wire::archive::{Cluster, Head, Response};

use super::choice::Role;
use super::pass::{Pass, SKEW_MS_MAX, Status};
use super::source::{Seen, SeenShard, Task};
use super::{Archiver, Notice, SPARE_POLL_MS};
use crate::catalog::STEP_BACK_MS_MAX;
use crate::mutation::Mutation;
use crate::records::{Doubt, Record};

/// A head that the archive has not covered in this time has operations that it will never get.
const CANDIDATE_MS_MAX: u64 = 30_000;
/// The cluster's digests are recorded once in so many objects' time.
const SUMS_INTERVALS_COUNT: u64 = 5;
/// A write may count this much later than it was made; more makes the time between doubtful.
const LATE_MS_MAX: u64 = 100;

impl Archiver {
    pub(super) fn on_head(&mut self, node: NodeId, head: Head) {
        if !self.writer.archive.is_of(&head.cluster) || head.actor.node() != node {
            return self.fail(node, "a different node responds at its address".into());
        }
        let (cluster, now) = (head.cluster.clone(), self.now);
        let source = self.sources.get_mut(&node).expect("it has answered");
        let mut seen = source.complete(head, &self.options.datacenter);
        if self.writer.archive.is_mutated(Mutation::ProposalHoldsDatesBack) {
            seen.time = seen.time.at(seen.complete_before);
        }
        (source.seen, source.is_failed) = (Some(seen.clone()), false);
        self.note_bookmarks(node, &seen);
        let chosen = self.shards_for(node, &seen);
        let is_needed = chosen.is_some() || self.is_searching();
        let source = self.sources.get_mut(&node).expect("it has answered");
        source.next_head = now.plus(if is_needed { self.options.poll_ms } else { SPARE_POLL_MS });
        let Some((role, mut shards)) = chosen else {
            source.followed_count = 0;
            return;
        };
        if role == Role::Best {
            if std::mem::replace(&mut source.followed_count, shards.len()) != shards.len() {
                self.notices.push(Notice::Following(node, shards.len()));
            }
            self.note_cluster(cluster);
            self.find_breaks(&seen, &shards);
            if self.begin_base(node, &seen, &shards) {
                return;
            }
        }
        shards.retain(|shard| self.shards[usize::from(*shard)].broken.is_none());
        if !shards.is_empty() {
            self.begin_pass(node, Pass::new(&self.writer.catalog, seen, shards, role));
        }
    }

    pub(super) fn begin_pass(&mut self, node: NodeId, pass: Pass) {
        if pass.is_needless() {
            return self.complete_pass(node, &pass);
        }
        let source = self.sources.get_mut(&node).expect("it has answered");
        source.begin(self.now, Task::Passing(Box::new(pass)));
    }

    pub(super) fn on_log(&mut self, node: NodeId, mut pass: Box<Pass>, response: Response) {
        let limits = (&self.writer.archive, self.options.buffer_size);
        let status = match response {
            Response::Log { start, next, records } => {
                pass.read(limits, (start, next), &records).unwrap_or(Status::Incomplete)
            }
            Response::Failed(why) => {
                // The bookmark may be of a disk that has been replaced.
                self.writer.catalog.bookmarks.remove(&node);
                self.notices.push(Notice::Failed(node, why));
                Status::Incomplete
            }
            _ => return self.end_pin(node, pass.pin),
        };
        self.store_units(&mut pass, status);
        match status {
            Status::Reading => {
                let source = self.sources.get_mut(&node).expect("it has answered");
                source.begin(self.now, Task::Passing(pass));
            }
            Status::Complete => self.complete_pass(node, &pass),
            Status::Incomplete if pass.pin.is_some() => self.end_pin(node, pass.pin),
            Status::Incomplete => self.fail_pass(node, &pass),
        }
    }

    /// The earliest date that the next unit of some shards may have.
    pub(super) fn floor(&self, shards: &[u16]) -> Millis {
        shards.iter().map(|shard| self.writer.catalog.shard(*shard).floor).max().unwrap_or_default()
    }

    /// Notes that shards are doubtful from a date on, unless they are already.
    pub(super) fn doubt(
        &mut self,
        shards: &[u16],
        (from, doubt): (Millis, Doubt),
        why: &'static str,
    ) {
        let is_known = |shard: &&u16| {
            self.writer.catalog.shard(**shard).doubt.is_some_and(|(_, known)| known >= doubt)
        };
        let shards: Vec<u16> = shards.iter().filter(|shard| !is_known(shard)).copied().collect();
        if !shards.is_empty() {
            self.notices.push(Notice::Doubtful(why));
            self.writer.push(Record::Doubt { from, doubt, shards });
        }
    }

    /// The date up to which all of some shards are archived.
    fn through(&self, shards: &[u16]) -> Millis {
        shards
            .iter()
            .map(|shard| self.writer.catalog.shard(*shard).through)
            .min()
            .unwrap_or_default()
    }

    fn store_units(&mut self, pass: &mut Pass, status: Status) {
        let (head, archive) = (pass.head.time, self.writer.archive.clone());
        let mut floor = self.floor(&pass.shards);
        let open = self.through(&pass.shards).plus(1);
        for unit in pass.take_units(status) {
            // A neighbour whose clock is ahead may have made it after what this node calls now.
            let made = head.date_of(unit.time).min(head.date.plus(SKEW_MS_MAX));
            floor =
                if archive.is_mutated(Mutation::TimeNotClamped) { made } else { floor.max(made) };
            if unit.is_unordered && !archive.is_mutated(Mutation::DisorderIgnored) {
                self.doubt(
                    &pass.shards,
                    (floor, Doubt::Partial),
                    "the node's causal order is suspended",
                );
            }
            // A node that was behind has logged the writes of a long time as one unit.
            if let Some(from) = unit.earliest.map(|time| head.date_of(time).max(open))
                && from.plus(LATE_MS_MAX) < floor
                && !archive.is_mutated(Mutation::LatenessUnsaid)
            {
                self.writer.push(Record::Late { from, until: floor.minus(1) });
            }
            self.writer.push(Record::Unit { time: head.dated(floor), entries: unit.entries });
        }
    }

    fn fail_pass(&mut self, node: NodeId, pass: &Pass) {
        for shard in &pass.shards {
            let state = &mut self.shards[usize::from(*shard)];
            match (&mut state.detour, pass.role) {
                (Some((_, tried)), Role::Detour) => _ = tried.insert(node),
                (Some(_), Role::Best) => {
                    (state.detour, state.broken) =
                        (None, Some("no node has the log since the last one"));
                }
                (None, _) => state.detour = Some((self.now, VecSet::new())),
            }
        }
    }

    fn complete_pass(&mut self, node: NodeId, pass: &Pass) {
        let Pass { head, shards, .. } = pass;
        let bookmarks = self.writer.catalog.bookmarks.entry(node).or_default();
        bookmarks.extend(shards.iter().map(|shard| (*shard, head.bookmark)));
        for shard in shards {
            match (&mut self.shards[usize::from(*shard)].detour, pass.role) {
                (Some((_, tried)), Role::Detour) => _ = tried.insert(node),
                (detour, _) => *detour = None,
            }
        }
        if pass.role == Role::Best {
            self.judge(head, shards);
            self.record_sums(node, head, shards);
            let time = head.time.at(head.complete_before.minus(1));
            self.writer.push(Record::Through { time, shards: shards.clone() });
        }
        if let Some(pin) = pass.pin {
            self.continue_with_base(node, pass, pin);
        }
    }

    /// Begins and ends doubts, when the archive has all of a head.
    fn judge(&mut self, head: &Seen, shards: &[u16]) {
        let catalog = &self.writer.catalog;
        let is_trusted = self.writer.archive.is_mutated(Mutation::FollowerTrusted);
        let (mut followers, mut ahead, mut equal) = (Vec::new(), Vec::new(), Vec::new());
        for shard in shards.iter().copied() {
            let SeenShard { clock, is_primary, .. } = &head.shards[&shard];
            match clock.covers(catalog.clock(shard)) {
                _ if !is_primary && !is_trusted => followers.push(shard),
                false => ahead.push(shard),
                true => equal.push(shard),
            }
        }
        // The other half of a transaction may be in any shard.
        let is_whole = !head.is_unordered && (!head.is_one_scope || equal.len() == shards.len());
        equal.retain(|shard| {
            catalog.shard(*shard).doubt.is_some_and(|(_, doubt)| is_whole || doubt == Doubt::Ahead)
        });
        let from = self.through(shards).plus(1);
        self.doubt(&followers, (from, Doubt::Partial), "no primary responds");
        self.doubt(&ahead, (from, Doubt::Ahead), "the primary lacks writes that the archive has");
        if !equal.is_empty() {
            let from = self.floor(shards).max(head.complete_before);
            self.writer.push(Record::Settled { from, shards: equal });
            let is_over = self.writer.catalog.shards.iter().all(|shard| shard.doubt.is_none());
            self.notices.extend(is_over.then_some(Notice::Whole));
        }
    }

    fn record_sums(&mut self, node: NodeId, head: &Seen, shards: &[u16]) {
        let summed_at = &mut self.sources.get_mut(&node).expect("it has answered").summed_at;
        let interval_ms = SUMS_INTERVALS_COUNT * self.options.interval_ms;
        if summed_at.is_some_and(|at| self.now.since(at) < interval_ms) {
            return;
        }
        *summed_at = Some(self.now);
        let mut sums = VecMap::new();
        for shard in shards.iter().copied() {
            let SeenShard { clock, sum, .. } = &head.shards[&shard];
            let known = &mut self.shards[usize::from(shard)].sum;
            if let Some(sum) = sum.filter(|sum| known.is_none_or(|it| it.digest != sum.digest))
                && clock.covers(self.writer.catalog.clock(shard))
            {
                sums.insert(shard, *known.insert(sum));
            }
        }
        if !sums.is_empty() {
            let time = head.time.dated(self.floor(shards).max(head.complete_before));
            self.writer.push(Record::Sums { time, sums });
        }
    }

    /// Finds the shards that need a base before their log is of use.
    fn find_breaks(&mut self, head: &Seen, shards: &[u16]) {
        let catalog = &self.writer.catalog;
        let mut actors = shards.iter().flat_map(|shard| {
            catalog.clock(*shard).iter().map(|(actor, _)| head.shards[shard].clock.get(actor))
        });
        // It was emptied, and has begun again under the same name.
        let is_stranger =
            actors.next().is_some_and(|it| it.is_none()) && actors.all(|it| it.is_none());
        let keeps_lost = self.writer.archive.is_mutated(Mutation::LostWritesKept);
        for shard in shards.iter().copied() {
            let (state, seen) = (&mut self.shards[usize::from(shard)], &head.shards[&shard]);
            let lacking =
                |clock: &Clock| Some(clock.difference(&seen.clock)).filter(|it| !it.is_empty());
            let still =
                state.ahead.take().and_then(|(since, clock)| Some((since, lacking(&clock)?)));
            state.ahead = still.or_else(|| Some((self.now, lacking(catalog.clock(shard))?)));
            let is_lost = state.ahead.as_ref().is_some_and(|(since, clock)| {
                is_stranger
                    || self.now.since(*since) >= self.options.lost_after_ms
                    || clock.iter().any(|(actor, _)| seen.sealed.is_retired(actor))
            });
            let why = match catalog.shard(shard).floor {
                _ if catalog.bases_of(shard).next().is_none() => Some("there is none yet"),
                _ if !seen.is_primary => None,
                _ if is_lost && !keeps_lost => {
                    Some("the cluster has lost writes that the archive has")
                }
                date if head.time.date.plus(STEP_BACK_MS_MAX) < date => {
                    Some("the clock went backwards")
                }
                _ => None,
            };
            state.broken = state.broken.or(why);
        }
        let broken = shards.iter().find_map(|shard| self.shards[usize::from(*shard)].broken);
        if head.is_one_scope {
            self.shards.iter_mut().for_each(|state| state.broken = broken);
        }
    }

    /// Moves a node's bookmarks up to those of its heads that the archive covers.
    fn note_bookmarks(&mut self, node: NodeId, head: &Seen) {
        let candidates = &mut self.sources.get_mut(&node).expect("it has answered").candidates;
        let mut earlier = std::mem::take(candidates);
        let catalog = &mut self.writer.catalog;
        for (shard, SeenShard { clock, .. }) in &head.shards {
            let present = (self.now, head.bookmark, clock.clone());
            let is_recent = |it: &(_, _, _)| self.now.since(it.0) < CANDIDATE_MS_MAX;
            for candidate in earlier.remove(shard).filter(is_recent).into_iter().chain([present]) {
                if catalog.clock(*shard).covers(&candidate.2) {
                    catalog.bookmarks.entry(node).or_default().insert(*shard, candidate.1);
                    candidates.remove(shard);
                } else {
                    candidates.entry(*shard).or_insert(candidate);
                }
            }
        }
    }

    /// Records a view, with the latest homes that any node has told.
    fn note_cluster(&mut self, mut cluster: Cluster) {
        self.meet(&cluster);
        let known = &self.writer.catalog.cluster;
        for (keyspace, choice) in &known.homes {
            let told = cluster.homes.entry(*keyspace).or_default();
            *told = choice.max(told).clone();
        }
        if cluster != *known {
            self.writer.push(Record::Cluster(cluster));
        }
    }
}
