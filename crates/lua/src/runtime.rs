//! One user's Lua state: the sandbox, and caches of compiled scripts and loaded libraries.
//!
//! The caches are Lua tables, because `mlua` has room for only 8,000 handles, which the arguments
//! of a call need too.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use mlua::{BString, Function, Lua, LuaOptions, StdLib, Table, Value};
use resp::{Protocol, Writer};

use crate::budget::{Budget, MEMORY_MAX};
use crate::compiler::Compiler;
use crate::header::read_library;
use crate::hook::Hook;
use crate::host::{self, Shared};
use crate::interpreter::Step;
use crate::libraries::Raised;
use crate::replies::{ValueWriter, write_problem};
use crate::{Callee, ErrorText, Job, Library, Run, Script};

/// The cache of scripts is emptied when their sources exceed this, with a kilobyte more for each.
const CACHED_SIZE_MAX: usize = 8 * 1024 * 1024;
const ENTRY_SIZE: usize = 1024;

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
    /// Compiled scripts by hash.
    scripts: Table,
    scripts_count: usize,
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
    pub(crate) fn new(lua: Lua, budget: &Rc<Budget>) -> mlua::Result<Self> {
        lua.set_app_data(Rc::clone(budget));
        let shared = Rc::new(Shared {
            budget: Rc::clone(budget),
            compiler: Compiler::new(&lua)?,
            json: Rc::default(),
            rng: RefCell::new(fastrand::Rng::with_seed(0)),
            probes: RefCell::new(fastrand::Rng::with_seed(0)),
            protocol: Cell::new(Protocol::Resp2),
            registered: RefCell::default(),
        });
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude");
        let sandbox: Table = prelude.call(host::table(&lua, &shared)?)?;
        // Every chunk is given its environment. One that was not would find nothing.
        lua.set_globals(lua.create_table()?)?;
        Hook::install_usual(&lua)?;
        lua.set_memory_limit(MEMORY_MAX)?;
        Ok(Self {
            shared,
            run_script: sandbox.get("run_script")?,
            run_function: sandbox.get("run_function")?,
            sandbox,
            scripts: lua.create_table()?,
            scripts_count: 0,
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
        self.shared.budget.hook.begin(&self.lua, script_size.unwrap_or(self.kept_size))?;
        let done = match job {
            Job::Compile(script) => self.script(&script)?.map(|_| Step::Compiled),
            Job::Register(code) => self.register(code)?.map(Step::Registered),
            Job::Run(run) => self.run(&run)?.map(Step::Done),
        };
        let largest_size = self.shared.budget.hook.end(&self.lua)?;
        self.kept_size = if script_size.is_some() { self.kept_size } else { largest_size };
        self.kept_size = self.kept_size.min(self.heap_size());
        Ok(done.unwrap_or_else(Step::failure))
    }

    pub(crate) fn forget_scripts(&mut self) -> mlua::Result<()> {
        (self.scripts_count, self.scripts_size) = (0, 0);
        self.scripts = self.lua.create_table()?;
        Ok(())
    }

    fn script(&mut self, script: &Script) -> Fallible<Function> {
        // Without a limit `mlua` needs no protected call to make a string of the hash.
        self.lua.set_memory_limit(0)?;
        let cached = self.scripts.raw_get(script.sha().as_str());
        self.lua.set_memory_limit(MEMORY_MAX)?;
        if let Some(cached) = cached? {
            return Ok(Ok(cached));
        }
        let compiled = match self.compile(script.code(), "@user_script", "scripts")? {
            Ok(compiled) => compiled,
            Err(why) => {
                return Ok(Err(format!("Error compiling script (new function): {why}").into()));
            }
        };
        if self.scripts_size > CACHED_SIZE_MAX {
            self.forget_scripts()?;
        }
        self.scripts.raw_set(script.sha().as_str(), &compiled)?;
        self.scripts_count += 1;
        self.scripts_size += script.code().len() + ENTRY_SIZE;
        Ok(Ok(compiled))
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
    fn run(&mut self, run: &Run) -> Fallible<Vec<u8>> {
        let (found, name) = match &run.callee {
            Callee::Script(script) => (self.script(script)?, script.sha().as_str()),
            Callee::Function(library, name) => (self.callback(library, name)?, name.as_str()),
        };
        let found = match found {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        let is_script = matches!(run.callee, Callee::Script(_));
        let runner = if is_script { &self.run_script } else { &self.run_function };
        self.shared.json.take();
        self.shared.rng.borrow_mut().seed(run.seed);
        self.shared.probes.borrow_mut().seed(!run.seed);
        self.shared.protocol.set(Protocol::Resp2);
        // Without a limit `mlua` converts much faster, and a request is much smaller than it.
        self.lua.set_memory_limit(0)?;
        let (keys, arguments) = (self.strings(&run.keys)?, self.strings(&run.arguments)?);
        self.lua.set_memory_limit(MEMORY_MAX)?;
        let (is_done, value) = runner.call::<(bool, Value)>((found, keys, arguments))?;
        let mut reply = Vec::new();
        let writer = &mut Writer::new(&mut reply, run.protocol);
        if is_done {
            let (protocol, budget) = (self.shared.protocol.get(), &*self.shared.budget);
            self.lua.set_memory_limit(0)?;
            ValueWriter { writer, protocol, budget }.write(&value, 0)?;
            self.lua.set_memory_limit(MEMORY_MAX)?;
        } else {
            write_problem(&value, name, writer);
        }
        Ok(Ok(reply))
    }

    /// Runs a new library to learn its functions. Nothing of it is kept.
    fn register(&self, code: Vec<u8>) -> Fallible<Library> {
        let loaded = self.load(&code, Some(REGISTERING_WORK_MAX))?;
        let mut functions: Vec<_> = self.shared.registered.take().into_values().collect();
        functions.sort_by(|one, other| one.name.cmp(&other.name));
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

    fn strings(&self, all: &[Vec<u8>]) -> mlua::Result<Table> {
        let table = self.lua.create_table_with_capacity(all.len(), 0)?;
        for (index, bytes) in all.iter().enumerate() {
            table.raw_seti(index + 1, self.shared.budget.string(&self.lua, bytes)?)?;
        }
        Ok(table)
    }

    pub(crate) fn heap_size(&self) -> usize {
        self.lua.used_memory()
    }

    pub(crate) const fn scripts_count(&self) -> usize {
        self.scripts_count
    }
}
