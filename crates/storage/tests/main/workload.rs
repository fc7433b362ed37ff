//! A workload that follows the crash contract: entries before rows, states before checkpoints. It
//! records the contents after every step, to compare with the recovered store.

use std::collections::{BTreeMap, BTreeSet};

use storage::{
    Disk, DurableStore, Entry, EntryId, Millis, Options, PendingFlush, Report, Row, ScanControl,
    Store, StoreError, Ticket, Work,
};

pub(crate) const SHARDS: [u16; 2] = [3, 40];

type Memtable = BTreeMap<(u16, Vec<u8>, Vec<u8>), Vec<u8>>;

/// The store's contents after one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) rows: Memtable,
    pub(crate) entries: BTreeMap<(u16, EntryId), Vec<u8>>,
    /// The last operation of each shard, according to its state.
    pub(crate) last: BTreeMap<u16, u64>,
}

#[derive(Clone, Debug)]
enum Step {
    Change { shard: u16, id: EntryId, record: Vec<u8> },
    Forget { shard: u16, actor: u64, through: u64 },
    Drop { shard: u16 },
}

/// The workload's history, across restarts.
#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    /// The content after each step; the first is empty.
    snapshots: Vec<Snapshot>,
    /// The flush ticket of each step.
    tickets: Vec<Ticket>,
    run_count: u64,
    counter: u64,
}

/// One run of the workload.
pub(crate) struct Workload {
    pub(crate) store: DurableStore,
    pub(crate) report: Report,
    /// A background flush in progress.
    flush: Option<PendingFlush>,
}

impl History {
    pub(crate) fn new() -> Self {
        Self {
            snapshots: vec![Snapshot::default()],
            tickets: vec![Ticket::default()],
            ..Self::default()
        }
    }

    /// Counts the steps that a ticket covers.
    pub(crate) fn covered(&self, ticket: Ticket) -> usize {
        self.tickets.iter().take_while(|held| **held <= ticket).count() - 1
    }

    pub(crate) fn last(&self) -> &Snapshot {
        self.snapshots.last().unwrap()
    }

    /// Finds the state, from `at_least` on, that equals the recovered contents, and truncates the
    /// history there.
    pub(crate) fn settle_at(&mut self, found: &Snapshot, at_least: usize) -> Option<usize> {
        let place =
            (at_least..self.snapshots.len()).find(|place| self.snapshots[*place] == *found)?;
        self.snapshots.truncate(place + 1);
        self.tickets = vec![Ticket::default(); place + 1];
        Some(place)
    }

    fn push(&mut self, step: &Step, ticket: Ticket) {
        let mut snapshot = self.last().clone();
        match step {
            Step::Change { shard, id, record } => {
                for change in changes(record) {
                    let (group, to) = (change.group, change.to);
                    let address = (*shard, group.clone(), change.column);
                    match change.value {
                        _ if to.is_some() => snapshot.rows.retain(|(held, other, _), _| {
                            held != shard || *other < group || Some(other) >= to.as_ref()
                        }),
                        Some(value) => drop(snapshot.rows.insert(address, value)),
                        None => drop(snapshot.rows.remove(&address)),
                    }
                }
                snapshot.entries.insert((*shard, *id), record.clone());
                snapshot.last.insert(*shard, id.counter);
            }
            Step::Forget { shard, actor, through } => snapshot.entries.retain(|(held, id), _| {
                held != shard || id.actor != *actor || id.counter > *through
            }),
            Step::Drop { shard } => {
                snapshot.rows.retain(|(held, _, _), _| held != shard);
                snapshot.entries.retain(|(held, _), _| held != shard);
                snapshot.last.remove(shard);
            }
        }
        self.snapshots.push(snapshot);
        self.tickets.push(ticket);
    }
}

struct Change {
    group: Vec<u8>,
    column: Vec<u8>,
    value: Option<Vec<u8>>,
    /// If set, the groups from `group` up to this one are dropped.
    to: Option<Vec<u8>>,
}

/// Decodes a record: pairs of a row selector and a value length. Length 255 removes the row, 245 to
/// 249 drop its group, and 250 to 252 drop its group and all later ones.
fn changes(record: &[u8]) -> Vec<Change> {
    let change = |pair: &[u8; 2]| Change {
        group: vec![b'g', pair[0] % 5],
        column: vec![pair[0] / 5 % 3; usize::from(pair[0] % 2)],
        to: match pair[1] {
            245..250 => Some(vec![b'g', pair[0] % 5, 0]),
            250..253 => Some(vec![b'g', 5]),
            _ => None,
        },
        value: (pair[1] != 255).then(|| vec![pair[0] ^ pair[1]; usize::from(pair[1])]),
    };
    record.as_chunks().0.iter().map(change).collect()
}

