//! One connection of this node: plain or encrypted, behind one interface.
//!
//! Methods do not block unless documented to. Up to about 64 KiB of encrypted output is buffered
//! ([`Socket::has_unsent`]), and every write and [`Socket::flush`] tries to send it. A task that
//! waits for a socket must flush it.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use rustls::pki_types::{CertificateDer, IpAddr, ServerName};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::tls::{self, Authorities, BINDING_LABEL, Subject};

/// The size of one read of decrypted bytes.
const CHUNK_SIZE: usize = 16 * 1024;

/// The TLS channel binding: a value that only the two ends of a connection can derive.
pub(crate) type Binding = [u8; 32];

#[derive(Debug)]
pub(crate) struct Socket {
    pub(super) tcp: TcpStream,
    tls: Option<Box<RefCell<Connection>>>,
    /// Decrypted bytes are buffered, for which the kernel reports no readiness.
    is_ready: Cell<bool>,
    /// A review that waits for the end of the handshake.
    review: RefCell<Option<Review>>,
}

/// The check of an open connection against authorities that have changed since it was accepted.
#[derive(Clone, Debug)]
pub(super) struct Review {
    pub(super) authorities: Arc<Authorities>,
    pub(super) accepted_seconds: u64,
}

impl From<TcpStream> for Socket {
    fn from(tcp: TcpStream) -> Self {
        Self { tcp, tls: None, is_ready: Cell::new(false), review: RefCell::new(None) }
    }
}

impl Socket {
    /// Encrypts an incoming connection; plain without a configuration.
    pub(crate) async fn accept(
        tcp: TcpStream,
        config: Option<Arc<ServerConfig>>,
    ) -> io::Result<Self> {
        let socket = Self::incoming(tcp, config)?;
        socket.handshake().await?;
        Ok(socket)
    }

    /// Like [`Self::accept`], but [`Self::handshake`] is still to follow.
    pub(super) fn incoming(tcp: TcpStream, config: Option<Arc<ServerConfig>>) -> io::Result<Self> {
        let Some(config) = config else { return Ok(tcp.into()) };
        Ok(Self::encrypted(tcp, ServerConnection::new(config).map_err(io::Error::other)?.into()))
    }

    /// Encrypts a connection that we made; plain without a configuration.
    pub(crate) async fn connect(
        tcp: TcpStream,
        config: Option<Arc<ClientConfig>>,
    ) -> io::Result<Self> {
        match config {
            None => Ok(tcp.into()),
            Some(config) => {
                // The name is not checked: see `tls::verifier`.
                let name = ServerName::IpAddress(IpAddr::from(tcp.peer_addr()?.ip()));
                let connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
                let socket = Self::encrypted(tcp, connection.into());
                socket.handshake().await?;
                Ok(socket)
            }
        }
    }

    fn encrypted(tcp: TcpStream, connection: Connection) -> Self {
        let tls = Some(Box::new(RefCell::new(connection)));
        Self { tcp, tls, is_ready: Cell::new(false), review: RefCell::new(None) }
    }

    pub(super) async fn handshake(&self) -> io::Result<()> {
        poll_fn(|context| self.poll_handshake(context)).await
    }

    pub(super) fn poll_handshake(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.is_handshaking() {
            self.flush()?;
            if self.has_unsent() {
                ready!(self.tcp.poll_write_ready(context))?;
            } else if self.is_handshaking() {
                ready!(self.tcp.poll_read_ready(context))?;
                match self.receive() {
                    Ok(0) => return Poll::Ready(Err(ErrorKind::UnexpectedEof.into())),
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Err(error) => return Poll::Ready(Err(error)),
                }
            }
        }
        if self.review.take().is_some_and(|review| !self.pass(review)) {
            return Poll::Ready(Err(io::Error::other("its certificate is no longer trusted")));
        }
        Poll::Ready(self.flush())
    }

