//! A minimal blocking Redis client; any other Redis client would work as well.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context as _, bail};
use resp::{Replies, Reply, ReplyLimits};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A connection; it is also a session.
pub struct Connection {
    stream: TcpStream,
    replies: Replies,
}

impl Connection {
    /// Connects to a node.
    ///
    /// # Errors
    /// It cannot be reached.
    pub fn open(address: &str) -> anyhow::Result<Self> {
        let reach = || format!("{address} cannot be reached");
        let stream = TcpStream::connect(address).with_context(reach)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self { stream, replies: Replies::new(ReplyLimits::default()) })
    }

    /// Sends a command and waits for its reply.
    ///
    /// # Errors
    /// The node replies with an error, or does not reply.
    pub fn call(&mut self, command: &[&str]) -> anyhow::Result<Reply> {
        let mut request = Vec::new();
        resp::encode_command(&mut request, command);
        self.stream.write_all(&request)?;
        let mut buffer = [0; 16 * 1024];
        loop {
            match self.replies.take()? {
                Some(Reply::Error(text)) => bail!("{}", String::from_utf8_lossy(&text)),
                Some(reply) => return Ok(reply),
                None => {}
            }
            let count = self.stream.read(&mut buffer).context("the node does not answer")?;
            if count == 0 {
                bail!("the node closed the connection");
            }
            self.replies.receive(&buffer[..count]);
        }
    }
}

/// The elements of an array or set reply, as strings.
pub(crate) fn texts(reply: &Reply) -> Vec<String> {
    match reply {
        Reply::Array(items) | Reply::Set(items) => items.iter().map(text).collect(),
        _ => Vec::new(),
    }
}

/// A string reply as text; empty for a null reply.
pub(crate) fn text(reply: &Reply) -> String {
    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
}
