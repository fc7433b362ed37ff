//! Other forms of a compact JSON text: indented, or in the types of the protocol.

use std::borrow::Cow;

use cells::types::AnswerSize;
use json::{Kind, Node, Number, Tree, unquote};
use resp::Writer;

use crate::memory::Charge;
use crate::refusal::Refusal;

/// The white space of `JSON.GET`.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) indent: Vec<u8>,
    pub(super) newline: Vec<u8>,
    pub(super) space: Vec<u8>,
}

/// How much of a value is written in the types of the protocol, and not as text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expansion {
    None,
    /// Null, booleans and numbers.
    Scalars,
    All,
    /// All, without the types of RESP3: a container is an array that begins with its bracket.
    Arrays,
}

impl Layout {
    /// A long indentation may make much of a short text, so its size is charged first.
    pub(super) fn apply<'t>(
        &self,
        text: Cow<'t, [u8]>,
        charge: &mut Charge,
    ) -> Result<Cow<'t, [u8]>, Refusal> {
        if *self == Self::default() {
            return Ok(text);
        }
        let mut size = 0_usize;
        self.visit(&text, |part, count| size = size.saturating_add(part.len() * count));
        AnswerSize::default().add(size).map_err(api::CallError::from)?;
        charge.resize(size)?;
        let mut out = Vec::with_capacity(size);
        self.visit(&text, |part, count| (0..count).for_each(|_| out.extend_from_slice(part)));
        Ok(out.into())
    }

    /// Gives out the parts of the result, each with how often it is repeated.
    fn visit(&self, mut text: &[u8], mut put: impl FnMut(&[u8], usize)) {
        let mut depth = 0_usize;
        while let Some(token) = text.split_off(..token_size(text)) {
            let is_closing = matches!(token, b"]" | b"}");
            let is_opening = matches!(token, b"[" | b"{");
            depth = (depth + usize::from(is_opening)).saturating_sub(is_closing.into());
            put(token, usize::from(!is_closing));
            if is_opening || is_closing || token == b"," {
                put(&self.newline, 1);
                put(&self.indent, depth);
            }
            put(token, usize::from(is_closing));
            put(&self.space, usize::from(token == b":"));
        }
    }
}

/// The size of the string or the empty container that a text begins with, or else 1.
fn token_size(text: &[u8]) -> usize {
    match text {
        [b'[', b']', ..] | [b'{', b'}', ..] => 2,
        [b'"', ..] => {
            let mut at = 1;
            while let Some(byte) = text.get(at).filter(|byte| **byte != b'"') {
                at += 1 + usize::from(*byte == b'\\');
            }
            at + 1
        }
        _ => 1,
    }
}

/// Writes a text; no bytes stand for no value.
pub(super) fn write_expanded(text: &[u8], how: Expansion, writer: &mut Writer<'_>) {
    match (how, Kind::of(text)) {
        _ if text.is_empty() => writer.null(),
        (Expansion::None, _) | (Expansion::Scalars, Kind::String | Kind::Array | Kind::Object) => {
            writer.bulk(text);
        }
        _ => match Tree::parse(text, usize::MAX) {
            Ok(tree) => write_node(tree.root(), how, writer),
            Err(error) => crate::refusal::write_failure(&error, writer),
        },
    }
}

fn write_node(node: Node<'_>, how: Expansion, writer: &mut Writer<'_>) {
    let is_object = node.kind() == Kind::Object;
    let count = node.children().count();
    match node.kind() {
        Kind::Boolean if how == Expansion::Arrays => writer.simple(node.body()),
        Kind::Boolean => writer.boolean(node.body() == b"true"),
        Kind::String => writer.bulk(unquote(node.body()).as_bytes()),
        Kind::Null | Kind::Number => match Number::parse(node.body()) {
            Some(Number::Integer(integer)) => writer.integer(integer),
            Some(Number::Float(float)) => writer.double(float),
            None => writer.null(),
        },
        Kind::Array | Kind::Object if how == Expansion::Arrays => {
            writer.array(1 + if is_object { 2 * count } else { count });
            writer.simple(node.body());
        }
        Kind::Array => writer.array(count),
        Kind::Object => writer.map(count),
    }
    for child in node.children() {
        if is_object {
            writer.bulk(unquote(child.name()).as_bytes());
        }
        write_node(child, how, writer);
    }
}
