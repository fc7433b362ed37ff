//! A JSON text, parsed into a flat tree.
//!
//! Names and scalars are kept as *canonical* JSON text: as they are printed, quotes included. So
//! equal ones have equal bytes, and printing a document only copies.

use std::borrow::Cow;
use std::fmt::{self, NumBuffer};
use std::iter::successors;

use api::{CallError, JsonError};
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use crate::Result;
use crate::number::Number;

/// The most containers inside each other, as in Redis. It bounds every recursion of this crate.
pub(crate) const DEPTH_MAX: u8 = 127;

/// The longest text. Its canonical form is at most five times as long, so offsets fit 32 bits.
const SIZE_MAX: usize = 512 << 20;

/// So few names are compared with each other sooner than they are sorted.
const FEW_COUNT: usize = 16;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the types of JSON")]
pub enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// Values in the order of their text.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    pub(crate) bytes: Vec<u8>,
    pub(crate) entries: Vec<Entry>,
}

/// A value of a tree. Those inside it follow it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    /// Empty unless it is a member.
    pub(crate) name: Span,
    /// A scalar, or the opening bracket of a container.
    pub(crate) body: Span,
    /// The index after the last entry inside it.
    pub(crate) end: u32,
    /// Its number in a pack.
    pub(crate) number: u16,
    /// How many containers are around it.
    pub(crate) depth: u8,
}

/// Some bytes of a tree.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span {
    start: u32,
    end: u32,
}

/// A value with all that is inside it.
#[derive(Clone, Copy, Debug)]
pub struct Node<'t> {
    pub(crate) tree: &'t Tree,
    pub(crate) index: usize,
}

impl Kind {
    /// The type of a canonical text, or of the body of a value.
    #[must_use]
    #[inline]
    pub const fn of(body: &[u8]) -> Self {
        match body {
            [b'"', ..] => Self::String,
            [b'{', ..] => Self::Object,
            [b'[', ..] => Self::Array,
            [b't' | b'f', ..] => Self::Boolean,
            [b'n', ..] | [] => Self::Null,
            _ => Self::Number,
        }
    }

    /// The closing bracket of a container.
    #[inline]
    pub(crate) const fn closing(self) -> Option<u8> {
        match self {
            Self::Array => Some(b']'),
            Self::Object => Some(b'}'),
            _ => None,
        }
    }

    #[inline]
    pub(crate) const fn is_container(self) -> bool {
        self.closing().is_some()
    }
}

impl Span {
    #[inline]
    pub(crate) fn new(start: usize, end: usize) -> Self {
        Self { start: offset(start), end: offset(end) }
    }

    #[inline]
    pub(crate) const fn size(self) -> usize {
        (self.end - self.start) as usize
    }
}

#[inline]
pub(crate) fn offset(size: usize) -> u32 {
    u32::try_from(size).expect("the size of a tree is limited")
}

impl Tree {
    /// Parses a text. Of members with the same name the last counts, in the place of the first.
    ///
    /// # Errors
    /// It is no JSON, is nested too deeply, or has more than `count_max` values.
    pub fn parse(text: &[u8], mut count_max: usize) -> Result<Self> {
        Self::parse_counted(text, &mut count_max)
    }

    /// Deducts the values of the text from a count, also those under a name that is repeated.
    pub(crate) fn parse_counted(text: &[u8], count_left: &mut usize) -> Result<Self> {
        if text.len() > SIZE_MAX {
            return Err(CallError::TooLarge { what: "the document".into() });
        }
        let text = str::from_utf8(text).map_err(|error| JsonError::Invalid(error.to_string()))?;
        let bytes = Vec::with_capacity(text.len());
        let tree = Self { bytes, entries: Vec::with_capacity((1 + text.len() / 12).min(1 << 12)) };
        let mut parser = Parser { tree, name: Span::default(), depth: 0, count_max: *count_left };
        let mut input = serde_json::Deserializer::from_str(text);
        let parsed = (&mut parser).deserialize(&mut input).and_then(|()| input.end());
        *count_left -= parser.tree.entries.len();
        match parsed {
            Err(error) if error.is_data() => Err(CallError::TooManyElements),
            Err(error) => Err(JsonError::Invalid(error.to_string()).into()),
            Ok(()) if parser.tree.repeats_a_name() => Ok(parser.tree.root().copy(keep_last)),
            Ok(()) => Ok(parser.tree),
        }
    }

