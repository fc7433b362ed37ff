//! Read-only views across the components, for status, health checks and the dashboard.

pub(crate) mod coverage;
pub(crate) mod crossing;
pub(crate) mod homes;
pub(crate) mod introspection;
pub(crate) mod members;
pub(crate) mod readiness;
pub(crate) mod status;
pub(crate) mod trace;
