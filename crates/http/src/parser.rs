//! Requests from a stream of bytes: HTTP/1.0 and 1.1, bounded, strict where leniency is dangerous.
//!
//! Invariants: the result does not depend on how the input is split. A request with an ambiguous
//! length is refused (two lengths, a length and an encoding, an unknown encoding), because a proxy
//! in front might read it differently. The caller keeps the bytes that are not consumed; the parser
//! keeps at most one head and one body, both bounded.

use thiserror::Error;

use crate::request::{Method, Request, parse_target};

const HEADERS_COUNT_MAX: usize = 64;
/// The limit of a chunk's size line with its extensions, and of a trailer line.
const CHUNK_LINE_SIZE_MAX: usize = 1024;
/// Trailers are read and discarded.
const TRAILERS_COUNT_MAX: usize = 16;

/// How large a request may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The request line with all headers, in bytes.
    pub head_size_max: usize,
    /// The body, in bytes.
    pub body_size_max: usize,
}

/// The result of parsing.
#[derive(Debug, PartialEq, Eq)]
pub enum Parsed {
    /// A complete request.
    Complete {
        /// The request.
        request: Box<Request>,
        /// How many bytes of this input were consumed.
        consumed: usize,
    },
    /// More input is needed.
    Incomplete {
        /// How many bytes of this input were consumed and may be dropped.
        consumed: usize,
        /// Whether the client waits for `100 Continue` before it sends the body.
        is_waiting: bool,
    },
}

/// Why a request cannot be parsed. It was not executed, and the connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ParseError {
    /// The syntax is invalid.
    #[error("the request cannot be understood: {0}")]
    Malformed(&'static str),
    /// The head is over its limit.
    #[error("the request line and headers are too long")]
    HeadTooLarge,
    /// The body is over its limit.
    #[error("the body is too long")]
    BodyTooLarge,
    /// The version of HTTP is unknown.
    #[error("only HTTP/1.0 and HTTP/1.1 are supported")]
    Version,
    /// The transfer encoding is not supported.
    #[error("the only supported transfer encoding is chunked")]
    Encoding,
}

/// Reads one connection's requests.
#[derive(Debug)]
pub struct Parser {
    limits: Limits,
    /// `None` until a head is complete.
    partial: Option<Partial>,
}

/// A request whose body is being read.
#[derive(Debug)]
struct Partial {
    request: Box<Request>,
    /// The memory size of the head, measured once rather than at every read.
    head_size: usize,
    framing: Framing,
    /// The client expects `100 Continue`, and this has not been reported to the caller yet.
    is_waiting: bool,
}

/// How the end of a body is found.
#[derive(Debug)]
enum Framing {
    Length(usize),
    Chunked(Stage),
}

/// The part of a chunked body that is expected next.
#[derive(Clone, Copy, Debug)]
enum Stage {
    Size,
    Data(usize),
    Trailer(usize),
}

impl Parser {
    /// Creates the parser for a new connection.
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        Self { limits, partial: None }
    }

    /// Returns whether the parser is past a head and waits for the body.
    #[must_use]
    pub const fn is_inside(&self) -> bool {
        self.partial.is_some()
    }

    /// Returns the request whose body is being read.
    #[must_use]
    pub fn head(&self) -> Option<&Request> {
        self.partial.as_ref().map(|partial| &*partial.request)
    }

    /// Returns the bytes of memory held for an incomplete request: its head and its chunks so far.
    #[must_use]
    pub fn memory_size(&self) -> usize {
        self.partial.as_ref().map_or(0, |one| one.head_size + one.request.body.capacity())
    }

    /// Continues parsing; `input` begins with the first byte that was not consumed.
    ///
    /// # Errors
    /// [`ParseError`]. The connection must be closed, since the next request's start is unknown.
    pub fn parse(&mut self, input: &[u8]) -> Result<Parsed, ParseError> {
        let mut consumed = 0;
        if self.partial.is_none() {
            consumed = self.parse_head(input)?;
        }
        let Some(mut partial) = self.partial.take() else {
            return Ok(Parsed::Incomplete { consumed, is_waiting: false });
        };
        let (body, input) = (&mut partial.request.body, &input[consumed..]);
        let (size, is_complete) = match &mut partial.framing {
            Framing::Length(size) if input.len() < *size => (0, false),
            Framing::Length(size) => {
                *body = input[..*size].to_vec();
                (*size, true)
            }
            Framing::Chunked(stage) => parse_chunks(body, stage, input, self.limits.body_size_max)?,
        };
        consumed += size;
        if is_complete {
            return Ok(Parsed::Complete { request: partial.request, consumed });
        }
        let is_waiting = std::mem::take(&mut partial.is_waiting);
        self.partial = Some(partial);
        Ok(Parsed::Incomplete { consumed, is_waiting })
    }

    /// Reads a head and returns its size; 0 if it is incomplete.
    fn parse_head(&mut self, input: &[u8]) -> Result<usize, ParseError> {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_COUNT_MAX];
        let mut head = httparse::Request::new(&mut headers);
        let size = match head.parse(input) {
            Ok(httparse::Status::Complete(size)) if size <= self.limits.head_size_max => size,
            Ok(httparse::Status::Partial) if input.len() <= self.limits.head_size_max => {
                return Ok(0);
            }
            Ok(_) | Err(httparse::Error::TooManyHeaders) => return Err(ParseError::HeadTooLarge),
            Err(httparse::Error::Version) => return Err(ParseError::Version),
            Err(httparse::Error::HeaderName | httparse::Error::HeaderValue) => {
                return Err(ParseError::Malformed("a header"));
            }
            Err(_) => return Err(ParseError::Malformed("the request line")),
        };
        let request = read_head(&head)?;
        let is_waiting = request.is_http_1_1
            && request.header("expect").is_some_and(|it| it.eq_ignore_ascii_case("100-continue"));
        let (head_size, framing) = (request.memory_size(), self.framing(&request)?);
        self.partial = Some(Partial { request, head_size, framing, is_waiting });
        Ok(size)
    }

    /// Decides how the body is read.
    fn framing(&self, head: &Request) -> Result<Framing, ParseError> {
        let count = |name: &str| head.headers.iter().filter(|(known, _)| known == name).count();
        if head.is_http_1_1 && count("host") != 1 {
            return Err(ParseError::Malformed("exactly one Host header is needed"));
        }
        match (count("transfer-encoding"), count("content-length")) {
            (0, 0) => Ok(Framing::Length(0)),
            (0, 1) => {
                let size = content_length(head.header("content-length"))?;
                if size > self.limits.body_size_max {
                    return Err(ParseError::BodyTooLarge);
                }
                Ok(Framing::Length(size))
            }
            (1, 0) if head.is_http_1_1 => {
                let encoding = head.header("transfer-encoding").unwrap_or_default();
                if !encoding.eq_ignore_ascii_case("chunked") {
                    return Err(ParseError::Encoding);
                }
                Ok(Framing::Chunked(Stage::Size))
            }
            _ => Err(ParseError::Malformed("the body's length is specified more than once")),
        }
    }
}

