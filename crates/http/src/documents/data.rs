//! The responses about keys and their values.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::values::{Bytes, Field, Score, ScoredMember};

/// A string, a field or a score with every live version.
#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Value"))]
pub struct VersionedValue {
    pub key: Bytes,
    pub value: Bytes,
    /// When it expires, in milliseconds since 1970; null for never.
    pub expires_ms: Option<u64>,
    /// Names exactly these versions; for Starling-Context of a write. Only a string has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// Changes with the value and the versions; for keeping one of them.
    pub tag: String,
    /// Concurrent values, the shown one first; increments are in `value` only.
    pub versions: Vec<Version>,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Version {
    /// Its name: NODE.INCARNATION.TAG:COUNTER.
    pub dot: String,
    pub time_ms: u64,
    pub value: Bytes,
}

/// The result of each change: the number added or removed, or the new value.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Numbers {
    /// Of a counter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<i64>,
    /// Of a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) length: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) score: Option<Score>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) added: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) removed: Option<i64>,
    /// Of a bounded counter; false if its value is too low.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) taken: Option<bool>,
}

/// A bounded counter, as far as this datacenter knows it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct BoundedCounter {
    pub(crate) value: u64,
    pub(crate) datacenters: Vec<DatacenterRights>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct DatacenterRights {
    pub(crate) name: String,
    /// The units that it may take without asking.
    pub(crate) rights: u64,
    /// What its next additions must pay off first.
    pub(crate) debt: u64,
    /// Rights that were given to it, and that it has not received yet.
    pub(crate) incoming: u64,
    /// It has no members left, so its rights are not part of the value.
    pub(crate) stranded: bool,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Members {
    pub(crate) members: Vec<Bytes>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Fields {
    pub(crate) fields: Vec<Field>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ScoredMembers {
    pub(crate) members: Vec<ScoredMember>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Elements {
    pub(crate) elements: Vec<Bytes>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct TextContent {
    pub(crate) text: String,
    /// In Unicode scalar values.
    pub(crate) length: u64,
    /// Names exactly this text; for `context` of an edit.
    pub(crate) context: String,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct EditedText {
    /// Of the stored text, with the edits of others.
    pub(crate) length: u64,
    /// If the request had a context: names the text of that context with these edits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) context: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Keys {
    pub keys: Vec<Key>,
    /// The cursor of the next page, which may be empty; null at the end.
    pub next: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Key {
    pub key: Bytes,
    pub r#type: &'static str,
}

/// A key of any type, in bounded size.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Summary {
    pub key: Bytes,
    pub r#type: &'static str,
    /// The bytes of a string, the characters of a text, or the elements of a collection.
    pub length: Option<u64>,
    /// Milliseconds until it expires; null for never.
    pub ttl_ms: Option<u64>,
    /// The beginning of its content. A string, a text and a counter are one element. A JSON
    /// document has one for each value, and hidden siblings follow under the same path.
    pub elements: Vec<ShownElement>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShownElement {
    /// A field, a scored member, the id of a stream's entry, or a path in a document.
    pub name: Option<Bytes>,
    pub value: Bytes,
    /// Whether the name or the value goes on.
    pub is_cut_off: bool,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Responses {
    pub(crate) responses: Vec<BatchedResponse>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct BatchedResponse {
    pub(crate) status: u16,
    /// In place of Starling-Context.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) body: Option<Value>,
}
