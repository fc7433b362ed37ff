//! A document as one replica has it, read as far as a command looks.
//!
//! Every access is charged to the reader's budget, which bounds the time and the memory of any
//! path.

mod arrays;

use std::collections::BTreeMap;
use std::ops::Range;

use api::{ANSWER_SIZE_MAX, CallError};
use causality::{Dot, Dots, HybridTime};
use cells::{Cell, Families, Family, ReadCells, ReadControl, TypeError};

use crate::Result;
use crate::layout::{Id, Order, Stored, decode_pack, link_pack, malformed, packed_position};
use crate::number::{Number, Sum};
use crate::rules::{Mutation, Rules};
use crate::text::{DEPTH_MAX, Entry, Kind, Node, Span, Tree, print_head};

/// So many bytes cost as much as one value.
pub(crate) const BYTES_PER_VALUE: usize = 256;

/// Passing so many entries of a pack in search of a name costs as much as one value.
const PASSED_PER_VALUE: usize = 128;

/// The most bytes that one command reads, whatever its budget.
const READ_SIZE_MAX: usize = 1 << 30;

pub(crate) struct Document<'c, R> {
    pub(crate) cells: &'c mut R,
    pub(crate) rules: Rules,
    families: Families,
    /// The bytes of all that has been read, and the entries of the packs.
    pub(crate) read: Tree,
    /// By the id of their value.
    pub(crate) packs: BTreeMap<Id, Pack>,
    /// Ids that the last scans have shown to have no cells of values, and none of sums. Most
    /// containers and numbers have none, and are visited in the order of their ids.
    without_values: Range<Id>,
    without_sums: Range<Id>,
}

/// The entries that all siblings of a pack have.
pub(crate) struct Pack {
    pub(crate) entries: Range<usize>,
    pub(crate) dots: Dots,
    pub(crate) time: HybridTime,
}

/// A value in its place.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Value {
    pub(crate) id: Id,
    pub(crate) container: Id,
    /// Its name or its position. That of a packed element is made when it is needed.
    key: Span,
    body: Span,
    pub(crate) kind: Kind,
    pub(crate) order: Order,
    /// The version of its cell, unless it is an entry.
    pub(crate) dot: Dot,
    pub(crate) time: HybridTime,
    /// How many containers are around it.
    pub(crate) depth: u8,
    pub(crate) has_pack: bool,
    pub(crate) has_siblings: bool,
}

/// The cell of a sum.
pub(crate) struct SumCell {
    /// What follows the id in its column.
    pub(crate) key: Vec<u8>,
    pub(crate) dots: Dots,
    pub(crate) sum: Sum,
}

impl Value {
    /// Stands for a container of which only the id is known.
    pub(crate) fn container(id: Id) -> Self {
        Self {
            id,
            container: Id::TOP,
            key: Span::default(),
            body: Span::default(),
            kind: Kind::Object,
            order: Order::default(),
            dot: id.dot(),
            time: HybridTime::default(),
            depth: 0,
            has_pack: false,
            has_siblings: false,
        }
    }

    pub(crate) const fn with(self, kind: Kind, has_pack: bool) -> Self {
        Self { kind, has_pack, ..self }
    }

    pub(crate) const fn is_entry(&self) -> bool {
        self.id.number() > 0
    }

    pub(crate) fn is_root(&self) -> bool {
        self.container == Id::TOP
    }

    #[inline]
    fn inside(&self) -> Inside {
        Inside { container: self.id, depth: self.depth + 1 }
    }
}

/// What the children of a container have in common.
#[derive(Clone, Copy)]
struct Inside {
    container: Id,
    depth: u8,
}

impl Inside {
    #[inline]
    fn entry(self, read: &Tree, index: usize) -> Value {
        let Self { container, depth } = self;
        let Entry { name: key, body, number, .. } = read.entries[index];
        let kind = Kind::of(read.get(body));
        let order = Order { time: 0, counter: number.into() };
        let id = container.with_number(number);
        Value { container, key, body, kind, order, depth, ..Value::container(id) }
    }

