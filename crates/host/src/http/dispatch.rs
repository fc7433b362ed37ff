//! Answers each request, by calls to the node or from the driver's state.

use std::io;
use std::time::Duration;

use api::{Call, CallError, Consistency, Outcome, SessionId, Staleness, UserTag, keyspaces};
use causality::NodeId;
use cells::Keyspace;
use http::documents::conflicts::Conflicts;
use http::documents::node::{KeyspaceDefaults, Keyspaces};
use http::{
    ConflictScan, Pending, Problem, Query, Request, Response, SESSION_HEADER, SLOPPY_HEADER,
    Session, Step, TextFormat, finish,
};
use node::Reply;
use redis::{Account, Ending, RequestClass};

use super::access::Admitted;
use super::port::{EventWriter, HttpAnswer, HttpClient, HttpPort, HttpService};
use super::{Http, background_tasks, event_stream, health, metrics, repairs};
use crate::admin::trace;
use crate::platform::Platform;
use crate::turns::caller::Caller;

/// Once a batch's response exceeds this size, its further reads are refused.
const ANSWER_SIZE_MAX: usize = 16 << 20;
/// The timeout of a batch. Calls that have not started by then are refused.
const CALLS_TIMEOUT: Duration = Duration::from_secs(30);
/// Keeps a token below 3,000 digits: nginx limits response headers to 4 KB by default.
const TOKEN_CLOCKS_SIZE_MAX: usize = 1_300;

impl HttpService for Http {
    type Subscription = Admitted;

    fn port(&self) -> &HttpPort {
        &self.port
    }

    async fn admit_body(&self, head: &Request, client: &HttpClient<'_>) -> Result<(), Problem> {
        self.authenticate(head, client).await.map(drop)
    }

    async fn respond(&self, request: &Request, client: &HttpClient<'_>) -> HttpAnswer<Admitted> {
        let (step, user) = match self.begin(request, client).await {
            Ok(begun) => begun,
            Err(problem) => return HttpAnswer::Response(problem.fitted_to(request).response()),
        };
        HttpAnswer::Response(match step {
            Step::Reply(response) => response,
            Step::Query(Query::Watch) => return HttpAnswer::Events(self.admitted(user)),
            Step::Query(query) => self.answer(query, &user, client).await,
            Step::Calls { calls, pending, session } => {
                let level = calls
                    .first()
                    .map(|it| if it.operation.is_write() { it.write } else { it.read });
                let began = self.shared.platform.steady();
                let response =
                    self.call((UserTag::of(&user), &client.account), calls, pending, session).await;
                let response = response.unwrap_or_else(Problem::response);
                let took = self.shared.platform.steady().since(began);
                let class = level.map(RequestClass::http).unwrap_or_default();
                self.shared.requests.record(class, took, ending(response.status));
                response
            }
        })
    }

    async fn stream(&self, admitted: Admitted, events: &EventWriter<'_>) -> io::Result<()> {
        event_stream::stream(self, events, admitted).await
    }

    fn has_stalled(&self) -> bool {
        self.shared.inbox.has_stalled()
    }
}

impl Http {
    /// Authenticates the client, then runs the route's handler, then checks the permissions.
    /// Also returns the user, which is empty on a public route.
    async fn begin(
        &self,
        request: &Request,
        client: &HttpClient<'_>,
    ) -> Result<(Step, String), Problem> {
        let route = self.port.find_route(request)?;
        loop {
            let user = match route.is_public() {
                true => None,
                false => Some(self.authenticate(request, client).await?),
            };
            let (now, defaults) =
                (self.shared.now().time, self.shared.metadata.default_consistency());
            let mut step =
                http::begin(request, &route, user.as_deref().unwrap_or_default(), now, &defaults);
            if matches!(step, Step::Calls { .. }) && self.shared.wait_until_started().await {
                // The time, the users and the defaults may have changed during startup.
                continue;
            }
            self.authorize(user.as_deref(), &mut step)?;
            return Ok((step, user.unwrap_or_default()));
        }
    }

