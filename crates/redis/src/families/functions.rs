//! `FCALL` and `FUNCTION`. Libraries are replicated like ordinary data.

use lua::Library;
use resp::Writer;

use super::scripts::{reading_row, running_row};
use crate::args::is_keyword;
use crate::atomic::catalog::{LIBRARIES_SIZE_MAX, Libraries};
use crate::atomic::loading::{Loading, Policy, Source};
use crate::atomic::script_store::FUNCTIONS;
use crate::atomic::scripts::{Management, ScriptCommand, ScriptRef};
use crate::command::Flag;
use crate::families::command_info::HELP;
use crate::glob;
use crate::refusal::{BUSY_SCRIPT, Refusal};
use crate::request::Request;
use crate::row::{Row, row};
use crate::step::{Query, Step};

const fn subcommand(name: &'static str, arity: i32, about: &'static str) -> Row {
    row(name, arity, "7.0.0", about).flags(&[Flag::NoScript])
}

/// A row of the subcommands that change libraries.
const fn writing_row(name: &'static str, arity: i32, about: &'static str) -> Row {
    subcommand(name, arity, about)
        .flags(&[Flag::Write, Flag::NoScript])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
}

pub(crate) const COMMANDS: &[Row] = &[
    running_row("fcall", "7.0.0", "Invoke a function")
        .script(ScriptCommand::writing(ScriptRef::Function)),
    reading_row("fcall_ro", "Invoke a read-only function")
        .script(ScriptCommand::reading(ScriptRef::Function)),
    row("function", -2, "7.0.0", "A container for function commands").subcommands(&[
        writing_row("delete", 3, "Delete a function by name")
            .script(ScriptCommand::Manage(FUNCTIONS, delete)),
        subcommand("dump", 2, "Dump all functions into a serialized binary payload")
            .script(ScriptCommand::Manage(FUNCTIONS, dump)),
        writing_row("flush", -2, "Deleting all functions")
            .script(ScriptCommand::Manage(FUNCTIONS, flush)),
        HELP,
        subcommand("kill", 2, "Kill the function currently in execution.")
            .flags(&[Flag::NoScript, Flag::AllowBusy])
            .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
            .run(|_| Ok(Step::Query(Query::KillScript { is_function: true }))),
        subcommand("list", -2, "List information about all the functions")
            .script(ScriptCommand::Manage(FUNCTIONS, list)),
        writing_row(
            "load",
            -3,
            "Create a function with the given arguments (name, code, description)",
        )
        .flags(&[Flag::Write, Flag::DenyOom, Flag::NoScript])
        .script(ScriptCommand::Load(FUNCTIONS, load)),
        writing_row("restore", -3, "Restore all the functions on the given payload")
            .flags(&[Flag::Write, Flag::DenyOom, Flag::NoScript])
            .script(ScriptCommand::Load(FUNCTIONS, restore)),
        subcommand("stats", 2, "Return information about the function currently running")
            .flags(&[Flag::NoScript, Flag::AllowBusy])
            .script_unless_busy(ScriptCommand::Manage(FUNCTIONS, statistics), busy_statistics),
    ]),
];

fn delete(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let name = String::from_utf8_lossy(call.args[2]);
    if !call.scripts.catalog.current(&mut call.store)?.contains_key(&*name) {
        return Err(Refusal::text("ERR Library not found"));
    }
    call.store.remove_library(call.args[2])?;
    call.writer.ok();
    Ok(())
}

