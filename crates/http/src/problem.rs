//! Problem documents (RFC 9457): what went wrong, what state remains, and what to do.

use api::{CallError, JsonError, TextError};

use crate::documents::problems::{self, Particulars};
use crate::parser::ParseError;
use crate::request::Request;
use crate::response::Response;

/// A kind of problem: one row of [`PROBLEMS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProblemKind {
    /// The last segment of its `type` URI.
    pub name: &'static str,
    /// Its HTTP status.
    pub status: u16,
    /// A short summary.
    pub title: &'static str,
    /// What the client can do about it.
    pub advice: &'static str,
}

/// One occurrence of a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    kind: &'static ProblemKind,
    detail: String,
    particulars: Box<Particulars>,
    headers: Vec<(&'static str, String)>,
}

macro_rules! problems {
    ($($constant:ident = $name:literal, $status:literal, $title:literal, $advice:literal;)*) => {
        $(pub(crate) const $constant: &ProblemKind = &ProblemKind {
            name: $name, status: $status, title: $title, advice: $advice,
        };)*
        /// Every kind of problem, each described at `/problems/NAME`.
        pub const PROBLEMS: &[&ProblemKind] = &[$($constant),*];
    };
}

problems! {
    BAD_REQUEST = "bad-request", 400, "The request cannot be understood",
        "Compare it with the document at /openapi.json.";
    BAD_PARAMETER = "bad-parameter", 400, "A parameter has an invalid value",
        "Nothing was done. Correct the parameter.";
    BAD_BODY = "bad-body", 400, "The request body is invalid",
        "Nothing was written. Compare it with the document at /openapi.json.";
    BAD_SESSION = "bad-session", 400, "The session token was not issued by this cluster",
        "Nothing was written. Begin a session with `new`.";
    BAD_CONTEXT = "bad-context", 400, "The context was not issued for this key by this cluster",
        "Nothing was written. Read the key again as JSON; the document has its context.";
    NOT_FOR_BOUNDED = "not-for-bounded", 400, "A bounded counter does not allow this",
        "Nothing was written. Omit Idempotency-Key, and write at local_quorum or higher in a \
         keyspace whose order is primary.";
    UNAUTHORIZED = "unauthorized", 401, "Authentication is required",
        "Nothing was done. Send the header Authorization: Basic, or Bearer with user:password.";
    FORBIDDEN = "forbidden", 403, "Permission denied",
        "Nothing was done. Use ACL SETUSER to change a user's permissions.";
    FORBIDDEN_ORIGIN = "forbidden-origin", 403, "The request comes from a page of another site",
        "Use a client other than a browser, or the page that this node serves.";
    NOT_FOUND = "not-found", 404, "There is no such resource",
        "The resources are listed at /openapi.json.";
    NO_SUCH_KEY = "no-such-key", 404, "There is no such key",
        "It was never written, or it was removed or has expired; a write may still be on its way.";
    NO_SUCH_PATH = "no-such-path", 404, "The document has nothing at this path",
        "Nothing was written. A write can create a path only as a member of an existing object.";
    NO_SUCH_KEYSPACE = "no-such-keyspace", 404, "There is no such keyspace",
        "Keyspaces are db0 to db15, as SELECT 0 to SELECT 15 of the Redis protocol.";
    NO_SUCH_REPAIR = "no-such-repair", 404, "There is no such repair",
        "A node keeps only its last sixteen repairs, and none across a restart.";
    NO_FEED = "no-feed", 404, "No archiver serves the change feed",
        "Run `starling backup run URL --changes ADDRESS`.";
    METHOD_NOT_ALLOWED = "method-not-allowed", 405, "The resource does not support this method",
        "The Allow header lists the supported methods.";
    TOO_SLOW = "too-slow", 408, "The request did not arrive in time",
        "Nothing was done. Send it again.";
    WRONG_TYPE = "wrong-type", 409, "The key holds another type",
        "Nothing was written. Use the operations of its type, or DELETE it first.";
    NOT_A_NUMBER = "not-a-number", 409, "The value is not a number, or the result is out of range",
        "Nothing was written.";
    OUT_OF_RANGE = "out-of-range", 409, "An edit reaches beyond the end of the text",
        "Nothing was written. Indexes count Unicode scalar values, in the text of the context.";
    REPAIR_UNDER_WAY = "repair-under-way", 409, "A repair is under way",
        "No repair was started. Try again when the running one has finished.";
    NOT_OWNED = "not-owned", 409, "A shard is not owned by this node",
        "No repair was started. Send the request to a replica of the shard.";
    TOO_MANY_VERSIONS = "too-many-versions", 409, "The key has too many siblings",
        "Nothing was written. Read the key as JSON, and write with the context of the document.";
    NOT_DAMAGED = "not-damaged", 409, "The losses cannot be accepted",
        "Nothing was changed. The shard must be damaged, and what is left of it must be readable.";
    ANSWER_NOT_KEPT = "answer-not-kept", 409, "The request was already executed",
        "Nothing was written twice. A response must fit in client_memory_max, and in 1 MiB to be \
         kept for retries.";
    POSITION_GONE = "position-gone", 410, "The archive does not have this position",
        "Empty the copy and start again with from=data, which sends all keys and then the changes.";
    IDEMPOTENCY_KEY_REUSED = "idempotency-key-reused", 422, "The idempotency key was reused",
        "Nothing was written. Give each request an Idempotency-Key of its own.";
    PRECONDITION_FAILED = "precondition-failed", 412, "The key does not meet the condition",
        "Nothing was written. Read the key again, and decide based on its current value.";
    TOO_LARGE = "too-large", 413, "A size limit was exceeded",
        "Nothing was written.";
    HEAD_TOO_LARGE = "head-too-large", 431, "The request line and headers are too long",
        "Send fewer or shorter headers.";
    INTERNAL = "internal", 500, "The node failed",
        "See the node's log. A write may have been applied.";
    NO_PRECONDITIONS = "no-preconditions", 501, "This condition is not supported",
        "Nothing was written. Use a linearizable keyspace, or send the context of your read in \
         Starling-Context: concurrent writes are then kept as siblings.";
    NOT_UNDERSTOOD = "not-understood", 501, "The request uses an unsupported HTTP feature",
        "Send the body with its length, or chunked.";
    BUSY = "busy", 503, "The node is overloaded",
        "Nothing was written. Try again after the time in Retry-After.";
    UNFINISHED = "unfinished", 503, "Not all commands were answered",
        "Some of them may have been executed. Those that take long need a Redis client.";
    NOT_ENOUGH_REPLICAS = "not-enough-replicas", 503, "Too few replicas answered in time",
        "A write may still take effect: a retried addition, push or pop counts twice unless it has \
         an Idempotency-Key. Use a lower consistency level, or try again when more replicas are \
         reachable.";
    SESSION_AHEAD = "session-ahead", 503, "The session is ahead of all reachable replicas",
        "Nothing was written. Try again, or omit the session token.";
    CONTEXT_AHEAD = "context-ahead", 503, "The context names characters that have not arrived",
        "Nothing was written. Try again, or use the datacenter where the text was read.";
    TOO_STALE = "too-stale", 503, "The staleness bound cannot be met",
        "Allow more staleness, read at a quorum, or try again when all replicas are up.";
    NO_OWNER = "no-owner", 503, "No replica of the key can be reached",
        "Nothing was written. Ask another node, or try again.";
    NO_RIGHTS = "no-rights", 503, "Another datacenter holds the rights to the units",
        "Nothing was taken. Try again, without `local`, when that datacenter can be reached.";
    NOT_READY = "not-ready", 503, "The node is not ready",
        "Ask another node.";
    UNANSWERED = "unanswered", 504, "The replica that got the request did not answer",
        "A write may have been applied: a retried addition, push or pop counts twice unless it has \
         an Idempotency-Key.";
    VERSION = "version", 505, "The HTTP version is not supported",
        "Use HTTP/1.1.";
}

