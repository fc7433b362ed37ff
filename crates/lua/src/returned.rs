//! Writes what a script has returned, or why it has failed, as a reply.

use mlua::{Table, Value};
use resp::{Aggregate, Protocol, Writer};

use crate::budget::{Budget, COPIED_SIZE};
use crate::number::{as_float, general, truncate};

/// How deep a reply may be nested.
const DEPTH_MAX: usize = 1000;

/// Writes a script's return value.
pub(crate) struct ValueWriter<'a, 'w> {
    pub(crate) writer: &'a mut Writer<'w>,
    /// The protocol that the script has chosen with `redis.setresp`.
    pub(crate) protocol: Protocol,
    pub(crate) budget: &'a Budget,
}

impl ValueWriter<'_, '_> {
    pub(crate) fn write(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.budget.step(self.writer.size())?;
        let size_before = self.writer.size();
        match value {
            Value::String(text) => self.writer.bulk(&text.as_bytes()),
            Value::Integer(value) => self.writer.integer(*value),
            Value::Number(value) => self.writer.integer(truncate(*value)),
            Value::Boolean(value) if self.protocol == Protocol::Resp3 => {
                self.writer.boolean(*value);
            }
            Value::Boolean(true) => self.writer.integer(1),
            Value::Table(_) if depth >= DEPTH_MAX => {
                self.writer.error("ERR reached lua stack limit");
            }
            // Only tables without an array part are checked for the special fields.
            Value::Table(table) if table.raw_len() == 0 => self.write_typed(table, depth + 1)?,
            Value::Table(table) => self.write_array(table, depth + 1)?,
            _ => self.writer.null(),
        }
        // An array's elements have counted themselves.
        if value.as_table().is_none_or(|table| table.raw_len() == 0) {
            self.budget.count((self.writer.size() - size_before) / COPIED_SIZE);
        }
        Ok(())
    }

    fn write_array(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let (header, mut count) = (self.writer.defer(Aggregate::Array), 0);
        while let element = table.raw_get::<Value>(count + 1)?
            && !element.is_nil()
        {
            self.write(&element, depth)?;
            count += 1;
        }
        self.writer.finish(header, count);
        Ok(())
    }

    /// Writes a table as the error, status or RESP3 type that its field names; else as an array.
    fn write_typed(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let field = |name: &str| table.raw_get::<Value>(name);
        if let Value::String(problem) = field("err")? {
            self.writer.error(on_one_line(&problem.as_bytes()));
        } else if let Value::String(status) = field("ok")? {
            self.writer.simple(on_one_line(&status.as_bytes()));
        } else if let Some(value) = as_float(&field("double")?) {
            self.writer.double(value);
        } else if let Value::String(digits) = field("big_number")? {
            self.writer.big_number(on_one_line(&digits.as_bytes()));
        } else if let Value::Table(verbatim) = field("verbatim_string")?
            && let Value::String(format) = verbatim.raw_get::<Value>("format")?
            && let Value::String(text) = verbatim.raw_get::<Value>("string")?
        {
            let mut name = *b"txt";
            name.iter_mut().zip(&*format.as_bytes()).for_each(|(to, from)| *to = *from);
            self.writer.verbatim(name, &text.as_bytes());
        } else if let Value::Table(map) = field("map")? {
            self.write_entries(&map, Aggregate::Map, depth)?;
        } else if let Value::Table(set) = field("set")? {
            self.write_entries(&set, Aggregate::Set, depth)?;
        } else {
            self.write_array(table, depth)?;
        }
        Ok(())
    }

    /// Writes the keys of a table, and for a map their values.
    fn write_entries(&mut self, table: &Table, kind: Aggregate, depth: usize) -> mlua::Result<()> {
        let (header, mut count) = (self.writer.defer(kind), 0);
        for pair in table.pairs::<Value, Value>() {
            let (key, value) = pair?;
            self.write(&key, depth)?;
            if kind == Aggregate::Map {
                self.write(&value, depth)?;
            }
            count += 1;
        }
        self.writer.finish(header, count);
        Ok(())
    }
}

fn on_one_line(text: &[u8]) -> Vec<u8> {
    text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect()
}

/// Converts a string or number to text; `None` for other types.
pub(crate) fn argument(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        other => as_float(other).map(|number| general(number, 17).into_bytes()),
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
    writer.error(on_one_line(&text));
}
