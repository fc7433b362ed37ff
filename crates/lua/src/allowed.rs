//! Everything that a script can reach, by name. `prelude.lua` builds the sandbox from this list.

use mlua::{Lua, Table};

/// Who implements a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// Lua's C library, unchanged. Such a function catches no error and does not recurse. It does
    /// no more work than an instruction can: one pass over one string or table, or 8,000 values.
    Stock,
    /// This crate. It counts its work, and may call the stock function after checks.
    Own,
}
use Origin::{Own, Stock};

/// The table, the origin, and the names. `_G` is what scripts and functions see, and `loading` the
/// table `redis` of a library while it loads, which sees no other global.
///
/// Left out: `getfenv` and `setfenv`, which reach the environments of the sandbox's own functions;
/// `newproxy`, whose finalizers run where no hook does; `print`, `dofile` and `loadfile`.
const ALLOWED: &[(&str, Origin, &str)] = &[
    ("_G", Stock, "_VERSION assert error gcinfo getmetatable ipairs next pairs rawequal rawget"),
    ("_G", Stock, "select tonumber tostring type"),
    ("_G", Own, "collectgarbage load loadstring pcall rawset setmetatable unpack xpcall"),
    ("coroutine", Stock, "running status"),
    ("coroutine", Own, "create resume wrap yield"),
    ("math", Stock, "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp"),
    ("math", Stock, "log log10 mod modf pi pow rad sin sinh sqrt tan tanh"),
    ("math", Own, "max min random randomseed"),
    ("os", Own, "clock"),
    ("string", Stock, "byte len sub"),
    ("string", Own, "char dump find format gfind gmatch gsub lower match rep reverse upper"),
    ("table", Stock, "getn setn"),
    ("table", Own, "concat foreach foreachi insert maxn remove sort"),
    ("bit", Own, "arshift band bnot bor bswap bxor lshift rol ror rshift tobit tohex"),
    ("cjson", Own, "_NAME _VERSION decode decode_invalid_numbers decode_max_depth encode"),
    ("cjson", Own, "encode_invalid_numbers encode_keep_buffer encode_max_depth"),
    ("cjson", Own, "encode_number_precision encode_sparse_array new null"),
    ("cmsgpack", Own, "_NAME _VERSION pack unpack unpack_limit unpack_one"),
    ("struct", Own, "pack size unpack"),
    ("redis", Own, "LOG_DEBUG LOG_NOTICE LOG_VERBOSE LOG_WARNING REDIS_VERSION REDIS_VERSION_NUM"),
    ("redis", Own, "REPL_ALL REPL_AOF REPL_NONE REPL_REPLICA REPL_SLAVE"),
    ("redis", Own, "acl_check_cmd breakpoint call debug error_reply log pcall replicate_commands"),
    ("redis", Own, "set_repl setresp sha1hex status_reply"),
    ("loading", Own, "LOG_DEBUG LOG_NOTICE LOG_VERBOSE LOG_WARNING REDIS_VERSION"),
    ("loading", Own, "REDIS_VERSION_NUM log register_function"),
];

