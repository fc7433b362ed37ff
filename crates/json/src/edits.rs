//! The edits of one command, collected while the document is read and drafted at the end.
//!
//! Invariants: a write or a removal takes every sibling of its place with all that is inside them,
//! so that without concurrency nothing is left behind. An edit inside a value that the same command
//! removes is left out. A value is minted before its contents.

use std::collections::{BTreeMap, BTreeSet};

use api::{CallError, JsonError, JsonOperator};
use causality::{Actor, Dot, Dots};
use cells::types::{between, key};
use cells::{Change, Draft, Family, KeyAddress, Keyspace, ReadCells, ReadControl};

use crate::Result;
use crate::document::{BYTES_PER_VALUE, Document, Value};
use crate::layout::{Id, Order, Stored, encode_pack};
use crate::number::{LastFloat, Number, Sum, count_of};
use crate::rules::{Mutation, Rules};
use crate::text::{DEPTH_MAX, Entry, Kind, Node, Tree};

/// A document of more cells than this is replaced by way of a clear.
const REMOVED_COUNT_MAX: usize = 4;

/// A byte that is written costs as much as so many that are read: it is logged and replicated.
const WRITTEN_FACTOR: usize = 4;

/// Finding and writing so many bytes of a position costs as much as one value.
const POSITION_BYTES_PER_VALUE: usize = 32;

pub(crate) struct Edits<'d, 'c, 't, R> {
    pub(crate) document: &'d mut Document<'c, R>,
    /// The versions that go, by column.
    removed: BTreeMap<Vec<u8>, Dots>,
    /// The values that go.
    dead: BTreeSet<Id>,
    /// The packs that are written again, without their dead entries.
    shrunk: BTreeSet<Id>,
    /// Each with the container or the number that it goes into.
    writes: Vec<(Id, Write<'t>)>,
    /// How many values the writes have, with those inside them.
    written_count: usize,
    clears_key: bool,
}

/// A value to be written.
pub(crate) enum New<'t> {
    Given(Node<'t>),
    Made(Tree),
}

enum Write<'t> {
    Place {
        column: Vec<u8>,
        order: Option<Order>,
        value: New<'t>,
    },
    Elements {
        gap: Gap,
        values: &'t [Tree],
    },
    /// `key` lacks its dot if this is the writer's first increment.
    Sum {
        key: Vec<u8>,
        removed: Dots,
        sum: Sum,
    },
}

/// The positions of two neighbours in an array; `None` stands for its end.
#[derive(Default)]
pub(crate) struct Gap {
    pub(crate) left: Option<Vec<u8>>,
    pub(crate) right: Option<Vec<u8>>,
}

impl New<'_> {
    pub(crate) fn scalar(text: impl Into<Vec<u8>>) -> Self {
        Self::Made(Tree::of_scalar(text.into()))
    }

    const fn node(&self) -> Node<'_> {
        match self {
            Self::Given(node) => *node,
            Self::Made(tree) => tree.root(),
        }
    }
}

impl<'d, 'c, 't, R: ReadCells> Edits<'d, 'c, 't, R> {
    pub(crate) const fn of(document: &'d mut Document<'c, R>) -> Self {
        Self {
            document,
            removed: BTreeMap::new(),
            dead: BTreeSet::new(),
            shrunk: BTreeSet::new(),
            writes: Vec::new(),
            written_count: 0,
            clears_key: false,
        }
    }

    /// Writes the root of a document that does not exist.
    pub(crate) fn create(&mut self, value: New<'t>) -> Result<()> {
        self.admit(value.node(), 0)?;
        let column = Id::TOP.place(&[]);
        self.writes.push((Id::TOP, Write::Place { column, order: None, value }));
        Ok(())
    }