    /// Ends the connection and returns false, unless the authorities admit its certificate. A
    /// handshake that is under way still goes by the old ones, so it is reviewed when it ends.
    pub(super) fn pass(&self, review: Review) -> bool {
        if self.is_handshaking() {
            self.review.replace(Some(review));
            return true;
        }
        let is_admitted = review.authorities.admit(&self.certificates(), review.accepted_seconds);
        if !is_admitted {
            // Whoever waits for the socket wakes and fails. The client may have gone already.
            let _ = SockRef::from(&self.tcp).shutdown(Shutdown::Both);
        }
        is_admitted
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.borrow().is_handshaking())
    }

    /// Waits until there may be something to read; only one task at a time may.
    pub(crate) async fn readable(&self) -> io::Result<()> {
        poll_fn(|context| self.poll_readable(context)).await
    }

    pub(super) fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.is_ready.get() {
            true => Poll::Ready(Ok(())),
            false => self.tcp.poll_read_ready(context),
        }
    }

    /// Whether the other end has hung up. Unread input may remain.
    ///
    /// It asks the kernel: the runtime knows only what its last poll has found, and nothing of a
    /// connection that has just been accepted.
    #[cfg(target_os = "linux")]
    pub(crate) fn is_abandoned(&self) -> bool {
        use rustix::event::{PollFd, PollFlags, Timespec, poll};

        let mut socket = [PollFd::new(&self.tcp, PollFlags::RDHUP)];
        poll(&mut socket, Some(&Timespec::default())).is_ok_and(|count| count > 0)
    }

    /// Whether the other end had hung up at the runtime's last poll. Unread input may remain.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn is_abandoned(&self) -> bool {
        let ready = std::pin::pin!(self.tcp.ready(Interest::READABLE));
        let ready = ready.poll(&mut Context::from_waker(std::task::Waker::noop()));
        matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
    }

    /// Waits until something may be written; only one task at a time may.
    pub(crate) async fn writable(&self) -> io::Result<()> {
        poll_fn(|context| self.tcp.poll_write_ready(context)).await
    }

    /// Appends the available bytes and returns their count; 0 at end of stream.
    ///
    /// # Errors
    /// `WouldBlock` when there is nothing yet; any other error is fatal.
    pub(crate) fn try_read_buf(&self, input: &mut Vec<u8>) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return self.read_plain(input) };
        if !self.is_ready.get() {
            self.receive()?;
        }
        self.is_ready.set(false);
        let before = input.len();
        let (mut tls, mut chunk) = (tls.borrow_mut(), [0; CHUNK_SIZE]);
        loop {
            match tls.reader().read(&mut chunk) {
                Ok(0) => return Ok(input.len() - before),
                Ok(count) => input.extend_from_slice(&chunk[..count]),
                Err(error) if error.kind() == ErrorKind::WouldBlock && input.len() > before => {
                    return Ok(input.len() - before);
                }
                // Not every client sends `close_notify`. Our protocols delimit their own messages.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    return Ok(input.len() - before);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Reads without TLS. A short read has drained the socket, so no further read is needed until
    /// it is reported ready.
    fn read_plain(&self, input: &mut Vec<u8>) -> io::Result<usize> {
        let count = self.tcp.try_read_buf(input)?;
        if count > 0 && input.len() < input.capacity() {
            let emptied = || Err::<(), _>(ErrorKind::WouldBlock.into());
            let result = self.tcp.try_io(Interest::READABLE, emptied);
            debug_assert!(result.is_err(), "there is nothing left");
        }
        Ok(count)
    }

    /// Writes as many bytes as fit without blocking.
    ///
    /// # Errors
    /// `WouldBlock` when there is no room; any other error is fatal.
    pub(crate) fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &self.tls else { return self.tcp.try_write(bytes) };
        self.flush()?;
        if self.has_unsent() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let count = tls.borrow_mut().writer().write(bytes)?;
        self.flush()?;
        Ok(count)
    }

    /// Whether encrypted output is buffered.
    pub(crate) fn has_unsent(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.borrow().wants_write())
    }

    /// Sends buffered output until the socket would block.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let Some(tls) = &self.tls else { return Ok(()) };
        let mut tls = tls.borrow_mut();
        while tls.wants_write() {
            match tls.write_tls(&mut Plain(&self.tcp)) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits for bytes and appends them; 0 at end of stream.
    pub(crate) async fn read_buf(&self, input: &mut Vec<u8>) -> io::Result<usize> {
        loop {
            self.readable().await?;
            match self.try_read_buf(input) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                other => return other,
            }
        }
    }

    /// Writes all bytes, without a timeout.
    pub(crate) async fn write_all(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() || self.has_unsent() {
            match self.try_write(bytes) {
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.writable().await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Has the kernel keep a partial segment until the socket is closed, or for 200 ms.
    pub(super) fn cork(&self) {
        // The client may have disconnected already.
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(&self.tcp).set_tcp_cork(true);
    }

    /// Shuts down the sending side.
    pub(crate) fn shut_down(&self) -> io::Result<()> {
        self.send_close_notify();
        SockRef::from(&self.tcp).shutdown(Shutdown::Write)
    }

    /// Keeps the kernel from sending anything more once the socket is closed.
    pub(crate) fn discard_on_close(&self) -> io::Result<()> {
        SockRef::from(&self.tcp).set_linger(Some(std::time::Duration::ZERO))
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.peer_addr()
    }

    /// The other end and this one, with their ports.
    pub(super) fn ends(&self) -> io::Result<(String, String)> {
        Ok((self.peer_addr()?.to_string(), self.tcp.local_addr()?.to_string()))
    }

    /// Sends a last word without a handshake, if that does not block.
    pub(super) fn reject(&self, bytes: &[u8]) {
        // The client may have disconnected already.
        let _ = SockRef::from(&self.tcp).send(bytes);
    }

    /// `None` without TLS.
    pub(crate) fn binding(&self) -> Option<Binding> {
        let tls = self.tls.as_ref()?.borrow();
        tls.export_keying_material([0; 32], BINDING_LABEL, None).ok()
    }

    /// The chain that the other end has shown, if any.
    pub(crate) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        let shown =
            self.tls.as_ref().and_then(|tls| Some(tls.borrow().peer_certificates()?.to_vec()));
        shown.unwrap_or_default()
    }

    /// The common name in the peer's certificate.
    pub(crate) fn certified_name(&self) -> Option<String> {
        let tls = self.tls.as_ref()?.borrow();
        Subject::of(tls.peer_certificates()?.first()?)?.common_name
    }

    /// Reads and decrypts TLS records. Returns the bytes read; 0 at end of stream.
    fn receive(&self) -> io::Result<usize> {
        let tls = self.tls.as_ref().expect("only encrypted connections decrypt");
        let mut tls = tls.borrow_mut();
        let count = tls.read_tls(&mut Plain(&self.tcp))?;
        match tls.process_new_packets() {
            Ok(state) => self.is_ready.set(state.plaintext_bytes_to_read() > 0),
            Err(error) => {
                // Tries to send the alert.
                let _ = tls.write_tls(&mut Plain(&self.tcp));
                return Err(io::Error::new(ErrorKind::InvalidData, tls::explain(&error)));
            }
        }
        drop(tls);
        self.flush()?;
        Ok(count)
    }

    fn send_close_notify(&self) {
        if let Some(tls) = &self.tls {
            tls.borrow_mut().send_close_notify();
            // A failure is harmless: the other end has stopped reading.
            let _ = self.flush();
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.send_close_notify();
    }
}

/// Adapts the TCP stream to `Read` and `Write` for rustls.
struct Plain<'a>(&'a TcpStream);

impl Read for Plain<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for Plain<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hang_up_shows_before_the_runtime_has_polled_the_socket() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        client.write_all(b"SET k late\r\n").unwrap();
        let (accepted, _) = listener.accept().unwrap();
        let mut reader = accepted.try_clone().unwrap();
        accepted.set_nonblocking(true).unwrap();
        let socket = Socket::from(TcpStream::from_std(accepted).unwrap());
        assert!(!socket.is_abandoned(), "input is no hang-up");
        drop(client);
        reader.set_nonblocking(false).unwrap();
        reader.read_to_end(&mut Vec::new()).unwrap();
        assert!(socket.is_abandoned());
    }
}
