//! The hook that Lua calls between instructions.

use std::any::Any;
use std::ffi::{c_int, c_void};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use mlua::Lua;
use mlua_sys::{self as ffi, lua_State};

/// Its address is the registry's key for the meter.
static METER_KEY: u8 = 0;

/// The error that ends a script which its meter has stopped, or under which Rust code has panicked.
pub(crate) const STOPPED: &[u8] = b"the script was stopped";

/// Watches over the scripts of a state.
pub trait Meter {
    /// Called after `count` instructions. False raises an error in the script.
    fn may_go_on(&self, thread: Thread<'_>, count: usize) -> bool;

    /// Called after a panic, which the script sees as an error. It must not panic itself.
    fn note_panic(&self);
}

/// The Lua thread that is running.
#[derive(Clone, Copy)]
pub struct Thread<'a> {
    state: *mut lua_State,
    running: PhantomData<&'a Lua>,
}

/// What a state has pointers to. The type is private, so nobody can take it out of the state.
#[derive(Default)]
struct Kept(Vec<Rc<dyn Any>>);

impl Thread<'_> {
    /// Calls `body` with the thread of the innermost `mlua` callback, or else with the main one.
    #[inline]
    pub fn with<T>(lua: &Lua, body: impl FnOnce(Thread<'_>) -> T) -> T {
        lua.exec_raw_lua(|raw| body(Thread { state: raw.state(), running: PhantomData }))
    }

    /// # Safety
    /// The thread must outlive the result.
    pub(crate) const unsafe fn of(state: *mut lua_State) -> Self {
        Self { state, running: PhantomData }
    }

    /// The bytes that its state has allocated.
    #[must_use]
    #[inline]
    pub fn heap_size(self) -> usize {
        // SAFETY: the thread lives, and these two options only read a counter.
        let count = |option| unsafe { ffi::lua_gc(self.state, option, 0) }.unsigned_abs() as usize;
        count(ffi::LUA_GCCOUNT) * 1024 + count(ffi::LUA_GCCOUNTB)
    }

    /// Has the meter called after every `count` instructions of this thread, and of those that it
    /// creates from now on.
    pub fn set_period(self, count: usize) {
        let count = c_int::try_from(count).unwrap_or(c_int::MAX);
        // SAFETY: the thread lives. Lua allows this call at any time, and it cannot raise.
        unsafe { ffi::lua_sethook(self.state, Some(hook), ffi::LUA_MASKCOUNT, count) };
    }
}

/// Gives a state its meter. [`Thread::set_period`] starts it.
///
/// # Errors
/// The state is out of memory.
pub fn set_meter(lua: &Lua, meter: Rc<dyn Meter>) -> mlua::Result<()> {
    let meter = keep(lua, meter);
    // SAFETY: jumps: `exec_raw` protects the closure, which holds only a pointer.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_pushlightuserdata(state, meter_key());
            ffi::lua_pushlightuserdata(state, meter);
            ffi::lua_rawset(state, ffi::LUA_REGISTRYINDEX);
        })
    }
}

/// Returns a pointer through which a value can be read for as long as the state lives.
pub(crate) fn keep<T: 'static>(lua: &Lua, value: T) -> *mut c_void {
    if lua.app_data_ref::<Kept>().is_none() {
        lua.set_app_data(Kept::default());
    }
    let value = Rc::new(value);
    let pointer = Rc::as_ptr(&value).cast_mut().cast();
    lua.app_data_mut::<Kept>().expect("it has been set").0.push(value);
    pointer
}

/// Runs the caller's code; `None` if that has panicked.
///
/// # Safety
/// `state` must be running a C function or hook, with a free slot.
#[inline]
pub(crate) unsafe fn shielded<T>(state: *mut lua_State, body: impl FnOnce() -> T) -> Option<T> {
    /// A panic in here aborts the process.
    extern "C" fn report(meter: &Rc<dyn Meter>) {
        meter.note_panic();
    }
    // Dropping a panic's payload could panic again.
    let result = catch_unwind(AssertUnwindSafe(body)).map_err(std::mem::forget).ok();
    if result.is_none() {
        // SAFETY: as required of the caller.
        unsafe { meter_of(state) }.inspect(|meter| report(meter));
    }
    result
}

/// # Safety
/// `state` must have a free slot, and outlive the result.
#[inline]
unsafe fn meter_of<'a>(state: *mut lua_State) -> Option<&'a Rc<dyn Meter>> {
    // SAFETY: none of these calls can raise. Pointers: only `set_meter` writes this key.
    unsafe {
        ffi::lua_pushlightuserdata(state, meter_key());
        ffi::lua_rawget_(state, ffi::LUA_REGISTRYINDEX);
        let meter = ffi::lua_touserdata(state, -1);
        ffi::lua_pop(state, 1);
        meter.cast::<Rc<dyn Meter>>().as_ref()
    }
}

fn meter_key() -> *mut c_void {
    (&raw const METER_KEY).cast_mut().cast()
}

unsafe extern "C-unwind" fn hook(state: *mut lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: room: one slot is used at a time. Jumps: this frame holds only a reference and a
    // number when it raises.
    unsafe {
        let Some(meter) = meter_of(state) else { return };
        let count = ffi::lua_gethookcount(state).unsigned_abs() as usize;
        if shielded(state, || meter.may_go_on(Thread::of(state), count)) != Some(true) {
            ffi::lua_pushlstring(state, STOPPED.as_ptr().cast(), STOPPED.len());
            ffi::lua_error(state);
        }
    }
}