    /// Writes a member that an object does not have.
    pub(crate) fn add(&mut self, object: &Value, name: &[u8], value: New<'t>) -> Result<()> {
        self.admit(value.node(), object.depth + 1)?;
        self.document.spend(WRITTEN_FACTOR * name.len() / BYTES_PER_VALUE)?;
        let column = object.id.place(name);
        self.writes.push((object.id, Write::Place { column, order: None, value }));
        Ok(())
    }

    pub(crate) fn replace(&mut self, old: &Value, value: New<'t>) -> Result<()> {
        if old.is_root() {
            self.remove_document()?;
            return self.create(value);
        }
        if self.is_dead(old.container) {
            return Ok(());
        }
        self.admit(value.node(), old.depth)?;
        if !old.is_entry() || !self.is_mutated(Mutation::PackOnlyShadowed) {
            self.remove(old)?;
        }
        let column = old.container.place(&self.document.key(old));
        let order = (!self.is_mutated(Mutation::OrderNotKept)).then_some(old.order);
        self.writes.push((old.container, Write::Place { column, order, value }));
        Ok(())
    }

    pub(crate) fn insert(&mut self, array: &Value, gap: Gap, values: &'t [Tree]) -> Result<()> {
        values.iter().try_for_each(|value| self.admit(value.root(), array.depth + 1))?;
        // A new position is about as long as that of a neighbour.
        let size = gap.left.iter().chain(&gap.right).map(Vec::len).max().unwrap_or(0);
        self.document.spend(values.len() * (size / POSITION_BYTES_PER_VALUE))?;
        self.writes.push((array.id, Write::Elements { gap, values }));
        Ok(())
    }

    /// Computes with a number, and returns the result. Only an addition is an increment, and only
    /// within the range of sums; anything else writes its result.
    pub(crate) fn calculate(
        &mut self,
        number: &Value,
        operator: JsonOperator,
        operand: Number,
        draft: &Draft,
    ) -> Result<Number> {
        let cells = self.document.sums(number.id)?;
        let sums = Vec::from_iter(cells.iter().map(|cell| cell.sum));
        let written = self.document.written_number(number)?;
        let result = written.with(&sums).apply(operator, operand)?;
        let writer = writer_of(draft);
        let own = cells.into_iter().find(|cell| cell.key.starts_with(&writer));
        let (key, removed, before) =
            own.map_or((writer, Dots::new(), Sum::default()), |it| (it.key, it.dots, it.sum));
        let step = || result.units()?.checked_sub(written.units_with(&sums)?);
        let step = if self.is_mutated(Mutation::AmountsSummed) { operand.units() } else { step() };
        match step.and_then(|step| before.total.checked_add(step)) {
            Some(total)
                if operator == JsonOperator::Add
                    && !self.is_mutated(Mutation::IncrementIsWrite) =>
            {
                let count = count_of(&sums).saturating_add(1);
                let last = match result {
                    Number::Float(result) => Some(LastFloat { count, result }),
                    Number::Integer(_) => None,
                };
                let sum = Sum { count: before.count.saturating_add(1), total, last };
                self.count_written(1)?;
                self.writes.push((number.id, Write::Sum { key, removed, sum }));
            }
            _ => self.replace(number, New::scalar(result.text()))?,
        }
        Ok(result)
    }

    /// Empties the place of a member or an element.
    pub(crate) fn remove(&mut self, shown: &Value) -> Result<()> {
        if !shown.has_siblings || self.is_mutated(Mutation::OnlyShownRemoved) {
            return self.remove_value(shown);
        }
        self.document.siblings(shown)?.iter().try_for_each(|value| self.remove_value(value))
    }

    /// Removes the cells that are stored under an id, and all inside them.
    pub(crate) fn remove_inside(&mut self, value: &Value) -> Result<()> {
        if value.kind == Kind::Number {
            for cell in self.document.sums(value.id)? {
                self.removed.insert(value.id.column(Family::JsonSum, &cell.key), cell.dots);
            }
        }
        for child in self.document.stored_children(value)? {
            self.remove_value(&child)?;
        }
        if let Some(pack) = self.document.packs.get(&value.id) {
            self.removed.insert(value.id.column(Family::JsonPack, &[]), pack.dots.clone());
            self.shrunk.remove(&value.id);
        }
        Ok(())
    }

