//! The HTTP API: requests become calls or queries about the node, and results become responses.
//!
//! ```text
//! bytes -> Parser -> Request -> begin  -> Calls    -> the node -> outcomes -> finish --+
//!                                      -> Query -> the driver, which knows the node +
//! bytes <- Response::encode <-----------  Reply   <------------------------------------+
//! ```
//!
//! Invariants: every request gets exactly one response; a refused request has changed nothing. One
//! route table drives both request matching and the OpenAPI document. This crate has no access to
//! nodes, peers, sockets or clocks.

mod compression;
mod credentials;
pub mod documents;
mod exposition;
mod openapi;
mod origin;
mod parameter;
mod parser;
pub mod percent;
mod problem;
mod request;
mod response;
mod route;
mod routes;
pub mod text;

use api::{Call, KeyspaceConsistency, Outcome, Token};
use causality::{Millis, NodeId};
use cells::Keyspace;
use sorted::VecSet;

pub use compression::compress;
pub use credentials::{authorization, credentials};
pub use exposition::{Exposition, Family, Kind, Labels, Sample, TextFormat, float};
pub use origin::OriginPolicy;
pub use parser::{Limits, ParseError, Parsed, Parser};
pub use problem::{PROBLEMS, Problem, ProblemKind};
pub use request::{Method, Request};
pub use response::{Persistence, Response, Shape};
pub use route::Matched;
pub use routes::changes::ChangesQuery;
pub use routes::conflicts::{ConflictCursor, ConflictScan};
use routes::data::{Part, ResponseFormat};
pub use routes::keys::{KeyScan, KeySummary, cursor};

/// The next step for a request.
#[derive(Debug)]
#[must_use]
pub enum Step {
    /// Send this response.
    Reply(Response),
    /// Make the calls, and pass their outcomes to [`finish`].
    Calls {
        /// At least one call.
        calls: Vec<Call>,
        /// How to build the response from the outcomes.
        pending: Pending,
        /// The session that the calls belong to, if any.
        session: Option<Session>,
    },
    /// The node's driver must answer.
    Query(Query),
}

/// A request's session, which gives read-your-writes and monotonic reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Session {
    /// A session that starts with this request.
    New,
    /// A session resumed from a token.
    Known(Token),
}

/// The header that carries a session token, in requests and responses.
pub const SESSION_HEADER: &str = "Starling-Session";

/// The response header that is `true` if fallback nodes took part.
pub const SLOPPY_HEADER: &str = "Starling-Sloppy";

/// A request that the node's driver answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// The replies to some Redis commands, which are encoded.
    Commands(Vec<u8>),
    /// The liveness probe.
    Live,
    /// The readiness probe.
    Ready,
    /// The probe of load balancers: whether one of these keyspaces can be written.
    Serving(api::Keyspaces),
    /// The metrics.
    Metrics(TextFormat),
    /// This node's status.
    Node,
    /// The problems of the cluster.
    Problems,
    /// The clients and the slow log of a node.
    Clients(NodeId),
    /// The timeline.
    Events,
    /// The recent requests of all nodes.
    Traffic,
    /// The default consistency and the home of each keyspace.
    Keyspaces,
    /// The versions of a key at each owner.
    Trace {
        /// The key's keyspace.
        keyspace: Keyspace,
        /// The key.
        key: Vec<u8>,
    },
    /// Which datacenters have the writes of a session.
    Synced(Token),
    /// The predicted latency and staleness of each level.
    Predict,
    /// The feed of changes.
    Changes(ChangesQuery),
    /// A page of keys.
    Keys(KeyScan),
    /// A key's type, length, expiry and first elements.
    Summary(KeySummary),
    /// The members, with the progress of a change.
    Members,
    /// What each node knows of archivers.
    Backups,
    /// Accept the remaining rows of a damaged shard as correct.
    AcceptLosses {
        /// The damaged shard.
        shard: u16,
    },
    /// Begin a repair of some shards, or of all.
    BeginRepair {
        /// The shards; `None` means all.
        shards: Option<VecSet<u16>>,
    },
    /// The recent repairs.
    Repairs,
    /// The status of one repair.
    Repair {
        /// The repair's id.
        id: u64,
    },
    /// Running and recently finished background tasks.
    BackgroundTasks,
    /// A page of conflicts.
    Conflicts(ConflictScan),
    /// The status of every node.
    Cluster,
    /// The status of every node, and this node's history of the last day.
    Convergence,
    /// Like `Convergence`, as a stream of events for as long as the connection lasts.
    Watch,
}

/// A request whose calls are under way.
#[derive(Debug)]
#[must_use = "the client waits for its response"]
pub struct Pending {
    format: ResponseFormat,
}

impl Pending {
    /// Checks the calls of a request. In a batch, each request is refused separately, and its calls
    /// are removed.
    ///
    /// # Errors
    /// Why the request is refused.
    pub fn admit(
        &mut self,
        calls: &mut Vec<Call>,
        check: impl Fn(&Call) -> Result<(), Problem>,
    ) -> Result<(), Problem> {
        let ResponseFormat::Batch(parts) = &mut self.format else {
            return calls.iter().try_for_each(check);
        };
        let mut all = std::mem::take(calls).into_iter();
        for part in parts {
            let Part::Calls(count, _) = part else { continue };
            let own: Vec<Call> = all.by_ref().take(*count).collect();
            match own.iter().try_for_each(&check) {
                Ok(()) => calls.extend(own),
                Err(problem) => *part = Part::Answered(problem.response()),
            }
        }
        Ok(())
    }
}

/// Checks the origin of a request and finds its route, without running the handler.
///
/// # Errors
/// The origin is not allowed, or no route matches the request.
pub fn find_route(request: &Request, guard: &OriginPolicy) -> Result<Matched, Problem> {
    guard.admit(request)?;
    route::find(request)
}

/// Runs the handler of a request that arrived at `now`. Unless the route is public, the driver
/// authenticates the client first. Unset consistency options take the keyspace's defaults.
pub fn begin(
    request: &Request,
    Matched { route, values }: &Matched,
    user: &str,
    now: Millis,
    default_consistency: &KeyspaceConsistency,
) -> Step {
    let routed = route::RoutedRequest { route, request, values, user, now, default_consistency };
    let begun = (route.run)(&routed);
    begun.unwrap_or_else(|problem| Step::Reply(problem.response()))
}

/// Builds the response to a request from its outcomes, one for each call.
pub fn finish(pending: Pending, outcomes: Vec<Outcome>) -> Response {
    pending.format.finish(outcomes).unwrap_or_else(Problem::response)
}

/// Returns the OpenAPI document.
#[must_use]
pub fn openapi() -> serde_json::Value {
    openapi::document()
}
