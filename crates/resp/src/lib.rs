//! RESP2 and RESP3 bytes to frames and back: incremental, bounded, and without allocation on the
//! hot path.
//!
//! ```text
//! server   bytes in  -> Parser      -> Command  (ranges of the connection's own buffer)
//!          bytes out <- Writer      <- simple, bulk, array, map, double, ...
//! client   bytes out <- encode_command
//!          bytes in  -> Replies     -> Reply    (an owned tree)
//! ```
//!
//! This crate has no knowledge of commands, sockets or clocks. Any input gives frames or an error.
//! Lengths are checked before memory is allocated, so a hostile peer affects only its own
//! connection. Where it matters to clients, the bytes match Redis 7.2.

mod double;
mod limits;
mod number;
mod reply;
mod request;
mod writer;

pub use double::DoubleText;
pub use limits::{Limits, ReplyLimits, Trust};
pub use number::parse_integer;
pub use reply::{ParsedReply, Replies, Reply, ReplyError, ReplyParser};
pub use request::{Command, Parsed, Parser, ProtocolError, split_command};
pub use writer::{Aggregate, Deferred, Protocol, Writer, encode_command};
