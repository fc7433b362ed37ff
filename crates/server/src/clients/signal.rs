//! A cheaper [`tokio::sync::Notify`] for a single waiting task. It is on the path of every client
//! request.

use std::cell::Cell;
use std::future::poll_fn;
use std::task::{Poll, Waker};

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
        poll_fn(|context| {
            if self.is_set.take() {
                return Poll::Ready(());
            }
            let known = self.waiting.take().filter(|known| known.will_wake(context.waker()));
            self.waiting.set(Some(known.unwrap_or_else(|| context.waker().clone())));
            Poll::Pending
        })
        .await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::Context;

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
