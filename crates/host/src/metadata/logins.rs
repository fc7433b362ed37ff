//! Checks of passwords, which are slow and run one at a time on another thread.
//!
//! Right credentials are cached under a per-process key, so a pool of connections waits for one
//! hash. The cache answers only in a turn of the throttle.

use core::net::IpAddr;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ring::hmac;

use super::passwords::{self, Work};
use crate::platform::Platform;
use crate::signal::Waiters;
use crate::throttle::Throttle;

/// The size of the cache of right credentials.
const KNOWN_MAX: usize = 1_024;

/// Identifies credentials without revealing them: an HMAC of user, stored hashes and password.
type Tag = [u8; 32];

/// Checks passwords.
pub(super) struct Logins {
    key: hmac::Key,
    throttle: Rc<Throttle>,
    platform: Rc<dyn Platform>,
    hashing: Rc<Hashing>,
    hashing_delay: Duration,
}

/// The hash that is being computed, and the results so far.
#[derive(Default)]
struct Hashing {
    is_busy: Cell<bool>,
    /// Woken when a hash is done.
    waiters: Waiters,
    /// The tags of right credentials, each with the index of the hash that they match.
    known: RefCell<BTreeMap<Tag, usize>>,
}

/// The credentials that a connection sent last, if they were right. Repeating them needs no turn:
/// that tells the connection nothing new.
#[derive(Debug, Default)]
pub(crate) struct LastLogin {
    known: Cell<Option<(Tag, usize)>>,
    /// Whether the connection has ever sent wrong ones.
    pub(crate) has_failed: Cell<bool>,
}

/// A password, and what it is compared with.
pub(super) struct Attempt<'a> {
    pub(super) user: &'a str,
    pub(super) password: &'a [u8],
    /// None for an unknown or disabled user.
    pub(super) hashes: Vec<String>,
    /// What a refusal takes, the same for all users.
    pub(super) refusal: Work,
}

impl Logins {
    pub(super) fn new(platform: &Rc<dyn Platform>, hashing_delay: Duration) -> Self {
        Self {
            hashing_delay,
            key: hmac::Key::new(hmac::HMAC_SHA256, &platform.random::<32>()),
            throttle: Throttle::new("password", platform),
            platform: Rc::clone(platform),
            hashing: Rc::default(),
        }
    }

    /// Returns the index of the hash that a password matches.
    pub(super) async fn check(
        &self,
        from: IpAddr,
        last: &LastLogin,
        attempt: Attempt<'_>,
    ) -> Option<usize> {
        let tag = self.tag(&attempt);
        let mut found = last.known.take().filter(|known| known.0 == tag).map(|known| known.1);
        if found.is_none() {
            let turn = self.throttle.turn(from, last.has_failed.get()).await;
            found = match self.known(&tag) {
                None => self.hash(tag, attempt).await,
                known => known,
            };
            if !turn.end(|| found.is_some()) {
                last.has_failed.set(true);
                return None;
            }
        }
        last.known.set(found.map(|index| (tag, index)));
        found
    }

    async fn hash(&self, tag: Tag, attempt: Attempt<'_>) -> Option<usize> {
        let Attempt { password, hashes, refusal, .. } = attempt;
        let hashing = Rc::clone(&self.hashing);
        hashing.waiters.until(|| !hashing.is_busy.get()).await;
        if let Some(index) = self.known(&tag) {
            return Some(index);
        }
        hashing.is_busy.set(true);
        let password = password.to_vec();
        let compare = move || passwords::find(&hashes, &password, refusal);
        let compared = self.platform.compute(self.hashing_delay, compare);
        let result = Rc::new(Cell::new(None));
        let written = Rc::clone(&result);
        // A task of its own, because the thread stays busy even if this future is dropped.
        self.platform.spawn(Box::pin(async move {
            let (found, _) = compared.await;
            if let Some(index) = found {
                let mut known = hashing.known.borrow_mut();
                if known.len() >= KNOWN_MAX {
                    known.clear();
                }
                known.insert(tag, index);
            }
            written.set(Some(found));
            hashing.is_busy.set(false);
            hashing.waiters.wake_all();
        }));
        self.hashing.waiters.until(|| result.get().is_some()).await;
        result.get().flatten()
    }

    fn known(&self, tag: &Tag) -> Option<usize> {
        self.hashing.known.borrow().get(tag).copied()
    }

    fn tag(&self, Attempt { user, password, hashes, .. }: &Attempt<'_>) -> Tag {
        let mut context = hmac::Context::with_key(&self.key);
        let parts = hashes.iter().map(String::as_bytes).chain([user.as_bytes(), password]);
        for part in parts {
            context.update(&part.len().to_le_bytes());
            context.update(part);
        }
        context.sign().as_ref().try_into().expect("the size of SHA-256")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulated::SimPlatform;

    /// The SHA-256 of `foobared`.
    const HASH: &str = "1b58ee375b42e41f0e48ef2ff27d10a5b1f6924a9acdcdba7cae868e7adce6bf";

    async fn check(logins: &Logins, last: &LastLogin, password: &str) -> bool {
        let (password, hashes) = (password.as_bytes(), vec![HASH.into()]);
        let attempt = Attempt { user: "default", password, hashes, refusal: Work::default() };
        logins.check(IpAddr::from([10, 0, 0, 1]), last, attempt).await.is_some()
    }

    #[test]
    fn the_cache_is_no_oracle_for_a_guesser_who_hangs_up() {
        let simulated = SimPlatform::new(0, 0);
        let platform = Rc::clone(&simulated) as Rc<dyn Platform>;
        let logins = Logins::new(&platform, Duration::ZERO);
        let (pooled, begun) = (LastLogin::default(), platform.steady());
        let at_once = async |last: &LastLogin, password| {
            platform.timeout(Duration::from_millis(1), check(&logins, last, password)).await
        };
        let run = async {
            assert!(check(&logins, &pooled, "foobared").await);
            assert!(check(&logins, &LastLogin::default(), "foobared").await);
            assert_eq!(platform.steady(), begun, "right passwords are not charged");

            logins.hashing.is_busy.set(true);
            assert_eq!(at_once(&LastLogin::default(), "wrong").await, None);
            assert_eq!(at_once(&LastLogin::default(), "foobared").await, None);
            assert_eq!(at_once(&pooled, "foobared").await, Some(true));
            assert_eq!(at_once(&pooled, "wrong").await, None);
            assert_eq!(at_once(&pooled, "foobared").await, None, "one guess ends the privilege");
            assert!(check(&logins, &pooled, "foobared").await, "it is delayed, not refused");
        };
        simulated.block_on(run);
    }
}
