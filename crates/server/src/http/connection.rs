//! One HTTP connection: requests in, one at a time, each with its response.
//!
//! Bounds: a head, a body and a response each have a timeout; an idle connection ends after a
//! while; no more than one request and one response are held, and both are charged to the
//! connection's budget. A long body is read only once its sender is authenticated.

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use api::CallError;
use http::{
    Limits, Method, ParseError, Parsed, Parser, Persistence, Problem, Request, Response, Shape,
};
use redis::{Account, Charge, OverBudget};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::access::ClientIdentity;
use super::{Http, event_stream};
use crate::clock::stall;
use crate::net::socket::{Socket, prepare_for_client};

/// How long a connection may be idle.
const IDLE_MAX: Duration = Duration::from_secs(75);
/// How long a head may take from its first byte on.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a body may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long writing a response may take.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit of the request line and headers. A percent-encoded key takes up to three times its
/// size.
const HEAD_SIZE_MAX: usize = 256 * 1024;
/// The limits of a lingering close, in time and in reads.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
const LINGER_READS_COUNT_MAX: usize = 1024;
/// Buffer space reserved for one read.
const READ_SIZE: usize = 16 * 1024;

/// The memory that a connection may hold before its first login: the longest head, as it arrives
/// and as it is parsed.
const ANONYMOUS_SIZE_MAX: usize = 3 * HEAD_SIZE_MAX;
/// A body is read beyond this size only for a known user.
const ANONYMOUS_BODY_SIZE_MAX: usize = 16 * 1024;

/// The result of waiting for the next request.
enum Next {
    Request(Box<Request>),
    /// The client is done, or was idle for too long, or the node is about to stop.
    End,
    /// An error response, after which the connection is closed.
    Refusal(Problem),
}

/// A connection's input, charged to its budget.
struct Input {
    bytes: Vec<u8>,
    /// The memory of the request that is being parsed or answered.
    request_size: usize,
    charge: Charge,
}

/// Serves a connection until it closes.
pub(super) async fn serve(http: &Http, socket: TcpStream, address: IpAddr) -> io::Result<()> {
    prepare_for_client(&socket)?;
    let config = http.shared.tls.as_ref().and_then(|tls| tls.clients());
    let handshake = timeout_at(Instant::now() + HEAD_TIMEOUT, Socket::accept(socket, config));
    let registration = http.evictable.enter(address);
    let socket = tokio::select! {
        // An eviction wins over a finished handshake, because its slot is already given away.
        biased;
        () = registration.evicted() => return Ok(()),
        socket = handshake => socket??,
    };
    drop(registration);
    let certified = http.shared.tls.as_ref().and_then(|tls| tls.user_of(&socket));
    let (evicted, socket) = (Rc::new(Notify::new()), &socket);
    let signal = Rc::clone(&evicted);
    let account = http.shared.memory.open(ANONYMOUS_SIZE_MAX, move || signal.notify_one());
    let (last_login, is_evicted) = Default::default();
    let client = ClientIdentity { certified, address, account, socket, last_login, is_evicted };
    serve_requests(http, &client, &evicted).await
}

