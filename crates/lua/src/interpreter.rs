//! The interpreter's interface: exchanges messages with the coroutine in which Lua runs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use resp::Protocol;

use crate::header::{read_library, read_script};
use crate::{ErrorText, Flags, Function, Library, Run, Sha, runtime};

/// Enough for Lua's deepest recursion. Only the touched pages use memory.
const STACK_SIZE: usize = 32 * 1024 * 1024;

/// The maximum number of pauses while a library loads: at least a million instructions.
const LOADING_PAUSES_MAX: u32 = 20_000;

/// The maximum number of time slices for loading. Other commands may have used up the first.
const LOADING_SLICES_MAX: u32 = 6;

/// The capacity of the compiled script cache.
const SCRIPTS_COUNT_MAX: usize = 10_000;

/// Why a script has returned control.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// It calls a command. Pass the reply to [`Interpreter::answer`].
    Called {
        /// The command's name and arguments.
        words: Vec<Vec<u8>>,
        /// The protocol for the reply.
        protocol: Protocol,
    },
    /// It calls `redis.acl_check_cmd`. Pass `:1`, `:0` or an error to [`Interpreter::answer`].
    AclCheck(Vec<Vec<u8>>),
    /// It calls `redis.log`. Continue with [`Interpreter::proceed`].
    Logged {
        /// 0 for debugging to 3 for warnings.
        level: u8,
        /// The line.
        text: Vec<u8>,
    },
    /// It yields periodically. Continue with [`Interpreter::proceed`] or [`Interpreter::kill`].
    Paused,
    /// It has finished with this reply.
    Done(Vec<u8>),
}

/// A message to the coroutine.
pub(crate) enum Input {
    Compile { sha: Sha, code: Vec<u8> },
    Load { name: String, code: Vec<u8>, taken: BTreeSet<String> },
    Unload(String),
    ForgetScripts,
    Run(Run),
    Answer(Vec<u8>),
    Proceed,
    Kill(&'static str),
    End,
}

/// A message from the coroutine.
pub(crate) enum Output {
    Step(Step),
    Compiled(Result<(), ErrorText>),
    Loaded(Result<Vec<Function>, ErrorText>),
    Unloaded,
}

/// Runs scripts, one at a time.
#[derive(Default)]
pub struct Interpreter {
    /// Created on first use.
    stack: Option<Coroutine<Input, Output, ()>>,
    scripts: BTreeMap<Sha, Option<Flags>>,
    libraries: BTreeMap<String, Library>,
    is_running: bool,
}

impl fmt::Debug for Interpreter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interpreter").field("is_running", &self.is_running).finish_non_exhaustive()
    }
}

impl Interpreter {
    /// Compiles a script.
    ///
    /// # Errors
    /// The shebang or the code is invalid.
    pub fn compile(&mut self, sha: &Sha, body: &[u8]) -> Result<(), ErrorText> {
        if self.scripts.contains_key(sha) {
            return Ok(());
        }
        let (flags, code) = read_script(body)?;
        if self.scripts.len() >= SCRIPTS_COUNT_MAX {
            // Callers have the source and can load a script again.
            self.forget_scripts();
        }
        match self.resume(Input::Compile { sha: sha.clone(), code: code.to_vec() }) {
            Output::Compiled(done) => done?,
            _ => return Err(BROKEN.into()),
        }
        self.scripts.insert(sha.clone(), flags);
        Ok(())
    }

    /// The flags of a script: `None` if it is not compiled, `Some(None)` if it has no shebang.
    #[must_use]
    pub fn script(&self, sha: &Sha) -> Option<Option<Flags>> {
        self.scripts.get(sha).copied()
    }

