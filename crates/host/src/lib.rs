//! All that lies between a socket and the node: connections, pipelines, blocked clients, running
//! transactions, users, and the turns that hold output until it is on disk.
//!
//! ```text
//! Stream -> Clients, Http --+                                +-> replies to Streams
//!                           +-> Inbox -> Turns (node, store) +
//! peers --------------------+                                +-> messages to Links
//! ```
//!
//! The crate is pure: time, tasks, other threads, sockets and files are behind the traits of
//! [`platform`]. `server` implements them with the operating system, [`simulated`] with virtual
//! time. ARCHITECTURE.md has a table of the modules.

mod admin;
mod clients;
mod config;
mod error;
mod evictable;
mod fetching;
mod host;
mod http;
mod metadata;
mod mutation;
mod pipe;
pub mod platform;
mod problems;
mod requests;
mod shared;
mod signal;
pub mod simulated;
mod space;
mod throttle;
mod timeline;
mod turns;

pub use self::http::connection::accept_http;
pub use self::http::port::{
    EventWriter, HttpAnswer, HttpClient, HttpOptions, HttpPort, HttpService,
};
pub use admin::members::{TRY_AGAIN, cluster_name, proof};
pub use admin::users::RESET_FILE;
pub use config::Config;
pub use config::member::{Address, Member};
pub use error::HostError;
pub use evictable::{Evictable, EvictableConnections};
pub use host::Host;
pub use metadata::passwords::hash_password;
#[cfg(feature = "mutation")]
pub use mutation::Mutation;
pub use pipe::Pipe;
pub use problems::symptoms::span;
pub use throttle::Throttle;
pub use turns::inbox::Inbox;
pub use turns::pauses::{Activity, BUSY_INTERVAL, Watch};
