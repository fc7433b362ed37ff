//! `FCALL` and `FUNCTION`. Libraries are replicated like ordinary data.

use std::collections::BTreeMap;

use lua::Library;
use resp::Writer;

use super::scripts::{reading_row, run, running_row};
use crate::args::is_keyword;
use crate::atomic::{FUNCTIONS, Manage, Management, ScriptCommand, ScriptRef, send_script};
use crate::command::{Command, Flag, row};
use crate::families::command_info::HELP;
use crate::refusal::Refusal;
use crate::request::Request;
use crate::{Query, Step, dump, glob};

const fn subcommand(name: &'static str, arity: i32, about: &'static str) -> Command {
    row(name, arity, "7.0.0", about).flags(&[Flag::NoScript])
}

/// A row of the subcommands that change libraries.
const fn writing_row(name: &'static str, arity: i32, about: &'static str) -> Command {
    subcommand(name, arity, about)
        .flags(&[Flag::Write, Flag::NoScript])
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
}

pub(crate) const COMMANDS: &[Command] = &[
    running_row("fcall", "7.0.0", "Invoke a function")
        .run(|request| run(request, ScriptRef::Function, false)),
    reading_row("fcall_ro", "Invoke a read-only function")
        .run(|request| run(request, ScriptRef::Function, true)),
    row("function", -2, "7.0.0", "A container for function commands").subcommands(&[
        writing_row("delete", 3, "Delete a function by name")
            .run(|request| manage(request, delete)),
        subcommand("dump", 2, "Dump all functions into a serialized binary payload")
            .run(|request| manage(request, dump)),
        writing_row("flush", -2, "Deleting all functions").run(flush),
        HELP,
        subcommand("kill", 2, "Kill the function currently in execution.")
            .flags(&[Flag::NoScript, Flag::AllowBusy])
            .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
            .run(|_| Ok(Step::Query(Query::KillScript { is_function: true }))),
        subcommand("list", -2, "List information about all the functions")
            .run(|request| manage(request, list)),
        writing_row(
            "load",
            -3,
            "Create a function with the given arguments (name, code, description)",
        )
        .flags(&[Flag::Write, Flag::DenyOom, Flag::NoScript])
        .run(|request| manage(request, load)),
        writing_row("restore", -3, "Restore all the functions on the given payload")
            .flags(&[Flag::Write, Flag::DenyOom, Flag::NoScript])
            .run(|request| manage(request, restore)),
        subcommand("stats", 2, "Return information about the function currently running")
            .flags(&[Flag::NoScript, Flag::AllowBusy])
            .run(statistics),
    ]),
];

fn manage(request: &mut Request<'_, '_>, manage: Manage) -> Result<Step, Refusal> {
    send_script(request, ScriptCommand::Manage(FUNCTIONS, manage))
}

fn delete(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let name = String::from_utf8_lossy(call.args[2]);
    if !call.scripts.with_libraries(&mut call.store)?.libraries().contains_key(&*name) {
        return Err(Refusal::text("ERR Library not found"));
    }
    call.store.remove(call.args[2])?;
    call.writer.ok();
    Ok(())
}

fn flush(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    match request.args {
        [_, _] => {}
        [_, _, word] if is_keyword(word, "async") || is_keyword(word, "sync") => {}
        [_, _, _] => {
            return Err(Refusal::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
        }
        _ => return Err(request.subcommand_syntax()),
    }
    manage(request, |mut call| {
        call.store.clear()?;
        call.writer.ok();
        Ok(())
    })
}

fn load(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let (code, options) = call.args[2..].split_last().expect("the arity is checked");
    if let Some(unknown) = options.iter().find(|word| !is_keyword(word, "replace")) {
        return Err(Refusal::quoting("ERR Unknown option given: ", unknown, ""));
    }
    let interpreter = call.scripts.with_libraries(&mut call.store)?;
    let name = interpreter.load(code, !options.is_empty(), || call.store.should_yield());
    let name = name.map_err(Refusal::generic)?;
    // Forces a reload, which also drops the library if the write below fails.
    call.scripts.invalidate_libraries();
    call.store.set(name.as_bytes(), code)?;
    call.writer.bulk(name.as_bytes());
    Ok(())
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
    let libraries = call.scripts.with_libraries(&mut call.store)?.libraries();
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
    let libraries = call.scripts.with_libraries(&mut call.store)?.libraries().values();
    call.writer.bulk(&dump::encode_libraries(libraries.map(|library| &library.code[..])));
    Ok(())
}

fn restore(mut call: Management<'_, '_>) -> Result<(), Refusal> {
    let (is_replaced, is_flushed) = match &call.args[3..] {
        [] => (false, false),
        [policy] if is_keyword(policy, "append") => (false, false),
        [policy] if is_keyword(policy, "replace") => (true, false),
        [policy] if is_keyword(policy, "flush") => (false, true),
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
    let codes = dump::decode_libraries(call.args[2]).map_err(|damage| match damage {
        dump::DumpError::Frame => Refusal::text("ERR DUMP payload version or checksum are wrong"),
        dump::DumpError::Body => Refusal::text("ERR given type is not a function"),
    })?;
    let interpreter = call.scripts.with_libraries(&mut call.store)?;
    if is_flushed {
        let all: Vec<String> = interpreter.libraries().keys().cloned().collect();
        all.iter().for_each(|name| _ = interpreter.unload(name));
    }
    let loaded =
        codes.iter().map(|code| interpreter.load(code, is_replaced, || call.store.should_yield()));
    let loaded: Result<Vec<String>, _> = loaded.collect();
    // Forces a reload, which drops all restored libraries if one failed to load.
    call.scripts.invalidate_libraries();
    // Redis quotes the library name in this error for `LOAD`, but not for `RESTORE`.
    let names = loaded.map_err(|problem| Refusal::generic(problem.replace('\'', "")))?;
    if is_flushed {
        call.store.clear()?;
    }
    for (name, code) in names.iter().zip(&codes) {
        call.store.set(name.as_bytes(), code)?;
    }
    call.writer.ok();
    Ok(())
}

/// While a function blocks all clients, this node answers from its own state.
fn statistics(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let Some((script, since)) = request.session.hub.busy(request.now.instant) else {
        return manage(request, |mut call| {
            let libraries = call.scripts.with_libraries(&mut call.store)?.libraries();
            call.writer.map(2);
            call.writer.field("running_script").null();
            write_engines(libraries, call.writer);
            Ok(())
        });
    };
    if !script.is_function {
        return Err(Refusal::text(crate::BUSY_SCRIPT));
    }
    let writer = &mut *request.writer;
    writer.map(2);
    writer.field("running_script").map(3);
    writer.field("name").bulk(&script.name);
    let args: Vec<&[u8]> = script.command.split(|byte| *byte == b' ').collect();
    writer.field("command").bulks(args);
    writer.field("duration_ms").count(request.now.instant.0.saturating_sub(since.0));
    write_engines(request.session.hub.scripts.borrow().interpreter.libraries(), writer);
    Ok(Step::Reply)
}

fn write_engines(libraries: &BTreeMap<String, Library>, writer: &mut Writer<'_>) {
    writer.field("engines").map(1);
    writer.field("LUA").map(2);
    writer.field("libraries_count").count(libraries.len());
    writer
        .field("functions_count")
        .count(libraries.values().map(|library| library.functions.len()).sum::<usize>());
}
