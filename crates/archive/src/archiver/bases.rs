//! Bases: when one is due, pinning its checkpoint, and copying that while the log is followed.
//!
//! No log is read from the request for a pin until its checkpoint is known. So the archive is never
//! ahead of the checkpoint by anything that the node has logged, and a base can have exactly the
//! state of a point in the archive's log.

use std::collections::VecDeque;

use causality::{Instant, NodeId};
use sorted::VecMap;
use wire::archive::{Request, Response};

use super::choice::Role;
use super::pass::Pass;
use super::source::{Seen, Task};
use super::{Archiver, Notice};
use crate::error::Error;
use crate::mutation::Mutation;
use crate::names::base_name;
use crate::records::{Base, BasePart, BaseState, Doubt, Record};

/// The pause after an attempt at a base has failed, in the time of so many objects.
const RETRY_INTERVALS_COUNT: u64 = 5;
/// A log that outgrows its base brings the next base forward, to this part of the interval at most.
/// Each base is an object for each shard, however little they hold.
pub(crate) const EARLIEST_PART: u64 = 24;

/// A request for a pinned checkpoint.
#[derive(Debug)]
pub(super) struct Pinning {
    pub(super) shards: Vec<u16>,
    pub(super) pin: Option<u64>,
}

/// A base that is being copied.
#[derive(Debug)]
pub(super) struct Copy {
    id: u64,
    /// The object with its record. No part is written before it, since another archiver may
    /// overtake this one and use the same id.
    log: u64,
    pin: u64,
    /// The shards that are not read to their end.
    shards: VecDeque<u16>,
    next_page: u64,
    next_part: u32,
    part_counts: VecMap<u16, u32>,
    part: BasePart,
    /// A part that waits for the bucket, with its name.
    sealed: Option<(String, Vec<u8>)>,
    pub(super) size: u64,
    /// The next page is not asked for before this time, in microseconds.
    due_us: u64,
}

impl Pinning {
    pub(super) fn request(&self) -> Request {
        self.pin.map_or_else(|| Request::Pin(self.shards.clone()), Request::Pinned)
    }
}

impl Copy {
    pub(super) fn request(&self, now: Instant) -> Option<Request> {
        let (pin, shard, number) = (self.pin, *self.shards.front()?, self.next_page);
        (self.next_deadline()? <= now).then_some(Request::Page { pin, shard, number })
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        (self.sealed.is_none() && !self.shards.is_empty()).then_some(Instant(self.due_us / 1_000))
    }
}

impl Archiver {
    /// Asks for a pin if any of the shards needs a base and the node can give one now.
    pub(super) fn begin_base(&mut self, node: NodeId, head: &Seen, shards: &[u16]) -> bool {
        let source = &self.sources[&node];
        if source.copy.is_some() || self.now < source.no_pin_before {
            return false;
        }
        let those = |is_so: &dyn Fn(u16) -> bool| -> Vec<u16> {
            let is_all = head.is_one_scope && shards.iter().any(|shard| is_so(*shard));
            shards.iter().copied().filter(|shard| is_all || is_so(*shard)).collect()
        };
        let mut shards = those(&|shard| self.shards[usize::from(shard)].broken.is_some());
        if shards.is_empty() {
            let catalog = &self.writer.catalog;
            // One busy shard must not have all others copied again and again.
            let sizes = catalog.shards.iter().map(|shard| shard.log_size);
            let mean = sizes.fold(0, u64::saturating_add) / catalog.shards.len().max(1) as u64;
            shards = those(&|shard| {
                let log_size = if head.is_one_scope { mean } else { catalog.shard(shard).log_size };
                self.is_base_due(head, shard, log_size)
            });
        }
        let (source, is_any) =
            (self.sources.get_mut(&node).expect("it is there"), !shards.is_empty());
        if is_any {
            source.begin(self.now, Task::Pinning(Pinning { shards, pin: None }));
        }
        is_any
    }