    /// Makes a request's calls. A session lasts for this request; its token is in the response.
    async fn call(
        &self,
        (user, account): (UserTag, &Account),
        calls: Vec<Call>,
        pending: Pending,
        session: Option<Session>,
    ) -> Result<Response, Problem> {
        let (node, caller) = (&self.shared.node, &self.shared.caller);
        let id = session.as_ref().map(|_| SessionId(caller.new_id()));
        if let (Some(id), Some(Session::Known(token))) = (id, session) {
            node.borrow_mut().adopt_token(id, &token).map_err(Problem::bad_session)?;
        }
        let calls = calls.into_iter().map(|call| Call { session: id, ..call });
        let (mut outcomes, is_sloppy) = call_all(caller, &*self.shared.platform, user, calls).await;
        let mut charge = account.charge();
        let mut response = if charge.resize(outcomes.iter().map(Outcome::size).sum()).is_ok() {
            outcomes.iter_mut().for_each(Outcome::fill);
            finish(pending, outcomes)
        } else {
            Problem::from(CallError::AnswerNotKept).response()
        };
        if is_sloppy {
            response = response.with(SLOPPY_HEADER, "true");
        }
        if let Some(id) = id {
            let token = node.borrow().session_token_within(id, TOKEN_CLOCKS_SIZE_MAX);
            node.borrow_mut().end_session(id);
            response = response.with(SESSION_HEADER, token.to_string());
        }
        Ok(response)
    }

    async fn answer(&self, query: Query, user: &str, client: &HttpClient<'_>) -> Response {
        match query {
            Query::Commands(commands) => {
                self.run_commands(commands, user, client).await.unwrap_or_else(Problem::response)
            }
            Query::Live => health::live(),
            Query::Ready => health::ready(&self.shared, self.port.is_closing.get()),
            Query::Serving(keyspaces) => {
                health::serving(&self.shared, self.port.is_closing.get(), keyspaces)
            }
            Query::Metrics(format) => self.metrics(format),
            Query::Trace { keyspace, key } => {
                match trace::trace(&self.shared, keyspace, &key).await {
                    Some(document) => Response::json(200, &document),
                    None => Problem::busy("no replica of the key answered").response(),
                }
            }
            Query::Changes(query) => {
                self.redirect_to_feed(&query, user).unwrap_or_else(Problem::response)
            }
            Query::Synced(token) => match self.shared.sync_of(&token).await {
                Ok(sync) => Response::json(200, &sync),
                Err(error) => Problem::bad_session(error).response(),
            },
            Query::Predict => Response::json(200, &self.shared.predict().await),
            Query::Keys(scan) => self.scan(scan, user).await,
            Query::Summary(summary) => {
                self.summarise(summary, user).await.unwrap_or_else(Problem::response)
            }
            Query::Members => Response::json(200, &self.shared.describe_members().await),
            Query::Backups => Response::json(200, &self.shared.describe_backups().await),
            Query::AcceptLosses { shard } => {
                let response = repairs::accept(&self.shared, shard);
                if response.status != 200 {
                    return response;
                }
                let saved = self.shared.wait_until_saved().await;
                saved.map_or_else(|why| Problem::not_damaged(shard, why).response(), |()| response)
            }
            Query::BeginRepair { shards } => repairs::begin(&self.shared, shards.as_ref()),
            Query::Repairs => repairs::list(&self.shared),
            Query::Repair { id } => repairs::get(&self.shared, id),
            Query::BackgroundTasks => background_tasks::list(&self.shared),
            Query::Conflicts(scan) => self.conflicts(&scan, user).await,
            Query::Cluster | Query::Convergence | Query::Watch => {
                self.shared.gather_reports().await;
                let mut cluster = self.shared.describe_cluster();
                if query != Query::Cluster {
                    cluster.history = Some(self.history.describe());
                }
                Response::json(200, &cluster)
            }
            Query::Problems => Response::json(200, &self.shared.cluster_problems().await),
            Query::Clients(node) => self.clients(node).await.unwrap_or_else(Problem::response),
            Query::Events => Response::json(200, &self.shared.timeline.borrow().describe()),
            Query::Traffic => {
                let mut traffic = self.shared.traffic().await;
                if !self.may_see_all_names(user) {
                    (traffic.hottest, traffic.largest) = (Vec::new(), Vec::new());
                }
                Response::json(200, &traffic)
            }
            Query::Node => Response::json(200, &self.shared.describe()),
            Query::Keyspaces => Response::json(200, &self.keyspaces()),
        }
    }

    async fn clients(&self, node: NodeId) -> Result<Response, Problem> {
        if !self.shared.active_members().iter().any(|member| member.id == node) {
            return Err(Problem::no_such_node());
        }
        let clients = self.shared.clients_of(node).await;
        Ok(Response::json(200, &clients.ok_or_else(|| Problem::busy("that node did not answer"))?))
    }

