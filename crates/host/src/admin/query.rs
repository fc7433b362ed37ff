//! What the drivers of nodes ask and tell each other.

use http::documents::events::Event;
use serde::{Deserialize, Serialize};

use crate::metadata::accounts::Tombstones;
use crate::metadata::local_copy::Pairs;
use crate::metadata::record::Versioned;
use crate::problems::list::Word;
use crate::requests::Rate;

/// A node that does not know a query answers null.
#[derive(Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub(crate) enum PeerQuery {
    // Reports on the peer itself.
    Report,
    Status,
    Traffic,
    Measurements,
    Transfers,
    Backup,
    Queues,
    Crossings,
    Connections,
    Problems { word: Word, is_fresh: bool },
    Partition { between: [String; 2], age_ms: u64 },

    // Which writes it has.
    Trace { keyspace: u32, key: String },
    Applied { shard: u16, dots: Vec<String> },
    Holders { token: String },
    Converged { age_ms: u64 },

    // News.
    Load { node: u32, rate: Rate },
    Convergence { buckets: Vec<(u64, u64)> },
    Events { events: Vec<Event> },
    Records,
    Parameters { fields: Vec<Versioned> },
    Keyspaces { fields: Vec<Versioned> },
    Users { question: Question },

    // Orders.
    Clients { order: Vec<u8>, time: u64 },
    Promote,
    GiveUpLostShards,
    EndScript { is_function: bool },
}

/// What nodes ask each other about users.
#[derive(Deserialize, Serialize)]
pub(crate) enum Question {
    /// Answered by its copy of them.
    Copy,
    Hold {
        versions: Pairs,
        /// The node whose files were used to reset the user `default`.
        reset_at: Option<u32>,
    },
    /// Answered by those of them that the peer has too.
    Tombstones(Tombstones),
}
