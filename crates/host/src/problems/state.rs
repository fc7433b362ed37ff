//! What a node keeps between two looks at its problems.

use std::cell::RefCell;

use causality::{Instant, NodeId};
use cells::Keyspace;
use sorted::{VecMap, VecSet};

use super::list::List;
use super::trends::Trends;

#[derive(Debug, Default)]
pub(crate) struct Problems {
    pub(super) list: RefCell<List>,
    pub(super) trends: RefCell<Trends>,
    /// The peers that did not answer the last query. Gossip takes many seconds to tell that a
    /// process hangs, and the list must not call it well beside a table that lacks it.
    pub(super) unanswered: RefCell<VecSet<NodeId>>,
    pub(super) lacking_since: RefCell<VecMap<Lacking, Instant>>,
}

/// What a node can be without.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lacking {
    Primary,
    Writes(Keyspace),
}
