//! Causal consistency: after every turn, a node has all that the minter of each of its operations
//! had in the same scope, and the whole unit of each. Only a node that says it is unordered need
//! not; it is checked for all that has come meanwhile when it stops saying so.
//!
//! An operation's past is what its minter had after its turn before. That is read from the node's
//! clocks, whatever its messages name. A dropped proposal is no cause, nor is one that is lost.

use std::collections::BTreeMap;
use std::rc::Rc;

use causality::{Actor, Clock, Dot, Incarnation, NodeId};
use wire::{Message, Path, Payload, Unit};

use crate::describe;
use crate::machine::SimStore;
use crate::world::World;

/// The first byte of the step that carries several proposals.
const ACCEPT: u8 = 3;

/// What a node has, by shard.
type Clocks = BTreeMap<u16, Rc<Clock>>;

/// A shard, and the first and last dot that a unit has there.
type Part = (u16, Dot, Dot);

#[derive(Default)]
pub(super) struct Causal {
    /// By machine, what it had after its last turn, and when it was last checked.
    held: BTreeMap<usize, Rc<Clocks>>,
    checked: BTreeMap<usize, Rc<Clocks>>,
    /// By shard, actor and the last counter that it has minted in a turn.
    minted: BTreeMap<(u16, Actor, u64), Minted>,
    /// The parts of each unit, by the last dot of each.
    units: BTreeMap<(u16, Dot), Rc<[Part]>>,
    /// By shard, the dots that were dropped or lost.
    dropped: BTreeMap<u16, Clock>,
    /// By machine, what it has rewound in the turn in which its store failed.
    dropped_last: BTreeMap<usize, Vec<(u16, Clock)>>,
    /// By machine, its incarnation after its last turn.
    incarnations: BTreeMap<usize, Incarnation>,
}

struct Minted {
    first: u64,
    past: Rc<Clocks>,
    is_one_scope: bool,
}

impl Causal {
    /// A start shows what the disk has kept: it has minted none of that just now.
    pub(super) fn started(&mut self, world: &World<'_>, at: usize) {
        let Some(node) = world.machines[at].node() else { return };
        let now = clocks_of(&node, &Clocks::new());
        for (shard, dots) in self.dropped_last.remove(&at).into_iter().flatten() {
            let Some(kept) = now.get(&shard) else { continue };
            self.dropped.entry(shard).or_default().union(&dots.difference(kept));
        }
        self.held.insert(at, Rc::new(now));
        self.checked.remove(&at);
        self.incarnations.insert(at, node.incarnation());
    }

    /// A checkpoint that has failed may be on the disk all the same. The next start shows whether
    /// its rewind holds.
    pub(super) fn failed(&mut self, world: &World<'_>, at: usize) {
        let Some((node, before)) = world.machines[at].node().zip(self.held.get(&at)) else {
            return;
        };
        let gone = node
            .clocks()
            .filter_map(|(shard, clock)| Some((shard, before.get(&shard)?.difference(clock))));
        self.dropped_last.insert(at, gone.collect());
    }

    /// What was only there is lost. A backup may bring it back, after its effects.
    pub(super) fn data_lost(&mut self, at: usize) {
        for (shard, clock) in self.held.remove(&at).iter().flat_map(|held| held.iter()) {
            let others = self.held.values().filter_map(|held| held.get(shard));
            let lost = others.fold(Clock::clone(clock), |left, other| left.difference(other));
            self.dropped.entry(*shard).or_default().union(&lost);
        }
    }

    pub(super) fn is_dropped(&self, shard: u16, dot: Dot) -> bool {
        self.dropped.get(&shard).is_some_and(|gone| gone.contains(dot))
    }

