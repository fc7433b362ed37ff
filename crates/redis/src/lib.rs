//! The Redis surface: the command table and one file per family; arguments become calls, and
//! outcomes become one reply.
//!
//! ```text
//! bytes -> resp::Parser -> arguments -> begin  -> Calls    -> the node -> outcomes
//!                                       |      -> Reply, Close              |
//!                                       +--- another round of Calls <-+     |
//! bytes <- resp::Writer <------------------------------------- finish <-----+
//! ```
//!
//! Invariants: every command gives exactly one reply, in the protocol in use when it arrived; a
//! refused command has changed nothing and called nothing; the calls of one round write different
//! keys or only read, so that a driver may make them all at once.
//!
//! This crate has no access to nodes, peers, sockets or clocks. A command is defined by its row in
//! the table, which dispatch, `COMMAND` and the documentation all read.

mod args;
mod assembly;
mod atomic;
mod command;
mod content;
mod dispatch;
mod dump;
mod expiry;
mod facts;
mod families;
mod glob;
mod hub;
mod keyspec;
mod meter;
mod now;
mod point_commands;
mod refusal;
mod rounds;
mod session;
mod slot;
mod step;
mod table;
mod turn;
mod users;
mod view;

pub use atomic::{Execution, RunningScript, World, script_operation};
pub use dispatch::begin;
pub use hub::tracking::Origin;
pub use hub::{
    Awaited, BusyScript, Classes, ClientAction, ClientHub, CpuTime, Eviction, ExpirySample, Fed,
    KeyEvent, Kind, Push, Said, Unblocking, Wakes, events_of, fed_by,
};
pub use meter::{Meter, Named, Notes};
pub use now::Now;
pub use point_commands::{PointCommand, item_ahead};
pub use refusal::{BUSY_FUNCTION, BUSY_SCRIPT};
pub use rounds::{Blocked, Pending, SpreadWanted, finish};
pub use session::login::finish_login;
pub use session::{ClientId, Session};
pub use step::{Question, Secret, Step, UsersChange};
pub use users::{DEFAULT_USER, Denial, Guard, RuleError, User, Users, Wish};
pub use view::{ClusterNode, ClusterView, Liveness, SlotRange};
