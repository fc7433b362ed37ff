//! A connection without a socket: two byte queues between a host and a client in its process. That
//! client is the HTTP port, or the simulator.

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use crate::platform::{Stream, Task};

/// The client's end of a connection.
#[derive(Debug)]
pub struct Pipe(Rc<RefCell<Queues>>);

/// The host's end.
#[derive(Debug)]
struct HostEnd {
    queues: Rc<RefCell<Queues>>,
    address: IpAddr,
    user: Option<String>,
}

#[derive(Debug, Default)]
struct Queues {
    to_host: Vec<u8>,
    to_client: Vec<u8>,
    /// The host cannot write while this many bytes are unread.
    window: usize,
    has_client_left: bool,
    has_host_left: bool,
    waiting: Option<Waker>,
    waiting_client: Option<Waker>,
}

impl Pipe {
    /// A connection on which `window` bytes can be on their way to the client, and the host's end.
    #[must_use]
    pub fn connect(window: usize) -> (Self, Box<dyn Stream>) {
        Self::connect_as(window, Ipv4Addr::LOCALHOST.into(), None)
    }

    /// The same for a client at `address`, which has proven to be `user`.
    pub(crate) fn connect_as(
        window: usize,
        address: IpAddr,
        user: Option<String>,
    ) -> (Self, Box<dyn Stream>) {
        let queues = Rc::new(RefCell::new(Queues { window, ..Queues::default() }));
        (Self(Rc::clone(&queues)), Box::new(HostEnd { queues, address, user }))
    }

    /// Waits until the host has written something, or has closed the connection.
    pub(crate) async fn readable(&self) {
        poll_fn(|context| {
            let pipe = &mut *self.0.borrow_mut();
            if pipe.has_host_left || !pipe.to_client.is_empty() {
                return Poll::Ready(());
            }
            pipe.waiting_client = Some(context.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Hands bytes to the host.
    pub fn send(&self, bytes: &[u8]) {
        self.change(|pipe| pipe.to_host.extend_from_slice(bytes));
    }

    /// Appends what the host has written; false if that was nothing.
    pub fn receive(&self, input: &mut Vec<u8>) -> bool {
        let has_any = !self.0.borrow().to_client.is_empty();
        if has_any {
            self.change(|pipe| input.append(&mut pipe.to_client));
        }
        has_any
    }

    /// Whether the host has closed the connection, or its process is gone.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.borrow().has_host_left
    }

    fn change(&self, change: impl FnOnce(&mut Queues)) {
        let pipe = &mut *self.0.borrow_mut();
        change(pipe);
        pipe.waiting.take().into_iter().for_each(Waker::wake);
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.change(|pipe| pipe.has_client_left = true);
    }
}

impl Drop for HostEnd {
    fn drop(&mut self) {
        self.change(|pipe| pipe.has_host_left = true);
    }
}

impl HostEnd {
    fn change(&self, change: impl FnOnce(&mut Queues)) {
        let pipe = &mut *self.queues.borrow_mut();
        change(pipe);
        pipe.waiting_client.take().into_iter().for_each(Waker::wake);
    }

    fn poll(&self, context: &Context<'_>, is_ready: fn(&Queues) -> bool) -> Poll<io::Result<()>> {
        let pipe = &mut *self.queues.borrow_mut();
        if pipe.has_client_left || is_ready(pipe) {
            return Poll::Ready(Ok(()));
        }
        pipe.waiting = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Stream for HostEnd {
    fn address(&self) -> IpAddr {
        self.address
    }

    fn ends(&self) -> io::Result<(String, String)> {
        Ok((SocketAddr::new(self.address, 1).to_string(), "127.0.0.1:2".into()))
    }

    fn reject(&self, bytes: &[u8]) {
        self.change(|pipe| pipe.to_client.extend_from_slice(bytes));
    }

    fn handshake(&self) -> Option<Task<'_, io::Result<()>>> {
        None
    }

    fn certified_user(&self) -> Option<String> {
        self.user.clone()
    }

    fn poll_readable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, |pipe| !pipe.to_host.is_empty())
    }

    fn poll_writable(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(context, |pipe| pipe.to_client.len() < pipe.window)
    }

    fn try_read_buf(&self, input: &mut Vec<u8>) -> io::Result<usize> {
        let pipe = &mut *self.queues.borrow_mut();
        if pipe.to_host.is_empty() && !pipe.has_client_left {
            return Err(ErrorKind::WouldBlock.into());
        }
        let count = pipe.to_host.len().min((input.capacity() - input.len()).max(1));
        input.extend(pipe.to_host.drain(..count));
        Ok(count)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        let pipe = &mut *self.queues.borrow_mut();
        let count = bytes.len().min(pipe.window.saturating_sub(pipe.to_client.len()));
        match count {
            _ if pipe.has_client_left => return Err(ErrorKind::BrokenPipe.into()),
            0 => return Err(ErrorKind::WouldBlock.into()),
            _ => pipe.to_client.extend_from_slice(&bytes[..count]),
        }
        pipe.waiting_client.take().into_iter().for_each(Waker::wake);
        Ok(count)
    }

    fn has_unsent(&self) -> bool {
        false
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }

    fn is_abandoned(&self) -> bool {
        self.queues.borrow().has_client_left
    }

    fn shut_down(&self) -> io::Result<()> {
        self.change(|pipe| pipe.has_host_left = true);
        Ok(())
    }
}
