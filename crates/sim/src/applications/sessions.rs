//! Sessions that are renewed, saved and logged out, carts, and rate limiters, in several
//! datacenters. Carts and limiters expire within a cut.
//!
//! - A session whose logout was answered is gone in the end, however it was renewed or saved
//!   meanwhile, unless a node has counted that its log no longer showed the race.
//! - Any other session is still there.
//! - A cart has every item that was added together with a long expiry, although it has expired and
//!   begun again elsewhere. A cart without such an item ends.
//! - No limiter is left without an expiry.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use crate::setup::Setup;
use crate::workload::Workload;
use crate::world::World;

/// A new session begins after so many jobs.
const JOBS_PER_SESSION: usize = 24;
const LIMITER_COUNT: usize = 4;

const HIT: &str = "if(redis.call('INCR',KEYS[1])==1)then(redis.call)('PEXPIRE',KEYS[1],900)end";
const BROWSE: &str = "redis.call('HSET',KEYS[1],'seen',1);\
    if(redis.call('HLEN',KEYS[1])==1)then(redis.call)('PEXPIRE',KEYS[1],300)end";
const FILL: &str = "redis.call('HSET',KEYS[1],ARGV[1],1);redis.call('EXPIRE',KEYS[1],10000)";

/// One job on the session, cart or limiter with a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionJob {
    Login(usize),
    /// Sets a lifetime in seconds, or none.
    Renew(usize, Option<u32>),
    /// Writes a session that is a string again.
    Save(usize),
    Logout(usize),
    /// Looks for the session at the end.
    Look(usize),
    /// Touches a cart, which expires soon if it has no item.
    Browse(usize),
    /// Adds an item to a cart.
    Fill(usize, usize),
    /// Looks for the cart's items at the end.
    LookAtCart(usize),
    /// Looks for the expiry of a cart that has no items.
    LookAtEmptyCart(usize),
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
    /// The items of the carts that have not been looked at.
    carts: BTreeMap<usize, Vec<usize>>,
    limiters: BTreeSet<usize>,
}

/// Every other session is never logged out.
const fn is_kept(session: usize) -> bool {
    session.is_multiple_of(2)
}

impl SessionJob {
    pub(super) fn draw(rng: &mut Rng, number: usize, setup: &Setup) -> Self {
        if number.is_multiple_of(JOBS_PER_SESSION) {
            return Self::Login(number / JOBS_PER_SESSION);
        }
        let session = (number / JOBS_PER_SESSION).saturating_sub(rng.usize(0..6));
        let limiter = rng.usize(..LIMITER_COUNT);
        if rng.u8(..4) == 0 {
            let is_filled = is_kept(session) && rng.u8(..4) == 0;
            return if is_filled { Self::Fill(session, number) } else { Self::Browse(session) };
        }
        // The node that has changed the keyspace runs the login, if it is an owner.
        let has_login = session.is_multiple_of(3) && setup.datacenters.iter().all(|it| *it <= 3);
        match rng.u8(..32) {
            0 if !is_kept(session) => Self::Logout(session),
            1 => Self::Renew(session, None),
            2..8 if has_login => Self::Save(session),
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
                0 => format!(
                    "STARLING KEYSPACE db{} DELETES win\nSTARLING ORDER near\n\
                     SET session{at} user EX 10000",
                    Workload::Sessions.database()
                ),
                _ => format!("HSETEX session{at} EX 10000 FIELDS 5 f 1 g 1 h 1 i 1 j 1"),
            },
            Self::Renew(at, seconds) => match (at % 3, seconds) {
                (0, Some(seconds)) => format!("EXPIRE session{at} {seconds}"),
                (0, None) => format!("PERSIST session{at}"),
                (_, Some(seconds)) => format!("HEXPIRE session{at} {seconds} FIELDS 1 f"),
                (_, None) => format!("HPERSIST session{at} FIELDS 1 f"),
            },
            Self::Save(at) => format!("SET session{at} saved XX EX 10000"),
            Self::Logout(at) if at % 3 == 1 => format!("HDEL session{at} f"),
            Self::Logout(at) => format!("UNLINK session{at}"),
            Self::Look(at) if at % 3 == 0 => format!("EXISTS session{at}"),
            Self::Look(at) => format!("HEXISTS session{at} f"),
            Self::Browse(at) => format!("EVAL {BROWSE} 1 cart{at}"),
            Self::Fill(at, item) => format!("EVAL {FILL} 1 cart{at} {item}"),
            Self::LookAtCart(at) => format!("HKEYS cart{at}"),
            Self::LookAtEmptyCart(at) => format!("PTTL cart{at}"),
            Self::Hit(at) => format!("EVAL {HIT} 1 hits{at}"),
            Self::Reset(at) => format!("DEL hits{at}"),
            Self::Shorten(at) => format!("PEXPIRE hits{at} 20"),
            Self::LookAtLimiter(at) => format!("PTTL hits{at}"),
        }
    }
}

impl Sessions {
    /// Checks the reply to a job.
    pub(super) fn check(
        &mut self,
        world: &World<'_>,
        job: SessionJob,
        reply: &[String],
    ) -> Result<(), String> {
        let is = |word: &str| reply.first().is_some_and(|first| first == word);
        let is_unchecked = |at| {
            let key = (Workload::Sessions.keyspace(), format!("session{at}").into_bytes());
            world.unchecked_deletes.contains(&key)
        };
        match job {
            SessionJob::Login(at) => _ = self.logged_in.insert(at),
            SessionJob::Logout(at) if is("1") => _ = self.logged_out.insert(at),
            SessionJob::Look(at) if is("1") == is_kept(at) => _ = self.looked_at.insert(at),
            SessionJob::Look(at) if is("1") && is_unchecked(at) => _ = self.looked_at.insert(at),
            SessionJob::Look(at) if is("1") => return Err(format!("logout {at} was undone")),
            // A deadline that was computed from a slow date has passed when the date is corrected.
            SessionJob::Look(at) if world.has_had_slow_date => _ = self.looked_at.insert(at),
            SessionJob::LookAtCart(at) if world.has_had_slow_date => _ = self.carts.remove(&at),
            SessionJob::Look(at) => return Err(format!("session {at} was lost")),
            SessionJob::Browse(at) => _ = self.carts.entry(at).or_default(),
            SessionJob::Fill(at, item) => self.carts.entry(at).or_default().push(item),
            SessionJob::LookAtCart(at) => {
                let items = self.carts.remove(&at).unwrap_or_default();
                if let Some(lost) = items.iter().find(|item| !reply.contains(&item.to_string())) {
                    return Err(format!("item {lost} of cart {at} was lost"));
                }
            }
            SessionJob::LookAtEmptyCart(at) if is("-1") => {
                return Err(format!("cart {at} never ends"));
            }
            SessionJob::LookAtEmptyCart(at) => _ = self.carts.remove(&at),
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
        let look = |at: &usize| {
            if is_kept(*at) {
                SessionJob::LookAtCart(*at)
            } else {
                SessionJob::LookAtEmptyCart(*at)
            }
        };
        sessions.map(SessionJob::Look).chain(self.carts.keys().map(look)).chain(limiters)
    }
}
