//! `COMMAND` and the `HELP` subcommands: introspection of the command table.

use resp::Writer;

use crate::args::{is_keyword, lowercase, parse_name};
use crate::command::{Category, Command};
use crate::glob;
use crate::keyspec::{Keys, Span, legacy};
use crate::refusal::Refusal;
use crate::reply::integer;
use crate::request::Request;
use crate::row::{ANYTIME, Row, row};
use crate::step::Step;
use crate::syntax::{arguments_of, write_arguments};

const fn subcommand(
    name: &'static str,
    arity: i32,
    since: &'static str,
    summary: &'static str,
) -> Row {
    row(name, arity, since, summary).flags(ANYTIME).categories(&[Category::Connection])
}

/// The `HELP` subcommand of every container.
pub(crate) const HELP: Row =
    row("help", 2, "5.0.0", "Show helpful text about the different subcommands")
        .flags(ANYTIME)
        .run(help);

pub(crate) const COMMANDS: &[Row] =
    &[row("command", -1, "2.8.13", "Get array of Redis command details")
        .flags(ANYTIME)
        .categories(&[Category::Connection])
        .tips(&["nondeterministic_output_order"])
        .run(info_all)
        .subcommands(&[
            subcommand("count", 2, "2.8.13", "Get total number of Redis commands").run(count),
            subcommand("docs", -2, "7.0.0", "Get array of specific Redis command documentation")
                .tips(&["nondeterministic_output_order"])
                .run(docs),
            subcommand("getkeys", -3, "2.8.13", "Extract keys given a full Redis command")
                .run(get_keys),
            subcommand(
                "getkeysandflags",
                -3,
                "7.0.0",
                "Extract keys and access flags given a full Redis command",
            )
            .run(get_keys_and_flags),
            subcommand(
                "info",
                -2,
                "2.8.13",
                "Get array of specific Redis command details, or all when no argument is given.",
            )
            .tips(&["nondeterministic_output_order"])
            .run(info),
            subcommand("list", -2, "7.0.0", "Get an array of Redis command names")
                .tips(&["nondeterministic_output_order"])
                .run(list),
            HELP.categories(&[Category::Connection]),
        ])];

fn info_all(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.array(request.table.commands().len());
    request.table.commands().iter().for_each(|command| write_details(command, request.writer));
    Ok(Step::Reply)
}

fn info(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.command_names()?;
    if names.is_empty() {
        return info_all(request);
    }
    request.writer.array(names.len());
    for name in names {
        match request.table.by_full_name(name) {
            Some(command) => write_details(command, request.writer),
            None => request.writer.null(),
        }
    }
    Ok(Step::Reply)
}

fn write_details(command: &Command, writer: &mut Writer<'_>) {
    let is_movable = command.key_specs().any(|keys| !keys.is_fixed());
    writer.array(10);
    writer.bulk(command.full_name().as_bytes());
    writer.integer(i64::from(command.arity));
    writer.set(command.flags.len() + usize::from(is_movable));
    command.flags.iter().for_each(|flag| writer.simple(flag.name()));
    if is_movable {
        writer.simple("movablekeys");
    }
    legacy(&command.keys).into_iter().for_each(|number| writer.integer(number));
    let categories = Category::ALL.iter().filter(|(_, category)| command.is_in(*category));
    writer.set(categories.clone().count());
    categories.for_each(|(name, _)| writer.simple(format!("@{name}")));
    writer.set(command.tips.len());
    command.tips.iter().for_each(|tip| writer.bulk(tip.as_bytes()));
    writer.set(command.key_specs().count());
    command.key_specs().for_each(|keys| write_key_specification(keys, writer));
    writer.set(command.subcommands.len());
    command.subcommands.iter().for_each(|subcommand| write_details(subcommand, writer));
}

fn write_key_specification(keys: &Keys, writer: &mut Writer<'_>) {
    writer.map(3);
    writer.field("flags").set(keys.access.len());
    keys.access.iter().for_each(|access| writer.simple(access));
    writer.bulk(b"begin_search");
    if keys.span == Span::Streams {
        write_search_for_word("streams", integer(keys.first), writer);
    } else if let Span::AfterKeyword(word) = keys.span {
        write_search_for_word(word, integer(keys.first) - 1, writer);
    } else {
        write_search("index", &[("index", integer(keys.first))], writer);
    }
    writer.bulk(b"find_keys");
    // Redis counts the last key of a specification from the first one, not from the name.
    let range = |last| [("lastkey", last), ("keystep", integer(keys.step())), ("limit", 0)];
    match keys.span {
        Span::One | Span::AfterKeyword(_) => write_search("range", &range(0), writer),
        Span::Rest { .. } => write_search("range", &range(-1), writer),
        Span::AllButLast => write_search("range", &range(-2), writer),
        Span::Streams => {
            write_search("range", &[("lastkey", -1), ("keystep", 1), ("limit", 2)], writer);
        }
        Span::Counted { step } => {
            let fields = [("keynumidx", 0), ("firstkey", 1), ("keystep", integer(step))];
            write_search("keynum", &fields, writer);
        }
    }
}