impl ProblemKind {
    /// The JSON members that all problems of this kind share.
    pub(crate) fn document(&self) -> problems::ProblemKind {
        let Self { name, status, title, advice } = *self;
        problems::ProblemKind { r#type: format!("/problems/{name}"), title, status, advice }
    }
}

impl Problem {
    /// `detail` is one sentence.
    pub(crate) fn new(kind: &'static ProblemKind, detail: impl Into<String>) -> Self {
        Self { kind, detail: detail.into(), particulars: Box::default(), headers: Vec::new() }
    }

    /// The path names no member.
    #[must_use]
    pub fn no_such_node() -> Self {
        Self::new(NOT_FOUND, "no member has this id")
    }

    /// Not all Redis commands were answered.
    #[must_use]
    pub fn unfinished(detail: &str) -> Self {
        Self::new(UNFINISHED, detail)
    }

    /// The node is overloaded.
    #[must_use]
    pub fn busy(detail: &str) -> Self {
        Self::new(BUSY, detail).with_header("Retry-After", "1")
    }

    /// The request is not authenticated.
    #[must_use]
    pub fn unauthorized(detail: &str) -> Self {
        let challenge = "Basic realm=\"starling\", charset=\"UTF-8\"";
        Self::new(UNAUTHORIZED, detail).with_header("WWW-Authenticate", challenge)
    }