    pub(crate) fn of_scalar(bytes: Vec<u8>) -> Self {
        let body = Span::new(0, bytes.len());
        let entry = Entry { name: Span::default(), body, end: 1, number: 0, depth: 0 };
        Self { bytes, entries: vec![entry] }
    }

    /// Copies bytes into the tree.
    #[inline]
    pub(crate) fn keep(&mut self, bytes: &[u8]) -> Span {
        self.bytes.extend_from_slice(bytes);
        Span::new(self.bytes.len() - bytes.len(), self.bytes.len())
    }

    fn append(&mut self, node: Node<'_>, depth: u8, arrange: Arrange) {
        let index = self.entries.len();
        let name = self.keep(node.name());
        let body = self.keep(node.body());
        self.entries.push(Entry { name, body, end: 0, number: 0, depth });
        let mut children = Vec::from_iter(node.children());
        let inner = arrange.0(node.kind(), &mut children);
        for child in children {
            self.append(child, depth + 1, inner);
        }
        self.entries[index].end = offset(self.entries.len());
    }

    /// Returns the outermost value.
    #[must_use]
    pub const fn root(&self) -> Node<'_> {
        Node { tree: self, index: 0 }
    }

    #[inline]
    pub(crate) fn get(&self, span: Span) -> &[u8] {
        &self.bytes[span.start as usize..span.end as usize]
    }

    /// The indexes of the entries from `first` to `end` that are not inside one of the others.
    #[inline]
    pub(crate) fn outermost(&self, first: usize, end: usize) -> impl Iterator<Item = usize> {
        let next = move |at: &usize| Some(self.entries[*at].end as usize).filter(|it| *it < end);
        successors((first < end).then_some(first), next)
    }

    fn repeats_a_name(&self) -> bool {
        let mut names = Vec::with_capacity(FEW_COUNT);
        let nodes = (0..self.entries.len()).map(|index| Node { tree: self, index });
        nodes.filter(|node| node.kind() == Kind::Object).any(|object| {
            names.clear();
            names.extend(object.children().map(Node::name));
            if names.len() <= FEW_COUNT {
                return (1..names.len()).any(|at| names[..at].contains(&names[at]));
            }
            names.sort_unstable();
            names.windows(2).any(|pair| pair[0] == pair[1])
        })
    }
}

impl<'t> Node<'t> {
    /// Returns its type.
    #[must_use]
    #[inline]
    pub fn kind(self) -> Kind {
        Kind::of(self.body())
    }

