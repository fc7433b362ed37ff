//! Password hashes, and the comparison, which is slow on purpose.
//!
//! ```text
//! pbkdf2-sha512:ITERATIONS:SALT:HASH     written here; salt and hash in hexadecimal digits
//! HASH                                   SHA-256 in 64 digits, as Redis keeps it; also accepted
//! ```

use std::cell::RefCell;
use std::hint::black_box;
use std::num::NonZeroU32;
use std::rc::Rc;
use std::time::Duration;

use api::hexadecimal;
use causality::ContextKey;
use ring::{digest, pbkdf2};

use crate::config::Config;
use crate::platform::Platform;

/// Keeps an iteration count chosen elsewhere from taking minutes.
const ITERATIONS_MAX: u32 = 10_000_000;
const SALT_SIZE: usize = 16;
const HASH_SIZE: usize = 32;
const METHOD: &str = "pbkdf2-sha512";

/// Hashes the passwords of one cluster.
///
/// A salt belongs to a user, and is derived from the cluster's secret. So nodes that are given the
/// same password at once store the same hash, and it survives the intersection of their changes.
pub(crate) struct Hasher {
    salt_key: RefCell<ContextKey>,
    iterations: NonZeroU32,
    platform: Rc<dyn Platform>,
}

impl Hasher {
    pub(super) fn new(config: &Config, platform: &Rc<dyn Platform>) -> Self {
        let random = || ContextKey::new(platform.random());
        Self {
            salt_key: RefCell::new(config.salt_key.clone().unwrap_or_else(random)),
            iterations: config.password_iterations,
            platform: Rc::clone(platform),
        }
    }

    pub(crate) fn set_salt_key(&self, key: ContextKey) {
        self.salt_key.replace(key);
    }

    /// Like [`Self::hash`], on this thread.
    pub(super) fn hash_now(&self, user: &str, password: &[u8]) -> String {
        hash_password(password, self.salt(user), self.iterations)
    }

    pub(super) async fn hash(&self, user: &str, password: &[u8]) -> String {
        self.forms(user, password, &[]).await.remove(0)
    }

    /// Returns all hashes of a password: those among the `known`, and a new one.
    pub(super) async fn forms(&self, user: &str, password: &[u8], known: &[String]) -> Vec<String> {
        let (salt, iterations) = (self.salt(user), self.iterations);
        let (password, mut forms) = (password.to_vec(), known.to_vec());
        let find = move || {
            let new = hash_password(&password, salt, iterations);
            let method = |hash: &str| hash.rsplit_once(':').map(|(method, _)| method.to_owned());
            forms.retain(|one| method(one) != method(&new) && verify(one, &password) == Some(true));
            forms.push(new);
            forms
        };
        self.platform.compute(Duration::ZERO, find).await.0
    }

    /// What a refusal takes: as much as for the user whose hashes take longest, and one ordinary
    /// hash at least.
    pub(super) fn refusal<'a>(&self, users: impl Iterator<Item = &'a [String]>) -> Work {
        users.map(Work::of).fold(Work(self.iterations.get()), Work::max)
    }

    fn salt(&self, user: &str) -> [u8; SALT_SIZE] {
        let half = |label| u128::from(self.salt_key.borrow().mac(label, user.as_bytes()));
        (half("salt, first half") << 64 | half("salt, second half")).to_le_bytes()
    }
}

/// Hashes a password for `ACL SETUSER #HASH`. Nobody else may know the salt beforehand.
#[must_use]
pub fn hash_password(password: &[u8], salt: [u8; SALT_SIZE], iterations: NonZeroU32) -> String {
    let mut hash = [0; HASH_SIZE];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, iterations, &salt, password, &mut hash);
    format!("{METHOD}:{iterations}:{}:{}", hexadecimal::encode(&salt), hexadecimal::encode(&hash))
}

/// An amount of hashing, in iterations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Work(u32);

impl Work {
    /// What it takes to compare a password with all these hashes.
    fn of(hashes: &[String]) -> Self {
        let counts = hashes.iter().filter_map(|hash| iterations(hash.split(':').nth(1)?));
        Self(counts.fold(0, |sum, count| sum.saturating_add(count.get())))
    }
}