async fn serve_requests(
    http: &Http,
    client: &ClientIdentity<'_>,
    evicted: &Notify,
) -> io::Result<()> {
    let (socket, mut input) = (client.socket, Input::new(&client.account));
    loop {
        let registration = http.evictable.enter(client.address);
        let next = tokio::select! {
            next = next(http, socket, client, &mut input) => next?,
            () = evicted.notified() => return Err(io::Error::other(OverBudget::All)),
            () = registration.evicted() => Next::End,
        };
        drop(registration);
        let request = match next {
            Next::Request(request) => request,
            Next::End => return Ok(()),
            Next::Refusal(problem) => {
                input.clear();
                write(socket, &problem.response(), Shape::Whole, Persistence::Close).await?;
                return linger(socket, &mut input).await;
            }
        };
        let shape = if request.method == Method::Head { Shape::Head } else { Shape::Whole };
        let Some(response) = http.respond(&request, client).await else {
            // A stream has no end, so it must not keep the memory of its request.
            let shape = if request.is_http_1_1 { Shape::Stream } else { Shape::Endless };
            drop((request, input));
            return event_stream::stream(http, socket, shape).await;
        };
        let keeps = request.keeps_alive() && !http.is_closing.get() && !client.is_evicted.get();
        let ending = if keeps { Persistence::Keep } else { Persistence::Close };
        let mut response = http::compress(&request, response);
        if keeps && !request.is_http_1_1 {
            // An HTTP/1.0 client waits for the end of the connection otherwise.
            response = response.with("Connection", "keep-alive");
        }
        let (mut out, mut charge) = (Vec::new(), client.account.charge());
        if charge.resize(response.body.len()).is_err() {
            response = Problem::from(CallError::AnswerNotKept).response();
        }
        response.encode(shape, ending, &mut out);
        drop((response, request));
        tokio::select! {
            written = write_all(socket, &out, Instant::now() + WRITE_TIMEOUT) => written?,
            () = evicted.notified() => return Err(io::Error::other(OverBudget::All)),
        }
        if ending == Persistence::Close {
            return Ok(());
        }
    }
}

/// Sends 503 to a connection over the limit, if that does not block.
pub(super) fn reject(socket: &TcpStream) {
    let mut out = Vec::new();
    let problem = Problem::busy("too many connections are open");
    problem.response().encode(Shape::Whole, Persistence::Close, &mut out);
    // The client may have disconnected already.
    let _ = socket.try_write(&out);
}

/// Discards further input before closing. Otherwise a TCP reset could destroy the error response.
async fn linger(socket: &Socket, input: &mut Input) -> io::Result<()> {
    socket.shut_down()?;
    let deadline = Instant::now() + LINGER_TIMEOUT;
    for _ in 0..LINGER_READS_COUNT_MAX {
        input.bytes.clear();
        input.bytes.reserve(READ_SIZE);
        let is_readable = matches!(timeout_at(deadline, socket.readable()).await, Ok(Ok(())));
        if !is_readable || !input.read(socket)? {
            break;
        }
    }
    Ok(())
}

/// Reads up to the end of the next request.
async fn next(
    http: &Http,
    socket: &Socket,
    client: &ClientIdentity<'_>,
    input: &mut Input,
) -> io::Result<Next> {
    let limits = Limits { head_size_max: HEAD_SIZE_MAX, body_size_max: http.request_size_max };
    let mut parser = Parser::new(limits);
    let mut timeout = if input.bytes.is_empty() { IDLE_MAX } else { HEAD_TIMEOUT };
    let (mut deadline, mut is_known) = (Instant::now() + timeout, false);
    loop {
        match input.parse(&mut parser) {
            Ok(Parsed::Complete { request, .. }) => return Ok(Next::Request(request)),
            Ok(Parsed::Incomplete { is_waiting, .. }) => {
                if is_waiting {
                    let resume = b"HTTP/1.1 100 Continue\r\n\r\n";
                    write_all(socket, resume, Instant::now() + WRITE_TIMEOUT).await?;
                }
            }
            Err(error) => return Ok(Next::Refusal(error.into())),
        }
        // The timeout restarts with each stage, not with each byte.
        let stage = match (parser.is_inside(), input.bytes.is_empty()) {
            (true, _) => BODY_TIMEOUT,
            (false, false) => HEAD_TIMEOUT,
            (false, true) => IDLE_MAX,
        };
        if stage != timeout {
            timeout = stage;
            deadline = Instant::now() + timeout;
        }
        if let Some(head) = parser.head()
            && !is_known
            && input.bytes.len() + head.body.len() >= ANONYMOUS_BODY_SIZE_MAX
        {
            if let Err(problem) = http.authenticate(head, client).await {
                return Ok(Next::Refusal(problem));
            }
            is_known = true;
        }
        let is_idle = stage == IDLE_MAX;
        let closing = http.closing.notified();
        if is_idle && http.is_closing.get() {
            return Ok(Next::End);
        }
        tokio::select! {
            ready = timeout_at(deadline, socket.readable()) => match ready {
                Ok(ready) => ready?,
                Err(_) if is_idle => return Ok(Next::End),
                Err(_) => return Ok(Next::Refusal(Problem::too_slow())),
            },
            () = closing, if is_idle => return Ok(Next::End),
        }
        let is_abandoned = stall::since().is_some() && socket.is_abandoned();
        if let Err(error) = input.reserve() {
            return Ok(Next::Refusal(Problem::busy(&error.to_string())));
        }
        if is_abandoned || !input.read(socket)? {
            return Ok(Next::End);
        }
    }
}

