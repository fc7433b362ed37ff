//! Parses JSON request bodies.

use api::{Batch, Operation, Part};
use serde_json::{Value, json};

use super::data::{ResponseFormat, call};
use crate::parameter::{self, session};
use crate::problem::{BAD_BODY, Problem, TOO_LARGE};
use crate::route::RoutedRequest;
use crate::{Pending, Step, openapi, text};

/// The longest set member or map field: half of the owners' limit, because a byte may be stored as
/// two.
const ELEMENT_SIZE_MAX: usize = 32_000;

/// Builds one call that applies several changes to a key in order.
pub(super) fn changes(
    routed: &RoutedRequest<'_>,
    changes: impl Iterator<Item = (&'static str, Operation)>,
) -> Result<Step, Problem> {
    let (names, operations): (Vec<_>, Vec<_>) = changes.unzip();
    if names.is_empty() {
        return Err(invalid_value("the body contains no operation"));
    }
    let operation = match <[Operation; 1]>::try_from(operations) {
        Ok([operation]) => operation,
        // One batch, so that no change is applied if one of them exceeds a limit.
        Err(operations) => {
            let keyspace = parameter::keyspace(routed)?;
            let part = |operation| Part { keyspace, key: routed.value(1).to_vec(), operation };
            let parts = operations.into_iter().map(part).collect();
            Operation::Batch(Batch::of(parts))
        }
    };
    let calls = vec![call(routed, operation)?];
    let pending = Pending { format: ResponseFormat::Numbers(names) };
    Ok(Step::Calls { calls, pending, session: session(routed)? })
}

pub(super) fn invalid_value(detail: &str) -> Problem {
    Problem::new(BAD_BODY, detail)
}

/// Parses the body as a JSON object; a missing body counts as an empty object.
pub(super) fn body(routed: &RoutedRequest<'_>) -> Result<Value, Problem> {
    if routed.request.body.is_empty() {
        return Ok(json!({}));
    }
    let body: Value = serde_json::from_slice(&routed.request.body)
        .map_err(|error| invalid_value(&format!("invalid JSON: {error}")))?;
    if !body.is_object() {
        return Err(invalid_value("the body is not a JSON object"));
    }
    if written_members_count(&routed.request.body) != members_count(&body) {
        return Err(invalid_value("an object has a member twice"));
    }
    let schema = routed.route.body.and_then(|media| media.schema);
    match schema.and_then(|schema| openapi::unknown_member(schema, &body)) {
        Some(name) => Err(invalid_value(&format!("unknown member `{name}`"))),
        None => Ok(body),
    }
}

/// Counts the object members in a valid JSON text, including duplicates, which parsing would drop.
fn written_members_count(text: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b':' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

fn members_count(value: &Value) -> usize {
    match value {
        Value::Object(members) => members.values().map(|member| 1 + members_count(member)).sum(),
        Value::Array(items) => items.iter().map(members_count).sum(),
        _ => 0,
    }
}

/// Reads the body's list of strings under `name`; `None` if it is missing or empty.
pub(super) fn strings(body: &Value, name: &str) -> Result<Option<Vec<Vec<u8>>>, Problem> {
    let expected = || invalid_value(&format!("`{name}` must be a list of strings"));
    let Some(list) = body.get(name) else { return Ok(None) };
    let list = list.as_array().ok_or_else(expected)?;
    let strings: Option<Vec<Vec<u8>>> = list.iter().map(text::read).collect();
    Ok(Some(strings.ok_or_else(expected)?).filter(|strings| !strings.is_empty()))
}

/// Reads a list of members or fields.
pub(super) fn elements(body: &Value, name: &str) -> Result<Option<Vec<Vec<u8>>>, Problem> {
    let elements = strings(body, name)?;
    elements.iter().flatten().try_for_each(|element| check_size(name, element))?;
    Ok(elements)
}

/// Refuses an oversized member or field before any call is made.
pub(super) fn check_size(name: &str, element: &[u8]) -> Result<(), Problem> {
    if element.len() <= ELEMENT_SIZE_MAX {
        return Ok(());
    }
    let detail =
        format!("`{name}` has an element of {} bytes, at most {ELEMENT_SIZE_MAX}", element.len());
    Err(Problem::new(TOO_LARGE, detail))
}

/// Reads an optional non-negative integer.
pub(super) fn number(body: &Value, name: &str) -> Result<Option<u64>, Problem> {
    let Some(number) = body.get(name) else { return Ok(None) };
    let expected = || invalid_value(&format!("`{name}` must be a non-negative integer"));
    Ok(Some(number.as_u64().ok_or_else(expected)?))
}
