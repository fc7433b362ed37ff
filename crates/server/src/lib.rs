//! The driver that runs a node in production: sockets, disk, clock, configuration, shutdown.
//!
//! ```text
//! clients -> Clients --+                                +-> replies to Clients
//!                      +-> Inbox -> Turns (node, store) +
//! peers   -> Peers   --+                                +-> messages to Peers
//! ```
//!
//! One thread does everything, and tasks queue events for the node in the inbox. All decisions
//! about consistency are made by the node. ARCHITECTURE.md has a table of the modules.

mod admin;
mod clients;
mod clock;
pub mod config;
mod disk;
mod http;
mod log;
mod metadata;
mod net;
mod peers;
mod serve;
mod shared;
mod throttle;
pub mod tls;
mod turns;

pub use disk::identity::DirectoryError;
pub use log::{Format, Level, Log};
pub use serve::joining::{Join, JoinError, join_request};
pub use serve::{ServeError, serve};
