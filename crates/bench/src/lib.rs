//! A load generator for the Redis protocol. It measures throughput, latency, errors and server CPU.
//!
//! In a *closed loop*, every connection sends as soon as it has a reply, which finds the peak
//! throughput. In an *open loop*, requests are due at a fixed rate and latency counts from the due
//! time, which avoids coordinated omission.
//!
//! A few threads serve all connections, each as it becomes ready.

mod clock;
mod connection;
mod keys;
mod load;
mod mix;
mod requests;
mod results;
mod server_cpu;
mod worker;

pub use connection::LoadError;
pub use keys::{Distribution, Keys};
pub use load::{Plan, run};
pub use mix::{Mix, MixError};
pub use requests::Encoder;
pub use results::{Point, Results, Statistics};
