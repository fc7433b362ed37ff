//! The routes for counters, sets and maps.

use api::{Operation, Outcome, Score};
use serde_json::{Value, json};

use super::body::{body, changes, each, element};
use super::data::{ResponseFormat, one};
use crate::documents::requests::{Addition, MapChange, SetChange};
use crate::parameter::{
    IDEMPOTENCY_KEY, KEY, KEYSPACE, MAX_STALENESS, Parameter, READ_LEVEL, SESSION, WRITE_LEVEL,
};
use crate::problem::{
    ANSWER_NOT_KEPT, BAD_BODY, BAD_PARAMETER, BAD_SESSION, BUSY, IDEMPOTENCY_KEY_REUSED, INTERNAL,
    NO_OWNER, NO_SUCH_KEYSPACE, NOT_A_NUMBER, NOT_ENOUGH_REPLICAS, Problem, ProblemKind,
    SESSION_AHEAD, TOO_LARGE, TOO_STALE, UNANSWERED, WRONG_TYPE,
};
use crate::request::Method;
use crate::response::Response;
use crate::route::{Handler, Media, ResponseSpec, Route, RoutedRequest, document};
use crate::{Step, text};

const READ: &[Parameter] = &[KEYSPACE, KEY, READ_LEVEL, MAX_STALENESS, SESSION];
const WRITE: &[Parameter] = &[KEYSPACE, KEY, WRITE_LEVEL, SESSION, IDEMPOTENCY_KEY];

/// The errors of a call on a typed key.
const TYPED: &[&ProblemKind] = &[
    BAD_BODY,
    BAD_PARAMETER,
    BAD_SESSION,
    NO_SUCH_KEYSPACE,
    WRONG_TYPE,
    ANSWER_NOT_KEPT,
    IDEMPOTENCY_KEY_REUSED,
    NOT_A_NUMBER,
    TOO_LARGE,
    TOO_STALE,
    BUSY,
    NOT_ENOUGH_REPLICAS,
    NO_OWNER,
    SESSION_AHEAD,
    UNANSWERED,
    INTERNAL,
];

pub(super) const fn answer(media: &'static [Media]) -> ResponseSpec {
    ResponseSpec { status: 200, about: "The content, or the result of the change", media }
}

pub(super) const fn read(
    path: &'static str,
    id: &'static str,
    summary: &'static str,
    answers: &'static [ResponseSpec],
    run: Handler,
) -> Route {
    Route {
        tag: "Data",
        parameters: READ,
        problems: TYPED,
        ..Route::get(path, id, summary, answers, run)
    }
}

/// A POST that takes a document of `schema`, and answers with the result of each change.
pub(super) const fn change(
    path: &'static str,
    id: &'static str,
    summary: &'static str,
    schema: &'static str,
    run: Handler,
) -> Route {
    Route {
        method: Method::Post,
        body: Some(document(schema)),
        parameters: WRITE,
        ..read(path, id, summary, NUMBERS, run)
    }
}

const COUNTER: &str = "/v1/keyspaces/{keyspace}/keys/{key}/counter";
const SET: &str = "/v1/keyspaces/{keyspace}/keys/{key}/set";
const MAP: &str = "/v1/keyspaces/{keyspace}/keys/{key}/map";
const NUMBERS: &[ResponseSpec] = &[answer(&[document("Numbers")])];

pub(crate) const ROUTES: &[Route] = &[
    change(
        COUNTER,
        "addToCounter",
        "Add to a counter; every addition counts once",
        "Addition",
        add,
    ),
    read(SET, "getSet", "Read the members of a set", &[answer(&[document("Members")])], |routed| {
        one(routed, Operation::SetMembers, ResponseFormat::Content("members"))
    }),
    change(SET, "changeSet", "Remove members of a set, then add some", "SetChange", change_set),
    read(MAP, "getMap", "Read the fields of a map", &[answer(&[document("Fields")])], |routed| {
        one(routed, Operation::MapAll, ResponseFormat::Content("fields"))
    }),
    change(MAP, "changeMap", "Remove fields of a map, then write some", "MapChange", change_map),
];

fn add(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let Addition { by } = body(routed)?;
    one(routed, Operation::Increment { by }, ResponseFormat::Numbers(vec!["value"]))
}

fn change_set(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let SetChange { remove, add } = body(routed)?;
    let remove = each(remove, |member| element("remove", member))?;
    let add = each(add, |member| element("add", member))?;
    let remove = remove.map(|members| ("removed", Operation::SetRemove { members }));
    let add = add.map(|members| ("added", Operation::SetAdd { members }));
    changes(routed, remove.into_iter().chain(add))
}

fn change_map(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let MapChange { remove, set } = body(routed)?;
    let remove = each(remove, |field| element("remove", field))?;
    let write = each(set, |pair| Ok((element("set", pair.field)?, pair.value.into())))?;
    let remove = remove.map(|fields| ("removed", Operation::MapRemove { fields }));
    let write = write.map(|fields| ("added", Operation::MapSet { fields }));
    changes(routed, remove.into_iter().chain(write))
}

/// A JSON object with the numeric result of each operation.
pub(crate) fn numbers(names: &[&'static str], outcomes: &[Outcome]) -> Response {
    let number = |outcome: &Outcome| match outcome {
        Outcome::Integer(number) => json!(number),
        Outcome::Scores(scores) => match scores.first() {
            Some(Some(score)) => text::score(*score),
            _ => Value::Null,
        },
        _ => Value::Null,
    };
    let members = names.iter().zip(outcomes).map(|(name, one)| ((*name).to_owned(), number(one)));
    Response::json(200, &Value::Object(members.collect()))
}

/// A JSON object with the content of a collection under `name`; empty for a missing key.
pub(crate) fn content(name: &str, outcomes: &[Outcome]) -> Response {
    let field = |(field, value): &(Vec<u8>, Vec<u8>)| {
        let (field, value) = (text::show(field), text::show(value));
        json!({ "field": field, "value": value })
    };
    let scored = |(member, score): &(Vec<u8>, Score)| {
        let (member, score) = (text::show(member), text::score(*score));
        json!({ "member": member, "score": score })
    };
    let items: Vec<Value> = match outcomes {
        [Outcome::Values(values)] => values.iter().map(|value| text::show(value)).collect(),
        [Outcome::Pairs(fields)] => fields.iter().map(field).collect(),
        [Outcome::Scored(members)] => members.iter().map(scored).collect(),
        _ => Vec::new(),
    };
    Response::json(200, &json!({ name: items }))
}
