//! Persist before promise, checked against the disk as each message leaves.
//!
//! - A `Promise` survives a power failure under every flush policy.
//! - So does all that a follower had logged when it made a `Held`, if the policy is `always`. Under
//!   the other policies the operating system has it.

use std::collections::BTreeMap;

use node::{SentPromise, saved_promise};
use storage::{FlushPolicy, Store as _};
use wire::Message;

use super::Observed;
use crate::world::World;

#[derive(Default)]
pub(crate) struct Durable {
    /// By machine, the `Held`s that have not left, each with the end of the log that it rests on.
    unsent: BTreeMap<usize, Vec<Unsent>>,
    /// By machine and shard, the latest promise that was found on the disk of its present process.
    verified: BTreeMap<usize, BTreeMap<u16, u64>>,
}

struct Unsent {
    bytes: Box<[u8]>,
    log_end: u64,
}

impl World<'_> {
    /// This checker has no pauses: a `Held` that it has missed would pass for a later, equal one.
    pub(crate) fn watch_promises(&mut self, observed: Observed<'_>) {
        match observed {
            Observed::Started { at } => {
                self.durable.unsent.remove(&at);
                self.durable.verified.remove(&at);
            }
            Observed::Holds { at, bytes, log_end } => {
                let held = Unsent { bytes: bytes.into(), log_end };
                self.durable.unsent.entry(at).or_default().push(held);
            }
            Observed::Sent { at, message, .. } => {
                let mut durable = std::mem::take(&mut self.durable);
                let checked = durable.sent(self, at, message);
                self.durable = durable;
                if let Err(text) = checked {
                    self.fail("persist before promise", text);
                }
            }
            _ => {}
        }
    }
}

impl Durable {
    fn sent(&mut self, world: &World<'_>, at: usize, message: &Message) -> Result<(), String> {
        if !world.machines[at].has_honest_disk() {
            Ok(())
        } else if let Message::Held(bytes) = message {
            self.check_held(world, at, bytes)
        } else if let Some(promise) = SentPromise::of(message) {
            self.check_promise(world, at, &promise)
        } else {
            Ok(())
        }
    }

    fn check_held(&mut self, world: &World<'_>, at: usize, bytes: &[u8]) -> Result<(), String> {
        let unsent = self.unsent.entry(at).or_default();
        // Of equal messages the oldest leaves first. A refusal promises nothing, and is not listed.
        let Some(index) = unsent.iter().position(|held| *held.bytes == *bytes) else {
            return Ok(());
        };
        let log_end = unsent.remove(index).log_end;
        let machine = &world.machines[at];
        let is_kept = if world.setup.flush == FlushPolicy::Always {
            machine.has_durable_log(log_end)
        } else {
            let process = machine.awake(world.now);
            process.is_none_or(|process| process.host.node_mut().store_mut().has_written(log_end))
        };
        is_kept.ok_or_else(|| format!("n{} answers `Held` before its log is flushed", at + 1))
    }

    fn check_promise(
        &mut self,
        world: &World<'_>,
        at: usize,
        promise: &SentPromise,
    ) -> Result<(), String> {
        let verified = self.verified.entry(at).or_default();
        // A node that has handed a shard off since then has dropped its promise with it.
        let is_owner = |shard: u16| {
            let node = world.machines[at].node();
            node.is_some_and(|node| node.open_clocks().iter().any(|(open, _)| *open == shard))
        };
        let unverified = |verified: &BTreeMap<u16, u64>| {
            let is_lacking =
                |shard: &&u16| verified.get(shard) < Some(&promise.term) && is_owner(**shard);
            promise.shards.iter().find(is_lacking).copied()
        };
        if unverified(verified).is_none() {
            return Ok(());
        }
        let store = world.machines[at].store_after_power_failure(world.setup);
        let store = store.map_err(|error| format!("n{} would not recover: {error}", at + 1))?;
        let on_disk = |shard| (shard, saved_promise(store.note(shard)));
        *verified = (0..world.setup.shards).map(on_disk).collect();
        match unverified(verified) {
            Some(shard) => Err(format!(
                "n{} promises term {} of shard {shard}, and its disk has {}",
                at + 1,
                promise.term,
                verified[&shard]
            )),
            None => Ok(()),
        }
    }
}
