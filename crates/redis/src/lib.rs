//! The Redis API: the command table, and one file per command family. Arguments become calls, and
//! their outcomes become one reply.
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

mod access;
mod args;
mod atomic;
mod client_info;
mod clock;
mod cluster_view;
mod command;
mod command_timer;
mod comparison;
mod continuation;
mod dispatch;
mod dump;
mod expiry;
mod export;
mod families;
mod glob;
mod hub;
mod keyspec;
mod memory;
mod monitors;
mod mutation;
mod permissions;
mod plain;
mod refusal;
mod reply;
mod request;
mod request_class;
mod roles;
mod row;
mod session;
mod slot;
mod step;
mod syntax;
mod table;
mod users;
mod whole_value;
mod work;

pub use atomic::execution::Execution;
pub use atomic::named_keys::{keys_of, list_keys};
pub use atomic::running_script::RunningScript;
pub use atomic::script_forwarding::script_operation;
pub use atomic::world::World;
pub use client_info::ClientId;
pub use clock::Now;
pub use cluster_view::{ClusterHealth, ClusterNode, ClusterView, Liveness, SlotRange};
pub use command_timer::{CommandRow, CommandTimer, SlowLogArgs, has_secret};
pub use continuation::{AcksWanted, Blocked, OnDoubt, Pending, finish};
pub use dispatch::{bears_on_messages, begin};
pub use export::local::{LocalExport, Selection, SetAside};
pub use glob::matches_exactly;
pub use hub::channels::Topic;
pub use hub::command_stats::SlowEntry;
pub use hub::crossings::Crossing;
pub use hub::orders::{ClientFilter, ClientOrder, FoundClients};
pub use hub::outage::Outage;
pub use hub::settings::parse_memory;
pub use hub::tracking::Origin;
pub use hub::{
    ClientAction, ClientHub, ExpirySample, Message, ProcessUsage, Push, Traffic, Transfers,
    UnblockReason, check_parameter, is_cluster_parameter, is_parameter, is_tuning_parameter,
};
pub use memory::{Account, Charge, MemoryBudget, MemoryLimits, OverBudget};
#[cfg(feature = "mutation")]
pub use mutation::Mutation;
pub use plain::{
    PlainCommand, PlainReply, PlainRules, PlainSettings, Prepared, Target, prefetch_target,
};
pub use refusal::{BUSY_FUNCTION, BUSY_SCRIPT, write_failure};
pub use request_class::{Ending, RequestClass};
pub use session::Session;
pub use session::login::{Proof, finish_login};
pub use step::{Query, Secret, Step, UsersChange};
pub use users::{
    AccessRequest, DEFAULT_USER, Denial, Guard, RuleError, Selector, USERS_UNKNOWN, User, Users,
    is_restriction, join_selectors,
};
pub use work::{Share, Work};
