//! Rewrites Redis's dialect of JSONPath into that of RFC 9535.
//!
//! Redis also takes `.e-f`, `.a:b`, `.1`, `.["c"]`, `=~`, integers of 64 bits, and comparisons of
//! paths that may select several values.

use jsonpath_rust::parser::model::{Segment, Selector};

use crate::text::{DEPTH_MAX, Tree, quote};

/// The most brackets and parentheses inside each other.
const NESTING_MAX: usize = 16;

/// The most filters and functions inside each other. The parser backtracks, so each multiplies the
/// time that it takes to find an error.
const FILTERS_NESTING_MAX: usize = 3;

type Fault = &'static str;

/// An open bracket or parenthesis.
#[derive(Default)]
struct Group {
    is_expression: bool,
    /// It is a filter, or has the arguments of a function.
    is_costly: bool,
    /// Where its current operand begins in the output.
    operand: usize,
    /// That operand is inside a call that the rewriting has added.
    is_wrapped: bool,
}

struct Rewriting<'p> {
    rest: &'p str,
    out: String,
    group: Group,
    outer: Vec<Group>,
}

/// Parses the steps of a path that has only names and indexes.
pub(super) fn plain(mut rest: &str) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    while !rest.is_empty() && segments.len() <= DEPTH_MAX.into() {
        let selector = if take(&mut rest, "[") || take(&mut rest, ".[") {
            let selector = if rest.starts_with(['"', '\'']) {
                Selector::Name(quote(&take_string(&mut rest).ok()?))
            } else {
                Selector::Index(
                    take_while(&mut rest, |it| it == '-' || it.is_ascii_digit()).parse().ok()?,
                )
            };
            take(&mut rest, "]").then_some(selector)?
        } else {
            rest = rest.strip_prefix('.').filter(|rest| rest.starts_with(is_in_name))?;
            Selector::Name(["\"", take_while(&mut rest, is_in_name), "\""].concat())
        };
        segments.push(Segment::Selector(selector));
    }
    rest.is_empty().then_some(segments)
}

/// Rewrites the steps that follow the `$` of a path.
pub(super) fn standard(steps: &str) -> Result<String, Fault> {
    let rest = steps.trim_end();
    let mut rewriting =
        Rewriting { rest, out: "$".into(), group: Group::default(), outer: Vec::new() };
    while let Some(next) = rewriting.rest.chars().next() {
        rewriting.rewrite(next)?;
    }
    if rewriting.outer.is_empty() { Ok(rewriting.out) } else { Err("an unclosed bracket") }
}

/// The most bytes that the parser reads of a rewritten path. It may try a filter in two ways, and
/// the arguments of a function in three.
pub(super) fn parsed_size(standard: &str) -> usize {
    let mut total = 0_usize;
    let mut tries = 1_usize;
    let mut outer = Vec::new();
    let mut rest = standard;
    let mut last = '$';
    while let Some(next) = rest.chars().next() {
        let size = rest.len();
        if next != '"' || take_string(&mut rest).is_err() {
            rest = &rest[next.len_utf8()..];
        }
        total = total.saturating_add(tries.saturating_mul(size - rest.len()));
        match next {
            '(' if last.is_alphabetic() => {
                outer.push(tries);
                tries = tries.saturating_mul(3);
            }
            '(' | '[' => outer.push(tries),
            ')' | ']' => tries = outer.pop().unwrap_or(1),
            '?' => tries = outer.last().unwrap_or(&1).saturating_mul(2),
            _ => {}
        }
        if !next.is_whitespace() {
            last = next;
        }
    }
    total
}

