//! The routes that read and edit a text.

use api::{CallError, Operation, Outcome, SealedContext, Splice, TextError, TextOperation};
use http::Step;
use serde_json::json;

use super::{begin, done, json as document};

const GET: &str = "GET /v1/keyspaces/db0/keys/k/text";
const POST: &str = "POST /v1/keyspaces/db0/keys/k/text";

#[test]
fn a_text_is_read_with_its_context_and_counted_in_characters() {
    let (text, context) = ("a\u{1f426}".to_owned(), SealedContext(vec![2, 255]));
    let (routed, answer) = done(GET, "", vec![Outcome::Text { text, context }]);
    assert_eq!(routed, [Operation::Text(TextOperation::GetWithContext)]);
    assert_eq!(answer, json!({ "text": "a\u{1f426}", "length": 2, "context": "02ff" }));
}

#[test]
fn an_edit_gets_a_context_only_if_it_had_one() {
    let body = r#"{"context":"02ff","edits":[{"index":1,"delete":2},{"index":0,"insert":"x"}]}"#;
    let edited = Outcome::Edited { length: 7, context: Some(SealedContext(vec![3])) };
    let (routed, answer) = done(POST, body, vec![edited]);
    let splice = |index, delete, insert: &str| Splice { index, delete, insert: insert.into() };
    let splices = vec![splice(1, 2, ""), splice(0, 0, "x")];
    let context = Some(SealedContext(vec![2, 255]));
    assert_eq!(routed, [Operation::Text(TextOperation::Edit { context, splices })]);
    assert_eq!(answer, json!({ "length": 7, "context": "03" }));

    let edited = Outcome::Edited { length: 7, context: None };
    assert_eq!(done(POST, r#"{"edits":[]}"#, vec![edited]).1, json!({ "length": 7 }));
}

#[test]
fn invalid_requests_write_nothing() {
    let check = |headers: &[&str], body: &str, name: &str| {
        let Step::Reply(response) = begin(POST, headers, body.as_bytes()) else { panic!("{body}") };
        assert_eq!(document(&response)["type"], format!("/problems/{name}"), "{body}");
    };
    check(&[], "{}", "bad-body");
    check(&[], r#"{"edits":[{"insert":"a"}]}"#, "bad-body");
    check(&[], r#"{"edits":[{"index":-1}]}"#, "bad-body");
    check(&[], r#"{"edits":[{"index":0,"insert":"\ud83d"}]}"#, "bad-body");
    check(&[], r#"{"context":"xy","edits":[]}"#, "bad-context");
    check(&["Starling-Context: 02ff"], r#"{"edits":[]}"#, "bad-context");
}

#[test]
fn refusals_say_whether_to_retry() {
    for (error, status) in [
        (TextError::OutOfRange { length: 0 }, 409),
        (TextError::TooLong, 413),
        (TextError::PositionTooLong, 413),
        (TextError::ContextAhead, 503),
    ] {
        let failed = Outcome::Failed(CallError::Text(error));
        assert_eq!(done(POST, r#"{"edits":[]}"#, vec![failed]).1["status"], status);
    }
}
