//! A small client: one command, one reply, over one connection, plain or encrypted.
//!
//! Bound: every call has a timeout; a node that does not answer is an error.

use std::io::{ErrorKind, Write as _};
use std::time::Duration;

use anyhow::{Context as _, bail};
use resp::{Replies, Reply, ReplyLimits};
use server::tls::{Stream, explain_io_error};

use crate::address::{Advice, Credentials, Endpoint};

/// The first byte from a server that expected TLS; no RESP reply starts with it.
const TLS_ALERT: u8 = 0x15;
/// The first byte from an HTTP server; no RESP reply starts with it either.
const HTTP_STATUS: u8 = b'H';

/// A connection to one node.
pub(crate) struct Client {
    address: String,
    advice: Advice,
    stream: Box<dyn Stream>,
    replies: Replies,
}

impl Client {
    /// Connects and authenticates; `timeout` is the timeout for connecting and for each reply.
    pub(crate) fn connect(endpoint: &Endpoint, timeout: Duration) -> anyhow::Result<Self> {
        let advice = endpoint.access.advice;
        let stream = endpoint.connect(timeout).map_err(|error| {
            // That is how a TLS handshake fails; a socket has other errors.
            let hint = match error.kind() {
                ErrorKind::InvalidData => format!(" over TLS (see {})", advice.ca_flag),
                _ => String::new(),
            };
            anyhow::Error::new(error).context(format!("no node can be reached at {endpoint}{hint}"))
        })?;
        let replies = Replies::new(ReplyLimits::default());
        let mut client = Self { address: endpoint.to_string(), advice, stream, replies };
        if let Some(Credentials { user, password }) = &endpoint.access.credentials {
            // Redis before 6 has no users.
            let words = ["AUTH", user, password].map(str::as_bytes);
            let without_user = [words[0], words[2]];
            client.call(if user.is_empty() { &without_user } else { &words })?;
        }
        Ok(client)
    }

    /// Sends a command and returns its reply; a refusal is an error.
    pub(crate) fn call(&mut self, args: &[&[u8]]) -> anyhow::Result<Reply> {
        match self.ask(args)? {
            Reply::Error(text) if text.starts_with(b"NOAUTH Authentication") => {
                let advice = self.advice.for_password;
                bail!("{} requires a password (NOAUTH): {advice}", self.address)
            }
            Reply::Error(text) => bail!("{}", String::from_utf8_lossy(&text)),
            reply => Ok(reply),
        }
    }

    /// Sends a command and returns its reply, which may be a refusal.
    pub(crate) fn ask(&mut self, args: &[&[u8]]) -> anyhow::Result<Reply> {
        let mut request = Vec::new();
        resp::encode_command(&mut request, args);
        self.send(&request)?;
        self.reply()
    }

    /// Sends encoded commands.
    pub(crate) fn send(&mut self, requests: &[u8]) -> anyhow::Result<()> {
        let sent = self.stream.write_all(requests).and_then(|()| self.stream.flush());
        sent.with_context(|| self.lost())
    }

    /// Returns the connection, when no reply is due.
    pub(crate) fn into_stream(self) -> Box<dyn Stream> {
        self.stream
    }

    /// Reads the next reply.
    pub(crate) fn reply(&mut self) -> anyhow::Result<Reply> {
        loop {
            if self.replies.pending().first() == Some(&TLS_ALERT) {
                bail!("{} requires TLS: {}", self.address, self.advice.for_tls);
            }
            if self.replies.pending().first() == Some(&HTTP_STATUS) {
                bail!("{} speaks HTTP: use the node's Redis port", self.address);
            }
            let wrong_port = || format!("{} sent no Redis reply: check the port", self.address);
            if let Some(reply) = self.replies.take().with_context(wrong_port)? {
                return Ok(reply);
            }
            let size =
                self.replies.receive_from(&mut self.stream).map_err(|error| match error.kind() {
                    ErrorKind::WouldBlock => ErrorKind::TimedOut.into(),
                    _ => explain_io_error(error),
                });
            if size.with_context(|| self.lost())? == 0 {
                bail!("{} closed the connection", self.address);
            }
        }
    }

    fn lost(&self) -> String {
        format!("{} does not answer", self.address)
    }
}
