//! The link to one peer: at most one connection at a time, both directions, one write per turn.
//!
//! Invariants: the node gets `LinkUp` before anything received on a connection and `LinkDown` after
//! it, and never two of one kind in a row; what is sent without a connection is dropped.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use causality::NodeId;
use host::Inbox;
use node::Event;
use thiserror::Error;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use wire::{Decoder, Encoder, FrameLimit, HEADER_SIZE, Message, RequestId, Scan, WireError, scan};

use super::handshake::Framed;
use super::send_queue::{LinkSpeed, SendQueue};
use crate::clock;
use crate::net::socket::Socket;

/// Buffer space reserved for one read.
const READ_SIZE: usize = 64 * 1024;

/// A connection younger than this is not replaced.
const NEW: Duration = Duration::from_secs(1);

/// The request id of a liveness ping; the link itself consumes the reply.
const PING: RequestId = RequestId(0);
/// The number and the length of the waits for the reply to a ping.
const PING_WAITS: (u32, Duration) = (50, Duration::from_millis(10));

#[derive(Debug)]
pub(crate) struct Link {
    pub(super) peer: NodeId,
    speed: Cell<LinkSpeed>,
    queue_size_max: usize,
    connection: RefCell<Option<Connection>>,
    /// When the current connection was established.
    since: Cell<Option<Instant>>,
    is_cut: Cell<bool>,
    /// Why the connection is to end, with what has not reached the peer.
    reset: Cell<Option<Reset>>,
    dropped_count: Cell<u64>,
    /// The bytes that sockets have taken.
    pub(super) sent_size: Cell<u64>,
    /// Whether the peer is in another datacenter. Then its frames are compressed.
    pub(super) is_far: Cell<bool>,
    /// Whether a message has been queued since the last flush.
    pub(super) is_unflushed: Cell<bool>,
    /// Whether a part of a large message has left since this was last asked.
    pub(super) has_sent_large: Cell<bool>,
    /// Ends the task that reads the peer's heartbeats: the link is down, or another task does it.
    heartbeats_ended: Notify,
    /// Wakes the task waiting for the reply to a ping.
    answered: Notify,
    /// Wakes the task of the connection: it is replaced, cut, or has more to send.
    changed: Notify,
    /// Wakes the task waiting for the link to be restored.
    pub(super) restored: Notify,
}

#[derive(Debug)]
struct Connection {
    socket: Rc<Socket>,
    encoder: Encoder,
    send_queue: SendQueue,
    /// The transaction of the last piece that was queued.
    in_pieces: Option<RequestId>,
}

