//! A write that a later primary has begun without never takes effect, on any node.
//!
//! That rests on disks which keep what they have acknowledged. Once a disk of its datacenter has
//! lost data, such a write may merge late, and the search for an order is told which ones did.

use std::collections::BTreeMap;
use std::time::Duration;

use causality::Dot;
use histories::Call;

use super::{Observed, since_start};
use crate::world::World;

/// How long after its client has given up a forwarded call may still run.
const RUN_DELAY_MAX: Duration = Duration::from_secs(2);

/// The ordered writes that primaries have proposed.
#[derive(Debug, Default)]
pub(crate) struct LateWrites {
    /// By the shard and dot of their first operation.
    proposed: BTreeMap<(u16, Dot), Write>,
    /// Those that a later primary has begun without.
    dropped: Vec<Write>,
    /// Those of them that have taken effect after the loss of a disk.
    merged: Vec<Write>,
    /// By machine, how many shards it has won.
    won_counts: BTreeMap<usize, u64>,
    /// The datacenters in which a disk has lost data.
    forgetful: Vec<usize>,
}

#[derive(Debug)]
struct Write {
    datacenter: usize,
    sent: Duration,
    term: u64,
    /// The first of each part.
    dots: Vec<(u16, Dot)>,
    keys: Vec<Box<[u8]>>,
}

/// The writes that have merged late.
pub(super) struct Excuses(Vec<Write>);

impl Excuses {
    /// Whether one of the writes was sent during a call.
    pub(super) fn overlap(&self, call: &Call) -> bool {
        self.during(call).next().is_some()
    }

    /// Whether one of the writes may be that of a call.
    pub(super) fn concern(&self, call: &Call) -> bool {
        let words = || call.commands.iter().flat_map(|command| command.split(' '));
        self.during(call).any(|key| words().any(|word| word.as_bytes() == key))
    }

    fn during(&self, call: &Call) -> impl Iterator<Item = &[u8]> {
        let end = call.ended.map_or(Duration::MAX, |ended| ended + RUN_DELAY_MAX);
        let writes = self.0.iter().filter(move |write| (call.begun..=end).contains(&write.sent));
        writes.flat_map(|write| &write.keys).map(|key| &key[..])
    }
}

impl LateWrites {
    pub(super) fn observe(
        &mut self,
        world: &World<'_>,
        observed: Observed<'_>,
    ) -> Result<(), String> {
        match observed {
            Observed::Turned { at } | Observed::Started { at } => {
                self.note_proposed(world, at);
                self.note_dropped(world, at);
                return self.check(world, at);
            }
            Observed::DataLost { at } => self.forgetful.push(world.machines[at].datacenter),
            _ => {}
        }
        Ok(())
    }

    pub(super) fn excuses(self) -> Excuses {
        Excuses(self.merged)
    }

    fn note_proposed(&mut self, world: &World<'_>, at: usize) {
        let Some(node) = world.machines[at].node() else { return };
        for (term, parts) in node.ordered_proposals() {
            let first_of = |part: &wire::ShardOps| (part.shard.0, part.ops.runs()[0].head().dot);
            let firsts = parts.iter().map(first_of);
            self.proposed.entry(first_of(&parts[0])).or_insert_with(|| Write {
                datacenter: world.machines[at].datacenter,
                sent: since_start(world.now),
                term,
                dots: firsts.collect(),
                keys: parts
                    .iter()
                    .flat_map(|it| it.ops.heads().map(|op| op.cell.key.clone()))
                    .collect(),
            });
        }
    }

    fn note_dropped(&mut self, world: &World<'_>, at: usize) {
        let Some(node) = world.machines[at].node() else { return };
        let won_count = node.primary_counts().won;
        if self.won_counts.insert(at, won_count) == Some(won_count) {
            return;
        }
        let is_dropped = |_: &(u16, Dot), write: &mut Write| {
            let is_later = |shard| node.own_term(shard).is_some_and(|term| term > write.term);
            let lacks = |(shard, dot): &(u16, Dot)| {
                is_later(*shard) && node.serves(*shard) && !node.has_applied(*shard, *dot)
            };
            write.datacenter == world.machines[at].datacenter && write.dots.iter().any(lacks)
        };
        self.dropped.extend(self.proposed.extract_if(.., is_dropped).map(|(_, write)| write));
    }

    fn check(&mut self, world: &World<'_>, at: usize) -> Result<(), String> {
        let Some(node) = world.machines[at].node() else { return Ok(()) };
        let is_final = |(shard, dot): &(u16, Dot)| {
            node.has_applied(*shard, *dot) && !node.is_proposed(*shard, *dot)
        };
        for write in self.dropped.extract_if(.., |write| write.dots.iter().any(is_final)) {
            if !self.forgetful.contains(&write.datacenter) {
                let (shard, dot) = write.dots[0];
                return Err(format!(
                    "n{} has the write with {dot} of shard {shard}, although a primary after term \
                     {} has begun without it",
                    at + 1,
                    write.term
                ));
            }
            self.merged.push(write);
        }
        Ok(())
    }
}
