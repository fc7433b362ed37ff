//! The functions of Lua's own library that loop over what a script gives them, with their work
//! counted.

use mlua::{Function, Lua, LuaString, MultiValue, Table, Value};

use super::{LibraryError, host_function, reading_function};
use crate::budget::{Budget, COPIED_SIZE, check_size};
use crate::number::{as_float, general, truncate};

/// These pass over each argument once, so spending for their arguments is enough.
const LINEAR: [(&str, &[&str]); 2] =
    [("math", &["max", "min"]), ("string", &["char", "format", "lower", "reverse", "upper"])];

/// Adds the tables `math`, `string` and `table`.
pub(super) fn add_to(lua: &Lua, libraries: &Table) -> mlua::Result<()> {
    for (library, names) in LINEAR {
        let (stock, own) = (lua.globals().get::<Table>(library)?, lua.create_table()?);
        for name in names {
            own.set(*name, counted(lua, name, stock.get(*name)?)?)?;
        }
        libraries.set(library, own)?;
    }
    libraries.get::<Table>("string")?.set("rep", reading_function(lua, repeat)?)?;
    libraries.set("table", lua.create_table_from([("concat", reading_function(lua, concat)?)])?)
}

/// Wraps a C function. Its errors read as if the script had called it.
fn counted(lua: &Lua, name: &'static str, stock: Function) -> mlua::Result<Function> {
    host_function(lua, move |_, args: MultiValue| {
        stock.call::<Value>(args).map_err(|error| match error {
            mlua::Error::RuntimeError(text) => {
                let text = text.lines().next().unwrap_or_default();
                LibraryError::Text(text.replacen("'?'", &format!("'{name}'"), 1))
            }
            other => other.into(),
        })
    })
}

fn repeat(lua: &Lua, (text, count): (LuaString, f64)) -> Result<LuaString, LibraryError> {
    let (text, count) = (text.as_bytes(), usize::try_from(truncate(count)).unwrap_or(0));
    check_size(text.len().saturating_mul(count))?;
    Ok(Budget::of(lua).string(lua, &text.repeat(count))?)
}

fn concat(
    lua: &Lua,
    (list, separator, first, last): (Table, Option<LuaString>, Option<f64>, Option<f64>),
) -> Result<LuaString, LibraryError> {
    let (budget, mut out) = (Budget::of(lua), Vec::new());
    let separator = separator.as_ref().map(LuaString::as_bytes);
    let last = last.map_or_else(|| i64::try_from(list.raw_len()).unwrap_or(i64::MAX), truncate);
    for index in first.map_or(1, truncate)..=last {
        let size_before = out.len();
        match list.raw_get::<Value>(index)? {
            Value::String(text) => out.extend_from_slice(&text.as_bytes()),
            other => {
                let number = as_float(&other).ok_or_else(|| {
                    let kind = other.type_name();
                    let text = format!("invalid value ({kind}) at index {index} in table for");
                    LibraryError::Text(format!("{text} 'concat'"))
                })?;
                out.extend_from_slice(general(number, 14).as_bytes());
            }
        }
        if let Some(separator) = separator.as_ref().filter(|_| index < last) {
            out.extend_from_slice(separator);
        }
        budget.count((out.len() - size_before) / COPIED_SIZE);
        budget.step(out.len())?;
    }
    Ok(budget.string(lua, &out)?)
}
