//! The documents about problems (RFC 9457).

use serde::Serialize;

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ProblemKind {
    /// The kind, described at this address.
    pub(crate) r#type: String,
    pub(crate) title: &'static str,
    pub(crate) status: u16,
    /// What can be done, and what state remains.
    pub(crate) advice: &'static str,
}

/// An RFC 9457 problem document.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Problem {
    #[serde(flatten)]
    pub(crate) kind: ProblemKind,
    pub(crate) detail: String,
    #[serde(flatten)]
    pub(crate) particulars: Particulars,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Particulars {
    /// The level that was not met.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) level: Option<&'static str>,
    /// How many owners the level needs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) needed: Option<usize>,
    /// How many owners there are.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) owners: Option<usize>,
    /// How many owners answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) answered: Option<usize>,
    /// The bound that was not met.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_staleness_ms: Option<u64>,
    /// Which parameter was wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parameter: Option<String>,
    /// Of a missing key: a write with it replaces nothing that was written since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) context: Option<String>,
    /// The repair that is under way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) repair: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shard: Option<u16>,
}