    /// Makes one version of the siblings of a pack.
    pub(crate) fn join_pack(&mut self, value: &Value) -> Result<()> {
        self.shrunk.insert(value.id);
        self.document.enter(value)
    }

    fn remove_value(&mut self, value: &Value) -> Result<()> {
        if !value.is_entry() {
            // An operation that was minted again has left two versions with one id.
            let dots = self.removed.entry(value.container.place(self.document.name(value)));
            let dots = dots.or_default();
            dots.extend((!dots.contains(&value.dot)).then_some(value.dot));
        }
        if !self.dead.insert(value.id) {
            return Ok(());
        }
        if value.is_entry() {
            self.shrunk.insert(value.id.with_number(0));
        } else if self.is_mutated(Mutation::ChildrenLeft) {
            return Ok(());
        }
        self.remove_inside(value)
    }

    /// Removes all cells of the document without decoding any. The key keeps its expiry.
    fn remove_document(&mut self) -> Result<()> {
        self.document.cells.scan(&[], &[Family::JsonRoot as u8], |column, cell| {
            self.removed.insert(column.to_vec(), cell.dots());
            self.clears_key = self.removed.len() > REMOVED_COUNT_MAX;
            Ok(if self.clears_key { ReadControl::Stop } else { ReadControl::Continue })
        })?;
        Ok(())
    }

    /// Checks a value that goes inside so many containers, and charges for it.
    fn admit(&mut self, value: Node<'_>, depth: u8) -> Result<()> {
        if depth > 0 && depth + value.height() > DEPTH_MAX {
            return Err(JsonError::TooDeep.into());
        }
        let size = WRITTEN_FACTOR * value.size() / BYTES_PER_VALUE;
        self.document.spend(1 + size.max(value.inside().len()))?;
        self.count_written(1 + value.inside().len())
    }

    /// A path may select many places, and an argument counts once for each.
    fn count_written(&mut self, count: usize) -> Result<()> {
        self.written_count += count;
        if self.written_count > self.document.rules.values_count_max {
            return Err(CallError::TooManyElements);
        }
        Ok(())
    }

    /// Whether the command removes a value, or one that it is inside.
    pub(crate) fn is_dead(&self, id: Id) -> bool {
        self.dead.contains(&id)
    }

    pub(crate) fn is_mutated(&self, mutation: Mutation) -> bool {
        self.document.rules.is_mutated(mutation)
    }

    pub(crate) fn draft(mut self, draft: &mut Draft) -> Result<()> {
        if self.clears_key {
            key::clear_all_but_expiry(self.document.cells, draft)?;
            self.removed.clear();
        }
        let writes = self.take_writes();
        for (column, removed) in std::mem::take(&mut self.removed) {
            if !removed.is_empty() {
                draft.push(Change { column, removed, insert: None });
            }
        }
        // This changes the next dot, so no id may have been taken.
        draft.gather_removals(self.document.cells)?;
        let rules = self.document.rules;
        for (id, write, removed) in writes {
            match write {
                Write::Place { column, order, value } => {
                    put_value(draft, rules, (column, removed), order, value.node())?;
                }
                Write::Elements { gap, values } => {
                    put_elements(draft, rules, id, gap, values.iter().map(Tree::root))?;
                }
                Write::Sum { mut key, removed, sum } => {
                    if removed.is_empty() {
                        // A writer whose sum was lost, and is reinstated later, begins another.
                        key.extend(Id::of(draft.next_dot()).to_bytes());
                    }
                    put(draft, id.column(Family::JsonSum, &key), removed, sum.encode());
                }
            }
        }
        self.draft_packs(draft);
        Ok(())
    }

