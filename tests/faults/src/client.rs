//! A blocking RESP client for one node.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use resp::{Replies, Reply, ReplyLimits};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) struct Client {
    socket: TcpStream,
    replies: Replies,
}

impl Client {
    /// Connects; each reply may take as long as `timeout`.
    pub(crate) fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let socket = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        Ok(Self { socket, replies: Replies::new(ReplyLimits::default()) })
    }

    pub(crate) fn call(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        Ok(self.pipeline([args])?.remove(0))
    }

    /// Sends all commands, then reads all replies.
    pub(crate) fn pipeline<Arg: AsRef<[u8]>>(
        &mut self,
        commands: impl IntoIterator<Item = impl AsRef<[Arg]>>,
    ) -> io::Result<Vec<Reply>> {
        let (mut request, mut count) = (Vec::new(), 0);
        for args in commands {
            resp::encode_command(&mut request, args.as_ref());
            count += 1;
        }
        self.send(&request)?;
        (0..count).map(|_| self.receive()).collect()
    }

    /// Sends raw bytes.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    pub(crate) fn receive(&mut self) -> io::Result<Reply> {
        let mut buffer = [0; 64 * 1024];
        loop {
            if let Some(reply) = self.replies.take().map_err(io::Error::other)? {
                return Ok(reply);
            }
            match self.socket.read(&mut buffer)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => self.replies.receive(&buffer[..count]),
            }
        }
    }
}
