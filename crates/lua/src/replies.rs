//! Turns the replies of commands into Lua values, as Redis does.

use std::ops::Range;
use std::rc::Rc;

use lua_ffi::{Call, Error, Results, Token};
use resp::parse_integer;

use crate::budget::Budget;

/// What becomes of a reply that is an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    Raise,
    Return,
}

/// Encoded replies, as the results of a function.
pub(crate) struct Replies {
    budget: Rc<Budget>,
    on_error: OnError,
    decoder: Decoder,
}

struct Decoder {
    bytes: Vec<u8>,
    position: usize,
    /// A type that Lua lacks is a table with one field. These are its other tokens, the next last.
    queued: Vec<Queued>,
}

enum Queued {
    Token(Token<'static>),
    Text(Range<usize>),
}

impl Replies {
    pub(crate) fn new(budget: &Rc<Budget>, bytes: Vec<u8>, on_error: OnError) -> Self {
        let decoder = Decoder { bytes, position: 0, queued: Vec::new() };
        Self { budget: Rc::clone(budget), on_error, decoder }
    }
}

impl Results for Replies {
    fn next<'a>(&'a mut self, call: &Call<'a>, _: usize) -> Result<Token<'a>, Error<'a>> {
        if self.on_error == OnError::Raise && self.decoder.bytes.starts_with(b"-") {
            let line = &self.decoder.bytes[1..];
            return Err(Error::Reply(line.trim_suffix(b"\r\n")));
        }
        let token = self.decoder.next().ok_or(Error::Reply(b"ERR the reply cannot be read"))?;
        self.budget.admit(call.thread, token)
    }
}

impl Decoder {
    #[inline]
    fn next(&mut self) -> Option<Token<'_>> {
        match self.queued.pop() {
            Some(Queued::Token(token)) => return Some(token),
            Some(Queued::Text(text)) => return self.bytes.get(text).map(Token::Text),
            None => {}
        }
        let Some((&kind, rest)) = self.bytes.get(self.position..)?.split_first() else {
            return Some(Token::End);
        };
        let start = self.position + 1;
        let line = start..start + rest.iter().position(|byte| *byte == b'\r')?;
        self.position = line.end + 2;
        if !matches!(kind, b':' | b'$' | b'*') {
            return self.typed(kind, line);
        }
        let number = parse_integer(&self.bytes[line])?;
        Some(match (kind, usize::try_from(number)) {
            (b':', _) => Token::Number(number as f64),
            (_, Err(_)) => Token::Boolean(false),
            (b'*', Ok(count)) => Token::List { count, capacity: count },
            (_, Ok(size)) => {
                let text = self.take(size);
                Token::Text(self.bytes.get(text)?)
            }
        })
    }

    /// Decodes a status, an error, or a type of RESP3.
    #[inline(never)]
    fn typed(&mut self, kind: u8, line: Range<usize>) -> Option<Token<'_>> {
        let text = &self.bytes[line.clone()];
        let count = || usize::try_from(parse_integer(text)?).ok();
        let (field, value) = match kind {
            b'+' => ("ok", Queued::Text(line)),
            b'-' => ("err", Queued::Text(line)),
            b'(' => ("big_number", Queued::Text(line)),
            b'%' => ("map", Queued::Token(Token::Map(count()?))),
            b'~' => ("set", Queued::Token(Token::Set(count()?))),
            b',' => {
                let number = std::str::from_utf8(text).ok()?.parse().ok()?;
                ("double", Queued::Token(Token::Number(number)))
            }
            b'=' => {
                let Range { start, end } = self.take(count()?);
                self.queue("format", Queued::Text(start..start + "txt".len()));
                self.queue("string", Queued::Text(start + "txt:".len()..end));
                ("verbatim_string", Queued::Token(Token::Map(2)))
            }
            b'_' => return Some(Token::Nil),
            b'#' => return Some(Token::Boolean(text == b"t")),
            b'>' => return count().map(|count| Token::List { count, capacity: count }),
            // Scripts do not see attributes.
            b'|' => {
                let mut left = count()?.checked_mul(2)?;
                while left > 0 {
                    left = (left - 1).checked_add(self.next()?.inner_count()?)?;
                }
                return self.next();
            }
            _ => return None,
        };
        self.queue(field, value);
        Some(Token::Map(1))
    }

    fn queue(&mut self, field: &'static str, value: Queued) {
        self.queued.extend([value, Queued::Token(Token::Text(field.as_bytes()))]);
    }

    /// Passes over a string and its line end.
    const fn take(&mut self, size: usize) -> Range<usize> {
        let text = self.position..self.position + size;
        self.position = text.end + 2;
        text
    }
}
