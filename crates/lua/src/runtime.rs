//! The inside of the coroutine: the Lua state and the host functions that scripts call.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use corosensei::Yielder;
use mlua::chunk::ChunkMode;
use mlua::{
    BString, Function as LuaFunction, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table,
    Value, VmState,
};
use resp::{Protocol, Writer};

use crate::budget::{Budget, MEMORY_MAX, PAUSE, check_arguments, check_size, pause};
use crate::header::check_name;
use crate::interpreter::{Input, Output, Step};
use crate::libraries::{self, JsonSettings, LibraryError, Raised, Shape, host_function, raise};
use crate::number::truncate;
use crate::replies::{self, Answer, ValueWriter, write_problem};
use crate::{Callee, ErrorText, Flags, Function, Run, Sha};

/// The number of instructions between yields. It is small because one instruction may copy a string
/// of many megabytes.
const INSTRUCTIONS_COUNT: u32 = 1_000;

/// The number of instructions between yields while Lua uses more memory than [`LARGE_SIZE`].
const LARGE_INSTRUCTIONS_COUNT: u32 = 50;
const LARGE_SIZE: usize = 2 * 1024 * 1024;

/// The Redis version reported to scripts.
const VERSION: (&str, u32) = ("7.2.4", 0x0007_0204);

type Channel<'a> = &'a Yielder<Input, Output>;

/// State that script functions write and the interpreter reads.
struct Shared {
    json: Rc<Cell<JsonSettings>>,
    rng: RefCell<fastrand::Rng>,
    protocol: Cell<Protocol>,
    /// The reason, if the running script was killed.
    killed: Cell<Option<&'static str>>,
    registered: RefCell<Vec<(Function, LuaFunction)>>,
}

/// The coroutine's body: handles inputs until [`Input::End`].
pub(crate) fn serve(channel: Channel<'_>, first: Input) {
    let result = catch_unwind(AssertUnwindSafe(|| try_serve(channel, first)));
    // After a failure the coroutine returns, and the caller starts a new one.
    drop(result);
}

fn try_serve(channel: Channel<'_>, first: Input) -> mlua::Result<()> {
    let options = LuaOptions::new().catch_rust_panics(false);
    let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, options)?;
    let shared = Rc::new(Shared {
        json: Rc::default(),
        rng: RefCell::new(fastrand::Rng::with_seed(0)),
        protocol: Cell::new(Protocol::Resp2),
        killed: Cell::new(None),
        registered: RefCell::default(),
    });
    lua.scope(|scope| {
        let host = host(&lua, &shared)?;
        let redis: Table = host.get("redis")?;
        for name in ["call", "pcall"] {
            let shared = &shared;
            let function = scope.create_function(move |lua, args: MultiValue| {
                match call(channel, lua, shared, &args)? {
                    Answer::Value(value) => Ok(value),
                    Answer::Status(text) => table_of(lua, "ok", &text),
                    Answer::Error(text) if name == "pcall" => table_of(lua, "err", &text),
                    Answer::Error(text) => Err(raise(lua, &text, Shape::Reply)),
                }
            })?;
            redis.set(name, function)?;
        }
        let may_run = scope.create_function(|lua, args| may_run(channel, lua, &shared, &args))?;
        redis.set("acl_check_cmd", may_run)?;
        redis.set("log", scope.create_function(|lua, args| log(channel, lua, &shared, &args))?)?;
        let pause = scope.create_function(|lua, ()| {
            suspend(channel, lua, &shared, Step::Paused)?;
            Ok(shared.killed.get().is_none())
        })?;
        host.set("pause", &pause)?;
        lua.set_named_registry_value(PAUSE, pause)?;
        let runtime = Runtime::new(&lua, Rc::clone(&shared), &host)?;
        runtime.serve(channel, first)
    })
}

/// Yields a step to the caller, which may kill the script. Then every further instruction raises an
/// error, so `pcall` cannot help it.
fn suspend(
    channel: Channel<'_>,
    lua: &Lua,
    shared: &Rc<Shared>,
    step: Step,
) -> mlua::Result<Input> {
    let input = channel.suspend(Output::Step(step));
    if let Input::Kill(why) = input {
        shared.killed.set(Some(why));
        set_hook(lua, shared, 1)?;
    }
    Ok(input)
}

