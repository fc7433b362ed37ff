//! A parsed and decoded request.

use crate::percent;

/// The request method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// `GET`.
    Get,
    /// `HEAD`.
    Head,
    /// `PUT`.
    Put,
    /// `POST`.
    Post,
    /// `PATCH`.
    Patch,
    /// `DELETE`.
    Delete,
    /// Any other method; no route matches it.
    Other,
}

/// A complete request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The method.
    pub method: Method,
    /// The decoded path segments; none for `/`.
    pub path: Vec<Vec<u8>>,
    /// The decoded query, in the order it was written.
    pub query: Vec<(Vec<u8>, Vec<u8>)>,
    /// The headers, names in lower case.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The body.
    pub body: Vec<u8>,
    /// Whether the client speaks HTTP/1.1 and not 1.0.
    pub is_http_1_1: bool,
}

impl Method {
    /// Reads a method's name.
    #[must_use]
    pub fn parse(name: &str) -> Self {
        match name {
            "GET" => Self::Get,
            "HEAD" => Self::Head,
            "PUT" => Self::Put,
            "POST" => Self::Post,
            "PATCH" => Self::Patch,
            "DELETE" => Self::Delete,
            _ => Self::Other,
        }
    }

    /// Returns the name as it is written in requests.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Put => "PUT",
            Self::Post => "POST",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
            Self::Other => "OTHER",
        }
    }
}

impl Request {
    /// Builds a request; `None` if the target is invalid.
    pub(crate) fn new(
        method: Method,
        target: &str,
        headers: Vec<(String, Vec<u8>)>,
        body: Vec<u8>,
    ) -> Option<Self> {
        let (path, query) = parse_target(target)?;
        Some(Self { method, path, query, headers, body, is_http_1_1: true })
    }

    /// Returns the first value of a header, if it is UTF-8.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name);
        found.and_then(|(_, value)| std::str::from_utf8(value).ok())
    }

    /// Returns the last value of a query parameter.
    #[must_use]
    pub fn query(&self, name: &str) -> Option<&[u8]> {
        let mut named = self.query.iter().rev().filter(|(known, _)| known == name.as_bytes());
        named.next().map(|(_, value)| &value[..])
    }

    /// Returns the bytes of memory that the request holds. A head with many short path segments
    /// takes far more than it did on the wire.
    #[must_use]
    pub fn memory_size(&self) -> usize {
        let path = self.path.iter().map(|part| size_of_val(part) + part.capacity());
        let query = self.query.iter().map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len());
        let headers = self.headers.iter().map(|(name, value)| name.len() + value.len());
        path.chain(query).chain(headers).sum::<usize>() + self.body.capacity()
    }

    /// Returns whether `Accept` lists the media type.
    #[must_use]
    pub fn prefers(&self, media: &str) -> bool {
        let ranges = self.header("accept").unwrap_or_default().split(',');
        let mut names = ranges.map(|range| range.split(';').next().unwrap_or_default().trim());
        names.any(|name| name.eq_ignore_ascii_case(media))
    }

    /// Returns whether the connection is to be kept after the response.
    #[must_use]
    pub fn keeps_alive(&self) -> bool {
        let raw = self.header("connection").unwrap_or_default().to_ascii_lowercase();
        let mut words = raw.split(',').map(str::trim);
        if self.is_http_1_1 { !words.any(|word| word == "close") } else { raw == "keep-alive" }
    }
}

/// The decoded parts of a path and its query.
pub(crate) type Target = (Vec<Vec<u8>>, Vec<(Vec<u8>, Vec<u8>)>);

/// Splits and decodes a request target; `None` if it is invalid.
pub(crate) fn parse_target(target: &str) -> Option<Target> {
    let local = match target.strip_prefix("http://") {
        // The absolute form, which proxies send: skip the host.
        Some(rest) => &rest[rest.find('/')?..],
        None => target,
    };
    let local = local.split('#').next()?;
    let (path, query) = local.split_once('?').unwrap_or((local, ""));
    let parts = path.strip_prefix('/')?;
    let path = match parts {
        "" => Vec::new(),
        parts => parts
            .split('/')
            .map(|part| percent::decode(part.as_bytes()))
            .collect::<Option<Vec<_>>>()?,
    };
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let query = pairs
        .map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (name, value) = (name.as_bytes(), value.as_bytes());
            Some((percent::decode_query(name)?, percent::decode_query(value)?))
        })
        .collect::<Option<Vec<_>>>()?;
    Some((path, query))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(target: &str) -> Option<Vec<Vec<u8>>> {
        parse_target(target).map(|(path, _)| path)
    }

    #[test]
    fn targets_are_parsed() {
        assert_eq!(path("/"), Some(vec![]));
        assert_eq!(path("/a/b%2Fc"), Some(vec![b"a".to_vec(), b"b/c".to_vec()]));
        assert_eq!(path("/a/"), Some(vec![b"a".to_vec(), b"".to_vec()]));
        assert_eq!(path("http://host:1/a"), Some(vec![b"a".to_vec()]));
        for invalid in ["", "*", "a", "host:1", "http://host", "/%"] {
            assert_eq!(path(invalid), None, "{invalid}");
        }
        let (_, query) = parse_target("/a?x=1&y&z=a+b%26&x=2#part").unwrap();
        let pair = |name: &str, value: &str| (name.as_bytes().to_vec(), value.as_bytes().to_vec());
        assert_eq!(query, [pair("x", "1"), pair("y", ""), pair("z", "a b&"), pair("x", "2")]);
    }
}