    /// Returns the name of a member, with its quotes.
    #[must_use]
    #[inline]
    pub fn name(self) -> &'t [u8] {
        self.tree.get(self.entry().name)
    }

    /// Returns the text of a scalar, or the opening bracket of a container.
    #[must_use]
    #[inline]
    pub fn body(self) -> &'t [u8] {
        self.tree.get(self.entry().body)
    }

    /// Returns its members or elements.
    #[inline]
    pub fn children(self) -> impl Iterator<Item = Self> {
        let indexes = self.tree.outermost(self.index + 1, self.entry().end as usize);
        indexes.map(move |index| Self { index, ..self })
    }

    /// Returns its canonical text.
    #[must_use]
    pub fn text(self) -> Vec<u8> {
        let mut text = Vec::new();
        self.print(&mut text);
        text
    }

    /// Returns a text that does not depend on the order of members.
    #[must_use]
    pub fn sorted_text(self) -> Vec<u8> {
        self.copy(sort_members).root().text()
    }

    /// What a merge patch makes of nothing.
    pub(crate) fn without_nulls(self) -> Tree {
        self.copy(drop_nulls)
    }

    #[inline]
    pub(crate) fn entry(self) -> &'t Entry {
        &self.tree.entries[self.index]
    }

    /// The entries inside it, at any depth.
    #[inline]
    pub(crate) fn inside(self) -> &'t [Entry] {
        &self.tree.entries[self.index + 1..self.entry().end as usize]
    }

    /// Returns about how many bytes it takes in a pack.
    #[must_use]
    pub fn size(self) -> usize {
        const HEAD_SIZE: usize = 4;
        let last = self.inside().last().unwrap_or(self.entry());
        (last.body.end - self.entry().body.start) as usize + HEAD_SIZE * self.inside().len()
    }

    /// How many containers it has inside each other, itself included.
    pub(crate) fn height(self) -> u8 {
        let is_container = |entry: &&Entry| Kind::of(self.tree.get(entry.body)).is_container();
        let containers = self.inside().iter().chain([self.entry()]).filter(is_container);
        containers.map(|entry| entry.depth + 1 - self.entry().depth).max().unwrap_or(0)
    }

    pub(crate) fn print(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.body());
        let Some(closing) = self.kind().closing() else { return };
        for (index, child) in self.children().enumerate() {
            print_head(index, child.name(), out);
            child.print(out);
        }
        out.push(closing);
    }

    fn copy(self, arrange: fn(Kind, &mut Vec<Node<'_>>) -> Arrange) -> Tree {
        let mut tree = Tree::default();
        tree.append(self, 0, Arrange(arrange));
        tree
    }
}

/// Prints what comes before a child: a comma, and a member's name.
#[inline]
pub(crate) fn print_head(index: usize, name: &[u8], out: &mut Vec<u8>) {
    if index > 0 {
        out.push(b',');
    }
    if !name.is_empty() {
        out.extend_from_slice(name);
        out.push(b':');
    }
}