/// Installs the hook that yields and checks for a kill; it runs every `count` instructions.
fn set_hook(lua: &Lua, shared: &Rc<Shared>, count: u32) -> mlua::Result<()> {
    let (shared, since_pause) = (Rc::clone(shared), Cell::new(0_u32));
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(count), move |lua, _| {
        since_pause.set(since_pause.get().saturating_add(count));
        let is_due = since_pause.get() >= INSTRUCTIONS_COUNT || lua.used_memory() > LARGE_SIZE;
        if is_due && shared.killed.get().is_none() {
            since_pause.set(0);
            pause(lua)?;
        }
        match shared.killed.get() {
            Some(why) => Err(mlua::Error::runtime(why)),
            None => Ok(VmState::Continue),
        }
    })
}

fn table_of(lua: &Lua, name: &str, text: &[u8]) -> mlua::Result<Value> {
    let table = lua.create_table_with_capacity(0, 1)?;
    table.raw_set(name, lua.create_string(text)?)?;
    Ok(Value::Table(table))
}

/// Yields a command to the caller and converts its reply.
fn call(
    channel: Channel<'_>,
    lua: &Lua,
    shared: &Rc<Shared>,
    args: &MultiValue,
) -> mlua::Result<Answer> {
    let words = match words(args) {
        Ok(words) => words,
        Err(problem) => return Ok(Answer::Error(problem.into())),
    };
    let protocol = shared.protocol.get();
    match suspend(channel, lua, shared, Step::Called { words, protocol })? {
        Input::Answer(reply) => {
            lua.set_memory_limit(0)?;
            let answer = replies::read(lua, &reply, protocol);
            lua.set_memory_limit(MEMORY_MAX)?;
            check_size(lua.used_memory()).and(answer)
        }
        Input::Kill(why) => Ok(Answer::Error(why.into())),
        _ => Ok(Answer::Error("ERR the command was not answered".into())),
    }
}

fn words(args: &MultiValue) -> Result<Vec<Vec<u8>>, &'static str> {
    if args.is_empty() {
        return Err("ERR Please specify at least one argument for this redis lib call");
    }
    check_arguments(args).map_err(|_| "ERR not enough memory for these arguments")?;
    let words = args.iter().map(replies::argument).collect::<Option<_>>();
    words.ok_or("ERR Lua redis lib command arguments must be strings or integers")
}

/// Whether the user of a script may run a command.
fn may_run(
    channel: Channel<'_>,
    lua: &Lua,
    shared: &Rc<Shared>,
    args: &MultiValue,
) -> mlua::Result<bool> {
    let words = words(args).map_err(|text| raise(lua, text.as_bytes(), Shape::Reply))?;
    match suspend(channel, lua, shared, Step::AclCheck(words))? {
        Input::Answer(reply) if reply.starts_with(b":") => Ok(reply.starts_with(b":1")),
        Input::Answer(reply) => {
            let text = reply.strip_prefix(b"-").unwrap_or(&reply).trim_ascii();
            Err(raise(lua, text, Shape::Reply))
        }
        _ => Err(raise(lua, b"ERR the request was not answered", Shape::Reply)),
    }
}

fn log(
    channel: Channel<'_>,
    lua: &Lua,
    shared: &Rc<Shared>,
    args: &MultiValue,
) -> mlua::Result<()> {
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
        return refused("ERR Invalid debug level.");
    };
    check_arguments(args)?;
    let words: Vec<Vec<u8>> = args.iter().skip(1).filter_map(replies::argument).collect();
    suspend(channel, lua, shared, Step::Logged { level, text: words.join(&b' ') })?;
    Ok(())
}