fn write_search_for_word(word: &str, first: i64, writer: &mut Writer<'_>) {
    writer.map(2);
    writer.field("type").bulk(b"keyword");
    writer.field("spec").map(2);
    writer.field("keyword").bulk(word.to_ascii_uppercase().as_bytes());
    writer.field("startfrom").integer(first);
}

fn write_search(kind: &str, fields: &[(&str, i64)], writer: &mut Writer<'_>) {
    writer.map(2);
    writer.field("type").bulk(kind.as_bytes());
    writer.field("spec").map(fields.len());
    for (name, value) in fields {
        writer.field(name).integer(*value);
    }
}

fn count(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    request.writer.count(request.table.commands().len());
    Ok(Step::Reply)
}

fn docs(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let names = request.command_names()?;
    let commands: Vec<_> = match names {
        [] => request.table.commands().iter().collect(),
        names => names.iter().filter_map(|name| request.table.by_full_name(name)).collect(),
    };
    request.writer.map(commands.len());
    commands.iter().for_each(|command| write_document(command, request.writer));
    Ok(Step::Reply)
}

fn write_document(command: &Command, writer: &mut Writer<'_>) {
    let has_subcommands = !command.subcommands.is_empty();
    let has_arguments = !arguments_of(command).is_empty();
    writer
        .field(&command.full_name())
        .map(3 + usize::from(has_arguments) + usize::from(has_subcommands));
    writer.field("summary").bulk(command.summary.as_bytes());
    writer.field("since").bulk(command.since.as_bytes());
    writer.field("group").bulk(command.group.name().as_bytes());
    if has_arguments {
        write_arguments(command, writer.field("arguments"));
    }
    if has_subcommands {
        writer.field("subcommands").map(command.subcommands.len());
        command.subcommands.iter().for_each(|subcommand| write_document(subcommand, writer));
    }
}

fn list(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let mut rows: Vec<_> = request.table.rows().collect();
    match request.args_after_name() {
        [] => {}
        [word, kind, value] if is_keyword(word, "filterby") => match lowercase(kind).as_slice() {
            b"module" => {
                rows.retain(|row| row.group == crate::command::Group::Json && *value == b"ReJSON");
            }
            b"aclcat" => {
                let category = Category::find(value);
                rows.retain(|row| category.is_some_and(|category| row.is_in(category)));
            }
            b"pattern" => {
                let pattern = parse_name(value)?;
                rows.retain(|row| glob::matches(pattern, row.full_name().as_bytes()));
            }
            _ => return Err(Refusal::Syntax),
        },
        _ => return Err(Refusal::Syntax),
    }
    request.writer.bulks(rows.into_iter().map(Command::full_name));
    Ok(Step::Reply)
}

fn get_keys(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let keys = keys_of_command(request)?;
    request.writer.bulks(keys.iter().map(|(key, _)| key));
    Ok(Step::Reply)
}

fn get_keys_and_flags(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let keys = keys_of_command(request)?;
    request.writer.array(keys.len());
    for (key, flags) in keys {
        request.writer.array(2);
        request.writer.bulk(key);
        request.writer.set(flags.len());
        flags.iter().for_each(|flag| request.writer.simple(flag));
    }
    Ok(Step::Reply)
}

/// A key with its access flags.
type Access<'t> = (&'t [u8], &'static [&'static str]);

/// The keys of the command given to `COMMAND GETKEYS`.
fn keys_of_command<'t>(request: &Request<'t, '_>) -> Result<Vec<Access<'t>>, Refusal> {
    let args = request.args_after_name();
    let command =
        request.table.find(args).map_err(|_| Refusal::text("ERR Invalid command specified"))?;
    if command.key_specs().next().is_none() {
        return Err(Refusal::text("ERR The command has no key arguments"));
    }
    if !command.takes(args.len()) {
        return Err(Refusal::text("ERR Invalid number of arguments specified for command"));
    }
    let of_spec = |keys: &Keys| keys.of(args).map(|key| (key, keys.access)).collect::<Vec<_>>();
    let keys: Vec<Access<'t>> = command.key_specs().flat_map(of_spec).collect();
    if keys.is_empty() {
        return Err(Refusal::text("ERR Invalid arguments specified for command"));
    }
    Ok(keys)
}

fn help(request: &mut Request<'_, '_>) -> Result<Step, Refusal> {
    let container = request.command.container.expect("the row of HELP lies within a container");
    let subcommands =
        request.table.command(container.as_bytes()).map_or(&[][..], |all| all.subcommands);
    let name = container.to_ascii_uppercase();
    request.writer.array(1 + 2 * subcommands.len());
    request.writer.simple(format!("{name} <subcommand> [<arg> ...]. Subcommands are:"));
    for subcommand in subcommands {
        request.writer.simple(subcommand.name.to_ascii_uppercase());
        request.writer.simple(format!("    {}", subcommand.summary));
    }
    Ok(Step::Reply)
}