    /// Keeps a browser from opening its own login dialog over a page that has one: a request that
    /// says it comes from a script is challenged with `Bearer`, which browsers leave alone.
    #[must_use]
    pub fn fitted_to(mut self, request: &Request) -> Self {
        if self.kind.name == UNAUTHORIZED.name && request.header("x-requested-with").is_some() {
            self.headers = vec![("WWW-Authenticate", "Bearer realm=\"starling\"".into())];
        }
        self
    }

    /// The key does not exist.
    #[must_use]
    pub fn no_such_key() -> Self {
        Self::new(NO_SUCH_KEY, "the queried replicas have no value for the key")
    }

    /// The user lacks permission.
    #[must_use]
    pub fn forbidden(detail: &str) -> Self {
        Self::new(FORBIDDEN, detail)
    }

    /// The node is not ready to serve.
    #[must_use]
    pub fn not_ready(detail: &str) -> Self {
        Self::new(NOT_READY, detail).with_header("Retry-After", "5")
    }

    /// No archiver has said lately that it serves the feed.
    #[must_use]
    pub fn no_feed() -> Self {
        Self::new(NO_FEED, "none has reported in the last 30 seconds")
    }

    /// The feed no longer has what follows a position.
    #[must_use]
    pub fn position_gone(detail: &str) -> Self {
        Self::new(POSITION_GONE, detail)
    }

    /// The driver does not have the resource.
    #[must_use]
    pub fn not_found(detail: &str) -> Self {
        Self::new(NOT_FOUND, detail)
    }

    /// A parameter that the driver reads is invalid.
    #[must_use]
    pub fn bad_parameter(detail: &str) -> Self {
        Self::new(BAD_PARAMETER, detail)
    }

    /// The body is invalid.
    #[must_use]
    pub fn bad_body(detail: &str) -> Self {
        Self::new(BAD_BODY, detail)
    }

    /// No repair has this number.
    #[must_use]
    pub fn no_such_repair(detail: &str) -> Self {
        Self::new(NO_SUCH_REPAIR, detail)
    }

    /// A repair is under way.
    #[must_use]
    pub fn repair_under_way(id: u64) -> Self {
        Self::new(REPAIR_UNDER_WAY, format!("repair {id} is still running"))
            .with(|it| it.repair = Some(id))
    }

    /// A shard is not owned by this node.
    #[must_use]
    pub fn not_owned(shard: u16) -> Self {
        Self::new(NOT_OWNED, format!("shard {shard} has no replica here"))
            .with(|it| it.shard = Some(shard))
    }

    /// A shard is not damaged, or its remaining rows cannot be read or saved.
    #[must_use]
    pub fn not_damaged(shard: u16, detail: impl std::fmt::Display) -> Self {
        Self::new(NOT_DAMAGED, detail.to_string()).with(|it| it.shard = Some(shard))
    }

    /// The session token was not issued by this cluster.
    #[must_use]
    pub fn bad_session(detail: impl std::fmt::Display) -> Self {
        Self::new(BAD_SESSION, detail.to_string())
    }

    /// The request did not arrive completely in time.
    #[must_use]
    pub fn too_slow() -> Self {
        Self::new(TOO_SLOW, "the request did not arrive in time")
    }

    /// Adds members to the problem document.
    pub(crate) fn with(mut self, add: impl FnOnce(&mut Particulars)) -> Self {
        add(&mut self.particulars);
        self
    }