/// The host functions for `prelude.lua`, except those that suspend the coroutine directly.
fn host(lua: &Lua, shared: &Rc<Shared>) -> mlua::Result<Table> {
    let host = lua.create_table()?;
    host.set("libraries", libraries::all(lua, &shared.json)?)?;
    host.set("patterns", libraries::patterns::library(lua)?)?;
    host.set("guard", lua.load(include_str!("guards.lua")).set_name("=prelude").into_function()?)?;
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
    host.set("redis", redis_functions(lua, shared)?)?;
    let shared = Rc::clone(shared);
    host.set("register", lua.create_function(move |_, args| Ok(register(&shared, args).err()))?)?;
    Ok(host)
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
        let text = replies::argument(text).unwrap_or_default();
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

/// A function that a library registers: name, function, description and flags.
type Registered = (BString, LuaFunction, Option<BString>, Vec<String>);

fn register(
    shared: &Shared,
    (name, callback, description, names): Registered,
) -> Result<(), String> {
    let name = String::from_utf8_lossy(&name).into_owned();
    check_name(&name)?;
    let mut flags = Flags::default();
    if !names.iter().all(|name| flags.set(name)) {
        return Err("unknown flag given".into());
    }
    let mut registered = shared.registered.borrow_mut();
    if registered.iter().any(|(other, _)| other.name.eq_ignore_ascii_case(&name)) {
        return Err("Function already exists in the library".into());
    }
    let description = description.map(|text| String::from_utf8_lossy(&text).into_owned());
    registered.push((Function { name, description, flags }, callback));
    Ok(())
}

/// The Lua state with its compiled scripts and loaded functions.
struct Runtime<'a> {
    lua: &'a Lua,
    shared: Rc<Shared>,
    scripts: BTreeMap<Sha, LuaFunction>,
    /// Functions by library name, then by lowercase function name.
    functions: BTreeMap<String, BTreeMap<String, LuaFunction>>,
    script_globals: Table,
    function_globals: Table,
    run_script: LuaFunction,
    run_function: LuaFunction,
    load: LuaFunction,
}

impl<'a> Runtime<'a> {
    fn new(lua: &'a Lua, shared: Rc<Shared>, host: &Table) -> mlua::Result<Self> {
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude");
        let made: Table = prelude.call(host)?;
        let script_globals: Table = made.get("scripts")?;
        lua.set_globals(script_globals.clone())?;
        set_hook(lua, &shared, LARGE_INSTRUCTIONS_COUNT)?;
        Ok(Self {
            lua,
            shared,
            scripts: BTreeMap::new(),
            functions: BTreeMap::new(),
            script_globals,
            function_globals: made.get("functions")?,
            run_script: made.get("run_script")?,
            run_function: made.get("run_function")?,
            load: made.get("load")?,
        })
    }

    fn serve(mut self, channel: Channel<'_>, first: Input) -> mlua::Result<()> {
        let mut input = first;
        loop {
            let output = match input {
                Input::Compile { sha, code } => Output::Compiled(self.compile(sha, &code)),
                Input::ForgetScripts => {
                    self.scripts.clear();
                    Output::Unloaded
                }
                Input::Load { name, code, taken } => {
                    Output::Loaded(self.load_library(name, &code, &taken))
                }
                Input::Unload(name) => {
                    self.functions.remove(&name);
                    Output::Unloaded
                }
                Input::Run(run) => Output::Step(Step::Done(self.run(run)?)),
                Input::End => return Ok(()),
                Input::Answer(_) | Input::Proceed | Input::Kill(_) => Output::Unloaded,
            };
            input = channel.suspend(output);
        }
    }

    fn function_of(&self, code: &[u8], name: &str, globals: &Table) -> Result<LuaFunction, String> {
        let chunk = self.lua.load(code).set_name(name).set_environment(globals.clone());
        chunk.set_mode(ChunkMode::Text).into_function().map_err(|error| match error {
            mlua::Error::SyntaxError { message, .. } => message,
            other => other.to_string(),
        })
    }

    fn compile(&mut self, sha: Sha, code: &[u8]) -> Result<(), ErrorText> {
        let compiled = self.function_of(code, "@user_script", &self.script_globals);
        let script = compiled
            .map_err(|problem| format!("Error compiling script (new function): {problem}"))?;
        self.scripts.insert(sha, script);
        Ok(())
    }

