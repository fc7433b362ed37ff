//! Dots, clocks, hybrid time and client contexts: the tracking of causality.
//!
//! A dot identifies one operation for ever. A clock is the exact set of dots that a replica has
//! fully applied. Hybrid time orders only concurrent operations. This crate does not depend on wall
//! clocks, node addresses or user data.

mod actor;
mod clock;
mod context;
mod counters;
mod dot;
pub mod format;
mod hybrid;
mod instant;
mod sealed;

pub use actor::{Actor, Incarnation, NodeId, Tag};
pub use clock::Clock;
pub use context::{Context, ContextError, ContextKey, ContextScope};
pub use counters::{Counters, Run};
pub use dot::{Dot, Dots};
pub use hybrid::{HybridClock, HybridTime, Millis, SKEW_BOUND_MS};
pub use instant::Instant;
pub use sealed::Sealed;
