//! `TEXT.*`: texts that several clients edit at once. Redis has no equivalent.

use api::{CallError, Operation, Outcome, SealedContext, Splice, TextOperation};

use crate::args::{is_keyword, parse_count};
use crate::continuation::Then;
use crate::refusal::Refusal;
use crate::reply::{ReplyShape, unexpected_outcome};
use crate::request::Request;
use crate::row::{GROW, READ, READ_FAST, Row, row};
use crate::step::Step;

pub(crate) const COMMANDS: &[Row] = &[
    row("text.edit", -5, "0.1.0", "Delete and insert characters of a text")
        .flags(GROW)
        .key(&["RW", "update"])
        .run(edit),
    row("text.get", -2, "0.1.0", "Get a text, and optionally the context for editing it")
        .flags(READ)
        .key(&["RO", "access"])
        .run(get),
    row("text.len", 2, "0.1.0", "Get the number of characters of a text")
        .flags(READ_FAST)
        .key(&["RO"])
        .run(|request| {
            let length = Operation::Text(TextOperation::Length);
            request.call(request.first_arg(), length, ReplyShape::Integer)
        }),
];

fn get(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], options) = request.split_args();
    let operation = match options {
        [] => TextOperation::Get,
        [option] if is_keyword(option, "withcontext") => TextOperation::GetWithContext,
        _ => return Err(Refusal::Syntax),
    };
    let then = Then::write(|outcomes, writer| {
        match outcomes {
            [Outcome::Value(text)] => writer.bulk(text),
            [Outcome::Text { text, context }] => {
                writer.array(2);
                writer.bulk(text.as_bytes());
                writer.bulk(context.to_string().as_bytes());
            }
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(key, Operation::Text(operation), then)
}

fn edit(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], rest) = request.split_args();
    let (context, rest) = match rest {
        [option, context, rest @ ..] if is_keyword(option, "context") => {
            (Some(parse_context(context)?), rest)
        }
        _ => (None, rest),
    };
    let (triples @ [_, ..], []) = rest.as_chunks::<3>() else { return Err(Refusal::Arity) };
    let splices = triples.iter().map(parse_splice).collect::<Result<_, _>>()?;
    let then = Then::write(|outcomes, writer| {
        match outcomes {
            [Outcome::Edited { context: Some(next), .. }] => {
                writer.bulk(next.to_string().as_bytes());
            }
            [Outcome::Edited { length, .. }] => writer.count(*length),
            _ => return Err(unexpected_outcome()),
        }
        Ok(())
    });
    request.call(key, Operation::Text(TextOperation::Edit { context, splices }), then)
}

fn parse_context(text: &[u8]) -> Result<SealedContext, CallError> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(CallError::BadContext)
}

fn parse_splice([index, delete, insert]: &[&[u8]; 3]) -> Result<Splice, Refusal> {
    let (index, delete) = (parse_count(index)?, parse_count(delete)?);
    let insert =
        str::from_utf8(insert).map_err(|_| Refusal::text("ERR text is not valid UTF-8"))?;
    Ok(Splice { index, delete, insert: insert.to_owned() })
}