    /// Loads a library and returns its name. `is_replaced` allows replacing one of the same name;
    /// `should_yield` returns true at the end of each time slice.
    ///
    /// # Errors
    /// The library is invalid, or its name or a function name is taken. Nothing has changed.
    pub fn load(
        &mut self,
        body: &[u8],
        is_replaced: bool,
        mut should_yield: impl FnMut() -> bool,
    ) -> Result<String, ErrorText> {
        let (name, code) = read_library(body)?;
        if !is_replaced && self.libraries.contains_key(&name) {
            return Err(format!("Library '{name}' already exists").into());
        }
        let others = self.libraries.iter().filter(|(other, _)| **other != name);
        let taken = others.flat_map(|(_, library)| &library.functions);
        let taken = taken.map(|function| function.name.to_ascii_lowercase()).collect();
        let mut output = self.resume(Input::Load { name: name.clone(), code: code.into(), taken });
        let (mut pauses, mut slices) = (0..LOADING_PAUSES_MAX, 1..LOADING_SLICES_MAX);
        while matches!(output, Output::Step(Step::Paused | Step::Logged { .. })) {
            output = if pauses.next().is_none() || should_yield() && slices.next().is_none() {
                self.resume(Input::Kill("FUNCTION LOAD timeout"))
            } else {
                self.resume(Input::Proceed)
            };
        }
        let Output::Loaded(loaded) = output else { return Err(BROKEN.into()) };
        let functions = loaded?;
        self.libraries.insert(name.clone(), Library { code: body.to_vec(), functions });
        Ok(name)
    }

    /// Unloads a library; returns whether it was loaded.
    pub fn unload(&mut self, name: &str) -> bool {
        let is_known = self.libraries.remove(name).is_some();
        if is_known {
            self.resume(Input::Unload(name.to_owned()));
        }
        is_known
    }

    /// The libraries by name.
    #[must_use]
    pub const fn libraries(&self) -> &BTreeMap<String, Library> {
        &self.libraries
    }

    /// Finds a function by its name, ignoring case.
    #[must_use]
    pub fn function(&self, name: &str) -> Option<&Function> {
        let mut all = self.libraries.values().flat_map(|library| &library.functions);
        all.find(|function| function.name.eq_ignore_ascii_case(name))
    }

    /// Finds the library of a function.
    #[must_use]
    pub fn library_of(&self, name: &str) -> Option<&Library> {
        let has = |function: &Function| function.name.eq_ignore_ascii_case(name);
        self.libraries.values().find(|library| library.functions.iter().any(has))
    }

    /// Starts a compiled script or a loaded function.
    ///
    /// # Panics
    /// Another script is running.
    pub fn begin(&mut self, run: Run) -> Step {
        assert!(!self.is_running, "one script runs at a time");
        self.is_running = true;
        self.step(Input::Run(run))
    }

    /// Resumes a script with the reply that it waits for.
    pub fn answer(&mut self, reply: Vec<u8>) -> Step {
        self.step(Input::Answer(reply))
    }

    /// Resumes a script after a pause or a log line.
    pub fn proceed(&mut self) -> Step {
        self.step(Input::Proceed)
    }

    /// Aborts a script with an error that it cannot catch.
    pub fn kill(&mut self, why: &'static str) -> Step {
        self.step(Input::Kill(why))
    }

    fn step(&mut self, input: Input) -> Step {
        let step = match self.resume(input) {
            Output::Step(step) => step,
            _ => Step::Done(format!("-ERR {BROKEN}\r\n").into_bytes()),
        };
        self.is_running = !matches!(step, Step::Done(_));
        step
    }

    fn resume(&mut self, input: Input) -> Output {
        let stack = self.stack.get_or_insert_with(|| {
            let stack = DefaultStack::new(STACK_SIZE).expect("there is room for another stack");
            Coroutine::with_stack(stack, runtime::serve)
        });
        match stack.resume(input) {
            CoroutineResult::Yield(output) => output,
            CoroutineResult::Return(()) => {
                self.stack = None;
                self.scripts.clear();
                self.libraries.clear();
                Output::Unloaded
            }
        }
    }

    /// How many scripts are compiled.
    #[must_use]
    pub fn scripts_count(&self) -> usize {
        self.scripts.len()
    }

    /// Clears the compiled script cache.
    ///
    /// # Panics
    /// A script is running.
    pub fn forget_scripts(&mut self) {
        assert!(!self.is_running, "a script still runs");
        if !std::mem::take(&mut self.scripts).is_empty() {
            self.resume(Input::ForgetScripts);
        }
    }
}

/// The error when the interpreter itself fails. The next script gets a new one.
const BROKEN: &str = "the interpreter has failed";

/// Runs the coroutine to its end, so that its stack need not be unwound.
impl Drop for Interpreter {
    fn drop(&mut self) {
        while self.is_running {
            self.kill("the node is shutting down");
        }
        if self.stack.is_some() {
            self.resume(Input::End);
        }
    }
}
