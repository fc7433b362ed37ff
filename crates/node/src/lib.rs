//! One node: coordination, levels, replication, exchange; a deterministic machine.
//!
//! Events go in, messages and replies come out through the [`Outbox`]; [`Node::next_deadline`]
//! says when it wants to be woken. There is no clock, socket, file, thread or hidden randomness
//! inside: the same machine runs in the server and in the simulator.
//!
//! The driver's duty: what a turn wrote to the store must be handed to the disk (as the flush
//! policy says) before the messages and replies of that turn leave the node.

mod batches;
mod calls;
mod changes;
mod config;
mod contexts;
mod coverage;
mod event;
mod exchange;
mod execute;
mod fallback_nodes;
mod fallbacks;
mod forwarding;
mod freshness;
mod hints;
mod housekeeping;
mod incarnations;
mod introspection;
mod latencies;
mod ledger;
mod levels;
mod membership;
mod mutation;
mod node;
mod passing;
pub mod pbs;
mod peers;
mod point_operations;
mod prefetch;
mod primaries;
mod questions;
mod readiness;
mod receipts;
mod relays;
mod repairs;
mod requests;
mod sealing;
mod sessions;
mod shard_set;
mod shard_state;
mod shards;
mod snapshot_sync;
mod startup;
mod status;
mod time;
mod topology;
mod trace;
mod transfers;
mod verification;
mod waiting_ops;
mod whole_commands;
mod works;
mod writes;

pub use config::{
    Config, CoordinationConfig, GossipConfig, MemberConfig, Origin, QuorumMode, ReadRepair,
};
pub use coverage::Coverage;
pub use event::{Event, Outbox, RequestId};
pub use exchange::ExchangeCounts;
pub use fallbacks::{is_fallback_actor, is_late_name};
pub use forwarding::HedgeCounts;
pub use hints::HintCounts;
pub use housekeeping::LeftoverCounts;
pub use incarnations::{incarnation_after, incarnation_at};
pub use introspection::Introspection;
pub use ledger::{Arrivals, Histogram, LedgerReport, Micros, PeerLag, Reads};
pub use membership::{
    Admission, ChangeError, Copies, Forecast, Liveness, Loss, MemberChange, MemberStatus,
};
#[cfg(feature = "mutation")]
pub use mutation::Mutation;
pub use node::{Node, OpenError};
pub use passing::{Holding, KeyOf};
pub use primaries::PrimaryCounts;
pub use readiness::NotReady;
pub use relays::RelayCounts;
pub use repairs::RepairCounts;
pub use sessions::Written;
pub use status::{Delivered, Kept, PeerStatus, Status};
pub use time::{ClockNotice, ClockStatus, Clocks, KeptTime, Standing};
pub use trace::{Trace, TracedVersion};
pub use transfers::Progress;
pub use verification::{
    AcceptError, Notice, Repair, RepairError, Soundness, VerificationConfig, VerificationCounts,
    VerificationStatus,
};
pub use whole_commands::{Span, WholeCommand};
pub use works::{Work, WorkKind};
