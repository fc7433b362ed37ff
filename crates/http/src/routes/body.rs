//! Parses JSON request bodies.

use api::{Batch, Operation, Part};
use serde::de::DeserializeOwned;

use super::data::{Number, ResponseFormat, call};
use crate::documents::strict::{self, PARTS_COUNT_MAX, Refusal};
use crate::documents::values::Bytes;
use crate::parameter::{self, session};
use crate::problem::{BAD_BODY, Problem, TOO_LARGE};
use crate::route::RoutedRequest;
use crate::{Pending, Step};

/// The longest set member or map field: half of the owners' limit, because a byte may be stored as
/// two.
const ELEMENT_SIZE_MAX: usize = 32_000;

/// Builds one call that applies several changes to a key in order.
pub(super) fn changes(
    routed: &RoutedRequest<'_>,
    changes: impl Iterator<Item = (Number, Operation)>,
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
pub(super) fn body<T: DeserializeOwned>(routed: &RoutedRequest<'_>) -> Result<T, Problem> {
    let text: &[u8] = if routed.request.body.is_empty() { b"{}" } else { &routed.request.body };
    strict::parse(text).map_err(|refusal| match refusal {
        Refusal::Invalid(error) => invalid_value(&error.to_string()),
        Refusal::TooManyParts => {
            let detail = format!("a body has at most {PARTS_COUNT_MAX} values and member names");
            Problem::new(TOO_LARGE, detail)
        }
    })
}

/// Converts each item of a list; `None` if it is empty, and so asks for no change.
pub(super) fn each<T, U>(
    items: Vec<T>,
    convert: impl Fn(T) -> Result<U, Problem>,
) -> Result<Option<Vec<U>>, Problem> {
    (!items.is_empty()).then(|| items.into_iter().map(convert).collect()).transpose()
}

/// Takes a member or field of the body's `name`; an oversized one is refused before any call.
pub(super) fn element(name: &str, element: Bytes) -> Result<Vec<u8>, Problem> {
    let element = Vec::from(element);
    if element.len() <= ELEMENT_SIZE_MAX {
        return Ok(element);
    }
    let detail =
        format!("`{name}` has an element of {} bytes, at most {ELEMENT_SIZE_MAX}", element.len());
    Err(Problem::new(TOO_LARGE, detail))
}