/// Why a connection ended.
#[derive(Debug, Error)]
pub(super) enum LinkEnd {
    #[error("{0}")]
    Socket(#[from] io::Error),
    #[error("it sent {0}")]
    Wire(#[from] WireError),
    #[error("a newer connection replaced it")]
    Replaced,
    #[error("{0}")]
    Reset(Reset),
    #[error("it was cut")]
    Cut,
}

/// Why this node ends a connection that works.
#[derive(Clone, Copy, Debug, Error)]
pub(super) enum Reset {
    #[error("it did not respond while a write was waiting for it")]
    Silent,
    #[error("its secret or certificate is no longer accepted")]
    Refused,
}

impl Link {
    pub(super) fn new(peer: NodeId, speed: LinkSpeed, queue_size_max: usize) -> Self {
        Self {
            peer,
            speed: Cell::new(speed),
            queue_size_max,
            connection: RefCell::default(),
            since: Cell::new(None),
            is_cut: Cell::new(false),
            reset: Cell::new(None),
            dropped_count: Cell::new(0),
            sent_size: Cell::new(0),
            is_far: Cell::new(false),
            is_unflushed: Cell::new(false),
            has_sent_large: Cell::new(false),
            heartbeats_ended: Notify::new(),
            answered: Notify::new(),
            changed: Notify::new(),
            restored: Notify::new(),
        }
    }

    /// Serves a connection until it fails, is replaced or is cut.
    pub(super) async fn run(&self, framed: Framed, inbox: &Inbox) -> LinkEnd {
        let Framed { socket, encoder, decoder, input, .. } = framed;
        let socket = Rc::new(socket);
        let send_queue = SendQueue::new(self.speed.get(), self.queue_size_max);
        let connection =
            Connection { socket: Rc::clone(&socket), encoder, send_queue, in_pieces: None };
        if self.connection.borrow_mut().replace(connection).is_some() {
            inbox.push(Event::LinkDown(self.peer));
            self.changed.notify_waiters();
            self.heartbeats_ended.notify_waiters();
        }
        self.since.set(Some(Instant::now()));
        self.reset.set(None);
        inbox.push(Event::LinkUp(self.peer));
        let receiver = Receiver { link: self, inbox, decoder, input };
        let Err(end) = self.run_io(&socket, receiver).await;
        if self.is_current(&socket) {
            *self.connection.borrow_mut() = None;
            inbox.push(Event::LinkDown(self.peer));
            self.heartbeats_ended.notify_waiters();
        }
        end
    }

    /// Reads the peer's connection for heartbeats, for as long as the link's own connection lasts.
    pub(super) async fn hear(&self, framed: Framed, inbox: &Inbox) {
        let Framed { socket, decoder, input, .. } = framed;
        let mut receiver = Receiver { link: self, inbox, decoder, input };
        let read = async {
            receiver.decode()?;
            loop {
                inbox.room().await;
                socket.readable().await?;
                receiver.read(&socket)?;
            }
        };
        self.heartbeats_ended.notify_waiters();
        if self.is_up() {
            tokio::select! {
                biased;
                () = self.heartbeats_ended.notified() => {}
                Err::<(), LinkEnd>(_) = read => {}
            }
        }
    }

    /// Whether the connection was just established. Both sides may have dialled at the same time.
    pub(super) fn is_new(&self) -> bool {
        self.is_up() && self.since.get().is_some_and(|since| since.elapsed() < NEW)
    }

    /// Pings the peer; false if it does not reply in time.
    pub(super) async fn ping(&self) -> bool {
        let query = Message::StatusRequest { request: PING, bytes: Box::from(*b"{}") };
        let now = Instant::now();
        let is_asked = self.send(&query, now).is_ok();
        self.flush(now);
        let (count, wait) = PING_WAITS;
        for _ in 0..count {
            if !is_asked || !self.is_up() {
                return false;
            }
            if timeout(wait, self.answered.notified()).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// Queues a message, or drops it when there is no connection or no room.
    pub(super) fn send(&self, message: &Message, now: Instant) -> Result<(), wire::TooLong> {
        let mut connection = self.connection.borrow_mut();
        let Some(Connection { encoder, send_queue, in_pieces, .. }) = &mut *connection else {
            return Ok(());
        };
        let piece_of = match message {
            Message::Piece { transaction, .. } => Some(*transaction),
            Message::Proposal { series, .. } if series.0 != 0 => Some(*series),
            _ => None,
        };
        // The pieces of a transaction count as one message: some of them are of no use.
        let may_queue = piece_of.is_some() && piece_of == *in_pieces
            || send_queue.has_room_for(bulk_size(message));
        *in_pieces = piece_of.filter(|_| may_queue).or(*in_pieces);
        encoder.set_compression(self.is_far.get());
        let queued = may_queue.then(|| send_queue.append(now, |out| encoder.message(message, out)));
        if !matches!(queued, Some(Ok(()))) {
            self.dropped_count.update(|count| count + 1);
        }
        queued.unwrap_or(Ok(()))
    }

    /// Writes the due bytes, and wakes the task if any remain.
    pub(super) fn flush(&self, now: Instant) {
        // The task handles a broken connection.
        let _ = self.write(now);
        if self.next_due().is_some() || self.has_unsent() {
            self.changed.notify_waiters();
        }
    }

    /// Ends the connection, and with it what has not reached the peer.
    pub(super) fn reset(&self, why: Reset) {
        self.reset.set(Some(why));
        self.changed.notify_waiters();
    }

    /// Ends the peer's connection for heartbeats.
    pub(super) fn stop_hearing(&self) {
        self.heartbeats_ended.notify_waiters();
    }

    /// Simulates a latency and a bandwidth.
    pub(super) fn set_speed(&self, speed: LinkSpeed) {
        if self.speed.replace(speed) != speed
            && let Some(connection) = &mut *self.connection.borrow_mut()
        {
            connection.send_queue.set_speed(speed, Instant::now());
            self.changed.notify_waiters();
        }
    }

    /// Starts or ends a simulated partition.
    pub(super) fn set_cut(&self, is_cut: bool) {
        if self.is_cut.replace(is_cut) != is_cut {
            self.changed.notify_waiters();
            self.restored.notify_waiters();
        }
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.get()
    }

    pub(crate) fn is_up(&self) -> bool {
        self.connection.borrow().is_some()
    }

    pub(crate) fn dropped_count(&self) -> u64 {
        self.dropped_count.get()
    }

    /// Reads and writes until the connection ends.
    async fn run_io(&self, socket: &Rc<Socket>, mut receiver: Receiver<'_>) -> Result<!, LinkEnd> {
        // The handshake may have read past its last frame.
        receiver.decode()?;
        loop {
            // Register before checking, so that no wake-up is missed.
            let changed = self.changed.notified();
            if !self.is_current(socket) {
                return Err(LinkEnd::Replaced);
            }
            if self.is_cut() {
                return Err(LinkEnd::Cut);
            }
            if let Some(why) = self.reset.get() {
                socket.discard_on_close()?;
                return Err(LinkEnd::Reset(why));
            }
            receiver.inbox.room().await;
            let (due, now) = (self.next_due(), Instant::now());
            let may_write = due.is_some_and(|due| due <= now) || socket.has_unsent();
            tokio::select! {
                ready = socket.readable() => {
                    ready?;
                    receiver.read(socket)?;
                }
                ready = socket.writable(), if may_write => {
                    ready?;
                    self.write(Instant::now())?;
                }
                () = clock::reach(due.filter(|due| *due > now)) => {
                    self.write(Instant::now())?;
                }
                () = changed => {}
            }
        }
    }

    /// Writes everything that is due, as far as the socket takes it.
    fn write(&self, now: Instant) -> io::Result<()> {
        let mut connection = self.connection.borrow_mut();
        let Some(Connection { socket, send_queue, .. }) = &mut *connection else { return Ok(()) };
        while let Some(bytes) = send_queue.due(now) {
            match socket.try_write(bytes) {
                Ok(count) => {
                    self.has_sent_large.update(|has_sent| has_sent || send_queue.is_at_large());
                    self.sent_size.update(|size| size + count as u64);
                    send_queue.sent(count);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        socket.flush()
    }

    fn next_due(&self) -> Option<Instant> {
        self.connection.borrow().as_ref()?.send_queue.next_due()
    }

    fn has_unsent(&self) -> bool {
        self.connection.borrow().as_ref().is_some_and(|one| one.socket.has_unsent())
    }

    fn is_current(&self, socket: &Rc<Socket>) -> bool {
        let connection = self.connection.borrow();
        connection.as_ref().is_some_and(|current| Rc::ptr_eq(&current.socket, socket))
    }
}

/// The size of an answer or a publication, of which a client can cause many with little input; 0
/// for any other message.
fn bulk_size(message: &Message) -> usize {
    match message {
        Message::Forwarded { bytes, .. } | Message::StatusRequest { bytes, .. } => bytes.len(),
        Message::Clients(message) => message.size(),
        _ => 0,
    }
}

/// The receiving end of a connection.
struct Receiver<'a> {
    link: &'a Link,
    inbox: &'a Inbox,
    decoder: Decoder,
    input: Vec<u8>,
}

impl Receiver<'_> {
    fn read(&mut self, socket: &Socket) -> Result<(), LinkEnd> {
        self.input.reserve(READ_SIZE);
        match socket.try_read_buf(&mut self.input) {
            Ok(0) => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            Ok(_) => Ok(self.decode()?),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Hands every complete message to the node.
    fn decode(&mut self) -> Result<(), WireError> {
        let (from, inbox) = (self.link.peer, self.inbox);
        let mut position = 0;
        let mut expanded_size = 0;
        while let Scan::Complete { frame, size } =
            scan(self.input.get(position..).unwrap_or_default(), FrameLimit::USUAL)?
        {
            let message = self.decoder.message(&frame)?;
            position += size;
            expanded_size += HEADER_SIZE + frame.expanded_size();
            match message {
                Message::StatusResponse { request: PING, .. } => {
                    self.link.answered.notify_waiters();
                }
                message => inbox.push(Event::Received { from, message }),
            }
        }
        inbox.note_read(expanded_size);
        self.input.drain(..position);
        if self.input.is_empty() {
            self.input = Vec::new();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
