//! What both requests and responses contain: bytes and scores, which JSON has no notation for.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::strict;

/// Bytes with more control characters, white space aside, are no text.
const ESCAPED_COUNT_MAX: usize = 64 << 10;

/// Bytes: as text where they are text, else in base 64.
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged, deny_unknown_fields, expecting = "expected a string, or an object with `base64`")]
pub enum Bytes {
    Text(String),
    Binary {
        #[serde(serialize_with = "encode", deserialize_with = "decode")]
        #[cfg_attr(test, schemars(with = "String", extend("contentEncoding" = "base64")))]
        base64: Vec<u8>,
    },
}

/// A number, or an infinity.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a number, `inf` or `-inf`")]
pub(crate) enum Score {
    Finite(f64),
    Infinite(#[serde(deserialize_with = "strict::word")] Infinity),
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum Infinity {
    #[serde(rename = "inf")]
    Positive,
    #[serde(rename = "-inf")]
    Negative,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Field {
    pub(crate) field: Bytes,
    pub(crate) value: Bytes,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct ScoredMember {
    pub(crate) member: Bytes,
    pub(crate) score: Score,
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        // JSON takes six bytes for a control character, and `SETRANGE` makes 64 MiB of zeros.
        let controls_count =
            || bytes.iter().filter(|byte| **byte < b' ' && !byte.is_ascii_whitespace()).count();
        if bytes.len() > ESCAPED_COUNT_MAX && controls_count() > ESCAPED_COUNT_MAX {
            return Self::Binary { base64: bytes };
        }
        match String::from_utf8(bytes) {
            Ok(text) => Self::Text(text),
            Err(error) => Self::Binary { base64: error.into_bytes() },
        }
    }
}

impl From<Bytes> for Vec<u8> {
    fn from(bytes: Bytes) -> Self {
        match bytes {
            Bytes::Text(text) => text.into_bytes(),
            Bytes::Binary { base64 } => base64,
        }
    }
}

impl From<api::Score> for Score {
    fn from(score: api::Score) -> Self {
        match score.get() {
            f64::INFINITY => Self::Infinite(Infinity::Positive),
            f64::NEG_INFINITY => Self::Infinite(Infinity::Negative),
            number => Self::Finite(number),
        }
    }
}

impl From<Score> for api::Score {
    fn from(score: Score) -> Self {
        let number = match score {
            Score::Finite(number) => number,
            Score::Infinite(Infinity::Positive) => f64::INFINITY,
            Score::Infinite(Infinity::Negative) => f64::NEG_INFINITY,
        };
        Self::new(number).expect("JSON has no NaN")
    }
}

fn encode<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn decode<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(from)?).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn show(bytes: &[u8]) -> Value {
        json!(Bytes::from(bytes.to_vec()))
    }

    fn read(value: &Value) -> Option<Vec<u8>> {
        Bytes::deserialize(value).ok().map(Vec::from)
    }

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
