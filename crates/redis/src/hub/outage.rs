//! What this node has been unable to do for seconds, and how clients are told.
//!
//! The driver judges that. Writes are never refused because of it: they fail by themselves.

use api::{CallError, Keyspaces, Outcome};

/// The reply to `PING` at a node that cannot write. It is `LOADING` for all, since redis-py checks
/// a new connection before it gives its name: see [`Telling`].
pub(crate) const NO_WRITES: &str =
    "LOADING this node cannot write to this keyspace at the moment; use another node";

/// The reply to a read without a primary, in Redis's words.
pub(crate) const NO_STALE_READS: &str =
    "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";

/// What has lasted longer than a failover takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outage {
    /// The keyspaces that cannot be written with their defaults.
    pub unwritable: Keyspaces,
    /// Whether most shards have no primary in reach.
    pub has_no_primary: bool,
}

/// How a connection is told of an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Telling {
    /// By the error as it is.
    Plain,
    /// With `LOADING` before the error. redis-py raises that as a failure of the connection, which
    /// Celery and RQ wait out; other error replies end their workers.
    AsLoading,
}

impl Telling {
    /// The way that suits a library, by its name in `CLIENT SETINFO`.
    pub(crate) fn for_library(name: &[u8]) -> Self {
        if name.starts_with(b"redis-py") { Self::AsLoading } else { Self::Plain }
    }

    /// What precedes the error's own code.
    pub(crate) const fn prefix(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::AsLoading => "LOADING ",
        }
    }
}

/// Whether there are calls, and all of them are put off.
pub(crate) fn are_put_off(outcomes: &[Outcome]) -> bool {
    !outcomes.is_empty() && outcomes.iter().all(is_put_off)
}

/// Whether a call has certainly done nothing, and can succeed once other nodes are back.
pub(crate) const fn is_put_off(outcome: &Outcome) -> bool {
    let Outcome::Failed(error) = outcome else { return false };
    match *error {
        CallError::NotEnoughReplicas { needed, owners, is_written, .. } => {
            !is_written && needed <= owners
        }
        CallError::NoOwner
        | CallError::NoPrimary
        | CallError::NotFounded
        | CallError::HomeAway
        | CallError::Backlog { .. }
        | CallError::NoMajority => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use api::Level;

    use super::*;

    #[test]
    fn a_call_in_doubt_or_at_an_impossible_level_is_not_put_off() {
        let check = |owners, is_written| {
            let (level, needed, answered) = (Level::Two, 2, 1);
            let error =
                CallError::NotEnoughReplicas { level, needed, owners, answered, is_written };
            is_put_off(&Outcome::Failed(error))
        };
        assert_eq!([check(3, false), check(3, true), check(1, false)], [true, false, false]);
        assert!(!is_put_off(&Outcome::Failed(CallError::Unanswered)));
    }
}
