//! Reads one HTTP request from a browser, with the few headers that the site needs.

use anyhow::ensure;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

const SIZE_MAX: usize = 4 << 20;
const HEADER_COUNT_MAX: usize = 64;

/// A whole request.
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) host: Option<String>,
    pub(crate) origin: Option<String>,
    pub(crate) idempotency_key: Option<String>,
    pub(crate) session: Option<String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    pub(crate) async fn read(browser: &mut TcpStream) -> anyhow::Result<Self> {
        let mut input = Vec::with_capacity(4096);
        loop {
            ensure!(browser.read_buf(&mut input).await? > 0, "the request is incomplete");
            ensure!(input.len() <= SIZE_MAX, "the request is too long");
            if let Some(request) = Self::parse(&input)? {
                return Ok(request);
            }
        }
    }

    /// Returns `None` while a part is missing.
    fn parse(input: &[u8]) -> anyhow::Result<Option<Self>> {
        let mut headers = [httparse::EMPTY_HEADER; HEADER_COUNT_MAX];
        let mut head = httparse::Request::new(&mut headers);
        let status = head.parse(input).map_err(anyhow::Error::msg)?;
        let httparse::Status::Complete(head_size) = status else { return Ok(None) };
        let header = |name: &str| {
            let found = head.headers.iter().find(|one| one.name.eq_ignore_ascii_case(name));
            found.map(|one| String::from_utf8_lossy(one.value).into_owned())
        };
        let body_size: usize = header("Content-Length").map_or(Ok(0), |size| size.parse())?;
        Ok(input[head_size..].get(..body_size).map(|body| Self {
            method: head.method.unwrap_or_default().into(),
            path: head.path.unwrap_or_default().into(),
            host: header("Host"),
            origin: header("Origin"),
            idempotency_key: header("Idempotency-Key"),
            session: header("Starling-Session"),
            body: body.into(),
        }))
    }
}
