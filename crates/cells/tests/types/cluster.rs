//! A few replicas of one key, and every operation that was ever minted.

use std::collections::BTreeMap;

use causality::{Actor, Clock, Dot, HybridClock, HybridTime, Incarnation, Millis, NodeId};
use cells::types::counter::{self, Increment, Observed};
use cells::types::deadline::{self, ExpiryHints, NEVER};
use cells::types::{Draft, TypeError, key};
use cells::{
    Cell, Facts, Families, Family, KeyAddress, Keyspace, OwnedBody, OwnedCellAddress, OwnedOp,
    ReadCells, ReadControl, Version, apply,
};

const KEY: KeyAddress<'static> = KeyAddress { keyspace: Keyspace(1), key: b"k" };

/// A stored cell. Converged replicas must match byte for byte.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredCell {
    pub(crate) live: Vec<(Dot, HybridTime, Option<Millis>, Vec<u8>)>,
    pub(crate) gone: Vec<Dot>,
}

impl StoredCell {
    fn borrow(&self) -> Cell<'_> {
        let live = self.live.iter().map(|(dot, time, expiry, payload)| Version {
            dot: *dot,
            time: *time,
            expiry: *expiry,
            payload,
        });
        Cell { live: live.collect(), gone: self.gone.iter().copied().collect() }
    }

    fn of(cell: &Cell<'_>) -> Self {
        let live = cell.live.iter();
        Self {
            live: live.map(|v| (v.dot, v.time, v.expiry, v.payload.to_vec())).collect(),
            gone: cell.gone.to_vec(),
        }
    }
}

/// One replica: the real mutator over cells in memory.
#[derive(Clone)]
pub(crate) struct Replica {
    pub(crate) me: Actor,
    pub(crate) now: Millis,
    pub(crate) applied: Clock,
    pub(crate) cells: BTreeMap<Vec<u8>, StoredCell>,
    clears: Vec<Clock>,
    time: HybridClock,
}

/// Which versions a reader is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Visibility {
    /// Unexpired versions.
    Visible,
    /// Everything that is stored.
    Stored,
}

/// The read interface that the data types use on a replica.
pub(crate) struct View<'a> {
    replica: &'a Replica,
    is_expired: bool,
    visibility: Visibility,
}

struct Known<'a> {
    replica: &'a Replica,
    clears: &'a [Clock],
}

impl Facts for Known<'_> {
    fn is_applied(&self, dot: Dot) -> bool {
        self.replica.applied.contains(dot)
    }

    fn is_cleared(&self, dot: Dot) -> bool {
        self.clears.iter().any(|clear| clear.contains(dot))
    }

    fn horizon(&self) -> Millis {
        Millis(0)
    }
}

impl Replica {
    pub(crate) fn new(node: u32) -> Self {
        Self {
            me: Actor::new(NodeId(node), Incarnation(1)),
            now: Millis(1_000),
            applied: Clock::new(),
            cells: BTreeMap::new(),
            clears: Vec::new(),
            time: HybridClock::new(HybridTime::default(), 500),
        }
    }

    pub(crate) fn next_dot(&self) -> Dot {
        let highest = self.applied.get(self.me).map_or(0, causality::Counters::highest);
        Dot::new(self.me, highest + 1)
    }