    async fn conflicts(&self, scan: &ConflictScan, user: &str) -> Response {
        match self.shared.conflicts(scan, UserTag::of(user)).await {
            Ok((found, next)) => {
                let conflicts = found.into_iter().map(Into::into).collect();
                Response::json(200, &Conflicts { conflicts, next: next.map(|it| it.to_string()) })
            }
            Err(error) => Problem::from(error).response(),
        }
    }

    /// The default consistency and the home of each keyspace.
    fn keyspaces(&self) -> Keyspaces {
        let statuses = self.shared.node.borrow().keyspace_statuses();
        let describe = |(keyspace, name): (Keyspace, String)| {
            let Consistency { read, write, staleness, order, streams, .. } =
                self.shared.metadata.default_consistency().of(keyspace);
            let staleness = staleness.map(|Staleness(ms)| ms);
            let status = statuses.iter().find(|one| one.keyspace == keyspace);
            let home = status.and_then(|status| status.home.as_ref());
            KeyspaceDefaults {
                name,
                read: read.name(),
                write: write.name(),
                max_staleness_ms: staleness,
                order: order.name(),
                streams: streams.name(),
                home: home.map(|home| home.datacenter.clone()),
                away: home.map(|home| home.away.name()),
                is_linearizable: home.is_some_and(|home| home.is_linearizable),
            }
        };
        Keyspaces { keyspaces: keyspaces().map(describe).collect() }
    }

    fn metrics(&self, format: TextFormat) -> Response {
        let text = metrics::text(format, &self.shared, self.port.connections_count.get());
        Response::new(200, format.media(), text.into_bytes())
    }
}

/// A key that is absent, or a condition that does not hold, is an answer like any other.
const fn ending(status: u16) -> Ending {
    match status {
        ..400 | 404 | 412 => Ending::Done,
        500.. => Ending::Refused,
        _ => Ending::Failed,
    }
}

/// Makes calls in sequence. Also returns whether fallback nodes took part in any.
async fn call_all(
    caller: &Caller,
    platform: &dyn Platform,
    user: UserTag,
    calls: impl IntoIterator<Item = Call>,
) -> (Vec<Outcome>, bool) {
    let (mut outcomes, mut is_any_sloppy) = (Vec::new(), false);
    let (mut size, deadline) = (0, platform.steady() + CALLS_TIMEOUT);
    for call in calls {
        if size > ANSWER_SIZE_MAX && call.operation.reads_content() {
            outcomes.push(Outcome::Failed(CallError::TooLarge { what: "the answer".into() }));
            continue;
        }
        if platform.steady() > deadline {
            outcomes.push(Outcome::Failed(CallError::Busy));
            continue;
        }
        let Reply { outcome, is_sloppy, .. } = caller.call(user, call).await;
        size += outcome.size();
        outcomes.push(outcome);
        is_any_sloppy |= is_sloppy;
    }
    (outcomes, is_any_sloppy)
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use api::{CallOrder, Level, Operation};
    use node::Event;

    use super::*;
    use crate::platform::unless;
    use crate::simulated::SimPlatform;
    use crate::turns::inbox::{Arrivals, Inbox};

    /// Answers each call after 16 seconds, for ever.
    async fn answer_slowly(inbox: &Inbox, caller: &Caller, platform: &(dyn Platform + 'static)) {
        loop {
            inbox.arrived.notified().await;
            let mut arrivals = Arrivals::default();
            inbox.take(1, &mut arrivals);
            if let Some((_, Event::Called { request, .. })) = arrivals.pop() {
                platform.sleep(Duration::from_secs(16)).await;
                caller.take(Reply { request, outcome: Outcome::Done, is_sloppy: false });
            }
        }
    }

    #[test]
    fn a_batch_starts_no_call_after_its_deadline() {
        let platform = SimPlatform::new(0, 0);
        let inbox = Rc::new(Inbox::new(Rc::clone(&platform) as _));
        let caller = Caller::new(Rc::clone(&inbox));
        let call = Call {
            keyspace: Keyspace(1),
            key: b"k".to_vec(),
            read: Level::LocalOne,
            write: Level::LocalOne,
            session: None,
            staleness: None,
            order: CallOrder::Primary,
            operation: Operation::Delete,
        };
        let done = call_all(&caller, &*platform, UserTag::default(), vec![call; 4]);
        let done = unless(done, answer_slowly(&inbox, &caller, &*platform));
        let (outcomes, _) = platform.block_on(done).unwrap();
        // The second call is under way at the deadline, and keeps its outcome.
        let busy = || Outcome::Failed(CallError::Busy);
        assert_eq!(outcomes, [Outcome::Done, Outcome::Done, busy(), busy()]);
        assert!(inbox.is_empty());
    }
}
