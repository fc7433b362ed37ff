//! Remembers across a restart that the node is unordered: its log and rows still are.

use causality::Instant;
use node::Node;
use storage::DurableStore;

use crate::platform::Directory;

/// The file in the data directory. It is empty, or absent, while the node is ordered.
const FILE: &str = "unordered";

const TEXT: &str = "A repair has suspended causal order at this node.\n";

pub(crate) fn was_unordered(directory: &dyn Directory) -> bool {
    directory.read(FILE).is_some_and(|text| !text.is_empty())
}

/// Saves a change before the turn is logged. On a full disk it is tried again with the next.
pub(super) fn save(directory: &dyn Directory, saved: &mut bool, is_unordered: bool) {
    if *saved != is_unordered && directory.write(FILE, if is_unordered { TEXT } else { "" }).is_ok()
    {
        *saved = is_unordered;
    }
}

/// Has the log's next marks record the time, and whether the node is unordered.
pub(crate) fn stamp(node: &mut Node<DurableStore>, now: Instant) {
    let (time, is_unordered) = (node.time(now), node.is_unordered());
    node.store_mut().set_time(time.0, is_unordered);
}