fn flush(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    match call.args {
        [_, _] => {}
        [_, _, word] if is_keyword(word, "async") || is_keyword(word, "sync") => {}
        [_, _, _] => {
            return Err(Refusal::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
        }
        _ => return Err(Refusal::subcommand_syntax("function", call.args[1])),
    }
    call.store.clear_libraries()?;
    call.writer.ok();
    Ok(())
}

fn load(args: &[&[u8]]) -> Result<Loading, Refusal> {
    let (code, options) = args[2..].split_last().expect("the arity is checked");
    if let Some(unknown) = options.iter().find(|word| !is_keyword(word, "replace")) {
        return Err(Refusal::quoting("ERR Unknown option given: ", unknown, ""));
    }
    let policy = if options.is_empty() { Policy::Append } else { Policy::Replace };
    Ok(Loading::libraries(vec![code.to_vec()], policy, Source::Load))
}

fn list(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let (mut has_code, mut pattern) = (false, None);
    let mut options = call.args[2..].iter();
    while let Some(option) = options.next() {
        if !has_code && is_keyword(option, "withcode") {
            has_code = true;
        } else if pattern.is_none() && is_keyword(option, "libraryname") {
            let given = options.next();
            pattern = Some(given.ok_or(Refusal::text("ERR library name argument was not given"))?);
        } else {
            return Err(Refusal::quoting("ERR Unknown argument ", option, ""));
        }
    }
    let libraries = call.scripts.catalog.current(&mut call.store)?;
    let is_wanted =
        |name: &str| pattern.is_none_or(|pattern| glob::matches(pattern, name.as_bytes()));
    let found: Vec<_> = libraries.iter().filter(|(name, _)| is_wanted(name)).collect();
    call.writer.array(found.len());
    for (name, library) in found {
        write_library(name, library, has_code, call.writer);
    }
    Ok(())
}

fn write_library(name: &str, library: &Library, has_code: bool, writer: &mut Writer<'_>) {
    writer.map(3 + usize::from(has_code));
    writer.field("library_name").bulk(name.as_bytes());
    writer.field("engine").bulk(b"LUA");
    writer.field("functions").array(library.functions.len());
    for function in &library.functions {
        writer.map(3);
        writer.field("name").bulk(function.name.as_bytes());
        writer.field("description").optional(function.description.as_ref());
        writer.field("flags").set(function.flags.names().count());
        function.flags.names().for_each(|flag| writer.simple(flag));
    }
    if has_code {
        writer.field("library_code").bulk(&library.code);
    }
}

fn dump(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let libraries = call.scripts.catalog.current(&mut call.store)?.values();
    call.writer.bulk(&rdb::libraries_payload(libraries.map(|library| &library.code[..])));
    Ok(())
}

fn restore(args: &[&[u8]]) -> Result<Loading, Refusal> {
    let policy = match &args[3..] {
        [] => Policy::Append,
        [policy] if is_keyword(policy, "append") => Policy::Append,
        [policy] if is_keyword(policy, "replace") => Policy::Replace,
        [policy] if is_keyword(policy, "flush") => Policy::Flush,
        [_] => {
            let text =
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
            return Err(Refusal::text(text));
        }
        _ => {
            return Err(Refusal::text(
                "ERR unknown subcommand or wrong number of arguments for 'restore'. Try FUNCTION \
                 HELP.",
            ));
        }
    };
    let codes = rdb::Payload::open(args[2])?.libraries(args[2].len().max(LIBRARIES_SIZE_MAX));
    let codes = codes.map_err(|_| Refusal::text("ERR given type is not a function"))?;
    Ok(Loading::libraries(codes, policy, Source::Restore))
}

fn statistics(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let libraries = call.scripts.catalog.current(&mut call.store)?;
    call.writer.map(2);
    call.writer.field("running_script").null();
    write_engines(libraries, call.writer);
    Ok(())
}

/// While a function blocks all clients, this node answers from its own state.
fn busy_statistics(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let (script, since) = request.session.hub.busy(request.now.instant).expect("a script is busy");
    if !script.is_function {
        return Err(Refusal::text(BUSY_SCRIPT));
    }
    let writer = &mut *request.writer;
    writer.map(2);
    writer.field("running_script").map(3);
    writer.field("name").bulk(&script.name);
    let mut args: Vec<&[u8]> = script.command.split(|byte| *byte == b' ').collect();
    if request.permissions.is_some() && request.session.user() != Some(&script.user[..]) {
        // The rest are another user's keys and values.
        args.truncate(2);
    }
    writer.field("command").bulks(args);
    writer.field("duration_ms").count(request.now.instant.0.saturating_sub(since.0));
    write_engines(request.session.hub.scripts.borrow().catalog.known(), writer);
    Ok(Step::Reply)
}

fn write_engines(libraries: &Libraries, writer: &mut Writer<'_>) {
    writer.field("engines").map(1);
    writer.field("LUA").map(2);
    writer.field("libraries_count").count(libraries.len());
    writer
        .field("functions_count")
        .count(libraries.values().map(|library| library.functions.len()).sum::<usize>());
}