impl Workload {
    /// Opens the store and replays the log after the checkpoint.
    pub(crate) fn open(
        data: impl Disk + 'static,
        identity: impl Disk + 'static,
        options: &Options,
    ) -> Result<Self, StoreError> {
        let (store, report) = DurableStore::open(data, identity, options.clone())?;
        let mut workload = Self { store, report, flush: None };
        let mut entries = Vec::new();
        while workload.store.replay(&mut entries)? {}
        for Entry { shard, id, record } in entries {
            workload.apply(shard, id, &record)?;
        }
        Ok(workload)
    }

    fn apply(&mut self, shard: u16, id: EntryId, record: &[u8]) -> Result<(), StoreError> {
        for Change { group, column, value, to } in changes(record) {
            let row = Row { shard, group: &group, column: &column };
            match value {
                _ if to.is_some() => {
                    self.store.drop_groups(shard, &group, &to.expect("checked by the guard"))?;
                }
                Some(value) => self.store.put(row, &value)?,
                None => self.store.delete(row)?,
            }
        }
        self.store.set_state(shard, &id.counter.to_le_bytes())
    }

    /// Does random steps and turns until the disk dies or the steps are done.
    pub(crate) fn run(
        &mut self,
        history: &mut History,
        rng: &mut fastrand::Rng,
        steps: usize,
    ) -> Result<(), StoreError> {
        history.run_count += 1;
        let actor = history.run_count;
        for _ in 0..steps {
            let shard = SHARDS[rng.usize(..SHARDS.len())];
            match rng.u8(..100) {
                0..60 => self.change(history, rng, shard, actor)?,
                60..64 => {
                    let through = history.counter.saturating_sub(rng.u64(..10));
                    let actor = actor - rng.u64(..2);
                    self.store.forget(shard, actor, through)?;
                    let step = Step::Forget { shard, actor, through };
                    history.push(&step, self.store.flush_ticket());
                }
                64 => {
                    self.store.drop_shard(shard)?;
                    history.push(&Step::Drop { shard }, self.store.flush_ticket());
                }
                65..72 => self.store.commit_turn(Millis(history.counter * 7))?,
                72..76 => {
                    self.store.write_turn()?;
                    let flush = self.store.begin_flush(Millis(history.counter * 7))?;
                    self.flush = self.flush.take().or(flush);
                }
                76..80 => {
                    if let Some(flush) = self.flush.take() {
                        self.store.end_flush(flush.run())?;
                    }
                }
                80..86 => self.store.begin_checkpoint().unwrap(),
                86..97 => drop(self.store.maintain(rng.usize(1..200))?),
                97 => while self.store.maintain(1000)? == Work::More {},
                98 => self.store.checkpoint()?,
                _ => self.store.flush()?,
            }
        }
        Ok(())
    }

    fn change(
        &mut self,
        history: &mut History,
        rng: &mut fastrand::Rng,
        shard: u16,
        actor: u64,
    ) -> Result<(), StoreError> {
        history.counter += 1;
        let id = EntryId { actor, counter: history.counter };
        let mut record = vec![0; 2 * rng.usize(..5)];
        rng.fill(&mut record);
        self.store.append(shard, id, &record)?;
        let ticket = self.store.flush_ticket();
        history.push(&Step::Change { shard, id, record: record.clone() }, ticket);
        self.apply(shard, id, &record)
    }

    /// Reads back all shards, by scan and by point read.
    pub(crate) fn content(&mut self, history: &History) -> Result<Snapshot, StoreError> {
        let mut found = Snapshot::default();
        for shard in SHARDS {
            let part = self.content_of(history, shard)?;
            found.rows.extend(part.rows);
            found.entries.extend(part.entries);
            found.last.extend(part.last);
        }
        Ok(found)
    }

    /// Reads everything of one shard back.
    pub(crate) fn content_of(
        &mut self,
        history: &History,
        shard: u16,
    ) -> Result<Snapshot, StoreError> {
        let mut found = Snapshot::default();
        let rows = &mut found.rows;
        self.store.scan_shard(shard, &[], &mut |row, value| {
            let address = (row.shard, row.group.to_vec(), row.column.to_vec());
            rows.insert(address, value.to_vec());
            ScanControl::Continue
        })?;
        if let Some(state) = self.store.state(shard)? {
            found.last.insert(shard, u64::from_le_bytes(state.try_into().unwrap()));
        }
        for (address, value) in &found.rows {
            let row = Row { shard: address.0, group: &address.1, column: &address.2 };
            assert_eq!(self.store.get(row)?, Some(&value[..]), "scan and get differ");
        }
        let mut record = Vec::new();
        let ids = history.snapshots.iter().flat_map(|snapshot| snapshot.entries.keys());
        let ids = ids.filter(|(held, _)| *held == shard).map(|(_, id)| *id);
        for id in ids.collect::<BTreeSet<_>>() {
            if self.store.entry(shard, id, &mut record)? {
                found.entries.insert((shard, id), record.clone());
            }
        }
        Ok(found)
    }
}

/// Bytes that take their size in a table: they do not compress.
pub(crate) fn noise(seed: impl Into<u64>, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    fastrand::Rng::with_seed(seed.into()).fill(&mut bytes);
    bytes
}
