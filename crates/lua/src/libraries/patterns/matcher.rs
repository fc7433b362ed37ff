//! A backtracking matcher for Lua patterns.

use crate::budget::{Budget, COPIED_SIZE, SCANNED_SIZE};
use crate::libraries::LibraryError;

const CAPTURES_COUNT_MAX: usize = 32;
/// The recursion limit. Each repeated item and each capture takes one level.
const DEPTH_MAX: usize = 4000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Capture {
    /// Not closed yet.
    Open(usize),
    Text(usize, usize),
    Position(usize),
}

#[derive(Debug)]
pub(super) struct Matched {
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) captures: Vec<Capture>,
}

pub(super) struct Matcher<'a> {
    budget: &'a Budget,
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    depth: usize,
}

/// Where a match ends, if there is one.
type End = Result<Option<usize>, LibraryError>;

impl<'a> Matcher<'a> {
    pub(super) const fn new(budget: &'a Budget, text: &'a [u8], pattern: &'a [u8]) -> Self {
        Self { budget, text, pattern, captures: Vec::new(), depth: 0 }
    }

    /// Matches from an offset on.
    pub(super) fn matches(&mut self, start: usize) -> Result<Option<Matched>, LibraryError> {
        self.captures.clear();
        let Some(end) = self.rest(start, 0)? else { return Ok(None) };
        let captures = std::mem::take(&mut self.captures);
        if captures.iter().any(|capture| matches!(capture, Capture::Open(_))) {
            return Err("unfinished capture".into());
        }
        Ok(Some(Matched { start, end, captures }))
    }

    fn step(&self) -> Result<(), LibraryError> {
        Ok(self.budget.spend(1)?)
    }

    /// Matches the rest of the pattern with the rest of the text.
    fn rest(&mut self, at: usize, item: usize) -> End {
        if self.depth >= DEPTH_MAX {
            return Err("pattern too complex".into());
        }
        self.depth += 1;
        let end = self.items(at, item);
        self.depth -= 1;
        end
    }

    fn items(&mut self, mut at: usize, mut item: usize) -> End {
        loop {
            self.step()?;
            let next = self.pattern.get(item + 1).copied();
            match self.pattern.get(item) {
                None => return Ok(Some(at)),
                Some(b'(') if next == Some(b')') => {
                    return self.capture(Capture::Position(at), at, item + 2);
                }
                Some(b'(') => return self.capture(Capture::Open(at), at, item + 1),
                Some(b')') => return self.close(at, item + 1),
                Some(b'$') if next.is_none() => {
                    return Ok((at == self.text.len()).then_some(at));
                }
                Some(b'%') if next == Some(b'b') => {
                    let Some(end) = self.balanced(at, item + 2)? else { return Ok(None) };
                    (at, item) = (end, item + 4);
                    continue;
                }
                Some(b'%') if next == Some(b'f') => {
                    let set = item + 2;
                    if self.pattern.get(set) != Some(&b'[') {
                        return Err("missing '[' after '%f' in pattern".into());
                    }
                    let end = self.item_end(set)?;
                    let before = if at == 0 { 0 } else { self.text[at - 1] };
                    let here = self.text.get(at).copied().unwrap_or(0);
                    if self.is_in_set(before, set, end) || !self.is_in_set(here, set, end) {
                        return Ok(None);
                    }
                    item = end;
                    continue;
                }
                Some(b'%') if next.is_some_and(|next| next.is_ascii_digit()) => {
                    let Some(end) = self.back_reference(at, next.unwrap_or(b'0'))? else {
                        return Ok(None);
                    };
                    (at, item) = (end, item + 2);
                    continue;
                }
                Some(_) => {}
            }
            let end = self.item_end(item)?;
            let is_matched = self.is_matched(at, item, end);
            match self.pattern.get(end) {
                Some(b'?') => {
                    if is_matched && let Some(end) = self.rest(at + 1, end + 1)? {
                        return Ok(Some(end));
                    }
                    item = end + 1;
                }
                Some(b'*') => return self.greedy(at, item, end),
                Some(b'+') if is_matched => return self.greedy(at + 1, item, end),
                Some(b'-') => return self.lazy(at, item, end),
                Some(b'+') => return Ok(None),
                _ if is_matched => (at, item) = (at + 1, end),
                _ => return Ok(None),
            }
        }
    }