    fn load_library(
        &mut self,
        name: String,
        code: &[u8],
        taken: &BTreeSet<String>,
    ) -> Result<Vec<Function>, ErrorText> {
        let library = self.function_of(code, "@user_function", &self.function_globals);
        let library = library.map_err(|problem| format!("Error compiling function: {problem}"))?;
        self.shared.registered.borrow_mut().clear();
        let bounded = self.lua.set_memory_limit(MEMORY_MAX);
        let done = bounded.and_then(|_| self.load.call::<Option<BString>>(library));
        self.lua.set_memory_limit(0).map_err(|error| error.to_string())?;
        let killed = self.clear_kill().map_err(|error| error.to_string())?;
        let problem = match (killed, done) {
            (Some(why), _) => Some(why.to_owned()),
            (None, Ok(problem)) => {
                problem.map(|problem| String::from_utf8_lossy(&problem).into_owned())
            }
            (None, Err(error)) => Some(error.to_string()),
        };
        if let Some(problem) = problem {
            return Err(format!("Error registering functions: {problem}").into());
        }
        let mut registered = self.shared.registered.take();
        registered.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        if registered.is_empty() {
            return Err("No functions registered".into());
        }
        let names = registered.iter().map(|(function, _)| &function.name);
        if let Some(name) = names.clone().find(|name| taken.contains(&name.to_ascii_lowercase())) {
            return Err(format!("Function {name} already exists").into());
        }
        let (functions, callbacks): (Vec<Function>, Vec<LuaFunction>) =
            registered.into_iter().unzip();
        let names = functions.iter().map(|function| function.name.to_ascii_lowercase());
        self.functions.insert(name, names.zip(callbacks).collect());
        Ok(functions)
    }

    /// Clears the kill state for the next script; returns the reason, if there was one.
    fn clear_kill(&self) -> mlua::Result<Option<&'static str>> {
        let killed = self.shared.killed.take();
        if killed.is_some() {
            set_hook(self.lua, &self.shared, LARGE_INSTRUCTIONS_COUNT)?;
        }
        Ok(killed)
    }

    /// Runs a script to its end and returns its reply.
    fn run(&self, run: Run) -> mlua::Result<Vec<u8>> {
        let Run { callee, keys, arguments, protocol, seed } = run;
        self.shared.json.take();
        self.shared.rng.borrow_mut().seed(seed);
        self.shared.protocol.set(Protocol::Resp2);
        let mut reply = Vec::new();
        let mut writer = Writer::new(&mut reply, protocol);
        let (runner, found, name) = match &callee {
            Callee::Script(sha) => (&self.run_script, self.scripts.get(sha), sha.as_str()),
            Callee::Function(name) => {
                let lowercase = name.to_ascii_lowercase();
                let found = self.functions.values().find_map(|library| library.get(&lowercase));
                (&self.run_function, found, name.as_str())
            }
        };
        let Some(found) = found else {
            writer.error("ERR the script is not compiled");
            return Ok(reply);
        };
        let table =
            |all: Vec<Vec<u8>>| self.lua.create_sequence_from(all.into_iter().map(BString::from));
        let (keys, arguments) = (table(keys)?, table(arguments)?);
        self.lua.set_memory_limit(MEMORY_MAX)?;
        let done = runner.call::<(bool, Value)>((found, keys, arguments));
        self.lua.set_memory_limit(0)?;
        let written = match done {
            Ok((true, value)) => {
                let (protocol, budget) = (self.shared.protocol.get(), Budget::new(self.lua));
                ValueWriter { writer: &mut writer, protocol, budget }.write(&value, 0)
            }
            failed => failed.map(|(_, problem)| write_problem(&problem, name, &mut writer)),
        };
        let why = match (self.clear_kill()?, written) {
            (None, Ok(())) => return Ok(reply),
            (Some(why), _) => why.to_owned(),
            (None, Err(error)) => format!("Error running script {name}: {}", one_line(&error)),
        };
        // The usual cause is running out of memory.
        self.lua.gc_collect()?;
        Ok(format!("-ERR {why}\r\n").into_bytes())
    }
}

fn one_line(error: &mlua::Error) -> String {
    error.to_string().lines().next().unwrap_or_default().to_owned()
}
