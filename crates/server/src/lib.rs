//! The real world around a node: sockets, disk, clock, configuration, shutdown.
//!
//! ```text
//! clients -> Clients --+                                +-> replies to Clients
//!                      +-> Inbox -> Turns (node, store) +
//! peers   -> Peers   --+                                +-> messages to Peers
//! ```
//!
//! One thread does everything, and tasks queue events for the node in the inbox. All decisions
//! about consistency are made by the node. ARCHITECTURE.md has a table of the modules.

mod background_tasks;
mod caller;
mod clients;
mod clock;
pub mod config;
mod convergence;
mod evictable;
mod eviction;
mod http;
mod identity;
mod inbox;
mod joining;
mod kept_time;
mod log;
mod members;
mod neighbours;
mod open_files;
mod peers;
mod predicting;
mod records;
mod renewal;
mod repairing;
mod serve;
mod signal;
mod socket;
mod space;
mod stall;
mod status;
mod store;
pub mod tls;
mod tracing;
mod turns;
mod view;
mod wait_converged;

pub use identity::DirectoryError;
pub use joining::{Join, JoinError, join_request};
pub use log::{Format, Level, Logging};
pub use serve::{ServeError, serve};