    /// Appends the versions of a cell, the winner last.
    fn cell(
        self,
        (read, rules): (&mut Tree, Rules),
        key: &[u8],
        cell: &Cell<'_>,
        values: &mut Vec<Value>,
    ) -> Result<(), TypeError> {
        if read.bytes.len() > READ_SIZE_MAX {
            return Err(TypeError::AnswerTooLarge);
        }
        let first = values.len();
        let key = read.keep(key);
        for version in &cell.live {
            let Stored { id, has_pack, order, body } =
                Stored::decode(version.payload).map_err(malformed)?;
            let own_order = Order { time: version.time.bits(), counter: id.dot().counter };
            values.push(Value {
                id: if rules.is_mutated(Mutation::IdIsVersionDot) {
                    Id::of(version.dot)
                } else {
                    id
                },
                container: self.container,
                key,
                body: read.keep(body),
                kind: Kind::of(body),
                order: order.unwrap_or(own_order),
                dot: version.dot,
                time: version.time,
                depth: self.depth,
                has_pack,
                has_siblings: cell.live.len() > 1,
            });
        }
        values[first..].sort_unstable_by_key(|value| (value.time, value.id, value.dot));
        Ok(())
    }
}

impl<'c, R: ReadCells> Document<'c, R> {
    pub(crate) fn open(cells: &'c mut R, rules: Rules) -> Self {
        let families = cells.families();
        let without = |family| Id::TOP..if families.may_have(family) { Id::TOP } else { Id::MAX };
        Self {
            cells,
            rules,
            families,
            read: Tree::default(),
            packs: BTreeMap::new(),
            without_values: without(Family::JsonValue),
            without_sums: without(Family::JsonSum),
        }
    }

    /// Charges the budget for so many values.
    #[inline]
    pub(crate) fn spend(&mut self, count: usize) -> Result<()> {
        self.cells.spend(count as u64).map_err(|_| CallError::TooManyElements)
    }

    /// The root that is shown, if the document exists.
    pub(crate) fn root(&mut self) -> Result<Option<Value>> {
        if !self.families.may_have(Family::JsonRoot) {
            return Ok(None);
        }
        Ok(self.place(Inside { container: Id::TOP, depth: 0 }, &[])?.pop())
    }

    /// The member that an object shows under a name.
    pub(crate) fn member(&mut self, object: &Value, name: &[u8]) -> Result<Option<Value>> {
        if object.kind != Kind::Object {
            return Ok(None);
        }
        self.enter(object)?;
        let mut all = self.place(object.inside(), name)?;
        Ok(all.pop().map(|shown| Value { has_siblings: !all.is_empty(), ..shown }))
    }

    /// All values in the place of one, the shown one last.
    pub(crate) fn siblings(&mut self, value: &Value) -> Result<Vec<Value>> {
        if !value.has_siblings {
            return Ok(vec![*value]);
        }
        self.place(Inside { container: value.container, depth: value.depth }, &self.key(value))
    }

    /// The members or elements that a value shows, in their order.
    pub(crate) fn children(&mut self, parent: &Value) -> Result<Vec<Value>> {
        let mut values = self.stored_children(parent)?;
        if values.last().is_some_and(|last| !last.is_entry()) {
            self.keep_shown(&mut values);
            if parent.kind == Kind::Object {
                values.sort_by_key(|member| member.order);
            }
        }
        Ok(values)
    }

    /// The first members of an object whose names follow one, in the order of their names.
    pub(crate) fn members_after(
        &mut self,
        object: &Value,
        after: &[u8],
        limit: u16,
    ) -> Result<Vec<Value>> {
        let mut members = self.entries(object)?;
        let mut left = 0..limit;
        self.scan(object, after, &mut members, |name| name == after || left.next().is_some())?;
        self.keep_shown(&mut members);
        members.retain(|member| self.name(member) > after);
        members.truncate(limit.into());
        Ok(members)
    }

    /// The entries of a container, then the versions of its cells.
    pub(crate) fn stored_children(&mut self, parent: &Value) -> Result<Vec<Value>> {
        if !parent.kind.is_container() {
            return Ok(Vec::new());
        }
        let mut values = self.entries(parent)?;
        self.scan(parent, &[], &mut values, |_| true)?;
        Ok(values)
    }

    /// The sums of a number.
    pub(crate) fn sums(&mut self, id: Id) -> Result<Vec<SumCell>> {
        let mut sums = Vec::new();
        if self.without_sums.contains(&id) {
            return Ok(sums);
        }
        let next = scan_id(self.cells, (Family::JsonSum, id), &[], |key, cell| {
            let mut sum = Sum::default();
            for version in &cell.live {
                let other = Sum::decode(version.payload).map_err(malformed)?;
                sum = std::cmp::max_by_key(sum, other, |sum| sum.count);
            }
            sums.push(SumCell { key: key.to_vec(), dots: cell.dots(), sum });
            Ok(ReadControl::Continue)
        })?;
        if sums.is_empty() {
            self.without_sums = id..next;
        }
        Ok(sums)
    }