    pub(super) fn on_pinning(&mut self, node: NodeId, pinning: Pinning, response: Response) {
        let source = self.sources.get_mut(&node).expect("it has answered");
        let Pinning { shards, pin } = pinning;
        match (pin, response) {
            (None, Response::Pin(pin)) => {
                source.begin(self.now, Task::Pinning(Pinning { shards, pin: Some(pin) }));
            }
            (Some(pin), Response::Head(head)) => {
                let head = source.complete(*head, &self.options.datacenter);
                if !shards.iter().all(|shard| head.shards.contains_key(shard)) {
                    return self.end_pin(node, Some(pin));
                }
                if let Some(why) = shards.iter().find_map(|it| self.shards[usize::from(*it)].broken)
                {
                    return self.break_with_base(node, (&head, pin), &shards, why);
                }
                let mut pass = Pass::new(&self.writer.catalog, head, shards, Role::Best);
                pass.pin = Some(pin);
                self.begin_pass(node, pass);
            }
            (_, Response::Failed(why)) => {
                self.notices.push(Notice::Failed(node, why));
                self.end_pin(node, pin);
            }
            _ => self.end_pin(node, pin),
        }
    }

    /// Takes a checkpoint as a base, if the log has led exactly to it.
    pub(super) fn continue_with_base(&mut self, node: NodeId, pass: &Pass, pin: u64) {
        let Pass { head, shards, .. } = pass;
        let catalog = &self.writer.catalog;
        if !shards.iter().all(|shard| head.shards[shard].clock.covers(catalog.clock(*shard))) {
            return self.end_pin(node, Some(pin));
        }
        let time = head.time.dated(self.floor(shards).max(head.time.date));
        let base = Base::begin(catalog, time, shards.iter().map(|it| (*it, None)).collect());
        let is_cut_off = |shard: &u16| {
            let last = catalog.bases_of(*shard).rfind(|base| base.is_complete());
            last.is_some_and(|base| catalog.losses.cuts_off(base))
        };
        let why = if shards.iter().any(is_cut_off) { "objects were lost" } else { "it is due" };
        self.begin_copy((node, pin), base, VecMap::new(), why);
    }

    /// Ends a pin that is of no use, and pauses before the next.
    pub(super) fn end_pin(&mut self, node: NodeId, pin: Option<u64>) {
        let source = self.sources.get_mut(&node).expect("it has answered");
        if let Some(pin) = pin {
            source.pins_to_end.push(pin);
            source.no_pin_before = self.now.plus(RETRY_INTERVALS_COUNT * self.options.interval_ms);
        }
    }

    pub(super) fn on_page(&mut self, node: NodeId, response: Response) {
        let Some(copy) = self.sources.get_mut(&node).and_then(|it| it.copy.as_mut()) else {
            return;
        };
        let Response::Page { state, rows, is_last } = response else {
            if let Response::Failed(why) = response {
                self.notices.push(Notice::Failed(node, why));
            }
            return self.abandon_copy(node);
        };
        let size = rows.len() as u64;
        // The time that a page has taken counts, but an idle time saves nothing up.
        let since = copy.due_us.max(self.now.minus(50).0 * 1_000);
        copy.due_us = since + size * 1_000_000 / self.options.base_rate.max(1);
        (copy.size, copy.next_page) = (copy.size + size, copy.next_page + 1);
        let part = &mut copy.part;
        (part.state, part.is_last) = (part.state.take().or(state), is_last);
        part.pages.push(rows);
        if is_last || part.pages.iter().map(Vec::len).sum::<usize>() >= self.options.object_size {
            let name = base_name(copy.id, copy.shards[0], copy.next_part);
            let sealed = self.writer.archive.seal(&name, &std::mem::take(part));
            (copy.sealed, copy.next_part) = (Some((name, sealed)), copy.next_part + 1);
        }
        if is_last {
            let shard = copy.shards.pop_front().filter(|_| copy.next_part > 1);
            copy.part_counts.extend(shard.zip(Some(copy.next_part)));
            (copy.next_page, copy.next_part) = (0, 0);
        }
    }

