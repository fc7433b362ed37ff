//! What applications do, as the commands that they send.

use fastrand::Rng;
use histories::Slots;

use super::cache::CacheJob;
use super::counters::CounterJob;
use super::documents::DocumentJob;
use super::editors;
use super::homes::HomeJob;
use super::large::LargeJob;
use super::promises::Promises;
use super::renewals::RenewalJob;
use super::sessions::SessionJob;
use super::stock::StockJob;
use super::users::UserJob;
use crate::setup::Setup;
use crate::workload::Workload;

const TRANSFER: &str = "redis.call('DECR',KEYS[1]);return{redis.call('INCR',KEYS[2])}";

/// A short sequence of commands, sent on a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    /// A job on keys of one datacenter, or with a home, whose history must be linearizable.
    Ordered(histories::Job),
    /// Moves money between two accounts that all datacenters use, in a transaction.
    Transfer(u8, u8),
    /// Like `Transfer`, but in a script.
    ScriptedTransfer(u8, u8),
    /// Reads all accounts.
    Audit,
    /// Appends to the stream.
    Append(usize),
    /// Reads the stream after the last id that this client has read.
    Read(u32),
    /// Reads as a consumer of the group, and acknowledges what it had read before.
    Consume(u32),
    /// Reads the group's undelivered entries, then claims all pending ones.
    Recover,
    Session(SessionJob),
    Stock(StockJob),
    Large(LargeJob),
    Document(DocumentJob),
    Home(HomeJob),
    Renewal(RenewalJob),
    Counter(CounterJob),
    User(UserJob),
    Cache(CacheJob),
    /// Reads the text with its context.
    Open,
    /// Edits the text as this client knows it.
    Edit(usize),
}

impl Job {
    /// Draws a job for a client of a datacenter and a node there.
    pub(super) fn draw(
        rng: &mut Rng,
        client: u32,
        place: (usize, usize),
        promises: &mut Promises,
        setup: &Setup,
    ) -> Self {
        let workload = setup.workload_of(client);
        let number = promises.begun_count_of(workload);
        match workload {
            Workload::Editors if promises.editors.has_copy(client) && rng.u8(..4) > 0 => {
                return Self::Edit(number);
            }
            Workload::Editors => return Self::Open,
            Workload::Sessions => return Self::Session(SessionJob::draw(rng, number, setup)),
            Workload::Stock => return Self::Stock(StockJob::draw(rng, number)),
            Workload::Large => return Self::Large(promises.large.draw(rng, number)),
            Workload::Documents => return Self::Document(promises.documents.draw(rng, number)),
            Workload::Renewals => return Self::Renewal(promises.renewals.draw(rng, number)),
            Workload::Counters => return Self::Counter(promises.counters.draw(rng, number)),
            Workload::Users => return Self::User(promises.users.draw(rng, number)),
            Workload::Cache => return Self::Cache(CacheJob::draw(rng, number, setup)),
            Workload::Calls | Workload::Connections | Workload::Applications => {}
        }
        let (from, to, count) = (rng.u8(0..4), rng.u8(0..4), rng.u32(1..20));
        promises.has_tags = !setup.has_one_primary() || setup.is_linearizable;
        let slots = if promises.has_tags { Slots::One } else { Slots::Many };
        promises.has_homes = setup.has_homes;
        if let Some(job) =
            setup.has_homes.then(|| promises.homes.draw(rng, number, setup)).flatten()
        {
            return Self::Home(job);
        }
        // With a home, all datacenters share the keys of the first, and its bound on open writes.
        let place = if setup.has_homes { (0, place.1 % 3) } else { place };
        match rng.u8(..40) {
            0..=3 => Self::Append(number),
            4..=6 => Self::Read(count),
            7 | 8 => Self::Consume(count),
            9 => Self::Transfer(from, to),
            10 => Self::ScriptedTransfer(from, to),
            11 => Self::Audit,
            _ => Self::Ordered(promises.jobs.draw(rng, place, slots)),
        }
    }

    /// Whether a machine of a datacenter may run the job.
    pub(super) const fn may_run_at(self, machine: usize, datacenter: usize) -> bool {
        match self {
            Self::Ordered(job) => job.datacenter() == datacenter,
            Self::User(UserJob::LastLogin { at, .. }) => at == machine,
            // On slow links, datacenters that took turns would only pass the rights around.
            Self::Stock(StockJob::Drain(..)) => datacenter == 0,
            _ => true,
        }
    }

