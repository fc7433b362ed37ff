//! How bytes, dots and times are written in JSON documents.

use api::Score;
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

/// A score: a number, or `"inf"` and `"-inf"`, which JSON has no numbers for.
pub(crate) fn score(score: Score) -> Value {
    let number = score.get();
    match (number.is_finite(), number > 0.0) {
        (true, _) => json!(number),
        (false, true) => json!("inf"),
        (false, false) => json!("-inf"),
    }
}

/// Reads a score as [`score`] writes it.
pub(crate) fn read_score(value: &Value) -> Option<Score> {
    let number = match value.as_str() {
        Some("inf") => f64::INFINITY,
        Some("-inf") => f64::NEG_INFINITY,
        Some(_) => return None,
        None => value.as_f64()?,
    };
    Score::new(number)
}

/// Reads bytes as [`show`] writes them; `None` if malformed.
pub(crate) fn read(value: &Value) -> Option<Vec<u8>> {
    match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Object(members) if members.len() == 1 => {
            BASE64_STANDARD.decode(members.get("base64")?.as_str()?).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_data_is_encoded() {
        assert_eq!(show(b"plain"), json!("plain"));
        assert_eq!(show(b"\xff"), json!({ "base64": "/w==" }));
    }

    #[test]
    fn values_round_trip_and_invalid_ones_are_rejected() {
        for length in 0..40 {
            let bytes: Vec<u8> = (0..length).map(|index| 255 - index * 3).collect();
            assert_eq!(read(&show(&bytes)), Some(bytes));
        }
        for invalid in ["a", "Zg=", "Zg", "Zh==", "Z===", "====", "Zg==Zg==", "Zm9=", "Z g="] {
            assert_eq!(read(&json!({ "base64": invalid })), None, "{invalid}");
        }
        for invalid in [json!(1), json!(null), json!(["a"]), json!({ "base64": 1 }), json!({})] {
            assert_eq!(read(&invalid), None, "{invalid}");
        }
    }
}
