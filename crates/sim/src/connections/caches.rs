//! Client-side caching: in the end, a value that a client was never told to drop is the value of
//! its key. All caches share the keys, which change with time so that each has a last write.

use std::collections::{BTreeMap, VecDeque};

use api::{Call, CallOrder, Level, Operation, Outcome};
use cells::Keyspace;
use fastrand::Rng;
use host::Host;
use resp::Reply;

use super::Checked;
use super::connection::{Connection, show};
use crate::world::World;

/// For how long a key is used.
const KEY_MS: u64 = 300;

const WRITE_AND_READ: &str = "redis.call('SET',KEYS[1],ARGV[1]);return(redis.call('GET',KEYS[1]))";

pub(super) struct Cache {
    client: u32,
    connection: Option<Connection>,
    /// For each open command, the key that it writes or reads, and whether its reply is the value.
    open: VecDeque<(String, bool)>,
    values: BTreeMap<String, String>,
}

/// A value in a cache.
pub(super) struct Entry {
    client: u32,
    at: usize,
    key: String,
    value: String,
}

impl Cache {
    pub(super) fn new(client: u32) -> Self {
        Self { client, connection: None, open: VecDeque::new(), values: BTreeMap::new() }
    }

    pub(super) fn step(&mut self, world: &mut World<'_>, rng: &mut Rng) {
        if !self.open.is_empty() {
            return;
        }
        let key = format!("cached{}", world.now.0 / KEY_MS + rng.u64(..2));
        let value = rng.u32(..);
        let (get, set) = ((format!("GET {key}"), true), (format!("SET {key} {value}"), false));
        let mut lines = match rng.u8(..8) {
            0 | 1 => vec![set],
            2 => vec![set, get],
            3 => vec![(format!("EVAL {WRITE_AND_READ} 1 {key} {value}"), true)],
            _ => vec![get],
        };
        if self.connection.is_none() {
            let at = world.any_of(self.client as usize / 4, rng);
            self.connection = world.connect_to(at, Host::accept_redis);
            let options = ["", " NOLOOP", " NOLOOP", " BCAST", " BCAST NOLOOP"][rng.usize(..5)];
            lines =
                vec![("HELLO 3".into(), false), (format!("CLIENT TRACKING ON{options}"), false)];
        }
        let Some(connection) = &self.connection else { return };
        world.send(connection, &Vec::from_iter(lines.iter().map(|(line, _)| line)));
        self.open.extend(lines.into_iter().map(|(_, is_read)| (key.clone(), is_read)));
    }

    pub(super) fn read(&mut self, at: usize) {
        let Some(connection) = self.connection.as_mut().filter(|one| one.at == at) else { return };
        let mut has_failed = false;
        while let Some(reply) = connection.reply() {
            if let Reply::Push(parts) = &reply {
                match &parts[1] {
                    Reply::Array(keys) => {
                        keys.iter().for_each(|key| drop(self.values.remove(&show(key))));
                    }
                    _ => self.values.clear(),
                }
                continue;
            }
            let (key, is_read) = self.open.pop_front().expect("a reply follows a command");
            // Its own write may still take effect, and it may not be told of that.
            has_failed |= matches!(reply, Reply::Error(_));
            self.values.remove(&key);
            self.values.extend(is_read.then(|| (key, show(&reply))));
        }
        if has_failed || connection.is_closed() {
            *self = Self::new(self.client);
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        self.values.iter().filter_map(|(key, value)| {
            let at = self.connection.as_ref()?.at;
            Some(Entry { client: self.client, at, key: key.clone(), value: value.clone() })
        })
    }
}

impl Entry {
    pub(super) fn check(self, world: &mut World<'_>) -> Checked {
        let Self { client, at, key, value } = self;
        let call = Call {
            keyspace: Keyspace(1),
            key: key.clone().into(),
            read: Level::LocalOne,
            write: Level::LocalQuorum,
            session: None,
            staleness: None,
            order: CallOrder::Primary,
            operation: Operation::Get,
        };
        let truth = match world.look(at, call) {
            Some(Outcome::Value(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
            Some(Outcome::Nothing) => "nil".into(),
            other => format!("{other:?}"),
        };
        let text =
            || format!("client {client} at n{} keeps {value} for {key}, which is {truth}", at + 1);
        if truth == value { Ok(()) } else { Err(("client caches", text())) }
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;
    use crate::faults::Fault;
    use crate::setup::Setup;
    use crate::trace::Trace;

    /// The primary answered a node that it still took for down, but did not tell it what the script
    /// had read. The key was not tracked, so no later write invalidated it.
    #[test]
    fn a_read_at_a_node_that_seems_down_is_tracked() {
        let (setup, span_ms) = (Setup::default(), 20_000);
        for seed in 0..6 {
            let mut world = World::start(seed, &setup, Trace::new(None));
            world.run_for(5_000);
            world.inject(Rc::new(Fault::Pause { node: 1, span_ms }));
            world.run_for(span_ms);
            let mut reader = world.connect_to(1, Host::accept_redis).unwrap();
            let script = format!("EVAL {WRITE_AND_READ} 1 k old");
            world.send(&reader, &["HELLO 3", "CLIENT TRACKING ON NOLOOP", &script]);
            world.run_for(500);
            let writer = world.connect_to(0, Host::accept_redis).unwrap();
            world.send(&writer, &["SET k new"]);
            world.run_for(2_000);
            let replies = Vec::from_iter(std::iter::from_fn(|| reader.reply()).map(|it| show(&it)));
            let mut later = replies.iter().skip_while(|one| *one != "old");
            assert!(later.any(|one| one.starts_with("[invalidate")), "seed {seed}: {replies:?}");
        }
    }
}
