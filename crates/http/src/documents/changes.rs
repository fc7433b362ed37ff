//! The feed of changes.

use serde::{Deserialize, Serialize};

use super::values::Bytes;

/// What of the feed a user gets.
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FeedAccess {
    /// A change is for the user if one of these has both its type and its key.
    pub selectors: Vec<FeedSelector>,
    /// Whether any password, or none, would have been accepted.
    pub needs_no_password: bool,
}

/// What the root permissions of a user, or one of its selectors, allow.
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FeedSelector {
    /// The types whose commands the user may run.
    pub types: Vec<String>,
    /// The patterns of the keys that the user may read.
    pub keys: Vec<Bytes>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Changes {
    pub changes: Vec<Change>,
    /// The position to go on from.
    pub next: String,
}

/// One change of a key, or of one of its elements.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Change {
    /// Where to go on after it. The data that a reader begins with has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<String>,
    /// In milliseconds since 1970.
    pub time: u64,
    /// The node that made the write.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<u32>,
    pub keyspace: String,
    pub key: Bytes,
    pub r#type: String,
    /// `set`, `removed` (an element), `expiry` (the key's has changed), `deleted` or `expired`.
    pub change: &'static str,
    /// A field, a member, a stream's id, a list's position in sorting order, or a bitmap's offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub element: Option<Bytes>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old: Option<ChangedValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new: Option<ChangedValue>,
    /// When the key expires, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiry: Option<u64>,
    /// When the field expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub element_expiry: Option<u64>,
    /// There if concurrent values remain beside the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub siblings: Option<bool>,
    /// There if the new value is too large for the feed, and is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_large: Option<bool>,
}

/// A value; of a stream's entry, its fields and values in turn.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum ChangedValue {
    One(Bytes),
    Fields(Vec<Bytes>),
}
