//! Applications written for a single Redis server, run through the production Redis layer. They use
//! ids, locks, a queue with blocking pops, `WATCH`, transactions, scripts and a stream, each job at
//! a random node. Their history is searched for an order, and [`promises`] has what holds between
//! datacenters. Other workloads use several datacenters: [`sessions`] and [`stock`].

mod editors;
mod jobs;
mod promises;
mod sessions;
mod stock;

use std::collections::BTreeMap;

use api::Outcome;
use fastrand::Rng;
use histories::Call;
use node::{Event, RequestId};
use redis::{Blocked, ClientId, Pending, Session, Step};
use resp::{ParsedReply, Protocol, Reply, ReplyLimits, ReplyParser, Writer};

use crate::check::since_start;
use crate::surface;
use crate::world::World;
use jobs::Job;
use promises::Promises;

/// Set in the request and client ids of applications.
pub(crate) const APPLICATION_BIT: u64 = 1 << 60;

const CHECKER: &str = "application invariants";

/// How often a blocked command retries before it times out.
const RETRIES_MAX: u32 = 3;

/// How many reads each reader gets to catch up at the end of a run.
const LAST_READS_COUNT: u32 = 50;

/// The application clients and their history.
#[derive(Default)]
pub(crate) struct Applications {
    connections: BTreeMap<u32, Connection>,
    promises: Promises,
    last: u64,
}

/// One job under way.
struct Connection {
    at: usize,
    session: Session,
    job: Job,
    commands: Vec<String>,
    replies: Vec<Reply>,
    output: Vec<u8>,
    /// The current command, while it waits for the outcomes of its calls.
    pending: Option<Pending>,
    outcomes: BTreeMap<RequestId, Option<Outcome>>,
    blocked: Option<Blocked>,
    retry_count: u32,
}

impl Applications {
    /// Ends the connections to a process that is gone.
    pub(crate) fn disconnect(&mut self, at: usize) {
        self.connections.retain(|_, connection| connection.at != at);
    }

    /// How many jobs were answered without an error, and how many were begun.
    pub(crate) const fn counts(&self) -> (usize, usize) {
        (self.promises.done_count, self.promises.begun_count)
    }

    pub(crate) fn is_asked(&self) -> bool {
        self.connections.values().any(|connection| connection.pending.is_some())
    }
}

