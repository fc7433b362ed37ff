//! An incremental request parser that works in place on a connection's buffer.
//!
//! Invariants: parsed bytes are never scanned again, however a command is split; memory use is
//! bounded by the bytes received and by [`Limits`]. As in Redis, line ends are not verified: the
//! byte after a carriage return and the two bytes after an argument are skipped. A NUL in an inline
//! command is an ordinary byte, whereas Redis would wait for more input until its line limit.

mod ahead;
mod error;
mod header;
mod inline;

use std::ops::Range;

use memchr::memchr;

use crate::limits::{Limits, Trust};
pub use ahead::split_command;
pub use error::ProtocolError;
use header::{LINE_END_SIZE, bulk_size, multibulk_count, short_header};

/// The argument capacity retained between commands; a larger list is freed.
const ARGS_KEPT_COUNT_MAX: usize = 1024;
/// The inline buffer capacity retained between commands; a larger buffer is freed.
const INLINE_KEPT_SIZE_MAX: usize = 1024;

/// The result of parsing the start of a buffer.
#[derive(Clone, Copy, Debug)]
pub enum Parsed<'a> {
    /// A complete command.
    Command {
        /// The command.
        command: Command<'a>,
        /// Bytes to drop from the front of the buffer before the next call.
        consumed: usize,
    },
    /// Not a complete command yet.
    Incomplete {
        /// Bytes to drop from the front of the buffer before the next call (empty commands).
        consumed: usize,
    },
}

/// One command: at least one argument, the first being its name.
#[derive(Clone, Copy, Debug)]
pub struct Command<'a> {
    /// A slice of the connection's buffer; for an inline command, the parser's unquoted copy.
    bytes: &'a [u8],
    args: &'a [Range<usize>],
}

impl<'a> Command<'a> {
    /// Returns all arguments in order, the name included.
    #[inline]
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &'a [u8]> + use<'a> {
        let bytes = self.bytes;
        self.args.iter().map(move |range| &bytes[range.clone()])
    }
}

/// An incremental parser for the requests of one connection.
///
/// ```
/// use resp::{Limits, Parsed, Parser};
///
/// let mut parser = Parser::new(Limits::default());
/// let buffer = b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\nPI";
/// let Ok(Parsed::Command { command, consumed }) = parser.parse(buffer) else { panic!() };
/// assert_eq!(command.iter().collect::<Vec<_>>(), [b"GET", b"key"]);
/// let rest = &buffer[consumed..];
/// assert!(matches!(parser.parse(rest), Ok(Parsed::Incomplete { consumed: 0 })));
/// ```
#[derive(Debug)]
pub struct Parser {
    limits: Limits,
    trust: Trust,
    progress: Progress,
    failure: Option<ProtocolError>,
    args: Vec<Range<usize>>,
    inline: Vec<u8>,
}

/// How far the current command is parsed.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The bytes parsed so far.
    position: usize,
    /// The offset up to which the current line was searched for its end.
    searched: usize,
    /// Arguments still to come; 0 before the header is read.
    args_missing: usize,
    /// Size of the argument at `position`, once its header is read.
    bulk_size: Option<usize>,
}

/// One step of the parser.
enum Step {
    Command { consumed: usize, source: Source },
    Empty { consumed: usize },
    Incomplete,
}

/// The buffer that contains the arguments of a complete command.
enum Source {
    Buffer,
    Inline,
}

