//! The invariants that applications rely on, checked against their successful replies.
//!
//! - One datacenter, any faults: no id, lock, element or group entry is handed out twice.
//! - One datacenter, no faults: `WATCH` notices every write, and no audit sees half a transfer.
//! - Always: a reader of the stream sees every acknowledged entry exactly once, wherever it reads;
//!   the group delivers each at least once; in the end no money has appeared or gone.

use std::collections::{BTreeMap, BTreeSet};

use resp::Reply;

use super::editors::Editors;
use super::jobs::Job;
use super::sessions::Sessions;
use super::stock::Stock;
use crate::setup::{Setup, Workload};

/// The replies that clients have received.
#[derive(Debug, Default)]
pub(super) struct Promises {
    pub(super) begun_count: usize,
    pub(super) done_count: usize,
    /// The cluster has converged, and no more faults follow.
    pub(super) is_over: bool,
    pub(super) editors: Editors,
    is_audited: bool,
    /// Descriptions of the results that only one client may get.
    given: BTreeSet<String>,
    /// The values of the entries whose `XADD` was answered, and of those that the group delivered.
    appended: BTreeSet<String>,
    consumed: BTreeSet<String>,
    /// By client: the last id that it has read, and the values.
    read: BTreeMap<u32, (String, BTreeSet<String>)>,
    /// By client: the ids that it has to acknowledge.
    unacknowledged: BTreeMap<u32, String>,
    sessions: Sessions,
    stock: Stock,
}

/// A reply as a flat list of strings; nulls are left out.
pub(super) fn words(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Array(replies) => replies.iter().flat_map(words).collect(),
        Reply::Integer(number) => vec![number.to_string()],
        Reply::Simple(text) | Reply::Bulk(text) | Reply::Error(text) => {
            vec![String::from_utf8_lossy(text).into_owned()]
        }
        _ => Vec::new(),
    }
}

/// The ids and values of the stream entries in a reply, after its first string.
fn entries(words: &[String]) -> impl Iterator<Item = (&String, &String)> {
    words.get(1..).unwrap_or_default().as_chunks().0.iter().map(|[id, _, value]| (id, value))
}

fn sum(words: &[String]) -> i64 {
    words.iter().map(|word| word.parse::<i64>().expect("counters hold integers")).sum()
}

impl Promises {
    pub(super) fn begin(&mut self, job: Job) {
        self.begun_count += 1;
        if let Job::Stock(job) = job {
            self.stock.begin(job);
        }
    }

    /// Checks the replies to a job that had no error.
    pub(super) fn check(
        &mut self,
        client: u32,
        job: Job,
        replies: &[Vec<String>],
        setup: &Setup,
    ) -> Result<(), String> {
        self.done_count += 1;
        let is_ordered = setup.datacenters.len() == 1;
        let is_calm = is_ordered && setup.fault_every_ms.is_none();
        let reply = replies.last().expect("a job has commands");
        self.is_audited |= self.is_over && job == Job::Audit;
        match job {
            Job::Session(job) => return self.sessions.check(job, reply),
            Job::Stock(job) => return self.stock.check(job, reply),
            _ => {}
        }
        let Some(last) = reply.last() else { return Ok(()) };
        match job {
            Job::Id if is_ordered => self.give(format!("id {last}")),
            Job::Lock(number) if is_ordered => self.give(format!("lock {number}")),
            Job::Pop | Job::Move if is_ordered => self.give(format!("element {last}")),
            Job::Watch if is_calm && sum(reply) != sum(&replies[1]) + 1 => {
                Err(format!("a watched counter went from {:?} to {last}", replies[1]))
            }
            Job::Watch if is_ordered => self.give(format!("version {last}")),
            Job::Audit if (is_calm || self.is_over) && sum(reply) != 0 => {
                Err(format!("the accounts hold {reply:?}"))
            }
            Job::Append(number) => {
                self.appended.insert(number.to_string());
                self.give(format!("entry id {last}"))
            }
            Job::Read(_) => entries(reply).try_for_each(|(id, value)| {
                let (last, values) = self.read.entry(client).or_default();
                last.clone_from(id);
                let twice = || format!("client {client} has read entry {value} twice");
                values.insert(value.clone()).then_some(()).ok_or_else(twice)
            }),
            Job::Consume(_) | Job::Recover => {
                let ids: Vec<&str> = entries(reply).map(|(id, _)| id.as_str()).collect();
                self.unacknowledged.insert(client, ids.join(" "));
                self.consumed.extend(entries(reply).map(|(_, value)| value.clone()));
                let mut once = entries(reply).filter(|_| is_ordered && job != Job::Recover);
                once.try_for_each(|(_, value)| self.give(format!("entry {value} of the group")))
            }
            Job::Open if self.is_over => self.editors.proofread(&reply[0]),
            Job::Open => {
                self.editors.keep(client, reply[0].chars().collect(), last);
                Ok(())
            }
            Job::Edit(_) => {
                self.editors.end_edit(client, last);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The outstanding obligations: the client and job to run, and the message if they stay unmet.
    pub(super) fn left(&self, setup: &Setup) -> Vec<(u32, Job, String)> {
        let missed = |seen| self.appended.difference(seen).next();
        let readers = self.read.iter().filter_map(|(client, (_, seen))| {
            Some((*client, Job::Read(0), format!("client {client} missed entry {}", missed(seen)?)))
        });
        let group = missed(&self.consumed)
            .map(|value| (u32::MAX, Job::Recover, format!("the group lost entry {value}")));
        let has_accounts = setup.workload == Workload::Applications && setup.has_one_primary();
        let audit = (!self.is_audited && has_accounts)
            .then(|| (u32::MAX - 1, Job::Audit, "no audit succeeded".to_owned()));
        let last =
            self.sessions.left().map(Job::Session).chain(self.stock.left(setup).map(Job::Stock));
        let last = (0..u32::MAX - 1).rev().zip(last);
        let last = last.map(|(client, job)| (client, job, format!("{job:?} never succeeded")));
        let text = (setup.workload == Workload::Editors && !self.editors.is_proofread())
            .then(|| (u32::MAX - 1, Job::Open, "the text could not be read".to_owned()));
        readers.chain(group).chain(audit).chain(text).chain(last).collect()
    }

    pub(super) fn last_read(&self, client: u32) -> &str {
        self.read.get(&client).map_or("0", |(last, _)| last)
    }

    pub(super) fn last_consumed(&self, client: u32) -> &str {
        self.unacknowledged.get(&client).map_or("0", String::as_str)
    }

    fn give(&mut self, what: String) -> Result<(), String> {
        self.given.replace(what).map_or(Ok(()), |what| Err(format!("{what} was handed out twice")))
    }
}
