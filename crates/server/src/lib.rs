//! The driver that runs a [`host::Host`] in production: sockets, TLS, threads, files, and the
//! machine's clocks.
//!
//! It implements the traits of [`host::platform`], and decides nothing about clients or data. One
//! thread runs all tasks. ARCHITECTURE.md has a table of the modules.

mod clock;
mod disk;
mod http_thread;
mod log;
mod net;
mod peers;
mod restore;
mod serve;
pub mod simulated;
mod system;
pub mod tls;

pub use config;
pub use disk::admin_reset::AdminReset;
pub use disk::identity::DirectoryError;
pub use http_thread::start_http_thread;
pub use log::start_logging;
pub use restore::RestoredDirectory;
pub use serve::joining::{Join, JoinError, join_request};
pub use serve::reload::Sources;
pub use serve::{ServeError, check_files, serve, stop_requested};

// The allocator's entry points are compiled where it is declared, and the profile `release` does
// not optimize the binary's own crate. For the same reason `serve` is not generic.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