    pub(super) const fn workload(self) -> Workload {
        match self {
            Self::Ordered(_)
            | Self::Transfer(..)
            | Self::ScriptedTransfer(..)
            | Self::Audit
            | Self::Append(_)
            | Self::Read(_)
            | Self::Consume(_)
            | Self::Recover
            | Self::Home(_) => Workload::Applications,
            Self::Session(_) => Workload::Sessions,
            Self::Stock(_) => Workload::Stock,
            Self::Large(_) => Workload::Large,
            Self::Document(_) => Workload::Documents,
            Self::Open | Self::Edit(_) => Workload::Editors,
            Self::Renewal(_) => Workload::Renewals,
            Self::Counter(_) => Workload::Counters,
            Self::User(_) => Workload::Users,
            Self::Cache(_) => Workload::Cache,
        }
    }

    /// The command that precedes the job's own, if its workload has a database of its own.
    pub(super) fn selection(self) -> Option<String> {
        let database = self.workload().database();
        (database != 0).then(|| format!("SELECT {database}"))
    }

    pub(super) fn commands(self, client: u32, promises: &mut Promises) -> Vec<String> {
        // `pcall` ignores the error if the group already exists.
        let create = "EVAL redis.pcall('XGROUP','CREATE',KEYS[1],'g','0','MKSTREAM') 1 log";
        let consume = |count| format!("XREADGROUP GROUP g c{client} COUNT {count} STREAMS log >");
        let bank = if promises.has_tags { "{bank}" } else { "bank" };
        // Any owner must run them whole.
        let mode = match (self, promises.begun_count_of(Workload::Applications) % 3) {
            (Self::Transfer(..) | Self::ScriptedTransfer(..) | Self::Audit, 0) => {
                Some("STARLING ORDER near")
            }
            (Self::Audit, 1) => Some("READONLY"),
            (Self::Ordered(job), 0) if promises.has_homes && job.is_single_write() => {
                Some("STARLING ORDER near")
            }
            _ => None,
        };
        let is_of_bank =
            matches!(self, Self::Transfer(..) | Self::ScriptedTransfer(..) | Self::Audit);
        let select = (promises.has_homes && is_of_bank).then_some("SELECT 2");
        let lines = match self {
            Self::Ordered(job) => job.commands().join("\n"),
            Self::Home(job) => job.command(promises.has_tags),
            // With the reads between them, its writes may fall into different turns.
            Self::Transfer(from, to) => {
                let reads = format!("GET {bank}{to}\n").repeat(5);
                format!("MULTI\nDECR {bank}{from}\n{reads}INCR {bank}{to}\nEXEC")
            }
            Self::ScriptedTransfer(from, to) => {
                format!("EVAL {TRANSFER} 2 {bank}{from} {bank}{to}")
            }
            Self::Audit => format!("MGET {bank}0 {bank}1 {bank}2 {bank}3"),
            Self::Append(number) => format!("XADD log * n {number}"),
            Self::Read(count) => {
                format!("XREAD COUNT {count} STREAMS log {}", promises.last_read(client))
            }
            Self::Consume(count) => {
                format!(
                    "{create}\nXACK log g {}\n{}",
                    promises.last_consumed(client),
                    consume(count)
                )
            }
            Self::Recover => format!("{create}\n{}\nXAUTOCLAIM log g c 0 0 COUNT 9999", consume(0)),
            Self::Session(job) => job.command(),
            Self::Stock(job) => job.command(),
            Self::Large(job) => promises.large.command(job),
            Self::Document(job) => promises.documents.command(job),
            Self::Renewal(job) => job.command(),
            Self::Counter(job) => job.command(),
            Self::User(job) => job.command(),
            Self::Cache(job) => job.command(),
            Self::Open => editors::READ.to_owned(),
            Self::Edit(number) => promises.editors.begin_edit(client, number),
        };
        let own = select.into_iter().chain(mode).chain(lines.lines()).map(str::to_owned);
        self.selection().into_iter().chain(own).collect()
    }
}
