//! Sessions that are renewed and logged out, and rate limiters, in several datacenters.
//!
//! - A session whose logout was answered is gone in the end, however it was renewed meanwhile.
//! - Any other session is still there.
//! - No limiter is left without an expiry.

use std::collections::BTreeSet;

use fastrand::Rng;

use crate::setup::Setup;

/// A new session begins after so many jobs.
const JOBS_PER_SESSION: usize = 24;
const LIMITER_COUNT: usize = 4;

const HIT: &str = "if(redis.call('INCR',KEYS[1])==1)then(redis.call)('PEXPIRE',KEYS[1],900)end";

/// One job on the session or limiter with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionJob {
    Login(usize),
    /// Sets a lifetime in seconds, or none.
    Renew(usize, Option<u32>),
    Logout(usize),
    /// Looks for the session at the end.
    Look(usize),
    Hit(usize),
    Reset(usize),
    Shorten(usize),
    /// Looks for the limiter's expiry at the end.
    LookAtLimiter(usize),
}

/// What clients have asked for and were told.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    logged_in: BTreeSet<usize>,
    logged_out: BTreeSet<usize>,
    looked_at: BTreeSet<usize>,
    limiters: BTreeSet<usize>,
}

/// Every other session is never logged out.
const fn is_kept(session: usize) -> bool {
    session.is_multiple_of(2)
}

/// A script is not yet all or nothing when its node fails or is deposed.
fn has_whole_scripts(setup: &Setup) -> bool {
    setup.datacenters.iter().all(|count| *count == 1)
        && !setup.faults.iter().any(|fault| ["crash", "kill"].contains(fault))
}

impl SessionJob {
    pub(super) fn draw(rng: &mut Rng, number: usize, setup: &Setup) -> Self {
        if number.is_multiple_of(JOBS_PER_SESSION) {
            return Self::Login(number / JOBS_PER_SESSION);
        }
        let session = (number / JOBS_PER_SESSION).saturating_sub(rng.usize(0..6));
        let limiter = rng.usize(..LIMITER_COUNT);
        match rng.u8(..if has_whole_scripts(setup) { 32 } else { 16 }) {
            0 if !is_kept(session) => Self::Logout(session),
            1 => Self::Renew(session, None),
            0..16 => Self::Renew(session, Some(rng.u32(10_000..20_000))),
            16 => Self::Reset(limiter),
            17 => Self::Shorten(limiter),
            _ => Self::Hit(limiter),
        }
    }

    /// A session is a string, a field that is removed alone, or a field of a hash that is deleted.
    pub(super) fn command(self) -> String {
        match self {
            Self::Login(at) => match at % 3 {
                0 => format!("SET session{at} user EX 10000"),
                _ => format!("HSETEX session{at} EX 10000 FIELDS 5 f 1 g 1 h 1 i 1 j 1"),
            },
            Self::Renew(at, seconds) => match (at % 3, seconds) {
                (0, Some(seconds)) => format!("EXPIRE session{at} {seconds}"),
                (0, None) => format!("PERSIST session{at}"),
                (_, Some(seconds)) => format!("HEXPIRE session{at} {seconds} FIELDS 1 f"),
                (_, None) => format!("HPERSIST session{at} FIELDS 1 f"),
            },
            Self::Logout(at) if at % 3 == 1 => format!("HDEL session{at} f"),
            Self::Logout(at) => format!("UNLINK session{at}"),
            Self::Look(at) if at % 3 == 0 => format!("EXISTS session{at}"),
            Self::Look(at) => format!("HEXISTS session{at} f"),
            Self::Hit(at) => format!("EVAL {HIT} 1 hits{at}"),
            Self::Reset(at) => format!("DEL hits{at}"),
            Self::Shorten(at) => format!("PEXPIRE hits{at} 20"),
            Self::LookAtLimiter(at) => format!("PTTL hits{at}"),
        }
    }
}

impl Sessions {
    /// Checks the reply to a job.
    pub(super) fn check(&mut self, job: SessionJob, reply: &[String]) -> Result<(), String> {
        let is = |word: &str| reply.first().is_some_and(|first| first == word);
        match job {
            SessionJob::Login(at) => _ = self.logged_in.insert(at),
            SessionJob::Logout(at) if is("1") => _ = self.logged_out.insert(at),
            SessionJob::Look(at) if is("1") == is_kept(at) => _ = self.looked_at.insert(at),
            SessionJob::Look(at) if is("1") => return Err(format!("logout {at} was undone")),
            SessionJob::Look(at) => return Err(format!("session {at} was lost")),
            SessionJob::Hit(at) => _ = self.limiters.insert(at),
            SessionJob::LookAtLimiter(at) if is("-1") => {
                return Err(format!("limiter {at} never ends"));
            }
            SessionJob::LookAtLimiter(at) => _ = self.limiters.remove(&at),
            _ => {}
        }
        Ok(())
    }

    /// The jobs that must still succeed once the faults are over.
    pub(super) fn left(&self) -> impl Iterator<Item = SessionJob> {
        let known =
            self.logged_in.iter().filter(|at| is_kept(**at) || self.logged_out.contains(at));
        let sessions = known.filter(|at| !self.looked_at.contains(at)).copied();
        let limiters = self.limiters.iter().copied().map(SessionJob::LookAtLimiter);
        sessions.map(SessionJob::Look).chain(limiters)
    }
}
