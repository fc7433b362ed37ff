//! The routes for counters, sets and maps.

use api::{Operation, Outcome};

use super::body::{body, changes, each, element};
use super::data::{Number, ResponseFormat, one};
use crate::Step;
use crate::documents::data::{Fields, Members, Numbers};
use crate::documents::requests::{Addition, MapChange, SetChange};
use crate::documents::values::{Bytes, Field};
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
        one(routed, Operation::SetMembers, ResponseFormat::Content(members))
    }),
    change(SET, "changeSet", "Remove members of a set, then add some", "SetChange", change_set),
    read(MAP, "getMap", "Read the fields of a map", &[answer(&[document("Fields")])], |routed| {
        one(routed, Operation::MapAll, ResponseFormat::Content(fields))
    }),
    change(MAP, "changeMap", "Remove fields of a map, then write some", "MapChange", change_map),
];

fn add(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let Addition { by } = body(routed)?;
    one(routed, Operation::Increment { by }, ResponseFormat::Numbers(vec![Number::Value]))
}

fn change_set(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let SetChange { remove, add } = body(routed)?;
    let remove = each(remove, |member| element("remove", member))?;
    let add = each(add, |member| element("add", member))?;
    let remove = remove.map(|members| (Number::Removed, Operation::SetRemove { members }));
    let add = add.map(|members| (Number::Added, Operation::SetAdd { members }));
    changes(routed, remove.into_iter().chain(add))
}

fn change_map(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let MapChange { remove, set } = body(routed)?;
    let remove = each(remove, |field| element("remove", field))?;
    let write = each(set, |pair| Ok((element("set", pair.field)?, pair.value.into())))?;
    let remove = remove.map(|fields| (Number::Removed, Operation::MapRemove { fields }));
    let write = write.map(|fields| (Number::Added, Operation::MapSet { fields }));
    changes(routed, remove.into_iter().chain(write))
}

/// The result of each operation, under its name.
pub(super) fn numbers(names: &[Number], outcomes: &[Outcome]) -> Response {
    let mut numbers = Numbers::default();
    for (name, outcome) in names.iter().zip(outcomes) {
        match (name, outcome) {
            (Number::Value, Outcome::Integer(value)) => numbers.value = Some(*value),
            (Number::Length, Outcome::Integer(length)) => numbers.length = Some(*length),
            (Number::Added, Outcome::Integer(count)) => numbers.added = Some(*count),
            (Number::Removed, Outcome::Integer(count)) => numbers.removed = Some(*count),
            (Number::Taken, Outcome::Integer(taken)) => numbers.taken = Some(*taken == 1),
            (Number::Score, Outcome::Scores(scores)) => {
                numbers.score = scores.first().copied().flatten().map(Into::into);
            }
            _ => {}
        }
    }
    Response::json(200, &numbers)
}

/// The values in an outcome; none for a missing key.
pub(super) fn values(outcome: Outcome) -> Vec<Bytes> {
    let Outcome::Values(values) = outcome else { return Vec::new() };
    values.into_iter().map(Bytes::from).collect()
}

fn members(outcome: Outcome) -> Response {
    Response::json(200, &Members { members: values(outcome) })
}

fn fields(outcome: Outcome) -> Response {
    let pairs = if let Outcome::Pairs(pairs) = outcome { pairs } else { Vec::new() };
    let fields =
        pairs.into_iter().map(|(field, value)| Field { field: field.into(), value: value.into() });
    Response::json(200, &Fields { fields: fields.collect() })
}
