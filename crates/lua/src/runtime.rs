//! One user's Lua state: the sandbox, and caches of compiled scripts and loaded libraries.
//!
//! The caches are Lua tables, because `mlua` has room for only 8,000 handles, which the arguments
//! of a call need too.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use lua_ffi::Thread;
use mlua::{BString, Function, Lua, LuaOptions, StdLib, Table, Value};
use resp::{Protocol, Writer};
use sorted::CompactSort as _;

use crate::budget::{Budget, MEMORY_MAX};
use crate::compiler::Compiler;
use crate::header::read_library;
use crate::hook::PERIOD;
use crate::host::{self, Shared};
use crate::interpreter::Step;
use crate::libraries::Raised;
use crate::returned::{ValueWriter, write_problem};
use crate::{Callee, ErrorText, Job, Library, Run, Script, Sha};

/// The cache of scripts is emptied when their sources exceed this, with a kilobyte more for each.
const CACHED_SIZE_MAX: usize = 8 * 1024 * 1024;
const ENTRY_SIZE: usize = 1024;

const REPLY_SIZE_USUAL: usize = 64;

/// The work that a new library may do to register its functions.
const REGISTERING_WORK_MAX: u64 = 20_000_000;

/// The outer error breaks the state; the inner one is the fault of the client's code.
type Fallible<T> = mlua::Result<Result<T, ErrorText>>;

pub(crate) struct Runtime {
    shared: Rc<Shared>,
    /// What `prelude.lua` returns.
    pub(crate) sandbox: Table,
    run_script: Function,
    run_function: Function,
    /// The list of compiled scripts, and the index of each.
    scripts: Table,
    indexes: BTreeMap<Sha, usize>,
    scripts_size: usize,
    /// For each library name, its callbacks by lowercase name.
    callbacks: Table,
    /// The libraries that the callbacks come from.
    loaded: BTreeMap<String, Weak<Library>>,
    /// The size of the largest object that the libraries' variables may hold.
    kept_size: usize,
    lua: Lua,
}

/// A state with the libraries of Lua that the sandbox chooses from.
pub(crate) fn stock_state() -> mlua::Result<Lua> {
    let options = LuaOptions::new().catch_rust_panics(false);
    Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, options)
}

impl Runtime {
    #[cold]
    pub(crate) fn new(lua: Lua, budget: &Rc<Budget>) -> mlua::Result<Self> {
        lua.set_app_data(Rc::clone(budget));
        let shared = Rc::new(Shared {
            budget: Rc::clone(budget),
            compiler: Compiler::new(&lua)?,
            json: Rc::default(),
            rng: RefCell::new(fastrand::Rng::with_seed(0)),
            probes: RefCell::new(fastrand::Rng::with_seed(0)),
            arguments: Cell::default(),
            protocol: Cell::new(Protocol::Resp2),
            registered: RefCell::default(),
        });
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude");
        let sandbox: Table = prelude.call(host::table(&lua, &shared)?)?;
        // Every chunk is given its environment. One that was not would find nothing.
        lua.set_globals(lua.create_table()?)?;
        lua_ffi::set_meter(&lua, Rc::<Budget>::clone(budget))?;
        Thread::with(&lua, |thread| thread.set_period(PERIOD));
        lua.set_memory_limit(MEMORY_MAX)?;
        Ok(Self {
            shared,
            run_script: sandbox.get("run_script")?,
            run_function: sandbox.get("run_function")?,
            scripts: sandbox.get("compiled")?,
            sandbox,
            indexes: BTreeMap::new(),
            scripts_size: 0,
            callbacks: lua.create_table()?,
            loaded: BTreeMap::new(),
            kept_size: 0,
            lua,
        })
    }

    /// Does a job to its end. After an error the state must be dropped.
    pub(crate) fn work(&mut self, job: Job) -> mlua::Result<Step> {
        self.lua.remove_app_data::<Raised>();
        let script_size = match &job {
            Job::Run(Run { callee: Callee::Script(script), .. }) => Some(script.code().len()),
            _ => None,
        };
        let largest_size = script_size.unwrap_or(self.kept_size);
        Thread::with(&self.lua, |thread| self.shared.budget.hook.begin(thread, largest_size));
        let done = match job {
            Job::Compile(script) => self.script(&script)?.map(|_| Step::Compiled),
            Job::Register(code) => self.register(code)?.map(Step::Registered),
            Job::Run(run) => self.run(run)?.map(Step::Done),
        };
        let largest_size = Thread::with(&self.lua, |thread| self.shared.budget.hook.end(thread));
        self.kept_size = if script_size.is_some() { self.kept_size } else { largest_size };
        self.kept_size = self.kept_size.min(self.heap_size());
        Ok(done.unwrap_or_else(Step::failure))
    }

    pub(crate) fn forget_scripts(&mut self) -> mlua::Result<()> {
        self.scripts_size = 0;
        self.indexes.clear();
        self.scripts.clear()
    }

    /// Returns the index of a script, compiling it first if this state has not.
    fn script(&mut self, script: &Script) -> Fallible<usize> {
        match self.indexes.get(script.sha()) {
            Some(index) => Ok(Ok(*index)),
            None => self.add_script(script),
        }
    }

