//! Counts the work of a job, pauses it, and ends it when it is killed.
//!
//! A unit of work is about one instruction of Lua's virtual machine. The hook spends for
//! instructions and large allocations; Rust code that scripts call spends for itself, and checks
//! the size of what it builds, because a small table can refer to a large string many times.
//!
//! Invariant: once a job is killed, spending fails. Whatever catches an error spends before it
//! returns (`guards.lua`), so nothing can hold on to a killed job.

use std::cell::Cell;
use std::rc::Rc;

use lua_ffi::{Channel, Error, Meter, Thread, Token};
use mlua::{Lua, LuaString, MultiValue};

use crate::hook::Hook;
use crate::interpreter::{Gauges, Input, Step};
use crate::states::BROKEN;

/// The limit on the heap of one state, and on any output built from its values.
pub(crate) const MEMORY_MAX: usize = 256 * 1024 * 1024;

/// The work between two pauses.
pub(crate) const PAUSE_WORK: usize = 1_000;

/// The work of moving one value between Lua and Rust.
pub(crate) const VALUE_WORK: usize = 8;

/// How many bytes are copied for one unit, and how many are examined one by one.
pub(crate) const COPIED_SIZE: usize = 32;
pub(crate) const SCANNED_SIZE: usize = 4;

/// The account of the running job.
pub(crate) struct Budget {
    channel: Channel<Input, Step>,
    gauges: Rc<Gauges>,
    pause_at: Cell<u64>,
    /// The total of work at which the job is killed, and the reason to give.
    limit: Cell<Option<(u64, &'static str)>>,
    killed: Cell<Option<&'static str>>,
    pub(crate) hook: Hook,
}

impl Budget {
    pub(crate) fn new(channel: Channel<Input, Step>, gauges: Rc<Gauges>) -> Self {
        let (pause_at, limit, killed, hook) = Default::default();
        Self { channel, gauges, pause_at, limit, killed, hook }
    }

    /// The budget that a state was created with.
    pub(crate) fn of(lua: &Lua) -> Rc<Self> {
        Rc::clone(&lua.app_data_ref::<Rc<Self>>().expect("every state has the budget"))
    }

    /// Reports the end of a job, and waits for the next input.
    pub(crate) fn finish(&self, step: Step) -> Input {
        self.limit.set(None);
        self.killed.set(None);
        self.exchange(step)
    }

    /// Kills the job after that much more work.
    pub(crate) fn limit(&self, work: u64, why: &'static str) {
        self.limit.set(Some((self.gauges.work.get() + work, why)));
    }

    /// Why the job was killed, if it was.
    pub(crate) fn killed(&self) -> Option<&'static str> {
        self.killed.get()
    }

    /// Counts work without pausing.
    pub(crate) fn count(&self, work: usize) {
        self.gauges.work.set(self.gauges.work.get().saturating_add(work as u64));
    }

    /// Counts work and pauses if it is time to. Fails if the job was killed.
    #[inline]
    pub(crate) fn spend(&self, work: usize) -> mlua::Result<()> {
        self.count(work);
        if self.gauges.work.get() >= self.pause_at.get() {
            self.suspend(Step::Paused)?;
        }
        self.check_alive()
    }

    /// Spends for one value of an output, and fails if that has become too large.
    pub(crate) fn step(&self, output_size: usize) -> mlua::Result<()> {
        self.spend(VALUE_WORK)?;
        check_size(output_size)
    }

    /// Creates a string, and spends for copying and hashing it.
    pub(crate) fn string(&self, lua: &Lua, bytes: &[u8]) -> mlua::Result<LuaString> {
        let string = lua.create_string(bytes)?;
        Thread::with(lua, |thread| {
            self.hook.watch(thread);
            self.hook.note(thread, bytes.len());
        });
        self.spend(VALUE_WORK + bytes.len() / COPIED_SIZE)?;
        Ok(string)
    }

    /// Spends for a value that is about to be created.
    #[inline]
    pub(crate) fn admit<'a>(
        &self,
        thread: Thread<'_>,
        token: Token<'a>,
    ) -> Result<Token<'a>, Error<'a>> {
        let size = if let Token::Text(text) = token { text.len() } else { 0 };
        self.hook.watch(thread);
        self.hook.note(thread, size);
        self.spend(VALUE_WORK + size / COPIED_SIZE).map_or(Err(Error::Stopped), |()| Ok(token))
    }

    /// Hands a step to the caller and returns its answer. Fails if the job was killed.
    #[inline(never)]
    pub(crate) fn suspend(&self, step: Step) -> mlua::Result<Input> {
        if let Some((_, why)) = self.limit.get().filter(|(at, _)| self.gauges.work.get() >= *at) {
            self.killed.set(self.killed.get().or(Some(why)));
        }
        self.check_alive()?;
        let input = self.exchange(step);
        if let Input::Kill(why) = input {
            self.killed.set(Some(why));
        }
        self.check_alive().map(|()| input)
    }

    fn exchange(&self, step: Step) -> Input {
        self.pause_at.set(self.gauges.work.get().saturating_add(PAUSE_WORK as u64));
        self.channel.suspend(step)
    }

    fn check_alive(&self) -> mlua::Result<()> {
        self.killed.get().map_or(Ok(()), killed)
    }
}

/// The hook spends for instructions, and for large allocations.
impl Meter for Budget {
    fn may_go_on(&self, thread: Thread<'_>, count: usize) -> bool {
        self.count(count + self.hook.watch(thread) / COPIED_SIZE);
        if self.hook.is_pause_due(count) {
            self.suspend(Step::Paused).is_ok()
        } else {
            self.spend(0).is_ok()
        }
    }

    fn note_panic(&self) {
        self.killed.set(Some(BROKEN));
    }
}

#[cold]
fn killed(why: &str) -> mlua::Result<()> {
    Err(mlua::Error::runtime(why))
}

/// The total size of the strings among arguments. Fails if copies of them would be too large.
pub(crate) fn arguments_size(args: &MultiValue) -> mlua::Result<usize> {
    let size = args.iter().filter_map(|one| Some(one.as_string()?.as_bytes().len())).sum();
    check_size(size).map(|()| size)
}

pub(crate) fn check_size(size: usize) -> mlua::Result<()> {
    if size > MEMORY_MAX {
        return Err(mlua::Error::MemoryError("not enough memory".into()));
    }
    Ok(())
}