/// Chooses the children of a value that are copied, and says how theirs are chosen.
#[derive(Clone, Copy)]
struct Arrange(fn(Kind, &mut Vec<Node<'_>>) -> Self);

fn keep_all(_: Kind, _: &mut Vec<Node<'_>>) -> Arrange {
    Arrange(keep_all)
}

fn keep_last(kind: Kind, children: &mut Vec<Node<'_>>) -> Arrange {
    if kind == Kind::Object {
        children.sort_by_key(|child| child.name());
        let runs = children.chunk_by(|one, next| one.name() == next.name());
        let mut kept = Vec::from_iter(runs.map(|run| (run[0].index, run[run.len() - 1])));
        kept.sort_unstable_by_key(|(first, _)| *first);
        *children = kept.into_iter().map(|(_, last)| last).collect();
    }
    Arrange(keep_last)
}

fn sort_members(_: Kind, children: &mut Vec<Node<'_>>) -> Arrange {
    // Elements have no names, and so keep their order.
    children.sort_by_key(|child| child.name());
    Arrange(sort_members)
}

fn drop_nulls(kind: Kind, children: &mut Vec<Node<'_>>) -> Arrange {
    if kind != Kind::Object {
        return Arrange(keep_all);
    }
    children.retain(|child| child.kind() != Kind::Null);
    Arrange(drop_nulls)
}

/// Returns the canonical text of a string.
#[must_use]
pub fn quote(string: &str) -> String {
    serde_json::to_string(string).expect("any string can be printed")
}

/// Returns the string of a canonical text.
#[must_use]
pub fn unquote(text: &[u8]) -> Cow<'_, str> {
    match text {
        [b'"', inner @ .., b'"'] if !inner.contains(&b'\\') => String::from_utf8_lossy(inner),
        _ => Cow::Owned(serde_json::from_slice(text).unwrap_or_default()),
    }
}

/// Whether two canonical texts are of equal values, whatever the order of their members.
pub(crate) fn are_equal(left: &[u8], right: &[u8]) -> bool {
    let sorted = |text| Some(Tree::parse(text, usize::MAX).ok()?.root().sorted_text());
    left == right
        || left.len() == right.len()
            && Kind::of(left).is_container()
            && sorted(left) == sorted(right)
}

struct Parser {
    tree: Tree,
    /// That of the next value.
    name: Span,
    depth: u8,
    count_max: usize,
}

impl Parser {
    #[inline]
    fn push<E: de::Error>(&mut self, print: impl FnOnce(&mut Vec<u8>)) -> Result<(), E> {
        let Tree { bytes, entries } = &mut self.tree;
        if entries.len() >= self.count_max {
            return Err(E::custom("too many values"));
        }
        let start = bytes.len();
        print(bytes);
        let name = std::mem::take(&mut self.name);
        let body = Span::new(start, bytes.len());
        let end = offset(entries.len() + 1);
        entries.push(Entry { name, body, end, number: 0, depth: self.depth });
        Ok(())
    }

    fn nest<E: de::Error>(
        &mut self,
        bracket: u8,
        mut read_child: impl FnMut(&mut Self) -> Result<Option<()>, E>,
    ) -> Result<(), E> {
        let index = self.tree.entries.len();
        self.push(|out| out.push(bracket))?;
        self.depth += 1;
        while read_child(self)?.is_some() {}
        self.depth -= 1;
        self.tree.entries[index].end = offset(self.tree.entries.len());
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for &mut Parser {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Parser {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.push(|out| out.extend_from_slice(b"null"))
    }

    fn visit_bool<E: de::Error>(self, is_true: bool) -> Result<(), E> {
        self.push(|out| out.extend_from_slice(if is_true { b"true" } else { b"false" }))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<(), E> {
        self.push(|out| out.extend_from_slice(number.format_into(&mut NumBuffer::new()).as_bytes()))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<(), E> {
        self.push(|out| Number::Integer(number).print(out))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<(), E> {
        self.push(|out| Number::Float(number).print(out))
    }

    /// It had no escapes, so it needs none.
    fn visit_borrowed_str<E: de::Error>(self, string: &'de str) -> Result<(), E> {
        self.push(|out| {
            out.push(b'"');
            out.extend_from_slice(string.as_bytes());
            out.push(b'"');
        })
    }

    fn visit_str<E: de::Error>(self, string: &str) -> Result<(), E> {
        self.push(|out| serde_json::to_writer(out, string).expect("any string can be printed"))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        self.nest(b'[', |parser| elements.next_element_seed(parser))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        self.nest(b'{', |parser| {
            if members.next_key_seed(&mut *parser)?.is_none() {
                return Ok(None);
            }
            parser.name = parser.tree.entries.pop().expect("a name is read like a value").body;
            members.next_value_seed(parser).map(Some)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical(text: &str) -> Result<String> {
        Ok(String::from_utf8(Tree::parse(text.as_bytes(), 200)?.root().text()).unwrap())
    }

    #[test]
    fn texts_are_printed_in_one_way() {
        for (text, printed) in [
            (r#" { "\u0061" : [ 1.50, 1E2, 1e300, -0 ] } "#, r#"{"a":[1.5,100.0,1e300,-0.0]}"#),
            (r#"["\/\u000a", 18446744073709551615]"#, r#"["/\n",18446744073709551615]"#),
            (r#"{"b":1,"a":{"":1,"":[2]},"b":{"c":3}}"#, r#"{"b":{"c":3},"a":{"":[2]}}"#),
        ] {
            assert_eq!(canonical(text).unwrap(), printed);
        }
    }

    #[test]
    fn the_parser_has_the_same_limit_of_depth_as_edits() {
        let nested = |depth: u8| "[".repeat(depth.into()) + &"]".repeat(depth.into());
        assert!(canonical(&nested(DEPTH_MAX)).is_ok());
        assert!(canonical(&nested(DEPTH_MAX + 1)).is_err());
        assert_eq!(canonical(&format!("{:?}", [0; 200])), Err(CallError::TooManyElements));
    }
}
