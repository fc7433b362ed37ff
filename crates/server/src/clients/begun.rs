//! What becomes of a command, and of a client that waits.

use api::Call;
use causality::{Instant, Millis};
use redis::{Awaited, Question};

use super::replies::Ticket;

/// What has become of a client's waiting.
#[derive(Debug)]
pub(super) enum Followed {
    /// Nothing new.
    Same,
    /// It waits for these keys, since a moment.
    Began(Vec<Awaited>, Millis),
    /// It waits on, but something came meanwhile.
    LooksAgain,
    /// It has its reply.
    Ended,
}

/// What has become of a command.
pub(super) enum Begun {
    /// Its reply is written.
    Now,
    /// It needs these calls.
    Calls(Ticket, Vec<Call>),
    /// It is answered once this is found out.
    Consults(Question),
    /// It is to be begun again once the commands before are answered.
    Later,
    /// It is to be begun again at a moment.
    HeldUp(Instant),
}
