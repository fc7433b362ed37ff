//! A response, and how it is written.
//!
//! Stored values are untrusted, so every response disables MIME sniffing. All but the dashboard are
//! also sandboxed by their content security policy.

use std::borrow::Cow;

use serde::Serialize;

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// Headers in addition to those that [`Response::encode`] writes.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Cow<'static, [u8]>,
}

/// Whether the connection stays open after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// The next request may follow.
    Keep,
    /// The connection is closed.
    Close,
}

/// How much of a response is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Status, headers and body.
    Whole,
    /// Everything but the body: the answer to HEAD.
    Head,
    /// Status and headers; a chunked body follows.
    Stream,
    /// Status and headers for HTTP/1.0; the body ends with the connection.
    Endless,
}

/// The content security policy of everything but the dashboard.
const INERT: &str = "default-src 'none'; frame-ancestors 'none'; sandbox";
/// The dashboard's policy: it may only load from, and connect to, its own node.
const PAGE: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                    img-src 'self' data:; base-uri 'none'; form-action 'none'; \
                    frame-ancestors 'none'";

impl Response {
    /// A response without a body.
    #[must_use]
    pub const fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: Cow::Borrowed(&[]) }
    }

    /// A response with a body of a media type.
    #[must_use]
    pub fn new(status: u16, media: &str, body: impl Into<Cow<'static, [u8]>>) -> Self {
        let headers = vec![("Content-Type", media.to_owned())];
        Self { status, headers, body: body.into() }
    }

    /// A JSON document.
    ///
    /// # Panics
    /// The document has a map whose keys are not text.
    #[must_use]
    pub fn json(status: u16, document: &impl Serialize) -> Self {
        let body = serde_json::to_vec(document).expect("the keys of documents are text");
        Self::new(status, "application/json", body)
    }

    /// Adds a header.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Sets the dashboard's content security policy.
    #[must_use]
    pub fn as_page(self) -> Self {
        self.with("Content-Security-Policy", PAGE)
    }

    /// Appends the response as bytes.
    ///
    /// # Panics
    /// A header value contains a line break.
    pub fn encode(&self, shape: Shape, ending: Persistence, out: &mut Vec<u8>) {
        let status = format!("HTTP/1.1 {} {}\r\n", self.status, reason(self.status));
        out.extend_from_slice(status.as_bytes());
        for (name, value) in &self.headers {
            put_header(out, name, value);
        }
        put_header(out, "X-Content-Type-Options", "nosniff");
        put_header(out, "Referrer-Policy", "no-referrer");
        if !self.headers.iter().any(|(name, _)| *name == "Content-Security-Policy") {
            put_header(out, "Content-Security-Policy", INERT);
        }
        if !self.headers.iter().any(|(name, _)| *name == "Cache-Control") {
            put_header(out, "Cache-Control", "no-store");
        }
        match shape {
            Shape::Stream => put_header(out, "Transfer-Encoding", "chunked"),
            Shape::Whole | Shape::Head if self.has_body() => {
                put_header(out, "Content-Length", &self.body.len().to_string());
            }
            Shape::Whole | Shape::Head | Shape::Endless => {}
        }
        if ending == Persistence::Close {
            put_header(out, "Connection", "close");
        }
        out.extend_from_slice(b"\r\n");
        if shape == Shape::Whole && self.has_body() {
            out.extend_from_slice(&self.body);
        }
    }

    /// Whether the status allows a body, even an empty one.
    const fn has_body(&self) -> bool {
        !matches!(self.status, 100..=199 | 204 | 304)
    }
}

fn put_header(out: &mut Vec<u8>, name: &str, value: &str) {
    let is_one_line = !value.bytes().any(|byte| matches!(byte, b'\r' | b'\n' | 0));
    assert!(is_one_line, "the header {name} would end early");
    for part in [name, ": ", value, "\r\n"] {
        out.extend_from_slice(part.as_bytes());
    }
}

/// The reason phrase of a status.
const fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        202 => "Accepted",
        204 => "No Content",
        307 => "Temporary Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        410 => "Gone",
        413 => "Content Too Large",
        422 => "Unprocessable Content",
        431 => "Request Header Fields Too Large",
        500 => "Internal Server Error",
        501 => "Not Implemented",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        505 => "HTTP Version Not Supported",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(response: &Response, shape: Shape, ending: Persistence) -> String {
        let mut out = Vec::new();
        response.encode(shape, ending, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_response_has_one_content_length_and_nosniff() {
        let response = Response::new(200, "text/plain", b"hello".as_slice()).with("ETag", "\"1\"");
        let whole = text(&response, Shape::Whole, Persistence::Keep);
        assert!(
            whole.starts_with("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nETag: \"1\"\r\n")
        );
        assert!(whole.ends_with("\r\nContent-Length: 5\r\n\r\nhello"), "{whole}");
        assert!(whole.contains("nosniff") && whole.contains("sandbox") && !whole.contains("close"));
        let head = text(&response, Shape::Head, Persistence::Close);
        assert!(head.ends_with("Content-Length: 5\r\nConnection: close\r\n\r\n"), "{head}");
        let stream = text(&response, Shape::Stream, Persistence::Keep);
        assert!(stream.ends_with("Transfer-Encoding: chunked\r\n\r\n"), "{stream}");
        let nothing = text(&Response::empty(204), Shape::Whole, Persistence::Keep);
        assert!(!nothing.contains("Content-Length"), "{nothing}");
        assert!(!text(&response.as_page(), Shape::Whole, Persistence::Keep).contains("sandbox"));
    }

    #[test]
    #[should_panic(expected = "would end early")]
    fn a_header_cannot_smuggle_another() {
        text(&Response::empty(200).with("ETag", "a\r\nb: c"), Shape::Whole, Persistence::Keep);
    }
}
