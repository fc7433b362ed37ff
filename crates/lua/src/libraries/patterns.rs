//! `string.find`, `match`, `gmatch` and `gsub`, with the patterns of Lua 5.1.
//!
//! Lua's own functions cannot be interrupted, and recurse as deep as the pattern is long. These
//! yield periodically and limit their depth.

mod matcher;

use std::ops::RangeInclusive;

use mlua::{Lua, LuaString, MultiValue, Table, Value};

use super::{LibraryError, reading_function};
use crate::budget::{Budget, COPIED_SIZE, SCANNED_SIZE, check_size};
use matcher::{Capture, Matched, Matcher};

pub(crate) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let find = reading_function(lua, |lua, (text, pattern, start, is_plain): Search| {
        let Some(found) = search(lua, &text, &pattern, start, is_plain.unwrap_or(false))? else {
            return Ok(MultiValue::from_vec(vec![Value::Nil]));
        };
        let mut values = vec![position(found.start + 1), position(found.end)];
        values.extend(captures(lua, &text, &found)?);
        Ok(MultiValue::from_vec(values))
    })?;
    library.set("find", find)?;
    let matching = reading_function(lua, |lua, (text, pattern, start, _): Search| {
        Ok(MultiValue::from_vec(match search(lua, &text, &pattern, start, false)? {
            Some(found) => captures_or_all(lua, &text, &found)?,
            None => vec![Value::Nil],
        }))
    })?;
    library.set("match", matching)?;
    // Returns the start, end and captures of the next match from an offset.
    let next = reading_function(
        lua,
        |lua, (text, pattern, from, is_anchored): (_, LuaString, usize, bool)| {
            let (text, pattern): (LuaString, _) = (text, pattern.as_bytes());
            let found = match is_anchored {
                true => first(lua, &text.as_bytes(), &pattern[1..], from..=from)?,
                false => first(lua, &text.as_bytes(), &pattern, from..=text.as_bytes().len())?,
            };
            let Some(found) = found else { return Ok(MultiValue::new()) };
            let mut values = vec![position(found.start), position(found.end)];
            values.extend(captures_or_all(lua, &text, &found)?);
            Ok(MultiValue::from_vec(values))
        },
    )?;
    library.set("next", next)?;
    library.set("replace", reading_function(lua, replace)?)?;
    Ok(library)
}

/// Text, pattern, where to begin, and whether the pattern is plain text.
type Search = (LuaString, LuaString, Option<f64>, Option<bool>);

fn search(
    lua: &Lua,
    text: &LuaString,
    pattern: &LuaString,
    start: Option<f64>,
    is_plain: bool,
) -> Result<Option<Matched>, LibraryError> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let from = offset(start.unwrap_or(1.0), text.len());
    let budget = Budget::of(lua);
    budget.spend(pattern.len() / SCANNED_SIZE)?;
    if is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        let found = memchr::memmem::find(&text[from..], &pattern);
        budget.spend(found.unwrap_or(text.len() - from) / COPIED_SIZE)?;
        return Ok(found.map(|at| Matched {
            start: from + at,
            end: from + at + pattern.len(),
            captures: Vec::new(),
        }));
    }
    match pattern.strip_prefix(b"^") {
        Some(rest) => first(lua, &text, rest, from..=from),
        None => first(lua, &text, &pattern, from..=text.len()),
    }
}

/// Turns a position that counts from 1, or from the end when it is negative, into an offset.
#[expect(clippy::cast_possible_truncation, reason = "clamped to the text")]
#[expect(clippy::cast_sign_loss, reason = "it is not negative")]
fn offset(start: f64, size: usize) -> usize {
    let start = if start < 0.0 { size as f64 + start } else { start - 1.0 };
    (start.max(0.0) as usize).min(size)
}