    /// A number as it was written, without its increments.
    pub(crate) fn written_number(&self, value: &Value) -> Result<Number> {
        Ok(Number::parse(self.body(value)).ok_or(TypeError::Malformed(Family::JsonValue))?)
    }

    /// The canonical text of a value, with all that it shows.
    pub(crate) fn text(&mut self, value: &Value) -> Result<Vec<u8>> {
        let known_size = self.read.bytes.len();
        if value.kind.is_container() {
            self.enter(value)?;
        }
        let mut text = Vec::with_capacity(self.read.bytes.len() - known_size);
        self.print(value, &mut text)?;
        self.spend(text.len() / BYTES_PER_VALUE)?;
        Ok(text)
    }

    fn print(&mut self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        if let Some(entry) = self.unedited_entry(value) {
            entry.print(out);
            return self.spend(entry.inside().len());
        }
        if value.kind == Kind::Number && !self.without_sums.contains(&value.id) {
            let sums = Vec::from_iter(self.sums(value.id)?.iter().map(|cell| cell.sum));
            if !sums.is_empty() {
                self.written_number(value)?.with(&sums).print(out);
                return Ok(());
            }
        }
        out.extend_from_slice(self.body(value));
        let Some(closing) = value.kind.closing() else { return Ok(()) };
        for (index, child) in self.children(value)?.iter().enumerate() {
            print_head(index, if value.kind == Kind::Object { self.name(child) } else { &[] }, out);
            self.print(child, out)?;
            if out.len() > ANSWER_SIZE_MAX {
                return Err(TypeError::AnswerTooLarge.into());
            }
        }
        out.push(closing);
        Ok(())
    }

    /// A container in its pack, if it is known that no cell adds to it.
    #[inline]
    fn unedited_entry(&self, value: &Value) -> Option<Node<'_>> {
        (value.kind.is_container() && value.is_entry()).then_some(())?;
        let all = self.packs.get(&value.id.with_number(0))?.entries.clone();
        let at = self.read.entries[all.clone()]
            .binary_search_by_key(&value.id.number(), |it| it.number)
            .ok()?;
        let entry = Node { tree: &self.read, index: all.start + at };
        let last = value.id.with_number(entry.inside().last()?.number);
        let covers = |ids: &Range<Id>| ids.start <= value.id && last < ids.end;
        (covers(&self.without_values) && covers(&self.without_sums)).then_some(entry)
    }

    /// Reads the pack of a container, if it has one. A pack that has not arrived is empty.
    pub(crate) fn enter(&mut self, container: &Value) -> Result<()> {
        if container.depth >= DEPTH_MAX {
            // No command nests so deeply: damaged ids have made a cycle.
            return Err(TypeError::Malformed(Family::JsonValue).into());
        }
        if !container.has_pack || self.packs.contains_key(&container.id) {
            return Ok(());
        }
        if self.read.bytes.len() > READ_SIZE_MAX {
            return Err(TypeError::AnswerTooLarge.into());
        }
        let read = |cell: &Cell<'_>| read_pack(cell, &mut self.read, self.rules);
        let pack = self.cells.read_in(Family::JsonPack, &container.id.to_bytes(), read)??;
        self.spend(pack.entries.len() / 8)?;
        self.packs.insert(container.id, pack);
        Ok(())
    }

    fn entries(&mut self, parent: &Value) -> Result<Vec<Value>> {
        self.enter(parent)?;
        let mut values = Vec::with_capacity(self.entry_indexes(parent.id).count());
        values
            .extend(self.entry_indexes(parent.id).map(|at| parent.inside().entry(&self.read, at)));
        self.spend(values.len())?;
        Ok(values)
    }

    /// Appends the cells of a container from a key on, while their keys are wanted.
    fn scan(
        &mut self,
        parent: &Value,
        from: &[u8],
        values: &mut Vec<Value>,
        mut is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Result<()> {
        if self.without_values.contains(&parent.id) {
            return Ok(());
        }
        let mut is_empty = from.is_empty();
        let next = scan_id(self.cells, (Family::JsonValue, parent.id), from, |key, cell| {
            is_empty = false;
            if !is_wanted(key) {
                return Ok(ReadControl::Stop);
            }
            parent.inside().cell((&mut self.read, self.rules), key, cell, values)?;
            Ok(ReadControl::Continue)
        })?;
        if is_empty {
            self.without_values = parent.id..next;
        }
        Ok(())
    }

    /// The values in a place of a container that has been entered. An entry is the oldest.
    fn place(&mut self, inside: Inside, key: &[u8]) -> Result<Vec<Value>> {
        let is_it = |index: &usize| match self.read.entries[*index] {
            Entry { name, number, .. } if name.size() == 0 => packed_position(number) == key,
            Entry { name, .. } => self.read.get(name) == key,
        };
        let mut passed = 0;
        let entry = self.entry_indexes(inside.container).inspect(|_| passed += 1).find(is_it);
        self.spend(passed / PASSED_PER_VALUE)?;
        let mut values = Vec::from_iter(entry.map(|index| inside.entry(&self.read, index)));
        let known_size = self.read.bytes.len();
        if inside.container == Id::TOP || !self.without_values.contains(&inside.container) {
            self.cells.read(&inside.container.place(key), |cell| {
                if !cell.live.is_empty() && self.rules.is_mutated(Mutation::CellHidesEntry) {
                    values.clear();
                }
                inside.cell((&mut self.read, self.rules), key, cell, &mut values)
            })??;
        }
        self.spend(1 + (self.read.bytes.len() - known_size) / BYTES_PER_VALUE)?;
        Ok(values)
    }

    /// Keeps the last value of each place, and sorts them by their keys.
    fn keep_shown(&mut self, values: &mut Vec<Value>) {
        if values.first().is_some_and(Value::is_entry) {
            for element in values.iter_mut().filter(|it| it.is_entry() && it.key.size() == 0) {
                element.key = self.read.keep(&packed_position(element.id.number()));
            }
            values.sort_by_key(|value| self.read.get(value.key));
        }
        values.dedup_by(|later, kept| {
            let is_sibling = self.read.get(later.key) == self.read.get(kept.key);
            if is_sibling {
                *kept = Value { has_siblings: true, ..*later };
            }
            is_sibling
        });
    }

    /// The entries directly inside a container that has been entered.
    fn entry_indexes(&self, container: Id) -> impl Iterator<Item = usize> {
        let all = self.packs.get(&container.with_number(0)).map_or(0..0, |it| it.entries.clone());
        let entries = &self.read.entries[all.clone()];
        let inside = match entries.binary_search_by_key(&container.number(), |it| it.number) {
            Ok(at) => all.start + at + 1..entries[at].end as usize,
            Err(_) if container.number() == 0 => all,
            Err(_) => 0..0,
        };
        self.read.outermost(inside.start, inside.end)
    }

    /// The text of a scalar as it was written, or the opening bracket of a container.
    #[inline]
    pub(crate) fn body(&self, value: &Value) -> &[u8] {
        self.read.get(value.body)
    }

    #[inline]
    pub(crate) fn name(&self, member: &Value) -> &[u8] {
        self.read.get(member.key)
    }

    /// The name of a member, or the position of an element.
    pub(crate) fn key(&self, value: &Value) -> Vec<u8> {
        if value.is_entry() && value.key.size() == 0 {
            return packed_position(value.id.number());
        }
        self.read.get(value.key).to_vec()
    }
}

