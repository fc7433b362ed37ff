//! The results of starting a command, and of checking a blocked client.

use api::Call;
use causality::{Instant, Millis};
use redis::{BlockedKey, Query};

use super::replies::Ticket;

/// A change in whether a client is blocked.
#[derive(Debug)]
pub(super) enum BlockingChange {
    Same,
    /// The client has blocked on these keys at this time.
    Began(Vec<BlockedKey>, Millis),
    /// A wake-up came while its keys were checked, so they must be checked again.
    Retry,
    /// The client is no longer blocked.
    Ended,
}

/// The result of starting a command.
pub(super) enum Started {
    /// Its reply is written.
    Now,
    /// It needs these calls.
    Calls(Ticket, Vec<Call>),
    /// It waits for a slow request, such as a login.
    SlowRequest(Query),
    /// It must be started again once all earlier commands are answered.
    Later,
    /// It must be started again at this time, because of `CLIENT PAUSE`.
    Paused(Instant),
}
