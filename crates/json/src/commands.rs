//! What each command does with the values that its path selects.

use std::collections::BTreeSet;

use api::{
    JsonAction, JsonError, JsonOperation, JsonOperator, MEMBER_ORDER_SIZE, Outcome, SetCondition,
};
use cells::types::{AnswerSize, key};
use cells::{Draft, ReadCells};

use crate::Result;
use crate::document::{BYTES_PER_VALUE, Document, Value};
use crate::edits::{Edits, Gap, New};
use crate::inspect::outline;
use crate::number::{Number, is_integer};
use crate::path::{Ending, Path};
use crate::rules::{Mutation, Rules};
use crate::text::{Kind, Node, Tree, are_equal, print_head, unquote};

/// Runs an operation on a key that is a document or absent, unless it replaces the key.
///
/// # Errors
/// The arguments are invalid, a limit is reached, or reading failed. The draft is to be dropped.
pub fn run(
    cells: &mut impl ReadCells,
    JsonOperation { path, action }: &JsonOperation,
    rules: Rules,
    draft: &mut Draft,
) -> Result<Outcome> {
    let mut given = Vec::new();
    let mut count_left = rules.values_count_max;
    for text in action.texts() {
        given.push(Tree::parse_counted(text, &mut count_left)?);
    }
    let mut document = Document::open(cells, rules);
    let path = Path::parse(&mut document, path)?;
    let root = match action {
        JsonAction::Replace { .. } => key::delete(document.cells, draft).map(|_| None)?,
        _ => document.root()?,
    };
    let mut command = Command { edits: Edits::of(&mut document), path: &path, given: &given };
    let outcome = match root {
        None => command.create(action)?,
        Some(root) if *action == JsonAction::Delete => return command.delete(&root, draft),
        Some(root) => command.run(&root, action, draft)?,
    };
    if action.is_write() {
        command.edits.draft(draft)?;
    }
    Ok(outcome)
}

struct Command<'d, 'c, 't, R> {
    edits: Edits<'d, 'c, 't, R>,
    path: &'t Path,
    /// The JSON among its arguments.
    given: &'t [Tree],
}

impl<'t, R: ReadCells> Command<'_, '_, 't, R> {
    fn create(&mut self, action: &JsonAction) -> Result<Outcome> {
        let Some(value) = self.new_value(action) else { return Ok(Outcome::Nothing) };
        if !self.path.is_root() {
            return Err(JsonError::NotAtRoot.into());
        }
        self.edits.create(value).map(|()| Outcome::Done)
    }

