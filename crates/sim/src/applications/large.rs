//! A bitmap and large sets, which all datacenters write. On half of the machines a few dozen
//! elements count as many.
//!
//! - A bit or member whose write was answered is there in the end, unless one tried to remove it.
//! - One whose removal was answered is gone, and a bit that no client tried to set is clear.
//! - Deletions, copies and flushes beside them leave the replicas equal, as in every run.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use crate::workload::SCRATCH_DATABASE;

/// A chunk has about forty of the bits that are set.
const BITS_APART: usize = 101;
/// A new set begins after so many jobs.
const JOBS_PER_SET: usize = 256;
/// How many members are added or removed at once.
const BATCH_COUNT: usize = 44;

/// One job; a number is that of the job which has added the item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LargeJob {
    Add(Item),
    Remove(Item),
    /// Something on keys of which nothing is promised.
    Churn(usize),
    LookAtBits,
    LookAtSet(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    Bit(usize),
    Batch(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Unknown,
    There,
    Gone,
}

/// What clients have asked for and were told.
#[derive(Debug, Default)]
pub(super) struct Large {
    items: BTreeMap<Item, Fate>,
    looks: Vec<LargeJob>,
}

fn members(batch: usize) -> impl Iterator<Item = String> {
    (0..BATCH_COUNT).map(move |at| format!("{batch}.{at}"))
}

impl Large {
    pub(super) fn draw(&self, rng: &mut Rng, number: usize) -> LargeJob {
        let item = if rng.u8(..4) == 0 { Item::Batch } else { Item::Bit };
        let recent = self.items.range(..item(number)).rev().nth(rng.usize(..8));
        match (rng.u8(..8), recent) {
            (0 | 1, Some((item, Fate::There))) => LargeJob::Remove(*item),
            (2 | 3, _) => LargeJob::Churn(rng.usize(..)),
            _ => LargeJob::Add(item(number)),
        }
    }

    pub(super) fn command(&mut self, job: LargeJob) -> String {
        if let LargeJob::Add(item) | LargeJob::Remove(item) = job {
            self.items.insert(item, Fate::Unknown);
        }
        let batch = |at| members(at).collect::<Vec<_>>().join(" ");
        match job {
            LargeJob::Add(Item::Bit(at)) => format!("SETBIT bits {} 1", at * BITS_APART),
            LargeJob::Remove(Item::Bit(at)) => {
                format!("BITFIELD bits SET u1 {} 0", at * BITS_APART)
            }
            LargeJob::Add(Item::Batch(at)) => {
                format!("SADD set{} {}", at / JOBS_PER_SET, batch(at))
            }
            LargeJob::Remove(Item::Batch(at)) => {
                format!("SREM set{} {}", at / JOBS_PER_SET, batch(at))
            }
            LargeJob::Churn(dice) => {
                let (key, other) = (dice / 16 % 3, dice / 48 % 3);
                let command = match dice % 16 {
                    0..3 => format!("RPUSH {{l}}{key} {}", batch(0)),
                    3 => format!("LTRIM {{l}}{key} 0 {other}"),
                    4 => format!("RENAME {{l}}{key} {{l}}{other}"),
                    5 => format!("UNLINK {{l}}{key}"),
                    6 => format!("EXPIRE {{l}}{key} 1"),
                    7..10 => format!("HSET h {} {}", batch(key), batch(other)),
                    10 => format!("HINCRBY h n{key} 1"),
                    11 => "DEL h".to_owned(),
                    12 => format!("SET b{key} text EX 2"),
                    13 | 14 => format!("SETBIT b{key} {} 1", dice % 20_000),
                    _ => "FLUSHDB".to_owned(),
                };
                format!("SELECT {SCRATCH_DATABASE}\n{command}")
            }
            LargeJob::LookAtBits => {
                let fields = self.bits().map(|(at, _)| format!(" GET u1 {}", at * BITS_APART));
                format!("BITCOUNT bits\nBITFIELD_RO bits GET u1 1{}", fields.collect::<String>())
            }
            LargeJob::LookAtSet(set) => format!("SMEMBERS set{set}"),
        }
    }

    /// Checks the replies to a job.
    pub(super) fn check(&mut self, job: LargeJob, replies: &[Vec<String>]) -> Result<(), String> {
        let found: Vec<(Item, Fate, bool)> = match job {
            LargeJob::Add(item) => {
                self.items.insert(item, Fate::There);
                return Ok(());
            }
            LargeJob::Remove(item) => {
                // Another datacenter may not have had it yet.
                let count = if matches!(item, Item::Bit(_)) { 1 } else { BATCH_COUNT };
                self.items
                    .extend((replies[0][0] == count.to_string()).then_some((item, Fate::Gone)));
                return Ok(());
            }
            LargeJob::Churn(_) => return Ok(()),
            LargeJob::LookAtBits => {
                let bits = replies[1][1..].iter().map(|bit| bit == "1");
                if replies[0][0] != bits.clone().filter(|is_set| *is_set).count().to_string() {
                    return Err("a bit is set that no client has set".to_owned());
                }
                self.bits()
                    .zip(bits)
                    .map(|((at, fate), is_set)| (Item::Bit(at), fate, is_set))
                    .collect()
            }
            LargeJob::LookAtSet(set) => {
                let there: &BTreeSet<&String> = &replies[0].iter().collect();
                let batches = self.batches().filter(|(at, _)| at / JOBS_PER_SET == set);
                let each = |(at, fate)| {
                    members(at).map(move |one| (Item::Batch(at), fate, there.contains(&one)))
                };
                batches.flat_map(each).collect()
            }
        };
        self.looks.push(job);
        found.into_iter().try_for_each(|one| match one {
            (item, Fate::There, false) => Err(format!("{item:?} was lost")),
            (item, Fate::Gone, true) => Err(format!("{item:?} came back")),
            _ => Ok(()),
        })
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self) -> impl Iterator<Item = LargeJob> {
        let sets: BTreeSet<usize> = self.batches().map(|(at, _)| at / JOBS_PER_SET).collect();
        let bits = self.bits().next().map(|_| LargeJob::LookAtBits);
        let all = sets.into_iter().map(LargeJob::LookAtSet).chain(bits);
        all.filter(|job| !self.looks.contains(job))
    }

    fn bits(&self) -> impl Iterator<Item = (usize, Fate)> {
        self.items.iter().filter_map(|(item, fate)| match item {
            Item::Bit(at) => Some((*at, *fate)),
            Item::Batch(_) => None,
        })
    }

    fn batches(&self) -> impl Iterator<Item = (usize, Fate)> {
        self.items.iter().filter_map(|(item, fate)| match item {
            Item::Batch(at) => Some((*at, *fate)),
            Item::Bit(_) => None,
        })
    }
}
