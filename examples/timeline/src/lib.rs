//! An example application: a timeline (post, fan out, read) on two datacenters.
//!
//! Read `user.rs` first: it is the whole application. `cluster.rs` starts Starling for it.

mod cluster;
mod user;

pub use cluster::{HERE, THERE, start, trace};
pub use user::{Post, User};
