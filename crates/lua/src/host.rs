//! The host functions: what `prelude.lua` gets from Rust to build the sandbox with.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use lua_ffi::{Argument, Call, Thread, create_function};
use mlua::{BString, Lua, LuaString, MultiValue, Table, Value};
use resp::Protocol;

use crate::budget::{Budget, COPIED_SIZE, MEMORY_MAX, VALUE_WORK, arguments_size};
use crate::compiler::Compiler;
use crate::header::check_name;
use crate::interpreter::{Input, Step};
use crate::libraries::{self, JsonSettings, LibraryError, Raised, Shape, host_function, raise};
use crate::number::truncate;
use crate::replies::{OnError, Replies};
use crate::{Arguments, Flags, Function, Sha, Words, allowed, returned};

/// The Redis version reported to scripts.
const VERSION: (&str, u32) = ("8.0.0", 0x0008_0000);

/// What a library registers is copied out of Lua's memory.
const FUNCTIONS_COUNT_MAX: usize = 10_000;

/// A command from a script is no larger than a client's request may be by default.
const COMMAND_SIZE_MAX: usize = 64 * 1024 * 1024;

const UNANSWERED: &str = "the command was not answered";

/// `is_dense` looks at one element among this many.
const PROBED_SPACING: usize = 32;

/// What the host functions of one state share with its runtime.
pub(crate) struct Shared {
    pub(crate) budget: Rc<Budget>,
    pub(crate) compiler: Compiler,
    pub(crate) json: Rc<Cell<JsonSettings>>,
    pub(crate) rng: RefCell<fastrand::Rng>,
    /// Chooses where `is_dense` looks. Unlike `rng`, a script can neither seed nor read it.
    pub(crate) probes: RefCell<fastrand::Rng>,
    /// Those of the run that is about to begin.
    pub(crate) arguments: Cell<Arguments>,
    pub(crate) protocol: Cell<Protocol>,
    /// The functions of the library that is loading, by lowercase name.
    pub(crate) registered: RefCell<BTreeMap<String, Function>>,
}

/// Builds the table that `prelude.lua` is called with.
pub(crate) fn table(lua: &Lua, shared: &Rc<Shared>) -> mlua::Result<Table> {
    let host = lua.create_table()?;
    let own = libraries::all(lua, &shared.json)?;
    let redis = redis_functions(lua, shared)?;
    add_suspending_functions(lua, shared, &redis)?;
    own.set("redis", redis)?;
    host.set("own", own)?;
    host.set("allowed", lua.create_function(|lua, own| allowed::select(lua, &own))?)?;
    host.set("patterns", libraries::patterns::library(lua)?)?;
    host.set("guard", lua.load(include_str!("guards.lua")).set_name("=prelude").into_function()?)?;
    let state = Rc::clone(shared);
    host.set("is_dense", lua.create_function(move |_, part| is_dense(&state, part))?)?;
    let state = Rc::clone(shared);
    let arguments = create_function(lua, move |_| {
        Replies::new(&state.budget, state.arguments.take().0, OnError::Raise)
    })?;
    host.set("arguments", arguments)?;
    host.set("memory_max", MEMORY_MAX)?;
    host.set("null", Value::NULL)?;
    host.set("version", VERSION.0)?;
    host.set("version_number", VERSION.1)?;
    // Finds the innermost stack frame in user code.
    let place = lua.create_function(|lua, ()| {
        for level in 1..16 {
            let found = lua.inspect_stack(level, |frame| {
                let source = frame.source().source.map(|source| source.to_string());
                (source.unwrap_or_default(), frame.current_line())
            });
            if let Some((source, Some(line))) = found
                && source.starts_with("@user_")
            {
                return Ok((Some(source), Some(line)));
            }
        }
        Ok((None, None))
    })?;
    host.set("place", place)?;
    let state = Rc::clone(shared);
    host.set("random", lua.create_function(move |_, ()| Ok(state.rng.borrow_mut().f64()))?)?;
    let state = Rc::clone(shared);
    let seed = host_function(lua, move |_, seed: f64| {
        state.rng.borrow_mut().seed(seed.to_bits());
        Ok(())
    })?;
    host.set("seed", seed)?;
    let raised = lua.create_function(|lua, ()| {
        let raised = lua.remove_app_data::<Raised>();
        Ok(raised.map(|Raised(text, shape)| (text, shape == Shape::Reply)).unzip())
    })?;
    host.set("raised", raised)?;
    let budget = Rc::clone(&shared.budget);
    let spend = lua.create_function(move |lua, work: usize| {
        Thread::with(lua, |thread| {
            budget.hook.watch(thread);
            budget.hook.follow(thread);
        });
        budget.spend(work)
    })?;
    host.set("spend", spend)?;
    let compiler = shared.compiler.clone();
    let compile = move |lua: &Lua, (code, name, globals): (LuaString, LuaString, Table)| {
        let compiled = compiler.compile(lua, (&code.as_bytes(), &name.as_bytes()), globals)?;
        Ok(compiled.map_or_else(|problem| (None, Some(problem)), |chunk| (Some(chunk), None)))
    };
    host.set("compile", lua.create_function(compile)?)?;
    let shared = Rc::clone(shared);
    host.set("register", lua.create_function(move |_, args| Ok(register(&shared, args).err()))?)?;
    Ok(host)
}

