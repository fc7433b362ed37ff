//! How the tasks of one thread wait for each other, without a runtime.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

/// Wakes the waiting task, or makes its next wait return at once.
#[derive(Default)]
pub(crate) struct Signal {
    is_set: Cell<bool>,
    waiting: Cell<Option<Waker>>,
}

impl std::fmt::Debug for Signal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Signal").field("is_set", &self.is_set.get()).finish_non_exhaustive()
    }
}

impl Signal {
    pub(crate) fn notify(&self) {
        self.is_set.set(true);
        if let Some(waker) = self.waiting.take() {
            waker.wake();
        }
    }

    /// Waits for the signal. Only one task may wait at a time.
    pub(crate) async fn notified(&self) {
        poll_fn(|context| self.poll(context)).await;
    }

    /// Takes the signal; or has the task woken when it comes.
    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<()> {
        if self.is_set.take() {
            return Poll::Ready(());
        }
        let known = self.waiting.take().filter(|known| known.will_wake(context.waker()));
        self.waiting.set(Some(known.unwrap_or_else(|| context.waker().clone())));
        Poll::Pending
    }
}

/// Any number of tasks that wait for a condition.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    waiting: RefCell<BTreeMap<u64, Waker>>,
    last: Cell<u64>,
}

/// A task's place among the waiters, which it leaves when it stops waiting.
struct Place<'a>(&'a Waiters, u64);

impl Waiters {
    /// Has all tasks look at their conditions again, the longest waiting first.
    pub(crate) fn wake_all(&self) {
        if !self.waiting.borrow().is_empty() {
            self.waiting.take().into_values().for_each(Waker::wake);
        }
    }

    /// Waits until `holds`. Whatever makes it hold must call [`Self::wake_all`].
    pub(crate) async fn until(&self, holds: impl Fn() -> bool) {
        if holds() {
            return;
        }
        self.last.update(|last| last + 1);
        let place = Place(self, self.last.get());
        poll_fn(|context| {
            if holds() {
                return Poll::Ready(());
            }
            self.waiting.borrow_mut().insert(place.1, context.waker().clone());
            Poll::Pending
        })
        .await;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.waiting.borrow_mut().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[test]
    fn a_signal_is_received_once_before_or_during_a_wait() {
        let signal = Signal::default();
        let context = &mut Context::from_waker(Waker::noop());
        signal.notify();
        signal.notify();
        assert_eq!(pin!(signal.notified()).poll(context), Poll::Ready(()));
        let mut waiting = pin!(signal.notified());
        assert_eq!(waiting.as_mut().poll(context), Poll::Pending);
        signal.notify();
        assert_eq!(waiting.poll(context), Poll::Ready(()));
        assert_eq!(pin!(signal.notified()).poll(context), Poll::Pending);
    }
}
