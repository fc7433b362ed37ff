//! Compresses responses with gzip.
//!
//! Only text bodies that compress quickly are compressed, since this blocks the node's thread.
//! Values are sent as stored; clients compress large ones themselves.

use std::borrow::Cow;
use std::io::{self, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::request::Request;
use crate::response::Response;

/// Smaller bodies fit into one packet anyway.
const SIZE_MIN: usize = 1024;
/// Larger bodies would block the node too long: this size takes about 2 ms.
const SIZE_MAX: usize = 256 * 1024;

/// Compresses a text response of suitable size if the client accepts gzip.
#[must_use]
pub fn compress(request: &Request, response: Response) -> Response {
    let is_of_size = (SIZE_MIN..=SIZE_MAX).contains(&response.body.len());
    if !is_of_size || !is_text(&response) {
        return response;
    }
    let response = response.with("Vary", "Accept-Encoding");
    if !accepts_gzip(request.header("accept-encoding").unwrap_or_default()) {
        return response;
    }
    let body = gzip(&response.body).expect("writing to memory does not fail");
    let mut response = response.with("Content-Encoding", "gzip");
    response.body = Cow::Owned(body);
    response
}

fn gzip(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes)?;
    encoder.finish()
}

fn is_text(response: &Response) -> bool {
    let media = response.headers.iter().find(|(name, _)| *name == "Content-Type");
    let media = media.map_or("", |(_, media)| media);
    media.starts_with("text/")
        || media.starts_with("application/") && !media.starts_with("application/octet-stream")
}

/// Whether `Accept-Encoding` gives `gzip`, or else `*`, a weight above zero.
fn accepts_gzip(raw: &str) -> bool {
    let weight = |name: &str| {
        raw.split(',').find_map(|one| {
            let mut parts = one.split(';').map(str::trim);
            parts.next()?.eq_ignore_ascii_case(name).then_some(())?;
            let weight = parts.find_map(|part| part.strip_prefix("q=")).unwrap_or("1");
            weight.parse::<f32>().ok()
        })
    };
    weight("gzip").or_else(|| weight("*")).is_some_and(|weight| weight > 0.0)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;
    use crate::request::Method;

    fn routed(codings: &str) -> Request {
        let headers = vec![("accept-encoding".to_owned(), codings.as_bytes().to_vec())];
        Request::new(Method::Get, "/", headers, Vec::new()).unwrap()
    }

    #[test]
    fn accept_encoding_is_honoured() {
        for (raw, expected) in [
            ("", false),
            ("gzip", true),
            ("GZIP", true),
            ("deflate, gzip;q=0.5, br", true),
            ("gzip; q=0", false),
            ("gzip;q=0.0, *", false),
            ("*", true),
            ("identity, *;q=0", false),
            ("br", false),
            ("gzip;q=x", false),
        ] {
            assert_eq!(accepts_gzip(raw), expected, "{raw}");
        }
    }

    #[test]
    fn compressed_text_round_trips_and_sets_vary() {
        let text = "so many words ".repeat(200);
        let plain = Response::new(200, "text/plain", text.clone().into_bytes());
        let small = compress(&routed("gzip"), plain.clone());
        assert!(small.body.len() * 10 < text.len());
        assert!(small.headers.contains(&("Content-Encoding", "gzip".into())));
        let mut back = String::new();
        flate2::read::GzDecoder::new(&small.body[..]).read_to_string(&mut back).unwrap();
        assert_eq!(back, text);
        let refused = compress(&routed("br"), plain);
        assert_eq!(refused.body.len(), text.len());
        assert!(refused.headers.contains(&("Vary", "Accept-Encoding".into())));
    }

    #[test]
    fn values_and_short_or_large_bodies_are_not_compressed() {
        for (media, size) in [
            ("application/octet-stream", 10_000),
            ("image/png", 10_000),
            ("text/plain", SIZE_MIN - 1),
            ("application/json", SIZE_MAX + 1),
        ] {
            let plain = Response::new(200, media, vec![b'a'; size]);
            assert_eq!(compress(&routed("gzip"), plain.clone()), plain, "{media} {size}");
        }
    }
}
