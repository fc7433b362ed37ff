//! How bytes, dots and times are written in JSON documents.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use causality::Dot;
use serde_json::{Value, json};

/// Bytes as a string if they are UTF-8, and otherwise as `{"base64": "..."}`.
#[must_use]
pub fn show(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => json!(text),
        Err(_) => json!({ "base64": BASE64_STANDARD.encode(bytes) }),
    }
}

/// A dot as `NODE.INCARNATION:COUNTER`.
#[must_use]
pub fn dot(dot: Dot) -> String {
    format!("{}.{}:{}", dot.actor.node().0, dot.actor.incarnation().0, dot.counter)
}