/// The first match that begins at one of `starts`.
fn first(
    lua: &Lua,
    text: &[u8],
    pattern: &[u8],
    starts: RangeInclusive<usize>,
) -> Result<Option<Matched>, LibraryError> {
    let budget = Budget::of(lua);
    let mut matcher = Matcher::new(&budget, text, pattern);
    for start in starts {
        if let Some(found) = matcher.matches(start)? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn position(at: usize) -> Value {
    Value::Number(at as f64)
}

fn captures(lua: &Lua, text: &LuaString, found: &Matched) -> Result<Vec<Value>, LibraryError> {
    let (budget, text) = (Budget::of(lua), text.as_bytes());
    let value = |capture: &Capture| match capture {
        Capture::Position(at) => Ok(position(at + 1)),
        Capture::Text(start, end) => budget.string(lua, &text[*start..*end]).map(Value::String),
        Capture::Open(_) => unreachable!("a match has closed its captures"),
    };
    Ok(found.captures.iter().map(value).collect::<mlua::Result<_>>()?)
}

fn captures_or_all(
    lua: &Lua,
    text: &LuaString,
    found: &Matched,
) -> Result<Vec<Value>, LibraryError> {
    if found.captures.is_empty() {
        let all = Budget::of(lua).string(lua, &text.as_bytes()[found.start..found.end])?;
        return Ok(vec![Value::String(all)]);
    }
    captures(lua, text, found)
}

/// Replaces matches by a text in which `%0` to `%9` stand for what was matched.
fn replace(
    lua: &Lua,
    (text, pattern, by, limit): (LuaString, LuaString, LuaString, Option<f64>),
) -> Result<(LuaString, f64), LibraryError> {
    let (text, pattern, by) = (text.as_bytes(), pattern.as_bytes(), by.as_bytes());
    let anchored = pattern.strip_prefix(b"^");
    let budget = Budget::of(lua);
    let mut matcher = Matcher::new(&budget, &text, anchored.unwrap_or(&pattern));
    let (mut out, mut at, mut count) = (Vec::with_capacity(text.len()), 0, 0.0);
    while limit.is_none_or(|limit| count < limit) {
        let found = matcher.matches(at)?;
        if let Some(found) = &found {
            count += 1.0;
            put_replacement(&mut out, &text, &by, found, &budget)?;
        }
        match found.filter(|found| found.end > at) {
            Some(found) => at = found.end,
            None if at < text.len() => {
                out.push(text[at]);
                at += 1;
            }
            None => break,
        }
        if anchored.is_some() {
            break;
        }
    }
    out.extend_from_slice(text.get(at..).unwrap_or_default());
    Ok((budget.string(lua, &out)?, count))
}

fn put_replacement(
    out: &mut Vec<u8>,
    text: &[u8],
    by: &[u8],
    found: &Matched,
    budget: &Budget,
) -> Result<(), LibraryError> {
    let (mut bytes, mut size_before) = (by.iter(), out.len());
    while let Some(byte) = bytes.next() {
        budget.spend(1 + (out.len() - size_before) / COPIED_SIZE)?;
        check_size(out.len())?;
        size_before = out.len();
        if *byte != b'%' {
            out.push(*byte);
            continue;
        }
        let Some(digit) = bytes.next() else {
            return Err("invalid use of '%' in replacement".into());
        };
        if !digit.is_ascii_digit() {
            out.push(*digit);
            continue;
        }
        let index = usize::from(digit - b'0');
        match index.checked_sub(1).map(|index| found.captures.get(index)) {
            None => out.extend_from_slice(&text[found.start..found.end]),
            Some(None) if index == 1 => out.extend_from_slice(&text[found.start..found.end]),
            Some(Some(Capture::Text(start, end))) => out.extend_from_slice(&text[*start..*end]),
            Some(Some(Capture::Position(at))) => {
                out.extend_from_slice((at + 1).to_string().as_bytes());
            }
            Some(_) => return Err("invalid capture index".into()),
        }
    }
    Ok(())
}
