//! Applications written for a single Redis server, as clients of the production host. They use
//! ids, locks, a queue with blocking pops, `WATCH`, transactions, scripts and a stream, each job at
//! a random node. Their history is searched for an order, and [`promises`] has what holds between
//! datacenters. Each other workload that sends Redis commands has a module here, with its jobs and
//! its promises.

mod cache;
mod counters;
mod documents;
mod editors;
mod homes;
mod jobs;
mod large;
mod promises;
mod renewals;
mod sessions;
mod stock;
mod users;

use std::collections::BTreeMap;

use causality::Millis;
use cells::Keyspace;
use fastrand::Rng;
use histories::Call;
use host::Host;
use resp::{ParsedReply, Reply, ReplyLimits, ReplyParser};

use crate::check::{Removal, since_start};
use crate::connections::connection::Connection;
use crate::workload::Workload;
use crate::world::World;
use jobs::Job;
use promises::Promises;
use users::UserJob;

const CHECKER: &str = "application invariants";

/// How many reads each reader gets to catch up at the end of a run.
const LAST_READS_COUNT: u32 = 50;

/// The application clients and their history.
#[derive(Default)]
pub(crate) struct Applications {
    running: BTreeMap<u32, Running>,
    promises: Promises,
}

/// One job under way. Each command is sent when the one before is answered.
struct Running {
    connection: Connection,
    job: Job,
    commands: Vec<String>,
    replies: Vec<Reply>,
    begun: Millis,
}

/// The end of a job that had no error.
struct Answer<'a> {
    client: u32,
    /// The machine that has answered.
    at: usize,
    begun: Millis,
    /// The words of each reply, and those of the last reply.
    replies: &'a [Vec<String>],
    words: &'a [String],
    /// Whether the cluster has converged, and no more faults follow.
    is_last: bool,
}

impl Answer<'_> {
    fn is(&self, word: &str) -> bool {
        self.words.first().is_some_and(|first| first == word)
    }
}

impl Applications {
    /// How many jobs were answered without an error, and how many were begun.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.promises.done_count, self.promises.begun_counts.values().sum())
    }

    pub(crate) fn begun_count_of(&self, workload: Workload) -> usize {
        self.promises.begun_count_of(workload)
    }

    /// Whether a client may have given a key a TTL, in a workload that meets eviction.
    pub(crate) fn may_have_ttl(keyspace: Keyspace, key: &str) -> bool {
        keyspace == Workload::Renewals.keyspace()
            || keyspace == Workload::Cache.keyspace() && cache::has_ttl(key)
    }

    pub(crate) fn is_asked(&self) -> bool {
        !self.running.is_empty()
    }
}

