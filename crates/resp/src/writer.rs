//! Encodes replies in the client's protocol version.
//!
//! Invariant: each call appends one complete reply, or one header whose elements the caller then
//! appends. Text that goes on a line of its own never breaks the line.
//!
//! ```text
//!                RESP2           RESP3
//! null           $-1             _
//! null array     *-1             _
//! map, set, push *2n *n *n       %n ~n >n
//! double         bulk string     ,3.1
//! boolean        :1 :0           #t #f
//! big number     bulk string     (123
//! verbatim       bulk string     =15 txt:...
//! attribute      left out        |n
//! ```

use std::fmt::{self, NumBuffer};
use std::io::Write as _;

use memchr::memchr2;

use crate::double::DoubleText;
use crate::request::ProtocolError;

/// The protocol version of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// What every connection starts with.
    #[default]
    Resp2,
    /// After `HELLO 3`.
    Resp3,
}

/// The type of an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregate {
    /// Elements in order.
    Array,
    /// Elements without order.
    Set,
    /// Elements of an out-of-band message.
    Push,
    /// Pairs: a key, then its value.
    Map,
}

/// The position of a header that is written after its elements, by [`Writer::finish`].
#[derive(Debug)]
#[must_use = "the header is missing until it is finished"]
pub struct Deferred {
    start: usize,
    aggregate: Aggregate,
}

