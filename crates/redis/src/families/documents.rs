//! `JSON.*`: the commands of Redis 8 for JSON documents.
//!
//! With a JSONPath a command answers for each value that is selected. With a legacy path it answers
//! for one, and mostly fails if there is none.

mod printing;
mod replies;

use api::{
    CallError, ChangeKind, JsonAction, JsonOperator, Operation, Outcome, SetCondition,
    is_legacy_path,
};
use resp::Protocol;

use crate::args::{is_keyword, keyword, owned, parse_integer};
use crate::continuation::{Next, Then, on_each};
use crate::families::command_info::HELP;
use crate::keyspec::{Keys, Span};
use crate::refusal::Refusal;
use crate::reply::check_failures;
use crate::request::Request;
use crate::row::{GROW, READ, Row, WRITE, row};
use crate::step::Step;
use crate::whole_value::KeyRef;
use printing::{Expansion, Layout};
use replies::Shape;

/// The path of a command that names none.
const ROOT: &[u8] = b".";

const fn reading(name: &'static str, arity: i32, summary: &'static str) -> Row {
    row(name, arity, "1.0.0", summary).flags(READ).key(&["RO", "access"])
}

const fn growing(name: &'static str, arity: i32, summary: &'static str) -> Row {
    row(name, arity, "1.0.0", summary).flags(GROW).key(&["RW", "access", "update"])
}

const fn shrinking(name: &'static str, arity: i32, summary: &'static str) -> Row {
    growing(name, arity, summary).flags(WRITE)
}

pub(crate) const COMMANDS: &[Row] = &[
    growing("json.arrappend", -4, "Append values to the arrays at a path").run(array_append),
    reading("json.arrindex", -4, "Find a value in the arrays at a path").run(array_index),
    growing("json.arrinsert", -5, "Insert values into the arrays at a path").run(array_insert),
    reading("json.arrlen", -2, "Get the length of the arrays at a path")
        .run(|request| at_path(request, JsonAction::ArrayLength, Shape::ARRAY_LENGTH)),
    shrinking("json.arrpop", -2, "Remove and get an element of the arrays at a path")
        .run(array_pop),
    shrinking("json.arrtrim", 5, "Keep only a range of the arrays at a path").run(array_trim),
    shrinking("json.clear", -2, "Empty the containers at a path, and set its numbers to 0")
        .run(|request| at_path(request, JsonAction::Clear, Shape::CLEARED)),
    row("json.debug", -2, "1.0.0", "A container for inspecting documents").subcommands(&[
        HELP,
        row("memory", -3, "1.0.0", "Get the size of the values at a path")
            .flags(READ)
            .keys(Keys::one(2, &["RO", "access"]))
            .run(|request| at_path(request, JsonAction::Size, Shape::SIZE)),
    ]),
    shrinking("json.del", -2, "Delete the values at a path").run(delete),
    shrinking("json.forget", -2, "Delete the values at a path").run(delete),
    reading("json.get", -2, "Get the values at some paths of a document").run(get),
    growing("json.merge", -4, "Apply a merge patch to the values at a path").run(merge),
    row("json.mget", -3, "1.0.0", "Get the values at a path of several documents")
        .flags(READ)
        .keys(Keys { first: 1, span: Span::AllButLast, access: &["RO", "access"] })
        .run(get_many),
    row("json.mset", -4, "2.6.0", "Set values of several documents")
        .flags(GROW)
        .keys(Keys { first: 1, span: Span::Rest { step: 3 }, access: &["RW", "access", "update"] })
        .run(set_many),
    growing("json.numincrby", 4, "Add to the numbers at a path")
        .run(|request| calculate(request, JsonOperator::Add)),
    growing("json.nummultby", 4, "Multiply the numbers at a path")
        .run(|request| calculate(request, JsonOperator::Multiply)),
    growing("json.numpowby", 4, "Raise the numbers at a path to a power")
        .run(|request| calculate(request, JsonOperator::Power)),
    reading("json.objkeys", -2, "Get the names of the members of the objects at a path")
        .run(|request| at_path(request, JsonAction::Names, Shape::NAMES)),
    reading("json.objlen", -2, "Count the members of the objects at a path")
        .run(|request| at_path(request, JsonAction::ObjectLength, Shape::OBJECT_LENGTH)),
    reading("json.resp", -2, "Get the values at a path in the types of the protocol")
        .run(|request| at_path(request, JsonAction::Get, Shape::NESTED)),
    growing("json.set", -4, "Set a document, or the values at a path").run(set),
    growing("json.strappend", -3, "Append to the strings at a path").run(string_append),
    reading("json.strlen", -2, "Get the length of the strings at a path")
        .run(|request| at_path(request, JsonAction::StringLength, Shape::STRING_LENGTH)),
    growing("json.toggle", 3, "Negate the booleans at a path")
        .run(|request| at_path(request, JsonAction::Toggle, Shape::TOGGLED)),
    reading("json.type", -2, "Get the types of the values at a path")
        .run(|request| at_path(request, JsonAction::Type, Shape::TYPE)),
];