    /// The writes that count, each with the versions that it supersedes.
    fn take_writes(&mut self) -> Vec<(Id, Write<'t>, Dots)> {
        let mut written = BTreeSet::new();
        let mut kept = Vec::with_capacity(self.writes.len());
        let is_alone = self.writes.len() == 1;
        for (id, write) in self.writes.drain(..).filter(|(id, _)| !self.dead.contains(id)) {
            let removed = match &write {
                Write::Place { column, .. } if !is_alone && !written.insert(column.clone()) => {
                    continue;
                }
                Write::Place { column, .. } => self.removed.remove(column).unwrap_or_default(),
                _ => Dots::new(),
            };
            kept.push((id, write, removed));
        }
        kept
    }

    /// An empty pack stays, or a concurrent version of it would bring its entries back.
    fn draft_packs(&self, draft: &mut Draft) {
        let Document { read, packs, .. } = &*self.document;
        for id in self.shrunk.iter().filter(|id| !self.is_dead(**id)) {
            let pack = &packs[id];
            let entries = read.entries[pack.entries.clone()].iter().copied();
            let left = entries.filter(|entry| !self.is_dead(id.with_number(entry.number)));
            let payload = Some(encode_pack(read, left, 0))
                .filter(|it| it.len() > 1 || !self.is_mutated(Mutation::EmptyPackRemoved));
            let column = id.column(Family::JsonPack, &[]);
            let insert = payload.map(|payload| (payload, None));
            draft.push(Change { column, removed: pack.dots.clone(), insert });
        }
    }
}

/// Whose sums a draft continues: those of its datacenter's primaries, or else those of its actor.
fn writer_of(draft: &Draft) -> Vec<u8> {
    let shared = draft.shared_writer().map(|writer| u64::from(writer.0.get()));
    let name = shared.unwrap_or(draft.actor().bits());
    [&[u8::from(shared.is_some())][..], &name.to_be_bytes()].concat()
}

fn put(draft: &mut Draft, column: Vec<u8>, removed: Dots, payload: Vec<u8>) {
    draft.push(Change { column, removed, insert: Some((payload, None)) });
}

fn put_value(
    draft: &mut Draft,
    rules: Rules,
    (column, removed): (Vec<u8>, Dots),
    order: Option<Order>,
    node: Node<'_>,
) -> Result<()> {
    let mut id = Id::of(draft.next_dot());
    if rules.is_mutated(Mutation::IdsArePaths) {
        let path = KeyAddress { keyspace: Keyspace::OWN, key: &column }.hash();
        id = Id::of(Dot::new(Actor::from_bits(path), 1));
    }
    let has_pack = node.inside().len() > 1 && node.size() <= rules.pack_size_max.into();
    put(draft, column, removed, Stored { id, has_pack, order, body: node.body() }.encode());
    if has_pack {
        let outside = node.entry().depth + 1;
        let numbered = node.inside().iter().zip(1..);
        let entries =
            numbered.map(|(it, number)| Entry { number, depth: it.depth - outside, ..*it });
        let payload = encode_pack(node.tree, entries, node.size());
        put(draft, id.column(Family::JsonPack, &[]), Dots::new(), payload);
    } else if node.kind() == Kind::Array {
        put_elements(draft, rules, id, Gap::default(), node.children())?;
    } else {
        for member in node.children() {
            put_value(draft, rules, (id.place(member.name()), Dots::new()), None, member)?;
        }
    }
    Ok(())
}

fn put_elements<'t>(
    draft: &mut Draft,
    rules: Rules,
    array: Id,
    mut gap: Gap,
    elements: impl Iterator<Item = Node<'t>>,
) -> Result<()> {
    for element in elements {
        let position = between(gap.left.as_deref(), gap.right.as_deref(), draft.next_dot())?;
        put_value(draft, rules, (array.place(&position), Dots::new()), None, element)?;
        gap.left = Some(position);
    }
    Ok(())
}