/// Appends replies to a connection's output.
///
/// ```
/// use resp::{Protocol, Writer};
///
/// let mut out = Vec::new();
/// let mut writer = Writer::new(&mut out, Protocol::Resp3);
/// writer.map(1);
/// writer.bulk(b"score");
/// writer.double(2.5);
/// assert_eq!(out, b"%1\r\n$5\r\nscore\r\n,2.5\r\n");
/// ```
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> Writer<'a> {
    /// Starts at the end of `out`.
    pub const fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Self {
        Self { out, protocol }
    }

    /// Changes the version from the next reply on.
    pub const fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Returns the version that is written.
    #[must_use]
    pub const fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the size of the output buffer.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.out.len()
    }

    /// Makes room for about `size` bytes, so that a reply of many parts grows the buffer once.
    pub fn reserve(&mut self, size: usize) {
        self.out.reserve(size);
    }

    /// Appends replies that are already encoded.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Appends `OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// Appends a simple string; line breaks become blanks.
    pub fn simple(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'+', |out| out.extend_from_slice(text.as_ref()));
    }

    /// Appends an error, which begins with its code (`ERR`, `WRONGTYPE`); line breaks become
    /// blanks.
    pub fn error(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'-', |out| out.extend_from_slice(text.as_ref()));
    }

    /// Appends a formatted error like [`Self::error`]: `error_fmt(format_args!("ERR ..."))`.
    pub fn error_fmt(&mut self, text: fmt::Arguments<'_>) {
        self.line(b'-', |out| out.write_fmt(text).expect("writing to memory cannot fail"));
    }

    /// Appends the error reply for a protocol violation.
    pub fn protocol_error(&mut self, error: ProtocolError) {
        match error {
            ProtocolError::ExpectedBulk(byte) => self.line(b'-', |out| {
                out.extend_from_slice(b"ERR Protocol error: expected '$', got '");
                out.extend_from_slice(&[byte, b'\'']);
            }),
            error => self.error_fmt(format_args!("ERR {error}")),
        }
    }

    /// Appends an integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        match value {
            0 => self.raw(b":0\r\n"),
            1 => self.raw(b":1\r\n"),
            _ => put_number_line(self.out, b':', value),
        }
    }

    /// Appends a count or size as an integer, saturating.
    pub fn count(&mut self, count: impl TryInto<i64>) {
        self.integer(count.try_into().unwrap_or(i64::MAX));
    }

    /// Appends a bulk string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        put_bulk(self.out, bytes);
    }

    /// Appends a bulk string of `size` bytes without them; returns the offset where they belong.
    pub fn bulk_frame(&mut self, size: usize) -> usize {
        put_header(self.out, b'$', size);
        let offset = self.out.len();
        self.raw(b"\r\n");
        offset
    }

    /// Appends a bulk string, or a null.
    #[inline]
    pub fn optional(&mut self, bytes: Option<impl AsRef<[u8]>>) {
        match bytes {
            Some(bytes) => self.bulk(bytes.as_ref()),
            None => self.null(),
        }
    }

    /// Appends an array of bulk strings.
    pub fn bulks(
        &mut self,
        all: impl IntoIterator<IntoIter: ExactSizeIterator, Item: AsRef<[u8]>>,
    ) {
        let all = all.into_iter();
        self.array(all.len());
        all.for_each(|bytes| self.bulk(bytes.as_ref()));
    }

    /// Appends the key of a map entry, and returns the writer for its value.
    pub fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    /// Appends a null.
    #[inline]
    pub fn null(&mut self) {
        match self.protocol {
            Protocol::Resp2 => self.raw(b"$-1\r\n"),
            Protocol::Resp3 => self.raw(b"_\r\n"),
        }
    }

    /// Appends a null array, which differs from a null only in RESP2.
    #[inline]
    pub fn null_array(&mut self) {
        match self.protocol {
            Protocol::Resp2 => self.raw(b"*-1\r\n"),
            Protocol::Resp3 => self.raw(b"_\r\n"),
        }
    }

    /// Appends a boolean.
    pub fn boolean(&mut self, value: bool) {
        match (self.protocol, value) {
            (Protocol::Resp2, _) => self.integer(i64::from(value)),
            (Protocol::Resp3, true) => self.raw(b"#t\r\n"),
            (Protocol::Resp3, false) => self.raw(b"#f\r\n"),
        }
    }

    /// Appends a double.
    pub fn double(&mut self, value: f64) {
        let text = DoubleText::new(value);
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b',', |out| out.extend_from_slice(text.as_bytes())),
        }
    }

    /// Appends an integer of any size, given as its decimal digits.
    pub fn big_number(&mut self, digits: impl AsRef<[u8]>) {
        let digits = digits.as_ref();
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits),
            Protocol::Resp3 => self.line(b'(', |out| out.extend_from_slice(digits)),
        }
    }

    /// Appends text to be shown as it is; `format` is `txt` or `mkd`.
    pub fn verbatim(&mut self, format: [u8; 3], text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                put_header(self.out, b'=', text.len() + format.len() + 1);
                for part in [&format, b":".as_slice(), text, b"\r\n"] {
                    self.raw(part);
                }
            }
        }
    }

    /// Appends the header of an array of `count` elements.
    #[inline]
    pub fn array(&mut self, count: usize) {
        self.aggregate(Aggregate::Array, count);
    }

    /// Appends the header of a set of `count` elements.
    #[inline]
    pub fn set(&mut self, count: usize) {
        self.aggregate(Aggregate::Set, count);
    }

    /// Appends the header of a push message of `count` elements.
    #[inline]
    pub fn push(&mut self, count: usize) {
        self.aggregate(Aggregate::Push, count);
    }

    /// Appends the header of a map of `count` pairs.
    #[inline]
    pub fn map(&mut self, count: usize) {
        self.aggregate(Aggregate::Map, count);
    }

    /// Appends a header; a map counts pairs.
    #[inline]
    pub fn aggregate(&mut self, aggregate: Aggregate, count: usize) {
        let (marker, count) = match (self.protocol, aggregate) {
            (_, Aggregate::Array) | (Protocol::Resp2, Aggregate::Set | Aggregate::Push) => {
                (b'*', count)
            }
            (Protocol::Resp2, Aggregate::Map) => (b'*', count * 2),
            (Protocol::Resp3, Aggregate::Set) => (b'~', count),
            (Protocol::Resp3, Aggregate::Push) => (b'>', count),
            (Protocol::Resp3, Aggregate::Map) => (b'%', count),
        };
        put_header(self.out, marker, count);
    }

    /// Appends `count` attribute pairs for the next reply. RESP2 has none, so `pairs` is not
    /// called.
    pub fn attribute(&mut self, count: usize, pairs: impl FnOnce(&mut Self)) {
        if self.protocol == Protocol::Resp3 {
            put_header(self.out, b'|', count);
            pairs(self);
        }
    }

    /// Marks the position of a header whose count is known only after its elements.
    ///
    /// Deferred headers may nest, the inner one finished first.
    pub fn defer(&mut self, aggregate: Aggregate) -> Deferred {
        Deferred { start: self.out.len(), aggregate }
    }

    /// Inserts a deferred header, which moves the elements written since.
    ///
    /// # Panics
    /// The output was truncated since [`Self::defer`].
    #[expect(clippy::needless_pass_by_value, reason = "a header is finished once")]
    pub fn finish(&mut self, deferred: Deferred, count: usize) {
        let end = self.out.len();
        assert!(deferred.start <= end, "the output is shorter than when the header was deferred");
        self.aggregate(deferred.aggregate, count);
        let header_size = self.out.len() - end;
        self.out[deferred.start..].rotate_right(header_size);
    }

    /// Appends a line, with line breaks at its end dropped and others turned into blanks.
    fn line(&mut self, marker: u8, write: impl FnOnce(&mut Vec<u8>)) {
        self.out.push(marker);
        let start = self.out.len();
        write(self.out);
        while self.out.len() > start && matches!(self.out.last(), Some(b'\r' | b'\n')) {
            self.out.pop();
        }
        let mut rest = &mut self.out[start..];
        while let Some(index) = memchr2(b'\r', b'\n', rest) {
            rest[index] = b' ';
            rest = &mut rest[index + 1..];
        }
        self.raw(b"\r\n");
    }
}

