//! The cluster's secret, and those that are accepted beside it while it is rotated.

use std::fmt;

use causality::ContextKey;
use xxhash_rust::xxh3::xxh3_128;

/// One secret for each line of a text. A node uses the first, and accepts all.
///
/// Invariant: there is a first one. It is empty if no secret is set.
#[derive(Clone, PartialEq, Eq)]
pub struct Secrets(Vec<String>);

impl Secrets {
    /// Takes the lines that are not blank, without surrounding whitespace.
    pub fn parse(text: &str) -> Self {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let lines: Vec<String> = lines.map(str::to_owned).collect();
        Self(if lines.is_empty() { vec![String::new()] } else { lines })
    }

    /// Returns the key that contexts, session tokens and requests to join are hashed with.
    #[must_use]
    pub fn key(&self) -> ContextKey {
        key_of(self.used())
    }

    /// Returns the keys that are accepted beside it.
    pub fn other_keys(&self) -> Vec<ContextKey> {
        self.accepted().skip(1).map(key_of).collect()
    }

    /// Returns the secret that this node proves.
    pub fn used(&self) -> &str {
        &self.0[0]
    }

    /// Returns the secrets that peers may prove, the used one first.
    pub fn accepted(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether no secret is set.
    pub fn is_empty(&self) -> bool {
        self.used().is_empty()
    }
}

impl fmt::Debug for Secrets {
    /// Never shows them.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secrets(..)")
    }
}

fn key_of(secret: &str) -> ContextKey {
    ContextKey::new(xxh3_128(secret.as_bytes()).to_le_bytes())
}
