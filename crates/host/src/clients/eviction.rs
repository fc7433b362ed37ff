//! The host's part in holding a node to `maxmemory`, and the clients' other periodic work.

use std::rc::Rc;
use std::time::Duration;

use api::{Outcome, UserTag};
use node::{Event, Node};
use storage::DurableStore;
use wire::ClientMessage;

use crate::clients::Clients;

/// The polling interval.
const INTERVAL: Duration = Duration::from_millis(100);

/// Under a limit the store gets three eighths more than that, and this for its buffers.
const STORE_SIZE_MIN: u64 = 16 << 20;

/// The uses of keys may take this part of the store's budget, beside it: a larger one under a
/// limit, where they decide what stays.
const USES_PART: usize = 16;
const USES_PART_LIMITED: usize = 8;

/// Polls for lapsed leases, and keeps up what eviction needs, for ever.
pub(crate) async fn run(clients: Rc<Clients>) {
    loop {
        clients.shared.platform.sleep(INTERVAL).await;
        let now = clients.shared.platform.now();
        clients.maintain_subscriptions(now);
        clients.poll_subscribers(now);
        clients.hub.close_idle(now);
        clients.hub.recheck_changed(clients.view().me, now);
        clients.record_usage();
        clients.hub.sample_traffic(now);
        clients.maintain_cache(&mut clients.shared.node.borrow_mut());
        clients.deliver();
    }
}

impl Clients {
    fn maintain_cache(&self, node: &mut Node<DurableStore>) {
        // After the limit was lowered, the budget follows the data down.
        let size = self.hub.cache().bytes_max.map(|limit| limit.max(node.data_size().bytes));
        let budget =
            size.and_then(|size| usize::try_from(size + size / 8 * 3 + STORE_SIZE_MIN).ok());
        node.store_mut().limit_memory(budget);
        let part = if budget.is_some() { USES_PART_LIMITED } else { USES_PART };
        let size_max = node.store_mut().memory_bytes() / part;
        node.trim_uses(size_max);
        for (peer, reports) in node.take_use_reports() {
            self.send_to_peers(Some(peer), &ClientMessage::Used(reports));
        }
    }

    /// Counts the evictions of a turn, and makes those that must be calls.
    pub(crate) fn follow_evictions(&self, node: &mut Node<DurableStore>) {
        self.hub.note_evicted(node.take_evicted_count());
        let calls = node.take_evictions();
        if calls.is_empty() {
            return;
        }
        let shared = Rc::clone(&self.shared);
        let begin = |call| shared.caller.begin(UserTag::default(), call);
        let replies = Vec::from_iter(calls.into_iter().map(begin));
        self.shared.platform.spawn(Box::pin(async move {
            let mut has_failed = false;
            for reply in replies {
                let outcome = reply.await.outcome;
                // The node would ask again at once, and be refused again.
                if matches!(outcome, Outcome::Failed(_)) && !has_failed {
                    has_failed = true;
                    shared.platform.sleep(INTERVAL).await;
                }
                shared.node.borrow_mut().end_eviction(&outcome);
            }
            shared.inbox.push(Event::Woken);
        }));
    }
}
