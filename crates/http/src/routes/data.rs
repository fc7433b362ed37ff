//! The routes for strings, as raw bytes or as a document with every live version.

use api::{
    Batch, Call, CallError, Check, Lifetime, Operation, Outcome, SealedContext, SetCondition,
    Sibling, Siblings, StringOperation,
};

use super::{batch, collections};
use crate::documents::data::{Version, VersionedValue};
use crate::parameter::{
    self, CONTEXT, KEY, KEYSPACE, Location, MAX_STALENESS, Parameter, READ_LEVEL, SESSION, TTL,
    WRITE_LEVEL, session,
};
use crate::problem::{
    BAD_CONTEXT, BAD_PARAMETER, BAD_REQUEST, BAD_SESSION, BUSY, INTERNAL, NO_OWNER,
    NO_PRECONDITIONS, NO_SUCH_KEY, NO_SUCH_KEYSPACE, NOT_ENOUGH_REPLICAS, PRECONDITION_FAILED,
    Problem, SESSION_AHEAD, TOO_LARGE, TOO_MANY_VERSIONS, TOO_STALE, UNANSWERED, WRONG_TYPE,
};
use crate::request::Method;
use crate::response::Response;
use crate::route::{Media, ResponseSpec, Route, RoutedRequest};
use crate::{Pending, Step, text};

pub(super) const BYTES: Media = Media { name: "application/octet-stream", schema: None };
const DOCUMENT: Media = Media { name: "application/json", schema: Some("Value") };
const PATH: &str = "/v1/keyspaces/{keyspace}/keys/{key}";

pub(super) const ELEMENT: Parameter = Parameter {
    name: "element",
    location: Location::Query,
    about: "A field of a map, a member of a sorted set, or a path in a JSON document",
    schema: || serde_json::json!({ "type": "string" }),
};

// Generated clients send no `Accept`, so each operation is described with one media type.
const GET_VALUE: Route = Route {
    method: Method::Get,
    path: PATH,
    id: "getValue",
    tag: "Data",
    is_public: false,
    summary: "Read the bytes of a string; with `Accept: application/json`, its versions",
    parameters: &[KEYSPACE, KEY, READ_LEVEL, MAX_STALENESS, SESSION],
    body: None,
    answers: &[ResponseSpec { status: 200, about: "The value", media: &[BYTES] }],
    problems: &[
        NO_SUCH_KEY,
        WRONG_TYPE,
        BAD_PARAMETER,
        BAD_SESSION,
        SESSION_AHEAD,
        TOO_STALE,
        BUSY,
        NOT_ENOUGH_REPLICAS,
        NO_OWNER,
        UNANSWERED,
        INTERNAL,
    ],
    run: get,
};

pub(crate) const ROUTES: &[Route] = &[
    GET_VALUE,
    Route {
        path: "/v1/keyspaces/{keyspace}/keys/{key}/versions",
        id: "getVersions",
        summary: "Read every live version of a string, with the context that names them; or \
                  those of a field, a score or a value of a document",
        parameters: &[KEYSPACE, KEY, ELEMENT, READ_LEVEL, MAX_STALENESS, SESSION],
        answers: &[ResponseSpec {
            status: 200,
            about: "The value and its versions",
            media: &[DOCUMENT],
        }],
        run: versions,
        ..GET_VALUE
    },
    Route {
        method: Method::Put,
        id: "putValue",
        summary: "Write the body as a string, superseding all visible versions, or only \
                  those in the given context",
        parameters: &[KEYSPACE, KEY, WRITE_LEVEL, TTL, CONTEXT, SESSION],
        body: Some(BYTES),
        answers: &[ResponseSpec {
            status: 204,
            about: "Written; a write with a context gets the next one in Starling-Context",
            media: &[],
        }],
        problems: &[
            NO_SUCH_KEYSPACE,
            BAD_PARAMETER,
            BAD_CONTEXT,
            NO_PRECONDITIONS,
            PRECONDITION_FAILED,
            WRONG_TYPE,
            TOO_MANY_VERSIONS,
            TOO_LARGE,
            BAD_SESSION,
            SESSION_AHEAD,
            BUSY,
            NOT_ENOUGH_REPLICAS,
            NO_OWNER,
            UNANSWERED,
            INTERNAL,
        ],
        run: put,
        ..GET_VALUE
    },
    Route {
        method: Method::Delete,
        id: "deleteKey",
        summary: "Remove a key, whatever its type; writes that were not seen survive",
        parameters: &[KEYSPACE, KEY, WRITE_LEVEL, CONTEXT, SESSION],
        answers: &[ResponseSpec { status: 204, about: "Removed, or did not exist", media: &[] }],
        problems: &[
            BAD_PARAMETER,
            BAD_CONTEXT,
            NO_PRECONDITIONS,
            PRECONDITION_FAILED,
            WRONG_TYPE,
            BAD_SESSION,
            NO_SUCH_KEYSPACE,
            BUSY,
            NOT_ENOUGH_REPLICAS,
            NO_OWNER,
            SESSION_AHEAD,
            UNANSWERED,
            INTERNAL,
        ],
        run: delete,
        ..GET_VALUE
    },
];

