//! The users of the cluster at one node.
//!
//! Passwords are stored as hashes from [`passwords`]; they are checked on another thread, one at a
//! time, and results are cached under a per-process key.

use std::cell::RefCell;
use std::collections::HashSet;
use std::net::IpAddr;
use std::rc::Rc;

use api::{Operation, Outcome};
use redis::{Guard, User, Users};
use ring::hmac;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::{Record, passwords};
use crate::config::Config;
use crate::net::evictable::EvictableConnections;
use crate::tls::random;

/// The most pending password checks; further ones are refused.
const WAITING_COUNT_MAX: usize = 256;
/// The most pending checks per address. One address can thus delay other logins by about a second.
const WAITING_OF_ONE_COUNT_MAX: usize = 8;
/// The size of the cache of successful logins.
const KNOWN_COUNT_MAX: usize = 1024;

/// The user accounts, and the state for checking logins.
pub(crate) struct Accounts {
    guard: Rc<Guard>,
    record: Record,
    /// The user `default`, unless the cluster stores its own.
    default: User,
    key: hmac::Key,
    /// The tags of successful logins; never iterated.
    known: RefCell<HashSet<Vec<u8>>>,
    comparing: Semaphore,
    /// The pending password checks, by address.
    waiting: EvictableConnections,
}

impl Accounts {
    pub(super) fn new(config: &Config, record: Record) -> Self {
        let password = config.password.as_ref();
        let default = password.map_or_else(User::unrestricted, |password| {
            User::with_password(passwords::hash(password.bytes()))
        });
        let accounts = Self {
            guard: Rc::default(),
            record,
            default,
            key: hmac::Key::new(hmac::HMAC_SHA256, &random::<32>()),
            known: RefCell::default(),
            comparing: Semaphore::new(1),
            waiting: EvictableConnections::default(),
        };
        accounts.guard.set(accounts.users());
        accounts
    }

    pub(crate) fn guard(&self) -> Rc<Guard> {
        Rc::clone(&self.guard)
    }

    /// Checks a user's password, or returns `None` if too many checks are pending.
    pub(crate) async fn log_in(&self, from: IpAddr, user: &str, password: &[u8]) -> Option<bool> {
        let found = self.guard.active(user);
        if found.as_ref().is_some_and(|found| found.needs_no_password()) {
            return Some(true);
        }
        let hashes = found.map_or_else(Vec::new, |found| found.passwords().to_vec());
        let tag = self.tag(user, &hashes, password);
        if self.known.borrow().contains(&tag) {
            return Some(true);
        }
        if !self.may_wait(from) {
            return None;
        }
        let waiting = self.waiting.enter(from);
        let is_right = self.compare(hashes, password.to_vec()).await;
        drop(waiting);
        if is_right {
            let mut known = self.known.borrow_mut();
            if known.len() >= KNOWN_COUNT_MAX {
                known.clear();
            }
            known.insert(tag);
        }
        Some(is_right)
    }

    fn may_wait(&self, from: IpAddr) -> bool {
        self.waiting.count() < WAITING_COUNT_MAX
            && self.waiting.count_from(from) < WAITING_OF_ONE_COUNT_MAX
    }

    async fn compare(&self, hashes: Vec<String>, password: Vec<u8>) -> bool {
        let Ok(_one_at_a_time) = self.comparing.acquire().await else { return false };
        let compared = spawn_blocking(move || passwords::matches_any(&hashes, &password)).await;
        compared.unwrap_or(false)
    }

    /// The cache key of a login: an HMAC of user, stored hashes and password, with a per-process
    /// key.
    fn tag(&self, user: &str, hashes: &[String], password: &[u8]) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        let parts = hashes.iter().map(String::as_bytes).chain([user.as_bytes(), password]);
        for part in parts {
            context.update(&part.len().to_le_bytes());
            context.update(part);
        }
        context.sign().as_ref().to_vec()
    }

    /// Applies the rules of `ACL SETUSER`, and creates the user if needed.
    pub(crate) async fn set(&self, name: &str, words: Vec<String>) -> Result<(), String> {
        self.reload().await?;
        let known = self.guard.users().get(name).map(|user| User::clone(user));
        let mut user = known.unwrap_or_default();
        for word in words {
            let shown = if word.starts_with(['>', '<']) { &word[..1] } else { word.as_str() };
            let stored = self.without_password(&user, &word).await;
            let applied = user.apply(stored.as_ref().unwrap_or(&word));
            applied
                .map_err(|error| format!("ERR Error in ACL SETUSER modifier '{shown}': {error}"))?;
        }
        self.record.set([(name.to_owned(), user.rules())]).await?;
        self.reload().await
    }

    /// Converts an ACL rule with a cleartext password to its hashed form; `None` for other rules.
    async fn without_password(&self, user: &User, word: &str) -> Option<String> {
        if let Some(password) = word.strip_prefix('>') {
            let password = password.as_bytes().to_vec();
            let stored = spawn_blocking(move || passwords::hash(&password)).await.ok()?;
            return Some(format!("#{stored}"));
        }
        let password = word.strip_prefix('<')?;
        let (hashes, password) = (user.passwords().to_vec(), password.as_bytes().to_vec());
        let find = move || {
            let mut hashes = hashes.into_iter();
            hashes.find(|one| passwords::matches_any(std::slice::from_ref(one), &password))
        };
        let found = spawn_blocking(find).await.ok()?;
        Some(format!("!{}", found.unwrap_or_default()))
    }

    /// Deletes users, and returns how many existed.
    pub(crate) async fn remove(&self, names: &[String]) -> Result<i64, String> {
        let fields = names.iter().map(|name| name.as_bytes().to_vec()).collect();
        let outcome = self.record.write(Operation::MapRemove { fields }).await?;
        self.reload().await?;
        Ok(if let Outcome::Integer(count) = outcome { count } else { 0 })
    }

    /// Loads the users.
    pub(super) async fn reload(&self) -> Result<(), String> {
        if self.record.reload().await? {
            self.guard.set(self.users());
        }
        Ok(())
    }

    /// Parses the users. One with invalid rules gets no permissions.
    fn users(&self) -> Users {
        let read = |(name, rules): (String, String)| {
            let user = User::parse(&rules).unwrap_or_else(|error| {
                self.record
                    .log
                    .warn(format_args!("user {name} has no permissions on this node: {error}"));
                User::default()
            });
            (name, user)
        };
        Users::new(self.record.known().into_iter().map(read), self.default.clone())
    }
}
