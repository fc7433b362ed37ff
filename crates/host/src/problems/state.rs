//! What a node keeps between two looks at its problems.

use std::cell::RefCell;
use std::collections::BTreeMap;

use causality::{Instant, NodeId};

use super::list::List;
use super::trends::Trends;

#[derive(Debug, Default)]
pub(crate) struct Problems {
    pub(super) list: RefCell<List>,
    pub(super) trends: RefCell<Trends>,
    /// When the peers were asked that did not answer last time. Gossip takes seconds to tell that a
    /// process hangs, and the list must not call it well beside a table that lacks it.
    pub(super) unanswered: RefCell<BTreeMap<NodeId, Instant>>,
}