    pub(crate) fn view(&self) -> View<'_> {
        self.view_with(Visibility::Visible)
    }

    pub(crate) fn view_with(&self, visibility: Visibility) -> View<'_> {
        let mut stored = View { replica: self, is_expired: false, visibility: Visibility::Stored };
        let found = deadline::of_stored(&mut stored, self.now, NEVER).unwrap();
        View { is_expired: found.is_none_or(|it| it.at <= self.now), visibility, ..stored }
    }

    pub(crate) fn apply(&mut self, op: &OwnedOp) {
        if self.applied.contains(op.dot) {
            return;
        }
        let family = Family::from_byte(op.cell.column[0]).unwrap();
        match &op.body {
            OwnedBody::Clear(covered) => self.clear(covered.clone()),
            _ => {
                let held = self.cells.remove(&*op.cell.column).unwrap_or_default();
                let mut cell = held.borrow();
                let clears: &[Clock] = if family.is_clearable() { &self.clears } else { &[] };
                apply(&mut cell, &op.borrow(), &Known { replica: self, clears });
                let after = StoredCell::of(&cell);
                if after != StoredCell::default() {
                    self.cells.insert(op.cell.column.to_vec(), after);
                }
            }
        }
        self.applied.insert(op.dot);
        self.time.observe(self.now, op.time);
    }

    fn clear(&mut self, covered: Clock) {
        self.cells.retain(|column, held| {
            if Family::from_byte(column[0]).unwrap().is_clearable() {
                held.live.retain(|(dot, ..)| !covered.contains(*dot));
            }
            *held != StoredCell::default()
        });
        self.clears.push(covered);
    }

    /// Mints a draft: its clear first, then its changes in order.
    fn mint(&mut self, draft: &Draft) -> Vec<OwnedOp> {
        let mut minted = Vec::new();
        if let Some(clear) = draft.first_clear(|| self.applied.clone()) {
            minted.push(self.mint_op(&clear.column, &[], OwnedBody::Clear(clear.covered)));
        }
        for change in draft.changes() {
            let body = match &change.insert {
                Some((payload, expiry)) => {
                    OwnedBody::Insert { payload: payload.clone().into(), expiry: *expiry }
                }
                None => OwnedBody::Remove,
            };
            minted.push(self.mint_op(&change.column, &change.removed, body));
        }
        assert_eq!(draft.next_dot(), self.next_dot(), "the draft predicts the next dot");
        minted
    }

    fn mint_op(&mut self, column: &[u8], removed: &[Dot], body: OwnedBody) -> OwnedOp {
        let held = self.cells.get(column).cloned().unwrap_or_default();
        let (cell, family) = (held.borrow(), Family::of_column(column));
        let op = OwnedOp {
            dot: self.next_dot(),
            time: self.time.mint(self.now, cell.newest()),
            cell: OwnedCellAddress {
                keyspace: KEY.keyspace,
                key: KEY.key.into(),
                column: column.into(),
            },
            removed: removed.into(),
            totals: Observed::totals_for(family, &cell, removed, &body.borrow()).into(),
            body,
        };
        self.apply(&op);
        op
    }
}

impl View<'_> {
    fn visible<'a>(&self, column: &[u8], held: &'a StoredCell) -> Cell<'a> {
        let mut cell = held.borrow();
        let family = Family::from_byte(column[0]).unwrap();
        let now = self.replica.now;
        counter::hide_spent(Some(family), &mut cell);
        let own = deadline::of_cell(family, &cell);
        cell.live.retain(|version| match family {
            _ if self.visibility == Visibility::Stored => true,
            Family::Generation | Family::Account => !version.is_expired(now),
            _ if self.is_expired => false,
            Family::MapField => own.is_some_and(|own| own.at > now),
            Family::Register => own.is_some(),
            _ => true,
        });
        cell
    }
}

