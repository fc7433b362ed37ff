//! Stock in bounded counters, which every datacenter sells until it is sold out.
//!
//! - The takes that succeeded never exceed what was added, and no value is below zero.
//! - In the end every unit is sold, is left, or went with a call whose end is unknown.
//! - One datacenter can then take all that is left, and no more.

use std::collections::BTreeMap;

use fastrand::Rng;

use crate::setup::Setup;

/// A new item goes on sale after so many jobs.
const JOBS_PER_ITEM: usize = 20;

/// So many items are on sale at a time, so that each is still in demand after a failover.
const ON_SALE_COUNT: usize = 24;

/// One job on the item with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StockJob {
    Add(usize, i64),
    Take(usize, i64),
    TakeLocal(usize, i64),
    TakeInScript(usize, i64),
    Get(usize),
    Balance(usize),
    Delete(usize),
    /// Reads the value at the end.
    Count(usize),
    /// Takes what was counted.
    Drain(usize, i64),
    /// Asks for one more.
    Overdraw(usize),
}

/// The books of every item.
#[derive(Debug, Default)]
pub(super) struct Stock {
    items: BTreeMap<usize, Books>,
    /// A majority of some shard's owners has lost its data, which strands their datacenter's stock.
    pub(super) may_be_stranded: bool,
}

/// Units, by what clients were told about them.
#[derive(Debug, Default)]
struct Books {
    offered: i64,
    added: i64,
    taken: i64,
    /// The part of `taken` that was drained at the end. Another datacenter may still show it.
    drained: i64,
    /// Asked for by takes that have no definite answer.
    in_doubt: i64,
    may_be_deleted: bool,
    /// The value at the end, until it is taken.
    left: Option<i64>,
    is_closed: bool,
}

impl StockJob {
    pub(super) fn draw(rng: &mut Rng, number: usize) -> Self {
        if number.is_multiple_of(JOBS_PER_ITEM) {
            return Self::Add(number / JOBS_PER_ITEM, rng.i64(10..60));
        }
        let item = (number / JOBS_PER_ITEM).saturating_sub(rng.usize(..ON_SALE_COUNT));
        // A large order needs the rights of the other datacenters.
        let count = if rng.u8(..5) == 0 { rng.i64(10..40) } else { rng.i64(1..6) };
        match rng.u8(..24) {
            0 => Self::Add(item, count),
            1 if item % 4 == 3 => Self::Delete(item),
            2 => Self::Balance(item),
            3 | 4 => Self::Get(item),
            5 | 6 => Self::TakeInScript(item, count),
            7..12 => Self::TakeLocal(item, count),
            _ => Self::Take(item, count),
        }
    }

    pub(super) fn command(self) -> String {
        match self {
            Self::Add(item, count) => format!("BOUNDED.ADD item{item} {count}"),
            Self::Take(item, count) | Self::Drain(item, count) => {
                format!("BOUNDED.TAKE item{item} {count}")
            }
            Self::Overdraw(item) => format!("BOUNDED.TAKE item{item} 1"),
            Self::TakeLocal(item, count) => format!("BOUNDED.TAKE item{item} {count} LOCAL"),
            Self::TakeInScript(item, count) => {
                format!("EVAL return(redis.call('BOUNDED.TAKE',KEYS[1],{count})) 1 item{item}")
            }
            Self::Get(item) | Self::Count(item) => format!("BOUNDED.GET item{item}"),
            Self::Balance(item) => format!("BOUNDED.BALANCE item{item}"),
            Self::Delete(item) => format!("DEL item{item}"),
        }
    }

    /// The item, and the units that the job may take.
    const fn demand(self) -> (usize, i64) {
        match self {
            Self::Take(item, count)
            | Self::TakeLocal(item, count)
            | Self::TakeInScript(item, count)
            | Self::Drain(item, count) => (item, count),
            Self::Overdraw(item) => (item, 1),
            Self::Add(item, _)
            | Self::Get(item)
            | Self::Balance(item)
            | Self::Delete(item)
            | Self::Count(item) => (item, 0),
        }
    }
}

impl Stock {
    /// Records a job that begins: it may take effect without ever being answered.
    pub(super) fn begin(&mut self, job: StockJob) {
        let (item, demand) = job.demand();
        let books = self.items.entry(item).or_default();
        books.in_doubt += demand;
        match job {
            StockJob::Add(_, count) => books.offered += count,
            StockJob::Delete(_) => books.may_be_deleted = true,
            _ => {}
        }
    }

    /// Checks the reply to a job; `NORIGHTS` is a reply.
    pub(super) fn check(&mut self, job: StockJob, reply: &[String]) -> Result<(), String> {
        let (item, demand) = job.demand();
        let books = self.items.entry(item).or_default();
        let number = reply.first().and_then(|word| word.parse().ok()).unwrap_or(0);
        books.in_doubt -= demand;
        books.taken += demand * number;
        match job {
            StockJob::Add(_, count) => books.added += count,
            StockJob::Count(_) if books.drained > 0 => {}
            StockJob::Count(_) => books.left = Some(number),
            // Two attempts may overlap, and another datacenter still shows what one has just taken.
            StockJob::Drain(..) if number == 1 || books.left == Some(0) => {
                books.drained += demand * number;
                books.left = Some(0);
            }
            // An earlier attempt with an unknown end may have taken them.
            StockJob::Drain(..) => books.left = None,
            StockJob::Overdraw(_) => books.is_closed = true,
            _ => {}
        }
        let Books { offered, added, taken, drained, in_doubt, .. } = *books;
        let is_counted = matches!(job, StockJob::Count(_));
        let may_be_gone = books.may_be_deleted || self.may_be_stranded;
        let wrong = if number < 0 {
            "is below zero"
        } else if taken > offered {
            "is oversold"
        } else if number > 0 && books.is_closed {
            "had more than it showed"
        } else if is_counted && taken - drained + number > offered {
            "has gained units"
        } else if is_counted && taken + in_doubt + number < added && !may_be_gone {
            "has lost units"
        } else {
            return Ok(());
        };
        Err(format!("item {item} {wrong}: {job:?} answered {number}, with {books:?}"))
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self, setup: &Setup) -> impl Iterator<Item = StockJob> {
        // Among three datacenters a debt may keep a few units out of reach, and only faults leave
        // debts.
        let is_all_in_reach = setup.datacenters.len() < 3 || setup.fault_every_ms.is_none();
        self.items.iter().filter_map(move |(item, books)| match books.left {
            None => Some(StockJob::Count(*item)),
            Some(0) => (!books.is_closed).then_some(StockJob::Overdraw(*item)),
            Some(left) => is_all_in_reach.then_some(StockJob::Drain(*item, left)),
        })
    }
}
