//! Conversion between RESP replies and Lua values.

use mlua::{BString, Lua, Table, Value};
use resp::{ParsedReply, Protocol, Reply, ReplyLimits, ReplyParser, Writer, parse_integer};

use crate::budget::Budget;
use crate::number::{general, whole};

/// How deep a reply may be nested.
const DEPTH_MAX: usize = 1000;

/// A command's reply: a value, a status or an error.
#[derive(Debug)]
pub(crate) enum Answer {
    Value(Value),
    Status(BString),
    Error(BString),
}

/// Converts one encoded reply for a script.
pub(crate) fn read(lua: &Lua, bytes: &[u8], protocol: Protocol) -> mlua::Result<Answer> {
    let line = bytes.strip_suffix(b"\r\n").unwrap_or(bytes);
    match line.split_first() {
        Some((b':', digits)) => {
            Ok(Answer::Value(Value::Number(parse_integer(digits).unwrap_or_default() as f64)))
        }
        Some((b'+', text)) => Ok(Answer::Status(text.into())),
        Some((b'-', text)) => Ok(Answer::Error(text.into())),
        Some((b'$', text)) if text != b"-1" => {
            let start = text.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            Ok(Answer::Value(Value::String(lua.create_string(&text[start..])?)))
        }
        _ => {
            let reply = match ReplyParser::new(ReplyLimits::default()).parse(bytes) {
                Ok(ParsedReply::Complete { reply, .. }) => reply,
                _ => Reply::Error(b"ERR the reply cannot be read".to_vec()),
            };
            Ok(Answer::Value(to_value(lua, &reply, protocol)?))
        }
    }
}

fn to_value(lua: &Lua, reply: &Reply, protocol: Protocol) -> mlua::Result<Value> {
    let one = |name: &str, value: Value| {
        let table = lua.create_table()?;
        table.raw_set(name, value)?;
        Ok(Value::Table(table))
    };
    let text = |text: &[u8]| lua.create_string(text).map(Value::String);
    match reply {
        Reply::Integer(value) => Ok(Value::Number(*value as f64)),
        Reply::Bulk(bytes) => text(bytes),
        Reply::Simple(bytes) => one("ok", text(bytes)?),
        Reply::Error(bytes) => one("err", text(bytes)?),
        Reply::Null if protocol == Protocol::Resp3 => Ok(Value::Nil),
        Reply::Null | Reply::NullArray => Ok(Value::Boolean(false)),
        Reply::Boolean(value) => Ok(Value::Boolean(*value)),
        Reply::Double(value) => one("double", Value::Number(*value)),
        Reply::BigNumber(digits) => one("big_number", text(digits)?),
        Reply::Verbatim { format, text: shown } => {
            let table = lua.create_table()?;
            table.raw_set("string", text(shown)?)?;
            table.raw_set("format", text(format)?)?;
            one("verbatim_string", Value::Table(table))
        }
        Reply::Array(elements) | Reply::Push(elements) => {
            let table = lua.create_table_with_capacity(elements.len(), 0)?;
            for (index, element) in elements.iter().enumerate() {
                table.raw_set(index + 1, to_value(lua, element, protocol)?)?;
            }
            Ok(Value::Table(table))
        }
        Reply::Set(elements) => {
            let table = lua.create_table()?;
            for element in elements {
                table.raw_set(to_value(lua, element, protocol)?, true)?;
            }
            one("set", Value::Table(table))
        }
        Reply::Map(pairs) => {
            let table = lua.create_table()?;
            for (key, value) in pairs {
                let (key, value) = (to_value(lua, key, protocol)?, to_value(lua, value, protocol)?);
                table.raw_set(key, value)?;
            }
            one("map", Value::Table(table))
        }
        Reply::Attributed { reply, .. } => to_value(lua, reply, protocol),
    }
}

/// Writes a script's return value; `protocol` is the one chosen with `redis.setresp`.
pub(crate) fn write(
    value: &Value,
    protocol: Protocol,
    writer: &mut Writer<'_>,
    budget: &Budget<'_>,
) -> mlua::Result<()> {
    write_nested(value, protocol, writer, budget, 0)
}

fn write_nested(
    value: &Value,
    protocol: Protocol,
    writer: &mut Writer<'_>,
    budget: &Budget<'_>,
    depth: usize,
) -> mlua::Result<()> {
    budget.step(writer.size())?;
    match value {
        Value::String(text) => writer.bulk(&text.as_bytes()),
        Value::Integer(value) => writer.integer(*value),
        Value::Number(value) => writer.integer(whole(*value)),
        Value::Boolean(value) if protocol == Protocol::Resp3 => writer.boolean(*value),
        Value::Boolean(true) => writer.integer(1),
        Value::Table(_) if depth >= DEPTH_MAX => writer.error("ERR reached lua stack limit"),
        Value::Table(table) => write_table(table, protocol, writer, budget, depth + 1)?,
        _ => writer.null(),
    }
    Ok(())
}

