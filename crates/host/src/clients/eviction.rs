//! Evicts keys when a limit is set, and does the clients' other periodic work.
//!
//! The node that maintains a shard evicts from it, so that owners do not evict different keys. An
//! eviction is an ordinary delete under another name. Under every policy, expired keys go first.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use api::{Batch, Call, CallOrder, ChangeKind, Level, Operation, Outcome, Part, UserTag};
use node::{Event, KeyOf};
use redis::{ClientHub, Eviction};

use crate::clients::Clients;
use crate::shared::Shared;
use crate::turns::caller::Caller;

/// The polling interval.
const INTERVAL: Duration = Duration::from_millis(100);
/// The most keys that are removed at once.
const BATCH_MAX: u128 = 256;
/// Expired keys are deleted until this part of the limit is free.
const ROOM_PART: u64 = 64;

/// Polls for memory pressure and lapsed leases, for ever.
pub(crate) async fn run(clients: Rc<Clients>) {
    let (hub, caller) = (&clients.hub, &clients.shared.caller);
    loop {
        clients.shared.platform.sleep(INTERVAL).await;
        let now = clients.shared.platform.now();
        clients.maintain_subscriptions(now);
        hub.recheck_changed(clients.view().me, now);
        let is_reaped = make_room(&clients).await;
        clients.record_usage();
        while let Some(eviction) = hub.eviction().filter(|_| is_reaped) {
            let leaving = choose(&clients, eviction);
            if leaving.is_empty() || remove(hub, caller, leaving).await == 0 {
                break;
            }
        }
        clients.deliver();
    }
}

/// Has expired keys deleted if the data is above the limit. Returns whether that is finished.
async fn make_room(clients: &Clients) -> bool {
    let Shared { node, inbox, platform, .. } = &*clients.shared;
    let is_above = |bytes_max: &u64| node.borrow().data_size().bytes > *bytes_max;
    let Some(bytes_max) = clients.hub.bytes_max().filter(is_above) else { return true };
    node.borrow_mut().make_room(bytes_max - bytes_max / ROOM_PART);
    inbox.push(Event::Woken);
    for _ in 0..INTERVAL.as_millis() {
        platform.sleep(Duration::from_millis(1)).await;
        if !node.borrow().is_making_room() {
            return true;
        }
    }
    false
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
        let part = |operation| Part { keyspace, key: key.clone(), operation };
        let parts = [Operation::Delete, Operation::Name(ChangeKind::Evicted)].map(part);
        let call = Call {
            keyspace,
            key,
            read: Level::One,
            write: Level::One,
            session: None,
            staleness: None,
            order: CallOrder::Primary,
            operation: Operation::Batch(Batch::of(parts.into())),
        };
        caller.begin(UserTag::default(), call)
    });
    let (mut count, removed) = (0, Outcome::Batch(vec![Outcome::Integer(1), Outcome::Done]));
    for removal in removals.collect::<Vec<_>>() {
        if removal.await.outcome == removed {
            hub.note_evicted();
            count += 1;
        }
    }
    count
}
