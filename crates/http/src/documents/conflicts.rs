//! Concurrent writes of which clients see only one.

use serde::{Deserialize, Serialize};

use super::values::Bytes;

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Conflicts {
    /// It may be empty although more pages follow.
    pub conflicts: Vec<Conflict>,
    /// The cursor of the next page; null after the last.
    pub next: Option<String>,
}

#[derive(Debug, Deserialize, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Conflict {
    pub keyspace: String,
    pub key: Bytes,
    /// The type that clients see.
    pub r#type: String,
    /// The field of a hash, the member of a sorted set, or the path in a document.
    pub element: Option<Bytes>,
    /// The other types that were written to the key; empty if it is values that conflict.
    pub hidden_types: Vec<String>,
}

impl From<api::Conflict> for Conflict {
    fn from(api::Conflict { keyspace, key, kind, element, hidden }: api::Conflict) -> Self {
        Self {
            keyspace: api::keyspace_name(keyspace),
            key: key.into(),
            r#type: kind.name().into(),
            element: element.map(Bytes::from),
            hidden_types: hidden.iter().map(|kind| kind.name().into()).collect(),
        }
    }
}