fn read_head(head: &httparse::Request<'_, '_>) -> Result<Box<Request>, ParseError> {
    let target = head.path.and_then(parse_target);
    let (path, query) = target.ok_or(ParseError::Malformed("the target"))?;
    let header = |one: &httparse::Header<'_>| (one.name.to_ascii_lowercase(), one.value.to_vec());
    Ok(Box::new(Request {
        method: Method::parse(head.method.unwrap_or_default()),
        path,
        query,
        headers: head.headers.iter().map(header).collect(),
        body: Vec::new(),
        is_http_1_1: head.version == Some(1),
    }))
}

fn content_length(text: Option<&str>) -> Result<usize, ParseError> {
    let text = text.map(str::trim).unwrap_or_default();
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(ParseError::Malformed("the body's length"));
    }
    // A number that overflows is too large, not malformed.
    text.parse().map_err(|_| ParseError::BodyTooLarge)
}

/// Appends chunk data. Returns the bytes consumed, and whether the body is complete.
fn parse_chunks(
    body: &mut Vec<u8>,
    stage: &mut Stage,
    input: &[u8],
    body_size_max: usize,
) -> Result<(usize, bool), ParseError> {
    let mut position = 0;
    loop {
        let rest = input.get(position..).unwrap_or_default();
        match *stage {
            Stage::Size => {
                let Some(line) = take_line(rest)? else { return Ok((position, false)) };
                let size = chunk_size(line)?;
                if size > body_size_max.saturating_sub(body.len()) {
                    return Err(ParseError::BodyTooLarge);
                }
                position += line.len() + 2;
                *stage = if size == 0 { Stage::Trailer(0) } else { Stage::Data(size) };
            }
            Stage::Data(size) => {
                let Some(data) = rest.get(..size + 2) else { return Ok((position, false)) };
                let data = data.strip_suffix(b"\r\n");
                body.extend_from_slice(data.ok_or(ParseError::Malformed("a chunk's end"))?);
                position += size + 2;
                *stage = Stage::Size;
            }
            Stage::Trailer(count) => {
                let Some(line) = take_line(rest)? else { return Ok((position, false)) };
                position += line.len() + 2;
                if line.is_empty() {
                    return Ok((position, true));
                }
                if count == TRAILERS_COUNT_MAX {
                    return Err(ParseError::HeadTooLarge);
                }
                *stage = Stage::Trailer(count + 1);
            }
        }
    }
}

/// The first line without its CRLF, if it is complete.
fn take_line(input: &[u8]) -> Result<Option<&[u8]>, ParseError> {
    let within = &input[..input.len().min(CHUNK_LINE_SIZE_MAX)];
    match within.windows(2).position(|pair| pair == b"\r\n") {
        Some(end) => Ok(within.get(..end)),
        None if within.len() == CHUNK_LINE_SIZE_MAX => Err(ParseError::Malformed("a chunk's head")),
        None => Ok(None),
    }
}

fn chunk_size(line: &[u8]) -> Result<usize, ParseError> {
    let digits = line.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii_end();
    let is_number = !digits.is_empty() && digits.iter().all(u8::is_ascii_hexdigit);
    let text = std::str::from_utf8(digits).ok().filter(|_| is_number);
    let text = text.ok_or(ParseError::Malformed("a chunk's size"))?;
    usize::from_str_radix(text, 16).map_err(|_| ParseError::BodyTooLarge)
}

#[cfg(test)]
mod tests;