    fn capture(&mut self, capture: Capture, at: usize, item: usize) -> End {
        if self.captures.len() >= CAPTURES_COUNT_MAX {
            return Err("too many captures".into());
        }
        let count = self.captures.len();
        self.captures.push(capture);
        let end = self.rest(at, item)?;
        if end.is_none() {
            self.captures.truncate(count);
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, item: usize) -> End {
        let is_open = |capture: &Capture| matches!(capture, Capture::Open(_));
        let index = self.captures.iter().rposition(is_open).ok_or("invalid pattern capture")?;
        let open = self.captures[index];
        if let Capture::Open(start) = open {
            self.captures[index] = Capture::Text(start, at);
        }
        let end = self.rest(at, item)?;
        if end.is_none() {
            self.captures[index] = open;
        }
        Ok(end)
    }

    /// Matches a back reference.
    fn back_reference(&self, at: usize, digit: u8) -> End {
        let index = usize::from(digit - b'0').checked_sub(1);
        let capture = index.and_then(|index| self.captures.get(index));
        let Some(Capture::Text(start, end)) = capture else {
            return Err("invalid capture index".into());
        };
        let wanted = &self.text[*start..*end];
        self.budget.count(wanted.len() / COPIED_SIZE);
        Ok(self.text[at..].starts_with(wanted).then_some(at + wanted.len()))
    }

    /// Matches `%b`: a balanced pair of delimiters.
    fn balanced(&self, at: usize, item: usize) -> End {
        let (Some(open), Some(close)) = (self.pattern.get(item), self.pattern.get(item + 1)) else {
            return Err("unbalanced pattern".into());
        };
        if self.text.get(at) != Some(open) {
            return Ok(None);
        }
        let mut depth = 1;
        for (index, byte) in self.text.iter().enumerate().skip(at + 1) {
            self.step()?;
            if byte == close {
                depth -= 1;
                if depth == 0 {
                    return Ok(Some(index + 1));
                }
            } else if byte == open {
                depth += 1;
            }
        }
        Ok(None)
    }

    /// Greedy repetition.
    fn greedy(&mut self, at: usize, item: usize, end: usize) -> End {
        let mut count = 0;
        while self.is_matched(at + count, item, end) {
            self.step()?;
            count += 1;
        }
        loop {
            if let Some(found) = self.rest(at + count, end + 1)? {
                return Ok(Some(found));
            }
            let Some(fewer) = count.checked_sub(1) else { return Ok(None) };
            count = fewer;
        }
    }

    /// Lazy repetition.
    fn lazy(&mut self, mut at: usize, item: usize, end: usize) -> End {
        loop {
            if let Some(found) = self.rest(at, end + 1)? {
                return Ok(Some(found));
            }
            if !self.is_matched(at, item, end) {
                return Ok(None);
            }
            at += 1;
        }
    }

    /// Returns the end of a single-byte pattern item.
    fn item_end(&self, item: usize) -> Result<usize, LibraryError> {
        match self.pattern[item] {
            b'%' if item + 1 < self.pattern.len() => Ok(item + 2),
            b'%' => Err("malformed pattern (ends with '%')".into()),
            b'[' => {
                let mut at = item + 1;
                if self.pattern.get(at) == Some(&b'^') {
                    at += 1;
                }
                // The first byte belongs to the set even when it is a bracket.
                let first = at;
                loop {
                    match self.pattern.get(at) {
                        Some(b']') if at > first => {
                            self.budget.count((at - item) / SCANNED_SIZE);
                            return Ok(at + 1);
                        }
                        Some(b'%') => at += 2,
                        Some(_) => at += 1,
                        None => return Err("malformed pattern (missing ']')".into()),
                    }
                }
            }
            _ => Ok(item + 1),
        }
    }

    fn is_matched(&self, at: usize, item: usize, end: usize) -> bool {
        let Some(&byte) = self.text.get(at) else { return false };
        match self.pattern[item] {
            b'.' => true,
            b'%' => is_in_class(byte, self.pattern[item + 1]),
            b'[' => self.is_in_set(byte, item, end),
            other => other == byte,
        }
    }

    /// Whether a byte is in the set between two offsets of the pattern, brackets included.
    fn is_in_set(&self, byte: u8, start: usize, end: usize) -> bool {
        let set = &self.pattern[start + 1..end - 1];
        let (set, is_negated) = set.strip_prefix(b"^").map_or((set, false), |rest| (rest, true));
        self.budget.count(set.len() / SCANNED_SIZE);
        let mut rest = set;
        while let Some((&first, behind)) = rest.split_first() {
            let is_found = match (first, behind) {
                (b'%', [class, behind @ ..]) => {
                    rest = behind;
                    is_in_class(byte, *class)
                }
                (least, [b'-', most, behind @ ..]) => {
                    rest = behind;
                    (least..=*most).contains(&byte)
                }
                (one, _) => {
                    rest = behind;
                    one == byte
                }
            };
            if is_found {
                return !is_negated;
            }
        }
        is_negated
    }
}

fn is_in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | 9..=13),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in != class.is_ascii_uppercase()
}
