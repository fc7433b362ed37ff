//! Client contexts: the exact dots that a client has read, encoded as an opaque token.
//!
//! A context lists individual dots, not a version vector, so it never covers a version that the
//! client has not read. A keyed hash binds it to one cluster, shard and key, because a context that
//! lists future dots would supersede writes before they are made.
//!
//! ```text
//! version 1 B | count varint
//!   | count x (node varint, incarnation 4 B, counter varint)
//!   | [length varint | additions | [clock of patches]] | hash 8 B
//! ```

use std::fmt;
use std::hash::Hasher;

use codec::{DecodeError, Reader, put_slice, put_varint};
use siphasher::sip::SipHasher24;
use thiserror::Error;

use crate::format::{put_clock, read_clock};
use crate::{Actor, Clock, Dot};

const FORMAT: u8 = 1;
const MAC_SIZE: usize = 8;
const ADDITIONS_SIZE_MAX: usize = 64 << 10;

/// What a client has read of one key: the dots of the versions it was shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Context {
    /// The dots, ascending, each once.
    pub dots: Vec<Dot>,
    /// The encoded counter increments that the client read; empty if there were none.
    pub additions: Vec<u8>,
    /// The edits of a long string that the client read.
    pub patches: Clock,
}

/// What a context is valid for; not sent, but covered by the hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ContextScope {
    /// The cluster that issued it.
    pub cluster: u64,
    /// The shard of the key.
    pub shard: u16,
    /// The hash of the key with its keyspace.
    pub key: u64,
}

/// The cluster's secret key for the MACs of contexts and session tokens.
#[derive(Clone)]
pub struct ContextKey([u8; 16]);

impl fmt::Debug for ContextKey {
    /// Never shows the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ContextKey(..)")
    }
}

/// Why a context was refused. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ContextError {
    /// The bytes are not a context.
    #[error("this is not a context: {0}")]
    Malformed(#[from] DecodeError),
    /// The hash does not match: another key, shard or cluster, or the bytes were changed.
    #[error("this context was not issued for this key of this cluster")]
    Foreign,
}

impl ContextKey {
    /// Wraps the cluster's secret.
    #[must_use]
    pub const fn new(secret: [u8; 16]) -> Self {
        Self(secret)
    }

    /// Computes the MAC of `bytes`; `label` separates different uses of the same secret.
    #[must_use]
    pub fn mac(&self, label: &str, bytes: &[u8]) -> u64 {
        let mut hasher = SipHasher24::new_with_key(&self.0);
        hasher.write_u64(label.len() as u64);
        hasher.write(label.as_bytes());
        hasher.write(bytes);
        hasher.finish()
    }
}

impl Context {
    /// The most dots one context may name: far above the sibling limit of a register.
    pub const DOTS_MAX: usize = 1_024;

    /// Builds the context of a read. Above the limit only the lowest dots are kept, which is safe:
    /// the client then supersedes fewer versions than it read.
    #[must_use]
    pub fn new(dots: impl IntoIterator<Item = Dot>) -> Self {
        let mut dots: Vec<Dot> = dots.into_iter().collect();
        dots.sort_unstable();
        dots.dedup();
        dots.truncate(Self::DOTS_MAX);
        Self { dots, additions: Vec::new(), patches: Clock::new() }
    }

    /// Encodes the context with a MAC that binds it to `scope`.
    #[must_use]
    pub fn seal(&self, key: &ContextKey, scope: ContextScope) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.dots.len() * 10 + 16);
        out.push(FORMAT);
        put_varint(&mut out, self.dots.len() as u64);
        for dot in &self.dots {
            let (high, low) = dot.actor.halves();
            put_varint(&mut out, u64::from(high));
            out.extend_from_slice(&low.to_le_bytes());
            put_varint(&mut out, dot.counter);
        }
        if !self.additions.is_empty() || !self.patches.is_empty() {
            put_slice(&mut out, &self.additions);
        }
        if !self.patches.is_empty() {
            put_clock(&mut out, &self.patches);
        }
        scope.sign(key, out)
    }

    /// Verifies and decodes a context.
    ///
    /// # Errors
    /// [`ContextError`]: malformed, or issued for something else, or changed.
    pub fn open(bytes: &[u8], key: &ContextKey, scope: ContextScope) -> Result<Self, ContextError> {
        Ok(Self::decode(scope.verify(key, bytes)?)?)
    }

    fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        if reader.byte()? != FORMAT {
            return Err(DecodeError::Unknown("context format"));
        }
        let count = reader.count("context", Self::DOTS_MAX)?;
        let mut dots = Vec::new();
        for _ in 0..count {
            let dot = decode_dot(&mut reader)?;
            if dots.last().is_some_and(|last| *last >= dot) {
                return Err(DecodeError::Inconsistent("order of dots"));
            }
            dots.push(dot);
        }
        let mut additions = Vec::new();
        if !reader.is_empty() {
            additions.extend_from_slice(reader.slice("additions", ADDITIONS_SIZE_MAX)?);
        }
        let patches = if reader.is_empty() { Clock::new() } else { read_clock(&mut reader)? };
        reader.finish()?;
        Ok(Self { dots, additions, patches })
    }
}

