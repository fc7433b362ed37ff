//! What applications do, as the commands that they send.

use fastrand::Rng;

use super::editors;
use super::promises::Promises;
use super::sessions::SessionJob;
use super::stock::StockJob;
use crate::setup::{Setup, Workload};

const TRANSFER: &str = "redis.call('DECR',KEYS[1]);return{redis.call('INCR',KEYS[2])}";

/// A short sequence of commands, sent on a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    /// Takes the next id.
    Id,
    /// Tries to take a lock that other clients try at about the same time.
    Lock(usize),
    /// Puts an element into the queue.
    Push(usize),
    /// Pops an element from the queue, blocking if it is empty.
    Pop,
    /// Like `Pop`, but moves the element to another list.
    Move,
    /// Increments a counter under `WATCH`.
    Watch,
    /// Moves money between two accounts in a transaction.
    Transfer(u8, u8),
    /// Like `Transfer`, but in a script.
    ScriptedTransfer(u8, u8),
    /// Reads all accounts.
    Audit,
    /// Appends to the stream.
    Append(usize),
    /// Reads the stream after the last id that this client has read.
    Read(u32),
    /// Reads as a consumer of the group, and acknowledges what it had read before.
    Consume(u32),
    /// Reads the group's undelivered entries, then claims all pending ones.
    Recover,
    Session(SessionJob),
    Stock(StockJob),
    /// Reads the text with its context.
    Open,
    /// Edits the text as this client knows it.
    Edit(usize),
}

impl Job {
    pub(super) fn draw(rng: &mut Rng, client: u32, promises: &Promises, setup: &Setup) -> Self {
        let number = promises.begun_count;
        match setup.workload {
            Workload::Editors if promises.editors.has_copy(client) && rng.u8(..4) > 0 => {
                return Self::Edit(number);
            }
            Workload::Editors => return Self::Open,
            Workload::Sessions => return Self::Session(SessionJob::draw(rng, number, setup)),
            Workload::Stock => return Self::Stock(StockJob::draw(rng, number)),
            Workload::Calls | Workload::Applications => {}
        }
        let (from, to, count) = (rng.u8(0..4), rng.u8(0..4), rng.u32(1..20));
        match rng.u8(..if setup.has_one_primary() { 20 } else { 15 }) {
            0 => Self::Id,
            1 => Self::Lock(number / 40),
            2 | 3 => Self::Push(number),
            4 => Self::Pop,
            5 => Self::Watch,
            6..=9 => Self::Append(number),
            10..=12 => Self::Read(count),
            13 | 14 => Self::Consume(count),
            15 => Self::Move,
            16 => Self::Transfer(from, to),
            17 => Self::ScriptedTransfer(from, to),
            _ => Self::Audit,
        }
    }

    pub(super) fn commands(self, client: u32, promises: &mut Promises) -> Vec<String> {
        // `pcall` ignores the error if the group already exists.
        let create = "EVAL redis.pcall('XGROUP','CREATE',KEYS[1],'g','0','MKSTREAM') 1 log";
        let consume = |count| format!("XREADGROUP GROUP g c{client} COUNT {count} STREAMS log >");
        let lines = match self {
            Self::Id => "INCR ids".to_owned(),
            Self::Lock(number) => format!("SET lock{number} {client} NX"),
            Self::Push(number) => format!("RPUSH queue {number}"),
            Self::Pop => "BLPOP queue 0".to_owned(),
            Self::Move => "BLMOVE queue taken LEFT RIGHT 0".to_owned(),
            Self::Watch => "WATCH version\nGET version\nMULTI\nINCR version\nEXEC".to_owned(),
            Self::Transfer(from, to) => {
                format!("MULTI\nDECR account{from}\nINCR account{to}\nEXEC")
            }
            Self::ScriptedTransfer(from, to) => {
                format!("EVAL {TRANSFER} 2 account{from} account{to}")
            }
            Self::Audit => "MGET account0 account1 account2 account3".to_owned(),
            Self::Append(number) => format!("XADD log * n {number}"),
            Self::Read(count) => {
                format!("XREAD COUNT {count} STREAMS log {}", promises.last_read(client))
            }
            Self::Consume(count) => {
                format!(
                    "{create}\nXACK log g {}\n{}",
                    promises.last_consumed(client),
                    consume(count)
                )
            }
            Self::Recover => format!("{create}\n{}\nXAUTOCLAIM log g c 0 0 COUNT 9999", consume(0)),
            Self::Session(job) => job.command(),
            Self::Stock(job) => job.command(),
            Self::Open => editors::READ.to_owned(),
            Self::Edit(number) => promises.editors.begin_edit(client, number),
        };
        lines.lines().map(str::to_owned).collect()
    }
}