/// Appends a command as an array of bulk strings.
///
/// Servers skip a command without arguments and do not answer it.
///
/// ```
/// let mut out = Vec::new();
/// resp::encode_command(&mut out, ["GET", "key"]);
/// assert_eq!(out, b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n");
/// ```
pub fn encode_command(
    out: &mut Vec<u8>,
    args: impl IntoIterator<IntoIter: ExactSizeIterator, Item: AsRef<[u8]>>,
) {
    Writer::new(out, Protocol::Resp2).bulks(args);
}

#[inline(never)]
fn put_bulk(out: &mut Vec<u8>, bytes: &[u8]) {
    put_header_inline(out, b'$', bytes.len());
    // A buffer that had grown just for a long value would be doubled for its last two bytes.
    out.reserve(bytes.len() + 2);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

/// Appends a marker, a length and a line end.
#[inline(never)]
fn put_header(out: &mut Vec<u8>, marker: u8, length: usize) {
    put_header_inline(out, marker, length);
}

#[expect(clippy::inline_always, reason = "so each element of a reply takes one call")]
#[inline(always)]
fn put_header_inline(out: &mut Vec<u8>, marker: u8, length: usize) {
    let digit = |unit: usize| b"0123456789"[length / unit % 10];
    match length {
        ..10 => out.extend_from_slice(&[marker, digit(1), b'\r', b'\n']),
        10..100 => out.extend_from_slice(&[marker, digit(10), digit(1), b'\r', b'\n']),
        100..1000 => {
            out.extend_from_slice(&[marker, digit(100), digit(10), digit(1), b'\r', b'\n']);
        }
        _ => put_number_line(out, marker, i64::try_from(length).expect("a length in memory")),
    }
}

#[inline(never)]
fn put_number_line(out: &mut Vec<u8>, marker: u8, number: i64) {
    out.push(marker);
    out.extend_from_slice(number.format_into(&mut NumBuffer::new()).as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests;