/// Whether a part of a list has at most a few hundred holes, almost certainly.
///
/// Moving an element into a hole adds a key, for which Lua may rebuild the whole table. Looking at
/// every element would take longer than moving it, so this looks where a script cannot predict.
fn is_dense(shared: &Shared, (list, first, last): (Table, usize, usize)) -> mlua::Result<bool> {
    for start in (first..=last).step_by(PROBED_SPACING) {
        shared.budget.spend(VALUE_WORK)?;
        let index = shared.probes.borrow_mut().usize(start..=last.min(start + PROBED_SPACING - 1));
        if list.raw_get::<Value>(index)?.is_nil() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Adds the functions of `redis` that wait for the caller of the interpreter.
fn add_suspending_functions(lua: &Lua, shared: &Rc<Shared>, redis: &Table) -> mlua::Result<()> {
    for (name, on_error) in [("call", OnError::Raise), ("pcall", OnError::Return)] {
        let shared = Rc::clone(shared);
        let function = create_function(lua, move |call| {
            let step = |words| Step::Called { words, protocol: shared.protocol.get() };
            ask(&shared.budget, call, step, on_error)
        })?;
        redis.set(name, function)?;
    }
    let budget = Rc::clone(&shared.budget);
    let may_run = move |call: &Call<'_>| ask(&budget, call, Step::AclCheck, OnError::Raise);
    redis.set("acl_check_cmd", create_function(lua, may_run)?)?;
    // For `os.clock`: a script cannot see it under this name.
    let budget = Rc::clone(&shared.budget);
    let micros = move |call: &Call<'_>| ask(&budget, call, |_| Step::ReadsClock, OnError::Raise);
    redis.set("micros", create_function(lua, micros)?)?;
    let budget = Rc::clone(&shared.budget);
    redis.set("log", lua.create_function(move |lua, args| log(lua, &budget, &args))?)
}

/// Yields a command to the caller, and returns its reply. A job that is killed meanwhile fails
/// when it reads that.
fn ask(
    budget: &Rc<Budget>,
    call: &Call<'_>,
    step: impl FnOnce(Words) -> Step,
    on_error: OnError,
) -> Replies {
    let reply = words(budget, call.arguments).and_then(|words| match budget.suspend(step(words)) {
        Ok(Input::Answer(reply)) => Ok(reply),
        _ => Err(UNANSWERED),
    });
    let reply = reply.unwrap_or_else(|problem| format!("-ERR {problem}\r\n").into());
    Replies::new(budget, reply, on_error)
}

/// Copies the arguments of a command.
fn words(budget: &Budget, arguments: &[Argument<'_>]) -> Result<Words, &'static str> {
    if arguments.is_empty() {
        return Err("Please specify at least one argument for this redis lib call");
    }
    let size_of = |one: &Argument<'_>| if let Argument::Text(text) = one { text.len() } else { 0 };
    let size = arguments.iter().map(size_of).sum();
    if size > COMMAND_SIZE_MAX {
        return Err("the arguments of a command from a script exceed 64 MiB");
    }
    // A large command pauses first: the caller does not look at its clock for every command.
    budget.spend(arguments.len() * VALUE_WORK + size / COPIED_SIZE).map_err(|_| UNANSWERED)?;
    Words::new(arguments, size).ok_or("Lua redis lib command arguments must be strings or integers")
}

fn log(lua: &Lua, budget: &Budget, args: &MultiValue) -> mlua::Result<()> {
    let refused = |text: &str| Err(raise(lua, text.as_bytes(), Shape::Reply));
    if args.len() < 2 {
        return refused("ERR redis.log() requires two arguments or more.");
    }
    let level = args
        .front()
        .and_then(|level| level.as_integer().or_else(|| level.as_number().map(truncate)));
    let Some(level) = level else {
        return refused("ERR First argument must be a number (log level).");
    };
    let Some(level) = u8::try_from(level).ok().filter(|level| *level <= 3) else {
        return refused("ERR Invalid log level.");
    };
    budget.count(args.len() * VALUE_WORK + arguments_size(args)? / COPIED_SIZE);
    let words: Vec<Vec<u8>> = args.iter().skip(1).filter_map(returned::argument).collect();
    budget.suspend(Step::Logged { level, text: words.join(&b' ') }).map(|_| ())
}

/// The functions of `redis` that call no command.
fn redis_functions(lua: &Lua, shared: &Rc<Shared>) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    let state = Rc::clone(shared);
    let set_protocol = host_function(lua, move |_, args: MultiValue| {
        let [version] = args.iter().collect::<Vec<_>>()[..] else {
            return Err(LibraryError::Reply("ERR redis.setresp() requires one argument.".into()));
        };
        state.protocol.set(match version.as_integer() {
            Some(2) => Protocol::Resp2,
            Some(3) => Protocol::Resp3,
            _ => return Err(LibraryError::Reply("ERR RESP version must be 2 or 3.".into())),
        });
        Ok(())
    })?;
    redis.set("setresp", set_protocol)?;
    let sha1hex = host_function(lua, |_, args: MultiValue| {
        let [text] = args.iter().collect::<Vec<_>>()[..] else {
            return Err(LibraryError::Reply("ERR wrong number of arguments".into()));
        };
        let text = returned::argument(text).unwrap_or_default();
        Ok(Sha::of(&text).as_str().to_owned())
    })?;
    redis.set("sha1hex", sha1hex)?;
    // Only validates its argument: a script's writes are always replicated.
    let set_replicated = host_function(lua, |_, args: MultiValue| {
        let [flags] = args.iter().collect::<Vec<_>>()[..] else {
            return Err(LibraryError::Reply("ERR redis.set_repl() requires two arguments.".into()));
        };
        if !flags.as_integer().is_some_and(|flags| (0..4).contains(&flags)) {
            let text = "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or \
                        REPL_NONE.";
            return Err(LibraryError::Reply(text.into()));
        }
        Ok(())
    })?;
    redis.set("set_repl", set_replicated)?;
    Ok(redis)
}

/// Notes a function of a library by its name, description and flags.
fn register(
    shared: &Shared,
    (name, description, names): (BString, Option<BString>, Vec<String>),
) -> Result<(), String> {
    let name = String::from_utf8_lossy(&name).into_owned();
    check_name(&name)?;
    let flags = Flags::from_names(&names).ok_or("unknown flag given")?;
    let mut registered = shared.registered.borrow_mut();
    if registered.contains_key(&name.to_ascii_lowercase()) {
        return Err("Function already exists in the library".into());
    }
    if registered.len() >= FUNCTIONS_COUNT_MAX {
        return Err("the library has too many functions".into());
    }
    let description = description.map(|text| String::from_utf8_lossy(&text).into_owned());
    registered.insert(name.to_ascii_lowercase(), Function { name, description, flags });
    Ok(())
}
