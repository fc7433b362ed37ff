//! Clients that record their acknowledged writes.

use std::collections::{BTreeMap, BTreeSet};

use api::{Call, CallOrder, Level, Operation, Outcome};
use cells::Keyspace;
use fastrand::Rng;
use node::RequestId;

const KEYS: u8 = 6;

#[derive(Clone, Debug)]
enum Request {
    Increment {
        key: u8,
    },
    Add {
        key: u8,
        member: u32,
    },
    /// Holds the set members that were acknowledged before the read began.
    Read {
        key: u8,
        acked: BTreeSet<u32>,
    },
}

/// The open calls and acknowledged writes of all clients.
#[derive(Debug, Default)]
pub struct Clients {
    open: BTreeMap<RequestId, Request>,
    next: u64,
    pub attempted: u64,
    pub acked: u64,
    /// The numbers of acknowledged and attempted increments, by key.
    pub counters: BTreeMap<u8, (i64, i64)>,
    pub members: BTreeMap<u8, BTreeSet<u32>>,
}

pub fn counter_key(key: u8) -> Vec<u8> {
    format!("n{key}").into()
}

pub fn set_key(key: u8) -> Vec<u8> {
    format!("s{key}").into()
}

pub fn call(key: Vec<u8>, operation: Operation) -> Call {
    Call {
        keyspace: Keyspace(1),
        key,
        read: Level::Quorum,
        write: Level::Quorum,
        session: None,
        staleness: None,
        order: CallOrder::Near,
        operation,
    }
}

/// A call with the default order and levels.
pub fn ordered(key: Vec<u8>, operation: Operation) -> Call {
    let (read, write) = (Level::LocalOne, Level::LocalQuorum);
    Call { read, write, order: CallOrder::Primary, ..call(key, operation) }
}

impl Clients {
    /// Generates a random call.
    pub fn ask(&mut self, rng: &mut Rng) -> (RequestId, Call) {
        self.next += 1;
        let (request, key) = (RequestId(self.next), rng.u8(..KEYS));
        let (asked, call) = match rng.u8(..4) {
            0 => {
                self.counters.entry(key).or_default().1 += 1;
                let increment = Operation::Increment { by: 1 };
                (Request::Increment { key }, call(counter_key(key), increment))
            }
            1 | 2 => {
                let member = u32::try_from(self.next).unwrap();
                let members = vec![member.to_string().into()];
                (Request::Add { key, member }, call(set_key(key), Operation::SetAdd { members }))
            }
            _ => {
                let acked = self.members.get(&key).cloned().unwrap_or_default();
                (Request::Read { key, acked }, call(set_key(key), Operation::SetMembers))
            }
        };
        self.attempted += 1;
        self.open.insert(request, asked);
        (request, call)
    }

    /// Records a reply. Fails if a read misses an acknowledged write.
    pub fn answered(&mut self, request: RequestId, outcome: &Outcome) -> Result<(), String> {
        let Some(asked) = self.open.remove(&request) else { return Ok(()) };
        if matches!(outcome, Outcome::Failed(_)) {
            return Ok(());
        }
        self.acked += 1;
        match asked {
            Request::Increment { key } => self.counters.entry(key).or_default().0 += 1,
            Request::Add { key, member } => {
                self.members.entry(key).or_default().insert(member);
            }
            Request::Read { key, acked } => {
                let shown = members_of(outcome);
                let lost: Vec<_> = acked.difference(&shown).collect();
                if !lost.is_empty() {
                    return Err(format!("a quorum read of s{key} does not show {lost:?}"));
                }
            }
        }
        Ok(())
    }
}

pub fn members_of(outcome: &Outcome) -> BTreeSet<u32> {
    let Outcome::Values(values) = outcome else { return BTreeSet::new() };
    values.iter().map(|value| std::str::from_utf8(value).unwrap().parse().unwrap()).collect()
}
