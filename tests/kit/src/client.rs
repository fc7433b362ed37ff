//! A blocking RESP client that asks one node and keeps its connection.
//!
//! Unlike a stock client it sends nothing unasked, and shows every reply as it came.

use std::io::{self, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use resp::{Replies, Reply, ReplyLimits};
use serde_json::Value;

use crate::seconds;

/// Ends a test that hangs. A debug build on a busy machine needs seconds for some commands.
const REPLY_TIMEOUT: Duration = seconds(30);

/// A connection. An error reply is a reply; an `Err` means that none came.
pub struct Client {
    socket: TcpStream,
    replies: Replies,
}

impl Client {
    /// Connects within five seconds.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        Self::over(TcpStream::connect_timeout(&address, seconds(5))?, REPLY_TIMEOUT)
    }

    /// Connects to a node that may be cut off or paused: gives up on it soon, and on each request
    /// and each reply after `timeout`.
    pub fn with_timeout(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let socket = TcpStream::connect_timeout(&address, Duration::from_millis(300))?;
        socket.set_write_timeout(Some(timeout))?;
        Self::over(socket, timeout)
    }

    fn over(socket: TcpStream, timeout: Duration) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        Ok(Self { socket, replies: Replies::new(ReplyLimits::default()) })
    }

    /// Sends a command and reads a reply.
    pub fn call(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.send(args)?;
        self.receive()
    }

    /// Sends all commands at once, then reads all replies.
    pub fn pipeline<Arg: AsRef<[u8]>>(
        &mut self,
        commands: impl IntoIterator<Item = impl AsRef<[Arg]>>,
    ) -> io::Result<Vec<Reply>> {
        let (mut request, mut count) = (Vec::new(), 0);
        for args in commands {
            resp::encode_command(&mut request, args.as_ref());
            count += 1;
        }
        self.send_bytes(&request)?;
        (0..count).map(|_| self.receive()).collect()
    }

    /// Sends a command.
    pub fn send(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        resp::encode_command(&mut request, args);
        self.send_bytes(&request)
    }

    /// Sends bytes that need not be a command.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    /// Reads the next reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        loop {
            if let Some(reply) = self.replies.take().map_err(io::Error::other)? {
                return Ok(reply);
            }
            if self.replies.receive_from(&mut self.socket)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Reads a string; nothing when there is none or the node refused.
    pub fn get(&mut self, key: &str) -> Option<String> {
        match self.call(&["GET", key]).ok()? {
            Reply::Bulk(value) => Some(String::from_utf8(value).unwrap()),
            _ => None,
        }
    }

    /// Writes a string; whether it was acknowledged.
    pub fn set(&mut self, key: &str, value: &str) -> bool {
        self.call(&["SET", key, value]).is_ok_and(|reply| reply == Reply::Simple(b"OK".to_vec()))
    }

    /// Asks for the node's status.
    pub fn status(&mut self) -> io::Result<Value> {
        Ok(serde_json::from_str(&text(&self.call(&["STARLING", "STATUS"])?))?)
    }

    /// Closes the write half.
    pub fn end(&self) -> io::Result<()> {
        self.socket.shutdown(Shutdown::Write)
    }
}

/// The text of a string, an error or a number; empty for any other reply.
pub fn text(reply: &Reply) -> String {
    match reply {
        Reply::Integer(number) => number.to_string(),
        reply => String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned(),
    }
}

/// Repeats a read that a signal has interrupted. On a socket with a timeout any signal does, such
/// as the `SIGCHLD` from another test's node.
pub fn uninterrupted<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            done => return done,
        }
    }
}