impl Rewriting<'_> {
    fn rewrite(&mut self, next: char) -> Result<(), Fault> {
        match next {
            '.' => return self.rewrite_dots(),
            '"' | '\'' => {
                let string = take_string(&mut self.rest)?;
                self.push_text(&quote(&string));
                return Ok(());
            }
            '-' | '0'..='9' | 'a'..='z' | 'A'..='Z' if self.group.is_expression => {
                return self.rewrite_word();
            }
            _ if self.rewrite_comparison()? => return Ok(()),
            _ => {}
        }
        self.rest = &self.rest[next.len_utf8()..];
        let is_call = next == '(' && self.out.trim_end().ends_with(char::is_alphabetic);
        if "])&|,".contains(next) && std::mem::take(&mut self.group.is_wrapped) {
            self.out.push(')');
        }
        self.out.push(next);
        match next {
            '[' | '(' => {
                let inner =
                    Group { is_expression: next == '(', is_costly: is_call, ..Group::default() };
                self.outer.push(std::mem::replace(&mut self.group, inner));
            }
            ']' | ')' => self.group = self.outer.pop().ok_or("an unopened bracket")?,
            '?' => self.group = Group { is_expression: true, is_costly: true, ..Group::default() },
            _ => {}
        }
        if "(?&|,".contains(next) {
            self.group.operand = self.out.len();
        }
        let costly = self.outer.iter().chain([&self.group]).filter(|group| group.is_costly);
        if self.outer.len() > NESTING_MAX || costly.count() > FILTERS_NESTING_MAX {
            return Err("too many levels of nesting");
        }
        Ok(())
    }

    fn rewrite_dots(&mut self) -> Result<(), Fault> {
        if take(&mut self.rest, "..") {
            self.out.push_str("..");
        } else {
            take(&mut self.rest, ".");
        }
        let name = take_while(&mut self.rest, is_in_name);
        if !name.is_empty() {
            self.out.push('[');
            self.push_text(&quote(name));
            self.out.push(']');
        } else if take(&mut self.rest, "*") {
            self.out.push_str("[*]");
        } else if !self.rest.starts_with('[') {
            return Err("a dot without a name");
        }
        Ok(())
    }

    /// A literal, or the name of a function.
    fn rewrite_word(&mut self) -> Result<(), Fault> {
        let word =
            take_while(&mut self.rest, |it| it.is_ascii_alphanumeric() || "+-._".contains(it));
        if ["length", "count", "value", "match", "search"].contains(&word) {
            self.out.push_str(word);
            return Ok(());
        }
        let literal = Tree::parse(word.to_ascii_lowercase().as_bytes(), 1);
        let text = literal.map_err(|_| "an unknown word")?.root().text();
        self.push_text(&String::from_utf8_lossy(&text));
        Ok(())
    }

    /// Makes arguments of both operands: the grammar lets a function take any path.
    fn rewrite_comparison(&mut self) -> Result<bool, Fault> {
        let mut operators = ["=~", "==", "!=", "<=", ">=", "<", ">"].into_iter();
        let Some(operator) = operators.find(|it| take(&mut self.rest, it)) else {
            return Ok(false);
        };
        let left = self.out[self.group.operand..].trim_start();
        let is_logical = |operand: &str| operand.starts_with(['(', '!']);
        if !self.group.is_expression
            || std::mem::replace(&mut self.group.is_wrapped, true)
            || is_logical(left)
            || is_logical(self.rest.trim_start())
        {
            return Err("a misplaced comparison");
        }
        if operator == "=~" {
            self.out.insert_str(self.group.operand, "search(");
            self.out.push(',');
        } else {
            self.out.insert_str(self.group.operand, "value(");
            self.out.extend([")", operator, "value("]);
        }
        Ok(true)
    }

    /// Adds a string that holds a JSON text.
    fn push_text(&mut self, text: &str) {
        self.out.push_str(&quote(text));
    }
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || !character.is_ascii() || "-_`~+#%$^/:".contains(character)
}

fn take(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

fn take_while<'p>(rest: &mut &'p str, holds: impl Fn(char) -> bool) -> &'p str {
    let (taken, after) = rest.split_at(rest.find(|it| !holds(it)).unwrap_or(rest.len()));
    *rest = after;
    taken
}

/// Takes a string in either kind of quotes, with the escapes of JSON.
fn take_string(rest: &mut &str) -> Result<String, Fault> {
    const UNCLOSED: Fault = "an unclosed string";
    let mut characters = rest.chars();
    let opening = characters.next();
    let mut text = String::from('"');
    loop {
        match characters.next().ok_or(UNCLOSED)? {
            closing if Some(closing) == opening => break,
            '\\' => match characters.next().ok_or(UNCLOSED)? {
                '\'' => text.push('\''),
                escaped => text.extend(['\\', escaped]),
            },
            special @ ('"' | ..' ') => text.push_str(&format!("\\u{:04x}", u32::from(special))),
            other => text.push(other),
        }
    }
    *rest = characters.as_str();
    serde_json::from_str(&(text + "\"")).map_err(|_| "an invalid escape")
}