fn call(
    request: &Request<'_, '_>,
    path: &[u8],
    action: JsonAction,
    shape: Shape,
) -> Result<Step, Refusal> {
    let path = parse_text(path)?;
    let is_legacy = is_legacy_path(path);
    let then = Then::write(move |outcomes, writer| shape.write(&outcomes[0], is_legacy, writer));
    request.call(request.first_arg(), action.at(path), then)
}

/// Runs a command that takes a key, and perhaps a path.
fn at_path(request: &Request<'_, '_>, action: JsonAction, shape: Shape) -> Result<Step, Refusal> {
    match request.args_after_name() {
        [_] => call(request, ROOT, action, shape),
        [_, path] => call(request, path, action, shape),
        _ => Err(Refusal::Arity),
    }
}

fn get(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([key], args) = request.split_args();
    let mut layout = Layout::default();
    let mut expansion = Expansion::None;
    let mut paths = Vec::new();
    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or(Refusal::Arity);
        match arg {
            _ if is_keyword(arg, "indent") => layout.indent = value()?.into(),
            _ if is_keyword(arg, "newline") => layout.newline = value()?.into(),
            _ if is_keyword(arg, "space") => layout.space = value()?.into(),
            _ if is_keyword(arg, "format") => {
                expansion = parse_format(request, value()?, "string")?;
            }
            _ if is_keyword(arg, "noescape") => {}
            path => paths.push(parse_text(path)?),
        }
    }
    let is_legacy = paths.iter().all(|path| is_legacy_path(path));
    let mut names = Vec::new();
    let operation = match paths[..] {
        [] => JsonAction::Get.at("$"),
        [path] => JsonAction::Get.at(path),
        _ if paths.len() > api::copies_max(key.len()) => {
            return Err(CallError::TooManyElements.into());
        }
        _ => {
            if expansion == Expansion::None {
                paths = api::last_of_each(&paths, |path| path.as_bytes())
                    .into_iter()
                    .copied()
                    .collect();
            }
            names.extend(paths.iter().map(|path| json::quote(path)));
            KeyRef::of(request, key).batch(paths.iter().map(|path| JsonAction::Get.at(path)))
        }
    };
    let mut charge = request.session.charge();
    let then = Then::write(move |outcomes, writer| {
        let outcomes = if let [Outcome::Batch(parts)] = outcomes { parts } else { outcomes };
        check_failures(outcomes)?;
        if outcomes[0] == Outcome::Nothing {
            writer.null();
        } else if expansion == Expansion::None {
            writer.bulk(
                &layout.apply(replies::text_of_paths(outcomes, &names, is_legacy)?, &mut charge)?,
            );
        } else {
            writer.array(outcomes.len());
            outcomes.iter().try_for_each(|it| Shape::popped(expansion).write(it, false, writer))?;
        }
        Ok(())
    });
    request.call(key, operation, then)
}

fn get_many(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (path, keys) = request.args_after_name().split_last().expect("the arity is checked");
    if keys.len() > api::copies_max(path.len()) {
        return Err(CallError::TooManyElements.into());
    }
    let path = parse_text(path)?;
    let is_legacy = is_legacy_path(path);
    let then =
        Then::write_any(move |outcomes, writer| replies::write_many(outcomes, is_legacy, writer));
    request.run_round(on_each(keys, &JsonAction::Get.at(path)), then)
}

fn set(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    const CONDITIONS: [(&str, SetCondition); 2] =
        [("nx", SetCondition::IfAbsent), ("xx", SetCondition::IfPresent)];
    let ([_, path, value], options) = request.split_args();
    let (condition, rest) = match options {
        [word, rest @ ..] | [rest @ .., word] if let Some(found) = keyword(word, &CONDITIONS) => {
            (found, rest)
        }
        rest => (SetCondition::Always, rest),
    };
    check_input_format(rest)?;
    call(request, path, JsonAction::Set { value: value.to_vec(), condition }, Shape::WRITTEN)
}

