//! Keyspace events: a subscriber at any node gets those of each key once and in order, whichever
//! surface or datacenter the writes came from. Under faults it may miss some, but gets no others.

use std::collections::BTreeMap;

use causality::Millis;
use fastrand::Rng;
use host::Host;

use super::Checked;
use super::connection::{Connection, show};
use super::model::Model;
use crate::setup::Setup;
use crate::world::World;

/// How long a parameter takes to reach all nodes, and these to elect their primaries.
const SPREAD_MS: u64 = 1_000;

#[derive(Default)]
pub(super) struct Subscriber {
    connection: Option<Connection>,
    is_subscribed: bool,
    since: Option<Millis>,
    heard: Heard,
    /// The same of its earlier connections. An event may reach another node later, and be heard
    /// there again.
    heard_before: Vec<Heard>,
}

/// The events of one connection, by channel.
type Heard = BTreeMap<String, Vec<String>>;

impl Subscriber {
    /// Subscribes if it has to, and returns whether all nodes publish their events by now.
    pub(super) fn is_ready(&mut self, world: &mut World<'_>, rng: &mut Rng) -> bool {
        if self.connection.is_none() {
            let at = rng.usize(..world.setup.node_count());
            self.connection = world.connect_to(at, Host::accept_redis);
            let lines = ["CONFIG SET notify-keyspace-events KA", "PSUBSCRIBE __keyspace@*"];
            self.connection.iter().for_each(|connection| world.send(connection, &lines));
        }
        self.is_subscribed && self.since.get_or_insert(world.now).plus(SPREAD_MS) <= world.now
    }

    pub(super) fn read(&mut self, at: usize) {
        let Some(connection) = self.connection.as_mut().filter(|one| one.at == at) else { return };
        let mut has_failed = false;
        while let Some(reply) = connection.reply() {
            let line = show(&reply);
            match line.trim_matches(['[', ']']).split(' ').collect::<Vec<_>>()[..] {
                ["OK"] => {}
                ["psubscribe", ..] => self.is_subscribed = true,
                ["pmessage", _, channel, event] => {
                    self.heard.entry(channel.into()).or_default().push(event.into());
                }
                _ => has_failed = true,
            }
        }
        if has_failed || connection.is_closed() {
            (self.connection, self.is_subscribed) = (None, false);
            if !self.heard.is_empty() {
                self.heard_before.push(std::mem::take(&mut self.heard));
            }
        }
    }

    pub(super) fn check<'a>(
        &self,
        setup: &Setup,
        models: impl Iterator<Item = &'a Model>,
    ) -> Checked {
        for model in models {
            let mut all = self.heard_before.iter().chain([&self.heard]);
            all.try_for_each(|heard| check_connection(setup, model, heard))?;
        }
        Ok(())
    }
}

fn check_connection(setup: &Setup, model: &Model, heard: &Heard) -> Checked {
    let written = model.events.iter().map(|(channel, _)| channel);
    let is_its = |channel: &&String| channel.contains(&format!(":{}", model.prefix()));
    for channel in written.chain(heard.keys().filter(is_its)) {
        let expected = model.events.iter().filter(|(one, _)| one == channel);
        let expected: Vec<&str> = expected.map(|(_, event)| *event).collect();
        let heard = heard.get(channel).map_or(&[][..], Vec::as_slice);
        // The events of two primaries may overtake each other.
        let is_earned = |event: &String| {
            let count = heard.iter().filter(|one| *one == event).count();
            count <= expected.iter().filter(|one| *one == event).count()
        };
        if heard != expected && !(setup.has_faults() && heard.iter().all(is_earned)) {
            return Err(("keyspace events", format!("{channel}: {heard:?}, not {expected:?}")));
        }
    }
    Ok(())
}
