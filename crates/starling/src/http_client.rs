//! Asks a node over HTTP: one request, one JSON document, one connection. `ureq` speaks the
//! protocol, over the same sockets and TLS as the Redis client.
//!
//! Bound: every read and write has a timeout, and a response has a size limit.

use std::fmt;
use std::io::{self, Read as _, Write as _};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::de::DeserializeOwned;
use serde_json::Value;
use server::tls::{Stream, explain_io_error};
use ureq::config::Config;
use ureq::http::{Method, Request, Response, Uri};
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport,
};
use ureq::{Agent, Body};

use crate::address::{Endpoint, NodeAddress};
use crate::document::Document;
use crate::status;

const TIMEOUT: Duration = Duration::from_secs(5);
const SIZE_MAX: u64 = 64 * 1024 * 1024;

/// Connects `ureq` to an endpoint, whatever the request names.
#[derive(Debug)]
struct Dialer(Endpoint);

/// Leaves names to the [`Dialer`].
#[derive(Debug)]
struct NoResolver;

struct Connection {
    /// Never locked: the mutex only makes it `Sync`, as `ureq` demands.
    stream: Mutex<Box<dyn Stream>>,
    buffers: LazyBuffers,
}

/// Finds a node's HTTP address through its Redis port.
pub(crate) fn address_of(node: &NodeAddress) -> anyhow::Result<Endpoint> {
    http_of(&node.endpoint()?)
}

/// Like [`address_of`], for an endpoint.
pub(crate) fn http_of(node: &Endpoint) -> anyhow::Result<Endpoint> {
    let status = status::ask(node)?;
    let address = status.basics.http;
    node.at(&address.with_context(|| format!("{node} has HTTP disabled: see http_address"))?)
}

/// A problem document that a node has answered with.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
struct Problem {
    kind: String,
    text: String,
}

/// Whether a node has answered with the problem of this name.
pub(crate) fn is_problem(error: &anyhow::Error, name: &str) -> bool {
    error
        .downcast_ref()
        .is_some_and(|it: &Problem| it.kind.strip_prefix("/problems/") == Some(name))
}

/// Sends a GET. A problem document becomes an error.
pub(crate) fn get<T: DeserializeOwned>(
    address: &Endpoint,
    path: &str,
) -> anyhow::Result<Document<T>> {
    Document::of(ask(address, Method::GET, path)?)
}

/// Sends a POST without a body. A problem document becomes an error.
pub(crate) fn post<T: DeserializeOwned>(address: &Endpoint, path: &str) -> anyhow::Result<T> {
    Ok(Document::of(ask(address, Method::POST, path)?)?.typed)
}

fn ask(address: &Endpoint, method: Method, path: &str) -> anyhow::Result<Value> {
    let credentials = address.access.credentials.as_ref();
    let who = credentials.map(|it| http::authorization(&it.user, it.password.as_bytes()));
    let (status, body) = exchange(address, method, path, who.as_deref())
        .with_context(|| format!("{address} does not answer"))?;
    if status == 204 {
        return Ok(Value::Null);
    }
    let document: Value = serde_json::from_slice(&body).context("the response is not JSON")?;
    if !(200..300).contains(&status) {
        let part = |name: &str| document[name].as_str().unwrap_or_default().to_owned();
        let text = format!("{}: {}. {}", part("title"), part("detail"), part("advice"));
        bail!(Problem { kind: part("type"), text });
    }
    Ok(document)
}

/// Sends a request, and returns the status and the body. A redirect is not followed.
pub(crate) fn exchange(
    address: &Endpoint,
    method: Method,
    path: &str,
    authorization: Option<&str>,
) -> anyhow::Result<(u16, Vec<u8>)> {
    let headers = Vec::from_iter(authorization.map(|value| ("Authorization", value)));
    let mut response = send(address, method, path, &headers, &[])?;
    Ok((response.status().as_u16(), read_body(&mut response)?))
}

/// Sends a request, and returns the response once its head has arrived.
pub(crate) fn send(
    address: &Endpoint,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> anyhow::Result<Response<Body>> {
    let config = Config::builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .proxy(None)
        .accept("application/json")
        .build();
    let agent = Agent::with_parts(config, Dialer(address.clone()), NoResolver);
    // The scheme only tells `ureq` not to encrypt: the connection does that itself.
    let mut request = Request::builder()
        .method(method)
        .uri(format!("http://{address}{path}"))
        .header("Connection", "close");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response =
        if body.is_empty() { agent.run(request.body(())?) } else { agent.run(request.body(body)?) };
    Ok(response.map_err(ureq::Error::into_io)?)
}

pub(crate) fn read_body(response: &mut Response<Body>) -> io::Result<Vec<u8>> {
    response.body_mut().with_config().limit(SIZE_MAX).read_to_vec().map_err(ureq::Error::into_io)
}

impl Connector for Dialer {
    type Out = Connection;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Connection>, ureq::Error> {
        let config = details.config;
        let buffers = LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size());
        Ok(Some(Connection { stream: Mutex::new(self.0.connect(TIMEOUT)?), buffers }))
    }
}

impl Resolver for NoResolver {
    fn resolve(
        &self,
        _: &Uri,
        _: &Config,
        _: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        Ok(self.empty())
    }
}

impl Transport for Connection {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, size: usize, _: NextTimeout) -> Result<(), ureq::Error> {
        let stream = self.stream.get_mut().unwrap_or_else(PoisonError::into_inner);
        stream.write_all(&self.buffers.output()[..size])?;
        Ok(stream.flush()?)
    }

    fn await_input(&mut self, _: NextTimeout) -> Result<bool, ureq::Error> {
        let stream = self.stream.get_mut().unwrap_or_else(PoisonError::into_inner);
        let size = loop {
            match stream.read(self.buffers.input_append_buf()) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read.map_err(explain_io_error)?,
            }
        };
        self.buffers.input_appended(size);
        Ok(size > 0)
    }

    /// Asked before a connection is used again, which none is.
    fn is_open(&mut self) -> bool {
        false
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}
