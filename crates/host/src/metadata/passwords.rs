//! Password hashes, and the comparison, which is slow on purpose.
//!
//! ```text
//! pbkdf2-sha512:ITERATIONS:SALT:HASH     written here; salt and hash in hexadecimal digits
//! HASH                                   SHA-256 in 64 digits, as Redis keeps it; also accepted
//! ```

use std::hint::black_box;
use std::num::NonZeroU32;

use api::hexadecimal;
use ring::{digest, pbkdf2};

use crate::platform::Platform;

/// About a tenth of a second of one core.
const ITERATIONS: u32 = 210_000;
/// Keeps an iteration count chosen elsewhere from taking minutes.
const ITERATIONS_MAX: u32 = 10_000_000;
const SALT_SIZE: usize = 16;
const HASH_SIZE: usize = 32;
const METHOD: &str = "pbkdf2-sha512";

/// Hashes a password with a salt, which must be random.
pub(crate) fn hash(password: &[u8], salt: [u8; SALT_SIZE]) -> String {
    let mut hash = [0; HASH_SIZE];
    let iterations = NonZeroU32::new(ITERATIONS).expect("a constant above zero");
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, iterations, &salt, password, &mut hash);
    format!("{METHOD}:{ITERATIONS}:{}:{}", hexadecimal::encode(&salt), hexadecimal::encode(&hash))
}

/// An amount of hashing, in iterations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Work(u32);

impl Work {
    /// What a refusal takes: as much as for the user whose hashes take longest, and one ordinary
    /// hash at least.
    pub(super) fn of_refusal<'a>(users: impl Iterator<Item = &'a [String]>) -> Self {
        users.map(Self::of).fold(Self(ITERATIONS), Self::max)
    }

    /// What it takes to compare a password with all these hashes.
    fn of(hashes: &[String]) -> Self {
        let counts = hashes.iter().filter_map(|hash| iterations(hash.split(':').nth(1)?));
        Self(counts.fold(0, |sum, count| sum.saturating_add(count.get())))
    }
}

/// Returns whether a password matches any stored hash. A mismatch takes the work of a `refusal`,
/// so that its time does not tell which hashes a user has, or whether there is such a user.
pub(super) fn matches_any(hashes: &[String], password: &[u8], refusal: Work) -> bool {
    let is_right = hashes.iter().any(|hash| verify(hash, password) == Some(true));
    if !is_right && let Some(rest) = NonZeroU32::new(refusal.0.saturating_sub(Work::of(hashes).0)) {
        let mut hash = [0; HASH_SIZE];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, rest, &[0; SALT_SIZE], password, &mut hash);
        black_box(hash);
    }
    is_right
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
        super::matches_any(hashes, password, Work::default())
    }

    #[test]
    fn a_refusal_takes_as_long_as_for_the_slowest_user() {
        let slow = |count: u32| format!("{METHOD}:{count}:00:00");
        let users = [vec![], vec!["00".repeat(32)], vec![slow(7)], vec![slow(ITERATIONS), slow(5)]];
        let refusal = |count| Work::of_refusal(users.iter().take(count).map(Vec::as_slice));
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