async fn write(
    socket: &Socket,
    response: &Response,
    shape: Shape,
    ending: Persistence,
) -> io::Result<()> {
    let mut out = Vec::new();
    response.encode(shape, ending, &mut out);
    write_all(socket, &out, Instant::now() + WRITE_TIMEOUT).await
}

/// Writes all bytes, or fails if the client does not read them by the deadline.
pub(super) async fn write_all(socket: &Socket, bytes: &[u8], deadline: Instant) -> io::Result<()> {
    timeout_at(deadline, socket.write_all(bytes)).await?
}

impl Input {
    fn new(account: &Account) -> Self {
        Self { bytes: Vec::new(), request_size: 0, charge: account.charge() }
    }

    /// Moves bytes into the parser. They stay charged until the next request starts.
    fn parse(&mut self, parser: &mut Parser) -> Result<Parsed, ParseError> {
        let outcome = parser.parse(&self.bytes)?;
        let (consumed, size) = match &outcome {
            Parsed::Complete { request, consumed } => (*consumed, request.memory_size()),
            Parsed::Incomplete { consumed, .. } => (*consumed, parser.memory_size()),
        };
        self.request_size = size;
        self.bytes.drain(..consumed);
        if self.bytes.is_empty() {
            self.bytes = Vec::new();
        }
        let is_head =
            matches!(&outcome, Parsed::Complete { request, .. } if request.body.is_empty());
        match self.charge.resize(self.bytes.capacity() + size) {
            Ok(()) => Ok(outcome),
            // A path of many short segments is much larger when it is parsed.
            Err(_) if is_head => Err(ParseError::HeadTooLarge),
            Err(_) => Err(ParseError::BodyTooLarge),
        }
    }

    /// Makes space for one read, if the connection's budget allows it.
    fn reserve(&mut self) -> Result<(), OverBudget> {
        let size = self.bytes.len();
        if self.bytes.capacity() - size < READ_SIZE {
            let more = READ_SIZE.max(size / 2);
            self.charge.resize(size + more + self.request_size)?;
            self.bytes.reserve_exact(more);
        }
        Ok(())
    }

    /// Reads once; false when the client sends no more.
    fn read(&mut self, socket: &Socket) -> io::Result<bool> {
        match socket.try_read_buf(&mut self.bytes) {
            Ok(count) => Ok(count > 0),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn clear(&mut self) {
        (self.bytes, self.request_size) = (Vec::new(), 0);
        self.charge.shrink(self.charge.size());
    }
}

#[cfg(test)]
mod tests {
    use redis::MemoryBudget;

    use super::*;

    #[test]
    fn a_request_is_charged_until_it_is_answered() {
        let account = Rc::new(MemoryBudget::default()).open(ANONYMOUS_SIZE_MAX, || {});
        let mut input = Input::new(&account);
        let mut parser = Parser::new(Limits { head_size_max: 2_000, body_size_max: 100_000 });
        let mut feed = |text: &str| {
            input.bytes.extend_from_slice(text.as_bytes());
            input.parse(&mut parser).unwrap();
            account.size()
        };
        let (path, headers) = ("/".repeat(1_000), "Host: a\r\nTransfer-Encoding: chunked");
        let head = feed(&format!("PUT {path} HTTP/1.1\r\n{headers}\r\n\r\n"));
        assert!(head >= 1_000 * size_of::<Vec<u8>>(), "{head}");
        assert!(feed(&format!("1000\r\n{}\r\n", "x".repeat(0x1000))) >= head + 0x1000);
        assert!(feed("0\r\n\r\n") >= head + 0x1000);
        assert_eq!(feed(""), 0);
    }
}
