//! Functions that borrow their arguments, and build their results on Lua's stack.
//!
//! ```text
//! script -> enter -> the function's body, which returns its `Results`
//!                 -> lua_pcall -> build -> Results::next, push, Results::next, push, ...
//!                 -> drop the results; return them, or raise the error again
//! ```

use std::ffi::c_int;

use mlua::{Function, Lua};
use mlua_sys::{self as ffi, lua_State};
use smallvec::SmallVec;

use crate::meter::{STOPPED, Thread, keep, shielded};
use crate::values::{Argument, Call, Error, Results, Token};

/// The free slots that a value needs: one for itself, and one to look up the meter.
const ROOM: c_int = 2;

/// Counted from `build`, the frame of the function that has made the call.
const CALLER_LEVEL: c_int = 2;

/// Builds the results of a call. It has nothing to drop.
struct Builder<'a> {
    state: *mut lua_State,
    call: &'a Call<'a>,
    results: &'a mut dyn Results,
}

/// Wraps a Rust function.
///
/// # Errors
/// The state is out of memory.
pub fn create_function<F, R>(lua: &Lua, body: F) -> mlua::Result<Function>
where
    F: Fn(&Call<'_>) -> R + 'static,
    R: Results,
{
    let body = keep(lua, body);
    // SAFETY: jumps: `exec_raw` protects the closure, which holds only a pointer.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_pushlightuserdata(state, body);
            ffi::lua_pushcfunction(state, build);
            ffi::lua_pushcclosure(state, enter::<F, R>, 2);
        })
    }
}

unsafe extern "C-unwind" fn enter<F, R>(state: *mut lua_State) -> c_int
where
    F: Fn(&Call<'_>) -> R,
    R: Results,
{
    // SAFETY: pointers: the upvalues are those of `create_function`. Jumps: nothing in the closure
    // can raise outside its `lua_pcall`, and it has dropped all that it owns when this frame
    // raises. Strings: the results go above the arguments. Room: two slots; `build` leaves `ROOM`.
    unsafe {
        let body = &*ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast::<F>();
        let count = ffi::lua_gettop(state);
        let status = shielded(state, || {
            let arguments: SmallVec<_, 16> =
                (0..count).map(|index| argument(state, index + 1)).collect();
            let call = &Call { arguments: &arguments, thread: Thread::of(state) };
            let mut builder = Builder { state, call, results: &mut body(call) };
            ffi::lua_pushvalue(state, ffi::lua_upvalueindex(2));
            ffi::lua_pushlightuserdata(state, (&raw mut builder).cast());
            ffi::lua_pcall(state, 1, ffi::LUA_MULTRET, 0)
        });
        match status {
            Some(ffi::LUA_OK) => ffi::lua_gettop(state) - count,
            Some(_) => ffi::lua_error(state),
            None => raise(state, Error::Stopped),
        }
    }
}

/// # Safety
/// The index must be valid, and its slot unchanged for as long as the result is used.
#[inline]
unsafe fn argument<'a>(state: *mut lua_State, index: c_int) -> Argument<'a> {
    // SAFETY: each value is read as the type that it has, so nothing is converted or allocated.
    unsafe {
        match ffi::lua_type(state, index) {
            ffi::LUA_TNIL => Argument::Nil,
            ffi::LUA_TNUMBER => Argument::Number(ffi::lua_tonumber(state, index)),
            ffi::LUA_TSTRING => {
                let mut size = 0;
                let text = ffi::lua_tolstring(state, index, &raw mut size);
                Argument::Text(std::slice::from_raw_parts(text.cast(), size))
            }
            _ => Argument::Other,
        }
    }
}

unsafe extern "C-unwind" fn build(state: *mut lua_State) -> c_int {
    // SAFETY: only `enter` can reach this function, and lends it the builder for the call.
    // Jumps: this frame holds a reference and a number.
    unsafe {
        let builder = &mut *ffi::lua_touserdata(state, 1).cast::<Builder<'_>>();
        let mut count = 0;
        while builder.push(0) {
            count += 1;
            if count + ROOM > ffi::LUA_MINSTACK {
                make_room(state);
            }
        }
        count
    }
}

impl Builder<'_> {
    /// Pushes the next value; false if there is none. Lua's 8,000 slots bound the recursion.
    ///
    /// # Safety
    /// It may raise, and needs `ROOM` free slots.
    unsafe fn push(&mut self, depth: usize) -> bool {
        let state = self.state;
        let results = &mut *self.results;
        let call = self.call;
        // SAFETY: jumps: `next` has returned before anything is pushed, and tokens are `Copy`.
        unsafe {
            let token = shielded(state, move || results.next(call, depth));
            match token.unwrap_or(Err(Error::Stopped)) {
                Ok(Token::Nil) => ffi::lua_pushnil(state),
                Ok(Token::Boolean(value)) => ffi::lua_pushboolean(state, value.into()),
                Ok(Token::Number(value)) => ffi::lua_pushnumber(state, value),
                Ok(Token::Text(text)) => push_text(state, text),
                Ok(Token::List { count, capacity }) => self.push_list(count, capacity, depth + 1),
                Ok(Token::Map(count)) => self.push_map(count, true, depth + 1),
                Ok(Token::Set(count)) => self.push_map(count, false, depth + 1),
                Ok(Token::End) if depth == 0 => return false,
                Ok(Token::End) => raise(state, Error::Text("a table is incomplete")),
                Err(error) => raise(state, error),
            }
        }
        true
    }

    /// # Safety
    /// As for [`Self::push`].
    unsafe fn push_list(&mut self, count: usize, capacity: usize, depth: usize) {
        // SAFETY: inside a table, `push` leaves exactly one value or raises.
        unsafe {
            ffi::lua_createtable(self.state, capacity.try_into().unwrap_or(0), 0);
            make_room(self.state);
            for index in (1..c_int::MAX).take(count) {
                self.push(depth);
                ffi::lua_rawseti_(self.state, -2, index);
            }
        }
    }

    /// # Safety
    /// As for [`Self::push`].
    unsafe fn push_map(&mut self, count: usize, has_values: bool, depth: usize) {
        // SAFETY: inside a table, `push` leaves exactly one value or raises. `lua_rawset` raises
        // for a key that is nil or NaN.
        unsafe {
            ffi::lua_createtable(self.state, 0, (count == 1).into());
            make_room(self.state);
            for _ in 0..count {
                self.push(depth);
                if has_values {
                    self.push(depth);
                } else {
                    ffi::lua_pushboolean(self.state, 1);
                }
                ffi::lua_rawset(self.state, -3);
            }
        }
    }
}

