//! A small HTTP client: one request, one JSON document, one connection.
//!
//! Bound: a response has a read timeout and a size limit.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::Value;

use crate::address::{Credentials, Endpoint, NodeAddress};
use crate::status;

const TIMEOUT: Duration = Duration::from_secs(5);
const SIZE_MAX: u64 = 64 * 1024 * 1024;

/// Finds a node's HTTP address through its Redis port.
pub(crate) fn address_of(node: &NodeAddress) -> anyhow::Result<Endpoint> {
    http_of(&node.endpoint()?)
}

/// Like [`address_of`], for an endpoint.
pub(crate) fn http_of(node: &Endpoint) -> anyhow::Result<Endpoint> {
    let status = status::ask(node)?;
    let address = status["http"].as_str();
    node.at(address.with_context(|| format!("{node} has HTTP disabled: see http_address"))?)
}

/// Sends a GET. A problem document becomes an error.
pub(crate) fn get(address: &Endpoint, path: &str) -> anyhow::Result<Value> {
    ask(address, "GET", path)
}

/// Sends a POST without a body. A problem document becomes an error.
pub(crate) fn post(address: &Endpoint, path: &str) -> anyhow::Result<Value> {
    ask(address, "POST", path)
}

fn ask(address: &Endpoint, method: &str, path: &str) -> anyhow::Result<Value> {
    let credentials = address.access.credentials.as_ref();
    let who = credentials.map(|Credentials { user, password }| format!("Bearer {user}:{password}"));
    let (status, body) = exchange(address, (method, path), who.as_deref())
        .with_context(|| format!("{address} does not answer"))?;
    let document: Value = serde_json::from_slice(&body).context("the answer is not JSON")?;
    if !(200..300).contains(&status) {
        let part = |name: &str| document[name].as_str().unwrap_or_default().to_owned();
        bail!("{}: {}. {}", part("title"), part("detail"), part("advice"));
    }
    Ok(document)
}

/// Sends a request, and returns the status and the body.
pub(crate) fn exchange(
    address: &Endpoint,
    (method, path): (&str, &str),
    authorization: Option<&str>,
) -> anyhow::Result<(u16, Vec<u8>)> {
    let mut socket = address.connect(TIMEOUT)?;
    let who = authorization.map(|who| format!("Authorization: {who}\r\n")).unwrap_or_default();
    // HTTP/1.0: the body ends with the connection.
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nAccept: application/json\r\n{who}\
         Content-Length: 0\r\n\r\n"
    );
    socket.write_all(request.as_bytes())?;
    socket.flush()?;
    let mut answer = Vec::new();
    socket.take(SIZE_MAX).read_to_end(&mut answer)?;
    let end = answer.windows(4).position(|four| four == b"\r\n\r\n").context("no head")?;
    let head = String::from_utf8_lossy(&answer[..end]);
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.context("no status")?, answer[end + 4..].to_vec()))
}