fn write_table(
    table: &Table,
    protocol: Protocol,
    writer: &mut Writer<'_>,
    budget: &Budget<'_>,
    depth: usize,
) -> mlua::Result<()> {
    let text = |name: &str| match table.raw_get::<Value>(name) {
        Ok(Value::String(text)) => Some(text),
        _ => None,
    };
    // Only tables without an array part are checked for the special fields.
    if table.raw_len() == 0 {
        if let Some(problem) = text("err") {
            writer.error(on_one_line(&problem.as_bytes()));
            return Ok(());
        }
        if let Some(status) = text("ok") {
            writer.simple(on_one_line(&status.as_bytes()));
            return Ok(());
        }
        if write_typed(table, protocol, writer, budget, depth)? {
            return Ok(());
        }
    }
    let deferred = writer.defer(resp::Aggregate::Array);
    let mut count = 0;
    loop {
        let element = table.raw_get::<Value>(count + 1)?;
        if element.is_nil() {
            writer.finish(deferred, count);
            return Ok(());
        }
        write_nested(&element, protocol, writer, budget, depth)?;
        count += 1;
    }
}

/// Writes a table that represents a RESP3 type; returns false for any other table.
fn write_typed(
    table: &Table,
    protocol: Protocol,
    writer: &mut Writer<'_>,
    budget: &Budget<'_>,
    depth: usize,
) -> mlua::Result<bool> {
    match table.raw_get::<Value>("double")? {
        Value::Number(value) => writer.double(value),
        Value::Integer(value) => writer.double(value as f64),
        _ => {
            if let Value::String(digits) = table.raw_get::<Value>("big_number")? {
                writer.big_number(on_one_line(&digits.as_bytes()));
            } else if let Value::Table(shown) = table.raw_get::<Value>("verbatim_string")?
                && let Value::String(format) = shown.raw_get::<Value>("format")?
                && let Value::String(text) = shown.raw_get::<Value>("string")?
            {
                let mut name = *b"txt";
                name.iter_mut().zip(&*format.as_bytes()).for_each(|(to, from)| *to = *from);
                writer.verbatim(name, &text.as_bytes());
            } else if let Value::Table(map) = table.raw_get::<Value>("map")? {
                let deferred = writer.defer(resp::Aggregate::Map);
                let mut count = 0;
                for pair in map.pairs::<Value, Value>() {
                    let (key, value) = pair?;
                    write_nested(&key, protocol, writer, budget, depth)?;
                    write_nested(&value, protocol, writer, budget, depth)?;
                    count += 1;
                }
                writer.finish(deferred, count);
            } else if let Value::Table(set) = table.raw_get::<Value>("set")? {
                let deferred = writer.defer(resp::Aggregate::Set);
                let mut count = 0;
                for pair in set.pairs::<Value, Value>() {
                    write_nested(&pair?.0, protocol, writer, budget, depth)?;
                    count += 1;
                }
                writer.finish(deferred, count);
            } else {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn on_one_line(text: &[u8]) -> Vec<u8> {
    text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect()
}

/// Converts a string or number to a command argument; `None` for other types.
pub(crate) fn argument(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(value) => Some(general(*value as f64, 17).into_bytes()),
        Value::Number(value) => Some(general(*value, 17).into_bytes()),
        _ => None,
    }
}

/// Writes why a script has failed, and where.
pub(crate) fn write_problem(problem: &Value, name: &str, writer: &mut Writer<'_>) {
    let field = |field: &str| {
        let value = problem.as_table()?.raw_get::<Value>(field).ok()?;
        argument(&value)
    };
    // An out-of-memory error is a string, not a table.
    let plain = argument(problem).map(|text| [b"ERR ", &text[..]].concat());
    let text = field("err").or(plain);
    let mut text = text.unwrap_or_else(|| b"ERR execution failure".to_vec());
    if let (Some(source), Some(line)) = (field("source"), field("line")) {
        text.extend_from_slice(format!(" script: {name}, on ").as_bytes());
        text.extend_from_slice(&[&source[..], b":", &line, b"."].concat());
    }
    text.iter_mut().filter(|byte| matches!(byte, b'\r' | b'\n')).for_each(|byte| *byte = b' ');
    writer.error(text);
}
