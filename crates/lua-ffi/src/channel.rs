//! Suspends a coroutine from code that cannot borrow its yielder, such as a hook.

use std::cell::Cell;
use std::ptr::NonNull;
use std::rc::Rc;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, Yielder};

type Slot<T> = Cell<Option<NonNull<T>>>;

/// The way from any depth of a coroutine to its caller.
pub struct Channel<Input, Output> {
    /// Set only while the coroutine runs.
    yielder: Rc<Slot<Yielder<Input, Output>>>,
}

impl<Input, Output> Channel<Input, Output> {
    /// Creates a coroutine whose `body` gets a channel in place of the yielder.
    pub fn open<T>(
        stack: DefaultStack,
        body: impl FnOnce(Self, Input) -> T + 'static,
    ) -> Coroutine<Input, Output, T>
    where
        Input: 'static,
        Output: 'static,
        T: 'static,
    {
        Coroutine::with_stack(stack, |yielder, first| {
            let closing = Self { yielder: Rc::new(Cell::new(Some(NonNull::from(yielder)))) };
            body(Self { yielder: Rc::clone(&closing.yielder) }, first)
        })
    }

    /// Hands a value to the coroutine's caller, and returns the next input.
    ///
    /// # Panics
    /// The coroutine is not running.
    #[inline]
    pub fn suspend(&self, output: Output) -> Input {
        let yielder = self.yielder.take().expect("the coroutine is running");
        // SAFETY: `closing` clears the pointer when the body ends, and the only other way out of
        // the coroutine is this call, during which it is taken. So the yielder lives, and this
        // code runs inside its coroutine.
        let input = unsafe { yielder.as_ref() }.suspend(output);
        self.yielder.set(Some(yielder));
        input
    }
}

impl<Input, Output> Drop for Channel<Input, Output> {
    fn drop(&mut self) {
        self.yielder.set(None);
    }
}