impl World<'_> {
    /// Starts a job at a node, unless the client has one.
    pub(crate) fn run_application(&mut self, client: u32, at: usize, rng: &mut Rng) {
        if !self.applications.running.contains_key(&client) {
            // If all disks that knew of the home are lost, the operator has to set it again.
            if self.setup.has_homes && self.data_loss_count > 0 {
                let keyspace = Workload::Applications.keyspace();
                let is_known =
                    self.processes().any(|node| node.roster().homes.contains_key(&keyspace));
                self.applications.promises.homes.is_set &= is_known;
            }
            let place = (self.machines[at].datacenter, at);
            let job = Job::draw(rng, client, place, &mut self.applications.promises, self.setup);
            self.begin_job(client, at, job);
        }
    }

    /// Lets the jobs at a machine read their replies and go on.
    pub(crate) fn receive_replies(&mut self, at: usize) {
        let mut ended = Vec::new();
        for (client, one) in &mut self.applications.running {
            if one.connection.at != at {
                continue;
            }
            if let Some(reply) = one.connection.reply() {
                one.replies.push(reply);
                one.commands.get(one.replies.len()).inspect(|line| one.connection.send(&[line]));
            }
            if one.replies.len() == one.commands.len() || one.connection.is_closed() {
                ended.push(*client);
            }
        }
        ended.into_iter().for_each(|client| self.end_job(client));
    }

    /// Has the workload that owns a key judge its removal by background work.
    pub(crate) fn tell_applications_of(&mut self, removal: &Removal<'_>) -> Result<(), String> {
        if removal.keyspace == Workload::Renewals.keyspace() {
            self.with_promises(|promises, world| promises.renewals.check_removal(world, removal))
        } else if removal.keyspace == Workload::Counters.keyspace() {
            self.applications.promises.counters.note_removal(removal)
        } else {
            Ok(())
        }
    }

    /// Lets readers catch up at the end of a run, and checks that they missed nothing.
    pub(crate) fn end_applications(&mut self) {
        if self.applications.promises.begun_counts.is_empty() {
            return;
        }
        // A stall that outlasts a primary's tenure deposes it, so progress needs them to end.
        self.network.end_stalls();
        self.applications.running.clear();
        self.applications.promises.is_over = true;
        self.applications.promises.has_lost_disks = self.data_loss_count > 0;
        self.applications.promises.has_lost_rows = self.orders.has_accepted_damage;
        self.applications.promises.has_lost_writes = !self.order.history.losses.is_empty();
        let has_lost_quorum = self.processes().any(|node| node.lost_quorums().next().is_some());
        self.applications.promises.stock.may_be_stranded = has_lost_quorum;
        self.read_until_done();
        if self.applications.promises.users.check_connections(self).is_err() {
            self.run_for(users::RELOAD_MS);
        }
        if let Err(text) = self.applications.promises.users.check_connections(self) {
            self.fail(CHECKER, text);
        }
    }

    /// Runs the jobs that are left at one member after the other, until all have succeeded.
    fn read_until_done(&mut self) {
        for at in self.members().into_iter().cycle().take(LAST_READS_COUNT as usize) {
            let left = self.applications.promises.left(self);
            if left.is_empty() || self.violation.is_some() {
                return;
            }
            for (client, job, _) in left {
                if job.may_run_at(at, self.machines[at].datacenter)
                    && !self.applications.running.contains_key(&client)
                {
                    self.begin_job(client, at, job);
                }
            }
            // A read that finds nothing new may have to wait for a watermark.
            for _ in 0..10 {
                self.run_for(50);
                if self.applications.promises.left(self).is_empty() {
                    return;
                }
            }
        }
        if let Some((_, _, text)) = self.applications.promises.left(self).pop() {
            self.fail(CHECKER, text);
        }
    }

    fn with_promises<T>(&mut self, act: impl FnOnce(&mut Promises, &Self) -> T) -> T {
        let mut promises = std::mem::take(&mut self.applications.promises);
        let result = act(&mut promises, self);
        self.applications.promises = promises;
        result
    }

    fn begin_job(&mut self, client: u32, at: usize, job: Job) {
        let Some(connection) = self.connect_to(at, Host::accept_redis) else { return };
        let Applications { running, promises } = &mut self.applications;
        promises.begin(job);
        if let Job::Ordered(job) = job {
            let (begun, calls) = (since_start(self.now), &mut self.order.history.calls);
            promises.recorded.insert(client, calls.len());
            calls.push(Call { node: at + 1, begun, commands: job.commands(), ..Call::default() });
        }
        let commands = job.commands(client, promises);
        connection.send(&commands[..1]);
        running.insert(
            client,
            Running { connection, job, commands, replies: Vec::new(), begun: self.now },
        );
        self.reschedule_wake(at);
    }

    fn end_job(&mut self, client: u32) {
        let Some(Running { connection, job, commands, replies, begun }) =
            self.applications.running.remove(&client)
        else {
            return;
        };
        let at = connection.at;
        let words: Vec<Vec<String>> = replies.iter().map(histories::words).collect();
        self.log(at, || {
            let commands = Vec::from_iter(commands.iter().map(|line| format!("{line:.200}")));
            format!("client {client}: {commands:?} -> {words:?}")
        });
        if let Job::Ordered(job) = job {
            let promises = &mut self.applications.promises;
            // Commands about the connection may come first.
            let replies = replies.get(commands.len() - job.commands().len()..).unwrap_or_default();
            promises.jobs.end(job, replies);
            let call = &mut self.order.history.calls[promises.recorded[&client]];
            (call.ended, call.replies) = (Some(since_start(self.now)), replies.to_vec());
        }
        // A read that runs where it is parsed is no event, so the node may have gone unobserved.
        let is_unordered = self.machines[at].node().is_some_and(|node| node.is_unordered());
        self.applications.promises.was_unordered = is_unordered || self.was_unordered_since(begun);
        self.applications.promises.has_lost_writes = !self.order.history.losses.is_empty();
        self.applications.promises.was_primaryless = self.may_be_unordered(begun)
            || !self.order.history.losses.is_empty()
            || self.data_loss_count > 0 && self.setup.flush != storage::FlushPolicy::Always;
        // Recovery needs only its last reply to succeed.
        let is_last_enough = matches!(job, Job::Recover | Job::Ordered(_));
        let mut needed = replies.iter().skip(if is_last_enough { commands.len() - 1 } else { 0 });
        if replies.len() < commands.len() || needed.any(is_error) {
            return;
        }
        let answer = Answer {
            client,
            at,
            begun,
            replies: &words[job.selection().iter().count()..],
            words: &words[words.len() - 1],
            is_last: self.applications.promises.is_over,
        };
        if let (Job::User(UserJob::Login(password)), true) = (job, answer.is("OK")) {
            self.applications.promises.users.keep(password, connection);
        }
        if let Err(text) = self.with_promises(|all, world| all.check(world, job, &answer)) {
            self.fail(CHECKER, text);
        }
    }
}

fn is_error(reply: &Reply) -> bool {
    match reply {
        Reply::Array(replies) => replies.iter().any(is_error),
        // A take without rights has certainly taken nothing, and a refused login is an answer.
        Reply::Error(text) => !text.starts_with(b"NORIGHTS") && !text.starts_with(b"WRONGPASS"),
        _ => false,
    }
}

pub(crate) fn parse(output: &[u8]) -> Reply {
    match ReplyParser::new(ReplyLimits::default()).parse(output) {
        Ok(ParsedReply::Complete { reply, .. }) => reply,
        other => panic!("a command is answered with a reply, not {other:?}"),
    }
}
