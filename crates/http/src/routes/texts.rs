//! The routes for texts.

use api::{Operation, Outcome, Splice, TextOperation};

use super::body::body;
use super::collections::{answer, change, read};
use super::data::{ResponseFormat, one};
use crate::Step;
use crate::documents::data::{EditedText, TextContent};
use crate::documents::requests::{TextChange, TextEdit};
use crate::problem::{
    ANSWER_NOT_KEPT, BAD_BODY, BAD_CONTEXT, BAD_PARAMETER, BAD_SESSION, BUSY, CONTEXT_AHEAD,
    IDEMPOTENCY_KEY_REUSED, INTERNAL, NO_OWNER, NO_SUCH_KEYSPACE, NOT_ENOUGH_REPLICAS,
    OUT_OF_RANGE, Problem, SESSION_AHEAD, TOO_LARGE, UNANSWERED, WRONG_TYPE,
};
use crate::response::Response;
use crate::route::{Route, RoutedRequest, document};

const TEXT: &str = "/v1/keyspaces/{keyspace}/keys/{key}/text";

pub(crate) const ROUTES: &[Route] = &[
    read(
        TEXT,
        "getText",
        "Read a text, and the context for editing it; an absent key is the empty text",
        &[answer(&[document("TextContent")])],
        |routed| {
            let operation = Operation::Text(TextOperation::GetWithContext);
            one(routed, operation, ResponseFormat::Content(content))
        },
    ),
    Route {
        answers: &[answer(&[document("EditedText")])],
        problems: &[
            BAD_BODY,
            BAD_CONTEXT,
            BAD_PARAMETER,
            BAD_SESSION,
            NO_SUCH_KEYSPACE,
            WRONG_TYPE,
            OUT_OF_RANGE,
            ANSWER_NOT_KEPT,
            IDEMPOTENCY_KEY_REUSED,
            TOO_LARGE,
            BUSY,
            CONTEXT_AHEAD,
            NOT_ENOUGH_REPLICAS,
            NO_OWNER,
            SESSION_AHEAD,
            UNANSWERED,
            INTERNAL,
        ],
        ..change(TEXT, "editText", "Delete and insert characters of a text", "TextChange", edit)
    },
];

fn edit(routed: &RoutedRequest<'_>) -> Result<Step, Problem> {
    // Ignoring the header would apply the indexes to another text than the client means.
    if routed.request.header("starling-context").is_some() {
        return Err(Problem::new(BAD_CONTEXT, "the context of a text belongs in the body"));
    }
    let TextChange { context, edits } = body(routed)?;
    let context = context.map(|text| text.parse()).transpose();
    let context = context.map_err(|error| Problem::new(BAD_CONTEXT, format!("{error}")))?;
    let splice = |TextEdit { index, delete, insert }| Splice { index, delete, insert };
    let splices = edits.into_iter().map(splice).collect();
    let operation = Operation::Text(TextOperation::Edit { context, splices });
    one(routed, operation, ResponseFormat::Content(edited))
}

fn content(outcome: Outcome) -> Response {
    let (text, context) = match outcome {
        Outcome::Text { text, context } => (text, context.to_string()),
        _ => Default::default(),
    };
    Response::json(200, &TextContent { length: text.chars().count() as u64, text, context })
}

fn edited(outcome: Outcome) -> Response {
    let (length, context) = match outcome {
        Outcome::Edited { length, context } => (length, context),
        _ => Default::default(),
    };
    Response::json(200, &EditedText { length, context: context.map(|next| next.to_string()) })
}