/// How a request's outcomes become a response.
#[derive(Debug)]
pub(crate) enum ResponseFormat {
    /// The value as raw bytes.
    Bytes,
    /// The value, its versions and its expiry.
    Document {
        /// The key, to be shown.
        key: Vec<u8>,
    },
    /// The same as raw bytes, with its version as the entity tag.
    Tagged,
    /// 204 No Content.
    Done,
    /// The same, unless a condition has failed.
    Conditional {
        /// What it means if it has not.
        unmet: &'static str,
    },
    /// A JSON object with the numeric result of each operation, under these names.
    Numbers(Vec<Number>),
    /// The content of a collection, as this function shows it.
    Content(fn(Outcome) -> Response),
    /// A batch of requests.
    Batch(Vec<Part>),
}

/// The name under which a change reports its result.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Value,
    Length,
    Score,
    Added,
    Removed,
    Taken,
}

/// One request of a batch.
#[derive(Debug)]
pub(crate) enum Part {
    /// The response is already known.
    Answered(Response),
    /// The number of its calls, and the format of its response.
    Calls(usize, ResponseFormat),
}

fn get(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    if routed.request.prefers("application/json") {
        return versions(routed);
    }
    if !parameter::is_linearizable(routed) {
        return one(routed, Operation::Get, ResponseFormat::Bytes);
    }
    let parts = vec![part(routed, Operation::Get)?, part(routed, Operation::Version)?];
    one(routed, Operation::Batch(Batch::of(parts)), ResponseFormat::Tagged)
}

fn part(routed: &RoutedRequest<'_>, operation: Operation) -> Result<api::Part, Problem> {
    Ok(api::Part {
        keyspace: parameter::keyspace(routed)?,
        key: routed.value(1).to_vec(),
        operation,
    })
}

/// The step for a write, under the request's condition if it has one.
fn write(routed: &RoutedRequest<'_>, operation: Operation) -> Result<Step, Problem> {
    let Some(version) = parameter::precondition(routed)? else {
        return one(routed, operation, ResponseFormat::Done);
    };
    let part = part(routed, operation)?;
    let checks = vec![Check { keyspace: part.keyspace, key: part.key.clone(), version }];
    let batch = Batch { checks, ..Batch::of(vec![part]) };
    one(
        routed,
        Operation::Batch(batch),
        ResponseFormat::Conditional { unmet: "the key has another ETag" },
    )
}

fn versions(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let operation = match routed.request.query(ELEMENT.name) {
        Some(name) => Operation::ElementSiblings { name: name.to_vec() },
        None => Operation::Siblings,
    };
    one(routed, operation, ResponseFormat::Document { key: routed.value(1).to_vec() })
}

fn put(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    if routed.request.header("content-range").is_some() {
        return Err(Problem::new(BAD_REQUEST, "a value is written as a whole, not by ranges"));
    }
    let value = routed.request.body.clone();
    let lifetime = parameter::lifetime(routed)?;
    let operation = match parameter::context(routed)? {
        Some(context) => resolve(Some(value), lifetime, context),
        None => Operation::Set { value, lifetime, condition: SetCondition::Always },
    };
    write(routed, operation)
}

fn delete(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let operation = match parameter::context(routed)? {
        Some(context) => resolve(None, Lifetime::Forever, context),
        None => Operation::Delete,
    };
    write(routed, operation)
}

fn resolve(value: Option<Vec<u8>>, lifetime: Lifetime, context: SealedContext) -> Operation {
    Operation::String(StringOperation::Resolve { value, lifetime, context })
}

/// The step for a request with a single call.
pub(crate) fn one(
    routed: &RoutedRequest<'_>,
    operation: Operation,
    format: ResponseFormat,
) -> Result<Step, Problem> {
    let (calls, pending) = (vec![call(routed, operation)?], Pending { format });
    Ok(Step::Calls { calls, pending, session: session(routed)? })
}