    /// Writes the parts that wait, and ends the bases that are complete with them.
    pub(super) fn store_parts(&mut self) -> Result<(), Error> {
        for node in self.sources.keys().copied().collect::<Vec<_>>() {
            let source = self.sources.get_mut(&node).expect("it is listed");
            let is_recorded = |copy: &&mut Copy| copy.log < self.writer.stored_count();
            let Some(copy) = source.copy.as_mut().filter(is_recorded) else { continue };
            if let Some((name, sealed)) = &copy.sealed {
                self.writer.archive.put(name, sealed)?;
                copy.sealed = None;
            }
            if let Some(copy) = source.copy.take_if(|copy| copy.shards.is_empty()) {
                source.pins_to_end.push(copy.pin);
                self.end_base(copy.id, BaseState::Complete(copy.size), copy.part_counts);
            }
        }
        Ok(())
    }

    pub(super) fn abandon_copy(&mut self, node: NodeId) {
        if let Some(copy) = self.sources.get_mut(&node).and_then(|source| source.copy.take()) {
            self.end_pin(node, Some(copy.pin));
            self.end_base(copy.id, BaseState::Abandoned, VecMap::new());
        }
    }

    pub(super) fn end_base(&mut self, id: u64, state: BaseState, part_counts: VecMap<u16, u32>) {
        self.notices.push(Notice::BaseEnded(id, state));
        self.writer.push(Record::Copied { id, state, part_counts });
    }

    /// Takes a checkpoint in place of all that the archive has of some shards.
    fn break_with_base(
        &mut self,
        node: NodeId,
        (head, pin): (&Seen, u64),
        shards: &[u16],
        why: &'static str,
    ) {
        let catalog = &mut self.writer.catalog;
        let bookmarks = catalog.bookmarks.entry(node).or_default();
        bookmarks.extend(shards.iter().map(|shard| (*shard, head.bookmark)));
        let is_hidden = self.writer.archive.is_mutated(Mutation::GapIgnored);
        let ended = |shard: &u16| match is_hidden {
            true => (*shard, Some(head.time.date)),
            false => (*shard, Some(catalog.shard(*shard).through)),
        };
        let base = Base::begin(catalog, head.time, shards.iter().map(ended).collect());
        let clocks = shards.iter().map(|shard| (*shard, head.shards[shard].clock.clone()));
        self.begin_copy((node, pin), base, clocks.collect(), why);
        shards.iter().for_each(|shard| self.shards[usize::from(*shard)] = Default::default());
        if head.is_unordered && !self.writer.archive.is_mutated(Mutation::DisorderIgnored) {
            let doubt = (head.time.date, Doubt::Partial);
            self.doubt(shards, doubt, "the node's causal order is suspended");
        }
    }

    fn begin_copy(
        &mut self,
        (node, pin): (NodeId, u64),
        base: Base,
        clocks: VecMap<u16, causality::Clock>,
        why: &'static str,
    ) {
        self.notices.push(Notice::BaseBegun(base.id, base.shards.len(), why));
        self.sources.get_mut(&node).expect("it has answered").copy = Some(Copy {
            id: base.id,
            log: base.log,
            pin,
            shards: base.shards.keys().copied().collect(),
            next_page: 0,
            next_part: 0,
            part_counts: VecMap::new(),
            part: BasePart::default(),
            sealed: None,
            size: 0,
            due_us: 0,
        });
        self.writer.push(Record::Base { base, clocks });
    }

    fn is_base_due(&self, head: &Seen, shard: u16, log_size: u64) -> bool {
        let (catalog, interval_ms) = (&self.writer.catalog, self.options.base_interval_ms);
        for base in catalog.bases_of(shard).rev() {
            let size = match base.state {
                BaseState::Copying => return false,
                BaseState::Abandoned if base.breaks(shard) => break,
                BaseState::Abandoned => continue,
                BaseState::Complete(_) if catalog.losses.cuts_off(base) => break,
                BaseState::Complete(size) => size / base.shards.len() as u64,
            };
            let (age_ms, progress) =
                (head.time.date.minus(base.time.date.0).0, catalog.shard(shard));
            let is_outgrown = log_size > size.max(self.options.object_size as u64);
            return progress.doubt.is_none()
                && (age_ms >= interval_ms || is_outgrown && age_ms >= interval_ms / EARLIEST_PART);
        }
        true
    }
}