    #[cold]
    fn add_script(&mut self, script: &Script) -> Fallible<usize> {
        let compiled = match self.compile(script.code(), "@user_script", "scripts")? {
            Ok(compiled) => compiled,
            Err(why) => {
                return Ok(Err(format!("Error compiling script (new function): {why}").into()));
            }
        };
        if self.scripts_size > CACHED_SIZE_MAX {
            self.forget_scripts()?;
        }
        let index = self.indexes.len() + 1;
        self.scripts.raw_set(index, compiled)?;
        self.indexes.insert(*script.sha(), index);
        self.scripts_size += script.code().len() + ENTRY_SIZE;
        Ok(Ok(index))
    }

    /// Finds the callback of a function, loading its library first if this state has not.
    fn callback(&mut self, library: &Rc<Library>, name: &str) -> Fallible<Function> {
        let is_loaded = |loaded: &Weak<Library>| loaded.as_ptr() == Rc::as_ptr(library);
        if !self.loaded.get(&library.name).is_some_and(is_loaded) {
            for (name, _) in self.loaded.extract_if(.., |_, loaded| loaded.strong_count() == 0) {
                self.callbacks.raw_remove(name)?;
            }
            let callbacks = match self.load(&library.code, None)? {
                Ok(callbacks) => callbacks,
                Err(why) => return Ok(Err(why)),
            };
            self.shared.registered.take();
            self.callbacks.raw_set(library.name.as_str(), callbacks)?;
            self.loaded.insert(library.name.clone(), Rc::downgrade(library));
        }
        let callbacks: Table = self.callbacks.raw_get(library.name.as_str())?;
        let callback: Option<Function> = callbacks.raw_get(name.to_ascii_lowercase())?;
        Ok(callback.ok_or("Function not found".into()))
    }

    /// Runs a script or function to its end and returns its reply.
    fn run(&mut self, run: Run) -> Fallible<Vec<u8>> {
        let (found, runner) = match &run.callee {
            Callee::Script(script) => {
                (self.script(script)?.map(|index| Value::Number(index as f64)), &self.run_script)
            }
            Callee::Function(library, name) => {
                (self.callback(library, name)?.map(Value::Function), &self.run_function)
            }
        };
        let found = match found {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        self.shared.json.take();
        self.shared.rng.borrow_mut().seed(run.seed);
        self.shared.probes.borrow_mut().seed(!run.seed);
        self.shared.protocol.set(Protocol::Resp2);
        self.shared.arguments.set(run.arguments);
        let (is_done, value) = runner.call::<(bool, Value)>(found)?;
        let mut reply = Vec::with_capacity(REPLY_SIZE_USUAL);
        let writer = &mut Writer::new(&mut reply, run.protocol);
        if is_done {
            let (protocol, budget) = (self.shared.protocol.get(), &*self.shared.budget);
            // Without a limit `mlua` converts much faster. The writer checks its own size.
            self.lua.set_memory_limit(0)?;
            ValueWriter { writer, protocol, budget }.write(&value, 0)?;
            self.lua.set_memory_limit(MEMORY_MAX)?;
        } else {
            write_problem(&value, run.callee.name(), writer);
        }
        Ok(Ok(reply))
    }

    /// Runs a new library to learn its functions. Nothing of it is kept.
    #[cold]
    fn register(&self, code: Vec<u8>) -> Fallible<Library> {
        let loaded = self.load(&code, Some(REGISTERING_WORK_MAX))?;
        let mut functions: Vec<_> = self.shared.registered.take().into_values().collect();
        functions.compact_sort_by(|one, other| one.name.cmp(&other.name));
        Ok(match loaded.and_then(|_| Ok(read_library(&code)?.0)) {
            Ok(_) if functions.is_empty() => Err("No functions registered".into()),
            named => named.map(|name| Library { name, code, functions }),
        })
    }

    /// Compiles and runs a library; returns its callbacks.
    fn load(&self, body: &[u8], work_max: Option<u64>) -> Fallible<Table> {
        let code = match read_library(body) {
            Ok((_, code)) => code,
            Err(why) => return Ok(Err(why)),
        };
        let chunk = match self.compile(code, "@user_function", "functions")? {
            Ok(chunk) => chunk,
            Err(why) => return Ok(Err(format!("Error compiling function: {why}").into())),
        };
        self.shared.registered.take();
        if let Some(work) = work_max {
            self.shared.budget.limit(work, "Error registering functions: FUNCTION LOAD timeout");
        }
        let load: Function = self.sandbox.get("load")?;
        let (callbacks, problem): (Option<Table>, Option<BString>) = load.call(chunk)?;
        let failure = || format!("Error registering functions: {}", problem.unwrap_or_default());
        Ok(callbacks.ok_or_else(|| failure().into()))
    }

    fn compile(
        &self,
        code: &[u8],
        name: &str,
        globals: &str,
    ) -> mlua::Result<Result<Function, BString>> {
        self.shared.compiler.compile(&self.lua, (code, name.as_bytes()), self.sandbox.get(globals)?)
    }

    pub(crate) fn heap_size(&self) -> usize {
        self.lua.used_memory()
    }

    pub(crate) fn scripts_count(&self) -> usize {
        self.indexes.len()
    }
}