/// Builds the listed tables, by name, from Lua's globals and from the tables in `own`.
pub(crate) fn select(lua: &Lua, own: &Table) -> mlua::Result<Table> {
    let selected = lua.create_table()?;
    for &(table, origin, names) in ALLOWED {
        let from: Table = if origin == Stock { lua.globals().get(table)? } else { own.get(table)? };
        let to = selected.get::<Option<Table>>(table)?.map_or_else(|| lua.create_table(), Ok)?;
        for name in names.split(' ') {
            to.set(name, from.get::<mlua::Value>(name)?)?;
        }
        selected.set(table, to)?;
    }
    Ok(selected)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::rc::Rc;

    use corosensei::CoroutineResult;
    use corosensei::stack::DefaultStack;
    use lua_ffi::Channel;
    use mlua::Value;

    use super::*;
    use crate::budget::Budget;
    use crate::interpreter::Input;
    use crate::runtime::{Runtime, stock_state};

    /// Finds all that can be reached from some values, through keys, values and metatables.
    #[derive(Default)]
    struct Walk {
        stock: BTreeSet<usize>,
        seen: BTreeSet<usize>,
        found: BTreeSet<String>,
    }

    impl Walk {
        fn visit(&mut self, path: &str, value: &Value) {
            let address = value.to_pointer().addr();
            match value {
                Value::Table(table) if self.seen.insert(address) => self.enter(path, table),
                Value::Table(_) => {}
                Value::Function(_) => {
                    let origin = if self.stock.contains(&address) { Stock } else { Own };
                    self.found.insert(format!("{path} {origin:?}"));
                }
                Value::Thread(_) | Value::UserData(_) => panic!("{path} is {value:?}"),
                _ => _ = self.found.insert(format!("{path} constant")),
            }
        }

        fn enter(&mut self, path: &str, table: &Table) {
            for pair in table.pairs::<String, Value>() {
                let (name, value) = pair.unwrap();
                if path == "_G" && name == "server" {
                    assert_eq!(value, table.raw_get("redis").unwrap(), "Valkey's name for it");
                    continue;
                }
                let is_library = path == "_G" && value.is_table();
                self.visit(&if is_library { name } else { format!("{path}.{name}") }, &value);
            }
            table.metatable().inspect(|metatable| self.enter_metatable(path, metatable));
        }

        /// A metatable must be hidden, or its owner unreachable but through a proxy.
        fn enter_metatable(&mut self, path: &str, metatable: &Table) {
            for pair in metatable.pairs::<String, Value>() {
                match pair.unwrap() {
                    (name, shown @ Value::Table(_)) if name == "__index" => {
                        self.visit(path, &shown);
                    }
                    (name, shown) if name == "__metatable" => self.visit("metatable", &shown),
                    // These two raise errors; a script cannot get hold of them.
                    (name, Value::Function(_)) if name == "__index" || name == "__newindex" => {}
                    other => panic!("the metatable of {path} has {other:?}"),
                }
            }
        }
    }

    /// What the sandbox shows to scripts, to functions, and to libraries that load.
    fn reachable(budget: &Rc<Budget>) -> mlua::Result<[BTreeSet<String>; 3]> {
        let (lua, mut stock) = (stock_state()?, Vec::new());
        for table in ["_G", "coroutine", "math", "string", "table"] {
            let table: Table = lua.globals().get(table)?;
            // Holding them keeps their addresses from being used again.
            stock.extend(table.pairs::<Value, Value>().map(|pair| pair.unwrap().1));
        }
        let runtime = Runtime::new(lua.clone(), budget)?;
        assert!(lua.globals().is_empty() && lua.globals().metatable().is_none());
        assert!(lua.type_metatable::<bool>().is_none());
        assert!(lua.type_metatable::<f64>().is_none());
        assert!(lua.type_metatable::<mlua::Function>().is_none());
        assert!(lua.type_metatable::<mlua::Thread>().is_none());
        assert!(lua.type_metatable::<mlua::LightUserData>().is_none());
        let strings = lua.type_metatable::<mlua::LuaString>().unwrap();
        Ok(["scripts", "functions", "loading"].map(|name| {
            let stock = stock.iter().map(|value| value.to_pointer().addr()).collect();
            let mut walk = Walk { stock, ..Walk::default() };
            walk.visit("_G", &runtime.sandbox.get(name).unwrap());
            walk.enter_metatable("string", &strings);
            walk.found
        }))
    }

    fn listed(is_shown: impl Fn(&str) -> Option<&str>) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for &(table, origin, names) in ALLOWED {
            let Some(table) = is_shown(table) else { continue };
            for name in names.split(' ') {
                let is_constant =
                    name.contains(char::is_uppercase) || ["huge", "pi", "null"].contains(&name);
                let kind = if is_constant { "constant".into() } else { format!("{origin:?}") };
                all.insert(format!("{table}.{name} {kind}"));
            }
        }
        all
    }

    #[test]
    fn scripts_reach_exactly_what_is_listed() {
        let mut walking = Channel::open(DefaultStack::default(), |channel, _| {
            reachable(&Rc::new(Budget::new(channel, Rc::default())))
        });
        let [scripts, functions, loading] = loop {
            if let CoroutineResult::Return(found) = walking.resume(Input::Proceed) {
                break found.unwrap();
            }
        };
        let running = listed(|table| (table != "loading").then_some(table));
        assert_eq!(scripts, running);
        assert_eq!(functions, running);
        let at_load = listed(|table| match table {
            "loading" => Some("redis"),
            "string" => Some(table),
            _ => None,
        });
        assert_eq!(loading, at_load);
    }
}