    /// What an action writes where there is nothing yet.
    fn new_value(&self, action: &JsonAction) -> Option<New<'t>> {
        use JsonAction as A;
        let given = self.given.first()?.root();
        match action {
            A::Set { condition, .. } if !condition.holds(false) => None,
            A::Merge { keeps_nulls: false, .. } => Some(New::Made(given.without_nulls())),
            A::Set { .. } | A::Merge { .. } | A::TrySet { .. } | A::Replace { .. } => {
                Some(New::Given(given))
            }
            _ => None,
        }
    }

    fn run(&mut self, root: &Value, action: &JsonAction, draft: &Draft) -> Result<Outcome> {
        use JsonAction as A;
        let found = &self.path.select(self.edits.document, root)?;
        match action {
            A::Set { .. } | A::TrySet { .. } | A::Merge { .. } => self.set(root, found, action),
            A::Clear => self.clear(found),
            A::Toggle => self.numbers(distinct(found)?, Kind::Boolean, Self::toggle),
            A::Append { .. } => self.numbers(distinct(found)?, Kind::String, Self::append),
            A::Calculate { operator, .. } => {
                self.texts(distinct(found)?, Some(Kind::Number), |this, number| {
                    this.calculate(number, *operator, draft)
                })
            }
            A::Insert { index, .. } => {
                self.numbers(distinct(found)?, Kind::Array, |this, it| this.insert(it, *index))
            }
            A::Pop { index } => {
                self.texts(distinct(found)?, Some(Kind::Array), |this, it| this.pop(it, *index))
            }
            A::Trim { start, stop } => {
                self.numbers(distinct(found)?, Kind::Array, |this, it| this.trim(it, *start, *stop))
            }
            A::Get => self.texts(found, None, |this, value| this.edits.document.text(value)),
            A::Type => self.texts(found, None, Self::type_name),
            A::Names => self.texts(found, Some(Kind::Object), Self::names),
            A::ArrayLength => self.numbers(found, Kind::Array, Self::length),
            A::ObjectLength => self.numbers(found, Kind::Object, Self::length),
            A::StringLength => self.numbers(found, Kind::String, Self::length),
            A::Find { start, stop, .. } => {
                let wanted = self.given[0].root().text();
                self.numbers(found, Kind::Array, |this, it| this.find(it, &wanted, *start, *stop))
            }
            A::Size => {
                let size = |value| Ok(Some(signed(self.edits.document.text(value)?.len())));
                found.iter().map(size).collect::<Result<_>>().map(Outcome::Fields)
            }
            A::Outline { limit } => outline(self.edits.document, root, *limit).map(Outcome::Pairs),
            A::Members { after, limit, has_texts } => match found.first() {
                Some(object) if object.kind == Kind::Object => {
                    let members = self.edits.document.members_after(object, after, *limit)?;
                    self.listed(&members, |document, member| {
                        if *has_texts { document.text(member) } else { Ok(Vec::new()) }
                    })
                }
                _ => Ok(Outcome::Nothing),
            },
            A::Delete | A::Replace { .. } => unreachable!("they may take the whole key"),
        }
    }

    /// A number for each value that has a type.
    fn numbers(
        &mut self,
        found: &[Value],
        kind: Kind,
        mut run: impl FnMut(&mut Self, &Value) -> Result<i64>,
    ) -> Result<Outcome> {
        let each = |value: &Value| (value.kind == kind).then(|| run(self, value)).transpose();
        found.iter().map(each).collect::<Result<_>>().map(Outcome::Fields)
    }

    /// A text for each value that has a type, or any.
    fn texts(
        &mut self,
        found: &[Value],
        kind: Option<Kind>,
        mut run: impl FnMut(&mut Self, &Value) -> Result<Vec<u8>>,
    ) -> Result<Outcome> {
        let mut size = AnswerSize::default();
        let each = |value: &Value| {
            let is_wanted = kind.is_none_or(|kind| kind == value.kind);
            let text = is_wanted.then(|| run(self, value)).transpose()?;
            size.add(text.as_ref().map_or(0, Vec::len))?;
            Ok(text)
        };
        found.iter().map(each).collect::<Result<_>>().map(Outcome::Optionals)
    }

    fn set(&mut self, root: &Value, found: &[Value], action: &JsonAction) -> Result<Outcome> {
        let given = self.given[0].root();
        let only_adds = matches!(action, JsonAction::Set { condition: SetCondition::IfAbsent, .. });
        if !found.is_empty() && !only_adds {
            for old in found {
                let is_diffed = self.edits.is_mutated(Mutation::SetIsDiffed)
                    && old.kind == Kind::Object
                    && self.edits.document.count(old)? == given.children().count() as u64;
                if is_diffed || matches!(action, JsonAction::Merge { .. }) {
                    self.merge(old, given)?;
                } else {
                    self.edits.replace(old, New::Given(given))?;
                }
            }
            return Ok(Outcome::Done);
        }
        let Some(value) = self.new_value(action) else { return Ok(Outcome::Nothing) };
        match self.path.ending() {
            Ending::Several => Err(JsonError::NotSingular.into()),
            _ if !found.is_empty() => Ok(Outcome::Nothing),
            Ending::Other => Err(JsonError::NoSuchElement.into()),
            Ending::Member { parent, name } => {
                match parent.select(self.edits.document, root)?[..] {
                    [object] if object.kind == Kind::Object => {
                        self.edits.add(&object, name, value).map(|()| Outcome::Done)
                    }
                    _ => Ok(Outcome::Nothing),
                }
            }
        }
    }

    /// RFC 7396. What has the value of the patch already is not written, so that it does not undo a
    /// concurrent edit.
    fn merge(&mut self, old: &Value, patch: Node<'t>) -> Result<()> {
        if self.edits.is_dead(old.container) {
            return Ok(());
        }
        if old.kind != Kind::Object || patch.kind() != Kind::Object {
            let is_same = old.kind == patch.kind()
                && !old.has_siblings
                && self.edits.document.text(old)? == patch.text();
            if is_same {
                return Ok(());
            }
            let value = self.without_nulls(patch)?;
            return self.edits.replace(old, value);
        }
        for member in patch.children() {
            match (self.edits.document.member(old, member.name())?, member.kind()) {
                (None, Kind::Null) => {}
                (Some(present), Kind::Null) => self.edits.remove(&present)?,
                (Some(present), _) => self.merge(&present, member)?,
                (None, _) => {
                    let value = self.without_nulls(member)?;
                    self.edits.add(old, member.name(), value)?;
                }
            }
        }
        Ok(())
    }

    /// Charges for what is left out. The rest is charged when it is written.
    fn without_nulls(&mut self, patch: Node<'_>) -> Result<New<'t>> {
        let kept = patch.without_nulls();
        let count = patch.inside().len() - kept.root().inside().len();
        let size = patch.size().saturating_sub(kept.root().size());
        self.edits.document.spend(count.max(size / BYTES_PER_VALUE))?;
        Ok(New::Made(kept))
    }

    fn delete(mut self, root: &Value, draft: &mut Draft) -> Result<Outcome> {
        let mut found = self.path.select(self.edits.document, root)?;
        found.sort_by_key(|value| value.depth);
        let mut count = 0;
        let mut outermost_count = 0;
        for value in &found {
            if !value.is_root() && !self.edits.is_dead(value.id) {
                self.edits.remove(value)?;
                count += 1;
                outermost_count += u64::from(value.depth == 1);
            }
        }
        // Redis 8 deletes a document with its last member. That would drop the members that another
        // datacenter is adding, so there the root stays.
        let is_emptied = outermost_count > 0
            && !draft.history().has_namesakes()
            && outermost_count == self.edits.document.count(root)?;
        if is_emptied || found.first().is_some_and(Value::is_root) {
            key::delete(self.edits.document.cells, draft)?;
            return Ok(Outcome::Integer(count.max(1)));
        }
        self.edits.draft(draft).map(|()| Outcome::Integer(count))
    }

    fn clear(&mut self, found: &[Value]) -> Result<Outcome> {
        let mut found = found.to_vec();
        found.sort_by_key(|value| (value.depth, value.id));
        found.dedup_by_key(|value| value.id);
        let mut count = 0;
        for value in &found {
            if self.edits.is_dead(value.id) {
                continue;
            }
            if value.kind == Kind::Number {
                let number = Number::parse(&self.edits.document.text(value)?);
                if number.is_some_and(|number| number.to_float() != 0.0) {
                    self.edits.replace(value, New::scalar("0"))?;
                    count += 1;
                }
            }
            let children = self.edits.document.children(value)?;
            children.iter().try_for_each(|child| self.edits.remove(child))?;
            count += i64::from(!children.is_empty());
        }
        Ok(Outcome::Integer(count))
    }

    fn toggle(&mut self, boolean: &Value) -> Result<i64> {
        let is_true = self.edits.document.body(boolean) == b"false";
        self.edits.replace(boolean, New::scalar(is_true.to_string()))?;
        Ok(is_true.into())
    }

    fn append(&mut self, string: &Value) -> Result<i64> {
        let [b'"', more @ ..] = self.given[0].root().body() else {
            return Err(JsonError::NotAString.into());
        };
        let old = self.edits.document.body(string);
        let text = [&old[..old.len() - 1], more].concat();
        let length = unquote(&text).len();
        self.edits.replace(string, New::scalar(text))?;
        Ok(signed(length))
    }

    fn calculate(
        &mut self,
        number: &Value,
        operator: JsonOperator,
        draft: &Draft,
    ) -> Result<Vec<u8>> {
        let operand = Number::parse(self.given[0].root().body()).ok_or(JsonError::NotANumber)?;
        Ok(self.edits.calculate(number, operator, operand, draft)?.text())
    }

    fn insert(&mut self, array: &Value, index: Option<i64>) -> Result<i64> {
        let document = &mut *self.edits.document;
        let elements = document.elements(array)?;
        let count = elements.count();
        let index = match index {
            None => Some(count),
            Some(index @ ..0) => count.checked_add_signed(index),
            Some(index) => Some(index.unsigned_abs()).filter(|index| *index <= count),
        };
        let index = index.ok_or(JsonError::OutOfBounds)?;
        let neighbours = document.slice(&elements, index.saturating_sub(1)..index + 1)?;
        let left = neighbours.first().filter(|_| index > 0).map(|it| document.key(it));
        let right = neighbours.last().filter(|_| index < count).map(|it| document.key(it));
        self.edits.insert(array, Gap { left, right }, self.given)?;
        Ok(signed(count + self.given.len() as u64))
    }

    /// Returns no bytes for an empty array.
    fn pop(&mut self, array: &Value, index: i64) -> Result<Vec<u8>> {
        let elements = self.edits.document.elements(array)?;
        let index = nearest(index, elements.count());
        let [element] = self.edits.document.slice(&elements, index..index + 1)?[..] else {
            return Ok(Vec::new());
        };
        self.edits.remove(&element)?;
        self.edits.document.text(&element)
    }

    fn trim(&mut self, array: &Value, start: i64, stop: i64) -> Result<i64> {
        let elements = self.edits.document.elements(array)?;
        let count = elements.count();
        let end = count.min(nearest(stop, count) + 1);
        let start = if start < 0 { nearest(start, count) } else { start.unsigned_abs() }.min(end);
        for dropped in [0..start, end..count] {
            for element in self.edits.document.slice(&elements, dropped)? {
                self.edits.remove(&element)?;
            }
        }
        Ok(signed(end - start))
    }

    /// A `stop` of 0 stands for the end.
    fn find(&mut self, array: &Value, wanted: &[u8], start: i64, stop: i64) -> Result<i64> {
        let document = &mut *self.edits.document;
        let elements = document.elements(array)?;
        let count = elements.count();
        let start = nearest(start, count);
        let end = if stop > 0 { stop.unsigned_abs() } else { count.saturating_add_signed(stop) };
        for (element, index) in document.slice(&elements, start..end)?.iter().zip(start..) {
            if element.kind == Kind::of(wanted) && are_equal(&document.text(element)?, wanted) {
                return Ok(signed(index));
            }
        }
        Ok(-1)
    }

    fn length(&mut self, value: &Value) -> Result<i64> {
        let document = &mut *self.edits.document;
        if value.kind == Kind::String {
            document.spend(document.body(value).len() / BYTES_PER_VALUE)?;
            return Ok(signed(unquote(document.body(value)).len()));
        }
        document.count(value).map(signed)
    }

    /// Returns the text of an array.
    fn names(&mut self, object: &Value) -> Result<Vec<u8>> {
        let mut text = vec![b'['];
        for (index, member) in self.edits.document.children(object)?.iter().enumerate() {
            print_head(index, &[], &mut text);
            text.extend_from_slice(self.edits.document.name(member));
        }
        text.push(b']');
        Ok(text)
    }

    /// The name of each member, its order, and a text.
    fn listed(
        &mut self,
        members: &[Value],
        text_of: impl Fn(&mut Document<'_, R>, &Value) -> Result<Vec<u8>>,
    ) -> Result<Outcome> {
        let mut size = AnswerSize::default();
        let each = |member: &Value| {
            let order =
                u128::from(member.order.time) << u64::BITS | u128::from(member.order.counter);
            let order: [u8; MEMBER_ORDER_SIZE] = order.to_be_bytes();
            let rest = [&order[..], &text_of(self.edits.document, member)?].concat();
            let name = self.edits.document.name(member).to_vec();
            size.add(name.len() + rest.len())?;
            Ok((name, rest))
        };
        members.iter().map(each).collect::<Result<_>>().map(Outcome::Pairs)
    }

    fn type_name(&mut self, value: &Value) -> Result<Vec<u8>> {
        let name = match value.kind {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Number if is_integer(&self.edits.document.text(value)?) => "integer",
            Kind::Number => "number",
            Kind::String => "string",
            Kind::Array => "array",
            Kind::Object => "object",
        };
        Ok(name.into())
    }
}

/// Refuses to change a value twice: all edits are planned on the document as it was.
fn distinct(found: &[Value]) -> Result<&[Value]> {
    let mut seen = BTreeSet::new();
    if found.len() < 2 || found.iter().all(|value| seen.insert(value.id)) {
        Ok(found)
    } else {
        Err(JsonError::SelectedTwice.into())
    }
}

/// The index of the element that is nearest to one which may count from the end.
fn nearest(index: i64, count: u64) -> u64 {
    if index < 0 {
        count.saturating_add_signed(index)
    } else {
        index.unsigned_abs().min(count.saturating_sub(1))
    }
}

fn signed(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}