/// Tries all writes first, so that an invalid one keeps the others from being made.
fn set_many(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (triples, []) = request.args_after_name().as_chunks::<3>() else {
        return Err(Refusal::Arity);
    };
    let mut trials = Vec::new();
    let mut writes = Vec::new();
    for [key, path, value] in triples {
        let path = parse_text(path)?;
        trials.push((key.to_vec(), JsonAction::TrySet { value: value.to_vec() }.at(path)));
        let set = JsonAction::Set { value: value.to_vec(), condition: SetCondition::Always };
        let named = [set.at(path), Operation::Name(ChangeKind::JsonSetMany)];
        writes.push((key.to_vec(), KeyRef::of(request, key).batch(named)));
    }
    let written = Then::write(|outcomes, writer| {
        for outcome in outcomes {
            if let Outcome::Batch(parts) = outcome {
                check_failures(parts)?;
            }
        }
        writer.ok();
        Ok(())
    });
    request.run_round(trials, Then::next(|_, _| Ok(Next::Run(writes, written))))
}

fn merge(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([_, path, patch], options) = request.split_args();
    check_input_format(options)?;
    call(
        request,
        path,
        JsonAction::Merge { patch: patch.to_vec(), keeps_nulls: true },
        Shape::WRITTEN,
    )
}

fn delete(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    at_path(request, JsonAction::Delete, Shape::DELETED)
}

fn calculate(request: &Request<'_, '_>, operator: JsonOperator) -> Result<Step, Refusal> {
    let [_, path, operand] = request.fixed_args();
    call(
        request,
        path,
        JsonAction::Calculate { operator, operand: operand.to_vec() },
        Shape::NUMBER,
    )
}

fn string_append(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (path, string) = match *request.args_after_name() {
        [_, string] => (ROOT, string),
        [_, path, string] => (path, string),
        _ => return Err(Refusal::Arity),
    };
    call(request, path, JsonAction::Append { string: string.to_vec() }, Shape::CHANGED_STRING)
}

fn array_append(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([_, path], values) = request.split_args();
    let action = JsonAction::Insert { index: None, values: owned(values) };
    call(request, path, action, Shape::CHANGED_ARRAY)
}

fn array_insert(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([_, path, index], values) = request.split_args();
    let index = Some(parse_integer(index)?);
    call(request, path, JsonAction::Insert { index, values: owned(values) }, Shape::CHANGED_ARRAY)
}

fn array_index(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let ([_, path, value], range) = request.split_args();
    if range.len() > 2 {
        return Err(Refusal::Arity);
    }
    let bound = |at: usize| range.get(at).map_or(Ok(0), |text| parse_integer(text));
    let action = JsonAction::Find { value: value.to_vec(), start: bound(0)?, stop: bound(1)? };
    call(request, path, action, Shape::INDEX)
}

fn array_pop(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (expansion, args) = match request.split_args() {
        ([_], [word, format, rest @ ..]) if is_keyword(word, "format") => {
            (parse_format(request, format, "strings")?, rest)
        }
        (_, args) => (Expansion::None, args),
    };
    let (path, index) = match *args {
        [] => (ROOT, -1),
        [path] => (path, -1),
        // Redis takes the last element for an index that it cannot read.
        [path, index, ..] => (path, parse_integer(index).unwrap_or(-1)),
    };
    if expansion != Expansion::None && is_legacy_path(parse_text(path)?) {
        return Err(Refusal::text("ERR Legacy paths are supported only with FORMAT STRINGS"));
    }
    call(request, path, JsonAction::Pop { index }, Shape::popped(expansion))
}

fn array_trim(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let [_, path, start, stop] = request.fixed_args();
    let action = JsonAction::Trim { start: parse_integer(start)?, stop: parse_integer(stop)? };
    call(request, path, action, Shape::CHANGED_ARRAY)
}

fn parse_text(path: &[u8]) -> Result<&str, Refusal> {
    str::from_utf8(path).map_err(|_| Refusal::text("ERR invalid path: it is not UTF-8"))
}

/// `plain` is what the command calls its usual format.
fn parse_format(
    request: &Request<'_, '_>,
    name: &[u8],
    plain: &'static str,
) -> Result<Expansion, Refusal> {
    if request.session.protocol() == Protocol::Resp2 {
        return Err(Refusal::text("ERR FORMAT argument is not supported on RESP2"));
    }
    let formats =
        [(plain, Expansion::None), ("expand1", Expansion::Scalars), ("expand", Expansion::All)];
    keyword(name, &formats).ok_or(Refusal::text("ERR wrong reply format"))
}

fn check_input_format(options: &[&[u8]]) -> Result<(), Refusal> {
    match options {
        [] => Ok(()),
        [word, b"JSON" | b"STRING"] if is_keyword(word, "format") => Ok(()),
        [word, _] if is_keyword(word, "format") => {
            Err(Refusal::text("ERR wrong format: only JSON is read"))
        }
        [word, _] if is_keyword(word, "fpha") => {
            Err(Refusal::text("ERR FPHA is not supported: numbers are stored with 64 bits"))
        }
        _ => Err(Refusal::Syntax),
    }
}