/// Returns the index of the hash that a password matches. A mismatch takes the work of a `refusal`,
/// so that its time does not tell which hashes a user has, or whether there is such a user.
pub(super) fn find(hashes: &[String], password: &[u8], refusal: Work) -> Option<usize> {
    let found = hashes.iter().position(|hash| verify(hash, password) == Some(true));
    if found.is_none()
        && let Some(rest) = NonZeroU32::new(refusal.0.saturating_sub(Work::of(hashes).0))
    {
        let mut hash = [0; HASH_SIZE];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, rest, &[0; SALT_SIZE], password, &mut hash);
        black_box(hash);
    }
    found
}

fn iterations(text: &str) -> Option<NonZeroU32> {
    NonZeroU32::new(text.parse::<u32>().ok()?.min(ITERATIONS_MAX))
}

/// `None` if the stored hash is malformed.
fn verify(hashes: &str, password: &[u8]) -> Option<bool> {
    let parts: Vec<&str> = hashes.split(':').collect();
    match parts[..] {
        [METHOD, count, salt, hash] => {
            let iterations = iterations(count)?;
            let (salt, hash) = (hexadecimal::parse(salt)?, hexadecimal::parse(hash)?);
            let algorithm = pbkdf2::PBKDF2_HMAC_SHA512;
            Some(pbkdf2::verify(algorithm, iterations, &salt, password, &hash).is_ok())
        }
        [sha] => {
            let known = hexadecimal::parse(sha)?;
            let given = digest::digest(&digest::SHA256, password);
            let pairs = known.iter().zip(given.as_ref());
            // A constant-time comparison.
            let differences = pairs.fold(0, |all, (known, given)| all | (known ^ given));
            Some(known.len() == given.as_ref().len() && differences == 0)
        }
        _ => None,
    }
}

/// Returns `count` random hexadecimal digits, 1024 at most.
pub(crate) fn random_digits(platform: &(dyn Platform + 'static), count: usize) -> String {
    let mut digits = hexadecimal::encode(&platform.random::<512>());
    digits.truncate(count);
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches_any(hashes: &[String], password: &[u8]) -> bool {
        find(hashes, password, Work::default()).is_some()
    }

    const ITERATIONS: u32 = Config::PASSWORD_ITERATIONS.get();

    fn hash(password: &[u8], salt: [u8; SALT_SIZE]) -> String {
        hash_password(password, salt, Config::PASSWORD_ITERATIONS)
    }

    #[test]
    fn a_refusal_takes_as_long_as_for_the_slowest_user() {
        let slow = |count: u32| format!("{METHOD}:{count}:00:00");
        let users = [vec![], vec!["00".repeat(32)], vec![slow(7)], vec![slow(ITERATIONS), slow(5)]];
        let hasher = Hasher {
            salt_key: ContextKey::new([0; 16]).into(),
            iterations: Config::PASSWORD_ITERATIONS,
            platform: crate::simulated::SimPlatform::new(0, 0),
        };
        let refusal = |count| hasher.refusal(users.iter().take(count).map(Vec::as_slice));
        assert_eq!([refusal(3), refusal(4)], [Work(ITERATIONS), Work(ITERATIONS + 5)]);
    }

    #[test]
    fn a_password_is_recognised_and_others_are_not() {
        let hashes = vec![hash(b"correct horse", [1; SALT_SIZE])];
        assert!(matches_any(&hashes, b"correct horse"));
        for wrong in [&b""[..], b"correct hors", b"correct horse "] {
            assert!(!matches_any(&hashes, wrong));
        }
        assert!(!matches_any(&[], b""));
        assert_ne!(hashes[0], hash(b"correct horse", [2; SALT_SIZE]), "salted");
        assert!(!hashes[0].contains("correct"));
    }

    #[test]
    fn redis_password_hashes_are_accepted() {
        // printf foobared | sha256sum
        let hashes = "1b58ee375b42e41f0e48ef2ff27d10a5b1f6924a9acdcdba7cae868e7adce6bf";
        assert!(matches_any(&[hashes.into()], b"foobared"));
        assert!(!matches_any(&[hashes.into()], b"foobare"));
        for odd in ["", "zz", "pbkdf2-sha512:0:00:00", "pbkdf2-sha512:x:y:z", "other:1:00:00"] {
            assert!(!matches_any(&[odd.into()], b""), "{odd}");
        }
    }

    #[test]
    fn generated_passwords_are_unique_and_of_the_requested_length() {
        let platform = crate::simulated::SimPlatform::new(0, 0);
        let random_digits = |count| random_digits(&*platform, count);
        assert_eq!(random_digits(7).len(), 7);
        assert_eq!(random_digits(1024).len(), 1024);
        assert_ne!(random_digits(64), random_digits(64));
    }
}
