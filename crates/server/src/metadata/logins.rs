//! Checks of passwords, which are slow and run one at a time on another thread.
//!
//! Right credentials are cached under a per-process key, so a pool of connections waits for one
//! hash. The cache answers only in a turn of the throttle.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use ring::hmac;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::passwords::{self, Work};
use crate::log::Log;
use crate::throttle::Throttle;
use crate::tls::random;

/// The size of the cache of right credentials.
const KNOWN_MAX: usize = 1_024;

/// Identifies credentials without revealing them: an HMAC of user, stored hashes and password.
type Tag = [u8; 32];

/// Checks passwords.
pub(super) struct Logins {
    key: hmac::Key,
    throttle: Rc<Throttle>,
    /// The tags of right credentials.
    known: RefCell<BTreeSet<Tag>>,
    /// Held by the thread that hashes.
    hashing: Arc<Mutex<()>>,
}

/// The credentials that a connection sent last, if they were right. Repeating them needs no turn:
/// that tells the connection nothing new.
#[derive(Debug, Default)]
pub(crate) struct LastLogin {
    tag: Cell<Option<Tag>>,
    /// Whether the connection has ever sent wrong ones.
    has_failed: Cell<bool>,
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
    pub(super) fn new(log: Log) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::<32>()),
            throttle: Throttle::new("password", log),
            known: RefCell::default(),
            hashing: Arc::default(),
        }
    }

    /// Whether a password matches one of its user's hashes.
    pub(super) async fn check(&self, from: IpAddr, last: &LastLogin, attempt: Attempt<'_>) -> bool {
        let tag = self.tag(&attempt);
        if last.tag.take() != Some(tag) {
            let turn = self.throttle.turn(from, last.has_failed.get()).await;
            let is_right = self.is_known(&tag) || self.hash(tag, attempt).await;
            if !turn.end(|| is_right) {
                last.has_failed.set(true);
                return false;
            }
        }
        last.tag.set(Some(tag));
        true
    }

    async fn hash(&self, tag: Tag, Attempt { password, hashes, refusal, .. }: Attempt<'_>) -> bool {
        let hashing = Arc::clone(&self.hashing).lock_owned().await;
        if self.is_known(&tag) {
            return true;
        }
        let password = password.to_vec();
        // The lock goes along, so that it is held even if this future is dropped.
        let compare = move || (passwords::matches_any(&hashes, &password, refusal), hashing);
        let Ok((true, _hashing)) = spawn_blocking(compare).await else { return false };
        let mut known = self.known.borrow_mut();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(tag);
        true
    }

    fn is_known(&self, tag: &Tag) -> bool {
        self.known.borrow().contains(tag)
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
    use std::time::Duration;

    use causality::NodeId;
    use tokio::task::LocalSet;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::log::{Format, Level};

    /// The SHA-256 of `foobared`.
    const HASH: &str = "1b58ee375b42e41f0e48ef2ff27d10a5b1f6924a9acdcdba7cae868e7adce6bf";

    async fn check(logins: &Logins, last: &LastLogin, password: &str) -> bool {
        let (password, hashes) = (password.as_bytes(), vec![HASH.into()]);
        let attempt = Attempt { user: "default", password, hashes, refusal: Work::default() };
        logins.check(IpAddr::from([10, 0, 0, 1]), last, attempt).await
    }

    #[tokio::test(start_paused = true)]
    async fn the_cache_is_no_oracle_for_a_guesser_who_hangs_up() {
        let logins =
            Logins::new(Log { level: Level::Error, format: Format::Text, node: NodeId(1) });
        let (pooled, begun) = (LastLogin::default(), Instant::now());
        let at_once = async |last: &LastLogin, password| {
            timeout(Duration::from_millis(1), check(&logins, last, password)).await.ok()
        };
        let run = async {
            assert!(check(&logins, &pooled, "foobared").await);
            assert!(check(&logins, &LastLogin::default(), "foobared").await);
            assert_eq!(Instant::now(), begun, "right passwords are not charged");

            let hashing = logins.hashing.lock().await;
            assert_eq!(at_once(&LastLogin::default(), "wrong").await, None);
            assert_eq!(at_once(&LastLogin::default(), "foobared").await, None);
            assert_eq!(at_once(&pooled, "foobared").await, Some(true));
            assert_eq!(at_once(&pooled, "wrong").await, None);
            assert_eq!(at_once(&pooled, "foobared").await, None, "one guess ends the privilege");
            assert!(check(&logins, &pooled, "foobared").await, "it is delayed, not refused");
            drop(hashing);
        };
        LocalSet::new().run_until(run).await;
    }
}