/// A call on the key that the path names.
pub(crate) fn call(routed: &RoutedRequest<'_>, operation: Operation) -> Result<Call, Problem> {
    let keyspace = parameter::keyspace(routed)?;
    let defaults = routed.default_consistency.of(keyspace);
    let (read, write) = match operation.is_write() {
        // A write reads only its coordinator's replica.
        true => (api::Level::LocalOne, parameter::write_level(routed, defaults)?),
        false => (parameter::read_level(routed, defaults)?, api::Level::One),
    };
    let key = routed.value(1).to_vec();
    let of_user = |name| api::IdempotencyKey { user: routed.user.to_owned(), name };
    let operation = match (parameter::idempotency_key(routed)?.map(of_user), operation) {
        (None, operation) => operation,
        (idempotency_key, Operation::Batch(batch)) => {
            Operation::Batch(Batch { idempotency_key, ..batch })
        }
        (idempotency_key, operation) => {
            let part = api::Part { keyspace, key: key.clone(), operation };
            Operation::Batch(Batch { idempotency_key, ..Batch::of(vec![part]) })
        }
    };
    Ok(Call {
        keyspace,
        key,
        read,
        write,
        session: None,
        staleness: parameter::staleness(routed, defaults)?,
        order: defaults.order,
        operation,
    })
}

impl ResponseFormat {
    /// Builds the response from the outcomes.
    pub(crate) fn finish(self, outcomes: Vec<Outcome>) -> Result<Response, Problem> {
        // Several changes of one key were sent as one batch call.
        let outcomes = match (&self, outcomes.as_slice()) {
            (
                Self::Numbers(_) | Self::Content(_) | Self::Tagged | Self::Conditional { .. },
                [Outcome::Batch(parts)],
            ) => parts.clone(),
            _ => outcomes,
        };
        if let (Self::Conditional { unmet }, [Outcome::Nothing]) = (&self, &outcomes[..]) {
            return Err(Problem::new(PRECONDITION_FAILED, *unmet));
        }
        // In a batch, each request fails separately.
        let is_alone = !matches!(self, Self::Batch(_));
        if is_alone && let Some(error) = outcomes.iter().find_map(failure) {
            return Err(error.clone().into());
        }
        match self {
            Self::Done | Self::Conditional { .. } => Ok(match outcomes.into_iter().next() {
                Some(Outcome::Value(context)) => {
                    Response::empty(204).with(CONTEXT.name, SealedContext(context).to_string())
                }
                _ => Response::empty(204),
            }),
            Self::Bytes => match outcomes.into_iter().next() {
                Some(Outcome::Value(bytes)) => {
                    Ok(Response::new(200, BYTES.name, bytes).with("Vary", "Accept"))
                }
                _ => Err(Problem::no_such_key()),
            },
            Self::Tagged => match outcomes[..] {
                [_, Outcome::Integer(version)] => {
                    Ok(Self::Bytes.finish(outcomes)?.with("ETag", format!("\"{version}\"")))
                }
                _ => Err(Problem::no_such_key()),
            },
            Self::Document { key } => document(key, outcomes),
            Self::Numbers(names) => Ok(collections::numbers(&names, &outcomes)),
            Self::Content(show) => {
                Ok(show(outcomes.into_iter().next().unwrap_or(Outcome::Nothing)))
            }
            Self::Batch(parts) => Ok(batch::responses(parts, outcomes)),
        }
    }
}

fn failure(outcome: &Outcome) -> Option<&CallError> {
    match outcome {
        Outcome::Failed(error) => Some(error),
        _ => None,
    }
}

fn document(key: Vec<u8>, outcomes: Vec<Outcome>) -> Result<Response, Problem> {
    let Some(Outcome::Siblings(siblings)) = outcomes.into_iter().next() else {
        return Err(Problem::no_such_key());
    };
    let context = Some(siblings.context.to_string()).filter(|text| !text.is_empty());
    let tag = format!("{:016x}", siblings.tag());
    let Siblings { value: Some(value), expiry, versions, .. } = siblings else {
        // With this context the client can write without replacing anything written since.
        return Err(Problem::no_such_key().with(|it| it.context = context));
    };
    let document = VersionedValue {
        key: key.into(),
        value: value.into(),
        expires_ms: expiry.map(|at| at.0),
        context,
        tag,
        versions: versions.into_iter().map(version).collect(),
    };
    Ok(Response::json(200, &document).with("Vary", "Accept"))
}

fn version(Sibling { dot, time, value, .. }: Sibling) -> Version {
    Version { dot: text::dot(dot), time_ms: time.millis().0, value: value.into() }
}