impl ContextScope {
    /// Appends the MAC that binds `body` to this scope. Its first byte must name its format.
    #[must_use]
    pub fn sign(self, key: &ContextKey, mut body: Vec<u8>) -> Vec<u8> {
        let mac = self.mac(key, &body);
        body.extend_from_slice(&mac.to_le_bytes());
        body
    }

    /// Returns the body of what [`Self::sign`] returned.
    ///
    /// # Errors
    /// [`ContextError`]: too short, or issued for something else, or changed.
    pub fn verify<'a>(self, key: &ContextKey, bytes: &'a [u8]) -> Result<&'a [u8], ContextError> {
        let (body, mac) = bytes.split_last_chunk::<MAC_SIZE>().ok_or(DecodeError::Truncated)?;
        // SipHash of a 128-bit secret: a guess succeeds once in 2^64, and a wrong one reveals no
        // more than "wrong", so an ordinary comparison is enough.
        if self.mac(key, body) != u64::from_le_bytes(*mac) {
            return Err(ContextError::Foreign);
        }
        Ok(body)
    }

    fn mac(self, key: &ContextKey, body: &[u8]) -> u64 {
        let mut bound = Vec::with_capacity(body.len() + 18);
        bound.extend_from_slice(&self.cluster.to_le_bytes());
        bound.extend_from_slice(&self.shard.to_le_bytes());
        bound.extend_from_slice(&self.key.to_le_bytes());
        bound.extend_from_slice(body);
        key.mac("context", &bound)
    }
}

fn decode_dot(reader: &mut Reader<'_>) -> Result<Dot, DecodeError> {
    let high = u32::try_from(reader.varint()?).map_err(|_| DecodeError::Number)?;
    let low = u32::from_le_bytes(reader.array()?);
    let counter = reader.varint()?;
    if counter == 0 {
        return Err(DecodeError::Inconsistent("counter"));
    }
    Ok(Dot::new(Actor::from_halves(high, low), counter))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Incarnation, NodeId, Tag};

    const SCOPE: ContextScope = ContextScope { cluster: 7, shard: 3, key: 99 };

    fn key() -> ContextKey {
        ContextKey::new([5; 16])
    }

    fn sample(count: u64) -> Context {
        let dot = |n| Dot::new(Actor::new(NodeId(3), Incarnation(200_000_000)), n + 100_000);
        Context::new((0..count).map(dot))
    }

    #[test]
    fn round_trips_and_stays_small() {
        for count in [0, 1, 2, 10, 1_024] {
            let context = sample(count);
            let bytes = context.seal(&key(), SCOPE);
            let patches = context.dots.iter().copied().collect();
            let patched = Context { patches, ..context.clone() };
            assert_eq!(Context::open(&patched.seal(&key(), SCOPE), &key(), SCOPE), Ok(patched));
            let added = Context { additions: b"-12.5".to_vec(), ..context.clone() };
            assert_eq!(Context::open(&added.seal(&key(), SCOPE), &key(), SCOPE), Ok(added));
            assert_eq!(Context::open(&bytes, &key(), SCOPE), Ok(context));
            assert!(bytes.len() as u64 <= 16 + 10 * count, "{count}: {}", bytes.len());
        }
        let actor = Actor::new(NodeId(3), Incarnation(7)).with_tag(Tag(0xabcd));
        let tagged = Context::new([Dot::new(actor, 1)]);
        assert_eq!(Context::open(&tagged.seal(&key(), SCOPE), &key(), SCOPE), Ok(tagged));
        assert_eq!(sample(5_000).dots.len(), Context::DOTS_MAX);
    }

    #[test]
    fn another_scope_or_secret_or_any_changed_bit_is_refused() {
        let bytes = sample(2).seal(&key(), SCOPE);
        for scope in [
            ContextScope { cluster: 8, ..SCOPE },
            ContextScope { shard: 4, ..SCOPE },
            ContextScope { key: 98, ..SCOPE },
        ] {
            assert_eq!(Context::open(&bytes, &key(), scope), Err(ContextError::Foreign));
        }
        let other = ContextKey::new([6; 16]);
        assert_eq!(Context::open(&bytes, &other, SCOPE), Err(ContextError::Foreign));
        for bit in 0..bytes.len() * 8 {
            let mut forged = bytes.clone();
            forged[bit / 8] ^= 1 << (bit % 8);
            assert!(Context::open(&forged, &key(), SCOPE).is_err(), "bit {bit}");
        }
        for length in 0..bytes.len() {
            assert!(
                Context::open(&bytes[..length], &key(), SCOPE).is_err(),
                "truncated at {length}"
            );
        }
    }

    #[test]
    fn garbage_is_an_error() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..20_000 {
            let bytes: Vec<u8> = (0..rng.usize(0..64)).map(|_| rng.u8(..)).collect();
            assert!(Context::open(&bytes, &key(), SCOPE).is_err());
        }
    }
}
