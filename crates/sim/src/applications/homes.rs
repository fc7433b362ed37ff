//! Applications whose keyspace has a home, while an operator keeps moving it.
//!
//! - `db0` refuses when its home is away. All datacenters use the same keys there, and the history
//!   of all must have one order. If it is linearizable, only lost disks excuse anything.
//! - `db1` has no home. It holds the data of the jobs that are queued in `db0`: a worker that has a
//!   job finds its data.
//! - `db2` merges when its home is away, and is moved by force. Its accounts must still add up.

use std::collections::BTreeSet;

use fastrand::Rng;

use crate::setup::Setup;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HomeJob {
    /// Moves `db0` to a datacenter.
    Move(usize),
    /// Makes `db0` linearizable in a datacenter, or in all.
    Agree(Option<usize>),
    /// Begins a new order in `db0`, after a majority has lost its disks.
    Renew,
    /// Moves `db2` to a datacenter, or takes its home away.
    Force(Option<usize>),
    Enqueue(usize),
    Work,
}

#[derive(Debug, Default)]
pub(super) struct Homes {
    /// Whether `db0` has got its first home.
    pub(super) is_set: bool,
    pub(super) is_renewed: bool,
    /// The jobs that were queued after their data was stored, and those that were found without it.
    stored: BTreeSet<String>,
    bare: BTreeSet<String>,
}

impl Homes {
    /// Draws a job; `None` leaves it to the other applications.
    pub(super) fn draw(&self, rng: &mut Rng, number: usize, setup: &Setup) -> Option<HomeJob> {
        let datacenter = rng.usize(..setup.datacenters.len());
        let agree = HomeJob::Agree(
            (rng.u8(..4) == 0 || !setup.has_spare_datacenter()).then_some(datacenter),
        );
        match rng.u32(..600) {
            _ if !self.is_set && setup.is_linearizable => {
                Some(HomeJob::Agree((!setup.has_spare_datacenter()).then_some(0)))
            }
            0 if setup.is_linearizable => Some(agree),
            1 if setup.is_linearizable => None,
            _ if !self.is_set => Some(HomeJob::Move(0)),
            0 | 1 => Some(HomeJob::Move(datacenter)),
            2 => Some(HomeJob::Force(None)),
            3..6 => Some(HomeJob::Force(Some(datacenter))),
            6..70 => Some(HomeJob::Enqueue(number)),
            70..200 => Some(HomeJob::Work),
            _ => None,
        }
    }

    /// `is_ordered` is whether causal order held throughout the job, and primaries ran it.
    pub(super) fn check(
        &mut self,
        job: HomeJob,
        replies: &[Vec<String>],
        is_ordered: bool,
    ) -> Result<(), String> {
        match (job, replies) {
            (HomeJob::Move(_) | HomeJob::Agree(_), _) => self.is_set = true,
            (HomeJob::Renew, _) => self.is_renewed = true,
            (HomeJob::Enqueue(number), _) if is_ordered => {
                self.stored.insert(number.to_string());
            }
            (HomeJob::Work, [taken, .., data]) if is_ordered => {
                self.bare.extend(taken.iter().filter(|job| !data.contains(job)).cloned());
            }
            _ => {}
        }
        match self.bare.intersection(&self.stored).next() {
            Some(job) => Err(format!("job {job} was seen before its data")),
            None => Ok(()),
        }
    }
}

impl HomeJob {
    pub(super) fn command(self, has_tags: bool) -> String {
        let [jobs, data] = if has_tags { ["{work}jobs", "{work}data"] } else { ["jobs", "data"] };
        match self {
            Self::Move(to) => format!("STARLING KEYSPACE db0 HOME dc{to}"),
            Self::Agree(Some(to)) => format!("STARLING KEYSPACE db0 LINEARIZABLE dc{to}"),
            Self::Agree(None) => "STARLING KEYSPACE db0 LINEARIZABLE all".to_owned(),
            Self::Renew => "STARLING KEYSPACE db0 LINEARIZABLE dc0 FORCE".to_owned(),
            Self::Force(Some(to)) => {
                format!("STARLING KEYSPACE db2 HOME dc{to} AWAY merge FORCE")
            }
            Self::Force(None) => "STARLING KEYSPACE db2 HOME none FORCE".to_owned(),
            Self::Enqueue(number) => {
                format!("SELECT 1\nSADD {data} {number}\nSELECT 0\nRPUSH {jobs} {number}")
            }
            Self::Work => format!("LPOP {jobs}\nSELECT 1\nSMEMBERS {data}"),
        }
    }
}