/// Visits the cells that an id has in a family, from a key on. Returns the next id that has some.
fn scan_id(
    cells: &mut impl ReadCells,
    (family, id): (Family, Id),
    from: &[u8],
    mut visit: impl FnMut(&[u8], &Cell<'_>) -> Result<ReadControl, TypeError>,
) -> Result<Id, TypeError> {
    let mut next = Id::MAX;
    cells.scan(&[family as u8], &id.column(family, from), |subkey, cell| {
        let (found, key) = Id::split(subkey).map_err(malformed)?;
        if found == id {
            return visit(key, cell);
        }
        next = found;
        Ok(ReadControl::Stop)
    })?;
    Ok(next)
}

/// Appends the entries that every sibling of a pack has to a tree.
pub(crate) fn read_pack(cell: &Cell<'_>, read: &mut Tree, rules: Rules) -> Result<Pack, TypeError> {
    let first = read.entries.len();
    let only = if rules.is_mutated(Mutation::PacksLongest) {
        cell.live.iter().max_by_key(|version| version.payload.len())
    } else {
        cell.winner().filter(|_| rules.is_mutated(Mutation::PacksLastWriter))
    };
    for (index, version) in only.map_or(&cell.live[..], std::slice::from_ref).iter().enumerate() {
        let end = read.entries.len();
        decode_pack(version.payload, read).map_err(malformed)?;
        if index > 0 {
            let other = read.entries.split_off(end);
            let is_gone = |entry: &mut Entry| {
                other.binary_search_by_key(&entry.number, |it| it.number).is_err()
            };
            read.entries.extract_if(first.., is_gone).for_each(drop);
        }
    }
    link_pack(read, first).map_err(malformed)?;
    Ok(Pack { entries: first..read.entries.len(), dots: cell.dots(), time: cell.newest() })
}
