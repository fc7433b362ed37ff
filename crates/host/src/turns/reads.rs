//! The store's reads from disk, which run on other threads.

use std::task::{Context, Poll};
use std::time::Duration;

use node::Event;
use storage::ReadResult;

use crate::platform::Task;
use crate::shared::Shared;

/// The reads that are running.
#[derive(Default)]
pub(super) struct Reads(Vec<Task<'static, (ReadResult, Duration)>>);

impl Reads {
    /// Starts the reads that the store asks for, and tells it and the node of those that end.
    pub(super) fn poll(&mut self, shared: &Shared, context: &mut Context<'_>) {
        let mut node = shared.node.borrow_mut();
        while let Some(read) = node.store_mut().begin_read() {
            self.0.push(Box::pin(shared.platform.compute(Duration::ZERO, move || read.run())));
        }
        self.0.retain_mut(|read| {
            let Poll::Ready((result, _)) = read.as_mut().poll(context) else { return true };
            shared.inbox.push(Event::ReadEnded(node.store_mut().end_read(result)));
            false
        });
    }
}
