//! Expiry and eviction: publishes events for expired keys, and evicts keys when a limit is set.
//!
//! Both are done by the node responsible for the shard, so each key is reported once and owners do
//! not evict different keys. Eviction is an ordinary delete that is also counted and reported.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use api::{Call, CallOrder, Level, Operation, Outcome};
use node::KeyOf;
use redis::{ClientHub, Eviction, KeyEvent};

use crate::clients::Clients;
use crate::turns::caller::Caller;

/// The polling interval, and so the delay with which an expiry may be reported.
const INTERVAL: Duration = Duration::from_millis(100);
/// The most keys that are removed at once.
const BATCH_MAX: u128 = 256;

/// Polls for expired keys and memory pressure, for ever.
pub(crate) async fn run(clients: Rc<Clients>) {
    let (hub, node, caller) = (&clients.hub, &clients.shared.node, &clients.shared.caller);
    let mut from = clients.shared.now().time;
    loop {
        clients.shared.platform.sleep(INTERVAL).await;
        let until = clients.shared.now().time;
        if hub.publishes_expiries() {
            let ended = node.borrow_mut().ended(from, until);
            ended.into_iter().for_each(|key| hub.publish_event(&KeyEvent::expired(key)));
        }
        clients.maintain_subscriptions(
            &mut node.borrow_mut(),
            clients.shared.platform.now(),
            from,
            until,
        );
        hub.recheck_changed(clients.view().me, clients.shared.platform.now());
        from = until.max(from);
        hub.set_usage(
            |keyspace| node.borrow().key_count_of(keyspace),
            node.borrow().data_size().bytes,
        );
        while let Some(eviction) = hub.eviction() {
            let leaving = choose(&clients, eviction);
            if leaving.is_empty() || remove(hub, caller, leaving).await == 0 {
                break;
            }
        }
        clients.deliver();
    }
}

/// Chooses about enough keys to get below the memory limit.
fn choose(clients: &Clients, eviction: Eviction) -> BTreeSet<KeyOf> {
    let mut node = clients.shared.node.borrow_mut();
    let holding = node.data_size();
    let excess = u128::from(holding.bytes.saturating_sub(eviction.bytes_max));
    let count = (excess * u128::from(holding.key_count)).div_ceil(u128::from(holding.bytes.max(1)));
    let count = usize::try_from(count.min(BATCH_MAX)).unwrap_or_default();
    node.choose_evicted(
        clients.shared.platform.now(),
        eviction.leaving,
        (clients.shared.platform.steady().0, count),
    )
}

/// Deletes keys with ordinary calls; returns how many were deleted.
async fn remove(hub: &ClientHub, caller: &Rc<Caller>, keys: BTreeSet<KeyOf>) -> usize {
    let removals = keys.into_iter().map(|(keyspace, key)| {
        let call = Call {
            keyspace,
            key: key.clone(),
            read: Level::One,
            write: Level::One,
            session: None,
            staleness: None,
            order: CallOrder::Primary,
            operation: Operation::Delete,
        };
        ((keyspace, key), caller.begin(call))
    });
    let mut count = 0;
    for (key, removal) in removals.collect::<Vec<_>>() {
        if removal.await.outcome == Outcome::Integer(1) {
            hub.note_evicted();
            hub.publish_event(&KeyEvent::evicted(key));
            count += 1;
        }
    }
    count
}