    /// Notes what a node has written together.
    pub(super) fn sent(&mut self, world: &World<'_>, at: usize, message: &Message) {
        let parts = match message {
            Message::Unit(Unit { origin: None, path: Path::Live, parts })
            | Message::Proposal { parts, .. } => parts,
            Message::Frame(frame) if let Payload::Unit(unit) = &frame.payload => &unit.parts,
            _ => return,
        };
        if matches!(message, Message::Proposal { step, .. } if step.first() == Some(&ACCEPT)) {
            return;
        }
        let ends = parts
            .iter()
            .filter_map(|part| Some((part.shard.0, part.ops.first()?.dot, part.ops.last_dot()?)));
        let ends: Rc<[_]> = ends.collect();
        let is_own = |dot: &Dot| dot.actor.node() == world.machines[at].id;
        let is_one_scope = world.machines[at].node().is_some_and(|node| node.orders_all_shards());
        if ends.iter().all(|(_, first, last)| is_own(first) && first.actor == last.actor) {
            for (index, (shard, _, last)) in ends.iter().enumerate() {
                let unit = if is_one_scope { Rc::clone(&ends) } else { [ends[index]].into() };
                self.units.entry((*shard, *last)).or_insert(unit);
            }
        }
    }

    pub(super) fn turned(&mut self, world: &World<'_>, at: usize) -> Result<(), String> {
        let Some(node) = world.machines[at].node() else { return Ok(()) };
        let before = self.held.get(&at).cloned().unwrap_or_default();
        if node.has_unfinished_writes() {
            return Ok(());
        }
        let mut now = Rc::clone(&before);
        let incarnation = self.incarnations.insert(at, node.incarnation());
        let ended = incarnation.filter(|it| *it != node.incarnation());
        if !node.clocks().eq(before.iter().map(|(shard, clock)| (*shard, &**clock))) {
            now = Rc::new(clocks_of(&node, &before));
            self.note_minted(&node, &before, &now, ended);
            self.held.insert(at, Rc::clone(&now));
        }
        if node.is_unordered() || self.checked.get(&at).is_some_and(|it| Rc::ptr_eq(it, &now)) {
            return Ok(());
        }
        let checked = self.checked.insert(at, Rc::clone(&now)).unwrap_or_default();
        for (shard, clock) in changed(&checked, &now) {
            let new =
                checked.get(&shard).map_or_else(|| Clock::clone(clock), |it| clock.difference(it));
            for last in new.lasts() {
                let lacking = |of, dots: &Clock| self.lacking(&node, &now, of, dots);
                self.check((shard, last), node.orders_all_shards(), &lacking).map_err(|lack| {
                    format!("n{} has {last} of shard {shard} without {lack}", at + 1)
                })?;
            }
        }
        Ok(())
    }

    /// Checks clocks that no node has. Only operations that have `survived` count as lacking.
    pub(super) fn check_whole(
        &self,
        clocks: &BTreeMap<u16, Clock>,
        is_one_scope: bool,
        survived: &dyn Fn(u16, Dot) -> bool,
    ) -> Result<(), String> {
        let lacking = |shard, dots: &Clock| {
            let counts = |dot: &Dot| survived(shard, *dot) && !self.is_dropped(shard, *dot);
            let lacking: Clock = dots.difference(&clocks[&shard]).dots().filter(counts).collect();
            (!lacking.is_empty()).then(|| format!("{} of shard {shard}", describe::clock(&lacking)))
        };
        for (shard, clock) in clocks {
            for last in clock.lasts() {
                self.check((*shard, last), is_one_scope, &lacking)
                    .map_err(|lack| format!("has {last} of shard {shard} without {lack}"))?;
            }
        }
        Ok(())
    }

    fn note_minted(
        &mut self,
        node: &node::Node<SimStore>,
        before: &Rc<Clocks>,
        now: &Clocks,
        ended: Option<Incarnation>,
    ) {
        // In one turn a deposed primary may rewind its proposals, mint, and get them back.
        let past = ended.map_or_else(|| Rc::clone(before), |it| without(before, node.id(), it));
        for (shard, clock) in changed(before, now) {
            let Some(old) = before.get(&shard) else { continue };
            for (actor, counters) in old.difference(clock).iter() {
                if !node.has_retired(shard, actor) {
                    self.dropped.entry(shard).or_default().insert_all(actor, counters);
                }
            }
            for (actor, counters) in clock.difference(old).iter() {
                if node.mints_as(actor) {
                    let first = counters.iter().next().unwrap_or(0);
                    let (past, is_one_scope) = (Rc::clone(&past), node.orders_all_shards());
                    let minted = Minted { first, past, is_one_scope };
                    self.minted.entry((shard, actor, counters.highest())).or_insert(minted);
                }
            }
        }
    }

