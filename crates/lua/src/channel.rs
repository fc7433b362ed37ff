//! The inside end of the coroutine: suspends it with a message, and returns the answer.
//!
//! The yielder is borrowed, but hooks and host functions must own what they use. `mlua` turns a
//! borrowing closure into an owned handle, so an otherwise empty Lua state holds one. Suspending
//! therefore needs nothing of a script's state, whose stack or heap may be full.

use std::cell::Cell;
use std::rc::Rc;

use corosensei::Yielder;
use mlua::{Function, Lua, LuaOptions, StdLib};

use crate::interpreter::{Input, Step};

/// The way from any depth of the coroutine to its caller.
pub(crate) struct Channel {
    exchange: Function,
    slots: Rc<Slots>,
}

#[derive(Default)]
struct Slots {
    step: Cell<Option<Step>>,
    input: Cell<Option<Input>>,
}

impl Channel {
    /// Calls `body` with a channel, which works until it returns.
    pub(crate) fn open(
        yielder: &Yielder<Input, Step>,
        body: impl FnOnce(Self) -> mlua::Result<()>,
    ) -> mlua::Result<()> {
        let holder = Lua::new_with(StdLib::NONE, LuaOptions::new())?;
        let slots = Rc::new(Slots::default());
        holder.scope(|scope| {
            let exchange = scope.create_function(|_, ()| {
                slots.input.set(slots.step.take().map(|step| yielder.suspend(step)));
                Ok(())
            })?;
            body(Self { exchange, slots: Rc::clone(&slots) })
        })
    }

    pub(crate) fn suspend(&self, step: Step) -> mlua::Result<Input> {
        self.slots.step.set(Some(step));
        self.exchange.call::<()>(())?;
        Ok(self.slots.input.take().expect("a step was exchanged for an input"))
    }
}
