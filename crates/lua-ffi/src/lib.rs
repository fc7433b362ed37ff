//! The direct calls of Lua's C API: the hook, functions that return decoded bytes, and suspending.
//! `mlua` does everything else. This is the only crate with unsafe code, and its interface is safe.
//!
//! Invariants, which the `SAFETY` comments name:
//!
//! - **Jumps.** Lua raises an error with `longjmp`. Between a call that can raise and the
//!   `lua_pcall` that catches it, every Rust frame is of this crate and holds nothing to drop. The
//!   caller's code has always returned before such a call, or is outside the `lua_pcall`.
//! - **Panics.** None unwinds into C: the caller's code runs inside `catch_unwind`, and a panic
//!   becomes a Lua error.
//! - **Pointers.** What Lua holds a pointer to belongs to its state, which never moves or drops
//!   it. The pointers are in the registry and in upvalues of C functions, which no script reaches.
//! - **Strings.** A borrowed Lua string is an argument of the running C function. Its slot is not
//!   written while the borrow lasts, and Lua never moves a string.
//! - **Room.** Lua gives a C function or hook 20 free slots, and each nested table asks for more.

mod channel;
mod function;
mod meter;
mod values;

pub use channel::Channel;
pub use function::create_function;
pub use meter::{Meter, Thread, set_meter};
pub use values::{Argument, Call, Error, Results, Token};