    /// Checks an actor's last new dot; those before it have less of a past.
    fn check(
        &self,
        (shard, dot): (u16, Dot),
        is_one_scope: bool,
        lacking: &dyn Fn(u16, &Clock) -> Option<String>,
    ) -> Result<(), String> {
        let is_in_scope = |of: u16| of == shard || is_one_scope;
        let is_own = |(of, first, _): &Part| *of == shard && *first <= dot;
        let unit = self.units.range((shard, dot)..).next().map(|(_, unit)| unit);
        let unit = unit.filter(|unit| unit.iter().any(|part| is_own(part) && dot <= part.2));
        for (of, first, last) in unit.iter().flat_map(|unit| unit.iter()) {
            let dots = [*first, *last].into_iter().collect();
            if let Some(lacking) = lacking(*of, &dots).filter(|_| is_in_scope(*of)) {
                return Err(format!("the rest of its unit: {lacking}"));
            }
        }
        let mut later =
            self.minted.range((shard, dot.actor, dot.counter)..=(shard, dot.actor, u64::MAX));
        let Some((_, minted)) = later.next().filter(|(_, it)| it.first <= dot.counter) else {
            return Ok(());
        };
        for (of, past) in minted.past.iter() {
            let counts = *of == shard || minted.is_one_scope && is_in_scope(*of);
            if let Some(lacking) = lacking(*of, past).filter(|_| counts) {
                return Err(format!("its causes: {lacking}"));
            }
        }
        Ok(())
    }

    /// Describes what a node lacks of some dots, and could still get.
    fn lacking(
        &self,
        node: &node::Node<SimStore>,
        now: &Clocks,
        shard: u16,
        dots: &Clock,
    ) -> Option<String> {
        let here = now.get(&shard).filter(|here| !here.covers(dots))?;
        let is_somewhere = |dot: Dot| {
            self.held.values().any(|held| held.get(&shard).is_some_and(|it| it.contains(dot)))
        };
        let counts = |dot: &Dot| {
            !node.has_retired(shard, dot.actor)
                && !self.is_dropped(shard, *dot)
                && is_somewhere(*dot)
        };
        let lacking: Clock = dots.difference(here).dots().filter(counts).collect();
        (!lacking.is_empty()).then(|| format!("{} of shard {shard}", describe::clock(&lacking)))
    }
}

/// A node's clocks. Those that have not changed are shared with `before`.
fn clocks_of(node: &node::Node<SimStore>, before: &Clocks) -> Clocks {
    let shared = |(shard, clock): (u16, &Clock)| {
        let same = before.get(&shard).filter(|old| ***old == *clock);
        (shard, same.map_or_else(|| Rc::new(clock.clone()), Rc::clone))
    };
    node.clocks().map(shared).collect()
}

/// Clocks without the operations of one incarnation of a node.
fn without(clocks: &Clocks, node: NodeId, incarnation: Incarnation) -> Rc<Clocks> {
    let is_kept = |dot: &Dot| dot.actor.node() != node || dot.actor.incarnation() != incarnation;
    let kept = |clock: &Clock| Rc::new(clock.dots().filter(is_kept).collect());
    Rc::new(clocks.iter().map(|(shard, clock)| (*shard, kept(clock))).collect())
}

fn changed<'a>(before: &'a Clocks, now: &'a Clocks) -> impl Iterator<Item = (u16, &'a Rc<Clock>)> {
    let is_same = |shard, clock| before.get(shard).is_some_and(|old| Rc::ptr_eq(old, clock));
    now.iter()
        .filter(move |(shard, clock)| !is_same(*shard, *clock))
        .map(|(shard, it)| (*shard, it))
}
