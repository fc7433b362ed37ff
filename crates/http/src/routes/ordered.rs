//! The routes for sorted sets and lists.

use api::{
    Counted, ListEnd, ListOperation, Operation, Order, PushRule, Score, ScoreRule, ZsetOperation,
    ZsetRange,
};
use serde_json::Value;

use super::body::{body, changes, check_size, elements, invalid_value, number, strings};
use super::collections::{answer, change, read};
use super::data::{ResponseFormat, one};
use crate::parameter::{
    KEY, KEYSPACE, MAX_STALENESS, Parameter, READ_LEVEL, SESSION, START, STOP, indexes,
};
use crate::problem::Problem;
use crate::route::{Route, RoutedRequest, document};
use crate::{Step, text};

const ZSET: &str = "/v1/keyspaces/{keyspace}/keys/{key}/zset";
const LIST: &str = "/v1/keyspaces/{keyspace}/keys/{key}/list";
const POP: &str = "/v1/keyspaces/{keyspace}/keys/{key}/list/pop";

const READ: &[Parameter] = &[KEYSPACE, KEY, START, STOP, READ_LEVEL, MAX_STALENESS, SESSION];

pub(crate) const ROUTES: &[Route] = &[
    Route {
        parameters: READ,
        ..read(
            ZSET,
            "getZset",
            "Read members of a sorted set by rank, the lowest score first",
            &[answer(&[document("ScoredMembers")])],
            read_zset,
        )
    },
    change(
        ZSET,
        "changeZset",
        "Remove members of a sorted set, then give some scores, then add to one",
        "ZsetChange",
        change_zset,
    ),
    Route {
        parameters: READ,
        ..read(
            LIST,
            "getList",
            "Read elements of a list by index",
            &[answer(&[document("Elements")])],
            read_list,
        )
    },
    change(
        LIST,
        "changeList",
        "Push elements, one after the other, at the front and at the back",
        "ListChange",
        change_list,
    ),
    Route {
        answers: &[answer(&[document("Elements")])],
        ..change(POP, "popList", "Take elements from an end of a list", "ListPop", pop_list)
    },
];

fn read_zset(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let (start, stop) = indexes(routed)?;
    let range = ZsetRange::Rank { start, stop };
    let (order, skip, limit) = (Order::Rising, 0, u64::MAX);
    let operation = ZsetOperation::Range { range, order, skip, limit };
    one(routed, Operation::Zset(operation), ResponseFormat::Content("members"))
}

fn change_zset(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let body = body(routed)?;
    let rule = ScoreRule::default();
    let mut operations = Vec::new();
    if let Some(members) = elements(&body, "remove")? {
        operations.push(("removed", ZsetOperation::Remove { members }));
    }
    if let Some(members) = scored_of(&body)? {
        let counted = Counted::New;
        operations.push(("added", ZsetOperation::Add { members, rule, counted }));
    }
    if let Some(increment) = body.get("increment") {
        let expected = || invalid_value("`increment` must be an object with `member` and `by`");
        let (member, by) = scored_member(increment, "by").ok_or_else(expected)?;
        check_size("increment", &member)?;
        operations.push(("score", ZsetOperation::Increment { member, by, rule }));
    }
    changes(routed, operations.into_iter().map(|(name, one)| (name, Operation::Zset(one))))
}

/// Members and their scores, as an operation takes them.
type Scored = Vec<(Score, Vec<u8>)>;

/// The members to add with their scores, if any.
fn scored_of(body: &Value) -> Result<Option<Scored>, Problem> {
    let expected = || invalid_value("`add` must be a list of objects with `member` and `score`");
    let Some(list) = body.get("add") else { return Ok(None) };
    let list = list.as_array().ok_or_else(expected)?;
    let scored = |entry: &Value| scored_member(entry, "score").map(|(member, of)| (of, member));
    let members: Option<Scored> = list.iter().map(scored).collect();
    let members = members.ok_or_else(expected)?;
    members.iter().try_for_each(|(_, member)| check_size("add", member))?;
    Ok(Some(members).filter(|members| !members.is_empty()))
}

fn scored_member(entry: &Value, name: &str) -> Option<(Vec<u8>, Score)> {
    Some((text::read(&entry["member"])?, text::read_score(&entry[name])?))
}

fn read_list(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let (start, stop) = indexes(routed)?;
    one(
        routed,
        Operation::List(ListOperation::Range { start, stop }),
        ResponseFormat::Content("elements"),
    )
}

fn change_list(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let body = body(routed)?;
    let push = |name, end| {
        let push = |values| ListOperation::Push { end, values, rule: PushRule::Always };
        strings(&body, name).map(|values| Some(("length", Operation::List(push(values?)))))
    };
    let front = push("push_front", ListEnd::Front)?;
    let back = push("push_back", ListEnd::Back)?;
    changes(routed, front.into_iter().chain(back))
}

fn pop_list(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    let body = body(routed)?;
    let end = match body.get("end").map(Value::as_str) {
        Some(Some("front")) => ListEnd::Front,
        Some(Some("back")) => ListEnd::Back,
        _ => return Err(invalid_value("`end` must be `front` or `back`")),
    };
    let limit = number(&body, "limit")?.unwrap_or(1);
    one(
        routed,
        Operation::List(ListOperation::Pop { end, limit }),
        ResponseFormat::Content("elements"),
    )
}