impl World<'_> {
    /// Starts a job at a node, or retries the client's blocked command.
    pub(crate) fn run_application(&mut self, client: u32, at: usize, rng: &mut Rng) {
        let Some(connection) = self.applications.connections.get_mut(&client) else {
            let place = (self.machines[at].datacenter, at);
            let job = Job::draw(rng, client, place, &mut self.applications.promises, self.setup);
            return self.begin_job(client, at, job);
        };
        if let Some(blocked) = connection.blocked.take() {
            connection.retry_count += 1;
            self.resume(client, Some(blocked.retry()));
        }
    }

    /// Handles the outcome of an application's call.
    pub(crate) fn answer_application(&mut self, request: RequestId, outcome: Outcome) {
        let mut connections = self.applications.connections.iter_mut();
        let found = connections.find(|(_, connection)| connection.outcomes.contains_key(&request));
        let Some((&client, connection)) = found else { return };
        connection.outcomes.insert(request, Some(outcome));
        if let Some(outcomes) = connection.outcomes.values().cloned().collect::<Option<Vec<_>>>() {
            connection.outcomes.clear();
            let pending = connection.pending.take().expect("it has made these calls");
            let mut writer = Writer::new(&mut connection.output, Protocol::Resp2);
            let step = redis::finish(pending, &outcomes, &mut writer);
            self.resume(client, Some(step));
        }
    }

    /// Lets readers catch up at the end of a run, and checks that they missed nothing.
    pub(crate) fn end_applications(&mut self) {
        // A stall that outlasts a primary's tenure deposes it, so progress needs them to end.
        self.network.end_stalls();
        self.applications.connections.clear();
        self.applications.promises.is_over = true;
        self.applications.promises.has_lost_disks = self.data_loss_count > 0;
        self.applications.promises.has_lost_writes = !self.order.history.losses.is_empty();
        for at in self.members().into_iter().cycle().take(LAST_READS_COUNT as usize) {
            let left = self.applications.promises.left(self.setup);
            if left.is_empty() || self.violation.is_some() {
                return;
            }
            for (client, job, _) in left {
                let is_near = job.datacenter().is_none_or(|of| of == self.machines[at].datacenter);
                if is_near && !self.applications.connections.contains_key(&client) {
                    self.begin_job(client, at, job);
                }
            }
            self.run_for(500);
        }
        if let Some((_, _, text)) = self.applications.promises.left(self.setup).pop() {
            self.fail(CHECKER, text);
        }
    }

    fn begin_job(&mut self, client: u32, at: usize, job: Job) {
        let Applications { connections, promises, last } = &mut self.applications;
        *last += 1;
        promises.begin(job);
        if let Job::Ordered(job) = job {
            let (begun, calls) = (since_start(self.now), &mut self.order.history.calls);
            promises.recorded.insert(client, calls.len());
            calls.push(Call { node: at + 1, begun, commands: job.commands(), ..Call::default() });
        }
        let (id, clock) =
            (ClientId(APPLICATION_BIT | *last), self.machines[at].clock.monotonic(self.now));
        let connection = Connection {
            at,
            session: Session::new(id, String::new(), String::new(), clock),
            job,
            commands: job.commands(client, promises),
            replies: Vec::new(),
            output: Vec::new(),
            pending: None,
            outcomes: BTreeMap::new(),
            blocked: None,
            retry_count: 0,
        };
        connections.insert(client, connection);
        self.resume(client, None);
    }

    /// Runs a client's job, from `step` if given, until it has to wait or has finished.
    fn resume(&mut self, client: u32, mut step: Option<Step>) {
        while let Some(one) = self.applications.connections.get_mut(&client) {
            let (at, mut writer) = (one.at, Writer::new(&mut one.output, Protocol::Resp2));
            match step.take() {
                None => {
                    let Some(line) = one.commands.get(one.replies.len()) else { break };
                    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
                    let machine = &self.machines[at];
                    let Some(node) = &machine.process else { break };
                    let (now, view) =
                        surface::seen_by(node, machine.clock.monotonic(self.now), self.setup);
                    step = Some(redis::begin(&mut one.session, &args, now, &view, &mut writer));
                }
                Some(Step::Calls { calls, pending }) => {
                    let requests =
                        (self.applications.last + 1..).map(|n| RequestId(APPLICATION_BIT | n));
                    self.applications.last += calls.len() as u64;
                    one.outcomes =
                        requests.clone().take(calls.len()).map(|id| (id, None)).collect();
                    one.pending = Some(pending);
                    for (call, request) in calls.into_iter().zip(requests) {
                        self.event(at, Event::Called { request, call });
                    }
                    return;
                }
                Some(Step::Wait(blocked)) if one.retry_count < RETRIES_MAX => {
                    one.blocked = Some(blocked);
                    return;
                }
                Some(Step::Reply) => one.replies.push(parse(&std::mem::take(&mut one.output))),
                Some(Step::Wait(_) | Step::Close | Step::Query(_)) => break,
            }
        }
        self.end_job(client);
    }

    fn end_job(&mut self, client: u32) {
        let Some(Connection { at, job, commands, replies, .. }) =
            self.applications.connections.remove(&client)
        else {
            return;
        };
        let words: Vec<Vec<String>> = replies.iter().map(histories::words).collect();
        self.log(at, || format!("client {client}: {commands:?} -> {words:?}"));
        if let Job::Ordered(job) = job {
            let promises = &mut self.applications.promises;
            promises.jobs.end(job, &replies);
            let call = &mut self.order.history.calls[promises.recorded[&client]];
            (call.ended, call.replies) = (Some(since_start(self.now)), replies.clone());
        }
        // Message loss never stops, so recovery needs only its last reply to succeed.
        let is_last_enough = matches!(job, Job::Recover | Job::Ordered(_));
        let mut needed = replies.iter().skip(if is_last_enough { commands.len() - 1 } else { 0 });
        if replies.len() == commands.len()
            && !needed.any(is_error)
            && let Err(text) = self.applications.promises.check(client, job, &words, self.setup)
        {
            self.fail(CHECKER, text);
        }
    }
}

fn is_error(reply: &Reply) -> bool {
    match reply {
        Reply::Array(replies) => replies.iter().any(is_error),
        // A take without rights has certainly taken nothing.
        other => matches!(other, Reply::Error(text) if !text.starts_with(b"NORIGHTS")),
    }
}

pub(crate) fn parse(output: &[u8]) -> Reply {
    match ReplyParser::new(ReplyLimits::default()).parse(output) {
        Ok(ParsedReply::Complete { reply, .. }) => reply,
        other => panic!("a command is answered with a reply, not {other:?}"),
    }
}