    /// Adds a header to the response.
    pub(crate) fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Returns the response that reports the problem.
    #[must_use]
    pub fn response(self) -> Response {
        let (kind, detail, particulars) = (self.kind.document(), self.detail, *self.particulars);
        let body = serde_json::to_vec(&problems::Problem { kind, detail, particulars })
            .expect("the keys of documents are text");
        let mut response = Response::new(self.kind.status, "application/problem+json", body);
        response.headers.extend(self.headers);
        response
    }
}

fn of_document(error: &JsonError) -> Problem {
    let detail = error.to_string();
    match error {
        JsonError::InvalidPath(_) => {
            Problem::new(BAD_PARAMETER, detail).with(|it| it.parameter = Some("path".into()))
        }
        JsonError::NotAtRoot => Problem::no_such_key(),
        JsonError::NotSingular | JsonError::NoSuchElement => {
            Problem::new(NO_SUCH_PATH, "the path selects no value")
        }
        _ => Problem::new(BAD_BODY, detail),
    }
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        let detail = error.to_string();
        match error {
            CallError::BadContext => Self::new(BAD_CONTEXT, detail),
            CallError::IdempotencyKeyReused => Self::new(IDEMPOTENCY_KEY_REUSED, detail),
            CallError::AnswerNotKept => Self::new(ANSWER_NOT_KEPT, detail),
            _ if error.is_wrong_type() => Self::new(WRONG_TYPE, "the key holds another type"),
            CallError::NotAnInteger
            | CallError::Overflow
            | CallError::NotANumber
            | CallError::NotFinite
            | CallError::NotAScore => Self::new(NOT_A_NUMBER, detail),
            CallError::TooManySiblings { .. } => Self::new(TOO_MANY_VERSIONS, detail),
            CallError::TooStale { bound_ms } => {
                Self::new(TOO_STALE, detail).with(|it| it.max_staleness_ms = Some(bound_ms))
            }
            CallError::SessionAhead => {
                Self::new(SESSION_AHEAD, detail).with_header("Retry-After", "1")
            }
            CallError::NotEnoughReplicas { level, needed, owners, answered, .. } => {
                Self::new(NOT_ENOUGH_REPLICAS, detail)
                    .with(|it| it.level = Some(level.name()))
                    .with(|it| it.needed = Some(needed))
                    .with(|it| it.owners = Some(owners))
                    .with(|it| it.answered = Some(answered))
                    .with_header("Retry-After", "1")
            }
            CallError::Text(TextError::OutOfRange { .. }) => Self::new(OUT_OF_RANGE, detail),
            CallError::Text(TextError::ContextAhead) => {
                Self::new(CONTEXT_AHEAD, detail).with_header("Retry-After", "1")
            }
            CallError::Json(why) => of_document(&why),
            CallError::EmptyKey => {
                Self::new(BAD_PARAMETER, detail).with(|it| it.parameter = Some("key".into()))
            }
            // A refusal by another node is not an internal error of this one.
            CallError::Busy
            | CallError::HeldUp
            | CallError::AfterUnanswered
            | CallError::Full { .. }
            | CallError::AboveMemoryLimit
            | CallError::TooManyReceipts
            | CallError::Killed
            | CallError::Elsewhere(_) => Self::busy(&detail),
            CallError::TooLarge { .. }
            | CallError::TooManyElements
            | CallError::OutOfTime
            | CallError::Text(_)
            | CallError::StringTooLong => Self::new(TOO_LARGE, detail),
            CallError::NoSuchIndex => Self::new(BAD_PARAMETER, "there is nothing at this index"),
            CallError::OtherHome | CallError::OtherShard => Self::new(BAD_REQUEST, detail),
            CallError::NoOwner
            | CallError::NoPrimary
            | CallError::NotFounded
            | CallError::HomeAway
            | CallError::FirstAway { .. }
            | CallError::NoMajority => Self::new(NO_OWNER, detail).with_header("Retry-After", "1"),
            CallError::Backlog { seconds, .. } => {
                Self::new(NO_OWNER, detail).with_header("Retry-After", seconds.to_string())
            }
            CallError::NoRights => Self::new(NO_RIGHTS, detail).with_header("Retry-After", "1"),
            CallError::BoundedUnordered | CallError::NotForBounded { .. } => {
                Self::new(NOT_FOR_BOUNDED, detail)
            }
            CallError::Unanswered => Self::new(UNANSWERED, detail),
            _ => Self::new(INTERNAL, detail),
        }
    }
}

impl From<ParseError> for Problem {
    fn from(error: ParseError) -> Self {
        let kind = match error {
            ParseError::Malformed(_) => BAD_REQUEST,
            ParseError::HeadTooLarge => HEAD_TOO_LARGE,
            ParseError::BodyTooLarge => TOO_LARGE,
            ParseError::Version => VERSION,
            ParseError::Encoding => NOT_UNDERSTOOD,
        };
        Self::new(kind, error.to_string())
    }
}