impl ReadCells for View<'_> {
    fn read<T>(&mut self, column: &[u8], see: impl FnOnce(&Cell<'_>) -> T) -> Result<T, TypeError> {
        let nothing = StoredCell::default();
        let held = self.replica.cells.get(column).unwrap_or(&nothing);
        Ok(see(&self.visible(column, held)))
    }

    fn scan(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        mut visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError> {
        for (column, held) in self.replica.cells.range(from.to_vec()..) {
            let Some(subkey) = column.strip_prefix(prefix) else { break };
            let cell = self.visible(column, held);
            if !cell.live.is_empty() && visit(subkey, &cell)? == ReadControl::Stop {
                break;
            }
        }
        Ok(())
    }

    fn scan_back(
        &mut self,
        from: &[u8],
        mut visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
    ) -> Result<(), TypeError> {
        for (column, held) in self.replica.cells.range(..=from.to_vec()).rev() {
            let cell = self.visible(column, held);
            if !cell.live.is_empty() && visit(column, &cell)? == ReadControl::Stop {
                break;
            }
        }
        Ok(())
    }

    fn count(&mut self, family: Family) -> Result<u64, TypeError> {
        let cells = self.replica.cells.iter();
        let of_family = cells.filter(|(column, held)| {
            column[0] == family as u8 && !self.visible(column, held).live.is_empty()
        });
        Ok(of_family.count() as u64)
    }

    /// Returns `UNKNOWN` at even times and the stored families at odd ones, to cover both paths.
    fn families(&self) -> Families {
        if self.replica.now.0.is_multiple_of(2) {
            return Families::UNKNOWN;
        }
        let mut known = match self.replica.now.0 % 4 {
            1 => Families::PLAIN,
            _ => Families::NONE,
        };
        for (column, held) in &self.replica.cells {
            let family = Family::from_byte(column[0]).unwrap();
            known = if self.visible(column, held).live.is_empty() {
                known.with_possible(family)
            } else {
                known.with_certain(family)
            };
        }
        known
    }

    fn expiry_hints(&self) -> ExpiryHints {
        let mut cells = self.replica.cells.iter();
        let has_stamps = cells
            .any(|(column, held)| deadline::has_stamp(Family::of_column(column), &held.borrow()));
        ExpiryHints { has_stamps, ..ExpiryHints::UNKNOWN }
    }

    fn stored<T>(&mut self, see: impl FnOnce(&mut Self) -> T) -> T {
        see(&mut Self { visibility: Visibility::Stored, ..*self })
    }

    fn is_stable(&self, _: Dot) -> bool {
        false
    }

    fn written_since(&self, moment: Millis) -> Clock {
        let is_late = self.replica.time.newest().millis() >= moment;
        if is_late { self.replica.applied.clone() } else { Clock::new() }
    }

    fn has_all_causes(&self) -> bool {
        self.replica.applied.iter().all(|(_, counters)| counters.runs().is_empty())
    }

    fn has_all(&self, clock: &Clock) -> bool {
        self.replica.applied.covers(clock)
    }

    fn may_arrive(&self, dot: Dot) -> bool {
        !self.replica.applied.contains(dot)
    }

    fn now(&self) -> Millis {
        self.replica.now
    }
}

/// One operation with what its coordinator had applied when it minted it.
#[derive(Clone)]
pub(crate) struct Minted {
    pub(crate) op: OwnedOp,
    /// Empty for a floor, or the removal of a spent entry: no client has asked for those.
    pub(crate) seen: Clock,
}

/// The replicas and everything they ever minted.
pub(crate) struct Cluster {
    pub(crate) replicas: Vec<Replica>,
    pub(crate) minted: Vec<Minted>,
}

impl Cluster {
    pub(crate) fn new(count: u32) -> Self {
        Self { replicas: (1..=count).map(Replica::new).collect(), minted: Vec::new() }
    }

    /// Runs a command at a replica, mints its changes and returns its result.
    pub(crate) fn run<T>(
        &mut self,
        at: usize,
        command: impl FnOnce(&mut View<'_>, &mut Draft) -> Result<T, TypeError>,
    ) -> Result<T, TypeError> {
        let replica = &mut self.replicas[at];
        let mut draft = Draft::new(replica.next_dot());
        let mut view = replica.view();
        key::delete_expired(&mut view, &mut draft)?;
        let answer = command(&mut view, &mut draft)?;
        let may_be_emptied = key::finish(&mut view, &mut draft)?;
        self.mint(at, &draft);
        if may_be_emptied {
            let mut draft = Draft::new(self.replicas[at].next_dot());
            key::delete_expired(&mut self.replicas[at].view(), &mut draft)?;
            self.mint(at, &draft);
        }
        Ok(answer)
    }

    pub(crate) fn mint(&mut self, at: usize, draft: &Draft) {
        let seen = self.replicas[at].applied.clone();
        let ops = self.replicas[at].mint(draft);
        self.minted.extend(ops.into_iter().map(|op| Minted { op, seen: seen.clone() }));
    }

    /// Settles the counters of a replica by all the races among the operations that it has. The
    /// crate `replica` finds the same one by one, and tests that.
    fn settle_counters(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        let all = self.minted.iter().map(|minted| &minted.op);
        let known: Vec<&OwnedOp> = all.filter(|op| replica.applied.contains(op.dot)).collect();
        let resets = || known.iter().filter(|op| Increment::of(&op.borrow()).is_none());
        let is_reset = |dot: &Dot| {
            resets().any(|op| op.removed.contains(dot))
                || replica.clears.iter().any(|covered| covered.contains(*dot))
        };
        let mut draft = Draft::new(replica.next_dot());
        let has_counter = |column: &[u8]| Family::of_column(column).unwrap().has_counters();
        for (column, held) in replica.cells.iter().filter(|(column, _)| has_counter(column)) {
            let mut reset = Observed::default();
            for op in known.iter().filter(|op| *op.cell.column == **column) {
                reset.join(&Observed::decode(&op.totals).unwrap());
                let raced = Increment::of(&op.borrow()).filter(|_| op.removed.iter().any(is_reset));
                raced.inspect(|increment| reset.include_predecessor(*increment));
            }
            let changes = counter::floors(column, &held.borrow(), &reset).unwrap();
            changes.into_iter().for_each(|change| draft.push(change));
        }
        let mut ops = replica.mint(&draft);
        let mut draft = Draft::new(replica.next_dot());
        let counters = replica.cells.iter().filter(|(column, _)| has_counter(column));
        let sweeps = counters.filter_map(|(column, held)| counter::sweep(column, &held.borrow()));
        sweeps.for_each(|change| draft.push(change));
        ops.extend(replica.mint(&draft));
        self.minted.extend(ops.into_iter().map(|op| Minted { op, seen: Clock::new() }));
    }

    /// Runs a command that only reads.
    pub(crate) fn query<T>(
        &self,
        at: usize,
        read: impl FnOnce(&mut View<'_>) -> Result<T, TypeError>,
    ) -> T {
        read(&mut self.replicas[at].view()).unwrap()
    }

    /// Re-mints an operation under a new dot, as for late operations of a retired actor.
    pub(crate) fn remint(&mut self, at: usize, index: usize) {
        let replica = &mut self.replicas[at];
        let seen = replica.applied.clone();
        let op = OwnedOp { dot: replica.next_dot(), ..self.minted[index].op.clone() };
        replica.apply(&op);
        self.minted.push(Minted { op, seen });
    }

    /// Delivers random operations, possibly duplicates, to random replicas.
    pub(crate) fn deliver(&mut self, rng: &mut fastrand::Rng, count: usize) {
        for _ in 0..count {
            if self.minted.is_empty() {
                return;
            }
            let at = rng.usize(0..self.replicas.len());
            self.replicas[at].apply(&self.minted[rng.usize(0..self.minted.len())].op);
            self.settle_counters(at);
        }
    }

    /// Delivers every operation that one replica has applied to another.
    pub(crate) fn send(&mut self, from: usize, to: usize) {
        let applied = self.replicas[from].applied.clone();
        for minted in self.minted.iter().filter(|minted| applied.contains(minted.op.dot)) {
            self.replicas[to].apply(&minted.op);
        }
        self.settle_counters(to);
    }

    /// Delivers everything to all replicas, and checks that they hold the same bytes.
    pub(crate) fn settle(&mut self, rng: &mut fastrand::Rng) {
        let mut order: Vec<usize> = (0..self.minted.len()).collect();
        for replica in &mut self.replicas {
            rng.shuffle(&mut order);
            order.iter().for_each(|index| replica.apply(&self.minted[*index].op));
        }
        self.settle_counters(0);
        (1..self.replicas.len()).for_each(|to| self.send(0, to));
        for replica in &self.replicas[1..] {
            assert_eq!(replica.cells, self.replicas[0].cells, "replicas hold the same bytes");
        }
        for held in self.replicas[0].cells.values() {
            assert_eq!(held.gone, [], "no gone dots remain");
        }
    }

    pub(crate) fn set_time(&mut self, now: u64) {
        self.replicas.iter_mut().for_each(|replica| replica.now = Millis(now));
    }
}
