//! Several requests in one: each is answered as it would be alone, in order.
//!
//! A batch is not atomic: other requests may interleave, and each of its requests fails separately.

use api::Outcome;
use serde_json::json;

use super::body::{body, invalid_value};
use super::data::{Part, ResponseFormat};
use crate::documents::data::{BatchedResponse, Responses};
use crate::documents::requests::{BatchedRequest, REQUESTS_COUNT_MAX, Requests};
use crate::documents::values::Bytes;
use crate::parameter::{self, CONTEXT, SESSION, session};
use crate::problem::{
    BAD_BODY, BAD_PARAMETER, BAD_REQUEST, BAD_SESSION, NOT_READY, Problem, TOO_LARGE,
};
use crate::request::{Method, Request};
use crate::response::Response;
use crate::route::{self, ResponseSpec, Route, RoutedRequest, document};
use crate::{Pending, Step};

pub(crate) const ROUTES: &[Route] = &[Route {
    method: Method::Post,
    path: "/v1/batch",
    id: "batch",
    tag: "Data",
    is_public: false,
    summary: "Run several data requests in order, each independently",
    parameters: &[SESSION],
    body: Some(document("Requests")),
    answers: &[ResponseSpec {
        status: 200,
        about: "One response per request, successful or not",
        media: &[document("Responses")],
    }],
    problems: &[BAD_BODY, BAD_PARAMETER, BAD_SESSION, TOO_LARGE, NOT_READY],
    run: batch,
}];

fn batch(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    if parameter::idempotency_key(routed)?.is_some() {
        return Err(invalid_value(
            "a batch takes no Idempotency-Key: give each request `idempotency_key`",
        ));
    }
    let Requests { requests } = body(routed)?;
    if requests.len() > REQUESTS_COUNT_MAX {
        let detail = format!("{} requests, at most {REQUESTS_COUNT_MAX}", requests.len());
        return Err(Problem::new(TOO_LARGE, detail));
    }
    let (mut calls, mut parts) = (Vec::new(), Vec::with_capacity(requests.len()));
    for request in requests {
        let begun = match request_of(request)? {
            Some(request) => begin(&request, routed),
            None => Err(Problem::new(BAD_REQUEST, "the path is invalid")),
        };
        parts.push(match begun {
            Ok((more, format)) => {
                let count = more.len();
                calls.extend(more);
                Part::Calls(count, format)
            }
            Err(problem) => Part::Answered(problem.response()),
        });
    }
    let format = ResponseFormat::Batch(parts);
    if calls.is_empty() {
        return Ok(Step::Reply(format.finish(Vec::new())?));
    }
    Ok(Step::Calls { calls, pending: Pending { format }, session: session(routed)? })
}

/// Builds one request of a batch; `None` if its path is invalid.
fn request_of(request: BatchedRequest) -> Result<Option<Request>, Problem> {
    let method = Method::parse(&request.method);
    let headers = [
        ("accept", Some("application/json".to_owned())),
        ("starling-context", request.context),
        ("idempotency-key", request.idempotency_key),
    ];
    let header = |(name, value): (&str, Option<String>)| Some((name.into(), value?.into_bytes()));
    let headers = headers.into_iter().filter_map(header).collect();
    let Some(built) = Request::new(method, &request.path, headers, Vec::new()) else {
        return Ok(None);
    };
    // The body of a PUT is bytes, unless its route takes a document; other bodies are JSON.
    let takes_json = || {
        route::find(&built).is_ok_and(|it| it.route.body.is_some_and(|body| body.schema.is_some()))
    };
    let body = match (method, request.body) {
        (_, None) => Vec::new(),
        (Method::Put, Some(body)) if !takes_json() => serde_json::from_value::<Bytes>(body)
            .map_err(|error| invalid_value(&format!("the `body` of a PUT: {error}")))?
            .into(),
        (_, Some(body)) => body.to_string().into_bytes(),
    };
    Ok(Some(Request { body, ..built }))
}

/// Begins one of the requests.
fn begin(
    request: &Request,
    routed: &RoutedRequest<'_>,
) -> Result<(Vec<api::Call>, ResponseFormat), Problem> {
    let matched = route::find(request)?;
    let not_allowed =
        || Problem::new(BAD_BODY, "a batch may contain only single-key data requests");
    let is_nested = matched.route.id == routed.route.id;
    if matched.route.tag != "Data" || is_nested {
        return Err(not_allowed());
    }
    let one = RoutedRequest { route: matched.route, request, values: &matched.values, ..*routed };
    match (matched.route.run)(&one)? {
        Step::Calls { calls, pending: Pending { format }, .. } => Ok((calls, format)),
        Step::Reply(_) | Step::Query(_) => Err(not_allowed()),
    }
}

/// The responses, in the order of the requests.
pub(super) fn responses(parts: Vec<Part>, outcomes: Vec<Outcome>) -> Response {
    let mut outcomes = outcomes.into_iter();
    let responses = parts.into_iter().map(|part| {
        let response = match part {
            Part::Answered(response) => response,
            Part::Calls(count, format) => {
                let outcomes = outcomes.by_ref().take(count).collect();
                format.finish(outcomes).unwrap_or_else(Problem::response)
            }
        };
        show(response)
    });
    Response::json(200, &Responses { responses: responses.collect() })
}

fn show(Response { status, headers, body }: Response) -> BatchedResponse {
    let context = headers.into_iter().find(|(name, _)| *name == CONTEXT.name);
    let document =
        || serde_json::from_slice(&body).unwrap_or_else(|_| json!(Bytes::from(body.to_vec())));
    BatchedResponse {
        status,
        context: context.map(|(_, context)| context),
        body: (!body.is_empty()).then(document),
    }
}
