//! The route that carries Redis commands.

use super::data::BYTES;
use crate::problem::{ANSWER_NOT_KEPT, BAD_BODY, TOO_LARGE, UNFINISHED};
use crate::request::Method;
use crate::route::{ResponseSpec, Route};
use crate::{Query, Step};

pub(crate) const ROUTES: &[Route] = &[Route {
    method: Method::Post,
    path: "/v1/commands",
    id: "commands",
    tag: "Operations",
    is_public: false,
    summary: "Run Redis commands, inline or in RESP, on a connection that ends with the request",
    parameters: &[],
    body: Some(BYTES),
    answers: &[ResponseSpec { status: 200, about: "Their replies, in RESP", media: &[BYTES] }],
    problems: &[ANSWER_NOT_KEPT, BAD_BODY, TOO_LARGE, UNFINISHED],
    run: |routed| Ok(Step::Query(Query::Commands(routed.request.body.clone()))),
}];
