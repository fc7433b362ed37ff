//! The rules of merging, without cells, packs, removals or sweeps. Nothing is ever forgotten: a
//! write lives until a command that has seen it writes or deletes the same place.
//!
//! Only the positions of elements come from the code under test, since the rules allow any order
//! for concurrent insertions at one spot.

use std::collections::{BTreeMap, BTreeSet};

use cells::types::Fixed;
use json::{Kind, Node, Tree};

/// Commands, by their numbers. A higher one is later.
pub type Seen = BTreeSet<usize>;

#[derive(Clone, Debug)]
pub enum Edit {
    Set(String),
    Merge(String),
    Delete,
    Clear,
    Insert(usize, String),
    Add(&'static str),
}

/// A container, and a name or a position in it.
pub type Place = (usize, Vec<u8>);

pub const ROOT: Place = (0, Vec::new());

#[derive(Clone, Debug)]
pub struct Value {
    pub id: usize,
    order: usize,
    pub body: String,
}

struct Event {
    number: usize,
    seen: Seen,
    written: Option<Value>,
}

struct Step {
    number: usize,
    id: usize,
    units: i128,
    is_float: bool,
}

#[derive(Default)]
pub struct History {
    events: BTreeMap<Place, Vec<Event>>,
    steps: Vec<Step>,
    last_id: usize,
    /// The commands of the replica that is asked. The last of them is the one that runs.
    pub seen: Seen,
}

/// Returns the position of the element at a path, after the command.
type Positions<'p> = &'p mut dyn FnMut(&str) -> Vec<u8>;

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn units(number: &str) -> i128 {
    Fixed::parse(number.as_bytes()).unwrap().units()
}

impl History {
    pub fn run(&mut self, place: &Place, path: &str, edit: &Edit, positions: Positions<'_>) {
        let parse = |text: &str| Tree::parse(text.as_bytes(), usize::MAX).unwrap();
        match (edit, self.siblings(place).pop()) {
            (Edit::Set(new), _) => self.put(place, path, parse(new).root(), positions),
            (Edit::Merge(patch), _) => self.merge(place, path, parse(patch).root(), positions),
            (Edit::Delete, _) => self.write(place, None),
            (Edit::Clear, Some(old)) => {
                self.children(&old).iter().for_each(|(place, _)| self.write(place, None));
            }
            (Edit::Insert(index, new), Some(array)) => {
                let path = format!("{path}[{index}]");
                self.put(&(array.id, positions(&path)), &path, parse(new).root(), positions);
            }
            (Edit::Add(operand), Some(old)) => {
                let shown = self.show(&old);
                let result = shown.parse::<f64>().unwrap() + operand.parse::<f64>().unwrap();
                let units = units(&result.to_string()) - self.exact(&old);
                let is_float = shown.contains('.') || operand.contains('.');
                self.steps.push(Step { number: self.now(), id: old.id, units, is_float });
            }
            (_, None) => unreachable!(),
        }
    }

    fn put(&mut self, place: &Place, path: &str, new: Node<'_>, positions: Positions<'_>) {
        self.write(place, Some(new.body()));
        let id = self.last_id;
        for (index, child) in new.children().enumerate() {
            let is_element = new.kind() == Kind::Array;
            let step = if is_element { index.to_string() } else { text(child.name()) };
            let path = format!("{path}[{step}]");
            let key = if is_element { positions(&path) } else { step.into() };
            self.put(&(id, key), &path, child, positions);
        }
    }

    fn merge(&mut self, place: &Place, path: &str, patch: Node<'_>, positions: Positions<'_>) {
        match (patch.kind(), &self.siblings(place)[..]) {
            (Kind::Null, _) => self.write(place, None),
            (Kind::Object, [.., shown]) if shown.body == "{" => {
                for member in patch.children() {
                    let path = format!("{path}[{}]", text(member.name()));
                    self.merge(&(shown.id, member.name().into()), &path, member, positions);
                }
            }
            (Kind::Object, _) => {
                self.write(place, Some(b"{"));
                self.merge(place, path, patch, positions);
            }
            (_, [only]) if self.show(only) == text(&patch.text()) => {}
            _ => self.put(place, path, patch, positions),
        }
    }

    fn write(&mut self, place: &Place, body: Option<&[u8]>) {
        self.last_id += 1;
        let order = self.siblings(place).pop().map_or(self.last_id, |old| old.order);
        let written = body.map(|body| Value { id: self.last_id, order, body: text(body) });
        let mut seen = self.seen.clone();
        let number = seen.pop_last().unwrap();
        self.events.entry(place.clone()).or_default().push(Event { number, seen, written });
    }

    fn now(&self) -> usize {
        *self.seen.last().unwrap()
    }

    /// The live values of a place, the shown one last.
    pub fn siblings(&self, place: &Place) -> Vec<Value> {
        let all = self.events.get(place).into_iter().flatten();
        let here = all.filter(|event| self.seen.contains(&event.number));
        let live =
            here.clone().filter(|it| !here.clone().any(|later| later.seen.contains(&it.number)));
        live.filter_map(|event| event.written.clone()).collect()
    }

    pub fn children(&self, parent: &Value) -> Vec<(Place, Value)> {
        let places = self.events.range((parent.id, vec![])..(parent.id + 1, vec![]));
        let shown =
            places.filter_map(|(place, _)| Some((place.clone(), self.siblings(place).pop()?)));
        let mut children = Vec::from_iter(shown);
        if parent.body == "{" {
            children.sort_by_key(|(_, member)| member.order);
        }
        children
    }

    fn steps(&self, number: &Value) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| step.id == number.id && self.seen.contains(&step.number))
    }

    fn exact(&self, number: &Value) -> i128 {
        units(&number.body) + self.steps(number).map(|step| step.units).sum::<i128>()
    }

    pub fn show(&self, value: &Value) -> String {
        let children = self.children(value).into_iter();
        let member =
            |((_, name), it): (Place, Value)| format!("{}:{}", text(&name), self.show(&it));
        match value.body.as_str() {
            "{" => format!("{{{}}}", Vec::from_iter(children.map(member)).join(",")),
            "[" => {
                format!("[{}]", Vec::from_iter(children.map(|(_, it)| self.show(&it))).join(","))
            }
            body if self.steps(value).next().is_none() => body.to_owned(),
            _ if self.steps(value).any(|step| step.is_float) => {
                format!("{:?}", Fixed::of_units(self.exact(value)).to_float())
            }
            _ => Fixed::of_units(self.exact(value)).to_string(),
        }
    }

    /// The bodies of all that a place leads to, shown or not.
    pub fn reachable(&self, place: &Place) -> Vec<String> {
        let mut bodies = Vec::new();
        for value in self.siblings(place) {
            bodies
                .extend(self.children(&value).iter().flat_map(|(place, _)| self.reachable(place)));
            bodies.push(value.body);
        }
        bodies
    }
}