/// Makes room for a key and a value.
///
/// # Safety
/// It may raise.
unsafe fn make_room(state: *mut lua_State) {
    // SAFETY: as required of the caller.
    unsafe {
        if ffi::lua_checkstack(state, 1 + ROOM) == 0 {
            raise(state, Error::Text("too many results to unpack"));
        }
    }
}

/// # Safety
/// It may raise, and needs a free slot.
unsafe fn push_text(state: *mut lua_State, text: &[u8]) {
    // C must not get the dangling pointer of an empty slice.
    let start = if text.is_empty() { c"".as_ptr() } else { text.as_ptr().cast() };
    // SAFETY: Lua copies the bytes. Strings: if they are an argument's, the collector keeps that.
    unsafe { ffi::lua_pushlstring_(state, start, text.len()) };
}

/// # Safety
/// The frames up to the next `lua_pcall` must hold nothing to drop, and `error` must not borrow
/// from the arguments of the innermost C function.
#[cold]
unsafe fn raise(state: *mut lua_State, error: Error<'_>) -> ! {
    // SAFETY: room: what the function has pushed goes first.
    unsafe {
        ffi::lua_settop(state, 0);
        match error {
            Error::Text(text) => {
                ffi::luaL_where(state, CALLER_LEVEL);
                push_text(state, text.as_bytes());
                ffi::lua_concat(state, 2);
            }
            Error::Reply(text) => {
                ffi::lua_createtable(state, 0, 1);
                push_text(state, text);
                ffi::lua_setfield(state, -2, c"err".as_ptr());
            }
            Error::Stopped => push_text(state, STOPPED),
        }
        ffi::lua_error(state)
    }
}
