//! What applications rely on where there is no order to search: on keys that all datacenters use.
//!
//! - A reader of the stream sees every acknowledged entry exactly once, wherever it reads, unless
//!   the entry's disks were lost.
//! - In the end the group has delivered each at least once, and no money has appeared or gone,
//!   unless a disk failed in the middle of a call.

use std::collections::{BTreeMap, BTreeSet};

use histories::Jobs;

use super::Answer;
use super::counters::Counters;
use super::documents::Documents;
use super::editors::Editors;
use super::homes::{HomeJob, Homes};
use super::jobs::Job;
use super::large::Large;
use super::renewals::Renewals;
use super::sessions::Sessions;
use super::stock::Stock;
use super::users::Users;
use crate::workload::Workload;
use crate::world::World;

/// The replies that clients have received.
#[derive(Default)]
pub(super) struct Promises {
    pub(super) begun_counts: BTreeMap<Workload, usize>,
    pub(super) done_count: usize,
    /// The cluster has converged, and no more faults follow.
    pub(super) is_over: bool,
    pub(super) editors: Editors,
    pub(super) large: Large,
    pub(super) documents: Documents,
    pub(super) renewals: Renewals,
    pub(super) counters: Counters,
    pub(super) users: Users,
    /// Whether any disk has lost data, and whether so many that acknowledged writes may be gone.
    pub(super) has_lost_disks: bool,
    pub(super) has_lost_writes: bool,
    /// Whether the operator has accepted a shard of which every copy was damaged.
    pub(super) has_lost_rows: bool,
    /// Whether some node has said, while the job ran, that causal order is suspended.
    pub(super) was_unordered: bool,
    /// Whether keys that are used together need a hash tag.
    pub(super) has_tags: bool,
    pub(super) has_homes: bool,
    pub(super) homes: Homes,
    /// Whether the job may have run without a primary, or disks have lost data.
    pub(super) was_primaryless: bool,
    pub(super) jobs: Jobs,
    /// By client: the index of its latest call in the history.
    pub(super) recorded: BTreeMap<u32, usize>,
    /// The reads of `jobs` that have succeeded since the faults ended.
    last_reads: Vec<histories::Job>,
    is_audited: bool,
    entry_ids: BTreeSet<String>,
    /// The values of the entries whose `XADD` was answered, and of those that the group delivered.
    appended: BTreeSet<String>,
    consumed: BTreeSet<String>,
    /// By client: the last id that it has read, and the values.
    read: BTreeMap<u32, (String, BTreeSet<String>)>,
    /// By client: the ids that it has to acknowledge.
    unacknowledged: BTreeMap<u32, String>,
    sessions: Sessions,
    pub(super) stock: Stock,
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
        *self.begun_counts.entry(job.workload()).or_default() += 1;
        if let Job::Stock(job) = job {
            self.stock.begin(job);
        }
    }

    pub(super) fn begun_count_of(&self, workload: Workload) -> usize {
        self.begun_counts.get(&workload).copied().unwrap_or(0)
    }

    /// Checks the replies to a job that had no error.
    pub(super) fn check(
        &mut self,
        world: &World<'_>,
        job: Job,
        answer: &Answer<'_>,
    ) -> Result<(), String> {
        self.done_count += 1;
        match job {
            Job::Renewal(job) => self.renewals.check(world, job, answer),
            Job::Counter(job) => self.counters.check(world, job, answer),
            Job::User(job) => self.users.check(world, job, answer),
            _ if self.is_void(job) => Ok(()),
            Job::Session(job) => self.sessions.check(world, job, answer.words),
            _ => self.check_replies(answer.client, job, answer.replies),
        }
    }

    /// Whether a job's workload promises nothing any more, because acknowledged writes may be gone.
    /// The applications for one Redis say for each promise what it still means then.
    fn is_void(&self, job: Job) -> bool {
        job.workload() != Workload::Applications && (self.has_lost_writes || self.has_lost_rows)
    }

    fn check_replies(
        &mut self,
        client: u32,
        job: Job,
        replies: &[Vec<String>],
    ) -> Result<(), String> {
        let reply = replies.last().expect("a job has commands");
        self.is_audited |= self.is_over && job == Job::Audit;
        match job {
            Job::Stock(job) => return self.stock.check(job, reply),
            Job::Large(job) => return self.large.check(job, replies),
            Job::Document(job) => return self.documents.check(job, replies),
            Job::Home(job) => {
                return self.homes.check(
                    job,
                    replies,
                    !self.was_unordered && !self.was_primaryless,
                );
            }
            Job::Ordered(job) if self.is_over => self.last_reads.push(job),
            _ => {}
        }
        let Some(last) = reply.last() else { return Ok(()) };
        match job {
            Job::Audit if self.are_transfers_whole() && sum(reply) != 0 => {
                Err(format!("the accounts hold {reply:?}"))
            }
            Job::Append(number) => {
                self.appended.insert(number.to_string());
                let is_new = self.entry_ids.insert(last.clone());
                is_new.ok_or_else(|| format!("entry id {last} was given twice"))
            }
            Job::Read(_) => entries(reply).try_for_each(|(id, value)| {
                let (last, values) = self.read.entry(client).or_default();
                last.clone_from(id);
                let twice = || format!("client {client} has read entry {value} twice");
                values.insert(value.clone()).ok_or_else(twice)
            }),
            Job::Consume(_) | Job::Recover => {
                let ids: Vec<&str> = entries(reply).map(|(id, _)| id.as_str()).collect();
                self.unacknowledged.insert(client, ids.join(" "));
                self.consumed.extend(entries(reply).map(|(_, value)| value.clone()));
                Ok(())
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
    pub(super) fn left(&self, world: &World<'_>) -> Vec<(u32, Job, String)> {
        let setup = world.setup;
        if setup.is_linearizable && self.has_lost_writes && !self.homes.is_renewed {
            return vec![(u32::MAX, Job::Home(HomeJob::Renew), "FORCE never succeeded".to_owned())];
        }
        let missed = |seen| self.appended.difference(seen).next().filter(|_| !self.has_lost_writes);
        let readers = self.read.iter().filter_map(|(client, (_, seen))| {
            Some((*client, Job::Read(0), format!("client {client} missed entry {}", missed(seen)?)))
        });
        // Half of an `XREADGROUP` advances the group and makes nothing pending.
        let group = missed(&self.consumed)
            .filter(|_| self.ends_with_whole_calls())
            .map(|value| (u32::MAX, Job::Recover, format!("the group lost entry {value}")));
        let has_accounts = setup.has(Workload::Applications);
        let audit = (!self.is_audited && has_accounts)
            .then(|| (u32::MAX - 1, Job::Audit, "no audit succeeded".to_owned()));
        let last =
            self.sessions.left().map(Job::Session).chain(self.stock.left(setup).map(Job::Stock));
        let unread = self.jobs.last_reads().filter(|job| !self.last_reads.contains(job));
        let last = last.chain(self.large.left().map(Job::Large)).chain(unread.map(Job::Ordered));
        let last = last.chain(self.documents.left().map(Job::Document));
        let is_unread = setup.has(Workload::Editors) && !self.editors.is_proofread();
        let last = last.chain(is_unread.then_some(Job::Open));
        let last = last.chain(self.renewals.left(world.now).map(Job::Renewal));
        let last = last.chain(self.counters.left().map(Job::Counter));
        let last = last.chain(self.users.left(world).into_iter().map(Job::User));
        let last = (0..u32::MAX - 1).rev().zip(last.filter(|job| !self.is_void(*job)));
        let last = last.map(|(client, job)| (client, job, format!("{job:?} never succeeded")));
        readers.chain(group).chain(audit).chain(last).collect()
    }

    pub(super) fn last_read(&self, client: u32) -> &str {
        self.read.get(&client).map_or("0", |(last, _)| last)
    }

    pub(super) fn last_consumed(&self, client: u32) -> &str {
        self.unacknowledged.get(&client).map_or("0", String::as_str)
    }

    /// A count includes the earlier increments of its node. So if a majority has lost a transfer, a
    /// later one that survives brings half of it back.
    const fn are_transfers_whole(&self) -> bool {
        !self.has_lost_rows
            && !self.has_lost_writes
            && (!self.was_unordered || self.is_over && self.ends_with_whole_calls())
    }

    /// Whether a call with an unknown end has all its writes or none, once the nodes are equal. A
    /// peer that is fetching them, shard by shard, from a disk that is then lost keeps the first.
    const fn ends_with_whole_calls(&self) -> bool {
        !self.has_lost_disks
    }
}