impl Parser {
    /// Starts at the first byte of a connection.
    ///
    /// # Panics
    /// When the limits are out of range; see [`Limits`].
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        limits.check();
        Self {
            limits,
            trust: Trust::Authenticated,
            progress: Progress { position: 0, searched: 0, args_missing: 0, bulk_size: None },
            failure: None,
            args: Vec::new(),
            inline: Vec::new(),
        }
    }

    /// Sets which bounds apply from the next header on.
    pub const fn set_trust(&mut self, trust: Trust) {
        self.trust = trust;
    }

    /// Forgets an incomplete command, because the buffer now begins with another.
    pub fn restart(&mut self) {
        self.progress = Progress::default();
    }

    /// Returns the bytes of memory that the parser holds beside the connection's buffer.
    #[must_use]
    pub const fn memory_size(&self) -> usize {
        self.args.capacity() * size_of::<Range<usize>>() + self.inline.capacity()
    }

    /// Finds the command at the front of `buffer`.
    ///
    /// Call again with the `consumed` bytes dropped from the front, at once after a command and
    /// after reading more when incomplete. Bytes that are kept must not change in between.
    /// Commands without arguments are skipped.
    ///
    /// # Errors
    /// The client broke the protocol: reply with `Writer::protocol_error` and close the connection.
    /// The parser cannot resynchronize, so every later call returns the same error.
    pub fn parse<'a>(&'a mut self, buffer: &'a [u8]) -> Result<Parsed<'a>, ProtocolError> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        let mut start = 0;
        loop {
            let bytes = buffer.get(start..).unwrap_or_default();
            match self.step(bytes).inspect_err(|&error| self.failure = Some(error))? {
                Step::Command { consumed, source } => {
                    let bytes = match source {
                        Source::Buffer => &bytes[..consumed],
                        Source::Inline => &self.inline,
                    };
                    let command = Command { bytes, args: &self.args };
                    return Ok(Parsed::Command { command, consumed: start + consumed });
                }
                Step::Empty { consumed } => start += consumed,
                Step::Incomplete => return Ok(Parsed::Incomplete { consumed: start }),
            }
        }
    }

    fn step(&mut self, bytes: &[u8]) -> Result<Step, ProtocolError> {
        if self.progress.args_missing > 0 {
            return self.step_args(bytes);
        }
        self.forget_args();
        match bytes.first() {
            None => Ok(Step::Incomplete),
            Some(b'*') => self.step_multibulk(bytes),
            Some(_) => self.step_inline(bytes),
        }
    }

    /// Clears the previous command's arguments and frees oversized buffers.
    fn forget_args(&mut self) {
        self.args.clear();
        self.inline.clear();
        if self.args.capacity() > ARGS_KEPT_COUNT_MAX {
            self.args = Vec::new();
        }
        if self.inline.capacity() > INLINE_KEPT_SIZE_MAX {
            self.inline = Vec::new();
        }
    }

    fn step_multibulk(&mut self, bytes: &[u8]) -> Result<Step, ProtocolError> {
        let (count, next) = match short_header(bytes, 0, b'*') {
            Some((count, next)) => (Some(count), next),
            None => match self.find_header_end(bytes, ProtocolError::MultibulkLineSize)? {
                Some(end) => (multibulk_count(&bytes[1..end])?, end + LINE_END_SIZE),
                None => return Ok(Step::Incomplete),
            },
        };
        let Some(count) = count.filter(|&count| count > 0) else {
            self.progress = Progress::default();
            return Ok(Step::Empty { consumed: next });
        };
        self.check_args_count(count)?;
        self.progress = Progress { position: next, args_missing: count, ..Progress::default() };
        self.step_args(bytes)
    }

    fn check_args_count(&self, count: usize) -> Result<(), ProtocolError> {
        if count > self.limits.args_count_max {
            return Err(ProtocolError::MultibulkLength);
        }
        let is_trusted = self.trust == Trust::Authenticated;
        if is_trusted || count <= self.limits.untrusted_args_count_max {
            Ok(())
        } else {
            Err(ProtocolError::UnauthenticatedMultibulkLength)
        }
    }

    fn step_args(&mut self, bytes: &[u8]) -> Result<Step, ProtocolError> {
        while self.progress.args_missing > 0 {
            let Some(size) = self.bulk_size(bytes)? else { return Ok(Step::Incomplete) };
            let start = self.progress.position;
            let end = start + size;
            let next = end + LINE_END_SIZE;
            if bytes.len() < next {
                self.progress.bulk_size = Some(size);
                return Ok(Step::Incomplete);
            }
            self.args.push(start..end);
            self.progress.position = next;
            self.progress.bulk_size = None;
            self.progress.args_missing -= 1;
        }
        let consumed = self.progress.position;
        self.progress = Progress::default();
        Ok(Step::Command { consumed, source: Source::Buffer })
    }

    /// Returns the size of the next argument with `position` at its first byte, or `None` when
    /// its header is not complete.
    fn bulk_size(&mut self, bytes: &[u8]) -> Result<Option<usize>, ProtocolError> {
        if let Some(size) = self.progress.bulk_size {
            return Ok(Some(size));
        }
        let start = self.progress.position;
        let (size, next) = match short_header(bytes, start, b'$') {
            Some(header) => header,
            None => match self.find_header_end(bytes, ProtocolError::BulkLineSize)? {
                Some(end) => (bulk_size(&bytes[start..end], bytes[start])?, end + LINE_END_SIZE),
                None => return Ok(None),
            },
        };
        self.check_bulk_size(size, next)?;
        self.progress.position = next;
        Ok(Some(size))
    }

    fn check_bulk_size(&self, size: usize, position: usize) -> Result<(), ProtocolError> {
        if size > self.limits.bulk_size_max {
            return Err(ProtocolError::BulkLength);
        }
        let is_trusted = self.trust == Trust::Authenticated;
        if !is_trusted && size > self.limits.untrusted_bulk_size_max {
            return Err(ProtocolError::UnauthenticatedBulkLength);
        }
        if position.saturating_add(size) > self.limits.command_size_max {
            return Err(ProtocolError::CommandSize);
        }
        Ok(())
    }

    /// Finds the carriage return of the header at `position`, once the byte after it has arrived.
    fn find_header_end(
        &mut self,
        bytes: &[u8],
        too_long: ProtocolError,
    ) -> Result<Option<usize>, ProtocolError> {
        let end = self.find_line_end(bytes, b'\r', too_long)?;
        Ok(end.filter(|end| end + 1 < bytes.len()))
    }

    /// Finds `ending` in the line at `position`, resuming where the last search stopped.
    fn find_line_end(
        &mut self,
        bytes: &[u8],
        ending: u8,
        too_long: ProtocolError,
    ) -> Result<Option<usize>, ProtocolError> {
        let start = self.progress.position;
        let from = self.progress.searched.max(start);
        let line_end_max = start.saturating_add(self.limits.line_size_max).saturating_add(1);
        let until = bytes.len().min(line_end_max);
        let unsearched = bytes.get(from..until).unwrap_or_default();
        if let Some(offset) = memchr(ending, unsearched) {
            return Ok(Some(from + offset));
        }
        if bytes.len() >= line_end_max {
            return Err(too_long);
        }
        self.progress.searched = until;
        Ok(None)
    }

    fn step_inline(&mut self, bytes: &[u8]) -> Result<Step, ProtocolError> {
        let Some(end) = self.find_line_end(bytes, b'\n', ProtocolError::InlineSize)? else {
            return Ok(Step::Incomplete);
        };
        self.progress = Progress::default();
        let consumed = end + 1;
        let line = &bytes[..end];
        inline::split(line.trim_suffix(b"\r"), &mut self.inline, &mut self.args)?;
        if self.args.is_empty() {
            Ok(Step::Empty { consumed })
        } else {
            Ok(Step::Command { consumed, source: Source::Inline })
        }
    }
}
