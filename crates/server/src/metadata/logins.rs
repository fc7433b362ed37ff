//! The queue of password checks, which are slow and run one at a time on another thread.
//!
//! Addresses take turns, so one that guesses passwords delays another's login by one check. Logins
//! with the same credentials share a check, so a connection pool can open all at once. Correct
//! credentials are cached under a per-process key.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::{Rc, Weak};

use ring::hmac;
use tokio::sync::{Mutex, OnceCell};
use tokio::task::spawn_blocking;

use super::passwords;
use crate::net::evictable::network_of;
use crate::tls::random;

/// The most pending checks per address; only one once so many are pending in all.
const CHECKS_OF_ADDRESS_MAX: usize = 8;
const CHECKS_MANY: usize = 256;
/// The most logins that wait.
const LOGINS_MAX: usize = 4_096;
/// The size of the cache of correct credentials.
const KNOWN_MAX: usize = 1_024;

/// Checks passwords.
pub(super) struct Logins {
    key: hmac::Key,
    /// The tags of correct credentials.
    known: RefCell<BTreeSet<Vec<u8>>>,
    /// A check ends when no login waits for it any more.
    pending: RefCell<Vec<Weak<Check>>>,
    /// Held by the check that runs.
    running: Mutex<()>,
}

/// A pending check of some credentials.
struct Check {
    tag: Vec<u8>,
    network: IpAddr,
    /// Shared by the checks of a network, and held by the one whose turn is next.
    turn: Rc<Mutex<()>>,
    is_right: OnceCell<bool>,
}

impl Logins {
    pub(super) fn new() -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &random::<32>());
        Self {
            key,
            known: RefCell::default(),
            pending: RefCell::default(),
            running: Mutex::default(),
        }
    }

    /// Whether a password matches one of a user's hashes; `None` if too many checks are pending.
    pub(super) async fn check(
        &self,
        from: IpAddr,
        user: &str,
        hashes: Vec<String>,
        password: &[u8],
    ) -> Option<bool> {
        // Before the cache: otherwise a guess beyond the limit would be tested at no cost.
        let network = network_of(from);
        let turn = self.turn_of(network)?;
        let tag = self.tag(user, &hashes, password);
        if self.known.borrow().contains(&tag) {
            return Some(true);
        }
        let check = self.enqueue(Check { tag, network, turn, is_right: OnceCell::new() })?;
        Some(*check.is_right.get_or_init(|| self.run(&check, hashes, password)).await)
    }

    /// Returns the lock at which a network's checks queue; `None` if it has too many.
    fn turn_of(&self, network: IpAddr) -> Option<Rc<Mutex<()>>> {
        let mut pending = self.pending.borrow_mut();
        pending.retain(|check| check.strong_count() > 0);
        let checks = pending.iter().filter_map(Weak::upgrade);
        let mut own = checks.filter(|check| check.network == network);
        let count_max = if pending.len() < CHECKS_MANY { CHECKS_OF_ADDRESS_MAX } else { 1 };
        (own.clone().count() < count_max)
            .then(|| own.next().map_or_else(Rc::default, |check| Rc::clone(&check.turn)))
    }

    /// Adds a check, or returns the pending one of the same credentials.
    fn enqueue(&self, check: Check) -> Option<Rc<Check>> {
        let mut pending = self.pending.borrow_mut();
        if pending.iter().map(Weak::strong_count).sum::<usize>() >= LOGINS_MAX {
            return None;
        }
        let same = pending.iter().filter_map(Weak::upgrade).find(|one| one.tag == check.tag);
        Some(same.unwrap_or_else(|| {
            let check = Rc::new(check);
            pending.push(Rc::downgrade(&check));
            check
        }))
    }

    async fn run(&self, check: &Check, hashes: Vec<String>, password: &[u8]) -> bool {
        let _turn = check.turn.lock().await;
        let _running = self.running.lock().await;
        let password = password.to_vec();
        let compared = spawn_blocking(move || passwords::matches_any(&hashes, &password)).await;
        let is_right = compared.unwrap_or(false);
        if is_right {
            let mut known = self.known.borrow_mut();
            if known.len() >= KNOWN_MAX {
                known.clear();
            }
            known.insert(check.tag.clone());
        }
        is_right
    }

    /// Identifies credentials without revealing them: an HMAC of user, stored hashes and password.
    fn tag(&self, user: &str, hashes: &[String], password: &[u8]) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        let parts = hashes.iter().map(String::as_bytes).chain([user.as_bytes(), password]);
        for part in parts {
            context.update(&part.len().to_le_bytes());
            context.update(part);
        }
        context.sign().as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::{LocalSet, spawn_local};

    use super::*;

    /// The SHA-256 of `foobared`.
    const HASH: &str = "1b58ee375b42e41f0e48ef2ff27d10a5b1f6924a9acdcdba7cae868e7adce6bf";

    /// Starts logins in order, each from a host with a password. Returns the results in the order
    /// of completion.
    async fn results_of(attempts: impl Iterator<Item = (u8, String)>) -> Vec<Option<bool>> {
        let (logins, results) = (Rc::new(Logins::new()), Rc::new(RefCell::new(Vec::new())));
        let tasks = LocalSet::new();
        let entered = tasks.enter();
        // No check runs before all logins are queued.
        let gate = logins.running.lock().await;
        for (host, password) in attempts {
            let (logins, results) = (Rc::clone(&logins), Rc::clone(&results));
            spawn_local(async move {
                let (from, hashes) = (IpAddr::from([10, 0, 0, host]), vec![HASH.into()]);
                let result = logins.check(from, "default", hashes, password.as_bytes()).await;
                results.borrow_mut().push(result);
            });
        }
        drop(entered);
        tasks.run_until(tasks.spawn_local(async {})).await.unwrap();
        drop(gate);
        tasks.await;
        results.take()
    }

    #[tokio::test]
    async fn an_address_that_guesses_delays_another_by_one_check() {
        let guesses = (0..10).map(|number| (1, format!("guess {number}")));
        let results = results_of(guesses.chain([(2, "foobared".into())])).await;
        assert_eq!(results[..4], [None, None, Some(false), Some(true)]);
        assert_eq!(results[4..], [Some(false); CHECKS_OF_ADDRESS_MAX - 1]);
    }

    #[tokio::test]
    async fn an_address_over_its_limit_cannot_test_guesses_against_the_cache() {
        let (logins, from) = (Logins::new(), IpAddr::from([10, 0, 0, 1]));
        let log_in = || logins.check(from, "default", vec![HASH.into()], b"foobared");
        assert_eq!(log_in().await, Some(true));
        let guess = |number: usize| {
            let (tag, turn) = (number.to_le_bytes().into(), Rc::default());
            logins.enqueue(Check { tag, network: from, turn, is_right: OnceCell::new() })
        };
        let guesses: Vec<_> = (0..CHECKS_OF_ADDRESS_MAX).map(guess).collect();
        assert_eq!(log_in().await, None);
        drop(guesses);
        assert_eq!(log_in().await, Some(true));
    }

    #[tokio::test]
    async fn logins_with_the_same_credentials_share_a_check_up_to_a_limit() {
        let results = results_of((0..=LOGINS_MAX).map(|_| (1, "foobared".into()))).await;
        assert_eq!(results[0], None);
        assert_eq!(results[1..], [Some(true); LOGINS_MAX]);
    }
}
