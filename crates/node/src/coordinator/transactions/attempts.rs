//! A transaction that misses a row before it has any effect is given up, and admitted again when
//! the disk has answered. So it holds up no other call meanwhile.
//!
//! Invariant: one that was given up has written nothing, and stays in flight for its pipeline.

use api::{Bytes, Call, CallError, Operation};
use cells::Keyspace;
use storage::ReadId;

use super::{Admitted, Transactions};
use crate::calls::call::IncomingCall;
use crate::context::Context;
use crate::coordinator::Coordinator;
use crate::coordinator::disk_reads::{Miss, attempt};
use crate::event::AtomicCommand;

/// What a transaction needs to be admitted again.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// `None` if it runs in place: the driver then still has its call.
    incoming: Option<Box<IncomingCall>>,
    missed: Option<ReadId>,
}

impl Admitted {
    pub(super) fn has_missed(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.missed.is_some())
    }

    /// Executes one of its calls. If that would wait for the disk and need not, it fails.
    #[inline]
    pub(super) fn attempt<T>(
        &mut self,
        cx: &mut Context,
        (shard, call): (u16, &Call<impl Bytes>),
        execute: impl Fn(&mut Context) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        // The driver remembers what it has read of the stored scripts.
        let Some(own) = self.attempt.as_mut().filter(|_| call.keyspace != Keyspace::OWN) else {
            return execute(cx);
        };
        let waits = own.incoming.as_ref().map(|incoming| incoming.disk_waits);
        let ahead_size = Some(waits.unwrap_or_default().ahead_size());
        attempt(cx, (shard, call), ahead_size, execute).unwrap_or_else(|read| {
            own.missed = Some(read);
            Err(CallError::Busy)
        })
    }
}

impl Transactions {
    /// Whether the running one has to be given up.
    pub(crate) fn has_missed(&self) -> bool {
        self.admitted.front().is_some_and(Admitted::has_missed)
    }

    /// Lets the running one read for itself from now on; false if it has to be given up already.
    pub(crate) fn end_attempt(&mut self) -> bool {
        let running = self.admitted.front_mut().expect("a transaction is running");
        running.attempt.take_if(|attempt| attempt.missed.is_none());
        running.attempt.is_none()
    }
}

impl Coordinator {
    /// Keeps a call that has just run, if that was the admission of a transaction.
    #[inline]
    pub(in crate::coordinator) fn keep_for_attempt(
        &mut self,
        cx: &Context,
        incoming: IncomingCall,
    ) {
        let is_its = |command: &AtomicCommand| command.reply_to.requester == incoming.requester;
        if matches!(incoming.call.operation, Operation::Atomic { .. })
            && cx.store.has_any_rows_on_disk()
            && cx.out.commands.last().is_some_and(is_its)
            && !self.is_in_transaction()
            && let Some(admitted) = self.transactions.admitted.back_mut()
        {
            admitted.attempt = Some(Attempt { incoming: Some(Box::new(incoming)), missed: None });
        }
    }

    /// Has the running transaction, which has missed a row, wait for the disk.
    pub(crate) fn give_up_transaction(&mut self, cx: &mut Context, command: &AtomicCommand) {
        let running = self.transactions.admitted.pop_front().filter(|one| one.id == command.id);
        let running =
            running.expect("the driver runs every transaction, in the order of admission");
        assert!(running.written.is_empty(), "a write ends the attempt");
        let Some(Attempt { incoming: Some(incoming), missed: Some(read) }) = running.attempt else {
            unreachable!("only a transaction that has missed a row is given up");
        };
        self.wait_for_disk(cx, Miss::Attempted(read), *incoming, command.reply_to.run_as);
    }
}
